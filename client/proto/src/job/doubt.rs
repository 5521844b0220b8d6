//! Tells beforehand that a job will be skipped. A job starts only if a majority has forgotten no start within its interval.

use super::carry::Inventory;
use super::records::{Entry, Period};

/// For how long a job of which nothing is known is taken to be in doubt. Few intervals are longer.
const UNKNOWN_INTERVAL_MS: i64 = 24 * 3_600_000;

/// What a set's majority knows about the starts of all jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memory {
    /// For how long it has forgotten none. Negative during a quarantine.
    pub sure_ms: i64,
}

/// How long a job is skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Skip {
    /// For so many milliseconds.
    For(u64),
    /// Until [`Memory::sure_ms`] has reached its interval, which no record tells.
    ForItsInterval,
}

impl Memory {
    /// From the replies of the members that answer. `None` unless those are a majority.
    #[must_use]
    pub fn of(inventories: &[Inventory], members: usize) -> Option<Self> {
        let mut times = Vec::from_iter(inventories.iter().map(Inventory::sure_ms));
        times.sort_unstable();
        times.into_iter().nth_back(members / 2).map(|sure_ms| Self { sure_ms })
    }

    /// Whether the loss is recent enough for the longest interval.
    #[must_use]
    pub fn may_skip(self) -> bool {
        self.sure_ms < u32::MAX.into()
    }

    /// Whether a job is skipped, by the records of its start and by the age of its last run. One that has started since the loss
    /// is not due before the doubt has ended.
    #[must_use]
    pub fn skip<'a>(self, starts: impl Iterator<Item = &'a Entry>, run_age_ms: Option<u64>) -> Option<Skip> {
        let newest = starts.filter_map(Entry::marked_age).min_by_key(|aged| aged.age_ms);
        let age_ms = newest.map(|aged| aged.age_ms).into_iter().chain(run_age_ms).min();
        if self.sure_ms >= age_ms.map_or(UNKNOWN_INTERVAL_MS, u64::cast_signed) {
            return None;
        }
        let Some(period) = newest.map(|aged| aged.mark.period).filter(|&period| period != Period::UNKNOWN)
        else {
            return Some(Skip::ForItsInterval);
        };
        u64::try_from(i64::from(period.start_ms()) - self.sure_ms).ok().map(Skip::For)
    }
}
