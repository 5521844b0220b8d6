//! Tests exposure, unknown outcomes, memory limits, and contention.

use loadgen_record::{GrantRecord, ReleaseOutcome, ViolationKind};

use super::{check, check_writes, grant, held};
use crate::checker::{Checker, FailedAcquisition, LateEvent, Machines, Watermarks};

fn failure(node: u32, call_ns: u64, end_ns: u64) -> FailedAcquisition {
    FailedAcquisition { node, key: 0, call_ns, end_ns, unknown: false }
}

#[test]
fn exposed_are_the_holds_that_met_a_fault() {
    let mut checker = Checker::new(Machines::ONE);
    checker.faults.begin(1, Some(vec![1]), 100);
    checker.faults.end(1, 200);
    checker.faults.begin(2, None, 1_000);
    let on = |grant_id: u32, node: u32, granted_ns: u64, last_act_ns: u64| GrantRecord {
        node,
        key: grant_id,
        ..held(grant_id, granted_ns, last_act_ns)
    };
    let before = on(10, 1, 0, 99);
    let into = on(11, 1, 50, 100);
    let across = on(12, 1, 50, 500);
    let out_of = on(13, 1, 200, 300);
    let after = on(14, 1, 201, 300);
    let other_node = on(15, 2, 50, 500);
    let still_active = on(16, 2, 1_500, 1_600);
    for grant in [before, into, across, out_of, after, other_node, still_active] {
        checker.grant(grant, &[]).unwrap();
    }
    let exposure = checker.finish().safety.exposure;
    assert_eq!((exposure.count, exposure.of), (4, 7), "into, across, out_of, still_active");
}

#[test]
fn a_lease_counts_as_held_until_its_deadline() {
    let mut checker = Checker::new(Machines::ONE);
    checker.faults.begin(1, None, 50);
    checker.grant(GrantRecord { valid_until_ns: Some(60), ..grant(1, 0) }, &[]).unwrap();
    checker.grant(GrantRecord { valid_until_ns: Some(40), key: 1, ..grant(2, 0) }, &[]).unwrap();
    assert_eq!(checker.finish().safety.exposure.count, 1);
}

#[test]
fn unknown_outcomes_are_neither_grants_nor_failures() {
    let mut checker = Checker::new(Machines::ONE);
    checker.failure(&failure(1, 0, 1)).unwrap();
    checker.failure(&FailedAcquisition { unknown: true, ..failure(1, 0, 1) }).unwrap();
    checker.grant(GrantRecord { release: ReleaseOutcome::Unknown, ..held(1, 2, 3) }, &[]).unwrap();
    let unknown = checker.finish().safety.unknown_outcomes;
    assert_eq!((unknown.count, unknown.of), (2, 4), "two failures, one grant, one release");
}

#[test]
fn a_foreign_release_is_caught() {
    let findings = check(&[GrantRecord { release: ReleaseOutcome::Foreign, ..held(1, 2, 3) }, held(2, 4, 5)]);
    assert_eq!((findings.safety.foreign_releases.count, findings.safety.foreign_releases.of), (1, 2));
    assert_eq!(findings.safety.unsafe_because(), ["releases of another holder's lock: 1 of 2"]);
    assert_eq!(findings.violations.violations.first().unwrap().kind, ViolationKind::ForeignRelease);
}

#[test]
fn of_many_violations_all_are_counted_and_some_are_kept() {
    let many: Vec<_> = (0..1_000).map(|id| held(id, u64::from(id), 10_000)).collect();
    let findings = check(&many);
    assert_eq!(findings.safety.exclusion_violations.count, 999);
    assert_eq!(findings.violations.seen.get(&ViolationKind::ExclusionViolation), Some(&999));
    let kept =
        findings.violations.violations.iter().filter(|found| found.kind == ViolationKind::ExclusionViolation);
    assert_eq!(kept.count(), 100);
    assert!(findings.violations.grants.len() <= 400, "{}", findings.violations.grants.len());
}

#[test]
fn a_record_behind_the_horizon_is_refused() {
    let mut checker = Checker::new(Machines::ONE);
    checker.advance(100);
    let late = LateEvent { node: 1, call_ns: 99, horizon_ns: 100 };
    assert_eq!(checker.grant(held(1, 99, 120), &[]), Err(late));
    assert_eq!(checker.failure(&failure(1, 99, 120)), Err(late));
    assert_eq!(checker.grant(held(1, 100, 120), &[]), Ok(()));
    assert_eq!(checker.finish().safety.exclusion_violations.of, 1);
}

