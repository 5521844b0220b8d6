//! What a reader must know about compared runs, beside their figures.

use std::collections::BTreeMap;

use loadgen_record::text::{listed, seconds, whole};
use loadgen_record::{Doubt, Run, disturbing_causes};

use super::workload::other_conditions;
use super::{Group, Metric, pairs};
use crate::summary::{debug_build, left_out, not_kept};

const WARM_UP: &str = "The totals of violations, lost leases and contention include warm-up and cool-down. The other figures do not.";
const LATE_GRANTS: &str =
    "Some runs are of an older version, whose grants per second include grants after the measured part.";
/// Ends a count that would be higher if the resource did not check fencing tokens.
const BY_TOKEN: &str = "\u{2020}";

/// All notes: refusals, disturbed runs, what was left out, and other conditions.
pub fn notes(groups: &[Group<'_>]) -> Vec<String> {
    let mut notes = [Vec::from_iter(token_note(groups)), without_rows(groups), limitations(groups)].concat();
    for group in groups {
        let causes = disturbing_causes(&group.runs);
        notes.extend(causes.map(|causes| format!("What disturbed {}: {causes}.", group.name)));
        for run in &group.runs {
            notes.extend(run.trace_account().map(|account| format!("Trace: {account}.")));
            notes.extend(run.program.as_ref().map(|program| format!("{} is {program}.", group.name)));
        }
        notes.extend(names_in_demand(group).into_iter().chain(outages(group)));
    }
    let runs = || groups.iter().flat_map(|group| &group.runs);
    let has_margins = |run: &&Run| run.parameters.warm_up_ms > 0 || run.parameters.cool_down_ms > 0;
    notes.extend(runs().any(has_margins).then(|| WARM_UP.to_owned()));
    notes.extend(runs().any(|run| run.granted_in_time.is_none()).then(|| LATE_GRANTS.to_owned()));
    let first = groups.first().map(|group| (group, group));
    for (first, group) in first.into_iter().chain(pairs(groups)) {
        for (a, b) in first.runs.first().into_iter().flat_map(|a| group.runs.iter().map(move |b| (a, b))) {
            let differences = other_conditions(a, b).into_iter().map(|(_, text)| text);
            let differences = differences.reduce(|all, next| format!("{all}, {next}"));
            notes.extend(
                differences
                    .map(|all| format!("Other conditions, {} against {}: {all}.", first.name, group.name)),
            );
        }
    }
    distinct(notes)
}

/// The mark for a count that a lock owes to the resource's check. Empty for any other.
pub(super) fn token_mark(metric: &Metric, group: &Group<'_>) -> &'static str {
    let is_owed = matches!(metric.name, "stale_writes_accepted" | "done_twice") && group.refused_writes() > 0;
    if is_owed { BY_TOKEN } else { "" }
}

/// Explains that mark.
pub(super) fn token_note(groups: &[Group<'_>]) -> Option<String> {
    let helped = groups.iter().filter(|group| group.refused_writes() > 0);
    let names: Vec<String> = helped.map(|group| group.name.clone()).collect();
    (!names.is_empty()).then(|| {
        format!("{BY_TOKEN} Only because the resource checks the fencing tokens of {}.", listed(&names))
    })
}

/// What went wrong, and has no row among the figures: the rarer violations, pauses, and each cause of refusals.
pub(super) fn without_rows(groups: &[Group<'_>]) -> Vec<String> {
    let violations = |run: &Run| {
        let rare = run
            .safety
            .must_be_zero()
            .filter(|(what, _)| Metric::ALL.iter().all(|metric| metric.label != *what));
        rare.filter_map(|(what, found)| Some((what.to_owned(), found?.count))).collect()
    };
    let refusals =
        |run: &Run| run.failed.iter().map(|(code, count)| (run.refusal_cause(code), *count)).collect();
    let pauses = groups.iter().flat_map(|group| {
        let longest =
            |run: &&&Run| run.pauses().iter().map(|pause| (!pause.is_over, pause.length_ms())).max();
        let pauses =
            group.runs.iter().max_by_key(longest).map(|run| run.pauses_in_words()).unwrap_or_default();
        pauses.into_iter().map(|pause| format!("With {}, grants {pause}", group.name))
    });
    [by_kind(groups, "Violations", violations), pauses.collect(), by_kind(groups, "Not granted", refusals)]
        .concat()
}

/// A sentence for each kind that `counts` finds in a run, with its sum in each group.
fn by_kind(groups: &[Group<'_>], title: &str, counts: fn(&Run) -> Vec<(String, u64)>) -> Vec<String> {
    let mut kinds: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for group in groups {
        let mut sums: BTreeMap<String, u64> = BTreeMap::new();
        for (kind, count) in group.runs.iter().flat_map(|run| counts(run)).filter(|(_, count)| *count > 0) {
            *sums.entry(kind).or_default() += count;
        }
        for (kind, sum) in sums {
            kinds.entry(kind).or_default().push(format!("{} with {}", whole(sum), group.name));
        }
    }
    kinds.iter().map(|(kind, sums)| format!("{title} ({}): {kind}.", sums.join(", "))).collect()
}

/// What the runs did not do, or could not show.
pub(super) fn limitations(groups: &[Group<'_>]) -> Vec<String> {
    let runs = groups.iter().flat_map(|group| &group.runs);
    let of_runs = runs.flat_map(|run| left_out(run).into_iter().chain(not_kept(run)).chain(debug_build(run)));
    let mut by_reason: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for group in groups.iter().filter(|group| !group.is_unsafe()) {
        if let Some(Doubt { reason, .. }) = group.doubt_about_safety() {
            by_reason.entry(reason).or_default().push(&group.name);
        }
    }
    let not_shown = by_reason
        .iter()
        .map(|(reason, names)| format!("Not shown to be safe ({}): {reason}.", names.join(", ")));
    distinct(not_shown.chain(of_runs))
}

/// The runs of a group mostly have the same notes.
fn distinct(notes: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut distinct = Vec::new();
    for note in notes {
        if !distinct.contains(&note) {
            distinct.push(note);
        }
    }
    distinct
}

/// The names of a trace that had the most refusals and contention, in a group's first run. Only older runs tell them.
fn names_in_demand(group: &Group<'_>) -> Option<String> {
    let run =
        group.runs.first().filter(|run| !run.trace_names.is_empty() && !run.contention.names.is_empty())?;
    let names = run.contention.names.iter().take(3).map(|name| {
        format!(
            "{} ({} met a holder, {} not granted)",
            run.name_of(name),
            whole(name.met_a_holder),
            whole(name.not_granted)
        )
    });
    Some(format!("Names in demand with {}: {}.", group.name, names.collect::<Vec<_>>().join(", ")))
}

/// How long each server of a group did not answer or vote, at most in one run.
fn outages(group: &Group<'_>) -> Option<String> {
    let up_to = if group.runs.len() > 1 { "up to " } else { "" };
    let parts = group.longest_outages_ms().into_iter().map(|((endpoint, kind), length_ms)| {
        format!("endpoint {endpoint} {} for {up_to}{}", kind.words(), seconds(length_ms))
    });
    let parts = parts.collect::<Vec<_>>().join(", ");
    (!parts.is_empty()).then(|| format!("Outages under {}: {parts}.", group.name))
}
