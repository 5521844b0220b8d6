//! Acquisitions: all callers that want a lease. This passes each input to its caller, and ends those with an outcome.
//!
//! * `caller`: the steps of one caller. `queues`: its states, and the order of those who wait.
//! * `attempts`: the requests for callers. `congestion`: the limit on concurrent attempts.

mod attempts;
mod caller;
mod congestion;
mod queues;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use self::attempts::{ActiveAttempt, Attempts};
use self::caller::{Caller, Common, Outcome};
use self::queues::Queues;
use super::context::Context;
use super::events::Expected as _;
use super::leases::{Leases, NewLease};
use super::links::{AttemptId, Delivery, Lane, ReplyTo, Subject};
use super::messages::{Event, LeaseId, LeaseTerms, Refusal};
use crate::attempt::{Attempt, AttemptFailure, KEEP};
use crate::quorum::{EndpointId, EndpointSet};
use crate::round_times::Ttl;
use crate::time::Moment;
use crate::wire::operation::{Action, HandOver, Notification, Reply, Request, Round};

/// The callers of one client. They read its leases only to explain a refusal.
#[derive(Debug)]
pub(super) struct Acquisitions {
    callers: BTreeMap<LeaseId, Caller>,
    common: Common,
    granted: VecDeque<NewLease>,
    is_closed: bool,
    /// Whether other sets grant the leases.
    redirects: bool,
}

