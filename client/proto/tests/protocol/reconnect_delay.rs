//! Tests when a client connects to a server again.

use leasehold_proto::reconnect_delay::{DIALS_MAX, DialBudget, beside_delay_ns, delay_ns};

const NS_PER_MS: u64 = 1_000_000;

#[test]
fn a_server_that_may_be_restarting_is_tried_often_and_one_that_is_away_once_a_second() {
    let minute_ns = 60_000 * NS_PER_MS;
    for (failures, away_ns, delay_ms) in [
        (1, 0, 1),
        (2, NS_PER_MS, 3),
        (3, 4 * NS_PER_MS, 9),
        (6, 200 * NS_PER_MS, 100),
        (600, minute_ns - 1, 100),
        (601, minute_ns, 1_000),
        (u32::MAX, u64::MAX, 1_000),
    ] {
        let least_ns = delay_ms * NS_PER_MS;
        assert_eq!(delay_ns(failures, away_ns, 0), least_ns);
        assert_eq!(delay_ns(failures, away_ns, least_ns / 8), least_ns * 9 / 8);
        assert!(delay_ns(failures, away_ns, u64::MAX) <= least_ns * 9 / 8);
    }
}

#[test]
fn a_silent_dial_is_followed_after_100_to_250_ms() {
    for earlier in 0..=DIALS_MAX {
        for random in [0, 7_654_321, 12_500_000, 27_500_000, u64::MAX] {
            assert!((100_000_000..=250_000_000).contains(&beside_delay_ns(earlier, random)));
        }
    }
}

#[test]
fn after_ten_dials_at_once_one_follows_every_100_ms() {
    let mut budget = DialBudget::default();
    for idle_ns in [0, u64::MAX] {
        budget.handle_dial(idle_ns);
        for number in 2..=50 {
            assert_eq!(budget.gap_ns(), if number <= 10 { 0 } else { 100 * NS_PER_MS }, "dial {number}");
            budget.handle_dial(budget.gap_ns());
        }
    }
}
