//! The parameters of an attempt, and its outcome.

use crate::fence::FencingToken;
use crate::quorum::{EndpointSet, Quorum};
use crate::time::{Moment, NS_PER_MS};

/// The parameters of an attempt.
#[derive(Clone, Copy, Debug)]
pub struct AttemptParams {
    /// The endpoints that vote.
    pub quorum: Quorum,
    /// The endpoints to ask first: a majority at least.
    pub first: EndpointSet,
    /// How long to wait for their replies before asking the others, in nanoseconds.
    pub patience_ns: u64,
    /// The limit of that wait, which grows if the lock is held. The others must reply before the caller gives up.
    pub patience_ns_max: u64,
    /// After how long the reply of the slowest endpoint is late, in nanoseconds.
    pub late_ns: u64,
    /// The requested TTL.
    pub ttl_ms: u32,
    /// The client's wall clock, in microseconds. Endpoints use it as the token if they can.
    pub proposal: u64,
    /// The time before the first byte is sent.
    pub t0: Moment,
    /// How long to wait for replies, in milliseconds. Missing replies then count as unknown.
    pub reply_timeout_ms: u32,
}

impl AttemptParams {
    pub(super) fn reply_timeout_ns(&self) -> u64 {
        u64::from(self.reply_timeout_ms) * NS_PER_MS
    }
}

/// A granted lease, valid from now until `deadline`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The fencing token.
    pub fence: FencingToken,
    /// When the winning votes begin to count: just before the earliest of their requests was sent.
    pub t0: Moment,
    /// When the lease ends unless it is renewed.
    pub deadline: Moment,
    /// The endpoints that voted for the lease and store exactly this token.
    pub voters: EndpointSet,
    /// The endpoints that may hold the lock: the voters, and those that have not answered.
    pub reached: EndpointSet,
}

/// Why an attempt failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttemptFailure {
    /// A majority answered, and another client holds the lock.
    Held {
        /// The shortest remaining time of a lock in the way, in milliseconds.
        left_ms: u64,
    },
    /// The set does not grant a TTL this long.
    TtlTooLong {
        /// The longest TTL that the set grants, in milliseconds.
        max_ms: u64,
    },
    /// Too few endpoints voted.
    NoQuorum,
    /// A majority granted the lease, but too late for it to be useful.
    ValidityExhausted,
    /// The caller cancelled the attempt.
    Cancelled,
}
