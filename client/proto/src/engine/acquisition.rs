//! Acquisitions: callers that want a lease, from their request to its outcome.

use std::collections::BTreeSet;

use super::Engine;
use super::attempts::{ANSWER_NS_MIN, ActiveAttempt};
use super::expected::Expected;
use super::messages::{Event, LeaseId, LeaseTerms, Refusal};
use super::timers::Timer;
use crate::attempt::AttemptFailure;
use crate::attempt::waiting::Waiting;
use crate::time::{Moment, NS_PER_MS};

/// How long a failed attempt tells why there is no lease: longer than a caller pauses before its next one.
const FAILURE_NS_MAX: u64 = 100 * NS_PER_MS;

/// A caller that wants a lease.
#[derive(Debug)]
pub(super) struct Acquisition {
    pub(super) terms: Box<LeaseTerms>,
    /// The wall clock when the caller was admitted. It determines the place in the queues, here and on
    /// endpoints.
    pub(super) ticket: u64,
    pub(super) began: Moment,
    /// How long to wait for replies, even if the caller's own wait is over.
    pub(super) answers_until: Moment,
    /// When the caller asks again, if it is waiting. It is in the queue for its name unless that was full.
    pub(super) waiting: Option<Waiting>,
    /// The current attempt, which may be queued on endpoints.
    pub(super) attempt: Option<u64>,
    /// When and why the last attempt failed.
    pub(super) failed: Option<Box<(Moment, Refusal)>>,
    /// Whether it has had its one further attempt after a closed connection.
    pub(super) has_repeated: bool,
    pub(super) timer: Option<Moment>,
}

impl Acquisition {
    pub(super) fn give_up(&self) -> Moment {
        self.began.plus_ns(self.terms.wait_ns)
    }
}

impl Engine {
    pub(super) fn acquire(&mut self, now: Moment, id: LeaseId, terms: Box<LeaseTerms>) {
        if self.is_closed {
            self.events.push_back(Event::NotGranted { lease: id, refusal: Refusal::Shutdown });
            return;
        }
        // Joining a queue costs no attempt, and held-back callers would lose their order.
        let joins_queue = terms.wait_ns > 0 && self.queues.contains_key(&terms.name);
        let acquisition = Acquisition {
            terms,
            ticket: 0,
            began: now,
            answers_until: now.plus_ns(self.answer_time_ns()),
            waiting: None,
            attempt: None,
            failed: None,
            has_repeated: false,
            timer: None,
        };
        self.acquisitions.insert(id, acquisition);
        if joins_queue || self.may_begin() {
            self.begin_or_queue(now, id);
        } else {
            self.hold_back(id);
        }
        self.plan_acquisition(id);
    }

    /// Lets the caller ask the endpoints, or wait behind this client's other callers for the same name.
    pub(super) fn begin_or_queue(&mut self, now: Moment, id: LeaseId) {
        let wall_us = self.next_wall_us(now);
        let Some(acquisition) = self.acquisitions.get_mut(&id).expected() else { return };
        if acquisition.waiting.is_none() {
            acquisition.ticket = wall_us.saturating_sub(acquisition.terms.waited_ns / 1_000);
            if acquisition.terms.wait_ns > 0 && self.is_listening {
                self.enqueue(id);
            }
        }
        if self.may_ask(id) {
            self.begin_attempt(now, id, wall_us);
        }
    }

    /// Handles a caller that left. Returns whether it had a pending acquisition.
    pub(super) fn cancel_acquisition(&mut self, now: Moment, id: LeaseId) -> bool {
        let Some(attempt) = self.acquisitions.get(&id).map(|acquisition| acquisition.attempt) else {
            return false;
        };
        if let Some(number) = attempt {
            self.report_attempt(now, number, Some(AttemptFailure::Cancelled));
            self.drive_attempt(now, number, |machine, _| machine.handle_cancel());
        }
        self.end_acquisition(now, id);
        true
    }

