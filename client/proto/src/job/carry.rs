//! Which records of jobs an operator's command copies to a member that lacks them.
//!
//! The command first reads the member that is to get them, and then the members that may have them. So the first member's clock
//! plus a record's remaining TTL is never later than the original's end, however long the command is paused.
//!
//! A copy ends no doubt: a member that has lost data may still lack a later start.
//! A start is copied only if there is a sign that a majority has confirmed it.

use super::records::{Entry, Period};
use crate::{LeaseName, Space};

/// How many keys a job has: its last start, and its last run.
pub const KEYS_LEN: usize = 2;
/// A copy is older than its original by the time between the two reads. That must be this much shorter than the job's interval.
const GAP_FACTOR: u64 = 200;

/// The keys of a job.
#[must_use]
pub fn keys_of(space: &Space, job: &LeaseName) -> [String; KEYS_LEN] {
    [space.started_key(job), space.run_key(job)]
}

/// One key in a call of `lh_carry`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// The key.
    pub key: String,
    /// Its text, should it be missing.
    pub text: String,
    /// When it then ends, in milliseconds of the endpoint's clock.
    pub until_ms: u64,
}

impl Item {
    /// An item that only reads its key.
    #[must_use]
    pub const fn read(key: String) -> Self {
        Self { key, text: String::new(), until_ms: 0 }
    }
}

/// An endpoint's reply to `lh_carry`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    /// Its clock.
    pub now_us: u64,
    /// By that clock, it has forgotten no record that was written after this time.
    pub lost_us: u64,
    /// What it has of each key.
    pub entries: Vec<Option<Entry>>,
}

impl Inventory {
    /// For how long it has forgotten no record. Negative during a quarantine.
    #[must_use]
    pub const fn sure_ms(&self) -> i64 {
        (self.now_us.cast_signed() - self.lost_us.cast_signed()).div_euclid(1_000)
    }
}

/// What a set's members have of some jobs.
#[derive(Clone, Copy, Debug)]
pub struct Sources<'a> {
    /// The [keys](keys_of) of these jobs, one job after the other.
    pub keys: &'a [String],
    /// The replies of the members that answer.
    pub inventories: &'a [Inventory],
    /// How many members the set has.
    pub members: usize,
    /// The time from the request to the targets until the last of these replies.
    pub gap_ms: u64,
}

impl Sources<'_> {
    /// What to write to a member that has given this reply earlier.
    #[must_use]
    pub fn items_for(&self, target: &Inventory) -> Vec<Item> {
        let lacking = target.entries.iter().zip(self.keys).enumerate().filter(|(_, (own, _))| own.is_none());
        let item = |(at, (_, key)): (usize, (_, &String))| {
            let Entry { left_ms, text } = self.carried(at)?.clone();
            Some(Item { key: key.clone(), text, until_ms: target.now_us / 1_000 + left_ms })
        };
        lacking.filter_map(item).collect()
    }

    fn entries(&self, at: usize) -> impl Iterator<Item = &Entry> + Clone {
        self.inventories.iter().filter_map(move |inventory| inventory.entries.get(at)?.as_ref())
    }

    /// The entry to copy for a key, if any.
    fn carried(&self, at: usize) -> Option<&Entry> {
        let start_at = at - at % KEYS_LEN;
        let window_ms = self.window_ms(start_at);
        let is_missing_for_sure = |inventory: &&Inventory| {
            inventory.entries.get(at).is_some_and(Option::is_none)
                && inventory.sure_ms() >= window_ms.cast_signed()
        };
        let missing = self.inventories.iter().filter(is_missing_for_sure).count();
        let entry = self.newest(at).filter(|_| missing <= self.members / 2)?;
        let is_fresh = self.gap_ms.saturating_mul(GAP_FACTOR) <= window_ms;
        (at != start_at || is_fresh && self.is_confirmed(at, entry)).then_some(entry)
    }

    fn newest(&self, at: usize) -> Option<&Entry> {
        // One that outlasts its mark's lifetime was prolonged by a step of the clock.
        let entries = self.entries(at).filter(|entry| entry.mark().is_none() || entry.marked_age().is_some());
        if entries.clone().all(|entry| entry.mark().is_some()) {
            return entries.min_by_key(|entry| entry.marked_age().map(|aged| aged.age_ms));
        }
        entries.max_by_key(|entry| entry.left_ms)
    }

    /// A client writes a mark only after a majority has confirmed the start.
    fn is_confirmed(&self, at: usize, start: &Entry) -> bool {
        start.mark().is_some()
            || self.entries(at).filter(|other| other.text == start.text).count() > self.members / 2
    }

    /// The window of doubt of the job's clients. Without a mark, the least that its start allows.
    fn window_ms(&self, start_at: usize) -> u64 {
        let Some(start) = self.newest(start_at) else { return 0 };
        let period = start.mark().map(|mark| mark.period).filter(|&period| period != Period::UNKNOWN);
        period.map_or(start.left_ms, |period| period.start_ms().into())
    }
}
