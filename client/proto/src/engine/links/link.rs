//! The link to one endpoint. It turns requests into calls, and answers into deliveries.
//!
//! # Silence
//!
//! The client dials an endpoint that is silent. Its connection may be dead without either end knowing, while a new one
//! would work. The silent connection stays until a new one is open, and for good if it answers first. So a needless dial
//! costs no call, and the client need not tell a dead connection from a slow one. While a renewal is waiting, the client
//! retries an unanswered dial every 100 to 250 ms.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use super::calls::{Calls, Flight};
use super::gate::Gate;
use super::released::Released;
use super::replies::{is_denial, quarantine_left_ms, reworded, uncounted};
use super::request::{Delivery, QueuedRequest, ReplyTo, Requesters};
use super::request_queue::{Displaced, RequestQueue};
use super::session::{Readiness, Session, Verdict};
use crate::clocks::ClockAlarm;
use crate::engine::events::Events;
use crate::engine::messages::{Ask, Call, CallId, Event, NO_PERMIT, QuestionId, SessionState, Silence};
use crate::engine::timers::earlier;
use crate::engine::timing::{self, Timing};
use crate::fence::OwnerId;
use crate::membership::join::JoinReply;
use crate::membership::{Membership, MembershipError};
use crate::quorum::EndpointId;
use crate::time::Moment;
use crate::wire::call::{CallError, Connection};
use crate::wire::operation::{Action, Reply};
use crate::wire::{BATCH_LEN_MAX, BatchReply};

/// How many times to send a request to an endpoint whose voter text keeps changing. A replacement changes it twice.
const REFUSALS_MAX: u8 = 3;
/// How many times to repeat a release whose connection keeps closing.
const RELEASE_REPEATS_MAX: u8 = 2;
/// The pause before a refused release is repeated.
const RELEASE_RETRY_MS: u64 = 100;
/// The most requests in a batch to a silent endpoint. If it is overloaded, a full one would time out again.
const PROBE_LEN_MAX: usize = 8;
/// How often an idle client asks each member of a set for failovers, so that a successor votes within a second.
const IDLE_CHECK_MS: u64 = 500;
/// Why a request that is no longer wanted was not sent.
const NEEDLESS: &str = "nobody waits for it any more";

/// What the links of a client have in common.
#[derive(Debug)]
pub(super) struct Common {
    pub(super) membership: Membership,
    pub(super) clock_alarm: ClockAlarm,
    /// `None` unless a directory lists the set.
    pub(super) gate: Option<Gate>,
    /// Replies that have not reached their state machines yet.
    pub(super) deliveries: VecDeque<Delivery>,
    pub(super) last_call: CallId,
    pub(super) request_timeout_ms: u32,
}

/// The session with one endpoint, its queue, and the calls in flight to it.
#[derive(Debug)]
pub(super) struct Link {
    id: EndpointId,
    session: Session,
    queue: RequestQueue,
    calls: Calls,
    /// The last clock alarm that was handled.
    alarm: u64,
    /// The endpoint's time of day in its last reply, in microseconds, and when that request was sent.
    clock: Option<(Moment, u64)>,
    /// When a lease last could not wait for a reply.
    doubted_at: Moment,
    /// When the endpoint last contradicted the votes of others.
    contradicted_at: Option<Moment>,
    /// The silence that was last reported.
    silence: Silence,
    /// Whether the endpoint refused the last request for a lock, as it does while its memory or its disk is full.
    is_refusing: bool,
    /// Whether it did so because this user lacks a right that the admission does not need.
    lacks_right: bool,
    /// The session state that was last reported.
    published: Option<SessionState>,
    released: Released,
}

impl Link {
    pub(super) fn new(id: EndpointId) -> Self {
        Self {
            id,
            session: Session::new(id),
            queue: RequestQueue::default(),
            calls: Calls::default(),
            alarm: 0,
            clock: None,
            doubted_at: Moment::default(),
            contradicted_at: None,
            silence: Silence::Over,
            is_refusing: false,
            lacks_right: false,
            published: None,
            released: Released::default(),
        }
    }

    pub(super) const fn id(&self) -> EndpointId {
        self.id
    }

    pub(super) const fn session(&self) -> &Session {
        &self.session
    }

