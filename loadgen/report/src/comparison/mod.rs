//! Compares groups of runs, or of HDR files, and finds the differences in speed that are more than noise.
//!
//! Counts are summed over all runs of a group, and measured values are medians. People get one [`Reading`] of each,
//! which is marked if it may be off. Rules get a [`Sample`], which has the runs with and without a mark apart.
//!
//! - `group`, `files`: the two kinds of sides. `workload`: whether runs can be compared.
//! - `metric`: the figures. `statistics`: whether a difference is more than noise. `threshold`: `--fail-if`.
//! - `turns`: when runs on a busy machine decide all the same. `failure`: runs that keep a difference from being noise.
//! - `answer`: the first lines. `doubt`: what remains open. `notes`: what else a reader must know.
//! - `brief`: the comparison of runs that fits a screen. `text`: that with all figures. `export`: JSON and CSV.

mod answer;
mod brief;
mod doubt;
mod export;
mod failure;
mod files;
mod group;
mod metric;
mod notes;
mod statistics;
mod text;
mod threshold;
mod turns;
mod workload;

pub use answer::{answers, opening};
pub(crate) use answer::{grant_lines, load_line, safety_line};
pub use brief::{brief, cell};
pub use doubt::{Marks, doubt};
pub use export::{csv, json};
pub use files::{FileGroup, disturbed_files, file_notes, percentile_table};
pub use group::Group;
pub(crate) use metric::Figure;
pub use metric::Metric;
pub use notes::notes;
pub use statistics::median;
pub use text::{compare, estimate_note, sentences};
pub(crate) use text::{figures, verdict_lines};
pub use threshold::{Missed, Passed, Threshold};
#[cfg(test)]
pub(crate) use workload::NotComparable;
pub use workload::{Varied, check_same_workload, workload_differences};

use loadgen_record::Count;

use failure::Failure;
pub use statistics::Certainty;
use statistics::{rise, shift};
use turns::Turns;

/// The fewest runs of each side that can show a difference.
const RUNS_MIN: usize = 5;

/// Repeated measurements of one thing.
pub trait Side: Sized {
    fn name(&self) -> &str;

    /// What was measured: a lock, or a tag in HDR files. Sides with the same subject are compared with each other.
    fn subject(&self) -> &str;

    /// The values of a measured figure.
    fn sample(&self, metric: &Metric) -> Sample;

    /// The same for JSON and CSV, which part the runs by the field `valid` of their files.
    fn exported(&self, metric: &Metric) -> Sample {
        self.sample(metric)
    }

    /// The values that people are shown.
    fn reading(&self, metric: &Metric) -> Reading;

    /// All runs of both sides, if too few have no mark, but they took turns.
    fn turns_with(&self, _other: &Self, _metric: &Metric) -> Option<[Turns; 2]> {
        None
    }

    /// Whether it tells when its runs took place.
    fn can_take_turns(&self) -> bool {
        false
    }

    /// Whether faults were planned, or servers were down. A lower rate does not help against those.
    fn has_faults(&self) -> bool {
        false
    }

    /// What a user changes for another rate.
    fn rate_option(&self) -> &'static str {
        "rate"
    }

    /// What the lock's own percentile is at least, and at most, by the runs that can tell.
    fn limits(&self, metric: &Metric) -> [Option<f64>; 2] {
        [self.value(metric); 2]
    }

    /// What disturbed the measurements.
    fn disturbances(&self) -> String;

    /// Why figures of these sides have a mark. `None` if nothing disturbed them.
    fn marks(sides: &[Self]) -> Option<Marks>;

    /// The sum of a count over all runs. `None` if the figure is no count, or does not apply.
    fn pooled(&self, _metric: &Metric) -> Option<Count> {
        None
    }

    /// Why a count of no violations means nothing, if a run fails for that.
    fn untested_because(&self) -> Option<String> {
        None
    }

    /// How runs went wrong, as far as that matters to this figure.
    fn failures(&self, metric: &Metric) -> Vec<Failure>;

    /// Whether most runs were not served.
    fn has_failed(&self) -> bool {
        false
    }

    /// Whether some runs are of an older version, which counted late grants in their rate.
    fn counts_late_grants(&self) -> bool {
        false
    }

    /// The rate of a count, or the median of a measured figure in the runs without a mark.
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
    /// Those of the runs without a mark. Empty if one has no value, because a median over the others would be misleading.
    pub(crate) valid: Vec<f64>,
    pub(crate) valid_runs: usize,
    /// Those of the other runs that have one.
    pub(crate) invalid: Vec<f64>,
    pub(crate) invalid_runs: usize,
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
        }
    }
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

