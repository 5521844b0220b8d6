//! Endpoints that vote, but keep refusing a lease's lock. One more fault would end that lease.

use crate::quorum::{EndpointId, EndpointSet};
use crate::time::Moment;
use crate::wire::operation::Reply;

/// The endpoints that answer a lease's renewals with another owner's lock.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Shortfall {
    /// The endpoints that refused the last renewal, and when the first of these renewals began.
    refusing: EndpointSet,
    since: Moment,
    /// Those of them that have had time to grant the lease's claim.
    lasting: EndpointSet,
}

impl Shortfall {
    /// Handles the reply to a renewal that began at `t0`. A single refusal is normal after an outage: it leaves a claim,
    /// and the next renewal finds the lock.
    pub(super) fn handle_reply(&mut self, endpoint: EndpointId, reply: &Reply, t0: Moment, ttl_ms: u32) {
        if !matches!(reply, Reply::Held { .. }) {
            self.refusing.remove(endpoint);
            self.lasting.remove(endpoint);
        } else if !self.refusing.contains(endpoint) {
            self.refusing.insert(endpoint);
            self.since = t0;
        } else if self.since.plus_ms((ttl_ms / 4).into()) <= t0 {
            self.lasting.insert(endpoint);
        }
    }

    /// The endpoints that have refused for more than one renewal.
    pub(super) const fn lasting(&self) -> EndpointSet {
        self.lasting
    }
}
