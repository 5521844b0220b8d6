//! The rule of a minimum interval: the job starts unless it has started within that time.
//!
//! A call may wait for the lease while another machine starts the job. That start refuses the call, but its record lasts only one
//! interval. So a call that has not read the record for that long does not know the last start.

use std::collections::VecDeque;

use super::records::{Aged, Mark, Period};
use super::steps::{Answers, Outcome, Query, Reading, Remark, Step, Write};
use crate::fence::FencingToken;
use crate::time::Moment;
use crate::wire::operation::Reply;

/// A refusal is [remarkable](Remark::NearlyDue) in the last of so many parts of the interval.
const PARTS: u64 = 20;

/// A request to start a job with a minimum interval.
#[derive(Clone, Copy, Debug)]
pub struct IntervalCall {
    /// The least time between two starts. At most 44 days.
    pub interval_ms: u32,
    /// Whether the job must not start while its last start is unknown.
    pub skips_unknown: bool,
    /// When the job was requested, before any connecting.
    pub begun: Moment,
}

/// The state machine of one call. A call makes attempts: checks without the lease, and starts under it.
#[derive(Debug)]
pub struct IntervalStart {
    call: IntervalCall,
    /// The call has missed no start between its beginning and this moment.
    watched_until: Moment,
    remark: Option<Remark>,
    has_lease: bool,
    steps: VecDeque<Step>,
    /// When this attempt asked for its last read, and whether that has the doubts.
    sent: Moment,
    has_doubts: bool,
    /// How often this attempt has read again because a text was missing.
    rereads: usize,
    lifetime_ms: u32,
    was_unknown: bool,
}

impl IntervalStart {
    /// A call that has made no attempt yet.
    #[must_use]
    pub const fn new(call: IntervalCall) -> Self {
        Self {
            call,
            watched_until: call.begun,
            remark: None,
            has_lease: false,
            steps: VecDeque::new(),
            sent: call.begun,
            has_doubts: false,
            rereads: 0,
            lifetime_ms: call.interval_ms,
            was_unknown: false,
        }
    }

    /// What the mark has for this interval.
    const fn period(&self) -> Period {
        Period(self.call.interval_ms.saturating_add(self.call.interval_ms / 9))
    }

    fn read(&mut self, now: Moment, needs_doubts: bool) -> Step {
        (self.sent, self.has_doubts) = (now, needs_doubts);
        Step::Read(Query { window_ms: self.call.interval_ms, needs_doubts })
    }

    /// The refusal, if a record forbids this start.
    fn refuse(&mut self, now: Moment, reading: &Reading) -> Option<Outcome> {
        let (period, interval_ms) = (self.period(), u64::from(self.call.interval_ms));
        let entries = [&reading.start].into_iter().chain(&reading.directory).flat_map(Answers::entries);
        let aged = entries.map(|(_, entry)| (entry.age(period, interval_ms), entry.left_ms));
        let (Aged { age_ms, mark }, left_ms) = aged.min_by_key(|(aged, left_ms)| (aged.age_ms, *left_ms))?;
        if age_ms >= interval_ms.max(ms_between(self.call.begun, now)) {
            return None;
        }
        let early_ms = interval_ms.saturating_sub(age_ms);
        self.remark = (1..=interval_ms / PARTS).contains(&early_ms).then_some(Remark::NearlyDue);
        // `doctor` takes a mark for a sign of confirmation. So a majority must have a record that lasts about as long.
        let is_confirmed = |write: &Write| {
            // One that lasts longer may be the start of another caller that has died.
            let is_same = |left_ms: u64| left_ms.abs_diff(write.ttl_ms) <= write.ttl_ms / 64;
            reading.start.entries().filter(|(_, entry)| is_same(entry.left_ms)).count() >= reading.majority
        };
        self.steps.extend(reading.start.missing_marks(period).filter(is_confirmed).map(Step::Write));
        Some(Outcome::AlreadyStarted { left_ms: early_ms.min(left_ms), token: mark.token })
    }

