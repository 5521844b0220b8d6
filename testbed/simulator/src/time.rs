//! The checker's clock, which no fault affects, and the clocks of hosts and servers.

use std::fmt;

use leasehold_proto::Moment;
use serde::{Deserialize, Serialize};

/// Nanoseconds in a millisecond.
pub const NS_PER_MS: u64 = 1_000_000;

/// A moment on the checker's clock, in nanoseconds since the run began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct At(pub u64);

impl At {
    /// Never.
    pub const NEVER: Self = Self(u64::MAX);

    /// The moment `ms` milliseconds after the start.
    #[must_use]
    pub const fn from_ms(ms: u64) -> Self {
        Self(ms * NS_PER_MS)
    }

    /// The whole seconds since the start.
    #[must_use]
    pub const fn whole_s(self) -> u64 {
        self.0 / (1_000 * NS_PER_MS)
    }

    /// The moment `ns` nanoseconds later.
    #[must_use]
    pub const fn plus_ns(self, ns: u64) -> Self {
        Self(self.0.saturating_add(ns))
    }

    /// The moment `ms` milliseconds later.
    #[must_use]
    pub const fn plus_ms(self, ms: u64) -> Self {
        self.plus_ns(ms.saturating_mul(NS_PER_MS))
    }

    /// The moment `ms` milliseconds earlier, or the start if that would be before it.
    #[must_use]
    pub const fn minus_ms(self, ms: u64) -> Self {
        Self(self.0.saturating_sub(ms.saturating_mul(NS_PER_MS)))
    }

    /// Nanoseconds since `earlier`. Zero if `earlier` is later.
    #[must_use]
    pub const fn ns_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl fmt::Display for At {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::NEVER {
            return f.write_str("never");
        }
        let us = self.0 / 1_000;
        write!(f, "{}.{:06}", us / 1_000_000, us % 1_000_000)
    }
}

/// A clock with a constant rate since its last change.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// When the clock last changed, on both clocks.
    since: At,
    reading_ns: u64,
    /// How much faster the clock runs, in millionths.
    rate_ppm: i64,
}

impl Clock {
    /// A clock that shows `reading_ns` at the start.
    #[must_use]
    pub const fn new(reading_ns: u64, rate_ppm: i64) -> Self {
        Self { since: At(0), reading_ns, rate_ppm }
    }

    /// The reading of the clock, in nanoseconds.
    #[must_use]
    pub fn read_ns(&self, at: At) -> u64 {
        let passed = i64::try_from(at.ns_since(self.since)).unwrap_or(i64::MAX);
        // Split the product so that it cannot overflow.
        let gained = passed / 1_000_000 * self.rate_ppm + passed % 1_000_000 * self.rate_ppm / 1_000_000;
        self.reading_ns.saturating_add_signed(passed.saturating_add(gained))
    }

    /// The reading as a moment on a holder's clock.
    #[must_use]
    pub fn moment(&self, at: At) -> Moment {
        Moment::from_nanos(self.read_ns(at))
    }

    /// When the clock shows `moment`, but not before its last change.
    #[must_use]
    pub fn at(&self, moment: Moment) -> At {
        let ahead = moment.as_nanos().saturating_sub(self.reading_ns);
        let rate = u64::try_from(1_000_000 + self.rate_ppm).unwrap_or(1).max(1);
        let mut passed = ahead / rate * 1_000_000 + ahead % rate * 1_000_000 / rate;
        // Correct rounding errors of a few nanoseconds.
        while passed > 0 && self.read_ns(self.since.plus_ns(passed - 1)) >= moment.as_nanos() {
            passed -= 1;
        }
        while self.read_ns(self.since.plus_ns(passed)) < moment.as_nanos() {
            passed += 1;
        }
        self.since.plus_ns(passed)
    }

    /// Changes the rate.
    pub fn set_rate(&mut self, now: At, rate_ppm: i64) {
        *self = Self { since: now, reading_ns: self.read_ns(now), rate_ppm };
    }

    /// Steps the clock.
    pub fn step_ns(&mut self, now: At, step_ns: i64) {
        let reading_ns = self.read_ns(now).saturating_add_signed(step_ns);
        *self = Self { since: now, reading_ns, rate_ppm: self.rate_ppm };
    }

    /// Stops the clock between `since` and now, because the machine was frozen.
    pub fn stand_still(&mut self, since: At, now: At) {
        *self = Self { since: now, reading_ns: self.read_ns(since), rate_ppm: self.rate_ppm };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_directions_of_a_clock_agree() {
        for rate_ppm in [-9_900, -37, 0, 1, 4_900, 20_000] {
            let mut clock = Clock::new(5_000_000_123, rate_ppm);
            clock.step_ns(At::from_ms(3), -1_000_000);
            for ns in (3_000_000..900_000_000).step_by(7_777_777) {
                let moment = clock.moment(At(ns));
                let at = clock.at(moment);
                assert!(at <= At(ns) && clock.moment(at) == moment, "{rate_ppm} {ns}");
                assert!(clock.read_ns(At(at.0 - 1)) < moment.as_nanos() || at.0 <= 3_000_000);
            }
        }
    }
}
