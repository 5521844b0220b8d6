//! Checks that the store and the library keep long queues alike, and send the same notifications.

use leasehold_proto::wire::decode_notification;
use leasehold_proto::wire::operation::Notification;
use leasehold_proto::{Action, ClientId, FencingToken, HandOver, LeaseName, Operation, OwnerId};
use proptest::prelude::{Strategy as _, prop};
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;

use super::steps::Step;
use super::{Pair, Start};
use crate::waiting::Listener;

const ROUNDS: usize = 700;
const CLIENTS: u64 = 8;

/// Each of the two has its own voter text.
fn unsigned(notification: Notification) -> Notification {
    match notification {
        Notification::HandOver(hand_over) => {
            Notification::HandOver(HandOver { member: "".into(), ..hand_over })
        }
        other => other,
    }
}

#[test]
fn the_store_and_the_library_remind_and_serve_the_same_waiters() {
    let mut pair = Pair::new();
    pair.play(Start::Ordinary, &[Step::Pass { ms: 10 }]);
    // The last client does not listen.
    let mut listeners: Vec<_> =
        (1..CLIENTS).map(|id| Listener::start(&pair.server, ClientId::new(id))).collect();
    (1..CLIENTS).for_each(|id| pair.store.listen(ClientId::new(id)));
    let round = (1..=CLIENTS, 0..8_u64, 0..20_u8, prop::sample::select(vec![0, 0, 0, 0, 100, 500, 1_000]));
    let (mut runner, name) = (TestRunner::deterministic(), LeaseName::new("job").unwrap());
    let (mut holder, mut reminders, mut hand_overs) = (None, 0, 0);
    for _ in 0..ROUNDS {
        let (client, variant, kind, ms) = round.new_tree(&mut runner).unwrap().current();
        let (owner, proposal) = (OwnerId::of(ClientId::new(client), variant / 7), pair.now_us());
        let ttl_ms = if variant == 0 { 1_000 } else { 8_000 };
        let (owner, action) = match kind {
            0..10 => {
                (owner, Action::AcquireOrWait { ttl_ms, proposal, ticket: proposal - variant % 3 * 900_000 })
            }
            10..15 => (owner, Action::KeepPlace),
            15 => (owner, Action::Restore { ttl_ms: 1_000, fence: FencingToken::new(variant + 1) }),
            16 => (owner, Action::Acquire { ttl_ms, proposal }),
            17 => (owner, Action::Release),
            _ => (holder.unwrap_or(owner), Action::Release),
        };
        pair.take(&Step::Run {
            operations: vec![Operation { name: name.clone(), owner, action }],
            astray: false,
        });
        let mut ours: Vec<_> = std::iter::from_fn(|| pair.store.poll_notification())
            .map(|(client, one)| (client, unsigned(one)))
            .collect();
        ours.sort_by_key(|&(client, _)| client);
        let heard = (1..).zip(&mut listeners).flat_map(|(id, listener)| {
            let heard = listener.messages().into_iter().filter_map(|text| decode_notification(&text).ok());
            heard.map(move |one| (ClientId::new(id), unsigned(one)))
        });
        assert_eq!(heard.collect::<Vec<_>>(), ours);
        for (_, notification) in ours {
            *(if matches!(notification, Notification::Reminder(_)) {
                &mut reminders
            } else {
                &mut hand_overs
            }) += 1;
        }
        if ms > 0 {
            pair.take(&Step::Pass { ms });
        }
        holder = crate::library::show(&pair.server, std::slice::from_ref(&name))[0].owner();
    }
    assert!(reminders > 20 && hand_overs > 20, "{reminders} reminders, {hand_overs} hand-overs");
}
