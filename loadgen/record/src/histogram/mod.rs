//! Histograms of nanoseconds: their common range, summaries, and one per second of a run.

pub(crate) mod phase;
mod spool;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use hdrhistogram::Histogram;
use hdrhistogram::serialization::{Deserializer, Serializer, V2Serializer};
use serde::{Deserialize, Serialize};

use crate::Phase;
use crate::histogram::spool::{Place, Spool};

const LOW_NS: u64 = 1_000;
/// Longer times are recorded as this value, which therefore means "at least".
const HIGH_NS: u64 = 60_000_000_000;
/// The same in microseconds.
pub const LONGEST_US: f64 = 60e6;
/// Significant digits.
const DIGITS: u8 = 3;

/// An empty histogram of nanoseconds, from a microsecond to a minute.
#[expect(clippy::expect_used, reason = "the crate accepts these constants, as every test shows")]
pub fn new_histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(LOW_NS, HIGH_NS, DIGITS).expect("constant bounds")
}

/// A histogram cannot be encoded, decoded, or added to others.
#[derive(Debug, thiserror::Error)]
#[error("a histogram is damaged: {0}")]
pub struct CodecError(String);

impl CodecError {
    pub fn new(cause: impl std::fmt::Debug) -> Self {
        Self(format!("{cause:?}"))
    }
}

fn encode(histogram: &Histogram<u64>) -> Result<Vec<u8>, CodecError> {
    let mut bytes = Vec::new();
    V2Serializer::new().serialize(histogram, &mut bytes).map_err(CodecError::new)?;
    Ok(bytes)
}

fn decode(mut bytes: &[u8]) -> Result<Histogram<u64>, CodecError> {
    Deserializer::new().deserialize(&mut bytes).map_err(CodecError::new)
}

/// The samples of a phase in one second, or in a part of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interval {
    /// Since the start of the measured part.
    pub second: u32,
    pub phase: Phase,
    /// In HdrHistogram's format V2, compressed or not.
    pub histogram: Vec<u8>,
}

impl Interval {
    pub fn new(second: u32, phase: Phase, histogram: &Histogram<u64>) -> Result<Self, CodecError> {
        Ok(Self { second, phase, histogram: encode(histogram)? })
    }
}

/// All samples of a run. Seconds are kept encoded in a temporary file, so that a long run takes no more memory.
#[derive(Debug, Default)]
pub struct Timeline {
    totals: BTreeMap<Phase, Histogram<u64>>,
    seconds: BTreeMap<(u32, Phase), Vec<Place>>,
    spool: Spool,
}

impl Timeline {
    /// Adds samples from a worker, in any order and without loss.
    pub fn add(&mut self, interval: Interval) -> Result<(), CodecError> {
        let Interval { second, phase, histogram } = interval;
        let samples = decode(&histogram)?;
        // A log has a line for each second without samples too.
        if samples.is_empty() {
            return Ok(());
        }
        self.totals.entry(phase).or_insert_with(new_histogram).add(samples).map_err(CodecError::new)?;
        let places = self.seconds.entry((second, phase)).or_insert_with(|| Vec::with_capacity(2));
        places.push(self.spool.push(&histogram));
        Ok(())
    }

    /// Adds the timeline of another machine.
    pub fn add_all(&mut self, other: &Self) -> Result<(), CodecError> {
        for (second, phase, histogram) in other.seconds() {
            self.add(Interval::new(second, phase, &histogram?)?)?;
        }
        Ok(())
    }

    /// Frees the totals of all other phases, which take 140 kB each. Their seconds stay.
    pub fn keep_only_total_of(&mut self, phase: Phase) {
        self.totals.retain(|of, _| *of == phase);
    }

    /// The phases that have samples.
    pub fn totals(&self) -> &BTreeMap<Phase, Histogram<u64>> {
        &self.totals
    }

    /// The histogram of a phase over the whole run. Empty if nothing was recorded.
    pub fn total(&self, phase: Phase) -> Histogram<u64> {
        self.totals.get(&phase).cloned().unwrap_or_else(new_histogram)
    }

    pub fn latency(&self, phase: Phase) -> Latency {
        self.totals.get(&phase).map(Latency::of).unwrap_or_default()
    }

    /// The margin of renewals over the whole run.
    pub fn slack(&self) -> Slack {
        self.totals.get(&Phase::RenewalSlack).map(Slack::of).unwrap_or_default()
    }

    /// The most samples of a phase in one second. `None` if it has none.
    pub fn most_in_a_second(&self, phase: Phase) -> Option<u64> {
        let seconds = self.seconds.iter().filter(|((_, of), _)| *of == phase);
        // `add` has decoded each of them before.
        seconds.flat_map(|(_, places)| self.sum(places)).map(|sum| sum.len()).max()
    }