    /// Shuts down: no lease is granted from here on.
    pub(super) fn close(&mut self, now: Moment) {
        self.is_closed = true;
        let waiting: Vec<LeaseId> = self.acquisitions.keys().copied().collect();
        for id in waiting {
            self.cancel_acquisition(now, id);
            self.events.push_back(Event::NotGranted { lease: id, refusal: Refusal::Shutdown });
        }
    }

    pub(super) fn refuse(&mut self, now: Moment, id: LeaseId, refusal: Refusal) {
        self.end_acquisition(now, id);
        self.events.push_back(Event::NotGranted { lease: id, refusal });
    }

    /// Refuses a caller whose last request was not sent, because this client has too many.
    pub(super) fn refuse_overload(&mut self, now: Moment, id: LeaseId) {
        let known = self.known_refusal(now, id);
        self.refuse(now, id, known.unwrap_or(Refusal::Overloaded));
    }

    /// Handles the timeout of an acquisition.
    pub(super) fn handle_acquisition_timeout(&mut self, now: Moment, id: LeaseId) {
        let answer_time_ns = self.answer_time_ns();
        let attempt = self.acquisitions.get(&id).and_then(|acquisition| acquisition.attempt);
        let are_answering = attempt.is_some_and(|number| self.has_majority_answered(number));
        let Some(acquisition) = self.acquisitions.get_mut(&id).expected() else { return };
        acquisition.timer = None;
        acquisition.answers_until = acquisition.answers_until.max(self.resumed_at.plus_ns(answer_time_ns));
        let is_over = acquisition.give_up() <= now;
        // If a majority has replied since the request, to this caller or another one, the endpoints are busy,
        // not down. Wait longer.
        if now >= acquisition.answers_until && are_answering {
            acquisition.answers_until = now.plus_ns(answer_time_ns);
        }
        let awaits_answers = now < acquisition.answers_until;
        let is_given_up = is_over && !awaits_answers;
        let is_queued =
            |number: &u64| self.attempts.get(number).expected().map(|attempt| attempt.machine.is_queued());
        match attempt.and_then(|number| Some((number, is_queued(&number)?))) {
            Some((number, false)) => self.time_out_attempt(now, number, is_given_up),
            Some((number, true)) if is_over => {
                self.drive_attempt(now, number, |machine, _| machine.handle_end_of_wait());
                self.settle_attempt(now, number);
            }
            None if self.dials.callers.remove(&id) => self.ask(now, id),
            None if self.held_back.contains(&id) && !is_given_up => {}
            None if self.held_back.contains(&id) => self.refuse_overload(now, id),
            None if is_over => match self.known_refusal(now, id) {
                Some(refusal) => self.refuse(now, id, refusal),
                // Nobody can tell this caller why it has no lease, so it asks once, as if it did not wait.
                None => {
                    let wall_us = self.next_wall_us(now);
                    self.begin_attempt(now, id, wall_us);
                }
            },
            _ if self.is_due(now, id) => self.ask(now, id),
            _ => {}
        }
        self.plan_acquisition(id);
    }

    /// Why a caller that is not asking has no lease, as far as this client knows: its last attempt failed, or somebody
    /// else has the lease. The first in its queue may have learnt that. An old failure does not count, because the name
    /// may be free by now.
    pub(super) fn known_refusal(&self, now: Moment, id: LeaseId) -> Option<Refusal> {
        let recent = |acquisition: &Acquisition| {
            let (at, refusal) = acquisition.failed.as_deref()?;
            (now.ns_since(*at) < FAILURE_NS_MAX).then(|| refusal.clone())
        };
        let failed = recent(self.acquisitions.get(&id).expected()?);
        if let Some(failed) = failed.filter(|failed| *failed != Refusal::Overloaded) {
            return Some(failed);
        }
        let name = &self.acquisitions.get(&id).expected()?.terms.name;
        let first = self.queues.get(name).and_then(BTreeSet::first);
        let first = first.and_then(|(_, first)| self.acquisitions.get(first));
        let attempt = first.and_then(|first| self.attempts.get(&first.attempt?));
        if let Some(ActiveAttempt { machine, subject, .. }) = attempt.map(AsRef::as_ref)
            && let failure @ AttemptFailure::Held { .. } = machine.classify()
        {
            let replies = machine.replies().to_vec();
            return Some(Refusal::Attempt { failure, replies, ttl_ms: subject.ttl_ms });
        }
        self.held_here(now, name).or_else(|| recent(first?))
    }

