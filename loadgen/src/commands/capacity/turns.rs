//! Finds the highest rate at which two of three runs meet the bound, for several locks by turns.
//!
//! A search that narrows an interval keeps what its first runs said, so a host whose speed drifts would distort the
//! ratios. Here, a lock's rate rises after a run that passes, and falls after any other. The result is among its rates
//! in the last turns, which are the same for all locks.

use loadgen_record::text::{DOUBT, Layout, MAY_BE_OFF, UNDECIDED, percent};
use loadgen_record::{Exit, Run, disturbances, title};
use loadgen_report::table::Table;
use loadgen_report::{debug_build, percentile_cell};

use super::answer::{rate, result};
use super::search::{AGREEING, LOWEST_SHARE, Outcome, rounded};

/// The factor between two rates, by how often the direction has changed. With the last, a lock has settled.
const STEPS: [f64; 4] = [2.0, 1.4, 1.2, 1.08];
/// After so many steps in one direction, an early run has misled the search, and the steps grow again.
const IN_A_ROW_MAX: usize = 5;
const TURNS_COUNTED: usize = 7;
const TURNS_MAX: usize = 40;
/// Rates that differ by less than this share differ only by rounding.
const ROUNDING: f64 = 0.02;

/// The search for one lock.
struct Staircase<'a> {
    runs: Vec<&'a Run>,
    /// The position in [`STEPS`].
    step: usize,
    /// How many of the latest runs came after it had settled.
    settled_runs: usize,
}

impl<'a> Staircase<'a> {
    fn of(runs: Vec<&'a Run>) -> Self {
        let (mut step, mut settled_runs, mut in_a_row) = (0, 0, 1);
        for pair in runs.windows(2) {
            settled_runs += usize::from(step == STEPS.len() - 1);
            in_a_row += 1;
            if has_passed(pair[0]) != has_passed(pair[1]) {
                (step, in_a_row) = ((step + 1).min(STEPS.len() - 1), 1);
            } else if in_a_row >= IN_A_ROW_MAX {
                (step, settled_runs) = (step.saturating_sub(1), 0);
            }
        }
        Self { runs, step, settled_runs }
    }

    /// `None` if even the lowest rate has not passed.
    fn next_rate(&self) -> Option<f64> {
        let (first, last) = (self.runs.first()?, self.runs.last()?);
        let (rate_per_s, step) = (last.parameters.rate_per_s, STEPS[self.step]);
        let is_confirmed = |before: &&Run| before.parameters.rate_per_s == rate_per_s && has_passed(before);
        // Once it has settled, a rate must pass twice before the next is tried.
        if self.step == STEPS.len() - 1
            && has_passed(last)
            && !self.runs.iter().rev().nth(1).is_some_and(is_confirmed)
        {
            return Some(rate_per_s);
        }
        let is_lowest = rate_per_s <= rounded(first.parameters.rate_per_s * LOWEST_SHARE);
        let next_per_s = if has_passed(last) { rate_per_s * step } else { rate_per_s / step };
        // A step up and a step down must lead to the same rate, or no rate would get three runs.
        let mut tried = self.runs.iter().rev().map(|run| run.parameters.rate_per_s);
        let again = tried.find(|tried_per_s| (tried_per_s / next_per_s - 1.0).abs() < ROUNDING);
        (has_passed(last) || !is_lowest).then(|| again.unwrap_or_else(|| rounded(next_per_s)))
    }

    /// Empty until it has settled for long enough.
    fn counted(&self) -> &[&'a Run] {
        if self.settled_runs < TURNS_COUNTED { &[] } else { &self.runs[self.runs.len() - TURNS_COUNTED..] }
    }

    /// The highest counted rate at which two of the last three runs passed, unless the search has fallen below it.
    fn capacity_per_s(&self) -> Option<f64> {
        let next_per_s = self.next_rate()?;
        let is_sustained = |per_s: &f64| {
            let latest = self.runs.iter().rev().filter(|run| run.parameters.rate_per_s == *per_s);
            *per_s <= next_per_s
                && latest.take(AGREEING + 1).filter(|run| has_passed(run)).count() >= AGREEING
        };
        self.counted().iter().map(|run| run.parameters.rate_per_s).filter(is_sustained).reduce(f64::max)
    }

