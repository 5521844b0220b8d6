//! Passes requests from the state machines to the endpoints, and replies back.

use std::sync::Arc;

use super::link::{Delivery, Flight, Link};
use super::messages::{Answer, Ask, Call, CallId, Event, SessionState, Silence, ValidationId};
use super::request_queue::{Displaced, Lane, QueuedRequest, ReplyTo};
use super::roll_call::Finding;
use super::session::{Readiness, Verdict};
use super::{Engine, Subject};
use crate::lease::HeldLease;
use crate::membership::MembershipError;
use crate::membership::join::JoinReply;
use crate::quorum::{EndpointId, EndpointSet};
use crate::time::Moment;
use crate::wire::call::{CallError, Connection};
use crate::wire::operation::{Action, Operation, Reply, Request};
use crate::wire::{BATCH_LEN_MAX, BatchReply};

/// How many times to send a request to an endpoint whose voter text keeps changing, and to repeat a release whose
/// connection keeps closing.
const REFUSALS_MAX: u8 = 2;
/// The most requests in a batch to a silent endpoint. If it is overloaded, a full one would time out again.
const PROBE_LEN_MAX: usize = 8;
/// How often an idle client asks each member of a set for failovers.
const IDLE_CHECK_MS: u64 = 5_000;
/// Why a request that is no longer wanted was not sent.
const NEEDLESS: &str = "nobody waits for it any more";

