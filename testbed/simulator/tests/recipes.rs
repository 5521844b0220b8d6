//! Tests callers that act like `and` and `holders`. `LEASEHOLD_TEST_SEEDS` says how many plans the test draws.
#![allow(missing_docs, reason = "a test")]

use leasehold_sim::plan::{Bias, Plan};
use leasehold_sim::swarm::Swarm;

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
