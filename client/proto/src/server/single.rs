//! The fast path of a single release: `single.lua` in Rust. Its other fast paths give the same results as a batch.

use super::inspection::LibraryMemory;
use super::keyspace::Keyspace;
use super::record::AdmissionRecord;
use crate::wire::operation::{Action, Operation, Reply};
use crate::{LeaseName, Space};

impl LibraryMemory {
    /// Releases the caller's own lock without checking the record, unless there may be waiters.
    pub(super) fn release_at_once(
        &mut self,
        keys: &mut Keyspace,
        space: &Space,
        voter: &str,
        operation: &Operation,
        server_time_us: u64,
    ) -> Option<Reply> {
        let Operation { name, owner, action: Action::Release } = operation else { return None };
        let key = space.lock_key(name);
        let now_ms = server_time_us / 1_000;
        let text = keys.text(&key, now_ms).ok().flatten()?;
        let is_own = text.strip_prefix(&owner.to_string()).is_some_and(|rest| rest.starts_with(':'));
        let inspected_ms = self.inspected_us? / 1_000;
        let copy = self.copies.as_ref().and_then(|copies| copies.get(&key, inspected_ms));
        let releases =
            is_own && copy.is_none_or(|(copy, _)| copy == text) && self.releases_at_once(space, voter, name);
        releases.then(|| {
            keys.remove(&key, now_ms);
            if let Some(copies) = &mut self.copies {
                copies.remove(&key);
            }
            Reply::Released
        })
    }

    /// Whether a single release can skip reading the clock and the record.
    fn releases_at_once(&self, space: &Space, voter: &str, name: &LeaseName) -> bool {
        let is_plain = |admission: &AdmissionRecord| {
            admission.voter() == Some(voter)
                && self.inspected_us.is_some_and(|at_us| at_us >= admission.plain_from_us)
                && !admission.queues.contains(name)
        };
        self.spaces.get(space).is_some_and(is_plain)
    }
}
