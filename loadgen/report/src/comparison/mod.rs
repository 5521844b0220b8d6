//! Compares groups of runs, or of HDR files, and finds the differences in speed that are more than noise.
//!
//! Counts are summed over all runs of a group, and measured values are medians. People get one [`Reading`] of each,
//! which is marked if it may be off. Programs get a [`Sample`], which has the valid and the invalid runs apart.
//!
//! - `group`, `files`: the two kinds of sides. `workload`: whether runs can be compared.
//! - `metric`: the figures. `statistics`: whether a difference is more than noise. `threshold`: `--fail-if`.
//! - `answer`: what changed, in one line. `text`: the comparison of runs for people. `export`: JSON and CSV.

mod answer;
mod export;
mod files;
mod group;
mod metric;
mod statistics;
mod text;
mod threshold;
mod workload;

pub use answer::answers;
pub use export::{csv, json};
pub use files::{FileGroup, file_notes, percentile_table};
pub use group::Group;
pub(crate) use metric::Figure;
pub use metric::Metric;
pub use statistics::median;
pub use text::{compare, notes, sentences};
pub(crate) use text::{figures, verdict_lines};
pub use threshold::{Missed, Threshold};
#[cfg(test)]
pub(crate) use workload::NotComparable;
pub use workload::{Varied, check_same_workload, workload_differences};

use loadgen_record::Count;

use statistics::{Rise, rise, shift};

/// The fewest runs of each side that can show a difference.
const RUNS_MIN: usize = 5;

/// Repeated measurements of one thing.
pub trait Side {
    fn name(&self) -> &str;

    /// What was measured: a lock, or a tag in HDR files. Sides with the same subject are compared with each other.
    fn subject(&self) -> &str;

    /// The values of a measured figure.
    fn sample(&self, metric: &Metric) -> Sample;

    /// The values that people are shown.
    fn reading(&self, metric: &Metric) -> Reading {
        Reading { values: self.sample(metric).valid, may_be_off: false }
    }

    /// What the lock's own percentile is at least, and at most, by the runs that can tell.
    fn limits(&self, metric: &Metric) -> [Option<f64>; 2] {
        [self.value(metric); 2]
    }

    /// What disturbed the measurements.
    fn disturbances(&self) -> String;

    /// The sum of a count over all runs. `None` if the figure is no count, or does not apply.
    fn pooled(&self, _metric: &Metric) -> Option<Count> {
        None
    }

    /// Why a count of no violations means nothing, if a run fails for that.
    fn untested_because(&self) -> Option<String> {
        None
    }

    /// Whether some runs are of an older version, which counted late grants in their rate.
    fn counts_late_grants(&self) -> bool {
        false
    }

    /// The rate of a count, or the median of a measured figure in the valid runs.
    fn value(&self, metric: &Metric) -> Option<f64> {
        match metric.figure {
            Figure::Counted(_) => self.pooled(metric)?.rate,
            _ => median(&self.sample(metric).valid),
        }
    }
}

/// The values of one figure that stand for a side.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Reading {
    /// Empty if one of the runs has no value.
    pub(crate) values: Vec<f64>,
    /// Whether one of them has a mark in its own run.
    pub(crate) may_be_off: bool,
}

/// The values of one figure in several runs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Sample {
    /// Those of the valid runs. Empty if one has no value, because a median over the others would be misleading.
    pub(crate) valid: Vec<f64>,
    pub(crate) valid_runs: usize,
    /// Those of the invalid and interrupted runs that have one.
    pub(crate) invalid: Vec<f64>,
    pub(crate) invalid_runs: usize,
    /// Whether there are invalid runs, and what made them so does not matter to this figure.
    pub(crate) unaffected: bool,
}

impl Sample {
    /// Sorts the values of runs by whether each run is valid.
    fn of(runs: impl IntoIterator<Item = (bool, Option<f64>)>) -> Self {
        let (valid, invalid): (Vec<_>, Vec<_>) = runs.into_iter().partition(|(is_valid, _)| *is_valid);
        Self {
            valid_runs: valid.len(),
            invalid_runs: invalid.len(),
            valid: valid.into_iter().map(|(_, value)| value).collect::<Option<_>>().unwrap_or_default(),
            invalid: invalid.into_iter().filter_map(|(_, value)| value).collect(),
            unaffected: false,
        }
    }
}

/// The significance of a difference in speed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Certainty {
    /// The interval does not contain zero.
    Shown,
    /// The difference is smaller than the variation between runs.
    Noise,
    /// More runs are needed to decide.
    Undecided,
}

