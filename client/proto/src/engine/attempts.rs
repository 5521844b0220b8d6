//! Attempts: the requests for one caller, and their outcome.

use super::expected::Expected;
use super::messages::{AttemptSummary, Event, LeaseId, Refusal};
use super::request_queue::{Lane, ReplyTo};
use super::{Engine, Subject};
use crate::attempt::waiting::Waiting;
use crate::attempt::{Attempt, AttemptFailure, AttemptParams};
use crate::fence::OwnerId;
use crate::quorum::EndpointId;
use crate::time::{Moment, NS_PER_MS};
use crate::validity::request_timeout_ms;
use crate::wire::operation::{Reply, Round};

/// The least time that a caller gives endpoints to reply, in nanoseconds. With less, a pause of this process would
/// look like an endpoint that does not answer.
pub(super) const ANSWER_NS_MIN: u64 = 100 * NS_PER_MS;

/// An attempt. Its number is the lower half of its owner id. It is kept until none of its requests is pending, even
/// if its acquisition has ended.
#[derive(Debug)]
pub(super) struct ActiveAttempt {
    pub(super) lease: LeaseId,
    pub(super) machine: Attempt,
    pub(super) subject: Subject,
    /// Requests without a reply.
    pub(super) pending: u32,
    /// Whether it counts towards the limit on concurrent attempts.
    pub(super) is_under_way: bool,
    /// When the endpoints were last asked.
    pub(super) asked: Moment,
    pub(super) first_reply: Option<Moment>,
    pub(super) last_reply: Moment,
    /// The engine's `invalidations` when the attempt began.
    pub(super) invalidations: u64,
}

impl Engine {
    pub(super) fn begin_attempt(&mut self, now: Moment, id: LeaseId, wall_us: u64) {
        let has_time = |caller| now < self.dials_end_for(caller);
        if self.needs_dials_until(now).is_some() && self.acquisitions.get(&id).is_some_and(has_time) {
            self.dials.callers.insert(id);
            return;
        }
        let longest_ms = self.ttl_ms_longest();
        let number = self.next_random();
        let heard = self.heard;
        let quorum = self.quorum();
        if !self.may_begin() {
            self.hold_back(id);
            return;
        }
        let Some(acquisition) = self.acquisitions.get(&id).expected() else { return };
        let (first, patience_ns) = self.choose(now, &acquisition.terms.name);
        let (proposal, ticket) = self.proposal_and_ticket(now, wall_us, acquisition.ticket);
        // An attempt that replaces a queued one takes over its places. In a tie that lasts, a random bit decides whether it
        // leaves its part of the lock to the next waiter.
        let gives_way =
            acquisition.waiting.as_ref().is_some_and(Waiting::is_tie_lasting) && number.is_multiple_of(2);
        let first = match acquisition.attempt.and_then(|queued| self.attempts.get(&queued).expected()) {
            Some(queued) if gives_way => quorum.all().difference(queued.machine.tied()),
            Some(_) => quorum.all(),
            None => first,
        };
        let answer_time_ns = self.answer_time_ns();
        let answers_until = now.plus_ns(answer_time_ns);
        // A caller that gives up unless it wins now gives the last vote more time, and joins no queue on endpoints.
        let may_wait = acquisition.give_up() > now;
        let late_ns = self.slowest_late_ns().max(if may_wait { 0 } else { answer_time_ns });
        let Some(acquisition) = self.acquisitions.get_mut(&id).expected() else { return };
        self.congestion.handle_begin();
        let ttl_ms = acquisition.terms.ttl.ms(&self.rounds, longest_ms);
        let timeout_ms = request_timeout_ms(self.params.request_timeout_ms, ttl_ms);
        acquisition.answers_until = acquisition.answers_until.max(answers_until);
        let left_ns = acquisition.give_up().max(acquisition.answers_until).ns_since(now);
        let params = AttemptParams {
            quorum,
            first,
            patience_ns,
            patience_ns_max: (left_ns / 2).min(u64::from(timeout_ms) * NS_PER_MS),
            late_ns,
            ttl_ms,
            proposal,
            t0: now,
            // A request may wait this long before it is sent, and again for its reply.
            reply_timeout_ms: timeout_ms.saturating_mul(2),
        };
        let machine = if may_wait { Attempt::waiting(params, ticket, heard) } else { Attempt::new(params) };
        if let Some(waiting) = &mut acquisition.waiting {
            waiting.handle_start();
        }
        acquisition.attempt = Some(number);
        let subject = Subject {
            name: acquisition.terms.name.clone(),
            owner: OwnerId::of(self.params.client, number),
            ttl_ms,
            timeout_ms,
        };
        let attempt = ActiveAttempt {
            lease: id,
            machine,
            subject,
            pending: 0,
            is_under_way: true,
            asked: now,
            first_reply: None,
            last_reply: now,
            invalidations: self.invalidations,
        };
        self.attempts.insert(number, Box::new(attempt));
        self.drive_attempt(now, number, |_, _| {});
    }

