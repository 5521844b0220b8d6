//! The links to all endpoints: who votes, and the way of requests and replies. They know requesters only by their ids.
//!
//! * `request`: what goes in and comes out.
//! * `link`: one endpoint, with its `session` (whether it may be asked), its `request_queue` (in which order), and its
//!   `calls` (when), which measure its `round_trip`. `replies`: what it makes of them. `released`: which it remembers.
//! * `distances`: which endpoints to ask first. `dials`: which connections are worth waiting for. `roll_call`: whether a
//!   small set may grant leases. `gate`: whether a listed set may be asked. `errands`: the calls by which a new process catches up.

mod calls;
mod dials;
mod distances;
mod errands;
mod gate;
mod link;
mod released;
mod replies;
mod request;
mod request_queue;
mod roll_call;
mod round_trip;
mod session;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use self::dials::Dials;
use self::distances::Distances;
use self::errands::Errands;
use self::gate::Gate;
use self::link::{Common, Link};
use self::request::QueuedRequest;
pub(super) use self::request::{AttemptId, Delivery, Lane, ReplyTo, Requesters, Subject};
use self::roll_call::{Finding, RollCall};
use super::events::Events;
use super::messages::{Call, CallId, EngineParams, Event, LeaseId, Permit, QuestionId, SessionState};
use super::timers::earlier;
use super::timing::Timing;
use crate::advice::Reader;
use crate::clocks::ClockAlarm;
use crate::fence::OwnerId;
use crate::membership::Membership;
use crate::membership::directory::SetList;
use crate::membership::join::{JoinReply, SetRecord};
use crate::quorum::{EndpointId, EndpointSet, Quorum};
use crate::time::Moment;
use crate::trouble::Trouble;
use crate::wire::call::{CallError, Connection};
use crate::wire::operation::{Action, Operation, Reply, Request};
use crate::wire::{BATCH_LEN_MAX, BatchReply};

/// The links of one client.
#[derive(Debug)]
pub(super) struct Links {
    links: Vec<Link>,
    common: Common,
    dials: Dials,
    roll_call: RollCall,
    errands: Errands,
    /// What was last reported about the list.
    list_trouble: Option<Trouble>,
    /// The endpoints that were responsive at the last check.
    were_responsive: EndpointSet,
    ttl_ms_max: u32,
    connect_timeout_ms: u32,
}

/// What a reply to a request to join means for the votes so far.
pub(super) struct Joined {
    /// The members whose processes the endpoint contradicts.
    pub(super) contradicted: EndpointSet,
    /// The longest TTL of the old set, if the client counts another one from now on.
    pub(super) replaced_ttl_ms: Option<u32>,
}

/// What every part may use: `enqueue`, and questions.
impl Links {
    /// Queues a request for its endpoints. It expires a TTL after `sent_by`.
    pub(super) fn enqueue(
        &mut self,
        sent_by: Moment,
        reply_to: ReplyTo,
        lane: Lane,
        subject: &Subject,
        request: Request,
    ) {
        let Request { endpoints, round, action } = request;
        // A release also deletes the grace lock, which outlasts the lock.
        let lasts_ms = if action == Action::Release { self.ttl_ms_longest() } else { subject.ttl_ms };
        for endpoint in endpoints.iter() {
            let queued = QueuedRequest {
                reply_to,
                lane,
                round,
                operation: Operation { name: subject.name.clone(), owner: subject.owner, action },
                timeout_ms: subject.timeout_ms,
                expires: sent_by.plus_ms(lasts_ms.into()),
                failed_sends: 0,
                is_repeated: false,
                number: 0,
            };
            self.links[endpoint.index()].enqueue(&mut self.common, queued);
        }
    }

    pub(super) fn quorum(&self) -> Quorum {
        self.common.membership.quorum()
    }

    /// The longest TTL that the set allows, as far as the client knows.
    pub(super) fn ttl_ms_longest(&self) -> u32 {
        let ttl_ms = self.set().map_or(self.ttl_ms_max, SetRecord::lease_ttl_ms);
        if self.is_listed() { ttl_ms.min(self.ttl_ms_max) } else { ttl_ms }
    }

    pub(super) const fn set(&self) -> Option<&SetRecord> {
        self.common.membership.set()
    }

