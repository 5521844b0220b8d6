//! Requests to an endpoint, and its replies.

use std::sync::Arc;

use crate::fence::{FencingToken, OwnerId};
use crate::name::LeaseName;
use crate::quorum::EndpointSet;

/// Stands for the token in the yes to [`Action::RecordStart`], if the server's memory has no room for the start, so that only its key has it.
pub const UNCOPIED_START: FencingToken = FencingToken::new(1);

/// One operation on one name. The endpoint executes it atomically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The lease's name.
    pub name: LeaseName,
    /// The owner on whose behalf it runs.
    pub owner: OwnerId,
    /// What to do.
    pub action: Action,
}

/// What an operation does. `server/batch.lua` defines it precisely.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Acquire the lock if it is free, and draw a token.
    Acquire {
        /// The lock's TTL.
        ttl_ms: u32,
        /// The client's wall clock in microseconds. The endpoint limits it to its own clock.
        proposal: u64,
    },
    /// Acquire the lock if it is free and nobody has waited longer. Otherwise join the wait queue, which
    /// grants the lock when it is released. If the owner already has the lock, this extends it.
    AcquireOrWait {
        /// The lock's TTL.
        ttl_ms: u32,
        /// The client's wall clock in microseconds. The endpoint limits it to its own clock. It also
        /// distinguishes this request from the owner's others.
        proposal: u64,
        /// The same clock when the wait began. It determines the place in the queue. The endpoint shifts it
        /// by as much as the proposal.
        ticket: u64,
    },
    /// Keep the place of a far waiter for another TTL. The reply is [`Reply::Waiting`] only if the waiter is still far and the
    /// lock is held.
    KeepPlace,
    /// Make the owner's lock last at least `ttl_ms`. Never shortens it.
    Extend {
        /// The lock's TTL.
        ttl_ms: u32,
        /// The lease's token.
        fence: FencingToken,
    },
    /// Set the owner's lock again if no lock exists. If another owner has it, this leaves a claim: the owner gets
    /// the lock when it is released, before all waiters.
    Restore {
        /// The lock's TTL.
        ttl_ms: u32,
        /// The lease's token.
        fence: FencingToken,
    },
    /// Store a larger token in the owner's lock.
    AdvanceToken {
        /// The token to write.
        fence: FencingToken,
    },
    /// Set a grace lock, which outlasts the lock, unless another owner has a lock or grace lock.
    Grace {
        /// The grace lock's TTL.
        ttl_ms: u32,
    },
    /// Check whether the owner holds the lock.
    Validate,
    /// Check how long the scheduled job may not start again.
    LastStart {
        /// How long a start blocks the job. An endpoint that lost data within this time may have forgotten a
        /// start.
        period_ms: u32,
    },
    /// Record that the scheduled job starts now, if the owner holds the lock.
    RecordStart {
        /// How long the job may not start again.
        period_ms: u32,
    },
    /// Delete the owner's lock and grace lock, grant the lock to the first waiter, and leave the queue.
    Release,
}

impl Action {
    /// Whether the action can create a lock. If it runs after its owner's release, that lock blocks the name for nobody.
    #[must_use]
    pub const fn may_take_lock(self) -> bool {
        matches!(
            self,
            Self::Acquire { .. } | Self::AcquireOrWait { .. } | Self::Restore { .. } | Self::Grace { .. }
        )
    }
}

/// The number of a round within a state machine. A reply counts only in the round of its request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Round(pub u32);

impl Round {
    /// The round after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.wrapping_add(1))
    }
}

/// A request by a state machine: the same operation on several endpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// The endpoints.
    pub endpoints: EndpointSet,
    /// The round that the request belongs to.
    pub round: Round,
    /// The operation.
    pub action: Action,
}