    pub(super) const fn queue(&self) -> &RequestQueue {
        &self.queue
    }

    pub(super) const fn calls(&self) -> &Calls {
        &self.calls
    }

    pub(super) const fn is_refusing(&self) -> bool {
        self.is_refusing
    }

    /// Whether the endpoint refuses this client's password, rights, certificate or database.
    pub(super) fn is_denied(&self) -> bool {
        self.lacks_right && self.session.is_up()
            || self.published.as_ref().is_some_and(SessionState::is_denied)
    }

    /// Whether the endpoint has lately answered a release by this owner. That owner never holds again.
    pub(super) fn has_released(&self, owner: OwnerId) -> bool {
        self.released.contains(owner)
    }

    /// Whether the endpoint may have got any request. Otherwise it has no lock to release.
    pub(super) const fn was_connected(&self) -> bool {
        self.session.epoch().is_some()
    }

    /// Whether no request is queued or in flight. Ignores releases that are kept for later, and batches without
    /// requests, which only check the endpoint.
    pub(super) fn is_idle(&self) -> bool {
        self.queue.len() == 0 && self.calls.requests().next().is_none()
    }

    /// Whether a release is queued or in flight.
    pub(super) fn has_release(&self) -> bool {
        self.calls.requests().any(|request| request.operation.action == Action::Release)
            || self.queue.has_release()
    }

    /// Whether the endpoint answers, as far as the client knows, and may be asked.
    pub(super) const fn is_responsive(&self) -> bool {
        self.session.is_open() && !self.calls.is_silent()
    }

    /// The same, or whether it is being admitted.
    pub(super) const fn may_vote(&self) -> bool {
        self.is_responsive() || self.session.is_up() && self.session.is_joining() && !self.calls.is_silent()
    }

    /// Whether the endpoint answers, and no silence is left to report.
    pub(super) fn is_calm(&self) -> bool {
        self.is_responsive() && self.silence == Silence::Over && self.doubted_at <= self.calls.answered_at()
    }

    /// What the endpoint's clock will show when a request arrives that is sent now, in microseconds.
    pub(super) fn clock_us(&self, now: Moment) -> Option<u64> {
        self.clock.map(|(sent, clock_us)| clock_us.saturating_add(now.ns_since(sent) / 1_000))
    }

    /// Why a request that was made at `asked` has no reply: it was not sent, or the reply took too long. `None` if the
    /// other replies had already decided.
    pub(super) fn explain(
        &self,
        common: &Common,
        reply_to: ReplyTo,
        asked: Moment,
        is_timed_out: bool,
    ) -> Option<Reply> {
        if self.calls.requests().any(|request| request.reply_to == reply_to) {
            return is_timed_out.then(|| Reply::Unknown(self.session.silence()));
        }
        let is_open = self.session.is_open();
        if is_open && !is_timed_out {
            return None;
        }
        let is_hung = self.calls.has_batches() && self.calls.answered_at() < asked;
        Some(if is_open && common.gate.as_ref().is_some_and(Gate::has_waiting) {
            Reply::NotSent(NO_PERMIT.into())
        } else if is_open && !is_hung {
            Reply::Dropped("this machine, or the endpoint, was too busy".into())
        } else if is_open || self.session.is_silent() || is_timed_out && self.session.is_joining() {
            Reply::NotSent(self.session.silence())
        } else if self.calls.answered_at() < common.membership.quarantined_until(self.id) {
            Reply::NotSent("it is in quarantine".into())
        } else {
            Reply::NotSent("it does not vote yet".into())
        })
    }

    pub(super) fn enqueue(&mut self, common: &mut Common, request: QueuedRequest) {
        if let Some(displaced) = self.queue.push(request) {
            self.answer_displaced(common, displaced);
        }
    }

    pub(super) fn put_back(&mut self, common: &mut Common, request: QueuedRequest) {
        if let Some(displaced) = self.queue.put_back(request) {
            self.answer_displaced(common, displaced);
        }
    }

    fn answer_displaced(&self, common: &mut Common, displaced: Displaced) {
        let (request, why) = match displaced {
            Displaced::Full(request) => (request, "its queue is full"),
            Displaced::Replaced(request) => (request, NEEDLESS),
        };
        common.deliveries.push_back(request.answer(self.id, Reply::Dropped(why.into())));
    }

