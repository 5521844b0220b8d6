//! Endpoints in memory that form a set, and new clients that admit them.

use std::ops::Range;
use std::sync::Arc;

use leasehold_proto::membership::carrier::Carrier;
use leasehold_proto::membership::join::{SetId, SetRecord};
use leasehold_proto::membership::set_move::{MoveError, SetMove, Step};
use leasehold_proto::membership::{Membership, MembershipError, NextStep};
use leasehold_proto::server::store::{Role, Store};
use leasehold_proto::wire::BatchReply;
use leasehold_proto::{Action, JoinReply, JoinRequest, LeaseName, Operation, OwnerId, Reply, Space};

use crate::support::{at_ms, id};

/// The servers' time at the start.
const BEGIN_US: u64 = 1_800_000_000_000_000;
/// The wait for the longest TTL of any set.
pub(crate) const FULL_MS: u64 = 31_300;

pub(crate) fn space() -> Space {
    Space { namespace: "lh".to_owned(), database: 0 }
}

/// The primaries of a set, on one clock.
#[derive(Clone)]
pub(crate) struct Set {
    pub(crate) stores: Vec<Store>,
    /// The servers that clients list.
    pub(crate) listed: Vec<usize>,
    /// The longest TTL and the kind of a set that a client or a move creates.
    pub(crate) ttl_ms: u32,
    pub(crate) failovers: bool,
    pub(crate) now_ms: u64,
    serial: u64,
}

impl Set {
    /// A set for failovers that allows any TTL.
    pub(crate) fn new(members: u64) -> Self {
        Self::of(members, 30_000, true)
    }

    pub(crate) fn of(members: u64, ttl_ms: u32, failovers: bool) -> Self {
        let mut set = Self::declared_new(members, ttl_ms, failovers);
        set.settle();
        set
    }

    /// Servers on which no client has created the set yet.
    pub(crate) fn declared_new(members: u64, ttl_ms: u32, failovers: bool) -> Self {
        let stores: Vec<Store> = (1..=members).map(|number| Store::new(number << 48)).collect();
        let listed = (0..stores.len()).collect();
        let mut set = Self { stores, listed, ttl_ms, failovers, now_ms: 0, serial: 100 };
        (0..set.stores.len()).for_each(|place| drop(set.join(place, &JoinRequest::DeclareNew)));
        set
    }

    pub(crate) const fn now_us(&self) -> u64 {
        BEGIN_US + self.now_ms * 1_000
    }

    pub(crate) fn join(&mut self, place: usize, request: &JoinRequest) -> JoinReply {
        let now_us = self.now_us();
        self.stores[place].join(&space(), request, now_us).unwrap()
    }

    pub(crate) fn record(&mut self, place: usize) -> Option<SetRecord> {
        self.join(place, &JoinRequest::Look).record
    }

    pub(crate) fn is_quarantined(&mut self, place: usize) -> bool {
        self.join(place, &JoinRequest::Look).quarantine.is_some()
    }

    /// Sends an empty batch. Returns whether it ran.
    pub(crate) fn admits(&mut self, place: usize, voter: &str) -> bool {
        let now_us = self.now_us();
        matches!(self.stores[place].run(&space(), voter, &[], now_us).unwrap(), BatchReply::Done { .. })
    }

    pub(crate) fn client(&self) -> Membership {
        Membership::new(self.listed.iter().copied().map(address).collect(), self.ttl_ms)
            .for_failovers(self.failovers)
    }

    /// Lets a new client make its calls while no time passes. Returns each reason why an endpoint did not vote meanwhile.
    pub(crate) fn admit(&mut self) -> Vec<MembershipError> {
        self.take_turns(&mut self.client(), 0..600)
    }

    /// Gives a client these turns, each at the next endpoint.
    pub(crate) fn take_turns(
        &mut self,
        client: &mut Membership,
        turns: Range<usize>,
    ) -> Vec<MembershipError> {
        let mut errors = Vec::new();
        for call in turns {
            // The client's own clock runs, so that it repeats its requests.
            let (place, now) = (call % self.listed.len(), at_ms(self.now_ms + 5 * call as u64));
            client.handle_wall_clock(now, self.now_us());
            match client.next_step(now, id(place)) {
                NextStep::Join(request) => {
                    let reply = self.join(self.listed[place], &request);
                    client.handle_join(now, now, id(place), request, reply);
                }
                NextStep::Blocked(_, error) => errors.push(error),
                NextStep::Votes(_) => {}
            }
        }
        errors
    }

    /// Admits the servers, and lets all quarantines end.
    pub(crate) fn settle(&mut self) {
        self.admit();
        self.now_ms += 60_000;
    }

