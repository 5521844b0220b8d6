//! One caller that wants a lease, from its request to its outcome.

use super::attempts::{Attempts, count};
use super::queues::{Queues, State};
use crate::attempt::waiting::Waiting;
use crate::attempt::{AttemptFailure, AttemptParams, Grant};
use crate::engine::context::Context;
use crate::engine::events::Expected as _;
use crate::engine::links::{AttemptId, ReplyTo, Subject};
use crate::engine::messages::{LeaseId, LeaseTerms, Refusal};
use crate::engine::stamps::proposal_and_ticket;
use crate::engine::timers::{Timer, earlier};
use crate::engine::timing;
use crate::fence::OwnerId;
use crate::name::LeaseName;
use crate::quorum::{EndpointId, EndpointSet, Quorum};
use crate::server::OTHER_VOTER;
use crate::time::{Moment, NS_PER_MS};
use crate::wire::operation::Reply;

/// How long a failed attempt tells why there is no lease: longer than a caller pauses before its next one.
const FAILURE_NS_MAX: u64 = 100 * NS_PER_MS;

/// What the callers of a client have in common.
#[derive(Debug)]
pub(super) struct Common {
    pub(super) attempts: Attempts,
    pub(super) queues: Queues,
}

/// How an acquisition ends.
pub(super) enum Outcome {
    Granted { subject: Subject, grant: Grant, handed_over: bool },
    Refused(Refusal),
    Cancelled,
}

/// A caller that wants a lease. Its inputs return the outcome, if they end the acquisition.
#[derive(Debug)]
pub(super) struct Caller {
    id: LeaseId,
    state: State,
    terms: Box<LeaseTerms>,
    /// The wall clock when the caller was admitted. It determines the place in the queues, here and on
    /// endpoints.
    ticket: u64,
    began: Moment,
    /// How long to wait for replies, even if the caller's own wait is over.
    answers_until: Moment,
    /// Its backoff, from when it first has to wait. It is then in the queue for its name, unless that was full.
    backoff: Option<Waiting>,
    /// When and why the last attempt failed.
    failed: Option<Box<(Moment, Refusal)>>,
    /// Whether it has had its one further attempt after a closed connection, or a voter's failure.
    has_repeated: bool,
    timer: Option<Moment>,
}

impl Caller {
    /// A caller that has taken its first step.
    pub(super) fn start(cx: &mut Context, common: &mut Common, id: LeaseId, terms: Box<LeaseTerms>) -> Self {
        // Joining a queue costs no attempt, and throttled callers would lose their order.
        let joins_queue = terms.wait_ns > 0 && common.queues.first(&terms.name).is_some();
        let mut caller = Self {
            id,
            state: State::QueuedLocally,
            terms,
            ticket: 0,
            began: cx.now,
            answers_until: cx.now.plus_ns(cx.timing.answer_time_ns(cx.links.distances().latency())),
            backoff: None,
            failed: None,
            has_repeated: false,
            timer: None,
        };
        if joins_queue || common.attempts.may_begin(cx) {
            caller.begin_or_queue(cx, common);
        } else {
            caller.throttle(cx, common);
        }
        caller.set_timer(cx, common);
        caller
    }

    /// Removes the caller everywhere. Returns its terms, and who is first in the queue that it has left.
    pub(super) fn end(mut self, cx: &mut Context, common: &mut Common) -> (Box<LeaseTerms>, Option<LeaseId>) {
        debug_assert!(cx.now >= self.began, "time does not run back");
        self.enter(common, State::QueuedLocally);
        cx.timers.set(Timer::Acquisition(self.id), &mut self.timer, None);
        let first = common.queues.leave(&self.terms.name, (self.ticket, self.id));
        (self.terms, first)
    }

    pub(super) fn name(&self) -> &LeaseName {
        &self.terms.name
    }

    pub(super) const fn attempt(&self) -> Option<AttemptId> {
        if let State::Attempting(id) = self.state { Some(id) } else { None }
    }

    /// Whether it only keeps its place in the endpoints' queues.
    pub(super) fn is_far(&self) -> bool {
        self.backoff.as_ref().is_some_and(Waiting::is_far)
    }

    /// Whether an attempt has failed, and the next has not begun.
    pub(super) const fn is_between_attempts(&self) -> bool {
        self.attempt().is_none() && self.failed.is_some()
    }

    /// Whether its wait has ended in this client's queue.
    pub(super) fn has_queued_in_vain(&self, now: Moment) -> bool {
        self.state == State::QueuedLocally && self.deadline() <= now
    }

