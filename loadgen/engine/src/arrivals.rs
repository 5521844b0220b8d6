//! Draws the arrivals of a run from its seed, or replays a trace. They are the same for every lock, in every process, on every
//! machine.
//!
//! This uses `libm`, because the last bit of a logarithm may differ between systems.

use std::iter::Peekable;
use std::time::Duration;

use loadgen_record::Skew;
use rand::RngExt;
use rand::distr::weighted::WeightedIndex;
use rand::distr::{Distribution, Uniform};
use rand::rngs::ChaCha8Rng;

use crate::plan::{Arrival, Plan};
use crate::scenario::{self, Arrivals, Hold, Rows, Stretch};
use crate::system::clock::duration_ns;

/// The streams of the random generator. With separate streams, an additional draw in one does not change the
/// others.
#[derive(Clone, Copy, Debug)]
#[repr(u64)]
pub(crate) enum Stream {
    Gaps = 1,
    Nodes = 2,
    Keys = 3,
    // Faults count their streams upwards.
    Holds = u64::MAX,
}

/// The random generator for one purpose.
pub(crate) fn generator(seed: u64, stream: Stream) -> ChaCha8Rng {
    scenario::generator(seed, stream as u64)
}

/// All arrivals of a run, ordered by due time.
pub(crate) struct Schedule {
    of_load: Peekable<OfLoad>,
    added: Peekable<std::vec::IntoIter<Arrival>>,
}

/// The arrivals that are drawn or replayed.
struct OfLoad {
    arrivals: Arrivals,
    length_ns: u64,
    count: u64,
    /// The expected number of arrivals so far.
    clock: f64,
    rates: Rates,
    gaps: ChaCha8Rng,
    nodes: (ChaCha8Rng, Uniform<u32>),
    keys: (ChaCha8Rng, Keys),
    /// No distribution if a trace has the holds.
    holds: (ChaCha8Rng, Option<Hold>),
    /// The rows of a trace, and when the first is due. Their nodes are drawn.
    trace: Option<(Rows, Duration)>,
}

/// The distribution of the keys.
#[derive(Debug)]
enum Keys {
    /// Draws the same keys as equal weights would, without searching a table of them.
    Uniform(Uniform<f64>),
    Weighted(WeightedIndex<f64>),
}

impl Keys {
    fn new(keys: u32, skew: Skew) -> Result<Self, String> {
        match skew {
            Skew::Uniform => {
                Uniform::new(0.0, f64::from(keys)).map(Self::Uniform).map_err(|error| error.to_string())
            }
            _ => {
                WeightedIndex::new(weights(keys, skew)).map(Self::Weighted).map_err(|error| error.to_string())
            }
        }
    }

    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "it is below the number of keys"
    )]
    fn sample(&self, random: &mut ChaCha8Rng) -> u32 {
        match self {
            Self::Uniform(keys) => keys.sample(random) as u32,
            Self::Weighted(keys) => keys.sample(random) as u32,
        }
    }
}

/// No arrivals can be drawn from this plan.
#[derive(Debug, thiserror::Error)]
#[error("no arrivals can be drawn: {0}")]
pub(crate) struct ScheduleError(String);

impl Schedule {
    pub(crate) fn new(plan: &Plan) -> Result<Self, ScheduleError> {
        Ok(Self { of_load: OfLoad::new(plan)?.peekable(), added: plan.added.clone().into_iter().peekable() })
    }
}

impl Iterator for Schedule {
    type Item = Arrival;

    fn next(&mut self) -> Option<Arrival> {
        let comes_first = |added: &Arrival| self.of_load.peek().is_none_or(|own| added.due_ns < own.due_ns);
        self.added.next_if(comes_first).or_else(|| self.of_load.next())
    }
}

impl OfLoad {
    fn new(plan: &Plan) -> Result<Self, ScheduleError> {
        let nodes =
            Uniform::new(0, plan.load.nodes).map_err(|error| ScheduleError(format!("nodes: {error}")))?;
        let until = if plan.repeats_trace { plan.load.duration } else { Duration::ZERO };
        let rows = plan.trace.as_ref().map(|trace| trace.rows_until(plan.seed, until)).transpose();
        let rows = rows.map_err(|error| ScheduleError(format!("the trace's temporary file: {error}")))?;
        let keys = Keys::new(plan.load.keys, if rows.is_some() { Skew::Uniform } else { plan.load.skew })
            .map_err(|error| ScheduleError(format!("keys: {error}")))?;
        if !plan.load.rate_per_s.is_finite() || plan.load.rate_per_s <= 0.0 {
            return Err(ScheduleError(format!("a rate of {} a second", plan.load.rate_per_s)));
        }
        Ok(Self {
            arrivals: plan.load.arrivals,
            length_ns: plan.load.length_ns(),
            count: 0,
            clock: 0.0,
            rates: Rates::new(plan.load.stretches()),
            gaps: generator(plan.seed, Stream::Gaps),
            nodes: (generator(plan.seed, Stream::Nodes), nodes),
            keys: (generator(plan.seed, Stream::Keys), keys),
            holds: (generator(plan.seed, Stream::Holds), plan.drawn_hold()),
            trace: rows.map(|rows| (rows, plan.load.warm_up)),
        })
    }

