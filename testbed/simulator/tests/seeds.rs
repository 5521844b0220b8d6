//! Runs a fixed range of seeds, and the saved plans.
#![allow(missing_docs, reason = "a test")]

use std::collections::BTreeSet;

use leasehold_sim::plan::{Assumptions, Bias, Fault, FaultKind, Plan};
use leasehold_sim::saved_plan::SavedPlan;
use leasehold_sim::situation::Situation;
use leasehold_sim::swarm::Swarm;
use leasehold_sim::world::{Options, simulate};

const PLANS: &str = include_str!("../plans.jsonl");

#[test]
fn the_same_seed_gives_the_same_trace_byte_for_byte() {
    for seed in 0..12 {
        let play = || simulate(&Plan::draw(seed), Options { trace: true, mutation: None });
        let first = play();
        let second = play();
        assert!(first.trace.len() > 1_000, "seed {seed} has almost no trace");
        assert_eq!(first.trace, second.trace, "seed {seed}");
        assert_eq!(first.counts, second.counts, "seed {seed}");
    }
}

#[test]
fn a_trace_changes_nothing() {
    let plan = Plan::draw(3);
    let silent = simulate(&plan, Options::default());
    assert_eq!(silent.counts, simulate(&plan, Options { trace: true, mutation: None }).counts);
}

#[test]
fn a_fixed_range_of_seeds_finds_nothing() {
    let swarm = Swarm {
        first: 0,
        seeds: 150,
        time: None,
        threads: 2,
        draw: &Plan::draw,
        mutation: None,
        until_found: false,
    };
    let report = swarm.play();
    assert_eq!(report.failed, 0, "{:#?}", report.failures);
    let counts = report.counts;
    // Make sure that the seeds meet enough faults to prove something.
    assert!(counts.grants > 20_000 && counts.exposed_any > 10_000, "{counts:?}");
    assert!(counts.grace_renewals > 0 && counts.due_grants > 1_000, "{counts:?}");
    assert!(
        counts.failover_runs > 10 && counts.failover_grants > 1_000 && counts.copy_runs > 2,
        "{counts:?}"
    );
    assert!(counts.crowd_runs > 5 && counts.expiries_judged > 100, "{counts:?}");
    assert!(counts.callers_judged > 5_000 && counts.listed_grants > 100, "{counts:?}");
    assert!(counts.restarts_judged > 10, "{counts:?}");
    assert!(counts.stranded > 10 && counts.resets > 10 && counts.late_locks > 0, "{counts:?}");
}

#[test]
fn ordinary_seeds_draw_spreads_interrupted_spreads_and_fail_backs() {
    let kinds = Vec::from_iter((0..500).flat_map(|seed| Plan::draw(seed).faults).map(|fault| fault.kind));
    assert!(kinds.iter().any(|kind| matches!(kind, FaultKind::Spread { steps: u32::MAX, .. })));
    assert!(kinds.iter().any(|kind| matches!(kind, FaultKind::Spread { steps: ..10, .. })));
    assert!(kinds.iter().any(|kind| matches!(kind, FaultKind::FailBack { .. })));
}

/// An idle client learns of two failovers at once. One healthy member is admitted only by the others' replies.
#[test]
fn a_request_waits_for_the_replies_that_admit_its_endpoint() {
    let plan = Plan::draw(20_261_231_000_017_659);
    assert!(plan.failovers && plan.servers.len() == 5, "this seed draws another plan");
    let violations = simulate(&plan, Options::default()).violations;
    assert!(violations.is_empty(), "{violations:?}");
}

/// A move from three members to one fails six times, and a late request starts the set of an earlier attempt. Clients
/// ask for the move to be repeated, and must be served after that.
#[test]
fn a_repeated_move_repairs_a_set_that_a_late_request_has_started() {
    assert_eq!(simulate(&Plan::draw(2_027_010_302_808), Options::default()).violations, []);
}

/// A connection breaks just before a release, and takes longer to return than the check for leftover locks waits.
#[test]
fn a_release_may_wait_for_its_connection() {
    for seed in [2_027_010_203_509, 2_027_010_209_605] {
        let plan = Plan::draw(seed);
        assert!(plan.network.reconnect_ms > 400, "seed {seed} draws another plan");
        assert_eq!(simulate(&plan, Options::default()).violations, []);
    }
}

