//! Tests when a waiter asks again: at once if a majority may have granted the lock, and otherwise within a
//! limited time.

use std::collections::BTreeSet;

use leasehold_proto::{Moment, Quorum, Reply, Waiting};
use proptest::prelude::{Just, Strategy, any, prop, prop_assert, prop_oneof, proptest};

use crate::support::{T0, granted, held, id, three, unknown};

const NS_PER_MS: u64 = 1_000_000;
/// Slower than any wait for a second notification.
const LATE_NS: u64 = 300 * NS_PER_MS;
const SEED: u64 = 7;
const PHASE_NS: u64 = 0x1234_5678_9abc_def0;

fn waiting(left_ms: u64, ahead: u32) -> Reply {
    Reply::Waiting { left_ms, ahead, is_far: false }
}

/// The longest TTL. It shortens only the delays in long queues.
const TTL_MS: u32 = 30_000;

/// A waiter that is queued, and got these replies.
fn queued(replies: [Reply; 3]) -> Waiting {
    let mut waiter = Waiting::new(three(), SEED, PHASE_NS);
    waiter.handle_start();
    waiter.handle_queued(T0, &replies.map(Some), TTL_MS);
    waiter
}

fn pause_ms(waiter: &Waiting) -> u64 {
    waiter.poll_timeout().ns_since(T0) / NS_PER_MS
}

#[test]
fn a_new_waiter_tries_at_once() {
    assert!(Waiting::new(three(), SEED, PHASE_NS).poll_timeout() <= Moment::from_nanos(0));
}

#[test]
fn queued_at_a_majority_it_waits_to_be_woken_and_polls_seldom() {
    for (ahead, least_ms, most_ms) in
        [(0, 375, 500), (1, 390, 525), (40, 1_100, 1_500), (100_000, 2_812, 3_750)]
    {
        for seed in 0..200 {
            let mut waiter = Waiting::new(three(), seed, PHASE_NS);
            waiter.handle_queued(
                T0,
                &[waiting(9_000, ahead), waiting(9_000, ahead), held(9_000)].map(Some),
                TTL_MS,
            );
            let pause_ms = pause_ms(&waiter);
            assert!((least_ms..=most_ms).contains(&pause_ms), "{pause_ms} ms with {ahead} before it");
        }
    }
}

#[test]
fn on_a_fast_link_it_soon_follows_up_one_wake_up_and_later_with_each_tie() {
    for (ties, late_ms, most_ms) in [(0, 0, 8), (0, 30, 30), (1, 0, 16), (3, 0, 64), (1_000, 0, 100)] {
        let mut waiter = queued([granted(5), waiting(9_000, 1_000), unknown()]);
        (0..ties).for_each(|_| waiter.handle_tie());
        waiter.handle_wake(T0, id(0), late_ms * NS_PER_MS);
        let pause_ms = pause_ms(&waiter);
        assert!((most_ms / 2..=most_ms).contains(&pause_ms), "{pause_ms} ms after {ties} ties");
    }
}

#[test]
fn waiters_of_one_client_ask_together_and_those_of_two_clients_do_not() {
    let moments = |phase_ns| {
        let moments = (0..200).map(|seed| {
            let mut waiter = Waiting::new(three(), seed, phase_ns);
            // The waiters arrive at different times.
            let now = T0.plus_ns(seed * 777_777);
            waiter.handle_queued(now, &[waiting(9_000, 0), waiting(9_000, 0), unknown()].map(Some), TTL_MS);
            waiter.poll_timeout()
        });
        moments.collect::<BTreeSet<_>>()
    };
    let (one, other) = (moments(PHASE_NS), moments(PHASE_NS + 1_000_000));
    assert!(one.len() <= 10, "{} calls for 200 waiters", one.len());
    assert!(one.is_disjoint(&other));
}

