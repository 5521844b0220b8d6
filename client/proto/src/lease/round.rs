//! One round of requests for a held lease, and the replies to it.

use crate::EndpointId;
use crate::quorum::{EndpointSet, Quorum};
use crate::tally::Tally;
use crate::time::Moment;
use crate::validity;
use crate::wire::operation::{Reply, Round};

/// The purpose of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Extend the deadline: extend the lock everywhere, and restore it where it is missing.
    Renew,
    /// Survive an outage with grace locks, which have a longer TTL, because extends get no replies.
    Grace,
    /// Set the lock on endpoints that have not voted for it. Does not extend the deadline.
    Spread,
}

/// A round whose replies may still arrive. They count for the deadline given by this round's `t0` and for
/// earlier rounds, never for a later one.
#[derive(Clone, Copy, Debug)]
pub(super) struct ActiveRound {
    pub(super) round: Round,
    pub(super) purpose: Purpose,
    pub(super) t0: Moment,
    /// The requested TTL.
    pub(super) ttl_ms: u32,
    tally: Tally,
    /// Endpoints that confirmed a later round, and therefore keep the lock for longer than this round
    /// requested.
    later: EndpointSet,
    /// Whether its voters may be processes that do not count together with those of later rounds.
    pub(super) is_contradicted: bool,
    /// Endpoints whose key holds another owner's lock, or something other than a lock.
    against: EndpointSet,
}

/// How a reply changed a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// Nothing was decided.
    Open,
    /// This reply completed the majority.
    Carried,
    /// A majority is no longer possible.
    Failed,
    /// So many endpoints hold something else that no majority is possible in any round.
    Taken,
}

impl ActiveRound {
    pub(super) fn new(round: Round, purpose: Purpose, t0: Moment, ttl_ms: u32, quorum: Quorum) -> Self {
        let tally = Tally::new(quorum);
        let (later, against) = (EndpointSet::EMPTY, EndpointSet::EMPTY);
        Self { round, purpose, t0, ttl_ms, tally, later, is_contradicted: false, against }
    }

    /// The deadline that this round gives the lease.
    pub(super) fn deadline(&self) -> Moment {
        validity::deadline(self.t0, self.ttl_ms)
    }

    /// The endpoints that confirmed the round.
    pub(super) const fn voters(&self) -> EndpointSet {
        self.tally.yes().union(self.later)
    }

    /// Whether the endpoint has not replied yet.
    pub(super) fn awaits(&self, endpoint: EndpointId) -> bool {
        self.tally.pending().contains(endpoint)
    }

    /// Whether any endpoint holds something else.
    pub(super) const fn is_contested(&self) -> bool {
        !self.against.is_empty()
    }

    /// Whether a majority confirmed the round.
    pub(super) const fn has_majority(&self) -> bool {
        self.voters().len() >= self.tally.quorum().majority()
    }

    /// Whether this is a renewal that no majority has confirmed.
    pub(super) fn is_unconfirmed(&self) -> bool {
        self.purpose == Purpose::Renew && !self.has_majority()
    }

    /// Whether this round's own replies may still extend the deadline.
    pub(super) fn is_open(&self) -> bool {
        self.purpose != Purpose::Spread && !self.has_majority() && !self.tally.has_failed()
    }

    /// Counts an endpoint that confirmed a later round. Returns whether this completed the majority.
    pub(super) fn confirm_by(&mut self, later: &Self, endpoint: EndpointId) -> bool {
        let was_carried = self.has_majority();
        let renewals = self.purpose == Purpose::Renew && later.purpose == Purpose::Renew;
        let is_covered = self.round < later.round && self.deadline() <= later.deadline();
        if renewals && is_covered && !self.is_contradicted {
            self.later.insert(endpoint);
        }
        self.has_majority() && !was_carried
    }

    /// Counts a reply.
    pub(super) fn count(&mut self, endpoint: EndpointId, reply: &Reply) -> Progress {
        let was_carried = self.has_majority();
        let was_failed = self.tally.has_failed();
        if !self.tally.cast(endpoint, reply.vote()) {
            return Progress::Open;
        }
        if matches!(reply, Reply::Held { .. }) {
            self.against.insert(endpoint);
        }
        if self.against.len() > self.tally.quorum().spare() {
            Progress::Taken
        } else if self.has_majority() {
            if was_carried { Progress::Open } else { Progress::Carried }
        } else if self.tally.has_failed() && !was_failed {
            Progress::Failed
        } else {
            Progress::Open
        }
    }
}
