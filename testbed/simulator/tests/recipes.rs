//! Tests callers that act like `and` and `holders`. `LEASEHOLD_TEST_SEEDS` says how many plans the test draws.
#![allow(missing_docs, reason = "a test")]

use leasehold_sim::plan::{Bias, Plan};
use leasehold_sim::situation::Situation;
use leasehold_sim::swarm::Swarm;
use leasehold_sim::world::{Options, simulate};

#[test]
fn callers_with_seniority_and_several_names_leave_no_name_idle_and_break_no_other_rule() {
    let seeds = std::env::var("LEASEHOLD_TEST_SEEDS").map_or(100, |seeds| seeds.parse().unwrap());
    let draw = &|seed| Plan::draw_from(Some(Bias::Recipes), seed);
    let report =
        Swarm { first: 0, seeds, time: None, threads: 2, draw, mutation: None, until_found: false }.play();
    assert!(report.failures.is_empty(), "{:#?}", report.failures);
    let counts = report.counts;
    assert!(counts.grants > 10_000 && counts.idleness_judged > 100, "{counts:?}");
}

/// A server that has hung knows only the earlier process of another. The client keeps its releases for that one back.
#[test]
fn a_release_may_wait_while_its_endpoint_is_asked_again() {
    let plan = Plan::draw_from(Some(Bias::Recipes), 45);
    assert_eq!(plan.terms.ttl_ms_low, 3_542, "this seed draws another plan");
    let outcome = simulate(&plan, Options::default());
    assert_eq!(outcome.violations, []);
    assert!(outcome.situations.contains(&Situation::ReleaseKeptBack));
}