#[test]
fn a_majority_of_wake_ups_sets_it_going_at_once() {
    let mut waiter = queued([waiting(9_000, 0), waiting(9_000, 0), waiting(9_000, 0)]);
    let now = T0.plus_ms(3);
    waiter.handle_wake(now, id(2), LATE_NS);
    assert!(waiter.poll_timeout() > now);
    waiter.handle_wake(now, id(2), LATE_NS);
    assert!(waiter.poll_timeout() > now, "twice the same endpoint is one");
    waiter.handle_wake(now, id(0), LATE_NS);
    assert!(waiter.poll_timeout() <= now);
}

#[test]
fn one_wake_up_alone_sets_it_going_after_a_while() {
    for seed in 0..200 {
        let mut waiter = Waiting::new(three(), seed, PHASE_NS);
        waiter.handle_queued(
            T0,
            &[waiting(9_000, 0), waiting(9_000, 0), waiting(9_000, 0)].map(Some),
            TTL_MS,
        );
        waiter.handle_wake(T0, id(1), LATE_NS);
        assert!((50..=100).contains(&pause_ms(&waiter)), "{}", pause_ms(&waiter));
    }
}

#[test]
fn wake_ups_during_an_attempt_count_for_the_next_and_those_before_it_do_not() {
    let replies = [waiting(9_000, 0), waiting(9_000, 0), waiting(9_000, 0)].map(Some);
    let mut waiter = queued([waiting(9_000, 0), waiting(9_000, 0), waiting(9_000, 0)]);
    waiter.handle_wake(T0, id(0), LATE_NS);
    waiter.handle_start();
    waiter.handle_wake(T0, id(1), LATE_NS);
    waiter.handle_queued(T0, &replies, TTL_MS);
    assert!(pause_ms(&waiter) >= 50, "one of the two is old");
    waiter.handle_start();
    waiter.handle_wake(T0, id(1), LATE_NS);
    waiter.handle_wake(T0, id(2), LATE_NS);
    waiter.handle_queued(T0, &replies, TTL_MS);
    assert!(waiter.poll_timeout() <= T0);
}

#[test]
fn the_first_waiter_comes_as_soon_as_a_majority_of_locks_must_have_run_out() {
    let waiter = queued([waiting(100, 0), waiting(300, 0), waiting(90, 0)]);
    assert!((101..=103).contains(&pause_ms(&waiter)), "{}", pause_ms(&waiter));
    let waiter = queued([waiting(100, 3), waiting(300, 3), waiting(90, 3)]);
    assert!((251..=253).contains(&pause_ms(&waiter)), "those behind it leave it time: {}", pause_ms(&waiter));
    let waiter = queued([waiting(100, 0), granted(5), waiting(90, 0)]);
    assert!((101..=103).contains(&pause_ms(&waiter)), "what it was given is its own: {}", pause_ms(&waiter));
}

#[test]
fn what_is_queued_is_asked_for_again_before_a_quarter_of_its_ttl_is_over() {
    for (ttl_ms, most_ms) in [(1_000, 125), (400, 50), (104, 13)] {
        for seed in 0..200 {
            let mut waiter = Waiting::new(three(), seed, PHASE_NS);
            let reply = Some(waiting(9_000, 40));
            waiter.handle_queued(T0, &[reply.clone(), reply.clone(), reply], ttl_ms);
            assert!((most_ms * 3 / 4 - 1..=most_ms).contains(&pause_ms(&waiter)), "{}", pause_ms(&waiter));
        }
    }
}

#[test]
fn outside_every_line_it_polls_with_growing_pauses() {
    let mut waiter = Waiting::new(three(), SEED, PHASE_NS);
    for most_ms in [2, 4, 8, 16, 32, 64, 64] {
        waiter.handle_start();
        waiter.handle_failure(T0);
        let pause_ms = waiter.poll_timeout().ns_since(T0).div_ceil(NS_PER_MS);
        assert!((most_ms / 2..=most_ms).contains(&pause_ms), "{pause_ms} of {most_ms}");
    }
}

#[test]
fn a_waiter_that_gains_and_loses_its_place_again_and_again_asks_less_and_less_often() {
    let mut waiter = Waiting::new(three(), SEED, PHASE_NS);
    for _ in 0..6 {
        waiter.handle_start();
        waiter.handle_queued(T0, &[waiting(9_000, 0), waiting(9_000, 0), unknown()].map(Some), TTL_MS);
        waiter.handle_start();
        waiter.handle_failure(T0);
    }
    assert!(pause_ms(&waiter) >= 32);
}