    fn next_due_ns(&mut self) -> u64 {
        self.count += 1;
        match self.arrivals {
            // Count the arrivals instead of adding gaps, which would accumulate rounding errors.
            #[expect(clippy::cast_precision_loss, reason = "exact below 2^53 arrivals")]
            Arrivals::Constant => self.clock = self.count as f64,
            // 1 - u is in (0, 1], so the logarithm is finite.
            Arrivals::Poisson => self.clock -= libm::log(1.0 - self.gaps.random::<f64>()),
        }
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "saturates; never negative"
        )]
        let due_ns = (self.rates.seconds_until(self.clock) * 1e9) as u64;
        due_ns
    }
}

/// Converts a number of arrivals to a time, one section of the profile after the other.
#[derive(Debug)]
struct Rates {
    stretches: std::vec::IntoIter<Stretch>,
    current: Option<Stretch>,
    /// The time and the arrivals before the current section.
    before_s: f64,
    before: f64,
}

impl Rates {
    fn new(stretches: Vec<Stretch>) -> Self {
        let mut stretches = stretches.into_iter();
        let current = stretches.next();
        Self { stretches, current, before_s: 0.0, before: 0.0 }
    }

    /// The time at which this many arrivals are due. Must be called with increasing numbers. Infinite after
    /// the last section.
    fn seconds_until(&mut self, arrivals: f64) -> f64 {
        while let Some(stretch) = self.current {
            let here = stretch.arrivals();
            if arrivals < self.before + here {
                return self.before_s + within(stretch, arrivals - self.before);
            }
            self.before += here;
            self.before_s += stretch.length_s;
            self.current = self.stretches.next();
        }
        f64::INFINITY
    }
}

/// The time within a section at which this many of its arrivals are due: the root of `slope / 2 t^2 + from t
/// = arrivals`, in a form that does not subtract nearly equal numbers.
fn within(stretch: Stretch, arrivals: f64) -> f64 {
    let slope = (stretch.to_per_s - stretch.from_per_s) / stretch.length_s;
    let root = libm::sqrt((stretch.from_per_s * stretch.from_per_s + 2.0 * slope * arrivals).max(0.0));
    2.0 * arrivals / (stretch.from_per_s + root).max(f64::MIN_POSITIVE)
}

impl Iterator for OfLoad {
    type Item = Arrival;

    fn next(&mut self) -> Option<Arrival> {
        let (due_ns, key, hold) = match &mut self.trace {
            Some((rows, start)) => {
                rows.next().map(|(due, key, hold)| (duration_ns(*start + due), key, hold))?
            }
            None => (self.next_due_ns(), self.keys.1.sample(&mut self.keys.0), Duration::ZERO),
        };
        let hold = self.holds.1.map_or(hold, |law| law.at(self.holds.0.random()));
        let node = self.nodes.1.sample(&mut self.nodes.0);
        (due_ns < self.length_ns).then_some(Arrival { due_ns, node, key, hold })
    }
}