    /// The histogram of a phase in these seconds.
    pub(crate) fn within(&self, seconds: Range<u32>, phase: Phase) -> Histogram<u64> {
        let places = seconds.filter_map(|second| self.seconds.get(&(second, phase))).flatten();
        // `add` has decoded each of them before.
        self.sum(&places.copied().collect::<Vec<_>>()).unwrap_or_else(|_| new_histogram())
    }

    /// Every second of every phase, in chronological order.
    pub fn seconds(&self) -> impl Iterator<Item = (u32, Phase, Result<Histogram<u64>, CodecError>)> {
        self.seconds.iter().map(|(&(second, phase), places)| (second, phase, self.sum(places)))
    }

    /// The seconds that have samples, in order.
    pub(crate) fn recorded_seconds(&self) -> impl Iterator<Item = u32> {
        self.seconds.keys().map(|(second, _)| *second).collect::<BTreeSet<u32>>().into_iter()
    }

    fn sum(&self, places: &[Place]) -> Result<Histogram<u64>, CodecError> {
        let mut sum = new_histogram();
        for place in places {
            let encoded = self.spool.get(*place).map_err(CodecError::new)?;
            sum.add(decode(&encoded)?).map_err(CodecError::new)?;
        }
        Ok(sum)
    }
}

/// A percentile with fewer samples beyond it depends more on chance than on the system.
const SAMPLES_BEYOND_MIN: u64 = 10;

/// Percentiles in microseconds. `None` if fewer than ten samples are beyond it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Latency {
    pub p50: Option<f64>,
    pub p90: Option<f64>,
    pub p99: Option<f64>,
    pub p999: Option<f64>,
    /// `None` if there are no samples.
    pub max: Option<f64>,
    pub count: u64,
}

/// The time left when renewals succeeded, in microseconds. Here, the small values matter.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Slack {
    /// The smallest margin. `None` if there are no samples.
    pub min: Option<f64>,
    /// One margin in a thousand was smaller.
    pub p001: Option<f64>,
    /// One margin in a hundred was smaller.
    pub p01: Option<f64>,
    /// Half of the margins were smaller.
    pub p50: Option<f64>,
    pub count: u64,
}

impl Latency {
    pub fn of(histogram: &Histogram<u64>) -> Self {
        Self {
            p50: percentile_us(histogram, 0.5),
            p90: percentile_us(histogram, 0.9),
            p99: percentile_us(histogram, 0.99),
            p999: percentile_us(histogram, 0.999),
            max: (!histogram.is_empty()).then(|| to_us(histogram.max())),
            count: histogram.len(),
        }
    }

    /// Percentiles of all `sent` acquisitions, of which this histogram has the granted ones. The others were
    /// slower than any of these, so a percentile that falls on them is `None`.
    pub fn of_sent(granted: &Histogram<u64>, sent: u64) -> Self {
        let sent = sent.max(granted.len());
        let percentile = |quantile: f64| {
            let among_granted = quantile * sent as f64 / granted.len().max(1) as f64;
            (is_enough(sent, quantile) && among_granted <= 1.0)
                .then(|| to_us(granted.value_at_quantile(among_granted)))
        };
        let max = (granted.len() == sent).then(|| Self::of(granted).max).flatten();
        let [p50, p90, p99, p999] = [0.5, 0.9, 0.99, 0.999].map(percentile);
        Self { p50, p90, p99, p999, max, count: sent }
    }
}

impl Slack {
    pub fn of(histogram: &Histogram<u64>) -> Self {
        Self {
            min: (!histogram.is_empty()).then(|| to_us(histogram.min())),
            p001: percentile_us(histogram, 0.001),
            p01: percentile_us(histogram, 0.01),
            p50: percentile_us(histogram, 0.5),
            count: histogram.len(),
        }
    }
}

/// The value at `quantile` in microseconds. `None` if too few samples are beyond it, on the side of the
/// nearer end.
pub(crate) fn percentile_us(histogram: &Histogram<u64>, quantile: f64) -> Option<f64> {
    is_enough(histogram.len(), quantile).then(|| to_us(histogram.value_at_quantile(quantile)))
}

fn is_enough(samples: u64, quantile: f64) -> bool {
    let beyond = samples as f64 * quantile.min(1.0 - quantile);
    // Allow for rounding: 1,000 x (1 - 0.99) is 10, but 9.999999999999998 as an `f64`.
    beyond + 1e-6 >= SAMPLES_BEYOND_MIN as f64
}

fn to_us(ns: u64) -> f64 {
    ns.min(HIGH_NS) as f64 / 1_000.0
}