    pub(super) const fn is_listed(&self) -> bool {
        self.common.gate.is_some()
    }

    pub(super) fn lacks_permit(&self, now: Moment) -> bool {
        self.common.gate.as_ref().is_some_and(|gate| gate.is_closed(now))
    }

    /// When a majority is out of quarantine.
    pub(super) fn majority_votes_at(&self) -> Moment {
        let until = |link: &Link| self.common.membership.quarantined_until(link.id());
        let ends = self.links.iter().map(until);
        ends.filter(|&end| self.is_majority(|link| until(link) <= end)).min().unwrap_or_default()
    }

    /// Whether these votes may grant a lease. The set may have turned out to be small, or to have more members than this
    /// client lists, and thus a larger majority.
    pub(super) fn may_grant(&self, voters: EndpointSet) -> bool {
        voters.len() >= self.quorum().majority() && self.roll_call.is_trusted()
    }

    pub(super) fn distances(&self) -> Distances<'_> {
        Distances { links: &self.links, membership: &self.common.membership }
    }

    /// What the clocks of the responsive endpoints will show when a request arrives that is sent now.
    pub(super) fn clocks_us(&self, now: Moment) -> impl Iterator<Item = u64> {
        self.links.iter().filter(|link| link.is_responsive()).filter_map(move |link| link.clock_us(now))
    }

    pub(super) fn voter(&self, endpoint: EndpointId) -> Option<&Arc<str>> {
        self.links[endpoint.index()].session().voter()
    }

    pub(super) fn has_released(&self, endpoint: EndpointId, owner: OwnerId) -> bool {
        self.links[endpoint.index()].has_released(owner)
    }

    fn is_majority(&self, counts: impl Fn(&Link) -> bool) -> bool {
        self.links.iter().filter(|link| counts(link)).count() >= self.quorum().majority() as usize
    }

    pub(super) fn is_majority_responsive(&self) -> bool {
        self.is_majority(Link::is_responsive)
    }

    /// The same, but also while some are being admitted.
    pub(super) fn may_majority_vote(&self) -> bool {
        self.is_majority(Link::may_vote)
    }

    /// Whether a majority has given these replies, or answered any other request since `asked`.
    pub(super) fn has_majority_answered(&self, asked: Moment, replies: &[Option<Reply>]) -> bool {
        self.is_majority(|link| has_answered(link, replies) || link.calls().answered_at() > asked)
    }

    /// Whether another attempt may begin. Without a majority that answers, it fails at once or waits for a connection.
    pub(super) fn has_room_for_attempt(&self) -> bool {
        // Renewals do not count. While they are behind, they refill a batch at once, and callers would never get their share.
        self.is_majority(|link| link.is_responsive() && link.queue().others_len() < BATCH_LEN_MAX)
            || !self.is_majority_responsive()
    }

    /// Whether a majority would send the renewal of a lease with this deadline in its next batch.
    pub(super) fn has_room_for_renewal(&self, deadline: Moment) -> bool {
        self.is_majority(|link| link.is_responsive() && link.queue().has_room(deadline))
    }

    /// Whether a majority has answered `since` then, and none has been sent a renewal. That has `started` for a lease with
    /// a deadline, or has not reached the links yet.
    pub(super) fn is_renewal_unsent(&self, since: Moment, started: Option<(LeaseId, Moment)>) -> bool {
        let answers = |link: &Link| link.is_responsive() && link.calls().answered_at() > since;
        let has_sent =
            |link: &Link| started.is_some_and(|(id, deadline)| !link.queue().has_renewal(id, deadline));
        self.is_majority(answers) && !self.is_majority(|link| answers(link) && has_sent(link))
    }

    /// The replies to requests made at `asked`, with [reasons](Link::explain) for the missing ones.
    pub(super) fn explain(
        &self,
        reply_to: ReplyTo,
        replies: &[Option<Reply>],
        asked: Moment,
        is_timed_out: bool,
    ) -> Vec<Option<Reply>> {
        let explain = |link: &Link| link.explain(&self.common, reply_to, asked, is_timed_out);
        replies.iter().zip(&self.links).map(|(reply, link)| reply.clone().or_else(|| explain(link))).collect()
    }

    /// The latest end of the awaited dials, if a majority is possible with them, and not without them. Or that of a
    /// roll call, or of the wait for a permit.
    pub(super) fn needs_dials_until(&self, now: Moment) -> Option<Moment> {
        if let Some(end) = self.roll_call.poll_timeout() {
            return Some(end.max(now));
        }
        if self.common.gate.as_ref().is_some_and(|gate| gate.is_awaited(now)) {
            return Some(now.plus_ms(self.connect_timeout_ms.into()));
        }
        let end = self.dials.deadlines().max().filter(|&end| end > now)?;
        let is_ready = self.is_majority(|link| self.is_promising(now, link) && link.is_responsive());
        let may_be_ready = self.is_majority(|link| self.is_promising(now, link));
        (self.may_find_set() || !is_ready && may_be_ready).then_some(end)
    }

    /// When the next awaited dial is given up.
    pub(super) fn dial_timeout(&self) -> Option<Moment> {
        self.dials.deadlines().min()
    }

    /// Whether an attempt that was `asked` then lacks a vote because of an awaited dial, and another one may win.
    pub(super) fn raced_reconnect(&self, now: Moment, asked: Moment, replies: &[Option<Reply>]) -> bool {
        let is_missed = |link: &Link| self.dials.end(link.id()) > asked && !has_answered(link, replies);
        self.links.iter().any(is_missed) && self.is_majority(|link| self.is_promising(now, link))
    }

    /// Whether a link may grant a lock when the awaited dials have ended.
    fn is_promising(&self, now: Moment, link: &Link) -> bool {
        let answers = link.session().is_up() && !link.calls().is_silent() && !link.is_refusing();
        self.dials.end(link.id()) > now
            || answers && self.common.membership.quarantined_until(link.id()) <= now
    }

    /// Whether no set is known, and a dial is awaited. Its server may be a set of one, however many others have failed.
    fn may_find_set(&self) -> bool {
        self.common.membership.set().is_none() && !self.dials.is_idle()
    }
}

