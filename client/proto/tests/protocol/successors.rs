//! Tests how long a new process waits in a set for failovers, and how one with an outdated record finds its set.

use std::sync::Arc;

use leasehold_proto::membership::join::{SetId, SetRecord};
use leasehold_proto::membership::{Membership, MembershipError, NextStep};
use leasehold_proto::server::store::Store;
use leasehold_proto::{Action, FencingToken, JoinReply, JoinRequest, LeaseName, Operation, OwnerId, Space};

use crate::support::{at_ms, id};

/// The servers' time at the start.
const BEGIN_US: u64 = 1_800_000_000_000_000;
/// The wait for the set's longest TTL.
const FULL_MS: u64 = 31_300;

fn space() -> Space {
    Space { namespace: "lh".to_owned(), database: 0 }
}

/// The primaries of a set, on one clock.
struct Set {
    stores: Vec<Store>,
    now_ms: u64,
    processes: u64,
}

impl Set {
    fn new(members: u64) -> Self {
        let stores = (1..=members).map(|number| Store::new(number << 48)).collect();
        let mut set = Self { stores, now_ms: 0, processes: members };
        (0..set.stores.len()).for_each(|place| drop(set.join(place, &JoinRequest::DeclareNew)));
        set.admit();
        set.now_ms += 60_000;
        set
    }

    const fn now_us(&self) -> u64 {
        BEGIN_US + self.now_ms * 1_000
    }

    fn join(&mut self, place: usize, request: &JoinRequest) -> JoinReply {
        let now_us = self.now_us();
        self.stores[place].join(&space(), request, now_us).unwrap()
    }

    /// Lets a new client make its calls while no time passes. Returns each reason why an endpoint did not vote meanwhile.
    fn admit(&mut self) -> Vec<MembershipError> {
        let addresses = (0..self.stores.len()).map(|place| Arc::from(format!("sentinel/{place}"))).collect();
        let mut client = Membership::new(addresses, 30_000).for_failovers(true);
        let mut errors = Vec::new();
        for call in 0..300 {
            // The client's own clock runs, so that it repeats its requests.
            let (place, now) = (call % self.stores.len(), at_ms(self.now_ms + 5 * call as u64));
            client.handle_wall_clock(now, self.now_us());
            match client.next_step(now, id(place)) {
                NextStep::Join(request) => {
                    let reply = self.join(place, &request);
                    client.handle_join(now, now, id(place), request, reply);
                }
                NextStep::Blocked(_, error) => errors.push(error),
                NextStep::Votes(_) => {}
            }
        }
        errors
    }

    fn run(&mut self, place: usize, action: Action) {
        let (voter, now_us) = (self.join(place, &JoinRequest::Look).voter.unwrap(), self.now_us());
        let operation = Operation { name: LeaseName::new("job").unwrap(), owner: OwnerId::new(1), action };
        self.stores[place].run(&space(), &voter, &[operation], now_us).unwrap();
    }

    fn lock(&mut self, place: usize, ttl_ms: u32) {
        self.run(place, Action::Acquire { ttl_ms, proposal: self.now_us() });
    }

    /// Replaces a primary by a replica with this data.
    fn promote(&mut self, place: usize, data: &Store) {
        self.processes += 1;
        self.stores[place].restart_from(data, self.processes << 48);
    }

    fn fail_over(&mut self, place: usize) {
        self.promote(place, &self.stores[place].clone());
    }

    /// How long a process waits once a client has confirmed it.
    fn wait_ms(&mut self, place: usize) -> u64 {
        self.admit();
        let reply = self.join(place, &JoinRequest::Look);
        assert!(reply.roster.is_some_and(|accepted| accepted.is_confirmed));
        reply.quarantine.map_or(0, |quarantine| quarantine.left_ms)
    }

