//! A waiter far from the front of a slow queue only keeps its place, and is reminded when it nears the front.

use leasehold_proto::wire::operation::Notification;
use leasehold_proto::{Action, ClientId, JoinRequest, LeaseName, OwnerId, Reply};
use leasehold_test_servers::ServerOptions;

use crate::library;
use crate::member::VotingServer;
use crate::waiting::{FIRST, HOLDER, SECOND, THIRD, operation, release, wait_by};

const FOURTH: OwnerId = OwnerId::of(ClientId::new(5), 7);
/// An eighth of the waiters' TTL.
const PACE_MS: i64 = 2_500;

/// A server whose clock stands still, with a held lock.
struct Scene {
    subject: VotingServer,
    begun_us: u64,
}

impl Scene {
    fn start() -> Self {
        Self::held_for(30_000)
    }

    fn held_for(ttl_ms: u32) -> Self {
        let subject = VotingServer::with_still_clock(ServerOptions::default());
        subject.take_as("job", HOLDER, ttl_ms);
        Self { begun_us: subject.join(&JoinRequest::Look).server_time_us, subject }
    }

    /// The owner asks, with a ticket from the beginning that orders it by its client.
    fn ask(&self, owner: OwnerId) -> Reply {
        let now_us = self.subject.join(&JoinRequest::Look).server_time_us;
        let rank: u64 = owner.client().to_string().parse().unwrap();
        self.subject.ask(wait_by(now_us, "job", owner, now_us - self.begun_us + 2_000 - rank))
    }

    /// The same, for a lock that is held. Returns whether the owner is far.
    fn asks(&self, owner: OwnerId) -> bool {
        match self.ask(owner) {
            Reply::Waiting { is_far, .. } => is_far,
            other => panic!("not in the queue: {other:?}"),
        }
    }

    fn keeps_place(&self, owner: OwnerId) -> bool {
        matches!(self.subject.ask(operation("job", owner, Action::KeepPlace)), Reply::Waiting { .. })
    }

    fn pass(&self, paces: i64) {
        self.subject.server.step_clock(paces * PACE_MS).unwrap();
    }

    /// The third waiter is far, and its request is no longer fresh.
    fn with_stale_third(self) -> Self {
        let scene = self;
        scene.pass(1);
        assert_eq!([FIRST, SECOND, THIRD].map(|owner| scene.asks(owner)), [false, false, true]);
        for _ in 0..2 {
            scene.pass(1);
            assert_eq!([FIRST, SECOND].map(|owner| scene.asks(owner)), [false, false]);
        }
        scene
    }
}

fn reminder() -> Notification {
    Notification::Reminder(LeaseName::new("job").unwrap())
}

#[test]
fn nobody_is_far_in_a_queue_whose_first_waiter_has_just_come() {
    let scene = Scene::start();
    assert_eq!([FIRST, SECOND, THIRD].map(|owner| scene.asks(owner)), [false; 3]);
    assert!(!scene.keeps_place(THIRD));
}

#[test]
fn a_waiter_that_keeps_its_place_learns_how_many_are_ahead() {
    let reply = Scene::start().with_stale_third().subject.ask(operation("job", THIRD, Action::KeepPlace));
    assert!(matches!(reply, Reply::Waiting { ahead: 2, is_far: true, .. }), "{reply:?}");
}

#[test]
fn a_far_waiter_is_reminded_once_when_only_one_is_ahead() {
    let scene = Scene::start().with_stale_third();
    let [_first, _second, mut third] = [FIRST, SECOND, THIRD].map(|owner| scene.subject.listener(owner));
    assert!(scene.keeps_place(THIRD) && third.hears_nothing());
    scene.subject.ask(release("job", HOLDER));
    assert_eq!(third.notification(), reminder());
    assert!(!scene.keeps_place(THIRD), "a lost reminder is made up for");
    assert!(!scene.asks(THIRD));
    scene.subject.ask(release("job", FIRST));
    scene.subject.ask(release("job", SECOND));
    assert_eq!(third.hand_over().owner, THIRD);
}

#[test]
fn the_lock_is_kept_briefly_for_a_request_that_is_not_fresh_which_then_keeps_only_its_place() {
    for (late_ms, winner) in [(PACE_MS / 2 - 1, THIRD), (PACE_MS / 2, FOURTH)] {
        let scene = Scene::start().with_stale_third();
        let [mut third, _fourth] = [THIRD, FOURTH].map(|owner| scene.subject.listener(owner));
        assert!(scene.asks(FOURTH) && scene.keeps_place(THIRD));
        // The first two do not listen.
        scene.subject.ask(release("job", HOLDER));
        assert_eq!((third.notification(), scene.subject.holder("job")), (reminder(), None));
        scene.subject.server.step_clock(late_ms).unwrap();
        for owner in [FOURTH, THIRD] {
            scene.ask(owner);
        }
        assert_eq!(scene.subject.holder("job").unwrap().0, winner);
        assert_eq!(library::waiters(&scene.subject.server, "job"), 1);
    }
}

#[test]
fn a_reminded_waiter_that_does_not_ask_makes_room_for_the_next() {
    let scene = Scene::start().with_stale_third();
    let fifth = OwnerId::of(ClientId::new(6), 7);
    let [_third, _fourth, mut last] = [THIRD, FOURTH, fifth].map(|owner| scene.subject.listener(owner));
    assert!(scene.asks(FOURTH) && scene.asks(fifth));
    scene.pass(2);
    assert!(scene.keeps_place(fifth) && last.hears_nothing(), "the first two have expired");
    scene.pass(1);
    assert!(!scene.keeps_place(fifth));
    assert_eq!(last.notification(), reminder());
}

#[test]
fn a_place_is_kept_for_one_ttl_and_only_while_the_lock_is_held() {
    let scene = Scene::held_for(7_500).with_stale_third();
    scene.subject.server.step_clock(1).unwrap();
    assert!(!scene.keeps_place(THIRD));
    for (paces, waiters) in [(5, 1), (1, 0)] {
        scene.pass(paces);
        assert_eq!(library::waiters(&scene.subject.server, "job"), waiters);
    }
}
