//! How evenly a lock renews its leases.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Phase, Timeline};

/// The renewals that had to wait for a client's token bucket, in the whole run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delays {
    pub count: u64,
    /// The sum of their waits.
    pub total_us: u64,
}

/// How many renewals ended in each tenth of a second of the measured part. A whole second would hide a short burst.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewalTimes(BTreeMap<u64, u64>);

impl RenewalTimes {
    pub fn record(&mut self, after_ns: u64) {
        *self.0.entry(after_ns / 100_000_000).or_default() += 1;
    }

    /// Adds those of a worker.
    pub fn add(&mut self, other: Self) {
        other.0.into_iter().for_each(|(tenth, count)| *self.0.entry(tenth).or_default() += count);
    }

    /// The most in one tenth. `None` if there were none.
    pub fn peak(&self) -> Option<u64> {
        self.0.values().copied().max()
    }
}

/// The peak of renewals, against the rate that the leases need.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct RenewalRate {
    /// The most renewals that ended within one second of the run.
    pub peak_per_s: u64,
    /// The mean rate if each lease were renewed after every half of its TTL.
    pub needed_per_s: f64,
    pub delayed: Delays,
}

impl RenewalRate {
    /// `None` unless leases needed renewals, and got some. `length` is that of the measured part, through which the nodes
    /// held `kept` more leases.
    pub fn of(
        timeline: &Timeline,
        kept: u64,
        ttl: Duration,
        length: Duration,
        delayed: Delays,
    ) -> Option<Self> {
        let every_ns = u64::try_from(ttl.as_nanos() / 2).unwrap_or(u64::MAX).max(1);
        let holds = timeline.total(Phase::Hold);
        let needed: u64 = holds
            .iter_recorded()
            .map(|hold| hold.value_iterated_to() / every_ns * hold.count_at_value())
            .sum();
        if needed + kept == 0 || length.is_zero() {
            return None;
        }
        let needed_per_s = needed as f64 / length.as_secs_f64() + kept as f64 * 1e9 / every_ns as f64;
        let peak_per_s = timeline.most_in_a_second(Phase::Renew)?;
        Some(Self { peak_per_s, needed_per_s, delayed })
    }
}

impl fmt::Display for RenewalRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { peak_per_s, needed_per_s, delayed: Delays { count, total_us } } = *self;
        let ratio = peak_per_s as f64 / needed_per_s;
        let needed = crate::text::per_second(needed_per_s);
        write!(f, "Renewals peaked at {peak_per_s}/s, {ratio:.2} times the {needed} that the leases need.")?;
        if count > 0 {
            let mean_ms = total_us as f64 / 1e3 / count as f64;
            write!(f, " The token bucket delayed {count} of them, by {mean_ms:.1} ms on average.")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Interval, new_histogram};

    fn rate(hold_ms: u64, renewals: &[(u32, u64)]) -> Option<RenewalRate> {
        let mut timeline = Timeline::default();
        let mut add = |second, phase, ms: u64, count| {
            let mut lengths = new_histogram();
            lengths.record_n(ms * 1_000_000, count).unwrap();
            timeline.add(Interval::new(second, phase, &lengths).unwrap()).unwrap();
        };
        add(0, Phase::Hold, hold_ms, 100);
        renewals.iter().for_each(|&(second, count)| add(second, Phase::Renew, 1, count));
        let delayed = Delays { count: 4, total_us: 10_000 };
        RenewalRate::of(&timeline, 0, Duration::from_secs(1), Duration::from_secs(2), delayed)
    }

    #[test]
    fn the_peak_is_that_of_all_workers_together() {
        assert_eq!(
            rate(2_200, &[(0, 200), (1, 150), (1, 150)]).unwrap().to_string(),
            "Renewals peaked at 300/s, 1.50 times the 200.0/s that the leases need. \
             The token bucket delayed 4 of them, by 2.5 ms on average."
        );
    }

    #[test]
    fn short_holds_and_locks_without_renewal_have_no_rate() {
        assert_eq!((rate(400, &[(0, 1)]), rate(2_200, &[])), (None, None));
    }
}
