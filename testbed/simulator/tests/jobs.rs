//! Tests scheduled jobs under maintenance and faults. `LEASEHOLD_TEST_SEEDS` says how many plans the tests of rules draw.
#![allow(missing_docs, reason = "a test")]
#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

use leasehold_sim::jobs::checker::{JobOutcome, JobRule};
use leasehold_sim::jobs::plan::JobPlan;
use leasehold_sim::jobs::{JobMutation, simulate};

const SEEDS: u64 = 400;

/// Demands that no plan breaks a rule. Returns how many plans ran, and the sums of their counts.
fn pass(draw: impl Fn(u64) -> JobPlan) -> (u64, JobOutcome) {
    let seeds = std::env::var("LEASEHOLD_TEST_SEEDS").map_or(SEEDS, |seeds| seeds.parse().unwrap());
    let (mut sum, mut failures) = (JobOutcome::default(), Vec::new());
    for plan in (0..seeds).map(draw) {
        let outcome = simulate(&plan, None);
        sum.starts += outcome.starts;
        sum.refusals += outcome.refusals;
        sum.unknown += outcome.unknown;
        sum.copies += outcome.copies;
        failures.extend((!outcome.violations.is_empty()).then_some((plan.seed, outcome.violations)));
    }
    println!("{seeds} plans: {sum:?}");
    assert!(failures.is_empty(), "{} seeds fail: {:?}", failures.len(), &failures[..failures.len().min(10)]);
    (seeds, sum)
}

fn breaks(plan: &JobPlan, mutation: Option<JobMutation>, rule: JobRule) -> bool {
    simulate(plan, mutation).violations.iter().any(|(broken, _)| *broken == rule)
}

#[test]
fn a_job_starts_unless_it_has_started_within_its_interval() {
    let (seeds, JobOutcome { starts, refusals, unknown, .. }) = pass(JobPlan::draw);
    assert!(starts > 5 * seeds && refusals > 5 * seeds && unknown > seeds / 10);
}

#[test]
fn a_job_keeps_its_interval_if_no_process_catches_up() {
    let (seeds, JobOutcome { starts, refusals, unknown, copies, .. }) = pass(JobPlan::draw_without_pages);
    assert!(starts > 5 * seeds && refusals > 5 * seeds && unknown > seeds / 10 && copies > seeds / 10);
}

#[test]
fn a_patch_night_repeats_and_skips_no_job() {
    let (seeds, JobOutcome { starts, refusals, .. }) = pass(JobPlan::draw_patch_nights);
    assert!(starts > 5 * seeds && refusals > 5 * seeds);
}

/// Two callers die while they record a start, each on another server. The next one has a shorter interval.
#[test]
fn two_unconfirmed_starts_do_not_look_like_a_confirmed_one() {
    assert_eq!(simulate(&JobPlan::draw_without_pages(5_488), None).violations, []);
}

/// The last start ends between the reads of its TTL and of its text, while a server catches up.
#[test]
fn a_record_that_ends_in_a_patch_night_casts_no_doubt() {
    assert_eq!(simulate(&JobPlan::draw_patch_nights(748), None).violations, []);
}

/// A server misses the mark of a start, or a copy replaces it. Later the interval is shortened.
#[test]
fn a_start_without_its_mark_tells_its_age() {
    for plan in [JobPlan::draw(7_959), JobPlan::draw_patch_nights(1_469), JobPlan::draw_patch_nights(8_364)] {
        assert_eq!(simulate(&plan, None).violations, [], "{}", plan.seed);
    }
}

#[test]
fn each_broken_rule_is_found() {
    for &mutation in <JobMutation as strum::VariantArray>::VARIANTS {
        let rule = match mutation {
            JobMutation::AlwaysInDoubt | JobMutation::NotCarried | JobMutation::NoPages => JobRule::Forgotten,
            JobMutation::NotSpread => JobRule::NotSpread,
            JobMutation::SpreadUnconfirmed | JobMutation::CarriedUnconfirmed => JobRule::Unconfirmed,
            JobMutation::CarriedTooLong => JobRule::Prolonged,
            JobMutation::OneRecordSuffices
            | JobMutation::IntervalCut
            | JobMutation::ConnectingIgnored
            | JobMutation::StartsNotPassedOn
            | JobMutation::DoubtNotPassedOn
            | JobMutation::DoubtCut => JobRule::TooSoon,
            JobMutation::RefusalMovesStart | JobMutation::AgeIgnored => JobRule::Refused,
        };
        let draw = match mutation {
            JobMutation::StartsNotPassedOn | JobMutation::DoubtNotPassedOn | JobMutation::NoPages => {
                JobPlan::draw_patch_nights
            }
            // Catching up would leave nothing for `doctor` to copy.
            JobMutation::NotCarried | JobMutation::CarriedUnconfirmed | JobMutation::CarriedTooLong => {
                JobPlan::draw_without_pages
            }
            _ => JobPlan::draw,
        };
        let seed = (0..5 * SEEDS).find(|&seed| breaks(&draw(seed), Some(mutation), rule));
        println!("{mutation:?}: seed {seed:?}");
        assert!(seed.is_some_and(|seed| !breaks(&draw(seed), None, rule)), "{mutation:?} is not found");
    }
}