    /// Lets a caller wait in the client, which costs endpoints nothing.
    pub(super) fn hold_back(&mut self, id: LeaseId) {
        let Some(acquisition) = self.acquisitions.get_mut(&id).expected() else { return };
        self.held_back.insert(id);
        // The endpoints are busy, not down, so give them the full timeout.
        let since = acquisition.began.max(self.dials.waited_until);
        acquisition.answers_until = since.plus_ms(self.params.request_timeout_ms.into());
    }

    /// Starts attempts for waiting callers, up to the limit. Refuses callers that would give up before
    /// endpoints can reply.
    pub(super) fn admit_attempts(&mut self, now: Moment) {
        let timeout_ns = u64::from(self.params.request_timeout_ms) * NS_PER_MS;
        let answered_at = now.plus_ns(ANSWER_NS_MIN.min(timeout_ns / 2));
        while !self.held_back.is_empty()
            && self.may_begin()
            && let Some(id) = self.congestion.next(&mut self.held_back)
        {
            let Some(acquisition) = self.acquisitions.get(&id).expected() else { continue };
            if acquisition.give_up().max(acquisition.answers_until) < answered_at {
                self.refuse_overload(now, id);
            } else {
                self.begin_or_queue(now, id);
                self.plan_acquisition(id);
            }
        }
    }

    /// Asks the endpoints on behalf of a waiter.
    pub(super) fn ask(&mut self, now: Moment, id: LeaseId) {
        let wall_us = self.next_wall_us(now);
        let Some(acquisition) = self.acquisitions.get_mut(&id).expected() else { return };
        let Some(number) = acquisition.attempt else {
            self.begin_attempt(now, id, wall_us);
            return;
        };
        if let Some(waiting) = &mut acquisition.waiting {
            waiting.handle_start();
        }
        let ticket = acquisition.ticket;
        let ((proposal, ticket), late_ns) =
            (self.proposal_and_ticket(now, wall_us, ticket), self.slowest_late_ns());
        // For metrics, each request of an attempt in the queue counts as an attempt.
        self.report_attempt(now, number, Some(AttemptFailure::Held { left_ms: 0 }));
        if let Some(attempt) = self.attempts.get_mut(&number).expected() {
            attempt.asked = now;
            attempt.first_reply = None;
            attempt.last_reply = now;
        }
        self.drive_attempt(now, number, |machine, now| {
            machine.update(ticket, late_ns);
            machine.handle_refresh(now, proposal);
        });
    }

    pub(super) fn reply_to_attempt(
        &mut self,
        now: Moment,
        number: u64,
        endpoint: EndpointId,
        round: Round,
        reply: Reply,
    ) {
        // A release that was kept for an absent endpoint outlasts its attempt.
        let Some(attempt) = self.attempts.get_mut(&number) else { return };
        attempt.note_reply(now, reply.is_answer());
        self.drive_attempt(now, number, |machine, now| machine.handle_reply(now, endpoint, round, reply));
        self.settle_attempt(now, number);
    }

