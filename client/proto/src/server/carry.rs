//! Reads and copies the records of jobs for an operator's command: `carry.lua` in Rust.

use super::batch::Batch;
use super::keyspace::Value;
use crate::job::carry::{Inventory, Item};
use crate::job::records::Entry;

impl Batch<'_> {
    /// Writes the missing keys, and brings the starts into memory.
    pub(super) fn carry(&mut self, items: &[Item]) -> Inventory {
        let lost_us = self.lost_jobs_us();
        Inventory {
            now_us: self.now_us,
            lost_us,
            entries: items.iter().map(|item| self.carry_one(item)).collect(),
        }
    }

    fn carry_one(&mut self, Item { key, text, until_ms }: &Item) -> Option<Entry> {
        let (found, now_ms) = (self.read_record(key), self.now_us / 1_000);
        if found.is_some() || *until_ms <= now_ms {
            return found;
        }
        if self.keys.get(key, now_ms).is_none() {
            self.keys.set(key, Value::Text(text.clone()), Some(until_ms - now_ms), now_ms);
        }
        self.note_vote();
        self.read_record(key)
    }

    fn read_record(&mut self, key: &str) -> Option<Entry> {
        if key.starts_with(&self.space.started_prefix()) { self.read_job(key) } else { self.read_key(key) }
    }
}
