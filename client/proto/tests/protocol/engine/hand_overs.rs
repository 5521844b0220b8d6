//! Tests what the engine does with the locks that endpoints hand to its waiters.

use leasehold_proto::engine::{Command, Event, Notification};
use leasehold_proto::wire::call::Connection;
use leasehold_proto::{Action, EndpointId, FencingToken, HandOver, Operation};

use super::{LEASE, REQUEST_TIMEOUT_MS, World, terms};
use crate::support::id;

impl World {
    /// A client with one caller in the endpoints' queues. The third endpoint has this delay.
    fn waiting(delay_ms: u64) -> Self {
        let mut world = Self::new(3, REQUEST_TIMEOUT_MS);
        for index in 0..3 {
            world.delay_ms = if index == 2 { delay_ms } else { 0 };
            world.connect(id(index), Connection::Up { epoch: 1 });
            world.engine.handle_notification(world.now, id(index), Notification::Connected);
        }
        world.command(Command::Acquire(LEASE, Box::new(terms("queued", 5_000))));
        world.pass_ms(100, |_| false);
        world
    }

    /// Grants the lock for each of these requests to wait, and returns what the client sends in response.
    pub(super) fn hand_over(&mut self, queued: &[(EndpointId, Operation)]) -> Vec<(EndpointId, Operation)> {
        let earlier = self.run.len();
        for (endpoint, Operation { name, owner, action }) in queued.iter().cloned() {
            let Action::AcquireOrWait { proposal, .. } = action else { panic!("{action:?}") };
            let fence = FencingToken::new(9);
            let hand_over = HandOver { name, owner, proposal, fence, member: "voter".into() };
            self.engine.handle_notification(self.now, endpoint, Notification::HandOver(hand_over));
            self.serve();
        }
        self.run[earlier..].to_vec()
    }
}

fn release_of((endpoint, operation): &(EndpointId, Operation)) -> (EndpointId, Operation) {
    (*endpoint, Operation { action: Action::Release, ..operation.clone() })
}

#[test]
fn a_short_lease_after_a_wait_costs_the_third_endpoint_nothing_unless_one_is_far_away() {
    for (delay_ms, calls) in [(0, 4), (30, 6)] {
        let mut world = World::waiting(delay_ms);
        world.hand_over(&world.run.clone());
        assert!(matches!(world.events.last(), Some(Event::Granted { .. } | Event::Changed { .. })));
        world.pass_ms(5, |_| false);
        world.command(Command::Release(LEASE));
        assert_eq!(world.run.len(), calls, "{:#?}", world.run);
    }
}

#[test]
fn a_late_hand_over_is_given_back_only_after_the_lease_was_released() {
    let mut world = World::waiting(0);
    let queued = world.run.clone();
    world.hand_over(&queued);
    assert_eq!(world.hand_over(&queued), [], "the lease is held");
    world.command(Command::Release(LEASE));
    assert_eq!(world.hand_over(&queued[..1]), [release_of(&queued[0])]);
}

#[test]
fn a_hand_over_to_a_caller_that_gave_up_is_given_back_while_another_endpoint_hangs() {
    let mut world = World::waiting(0);
    let queued = world.run.clone();
    world.pass_ms(4_890, |_| false);
    world.hung.push(queued[1].0);
    world.pass_ms(1_000, |event| matches!(event, Event::NotGranted { .. }));
    assert_eq!(world.hand_over(&queued[..1]), [release_of(&queued[0])]);
}
