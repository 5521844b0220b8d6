//! Tests the checker with hand-written histories, and against a brute-force check.

mod counts;
mod machines;
mod oracle;
mod pauses;

use loadgen_record::{GrantRecord, ReleaseOutcome, Violation, ViolationKind};

use super::{Checker, Findings, Machines};

/// A grant of name 0 to node `grant_id`, called and granted at `granted_ns`, without token, deadline or
/// release.
fn grant(grant_id: u32, granted_ns: u64) -> GrantRecord {
    GrantRecord {
        grant_id: u64::from(grant_id),
        node: grant_id,
        call_ns: granted_ns,
        granted_ns,
        last_act_ns: granted_ns,
        ..GrantRecord::default()
    }
}

/// The same, with the last write and the release at `last_act_ns`.
fn held(grant_id: u32, granted_ns: u64, last_act_ns: u64) -> GrantRecord {
    GrantRecord {
        last_act_ns,
        release_call_ns: Some(last_act_ns),
        release_done_ns: Some(last_act_ns),
        release: ReleaseOutcome::Clean,
        ..grant(grant_id, granted_ns)
    }
}

fn check(grants: &[GrantRecord]) -> Findings {
    check_writes(&grants.iter().map(|grant| (*grant, Vec::new())).collect::<Vec<_>>())
}

/// Grants with the times of their writes.
fn check_writes(grants: &[(GrantRecord, Vec<u64>)]) -> Findings {
    let mut checker = Checker::new(Machines::ONE);
    for (grant, writes_ns) in grants {
        checker.grant(*grant, writes_ns).unwrap();
    }
    checker.finish()
}

#[test]
fn a_lease_ends_where_the_next_may_begin() {
    // Leases are half-open: the deadline is not part of the lease. The instant of a write is part of the time
    // in which the holder acts.
    let until_release = check(&[held(1, 0, 10), held(2, 10, 20)]).safety;
    assert_eq!(until_release.exclusion_violations.count, 0);
    assert_eq!(until_release.stale_holder_overlaps.count, 1);
    let one_early = check(&[held(1, 0, 10), held(2, 9, 20)]).safety;
    assert_eq!(one_early.exclusion_violations.count, 1);
}

#[test]
fn a_grant_beside_a_valid_lease_violates_exclusion() {
    let findings = check(&[held(1, 0, 100), held(2, 40, 60)]);
    assert_eq!(findings.safety.exclusion_violations.count, 1);
    assert_eq!(findings.safety.unsafe_because(), ["double acquisitions: 1 of 2"]);
    let expected = Violation {
        kind: ViolationKind::ExclusionViolation,
        key: 0,
        at_ns: 40,
        length_ns: Some(20),
        grant_id: 2,
        other_grant_id: Some(1),
    };
    assert_eq!(findings.violations.violations.first(), Some(&expected));
    assert_eq!(findings.violations.grants.keys().copied().collect::<Vec<_>>(), [1, 2]);
    assert_eq!(findings.violations.grants.get(&2), Some(&held(2, 40, 60)));
}

#[test]
fn a_holder_that_notes_its_grant_after_a_pause_does_not_accuse_the_next_one() {
    let paused = GrantRecord { call_ns: 0, token: Some(1), valid_until_ns: Some(10), ..held(1, 50, 51) };
    let next = GrantRecord { token: Some(2), ..held(2, 20, 60) };
    let safety = check_writes(&[(paused, vec![51]), (next, vec![21, 60])]).safety;
    assert_eq!(safety.unsafe_because(), Vec::<String>::new());
}

/// A grant that is valid for 10 ns, and whose holder acts until 30 ns.
fn stale_holder() -> GrantRecord {
    GrantRecord { valid_until_ns: Some(10), last_act_ns: 30, ..grant(1, 0) }
}

#[test]
fn a_stale_holder_beside_another_is_no_exclusion_violation() {
    let findings = check(&[stale_holder(), held(2, 20, 25)]);
    assert_eq!(findings.safety.exclusion_violations.count, 0);
    assert_eq!(findings.safety.stale_holder_overlaps.count, 1);
    assert_eq!(findings.safety.stale_holder_overlaps.rate, Some(0.5));
    assert_eq!(findings.violations.seen.get(&ViolationKind::StaleHolderOverlap), Some(&1));
    assert!(findings.safety.unsafe_because().is_empty(), "no lock can prevent it");
    assert_eq!(findings.safety.late_act_us.count, 1, "it acted 20 ns after its deadline");
}

