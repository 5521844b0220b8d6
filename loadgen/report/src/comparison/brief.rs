//! The comparison of runs that fits a screen: the main figures, and whatever went wrong.

use std::collections::{BTreeMap, BTreeSet};

use loadgen_record::text::{DOUBT, Layout, NOTHING, REFUSED, counted, listed, percent, seconds, whole};

use super::notes::{limitations, token_mark, token_note, without_rows};
use super::text::{count_change, estimate_note};
use super::workload::changes;
use super::{
    Figure, Group, Metric, Reading, Side, answers, difference_cell, doubt, families, grant_lines, load_line,
    median, pairs, safety_line,
};
use crate::table::{MARK, Table};

/// A screen has 24 lines. The command, its page's path and the prompt need three.
const LINES_MAX: usize = 21;
/// The rows of every comparison, as far as the runs have samples for them.
const MAIN: [&str; 7] = ["granted", "p50", "p90", "p99", "p999", "contention", "exclusion_violations"];
/// Those of them that a crowded screen leaves out.
const SPARE: [&str; 2] = ["p90", "p999"];
/// The rows for runs that keep leases, which are about renewals.
const OF_KEPT_LEASES: [&str; 3] = ["renewal_peak", "renewal_burst", "renewed"];
/// Counts that are a part of another one, so that its zero says it all.
const PARTS: [(&str, &str); 2] = [("stale_writes_accepted", "stale_writes"), ("kept_lost", "lost")];

