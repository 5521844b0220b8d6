//! What the records of a job tell: when it may start again, and how far back a loss of data matters.

use std::fmt;

use crate::name::{LeaseName, marked};

/// Lifetimes and ages, in tenths of the period.
pub(super) const TICK_TENTHS: u64 = 15;
pub(super) const OPEN_TENTHS: u64 = 9;
/// `@open` after a start without an earlier tick.
pub(super) const FIRST_OPEN_TENTHS: u64 = 19;
/// How long after a tick the next one may come, and how long after a first start.
const NEXT_TENTHS: u64 = 9;
pub(super) const HALF_TENTHS: u64 = 5;

/// One of the records of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The last start.
    Start,
    /// `@tick`.
    Tick,
    /// `@open`.
    Open,
}

impl Kind {
    /// All three.
    pub const ALL: [Self; 3] = [Self::Start, Self::Tick, Self::Open];

    /// The name under which endpoints keep this record.
    #[must_use]
    pub fn name(self, job: &LeaseName) -> LeaseName {
        match self {
            Self::Start => job.clone(),
            Self::Tick => marked(job, "tick"),
            Self::Open => marked(job, "open"),
        }
    }
}

/// The job to which a key belongs. `key` is what follows the prefix.
#[must_use]
pub fn job_of(key: &str) -> Option<LeaseName> {
    LeaseName::from_key(key.strip_suffix("@tick").or_else(|| key.strip_suffix("@open")).unwrap_or(key))
}

/// The name of a record that never exists. An endpoint's reply about it tells only whether it may have lost data.
#[must_use]
pub fn probe_of(job: &LeaseName) -> LeaseName {
    marked(job, "none")
}

/// The period of a schedule, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period(pub u32);

impl Period {
    /// In the mark of a start that an earlier version has recorded with a longer period.
    pub(super) const UNKNOWN: Self = Self(0);

    /// A part of the period, in tenths.
    pub(super) const fn part_ms(self, tenths: u64) -> u64 {
        self.0 as u64 * tenths / 10
    }

    /// How long a start blocks others: nine tenths of the period.
    #[must_use]
    pub const fn start_ms(self) -> u32 {
        self.0 - self.0 / 10
    }
}

/// The text of a last start or of `@tick`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mark {
    pub(super) period: Period,
    /// The record's TTL at the age of zero.
    pub(super) lifetime_ms: u64,
    /// Whether no earlier tick was known.
    pub(super) is_first: bool,
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "period={} lifetime={} first={}", self.period.0, self.lifetime_ms, u8::from(self.is_first))
    }
}

/// One endpoint's version of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// How long it still exists.
    pub left_ms: u64,
    /// Its text. Empty if that was not read.
    pub text: String,
}

impl Entry {
    /// Its mark. A newer version may have added fields at the end.
    pub(super) fn mark(&self) -> Option<Mark> {
        let mut fields = self.text.split(' ');
        let mut field = |name: &str| fields.next()?.strip_prefix(name)?.parse::<u64>().ok();
        let period = Period(field("period=")?.try_into().ok()?);
        Some(Mark { period, lifetime_ms: field("lifetime=")?, is_first: field("first=")? != 0 })
    }

    /// Its age by its mark. `None` without a mark, or if the endpoint's clock was set back.
    pub(super) fn marked_age(&self) -> Option<Aged> {
        let mark = self.mark()?;
        Some(Aged { mark, age_ms: mark.lifetime_ms.checked_sub(self.left_ms)? })
    }

    /// Its age for a caller with this period, whose own record would have this lifetime. One without a mark that lasts longer
    /// may have been written just now.
    pub(super) fn age(&self, period: Period, lifetime_ms: u64) -> Aged {
        self.marked_age().unwrap_or_else(|| {
            let period = if self.left_ms <= lifetime_ms { period } else { Period::UNKNOWN };
            let lifetime_ms = lifetime_ms.max(self.left_ms);
            Aged { mark: Mark { period, lifetime_ms, is_first: true }, age_ms: lifetime_ms - self.left_ms }
        })
    }
}

/// A record, and how long ago it began.
#[derive(Clone, Copy, Debug)]
pub(super) struct Aged {
    pub(super) mark: Mark,
    pub(super) age_ms: u64,
}

/// What the endpoints have of each record. Any of them may be out of date, so the newest counts.
#[derive(Clone, Debug, Default)]
pub struct Records {
    /// The last start.
    pub start: Vec<Entry>,
    /// `@tick`.
    pub tick: Vec<Entry>,
    /// `@open`.
    pub open: Vec<Entry>,
}

impl Records {
    /// How long until the job may start again, by the period in its marks. `None` without a mark.
    #[must_use]
    pub fn next_start_ms(&self) -> Option<u64> {
        let latest = if self.start.is_empty() { &self.tick } else { &self.start };
        let period = latest.iter().filter_map(Entry::marked_age).min_by_key(|aged| aged.age_ms)?.mark.period;
        (period != Period::UNKNOWN).then(|| self.wait_ms(period, 0))
    }