#[test]
fn acting_until_the_deadline_is_not_late() {
    let punctual = GrantRecord { valid_until_ns: Some(30), last_act_ns: 30, ..grant(1, 0) };
    assert_eq!(check(&[punctual]).safety.late_act_us.count, 0);
}

#[test]
fn of_several_others_the_one_that_stays_longest_is_named() {
    let findings = check(&[held(1, 0, 100), held(2, 10, 70), held(3, 50, 90)]);
    let third = findings.violations.violations.iter().find(|found| found.grant_id == 3).unwrap();
    assert_eq!((third.other_grant_id, third.length_ns), (Some(1), Some(40)));
}

/// A grant with a token that is valid for 5 ns.
fn tokened(grant_id: u32, granted_ns: u64, token: u64) -> GrantRecord {
    GrantRecord { token: Some(token), valid_until_ns: Some(granted_ns + 5), ..grant(grant_id, granted_ns) }
}

#[test]
fn a_smaller_token_after_a_larger_is_a_regression() {
    let findings = check(&[tokened(1, 1, 6), tokened(2, 13, 5)]);
    assert_eq!(findings.safety.unsafe_because(), ["token regressions: 1 of 2"]);
    let violation = findings.violations.violations.first().unwrap();
    assert_eq!((violation.kind, violation.grant_id), (ViolationKind::TokenRegression, 2));
    assert_eq!((violation.other_grant_id, violation.at_ns), (Some(1), 13));
    assert_eq!(findings.violations.grants.len(), 2);
}

#[test]
fn without_tokens_there_is_nothing_to_say() {
    let safety = check(&[grant(1, 0)]).safety;
    assert_eq!((safety.token_regressions, safety.token_duplicates), (None, None));
}

#[test]
fn a_token_makes_the_resource_refuse_a_stale_write() {
    let findings = check_writes(&[(tokened(1, 10, 5), vec![15, 40]), (tokened(2, 20, 6), vec![30])]);
    assert_eq!((findings.safety.stale_writes.count, findings.safety.stale_writes_accepted.count), (1, 0));
    assert!(findings.safety.unsafe_because().is_empty());
    let refused = &findings.violations.violations[0];
    assert_eq!((refused.kind, refused.at_ns), (ViolationKind::StaleWriteRefused, 40));
    assert_eq!(refused.other_grant_id, Some(2));
    assert_eq!(findings.violations.grants.len(), 2, "a lifeline for each of them");
}

#[test]
fn without_tokens_the_resource_accepts_a_stale_write() {
    let findings = check_writes(&[(grant(1, 10), vec![15, 40]), (grant(2, 20), vec![30])]);
    assert_eq!(findings.safety.stale_writes_accepted.count, 1);
    assert!(findings.safety.unsafe_because().contains(&"stale writes accepted: 1 of 3".to_owned()));
}

#[test]
fn tokens_that_do_not_grow_let_stale_writes_through() {
    let check = |first, second| {
        check_writes(&[(tokened(1, 10, first), vec![11, 40]), (tokened(2, 20, second), vec![21])])
    };
    let equal = check(5, 5);
    assert_eq!(equal.safety.stale_writes_accepted.count, 1);
    assert_eq!(equal.violations.seen.get(&ViolationKind::StaleWriteAccepted), Some(&1));
    // The resource refuses the later holder instead, so nothing of it is overwritten. The lock is unsafe all the same.
    assert_eq!(check(6, 5).safety.token_regressions.map(|regressions| regressions.count), Some(1));
}

#[test]
fn every_reason_that_makes_a_run_unsafe_is_named() {
    let held = |id, granted_ns, token| GrantRecord { token: Some(token), ..held(id, granted_ns, 50) };
    let foreign = GrantRecord { release: ReleaseOutcome::Foreign, ..held(3, 20, 6) };
    let writes = [(held(1, 0, 6), vec![1, 30]), (held(2, 10, 5), vec![]), (foreign, vec![21])];
    assert_eq!(
        check_writes(&writes).safety.unsafe_because(),
        [
            "double acquisitions: 2 of 3",
            "stale writes accepted: 1 of 3",
            "token regressions: 1 of 3",
            "duplicate tokens: 1 of 3",
            "releases of another holder's lock: 1 of 3",
        ]
    );
}
