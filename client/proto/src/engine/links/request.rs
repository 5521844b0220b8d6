//! What the links get from the other parts, and what they give back.

use crate::engine::messages::{LeaseId, QuestionId};
use crate::fence::OwnerId;
use crate::name::LeaseName;
use crate::quorum::EndpointId;
use crate::time::Moment;
use crate::wire::operation::{Action, Operation, Reply, Round};

/// What the links must know of those who make requests.
pub(crate) trait Requesters {
    /// Whether an unsent request is still useful.
    fn wants(&self, reply_to: ReplyTo, endpoint: EndpointId, round: Round, action: Action) -> bool;
    /// Whether any attempt exists, so that round trips are worth measuring.
    fn has_attempts(&self) -> bool;
}

/// The lease that requests are for.
#[derive(Clone, Debug)]
pub(crate) struct Subject {
    pub(crate) name: LeaseName,
    pub(crate) owner: OwnerId,
    pub(crate) ttl_ms: u32,
    /// The timeout for each reply.
    pub(crate) timeout_ms: u32,
}

/// Identifies an attempt to acquire: the lower half of its owner id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AttemptId(pub(crate) u64);

/// The state machine that gets the reply to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ReplyTo {
    Attempt(AttemptId),
    Lease(LeaseId),
    Validation(QuestionId),
    /// The request repeats a release that has been answered.
    Nobody,
}

/// Where a request waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    /// It keeps a lease that ends at this moment.
    Renewal(Moment),
    /// It releases or validates a lease.
    Holder,
    /// It is for somebody who holds nothing.
    Acquisition,
}

/// A request in the queue or in flight.
#[derive(Debug)]
pub(super) struct QueuedRequest {
    pub(super) reply_to: ReplyTo,
    pub(super) lane: Lane,
    pub(super) round: Round,
    pub(super) operation: Operation,
    /// The timeout for the reply.
    pub(super) timeout_ms: u32,
    /// The request must be sent before this moment. Later its lock has expired anyway.
    pub(super) expires: Moment,
    /// How many times it was sent in vain.
    pub(super) failed_sends: u8,
    /// Whether it is a release that was kept because it got no reply.
    pub(super) is_repeated: bool,
    /// How many requests were queued before it.
    pub(super) number: u64,
}

impl QueuedRequest {
    /// Whether its reply could count together with that of a process which this endpoint contradicts. An attempt keeps such
    /// votes apart itself, and a release grants nothing.
    pub(super) fn may_mix_votes(&self) -> bool {
        !matches!(self.reply_to, ReplyTo::Attempt(_)) && self.operation.action != Action::Release
    }

    /// Whether the request is too late to be useful. A release never is: a grace lock, or a lock extended by
    /// an earlier request, may last longer.
    pub(super) fn is_outlived(&self, now: Moment) -> bool {
        self.expires <= now && self.operation.action != Action::Release
    }

    pub(super) fn is_wanted(&self, endpoint: EndpointId, requesters: &impl Requesters) -> bool {
        requesters.wants(self.reply_to, endpoint, self.round, self.operation.action)
    }

    /// Addresses the last reply to this request.
    pub(super) const fn answer(&self, endpoint: EndpointId, reply: Reply) -> Delivery {
        Delivery { endpoint, reply_to: self.reply_to, round: self.round, reply, is_last: true }
    }
}

/// A reply for the state machine that sent the request.
#[derive(Debug)]
pub(crate) struct Delivery {
    pub(crate) endpoint: EndpointId,
    pub(crate) reply_to: ReplyTo,
    pub(crate) round: Round,
    pub(crate) reply: Reply,
    /// Whether the request has ended, rather than timed out. A release that is kept for later ends again when it is
    /// repeated; it needs no state machine for that.
    pub(crate) is_last: bool,
}
