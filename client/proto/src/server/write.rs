//! Writes revocations and the marks of jobs: `write.lua` in Rust.

use super::inspection::LibraryMemory;
use super::keyspace::{Keyspace, Value};
use crate::Space;

impl LibraryMemory {
    /// Sets a key of a settled space, and copies it if the server keeps copies of its kind.
    pub(super) fn write(
        &mut self,
        keys: &mut Keyspace,
        space: &Space,
        key: &str,
        text: &str,
        ttl_ms: u64,
        now_ms: u64,
    ) {
        keys.set(key, Value::Text(text.to_owned()), Some(ttl_ms), now_ms);
        self.voted.insert(space.clone());
        let (Some(copies), Some(admission)) = (&mut self.copies, self.spaces.get_mut(space)) else { return };
        if key.starts_with(&space.started_prefix()) {
            copies.add_job(&mut admission.uncopied, key.to_owned(), Some(text.to_owned()), ttl_ms, now_ms);
        } else if space.is_copied(key) {
            copies.add(keys, key, ttl_ms, now_ms);
        }
    }
}