    /// Admits the servers, and carries pages for as long as that helps. `between` acts before each call of the carrier.
    pub(crate) fn catch_up_beside(&mut self, mut between: impl FnMut(&mut Self, &JoinRequest)) {
        let (mut client, mut carrier) = (self.client(), Carrier::default());
        self.take_turns(&mut client, 0..600);
        carrier.follow(&client);
        // The client's clock has run during those turns.
        let ahead_ms = 3_000;
        while !carrier.is_stalled() {
            let now = at_ms(self.now_ms + ahead_ms);
            let Some(errand) = carrier.poll_errand(now) else {
                self.now_ms += 10;
                continue;
            };
            between(self, &errand.request);
            let reply = self.join(self.listed[errand.endpoint.index()], &errand.request);
            carrier.handle_reply(now, errand, Some(reply), &client);
        }
    }

    pub(crate) fn catch_up(&mut self) {
        self.catch_up_beside(|_, _| {});
    }

    pub(crate) fn run(&mut self, place: usize, action: Action) -> Reply {
        self.run_as(place, "job", 1, action)
    }

    pub(crate) fn run_as(&mut self, place: usize, name: &str, owner: u128, action: Action) -> Reply {
        let (voter, now_us) = (self.join(place, &JoinRequest::Look).voter.unwrap(), self.now_us());
        let operation = Operation { name: LeaseName::new(name).unwrap(), owner: OwnerId::new(owner), action };
        match self.stores[place].run(&space(), &voter, &[operation], now_us).unwrap() {
            BatchReply::Done { mut replies, .. } => replies.remove(0),
            BatchReply::NotAdmitted(reason) => panic!("{reason}"),
        }
    }

    pub(crate) fn lock(&mut self, place: usize, ttl_ms: u32) {
        self.run(place, Action::Acquire { ttl_ms, proposal: self.now_us() });
    }

    /// Restarts a server with this data.
    pub(crate) fn restart(&mut self, place: usize, data: &Store) {
        self.serial += 1;
        self.stores[place].restart_from(data, self.serial << 48);
    }

    /// Starts the server `to`, which may be a further one, with a copy of a server's data.
    pub(crate) fn copy(&mut self, from: usize, to: usize) {
        self.stores.resize(self.stores.len().max(to + 1), Store::new(0));
        self.restart(to, &self.stores[from].clone());
    }

    /// Restarts a server with its own data.
    pub(crate) fn reboot(&mut self, place: usize) {
        self.copy(place, place);
    }

    /// Replaces a primary by a replica with this data.
    pub(crate) fn promote(&mut self, place: usize, data: &Store) {
        self.restart(place, data);
        self.stores[place].set_role(Role::Replica);
        self.stores[place].set_role(Role::Master);
    }

    pub(crate) fn fail_over(&mut self, place: usize) {
        self.promote(place, &self.stores[place].clone());
    }

    pub(crate) fn lose_data(&mut self, place: usize) {
        self.restart(place, &Store::new(0));
    }

    /// How long a server waits once a client has given it its place.
    pub(crate) fn wait_ms(&mut self, place: usize) -> u64 {
        self.admit();
        let reply = self.join(place, &JoinRequest::Look);
        let is_confirmed = reply.roster.is_some_and(|accepted| accepted.is_confirmed);
        assert!(
            reply.voter.is_some() && (is_confirmed || !reply.record.unwrap().failovers),
            "it has no place"
        );
        reply.quarantine.map_or(0, |quarantine| quarantine.left_ms)
    }

    /// Runs an operator's move to the listed servers. Returns how long the new set waits, without the margin.
    pub(crate) fn try_move(&mut self) -> Result<u32, MoveError> {
        self.try_move_beside(|_| {})
    }

    /// Like [`try_move`](Self::try_move), but lets somebody else act before each step.
    pub(crate) fn try_move_beside(&mut self, mut other: impl FnMut(&mut Self)) -> Result<u32, MoveError> {
        self.serial += 1;
        let endpoints = (0..self.stores.len()).map(|place| (address(place), self.listed.contains(&place)));
        let command = SetMove::new(SetId::new(self.serial), self.ttl_ms, endpoints.collect(), Vec::new())?;
        let mut command = command.with_failovers(self.failovers);
        loop {
            other(self);
            match command.poll_step() {
                Step::Ask(calls) => {
                    let mut replies = vec![None; self.stores.len()];
                    for (place, request) in calls {
                        replies[place] = Some(self.join(place, &request));
                    }
                    if let Err(error) = command.handle_replies(replies) {
                        self.serial += 1;
                        command.start_over(error, SetId::new(self.serial))?;
                    }
                }
                Step::Save(_) => command.handle_saved(),
                Step::Done(_) => return Ok(command.quarantine_ms()),
            }
        }
    }

    /// Moves the set to the listed servers, and lets its quarantine end.
    pub(crate) fn move_set(&mut self) -> Option<SetRecord> {
        self.try_move().unwrap();
        self.settle();
        self.record(self.listed[0])
    }

    /// Lets all servers lose their data, a client create a new set, and its quarantine end.
    pub(crate) fn lose_set(&mut self) -> Option<SetRecord> {
        (0..self.stores.len()).for_each(|place| self.lose_data(place));
        self.settle();
        self.record(self.listed[0])
    }
}

pub(crate) fn address(place: usize) -> Arc<str> {
    format!("redis{place}:6379").into()
}
