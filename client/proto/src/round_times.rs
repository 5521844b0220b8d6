//! Measures how long rounds take, and derives the TTL from it.
//!
//! A short TTL grows on a slow network. Fast round trips never shorten it below `min_ttl`, because they do not show
//! the pauses of a busy process.
//!
//! The client adapts after 100 rounds, from the next grant or renewal on. `min_ttl(1 s)` grows once rounds take
//! about a quarter of a second. A round that waits for two hung servers counts with its whole length. So a hang of
//! over 3 s can raise the default too, and longer ones up to 30 s. The TTL falls again after about a minute. If the
//! process crashes meanwhile, its locks block others for that long, instead of 10 s.

use super::time::Moment;
use super::validity::adaptive_ttl_ms;

/// The fewest rounds from which to compute a 99th percentile.
const SAMPLES_MIN: u32 = 100;
/// How long each window collects rounds.
const WINDOW_MS: u64 = 30_000;
/// Compute the percentile only after this many rounds.
const REFRESH: u32 = 32;
/// Buckets per doubling of the time. A bucket's width is at most a quarter of its time.
const STEPS: usize = 4;
/// Covers 1 us to more than a minute.
const BUCKETS: usize = 27 * STEPS;

/// A TTL, or how to choose one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ttl {
    /// Always this TTL.
    Fixed {
        /// The TTL in milliseconds.
        ms: u32,
    },
    /// A TTL derived from measured rounds.
    Adaptive {
        /// The shortest TTL, in milliseconds. It covers pauses that no measurement of a fast network shows.
        ms_min: u32,
        /// The longest TTL, in milliseconds.
        ms_max: u32,
    },
}

/// A rolling histogram of the time to the deciding reply. It consists of two windows, and drops the older
/// one.
#[derive(Clone, Debug)]
pub struct RoundTimes {
    current: Window,
    previous: Window,
    since: Moment,
    unread: u32,
    /// Zero until there are enough samples.
    p99_ns: u64,
    last_ns: u64,
}

#[derive(Clone, Debug)]
struct Window {
    buckets: [u32; BUCKETS],
    samples: u32,
}

impl Ttl {
    /// The shortest TTL that a lease may get.
    #[must_use]
    pub const fn ms_min(self) -> u32 {
        match self {
            Self::Fixed { ms } | Self::Adaptive { ms_min: ms, .. } => ms,
        }
    }

    /// The TTL for a round that begins now, in a set that allows `ms_longest`. A fixed TTL is not shortened,
    /// so that the endpoints refuse it.
    #[must_use]
    pub fn ms(self, rounds: &RoundTimes, ms_longest: u32) -> u32 {
        match self {
            Self::Fixed { ms } => ms,
            Self::Adaptive { ms_min, ms_max } => {
                let ms_min = ms_min.min(ms_longest);
                let ms_max = ms_max.min(ms_longest);
                rounds.p99_ns().map_or(ms_min, |p99_ns| adaptive_ttl_ms(p99_ns, ms_min, ms_max))
            }
        }
    }
}

impl RoundTimes {
    /// A histogram without rounds.
    #[must_use]
    pub const fn new(now: Moment) -> Self {
        Self { current: Window::EMPTY, previous: Window::EMPTY, since: now, unread: 0, p99_ns: 0, last_ns: 0 }
    }

    /// Records a round. A round without a majority counts with the time until it was given up.
    pub fn record(&mut self, now: Moment, round_ns: u64) {
        if now >= self.since.plus_ms(WINDOW_MS) {
            self.previous = std::mem::replace(&mut self.current, Window::EMPTY);
            self.since = now;
        }
        self.current.record(round_ns);
        self.last_ns = round_ns;
        self.unread += 1;
        if self.unread >= REFRESH || self.p99_ns == 0 {
            self.unread = 0;
            self.p99_ns = self.measure();
        }
    }

    /// The 99th percentile in nanoseconds, rounded up by at most a quarter. `None` until there are enough
    /// samples.
    #[must_use]
    pub fn p99_ns(&self) -> Option<u64> {
        (self.p99_ns > 0).then_some(self.p99_ns)
    }

    /// How long the next round may take, in nanoseconds: the 99th percentile, or the last round if that was slower. The
    /// percentile needs many rounds to notice a slower network.
    #[must_use]
    pub fn expected_ns(&self) -> u64 {
        self.p99_ns.max(self.last_ns)
    }

    /// The larger percentile of the two windows. The result follows a slower network at once, and a faster
    /// one after a window.
    fn measure(&self) -> u64 {
        if self.current.samples.saturating_add(self.previous.samples) < SAMPLES_MIN {
            return 0;
        }
        self.current.p99_ns().max(self.previous.p99_ns())
    }
}

impl Window {
    const EMPTY: Self = Self { buckets: [0; BUCKETS], samples: 0 };

    fn record(&mut self, round_ns: u64) {
        let count = &mut self.buckets[bucket(round_ns / 1_000)];
        *count = count.saturating_add(1);
        self.samples = self.samples.saturating_add(1);
    }

    /// The upper end of the bucket with the 99th percentile. Zero without samples.
    fn p99_ns(&self) -> u64 {
        let slower_max = self.samples / 100;
        let mut slower = 0;
        for (index, &count) in self.buckets.iter().enumerate().rev() {
            slower += count;
            if slower > slower_max {
                return end_us(index).saturating_mul(1_000);
            }
        }
        0
    }
}

/// The bucket for a time: its highest bit and the next two bits.
fn bucket(us: u64) -> usize {
    let us = us.max(1);
    let doublings = us.ilog2() as usize;
    let below = if doublings >= 2 { us >> (doublings - 2) } else { us << (2 - doublings) };
    (doublings * STEPS + (below & 3) as usize).min(BUCKETS - 1)
}

/// The upper end of a bucket.
const fn end_us(bucket: usize) -> u64 {
    let doublings = bucket / STEPS;
    let step = (bucket % STEPS) as u64;
    ((5 + step) << doublings).div_ceil(4)
}