    /// Records that a request of an attempt has ended, with or without a reply.
    pub(super) fn end_attempt_request(&mut self, number: u64) {
        if let Some(attempt) = self.attempts.get_mut(&number) {
            attempt.pending = attempt.pending.saturating_sub(1);
        }
        self.forget_attempt(number);
    }

    /// Forgets an attempt that is over and has no pending requests.
    fn forget_attempt(&mut self, number: u64) {
        if self.attempts.get(&number).is_some_and(|attempt| attempt.is_over()) {
            self.attempts.remove(&number);
        }
    }

    pub(super) fn drive_attempt(
        &mut self,
        now: Moment,
        number: u64,
        input: impl FnOnce(&mut Attempt, Moment),
    ) {
        let Some(attempt) = self.attempts.get_mut(&number).expected() else { return };
        input(&mut attempt.machine, now);
        // Raising a token needs particular endpoints. One lost reply would hold others back for a whole timeout.
        let is_settled = !attempt.machine.is_voting() || attempt.machine.is_queued();
        let has_settled = is_settled && std::mem::take(&mut attempt.is_under_way);
        if let Some(request) = attempt.machine.poll_request() {
            attempt.pending += request.endpoints.len();
            let subject = attempt.subject.clone();
            self.send(now, ReplyTo::Attempt(number), Lane::Acquisition, &subject, request);
        }
        if has_settled {
            self.adapt_limit(now, number);
        }
    }

    /// Handles the timeout of an attempt that awaits replies. `is_last`: the caller has stopped waiting.
    pub(super) fn time_out_attempt(&mut self, now: Moment, number: u64, is_last: bool) {
        // A late hand-over says nothing about how long replies take.
        let was_overdue = |this: &Self| {
            let machine = this.attempts.get(&number).map(|attempt| &attempt.machine);
            machine.is_some_and(|machine| machine.has_asked_others() && !machine.was_handed_over())
        };
        let was_overdue_before = was_overdue(self);
        self.drive_attempt(now, number, |machine, now| {
            machine.handle_timeout(now);
            if is_last {
                machine.handle_end_of_wait();
            }
        });
        if !was_overdue_before && was_overdue(self) {
            self.patience.handle_overdue();
        }
        self.settle_attempt(now, number);
    }

    /// Acts on the outcome of an attempt, if its caller is still waiting.
    pub(super) fn settle_attempt(&mut self, now: Moment, number: u64) {
        let Some(attempt) = self.attempts.get(&number).expected() else { return };
        let id = attempt.lease;
        if self.acquisitions.get(&id).is_none_or(|acquisition| acquisition.attempt != Some(number)) {
            return;
        }
        match attempt.machine.outcome() {
            None if attempt.machine.is_in_the_way() => self.make_way(now, id, number),
            None if attempt.machine.is_queued() => {
                let replies = attempt.machine.replies().to_vec();
                let ttl_ms = attempt.subject.ttl_ms;
                self.listen();
                self.enqueue(id);
                if let Some(waiting) = self.waiting(id) {
                    waiting.handle_queued(now, &replies, ttl_ms);
                }
            }
            None => {}
            // Since the attempt began, the client's clock was found to be wrong, or the endpoints were moved to another
            // set.
            Some(Ok(_)) if attempt.invalidations != self.invalidations => {
                self.drive_attempt(now, number, |machine, _| machine.handle_cancel());
                self.fail_attempt(now, id, number, AttemptFailure::ValidityExhausted);
            }
            // The set turned out to have more members than this client lists, and thus a larger majority. Or it turned
            // out to be small.
            Some(Ok(grant))
                if grant.voters.len() < self.quorum().majority() || !self.roll_call.is_trusted() =>
            {
                self.drive_attempt(now, number, |machine, _| machine.handle_cancel());
                self.fail_attempt(now, id, number, AttemptFailure::NoQuorum);
            }
            Some(Ok(grant)) => {
                let subject = attempt.subject.clone();
                let handed_over = attempt.machine.was_handed_over();
                self.report_attempt(now, number, None);
                if let Some(acquisition) = self.end_acquisition(now, id) {
                    self.hold(now, id, &acquisition.terms, subject, grant, handed_over);
                }
                self.forget_attempt(number);
                return;
            }
            Some(Err(failure)) => self.fail_attempt(now, id, number, failure),
        }
        self.plan_acquisition(id);
    }