impl Certainty {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Shown => "shown",
            Self::Noise => "noise",
            Self::Undecided => "undecided",
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Difference {
    /// Relative to the first group's value.
    pub(crate) change: f64,
    /// Contains the true change. All intervals of a comparison are right together with a probability of 95 %.
    pub(crate) interval: Option<(f64, f64)>,
    pub(crate) certainty: Certainty,
}

/// The smallest and the largest value.
pub(crate) fn ends(values: &[f64]) -> (f64, f64) {
    values
        .iter()
        .fold((f64::INFINITY, f64::NEG_INFINITY), |(low, high), value| (low.min(*value), high.max(*value)))
}

/// The side that the one at this position is compared with: the first of the same subject. If every subject has only
/// one side, all others are compared with the first.
pub fn baseline<S: Side>(sides: &[S], at: usize) -> Option<&S> {
    let twin = |at: usize| sides[..at].iter().find(|side| side.subject() == sides[at].subject());
    twin(at).or_else(|| sides[..at].first().filter(|_| (1..sides.len()).all(|at| twin(at).is_none())))
}

/// Each side that has a baseline, after that baseline.
pub(crate) fn pairs<S: Side>(sides: &[S]) -> Vec<(&S, &S)> {
    sides.iter().enumerate().filter_map(|(at, side)| Some((baseline(sides, at)?, side))).collect()
}

/// The difference of `b` from `a` in their valid runs. `None` if either has no value above zero, if neither has a
/// bound, or if they count differently.
pub(crate) fn difference<S: Side>(metric: &Metric, a: &S, b: &S) -> Option<Difference> {
    between(&a.sample(metric).valid, &b.sample(metric).valid).filter(|_| count_alike(metric, a, b))
}

/// The difference of the medians that people are shown. It is undecided if one of them may be off.
fn shown_difference<S: Side>(metric: &Metric, a: &S, b: &S) -> Option<Difference> {
    let (of_a, of_b) = (a.reading(metric), b.reading(metric));
    let found = between(&of_a.values, &of_b.values).filter(|_| count_alike(metric, a, b))?;
    let certainty = if of_a.may_be_off || of_b.may_be_off { Certainty::Undecided } else { found.certainty };
    Some(Difference { change: median(&of_b.values)? / median(&of_a.values)? - 1.0, certainty, ..found })
}

fn count_alike<S: Side>(metric: &Metric, a: &S, b: &S) -> bool {
    metric.name != "rate" || a.counts_late_grants() == b.counts_late_grants()
}

fn between(a: &[f64], b: &[f64]) -> Option<Difference> {
    if [a, b].iter().all(|values| median(values) == Some(f64::INFINITY)) {
        return None;
    }
    // Use logarithms, because the ratio of values matters. A time without a bound is longer than any other.
    let logs = |values: &[f64]| -> Option<Vec<f64>> {
        values.iter().map(|value| (*value > 0.0).then(|| value.min(f64::MAX).ln())).collect()
    };
    let (of_a, of_b) = (logs(a)?, logs(b)?);
    let shift = shift(&of_a, &of_b)?;
    let certainty = match shift.interval {
        Some((low, high)) if low > 0.0 || high < 0.0 => Certainty::Shown,
        // What would fail a rule about this figure alone is not called noise.
        _ if rise(&of_a, &of_b) == Rise::Noise && rise(&of_b, &of_a) == Rise::Noise => Certainty::Noise,
        _ => Certainty::Undecided,
    };
    Some(Difference {
        change: shift.estimate.exp_m1(),
        interval: shift.interval.map(|(low, high)| (low.exp_m1(), high.exp_m1())),
        certainty,
    })
}

/// The cell for the difference of `b` from `a` in a measured figure. Empty if there is none.
fn difference_cell<S: Side>(metric: &Metric, a: &S, b: &S) -> String {
    match shown_difference(metric, a, b) {
        Some(Difference { change, certainty, .. })
            if metric.is_claimed() || a.reading(metric).may_be_off || b.reading(metric).may_be_off =>
        {
            format!("{}, {}", changed(change), certainty.name())
        }
        Some(Difference { change, .. }) => changed(change),
        None => String::new(),
    }
}

/// A change as text: `+12.0 %`, or `25 times` for a factor of at least ten.
fn changed(change: f64) -> String {
    match change + 1.0 {
        factor if factor < 10.0 => format!("{:+.1} %", change * 100.0),
        factor if factor < 1e9 => format!("{factor:.0} times"),
        _ => "without a bound".to_owned(),
    }
}
