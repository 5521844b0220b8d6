//! Questions to all endpoints, about a lease or a name. They take no lock.

use std::collections::BTreeMap;

use super::context::Context;
use super::directory::Directory;
use super::events::Expected as _;
use super::links::{Lane, ReplyTo, Subject};
use super::messages::{Event, QuestionId, ValidationId};
use super::timers::Timer;
use super::timing;
use crate::fence::OwnerId;
use crate::name::{LeaseName, marked};
use crate::time::Moment;
use crate::validation::{Question, Validation};

/// An undecided question.
#[derive(Debug)]
struct Pending {
    machine: Validation,
    lane: Lane,
    subject: Subject,
    timer: Option<Moment>,
}

impl Pending {
    /// Sends the question, at first and whenever it is to be repeated.
    fn send(&mut self, cx: &mut Context, id: QuestionId) {
        let sent_by = cx.links.needs_dials_until(cx.now).unwrap_or(cx.now);
        if let Some(next) = self.machine.repeated(sent_by, timing::vote_timeout_ms(self.subject.timeout_ms)) {
            self.machine = next;
        }
        if let Some(request) = self.machine.poll_request() {
            cx.links.enqueue(sent_by, ReplyTo::Validation(id), self.lane, &self.subject, request);
        }
    }
}

/// The undecided questions.
#[derive(Debug, Default)]
pub(super) struct Validations {
    pending: BTreeMap<QuestionId, Pending>,
    /// It gets the outcomes of its own questions.
    pub(super) directory: Directory,
}

impl Validations {
    pub(super) fn contains(&self, id: QuestionId) -> bool {
        self.pending.contains_key(&id)
    }

    /// Asks as the owner of a lease. The answer is no if that has ended.
    pub(super) fn ask_about_lease(
        &mut self,
        cx: &mut Context,
        lease: Option<&Subject>,
        id: ValidationId,
        question: Question,
    ) {
        match lease {
            Some(subject) => self.ask(cx, Lane::Holder, subject.clone(), QuestionId::Caller(id), question),
            None => cx.events.push_back(Event::Validated { validation: id, outcome: Err(Vec::new()) }),
        }
    }

    /// Asks as an owner that holds nothing.
    pub(super) fn ask_about_name(
        &mut self,
        cx: &mut Context,
        name: LeaseName,
        id: QuestionId,
        question: Question,
    ) {
        let owner = OwnerId::of(cx.params.client, cx.stamps.next_random());
        let timeout_ms = cx.params.request_timeout_ms;
        self.ask(
            cx,
            Lane::Acquisition,
            Subject { name, owner, ttl_ms: timeout_ms, timeout_ms },
            id,
            question,
        );
    }

    pub(super) fn ask_whether_voting(&mut self, cx: &mut Context, id: QuestionId) {
        let job = marked(&LeaseName::new("leasehold").expect("a plain name is valid"), "permit");
        self.ask_about_name(cx, job, id, Question::IsVoting);
    }

    pub(super) fn ask_for_permit(&mut self, cx: &mut Context) {
        let request = self.directory.begin(cx.now);
        self.ask_whether_voting(cx, QuestionId::Permit(request));
    }

    fn ask(&mut self, cx: &mut Context, lane: Lane, subject: Subject, id: QuestionId, question: Question) {
        let timeout_ms = timing::vote_timeout_ms(subject.timeout_ms);
        let sent_by = cx.links.needs_dials_until(cx.now).unwrap_or(cx.now);
        let machine = Validation::new(cx.links.quorum(), sent_by, timeout_ms, question);
        self.pending.insert(id, Pending { machine, lane, subject, timer: None });
        self.drive(cx, id, |_| {});
    }

    pub(super) fn handle_timeout(&mut self, cx: &mut Context, id: QuestionId) {
        let Some(Pending { machine, timer, .. }) = self.pending.get_mut(&id).expected(&mut cx.events) else {
            return;
        };
        *timer = None;
        machine.handle_timeout(cx.now);
        self.drive(cx, id, |_| {});
    }

    /// Passes an input to a question's state machine, and reports its outcome.
    pub(super) fn drive(&mut self, cx: &mut Context, id: QuestionId, input: impl FnOnce(&mut Validation)) {
        // A majority may have decided it.
        let Some(pending) = self.pending.get_mut(&id) else { return };
        input(&mut pending.machine);
        pending.send(cx, id);
        let Pending { machine, timer, .. } = pending;
        if machine.has_found_start() {
            machine.shorten(cx.now.plus_ns(cx.timing.answer_time_ns(cx.links.distances().latency())));
        }
        cx.timers.set(Timer::Validation(id), timer, machine.poll_timeout());
        let Some(is_yes) = machine.outcome() else { return };
        let (replies, is_timed_out) = (machine.replies(), machine.is_timed_out());
        let outcome = if is_yes {
            Ok(())
        } else {
            Err(cx.links.explain(ReplyTo::Validation(id), replies, Moment::default(), is_timed_out))
        };
        match id {
            QuestionId::Caller(validation) => cx.events.push_back(Event::Validated { validation, outcome }),
            QuestionId::Permit(request) => self.directory.handle_outcome(cx, request, outcome.is_ok()),
        }
        self.pending.remove(&id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::testing::{T0, connected, dialling, subject};

    #[test]
    fn a_question_that_nobody_answers_ends_with_a_reason_for_each_endpoint() {
        for (mut cx, ends_ms) in [(connected(), 1_000), (dialling(), 3_000)] {
            let (mut validations, id) = (Validations::default(), QuestionId::Caller(ValidationId(1)));
            validations.ask_about_name(&mut cx, subject().name, id, Question::IsFree);
            cx.now = T0.plus_ms(ends_ms);
            assert_eq!(cx.timers.next(), Some(cx.now));
            validations.handle_timeout(&mut cx, id);
            let Some(Event::Validated { outcome: Err(replies), .. }) = cx.events.pop_front() else {
                panic!("no refusal")
            };
            assert_eq!(replies.iter().flatten().count(), 3);
            assert!(!validations.contains(id));
        }
    }
}
