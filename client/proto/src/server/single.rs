//! The fast path of a single release: `single.lua` in Rust. Its other fast paths give the same results as a batch.

use super::inspection::LibraryMemory;
use crate::Space;
use crate::wire::operation::{Action, Operation, Reply};

impl LibraryMemory {
    /// Releases the caller's own lock without reading the clock or the record, unless it has waiters or a grace lock.
    pub(super) fn release_at_once(
        &mut self,
        space: &Space,
        voter: &str,
        operation: &Operation,
    ) -> Option<Reply> {
        let Operation { name, owner, action: Action::Release } = operation else { return None };
        let (key, inspected_us, admission) =
            (space.lock_key(name), self.inspected_us?, self.spaces.get_mut(space)?);
        let (&(holder, _), _) = admission.votes.locks.get(&key, inspected_us)?;
        let is_plain = inspected_us > admission.copying_until_us
            && !admission.queues.contains(name)
            && admission.votes.graces.get(&key, inspected_us).is_none();
        (holder == *owner && is_plain && admission.voter() == Some(voter)).then(|| {
            admission.votes.locks.remove(&key);
            Reply::Released
        })
    }
}