/// A server hangs for longer than any TTL, and then grants a lock. Waiters starve behind it while another server is cut off.
#[test]
fn a_release_outlasts_the_hang_of_its_server() {
    let plan = Plan::draw(20_270_105_000_048_809);
    let hangs = |fault: &Fault| matches!(fault.kind, FaultKind::HangServer { endpoint: 2 });
    assert!(plan.faults.iter().any(hangs) && plan.terms.ttl_ms_low == 17_040, "this seed draws another plan");
    assert_eq!(simulate(&plan, Options::default()).violations, []);
}

/// A lock has the id of a waiting client. In one seed, it is that of a dead twin. In the other, faults lost its release twice.
#[test]
fn a_leftover_lock_is_not_taken_for_that_of_a_waiter() {
    for (seed, ttl_ms_low) in [(20_270_105_000_012_562, 17_287), (20_270_105_000_041_661, 17_259)] {
        let plan = Plan::draw(seed);
        assert_eq!(plan.terms.ttl_ms_low, ttl_ms_low, "seed {seed} draws another plan");
        assert_eq!(simulate(&plan, Options::default()).violations, []);
    }
}

/// Waiters tie while the older one's subscription is dead, a voter dies while the token is settled, and a client of one set
/// hears only the members of another.
#[test]
fn ties_with_a_deaf_waiter_lost_voters_and_other_sets_break_no_rule() {
    for seed in [474, 1_125, 3_321, 5_070, 5_231].map(|seed| 20_270_109_000_000 + seed) {
        assert_eq!(simulate(&Plan::draw(seed), Options::default()).violations, [], "seed {seed}");
    }
}

/// A new set is admitted over slow links. Attempts that wait for its third member would keep 800 other callers back.
#[test]
fn an_attempt_with_a_contradicted_vote_is_repeated_at_once() {
    assert_eq!(simulate(&Plan::draw(20_270_109_009_728), Options::default()).violations, []);
}

/// A set is created over links of 260 ms. Callers that do not wait find 700 others before them.
#[test]
fn a_backlog_on_slow_links_is_no_overload() {
    assert_eq!(simulate(&Plan::draw(20_270_109_000_005_663), Options::default()).violations, []);
}

/// Two members get new processes just after a move, before they have learned the names by which the only client knows them.
#[test]
fn members_that_are_taken_for_copies_vote_after_the_advised_command() {
    let outcome = simulate(&Plan::draw(20_270_109_000_011_395), Options { trace: true, mutation: None });
    assert!(outcome.trace.contains("MayBeCopies") && outcome.trace.contains("is Join for endpoints"));
    assert_eq!(outcome.violations, []);
}

/// An operator gives up on a move, which has left servers out of the set that still votes.
#[test]
fn an_abandoned_move_ends_when_it_is_repeated_as_advised() {
    let outcome = simulate(&Plan::draw(20_270_109_100_016_668), Options { trace: true, mutation: None });
    assert!(outcome.trace.contains("Blocked(Unfinished"), "this seed draws another plan");
    assert_eq!(outcome.violations, []);
}

/// On slow links, the operator's move succeeds only after two minutes, and its quarantine follows.
#[test]
fn a_move_that_ends_late_is_followed_by_grants() {
    let outcome = simulate(&Plan::draw(20_270_110_000_005_323), Options { trace: true, mutation: None });
    assert!(outcome.trace.matches("operator: command").count() > 50, "this seed draws another plan");
    assert_eq!(outcome.violations, []);
}

/// Four servers hand a busy name to four waiters, just before the fifth gets a new process.
#[test]
fn waiters_give_back_the_locks_that_a_new_roster_has_sealed() {
    let outcome = simulate(&Plan::draw(20_270_110_000_007_537), Options { trace: true, mutation: None });
    assert!(outcome.trace.contains("since this lock was set"), "this seed draws another plan");
    assert_eq!(outcome.violations, []);
}

