//! Tests that the checks on the world excuse what they should, and no more.

use leasehold_proto::engine::LeaseId;
use leasehold_proto::wire::operation::{Action, Operation};
use leasehold_proto::{FencingToken, LossReason, OwnerId};

use super::*;
use crate::checker::Rule;
use crate::plan::Workload;

const TTL_MS: u32 = 7_000;

/// One host that holds one name for good, without faults.
fn one_holder() -> Plan {
    let workload = Workload {
        hosts: 1,
        tasks: 1,
        endpoints: 3,
        names: 1,
        ttl_ms: TTL_MS,
        request_timeout_ms: 200,
        think_us: 1_000,
        hold_us: 1_000_000_000_000,
        wait_ms: 1_000,
        hot_percent: 0,
        length: At::from_ms(60_000),
    };
    workload.draw(0, Vec::new())
}

impl World<'_> {
    /// Plays until the host has held its lease for some seconds.
    fn hold(&mut self) -> (LeaseId, OwnerId) {
        self.begin();
        while self.now < At::from_ms(5_000) && self.step() {}
        let (&id, lease) = self.hosts[0].leases.first_key_value().unwrap();
        (id, lease.owner.unwrap())
    }

    /// Lets a request of the host arrive now.
    fn arrive(&mut self, endpoint: usize, owner: OwnerId, action: Action) {
        let server = &self.servers[endpoint];
        let voter = server.voter().unwrap().into();
        let operations = vec![Operation { name: self.names[0].clone(), owner, action }];
        let ask = Rc::new(Ask::Run { voter, operations });
        let (wire, process) = (self.paths[0][endpoint].wire, server.process);
        self.handle_arrival(Message { host: 0, endpoint, wire, process, call: CallId(0), ask, ghost: false });
    }

    fn has_found(self, rule: Rule) -> bool {
        self.finish().violations.iter().any(|violation| violation.rule == rule)
    }
}

#[test]
fn a_lock_from_a_claim_makes_a_loss_false_only_if_the_holder_had_time_to_find_it() {
    let plan = one_holder();
    for (after_ms, is_false) in [(900, false), (1_100, true)] {
        let mut world = World::new(&plan, Options::default());
        let (id, owner) = world.hold();
        let other = OwnerId::new(1);
        for endpoint in 0..2 {
            world.arrive(endpoint, owner, Action::Release);
            world.arrive(endpoint, other, Action::Acquire { ttl_ms: TTL_MS, proposal: 0 });
            world.arrive(endpoint, owner, Action::Restore { ttl_ms: TTL_MS, fence: FencingToken::new(1) });
            world.arrive(endpoint, other, Action::Release);
            assert!(world.holds(endpoint, &world.names[0], owner));
        }
        world.now = world.now.plus_ms(after_ms);
        world.take_loss(0, id, LossReason::Expired);
        assert_eq!(world.has_found(Rule::FalseLoss), is_false, "after {after_ms} ms");
    }
}
