//! Writes revocations and the marks of jobs: `write.lua` in Rust.

use super::batch::Batch;

impl Batch<'_> {
    /// Writes a revocation, or else a job's record.
    pub(super) fn write(&mut self, key: &str, text: &str, ttl_ms: u64) {
        if let Some(owner) = key.strip_prefix(&self.space.revoked_prefix()) {
            let end_us = self.end_us(ttl_ms);
            self.admission.votes.revocations.set(owner, text.into(), end_us);
        } else {
            self.write_job(key, text, ttl_ms);
        }
        self.note_vote();
    }
}
