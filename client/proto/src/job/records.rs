//! What the record of a job's start tells: its age, and whose run it was.

use std::fmt;

use crate::fence::FencingToken;
use crate::name::{LeaseName, marked};
use crate::validity::VOTE_MS_MAX;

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

/// What a mark has in place of the interval, in milliseconds: ten ninths of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period(pub u32);

impl Period {
    /// In the mark of a start that an earlier version has recorded with a longer period.
    pub(super) const UNKNOWN: Self = Self(0);

    /// How long a start blocks others.
    #[must_use]
    pub const fn start_ms(self) -> u32 {
        self.0 - self.0 / 10
    }
}

/// The text of a last start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mark {
    pub(super) period: Period,
    /// The record's TTL at the age of zero.
    pub(super) lifetime_ms: u64,
    /// Whether the mark says `first=1`, which only 0.1.10 heeds.
    pub(super) is_first: bool,
    /// The token of the run. Versions before 0.2.0 wrote none.
    pub(super) token: Option<FencingToken>,
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "period={} lifetime={} first={}",
            self.period.0,
            self.lifetime_ms,
            u8::from(self.is_first)
        )?;
        self.token.map_or(Ok(()), |token| write!(f, " token={token}"))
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
        let (lifetime_ms, is_first) = (field("lifetime=")?, field("first=")? != 0);
        Some(Mark { period, lifetime_ms, is_first, token: field("token=").map(FencingToken::new) })
    }

    /// Its TTL at the age of zero. A mark has it, and so has a server's own text since library 17.
    fn lifetime_ms(&self) -> Option<u64> {
        self.text.split(' ').skip(1).find_map(|field| field.strip_prefix("lifetime="))?.parse().ok()
    }

    /// How long ago it began. `None` if its text does not tell, or if the endpoint's clock was set back.
    pub(crate) fn age_ms(&self) -> Option<u64> {
        self.lifetime_ms()?.checked_sub(self.left_ms)
    }

    /// The TTL that a client has meant, if the start lasts longer because it was written while the endpoint's clock was ahead.
    #[must_use]
    pub fn exceeded_lifetime_ms(&self) -> Option<u64> {
        let lifetime_ms = self.lifetime_ms().unwrap_or_else(|| u32::MAX.into());
        (self.left_ms > lifetime_ms.saturating_add(VOTE_MS_MAX.into())).then_some(lifetime_ms)
    }

    /// Its age by its mark. `None` without a mark, or if the endpoint's clock was set back.
    pub(super) fn marked_age(&self) -> Option<Aged> {
        Some(Aged { mark: self.mark()?, age_ms: self.age_ms()? })
    }

    /// Its age for a caller with this period, whose own record would have this lifetime. One that tells no age and lasts
    /// longer may have been written just now.
    pub(super) fn age(&self, period: Period, lifetime_ms: u64) -> Aged {
        self.marked_age().unwrap_or_else(|| {
            let lifetime_ms = self.age_ms().map_or(lifetime_ms, |age_ms| age_ms + self.left_ms);
            let period = if self.left_ms <= lifetime_ms { period } else { Period::UNKNOWN };
            let lifetime_ms = lifetime_ms.max(self.left_ms);
            Aged {
                mark: Mark { period, lifetime_ms, is_first: true, token: None },
                age_ms: lifetime_ms - self.left_ms,
            }
        })
    }
}

/// A record, and how long ago it began.
#[derive(Clone, Copy, Debug)]
pub(super) struct Aged {
    pub(super) mark: Mark,
    pub(super) age_ms: u64,
}

/// How long until the job may start again, by the newest of the endpoints' records of its start. `None` without a mark.
///
/// A start with a short interval keeps the rest of a longer one, so only the record's end lets every caller start.
#[must_use]
pub fn next_start_ms<'a>(starts: impl Iterator<Item = &'a Entry>) -> Option<u64> {
    let marked = starts.filter_map(|entry| Some((entry.marked_age()?, entry.left_ms)));
    let (Aged { mark, .. }, left_ms) = marked.min_by_key(|(aged, _)| aged.age_ms)?;
    (mark.period != Period::UNKNOWN).then_some(left_ms)
}