    /// Silent and idle endpoints are asked from time to time, and so are endpoints whose clock must be checked.
    #[inline]
    pub(super) fn wants_probe(&self, now: Moment, common: &Common) -> bool {
        self.alarm != common.clock_alarm.number()
            || self.calls.is_silent()
            || self.idle_check_at(common).is_some_and(|at| at <= now)
    }

    /// When to ask a member that nothing else asks. A failover may leave the connection open, and the replica answers
    /// pings. Its successor would then catch up only when somebody needs a lease.
    fn idle_check_at(&self, common: &Common) -> Option<Moment> {
        let is_checked =
            common.membership.is_for_failovers() && !self.calls.has_batches() && self.is_responsive();
        is_checked.then(|| self.calls.active_at().plus_ms(IDLE_CHECK_MS))
    }

    fn send_at(&self) -> Option<Moment> {
        self.calls.send_at(self.session.epoch(), self.queue.len() >= BATCH_LEN_MAX)
    }

    /// Takes the next step towards admission. Breaks, with any call for that, unless batches may be sent.
    pub(super) fn poll_admission(
        &mut self,
        now: Moment,
        common: &mut Common,
        requesters: &impl Requesters,
        is_any_joining: bool,
    ) -> ControlFlow<Option<Call>> {
        let refusal = match self.session.next(now, &common.membership) {
            Readiness::Run => return ControlFlow::Continue(()),
            Readiness::Join(request) => {
                self.session.handle_joining(request.clone());
                let call = self.call(common, Ask::Join(common.membership.to_send(request)));
                self.calls.begin_join(now, call.id);
                return ControlFlow::Break(Some(call));
            }
            Readiness::Wait => return ControlFlow::Break(None),
            // Another endpoint's reply may admit this one at any moment.
            Readiness::Undecided if is_any_joining => return ControlFlow::Break(None),
            Readiness::Undecided => Reply::NotSent(MembershipError::Unknown.to_string().into()),
            Readiness::Refuse(reply) => reply,
        };
        self.refuse_queued(now, common, requesters, |_| true, &refusal);
        ControlFlow::Break(None)
    }

    /// The next batch, if it may be sent. A probe may be empty. An endpoint without a voter text gets none.
    pub(super) fn poll_batch(
        &mut self,
        now: Moment,
        common: &mut Common,
        requesters: &impl Requesters,
        is_probe: bool,
    ) -> Option<Call> {
        if self.send_at().is_none_or(|at| at > now) {
            if self.calls.is_silent() {
                self.refuse_queued(
                    now,
                    common,
                    requesters,
                    |_| true,
                    &Reply::NotSent(self.session.silence()),
                );
            }
            return None;
        }
        let voter = Arc::clone(self.session.voter()?);
        let len_max = if self.calls.is_silent() { PROBE_LEN_MAX } else { BATCH_LEN_MAX };
        if self.calls.is_silent() {
            // A kept release is repeated only once, so it waits until the endpoint answers.
            self.queue.hold_kept_until(now.plus_ns(1));
        }
        let mut requests = Vec::with_capacity(self.queue.len().min(len_max));
        while requests.len() < len_max
            && let Some(request) = self.queue.pop(now)
        {
            if request.is_outlived(now) || !request.is_wanted(self.id, requesters) {
                common.deliveries.push_back(request.answer(self.id, Reply::Dropped(NEEDLESS.into())));
            } else if let Some(gate) = common.gate.as_mut().filter(|gate| gate.is_closed(now))
                && request.operation.action != Action::Release
            {
                common.deliveries.extend(gate.stop(self.id, request));
            } else {
                requests.push(request);
            }
        }
        if requests.is_empty() && !is_probe {
            return None;
        }
        let operations = requests.iter().map(|request| request.operation.clone()).collect();
        let call = self.call(common, Ask::Run { voter, operations });
        self.alarm = common.clock_alarm.number();
        self.calls.begin_batch(Flight::new(call.id, now, call.epoch, requests));
        Some(call)
    }

    pub(super) const fn call(&self, common: &mut Common, ask: Ask) -> Call {
        common.last_call.0 += 1;
        let timeout_ms = common.request_timeout_ms;
        Call { id: common.last_call, endpoint: self.id, epoch: self.session.epoch(), timeout_ms, ask }
    }