fn weights(keys: u32, skew: Skew) -> Vec<f64> {
    let rank = |key: u32| f64::from(key) + 1.0;
    let others = f64::from(keys.saturating_sub(1)).max(1.0);
    (0..keys)
        .map(|key| match skew {
            Skew::Uniform => 1.0,
            Skew::Zipf(exponent) => libm::pow(rank(key), -exponent),
            Skew::Hot(share) if key == 0 => share,
            Skew::Hot(share) => (1.0 - share) / others,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::locks::NONE;
    use crate::scenario::{Load, find};

    fn plan(arrivals: Arrivals, skew: Skew, seed: u64) -> Plan {
        let load = Load {
            rate_per_s: 2_000.0,
            arrivals,
            skew,
            warm_up: Duration::from_secs(1),
            duration: Duration::from_secs(8),
            cool_down: Duration::from_secs(1),
            ..Load::default()
        };
        Plan { load, ..Plan::of(find("calm").unwrap(), NONE, seed) }
    }

    fn drawn(arrivals: Arrivals, skew: Skew, seed: u64) -> Vec<Arrival> {
        Schedule::new(&plan(arrivals, skew, seed)).expect("a drawable plan").collect()
    }

    #[test]
    fn a_seed_gives_the_same_arrivals_again_and_another_seed_others() {
        let first = drawn(Arrivals::Poisson, Skew::Zipf(1.0), 7);
        assert_eq!(first, drawn(Arrivals::Poisson, Skew::Zipf(1.0), 7));
        assert_ne!(first, drawn(Arrivals::Poisson, Skew::Zipf(1.0), 8));
        assert!(first.is_sorted_by_key(|arrival| arrival.due_ns));
    }

    #[test]
    fn uniform_keys_are_those_of_equal_weights() {
        assert_eq!(drawn(Arrivals::Poisson, Skew::Uniform, 7), drawn(Arrivals::Poisson, Skew::Zipf(0.0), 7));
    }

    #[test]
    fn another_skew_moves_no_arrival_and_no_node() {
        let uniform = drawn(Arrivals::Poisson, Skew::Uniform, 7);
        let hot = drawn(Arrivals::Poisson, Skew::Hot(0.9), 7);
        let places = |arrivals: &[Arrival]| arrivals.iter().map(|a| (a.due_ns, a.node)).collect::<Vec<_>>();
        assert_eq!(places(&uniform), places(&hot));
    }

    #[test]
    fn poisson_arrivals_have_the_mean_and_the_spread_of_their_law() {
        let arrivals = drawn(Arrivals::Poisson, Skew::Uniform, 11);
        let gaps: Vec<f64> =
            arrivals.windows(2).map(|pair| (pair[1].due_ns - pair[0].due_ns) as f64).collect();
        let mean = gaps.iter().sum::<f64>() / gaps.len() as f64;
        let variance = gaps.iter().map(|gap| (gap - mean).powi(2)).sum::<f64>() / gaps.len() as f64;
        // With 20,000 arrivals, the mean is within 4 standard errors (0.7 % each) of 500 us.
        assert!((mean / 500_000.0 - 1.0).abs() < 0.03, "mean gap {mean} ns");
        assert!(
            (variance.sqrt() / mean - 1.0).abs() < 0.05,
            "an exponential law's deviation equals its mean"
        );
    }

    #[test]
    fn constant_arrivals_are_evenly_spaced() {
        let arrivals = drawn(Arrivals::Constant, Skew::Uniform, 11);
        assert_eq!(arrivals.len(), 19_999, "10 s at 2,000 a second, the last instant left out");
        assert!(arrivals.windows(2).all(|pair| (pair[1].due_ns - pair[0].due_ns).abs_diff(500_000) <= 1));
    }

    #[test]
    fn a_profile_moves_the_arrivals_where_it_says() {
        let counts = |profile: &str| {
            let mut plan = plan(Arrivals::Constant, Skew::Uniform, 5);
            plan.load.profile = profile.parse().unwrap();
            let arrivals: Vec<Arrival> = Schedule::new(&plan).unwrap().collect();
            let between = |from_s: u64, to_s: u64| {
                let range = from_s * 1_000_000_000..to_s * 1_000_000_000;
                arrivals.iter().filter(|arrival| range.contains(&arrival.due_ns)).count()
            };
            assert!(arrivals.is_sorted_by_key(|arrival| arrival.due_ns));
            [between(0, 1), between(1, 5), between(5, 9), between(9, 10)]
        };
        let near = |profile: &str, expected: [usize; 4]| {
            let found = counts(profile);
            let off = found.iter().zip(expected).map(|(found, expected)| found.abs_diff(expected)).max();
            assert!(off <= Some(2), "{profile}: {found:?} for {expected:?}");
        };
        near("ramp:4000", [2_000, 10_000, 14_000, 4_000]);
        near("ramp:1000", [2_000, 7_000, 5_000, 1_000]);
        near("step:4000,2", [2_000, 8_000, 16_000, 4_000]);
        near("spike:10000,4s,2s", [2_000, 8_000, 24_000, 2_000]);
        near("stages:2s@500,2s@0,2s@0-3000,1s@3000-1000", [500, 1_000, 6_000, 1_000]);
        near("stages:16s@100-1700", [100, 1_200, 2_800, 900]);
    }

    #[test]
    fn holds_have_the_mean_and_the_limits_of_their_law_and_move_no_arrival() {
        for (law, least_ms, most_ms) in [("exp:20ms", 0, 200), ("uniform:10ms-30ms", 10, 30)] {
            let mut plan = plan(Arrivals::Poisson, Skew::Uniform, 7);
            plan.load.hold = law.parse().unwrap();
            let mut holds: Vec<Duration> =
                Schedule::new(&plan).unwrap().map(|arrival| arrival.hold).collect();
            holds.sort();
            let mean_s = holds.iter().sum::<Duration>().as_secs_f64() / holds.len() as f64;
            assert!((mean_s / 0.02 - 1.0).abs() < 0.03, "{law}: {mean_s}");
            assert_eq!((holds[0].as_millis(), plan.longest_hold().as_millis()), (least_ms, most_ms));
            assert!(holds.last() <= Some(&plan.longest_hold()));
            let fixed = Schedule::new(&plan)
                .unwrap()
                .map(|arrival| Arrival { hold: Duration::from_millis(2), ..arrival });
            assert!(fixed.eq(drawn(Arrivals::Poisson, Skew::Uniform, 7)));
        }
    }

    #[test]
    fn skews_give_the_first_key_its_share() {
        let share = |skew| {
            let arrivals = drawn(Arrivals::Poisson, skew, 3);
            arrivals.iter().filter(|arrival| arrival.key == 0).count() as f64 / arrivals.len() as f64
        };
        assert!((share(Skew::Hot(0.9)) - 0.9).abs() < 0.02);
        // The 200th harmonic number is 5.878.
        assert!((share(Skew::Zipf(1.0)) - 1.0 / 5.878).abs() < 0.02);
        assert!(share(Skew::Uniform) < 0.02);
    }
}
