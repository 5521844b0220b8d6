//! The first line of a comparison: what became of p99, and what else has changed.

use std::collections::BTreeSet;

use loadgen_record::text::{listed, percent};

use super::workload::changes;
use super::{Certainty, Group, Metric, RUNS_MIN, Side, certainty, ends, median, pairs, ratio};

/// A line for each group that has a baseline.
pub fn answers(groups: &[Group<'_>]) -> Vec<String> {
    pairs(groups).into_iter().map(|(before, after)| answer(before, after)).collect()
}

fn answer(before: &Group<'_>, after: &Group<'_>) -> String {
    // Speed is worth nothing then.
    let safety = match (before.is_unsafe(), after.is_unsafe()) {
        (_, true) => Some("NOT safe".to_owned()),
        (true, false) => Some(format!("no violation, where {} was NOT safe", before.name)),
        (false, false) => None,
    };
    let speed = refusals(before, after).unwrap_or_else(|| speed(before, after));
    let parts = [safety, Some(speed), changed(before, after)];
    let is_compared = ratio(&Metric::P99, before, after).is_some() && !after.has_failed();
    let busy =
        (is_compared && may_be_the_machine(before, after)).then(|| machine([before, after]).to_owned());
    format!("{}: {}", after.name, parts.into_iter().flatten().chain(busy).collect::<Vec<_>>().join("; "))
}

fn p99_us(group: &Group<'_>) -> Option<f64> {
    median(&group.reading(&Metric::P99).values)
}

/// What failed, if a side refused too much for its p99 to be compared.
fn refusals(before: &Group<'_>, after: &Group<'_>) -> Option<String> {
    let is_refusing = |side: &Group<'_>| side.has_failed() || p99_us(side) == Some(f64::INFINITY);
    let [from, to] =
        [before, after].map(|side| percent(side.value(&Metric::GRANTED).map(|granted| 1.0 - granted)));
    // A lower rate does not help against a fault.
    let is_calm = after.runs.iter().all(|run| run.parameters.faults.is_empty());
    let remedy = if is_calm {
        format!("; to compare p99, repeat both with a lower {}", after.rate_option())
    } else {
        String::new()
    };
    (is_refusing(before) || is_refusing(after))
        .then(|| format!("{to} of the acquisitions failed, against {from} for {}{remedy}", before.name))
}

fn speed(before: &Group<'_>, after: &Group<'_>) -> String {
    let name = &before.name;
    let Some(factor) = ratio(&Metric::P99, before, after) else {
        return format!(
            "too few acquisitions to compare p99 with that of {name}, so give a longer --duration"
        );
    };
    let digits = match factor {
        10.0.. => 0,
        2.0.. => 1,
        0.1.. => 2,
        0.01.. => 3,
        _ => 5,
    };
    let [a, b] = [before, after].map(|group| group.reading(&Metric::P99).values);
    let ranges = match (ends(&a), ends(&b)) {
        // With fewer runs, ranges are often apart by chance.
        _ if a.len().min(b.len()) < RUNS_MIN => "five runs a side would tell more",
        ((a_least, a_most), (b_least, b_most)) if a_most < b_least || b_most < a_least => {
            "the ranges do not overlap"
        }
        _ => "the ranges overlap",
    };
    let certainty = certainty(&Metric::P99, before, after).name();
    format!("p99 is {factor:.digits$} times that of {name} ({certainty}); {ranges}")
}

fn changed(before: &Group<'_>, after: &Group<'_>) -> Option<String> {
    // Other locks have other settings anyway.
    let first = before.runs.first().filter(|_| before.subject() == after.subject())?;
    let names: BTreeSet<String> = after.runs.iter().flat_map(|run| changes(first, run)).collect();
    let names: Vec<String> = names.into_iter().collect();
    let verb = if names.len() == 1 { "differs" } else { "differ" };
    (!names.is_empty()).then(|| format!("{} {verb}", listed(&names)))
}

/// Other programs cannot explain a difference if both sides met them alike.
fn machine(sides: [&Group<'_>; 2]) -> &'static str {
    if sides[0].turns_with(sides[1], &Metric::P99).is_some() {
        return match certainty(&Metric::P99, sides[0], sides[1]) {
            Certainty::Undecided => "the send lag may be the cause",
            _ => "the runs took turns, and the machine was equally busy for both",
        };
    }
    "a busy machine may be the cause, so add runs of both sides by turns"
}

/// Whether a p99 has a mark that could explain the difference. A send lag explains no more than its own length.
fn may_be_the_machine(before: &Group<'_>, after: &Group<'_>) -> bool {
    let explains = |group: &Group<'_>, other: &Group<'_>| {
        let (runs, may_be_off) = group.shown_runs(&Metric::P99);
        let least_us: Vec<f64> = runs.iter().filter_map(|run| run.without_lag_us(0.99)).collect();
        let is_lag = median(&least_us) <= p99_us(other) && p99_us(other) <= p99_us(group);
        may_be_off && (is_lag || runs.iter().any(|run| run.was_busy()))
    };
    explains(before, after) || explains(after, before)
}
