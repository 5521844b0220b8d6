//! The timers of all state machines.

use std::collections::BTreeSet;

use super::messages::{LeaseId, QuestionId};
use crate::time::Moment;

/// The owner of a timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    Acquisition(LeaseId),
    Lease(LeaseId),
    Validation(QuestionId),
    Permit,
}

/// The timers of one engine. The owner of a timer remembers its time, and [changes](Timers::set) it.
#[derive(Debug, Default)]
pub(super) struct Timers {
    due: BTreeSet<(Moment, Timer)>,
}

impl Timers {
    /// Moves a timer from `old` to `new`. `None` means that it is not set.
    pub(super) fn set(&mut self, timer: Timer, old: &mut Option<Moment>, new: Option<Moment>) {
        if *old == new {
            return;
        }
        if let Some(at) = old.take() {
            self.due.remove(&(at, timer));
        }
        if let Some(at) = new {
            self.due.insert((at, timer));
        }
        *old = new;
    }

    /// When the next timer fires.
    pub(super) fn next(&self) -> Option<Moment> {
        self.due.first().map(|&(at, _)| at)
    }

    /// Removes a timer that is due. Its owner must clear the time that it remembers.
    pub(super) fn pop(&mut self, now: Moment) -> Option<Timer> {
        self.next().filter(|&at| at <= now)?;
        self.due.pop_first().map(|(_, timer)| timer)
    }
}

/// The earlier of two timeouts, either of which may not be set.
pub(super) fn earlier(one: Option<Moment>, other: Option<Moment>) -> Option<Moment> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.min(other)),
        _ => one.or(other),
    }
}
