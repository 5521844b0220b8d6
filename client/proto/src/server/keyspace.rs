//! The subset of Redis data types and commands that the function library uses.

use std::collections::BTreeMap;
use std::fmt;

/// The value of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A string.
    Text(String),
    /// Any other type, such as a list or a hash.
    OtherType,
}

/// The remaining TTL of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Left {
    /// The key does not expire.
    Forever,
    /// The remaining milliseconds. At 0, the key still exists.
    Ms(u64),
}

/// The keys of one database. Times are arguments, in milliseconds of the server's clock.
#[derive(Clone, Debug, Default)]
pub(super) struct Keyspace {
    entries: BTreeMap<String, Entry>,
    /// The number of entries at which expired ones are removed.
    sweep_len: usize,
}

#[derive(Clone, Debug)]
struct Entry {
    value: Value,
    /// `None` if the key does not expire.
    expires_ms: Option<u64>,
}

/// Expired entries are not removed below this number of entries.
const SWEEP_LEN_MIN: usize = 64;

impl Entry {
    /// Whether the entry still exists. As on a server, it exists until its expiry has passed.
    fn exists(&self, now_ms: u64) -> bool {
        self.expires_ms.is_none_or(|expires_ms| now_ms <= expires_ms)
    }

    fn left(&self, now_ms: u64) -> Left {
        self.expires_ms.map_or(Left::Forever, |expires_ms| Left::Ms(expires_ms.saturating_sub(now_ms)))
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::OtherType => f.write_str("(another type)"),
        }
    }
}

impl Keyspace {
    /// The value of a key, and its remaining TTL.
    pub(super) fn get(&self, key: &str, now_ms: u64) -> Option<(&Value, Left)> {
        self.entry(key, now_ms).map(|entry| (&entry.value, entry.left(now_ms)))
    }

    /// The string in a key.
    pub(super) fn text(&self, key: &str, now_ms: u64) -> Option<&str> {
        match &self.entry(key, now_ms)?.value {
            Value::Text(text) => Some(text),
            Value::OtherType => None,
        }
    }

    /// `SET`, with `PX` if a TTL is given. Replaces any value.
    pub(super) fn set(&mut self, key: &str, value: Value, ttl_ms: Option<u64>, now_ms: u64) {
        self.sweep(now_ms);
        let expires_ms = ttl_ms.map(|ttl_ms| now_ms.saturating_add(ttl_ms));
        self.entries.insert(key.to_owned(), Entry { value, expires_ms });
    }

    /// `DEL`. Returns the deleted value.
    pub(super) fn remove(&mut self, key: &str, now_ms: u64) -> Option<Value> {
        self.entries.remove(key).filter(|entry| entry.exists(now_ms)).map(|entry| entry.value)
    }

    /// All existing entries, sorted by key.
    pub(super) fn iter(&self, now_ms: u64) -> impl Iterator<Item = (&str, &Value, Left)> {
        let existing = self.entries.iter().filter(move |(_, entry)| entry.exists(now_ms));
        existing.map(move |(key, entry)| (key.as_str(), &entry.value, entry.left(now_ms)))
    }

    pub(super) fn remove_expired(&mut self, now_ms: u64) {
        self.entries.retain(|_, entry| entry.exists(now_ms));
    }

    fn entry(&self, key: &str, now_ms: u64) -> Option<&Entry> {
        self.entries.get(key).filter(|entry| entry.exists(now_ms))
    }

    /// Removes expired entries whenever the number of entries has doubled.
    fn sweep(&mut self, now_ms: u64) {
        if self.entries.len() >= self.sweep_len {
            self.remove_expired(now_ms);
            self.sweep_len = (self.entries.len() * 2).max(SWEEP_LEN_MIN);
        }
    }
}