/// What only the engine uses. Its methods of the same name have the documentation.
impl Links {
    pub(super) fn new(params: &EngineParams, dial_deadline: Moment) -> Self {
        let membership = Membership::new(params.endpoints.clone(), params.ttl_ms_max);
        Self {
            links: membership.quorum().ids().map(Link::new).collect(),
            dials: Dials::new(membership.quorum().all(), dial_deadline),
            common: Common {
                membership: membership.for_failovers(params.failovers).redialling(),
                clock_alarm: ClockAlarm::default(),
                gate: None,
                deliveries: VecDeque::new(),
                last_call: CallId(0),
                request_timeout_ms: params.request_timeout_ms,
            },
            roll_call: RollCall::new(params.connect_timeout_ms),
            list_trouble: None,
            errands: Errands::default(),
            were_responsive: EndpointSet::EMPTY,
            ttl_ms_max: params.ttl_ms_max,
            connect_timeout_ms: params.connect_timeout_ms,
        }
    }

    pub(super) fn with_reader(mut self, reader: Arc<Reader>) -> Self {
        self.common.membership = self.common.membership.with_reader(reader);
        self
    }

    pub(super) fn creating(mut self, creates: bool) -> Self {
        self.common.membership = self.common.membership.creating(creates);
        self
    }

    pub(super) fn reader(&self) -> &Reader {
        self.common.membership.reader()
    }

    pub(super) fn listed_in(mut self, list: SetList) -> Self {
        self.common.membership = self.common.membership.listed_in(Some(list));
        self.common.gate = Some(Gate::default());
        self
    }

    pub(super) fn handle_permit(&mut self, permit: Permit) {
        let Some(gate) = &mut self.common.gate else { return };
        for (endpoint, request) in gate.handle_permit(permit) {
            self.links[endpoint.index()].put_back(&mut self.common, request);
        }
    }

    pub(super) fn session(&self, endpoint: EndpointId) -> SessionState {
        self.links[endpoint.index()].session().state(&self.common.membership)
    }

    pub(super) fn is_connected(&self) -> Option<bool> {
        if self.is_majority(|link| matches!(self.session(link.id()), SessionState::Member { .. })) {
            return self.roll_call.is_trusted().then_some(true);
        }
        let unfit = self.links.iter().filter(|link| self.session(link.id()).is_unfit()).count();
        (unfit > self.quorum().spare() as usize && !self.may_find_set()).then_some(false)
    }

