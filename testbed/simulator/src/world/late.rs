//! Connections that a client gives up. Its kernel keeps sending what they contain, also seconds later, unless the client
//! resets them. It does that if an unanswered request may take a lock. A proxy delivers such a request all the same.

use std::collections::BTreeMap;

use leasehold_proto::engine::{Ask, CallId};
use leasehold_proto::wire::operation::Operation;

use super::{Event, Message, World};
use crate::mutation::SimMutation;
use crate::plan::{Direction, FaultKind};
use crate::time::{At, NS_PER_MS};

/// The longest pause before the kernel sends again. Its pauses double, so they grow with the outage.
const BACKOFF_NS_MAX: u64 = 15_000 * NS_PER_MS;

/// What a connection still contains.
#[derive(Default)]
pub(super) struct Backlog {
    /// The latest call that may take a lock, until it is answered.
    take: Option<CallId>,
    /// The requests that a partition has dropped, and when they were sent.
    dropped: Vec<(At, Message)>,
}

/// The connections of a path that were given up, by their number, and whether their requests still arrive.
pub(super) type GivenUp = BTreeMap<u64, bool>;

impl Backlog {
    pub(super) fn handle_sent(&mut self, now: At, message: &Message, is_dropped: bool) {
        if operations(message).iter().any(|operation| operation.action.may_take_lock()) {
            self.take = Some(message.call);
        }
        if is_dropped {
            self.dropped.push((now, message.clone()));
        }
    }

    /// A connection keeps its order, so no earlier request can arrive after this reply.
    pub(super) fn handle_reply(&mut self, call: CallId) {
        self.take.take_if(|take| take.0 <= call.0);
        self.dropped.retain(|(_, message)| message.call.0 > call.0);
    }
}

impl World<'_> {
    /// Starts or stops to dial beside a silent connection.
    pub(super) fn dial_beside(&mut self, host: usize, endpoint: usize, is_wanted: bool) {
        let stamp = self.next_serial();
        let dial = &mut self.paths[host][endpoint].dial;
        if !is_wanted {
            *dial = None;
        } else if dial.is_none() {
            *dial = Some(stamp);
            self.plan_dial(host, endpoint, stamp);
        }
    }

    fn plan_dial(&mut self, host: usize, endpoint: usize, stamp: u64) {
        let pause_ms = self.paths[host][endpoint].dice.between(1, self.plan.network.reconnect_ms);
        let round_trip_ns = 2 * self.delay_ns(host, endpoint, Direction::Both);
        let at = self.now.plus_ms(pause_ms).plus_ns(round_trip_ns);
        self.queue.plan(at, Event::Dialled { host, endpoint, stamp });
    }

    /// Replaces the silent connection if the dial has reached the server.
    pub(super) fn handle_dialled(&mut self, host: usize, endpoint: usize, stamp: u64) {
        let path = &self.paths[host][endpoint];
        if path.dial != Some(stamp) {
            return;
        }
        if !path.up || !self.servers[endpoint].is_well() || self.is_cut_off(host, endpoint) {
            self.plan_dial(host, endpoint, stamp);
            return;
        }
        self.paths[host][endpoint].dial = None;
        self.give_up_connection(host, endpoint);
        self.replace_connection(host, endpoint);
    }

    /// Closes a silent connection, as the client's connection layer does.
    fn give_up_connection(&mut self, host: usize, endpoint: usize) {
        let may_reset = !self.is_mutated(SimMutation::NoReset);
        let faults = self.active.iter().map(|&place| self.plan.faults[place]);
        let cuts = faults.filter(|fault| {
            matches!(fault.kind, FaultKind::Partition { .. })
                && super::faults::touches_path(fault.kind, host, endpoint)
        });
        let healed = cuts.map(|fault| fault.until).max().unwrap_or(self.now);
        let path = &mut self.paths[host][endpoint];
        let Backlog { take, mut dropped } = std::mem::take(&mut path.backlog);
        let resets = may_reset && take.is_some();
        path.given_up.insert(path.wire, !resets || self.plan.network.has_proxy);
        if let Some(&(first, _)) = dropped.first() {
            let mut at = healed.plus_ns(path.dice.below(healed.ns_since(first).min(BACKOFF_NS_MAX)));
            // A closed socket answers the first reply with a reset, and drops what it has not sent again by then.
            dropped.truncate(1 + path.dice.index(dropped.len()));
            for (_, message) in dropped {
                at = at.plus_ns(1);
                self.queue.plan(at, Event::Arrive(Box::new(message)));
            }
        }
        self.counts.resets += u64::from(resets);
        self.note(|_| format!("host {host}: gives up its connection to {endpoint}; reset: {resets}"));
    }

    /// Handles a request that reaches its server's machine.
    pub(super) fn handle_arrival(&mut self, message: Message) {
        let Message { host, endpoint, wire, ghost, .. } = message;
        match self.paths[host][endpoint].given_up.get(&wire).filter(|_| !ghost) {
            None => self.serve(message),
            Some(false) => {}
            Some(true) => self.serve_late(&message),
        }
    }

    /// Runs a request that its client has given up. It must leave no lock, except behind a proxy.
    fn serve_late(&mut self, message: &Message) {
        let Message { host, endpoint, .. } = *message;
        let has_proxy = self.plan.network.has_proxy;
        let holds =
            |world: &Self, operation: &Operation| world.holds(endpoint, &operation.name, operation.owner);
        let held: Vec<bool> = operations(message).iter().map(|operation| holds(self, operation)).collect();
        self.counts.late_calls += 1;
        self.serve(message.clone());
        for (operation, held) in operations(message).iter().zip(held) {
            if has_proxy
                && operation.action.may_take_lock()
                && let Some(name) = self.names.iter().position(|name| *name == operation.name)
            {
                self.busy[name].late_at = Some(self.now);
            }
            if !held && holds(self, operation) && self.hosts[host].released.contains(&operation.owner) {
                self.counts.late_locks += 1;
                self.expect_no_lock(host, 1 << endpoint, operation, self.now);
            }
        }
    }

    /// Whether a late request may have taken a name's lock since this moment. Others cannot have that lock for a TTL.
    pub(super) fn was_taken_late(&self, name: usize, since: At) -> bool {
        self.busy[name].late_at.is_some_and(|at| at >= since)
    }
}

pub(super) fn operations(message: &Message) -> &[Operation] {
    match &*message.ask {
        Ask::Run { operations, .. } => operations,
        Ask::Join(_) => &[],
    }
}
