//! Tells the user which columns a log has, and which options would read it rightly.

use std::collections::BTreeMap;

use loadgen_record::text::{argument, listed, printable};

use super::cell::Spelling;
use super::column::{Column, KIND_TITLES, position, title};
use super::dialect::{ACCESS_TITLES, Dialect, Format, MONITOR_COMMAND, MONITOR_TITLES, Record};
use super::layout::{Layout, Wanted};
use super::sample::Sample;
use crate::scenario::trace::columns::ROLES;
use crate::scenario::trace::name::quoted;

/// Among how many records a header is looked for.
const RECORDS_MAX: usize = 20;
/// How many columns or fields a message lists, and how many kinds of rows.
const COLUMNS_MAX: usize = 40;
const KINDS_MAX: usize = 4;
/// As in `14 Jun 2026`.
const DATE_WORDS_MAX: usize = 3;
/// The metric of which each request has one row, with its length.
const K6_REQUESTS: &str = "http_req_duration";

/// Names the columns that were not found, and lists those to choose from.
pub(super) fn no_columns(sample: &Sample, wanted: Wanted<'_>) -> String {
    if let Some(error) = &sample.object_error {
        return error.clone();
    }
    if sample.has_objects() {
        return no_fields(sample, wanted);
    }
    let of_monitor = sample.splits.iter().filter(|(dialect, _)| dialect.format == Format::Monitor);
    // Decimal commas split the rows too, but not their header.
    let splits_first_line = |(dialect, records): &&(Dialect, Vec<Record>)| {
        matches!(dialect.format, Format::Table(_))
            && records.first().is_some_and(|first| first.cells.len() > 1)
    };
    let found = of_monitor
        .chain(sample.splits.iter().filter(splits_first_line))
        .chain(&sample.splits)
        .find_map(|(dialect, records)| typical_cells(*dialect, records, wanted));
    let Some(cells) = found.filter(|cells| !cells.is_empty()) else { return "it is empty".to_owned() };
    let shown = cells
        .iter()
        .zip(1..=COLUMNS_MAX)
        .map(|(cell, number)| format!("{number} \"{:.30}\"", printable(cell)));
    let problem = match missing(&cells, wanted) {
        missing if missing.is_empty() => {
            "no row has a time such as 2026-12-30 14:05:09 or 14:05:09, and a name, in those columns"
                .to_owned()
        }
        missing => format!("found no column called {}", listed(&missing)),
    };
    format!(
        "{problem}. It has {}. Choose by title or number, as in --columns time={},name=COLUMN",
        shown.collect::<Vec<_>>().join(", "),
        time_columns(&cells).as_deref().unwrap_or("COLUMN"),
    )
}

/// The numbers of the columns that make up a row's time, as `--columns` takes them.
fn time_columns(cells: &[String]) -> Option<String> {
    // The longest one has the date, or the fraction.
    let last = (0..cells.len())
        .rev()
        .filter(|at| Spelling::is_clock_time(&cells[*at]))
        .max_by_key(|at| cells[*at].len())?;
    // A date in words, as in syslog, has columns of its own.
    let first = (last.saturating_sub(DATE_WORDS_MAX)..=last)
        .find(|&first| Spelling::is_clock_time(&cells[first..=last].join(" ")))?;
    Some((first..=last).map(|at| (at + 1).to_string()).collect::<Vec<_>>().join("+"))
}

fn no_fields(sample: &Sample, wanted: Wanted<'_>) -> String {
    let columns = sample.completed(wanted.columns);
    let problem = match missing(&sample.fields, Wanted { columns: &columns, ..wanted }) {
        missing if missing.is_empty() => "fields have names, and no numbers".to_owned(),
        missing => format!("found no field called {}", listed(&missing)),
    };
    let has = |field: &str| sample.fields.iter().any(|known| known == field);
    let advice = if has("log") && has("stream") {
        "Docker has wrapped each line, so use --trace <(jq -j .log FILE)"
    } else if sample.has_one_object() {
        "Choose by name, as in --columns time=FIELD,name=FIELD. If one field holds all rows, use --trace <(jq -c '.FIELD[]' FILE)"
    } else {
        "Choose by name, as in --columns time=FIELD,name=FIELD"
    };
    format!("{problem}. {} {advice}", fields(sample))
}

/// Names the groups that the user's pattern lacks.
pub(super) fn no_groups(groups: &[String], wanted: Wanted<'_>) -> String {
    let shown: Vec<String> = (0..groups.len().min(COLUMNS_MAX)).map(|at| title(groups, at)).collect();
    format!(
        "--pattern has no group called {}. It has {}. Rename a group, or choose with --columns time=GROUP,name=GROUP",
        listed(&missing(groups, wanted)),
        shown.join(", "),
    )
}

/// A sentence that lists the fields of a log of objects.
pub(super) fn fields(sample: &Sample) -> String {
    let shown: Vec<String> = sample.fields.iter().take(COLUMNS_MAX).map(|field| printable(field)).collect();
    let more = if sample.fields.len() > COLUMNS_MAX { ", and more" } else { "" };
    if shown.is_empty() { "It has none.".to_owned() } else { format!("It has {}{more}.", shown.join(", ")) }
}

