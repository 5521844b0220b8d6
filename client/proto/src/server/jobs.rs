//! Stores the records of scheduled jobs, in memory and in keys: `jobs.lua` in Rust.

use super::batch::Batch;
use super::keyspace::{Left, Value};
use crate::job::records::Entry;

impl Batch<'_> {
    fn write_key(&mut self, key: &str, text: &str, ttl_ms: u64) {
        self.keys.set(key, Value::Text(text.to_owned()), Some(ttl_ms), self.now_us / 1_000);
    }

    /// Returns whether there was room.
    fn note_job(&mut self, key: &str, text: &str, ttl_ms: u64) -> bool {
        self.admission.votes.jobs.remove(key);
        let (has_room, end_us) = (self.usage().has_room_for_jobs(), self.end_us(ttl_ms));
        if has_room {
            self.admission.votes.jobs.set(key, text.to_owned(), end_us);
        } else {
            self.admission.uncopied_until_us = self.admission.uncopied_until_us.max(end_us);
        }
        has_room
    }

    /// Writes a record for `ttl_ms`. Returns whether the memory had room for it.
    pub(super) fn write_job(&mut self, key: &str, text: &str, ttl_ms: u64) -> bool {
        self.write_key(key, text, ttl_ms);
        let has_room = self.note_job(key, text, ttl_ms);
        if !has_room {
            self.admission.uncopied_job_us = self.now_us;
        }
        has_room
    }

    /// A key that holds a text and expires.
    pub(super) fn read_key(&self, key: &str) -> Option<Entry> {
        let (Value::Text(text), Left::Ms(left_ms @ 1..)) = self.keys.get(key, self.now_us / 1_000)? else {
            return None;
        };
        Some(Entry { left_ms, text: text.clone() })
    }

    /// Reads a record. If key and note differ, the one that lasts longer replaces the other.
    pub(super) fn read_job(&mut self, key: &str) -> Option<Entry> {
        let note = self.admission.votes.jobs.get(key, self.now_us);
        let note = note.map(|(text, end_us)| Entry { left_ms: self.left_ms(end_us), text: text.clone() });
        let is_same = self.keys.text(key, self.now_us / 1_000) == note.as_ref().map(|note| &*note.text);
        let left_ms = note.as_ref().map_or(0, |note| note.left_ms);
        if let Some(found) = self.read_key(key).filter(|found| !is_same && found.left_ms > left_ms) {
            self.note_job(key, &found.text, found.left_ms);
            return Some(found);
        }
        let note = note.filter(|note| note.left_ms > 0)?;
        if !is_same {
            self.write_key(key, &note.text, note.left_ms);
        }
        Some(note)
    }
}
