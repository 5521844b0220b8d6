//! Doubles the rate until the lock cannot keep up, and then halves the interval between the highest rate that passed
//! and the next one. Single runs vary, so two of three decide about a rate.
//!
//! A miss on a busy machine proves nothing about its rate, so the search goes on past it, once some rate has passed.

use std::fmt;

use loadgen_record::text::UNDECIDED;
use loadgen_record::{Exit, Run};

const RUNS_MAX: usize = 48;
/// How many runs must agree about a rate.
pub(super) const AGREEING: usize = 2;
/// The search ends when it knows the rate this precisely.
pub(super) const PRECISION: f64 = 0.05;
/// The same on a busy machine, where rates that are closer differ only by chance.
const BUSY_PRECISION: f64 = 0.2;
/// The search gives up if no rate has passed, down to this share of the first.
pub(super) const LOWEST_SHARE: f64 = 1.0 / 32.0;
/// If a busy machine hides the bound at this rate, it would at lower ones, whose runs take longer.
const HIDDEN_PER_S: f64 = 500.0;
/// A lock keeps up if it grants this share of the load while it is offered. Otherwise a queue is growing.
const KEPT_UP_SHARE: f64 = 0.95;

/// What a run says about its rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Passed,
    Failed,
    /// The machine was too busy to tell.
    Undecided,
    /// Enough was granted, but there are too few samples to judge the speed.
    TooFew,
    Interrupted,
}

impl Outcome {
    pub(super) fn of(run: &Run) -> Self {
        match Exit::of(run) {
            // The status of an unsafe run does not tell that it was interrupted.
            _ if !run.complete => Self::Interrupted,
            Exit::NotShown | Exit::Unsafe | Exit::Usage => Self::Failed,
            _ if run.was_served() && run.acquire_us(0.99).is_none() => Self::TooFew,
            Exit::Fine => Self::Passed,
            Exit::Undecided => Self::Undecided,
            Exit::Missed => Self::Failed,
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Passed => "passed",
            Self::Failed => "missed",
            Self::Undecided => UNDECIDED,
            Self::TooFew => "too few for a p99",
            Self::Interrupted => "interrupted",
        })
    }
}

/// The runs at one rate.
#[derive(Debug)]
pub(super) struct Trial<'a> {
    pub(super) rate_per_s: f64,
    pub(super) runs: Vec<&'a Run>,
}

impl Trial<'_> {
    /// `None` if another run must decide.
    pub(super) fn outcome(&self) -> Option<Outcome> {
        let count = |outcome: Outcome| self.runs.iter().filter(|run| Outcome::of(run) == outcome).count();
        let ending = [Outcome::Interrupted, Outcome::TooFew].into_iter().find(|outcome| count(*outcome) > 0);
        let judged = [Outcome::Passed, Outcome::Failed, Outcome::Undecided];
        let agreed = judged.into_iter().find(|outcome| count(*outcome) >= AGREEING);
        ending
            .or(agreed)
            .or_else(|| (self.runs.len() > AGREEING || self.is_futile()).then_some(Outcome::Undecided))
    }

    /// Whether the lock granted the whole load, safely, however slowly.
    pub(super) fn kept_up(&self) -> bool {
        self.runs.iter().filter(|run| kept_up(run)).count() >= AGREEING
    }

    /// Whether its first run overloaded the lock, and decided nothing. Another would do the same.
    fn is_futile(&self) -> bool {
        matches!(self.runs[..], [run] if Outcome::of(run) == Outcome::Undecided && !kept_up(run))
    }
}

fn kept_up(run: &Run) -> bool {
    let is_whole = run.has_whole_load() && run.was_served();
    is_whole && run.achieved_per_s >= run.offered_per_s * KEPT_UP_SHARE && Exit::of(run) != Exit::Unsafe
}

/// A search, as far as these runs have taken it.
#[derive(Debug)]
pub(super) struct Search<'a> {
    /// In the order in which they ran.
    pub(super) runs: &'a [Run],
    /// In ascending order.
    pub(super) trials: Vec<Trial<'a>>,
}

impl<'a> Search<'a> {
    pub(super) fn of(runs: &'a [Run]) -> Self {
        let mut sorted: Vec<&Run> = runs.iter().collect();
        sorted.sort_by(|a, b| a.parameters.rate_per_s.total_cmp(&b.parameters.rate_per_s));
        let trials = sorted.chunk_by(|a, b| a.parameters.rate_per_s == b.parameters.rate_per_s);
        let trial =
            |runs: &[&'a Run]| Trial { rate_per_s: runs[0].parameters.rate_per_s, runs: runs.to_vec() };
        Self { runs, trials: trials.map(trial).collect() }
    }

    /// The highest rate that passed.
    pub(super) fn passed(&self) -> Option<&Trial<'a>> {
        self.trials.iter().rfind(|trial| trial.outcome() == Some(Outcome::Passed))
    }

    /// The rate after this one. After none, it is the lowest.
    pub(super) fn above(&self, trial: Option<&Trial<'a>>) -> Option<&Trial<'a>> {
        self.trials.iter().find(|other| trial.is_none_or(|trial| other.rate_per_s > trial.rate_per_s))
    }

    /// Whether the search has found a rate within the bound, or that even the lowest misses it.
    pub(super) fn has_answer(&self) -> bool {
        let outcomes = || self.trials.iter().map(Trial::outcome);
        let has_ended =
            outcomes().any(|outcome| matches!(outcome, Some(Outcome::Interrupted | Outcome::TooFew)));
        !has_ended && (self.passed().is_some() || outcomes().next() == Some(Some(Outcome::Failed)))
    }

    /// The rate of the next run, or nothing at the end of the search.
    pub(super) fn next_rate(&self) -> Option<f64> {
        let (first, last) = (self.runs.first()?, self.runs.last().filter(|_| self.runs.len() < RUNS_MAX)?);
        match self.trials.iter().find(|trial| trial.rate_per_s == last.parameters.rate_per_s)?.outcome() {
            None => return Some(last.parameters.rate_per_s),
            Some(Outcome::Interrupted | Outcome::TooFew) => return None,
            Some(_) => {}
        }
        let (lowest, highest) = (self.trials.first()?, self.trials.last()?);
        let is_hidden = |trial: &Trial<'_>| trial.outcome() == Some(Outcome::Undecided) && trial.kept_up();
        if highest.outcome() == Some(Outcome::Passed) || (is_hidden(highest) && self.passed().is_some()) {
            return Some(highest.rate_per_s * 2.0);
        }
        let Some(passed) = self.passed() else {
            let is_lowest = lowest.rate_per_s <= first.parameters.rate_per_s * LOWEST_SHARE
                || (is_hidden(lowest) && lowest.rate_per_s <= HIDDEN_PER_S);
            let step = if lowest.outcome() == Some(Outcome::Undecided) { 4.0 } else { 2.0 };
            return (!is_lowest).then_some(lowest.rate_per_s / step);
        };
        let next = self.above(Some(passed))?;
        let precision =
            if next.runs.iter().any(|run| run.was_busy()) && next.outcome() == Some(Outcome::Undecided) {
                BUSY_PRECISION
            } else {
                PRECISION
            };
        let (low, high) = (passed.rate_per_s, next.rate_per_s);
        ((high - low) / high > precision).then(|| rounded(f64::midpoint(low, high)))
    }
}

/// A rate with three significant digits.
pub(super) fn rounded(rate_per_s: f64) -> f64 {
    format!("{rate_per_s:.2e}").parse().unwrap_or(rate_per_s)
}