/// Each side without a baseline, followed by the sides whose baseline it is.
fn families<S: Side>(sides: &[S]) -> Vec<Vec<&S>> {
    let pairs = pairs(sides);
    let heads = (0..sides.len()).filter(|at| baseline(sides, *at).is_none());
    let family = |at: usize| {
        let others =
            pairs.iter().filter(|(first, _)| std::ptr::eq(*first, &sides[at])).map(|(_, side)| *side);
        [&sides[at]].into_iter().chain(others).collect()
    };
    heads.map(family).collect()
}

/// The values that decide about a difference: those of the runs without a mark, or of all that took turns.
fn deciding<S: Side>(metric: &Metric, a: &S, b: &S) -> [Vec<f64>; 2] {
    let valid = || [a, b].map(|side| side.sample(metric).valid);
    a.turns_with(b, metric).map_or_else(valid, |both| both.map(|turns| turns.values))
}

/// The relative change from `a` to `b` in those values. `None` if either has no value above zero, if both refused
/// too much to have one, or if they count differently.
fn change<S: Side>(metric: &Metric, a: &S, b: &S) -> Option<f64> {
    let both = deciding(metric, a, b);
    let are_refused = both.iter().all(|values| median(values) == Some(f64::INFINITY));
    let has_ratio =
        !are_refused && both.concat().iter().all(|value| *value > 0.0) && count_alike(metric, a, b);
    shift(&logs(&both[0], 1.0, true), &logs(&both[1], 1.0, true)).filter(|_| has_ratio).map(f64::exp_m1)
}

/// The one figure for the change from `a` to `b`, in tables, on pages and in rules. It is that of [`change`], wherever
/// that has one. `None` if a side has no value.
fn estimate<S: Side>(metric: &Metric, a: &S, b: &S) -> Option<f64> {
    let of_values = || {
        let (before, after) = a.value(metric).zip(b.value(metric))?;
        Some(if before == after { 0.0 } else { after / before - 1.0 })
    };
    // If all runs have a mark, no rule decides, and people still want to see the difference.
    let of_marked_runs = || {
        let [a, b] = [a, b].map(|side| logs(&side.reading(metric).values, 1.0, true));
        shift(&a, &b).map(f64::exp_m1)
    };
    change(metric, a, b).or_else(of_values).or_else(of_marked_runs)
}

/// The gravest failure that stands against a measured figure of this side. Counts speak for themselves.
fn failure(metric: &Metric, side: &impl Side) -> Option<Failure> {
    side.failures(metric).into_iter().find(Failure::counts).filter(|_| metric.is_measured())
}

/// Decides whether `b` is above, or else below, `factor` times `a`.
fn decide<S: Side>(metric: &Metric, a: &S, b: &S, factor: f64, above: bool) -> Certainty {
    match test_runs(metric, a, b, factor, above) {
        // The rank test forgives one run of five, which is right only if chance has slowed it.
        Certainty::Noise if failure(metric, a).or_else(|| failure(metric, b)).is_some() => {
            Certainty::Undecided
        }
        certainty => certainty,
    }
}