/// The comparison as text. `asked` are figures that get a row in any case, such as those of rules.
pub fn brief(groups: &[Group<'_>], asked: &[Metric], layout: Layout) -> String {
    let is_crowded = text(groups, asked, Layout::Terminal, false).lines().count() > LINES_MAX;
    text(groups, asked, layout, is_crowded)
}

/// If the screen `is_crowded`, this leaves out what tells of no fault, and fills its lines.
fn text(groups: &[Group<'_>], asked: &[Metric], layout: Layout, is_crowded: bool) -> String {
    let (mut metrics, zeros) = choose(groups, asked, is_crowded);
    let is_filled = is_crowded && layout == Layout::Terminal;
    // The first lines have that share too.
    metrics.retain(|metric| !is_filled || metric.name != Metric::GRANTED.name);
    let tables: Vec<Table> = families(groups).iter().flat_map(|family| tables(family, &metrics)).collect();
    let top = layout.lines(
        [vec![load_line(groups), safety_line(groups, !is_filled)], grant_lines(groups), answers(groups)]
            .concat(),
    );
    let zeros = (!zeros.is_empty()).then(|| format!("No {}.", listed(&zeros).replace(" and ", " or ")));
    let mut remarks: Vec<String> = token_note(groups)
        .into_iter()
        .chain(zeros)
        .chain(estimate_note(groups, &metrics))
        .chain([without_rows(groups), outages(groups), limitations(groups)].concat())
        .chain(differences(groups))
        .chain(doubt(groups, tables.iter().any(Table::has_mark)))
        .chain((!is_crowded).then(|| "--verbose shows all figures.".to_owned()))
        .collect();
    if is_filled && !remarks.is_empty() {
        remarks = vec![remarks.join(" ")];
    }
    let tables: Vec<String> = tables.iter().map(|table| table.laid_out(layout)).collect();
    format!("{top}{}{}{}", if is_crowded { "" } else { "\n" }, tables.join("\n"), layout.lines(remarks))
}

/// The figures that get a row, and the labels of the counts that are zero on all sides instead.
fn choose(groups: &[Group<'_>], asked: &[Metric], is_crowded: bool) -> (Vec<Metric>, Vec<String>) {
    let sum = |metric: &Metric| {
        groups.iter().filter_map(|group| group.pooled(metric)).map(|of| of.count).reduce(|a, b| a + b)
    };
    let keeps_leases = groups.iter().flat_map(|group| &group.runs).any(|run| run.kept > 0);
    let mark =
        |metric: &Metric| groups.iter().map(|group| token_mark(metric, group)).max().unwrap_or_default();
    let went_wrong = |metric: &Metric| match metric.name {
        "renewed" => groups.iter().any(|group| group.value(metric).is_some_and(|share| share < 1.0)),
        // A zero that the check of tokens has caused needs its mark.
        "stale_writes_accepted" if !mark(metric).is_empty() => true,
        _ => metric.is_number() && sum(metric) > Some(0),
    };
    let named = |name: &str| Metric::ALL.into_iter().find(|metric| metric.name == name);
    let others = Metric::ALL
        .into_iter()
        .filter(|metric| went_wrong(metric) || (keeps_leases && OF_KEPT_LEASES.contains(&metric.name)));
    let is_zero = |metric: &Metric| metric.is_number() && sum(metric) == Some(0);
    let asked = asked.iter().copied().filter(|metric| !is_zero(metric));
    let mut seen = BTreeSet::new();
    let rows: Vec<Metric> = MAIN
        .into_iter()
        .filter(|name| !(is_crowded && SPARE.contains(name)))
        .filter_map(named)
        .chain(others)
        .chain(asked)
        .filter(|metric| seen.insert(metric.name))
        .collect();
    let is_implied = |metric: &Metric| {
        PARTS.iter().any(|(part, all)| *part == metric.name && named(all).is_some_and(|all| is_zero(&all)))
    };
    let zeros = Metric::ALL
        .iter()
        .filter(|metric| is_zero(metric) && !seen.contains(metric.name) && !is_implied(metric));
    (Metric::in_rows(rows), zeros.map(|metric| metric.label.to_owned() + mark(metric)).collect())
}

/// As few tables as fit a terminal. Each begins with the baseline.
fn tables(family: &[&Group<'_>], metrics: &[Metric]) -> Vec<Table> {
    let Some((first, mut others)) = family.split_first() else { return Vec::new() };
    let mut tables = Vec::new();
    while tables.is_empty() || !others.is_empty() {
        let with = |count: usize| table(first, &others[..count], metrics);
        let fitting = (2..=others.len()).take_while(|count| with(*count).fits_terminal()).last();
        let count = fitting.unwrap_or_else(|| others.len().min(1));
        tables.push(with(count));
        others = &others[count..];
    }
    tables
}

/// Two sides have a column of differences. More have room only for that of p99, in rows.
fn table(first: &Group<'_>, others: &[&Group<'_>], metrics: &[Metric]) -> Table {
    let groups = [&[first], others].concat();
    let names = groups.iter().map(|group| group.name.clone());
    let last = (others.len() == 1).then(|| "difference".to_owned());
    let mut table = Table::new([run_counts(&groups)].into_iter().chain(names).chain(last));
    for metric in metrics {
        let cells: Vec<String> = groups.iter().map(|group| cell(metric, group)).collect();
        if cells.iter().all(|cell| cell == NOTHING || cell == REFUSED) {
            continue;
        }
        let row = [label(metric).to_owned()].into_iter().chain(cells);
        let differences: Vec<String> = others.iter().map(|other| difference(metric, first, other)).collect();
        if others.len() == 1 {
            table.row(row.chain(differences));
            continue;
        }
        table.row(row);
        if metric.name == Metric::P99.name {
            let parts = differences.iter().map(|cell| cell.split_once(", ").unwrap_or((cell, "")));
            let (changes, words): (Vec<&str>, Vec<&str>) = parts.unzip();
            for (label, cells) in [("difference in p99", changes), ("which is", words)] {
                if cells.iter().any(|cell| !cell.is_empty()) {
                    table.row([label, ""].into_iter().chain(cells));
                }
            }
        }
    }
    table
}

fn run_counts(groups: &[&Group<'_>]) -> String {
    let counts = groups.iter().map(|group| group.runs.len() as u64);
    match (counts.clone().min().unwrap_or(0), counts.max().unwrap_or(0)) {
        (least, most) if least < most => format!("{least} to {most} runs"),
        (count, _) if groups.len() == 1 => counted(count, "run"),
        (count, _) => format!("{} each", counted(count, "run")),
    }
}

fn label(metric: &Metric) -> &'static str {
    match metric.name {
        "granted" | "contention" => metric.name,
        _ => metric.label.trim_start_matches("acquire "),
    }
}

/// A side's figure in a table. Counts have no total here, because only some totals include the warm-up.
pub fn cell(metric: &Metric, group: &Group<'_>) -> String {
    if let Some(count) = group.pooled(metric) {
        return match count.count {
            found @ 1.. if metric.must_be_zero() => format!("{MARK} {}", whole(found)),
            found if metric.is_number() => whole(found) + token_mark(metric, group),
            _ => percent(count.rate),
        };
    }
    let Reading { values, may_be_off } = group.reading(metric);
    match median(&values) {
        None => NOTHING.to_owned(),
        Some(f64::INFINITY) => REFUSED.to_owned(),
        Some(value) => metric.brief(value).chars().chain(may_be_off.then_some(DOUBT)).collect(),
    }
}

fn difference(metric: &Metric, a: &Group<'_>, b: &Group<'_>) -> String {
    match metric.figure {
        Figure::Counted(_) if metric.is_number() => String::new(),
        Figure::Counted(_) => count_change(metric, a, b),
        _ => difference_cell(metric, a, b, false),
    }
}

/// The longest outage of a server under each group, by its kind.
fn outages(groups: &[Group<'_>]) -> Vec<String> {
    let mut by_kind: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for group in groups {
        let mut longest_ms = BTreeMap::new();
        for ((_, kind), length_ms) in group.longest_outages_ms() {
            longest_ms
                .entry(kind)
                .and_modify(|most: &mut u64| *most = length_ms.max(*most))
                .or_insert(length_ms);
        }
        for (kind, length_ms) in longest_ms {
            by_kind.entry(kind).or_default().push(format!("{} with {}", seconds(length_ms), group.name));
        }
    }
    by_kind
        .iter()
        .map(|(kind, all)| format!("Servers {} for up to {}.", kind.words(), all.join(", ")))
        .collect()
}

/// Names the conditions that may explain a difference.
fn differences(groups: &[Group<'_>]) -> Option<String> {
    let pairs = pairs(groups);
    let runs = pairs
        .iter()
        .flat_map(|(a, b)| a.runs.iter().take(1).flat_map(|a| b.runs.iter().map(move |b| (a, b))));
    let names: BTreeSet<String> = runs.flat_map(|(a, b)| changes(a, b)).collect();
    (!names.is_empty()).then(|| format!("The sides differ in {}.", listed(&Vec::from_iter(names))))
}