    /// Nothing that was found forbids the start. But a majority must also exclude a later start that nobody has shown.
    fn decide(&mut self, now: Moment, reading: &Reading) -> Step {
        let (interval_ms, is_sure) = (u64::from(self.call.interval_ms), reading.excludes_later_start());
        // An endpoint whose clock is fast ends a record early.
        let has_watched = ms_between(self.watched_until, now) < interval_ms - interval_ms / 64;
        if is_sure && has_watched {
            self.watched_until = self.sent;
        }
        if !self.has_lease {
            return Step::Done(Outcome::MayStart);
        }
        if let Some(outcome) = reading.lack_of_quorum() {
            return Step::Done(outcome);
        }
        self.was_unknown = !(is_sure && has_watched);
        self.remark = (is_sure && !has_watched).then_some(Remark::Unwatched);
        if self.was_unknown && self.call.skips_unknown {
            return Step::Done(Outcome::Unknown);
        }
        // Another caller may have a longer interval, so this start must not cut the record's TTL.
        let longest_ms = reading.start.entries().map(|(_, entry)| entry.left_ms).fold(interval_ms, u64::max);
        self.lifetime_ms = longest_ms.try_into().unwrap_or(u32::MAX);
        Step::Record { ttl_ms: self.lifetime_ms }
    }

    /// Begins an attempt. Without the lease, it only checks whether the job has started, because the job may run for a long time on
    /// another machine. Under the lease, nobody else can start the job.
    pub fn begin(&mut self, now: Moment, has_lease: bool) {
        *self = Self { has_lease, watched_until: self.watched_until, ..Self::new(self.call) };
        self.steps = [self.read(now, false)].into();
    }

    /// The next step. `None` while the last one awaits its answer, and after the end.
    pub fn poll_step(&mut self) -> Option<Step> {
        self.steps.pop_front()
    }

    /// Handles the answers to [`Step::Read`].
    pub fn handle_reading(&mut self, now: Moment, reading: &Reading) {
        // Without its text, an old record would pass for a new one, and the job would be skipped in silence.
        let mut reading = reading.clone();
        let has_start = reading.start.entries().next().is_some();
        let mut lacks_text = false;
        for answers in [&mut reading.start].into_iter().chain(&mut reading.directory) {
            lacks_text |= disregard_unread(answers);
        }
        let step = match self.refuse(now, &reading) {
            Some(refusal) => Step::Done(refusal),
            // An endpoint that has a record does not say whether it may have forgotten a later one.
            None if has_start && !self.has_doubts => self.read(now, true),
            // A record may end just after its endpoint has shown it. That happens at most once on each endpoint.
            None if lacks_text && self.has_lease && self.rereads < 2 * reading.majority - 1 => {
                self.rereads += 1;
                self.read(now, true)
            }
            None => self.decide(now, &reading),
        };
        self.steps.push_back(step);
    }

    /// Handles the confirmation of [`Step::Record`] by a majority, under the lease with this token.
    pub fn handle_recorded(&mut self, token: FencingToken) {
        let ttl_ms = self.lifetime_ms.into();
        let text = Mark { period: self.period(), lifetime_ms: ttl_ms, is_first: false, token: Some(token) }
            .to_string();
        // An endpoint without the lock has refused the start.
        self.steps.push_back(Step::Write(Write { text, ttl_ms, endpoint: None }));
        self.steps.push_back(Step::Done(Outcome::Started { was_unknown: self.was_unknown }));
    }

    /// What people should know about the outcome of the last attempt.
    #[must_use]
    pub const fn remark(&self) -> Option<Remark> {
        self.remark
    }
}

const fn ms_between(earlier: Moment, later: Moment) -> u64 {
    later.ns_since(earlier) / 1_000_000
}

/// Counts the endpoints whose record has no text as silent. Returns whether there are any.
fn disregard_unread(answers: &mut Answers) -> bool {
    let unread = Vec::from_iter(answers.entries().filter(|(_, entry)| entry.text.is_empty()));
    for &(index, _) in &unread {
        answers.replies[index] = Some(Reply::Unknown("the job's last start could not be read".into()));
    }
    !unread.is_empty()
}
