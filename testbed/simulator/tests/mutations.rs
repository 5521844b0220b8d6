//! Tests that mutations are found, and that failures shrink. `loadgen simulate --mutations` runs all
//! mutations; these are the ones that need few seeds.
#![allow(missing_docs, reason = "a test")]
#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

use leasehold_sim::checker::Rule;
use leasehold_sim::detection::detect;
use leasehold_sim::mutation::SimMutation;
use leasehold_sim::plan::{Bias, Plan};
use leasehold_sim::shrink::shrink;
use leasehold_sim::swarm::Swarm;
use leasehold_sim::world::{Options, simulate};

#[test]
fn mutations_that_need_few_seeds_are_found() {
    for mutation in [
        SimMutation::MajorityOfOne,
        SimMutation::NoRaise,
        SimMutation::StripeUnwritten,
        SimMutation::ReleaseUnowned,
        SimMutation::NoUndoForUnknown,
        SimMutation::RenewalAfterRelease,
        SimMutation::NoticeAtTick,
        SimMutation::TakenLeaseCancelled,
        SimMutation::NeverJoinedAgain,
        SimMutation::RevocationIgnored,
    ] {
        let detection = detect(mutation, 0, 100, 2);
        assert!(detection.found.is_some(), "{detection:?}");
    }
}

#[test]
fn mutations_that_matter_in_few_histories_are_found_with_their_bias() {
    for mutation in [
        SimMutation::NoDrift,
        SimMutation::NoPoll,
        SimMutation::ReturnedDataCounts,
        SimMutation::VotersUnchecked,
        SimMutation::ForkedRandom,
        SimMutation::ProcessesUnknown,
        SimMutation::ConfirmedVotesAtOnce,
        SimMutation::VotesUnnamed,
        SimMutation::RosterUnannounced,
        SimMutation::VoteTakenBack,
        SimMutation::NoReset,
        SimMutation::ReturnIgnoresQuarantines,
        SimMutation::SuccessorTrustsRecord,
        SimMutation::OutdatedStays,
        SimMutation::SetTakenApart,
        SimMutation::LimiterDrained,
        SimMutation::LongLeasesStarved,
        SimMutation::NoCatchingUp,
        SimMutation::MarginSpent,
        SimMutation::RenewalsBehindAcquisitions,
        SimMutation::OneAttemptWhenSlow,
        SimMutation::TiedWaiterStaysAway,
        SimMutation::RefusedReleaseForgotten,
        SimMutation::NotWithdrawn,
        SimMutation::PromotedDeclared,
        SimMutation::ClientsCreate,
        SimMutation::CreatedOnDeclared,
    ] {
        let detection = detect(mutation, 0, 400, 2);
        assert!(detection.found.is_some() && detection.unsound.is_empty(), "{detection:?}");
    }
}

#[test]
fn each_rule_of_catching_up_prevents_its_violation() {
    for (mutation, rule) in [
        (SimMutation::PagesWithoutLocks, Rule::ExclusionViolation),
        (SimMutation::OneSourceSuffices, Rule::ExclusionViolation),
        (SimMutation::CopiesNotPassedOn, Rule::ExclusionViolation),
        (SimMutation::QuarantineNotPassedOn, Rule::ExclusionViolation),
        (SimMutation::RevocationsNotPassedOn, Rule::RevokedButRenewed),
        (SimMutation::OneOwnerPerName, Rule::ExclusionViolation),
        (SimMutation::RenewalsIgnoreCopies, Rule::ExclusionViolation),
        (SimMutation::PageBeforeRoster, Rule::ExclusionViolation),
        (SimMutation::TokensNotPassedOn, Rule::TokenRegression),
        (SimMutation::NoSeal, Rule::TokenRegression),
        (SimMutation::BarredReturns, Rule::ExclusionViolation),
        (SimMutation::OutlastedIgnored, Rule::ExclusionViolation),
        (SimMutation::PageWithLaterLocks, Rule::Idle),
        (SimMutation::OvertakingReleaseForgotten, Rule::Idle),
        (SimMutation::NoSettlingTime, Rule::Idle),
        (SimMutation::NoTurns, Rule::ManyCarriers),
    ] {
        assert_broken_only_with(mutation, rule);
    }
}

