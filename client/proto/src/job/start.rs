//! One caller's steps: it reads a job's records, and under the lease it records a start. [`JobStart`] is the rule of a period.

use std::collections::VecDeque;

use super::records::{
    Entry, FIRST_OPEN_TENTHS, HALF_TENTHS, Kind, Mark, OPEN_TENTHS, Period, Records, TICK_TENTHS,
};
use crate::time::Moment;
use crate::wire::operation::Reply;

/// The least time that a read is given to reach the endpoints.
const DELAY_MS_MIN: u64 = 100;
/// How often a read with a short window may be too slow. The next one has the full window.
const SLOW_READS_MAX: u32 = 2;

/// The state machine of one call. A call makes attempts: checks without the lease, and starts under it.
pub trait Rule: Send {
    /// Begins an attempt. Without the lease, it only checks whether the job has started, because the job may run for a long time on
    /// another machine. Under the lease, nobody else can start the job.
    fn begin(&mut self, now: Moment, has_lease: bool);

    /// The next step. `None` while the last one awaits its answer, and after the end.
    fn poll_step(&mut self) -> Option<Step>;

    /// Handles the answers to [`Step::Read`].
    fn handle_reading(&mut self, now: Moment, reading: &Reading);

    /// Handles the confirmation of [`Step::Record`] by a majority.
    fn handle_recorded(&mut self, now: Moment);

    /// What people should know about the outcome of the last attempt.
    fn remark(&self) -> Option<Remark> {
        None
    }
}

/// A circumstance of an [`Outcome`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remark {
    /// The call was refused just before the end of its interval, which may be as long as the schedule's period.
    NearlyDue,
    /// The last start is unknown only because the call could not read the record for longer than its interval.
    Unwatched,
}

/// A request to start a job with a period.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// The schedule's period.
    pub period: Period,
    /// Whether the job must not start while its last start is unknown.
    pub skips_unknown: bool,
    /// When the job was requested.
    pub begun: Moment,
}

/// What to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Ask for the records, and pass them to [`Rule::handle_reading`].
    Read(Query),
    /// Record the start under the lease, until a majority has confirmed it. Then call [`Rule::handle_recorded`].
    Record {
        /// How long it is kept.
        ttl_ms: u32,
    },
    /// Write a record without the lease, and go on without waiting.
    Write(Write),
    /// Nothing is left to do.
    Done(Outcome),
}

/// What to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Query {
    /// An endpoint that has lost data within this time is in doubt.
    pub window_ms: u32,
    /// Whether `@tick` and `@open` matter even if the last start is missing.
    pub needs_marks: bool,
    /// Whether [`Reading::doubts`] is needed.
    pub needs_doubts: bool,
}

/// A record to write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// Which record.
    pub kind: Kind,
    /// Its text.
    pub text: String,
    /// How long it is kept.
    pub ttl_ms: u64,
    /// The index of the only endpoint that gets it. `None` for all.
    pub endpoint: Option<usize>,
}

impl Write {
    /// The TTL of a write that ends a record.
    pub(super) const END_MS: u64 = 1;

    pub(super) fn end_of_open() -> Self {
        Self { kind: Kind::Open, text: "1".to_owned(), ttl_ms: Self::END_MS, endpoint: None }
    }
}

/// How a call ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Without the lease: nothing that was found forbids a start.
    MayStart,
    /// The start is recorded.
    Started {
        /// Whether the job may have started for this tick already.
        was_unknown: bool,
    },
    /// The job has started for this tick.
    AlreadyStarted {
        /// How long until it may start again.
        left_ms: u64,
    },
    /// The job may have started for this tick, and is skipped.
    Unknown,
    /// No majority answered.
    NoQuorum {
        /// Whether these are the directory's replies.
        is_directory: bool,
        /// Each endpoint's reply.
        replies: Vec<Option<Reply>>,
    },
}

/// The endpoints' answers about one record.
#[derive(Clone, Debug, Default)]
pub struct Answers {
    /// Whether a majority without doubt says that the record is missing.
    pub is_missing: bool,
    /// Otherwise, each endpoint's reply.
    pub replies: Vec<Option<Reply>>,
    /// The record's text on each endpoint that has it. Those of `@open` are not needed.
    pub texts: Vec<Option<String>>,
}

impl Answers {
    /// From the outcome of a validation. It has no texts yet.
    #[must_use]
    pub fn new(outcome: Result<(), Vec<Option<Reply>>>) -> Self {
        Self { is_missing: outcome.is_ok(), replies: outcome.err().unwrap_or_default(), texts: Vec::new() }
    }

    /// The index and the entry of each endpoint that has the record.
    pub fn entries(&self) -> impl Iterator<Item = (usize, Entry)> {
        self.replies.iter().enumerate().filter_map(|(index, reply)| {
            let Some(Reply::Held { left_ms }) = *reply else { return None };
            Some((
                index,
                Entry { left_ms, text: self.texts.get(index).cloned().flatten().unwrap_or_default() },
            ))
        })
    }

