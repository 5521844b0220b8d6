//! The rules of `--fail-if`.
//!
//! Rules about a measured figure use only the runs in which it has no mark. There are two exceptions: an upper bound on a
//! percentile, and a change between runs that took turns.
//!
//! A change beyond its rule's bound fails, unless the comparison calls it noise or undecided. A side with a failed run
//! passes no rule about the change of a measured figure. Against such a baseline, it takes more than noise to pass.
//!
//! | such runs on each side | equal setups fail the rule |
//! |---|---|
//! | four or more | in about 1 of 25 comparisons at most |
//! | three | in about 1 of 20 at most |
//! | two | in about 1 of 6 at most |
//! | one | whenever they differ by more than the rule allows |
//!
//! Each check gives one line with its outcome, whose figure is that of the table. A rule about a percentile with too few
//! samples is undecided. A rule fails if its figure is unknown, or unbounded on both sides. A rule about violations fails
//! for a run that is "not shown" with status 2.

use std::fmt;
use std::str::FromStr;

use loadgen_record::LONGEST_US;
use loadgen_record::text::{UNDECIDED, whole};

use super::metric::{Unit, UnknownMetric};
use super::statistics::share_rose;
use super::text::count_change;
use super::{
    Certainty, Metric, Side, apparent_change, certainty, changed, decide, estimate, failure, median,
    shown_value,
};

/// A `--fail-if` condition.
#[derive(Clone, Copy, Debug)]
pub struct Threshold {
    metric: Metric,
    above: bool,
    bound: Bound,
}

#[derive(Clone, Copy, Debug)]
enum Bound {
    /// A change relative to the first group.
    Change(f64),
    /// The group's own value, in the metric's unit.
    Value(f64),
    /// The number of violations or losses in all runs of the group.
    Count(f64),
}

/// How a threshold is met.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Passed {
    Within(String),
    /// The change is beyond the bound, but not for certain.
    AsNoise(String),
}

impl fmt::Display for Passed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Within(text) => write!(f, "passed: {text}"),
            Self::AsNoise(text) => write!(f, "passed as noise: {text}"),
        }
    }
}

/// Why a threshold is not met. What is certain comes first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Missed {
    #[error("MISSED: {0}")]
    Failed(String),
    /// The runs were too short or too disturbed to tell.
    #[error("{UNDECIDED}: {0}")]
    Unknown(String),
}

/// The text is not a valid threshold.
#[derive(Debug, thiserror::Error)]
pub enum ThresholdError {
    #[error(transparent)]
    Metric(#[from] UnknownMetric),
    #[error("expected FIGURE > +10% for a change from the first group, or FIGURE > 12ms for a value")]
    Form,
    #[error(
        "this figure does not have the unit {0}; times need us, ms or s, shares need %, rates and numbers have no unit, and a change has a sign, as in +10%"
    )]
    Unit(String),
    #[error("a share is at most 1, or 100%; write {0}% if you mean a percentage")]
    Share(String),
    #[error("no share is above 100%, so this rule could never fail; write +{0}% for a change")]
    Never(String),
    #[error("{0} is out of range")]
    Size(String),
}

/// The largest bound, in the metric's unit. In microseconds, this is thirty years.
const BOUND_MAX: f64 = 1e15;

impl FromStr for Threshold {
    type Err = ThresholdError;

    fn from_str(text: &str) -> Result<Self, ThresholdError> {
        let at = text.find(['<', '>']).ok_or(ThresholdError::Form)?;
        let (name, rest) = text.split_at(at);
        let metric: Metric = name.trim().parse()?;
        let above = rest.starts_with('>');
        let bound = rest.get(1..).unwrap_or_default().trim();
        let digits_end =
            bound.find(|c: char| !matches!(c, '0'..='9' | '.' | '+' | '-')).unwrap_or(bound.len());
        let (digits, unit) = bound.split_at(digits_end);
        let number: f64 = digits.parse().map_err(|_| ThresholdError::Form)?;
        let unit = unit.trim();
        let signed = digits.starts_with(['+', '-']);
        let bound = if signed {
            if unit != "%" {
                return Err(ThresholdError::Form);
            }
            Bound::Change(number / 100.0)
        } else if metric.is_number() && unit.is_empty() && number.fract() == 0.0 {
            Bound::Count(number)
        } else {
            let factor = match (metric.unit, unit) {
                (Unit::Time, "us")
                | (Unit::PerSecond, "" | "/s")
                | (Unit::Count | Unit::Plain | Unit::Share, "") => 1.0,
                (Unit::Processor, "" | "s") => 1.0,
                (Unit::Time, "ms") => 1e3,
                (Unit::Time, "s") => 1e6,
                (Unit::Share, "%") => 0.01,
                _ => return Err(ThresholdError::Unit(format!("{unit:?}"))),
            };
            if metric.unit == Unit::Share && number * factor > 1.0 && (unit.is_empty() || above) {
                let error = if unit.is_empty() { ThresholdError::Share } else { ThresholdError::Never };
                return Err(error(digits.to_owned()));
            }
            Bound::Value(number * factor)
        };
        let (Bound::Change(size) | Bound::Value(size) | Bound::Count(size)) = bound;
        if size.abs() > BOUND_MAX {
            return Err(ThresholdError::Size(digits.to_owned()));
        }
        Ok(Self { metric, above, bound })
    }
}

