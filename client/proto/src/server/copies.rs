//! The copies by which a server that evicts keys forgets no vote: `copies.lua` in Rust.
//!
//! A server that loses its record just as it gets its first replica, or a backup, still serves a quarantine.

use std::collections::BTreeMap;

use super::keyspace::{Keyspace, Left, Value};
use super::record::{AdmissionRecord, QUARANTINE_MS_MIN, outlasting_ms};

/// With this many copies, a server grants no new lease.
const COPIES_MAX: usize = 150_000;
/// With this many copies of starts and marks, further ones get none.
const JOB_COPIES_MAX: usize = 100_000;
/// What the wait queues of all spaces may take, on any server.
const QUEUE_BYTES_MAX: usize = 32_000_000;
/// What a copy takes besides its key, and the library without any.
const COPY_BYTES: usize = 280;
const LIBRARY_BYTES: usize = 300_000;

const SMALL: &str = "FULL it may evict keys, and its copies of locks would take over a quarter of its maxmemory: hold fewer locks, \
     give them shorter names, or raise maxmemory";
const FULL: &str = "FULL it may evict keys, and so holds at most 150,000 locks: hold fewer, or restart it with \
     maxmemory-policy noeviction";
pub(super) const EVICTED: &str = "keys were evicted, because its memory is full";

/// The copies of all spaces, by key. Each has its end, in milliseconds of the server's clock.
#[derive(Clone, Debug, Default)]
pub(super) struct Copies {
    /// Locks, grace locks and revocations.
    votes: BTreeMap<String, (u64, String)>,
    /// Starts and marks of jobs. One without a text only says that its key may exist.
    jobs: BTreeMap<String, (u64, Option<String>)>,
    pub(super) limit: Option<MemoryLimit>,
}

/// A server's `maxmemory`.
#[derive(Clone, Copy, Debug)]
pub struct MemoryLimit {
    /// The limit.
    pub bytes: usize,
    /// Whether the library's memory counts towards it, as from Redis 7.4 on.
    pub counts_library: bool,
}

impl MemoryLimit {
    /// What all copies and wait queues may take. Jobs may use half of it, and queues a quarter.
    const fn budget_bytes(self) -> usize {
        (self.bytes / 4).saturating_sub(LIBRARY_BYTES)
    }
}

/// What the wait queues of all spaces may take on a server with this limit.
pub(super) fn queue_bytes_max(limit: Option<MemoryLimit>, is_copying: bool) -> usize {
    let limit = limit.filter(|limit| is_copying || limit.counts_library);
    limit.map_or(QUEUE_BYTES_MAX, |limit| QUEUE_BYTES_MAX.min(limit.budget_bytes() / 4))
}

fn bytes_of<T>(copies: &BTreeMap<String, T>) -> usize {
    copies.keys().map(|key| COPY_BYTES + key.len()).sum()
}

