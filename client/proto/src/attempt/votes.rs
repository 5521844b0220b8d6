//! Votes of an attempt: which request each one answers, and what they amount to.

use crate::quorum::{EndpointSet, Quorum};
use crate::time::Moment;
use crate::validity;
use crate::wire::operation::{Reply, Round};

/// A request sent to several endpoints.
#[derive(Clone, Copy, Debug)]
pub(super) struct VoteRequest {
    pub(super) round: Round,
    /// Distinguishes this request from the owner's others in the queue.
    pub(super) proposal: u64,
    /// The time before the first byte was sent.
    pub(super) t: Moment,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct VoteAnswer {
    pub(super) to: VoteRequest,
    pub(super) handed_over: bool,
}

/// What the replies amount to.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Votes {
    /// The endpoints that granted the lock.
    pub(super) yes: EndpointSet,
    /// Whether one of them did so because it was asked, rather than by a hand-over.
    pub(super) has_asked_for_yes: bool,
    /// Whether an endpoint has a lock of the attempt that no longer counts.
    pub(super) has_sealed_lock: bool,
    /// The number of endpoints where the attempt is queued, and notifications reach the client.
    pub(super) places: u32,
    /// The number of other endpoints where somebody else has the lock, or the key holds something else.
    pub(super) held: u32,
    /// The number of endpoints that cannot vote, or may not have.
    pub(super) unable: u32,
    /// The number of endpoints that reported the state of the lock, in reply to any request.
    pub(super) reported: u32,
    /// Whether any endpoint said that somebody else has the lock, also in reply to an earlier request.
    pub(super) has_seen_holder: bool,
    /// Whether any endpoint handed the lock over.
    pub(super) was_handed_over: bool,
}

impl Votes {
    pub(super) const fn total(&self) -> u32 {
        self.yes.len() + self.places + self.held + self.unable
    }

    /// Whether a hand-over has begun, which the endpoints where the attempt is still queued would complete. Their
    /// notifications usually follow at once.
    pub(super) const fn is_handing_over(&self, quorum: Quorum) -> bool {
        !self.yes.is_empty() && !self.has_asked_for_yes && self.yes.len() + self.places >= quorum.majority()
    }

    /// Whether a majority has the lock, but for different owners.
    pub(super) const fn is_split(&self, quorum: Quorum) -> bool {
        !self.yes.is_empty()
            && self.places + self.held > 0
            && self.yes.len() + self.places + self.held >= quorum.majority()
    }
}

/// Whether a reply tells the state of the lock.
pub(super) const fn is_report(reply: &Reply) -> bool {
    matches!(reply, Reply::Granted { .. } | Reply::Held { .. } | Reply::Waiting { .. })
}

impl VoteAnswer {
    /// When the vote expires. A lock that was handed over lasts for less time than one that was requested.
    pub(super) fn deadline(self, ttl_ms: u32) -> Moment {
        validity::deadline(
            self.to.t,
            if self.handed_over { validity::provisional_ttl_ms(ttl_ms) } else { ttl_ms },
        )
    }
}
