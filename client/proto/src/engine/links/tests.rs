use super::*;
use crate::engine::context::Context;
use crate::engine::testing::{
    GRANTED, T0, Wanting, answer_all, connect, connected, dialling, member, subject,
};
use crate::wire::operation::Round;

const ACQUIRE: Action = Action::Acquire { ttl_ms: 10_000, proposal: 1 };

fn send_to_all(cx: &mut Context, round: u32, action: Action) {
    let request = Request { endpoints: cx.links.quorum().all(), round: Round(round), action };
    cx.links.enqueue(cx.now, ReplyTo::Nobody, Lane::Acquisition, &subject(), request);
}

fn disconnect(cx: &mut Context, connection: &Connection) {
    for endpoint in cx.links.quorum().ids() {
        cx.links.handle_connection(cx.now, &cx.timing, endpoint, connection.clone());
    }
    cx.links.settle_dials(cx.now);
}

#[test]
fn a_request_that_nobody_wants_is_answered_without_a_call() {
    let mut cx = connected();
    send_to_all(&mut cx, 0, ACQUIRE);
    assert!(cx.links.poll_call(T0, &Wanting(false)).is_none());
    assert!(matches!(
        cx.links.poll_delivery(),
        Some(Delivery { reply: Reply::Dropped(_), is_last: true, .. })
    ));
}

#[test]
fn a_request_that_times_out_counts_as_unknown_and_may_still_be_answered() {
    let mut cx = connected();
    send_to_all(&mut cx, 0, ACQUIRE);
    while cx.links.poll_call(T0, &Wanting(true)).is_some() {}
    assert_eq!(cx.links.call_timeout(), Some(T0.plus_ms(500)));
    cx.links.time_out_requests(T0.plus_ms(500));
    assert!(matches!(
        cx.links.poll_delivery(),
        Some(Delivery { reply: Reply::Unknown(_), is_last: false, .. })
    ));
}

#[test]
fn nobody_waits_for_a_release_to_an_endpoint_that_was_never_connected() {
    for (mut cx, is_idle) in [(dialling(), true), (connected(), false)] {
        send_to_all(&mut cx, 0, Action::Release);
        assert_eq!((cx.links.is_idle(), cx.links.is_releasing()), (is_idle, !is_idle));
    }
}

/// The clock in the reply was read before the engine asked. Counted from then, the next request would seem to arrive too early.
#[test]
fn a_look_that_travelled_with_the_login_counts_from_when_it_was_sent() {
    let mut cx = dialling();
    let endpoint = cx.links.quorum().ids().next().unwrap();
    cx.links.handle_connection(T0, &cx.timing, endpoint, Connection::Up { epoch: 1 });
    let call = cx.links.poll_call(T0, &Wanting(true)).unwrap();
    let reply = JoinReply { early_ns: 200_000_000, ..member(T0, endpoint) };
    let arrives_us = reply.server_time_us + 200_000;
    cx.links.handle_join(T0, endpoint, call.id, Ok(reply));
    assert_eq!(cx.links.links[0].clock_us(T0), Some(arrives_us));
}

#[test]
fn a_server_that_dies_while_it_loads_its_data_is_not_said_to_be_loading() {
    let mut cx = dialling();
    let endpoint = cx.links.quorum().ids().next().unwrap();
    cx.links.handle_connection(T0, &cx.timing, endpoint, Connection::Up { epoch: 1 });
    let call = cx.links.poll_call(T0, &Wanting(true)).unwrap();
    cx.links.handle_join(T0, endpoint, call.id, Err(CallError::Unknown("LOADING".into())));
    let state = |cx: &Context| cx.links.links[0].session().state(&cx.links.common.membership).to_string();
    assert!(state(&cx).contains("LOADING"));
    disconnect(&mut cx, &Connection::Down("refused".into()));
    assert!(state(&cx).contains("refused"), "{}", state(&cx));
}

#[test]
fn only_releases_are_kept_for_an_endpoint_that_is_down() {
    let mut cx = connected();
    disconnect(&mut cx, &Connection::Down("refused".into()));
    send_to_all(&mut cx, 1, ACQUIRE);
    send_to_all(&mut cx, 2, Action::Release);
    let refused = answer_all(&mut cx, &GRANTED);
    assert_eq!(refused.iter().filter(|one| matches!(one.reply, Reply::NotSent(_))).count(), 6);
    let rounds: Vec<_> = connect(&mut cx, 2).iter().map(|delivery| delivery.round).collect();
    assert_eq!(rounds, [Round(2); 3]);
}

#[test]
fn only_the_first_dial_after_a_working_connection_is_awaited() {
    let mut cx = connected();
    disconnect(&mut cx, &Connection::Connecting);
    assert_eq!(cx.links.needs_dials_until(T0), Some(T0.plus_ms(2_000)));
    disconnect(&mut cx, &Connection::Down("refused".into()));
    disconnect(&mut cx, &Connection::Connecting);
    assert_eq!(cx.links.needs_dials_until(T0), None);
}