impl Copies {
    /// Why no new lease is granted, if so, while wait queues take `queue_bytes`.
    pub(super) fn why_full(&self, queue_bytes: usize) -> Option<&'static str> {
        if self.votes.len() >= COPIES_MAX {
            return Some(FULL);
        }
        self.is_budget_spent(queue_bytes).then_some(SMALL)
    }

    pub(super) fn is_budget_spent(&self, queue_bytes: usize) -> bool {
        self.limit.filter(|limit| limit.counts_library).map(MemoryLimit::budget_bytes).is_some_and(
            |budget_bytes| {
                bytes_of(&self.votes)
                    + bytes_of(&self.jobs).min(budget_bytes / 2)
                    + queue_bytes.min(queue_bytes_max(self.limit, true))
                    >= budget_bytes
            },
        )
    }

    /// The text of a key's copy, and how many milliseconds it lasts.
    pub(super) fn get(&self, key: &str, now_ms: u64) -> Option<(&str, u64)> {
        let (until_ms, text) = self.votes.get(key)?;
        Some((text, until_ms.checked_sub(now_ms)?.max(1)))
    }

    /// The same, if the key has lost that text.
    pub(super) fn lost(&self, keys: &Keyspace, key: &str, now_ms: u64) -> Option<(&str, u64)> {
        self.get(key, now_ms).filter(|(text, _)| keys.text(key, now_ms).ok().flatten() != Some(text))
    }

    pub(super) fn keys(&self, now_ms: u64) -> impl Iterator<Item = &str> {
        self.votes.iter().filter(move |(_, (until_ms, _))| now_ms <= *until_ms).map(|(key, _)| &**key)
    }

    /// Copies a key for `ttl_ms`. Never shortens a copy.
    pub(super) fn add(&mut self, keys: &Keyspace, key: &str, ttl_ms: u64, now_ms: u64) {
        let Ok(Some(text)) = keys.text(key, now_ms) else { return };
        let copy = self.votes.entry(key.to_owned()).or_default();
        *copy = (copy.0.max(now_ms + ttl_ms), text.to_owned());
    }

    /// Copies a key until it expires.
    pub(super) fn add_as_it_is(&mut self, keys: &Keyspace, key: &str, now_ms: u64) {
        match keys.left(key, now_ms) {
            Left::Ms(left_ms) => self.add(keys, key, left_ms, now_ms),
            _ if self.get(key, now_ms).is_some() => self.add(keys, key, 0, now_ms),
            Left::Forever | Left::Nothing => {}
        }
    }

    pub(super) fn remove(&mut self, key: &str) {
        self.votes.remove(key);
        self.jobs.remove(key);
    }

    pub(super) fn put_back(&self, keys: &mut Keyspace, key: &str, now_ms: u64) {
        if let Some((text, left_ms)) = self.lost(keys, key, now_ms) {
            keys.set(key, Value::Text(text.to_owned()), Some(left_ms), now_ms);
        }
    }

    /// The copy of a start or a mark, and how many milliseconds it lasts.
    pub(super) fn job(&self, key: &str, now_ms: u64) -> Option<(Option<&str>, u64)> {
        let (until_ms, text) = self.jobs.get(key)?;
        Some((text.as_deref(), until_ms.checked_sub(now_ms)?))
    }

    pub(super) fn job_keys(&self, now_ms: u64) -> impl Iterator<Item = &str> {
        self.jobs.iter().filter(move |(_, (until_ms, _))| now_ms <= *until_ms).map(|(key, _)| &**key)
    }

    pub(super) fn has_room_for_jobs(&self) -> bool {
        let fits = |limit: MemoryLimit| 2 * bytes_of(&self.jobs) < limit.budget_bytes();
        self.jobs.len() < JOB_COPIES_MAX && self.limit.is_none_or(fits)
    }

    /// Copies a start or a mark, or tells its space that there was no room. Returns whether there was.
    pub(super) fn add_job(
        &mut self,
        of: &mut Uncopied,
        key: String,
        text: Option<String>,
        ttl_ms: u64,
        now_ms: u64,
    ) -> bool {
        self.jobs.remove(&key);
        let has_room = self.has_room_for_jobs();
        if has_room {
            self.jobs.insert(key, (now_ms + ttl_ms, text));
        } else {
            (of.job_us, of.job_until_ms) = (now_ms * 1_000, of.job_until_ms.max(now_ms + ttl_ms));
        }
        has_room
    }

    pub(super) fn remove_expired(&mut self, now_ms: u64) {
        self.votes.retain(|_, (until_ms, _)| now_ms <= *until_ms);
        self.jobs.retain(|_, (until_ms, _)| now_ms <= *until_ms);
    }
}

/// What a space has written without a copy, in microseconds of the server's clock.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Uncopied {
    /// Every vote that counts after this time has a copy.
    pub(super) votes_until_us: u64,
    /// No record of a job was written without a copy after this time.
    job_us: u64,
    /// The same, as of the last loss of keys.
    pub(super) lost_job_us: u64,
    /// When the last record of a job ends that found no room, in milliseconds.
    pub(super) job_until_ms: u64,
}

impl AdmissionRecord {
    /// Call this for a space that has voted without copies.
    pub(super) fn begin_copies(&mut self, now_us: u64) {
        let lasts_ms = outlasting_ms(self.ttl_ms().into()).max(QUARANTINE_MS_MIN);
        self.uncopied =
            Uncopied { votes_until_us: now_us + lasts_ms * 1_000, job_us: now_us, ..Uncopied::default() };
    }

    /// Handles a loss of keys, which matters only for those without a copy.
    pub(super) fn handle_loss(&mut self, now_us: u64, reason: &'static str) {
        self.uncopied.lost_job_us = self.uncopied.job_us;
        if now_us < self.uncopied.votes_until_us {
            self.hold_votes(now_us, (self.uncopied.votes_until_us - now_us) / 1_000, reason);
        }
    }
}
