//! Writes a client's description to the endpoints while it holds leases.

use leasehold_proto::{ClientId, Moment, Space};

use crate::system::identity::Identity;

/// How long endpoints keep a description, and how often it is rewritten while the client holds leases. The
/// longest lock ends 30 s after the last renewal. Leases outlast a flush, so their holders must soon be known again.
const TTL_MS: u64 = 600_000;
const REFRESH_MS: u64 = 30_000;

/// Tracks which endpoints have this client's description.
#[derive(Debug)]
pub(crate) struct Descriptions {
    identity: Identity,
    key: String,
    /// When to write it to each endpoint again.
    due_at: Vec<Moment>,
    earliest: Moment,
}

/// A description to write to an endpoint.
pub(crate) struct Description {
    pub(crate) index: usize,
    pub(crate) key: String,
    pub(crate) text: String,
    pub(crate) ttl_ms: u64,
}

impl Descriptions {
    pub(crate) fn new(identity: Identity, space: &Space, client: ClientId, endpoints: usize) -> Self {
        let never = Moment::default();
        Self { identity, key: space.client_key(client), due_at: vec![never; endpoints], earliest: never }
    }

    /// The descriptions to write, now that a lease is held. If no endpoint needs one, this costs a single
    /// comparison.
    pub(crate) fn poll(&mut self, now: Moment) -> Vec<Description> {
        if now < self.earliest {
            return Vec::new();
        }
        let due = (0..self.due_at.len()).filter(|&index| self.due_at[index] <= now).collect::<Vec<_>>();
        let text = self.identity.text();
        for &index in &due {
            self.due_at[index] = now.plus_ms(REFRESH_MS);
        }
        self.earliest = self.due_at.iter().copied().min().unwrap_or_default();
        let describe =
            |index| Description { index, key: self.key.clone(), text: text.clone(), ttl_ms: TTL_MS };
        due.into_iter().map(describe).collect()
    }

    /// Handles an endpoint that may have lost the description.
    pub(crate) fn forget(&mut self, index: usize) {
        self.due_at[index] = Moment::default();
        self.earliest = Moment::default();
    }
}
