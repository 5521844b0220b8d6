//! Compares groups of runs: one sentence, one table, and the differences in speed that are more than noise.
//!
//! The terminal, the page, `loadgen suite` and the exports use the same rules. Counts are summed over all runs of a
//! group. Measured values are medians over its valid runs, displayed with the minimum and maximum.
//!
//! - `metric`: the metrics, and `--fail-if`. `statistics`: whether a difference is more than noise. `export`: JSON
//!   and CSV.

mod export;
mod metric;
mod statistics;

use std::collections::BTreeSet;

use serde_json::Value;

pub(crate) use export::{csv, json};
pub(crate) use metric::{Figure, Metric, Missed, Threshold};

use super::run::Run;
use super::summary::{debug_build, left_out};
use super::table::{MARK, NOTHING, Table, counted, lock_name, percent, whole};
use crate::checker::Count;
pub(crate) use statistics::median;
use statistics::shift;

/// How many runs of each group a claim about speed needs.
const RUNS_FOR_A_CLAIM: usize = 5;

/// Repeated runs of the same work.
#[derive(Clone, Debug)]
pub(crate) struct Group<'a> {
    /// The lock's name, with `A` or `B` if both sides have it.
    pub(crate) name: String,
    pub(crate) runs: Vec<&'a Run>,
}

/// The significance of a difference in speed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Certainty {
    /// The interval does not contain zero.
    Shown,
    /// The difference is smaller than the variation between runs.
    Noise,
    /// There are too few runs to decide.
    Undecided,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Difference {
    /// Relative to the first group's value.
    pub(crate) change: f64,
    /// Contains the true change. All intervals of a comparison are right together with a probability of 95 %.
    pub(crate) interval: Option<(f64, f64)>,
    pub(crate) certainty: Certainty,
}

/// The runs cannot be compared.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NotComparable {
    #[error(
        "the runs did different work and cannot be compared: {differences}; repeat one with the other's settings",
        differences = .0.join(", ")
    )]
    Workload(Vec<String>),
    #[error(
        "one side has several locks, and the other side has no run of {0}; name runs of the same locks on both sides"
    )]
    Locks(String),
}

impl<'a> Group<'a> {
    /// One group per lock, in the order of the runs.
    pub(crate) fn by_lock(runs: impl IntoIterator<Item = &'a Run>) -> Vec<Self> {
        let mut groups: Vec<Self> = Vec::new();
        for run in runs {
            match groups.iter_mut().find(|group| group.lock() == run.lock) {
                Some(group) => group.runs.push(run),
                None => groups.push(Self { name: lock_name(&run.lock).to_owned(), runs: vec![run] }),
            }
        }
        groups
    }

    /// Two sides, with a group for each lock of each side.
    pub(crate) fn sides(
        a: impl IntoIterator<Item = &'a Run>,
        b: impl IntoIterator<Item = &'a Run>,
    ) -> Result<Vec<Self>, NotComparable> {
        let (of_a, mut of_b) = (Self::by_lock(a), Self::by_lock(b));
        let one_each = of_a.len() == 1 && of_b.len() == 1;
        let mut groups = Vec::new();
        for mut a in of_a {
            let twin = of_b.iter().position(|b| b.lock() == a.lock());
            let other = twin.or_else(|| one_each.then_some(0));
            let mut b = of_b.remove(other.ok_or_else(|| NotComparable::Locks(a.name.clone()))?);
            if twin.is_some() {
                (a.name, b.name) = (format!("A ({})", a.name), format!("B ({})", b.name));
            }
            groups.extend([a, b]);
        }
        of_b.first().map_or(Ok(groups), |b| Err(NotComparable::Locks(b.name.clone())))
    }

