//! Callers of one client that wait for the same name share a queue, and only the first one asks the
//! endpoints. The endpoints notify the client when they grant the lock.

use std::collections::BTreeSet;

use super::expected::Expected;
use super::messages::{Event, LeaseId, Notification};
use super::request_queue::{Lane, ReplyTo};
use super::{Engine, Subject};
use crate::attempt::waiting::Waiting;
use crate::quorum::{EndpointId, EndpointSet};
use crate::time::Moment;
use crate::wire::operation::{Action, HandOver, Request, Round};

/// The longest queue in one client. When it is full, new callers poll the endpoints themselves.
const QUEUE_LEN_MAX: usize = 16_384;

impl Engine {
    /// Adds a caller to the queue for its name, unless it is already waiting.
    pub(super) fn enqueue(&mut self, id: LeaseId) {
        let jitter_seed = self.next_random();
        let quorum = self.quorum();
        let Some(acquisition) = self.acquisitions.get_mut(&id).expected().filter(|one| one.waiting.is_none())
        else {
            return;
        };
        let queue = self.queues.entry(acquisition.terms.name.clone()).or_default();
        if queue.len() < QUEUE_LEN_MAX {
            queue.insert((acquisition.ticket, id));
        }
        acquisition.waiting = Some(Waiting::new(quorum, jitter_seed, self.params.client.bits()));
    }

    /// Whether this caller asks the endpoints itself, rather than waiting for another one to do so.
    pub(super) fn may_ask(&self, id: LeaseId) -> bool {
        let Some(acquisition) = self.acquisitions.get(&id).expected() else { return false };
        let Some(queue) = self.queues.get(&acquisition.terms.name) else { return true };
        let place = (acquisition.ticket, id);
        queue.first() == Some(&place) || !queue.contains(&place)
    }

    pub(super) fn is_due(&self, now: Moment, id: LeaseId) -> bool {
        let waiting = self.acquisitions.get(&id).and_then(|acquisition| acquisition.waiting.as_ref());
        waiting.is_some_and(|waiting| waiting.poll_timeout() <= now) && self.may_ask(id)
    }

    pub(super) fn waiting(&mut self, id: LeaseId) -> Option<&mut Waiting> {
        self.acquisitions.get_mut(&id).expected()?.waiting.as_mut()
    }

    /// Lets the callers ask again whose attempts have failed, because an endpoint has returned.
    pub(super) fn resume_waiters(&mut self, now: Moment) {
        let failed =
            self.acquisitions.iter().filter(|(_, one)| one.attempt.is_none() && one.failed.is_some());
        for id in failed.map(|(&id, _)| id).collect::<Vec<_>>() {
            if let Some(waiting) = self.waiting(id) {
                waiting.ask_now(now);
            }
            self.plan_acquisition(id);
        }
    }

    /// Starts to listen for hand-overs, when the client first finds a lock held.
    pub(super) fn listen(&mut self) {
        if !std::mem::replace(&mut self.is_listening, true) {
            self.events.push_back(Event::Listen);
        }
    }

    pub(super) fn notify(&mut self, now: Moment, endpoint: EndpointId, notification: Notification) {
        match notification {
            Notification::HandOver(hand_over) => {
                self.hand_over(now, endpoint, &hand_over);
                return;
            }
            Notification::Connected => self.heard.insert(endpoint),
            Notification::Disconnected => self.heard.remove(endpoint),
        }
        // Some hand-overs may have been missed.
        let heard = self.heard;
        let attempts: Vec<u64> = self.attempts.keys().copied().collect();
        for number in attempts {
            self.drive_attempt(now, number, |machine, now| machine.handle_heard(now, heard));
            self.settle_attempt(now, number);
        }
        let firsts: Vec<LeaseId> = self.queues.values().filter_map(|queue| Some(queue.first()?.1)).collect();
        for first in firsts {
            self.wake(now, endpoint, first);
        }
    }

    /// Handles a hand-over. It counts as a vote if it comes from the admitted server. Either way, the first waiter for
    /// the name is woken.
    fn hand_over(&mut self, now: Moment, endpoint: EndpointId, hand_over: &HandOver) {
        let number = hand_over.owner.attempt();
        if hand_over.owner.client() != self.params.client {
            return;
        }
        if self.links[endpoint.index()].has_released(hand_over.owner) {
            self.release_again(now, endpoint, hand_over);
            return;
        }
        // Its owner holds a lease, or its release is on the way.
        if !self.attempts.contains_key(&number) {
            return;
        }
        if self.links[endpoint.index()].session.voter() == Some(&hand_over.member) {
            if let Some(attempt) = self.attempts.get_mut(&number).expected() {
                attempt.note_hand_over(now);
            }
            let proposal = hand_over.proposal;
            let fence = hand_over.fence;
            self.drive_attempt(now, number, |machine, now| {
                machine.handle_hand_over(now, endpoint, proposal, fence);
            });
            self.settle_attempt(now, number);
        }
        let first = self.queues.get(&hand_over.name).and_then(BTreeSet::first).map(|&(_, first)| first);
        if let Some(first) = first {
            self.wake(now, endpoint, first);
        }
    }

    /// A request that arrives after its owner's release, as through a proxy, joins the queue again. Its lock would block
    /// the name for half a TTL.
    fn release_again(&mut self, now: Moment, endpoint: EndpointId, hand_over: &HandOver) {
        let subject = Subject {
            name: hand_over.name.clone(),
            owner: hand_over.owner,
            ttl_ms: self.ttl_ms_longest(),
            timeout_ms: self.params.request_timeout_ms,
        };
        let endpoints = EndpointSet::from(endpoint);
        let release = Request { endpoints, round: Round::default(), action: Action::Release };
        self.send(now, ReplyTo::Nobody, Lane::Holder, &subject, release);
    }

    fn wake(&mut self, now: Moment, endpoint: EndpointId, first: LeaseId) {
        let late_ns = self.slowest_late_ns();
        if let Some(waiting) = self.waiting(first) {
            waiting.handle_wake(now, endpoint, late_ns);
        }
        self.plan_acquisition(first);
    }
}