    /// Gives back the lock that a waiter has won on a minority, without losing its places in the queues. A client has
    /// one place in each queue, so a new attempt takes it over before the old one leaves.
    fn make_way(&mut self, now: Moment, id: LeaseId, number: u64) {
        let Some(attempt) = self.attempts.get(&number).expected() else { return };
        let failure = attempt.machine.classify();
        let waits = self.acquisitions.get(&id).is_some_and(|acquisition| acquisition.give_up() > now);
        // In an overload, callers that are held back have the next turn.
        let is_replaced =
            waits && self.may_begin() && self.held_back.is_empty() && self.needs_dials_until(now).is_none();
        if is_replaced {
            self.report_attempt(now, number, Some(failure));
            if let Some(waiting) = self.waiting(id) {
                waiting.handle_tie();
            }
            let wall_us = self.next_wall_us(now);
            self.begin_attempt(now, id, wall_us);
        }
        self.drive_attempt(now, number, |machine, _| machine.handle_cancel());
        if !is_replaced {
            self.fail_attempt(now, id, number, failure);
        }
    }

    fn fail_attempt(&mut self, now: Moment, id: LeaseId, number: u64, failure: AttemptFailure) {
        self.report_attempt(now, number, Some(failure));
        let Some(attempt) = self.attempts.get(&number).expected() else { return };
        let mut replies = attempt.machine.replies().to_vec();
        let ttl_ms = attempt.subject.ttl_ms;
        let asked = attempt.asked;
        let is_held = matches!(failure, AttemptFailure::Held { .. });
        if !is_held {
            let is_timed_out = attempt.machine.is_timed_out();
            replies = self.explained(ReplyTo::Attempt(number), replies, asked, is_timed_out);
        }
        let has_met_dial = failure == AttemptFailure::NoQuorum && self.has_met_dial(now, asked, &replies);
        let refusal = if failure == AttemptFailure::NoQuorum && self.was_too_busy(&replies) {
            Refusal::Overloaded
        } else {
            Refusal::Attempt { failure, replies, ttl_ms }
        };
        let waits = self.acquisitions.get(&id).is_some_and(|acquisition| acquisition.terms.wait_ns > 0);
        if waits && is_held {
            self.listen();
        }
        let Some(acquisition) = self.acquisitions.get_mut(&id).expected() else { return };
        acquisition.attempt = None;
        // Replies may be late only because this process was paused.
        let was_paused = failure == AttemptFailure::NoQuorum && asked < self.resumed_at;
        if was_paused || has_met_dial && !std::mem::replace(&mut acquisition.has_repeated, true) {
            // The failed attempt's release is queued already, and no acquisition overtakes it.
            let wall_us = self.next_wall_us(now);
            self.begin_attempt(now, id, wall_us);
            self.forget_attempt(number);
            return;
        }
        if acquisition.give_up() <= now || !is_worth_waiting(failure) {
            match refusal {
                Refusal::Overloaded => self.refuse_overload(now, id),
                refusal => self.refuse(now, id, refusal),
            }
            return;
        }
        acquisition.failed = Some(Box::new((now, refusal)));
        self.enqueue(id);
        let is_outage = !is_held && !self.majority_is_responsive();
        if let Some(waiting) = self.waiting(id) {
            if is_outage { waiting.handle_outage(now) } else { waiting.handle_failure(now) }
        }
        self.forget_attempt(number);
    }

