//! Tests which dials a caller with a short wait waits for, and for how long.

use leasehold_proto::Action;
use leasehold_proto::engine::{Answer, Call, Command, Event, LeaseId};
use leasehold_proto::wire::call::{CallError, Connection};

use super::{LEASE, REQUEST_TIMEOUT_MS, World, acquire, terms};
use crate::support::id;

pub(super) const fn is_outcome(event: &Event) -> bool {
    matches!(event, Event::Granted { .. } | Event::NotGranted { .. })
}

impl World {
    /// Whether the next caller with an outcome is granted its lease, and after how many milliseconds.
    pub(super) fn outcome(&mut self) -> (bool, u64) {
        let began = self.now;
        self.pass_ms(60_000, is_outcome);
        let outcome = self.events.drain(..).find(is_outcome).unwrap();
        (matches!(outcome, Event::Granted { .. }), self.now.ns_since(began) / 1_000_000)
    }

    pub(super) fn connect_all(&mut self, connection: &Connection) {
        (0..3).for_each(|index| self.connect(id(index), connection.clone()));
    }

    /// Closes all connections under the calls that the engine makes next.
    fn close_under_calls(&mut self) {
        let calls: Vec<Call> = std::iter::from_fn(|| self.engine.poll_call(self.now)).collect();
        self.connect_all(&Connection::Connecting);
        for call in calls {
            let closed = Answer::Run(Err(CallError::Unknown("closed".into())));
            self.engine.handle_answer(self.now, call.endpoint, call.id, closed);
        }
        self.serve();
    }
}

#[test]
fn a_short_wait_outlasts_the_first_dials_of_a_majority() {
    for wait_ms in [0, 1, 300] {
        let mut world = World::new(3, REQUEST_TIMEOUT_MS);
        world.command(Command::Acquire(LEASE, Box::new(terms("job", wait_ms))));
        for index in 0..2 {
            world.pass_ms(950, is_outcome);
            world.connect(id(index), Connection::Up { epoch: 1 });
        }
        assert_eq!(world.outcome(), (true, 0));
    }
}

#[test]
fn a_burst_that_waited_for_the_first_dials_is_no_overload() {
    let mut world = World::new(3, REQUEST_TIMEOUT_MS);
    for number in 0..1_000 {
        world.command(Command::Acquire(LeaseId(number), Box::new(terms(&format!("job:{number}"), 0))));
    }
    world.pass_ms(1_500, is_outcome);
    world.connect_all(&Connection::Up { epoch: 1 });
    assert_eq!(world.events.iter().filter(|event| matches!(event, Event::Granted { .. })).count(), 1_000);
}

#[test]
fn the_connect_timeout_counts_from_the_start_of_the_dial_and_only_once() {
    let mut world = World::new(3, REQUEST_TIMEOUT_MS);
    world.pass_ms(1_500, is_outcome);
    for took_ms in [600, 100] {
        world.command(Command::Acquire(LeaseId(took_ms), Box::new(terms("job", 0))));
        assert_eq!(world.outcome(), (false, took_ms));
    }
}

#[test]
fn nobody_waits_for_the_third_dial_when_two_have_failed() {
    let mut world = World::connected();
    world.connect_all(&Connection::Connecting);
    world.command(acquire());
    (0..2).for_each(|index| world.connect(id(index), Connection::Down("refused".into())));
    assert_eq!(world.outcome(), (false, 0));
}

#[test]
fn the_third_dial_is_awaited_if_one_of_the_first_two_refuses() {
    let mut world = World::new(3, REQUEST_TIMEOUT_MS);
    world.full = Some(id(0));
    world.command(acquire());
    (0..2).for_each(|index| world.connect(id(index), Connection::Up { epoch: 1 }));
    world.pass_ms(1_500, is_outcome);
    world.connect(id(2), Connection::Up { epoch: 1 });
    assert_eq!(world.outcome(), (true, 0));
}

#[test]
fn a_connection_that_never_worked_earns_no_further_wait() {
    let mut world = World::new(3, REQUEST_TIMEOUT_MS);
    world.hung = vec![id(0), id(1), id(2)];
    world.connect_all(&Connection::Up { epoch: 1 });
    world.connect_all(&Connection::Connecting);
    world.command(acquire());
    assert_eq!(world.outcome(), (false, 100));
}

#[test]
fn after_a_closed_connection_a_new_owner_follows_the_release_of_the_first() {
    let mut world = World::connected();
    world.engine.handle_command(world.now, acquire());
    world.close_under_calls();
    world.pass_ms(1_500, is_outcome);
    world.connect_all(&Connection::Up { epoch: 2 });
    assert_eq!(world.outcome(), (true, 0));
    let voter = world.voters().into_iter().find(|&voter| world.has_released(voter)).unwrap();
    let run: Vec<_> =
        world.run.iter().filter(|(by, _)| *by == voter).map(|(_, operation)| operation).collect();
    assert!(
        matches!(run[..], [first, second] if first.action == Action::Release && first.owner != second.owner)
    );
}

#[test]
fn a_caller_makes_only_one_further_attempt() {
    let mut world = World::connected();
    world.engine.handle_command(world.now, acquire());
    world.close_under_calls();
    (0..3)
        .for_each(|index| world.engine.handle_connection(world.now, id(index), Connection::Up { epoch: 2 }));
    let joins: Vec<Call> = std::iter::from_fn(|| world.engine.poll_call(world.now)).collect();
    joins.into_iter().for_each(|join| world.answer(join));
    world.close_under_calls();
    assert_eq!(world.outcome(), (false, 0));
}

#[test]
fn connections_that_close_by_turns_delay_a_caller_by_two_connect_timeouts_at_most() {
    for (wait_ms, limit_ms) in [(0, 4_000), (1_000, 4_000), (6_000, 6_000)] {
        let mut world = World::connected();
        world.connect(id(2), Connection::Down("refused".into()));
        world.connect(id(0), Connection::Connecting);
        let began = world.now;
        world.command(Command::Acquire(LEASE, Box::new(terms("job", wait_ms))));
        for (turn, epoch) in (0..40).zip(2..) {
            world.pass_ms(700, is_outcome);
            world.connect(id(1 - turn % 2), Connection::Connecting);
            world.connect(id(turn % 2), Connection::Up { epoch });
        }
        assert!(world.events.iter().any(is_outcome));
        let took_ms = world.now.ns_since(began) / 1_000_000;
        assert!((limit_ms..limit_ms + 250).contains(&took_ms), "{took_ms} ms");
    }
}
