//! The state of locks, for operators: `show.lua` in Rust.

use super::store::Store;
use crate::wire::lock_record::{Lock, LockRecord};
use crate::{LeaseName, Space};

impl Store {
    /// The keys of a space's locks, grace locks and jobs in memory, as `lh_copies` lists them.
    #[must_use]
    pub fn list(&self, space: &Space, server_time_us: u64) -> Vec<String> {
        let (Some(votes), now_us) = (self.votes(space), Self::whole_ms(server_time_us)) else {
            return Vec::new();
        };
        let graces =
            votes.graces.keys(now_us).map(|key| key.replacen(&space.lock_prefix(), &space.grace_prefix(), 1));
        votes.locks.keys(now_us).chain(votes.jobs.keys(now_us)).map(str::to_owned).chain(graces).collect()
    }

    /// The locks with these names, for people to read.
    #[must_use]
    pub fn show(&self, space: &Space, names: &[LeaseName], server_time_us: u64) -> Vec<LockRecord> {
        let now_us = Self::whole_ms(server_time_us);
        let left_ms = |end_us: u64| (end_us - now_us) / 1_000;
        let record = |name: &LeaseName| {
            let (votes, key) = (self.votes(space)?, space.lock_key(name));
            let lock = votes.locks.get(&key, now_us);
            let mut record = LockRecord {
                lock: lock.map(|(&(owner, fence), end_us)| Lock { owner, fence, left_ms: left_ms(end_us) }),
                grace: votes.graces.get(&key, now_us).map(|(&owner, end_us)| (owner, left_ms(end_us))),
                waiters: u32::try_from(self.waiters(space, name, server_time_us).len()).unwrap_or(u32::MAX),
                ..LockRecord::default()
            };
            if let Some(owner) = record.owner() {
                record.revocation =
                    votes.revocations.get(&owner.to_string(), now_us).map(|(why, _)| why.clone());
                record.client =
                    self.keys.text(&space.client_key(owner.client()), now_us / 1_000).map(Into::into);
            }
            Some(record)
        };
        names.iter().map(|name| record(name).unwrap_or_default()).collect()
    }
}
