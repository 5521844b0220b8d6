//! Comparisons for programs: JSON for CI, and CSV for spreadsheets. Both have the same figures.
//!
//! The sides of one lock are called A and B. `value` is that of the runs with `valid` in their `run.json`, and
//! `invalid_value` that of the others. `unaffected` means that there are such others, and the figure has a mark in no run.
//! `certainty` calls likely and untested differences `undecided`.

use loadgen_record::{stable_title, title};
use serde_json::{Value, json};

use super::{Certainty, Metric, Side, baseline, certainty, change, ends, median};

/// The fields of a figure, in the order of the CSV columns.
const FIELDS: [&str; 19] = [
    "group",
    "lock",
    "figure",
    "unit",
    "value",
    "least",
    "most",
    "unbounded",
    "count",
    "of",
    "runs",
    "against",
    "change",
    "certainty",
    "invalid_runs",
    "invalid_value",
    "invalid_least",
    "invalid_most",
    "unaffected",
];

/// Programs find a group by its name, so that must not follow a lock's title.
fn stable_name<S: Side>(side: &S) -> String {
    side.name().replace(title(side.subject()), stable_title(side.subject()))
}

/// Each figure of each side. `value` is the share of a count, or the median of the runs with `valid`. It is null if it is
/// unknown, or if it falls on acquisitions that were not granted: then `unbounded` is true.
fn lines<S: Side>(sides: &[S], metrics: &[Metric]) -> Vec<Value> {
    let line = |at: usize, metric: &Metric| {
        let (side, first) = (&sides[at], baseline(sides, at));
        let change = first.and_then(|first| change(metric, first, side));
        let certainty = change.and(first).map(|first| match certainty(metric, first, side) {
            // Programs know three words.
            Certainty::Likely | Certainty::Untested => Certainty::Undecided,
            certainty => certainty,
        });
        let (count, sample) = (side.pooled(metric), side.exported(metric));
        let value = count.as_ref().map_or_else(|| median(&sample.valid), |count| count.rate);
        let unaffected = sample.invalid_runs > 0 && side.sample(metric).invalid_runs == 0;
        let ((least, most), (invalid_least, invalid_most)) = (ends(&sample.valid), ends(&sample.invalid));
        // JSON has no infinite numbers: they become null.
        json!({
            "group": stable_name(side),
            "lock": side.subject(),
            "figure": metric.name,
            "unit": metric.unit.name(),
            "value": value,
            "least": least,
            "most": most,
            "unbounded": value == Some(f64::INFINITY),
            "count": count.as_ref().map(|count| count.count),
            "of": count.as_ref().map(|count| count.of),
            "runs": sample.valid_runs,
            "against": change.and(first).map(stable_name),
            "change": change,
            "certainty": certainty.filter(|_| metric.is_claimed()).map(Certainty::name),
            "invalid_runs": sample.invalid_runs,
            "invalid_value": median(&sample.invalid),
            "invalid_least": invalid_least,
            "invalid_most": invalid_most,
            "unaffected": unaffected,
        })
    };
    (0..sides.len()).flat_map(|at| metrics.iter().map(move |metric| line(at, metric))).collect()
}

/// The comparison, with its notes and the rules of `--fail-if` that were missed.
pub fn json(sides: &[impl Side], metrics: &[Metric], notes: &[String], missed: &[String]) -> Value {
    json!({ "schema": 1, "figures": lines(sides, metrics), "notes": notes, "missed": missed })
}

/// The figures as comma-separated values, with a line of names first. Exactly the texts have quotes, which scripts rely on.
/// The crate `csv` would quote by what a cell looks like.
pub fn csv(sides: &[impl Side], metrics: &[Metric]) -> String {
    let cell = |value: &Value| match value {
        Value::Null => String::new(),
        Value::String(text) => {
            // A spreadsheet would run a tag such as `=A1` as a formula.
            let quote = if text.starts_with(['=', '+', '-', '@']) { "'" } else { "" };
            format!("\"{quote}{}\"", text.replace('"', "\"\""))
        }
        other => other.to_string(),
    };
    let lines = lines(sides, metrics);
    let rows = lines.iter().map(|line| FIELDS.map(|field| cell(&line[field])).join(","));
    std::iter::once(FIELDS.join(",")).chain(rows).collect::<Vec<_>>().join("\n")
}
