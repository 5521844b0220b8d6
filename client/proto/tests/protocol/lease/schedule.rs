//! Tests when renewals and their retries are due.

use std::ops::RangeInclusive;

use leasehold_proto::slots::Slots;
use leasehold_proto::validity::deadline;
use leasehold_proto::{Action, Grant, HeldLease, LeaseEvent, LeaseParams, Moment, Renewal, Reply};

use super::{EXTEND, Played, REPLY_TIMEOUT_MS, TOKEN, TTL_MS, all_voted};
use crate::support::{T0, granted, id, unknown};

const MS: u64 = 1_000_000;

/// The least and the most of a time over many seeds, in tenths of a second.
fn drawn(params: LeaseParams, time_ns: impl Fn(HeldLease) -> u64) -> RangeInclusive<u64> {
    let times = (0..500).map(|jitter_seed| time_ns(HeldLease::new(LeaseParams { jitter_seed, ..params })));
    let tenths: Vec<u64> = times.map(|ns| (ns + 50 * MS) / (100 * MS)).collect();
    *tenths.iter().min().unwrap()..=*tenths.iter().max().unwrap()
}

fn first_due_ns(lease: HeldLease) -> u64 {
    lease.poll_timeout().unwrap().ns_since(T0)
}

/// Renews a lease at this moment. Returns how much later the next renewal is due.
fn renew(lease: &mut HeldLease, now: Moment) -> u64 {
    lease.start_renewal(now, TTL_MS, 0);
    let round = lease.poll_request().unwrap().round;
    (0..3).for_each(|index| lease.handle_reply(now, id(index), round, &granted(TOKEN)));
    lease.poll_timeout().unwrap().ns_since(now)
}

/// The time until the second renewal, if the first starts this long after it was due.
fn second_due_ns(late_ms: u64) -> impl Fn(HeldLease) -> u64 {
    move |mut lease| {
        let due = lease.poll_timeout().unwrap();
        renew(&mut lease, due.plus_ms(late_ms))
    }
}

/// The margin for drift takes a tenth of a second.
#[test]
fn the_first_renewal_is_due_after_25_to_60_percent_of_the_ttl() {
    assert_eq!(drawn(all_voted(), first_due_ns), 25..=59);
}

#[test]
fn a_renewal_that_was_on_time_is_followed_after_40_to_60_percent() {
    assert_eq!(drawn(all_voted(), second_due_ns(20)), 39..=59);
}

#[test]
fn a_renewal_that_was_late_or_by_hand_is_followed_after_25_to_60_percent() {
    assert_eq!(drawn(all_voted(), second_due_ns(300)), 25..=59);
    assert_eq!(drawn(all_voted(), |mut lease| renew(&mut lease, T0.plus_ms(1_000))), 25..=59);
}

#[test]
fn a_lease_that_was_handed_over_is_due_when_30_to_40_percent_is_left() {
    let grant = Grant { deadline: deadline(T0, TTL_MS / 2), ..all_voted().grant };
    let params = LeaseParams { grant, ..all_voted() };
    assert_eq!(drawn(params, |lease| lease.deadline().ns_since(lease.poll_timeout().unwrap())), 30..=40);
    assert_eq!(drawn(params, second_due_ns(0)), 25..=59);
}

#[test]
fn a_renewal_moves_forward_to_its_slot_unless_its_lease_was_just_handed_over() {
    let params = LeaseParams { slots: Slots::new(0).for_interval(u64::MAX), ..all_voted() };
    for jitter_seed in 0..100 {
        let due = |params| HeldLease::new(LeaseParams { jitter_seed, ..params }).poll_timeout().unwrap();
        assert_eq!(due(params), due(all_voted()).round_down(1 << 28));
        let grant = Grant { deadline: deadline(T0, TTL_MS / 2), ..params.grant };
        assert_eq!(due(LeaseParams { grant, ..params }), due(LeaseParams { grant, ..all_voted() }));
    }
}

#[test]
fn without_jitter_every_renewal_is_due_at_half_of_the_ttl() {
    let params = LeaseParams { has_jitter: false, ..all_voted() };
    assert_eq!((drawn(params, first_due_ns), drawn(params, second_due_ns(300))), (49..=49, 49..=49));
}

#[test]
fn slow_rounds_are_begun_so_early_that_three_fit_before_the_deadline() {
    let params = LeaseParams { round_ns: 2_000 * MS, ..all_voted() };
    assert_eq!(drawn(params, first_due_ns), 16..=39, "and they are still spread out");
    let lease = HeldLease::new(params);
    assert_eq!(lease.deadline().ns_since(lease.turn(2_000 * MS).latest), 6_000 * MS);
    assert_eq!(lease.deadline().ns_since(lease.turn(MS).latest), 4_000 * MS);
}

