//! One caller's steps: it reads a job's records, and under the lease it records a start.

use super::records::{Entry, Period};
use crate::fence::FencingToken;
use crate::wire::operation::Reply;

/// A circumstance of an [`Outcome`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remark {
    /// The call was refused just before the end of its interval, which may be as long as the schedule's period.
    NearlyDue,
    /// The last start is unknown only because the call could not read the record for longer than its interval.
    Unwatched,
}

/// What to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Ask for the records, and pass them to [`handle_reading`](super::interval::IntervalStart::handle_reading).
    Read(Query),
    /// Record the start under the lease, until a majority has confirmed it. Then call
    /// [`handle_recorded`](super::interval::IntervalStart::handle_recorded).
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
    /// Whether [`Reading::doubts`] is needed.
    pub needs_doubts: bool,
}

/// A record of the last start to write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// Its text.
    pub text: String,
    /// How long it is kept.
    pub ttl_ms: u64,
    /// The index of the only endpoint that gets it. `None` for all.
    pub endpoint: Option<usize>,
}

/// How a call ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Without the lease: nothing that was found forbids a start.
    MayStart,
    /// The start is recorded.
    Started {
        /// Whether the job may have started within the interval already.
        was_unknown: bool,
    },
    /// The job has started within the interval.
    AlreadyStarted {
        /// How long until it may start again.
        left_ms: u64,
        /// The token of that run, if its mark has it.
        token: Option<FencingToken>,
    },
    /// The job may have started within the interval, and is skipped.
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
    /// The record's text on each endpoint that has it.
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

    fn lacks_quorum(&self, majority: usize) -> bool {
        !self.is_missing && self.answering().count() < majority
    }

    /// A start that lasts longer than the interval tells no age without a mark. These writes count it from now.
    pub(super) fn missing_marks(&self, period: Period) -> impl Iterator<Item = Write> {
        self.entries().filter(|(_, entry)| entry.marked_age().is_none()).filter_map(move |(index, entry)| {
            let mark = entry.age(period, period.start_ms().into()).mark;
            (mark.period == Period::UNKNOWN).then(|| Write {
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
    /// Each endpoint's reply about the [probe](super::records::probe_of). An endpoint that has a record tells no doubt otherwise.
    pub doubts: Vec<Option<Reply>>,
    /// The last start in the directory that lists the job's set, if any. A directory that has lost data may be back at an earlier
    /// list, while a later one has the start. It is needed only if the set's last start is missing, or with `doubts`.
    pub directory: Option<Answers>,
}

impl Reading {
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