impl Threshold {
    /// The figure that the rule is about.
    pub const fn metric(&self) -> &Metric {
        &self.metric
    }

    /// Whether the rule is about a change from a baseline, and not about a fixed bound.
    pub const fn needs_baseline(&self) -> bool {
        matches!(self.bound, Bound::Change(_))
    }

    /// Checks the rule. A change within the noise never misses it. A value without enough samples never meets it.
    pub fn check<S: Side>(&self, first: &S, side: &S) -> Result<Passed, Missed> {
        let passed = match self.bound {
            Bound::Count(bound) => {
                let count = side.pooled(&self.metric).filter(|count| count.of > 0);
                let count = count.ok_or_else(|| self.no_value(side))?.count;
                let text = format!("{self}: {} has {}", side.name(), whole(count));
                outcome(self.is_beyond(count as f64, bound), text)?
            }
            Bound::Value(bound) => self.check_value(side, bound)?,
            Bound::Change(bound) => {
                match (self.check_change(first, side, bound), self.failed_runs(first, side)) {
                    (Ok(_) | Err(Missed::Unknown(_)), Some(failed)) => return Err(Missed::Unknown(failed)),
                    (found, _) => found?,
                }
            }
        };
        match side.untested_because().filter(|_| self.metric.is_violation()) {
            Some(why) => {
                Err(Missed::Failed(format!("{self}: {} was not shown to be safe: {why}", side.name())))
            }
            None => Ok(passed),
        }
    }

    fn check_change<S: Side>(&self, first: &S, side: &S, bound: f64) -> Result<Passed, Missed> {
        let change = self.change(first, side)?;
        let text = format!(
            "{self}: {} changed by {}{}",
            side.name(),
            changed(change),
            self.basis(first, side, change)
        );
        let is_in_doubt =
            self.metric.is_measured() && certainty(&self.metric, first, side) == Certainty::Undecided;
        match self.is_beyond(change, bound).then(|| self.certainty(first, side, bound)) {
            None if !is_in_doubt => Ok(Passed::Within(text)),
            // A rule such as `p99 > -20%` asks for a difference, so it cannot pass on one that is in doubt.
            None if self.is_beyond(0.0, bound) => Err(self.undecided(first, &text)),
            None => Ok(Passed::Within(format!("{text}; the rule holds whether or not that change is real"))),
            Some(Certainty::Noise) => Ok(Passed::AsNoise(format!(
                "{text}, but the runs vary too much to be sure; more runs can tell"
            ))),
            Some(Certainty::Undecided) => Err(self.undecided(first, &text)),
            Some(_) => Err(Missed::Failed(text)),
        }
    }

    /// Says why the change that `text` describes decides nothing.
    fn undecided(&self, first: &impl Side, text: &str) -> Missed {
        let because = self.failed(first).unwrap_or_else(|| "the send lag may be the cause".to_owned());
        Missed::Unknown(format!("{text}, but {because}"))
    }

    /// The two values of the table, if they give this change. Otherwise they would seem to contradict it.
    fn basis<S: Side>(&self, first: &S, side: &S, change: f64) -> String {
        let metric = &self.metric;
        let Some((from, to)) = shown_value(metric, first).zip(shown_value(metric, side)) else {
            return String::new();
        };
        if from != to && apparent_change(metric, first, side).map(changed) != Some(changed(change)) {
            return " in the median over pairs of runs".to_owned();
        }
        // The table has the difference of two shares in points.
        let points = side.pooled(metric).map(|_| count_change(metric, first, side));
        let points = points.filter(|points| !points.is_empty()).map(|points| format!(" ({points})"));
        format!(", from {} to {}{}", metric.show(from), metric.show(to), points.unwrap_or_default())
    }

    /// Names the failed runs that keep a rule about a change from passing.
    fn failed_runs<S: Side>(&self, first: &S, side: &S) -> Option<String> {
        let is_open = |_: &String| certainty(&self.metric, first, side) == Certainty::Undecided;
        Some(format!("{self}: {}", self.failed(side).or_else(|| self.failed(first).filter(is_open))?))
    }

    fn failed(&self, side: &impl Side) -> Option<String> {
        Some(failure(&self.metric, side)?.of_sides(&[side.name().to_owned()]))
    }

    fn is_beyond(&self, value: f64, bound: f64) -> bool {
        if self.above { value > bound } else { value < bound }
    }

