//! Tests scheduled jobs under maintenance and faults. `LEASEHOLD_TEST_SEEDS` says how many plans the first test draws.
#![allow(missing_docs, reason = "a test")]
#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

use leasehold_sim::jobs::checker::JobRule;
use leasehold_sim::jobs::plan::JobPlan;
use leasehold_sim::jobs::{JobMutation, simulate};

const SEEDS: u64 = 400;

#[test]
fn a_job_starts_once_for_each_tick_and_survives_maintenance() {
    let seeds = std::env::var("LEASEHOLD_TEST_SEEDS").map_or(SEEDS, |seeds| seeds.parse().unwrap());
    let (mut starts, mut unknown, mut copies, mut failures) = (0, 0, 0, Vec::new());
    for plan in (0..seeds).map(JobPlan::draw) {
        let outcome = simulate(&plan, None);
        (starts, unknown, copies) =
            (starts + outcome.starts, unknown + outcome.unknown, copies + outcome.copies);
        failures.extend((!outcome.violations.is_empty()).then_some((outcome.violations, plan)));
    }
    println!("{starts} starts, {unknown} calls in doubt, {copies} copies");
    assert!(failures.is_empty(), "{} seeds fail: {:?}", failures.len(), &failures[..failures.len().min(3)]);
    assert!(starts > 2 * seeds && unknown > seeds / 10 && copies > seeds / 2);
}

#[test]
fn each_broken_rule_is_found() {
    for mutation in JobMutation::ALL {
        let rule = match mutation {
            JobMutation::OneRecordSuffices | JobMutation::FirstStartForgotten => JobRule::Repeated,
            JobMutation::AlwaysInDoubt | JobMutation::NotCarried => JobRule::Forgotten,
            JobMutation::NotSpread => JobRule::NotSpread,
            JobMutation::SpreadUnconfirmed | JobMutation::CarriedUnconfirmed => JobRule::Unconfirmed,
            JobMutation::CarriedTooLong => JobRule::Prolonged,
        };
        let breaks_it = |&seed: &u64| {
            simulate(&JobPlan::draw(seed), Some(mutation))
                .violations
                .iter()
                .any(|(broken, _)| *broken == rule)
        };
        let seed = (0..5 * SEEDS).find(breaks_it);
        println!("{mutation:?}: seed {seed:?}");
        assert!(seed.is_some(), "{mutation:?} is not found");
    }
}
