//! Counts the votes of one round.

use super::quorum::{EndpointId, EndpointSet, Quorum};
use super::wire::operation::Vote;

/// The votes of one round. Only an endpoint's first vote counts.
#[derive(Clone, Copy, Debug)]
pub struct Tally {
    quorum: Quorum,
    yes: EndpointSet,
    no: EndpointSet,
    unknown: EndpointSet,
}

impl Tally {
    /// A tally without votes.
    #[must_use]
    pub fn new(quorum: Quorum) -> Self {
        Self {
            quorum,
            yes: EndpointSet::default(),
            no: EndpointSet::default(),
            unknown: EndpointSet::default(),
        }
    }

    /// The endpoints that may vote.
    #[must_use]
    pub const fn quorum(&self) -> Quorum {
        self.quorum
    }

    /// Counts a vote. Returns whether it was the endpoint's first.
    pub fn cast(&mut self, endpoint: EndpointId, vote: Vote) -> bool {
        let first = self.pending().contains(endpoint);
        if first {
            match vote {
                Vote::Yes => self.yes.insert(endpoint),
                Vote::No => self.no.insert(endpoint),
                Vote::Unknown => self.unknown.insert(endpoint),
            }
        }
        first
    }

    /// The endpoints that voted yes.
    #[must_use]
    pub const fn yes(&self) -> EndpointSet {
        self.yes
    }

    /// The endpoints that voted no.
    #[must_use]
    pub const fn no(&self) -> EndpointSet {
        self.no
    }

    /// The endpoints that have not voted yet.
    #[must_use]
    pub fn pending(&self) -> EndpointSet {
        self.quorum.all().difference(self.yes).difference(self.no).difference(self.unknown)
    }

    /// Whether a majority voted yes.
    #[must_use]
    pub const fn has_majority(&self) -> bool {
        self.yes.len() >= self.quorum.majority()
    }

    /// Whether a majority can no longer vote yes.
    #[must_use]
    pub const fn has_failed(&self) -> bool {
        self.no.len() + self.unknown.len() > self.quorum.spare()
    }
}