    /// Why its last attempt failed. An old failure does not count, because the name may be free by now.
    pub(super) fn recent_failure(&self, now: Moment) -> Option<Refusal> {
        let (at, refusal) = self.failed.as_deref()?;
        (now.ns_since(*at) < FAILURE_NS_MAX).then(|| refusal.clone())
    }

    /// The end of the wait that the caller has asked for.
    fn deadline(&self) -> Moment {
        self.began.plus_ns(self.terms.wait_ns)
    }

    /// The same, but not before replies can have arrived.
    fn reply_deadline(&self) -> Moment {
        self.deadline().max(self.answers_until)
    }

    fn dial_deadline(&self, cx: &Context) -> Moment {
        self.deadline().max(cx.timing.all_dials_deadline(self.began))
    }

    fn may_ask(&self, common: &Common) -> bool {
        common.queues.may_ask(&self.terms.name, (self.ticket, self.id))
    }

    /// When a waiter asks again. `None` if another one asks for it.
    fn retry_at(&self, common: &Common) -> Option<Moment> {
        self.backoff.as_ref().filter(|_| self.may_ask(common)).map(Waiting::poll_timeout)
    }

    fn enter(&mut self, common: &mut Common, state: State) {
        common.queues.set_state(self.id, &mut self.state, state);
    }

    /// Sets the timer for the next step. Every state has one.
    pub(super) fn set_timer(&mut self, cx: &mut Context, common: &Common) {
        let in_queue = || self.retry_at(common).map_or_else(|| self.deadline(), |at| at.min(self.deadline()));
        let at = match self.state {
            State::AwaitingDial => self.dial_deadline(cx),
            State::Throttled => self.reply_deadline(),
            State::QueuedLocally => in_queue(),
            State::Attempting(id) => match common.attempts.get(id).expected(&mut cx.events) {
                Some(attempt) if !attempt.machine.is_queued() => {
                    // After a majority has voted, the attempt's own timeout is enough.
                    let cut = attempt.machine.is_voting().then(|| self.reply_deadline());
                    earlier(attempt.machine.poll_timeout(), cut).unwrap_or(cx.now)
                }
                _ => in_queue(),
            },
        };
        cx.timers.set(Timer::Acquisition(self.id), &mut self.timer, Some(at));
    }

    /// Handles the timer. `known` is why the caller [has queued in vain](Self::has_queued_in_vain), if anybody can tell.
    pub(super) fn handle_timeout(
        &mut self,
        cx: &mut Context,
        common: &mut Common,
        known: Option<Refusal>,
    ) -> Option<Outcome> {
        self.timer = None;
        let attempt = self.attempt().and_then(|id| common.attempts.get(id).expected(&mut cx.events));
        let answer_time_ns = cx.timing.answer_time_ns(cx.links.distances().latency());
        self.answers_until = self.answers_until.max(cx.timing.resumed_at().plus_ns(answer_time_ns));
        // If a majority has replied since the request, to this caller or another one, the endpoints are busy,
        // not down. Wait longer.
        if cx.now >= self.answers_until
            && attempt.is_some_and(|one| cx.links.has_majority_answered(one.asked, one.machine.replies()))
        {
            self.answers_until = cx.now.plus_ns(answer_time_ns);
        }
        let (is_over, is_given_up) = (self.deadline() <= cx.now, self.reply_deadline() <= cx.now);
        let is_due = self.retry_at(common).is_some_and(|at| at <= cx.now);
        match self.state {
            State::Attempting(id) if attempt.is_none_or(|attempt| !attempt.machine.is_queued()) => {
                common.attempts.time_out(cx, id, is_given_up);
                return self.settle(cx, common, id);
            }
            State::Attempting(id) if is_over => {
                common.attempts.drive(cx, id, |machine, _| machine.handle_end_of_wait());
                return self.settle(cx, common, id);
            }
            State::Attempting(id) if is_due => self.refresh(cx, common, id),
            State::AwaitingDial => self.ask(cx, common),
            State::Throttled if is_given_up => return Some(Outcome::Refused(Refusal::Overloaded)),
            State::QueuedLocally if known.is_some() => return known.map(Outcome::Refused),
            // If nobody can tell this caller why it has no lease, it asks once, as if it did not wait.
            State::QueuedLocally if is_over || is_due => self.ask(cx, common),
            State::Attempting(_) | State::Throttled | State::QueuedLocally => {}
        }
        None
    }

    /// Lets a throttled caller go on, unless it would give up before endpoints can reply.
    pub(super) fn admit(&mut self, cx: &mut Context, common: &mut Common) -> Option<Outcome> {
        if self.reply_deadline() < cx.timing.admission_deadline(cx.now) {
            return Some(Outcome::Refused(Refusal::Overloaded));
        }
        self.enter(common, State::QueuedLocally);
        self.begin_or_queue(cx, common);
        None
    }