    /// The indices of the endpoints that have answered.
    fn answering(&self) -> impl Iterator<Item = usize> {
        (0..self.replies.len()).filter(|&index| {
            matches!(
                self.replies[index],
                Some(Reply::Granted { .. } | Reply::Held { .. } | Reply::Quarantined { .. })
            )
        })
    }

    pub(super) fn lacks_quorum(&self, majority: usize) -> bool {
        !self.is_missing && self.answering().count() < majority
    }

    /// A start from a longer period tells no age without a mark. These writes count it from now, or it would block for that period.
    pub(super) fn missing_marks(&self, period: Period) -> impl Iterator<Item = Write> {
        self.entries().filter(|(_, entry)| entry.marked_age().is_none()).filter_map(move |(index, entry)| {
            let mark = entry.age(period, period.start_ms().into()).mark;
            (mark.period == Period::UNKNOWN).then(|| Write {
                kind: Kind::Start,
                text: mark.to_string(),
                ttl_ms: entry.left_ms,
                endpoint: Some(index),
            })
        })
    }
}

/// The answers to a [`Query`].
#[derive(Clone, Debug, Default)]
pub struct Reading {
    /// How many endpoints are a majority.
    pub majority: usize,
    /// The last start.
    pub start: Answers,
    /// `@tick`.
    pub tick: Answers,
    /// `@open`.
    pub open: Answers,
    /// Each endpoint's reply about the [probe](super::records::probe_of). An endpoint that has a record tells no doubt otherwise.
    pub doubts: Vec<Option<Reply>>,
    /// The last start in the directory that lists the job's set, if any. A directory that has lost data may be back at an earlier
    /// list, while a later one has the start. It is needed only if the set's last start is missing, or with `doubts`.
    pub directory: Option<Answers>,
}

impl Reading {
    fn records(&self) -> Records {
        let entries = |answers: &Answers| answers.entries().map(|(_, entry)| entry).collect();
        Records { start: entries(&self.start), tick: entries(&self.tick), open: entries(&self.open) }
    }

    /// The outcome if no majority has answered about the last start.
    pub(super) fn lack_of_quorum(&self) -> Option<Outcome> {
        [(false, Some(&self.start)), (true, self.directory.as_ref())].into_iter().find_map(
            |(is_directory, answers)| {
                let answers = answers.filter(|answers| answers.lacks_quorum(self.majority))?;
                Some(Outcome::NoQuorum { is_directory, replies: answers.replies.clone() })
            },
        )
    }

    /// Whether a majority has shown its last start, and can have forgotten no later one.
    pub(super) fn excludes_later_start(&self) -> bool {
        let is_sure = |&index: &usize| matches!(self.doubts.get(index), Some(Some(Reply::Granted { .. })));
        (self.start.is_missing || self.start.answering().filter(is_sure).count() >= self.majority)
            && self.directory.as_ref().is_none_or(|directory| directory.is_missing)
    }
}

/// What the first read under the lease has found. Its window was the full one.
#[derive(Debug)]
struct Found {
    sent: Moment,
    received: Moment,
    records: Records,
    has_no_tick: bool,
}

/// The rule of a period: the job starts once for each tick.
#[derive(Debug)]
pub struct JobStart {
    call: Call,
    has_lease: bool,
    steps: VecDeque<Step>,
    /// When the current read was asked for, and how long it may take before its window is too short.
    sent: Moment,
    delay_ms_max: u64,
    slow_reads: u32,
    found: Option<Found>,
    lifetime_ms: u32,
    was_unknown: bool,
}

impl JobStart {
    /// A call that has made no attempt yet.
    #[must_use]
    pub const fn new(call: Call) -> Self {
        Self {
            call,
            has_lease: false,
            steps: VecDeque::new(),
            sent: call.begun,
            delay_ms_max: u64::MAX,
            slow_reads: 0,
            found: None,
            lifetime_ms: call.period.start_ms(),
            was_unknown: false,
        }
    }

    /// How long until the job may start again, if a record forbids this start.
    fn refuse(&mut self, now: Moment, reading: &Reading, records: &Records) -> Option<u64> {
        let (period, waited_ms) = (self.call.period, ms_between(self.call.begun, now));
        if reading.start.is_missing || records.wait_ms(period, waited_ms) == 0 {
            return reading.directory.iter().flat_map(Answers::entries).map(|(_, entry)| entry.left_ms).max();
        }
        self.steps.extend(reading.start.missing_marks(period).map(Step::Write));
        if records.is_stray(period, waited_ms) {
            self.steps.push_back(Step::Write(Write::end_of_open()));
            return Some(records.latest_wait_ms(period, 0));
        }
        Some(records.wait_ms(period, 0))
    }

