//! The state of locks, for operators: `show.lua` in Rust.

use super::keyspace::Left;
use super::store::Store;
use crate::wire::lock_record::{Lock, LockRecord};
use crate::{LeaseName, OwnerId, Space};

impl Store {
    /// The keys of the locks, grace locks and revocations that have copies.
    pub fn copied_keys(&self, server_time_us: u64) -> impl Iterator<Item = &str> {
        self.library.copies.iter().flat_map(move |copies| copies.keys(server_time_us / 1_000))
    }

    /// The locks with these names, for people to read.
    #[must_use]
    pub fn show(&self, space: &Space, names: &[LeaseName], server_time_us: u64) -> Vec<LockRecord> {
        let now_ms = server_time_us / 1_000;
        let lost = |key: &str| self.library.copies.as_ref()?.lost(&self.keys, key, now_ms);
        let copy = |key: &str| lost(key).map(|(text, _)| text);
        let stored = |key: &str| self.keys.text(key, now_ms).ok().flatten();
        let text = |key: &str| copy(key).or_else(|| stored(key));
        let left = |key: &str| lost(key).map_or_else(|| self.keys.left(key, now_ms), |(_, ms)| Left::Ms(ms));
        let pttl_ms = |key: &str| match left(key) {
            Left::Nothing => -2,
            Left::Forever => -1,
            Left::Ms(left_ms) => i64::try_from(left_ms).unwrap_or(i64::MAX),
        };
        let record = |name: &LeaseName| {
            let lock = space.lock_key(name);
            let grace = space.grace_key(name);
            let waiters = u32::try_from(self.waiters(space, name, server_time_us).len()).unwrap_or(u32::MAX);
            let mut record = LockRecord {
                lock: Lock::parse(text(&lock).unwrap_or_default(), pttl_ms(&lock)),
                grace: text(&grace).and_then(OwnerId::from_hex).zip(u64::try_from(pttl_ms(&grace)).ok()),
                waiters,
                ..LockRecord::default()
            };
            if let Some(owner) = record.owner() {
                let revoked = space.revoked_key(owner);
                record.revocation = stored(&revoked).or_else(|| copy(&revoked)).map(Into::into);
                record.client = text(&space.client_key(owner.client())).map(Into::into);
            }
            record
        };
        names.iter().map(record).collect()
    }
}