#[test]
fn a_single_endpoint_is_its_own_majority() {
    let mut waiter = Waiting::new(Quorum::new(1).unwrap(), SEED, PHASE_NS);
    waiter.handle_queued(T0, &[Some(waiting(9_000, 0))], TTL_MS);
    assert!(pause_ms(&waiter) >= 375);
    waiter.handle_wake(T0, id(0), LATE_NS);
    assert!(waiter.poll_timeout() <= T0);
}

/// The pause after this many failed attempts.
fn retry_ns(failures: u32, seed: u64) -> u64 {
    let mut waiter = Waiting::new(three(), seed, PHASE_NS);
    (0..failures).for_each(|_| waiter.handle_failure(T0));
    waiter.poll_timeout().ns_since(T0)
}

#[test]
fn the_pause_doubles_with_each_failure_until_sixty_four_milliseconds() {
    for (failures, most_ms) in [(1, 2), (2, 4), (3, 8), (4, 16), (5, 32), (6, 64), (7, 64), (100, 64)] {
        let pauses = (0..2_000).map(|seed| retry_ns(failures, seed));
        let (least, most) = (pauses.clone().min().unwrap(), pauses.max().unwrap());
        let width = most_ms * NS_PER_MS / 2;
        assert!(least >= width && most <= 2 * width, "{failures}: {least} to {most}");
        // Two thousand draws from a uniform distribution come close to both ends.
        assert!(least < width + width / 50 && most > 2 * width - width / 50, "{failures}: {least} to {most}");
    }
}

#[test]
fn waiters_woken_together_do_not_come_back_together() {
    let pauses: BTreeSet<u64> = (0..400).map(|seed| retry_ns(1, seed)).collect();
    assert!(pauses.len() > 390);
}

fn replies() -> impl Strategy<Value = Option<Reply>> {
    prop_oneof![
        (any::<u64>(), any::<u32>()).prop_map(|(left_ms, ahead)| Some(waiting(left_ms, ahead))),
        any::<u64>().prop_map(|left_ms| Some(held(left_ms))),
        Just(Some(granted(9))),
        Just(Some(unknown())),
        Just(None),
    ]
}

/// An input of a waiter.
#[derive(Clone, Debug)]
enum Input {
    Start,
    Queued(Vec<Option<Reply>>, u32),
    Failure,
    Wake(usize),
}

fn inputs() -> impl Strategy<Value = Input> {
    prop_oneof![
        Just(Input::Start),
        (prop::collection::vec(replies(), 3), any::<u32>())
            .prop_map(|(replies, ttl_ms)| Input::Queued(replies, ttl_ms)),
        Just(Input::Failure),
        (0usize..3).prop_map(Input::Wake),
    ]
}

proptest! {
    /// Other guarantees depend on this limit: whatever was lost, a waiter asks again within four seconds.
    #[test]
    fn no_history_makes_a_waiter_wait_for_ever_and_wake_ups_never_put_it_off(
        seed in any::<u64>(),
        history in prop::collection::vec((0u64..5_000, inputs()), 1..60),
    ) {
        let mut waiter = Waiting::new(three(), seed, PHASE_NS);
        let mut now = T0;
        for (pause_ms, input) in history {
            now = now.plus_ms(pause_ms);
            let before = waiter.poll_timeout();
            match input {
                Input::Start => {
                    waiter.handle_start();
                    prop_assert!(waiter.poll_timeout() == before);
                }
                Input::Queued(replies, ttl_ms) => {
                    waiter.handle_queued(now, &replies, ttl_ms);
                    prop_assert!(waiter.poll_timeout().ns_since(now) <= 4_000 * NS_PER_MS);
                }
                Input::Failure => {
                    waiter.handle_failure(now);
                    prop_assert!(waiter.poll_timeout().ns_since(now) <= 4_000 * NS_PER_MS);
                }
                Input::Wake(index) => {
                    waiter.handle_wake(now, id(index), LATE_NS);
                    prop_assert!(waiter.poll_timeout() <= before);
                    prop_assert!(waiter.poll_timeout().ns_since(now) <= 100 * NS_PER_MS);
                }
            }
        }
    }
}