/// An endpoint's reply. Every reply except a plain yes contains a reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The owner holds the lock, with this token.
    Granted {
        /// The token stored in the lock.
        fence: FencingToken,
    },
    /// The owner's lock or grace lock has been deleted.
    Released,
    /// Another owner holds the lock.
    Held {
        /// How long the lock will last unless renewed.
        left_ms: u64,
    },
    /// Another owner holds the lock, and this one is in the queue.
    Waiting {
        /// How long the lock will last unless renewed.
        left_ms: u64,
        /// How many waiters are ahead in the queue.
        ahead: u32,
        /// Whether the waiter need only [keep its place](Action::KeepPlace), until it is [reminded](Notification::Reminder).
        is_far: bool,
    },
    /// There is no lock.
    Missing,
    /// The owner's lock has a larger token: it expired and was acquired again.
    Superseded,
    /// The endpoint may have forgotten votes, and does not vote yet.
    Quarantined {
        /// How long the quarantine still lasts.
        left_ms: u64,
    },
    /// The TTL is longer than the set allows.
    TtlTooLong {
        /// The longest TTL that the set allows.
        max_ms: u64,
    },
    /// An operator revoked the lease, for this reason. The owner may not renew it.
    Revoked(Arc<str>),
    /// The endpoint refused, for this reason. Nothing was written.
    Refused(Arc<str>),
    /// The request was never sent, because the endpoint is known not to vote.
    NotSent(Arc<str>),
    /// The request was never sent, and this says nothing about the endpoint: the client was too busy, or no longer
    /// needed the reply.
    Dropped(Arc<str>),
    /// A timeout or a broken connection. The operation may have run, or may still run.
    Unknown(Arc<str>),
    /// The reply does not count, or was not asked for: two endpoints count different processes as one member.
    Contradicted,
}

/// A notification from an endpoint to a client with waiting callers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notification {
    /// Notifications reach the client from now on. Earlier ones may be lost.
    Connected,
    /// Notifications no longer reach the client.
    Disconnected,
    /// The endpoint granted a lock to one of the client's waiters.
    HandOver(HandOver),
    /// The client's waiter for this name was far, and has reached the front of the queue.
    Reminder(LeaseName),
}

/// A notification that an endpoint has granted a lock to a queued request. It is a reply without a new
/// request, and may be lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandOver {
    /// The lease's name.
    pub name: LeaseName,
    /// The owner that the lock was granted to.
    pub owner: OwnerId,
    /// Identifies the request: the owner's last one that reached this endpoint.
    pub proposal: u64,
    /// The token stored in the lock.
    pub fence: FencingToken,
    /// The voter text of the server that sent this.
    pub member: Arc<str>,
}

/// How a reply counts. Not a boolean, because an unknown vote may be a yes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vote {
    /// The owner holds the lock on this endpoint.
    Yes,
    /// This operation did not give the owner the lock.
    No,
    /// The owner may hold the lock.
    Unknown,
}

/// Why the token of a lock from before the last roster is not settled.
pub(crate) const SEALED: &str = "a member has got a new process since this lock was set";

impl Reply {
    /// Whether the owner has the lock, but from before the last roster, so that it can never become a lease.
    pub(crate) fn is_sealed(&self) -> bool {
        matches!(self, Self::Refused(reason) if **reason == *SEALED)
    }

    /// Whether the endpoint sent this reply. Otherwise the client made it up, because none came.
    #[must_use]
    pub const fn is_answer(&self) -> bool {
        !matches!(self, Self::NotSent(_) | Self::Dropped(_) | Self::Unknown(_) | Self::Contradicted)
    }

    /// How this reply to an acquire, extend, restore, advance token or validate counts.
    #[must_use]
    pub const fn vote(&self) -> Vote {
        match self {
            Self::Granted { .. } => Vote::Yes,
            Self::Unknown(_) => Vote::Unknown,
            Self::Released
            | Self::Held { .. }
            | Self::Waiting { .. }
            | Self::Missing
            | Self::Superseded
            | Self::Quarantined { .. }
            | Self::TtlTooLong { .. }
            | Self::Revoked(_)
            | Self::Refused(_)
            | Self::NotSent(_)
            | Self::Dropped(_)
            | Self::Contradicted => Vote::No,
        }
    }
}
