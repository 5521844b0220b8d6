//! Mutations that hold renewals back as a bad limiter would. Such a renewal is refused instead of sent.

use std::collections::BTreeMap;

use leasehold_proto::OwnerId;
use leasehold_proto::wire::BATCH_LEN_MAX;

use super::World;
use crate::mutation::SimMutation;
use crate::time::{At, NS_PER_MS};

/// A bucket fills at this many renewals for each lease and TTL.
const RENEWALS_PER_TTL: u64 = 3;
const BUCKET_LEN: u64 = 32;

/// For each endpoint: when its bucket was empty, or would have been.
pub(super) type Buckets = BTreeMap<usize, At>;

impl World<'_> {
    /// Whether the mutation holds this owner's renewal back.
    pub(super) fn holds_back(
        &mut self,
        mutation: SimMutation,
        host: usize,
        endpoint: usize,
        owner: OwnerId,
    ) -> bool {
        let this = &self.hosts[host];
        let lease = this.leases.values().find(|lease| lease.owner == Some(owner));
        let Some(status) = lease.and_then(|lease| lease.status) else { return false };
        match mutation {
            SimMutation::LimiterDrained => {
                this.edge.buckets.contains_key(&endpoint) && !self.take_token(host, endpoint)
            }
            SimMutation::NoCatchingUp => !self.take_token(host, endpoint),
            SimMutation::LongLeasesStarved => {
                !self.take_token(host, endpoint) && status.ttl_ms > self.plan.terms.ttl_ms_low
            }
            SimMutation::MarginSpent => {
                status.deadline.ns_since(self.moment(host)) > u64::from(status.ttl_ms) * NS_PER_MS / 4
            }
            SimMutation::RenewalsBehindAcquisitions => this.flood.len() > BATCH_LEN_MAX,
            _ => false,
        }
    }

    /// Takes a token from a bucket whose rate never changes. Returns whether there was one.
    fn take_token(&mut self, host: usize, endpoint: usize) -> bool {
        let this = &mut self.hosts[host];
        let ttls_ms = this.leases.values().filter_map(|lease| Some(u64::from(lease.status?.ttl_ms)));
        let per_1000_s: u64 = ttls_ms.map(|ttl_ms| RENEWALS_PER_TTL * 1_000_000 / ttl_ms).sum();
        let token_ns = 1_000_000 * NS_PER_MS / per_1000_s.max(1);
        let empty_at = this.edge.buckets.entry(endpoint).or_default();
        let next = At(self.now.0.saturating_sub(BUCKET_LEN * token_ns)).max(*empty_at).plus_ns(token_ns);
        if next <= self.now {
            *empty_at = next;
        }
        next <= self.now
    }

    /// Records a call without a reply.
    pub(super) fn note_silence(&mut self, host: usize, endpoint: usize) {
        if self.is_mutated(SimMutation::LimiterDrained) {
            self.hosts[host].edge.buckets.insert(endpoint, self.now);
        }
    }
}
