//! Keeps a client from trusting a small set before it has heard the rest of its list.
//!
//! Servers that were first used alone are each a set of one. Clients that list all of them would each count the set that
//! answers first. A set is *small* unless more than half of the listed endpoints are its members, so a list has at most
//! one set that needs no wait.
//!
//! * Only a reply to a request to join counts. A server that refuses a connection or a password may serve other clients.
//! * The wait ends a connect timeout after the set's majority has answered, whatever the others do. They may be off,
//!   before or after a move. Counted from the client's start, it could be over before any server runs.
//! * The wait begins again when a rival is no longer heard: a new connection forgets what the last one has told.
//! * A rival that a move has already taken still counts, until the move has reached this set too.

use crate::membership::Membership;
use crate::time::Moment;

/// Whether the set whose votes count may grant leases.
#[derive(Debug)]
pub(super) struct RollCall {
    timeout_ms: u32,
    /// The [generation](Membership::generation) of that set.
    generation: u64,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// No set is known, or a small one whose majority has not answered.
    Unknown,
    /// The set is small, and some endpoints have not answered.
    Waiting {
        since: Moment,
        is_repeated: bool,
    },
    /// The set is small, and has a rival.
    Contested,
    /// The set is small, and the wait is over.
    Small,
    Large,
}

/// A change that the engine must act on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    /// The set may grant leases.
    Trusted,
    /// Another set may have granted the same names as this small one.
    Rival,
}

impl RollCall {
    pub(super) const fn new(timeout_ms: u32) -> Self {
        Self { timeout_ms, generation: 0, state: State::Unknown }
    }

    pub(super) const fn is_trusted(&self) -> bool {
        matches!(self.state, State::Small | State::Large)
    }

    /// When the wait ends. `None` unless the client is waiting.
    pub(super) const fn poll_timeout(&self) -> Option<Moment> {
        match self.state {
            State::Waiting { since, .. } => Some(since.plus_ms(self.timeout_ms as u64)),
            _ => None,
        }
    }

    /// Handles a change of what the endpoints have told.
    pub(super) fn follow(&mut self, now: Moment, membership: &Membership) -> Option<Finding> {
        if std::mem::replace(&mut self.generation, membership.generation()) != self.generation {
            self.state = State::Unknown;
        }
        self.enter(match self.state {
            State::Large => State::Large,
            _ if membership.is_set_large() => State::Large,
            _ if membership.has_rival() || membership.pending_union().is_some() => State::Contested,
            State::Unknown | State::Contested if !membership.has_heard_majority() => State::Unknown,
            _ if membership.has_heard_all() => State::Small,
            State::Unknown | State::Contested => State::Waiting { since: now, is_repeated: false },
            unchanged => unchanged,
        })
    }

    /// Ends the wait if it is due. A process that was paused until `resumed_at` could not listen, and so waits once more.
    pub(super) fn handle_timeout(&mut self, now: Moment, resumed_at: Moment) -> Option<Finding> {
        self.poll_timeout().filter(|&at| at <= now)?;
        self.enter(match self.state {
            State::Waiting { since, is_repeated: false } if since < resumed_at => {
                State::Waiting { since: resumed_at, is_repeated: true }
            }
            _ => State::Small,
        })
    }

    fn enter(&mut self, state: State) -> Option<Finding> {
        let (was_trusted, before) = (self.is_trusted(), std::mem::replace(&mut self.state, state));
        match state {
            State::Contested if before != state => Some(Finding::Rival),
            State::Small | State::Large if !was_trusted => Some(Finding::Trusted),
            _ => None,
        }
    }
}