    /// Answers these requests instead of sending them.
    pub(super) fn refuse_queued(
        &mut self,
        now: Moment,
        common: &mut Common,
        requesters: &impl Requesters,
        is_refused: fn(&QueuedRequest) -> bool,
        reply: &Reply,
    ) {
        for request in self.queue.remove(is_refused) {
            self.give_up(now, common, requesters, request, reply.clone());
        }
    }

    /// Refuses the requests of the rounds so far whose votes could be counted with those of another process.
    pub(super) fn handle_contradiction(
        &mut self,
        now: Moment,
        common: &mut Common,
        requesters: &impl Requesters,
    ) {
        self.contradicted_at = Some(now);
        self.refuse_queued(now, common, requesters, QueuedRequest::may_mix_votes, &Reply::Contradicted);
    }

    /// Checks the reply to a call that was made beside the session, over the connection `epoch`. Returns whether it counts.
    pub(super) fn handle_errand(
        &mut self,
        now: Moment,
        common: &mut Common,
        (sent, epoch): (Moment, Option<u64>),
        reply: &JoinReply,
    ) -> bool {
        if epoch != self.session.epoch() {
            return false;
        }
        let Common { membership, clock_alarm, request_timeout_ms, .. } = common;
        self.session.handle_time(sent, now, Some(reply.server_time_us), *request_timeout_ms, clock_alarm);
        if membership.reply(self.id).is_some_and(|known| known.voter != reply.voter)
            && !self.session.is_joining()
        {
            self.session.handle_change(now, membership);
        }
        self.session.is_trusted()
    }

    /// Gives up on a request that was not sent or got no reply. A release is also kept until the
    /// endpoint is back: otherwise the lock would remain for its TTL. Running a release twice is harmless.
    fn give_up(
        &mut self,
        now: Moment,
        common: &mut Common,
        requesters: &impl Requesters,
        request: QueuedRequest,
        reply: Reply,
    ) {
        common.deliveries.push_back(request.answer(self.id, reply));
        if request.operation.action == Action::Release && request.is_wanted(self.id, requesters) {
            self.queue.keep(now, request);
        }
    }

    /// Passes a reply on, and keeps a failed release for a retry. The reply comes with whether this user lacks a right.
    fn deliver(
        &mut self,
        now: Moment,
        common: &mut Common,
        request: QueuedRequest,
        (reply, lacks_right): (Reply, bool),
    ) {
        let action = request.operation.action;
        let is_refused = matches!(reply, Reply::Refused(_) | Reply::Unknown(_));
        common.deliveries.push_back(request.answer(self.id, reply));
        if action.may_take_lock() {
            self.is_refusing = is_refused;
            self.lacks_right = lacks_right;
        } else if action == Action::Release && is_refused {
            self.queue.keep(now, request);
            self.queue.hold_kept_until(now.plus_ms(RELEASE_RETRY_MS));
        } else if action == Action::Release {
            self.released.record(request);
        }
    }

    /// Returns whether the connection is a new one.
    pub(super) fn handle_connection(
        &mut self,
        now: Moment,
        common: &mut Common,
        connection: Connection,
    ) -> bool {
        let was_given_up = common.membership.wants_redial(self.id);
        let is_new = self.session.handle_connection(now, connection, &mut common.membership);
        if is_new && was_given_up {
            self.released.repeats().for_each(|release| self.queue.keep(now, release));
        }
        if is_new {
            self.calls.handle_new_connection();
            self.doubted_at = Moment::default();
        }
        is_new
    }

    /// Returns whether the answer counts, because it came over the current connection.
    pub(super) fn handle_join(
        &mut self,
        now: Moment,
        common: &mut Common,
        call: CallId,
        answer: Result<JoinReply, CallError>,
    ) -> bool {
        let Some(sent) = self.calls.end_join(call) else { return false };
        let sent = sent.minus_ns(answer.as_ref().map_or(0, |reply| reply.early_ns));
        match &answer {
            Err(error) if error.is_silence() => self.calls.handle_silence(sent),
            _ => self.calls.handle_reply(now, sent),
        }
        self.clock = answer.as_ref().ok().map(|reply| (sent, reply.server_time_us));
        self.session.handle_join(sent, now, answer, &mut common.membership);
        true
    }

