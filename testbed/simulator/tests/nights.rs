//! Tests patch nights, in which the members get new processes in turn.
#![allow(missing_docs, reason = "a test")]

use leasehold_sim::plan::{Bias, FaultKind, Plan};
use leasehold_sim::swarm::Swarm;
use leasehold_sim::world::{Options, simulate};

const SEEDS: u64 = 60;

fn night(seed: u64) -> Plan {
    Plan::draw_from(Some(Bias::PatchNight), seed)
}

#[test]
fn a_patch_night_ends_no_lease_and_delays_no_request() {
    let swarm = Swarm {
        first: 0,
        seeds: SEEDS,
        time: None,
        threads: 2,
        draw: &night,
        mutation: None,
        until_found: false,
    };
    let report = swarm.play();
    assert_eq!(report.failed, 0, "{:#?}", report.failures);
    let counts = report.counts;
    assert!(counts.restarts_judged > 3 * SEEDS && counts.carriers_relieved > 0, "{counts:?}");
    assert!(counts.callers_judged > 100 * SEEDS && counts.idleness_judged > 3 * SEEDS, "{counts:?}");
    assert!(counts.hand_overs > 10 * SEEDS, "{counts:?}");
}

/// A member refuses to raise the token of a lock from before the roster. A caller that does not wait needs another attempt.
#[test]
fn a_free_name_is_granted_although_the_roster_changes_during_the_attempt() {
    assert_eq!(simulate(&Plan::draw_from(Some(Bias::SlowPatchNight), 6), Options::default()).violations, []);
}

/// A replacement changes the voter texts twice in a row, so a request and its repeat are both refused.
#[test]
fn a_free_name_is_granted_although_the_roster_changes_twice_during_the_attempt() {
    for seed in [1_025, 1_369, 1_429] {
        let plan = Plan::draw_from(Some(Bias::SlowPatchNight), seed);
        assert_eq!(simulate(&plan, Options::default()).violations, [], "seed {seed}");
    }
}

/// A voter restarts while the token is settled. When that times out, the client is admitting the others again.
#[test]
fn a_free_name_is_granted_although_a_voter_restarts_during_the_attempt() {
    for seed in [2_007, 2_555] {
        let plan = Plan::draw_from(Some(Bias::SlowPatchNight), seed);
        assert_eq!(simulate(&plan, Options::default()).violations, [], "seed {seed}");
    }
}

/// In the first seed, an endpoint contradicts others while the release is queued. In the rest, it is refused twice.
#[test]
fn a_release_is_confirmed_although_the_roster_changes() {
    for seed in [2_007, 25, 207] {
        let plan = Plan::draw_from(Some(Bias::SlowPatchNight), seed);
        assert_eq!(simulate(&plan, Options::default()).violations, [], "seed {seed}");
    }
}

/// In the first seed, the lease has not spread to the new process. In the others, the old process answers the release.
#[test]
fn a_release_also_ends_the_copy_on_a_new_process() {
    for (bias, seed) in
        [(Bias::SlowPatchNight, 1_280), (Bias::SlowPatchNight, 1_357), (Bias::PatchNight, 1_011)]
    {
        let plan = Plan::draw_from(Some(bias), seed);
        assert_eq!(simulate(&plan, Options::default()).violations, [], "seed {seed}");
    }
}

#[test]
fn each_kind_of_set_has_a_member_replaced() {
    for (endpoints, failovers) in [(3, false), (3, true), (5, false), (5, true)] {
        let is_replaced =
            |plan: &Plan| plan.faults.iter().any(|fault| matches!(fault.kind, FaultKind::Replace { .. }));
        let mut plans = (0..SEEDS).map(night).filter(is_replaced);
        assert!(
            plans.any(|plan| (plan.endpoints, plan.failovers) == (endpoints, failovers)),
            "{endpoints}, {failovers}"
        );
    }
}