#[test]
fn however_slow_rounds_are_a_lease_asks_for_fewer_than_five_renewals_in_a_ttl() {
    let params = LeaseParams { round_ns: 4_000 * MS, ..all_voted() };
    assert_eq!(drawn(params, first_due_ns), 10..=25);
    assert_eq!(HeldLease::new(params).demand().unwrap().period_ns / MS, 2_083);
}

#[test]
fn a_lease_that_is_renewed_by_hand_or_is_over_asks_nothing_of_the_bucket() {
    assert_eq!(HeldLease::new(LeaseParams { renewal: Renewal::Manual, ..all_voted() }).demand(), None);
    let mut lease = HeldLease::new(all_voted());
    assert_eq!(lease.demand().unwrap().latest, lease.turn(0).latest);
    lease.handle_release(T0);
    assert_eq!(lease.demand(), None);
}

#[test]
fn a_renewal_is_not_repeated_before_its_replies_can_arrive() {
    let retry_ns = |round_ms: u64| {
        move |mut lease: HeldLease| {
            lease.start_renewal(T0, TTL_MS, round_ms * MS);
            first_due_ns(lease)
        }
    };
    assert_eq!(drawn(all_voted(), retry_ns(1)), 10..=14);
    assert_eq!(drawn(all_voted(), retry_ns(2_000)), 30..=30);
}

#[test]
fn a_round_that_has_failed_does_not_wait_for_slow_replies() {
    let retry_ns = |mut lease: HeldLease| {
        lease.start_renewal(T0, TTL_MS, 2_000 * MS);
        let round = lease.poll_request().unwrap().round;
        (0..2).for_each(|index| lease.handle_reply(T0, id(index), round, &unknown()));
        first_due_ns(lease)
    };
    assert_eq!(drawn(all_voted(), retry_ns), 10..=14);
}

#[test]
fn a_round_that_has_timed_out_is_repeated_at_once() {
    let mut played = Played::start();
    played.now = played.renewal().plus_ms(REPLY_TIMEOUT_MS.into());
    let timed_out = played.now;
    (0..2).for_each(|index| played.answer(index, &unknown()));
    assert_eq!((played.renewal(), played.count(EXTEND)), (timed_out, 6));
}

/// The TTL has grown threefold since the grant.
#[test]
fn retries_and_renewals_follow_the_ttl_that_was_confirmed() {
    let mut lease = HeldLease::new(all_voted());
    let (first, second) = (T0.plus_ms(4_000), T0.plus_ms(5_000));
    lease.start_renewal(first, TTL_MS, 0);
    let round = lease.poll_request().unwrap().round;
    lease.start_renewal(second, 3 * TTL_MS, 0);
    lease.handle_timeout(second);
    assert!(lease.poll_timeout().unwrap() < second.plus_ms(1_500));
    (0..2).for_each(|index| lease.handle_reply(second, id(index), round, &granted(TOKEN)));
    lease.handle_timeout(first.plus_ms(6_000));
    assert_eq!(std::iter::from_fn(|| lease.poll_event()).last(), Some(LeaseEvent::RenewalDue));
}

#[test]
fn a_ttl_that_grows_does_not_bring_the_warning_forward() {
    let mut lease = HeldLease::new(all_voted());
    lease.start_renewal(T0.plus_ms(5_000), 3 * TTL_MS, 0);
    assert_eq!(lease.deadline().ns_since(lease.warn_at()), 2_000 * MS);
}

#[test]
fn refused_renewals_are_repeated_until_shortly_before_the_deadline() {
    for jitter_seed in 0..50 {
        let mut played = Played::of(LeaseParams { jitter_seed, ..all_voted() });
        let mut last = T0;
        while played.machine.loss().is_none() {
            let asked = played.asked.len();
            played.wake();
            if played.asked.len() > asked && played.machine.loss().is_none() {
                last = played.now;
                (0..2).for_each(|index| played.answer(index, &Reply::Refused("BUSY".into())));
            }
        }
        assert!(played.machine.deadline().ns_since(last) < 300 * MS && played.count(EXTEND) <= 3 * 12);
    }
}

/// The lease remembers only its last four rounds, which span less than a tenth of this TTL.
#[test]
fn rounds_that_time_out_in_quick_succession_lead_to_grace_locks() {
    let mut played = Played::of(LeaseParams { reply_timeout_ms: 100, ..all_voted() });
    played.renewal();
    while played.count(Action::Grace { ttl_ms: 30_000 }) == 0 {
        played.now = played.now.plus_ms(100);
        (0..3).for_each(|index| played.answer(index, &unknown()));
        assert_eq!(played.machine.loss(), None);
        played.wake();
    }
}