    /// Undoes the attempt of a caller that leaves.
    pub(super) fn cancel(&self, cx: &mut Context, common: &mut Common) {
        if let Some(id) = self.attempt() {
            common.attempts.record(cx, id, Some(AttemptFailure::Cancelled));
            common.attempts.cancel(cx, id);
        }
    }

    /// Gives up the attempt, because another caller of this client goes first. This one asks again as soon as it is the first.
    pub(super) fn step_back(&mut self, cx: &mut Context, common: &mut Common) {
        let attempt = self.attempt();
        self.cancel(cx, common);
        attempt.into_iter().for_each(|id| common.attempts.forget_if_over(id));
        self.enter(common, State::QueuedLocally);
        self.end_backoff(cx.now);
    }

    pub(super) fn end_backoff(&mut self, now: Moment) {
        self.backoff.iter_mut().for_each(|backoff| backoff.ask_now(now));
    }

    /// Handles a sign that the lock may be free on this endpoint.
    pub(super) fn wake(&mut self, cx: &Context, endpoint: EndpointId) {
        let late_ns = timing::late_ns(cx.links.distances().slowest_ns());
        self.backoff.iter_mut().for_each(|backoff| backoff.handle_wake(cx.now, endpoint, late_ns));
    }

    /// Handles an endpoint's word that it has kept the caller's place, behind `ahead` others, and that the lock lasts `left_ms`.
    pub(super) fn note_kept(&mut self, now: Moment, ahead: u32, left_ms: u64) {
        self.backoff.iter_mut().for_each(|backoff| backoff.handle_kept(now, ahead, left_ms));
    }

    /// Handles an endpoint's word that the caller has reached the front of its queue.
    pub(super) fn remind(&mut self) {
        self.backoff.iter_mut().for_each(Waiting::handle_reminder);
    }

    fn throttle(&mut self, cx: &Context, common: &mut Common) {
        self.enter(common, State::Throttled);
        let since = self.began.max(common.queues.dialled_at());
        self.answers_until = cx.timing.throttle_deadline(since, cx.links.distances().majority_least_ns());
    }

    /// Joins the queue for its name, unless it is already waiting.
    fn enqueue(&mut self, cx: &mut Context, queues: &mut Queues) -> &mut Waiting {
        let jitter_seed = cx.stamps.next_random();
        self.backoff.get_or_insert_with(|| {
            queues.join(&self.terms.name, (self.ticket, self.id));
            Waiting::new(cx.links.quorum(), jitter_seed, cx.params.client.bits())
        })
    }

    /// Asks the endpoints, or waits behind this client's other callers for the same name.
    fn begin_or_queue(&mut self, cx: &mut Context, common: &mut Common) {
        let wall_us = cx.stamps.next_wall_us(cx.now);
        if self.backoff.is_none() {
            self.ticket = wall_us.saturating_sub(self.terms.waited_ns / 1_000);
            if self.terms.wait_ns > 0 && common.attempts.is_listening() {
                self.enqueue(cx, &mut common.queues);
            }
        }
        if self.may_ask(common) {
            self.begin_attempt(cx, common, wall_us);
        }
    }

    /// Begins a new attempt, as soon as dials and the limit on attempts allow it.
    pub(super) fn ask(&mut self, cx: &mut Context, common: &mut Common) {
        let wall_us = cx.stamps.next_wall_us(cx.now);
        self.begin_attempt(cx, common, wall_us);
    }

    fn refresh(&mut self, cx: &mut Context, common: &mut Common, id: AttemptId) {
        // For metrics and logs, each request of an attempt in the queue counts as an attempt.
        common.attempts.record(cx, id, Some(AttemptFailure::Held { left_ms: 0 }));
        if let Some(backoff) = self.backoff.as_mut().filter(|backoff| backoff.is_far())
            && let Some(attempt) = common.attempts.get(id)
        {
            backoff.handle_keep(cx.now, attempt.subject.ttl_ms);
            return common.attempts.drive(cx, id, |machine, _| machine.handle_keep());
        }
        let wall_us = cx.stamps.next_wall_us(cx.now);
        let (proposal, ticket) = proposal_and_ticket(wall_us, self.ticket, cx.links.clocks_us(cx.now));
        let first = if self.backoff.as_ref().is_some_and(Waiting::asks_majority) {
            self.first_endpoints(cx, cx.links.distances().latency().majority_ns).0
        } else {
            cx.links.quorum().all()
        };
        self.backoff.iter_mut().for_each(Waiting::handle_start);
        common.attempts.refresh(cx, id, proposal, ticket, first);
    }