    pub(super) fn is_denied(&self) -> bool {
        self.links.iter().filter(|link| link.is_denied()).count() > self.quorum().spare() as usize
    }

    pub(super) fn is_idle(&self) -> bool {
        self.links.iter().all(|link| link.is_idle() || !link.was_connected())
    }

    pub(super) fn is_releasing(&self) -> bool {
        self.links.iter().any(|link| link.was_connected() && !link.calls().is_silent() && link.has_release())
    }

    /// Whether all endpoints keep answering.
    pub(super) fn is_calm(&self) -> bool {
        let is_calm = |link: &Link| link.is_calm() && self.were_responsive.contains(link.id());
        self.dials.is_idle() && self.links.iter().all(is_calm)
    }

    pub(super) const fn handle_wall_clock(&mut self, now: Moment, wall_us: u64) {
        self.common.membership.handle_wall_clock(now, wall_us);
    }

    /// Returns whether the connection is a new one.
    pub(super) fn handle_connection(
        &mut self,
        now: Moment,
        timing: &Timing,
        endpoint: EndpointId,
        connection: Connection,
    ) -> bool {
        let link = &mut self.links[endpoint.index()];
        self.dials.handle_connection(link, &connection, timing.dial_deadline(now));
        link.handle_connection(now, &mut self.common, connection)
    }

    /// `None` if the answer does not count.
    pub(super) fn handle_join(
        &mut self,
        now: Moment,
        endpoint: EndpointId,
        call: CallId,
        answer: Result<JoinReply, CallError>,
    ) -> Option<Joined> {
        if self.errands.has(call) {
            self.errands.handle_answer(
                now,
                &mut self.links[endpoint.index()],
                &mut self.common,
                call,
                answer,
            );
            return None;
        }
        let (generation, ttl_ms) = (self.common.membership.generation(), self.ttl_ms_longest());
        self.links[endpoint.index()].handle_join(now, &mut self.common, call, answer).then(|| Joined {
            contradicted: self.common.membership.contradicted(),
            replaced_ttl_ms: (generation != self.common.membership.generation()).then_some(ttl_ms),
        })
    }

    /// Returns the validations that are asked again over the next connection, and how long they must wait for that.
    pub(super) fn handle_batch(
        &mut self,
        now: Moment,
        requesters: &impl Requesters,
        endpoint: EndpointId,
        call: CallId,
        answer: Result<BatchReply, CallError>,
    ) -> Vec<(QuestionId, Moment)> {
        let (link, common) = (&mut self.links[endpoint.index()], &mut self.common);
        match link.handle_batch(now, common, requesters, call, answer) {
            Some(unanswered) => link.retry(now, common, requesters, unanswered, self.dials.end(endpoint)),
            None => Vec::new(),
        }
    }

    /// Refuses the requests for an endpoint that contradicts others, except releases and those of attempts.
    pub(super) fn handle_contradiction(
        &mut self,
        now: Moment,
        requesters: &impl Requesters,
        endpoint: EndpointId,
    ) {
        self.links[endpoint.index()].handle_contradiction(now, &mut self.common, requesters);
    }

    /// Handles a possible change of who votes. Returns whether another set may have granted the same names as this one.
    pub(super) fn follow_membership(&mut self, now: Moment, events: &mut Events) -> bool {
        self.links.iter_mut().for_each(|link| link.follow_membership(now, &self.common, events));
        self.errands.follow(&self.common.membership);
        let created = self.common.membership.poll_created();
        events.extend(created.map(|(members, was_declared)| Event::SetCreated { members, was_declared }));
        let finding = self.roll_call.follow(now, &self.common.membership);
        self.publish_list(finding, events);
        finding == Some(Finding::Rival)
    }

    pub(super) fn time_out_roll_call(&mut self, now: Moment, timing: &Timing, events: &mut Events) {
        let finding = self.roll_call.handle_timeout(now, timing.resumed_at());
        self.publish_list(finding, events);
    }

    pub(super) fn time_out_requests(&mut self, now: Moment) {
        self.links.iter_mut().for_each(|link| link.handle_timeout(now, &mut self.common));
    }

    pub(super) fn settle_dials(&mut self, now: Moment) {
        self.dials.settle(now, &self.links);
    }