/// A move unites two sets of one, and reaches the one that was in use first.
#[test]
fn the_last_of_several_sets_to_be_moved_grants_nothing_meanwhile() {
    let plan = Plan::draw_from(Some(Bias::SetUpApart), 2_448);
    assert!(plan.sets.len() == 2 && plan.servers.len() == 3, "this seed draws another plan");
    assert_eq!(simulate(&plan, Options::default()).violations, []);
}

/// That gives two holders, as `docs/guarantees.md` says.
#[test]
fn no_plan_lets_the_only_member_of_a_set_have_two_primaries() {
    let is_single = |kind| matches!(kind, FaultKind::MoveSet { members, .. } if members.count_ones() == 1);
    let plans =
        (0..2_000).map(Plan::draw).filter(|plan| plan.faults.iter().any(|fault| is_single(fault.kind)));
    let splits = plans.flat_map(|plan| plan.faults).filter_map(|fault| match fault.kind {
        FaultKind::Split { hosts, returns, .. } => Some(hosts != 0 || returns),
        _ => None,
    });
    assert_eq!(splits.max(), Some(false));
}

#[test]
fn each_saved_plan_meets_its_situation_and_breaks_no_rule() {
    let saved = SavedPlan::parse_all(PLANS).unwrap();
    assert!(saved.len() >= 10, "the list is not read");
    for SavedPlan { situation, plan } in saved {
        let outcome = simulate(&plan, Options::default());
        assert_eq!(outcome.violations, [], "{situation:?}");
        assert!(
            outcome.situations.contains(&situation),
            "find another plan: cargo run --profile sim -p leasehold-sim --example save_plan {situation:?}"
        );
    }
}

/// The checker allows more time for each waiter, so a long tie among many would pass it.
#[test]
fn one_of_the_waiters_that_tie_soon_gets_the_lock() {
    let mut tied = BTreeSet::new();
    for seed in 0..120 {
        let plan = Plan::draw_from(Some(Bias::QueuesDiffer), seed);
        let outcome = simulate(&plan, Options::default());
        assert_eq!(outcome.violations, [], "seed {seed}");
        let mut idle_us = outcome.counts.starved_us_max;
        let round_trip_us = 2 * plan.network.delay_us_min;
        let bound_us = 250_000 + 8 * round_trip_us;
        // A new roster holds up all requests for four round trips. Without it, the same plan must keep the bound.
        if let Fault { kind: FaultKind::CrashServer { .. }, until, .. } = plan.faults[0]
            && (bound_us..bound_us + 4 * round_trip_us).contains(&idle_us)
        {
            let mut before = plan.clone();
            before.end_at(until);
            idle_us = simulate(&before, Options::default()).counts.starved_us_max;
        }
        assert!(idle_us < bound_us, "seed {seed}: nobody got the lock for {idle_us} us");
        if outcome.situations.contains(&Situation::WaitersTie) {
            tied.insert(plan.network.delay_us_min);
        }
    }
    // Most ties end between two of the checker's looks.
    assert!(tied.len() >= 2, "waiters must be seen to tie on links of different speeds: {tied:?}");
}

#[test]
fn a_client_that_has_seen_members_beyond_its_list_founds_no_second_set() {
    for seed in 0..20 {
        let mut plan = Plan::draw_from(Some(Bias::SharedServerEmptied), seed);
        assert!(matches!(plan.faults.pop().unwrap().kind, FaultKind::CrashHost { .. }));
        let outcome = simulate(&plan, Options::default());
        assert!(
            outcome.violations.is_empty() && outcome.counts.second_set_runs == 0,
            "seed {seed}: {outcome:?}"
        );
    }
}

#[test]
fn bounds_count_only_the_grants_that_are_judged() {
    let counts = simulate(&Plan::draw_from(Some(Bias::SharedServerEmptied), 0), Options::default()).counts;
    assert!(counts.second_set_runs == 1 && counts.judged_for_fencing < counts.grants, "{counts:?}");

    for assumptions in [Assumptions::Kept, Assumptions::Broken] {
        let counts = simulate(&Plan { assumptions, ..Plan::draw(3) }, Options::default()).counts;
        assert!(counts.grants > 0 && counts.judged_for_fencing == counts.grants, "{counts:?}");
        let judged = if assumptions == Assumptions::Kept { counts.grants } else { 0 };
        assert_eq!(counts.judged_for_exclusion, judged);
    }
}
