//! A pause is a time in which a free name was wanted, and nothing was granted.

use loadgen_record::GrantRecord;

use super::held;
use crate::checker::{Checker, FailedAcquisition, Machines};

/// The pauses among grants (name, call, grant, release) and failures (name, call, end), all in milliseconds.
fn pauses(grants: &[(u32, u64, u64, u64)], failures: &[(u32, u64, u64)]) -> Vec<(u64, u64, bool)> {
    let (mut checker, ns) = (Checker::new(Machines::ONE), |ms: u64| ms * 1_000_000);
    for (id, &(key, call_ms, granted_ms, released_ms)) in (1..).zip(grants) {
        let grant = GrantRecord { key, call_ns: ns(call_ms), ..held(id, ns(granted_ms), ns(released_ms)) };
        checker.grant(grant, &[]).unwrap();
    }
    for &(key, call_ms, end_ms) in failures {
        let failure =
            FailedAcquisition { node: 0, key, call_ns: ns(call_ms), end_ns: ns(end_ms), unknown: false };
        checker.failure(&failure).unwrap();
    }
    let pauses = checker.finish().grant_pauses(0, 60_000);
    pauses.iter().map(|pause| (pause.start_ms, pause.end_ms, pause.is_over)).collect()
}

#[test]
fn a_pause_begins_with_its_first_caller_whoever_is_granted_first() {
    for first in [1, 2] {
        let grants = [(0, 10, 10, 20), (1, 1_900, 2_000, 2_010), (first, 1_000, 2_020, 2_030)];
        assert_eq!(pauses(&grants, &[]), [(1_000, 2_000, true)], "{first}");
    }
}

#[test]
fn neither_a_quiet_time_nor_a_long_hold_is_a_pause() {
    let grants =
        [(0, 10, 10, 5_000), (1, 3_000, 3_001, 3_010), (0, 20, 5_001, 5_010), (0, 9_000, 9_001, 9_010)];
    assert_eq!(pauses(&grants, &[(0, 30, 2_030)]), []);
}

#[test]
fn refusals_end_a_pause_at_a_low_rate_and_the_last_pause_has_no_grant() {
    let failures = [(0, 1_000, 1_001), (1, 1_800, 1_801), (0, 20_000, 22_000)];
    assert_eq!(
        pauses(&[(0, 9_000, 9_001, 9_010)], &failures),
        [(1_000, 1_801, true), (20_000, 22_000, false)]
    );
}
