//! Tests the slots in which renewals are gathered.

use leasehold_proto::Moment;
use leasehold_proto::slots::Slots;
use proptest::prelude::*;

const MS: u64 = 1_000_000;
const LATE: Moment = Moment::from_nanos(1 << 50);

/// The length of a slot in milliseconds, if so many leases with this TTL are renewed twice in it.
fn length_ms(leases: u64, ttl_ms: u32) -> u64 {
    let slots = Slots::new(7 << 60).for_interval(u64::from(ttl_ms) * MS / 2 / leases);
    let start = slots.start(LATE, ttl_ms);
    start.ns_since(slots.start(start.minus_ns(1), ttl_ms)) / MS
}

#[test]
fn a_slot_holds_a_dozen_renewals_within_8_ms_and_a_32nd_of_the_ttl() {
    let lengths_ms = [1, 250, 500, 1_000, 7_000, 8_000, 100_000].map(|leases| length_ms(leases, 10_000));
    assert_eq!(lengths_ms, [268, 268, 134, 67, 16, 8, 8]);
    assert_eq!([100, 1_000, 30_000].map(|ttl_ms| length_ms(1, ttl_ms)), [2, 16, 536]);
    assert_eq!(length_ms(100_000, 30_000), 16);
}

#[test]
fn the_slots_of_clients_begin_at_different_moments() {
    let mut starts =
        [1, 2, 3, 4].map(|client| Slots::new(client << 58).for_interval(u64::MAX).start(LATE, 10_000));
    starts.sort_unstable();
    assert!(starts.windows(2).all(|pair| pair[0].plus_ms(10) < pair[1]), "{starts:?}");
}

proptest! {
    #[test]
    fn a_renewal_moves_forward_a_little_to_where_shorter_slots_begin_too(
        random: u64, interval_ns in 0..100 * MS, at_ns in 1u64 << 30..1 << 60, ttl_ms in 1u32..=30_000,
    ) {
        let (slots, at) = (Slots::new(random), Moment::from_nanos(at_ns));
        let start = slots.for_interval(interval_ns).start(at, ttl_ms);
        prop_assert!(start <= at && at.ns_since(start) < u64::from(ttl_ms) * MS / 32);
        prop_assert_eq!(slots.start(start, ttl_ms), start);
    }
}