impl Engine {
    /// Queues a request for its endpoints.
    pub(super) fn send(
        &mut self,
        now: Moment,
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
                expires: now.plus_ms(lasts_ms.into()),
                refusals: 0,
                number: 0,
            };
            let displaced = self.links[endpoint.index()].queue.push(queued);
            self.answer_displaced(endpoint, displaced);
        }
    }

    fn answer_displaced(&mut self, endpoint: EndpointId, displaced: Option<Displaced>) {
        let (request, why) = match displaced {
            None => return,
            Some(Displaced::Full(request)) => (request, "its queue is full"),
            Some(Displaced::Replaced(request)) => (request, NEEDLESS),
        };
        self.deliveries.push_back(request.answer(endpoint, Reply::Dropped(why.into())));
    }

    /// Passes replies to their state machines, and handles what changes as a result.
    pub(super) fn settle(&mut self, now: Moment) {
        loop {
            if !self.deliveries.is_empty() {
                self.pass_replies(now);
            }
            if self.is_calm() {
                return;
            }
            self.compare_clocks(now);
            let responsive = self.responsive();
            let earlier = std::mem::replace(&mut self.were_responsive, responsive);
            // Each endpoint that returns may complete a lease's majority.
            if !responsive.difference(earlier).is_empty() && self.majority_is_responsive() {
                self.resume_renewals(now);
                self.resume_waiters(now);
            }
            self.start_renewals(now);
            self.settle_dials(now);
            self.admit_attempts(now);
            if self.deliveries.is_empty() {
                self.publish_silences(now, false);
                return;
            }
        }
    }

    /// Whether all endpoints keep answering, and nothing waits in this client. Only replies need settling then.
    fn is_calm(&self) -> bool {
        let is_well = |link: &Link| {
            link.is_responsive()
                && self.were_responsive.contains(link.id)
                && link.silence == Silence::Over
                && link.doubted_at <= link.answered_at()
        };
        self.limiter.is_idle()
            && self.held_back.is_empty()
            && self.dials.is_idle()
            && self.links.iter().all(is_well)
    }

    // Apart, so that the many calls of `settle` without a reply stay cheap.
    #[inline(never)]
    fn pass_replies(&mut self, now: Moment) {
        while let Some(Delivery { endpoint, reply_to, round, reply, is_last }) = self.deliveries.pop_front() {
            match reply_to {
                ReplyTo::Attempt(number) => {
                    self.reply_to_attempt(now, number, endpoint, round, reply);
                    if is_last {
                        self.end_attempt_request(number);
                    }
                }
                ReplyTo::Lease(id) => self.reply_to_lease(now, id, endpoint, round, &reply),
                ReplyTo::Validation(id) => self.reply_to_validation(id, endpoint, reply),
                ReplyTo::Nobody => {}
            }
        }
    }

    /// Fills in why endpoints did not reply to requests made at `asked`: none was sent, or the reply took too long.
    /// Leaves `None` if the other replies had already decided.
    pub(super) fn explained(
        &self,
        reply_to: ReplyTo,
        mut replies: Vec<Option<Reply>>,
        asked: Moment,
        is_timed_out: bool,
    ) -> Vec<Option<Reply>> {
        for (reply, link) in replies.iter_mut().zip(&self.links).filter(|(reply, _)| reply.is_none()) {
            let mut sent = link.flights.iter().flat_map(|flight| &flight.requests);
            if !sent.any(|request| request.reply_to == reply_to) {
                let is_open = link.session.is_open();
                if is_open && !is_timed_out {
                    continue;
                }
                let is_hung = !link.flights.is_empty() && link.answered_at() < asked;
                *reply = Some(if is_open && !is_hung {
                    Reply::Dropped("this machine, or the endpoint, was too busy".into())
                } else if is_open || link.session.is_silent() || is_timed_out && link.session.is_joining() {
                    Reply::NotSent(link.session.silence())
                } else if link.answered_at() < self.membership.quarantined_until(link.id) {
                    Reply::NotSent("it is in quarantine".into())
                } else {
                    Reply::NotSent("it does not vote yet".into())
                });
            } else if is_timed_out {
                *reply = Some(Reply::Unknown(link.session.silence()));
            }
        }
        replies
    }

    /// Whether an unsent request is still useful.
    fn wants(&self, endpoint: EndpointId, request: &QueuedRequest) -> bool {
        let QueuedRequest { round, operation: Operation { action, .. }, .. } = *request;
        let is_release = action == Action::Release;
        match request.reply_to {
            ReplyTo::Attempt(number) => self
                .attempts
                .get(&number)
                .map_or(is_release, |attempt| attempt.machine.wants(endpoint, round, action)),
            ReplyTo::Lease(id) => {
                self.leases.get(&id).map_or(is_release, |held| held.machine.wants(round, action))
            }
            ReplyTo::Validation(id) => self.validations.contains_key(&id),
            ReplyTo::Nobody => true,
        }
    }

    /// The next call to any endpoint.
    pub(super) fn next_call(&mut self, now: Moment) -> Option<Call> {
        (0..self.links.len()).find_map(|place| self.next_call_to(now, place))
    }

    fn next_call_to(&mut self, now: Moment, place: usize) -> Option<Call> {
        let link = &mut self.links[place];
        let endpoint = link.id;
        if link.session.is_open() && !link.session.has_failed() {
            let link = &self.links[place];
            let is_needed = link.queue.ready_at().is_some() || self.wants_probe(now, link);
            return if is_needed { self.next_batch(now, place) } else { None };
        }
        match link.session.next(now, &self.membership) {
            Readiness::Wait => None,
            Readiness::Undecided => {
                // Another endpoint's reply may admit this one at any moment.
                if !self.links.iter().any(|other| other.join.is_some() && !other.is_silent()) {
                    self.refuse_waiting(
                        now,
                        place,
                        &Reply::NotSent(MembershipError::Unknown.to_string().into()),
                    );
                }
                None
            }
            Readiness::Refuse(reply) => {
                self.refuse_waiting(now, place, &reply);
                None
            }
            Readiness::Join(request) => {
                let id = self.next_call_id();
                let link = &mut self.links[place];
                link.join = Some((id, now));
                link.session.handle_joining(request.clone());
                let timeout_ms = self.params.request_timeout_ms;
                Some(Call { id, endpoint, epoch: link.session.epoch(), timeout_ms, ask: Ask::Join(request) })
            }
            Readiness::Run => self.next_batch(now, place),
        }
    }

    fn next_batch(&mut self, now: Moment, place: usize) -> Option<Call> {
        let alarm = self.clock_alarm.number();
        let link = &self.links[place];
        let endpoint = link.id;
        let wants_probe = self.wants_probe(now, link);
        if link.queue.ready_at().is_none_or(|at| at > now) && !wants_probe {
            return None;
        }
        if link.send_at().is_none_or(|at| at > now) {
            if link.is_silent() {
                let reply = Reply::NotSent(link.session.silence());
                self.refuse_waiting(now, place, &reply);
            }
            return None;
        }
        let voter = Arc::clone(link.session.voter()?);
        let len_max = if link.is_silent() { PROBE_LEN_MAX } else { BATCH_LEN_MAX };
        let mut requests = Vec::with_capacity(link.queue.len().min(len_max));
        while requests.len() < len_max
            && let Some(request) = self.links[place].queue.pop(now)
        {
            if !request.is_outlived(now) && self.wants(endpoint, &request) {
                requests.push(request);
            } else {
                self.deliveries.push_back(request.answer(endpoint, Reply::Dropped(NEEDLESS.into())));
            }
        }
        if requests.is_empty() && !wants_probe {
            return None;
        }
        let id = self.next_call_id();
        let operations = requests.iter().map(|request| request.operation.clone()).collect();
        let link = &mut self.links[place];
        link.alarm = alarm;
        let epoch = link.session.epoch();
        link.handle_sent(now, Flight::new(id, now, epoch, requests));
        let timeout_ms = self.params.request_timeout_ms;
        Some(Call { id, endpoint, epoch, timeout_ms, ask: Ask::Run { voter, operations } })
    }

    /// Silent and far endpoints are asked from time to time, and so are endpoints whose clock must be checked.
    #[inline]
    fn wants_probe(&self, now: Moment, link: &Link) -> bool {
        link.alarm != self.clock_alarm.number()
            || link.is_silent()
            || self.doubts_distance(now, link)
            || self.idle_check_at(link).is_some_and(|at| at <= now)
    }

    /// When to ask a member that nothing else asks. A failover may leave the connection open, and the replica answers
    /// pings. Its successor's quarantine would then begin only when somebody needs a lease.
    pub(super) fn idle_check_at(&self, link: &Link) -> Option<Moment> {
        let is_idle = link.flights.is_empty() && link.is_responsive();
        (is_idle && self.membership.is_for_failovers()).then(|| link.active_at().plus_ms(IDLE_CHECK_MS))
    }

    /// Refuses all queued requests.
    fn refuse_waiting(&mut self, now: Moment, place: usize, reply: &Reply) {
        let endpoint = self.links[place].id;
        for request in self.links[place].queue.remove(|_| true) {
            self.give_up(now, endpoint, request, reply.clone());
        }
    }

    /// Keeps this endpoint's votes from counting together with those of processes that it contradicts. An attempt
    /// continues without their grants. Rounds of a lease do without this endpoint, and are repeated anyway.
    fn separate_votes(&mut self, now: Moment, endpoint: EndpointId, members: EndpointSet) {
        for attempt in self.attempts.values_mut() {
            attempt.machine.handle_contradiction(endpoint, members);
        }
        for id in self.leases.keys().copied().collect::<Vec<_>>() {
            self.drive_lease(now, id, |lease, _| lease.handle_contradiction());
        }
        let is_of_no_attempt = |request: &QueuedRequest| !matches!(request.reply_to, ReplyTo::Attempt(_));
        for request in self.links[endpoint.index()].queue.remove(is_of_no_attempt) {
            self.give_up(now, endpoint, request, Reply::Contradicted);
        }
    }

    /// Gives up on a request that was not sent or got no reply. A release is also kept until the
    /// endpoint is back: otherwise the lock would remain for its TTL. Running a release twice is harmless.
    fn give_up(&mut self, now: Moment, endpoint: EndpointId, request: QueuedRequest, reply: Reply) {
        let is_kept = request.operation.action == Action::Release && self.wants(endpoint, &request);
        self.deliveries.push_back(request.answer(endpoint, reply));
        if is_kept {
            self.links[endpoint.index()].queue.keep(now, request);
        }
    }

    /// Passes an endpoint's reply on. A release that it has refused, or answered with an unknown error, is kept too.
    fn deliver(&mut self, now: Moment, endpoint: EndpointId, request: QueuedRequest, reply: Reply) {
        let (action, is_refused) =
            (request.operation.action, matches!(reply, Reply::Refused(_) | Reply::Unknown(_)));
        let lacks_right =
            matches!(&reply, Reply::Refused(text) if CallError::refusal(text).trouble().kind.is_denial());
        self.deliveries.push_back(request.answer(endpoint, reply));
        let link = &mut self.links[endpoint.index()];
        if action.may_take_lock() {
            link.is_refusing = is_refused;
            link.lacks_right = lacks_right;
        } else if action == Action::Release && is_refused {
            link.keep_refused(now, request);
        } else if action == Action::Release && self.is_listening {
            link.note_release(request.operation.owner);
        }
    }

    const fn next_call_id(&mut self) -> CallId {
        self.calls += 1;
        CallId(self.calls)
    }

    pub(super) fn connect(&mut self, now: Moment, endpoint: EndpointId, connection: Connection) {
        self.note_closing(now, endpoint, &connection);
        let link = &mut self.links[endpoint.index()];
        if link.session.handle_connection(now, connection, &mut self.membership) {
            link.handle_new_connection();
            self.follow_membership(now);
        }
        self.publish(endpoint);
    }

    /// Handles a reply that may change who votes.
    fn follow_membership(&mut self, now: Moment) {
        for link in &mut self.links {
            link.session.follow(now, &self.membership);
        }
        for place in 0..self.links.len() {
            self.publish(self.links[place].id);
        }
        let finding = self.roll_call.follow(now, &self.membership);
        self.follow_roll_call(now, finding);
    }

    pub(super) fn follow_roll_call(&mut self, now: Moment, finding: Option<Finding>) {
        match finding {
            Some(Finding::Trusted) if self.membership.is_list_longer() => {
                self.events.extend(self.membership.list_trouble().map(Event::ListDiffers));
            }
            Some(Finding::Rival) => self.invalidate(now, HeldLease::handle_rival_set),
            Some(Finding::Trusted) | None => {}
        }
    }

    /// Handles the result of any call.
    pub(super) fn take_answer(&mut self, now: Moment, endpoint: EndpointId, call: CallId, answer: Answer) {
        match answer {
            Answer::Join(answer) => self.take_join(now, endpoint, call, answer),
            Answer::Run(answer) => self.take_batch(now, endpoint, call, answer),
        }
        self.publish(endpoint);
    }

    fn take_join(
        &mut self,
        now: Moment,
        endpoint: EndpointId,
        call: CallId,
        answer: Result<JoinReply, CallError>,
    ) {
        let link = &mut self.links[endpoint.index()];
        // The result of a call over an earlier connection says nothing about this one.
        let Some((_, sent)) = link.join.take_if(|(current, _)| *current == call) else { return };
        match &answer {
            Err(error) if error.is_silence() => link.handle_silence(sent),
            _ => link.handle_reply(now, sent),
        }
        link.clock = answer.as_ref().ok().map(|reply| (sent, reply.server_time_us));
        let (generation, old_ttl_ms) = (self.membership.generation(), self.ttl_ms_longest());
        self.links[endpoint.index()].session.handle_join(sent, now, answer, &mut self.membership);
        let contradicted = self.membership.contradicted_by(now, endpoint);
        if !contradicted.is_empty() {
            self.separate_votes(now, endpoint, contradicted);
        }
        if generation != self.membership.generation() {
            self.events.push_back(Event::SetReplaced { old_ttl_ms, new_ttl_ms: self.ttl_ms_longest() });
            self.invalidate(now, HeldLease::handle_set_replaced);
        }
        self.follow_membership(now);
    }

    fn take_batch(
        &mut self,
        now: Moment,
        endpoint: EndpointId,
        call: CallId,
        answer: Result<BatchReply, CallError>,
    ) {
        let link = &mut self.links[endpoint.index()];
        let Some(place) = link.flights.iter().position(|flight| flight.call == call) else { return };
        let Some(flight) = link.flights.remove(place) else { return };
        let is_current = flight.epoch == link.session.epoch();
        if is_current && !answer.as_ref().is_err_and(CallError::is_silence) {
            link.handle_reply(now, flight.sent);
        }
        match answer {
            Ok(BatchReply::Done { server_time_us, replies }) => {
                let reply_timeout_ms = self.params.request_timeout_ms;
                let counts = !is_current || {
                    // Another client may have noticed first that the endpoint lost its data.
                    let left_ms = replies.iter().filter_map(quarantine_left_ms).max();
                    self.membership.handle_batch(flight.sent, now, endpoint, left_ms);
                    if self.membership.is_reason_wanted(endpoint) {
                        link.session.follow(now, &self.membership);
                    }
                    link.clock = server_time_us.map(|clock_us| (flight.sent, clock_us)).or(link.clock);
                    let alarm = &mut self.clock_alarm;
                    link.session.handle_time(flight.sent, now, server_time_us, reply_timeout_ms, alarm)
                };
                for (request, reply) in flight.requests.into_iter().zip(replies) {
                    self.deliver(now, endpoint, request, if counts { reply } else { uncounted(reply) });
                }
            }
            Ok(BatchReply::NotAdmitted(reason)) => {
                self.run_again(now, endpoint, flight, is_current, &Reply::Refused(reason));
            }
            Err(CallError::NoLibrary) => {
                self.run_again(
                    now,
                    endpoint,
                    flight,
                    is_current,
                    &Reply::NotSent("it has no function library".into()),
                );
            }
            Err(error) => {
                let reply = if is_current {
                    link.session.handle_failure(now, &error, &mut self.membership)
                } else {
                    error.reply()
                };
                let is_silence = error.is_silence();
                if is_current && is_silence {
                    link.handle_silence(flight.sent);
                }
                let dial_ends = link.dial_ends;
                for request in flight.requests {
                    match request.reply_to {
                        _ if !is_silence => self.deliver(now, endpoint, request, reply.clone()),
                        ReplyTo::Validation(id) if dial_ends > now && request.refusals == 0 => {
                            self.ask_again(endpoint, id, request, dial_ends);
                        }
                        _ if dial_ends > now
                            && request.operation.action == Action::Release
                            && request.refusals < REFUSALS_MAX =>
                        {
                            // A process does not wait at its exit for a release that is only kept.
                            self.put_back(
                                endpoint,
                                QueuedRequest { refusals: request.refusals + 1, ..request },
                            );
                        }
                        _ => self.give_up(now, endpoint, request, reply.clone()),
                    }
                }
            }
        }
    }

    /// Repeats a question whose connection has closed, over the next one. It takes no lock, so it may run twice.
    fn ask_again(
        &mut self,
        endpoint: EndpointId,
        id: ValidationId,
        request: QueuedRequest,
        dial_ends: Moment,
    ) {
        self.extend_validation(id, dial_ends.plus_ms(request.timeout_ms.into()));
        self.put_back(endpoint, QueuedRequest { refusals: 1, expires: dial_ends, ..request });
    }

    fn put_back(&mut self, endpoint: EndpointId, request: QueuedRequest) {
        let displaced = self.links[endpoint.index()].queue.put_back(request);
        self.answer_displaced(endpoint, displaced);
    }

    /// Handles a batch that did not run, because the endpoint's voter text had changed, or it had no function
    /// library. Its requests are sent once more after the endpoint has been admitted again.
    fn run_again(
        &mut self,
        now: Moment,
        endpoint: EndpointId,
        flight: Flight,
        is_current: bool,
        why: &Reply,
    ) {
        if is_current {
            self.links[endpoint.index()].session.handle_change(now, &mut self.membership);
        }
        for mut request in flight.requests {
            request.refusals += 1;
            if request.refusals >= REFUSALS_MAX {
                self.give_up(now, endpoint, request, why.clone());
            } else {
                self.put_back(endpoint, request);
            }
        }
    }

    /// Times out requests, which then count as unknown. Each request has its own timeout, so one with a short
    /// TTL does not affect the rest of its batch.
    pub(super) fn time_out_requests(&mut self, now: Moment) {
        for link in &mut self.links {
            for flight in &mut link.flights {
                while let Some(request) = flight.poll_timed_out(now) {
                    let reply = Reply::Unknown(link.session.silence());
                    self.deliveries.push_back(Delivery { is_last: false, ..request.answer(link.id, reply) });
                }
            }
        }
    }

    /// Decides whose clock is off: an endpoint's, or this machine's own.
    fn compare_clocks(&mut self, now: Moment) {
        let own_is_off = self.clock_alarm.own_is_off(self.quorum());
        for place in 0..self.links.len() {
            match self.links[place].session.poll_verdict(now, own_is_off) {
                Some(Verdict::Own) => {
                    self.events.push_back(Event::OwnClockFault);
                    self.invalidate(now, HeldLease::handle_clock_fault);
                }
                Some(Verdict::Endpoint) => self.events.push_back(Event::ClockFault(self.links[place].id)),
                None => {}
            }
        }
    }

    /// Reports an endpoint's state if it has changed. While the client reconnects, the last state remains: a
    /// server that closed an idle connection is still healthy.
    fn publish(&mut self, endpoint: EndpointId) {
        let link = &mut self.links[endpoint.index()];
        let state = link.session.state(&self.membership);
        if state != SessionState::Connecting && link.published.as_ref() != Some(&state) {
            link.published = Some(state.clone());
            self.events.push_back(Event::Session { endpoint, state });
        }
    }
}

/// How long an endpoint is in quarantine, if this reply says so. Zero says only that it may have forgotten the
/// start of a scheduled job.
const fn quarantine_left_ms(reply: &Reply) -> Option<u64> {
    match reply {
        Reply::Quarantined { left_ms } if *left_ms > 0 => Some(*left_ms),
        _ => None,
    }
}

/// Turns a yes that does not count into an unknown vote. The lock may still exist, so it must be released.
fn uncounted(reply: Reply) -> Reply {
    match reply {
        Reply::Granted { .. } => Reply::Unknown("its clock, or this machine's, was found to be wrong".into()),
        other => other,
    }
}
