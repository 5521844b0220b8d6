//! A comparison of runs with all figures, for `--verbose` and the page.

use loadgen_record::text::{DOUBT, Layout, NOTHING, counted, percent, whole};
use loadgen_record::{Count, Run};

use super::notes::token_mark;
use super::{
    Certainty, Group, Metric, Reading, Side, apparent_change, baseline, certainty, changed, difference_cell,
    doubt, ends, families, median, notes, pairs, shown_change,
};
use crate::table::{MARK, Table};

/// Explains the words in the column of differences.
const LEGEND: &str = "A difference is \"noise\" if the runs of one side vary as much, and otherwise \"likely\". It is \
    \"shown\" if five undisturbed runs a side leave no doubt.";
const ESTIMATE: &str = "A difference is the median over pairs of runs, not a ratio of two cells.";
/// Rounding to three digits moves the ratio of two cells as much.
const UNNOTICED_GAP: f64 = 0.01;

/// The comparison as text.
pub fn compare(groups: &[Group<'_>], layout: Layout) -> String {
    let separator = if layout == Layout::Terminal { ".\n" } else { "; " };
    let headline = layout.lines([verdict_lines(groups).join(separator) + "."]);
    // A terminal has room for two groups and their difference.
    let tables: Vec<Table> = if layout == Layout::Terminal {
        let in_pairs = |family: Vec<&Group<'_>>| match family[..] {
            [first, ref others @ ..] if !others.is_empty() => {
                others.iter().map(|other| figures(&[first.clone(), (*other).clone()], true)).collect()
            }
            _ => vec![figures(&family.into_iter().cloned().collect::<Vec<_>>(), true)],
        };
        families(groups).into_iter().flat_map(in_pairs).collect()
    } else {
        vec![figures(groups, true)]
    };
    let doubt = doubt(groups, tables.iter().any(Table::has_mark));
    let remarks = layout.lines(notes(groups).into_iter().chain(sentences(groups)).chain(doubt));
    let tables: Vec<String> = tables.iter().map(|table| table.laid_out(layout)).collect();
    format!("{headline}\n{}\n{remarks}", tables.join("\n"))
}

/// Says of each group whether it was safe, how much it granted, and how fast.
pub(crate) fn verdict_lines(groups: &[Group<'_>]) -> Vec<String> {
    let described = groups.iter().map(|group| {
        let Reading { values, may_be_off } = group.reading(&Metric::P99);
        let doubt = if may_be_off { DOUBT.to_string() } else { String::new() };
        let p99 = median(&values)
            .filter(|us| us.is_finite())
            .map(|us| format!(", p99 {}{doubt}", Metric::P99.brief(us)))
            .unwrap_or_default();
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
    match group.refused_writes() {
        _ if group.doubt_about_safety().is_some() => "was not shown to be safe".to_owned(),
        0 => group.without_violations("was"),
        refused => format!(
            "{} because the resource checks tokens ({} refused)",
            group.without_violations("was"),
            counted(refused, "stale write")
        ),
    }
}

/// A table with a row per metric and a column per group. A column of differences follows each group that has a
/// baseline. Only if it is `verbose` do they say that they are untested or undecided.
pub(crate) fn figures(groups: &[Group<'_>], verbose: bool) -> Table {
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
    for metric in &Metric::in_rows(Metric::ALL) {
        if groups.iter().any(|group| group.pooled(metric).is_some_and(|count| count.of > 0)) {
            let cell =
                |group: &Group<'_>| count_cell(metric, group.pooled(metric)) + token_mark(metric, group);
            table.row(row(metric.label.to_owned(), &cell, &|a, b| count_change(metric, a, b)));
        }
        if groups.iter().any(|group| !group.reading(metric).values.is_empty()) {
            let cell = |group: &Group<'_>| spread(metric, &group.reading(metric));
            table.row(row(metric.label.to_owned(), &cell, &|a, b| difference_cell(metric, a, b, verbose)));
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
        Some(Count { count: 0, of, .. }) => format!("0 of {}", whole(of)),
        Some(Count { count, of, rate, .. }) => {
            let mark = if metric.must_be_zero() { format!("{MARK} ") } else { String::new() };
            format!("{mark}{} of {} ({})", whole(count), whole(of), percent(rate))
        }
    }
}

/// The difference between two shares, in percentage points. Empty if there is none.
pub(super) fn count_change<S: Side>(metric: &Metric, a: &S, b: &S) -> String {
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
    let refusing = values.iter().filter(|value| value.is_infinite()).count();
    let range = match [least, most].map(|value| metric.number(value)) {
        _ if values.len() == 1 || refusing == values.len() => String::new(),
        [least, _] if refusing > 0 => {
            format!(" (from {least}; {} refused too many)", counted(refusing as u64, "run"))
        }
        [least, most] => format!(" ({least} to {most})"),
    };
    format!("{}{range}{}", metric.show(middle), if *may_be_off { DOUBT.to_string() } else { String::new() })
}

/// The differences in speed that are more than noise, and how to read the others.
pub fn sentences<S: Side>(sides: &[S]) -> Vec<String> {
    let pairs = pairs(sides);
    let mut sentences = Vec::new();
    for (first, side) in &pairs {
        for metric in Metric::ALL.iter().filter(|metric| metric.is_claimed()) {
            if let (Some(change), Certainty::Shown) =
                (shown_change(metric, *first, side), certainty(metric, *first, side))
            {
                let (label, side, first) = (metric.label, side.name(), first.name());
                sentences.push(format!("{label}: {} for {side} against {first}.", changed(change)));
            }
        }
    }
    let is_decided = |metric: &Metric, (a, b): &(&S, &S)| {
        shown_change(metric, *a, *b).is_some()
            && !matches!(certainty(metric, *a, *b), Certainty::Untested | Certainty::Undecided)
    };
    let mut claimed = Metric::ALL.iter().filter(|metric| metric.is_claimed());
    sentences.extend(
        claimed.any(|metric| pairs.iter().any(|pair| is_decided(metric, pair))).then(|| LEGEND.to_owned()),
    );
    sentences.extend(estimate_note(sides, &Metric::ALL));
    sentences
}

/// Says what a difference is, if that of one of these figures is not what the values beside it suggest.
pub fn estimate_note<S: Side>(sides: &[S], metrics: &[Metric]) -> Option<String> {
    let surprises = |metric: &Metric, (a, b): (&S, &S)| {
        let both = shown_change(metric, a, b).zip(apparent_change(metric, a, b));
        both.is_some_and(|(shown, apparent)| (shown - apparent).abs() > UNNOTICED_GAP * (1.0 + apparent))
    };
    let is_needed = metrics.iter().any(|metric| pairs(sides).into_iter().any(|pair| surprises(metric, pair)));
    is_needed.then(|| ESTIMATE.to_owned())
}
