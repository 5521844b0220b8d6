//! A comparison of runs in words and as a table, for the terminal and the page.

use std::collections::BTreeMap;

use super::workload::other_conditions;
use super::{
    Certainty, Difference, Group, Metric, Side, baseline, changed, difference, difference_cell, ends, median,
    pairs,
};
use crate::checker::Count;
use crate::report::doubt::Doubt;
use crate::report::run::Run;
use crate::report::summary::{debug_build, left_out, not_kept};
use crate::report::table::{
    DOUBT, INVALID, MARK, MAY_BE_OFF, NOTHING, Table, counted, percent, seconds, whole,
};

/// Explains the column of differences.
const LEGEND: &str =
    "Only a difference that is \"shown\" is a claim. That takes five valid runs on each side.";

/// The comparison as text for a terminal.
pub(crate) fn compare(groups: &[Group<'_>]) -> String {
    let notes = notes(groups).into_iter().map(|note| note + "\n").collect::<String>();
    let headline = verdict_lines(groups).join("; ");
    let sentences = sentences(groups).into_iter().map(|sentence| format!("\n{sentence}")).collect::<String>();
    let figures = figures(groups);
    let is_marked = figures.rows.iter().flatten().any(|cell| cell.ends_with(DOUBT));
    let legend = if is_marked { format!("\nA figure with {DOUBT} {MAY_BE_OFF}.") } else { String::new() };
    format!("{headline}.\n{notes}\n{figures}{legend}{sentences}\n")
}

/// Says of each group whether it was safe, how much it granted, and how fast.
pub(crate) fn verdict_lines(groups: &[Group<'_>]) -> Vec<String> {
    let described = groups.iter().enumerate().map(|(at, group)| {
        let sample = group.sample(&Metric::P99);
        let difference = baseline(groups, at).and_then(|first| difference(&Metric::P99, first, group));
        let p99 = match (median(&sample.valid), median(&sample.invalid), difference) {
            (Some(us), _, None | Some(Difference { certainty: Certainty::Shown, .. })) => {
                format!(", p99 {}", Metric::P99.show(us))
            }
            (Some(us), _, Some(Difference { certainty, .. })) => {
                format!(", p99 {} ({})", Metric::P99.show(us), certainty.name())
            }
            (None, Some(us), _) if sample.unaffected => format!(", p99 {}", Metric::P99.show(us)),
            (None, Some(us), _) => format!(", p99 {} ({MAY_BE_OFF})", Metric::P99.show(us)),
            (None, None, _) => String::new(),
        };
        let peak = group.value(&Metric::RENEWAL_PEAK).filter(|_| group.runs.iter().any(|run| run.kept > 0));
        let peak = peak
            .map(|peak| format!(", renewals peaked at {}", Metric::RENEWAL_PEAK.show(peak)))
            .unwrap_or_default();
        let lost = match group.runs.iter().map(|run| run.lost()).sum() {
            0 => String::new(),
            lost => format!(", lost {}", counted(lost, "lease")),
        };
        format!(
            "{} {}, granted {}{lost}{peak}{p99}",
            group.name,
            safety(group),
            percent(group.value(&Metric::GRANTED))
        )
    });
    described.collect()
}

fn safety(group: &Group<'_>) -> String {
    let sum = |count: fn(&Run) -> u64| group.runs.iter().map(|run| count(run)).sum::<u64>();
    let accepted = sum(|run| run.safety.stale_writes_accepted.count);
    if group.is_unsafe() {
        let violations = counted(sum(|run| run.safety.exclusion_violations.count), "double acquisition");
        let twice = match sum(|run| run.safety.done_twice.as_ref().map_or(0, |twice| twice.count)) {
            0 => String::new(),
            count => format!(", work done twice: {}", whole(count)),
        };
        return format!("was NOT safe ({violations}, {} accepted{twice})", counted(accepted, "stale write"));
    }
    match sum(|run| run.safety.stale_writes.count).saturating_sub(accepted) {
        _ if doubt(group).is_some() => "was not shown to be safe".to_owned(),
        0 => "was safe".to_owned(),
        refused => format!("was safe and refused {}", counted(refused, "stale write")),
    }
}

/// Why a group has not shown its lock to be safe: a run fails for a doubt, or all have one.
fn doubt(group: &Group<'_>) -> Option<Doubt> {
    let doubts: Vec<Doubt> = group.runs.iter().filter_map(|run| Doubt::of(run)).collect();
    let all_have_one = doubts.len() == group.runs.len();
    doubts.into_iter().max_by_key(|doubt| doubt.fails).filter(|doubt| doubt.fails || all_have_one)
}

/// A table with a row per metric and a column per group. A column of differences follows each group that has a
/// baseline. The values of invalid runs have rows of their own.
pub(crate) fn figures(groups: &[Group<'_>]) -> Table {
    let row = |name: String,
               cell: &dyn Fn(&Group<'_>) -> String,
               change: &dyn Fn(&Group<'_>, &Group<'_>) -> String| {
        let cells = groups.iter().enumerate().flat_map(|(at, group)| {
            [Some(cell(group)), baseline(groups, at).map(|first| change(first, group))]
        });
        [name].into_iter().chain(cells.flatten()).collect::<Vec<String>>()
    };
    let head = row("sum, or median (least to most)".to_owned(), &heading, &|_, _| "difference".to_owned());
    let mut table = Table::new(head);
    for metric in &Metric::ALL {
        if groups.iter().any(|group| group.pooled(metric).is_some()) {
            let cell = |group: &Group<'_>| count_cell(metric, group.pooled(metric));
            table.row(row(metric.label.to_owned(), &cell, &|a, b| count_change(metric, a, b)));
        }
        if groups.iter().any(|group| !group.sample(metric).valid.is_empty()) {
            let cell = |group: &Group<'_>| spread(metric, &group.sample(metric).valid);
            table.row(row(metric.label.to_owned(), &cell, &|a, b| difference_cell(metric, a, b)));
        }
        if groups.iter().any(|group| !group.sample(metric).invalid.is_empty()) {
            let cell = |group: &Group<'_>| {
                let sample = group.sample(metric);
                match spread(metric, &sample.invalid) {
                    values if sample.invalid.is_empty() => values,
                    values if sample.unaffected => format!("{values}, unaffected"),
                    values => format!("{values}{DOUBT}"),
                }
            };
            table.row(row(format!("{}, invalid runs", metric.label), &cell, &|_, _| "no claim".to_owned()));
        }
    }
    table
}

fn heading(group: &Group<'_>) -> String {
    let runs = match (group.usable().count() as u64, group.unusable().count() as u64) {
        (valid, 0) => counted(valid, "run"),
        (0, invalid) => counted(invalid, "invalid run"),
        (valid, invalid) => format!("{} and {invalid} invalid", counted(valid, "run")),
    };
    format!("{}, {runs}", group.name)
}

fn count_cell(metric: &Metric, count: Option<Count>) -> String {
    match count {
        None => NOTHING.to_owned(),
        Some(Count { of: 0, .. }) => "0 of 0".to_owned(),
        Some(Count { count: 0, of, upper_95, .. }) => format!("0 of {} (< {})", whole(of), percent(upper_95)),
        Some(Count { count, of, rate, .. }) => {
            let mark = if metric.must_be_zero() { format!("{MARK} ") } else { String::new() };
            format!("{mark}{} of {} ({})", whole(count), whole(of), percent(rate))
        }
    }
}

/// The difference between two shares, in percentage points. Empty if there is none.
fn count_change(metric: &Metric, a: &Group<'_>, b: &Group<'_>) -> String {
    match a.value(metric).zip(b.value(metric)).map(|(a, b)| (b - a) * 100.0) {
        None | Some(0.0) => String::new(),
        Some(points) if points.abs() < 0.01 => format!("{points:+.1e} points"),
        Some(points) => format!("{points:+.2} points"),
    }
}

/// The median of some values, with the least and the most.
fn spread(metric: &Metric, values: &[f64]) -> String {
    let (least, most) = ends(values);
    match median(values) {
        Some(value) if values.len() == 1 => metric.show(value),
        Some(value) => format!("{} ({} to {})", metric.show(value), metric.show(least), metric.show(most)),
        None => NOTHING.to_owned(),
    }
}

/// The differences in speed that are more than noise, and how to read the others.
pub(crate) fn sentences(sides: &[impl Side]) -> Vec<String> {
    let pairs = pairs(sides);
    let mut sentences = Vec::new();
    for (first, side) in &pairs {
        for metric in Metric::ALL.iter().filter(|metric| metric.is_claimed()) {
            if let Some(Difference { change, interval: Some((low, high)), certainty: Certainty::Shown }) =
                difference(metric, *first, side)
            {
                let [change, low, high] = [change, low, high].map(changed);
                let (label, side, first) = (metric.label, side.name(), first.name());
                sentences.push(format!(
                    "{label}: {change} for {side} against {first} (between {low} and {high})."
                ));
            }
        }
    }
    sentences.extend((!pairs.is_empty()).then(|| LEGEND.to_owned()));
    sentences
}

/// What a reader must know before looking at the figures: invalid runs, what was left out, and other conditions.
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
                add(format!("{INVALID}: {}, seed {}: {because}.", group.name, run.seed));
            }
            if let Some(crowding) = run.crowding() {
                add(format!("The times of {}, seed {}, {MAY_BE_OFF}: {crowding}.", group.name, run.seed));
            }
            left_out(run).into_iter().chain(not_kept(run)).chain(debug_build(run)).for_each(&mut add);
            if let Some(program) = &run.program {
                add(format!("{} is {program}.", group.name));
            }
        }
        outages(group).into_iter().for_each(&mut add);
        if let Some(Doubt { reason, .. }) = doubt(group).filter(|_| !group.is_unsafe()) {
            add(format!("{} was not shown to be safe: {reason}.", group.name));
        }
    }
    if groups.iter().any(|group| Metric::ALL.iter().any(|metric| group.sample(metric).unaffected)) {
        add("A percentile is \"unaffected\" if its runs are invalid for a delay of at most a tenth of it."
            .to_owned());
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

/// How long the servers of a group did not answer or vote, at most in one run.
fn outages(group: &Group<'_>) -> Option<String> {
    let mut longest_ms = BTreeMap::new();
    for (endpoint, server) in group.runs.iter().flat_map(|run| run.servers_with_outages()) {
        for (kind, length_ms) in server.outages_ms() {
            let longest_ms = longest_ms.entry((endpoint, kind)).or_insert(0);
            *longest_ms = length_ms.max(*longest_ms);
        }
    }
    let up_to = if group.runs.len() > 1 { "up to " } else { "" };
    let parts = longest_ms.into_iter().map(|((endpoint, kind), length_ms)| {
        format!("endpoint {endpoint} {} for {up_to}{}", kind.words(), seconds(length_ms))
    });
    let parts = parts.collect::<Vec<_>>().join(", ");
    (!parts.is_empty()).then(|| format!("Outages under {}: {parts}.", group.name))
}
