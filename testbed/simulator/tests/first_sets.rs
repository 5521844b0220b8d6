//! Tests operators who make first sets beside clients. `LEASEHOLD_TEST_SEEDS` says how many plans each test draws.
#![allow(missing_docs, reason = "a test")]
#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

use leasehold_sim::plan::{Bias, Plan};
use leasehold_sim::swarm::{Report, Swarm};
use leasehold_sim::world::{Options, simulate};

fn play(bias: Bias) -> Report {
    let seeds = std::env::var("LEASEHOLD_TEST_SEEDS").map_or(300, |seeds| seeds.parse().unwrap());
    let draw = &|seed| Plan::draw_from(Some(bias), seed);
    let report =
        Swarm { first: 0, seeds, time: None, threads: 2, draw, mutation: None, until_found: false }.play();
    assert!(report.failures.is_empty(), "{:#?}", report.failures);
    report
}

#[test]
fn a_declaration_that_dies_at_any_step_breaks_no_rule() {
    assert!(play(Bias::Declared).counts.grants > 1_000);
}

#[test]
fn the_declarations_succeed_fail_withdraw_and_die() {
    let trace = |seed| {
        simulate(&Plan::draw_from(Some(Bias::Declared), seed), Options { trace: true, mutation: None }).trace
    };
    let traces: String = (0..60).map(trace).collect();
    for event in ["ends: Ok", "NotNew", "Recalled", "operator's Join(Withdraw)", " dies"] {
        assert!(traces.contains(event), "{event}");
    }
}

#[test]
fn with_wrong_and_outdated_lists_every_grant_is_judged_if_only_an_operator_creates_sets() {
    let counts = play(Bias::OperatorCreates).counts;
    assert!(counts.grants > 1_000 && counts.judged_for_exclusion == counts.grants, "{counts:?}");
}

#[test]
fn addresses_that_lead_to_an_empty_majority_break_no_rule_and_an_operator_ends_the_outage() {
    let counts = play(Bias::NamesRepointed).counts;
    assert!(counts.grants > 1_000 && counts.judged_for_exclusion == counts.grants, "{counts:?}");
    let plan = Plan::draw_from(Some(Bias::NamesRepointed), 0);
    let trace = simulate(&plan, Options { trace: true, mutation: None }).trace;
    assert!(trace.contains("add --gone") && trace.contains("is done"));
}