    fn last_start(&self, period: Period) -> Option<Aged> {
        newest(&self.start, period, period.start_ms().into())
    }

    /// The last tick. A record from another period tells none.
    pub(super) fn last_tick(&self, period: Period) -> Option<Aged> {
        newest(&self.tick, period, period.part_ms(TICK_TENTHS)).filter(|tick| tick.mark.period == period)
    }

    /// How long the last start still exists.
    pub(super) fn start_left_ms(&self) -> u64 {
        self.start.iter().map(|entry| entry.left_ms).max().unwrap_or_default()
    }

    fn open_left_ms(&self, period: Period) -> Option<u64> {
        let left_ms = self.open.iter().map(|entry| entry.left_ms);
        left_ms.filter(|&left_ms| left_ms <= period.part_ms(FIRST_OPEN_TENTHS)).max()
    }

    /// Whether `@open` belongs to a first start.
    fn is_first(&self, period: Period) -> bool {
        self.open_left_ms(period).is_some_and(|left_ms| left_ms > period.part_ms(OPEN_TENTHS))
    }

    /// How much too early a call is that began `waited_ms` ago. Zero if it belongs to the next tick.
    pub(super) fn wait_ms(&self, period: Period, waited_ms: u64) -> u64 {
        let latest_ms = self.latest_wait_ms(period, waited_ms);
        self.early_wait_ms(period, waited_ms).map_or(latest_ms, |early_ms| early_ms.min(latest_ms))
    }

    /// The same without `@open`.
    pub(super) fn latest_wait_ms(&self, period: Period, waited_ms: u64) -> u64 {
        match (self.last_start(period), self.last_tick(period)) {
            (Some(start), _) => {
                u64::from(period.start_ms()).saturating_sub(start.age_ms).min(self.start_left_ms())
            }
            (None, Some(tick)) => until_ms(period.part_ms(NEXT_TENTHS), tick.age_ms, waited_ms),
            (None, None) => 0,
        }
    }

    /// The wait by which a late start costs no other tick. `None` if the records allow none.
    fn early_wait_ms(&self, period: Period, waited_ms: u64) -> Option<u64> {
        let open_ms = self.open_left_ms(period)?;
        let start = self.last_start(period);
        if start.is_some_and(|start| start.mark.period != period) {
            return None;
        }
        let until_ms = |tenths, age_ms| until_ms(period.part_ms(tenths), age_ms, waited_ms);
        if self.is_first(period) {
            let open_age_ms = period.part_ms(FIRST_OPEN_TENTHS) - open_ms;
            let by_marks = || Some(self.last_tick(period)?.age_ms.min(open_age_ms));
            return Some(until_ms(HALF_TENTHS, start.map(|start| start.age_ms).or_else(by_marks)?));
        }
        let (start, tick) = self.start_with_tick(period)?;
        Some(until_ms(NEXT_TENTHS, tick.age_ms).max(until_ms(1, start.age_ms)))
    }

    /// The last start and its tick. Every `@tick` outlives its start, so one that ends earlier belongs to an older start.
    fn start_with_tick(&self, period: Period) -> Option<(Aged, Aged)> {
        let (start, tick) = (self.last_start(period)?, self.last_tick(period)?);
        let start_left_ms = u64::from(period.start_ms()).saturating_sub(start.age_ms);
        (tick.mark.lifetime_ms - tick.age_ms > start_left_ms).then_some((start, tick))
    }

    /// Whether a call that is too early for the next tick is also too late for the last one.
    pub(super) fn is_stray(&self, period: Period, waited_ms: u64) -> bool {
        let is_after = |tenths, aged: Aged| aged.age_ms >= period.part_ms(tenths) + waited_ms;
        let is_late = || self.start_with_tick(period).is_some_and(|(_, tick)| is_after(HALF_TENTHS, tick));
        self.early_wait_ms(period, waited_ms).is_some()
            && self.last_start(period).is_some_and(|start| is_after(1, start))
            && (self.is_first(period) || is_late())
    }

    /// For how long the job has been able to start again, rounded up for the drift of clocks. An endpoint whose last quarantine
    /// ended earlier has forgotten no later start. `None` without a known tick.
    pub(super) fn startable_ms(&self, period: Period) -> Option<u64> {
        let tick = self.last_tick(period)?;
        let tenths = if tick.mark.is_first || self.is_first(period) { HALF_TENTHS } else { NEXT_TENTHS };
        Some(tick.age_ms.saturating_sub(period.part_ms(tenths)) + u64::from(period.0 / 64))
    }
}

fn newest(entries: &[Entry], period: Period, lifetime_ms: u64) -> Option<Aged> {
    entries.iter().map(|entry| entry.age(period, lifetime_ms)).min_by_key(|aged| aged.age_ms)
}

/// How much younger than `due_ms` a record was when a call began.
const fn until_ms(due_ms: u64, age_ms: u64, waited_ms: u64) -> u64 {
    due_ms.saturating_sub(age_ms.saturating_sub(waited_ms))
}
