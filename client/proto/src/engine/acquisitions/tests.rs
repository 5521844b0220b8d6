use super::*;
use crate::engine::testing::{GRANTED, T0, answer_all, connect, connected, dialling, terms};
use crate::wire::operation::Reply;

/// Starts so many callers of one name.
fn start(cx: &mut Context, callers: u64, wait_ms: u64) -> Acquisitions {
    let mut acquisitions = Acquisitions::new();
    (0..callers).for_each(|id| acquisitions.start(cx, LeaseId(id), terms(wait_ms)));
    acquisitions
}

fn answer(acquisitions: &mut Acquisitions, cx: &mut Context, reply: &Reply) {
    for delivery in answer_all(cx, reply) {
        let ReplyTo::Attempt(id) = delivery.reply_to else { panic!("{delivery:?}") };
        acquisitions.handle_reply(cx, &Leases::new(T0, 0), id, delivery);
    }
}

#[test]
fn a_caller_waits_for_the_first_dials_and_leaves_nothing_behind_its_grant() {
    let mut cx = dialling();
    let mut acquisitions = start(&mut cx, 1, 0);
    assert!(acquisitions.awaits_dial() && !acquisitions.has_attempts());
    connect(&mut cx, 1);
    acquisitions.admit(&mut cx, &Leases::new(T0, 0));
    answer(&mut acquisitions, &mut cx, &GRANTED);
    assert_eq!(acquisitions.poll_grant().map(|lease| lease.grant.voters.len()), Some(2));
    assert_eq!((acquisitions.len(), acquisitions.has_attempts(), cx.timers.next()), (0, false, None));
}

#[test]
fn a_caller_has_one_timer_in_every_state() {
    let timers = |cx: &mut Context| std::iter::from_fn(|| cx.timers.pop(T0.plus_ms(60_000))).count();
    let mut cx = dialling();
    assert!(start(&mut cx, 3, 0).awaits_dial());
    assert_eq!(timers(&mut cx), 3);

    let mut cx = connected();
    let acquisitions = start(&mut cx, 200, 0);
    assert!(acquisitions.has_attempts() && acquisitions.common.queues.is_throttling());
    assert_eq!(timers(&mut cx), 200);

    let mut cx = connected();
    let mut acquisitions = start(&mut cx, 3, 9_000);
    answer(&mut acquisitions, &mut cx, &Reply::Held { left_ms: 5_000 });
    assert!(acquisitions.callers.values().all(Caller::is_between_attempts));
    assert_eq!(timers(&mut cx), 3);
}

#[test]
fn votes_that_were_asked_before_an_invalidation_are_given_back() {
    let mut cx = connected();
    let mut acquisitions = start(&mut cx, 1, 0);
    acquisitions.invalidate();
    answer(&mut acquisitions, &mut cx, &GRANTED);
    assert!(acquisitions.poll_grant().is_none() && cx.links.is_releasing());
    assert!(matches!(cx.events.back(), Some(Event::NotGranted { .. })));
}

#[test]
fn closing_refuses_callers_in_every_state_and_later_ones() {
    for mut cx in [dialling(), connected()] {
        let mut acquisitions = start(&mut cx, 200, 9_000);
        acquisitions.close(&mut cx);
        acquisitions.start(&mut cx, LeaseId(200), terms(0));
        let is_refusal =
            |event: &&Event| matches!(event, Event::NotGranted { refusal: Refusal::Shutdown, .. });
        assert_eq!(cx.events.iter().filter(is_refusal).count(), 201);
        assert!(acquisitions.is_calm() && cx.timers.next().is_none());
    }
}