    fn begin_attempt(&mut self, cx: &mut Context, common: &mut Common, wall_us: u64) {
        let now = cx.now;
        if cx.links.needs_dials_until(now).is_some() && now < self.dial_deadline(cx) {
            return self.enter(common, State::AwaitingDial);
        }
        let random = cx.stamps.next_random();
        if !common.attempts.may_begin(cx) {
            return self.throttle(cx, common);
        }
        let (quorum, latency) = (cx.links.quorum(), cx.links.distances().latency());
        let (first, hedge_delay_ns) = self.first_endpoints(cx, latency.majority_ns);
        let (proposal, ticket) = proposal_and_ticket(wall_us, self.ticket, cx.links.clocks_us(now));
        // An attempt that replaces a queued one takes over its places.
        let queued = self.attempt().and_then(|id| common.attempts.get(id).expected(&mut cx.events));
        let first = if queued.is_some() { quorum.all() } else { first };
        // A caller that gives up unless it wins now joins no queue on endpoints.
        let may_wait = self.deadline() > now;
        let ttl_ms = cx.timing.ttl_ms(self.terms.ttl, cx.links.ttl_ms_longest());
        let timeout_ms = cx.timing.reply_timeout_ms(ttl_ms);
        self.answers_until = self.answers_until.max(now.plus_ns(cx.timing.answer_time_ns(latency)));
        let params = AttemptParams {
            quorum,
            first,
            patience_ns: hedge_delay_ns,
            patience_ns_max: timing::hedge_delay_ns_max(self.reply_deadline().ns_since(now), timeout_ms),
            late_ns: cx.timing.last_vote_ns(latency, may_wait),
            ttl_ms,
            proposal,
            t0: now,
            reply_timeout_ms: timing::vote_timeout_ms(timeout_ms),
        };
        self.backoff.iter_mut().for_each(Waiting::handle_start);
        self.enter(common, State::Attempting(AttemptId(random)));
        let owner = OwnerId::of(cx.params.client, random);
        let subject = Subject { name: self.terms.name.clone(), owner, ttl_ms, timeout_ms };
        common.attempts.begin(cx, self.id, subject, params, may_wait.then_some(ticket));
    }

    /// The endpoints to ask first, and how long to wait for them, in nanoseconds.
    fn first_endpoints(&self, cx: &Context, round_trip_ns: u64) -> (EndpointSet, u64) {
        let (distances, delay_ns) = (cx.links.distances(), cx.timing.hedge_delay_ns(round_trip_ns));
        let preferred = distances.preferred(cx.now, &self.terms.name, timing::hang_ns(delay_ns));
        match preferred.filter(|_| !cx.params.asks_all) {
            None => (cx.links.quorum().all(), delay_ns),
            Some(first) if distances.are_recent(cx.now, first) => (first, delay_ns),
            // One may have failed since. The client sends few requests, so the additional ones hardly matter.
            Some(first) => (first, delay_ns.min(timing::late_ns(round_trip_ns))),
        }
    }

    /// Acts on the state of the caller's attempt.
    pub(super) fn settle(&mut self, cx: &mut Context, common: &mut Common, id: AttemptId) -> Option<Outcome> {
        let Some(attempt) = common.attempts.get(id).expected(&mut cx.events) else {
            // Its timer would fire again and again.
            return Some(Outcome::Refused(Refusal::Overloaded));
        };
        let machine = &attempt.machine;
        let failure = match machine.outcome() {
            None if machine.is_in_the_way() => {
                let failure = machine.classify();
                if self.make_way(cx, common, id, failure) {
                    return None;
                }
                failure
            }
            None if machine.is_queued() => {
                let backoff = self.enqueue(cx, &mut common.queues);
                backoff.handle_queued(cx.now, machine.replies(), attempt.subject.ttl_ms);
                common.attempts.listen(cx);
                return None;
            }
            None => return None,
            Some(Ok(_)) if attempt.is_invalid => AttemptFailure::ValidityExhausted,
            Some(Ok(grant)) if !cx.links.may_grant(grant.voters) || cx.links.lacks_permit(grant.t0) => {
                AttemptFailure::NoQuorum
            }
            Some(Ok(grant)) => {
                let (subject, handed_over) = (attempt.subject.clone(), machine.was_handed_over());
                common.attempts.record(cx, id, None);
                common.attempts.forget_if_over(id);
                return Some(Outcome::Granted { subject, grant, handed_over });
            }
            Some(Err(failure)) => failure,
        };
        common.attempts.cancel(cx, id);
        self.handle_failure(cx, common, id, failure)
    }

