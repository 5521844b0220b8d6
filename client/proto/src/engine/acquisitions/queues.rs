//! What a caller can wait for, and in which order callers go on.
//!
//! Callers of one client that wait for the same name share a queue, and only the first one asks the
//! endpoints. The endpoints notify the client when they grant the lock.
//!
//! A client has one place in an endpoint's queue. So a caller that is overtaken by one with more seniority gives up its
//! attempt. Otherwise it would keep a lock that a minority hands over to it, and never ask for the rest.

use std::collections::{BTreeMap, BTreeSet};

use crate::engine::links::AttemptId;
use crate::engine::messages::LeaseId;
use crate::name::LeaseName;
use crate::time::Moment;

/// The longest queue for one name. When it is full, new callers poll the endpoints themselves.
const QUEUE_LEN_MAX: usize = 16_384;

/// What a caller is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// It waits for a connection or a roll call.
    AwaitingDial,
    /// It waits because too many attempts are under way.
    Throttled,
    /// It waits behind other callers for its name or, as the first, for the end of its backoff. A caller also
    /// passes through this state within a step, when it leaves another.
    QueuedLocally,
    /// It has asked the endpoints, and may be queued there.
    Attempting(AttemptId),
}

/// A caller's ticket and id, which order the queue for its name.
pub(super) type Position = (u64, LeaseId);

/// The callers that wait in this client, which costs endpoints nothing.
#[derive(Debug, Default)]
pub(super) struct Queues {
    by_name: BTreeMap<LeaseName, BTreeSet<Position>>,
    /// The caller that the last join has left behind the first. It may have an attempt.
    overtaken: Option<LeaseId>,
    awaiting_dial: BTreeSet<LeaseId>,
    /// When callers last stopped waiting for dials.
    dialled_at: Moment,
    throttled: BTreeSet<LeaseId>,
    /// Whether the last throttled caller to go on was the oldest.
    was_oldest: bool,
}

impl Queues {
    /// Changes a caller's state. Nothing else does, so the sets agree with it. A caller that is popped from one takes
    /// its next step at once.
    pub(super) fn set_state(&mut self, id: LeaseId, state: &mut State, next: State) {
        if let Some(set) = self.set_of(std::mem::replace(state, next)) {
            set.remove(&id);
        }
        if let Some(set) = self.set_of(next) {
            set.insert(id);
        }
    }

    const fn set_of(&mut self, state: State) -> Option<&mut BTreeSet<LeaseId>> {
        match state {
            State::AwaitingDial => Some(&mut self.awaiting_dial),
            State::Throttled => Some(&mut self.throttled),
            State::QueuedLocally | State::Attempting(_) => None,
        }
    }

    pub(super) fn awaits_dial(&self) -> bool {
        !self.awaiting_dial.is_empty()
    }

    pub(super) fn pop_awaiting_dial(&mut self, now: Moment) -> Option<LeaseId> {
        self.awaiting_dial.pop_first().inspect(|_| self.dialled_at = now)
    }

    pub(super) const fn dialled_at(&self) -> Moment {
        self.dialled_at
    }

    pub(super) fn is_throttling(&self) -> bool {
        !self.throttled.is_empty()
    }

    /// The oldest and the newest take turns. Nobody starves, and after an overload, new callers do not have to wait for
    /// the whole backlog.
    pub(super) fn pop_throttled(&mut self) -> Option<LeaseId> {
        self.was_oldest = !self.was_oldest;
        if self.was_oldest { self.throttled.pop_first() } else { self.throttled.pop_last() }
    }

    pub(super) fn join(&mut self, name: &LeaseName, position: Position) {
        let queue = self.by_name.entry(name.clone()).or_default();
        if queue.len() < QUEUE_LEN_MAX {
            self.overtaken = queue.first().map(|&first| first.max(position).1);
            queue.insert(position);
        }
    }

    pub(super) const fn take_overtaken(&mut self) -> Option<LeaseId> {
        self.overtaken.take()
    }

    /// Returns the first of those who remain, if the caller was in the queue.
    pub(super) fn leave(&mut self, name: &LeaseName, position: Position) -> Option<LeaseId> {
        let queue = self.by_name.get_mut(name)?;
        queue.take(&position)?;
        let first = queue.first().map(|&(_, first)| first);
        if first.is_none() {
            self.by_name.remove(name);
        }
        first
    }

    pub(super) fn first(&self, name: &LeaseName) -> Option<LeaseId> {
        Some(self.by_name.get(name)?.first()?.1)
    }

    /// The first caller for each name.
    pub(super) fn firsts(&self) -> Vec<LeaseId> {
        self.by_name.values().filter_map(|queue| Some(queue.first()?.1)).collect()
    }

    /// Whether this caller asks the endpoints itself, rather than waiting for another one to do so.
    pub(super) fn may_ask(&self, name: &LeaseName, position: Position) -> bool {
        self.by_name
            .get(name)
            .is_none_or(|queue| queue.first() == Some(&position) || !queue.contains(&position))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::testing::subject;

    #[test]
    fn the_oldest_and_the_newest_of_those_still_throttled_take_turns() {
        let (mut queues, mut states) = (Queues::default(), [State::QueuedLocally; 5]);
        (0..).zip(&mut states).for_each(|(id, state)| queues.set_state(LeaseId(id), state, State::Throttled));
        queues.set_state(LeaseId(1), &mut states[1], State::AwaitingDial);
        let order: Vec<_> = std::iter::from_fn(|| queues.pop_throttled()).collect();
        assert_eq!(order, [0, 4, 2, 3].map(LeaseId));
        assert!(queues.awaits_dial());
    }

    #[test]
    fn only_the_earliest_ticket_asks_for_a_name() {
        let (mut queues, name) = (Queues::default(), subject().name);
        let (late, early) = ((20, LeaseId(1)), (10, LeaseId(2)));
        queues.join(&name, late);
        assert_eq!(queues.take_overtaken(), None);
        queues.join(&name, early);
        assert_eq!(queues.take_overtaken(), Some(LeaseId(1)));
        assert!(queues.may_ask(&name, early) && !queues.may_ask(&name, late));
        assert_eq!(queues.leave(&name, early), Some(LeaseId(1)));
        assert_eq!(queues.leave(&name, late), None);
        assert!(queues.by_name.is_empty());
    }
}