    fn publish_list(&mut self, finding: Option<Finding>, events: &mut Events) {
        let membership = &self.common.membership;
        let is_longer = finding == Some(Finding::Trusted) && membership.is_list_longer();
        let trouble = if is_longer { membership.list_trouble() } else { membership.outdated_list() };
        if trouble.is_some() && trouble != self.list_trouble {
            self.list_trouble.clone_from(&trouble);
            events.extend(trouble.map(Event::ListDiffers));
        }
    }

    pub(super) fn publish_state(&mut self, endpoint: EndpointId, events: &mut Events) {
        self.links[endpoint.index()].publish_state(&self.common, events);
    }

    /// Reports each silence that has changed, given when a renewal stops waiting. Only a timeout may make one worse:
    /// replies are read before it.
    pub(super) fn publish_silences(
        &mut self,
        now: Moment,
        timing: &Timing,
        redial_at: Option<Moment>,
        is_timeout: bool,
        events: &mut Events,
    ) {
        for link in &mut self.links {
            let redial_at = redial_at.filter(|_| is_timeout || link.is_urgent());
            let is_urgent = redial_at.and_then(|at| link.urgent_at(timing, at)).is_some_and(|at| at <= now);
            link.publish_silence(now, is_urgent, &self.common, events);
        }
    }

    pub(super) fn poll_call(&mut self, now: Moment, requesters: &impl Requesters) -> Option<Call> {
        let call = (0..self.links.len()).find_map(|index| self.poll_call_to(now, requesters, index));
        call.or_else(|| self.errands.poll_call(now, &self.links, &mut self.common))
    }

    fn poll_call_to(&mut self, now: Moment, requesters: &impl Requesters, index: usize) -> Option<Call> {
        let session = self.links[index].session();
        if !session.is_open() || session.has_failed() {
            let is_any_joining = self.links.iter().any(|link| link.calls().expects_join());
            let admission =
                self.links[index].poll_admission(now, &mut self.common, requesters, is_any_joining);
            if let ControlFlow::Break(call) = admission {
                return call;
            }
        }
        let link = &self.links[index];
        let is_probe = link.wants_probe(now, &self.common)
            || requesters.has_attempts() && self.distances().is_doubtful(now, link);
        if !is_probe && link.queue().ready_at().is_none_or(|at| at > now) {
            return None;
        }
        self.links[index].poll_batch(now, &mut self.common, requesters, is_probe)
    }

    pub(super) fn has_deliveries(&self) -> bool {
        !self.common.deliveries.is_empty()
    }

    pub(super) fn poll_delivery(&mut self) -> Option<Delivery> {
        self.common.deliveries.pop_front()
    }

    /// The next clock that is found to be off: an endpoint's, or this machine's own.
    pub(super) fn poll_clock_fault(&mut self, now: Moment) -> Option<Event> {
        let own_is_off = self.common.clock_alarm.own_is_off(self.quorum());
        self.links.iter_mut().find_map(|link| link.poll_clock_fault(now, own_is_off))
    }

    /// Whether an endpoint has returned since the last poll, and a majority answers.
    pub(super) fn poll_recovery(&mut self) -> bool {
        let responsive: EndpointSet =
            self.links.iter().filter(|link| link.is_responsive()).map(Link::id).collect();
        let before = std::mem::replace(&mut self.were_responsive, responsive);
        !responsive.difference(before).is_empty() && self.is_majority_responsive()
    }

    /// When a call is due, or times out.
    pub(super) fn call_timeout(&self) -> Option<Moment> {
        self.links
            .iter()
            .filter_map(|link| link.poll_timeout(&self.common))
            .chain(self.errands.poll_timeout())
            .min()
    }

    /// When the client stops waiting for silent endpoints: in a roll call, or for a renewal.
    pub(super) fn silence_timeout(&self, timing: &Timing, redial_at: Option<Moment>) -> Option<Moment> {
        let calm = self.links.iter().filter(|link| !link.is_urgent());
        let urgent_at = redial_at.and_then(|at| calm.filter_map(|link| link.urgent_at(timing, at)).min());
        earlier(urgent_at, self.roll_call.poll_timeout())
    }
}

fn has_answered(link: &Link, replies: &[Option<Reply>]) -> bool {
    replies[link.id().index()].as_ref().is_some_and(Reply::is_answer)
}