    /// Gives back the lock that a waiter has won on a minority, without losing its places in the queues. A client has
    /// one place in each queue, so a new attempt takes it over before the old one leaves. Returns whether one could begin.
    fn make_way(
        &mut self,
        cx: &mut Context,
        common: &mut Common,
        id: AttemptId,
        failure: AttemptFailure,
    ) -> bool {
        // In an overload, throttled callers have the next turn.
        let has_turn = common.attempts.may_begin(cx) && !common.queues.is_throttling();
        let may_begin = has_turn && self.deadline() > cx.now && cx.links.needs_dials_until(cx.now).is_none();
        if may_begin {
            common.attempts.record(cx, id, Some(failure));
            self.backoff.iter_mut().for_each(Waiting::handle_tie);
            self.ask(cx, common);
            common.attempts.cancel(cx, id);
        }
        may_begin
    }

    fn handle_failure(
        &mut self,
        cx: &mut Context,
        common: &mut Common,
        id: AttemptId,
        failure: AttemptFailure,
    ) -> Option<Outcome> {
        self.enter(common, State::QueuedLocally);
        common.attempts.record(cx, id, Some(failure));
        let attempt = common.attempts.get(id).expected(&mut cx.events)?;
        let (now, asked, machine) = (cx.now, attempt.asked, &attempt.machine);
        let is_held = matches!(failure, AttemptFailure::Held { .. });
        let lacks_quorum = failure == AttemptFailure::NoQuorum;
        let replies = if is_held {
            machine.replies().to_vec()
        } else {
            cx.links.explain(ReplyTo::Attempt(id), machine.replies(), asked, machine.is_timed_out())
        };
        let raced_change = lacks_quorum
            && (cx.links.raced_reconnect(now, asked, &replies)
                || replies.iter().flatten().any(is_from_other_voter)
                || machine.has_lost_voter() && cx.links.may_majority_vote());
        let raced_roster = lacks_quorum && replies.iter().flatten().any(is_from_before_roster);
        let refusal = if lacks_quorum && was_too_busy(cx.links.quorum(), &replies) {
            Refusal::Overloaded
        } else {
            Refusal::Attempt { failure, replies, ttl_ms: attempt.subject.ttl_ms }
        };
        if is_held && self.terms.wait_ns > 0 {
            common.attempts.listen(cx);
        }
        // Replies may be late only because this process was paused.
        let was_paused = lacks_quorum && asked < cx.timing.resumed_at();
        if was_paused || raced_roster || raced_change && !std::mem::replace(&mut self.has_repeated, true) {
            // The failed attempt's release is queued already, and no acquisition overtakes it.
            self.ask(cx, common);
        } else if self.deadline() <= now || !is_worth_waiting(failure) {
            return Some(Outcome::Refused(refusal));
        } else {
            self.failed = Some(Box::new((now, refusal)));
            let is_outage = !is_held && !cx.links.is_majority_responsive();
            let backoff = self.enqueue(cx, &mut common.queues);
            if is_outage { backoff.handle_outage(now) } else { backoff.handle_failure(now) }
        }
        common.attempts.forget_if_over(id);
        None
    }
}

/// Whether a vote was lost only because the roster changed during the attempt. The next attempt has the new roster.
fn is_from_before_roster(reply: &Reply) -> bool {
    *reply == Reply::Contradicted || reply.is_sealed()
}

/// Whether the endpoint's voter text changed again while the request was repeated.
fn is_from_other_voter(reply: &Reply) -> bool {
    matches!(reply, Reply::Refused(reason) if **reason == *OTHER_VOTER)
}

/// Whether there is no majority only because this client has not sent its requests. If an endpoint did not answer, or
/// too many cannot vote, the endpoints are the reason.
fn was_too_busy(quorum: Quorum, replies: &[Option<Reply>]) -> bool {
    let is_unable =
        |reply: &Reply| matches!(reply, Reply::NotSent(_) | Reply::Quarantined { .. } | Reply::Refused(_));
    count(replies, |reply| matches!(reply, Reply::Dropped(_))) > 0
        && count(replies, |reply| matches!(reply, Reply::Unknown(_) | Reply::Contradicted)) == 0
        && count(replies, is_unable) <= quorum.spare() as usize
}

/// Whether another attempt may succeed.
const fn is_worth_waiting(failure: AttemptFailure) -> bool {
    matches!(
        failure,
        AttemptFailure::Held { .. } | AttemptFailure::NoQuorum | AttemptFailure::ValidityExhausted
    )
}