#[test]
fn a_small_set_that_is_trusted_at_once_gives_two_holders() {
    assert_two_holders_only_with(SimMutation::SmallSetTrusted);
}

#[test]
fn each_rule_of_a_cache_prevents_two_holders() {
    for mutation in [SimMutation::LocksInKeys, SimMutation::HistoryIgnored] {
        assert_two_holders_only_with(mutation);
    }
}

#[test]
fn each_rule_of_a_permit_prevents_two_holders() {
    for mutation in [SimMutation::PermitOfOtherList, SimMutation::PermitIgnored, SimMutation::PermitFromReply]
    {
        assert_two_holders_only_with(mutation);
    }
}

#[test]
fn each_rule_for_an_empty_majority_prevents_two_holders() {
    for mutation in [SimMutation::MinorityRestores, SimMutation::EmptyMajorityMoved] {
        assert_two_holders_only_with(mutation);
    }
}

fn assert_two_holders_only_with(mutation: SimMutation) {
    assert_broken_only_with(mutation, Rule::ExclusionViolation);
}

fn assert_broken_only_with(mutation: SimMutation, rule: Rule) {
    let bias = mutation.bias();
    let is_broken = |seed, mutation| {
        let plan = Plan::draw_from(bias, seed);
        let violations = simulate(&plan, Options { trace: false, mutation }).violations;
        violations.iter().any(|violation| violation.rule == rule)
    };
    let seed = (0..100).find(|&seed| is_broken(seed, Some(mutation)));
    assert!(seed.is_some_and(|seed| !is_broken(seed, None)), "{mutation:?}: {seed:?}");
}

#[test]
fn without_a_mutation_no_bias_finds_a_violation() {
    let mut biases: Vec<_> = SimMutation::ALL.into_iter().filter_map(SimMutation::bias).collect();
    biases.extend([Bias::NamedOtherwise, Bias::AllAway, Bias::SharedServerEmptied]);
    // Mutations with the same bias are adjacent.
    biases.dedup();
    // Ordinary seeds draw these too, and overloads and patch nights have their own tests.
    biases.retain(|bias| {
        !matches!(
            bias,
            Bias::NetworkSplits
                | Bias::DataCopied
                | Bias::Crowds
                | Bias::LinksDiffer
                | Bias::Overloaded
                | Bias::PatchNight
        )
    });
    for bias in biases {
        let seeds = if matches!(bias, Bias::WinnersAsleep | Bias::LocksRunOut) { 2 } else { 10 };
        let swarm = Swarm {
            first: 0,
            seeds,
            time: None,
            threads: 2,
            draw: &|seed| Plan::draw_from(Some(bias), seed),
            mutation: None,
            until_found: false,
        };
        let report = swarm.play();
        assert_eq!(report.failed, 0, "{bias:?}: {:#?}", report.failures);
        assert!(report.counts.grants > 50, "{bias:?} grants almost nothing: {:?}", report.counts);
    }
}

#[test]
fn a_failure_shrinks_and_still_fails() {
    let mutation = SimMutation::ReleaseUnowned;
    let options = Options { trace: false, mutation: Some(mutation) };
    let (seed, violation) = detect(mutation, 0, 100, 1).found.unwrap();
    let plan = Plan::draw(seed);
    let least = shrink(&plan, violation.rule, options);
    let outcome = simulate(&least, options);
    assert!(outcome.violations.iter().any(|found| found.rule == violation.rule));
    assert!(least.length < plan.length || least.faults.len() < plan.faults.len(), "nothing was removed");
}