    /// Moves the set to the same servers.
    fn move_set(&mut self, set: u64) -> SetRecord {
        let old = self.join(1, &JoinRequest::Look).record.unwrap();
        let record = SetRecord { set: SetId::new(set), ttl_ms: 1_000, from: vec![old.set], ..old };
        for (place, member) in record.members.iter().enumerate() {
            self.join(place, &JoinRequest::Accept { id: member.id, record: record.clone() });
            self.join(place, &JoinRequest::Start { set: record.set, quarantine_ms: 30_000 });
        }
        self.admit();
        self.now_ms += 60_000;
        record
    }
}

#[test]
fn it_waits_for_the_longest_lock_of_any_kind_on_another_member() {
    let fence = FencingToken::new(1);
    let ttl_ms = 20_000;
    for action in [
        Action::Extend { ttl_ms, fence },
        Action::Restore { ttl_ms, fence },
        Action::Grace { ttl_ms },
        Action::AcquireOrWait { ttl_ms, proposal: 1, ticket: 1 },
    ] {
        let mut set = Set::new(3);
        set.lock(1, 8_000);
        set.lock(2, 1_000);
        set.run(2, action);
        set.now_ms += 10_000;
        set.fail_over(0);
        assert_eq!(set.wait_ms(0), 11_100, "{action:?}");
    }
}

#[test]
fn it_waits_five_seconds_at_least() {
    let mut set = Set::new(3);
    set.fail_over(0);
    assert_eq!(set.wait_ms(0), 5_000);
}

#[test]
fn one_without_data_waits_no_longer() {
    let mut set = Set::new(3);
    set.lock(1, 10_000);
    set.promote(0, &Store::new(0));
    assert_eq!(set.wait_ms(0), 11_100);
}

#[test]
fn it_waits_for_what_is_left_of_the_quarantine_of_another_member() {
    let mut set = Set::new(3);
    set.lock(2, 30_000);
    set.fail_over(0);
    assert_eq!(set.wait_ms(0), FULL_MS);
    set.now_ms += 10_000;
    set.fail_over(2);
    assert_eq!(set.wait_ms(2), FULL_MS - 10_000);
}

#[test]
fn two_new_processes_wait_for_the_longest_ttl() {
    let mut set = Set::new(3);
    set.fail_over(0);
    set.fail_over(1);
    assert_eq!([set.wait_ms(0), set.wait_ms(1)], [FULL_MS; 2]);
}

#[test]
fn the_only_member_waits_for_the_longest_ttl() {
    let mut set = Set::new(1);
    set.fail_over(0);
    assert_eq!(set.wait_ms(0), FULL_MS);
}

#[test]
fn a_wait_for_another_reason_is_not_shortened() {
    let mut set = Set::new(3);
    set.fail_over(0);
    let own = set.join(0, &JoinRequest::Look).record.unwrap().set;
    set.join(0, &JoinRequest::Distrust { set: own });
    assert_eq!(set.wait_ms(0), FULL_MS);
}

#[test]
fn an_ordinary_failover_blames_no_member() {
    let mut set = Set::new(3);
    set.fail_over(0);
    let errors = set.admit();
    assert!(errors.iter().all(|error| *error == MembershipError::Unknown), "{errors:?}");
}

#[test]
fn a_replica_that_missed_moves_joins_the_present_set_after_the_longest_wait() {
    for moves in 1..=2 {
        let mut set = Set::new(3);
        let replica = set.stores[0].clone();
        let present = (1..=moves).map(|number| set.move_set(number)).last();
        set.promote(0, &replica);
        assert_eq!(set.wait_ms(0), FULL_MS);
        assert_eq!(set.join(0, &JoinRequest::Look).record, present);
    }
}

#[test]
fn two_such_replicas_draw_no_member_back() {
    let mut set = Set::new(3);
    set.move_set(1);
    let replicas = set.stores.clone();
    set.move_set(2);
    let present = set.move_set(3);
    (0..2).for_each(|place| set.promote(place, &replicas[place]));
    set.fail_over(2);
    set.admit();
    assert_eq!(set.join(2, &JoinRequest::Look).record, Some(present));
}