    fn lock(&self) -> &'a str {
        self.runs.first().map_or("", |run| &run.lock)
    }

    /// The runs whose measured values may be used.
    pub(crate) fn usable(&self) -> impl Iterator<Item = &'a Run> {
        self.runs.iter().copied().filter(|run| run.unusable_because().is_none())
    }

    /// Why the other runs may not be used.
    fn unusable(&self) -> String {
        let reasons: BTreeSet<String> = self.runs.iter().filter_map(|run| run.unusable_because()).collect();
        reasons.into_iter().collect::<Vec<_>>().join("; ")
    }

    /// The values of the usable runs. `None` if one has no value, because a median over the others would be
    /// misleading.
    pub(crate) fn values(&self, metric: &Metric) -> Option<Vec<f64>> {
        let Figure::Measured(figure) = metric.figure else { return None };
        self.usable().map(figure).collect::<Option<Vec<f64>>>().filter(|values| !values.is_empty())
    }

    /// The sum of a count over all runs.
    pub(crate) fn pooled(&self, metric: &Metric) -> Option<Count> {
        let Figure::Counted(figure) = metric.figure else { return None };
        let counts: Vec<Count> = self.runs.iter().filter_map(|run| figure(run)).collect();
        (!counts.is_empty()).then(|| Count::sum(&counts))
    }

    /// The rate of a count, or the median of a measured figure.
    pub(crate) fn value(&self, metric: &Metric) -> Option<f64> {
        match metric.figure {
            Figure::Counted(_) => self.pooled(metric)?.rate,
            Figure::Measured(_) => median(&self.values(metric)?),
        }
    }

    fn cell(&self, metric: &Metric) -> String {
        if let Some(count) = self.pooled(metric) {
            return match count {
                Count { count: 0, of, upper_95, .. } => {
                    format!("0 of {} (< {})", whole(of), percent(upper_95))
                }
                Count { count, of, rate, .. } => {
                    let mark = if metric.must_be_zero() { format!("{MARK} ") } else { String::new() };
                    format!("{mark}{} of {} ({})", whole(count), whole(of), percent(rate))
                }
            };
        }
        let Some(values) = self.values(metric) else { return NOTHING.to_owned() };
        let (least, most) = ends(&values);
        match median(&values) {
            Some(value) if values.len() == 1 => metric.show(value),
            Some(value) => {
                format!("{} ({} to {})", metric.show(value), metric.show(least), metric.show(most))
            }
            None => NOTHING.to_owned(),
        }
    }

    /// Whether some of its runs are of an older version, which counted late grants in their rate.
    fn counts_late_grants(&self) -> bool {
        self.runs.iter().any(|run| run.granted_in_time.is_none())
    }
}

/// The smallest and the largest value.
pub(crate) fn ends(values: &[f64]) -> (f64, f64) {
    values
        .iter()
        .fold((f64::INFINITY, f64::NEG_INFINITY), |(low, high), value| (low.min(*value), high.max(*value)))
}

/// Which groups are compared: each with the one of the same lock before it. If every lock has only one group, all
/// others are compared with the first.
pub(crate) fn pairs<'g, 'a>(groups: &'g [Group<'a>]) -> Vec<(&'g Group<'a>, &'g Group<'a>)> {
    let twin = |at: usize| groups[..at].iter().find(|group| group.lock() == groups[at].lock());
    let all = 1..groups.len();
    let first = groups.first().filter(|_| all.clone().all(|at| twin(at).is_none()));
    all.filter_map(|at| Some((twin(at).or(first)?, &groups[at]))).collect()
}

/// The difference of `b` from `a`. `None` if either has no value above zero, or if they count differently.
pub(crate) fn difference(metric: &Metric, a: &Group<'_>, b: &Group<'_>) -> Option<Difference> {
    if metric.name == "rate" && a.counts_late_grants() != b.counts_late_grants() {
        return None;
    }
    // Use logarithms, because the ratio of values matters. A time without a bound is longer than any other.
    let logs = |group: &Group<'_>| -> Option<Vec<f64>> {
        let values = group.values(metric)?.into_iter();
        values.map(|value| (value > 0.0).then(|| value.min(f64::MAX).ln())).collect()
    };
    let (of_a, of_b) = (logs(a)?, logs(b)?);
    let shift = shift(&of_a, &of_b)?;
    let certainty = match shift.interval {
        Some((low, high)) if low > 0.0 || high < 0.0 => Certainty::Shown,
        Some(_) => Certainty::Noise,
        None if of_a.len() > 1 && of_b.len() > 1 && !shift.apart => Certainty::Noise,
        None => Certainty::Undecided,
    };
    Some(Difference {
        change: shift.estimate.exp_m1(),
        interval: shift.interval.map(|(low, high)| (low.exp_m1(), high.exp_m1())),
        certainty,
    })
}