impl Acquisitions {
    pub(super) fn new() -> Self {
        let common = Common { attempts: Attempts::new(), queues: Queues::default() };
        Self {
            callers: BTreeMap::new(),
            common,
            granted: VecDeque::new(),
            is_closed: false,
            redirects: false,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.callers.len()
    }

    pub(super) fn contains(&self, id: LeaseId) -> bool {
        self.callers.contains_key(&id)
    }

    pub(super) fn attempt(&self, id: AttemptId) -> Option<&Attempt> {
        self.common.attempts.get(id).map(|attempt| &attempt.machine)
    }

    pub(super) fn has_attempts(&self) -> bool {
        !self.common.attempts.is_empty()
    }

    pub(super) fn awaits_dial(&self) -> bool {
        self.common.queues.awaits_dial()
    }

    /// Whether nobody waits to be [admitted](Self::admit).
    pub(super) fn is_calm(&self) -> bool {
        !self.awaits_dial() && !self.common.queues.is_throttling()
    }

    /// The next lease that a reply, a notification or a timeout has granted.
    pub(super) fn poll_grant(&mut self) -> Option<NewLease> {
        self.granted.pop_front()
    }

    pub(super) fn start(&mut self, cx: &mut Context, id: LeaseId, terms: Box<LeaseTerms>) {
        let ttl_ms_max = cx.params.ttl_ms_max;
        let refusal = match terms.ttl {
            _ if self.is_closed => Refusal::Shutdown,
            _ if self.redirects => Refusal::OtherSet,
            // Exclusion depends on this limit, so it is not left to the endpoints.
            Ttl::Fixed { ms } if ms > ttl_ms_max && cx.links.is_listed() => {
                let failure = AttemptFailure::TtlTooLong { max_ms: ttl_ms_max.into() };
                Refusal::Attempt { failure, replies: Vec::new(), ttl_ms: ms }
            }
            _ => {
                self.callers.insert(id, Caller::start(cx, &mut self.common, id, terms));
                return self.leave_place_to_first(cx);
            }
        };
        cx.events.push_back(Event::NotGranted { lease: id, refusal });
    }

    /// Ends the attempt of a caller that is not the first for its name. Call this whenever a caller may have joined a queue.
    fn leave_place_to_first(&mut self, cx: &mut Context) {
        let Some(id) = self.common.queues.take_overtaken() else { return };
        let Some(caller) = self.callers.get(&id).filter(|caller| caller.attempt().is_some()) else { return };
        let first = self.common.queues.first(caller.name());
        self.drive(cx, id, Caller::step_back);
        // That attempt may have taken over the place of the first.
        first.into_iter().for_each(|first| self.drive(cx, first, |caller, cx, _| caller.end_backoff(cx.now)));
    }

    /// Handles a caller that left.
    pub(super) fn cancel(&mut self, cx: &mut Context, id: LeaseId) {
        self.drive(cx, id, |caller, cx, common| caller.cancel(cx, common));
        self.end(cx, id, Outcome::Cancelled);
    }

    /// Shuts down: no lease is granted from here on.
    pub(super) fn close(&mut self, cx: &mut Context) {
        self.is_closed = true;
        self.refuse_all(cx, &Refusal::Shutdown);
    }

    /// Begins or ends sending all callers to other sets. Those that wait give back what they have got.
    pub(super) fn redirect(&mut self, cx: &mut Context, redirects: bool) {
        self.redirects = redirects;
        self.refuse_all(cx, &Refusal::OtherSet);
    }

    fn refuse_all(&mut self, cx: &mut Context, refusal: &Refusal) {
        while let Some((&id, caller)) = self.callers.first_key_value() {
            caller.cancel(cx, &mut self.common);
            self.end(cx, id, Outcome::Refused(refusal.clone()));
        }
    }

    /// Lets the callers go on that need not wait any longer for a dial, or for the limit on attempts.
    pub(super) fn admit(&mut self, cx: &mut Context, leases: &Leases) {
        if self.awaits_dial() && cx.links.needs_dials_until(cx.now).is_none() {
            while let Some(id) = self.common.queues.pop_awaiting_dial(cx.now) {
                self.drive(cx, id, Caller::ask);
            }
        }
        while self.common.queues.is_throttling()
            && self.common.attempts.may_begin(cx)
            && let Some(id) = self.common.queues.pop_throttled()
        {
            self.decide(cx, leases, id, Caller::admit);
        }
    }

    /// Lets the callers ask again whose attempts have failed, because an endpoint has returned.
    pub(super) fn resume(&mut self, cx: &mut Context) {
        for caller in self.callers.values_mut().filter(|caller| caller.is_between_attempts()) {
            caller.end_backoff(cx.now);
            caller.set_timer(cx, &self.common);
        }
    }

    /// Keeps all current attempts from winning.
    pub(super) fn invalidate(&mut self) {
        self.common.attempts.invalidate();
    }

    pub(super) fn handle_contradiction(&mut self, endpoint: EndpointId, members: EndpointSet) {
        self.common.attempts.handle_contradiction(endpoint, members);
    }

    pub(super) fn handle_timeout(&mut self, cx: &mut Context, leases: &Leases, id: LeaseId) {
        let is_in_vain = self.callers.get(&id).is_some_and(|caller| caller.has_queued_in_vain(cx.now));
        let known = if is_in_vain { self.known_refusal(cx, leases, id) } else { None };
        self.decide(cx, leases, id, |caller, cx, common| caller.handle_timeout(cx, common, known));
    }

    pub(super) fn handle_reply(
        &mut self,
        cx: &mut Context,
        leases: &Leases,
        id: AttemptId,
        delivery: Delivery,
    ) {
        let Delivery { endpoint, round, reply, is_last, .. } = delivery;
        if round == KEEP {
            self.handle_kept(cx, id, endpoint, &reply);
        } else {
            if reply.is_answer() {
                self.common.attempts.note_answer(cx.now, id, true);
            }
            self.drive_attempt(cx, leases, id, |machine, now| {
                machine.handle_reply(now, endpoint, round, reply);
            });
        }
        if is_last {
            self.common.attempts.end_request(id);
        }
    }

    /// Wakes a far waiter, unless the endpoint has kept its place.
    fn handle_kept(&mut self, cx: &mut Context, id: AttemptId, endpoint: EndpointId, reply: &Reply) {
        let Some(&ActiveAttempt { caller, .. }) = self.common.attempts.get(id) else { return };
        let is_far =
            self.callers.get(&caller).is_some_and(|caller| caller.attempt() == Some(id) && caller.is_far());
        if is_far {
            self.drive(cx, caller, |caller, cx, _| match *reply {
                Reply::Waiting { ahead, left_ms, .. } => caller.note_kept(cx.now, ahead, left_ms),
                _ => caller.wake(cx, endpoint),
            });
        }
    }

    pub(super) fn handle_notification(
        &mut self,
        cx: &mut Context,
        leases: &Leases,
        endpoint: EndpointId,
        notification: &Notification,
    ) {
        let is_subscribed = match notification {
            Notification::HandOver(hand_over) => return self.hand_over(cx, leases, endpoint, hand_over),
            Notification::Reminder(name) => {
                let first = self.common.queues.first(name);
                return first.into_iter().for_each(|id| self.drive(cx, id, |caller, _, _| caller.remind()));
            }
            Notification::Connected => true,
            Notification::Disconnected => false,
        };
        // Some hand-overs may have been missed.
        let subscribed = self.common.attempts.set_subscribed(endpoint, is_subscribed);
        for id in self.common.attempts.ids() {
            self.drive_attempt(cx, leases, id, |machine, now| machine.handle_heard(now, subscribed));
        }
        for first in self.common.queues.firsts() {
            self.drive(cx, first, |caller, cx, _| caller.wake(cx, endpoint));
        }
    }

    /// Handles a hand-over. It counts as a vote if it comes from the admitted server. Either way, the first waiter for
    /// the name is woken.
    fn hand_over(&mut self, cx: &mut Context, leases: &Leases, endpoint: EndpointId, hand_over: &HandOver) {
        let id = AttemptId(hand_over.owner.attempt());
        if hand_over.owner.client() != cx.params.client {
            return;
        }
        if cx.links.has_released(endpoint, hand_over.owner) {
            return release_again(cx, endpoint, hand_over);
        }
        // Its owner holds a lease, or its release is on the way.
        if self.attempt(id).is_none() {
            return;
        }
        if cx.links.voter(endpoint) == Some(&hand_over.member) {
            self.common.attempts.note_answer(cx.now, id, false);
            self.drive_attempt(cx, leases, id, |machine, now| {
                machine.handle_hand_over(now, endpoint, hand_over.proposal, hand_over.fence);
            });
        }
        if let Some(first) = self.common.queues.first(&hand_over.name) {
            self.drive(cx, first, |caller, cx, _| caller.wake(cx, endpoint));
        }
    }

    /// Passes an input to an attempt. Its caller acts on the result, if it still waits for this one.
    fn drive_attempt(
        &mut self,
        cx: &mut Context,
        leases: &Leases,
        id: AttemptId,
        input: impl FnOnce(&mut Attempt, Moment),
    ) {
        // A release that was kept for an absent endpoint outlasts its attempt.
        let Some(&ActiveAttempt { caller, .. }) = self.common.attempts.get(id) else { return };
        self.common.attempts.drive(cx, id, input);
        if self.callers.get(&caller).and_then(Caller::attempt) == Some(id) {
            self.decide(cx, leases, caller, |caller, cx, common| caller.settle(cx, common, id));
        }
    }

    /// Passes an input to a caller, and sets its timer.
    fn drive(
        &mut self,
        cx: &mut Context,
        id: LeaseId,
        input: impl FnOnce(&mut Caller, &mut Context, &mut Common),
    ) {
        let Some(caller) = self.callers.get_mut(&id).expected(&mut cx.events) else { return };
        input(caller, cx, &mut self.common);
        caller.set_timer(cx, &self.common);
    }

    /// The same for an input that may end the acquisition.
    fn decide(
        &mut self,
        cx: &mut Context,
        leases: &Leases,
        id: LeaseId,
        input: impl FnOnce(&mut Caller, &mut Context, &mut Common) -> Option<Outcome>,
    ) {
        let Some(caller) = self.callers.get_mut(&id).expected(&mut cx.events) else { return };
        match input(caller, cx, &mut self.common) {
            None => caller.set_timer(cx, &self.common),
            Some(Outcome::Refused(Refusal::Overloaded)) => {
                let refusal = self.known_refusal(cx, leases, id).unwrap_or(Refusal::Overloaded);
                self.end(cx, id, Outcome::Refused(refusal));
            }
            Some(outcome) => self.end(cx, id, outcome),
        }
        self.leave_place_to_first(cx);
    }

    fn end(&mut self, cx: &mut Context, id: LeaseId, outcome: Outcome) {
        let Some(caller) = self.callers.remove(&id).expected(&mut cx.events) else { return };
        let (terms, first) = caller.end(cx, &mut self.common);
        // The next caller may ask from here on, and needs a timer for that.
        first.into_iter().for_each(|first| self.drive(cx, first, |_, _, _| {}));
        match outcome {
            Outcome::Granted { subject, grant, handed_over } => {
                self.granted.push_back(NewLease { id, terms, subject, grant, handed_over });
            }
            Outcome::Refused(refusal) => cx.events.push_back(Event::NotGranted { lease: id, refusal }),
            Outcome::Cancelled => cx.events.push_back(Event::Cancelled(id)),
        }
    }

    /// Why a caller that is not asking has no lease, as far as this client knows: its last attempt failed, or somebody
    /// else has the lease. The first in its queue may have learnt that.
    fn known_refusal(&self, cx: &Context, leases: &Leases, id: LeaseId) -> Option<Refusal> {
        let caller = self.callers.get(&id)?;
        if let Some(failed) = caller.recent_failure(cx.now).filter(|failed| *failed != Refusal::Overloaded) {
            return Some(failed);
        }
        let first = self.common.queues.first(caller.name()).and_then(|first| self.callers.get(&first));
        let attempt = first.and_then(|first| self.common.attempts.get(first.attempt()?));
        if let Some(ActiveAttempt { machine, subject, .. }) = attempt
            && let failure @ AttemptFailure::Held { .. } = machine.classify()
        {
            let replies = machine.replies().to_vec();
            return Some(Refusal::Attempt { failure, replies, ttl_ms: subject.ttl_ms });
        }
        leases.refusal_for(cx, caller.name()).or_else(|| first?.recent_failure(cx.now))
    }
}

/// A request that arrives after its owner's release, as through a proxy, joins the queue again. Its lock would block
/// the name for half a TTL.
fn release_again(cx: &mut Context, endpoint: EndpointId, hand_over: &HandOver) {
    let subject = Subject {
        name: hand_over.name.clone(),
        owner: hand_over.owner,
        ttl_ms: cx.links.ttl_ms_longest(),
        timeout_ms: cx.params.request_timeout_ms,
    };
    let endpoints = EndpointSet::from(endpoint);
    let release = Request { endpoints, round: Round::default(), action: Action::Release };
    cx.links.enqueue(cx.now, ReplyTo::Nobody, Lane::Holder, &subject, release);
}