    /// Sets the timer of an acquisition for its next step.
    pub(super) fn plan_acquisition(&mut self, id: LeaseId) {
        // The last step may have ended it.
        let Some(acquisition) = self.acquisitions.get(&id) else { return };
        let give_up = acquisition.give_up();
        let attempt = acquisition.attempt.and_then(|number| self.attempts.get(&number).expected());
        let at = match attempt {
            Some(attempt) if !attempt.machine.is_queued() => {
                // Wait at least until replies can have arrived. After a majority has voted, the attempt's own
                // timeout is enough.
                let give_up = give_up.max(acquisition.answers_until);
                let cut = attempt.machine.is_voting().then_some(give_up);
                [attempt.machine.poll_timeout(), cut].into_iter().flatten().min()
            }
            _ if self.dials.callers.contains(&id) => Some(self.dials_end_for(acquisition)),
            _ if self.held_back.contains(&id) => Some(give_up.max(acquisition.answers_until)),
            _ => {
                let waiting = acquisition.waiting.as_ref().filter(|_| self.may_ask(id));
                Some(waiting.map_or(give_up, |waiting| waiting.poll_timeout().min(give_up)))
            }
        };
        if let Some(acquisition) = self.acquisitions.get_mut(&id).expected() {
            self.timers.set(Timer::Acquisition(id), &mut acquisition.timer, at);
        }
    }

    /// How long a caller that does not wait gives endpoints to reply: at least a fifth of the request timeout,
    /// with which users allow for the stalls that no measurement shows. If a near endpoint hangs, a far one must
    /// have time too.
    pub(super) fn answer_time_ns(&self) -> u64 {
        let timeout_ns = u64::from(self.params.request_timeout_ms) * NS_PER_MS;
        let farthest_ns = self.slowest_late_ns().saturating_add(ANSWER_NS_MIN / 2).min(timeout_ns);
        self.late_ns().max(timeout_ns / 5).max(farthest_ns)
    }

    /// After how long a majority's reply is late: much longer than it usually takes.
    pub(super) fn late_ns(&self) -> u64 {
        let usual_ns = self.rounds.p99_ns().unwrap_or_default().max(self.round_trip_ns());
        let limit_ns = u64::from(self.params.request_timeout_ms) * NS_PER_MS;
        usual_ns.saturating_mul(4).max(ANSWER_NS_MIN).min(limit_ns)
    }

    /// Removes an acquisition everywhere. The next one in its queue may become the first.
    pub(super) fn end_acquisition(&mut self, now: Moment, id: LeaseId) -> Option<Acquisition> {
        let mut acquisition = self.acquisitions.remove(&id).expected()?;
        self.held_back.remove(&id);
        self.dials.callers.remove(&id);
        self.timers.set(Timer::Acquisition(id), &mut acquisition.timer, None);
        let name = &acquisition.terms.name;
        if let Some(queue) = self.queues.get_mut(name)
            && queue.remove(&(acquisition.ticket, id))
        {
            let next = queue.first().map(|&(_, next)| next);
            if queue.is_empty() {
                self.queues.remove(name);
            }
            if let Some(next) = next {
                // A client has one place in each endpoint's queue. If this caller was overtaken here, it has lost it.
                if let Some(Acquisition { attempt: Some(_), waiting: Some(waiting), .. }) =
                    self.acquisitions.get_mut(&next)
                {
                    waiting.ask_now(now);
                }
                self.plan_acquisition(next);
            }
        }
        debug_assert!(now >= acquisition.began, "time does not run back");
        Some(acquisition)
    }
}