/// The wanted columns that this header lacks.
fn missing(header: &[String], wanted: Wanted<'_>) -> Vec<String> {
    let roles = Column::all(header, wanted.columns).into_iter().zip(ROLES).zip(&wanted.columns.named);
    let roles =
        roles.filter(|((found, role), named)| found.is_none() && (*role != "hold" || named.is_some()));
    let roles = roles.map(|((_, role), named)| {
        named.as_ref().map_or_else(|| role.to_owned(), |named| named.parts.join("+"))
    });
    let selected = wanted.selection.0.iter().map(|condition| condition.column.clone());
    roles
        .chain(selected.filter(|column| position(header, column).is_none()))
        .map(|column| printable(&column))
        .collect()
}

/// The line that is most like a header, or else a row of the most common kind. `None` if the log has another dialect.
fn typical_cells(dialect: Dialect, records: &[Record], wanted: Wanted<'_>) -> Option<Vec<String>> {
    match dialect.format {
        Format::Access => return Some(ACCESS_TITLES.map(str::to_owned).to_vec()),
        Format::Monitor => return Some(MONITOR_TITLES.map(str::to_owned).to_vec()),
        _ => {}
    }
    let all = || records.iter().map(|record| &record.cells);
    let mut lengths = BTreeMap::new();
    all().for_each(|cells| *lengths.entry(cells.len()).or_insert(0_usize) += 1);
    let (length, lines) = lengths.into_iter().max_by_key(|(_, lines)| *lines)?;
    // Free text may have delimiters too, but seldom so early. A stack trace has its tabs before the first word.
    let is_split = |cells: &&Vec<String>| cells.len() > 1 && cells[0].matches(' ').count() <= 3;
    let has_tabs =
        || all().filter(|cells| is_split(cells) && !cells[0].is_empty()).count() * 2 > records.len();
    let is_usual = match dialect.format {
        Format::Words => {
            return all()
                .take(RECORDS_MAX)
                .min_by_key(|cells| (missing(cells, wanted).len(), cells.len() != length))
                .cloned();
        }
        // Rows of several kinds have several lengths.
        Format::Table(b'\t') => lines * 2 > records.len() || has_tabs(),
        _ => lines * 2 > records.len(),
    };
    let usual = all().filter(|cells| is_usual && cells.len() == length && is_split(cells));
    usual.take(RECORDS_MAX).min_by_key(|cells| missing(cells, wanted).len()).cloned()
}

/// Warns if the selected `records` are of several kinds, as those of k6, Gatling and Redis's `MONITOR` are.
pub(super) fn kinds(layout: &Layout, records: &[Record]) -> Option<String> {
    let rows: Vec<&Vec<String>> =
        records.iter().map(|record| &record.cells).filter(|cells| layout.looks_like_row(cells)).collect();
    let is_capitals = |cell: &String| !cell.is_empty() && cell.bytes().all(|byte| byte.is_ascii_uppercase());
    let at = match layout.dialect.format {
        Format::Monitor => MONITOR_COMMAND,
        // Without a header, kinds show by their lengths.
        Format::Table(_)
            if layout.header.is_empty() && rows.windows(2).any(|two| two[0].len() != two[1].len()) =>
        {
            (0..rows[0].len()).find(|at| rows.iter().all(|cells| cells.get(*at).is_some_and(is_capitals)))?
        }
        _ => layout.header.iter().position(|title| KIND_TITLES.contains(&title.as_str()))?,
    };
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for kind in rows.iter().filter_map(|cells| cells.get(at)) {
        let kind =
            if layout.dialect.format == Format::Monitor { kind.to_ascii_uppercase() } else { kind.clone() };
        *counts.entry(kind).or_default() += 1;
    }
    let mut kinds: Vec<(String, usize)> = counts.into_iter().collect();
    kinds.sort_by_key(|(kind, rows)| (kind != K6_REQUESTS, std::cmp::Reverse(*rows)));
    let shown: Vec<String> = kinds.iter().take(KINDS_MAX).map(|(kind, _)| quoted(kind)).collect();
    (kinds.len() > 1 && !layout.name.parts.contains(&at) && !layout.selects_by(at)).then(|| {
        let condition = argument(&format!("{}={:.60}", title(&layout.header, at), kinds[0].0));
        format!("the rows are of several kinds, such as {}, and all are replayed. --where {condition} selects one", listed(&shown))
    })
}

/// The value of `--columns` that would take only the paths of the names. `None` if the layout does that already.
pub(super) fn columns_for_paths(layout: &Layout, wanted: Wanted<'_>) -> Option<String> {
    let name = format!("name={}:path", layout.name.option(&layout.header));
    let others = wanted.columns.to_string();
    let others = others.split_terminator(',').filter(|choice| !choice.trim_start().starts_with("name"));
    (!layout.name.takes_path).then(|| argument(&others.chain([name.as_str()]).collect::<Vec<_>>().join(",")))
}
