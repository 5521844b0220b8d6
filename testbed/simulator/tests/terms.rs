//! Leaders keep their terms through one fault at a time, and have all their locks between the faults.
#![allow(missing_docs, reason = "a test")]

use leasehold_sim::plan::Plan;
use leasehold_sim::swarm::Swarm;

/// The plan of the first seed from this one's thousand that draws elections.
fn elections(number: u64) -> Plan {
    let mut plans = (number * 1_000..).map(Plan::draw);
    plans.find(|plan| plan.keeps_leases).expect("a tenth of all seeds")
}

#[test]
fn one_fault_at_a_time_costs_no_lease_and_leaves_none_short_of_a_lock() {
    let swarm = Swarm {
        first: 0,
        seeds: 60,
        time: None,
        threads: 2,
        draw: &elections,
        mutation: None,
        until_found: false,
    };
    let report = swarm.play();
    assert_eq!(report.failed, 0, "{:#?}", report.failures);
    let counts = report.counts;
    assert!(counts.locks_judged > 1_000 && counts.waited > 20, "{counts:?}");
}