    fn sustains_none(&self) -> bool {
        self.next_rate().is_none() && self.runs.last().is_some_and(|run| Outcome::of(run) == Outcome::Failed)
    }

    fn answer(&self, first: &Self) -> String {
        let [lock, other] = [self, first].map(|staircase| title(&staircase.runs[0].lock));
        match self.capacity_per_s() {
            _ if self.runs.iter().any(|run| Exit::of(run) == Exit::Unsafe) => format!("{lock} was NOT safe."),
            None if self.sustains_none() => {
                format!("{lock} sustains none of these rates. Try a lower --rate.")
            }
            None => {
                format!(
                    "{lock} is {UNDECIDED}: the search settled on no rate at which two of three runs passed."
                )
            }
            Some(per_s) => {
                let is_marked =
                    self.counted().iter().any(|run| run.may_be_off_at(0.99) || run.is_undecided());
                let mark = String::from_iter(is_marked.then_some(DOUBT));
                let ratio = first.capacity_per_s().filter(|_| lock != other);
                let ratio =
                    ratio.map(|of_first| format!(", {:.2} times as many as {other}", per_s / of_first));
                format!("{lock} sustains {}{mark} a second{}.", rate(per_s), ratio.unwrap_or_default())
            }
        }
    }
}

fn has_passed(run: &Run) -> bool {
    Outcome::of(run) == Outcome::Passed
}

/// The searches of all locks, as far as these runs have taken them.
pub(super) struct Turns<'a> {
    runs: &'a [Run],
    /// In the order of the first turn.
    locks: Vec<Staircase<'a>>,
}

impl<'a> Turns<'a> {
    pub(super) fn of(runs: &'a [Run], locks: usize) -> Self {
        let of_lock = |first: &Run| Staircase::of(runs.iter().filter(|run| run.lock == first.lock).collect());
        Self { runs, locks: runs.iter().take(locks).map(of_lock).collect() }
    }

    /// The position and the rate of each lock in the next turn. Empty at the end of the search.
    pub(super) fn next_turn(&self) -> Vec<(usize, f64)> {
        let turn = self.locks.iter().map(|lock| lock.runs.len()).max().unwrap_or(0);
        let is_done = |lock: &Staircase<'_>| lock.capacity_per_s().is_some() || lock.next_rate().is_none();
        if turn >= TURNS_MAX || self.locks.iter().all(is_done) {
            return Vec::new();
        }
        // Each turn begins with another lock.
        let locks = self.locks.iter().enumerate().cycle().skip(turn).take(self.locks.len());
        locks.filter_map(|(at, lock)| Some((at, lock.next_rate()?))).collect()
    }

    pub(super) fn has_answer(&self) -> bool {
        self.runs.iter().all(|run| run.complete)
            && self.locks.iter().all(|lock| lock.capacity_per_s().is_some() || lock.sustains_none())
    }

    /// A row for each run, and a line for each lock.
    pub(super) fn text(&self, layout: Layout) -> String {
        let mut table = Table::new(["lock", "offered/s", "granted", "p99 in ms", "result"]);
        for run in self.runs {
            let (offered, granted) = (rate(run.parameters.rate_per_s), percent(run.granted_count().rate));
            table.row([
                title(&run.lock).to_owned(),
                offered,
                granted,
                percentile_cell(run, 0.99),
                result(run),
            ]);
        }
        let warning = disturbances(self.runs)
            .map(|because| format!("Warning: {because}. A rate with {DOUBT} {MAY_BE_OFF}."));
        let bound_ms = self.runs[0].bounds.max_p99_us.unwrap_or_default() / 1e3;
        let method = format!(
            "With p99 up to {bound_ms} ms in two of three runs, among the rates of the last {TURNS_COUNTED} turns:"
        );
        let answers = self.locks.iter().map(|lock| lock.answer(&self.locks[0]));
        let remarks = warning.into_iter().chain(debug_build(&self.runs[0])).chain([method]).chain(answers);
        format!("{}\n{}", table.laid_out(layout), layout.lines(remarks))
    }
}