#[test]
fn the_horizon_waits_for_the_slowest_worker() {
    let mut watermarks = Watermarks::default();
    assert_eq!(watermarks.horizon_ns(), None);
    watermarks.report(1, 50);
    watermarks.report(2, 90);
    assert_eq!(watermarks.horizon_ns(), Some(50));
    watermarks.report(1, 200);
    watermarks.report(2, 80);
    assert_eq!(watermarks.horizon_ns(), Some(90), "a worker that vouched for 90 has vouched for 80");
    watermarks.finish(2);
    assert_eq!(watermarks.horizon_ns(), Some(200));
}

#[test]
fn a_handover_is_measured_where_somebody_waited() {
    let waited = GrantRecord { call_ns: 5_000_000, ..held(2, 11_000_000, 20_000_000) };
    let came_later = held(3, 30_000_000, 40_000_000);
    let handoff = check(&[held(1, 0, 10_000_000), waited, came_later]).contention.handoff_us;
    assert_eq!(handoff.count, 1);
    assert!((999.0..=1_001.0).contains(&handoff.max.unwrap()));
}

#[test]
fn an_acquisition_met_a_holder_if_a_lease_was_valid_meanwhile() {
    let mut checker = Checker::new(Machines::ONE);
    let called = |call_ns, grant| GrantRecord { call_ns, ..grant };
    checker.grant(held(1, 100, 200), &[]).unwrap(); // free
    checker.grant(called(150, held(2, 210, 300)), &[]).unwrap(); // waited for the first
    checker.grant(called(300, held(3, 310, 400)), &[]).unwrap(); // called when the second was released
    checker.failure(&failure(4, 320, 390)).unwrap(); // gave up while the third held
    checker.failure(&failure(5, 450, 460)).unwrap(); // free, and failed for another reason
    checker.failure(&FailedAcquisition { key: 1, ..failure(6, 320, 390) }).unwrap(); // another name
    let met = checker.finish().contention.met_a_holder.unwrap();
    assert_eq!((met.count, met.of), (2, 6));
}

#[test]
fn work_is_done_twice_when_two_begin_before_one_has_ended() {
    let twice = |tokens: [Option<u64>; 2], second: [u64; 2]| {
        let grants = tokens.map(|token| GrantRecord { token, ..grant(1, 0) });
        let later = GrantRecord { grant_id: 2, node: 2, granted_ns: second[0], ..grants[1] };
        let twice =
            check_writes(&[(grants[0], vec![10, 40]), (later, second.to_vec())]).safety.done_twice.unwrap();
        (twice.count, twice.of)
    };
    assert_eq!(twice([None, None], [20, 30]), (1, 2));
    assert_eq!(twice([None, None], [20, 50]), (1, 2), "whoever is the second to end");
    assert_eq!(twice([None, None], [41, 50]), (0, 2), "one after the other");
    assert_eq!(twice([Some(1), Some(2)], [20, 30]), (0, 1), "the resource refuses the stale holder");
}

#[test]
fn fairness_is_jains_index() {
    assert_eq!(check(&[]).contention.jain_fairness, None);
    assert_eq!(check(&[held(1, 0, 1), held(2, 2, 3)]).contention.jain_fairness, Some(1.0));
    let mut checker = Checker::new(Machines::ONE);
    checker.grant(held(1, 0, 1), &[]).unwrap();
    for node in [2, 3, 4] {
        checker.failure(&failure(node, 0, 1)).unwrap();
    }
    assert_eq!(checker.finish().contention.jain_fairness, Some(0.25), "one of four gets everything");
}

#[test]
fn a_long_run_needs_no_more_memory_than_what_is_held_at_once() {
    let mut checker = Checker::new(Machines::ONE);
    let mut retained_max = 0;
    for id in 0..20_000_u32 {
        let granted_ns = u64::from(id) * 10;
        let token = Some(u64::from(id));
        checker
            .grant(GrantRecord { token, key: id % 4, ..held(id, granted_ns, granted_ns + 35) }, &[])
            .unwrap();
        checker.advance(granted_ns + 10);
        retained_max = retained_max.max(checker.retained());
    }
    assert!(retained_max <= 4 * 8, "{retained_max} retained");
    assert_eq!(checker.finish().safety.exclusion_violations.of, 20_000);
}
