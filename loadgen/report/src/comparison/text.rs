//! A comparison of runs in words and as a table, for the terminal and the page.

use std::collections::BTreeMap;

use loadgen_record::text::{DOUBT, Layout, MAY_BE_OFF, NOTHING, counted, percent, seconds, whole};
use loadgen_record::{Count, Doubt, Run, disturbances};

use super::workload::other_conditions;
use super::{
    Certainty, Group, Metric, Reading, Side, baseline, certainty, changed, difference_cell, ends, median,
    pairs, ratio,
};
use crate::summary::{debug_build, left_out, not_kept};
use crate::table::{MARK, Table};

/// Explains the column of differences.
const LEGEND: &str = "A difference is \"likely\" if it is more than noise, and \"shown\" if that is beyond doubt, \
    which takes five runs a side and no mark. It is \"untested\" with one valid run, and \"undecided\" if the runs were disturbed.";

/// The comparison as text.
pub fn compare(groups: &[Group<'_>], layout: Layout) -> String {
    let separator = if layout == Layout::Terminal { ".\n" } else { "; " };
    let headline = layout.lines([verdict_lines(groups).join(separator) + "."]);
    let pairs = pairs(groups);
    // A terminal has room for two groups and their difference.
    let tables: Vec<Table> = if layout == Layout::Terminal && groups.len() > 2 {
        let is_paired =
            |group: &&Group<'_>| pairs.iter().any(|(a, b)| [a, b].iter().any(|of| of.name == group.name));
        let alone = groups.iter().filter(|group| !is_paired(group)).map(|group| vec![group.clone()]);
        let paired = pairs.iter().map(|(a, b)| vec![(*a).clone(), (*b).clone()]);
        paired.chain(alone).map(|groups| figures(&groups)).collect()
    } else {
        vec![figures(groups)]
    };
    let is_marked =
        tables.iter().flat_map(|table| table.rows.iter().flatten()).any(|cell| cell.ends_with(DOUBT));
    let legend = is_marked.then(|| format!("A figure with {DOUBT} {MAY_BE_OFF}."));
    let remarks = layout.lines(legend.into_iter().chain(notes(groups)).chain(sentences(groups)));
    let tables: Vec<String> = tables.iter().map(|table| table.laid_out(layout)).collect();
    format!("{headline}\n{}\n{remarks}", tables.join("\n"))
}

/// Says of each group whether it was safe, how much it granted, and how fast.
pub(crate) fn verdict_lines(groups: &[Group<'_>]) -> Vec<String> {
    let described = groups.iter().map(|group| {
        let Reading { values, may_be_off } = group.reading(&Metric::P99);
        let doubt = if may_be_off { format!(" ({MAY_BE_OFF})") } else { String::new() };
        let p99 = median(&values)
            .filter(|us| us.is_finite())
            .map(|us| format!(", p99 {}{doubt}", Metric::P99.show(us)))
            .unwrap_or_default();
        let peak = group.value(&Metric::RENEWAL_PEAK).filter(|_| group.runs.iter().any(|run| run.kept > 0));
        let peak = peak
            .map(|peak| format!(", renewals peaked at {}", Metric::RENEWAL_PEAK.show(peak)))
            .unwrap_or_default();
        let lost = match group.runs.iter().map(|run| run.lost()).sum() {
            0 => String::new(),
            lost => format!(", lost {}", counted(lost, "lease")),
        };
        let open = if group.is_undecided() { ", speed undecided" } else { "" };
        format!(
            "{} {}, granted {}{lost}{peak}{p99}{open}",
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
/// baseline.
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
        if groups.iter().any(|group| !group.reading(metric).values.is_empty()) {
            let cell = |group: &Group<'_>| spread(metric, &group.reading(metric));
            table.row(row(metric.label.to_owned(), &cell, &|a, b| difference_cell(metric, a, b)));
        }
    }
    table
}

fn heading(group: &Group<'_>) -> String {
    format!("{}, {}", group.name, counted(group.runs.len() as u64, "run"))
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

/// The median of some values, with the least and the most, and their mark.
fn spread(metric: &Metric, Reading { values, may_be_off }: &Reading) -> String {
    let Some(middle) = median(values) else { return NOTHING.to_owned() };
    let (least, most) = ends(values);
    let has_range = values.len() > 1 && least.is_finite();
    let [least, most] = [least, most].map(|value| metric.number(value));
    let range = if has_range { format!(" ({least} to {most})") } else { String::new() };
    format!("{}{range}{}", metric.show(middle), if *may_be_off { DOUBT.to_string() } else { String::new() })
}

/// The differences in speed that are more than noise, and how to read the others.
pub fn sentences(sides: &[impl Side]) -> Vec<String> {
    let pairs = pairs(sides);
    let mut sentences = Vec::new();
    for (first, side) in &pairs {
        for metric in Metric::ALL.iter().filter(|metric| metric.is_claimed()) {
            if let (Some(ratio), Certainty::Shown) =
                (ratio(metric, *first, side), certainty(metric, *first, side))
            {
                let (label, side, first) = (metric.label, side.name(), first.name());
                sentences.push(format!("{label}: {} for {side} against {first}.", changed(ratio - 1.0)));
            }
        }
    }
    sentences.extend((!pairs.is_empty()).then(|| LEGEND.to_owned()));
    sentences
}

/// What a reader must know about the figures: disturbed runs, what was left out, and other conditions.
pub fn notes(groups: &[Group<'_>]) -> Vec<String> {
    let mut notes = Vec::new();
    let mut add = |note: String| {
        if !notes.contains(&note) {
            notes.push(note);
        }
    };
    for group in groups {
        if let Some(because) = disturbances(group.runs.iter().copied()) {
            add(format!("Some times of {} {MAY_BE_OFF}: {because}.", group.name));
        }
        if group.has_failed() {
            let failed = percent(group.value(&Metric::GRANTED).map(|granted| 1.0 - granted));
            add(format!(
                "{} was not served: {failed} failed. Unless faults explain that, lower {}.",
                group.name,
                group.rate_option()
            ));
        }
        for run in &group.runs {
            left_out(run).into_iter().chain(not_kept(run)).chain(debug_build(run)).for_each(&mut add);
            run.trace_account().into_iter().for_each(|account| add(format!("Trace: {account}.")));
            if let Some(program) = &run.program {
                add(format!("{} is {program}.", group.name));
            }
        }
        names_in_demand(group).into_iter().chain(outages(group)).for_each(&mut add);
        if let Some(Doubt { reason, .. }) = doubt(group).filter(|_| !group.is_unsafe()) {
            add(format!("{} was not shown to be safe: {reason}.", group.name));
        }
    }
    if groups.iter().any(Group::counts_late_grants) {
        add("Some runs are of an older version, whose grants per second include grants after the measured part."
            .to_owned());
    }
    let first = groups.first().map(|group| (group, group));
    for (first, group) in first.into_iter().chain(pairs(groups)) {
        for (a, b) in first.runs.first().into_iter().flat_map(|a| group.runs.iter().map(move |b| (a, b))) {
            let differences: Vec<String> = other_conditions(a, b).into_iter().map(|(_, text)| text).collect();
            if !differences.is_empty() {
                add(format!(
                    "Other conditions, {} against {}: {}.",
                    first.name,
                    group.name,
                    differences.join(", ")
                ));
            }
        }
    }
    notes
}

/// The names of a trace that had the most refusals and contention, in a group's first run.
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
