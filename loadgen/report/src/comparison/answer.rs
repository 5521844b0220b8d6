//! The first line of a comparison: what became of p99, and what else has changed.
//!
//! It speaks of ranges from five runs a side on. If they overlap, it says whether p99 still differs by more than
//! noise, by a Mann-Whitney test of that figure alone at 5 %. It also says if a busy machine may be the cause. Runs
//! count as *equally busy* if other programs' share of the processor time was within 10 points of the least that
//! both sides met. The sides' medians must be within 5 points. With five such runs a side, the line also answers
//! for those alone.

use std::collections::BTreeSet;

use loadgen_record::Run;
use loadgen_record::text::listed;

use super::statistics::differ;
use super::workload::changes;
use super::{Group, Metric, RUNS_MIN, Side, ends, median, pairs};

/// How far other programs' share of the processor time may differ between runs that count as equally disturbed. The
/// medians of two sides may differ by half of that.
const SHARE_GAP_MAX: f64 = 0.1;

/// A line for each group that has a baseline.
pub fn answers(groups: &[Group<'_>]) -> Vec<String> {
    pairs(groups).into_iter().map(|(before, after)| answer(before, after)).collect()
}

fn answer(before: &Group<'_>, after: &Group<'_>) -> String {
    // Speed is worth nothing then.
    let safety = after.is_unsafe().then(|| "NOT safe".to_owned());
    let parts = [safety, Some(speed(before, after)), ranges(before, after), changed(before, after)];
    let is_compared = p99_us(before).is_some() && p99_us(after).is_some();
    let busy = (is_compared && may_be_the_machine(before, after)).then(|| machine(before, after));
    format!("{}: {}", after.name, parts.into_iter().flatten().chain(busy).collect::<Vec<_>>().join("; "))
}

fn p99_us(group: &Group<'_>) -> Option<f64> {
    median(&group.reading(&Metric::P99).values)
}

fn speed(before: &Group<'_>, after: &Group<'_>) -> String {
    let name = &before.name;
    let Some((from_us, to_us)) = p99_us(before).zip(p99_us(after)) else {
        return format!(
            "too few acquisitions to compare p99 with that of {name}, so give a longer --duration"
        );
    };
    let factor = to_us / from_us;
    let digits = match factor {
        _ if !factor.is_normal() => {
            let [from, to] = [from_us, to_us].map(|us| Metric::P99.show(us));
            return format!("p99 has {to}, and that of {name} has {from}");
        }
        10.0.. => 0,
        2.0.. => 1,
        0.1.. => 2,
        0.01.. => 3,
        _ => 5,
    };
    format!("p99 is {factor:.digits$} times that of {name}")
}

/// With fewer runs, ranges are often apart by chance.
fn ranges(before: &Group<'_>, after: &Group<'_>) -> Option<String> {
    let [a, b] = [before, after].map(|group| group.reading(&Metric::P99).values);
    let ((a_least, a_most), (b_least, b_most)) = (ends(&a), ends(&b));
    let text = match a.len().min(b.len()) {
        0 => return None,
        1..RUNS_MIN => "five runs a side would tell more",
        _ if a_most < b_least || b_most < a_least => "the ranges do not overlap",
        // More runs only widen the ranges.
        _ if differ(&a, &b) => "the ranges overlap, but the difference is more than noise",
        _ => "the ranges overlap",
    };
    Some(text.to_owned())
}

fn changed(before: &Group<'_>, after: &Group<'_>) -> Option<String> {
    // Other locks have other settings anyway.
    let first = before.runs.first().filter(|_| before.subject() == after.subject())?;
    let names: BTreeSet<String> = after.runs.iter().flat_map(|run| changes(first, run)).collect();
    let names: Vec<String> = names.into_iter().collect();
    let verb = if names.len() == 1 { "differs" } else { "differ" };
    (!names.is_empty()).then(|| format!("{} {verb}", listed(&names)))
}

/// What a busy machine leaves of the answer. Other programs cannot explain a difference if both sides met them alike.
fn machine(before: &Group<'_>, after: &Group<'_>) -> String {
    let Some([alike_before, alike_after]) = equally_busy([before, after]) else {
        return "a busy machine may be the cause, so add runs of both sides by turns".to_owned();
    };
    let (before_len, after_len) = (alike_before.runs.len(), alike_after.runs.len());
    if (before_len, after_len) == (before.runs.len(), after.runs.len()) {
        return "the machine was equally busy for both, so it is not the cause".to_owned();
    }
    format!(
        "the machine was busy: in the {after_len} and {before_len} runs in which it was equally so, {}, and {}",
        speed(&alike_before, &alike_after),
        ranges(&alike_before, &alike_after).unwrap_or_default()
    )
}

/// The runs at the least disturbance that both sides have met, if each has enough. Their latency plays no part in the
/// choice.
fn equally_busy<'a>(sides: [&Group<'a>; 2]) -> Option<[Group<'a>; 2]> {
    let shares =
        |group: &Group<'_>| group.runs.iter().filter_map(|run| run.usage.others_share).collect::<Vec<_>>();
    let least = sides.map(|side| ends(&shares(side)).0).into_iter().reduce(f64::max)?;
    let is_alike = |run: &&Run| {
        let is_near = run.usage.others_share.is_some_and(|share| (share - least).abs() <= SHARE_GAP_MAX);
        run.complete && run.was_busy() && is_near
    };
    let alike = sides.map(|side| Group {
        name: side.name.clone(),
        runs: side.runs.iter().copied().filter(is_alike).collect(),
    });
    let gap = median(&shares(&alike[0]))? - median(&shares(&alike[1]))?;
    (alike.iter().all(|side| side.runs.len() >= RUNS_MIN) && gap.abs() <= SHARE_GAP_MAX / 2.0)
        .then_some(alike)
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
