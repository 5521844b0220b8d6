//! A run is safe only if it could have found that it is not.

use loadgen_record::{Count, Exit, Objection, Run, Undecided, verdicts};

use super::{compare, run};
use crate::comparison::{Group, Threshold};

fn assert_not_shown(run: &Run, why: &str, exit: Exit) {
    let [.., safe] = verdicts(run);
    assert!(safe.passed.is_none() && safe.reason.starts_with("not shown: "), "{safe:?}");
    assert!(safe.reason.contains(why), "{safe:?}");
    assert_eq!((Exit::of(run), run.clone().judged().safe), (exit, None));
    let text = compare(&Group::by_lock([run]));
    assert!(text.starts_with("leasehold was not shown to be safe") && text.contains(why), "{text}");
}

fn assert_safe(run: &Run) {
    assert_eq!((run.clone().judged().safe, Exit::of(run)), (Some(true), Exit::Fine));
}

/// Two machines held leases for 2 ms, and most of their grants are undecided.
fn merged(margin_us: f64) -> Run {
    let mut run = run();
    let (exclusion_violations, stale_holder_overlaps) = (Count::new(560, 797), Count::new(560, 797));
    run.safety.undecided = Some(Undecided { margin_us, exclusion_violations, stale_holder_overlaps });
    run
}

#[test]
fn a_run_that_lost_a_worker_shows_nothing() {
    let invalid = |code, sentence: &str| Run {
        valid: false,
        invalid_because: vec![sentence.to_owned()],
        invalid_codes: Some(vec![code]),
        ..run()
    };
    let ended = "the worker of nodes [3, 7] ended before the run did";
    assert_not_shown(&invalid(Objection::Trouble, ended), ended, Exit::Undecided);
    assert_eq!(invalid(Objection::BusyMachine, "the machine was busy").judged().safe, Some(true));
}

#[test]
fn undecided_grants_alone_change_nothing() {
    assert_safe(&merged(1_999.0));
}

#[test]
fn holds_within_the_error_of_the_clocks_show_nothing_on_any_machine() {
    assert_not_shown(&merged(2_000.0), "no overlap could exceed", Exit::NotShown);
    assert_eq!(Exit::of(&Run { valid: false, ..merged(2_000.0) }), Exit::NotShown);
    assert_eq!(Exit::of(&Run { complete: false, ..merged(2_000.0) }), Exit::Undecided);
}

#[test]
fn work_that_was_done_twice_is_not_safe_whatever_is_undecided() {
    let mut run = merged(4_000.0);
    run.safety.done_twice = Some(Count::new(3, 797));
    assert_eq!((Exit::of(&run), &*verdicts(&run)[2].reason), (Exit::Unsafe, "work done twice: 3 of 797"));
    let text = compare(&Group::by_lock([&run]));
    assert!(
        text.contains("was NOT safe") && text.contains("work done twice: 3)") && !text.contains("not shown")
    );
}

#[test]
fn a_few_pings_are_no_use_of_the_servers() {
    let mut run = run();
    run.safety.exposure = Count::new(9, 100);
    run.usage.request_bytes = Some(vec![140, 0, 0]);
    assert_not_shown(&run, "the servers were never used", Exit::NotShown);
    let fails = |run: &Run, rule: &str| {
        let group = &Group::by_lock([run])[0];
        rule.parse::<Threshold>().unwrap().check(group, group).is_err()
    };
    assert!(fails(&run, "exclusion_violations > 0") && !fails(&run, "granted < 1%"));
    run.usage.request_bytes = Some(vec![5_000, 0, 0]);
    assert_safe(&run);
    assert!(!fails(&run, "exclusion_violations > 0"));
    assert!(super::summary(&run).contains("The lock sent nothing to endpoint 1 or 2"));
}

#[test]
fn a_run_without_a_meeting_says_so_and_passes() {
    let mut run = run();
    run.contention.met_a_holder = Some(Count::new(0, 60));
    assert_not_shown(
        &run,
        "could not have found two holders, because no acquisition met a holder",
        Exit::Fine,
    );
    let mut other = run.clone();
    other.contention.met_a_holder = Some(Count::new(1, 60));
    assert_safe(&other);
    assert!(compare(&Group::by_lock([&run, &other])).starts_with("leasehold was safe"), "one run shows it");
}

#[test]
fn deadlines_that_were_over_at_their_grant_are_named() {
    let mut run = run();
    run.safety.expired_at_grant = Some(Count::new(58, 60));
    assert_not_shown(&run, "because 58 of 60 deadlines were over at their grant", Exit::Fine);
    run.safety.expired_at_grant = Some(Count::new(2, 60));
    assert_safe(&run);
}

#[test]
fn faults_that_met_no_lease_or_never_came_show_nothing() {
    let mut run = run();
    run.safety.exposure = Count::new(0, 100);
    assert_not_shown(&run, "no lease was held during a fault", Exit::Fine);
    run.parameters.faults.clear();
    assert_safe(&run);
    run.parameters.faults_cut_off = vec!["flush from 10s never happened".to_owned()];
    assert_not_shown(&run, "no lease was held during a fault", Exit::Fine);
}

#[test]
fn a_run_that_must_show_safety_fails_without_it_unless_it_is_a_shard_or_incomplete() {
    let mut run = run();
    (run.bounds.must_show_safety, run.contention.met_a_holder) = (true, Some(Count::new(0, 60)));
    assert_not_shown(&run, "Use fewer --keys", Exit::NotShown);
    assert!(super::summary(&run).contains("speed_only"));
    assert_eq!(Exit::of(&Run { shard: Some("1/2".parse().unwrap()), ..run.clone() }), Exit::Fine);
    (run.valid, run.invalid_codes) = (false, Some(vec![Objection::Trouble]));
    run.invalid_because = vec!["flush of endpoint 0 failed".to_owned()];
    assert_not_shown(&run, "flush of endpoint 0 failed", Exit::Undecided);
}