    /// Nothing that was found forbids the start. But a majority must also exclude a later start that nobody has shown.
    fn decide(&mut self, now: Moment, reading: &Reading, records: Records) -> Step {
        let (period, took_ms) = (self.call.period, ms_between(self.sent, now));
        // Clients of earlier versions go by the TTL alone, so a shorter period must not cut it.
        self.lifetime_ms = self.lifetime_ms.max(records.start_left_ms().try_into().unwrap_or(u32::MAX));
        let (is_repeated, is_slow) = (self.found.is_some(), took_ms > self.delay_ms_max);
        let has_start = !records.start.is_empty();
        let found = Found { sent: self.sent, received: now, records, has_no_tick: reading.tick.is_missing };
        let found = self.found.get_or_insert(found);
        let startable_ms = found.records.startable_ms(period).map(|ms| ms + ms_between(found.sent, now));

        if reading.excludes_later_start() && !is_slow {
            return Step::Record { ttl_ms: self.lifetime_ms };
        }
        if let Some(outcome) = reading.lack_of_quorum() {
            return Step::Done(outcome);
        }
        if is_slow || !is_repeated && (has_start || startable_ms.is_some()) {
            self.slow_reads += u32::from(is_slow);
            return self.read_again(now, startable_ms.filter(|_| self.slow_reads <= SLOW_READS_MAX), took_ms);
        }
        self.was_unknown = true;
        if self.call.skips_unknown {
            Step::Done(Outcome::Unknown)
        } else {
            Step::Record { ttl_ms: self.lifetime_ms }
        }
    }

    /// An endpoint counts the window back from when it runs the request, so the window includes the request's delay.
    fn read_again(&mut self, now: Moment, startable_ms: Option<u64>, took_ms: u64) -> Step {
        let (full_ms, delay_ms) = (self.call.period.start_ms(), (2 * took_ms).max(DELAY_MS_MIN));
        let short_ms =
            startable_ms.and_then(|ms| u32::try_from(ms + delay_ms).ok()).filter(|&ms| ms < full_ms);
        (self.sent, self.delay_ms_max) = (now, short_ms.map_or(u64::MAX, |_| delay_ms));
        Step::Read(Query { window_ms: short_ms.unwrap_or(full_ms), needs_marks: true, needs_doubts: true })
    }

    fn write(&mut self, kind: Kind, text: String, ttl_ms: u64) {
        self.steps.push_back(Step::Write(Write { kind, text, ttl_ms, endpoint: None }));
    }
}

impl Rule for JobStart {
    fn begin(&mut self, now: Moment, has_lease: bool) {
        let query =
            Query { window_ms: self.call.period.start_ms(), needs_marks: has_lease, needs_doubts: false };
        *self = Self { has_lease, steps: [Step::Read(query)].into(), sent: now, ..Self::new(self.call) };
    }

    fn poll_step(&mut self) -> Option<Step> {
        self.steps.pop_front()
    }

    fn handle_reading(&mut self, now: Moment, reading: &Reading) {
        let records = reading.records();
        let step = match self.refuse(now, reading, &records) {
            Some(left_ms) => Step::Done(Outcome::AlreadyStarted { left_ms }),
            None if self.has_lease => self.decide(now, reading, records),
            None => Step::Done(Outcome::MayStart),
        };
        self.steps.push_back(step);
    }

    fn handle_recorded(&mut self, now: Moment) {
        let Some(found) = self.found.take() else { return };
        let (period, waited_ms) = (self.call.period, ms_between(self.call.begun, now));
        let since_tick_ms =
            found.records.last_tick(period).map_or(0, |tick| tick.age_ms + ms_between(found.received, now));
        // A start more than half a period late also counts for the next tick.
        let late_ms =
            since_tick_ms.saturating_sub(period.0.into()).max(waited_ms).min(period.part_ms(HALF_TENTHS));
        let is_first = found.has_no_tick && waited_ms < period.part_ms(1);
        let mark = |lifetime_ms| Mark { period, lifetime_ms, is_first }.to_string();
        let (start_ms, tick_ms) = (self.lifetime_ms.into(), period.part_ms(TICK_TENTHS));
        let open_ms = period.part_ms(if is_first { FIRST_OPEN_TENTHS } else { OPEN_TENTHS });

        // An endpoint without the lock has refused the start. If these writes fail, the start blocks the job for its full time.
        self.write(Kind::Start, mark(start_ms), start_ms);
        self.write(Kind::Tick, mark(tick_ms), tick_ms - late_ms);
        self.write(Kind::Open, "1".to_owned(), open_ms);
        self.steps.push_back(Step::Done(Outcome::Started { was_unknown: self.was_unknown }));
    }
}

pub(super) const fn ms_between(earlier: Moment, later: Moment) -> u64 {
    later.ns_since(earlier) / 1_000_000
}