    /// Handles the result of a batch. Returns its requests if the endpoint was silent, for [`retry`](Self::retry).
    pub(super) fn handle_batch(
        &mut self,
        now: Moment,
        common: &mut Common,
        requesters: &impl Requesters,
        call: CallId,
        answer: Result<BatchReply, CallError>,
    ) -> Option<(Vec<QueuedRequest>, Reply)> {
        // A second result of one call does nothing.
        let Flight { sent, epoch, mut requests, .. } = self.calls.end_batch(call)?;
        // A call over an earlier connection may end after a contradiction, and must not be repeated beyond it.
        if self.contradicted_at.is_some_and(|at| sent < at) {
            let votes = requests.iter_mut().filter(|request| request.may_mix_votes());
            votes.for_each(|request| request.failed_sends = REFUSALS_MAX);
        }
        let is_current = epoch == self.session.epoch();
        match &answer {
            _ if !is_current => {}
            Err(error) if error.is_silence() => self.calls.handle_silence(sent),
            _ => self.calls.handle_reply(now, sent),
        }
        let why_not_run = match answer {
            Ok(BatchReply::Done { server_time_us, replies }) => {
                let counts = !is_current || {
                    let Common { membership, clock_alarm, request_timeout_ms, .. } = common;
                    // Another client may have noticed first that the endpoint lost its data.
                    let left_ms = replies.iter().filter_map(quarantine_left_ms).max();
                    membership.handle_batch(sent, now, self.id, left_ms);
                    if membership.is_reason_wanted(self.id) {
                        self.session.follow(now, membership);
                    }
                    self.clock = server_time_us.map(|clock_us| (sent, clock_us)).or(self.clock);
                    self.session.handle_time(sent, now, server_time_us, *request_timeout_ms, clock_alarm)
                };
                if is_current && replies.iter().any(is_denial) {
                    // The admission then checks the right to write, until that is back.
                    self.session.handle_change(now, &mut common.membership);
                }
                for (request, reply) in requests.into_iter().zip(replies) {
                    let lacks_right = is_denial(&reply);
                    let reply = reworded(if counts { reply } else { uncounted(reply) }, &common.membership);
                    self.deliver(now, common, request, (reply, lacks_right));
                }
                return None;
            }
            Ok(BatchReply::NotAdmitted(reason)) => Reply::Refused(reason),
            Err(CallError::NoLibrary) => Reply::NotSent("it has no function library".into()),
            Err(error) => {
                let reply = if is_current {
                    self.session.handle_failure(now, &error, &mut common.membership)
                } else {
                    error.reply(common.membership.reader())
                };
                if error.is_silence() {
                    return Some((requests, reply));
                }
                let lacks_right = error.trouble().kind.is_denial();
                for request in requests {
                    self.deliver(now, common, request, (reply.clone(), lacks_right));
                }
                return None;
            }
        };
        // The requests are repeated after the endpoint has been admitted again.
        if is_current {
            self.session.handle_change(now, &mut common.membership);
        }
        for mut request in requests {
            request.failed_sends += 1;
            if request.failed_sends >= REFUSALS_MAX {
                self.give_up(now, common, requesters, request, why_not_run.clone());
            } else {
                self.put_back(common, request);
            }
        }
        None
    }

    /// Repeats the unanswered requests that take no lock, if a dial is awaited, and gives up on the others. Returns the
    /// validations that need more time for this, and until when.
    pub(super) fn retry(
        &mut self,
        now: Moment,
        common: &mut Common,
        requesters: &impl Requesters,
        (requests, reply): (Vec<QueuedRequest>, Reply),
        dial_ends: Moment,
    ) -> Vec<(QuestionId, Moment)> {
        let mut extended = Vec::new();
        for request in requests {
            let is_release = request.operation.action == Action::Release;
            match request.reply_to {
                ReplyTo::Validation(id) if dial_ends > now && request.failed_sends == 0 => {
                    extended.push((id, timing::repeat_deadline(dial_ends, request.timeout_ms)));
                    self.put_back(common, QueuedRequest { failed_sends: 1, expires: dial_ends, ..request });
                }
                // A process does not wait at its exit for a release that is only kept.
                _ if dial_ends > now && is_release && request.failed_sends < RELEASE_REPEATS_MAX => {
                    self.put_back(
                        common,
                        QueuedRequest { failed_sends: request.failed_sends + 1, ..request },
                    );
                }
                // An overloaded endpoint has run it twice, only late. Repeats without end would keep it overloaded.
                _ if request.is_repeated => {
                    common.deliveries.push_back(request.answer(self.id, reply.clone()));
                }
                _ => {
                    let request = QueuedRequest { is_repeated: is_release, ..request };
                    self.give_up(now, common, requesters, request, reply.clone());
                }
            }
        }
        extended
    }