fn far(left_ms: u64) -> Reply {
    Reply::Waiting { left_ms, ahead: 9, is_far: true }
}

#[test]
fn a_waiter_is_far_only_if_a_majority_says_so() {
    assert!(queued([far(9_000), far(9_000), waiting(9_000, 0)]).is_far());
    assert!(!queued([far(9_000), waiting(9_000, 1), unknown()]).is_far());
}

#[test]
fn a_reminder_restores_the_usual_pace_even_if_it_overtakes_the_reply() {
    let replies = [far(9_000), far(9_000), unknown()];
    let usual = queued([waiting(9_000, 9), waiting(9_000, 9), unknown()]).poll_timeout();
    let mut later = queued(replies.clone());
    later.handle_keep(later.poll_timeout(), TTL_MS);
    later.handle_reminder();
    let mut earlier = Waiting::new(three(), SEED, PHASE_NS);
    earlier.handle_start();
    earlier.handle_reminder();
    earlier.handle_queued(T0, &replies.map(Some), TTL_MS);
    assert_eq!([later, earlier].map(|waiter| (waiter.is_far(), waiter.poll_timeout())), [(false, usual); 2]);
}

#[test]
fn only_the_first_few_far_waiters_look_when_the_lock_would_expire_and_at_most_twice_a_second() {
    let usual_ms = pause_ms(&queued([far(1_000), far(1_000), unknown()]));
    assert!(usual_ms > 2_000, "{usual_ms}");
    let third = Reply::Waiting { left_ms: 1_000, ahead: 2, is_far: true };
    assert!((1_100..1_110).contains(&pause_ms(&queued([third.clone(), third, unknown()]))));
    for (ahead, left_ms, pauses_ms) in
        [(7, 1_000, 1_350..1_360), (2, 10, 500..501), (8, 1_000, usual_ms..usual_ms + 1)]
    {
        let mut waiter = queued([far(1_000), far(1_000), unknown()]);
        waiter.handle_kept(T0, ahead, left_ms);
        assert!(waiter.is_far() && pauses_ms.contains(&pause_ms(&waiter)), "{ahead}: {}", pause_ms(&waiter));
    }
}

#[test]
fn a_far_waiter_asks_a_majority_unless_it_is_woken() {
    let mut waiter = queued([far(9_000), far(9_000), unknown()]);
    assert!(waiter.asks_majority());
    waiter.handle_wake(T0, id(2), 0);
    assert!(!waiter.asks_majority() && !waiter.is_far() && pause_ms(&waiter) <= 8);
}

proptest! {
    #[test]
    fn far_waiters_of_a_client_keep_their_places_together_and_at_most_half_a_ttl_later(
        seeds in any::<[u64; 2]>(),
        phase_ns in any::<u64>(),
        ttl_ms in 50..=30_000_u32,
        left_ms in 0..30_000_u64,
    ) {
        let half_ns = u64::from(ttl_ms / 2) * NS_PER_MS;
        let [one, other] = seeds.map(|seed| {
            let [far, near] = [true, false].map(|is_far| {
                let reply = Some(Reply::Waiting { left_ms, ahead: 9, is_far });
                let mut waiter = Waiting::new(three(), seed, phase_ns);
                waiter.handle_queued(T0, &[reply.clone(), reply], ttl_ms);
                waiter
            });
            assert!((near.poll_timeout()..near.poll_timeout().plus_ns(half_ns)).contains(&far.poll_timeout()));
            far
        });
        prop_assert!(one.poll_timeout().as_nanos().abs_diff(other.poll_timeout().as_nanos()) % half_ns == 0);
        let (mut kept, at) = (one.clone(), one.poll_timeout());
        kept.handle_keep(at, ttl_ms);
        prop_assert!(kept.is_far() && kept.poll_timeout() == at.plus_ns(half_ns));
    }
}