/// The first sentence of every comparison: which locks were safe, how much they granted, and how fast.
pub(crate) fn headline(groups: &[Group<'_>]) -> String {
    let pairs = pairs(groups);
    let described = groups.iter().map(|group| {
        let sum = |count: fn(&Run) -> u64| group.runs.iter().map(|run| count(run)).sum::<u64>();
        let violations = sum(|run| run.safety.exclusion_violations.count);
        let accepted = sum(|run| run.safety.stale_writes_accepted.count);
        let refused = sum(|run| run.safety.stale_writes.count) - accepted;
        let is_safe = group.runs.iter().all(|run| run.safety.unsafe_because().is_empty());
        let safety = match (is_safe, refused) {
            (true, 0) => "was safe".to_owned(),
            (true, _) => format!("was safe and refused {}", counted(refused, "stale write")),
            (false, _) => format!(
                "was NOT safe ({}, {} accepted)",
                counted(violations, "double acquisition"),
                counted(accepted, "stale write")
            ),
        };
        let p99 = group.value(&Metric::P99).map_or_else(String::new, |p99_us| {
            let first = pairs.iter().find(|(_, other)| other.name == group.name);
            let difference = first.and_then(|(first, _)| difference(&Metric::P99, first, group));
            let worth = match difference.map(|difference| difference.certainty) {
                Some(Certainty::Noise) => " (noise)",
                Some(Certainty::Undecided) => " (undecided)",
                Some(Certainty::Shown) | None => "",
            };
            format!(", p99 {}{worth}", Metric::P99.show(p99_us))
        });
        let granted = percent(group.value(&Metric::GRANTED));
        format!("{} {safety}, granted {granted}{p99}", group.name)
    });
    described.collect::<Vec<_>>().join("; ") + "."
}

/// A table with a row per metric and a column per group.
pub(crate) fn figures(groups: &[Group<'_>]) -> Table {
    let heads = groups.iter().map(|group| match group.usable().count() {
        0 => format!("{}, no valid run", group.name),
        runs => format!("{}, {}", group.name, counted(runs as u64, "run")),
    });
    let mut table = Table::new(["sum, or median (least to most)".to_owned()].into_iter().chain(heads));
    for metric in &Metric::ALL {
        let cells: Vec<String> = groups.iter().map(|group| group.cell(metric)).collect();
        if cells.iter().any(|cell| cell != NOTHING) {
            table.row([metric.label.to_owned()].into_iter().chain(cells));
        }
    }
    table
}

/// The differences in speed that are more than noise.
pub(crate) fn sentences(groups: &[Group<'_>]) -> Vec<String> {
    let mut sentences = Vec::new();
    for (first, group) in pairs(groups) {
        let (mut alike, mut undecided) = (Vec::new(), Vec::new());
        for metric in Metric::ALL.iter().filter(|metric| metric.is_claimed()) {
            let Some(difference) = difference(metric, first, group) else { continue };
            let change = changed(difference.change);
            match (difference.certainty, difference.interval) {
                (Certainty::Shown, Some((low, high))) => sentences.push(format!(
                    "{}: {change} for {} against {} (between {} and {}).",
                    metric.label,
                    group.name,
                    first.name,
                    changed(low),
                    changed(high)
                )),
                (Certainty::Undecided, _) => undecided.push(format!("{} {change}", metric.label)),
                _ => alike.push(metric.label),
            }
        }
        if !alike.is_empty() {
            let alike = alike.join(", ");
            sentences.push(format!("No difference between {} and {}: {alike}.", first.name, group.name));
        }
        if !undecided.is_empty() {
            sentences.push(format!(
                "Undecided, with fewer than {RUNS_FOR_A_CLAIM} runs of each: {} against {}: {}.",
                group.name,
                first.name,
                undecided.join(", ")
            ));
        }
    }
    sentences
}

/// What a reader must know before looking at the figures: runs that were left out, and other conditions.
pub(crate) fn notes(groups: &[Group<'_>]) -> Vec<String> {
    let mut notes = Vec::new();
    let mut add = |note: String| {
        if !notes.contains(&note) {
            notes.push(note);
        }
    };
    for group in groups {
        for run in &group.runs {
            if let Some(because) = run.unusable_because() {
                add(format!("Only counts of {}, seed {}, are used: {because}.", group.name, run.seed));
            }
            left_out(run).into_iter().chain(debug_build(run)).for_each(&mut add);
        }
    }
    if groups.iter().any(Group::counts_late_grants) {
        add("Some runs are of an older version, whose grants per second include grants after the measured part."
            .to_owned());
    }
    let first = groups.first().map(|group| (group, group));
    for (first, group) in first.into_iter().chain(pairs(groups)) {
        for (a, b) in first.runs.first().into_iter().flat_map(|a| group.runs.iter().map(move |b| (a, b))) {
            let differences = other_conditions(a, b);
            if !differences.is_empty() {
                add(format!("Other conditions for {}: {}.", group.name, differences.join(", ")));
            }
        }
    }
    notes
}

/// How the machine, the build and the servers of two runs differ.
fn other_conditions(a: &Run, b: &Run) -> Vec<String> {
    let product = |run: &Run| {
        let server = run.environment.server.as_ref()?;
        server.version.split(' ').next().map(str::to_owned)
    };
    let environment = |run: &Run| {
        let mut environment = serde_json::to_value(&run.environment).unwrap_or_default();
        if a.lock != b.lock && product(a) != product(b) {
            // Different locks need different servers.
            environment["server"] = Value::Null;
        }
        environment
    };
    differing_fields(&environment(a), &environment(b))
}

/// The comparison as text for a terminal.
pub(crate) fn compare(groups: &[Group<'_>]) -> String {
    let notes = notes(groups).into_iter().map(|note| note + "\n").collect::<String>();
    format!("{}\n{notes}\n{}\n{}\n", headline(groups), figures(groups), sentences(groups).join("\n"))
}

/// Fails if the runs did different work.
pub(crate) fn check_same_workload(runs: &[&Run]) -> Result<(), NotComparable> {
    let Some((first, others)) = runs.split_first() else { return Ok(()) };
    let mut differences: Vec<String> =
        others.iter().flat_map(|run| workload_differences(first, run)).collect();
    differences.sort();
    differences.dedup();
    if differences.is_empty() { Ok(()) } else { Err(NotComparable::Workload(differences)) }
}

/// The faults of `run` as far as those of `other` must be equal.
fn faults(run: &Run, other: &Run) -> Value {
    let mut faults = run.parameters.faults.clone();
    let left_out = [run, other].map(|run| &run.parameters.faults_left_out);
    faults.retain(|fault| !left_out.iter().any(|names| names.contains(&fault.fault)));
    if run.seed != other.seed {
        // The seed decides when a fault occurs, how often that fits into the run, and which targets it meets.
        for fault in &mut faults {
            fault.at_ms = 0;
            fault.target.clear();
        }
        faults.sort_by(|a, b| (&a.fault, &a.detail, a.length_ms).cmp(&(&b.fault, &b.detail, b.length_ms)));
        faults.dedup();
    }
    serde_json::to_value(faults).unwrap_or_default()
}

/// The differences between two workloads, with both values. Lock, seed and machine may differ.
pub(crate) fn workload_differences(a: &Run, b: &Run) -> Vec<String> {
    // Compare the JSON, so that parameters added later are included.
    let work = |run: &Run, other: &Run| {
        let mut work = serde_json::to_value(&run.parameters).unwrap_or_default();
        work["faults"] = faults(run, other);
        work["faults_left_out"] = Value::Null;
        work["scenario"] = run.scenario.as_str().into();
        work["nodes"] = run.nodes.into();
        work
    };
    differing_fields(&work(a, b), &work(b, a))
}

/// The fields that are known of both and differ, as `keys (200 against 9)`.
fn differing_fields(a: &Value, b: &Value) -> Vec<String> {
    let show = |value: &Value| match value {
        Value::Array(items) => counted(items.len() as u64, "item"),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let fields = a.as_object().into_iter().flatten();
    let differences = fields.flat_map(|(name, a)| match (a, b.get(name)) {
        (Value::Null, _) | (_, None | Some(Value::Null)) => Vec::new(),
        (Value::Object(_), Some(b)) => differing_fields(a, b),
        (a, Some(b)) if a != b => vec![format!("{name} ({} against {})", show(a), show(b))],
        _ => Vec::new(),
    });
    differences.collect()
}

/// A change as text: `+12.0 %`, or `25 times` for a factor of at least ten.
fn changed(change: f64) -> String {
    match change + 1.0 {
        factor if factor < 10.0 => format!("{:+.1} %", change * 100.0),
        factor if factor < 1e9 => format!("{factor:.0} times"),
        _ => "without a bound".to_owned(),
    }
}