    /// Times out requests, which then count as unknown. Each request has its own timeout, so one with a short
    /// TTL does not affect the rest of its batch.
    pub(super) fn handle_timeout(&mut self, now: Moment, common: &mut Common) {
        while let Some(request) = self.calls.poll_timed_out(now) {
            let reply = Reply::Unknown(self.session.silence());
            common.deliveries.push_back(Delivery { is_last: false, ..request.answer(self.id, reply) });
        }
    }

    /// When the link needs attention without any input.
    #[inline]
    pub(super) fn poll_timeout(&self, common: &Common) -> Option<Moment> {
        let ready_at = if self.calls.is_silent() { Some(Moment::default()) } else { self.queue.ready_at() };
        let send_at =
            ready_at.filter(|_| self.session.is_open()).and_then(|at| Some(self.send_at()?.max(at)));
        let call_at = earlier(send_at, self.idle_check_at(common));
        earlier(earlier(self.session.poll_timeout(), call_at), self.calls.poll_timeout())
    }

    /// Decides whose clock is off, if this endpoint's seems to be.
    pub(super) fn poll_clock_fault(&mut self, now: Moment, own_is_off: Option<bool>) -> Option<Event> {
        self.session.poll_verdict(now, own_is_off).map(|verdict| match verdict {
            Verdict::Own => Event::OwnClockFault,
            Verdict::Endpoint => Event::ClockFault(self.id),
        })
    }

    pub(super) fn follow_membership(&mut self, now: Moment, common: &Common, events: &mut Events) {
        self.session.follow(now, &common.membership);
        self.publish_state(common, events);
    }

    /// Reports the endpoint's state if it has changed. While the client reconnects, the last state remains: a
    /// server that closed an idle connection is still healthy.
    pub(super) fn publish_state(&mut self, common: &Common, events: &mut Events) {
        let state = self.session.state(&common.membership);
        if state != SessionState::Connecting && self.published.as_ref() != Some(&state) {
            self.published = Some(state.clone());
            events.push_back(Event::Session { endpoint: self.id, state });
        }
    }

    /// Whether the silence that was last reported is urgent.
    pub(super) fn is_urgent(&self) -> bool {
        self.silence == Silence::Urgent
    }

    /// When the silence becomes urgent for a renewal that waits until `redial_at`, unless a reply arrives first.
    pub(super) fn urgent_at(&self, timing: &Timing, redial_at: Moment) -> Option<Moment> {
        if !self.session.is_up() {
            return Some(redial_at);
        }
        let since = self.calls.unanswered_since(self.session.epoch())?;
        Some(timing.silent_at(since, self.calls.round_trip().recent_ns()).max(redial_at))
    }

    /// Reports the silence if it has changed.
    pub(super) fn publish_silence(
        &mut self,
        now: Moment,
        is_urgent: bool,
        common: &Common,
        events: &mut Events,
    ) {
        let is_doubted = self.calls.is_silent() || self.doubted_at > self.calls.answered_at();
        let silence = if is_urgent {
            Silence::Urgent
        } else if common.membership.wants_redial(self.id) && self.session.is_up() {
            Silence::GivenUp
        } else if is_doubted && self.session.is_up() {
            Silence::Lasting
        } else {
            Silence::Over
        };
        if is_urgent && self.session.is_up() {
            // The dial goes on when this lease ends, because the next one needs it too.
            self.doubted_at = now;
        }
        if std::mem::replace(&mut self.silence, silence) != silence {
            events.push_back(Event::Silence(self.id, silence));
        }
    }
}