    /// Whether there is no majority only because this client has not sent its requests. If an endpoint did not answer, or
    /// too many cannot vote, the endpoints are the reason.
    fn was_too_busy(&self, replies: &[Option<Reply>]) -> bool {
        let count =
            |is_wanted: fn(&Reply) -> bool| replies.iter().flatten().filter(|reply| is_wanted(reply)).count();
        let unable =
            count(|reply| matches!(reply, Reply::NotSent(_) | Reply::Quarantined { .. } | Reply::Refused(_)));
        count(|reply| matches!(reply, Reply::Dropped(_))) > 0
            && count(|reply| matches!(reply, Reply::Unknown(_) | Reply::Contradicted)) == 0
            && unable <= self.quorum().spare() as usize
    }

    pub(super) fn report_attempt(&mut self, now: Moment, number: u64, failure: Option<AttemptFailure>) {
        let Some(attempt) = self.attempts.get(&number).expected() else { return };
        let ActiveAttempt { asked, first_reply, last_reply, .. } = **attempt;
        let took_ns = now.ns_since(asked);
        // Measure only attempts that show how fast a majority replies: not those that found the lock held,
        // were cancelled, or had to wait.
        let is_measure =
            matches!(failure, None | Some(AttemptFailure::NoQuorum | AttemptFailure::ValidityExhausted));
        let handed_over = attempt.machine.was_handed_over();
        if is_measure && !handed_over {
            self.rounds.record(now, if failure.is_none() { last_reply.ns_since(asked) } else { took_ns });
        }
        let is_answered =
            matches!(failure, None | Some(AttemptFailure::Held { .. })) && first_reply.is_some();
        if is_answered && attempt.is_first_round() && !attempt.machine.has_asked_others() {
            self.patience.handle_decision(last_reply.ns_since(asked));
        }
        let first_to_deciding_ns = first_reply.map(|first| last_reply.ns_since(first));
        let lease = attempt.lease;
        let name = attempt.subject.name.clone();
        self.events.push_back(Event::Attempted(AttemptSummary {
            lease,
            name,
            failure,
            handed_over,
            took_ns,
            first_to_deciding_ns,
        }));
    }

    /// Whether a majority has answered this attempt, or any other request since it was sent.
    pub(super) fn has_majority_answered(&self, number: u64) -> bool {
        let Some(attempt) = self.attempts.get(&number).expected() else { return false };
        let has_answered = |reply: &Option<Reply>| reply.as_ref().is_some_and(Reply::is_answer);
        let replies = attempt.machine.replies().iter().zip(&self.links);
        let answering =
            replies.filter(|(reply, link)| has_answered(reply) || link.answered_at() > attempt.asked);
        answering.count() >= self.quorum().majority() as usize
    }
}

impl ActiveAttempt {
    fn is_over(&self) -> bool {
        self.pending == 0 && self.machine.outcome().is_some()
    }

    /// Whether the first replies decided the attempt, without waiting for another holder.
    fn is_first_round(&self) -> bool {
        !self.machine.was_handed_over() && !self.machine.is_queued()
    }

    fn note_reply(&mut self, now: Moment, is_answer: bool) {
        if is_answer && self.machine.outcome().is_none() {
            self.first_reply.get_or_insert(now);
            self.last_reply = now;
        }
    }

    pub(super) const fn note_hand_over(&mut self, now: Moment) {
        if self.machine.outcome().is_none() {
            self.last_reply = now;
        }
    }
}

/// Whether another attempt may succeed.
const fn is_worth_waiting(failure: AttemptFailure) -> bool {
    matches!(
        failure,
        AttemptFailure::Held { .. } | AttemptFailure::NoQuorum | AttemptFailure::ValidityExhausted
    )
}
