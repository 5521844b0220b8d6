//! Values by key that expire, in the library's memory: `notes.lua` in Rust.

use std::collections::BTreeMap;

/// What a note takes besides its key.
const NOTE_BYTES: usize = 280;

/// How many notes there are, and what they take. Those that have ended count until they are swept.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tally {
    pub(super) len: usize,
    pub(super) bytes: usize,
}

impl Tally {
    pub(super) const fn plus(self, other: Self) -> Self {
        Self { len: self.len + other.len, bytes: self.bytes + other.bytes }
    }
}

/// Each note has an end, in microseconds of the server's clock, and exists until that has passed.
#[derive(Clone, Debug)]
pub struct Notes<T> {
    by_key: BTreeMap<String, (T, u64)>,
    bytes: usize,
    /// No note lasts longer.
    pub(super) until_us: u64,
}

impl<T> Default for Notes<T> {
    fn default() -> Self {
        Self { by_key: BTreeMap::new(), bytes: 0, until_us: 0 }
    }
}

impl<T> Notes<T> {
    /// A note's value and end.
    pub fn get(&self, key: &str, now_us: u64) -> Option<(&T, u64)> {
        self.by_key.get(key).filter(|(_, end_us)| now_us <= *end_us).map(|(value, end_us)| (value, *end_us))
    }

    /// Adds or replaces a note.
    pub fn set(&mut self, key: &str, value: T, end_us: u64) {
        self.until_us = self.until_us.max(end_us);
        if self.by_key.insert(key.to_owned(), (value, end_us)).is_none() {
            self.bytes += NOTE_BYTES + key.len();
        }
    }

    /// Removes a note, if it exists.
    pub fn remove(&mut self, key: &str) {
        if self.by_key.remove(key).is_some() {
            self.bytes -= NOTE_BYTES + key.len();
        }
    }

    /// The keys of all notes, in order.
    pub fn keys(&self, now_us: u64) -> impl Iterator<Item = &str> {
        self.by_key.iter().filter(move |(_, (_, end_us))| now_us <= *end_us).map(|(key, _)| &**key)
    }

    pub(super) fn tally(&self) -> Tally {
        Tally { len: self.by_key.len(), bytes: self.bytes }
    }

    /// Frees the notes that have ended. Those that would last beyond `latest_us` end then.
    pub(super) fn sweep(&mut self, now_us: u64, latest_us: u64) {
        self.by_key.retain(|key, (_, end_us)| {
            *end_us = latest_us.min(*end_us);
            self.bytes -= if *end_us < now_us { NOTE_BYTES + key.len() } else { 0 };
            now_us <= *end_us
        });
    }
}