fn test_runs<S: Side>(metric: &Metric, a: &S, b: &S, factor: f64, above: bool) -> Certainty {
    let test = |a: &[f64], b: &[f64]| rise(&logs(a, factor, above), &logs(b, 1.0, above));
    if let Some([a, b]) = a.turns_with(b, metric) {
        let beyond_lag =
            if above { test(&a.values, &b.without_lag) } else { test(&a.without_lag, &b.values) };
        return match (test(&a.values, &b.values), beyond_lag) {
            (Certainty::Noise, _) => Certainty::Noise,
            (_, Certainty::Noise) => Certainty::Undecided,
            _ => Certainty::Likely,
        };
    }
    let [of_a, of_b] = deciding(metric, a, b);
    match test(&of_a, &of_b) {
        _ if of_a.is_empty() || of_b.is_empty() => Certainty::Undecided,
        Certainty::Shown if a.reading(metric).may_be_off || b.reading(metric).may_be_off => Certainty::Likely,
        certainty => certainty,
    }
}

/// That decision, in the direction of the change.
pub(crate) fn certainty<S: Side>(metric: &Metric, a: &S, b: &S) -> Certainty {
    decide(metric, a, b, 1.0, estimate(metric, a, b).is_none_or(|change| change >= 0.0))
}

/// Logarithms, because the ratio of values matters. An acquisition that was not granted is slower than any other.
fn logs(values: &[f64], factor: f64, above: bool) -> Vec<f64> {
    let sign = if above { 1.0 } else { -1.0 };
    values.iter().map(|value| sign * (value * factor).clamp(f64::MIN_POSITIVE, f64::MAX).ln()).collect()
}

fn count_alike<S: Side>(metric: &Metric, a: &S, b: &S) -> bool {
    metric.name != "rate" || a.counts_late_grants() == b.counts_late_grants()
}

/// The value of a side in a table.
fn shown_value(metric: &Metric, side: &impl Side) -> Option<f64> {
    median(&side.reading(metric).values).or_else(|| side.pooled(metric)?.rate)
}

/// The change that a reader would work out from the two values in a table.
fn apparent_change<S: Side>(metric: &Metric, a: &S, b: &S) -> Option<f64> {
    Some(shown_value(metric, b)? / shown_value(metric, a)? - 1.0)
}

/// The estimate, if a table shows it. A baseline that failed gives none, and neither does a refusal or a zero.
fn shown_change<S: Side>(metric: &Metric, a: &S, b: &S) -> Option<f64> {
    let has_ratio = (apparent_change(metric, a, b)? + 1.0).is_normal();
    estimate(metric, a, b).filter(|_| has_ratio && count_alike(metric, a, b) && !a.has_failed())
}

/// The relative change from `a` to `b` in a measured figure, and how certain it is. `None` if a table shows no change.
pub fn difference<S: Side>(metric: &Metric, a: &S, b: &S) -> Option<(f64, Certainty)> {
    Some((shown_change(metric, a, b)?, certainty(metric, a, b)))
}

/// The cell for the difference of `b` from `a` in a measured figure. Empty if there is none. Unless it is `verbose`,
/// it leaves doubts to the sentence of [`doubt()`].
fn difference_cell<S: Side>(metric: &Metric, a: &S, b: &S, verbose: bool) -> String {
    let Some((change, certainty)) = difference(metric, a, b) else { return String::new() };
    let change = changed(change);
    let is_told = match certainty {
        Certainty::Undecided => verbose,
        Certainty::Untested => verbose && metric.is_claimed(),
        Certainty::Shown | Certainty::Likely | Certainty::Noise => metric.is_claimed(),
    };
    if is_told { format!("{change}, {}", certainty.name()) } else { change }
}

/// A change as text: `+12.0 %`, or `25 times` for a factor of at least ten.
fn changed(change: f64) -> String {
    match change + 1.0 {
        // It would round to -0.0.
        _ if change.abs() < 0.0005 => "+0.0 %".to_owned(),
        factor if factor < 10.0 => format!("{:+.1} %", (change * 100.0).max(-99.9)),
        factor if factor < 1e9 => format!("{factor:.0} times"),
        _ => "more than any factor".to_owned(),
    }
}