    fn check_value(&self, side: &impl Side, bound: f64) -> Result<Passed, Missed> {
        // The longest time that is recorded may have been any longer one.
        let is_longest = |value: f64| self.metric.unit == Unit::Time && value >= LONGEST_US;
        let is_beyond =
            |value: f64| self.is_beyond(if is_longest(value) { f64::INFINITY } else { value }, bound);
        // The table's value may include runs that cannot decide, and so lie on the other side of the bound.
        let has = |deciding: f64| match shown_value(&self.metric, side) {
            Some(shown) if is_beyond(shown) == is_beyond(deciding) => {
                format!("{self}: {} has {}", side.name(), self.metric.show(shown))
            }
            _ => format!(
                "{self}: {} has {} in the runs that can decide",
                side.name(),
                self.metric.show(deciding)
            ),
        };
        if let (true, [least, Some(most)]) =
            (self.above && self.metric.quantile().is_some(), side.limits(&self.metric))
        {
            if !is_beyond(most) || least.is_some_and(|least| is_longest(most) || is_beyond(least)) {
                return outcome(is_beyond(most), has(most));
            }
            let because = Some(side.disturbances()).filter(|because| !because.is_empty());
            let because = because.unwrap_or_else(|| "the send lag may be the cause".to_owned());
            return Err(Missed::Unknown(format!("{}, but {because}", has(most))));
        }
        let value = self.value(side)?;
        outcome(is_beyond(value), has(value))
    }

    /// The side's value in its runs without a mark.
    fn value(&self, side: &impl Side) -> Result<f64, Missed> {
        let sample = side.sample(&self.metric);
        if sample.valid_runs == 0 && !sample.invalid.is_empty() {
            let (name, because) = (side.name(), side.disturbances());
            return Err(Missed::Unknown(format!("{self}: all runs of {name} were disturbed: {because}")));
        }
        side.value(&self.metric).ok_or_else(|| self.no_value(side))
    }

    fn no_value(&self, side: &impl Side) -> Missed {
        let name = side.name();
        if self.metric.quantile().is_some() {
            return Missed::Unknown(format!(
                "{self}: {name} has too few samples for this figure; record longer runs"
            ));
        }
        Missed::Failed(format!(
            "{self}: {name} has no value for this figure: too few acquisitions, or an older version"
        ))
    }

    /// The values of both sides in the runs that decide.
    fn values<S: Side>(&self, first: &S, side: &S) -> Result<[f64; 2], Missed> {
        let by_turns =
            first.turns_with(side, &self.metric).map(|both| both.map(|turns| median(&turns.values)));
        match (by_turns, self.value(first), self.value(side)) {
            (Some([Some(before), Some(after)]), ..) => Ok([before, after]),
            (_, _, Err(unknown @ Missed::Unknown(_))) | (_, Err(unknown), _) | (_, _, Err(unknown)) => {
                Err(unknown)
            }
            (_, Ok(before), Ok(after)) => Ok([before, after]),
        }
    }

    /// The relative change from `first` to `side`.
    fn change<S: Side>(&self, first: &S, side: &S) -> Result<f64, Missed> {
        let [before, after] = self.values(first, side)?;
        if before.is_infinite() && after.is_infinite() {
            let remedy = if side.has_faults() {
                "compare the counts".to_owned()
            } else {
                format!("lower {}", side.rate_option())
            };
            return Err(Missed::Failed(format!(
                "{self}: {} and its baseline both refused too much to have this figure; {remedy}",
                side.name()
            )));
        }
        estimate(&self.metric, first, side).ok_or_else(|| self.no_value(side))
    }

    /// Tests this figure alone, and only in the direction of the rule.
    fn certainty<S: Side>(&self, first: &S, side: &S, bound: f64) -> Certainty {
        // `p99 > -10%` asks for an improvement, so equal sides must fail it.
        let expected = 1.0 + if self.is_beyond(0.0, bound) { bound } else { 0.0 };
        if let (Some(a), Some(b)) = (first.pooled(&self.metric), side.pooled(&self.metric)) {
            let (lower, higher) = if self.above { (&a, &b) } else { (&b, &a) };
            let is_real = self.metric.must_be_zero() || expected != 1.0 || share_rose(lower, higher);
            return if is_real { Certainty::Likely } else { Certainty::Noise };
        }
        decide(&self.metric, first, side, expected, self.above)
    }
}

fn outcome(is_beyond: bool, text: String) -> Result<Passed, Missed> {
    if is_beyond { Err(Missed::Failed(text)) } else { Ok(Passed::Within(text)) }
}

impl fmt::Display for Threshold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.above { '>' } else { '<' };
        match self.bound {
            Bound::Change(bound) => {
                // As an `f64`, 0.07 x 100 is 7.000000000000001.
                write!(f, "{} {sign} {:+}%", self.metric.name, (bound * 1e11).round() / 1e9)
            }
            Bound::Count(bound) => write!(f, "{} {sign} {bound}", self.metric.name),
            Bound::Value(bound) => write!(f, "{} {sign} {}", self.metric.name, self.metric.show(bound)),
        }
    }
}
