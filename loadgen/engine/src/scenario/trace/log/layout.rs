//! Finds the columns of a log, and reads them in each row.

use std::borrow::Cow;
use std::time::Duration;

use loadgen_record::text::{listed, printable};

use super::cell::{NO_UNIT, Spelling, Stamp, access_time, compact_time};
use super::dialect::{ACCESS_STATUS, ACCESS_TIME, ACCESS_TITLES, Dialect, Format, Record};
use crate::scenario::trace::columns::{Columns, Named, ROLES, unit_ns};

/// That of a lease.
const NAME_BYTES_MAX: usize = 1_024;
/// What the columns of [`ROLES`] may be called, in order of preference.
const TITLES: [&[&str]; 3] = [
    &["time", "timestamp", "starttime", "start", "datetime", "ts", "date"],
    &["name", "lockname", "lock", "key", "label", "path", "url", "uri", "csuristem"],
    &["hold", "holdtime", "held", "duration", "elapsed"],
];
/// JMeter's header begins with these, and its times are in milliseconds.
const JMETER: [&str; 3] = ["timeStamp", "elapsed", "label"];
/// How many records an error looks at, and how many columns it lists.
const SHOWN_MAX: usize = 20;

/// Where a file has what.
#[derive(Clone)]
pub(super) struct Layout {
    pub(super) dialect: Dialect,
    pub(super) spelling: Spelling,
    /// Empty if the file has none.
    header: Vec<String>,
    header_line: u64,
    /// The position of the date, if the time of day has another column.
    date: Option<usize>,
    pub(super) time: Column,
    name: Column,
    pub(super) hold: Option<Column>,
}

#[derive(Clone)]
pub(super) struct Column {
    /// The positions of its cells.
    parts: Vec<usize>,
    pub(super) unit_ns: Option<f64>,
}

impl Column {
    /// The column with the earliest of these titles, in any letter case, and perhaps with a unit.
    fn find(header: &[String], titles: &[&str]) -> Option<Self> {
        let letters = |cell: &String| cell.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "");
        let header: Vec<String> = header.iter().map(letters).collect();
        titles.iter().find_map(|title| {
            header.iter().enumerate().find_map(|(at, cell)| match cell.strip_prefix(title)? {
                "" | "utc" => Some(Self { parts: vec![at], unit_ns: None }),
                unit => {
                    Some(Self { parts: vec![at], unit_ns: Some(unit_ns(unit.trim_start_matches("in"))?) })
                }
            })
        })
    }

    fn named(header: &[String], named: &Named) -> Option<Self> {
        let position = |part: &String| match part.parse::<usize>() {
            Ok(number) => number.checked_sub(1),
            Err(_) => (header.iter().position(|title| title == part))
                .or_else(|| header.iter().position(|title| title.eq_ignore_ascii_case(part))),
        };
        let parts: Vec<usize> = named.parts.iter().map(position).collect::<Option<_>>()?;
        let title = header.get(*parts.first()?).map(|title| title.to_lowercase()).unwrap_or_default();
        let last_word = title.rsplit(|c: char| !c.is_alphanumeric()).find(|word| !word.is_empty());
        Some(Self { parts, unit_ns: named.unit_ns.or_else(|| unit_ns(last_word?)) })
    }

    /// The column of each role under this header.
    fn all(header: &[String], columns: &Columns) -> [Option<Self>; 3] {
        [0, 1, 2].map(|role| match &columns.named[role] {
            Some(named) => Self::named(header, named),
            None => Self::find(header, TITLES[role]),
        })
    }

    /// Empty if the row lacks it.
    fn of<'a>(&self, cells: &'a [String]) -> Cow<'a, str> {
        let cell = |at: &usize| cells.get(*at).map_or("", String::as_str);
        match &self.parts[..] {
            [at] => cell(at).into(),
            parts => parts.iter().map(cell).collect::<Vec<_>>().join(" ").trim().to_owned().into(),
        }
    }

    /// Says why one of its cells cannot be read.
    fn complaint(&self, role: &str, cell: &str, why: &str) -> String {
        let (cell, number) = (cell.chars().take(60).collect::<String>(), self.parts[0] + 1);
        match why {
            _ if cell.is_empty() => {
                format!("the {role} is missing in column {number}; fill it in, or remove the row")
            }
            NO_UNIT => format!(
                "the {role} {cell:?} {why}; add {role}={number}:UNIT to --columns, with s, ms, us, 100ns or ns"
            ),
            _ => format!("the {role} {cell:?} {why}"),
        }
    }
}

impl Layout {
    /// The layout under which most lines of the sample are rows. The error lists the columns to choose from.
    pub(super) fn of(sample: &[u8], columns: &Columns) -> Result<Self, String> {
        if [&b"{\""[..], b"<?xml"].iter().any(|start| sample.starts_with(start)) {
            return Err(
                "JSON and XML are not read; convert it, as with jq -r '[.time, .path] | @csv'".to_owned()
            );
        }
        let split =
            |dialect: Dialect| (dialect, dialect.records(Box::new(sample)).map_while(Result::ok).collect());
        let splits: Vec<(Dialect, Vec<Record>)> = Dialect::candidates(sample).map(split).collect();
        let layouts = splits
            .iter()
            .filter_map(|(dialect, records)| Some((Self::within(*dialect, records, columns)?, records)));
        let rows = |(layout, records): &(Self, &Vec<Record>)| {
            let rows = records.iter().filter(|record| layout.looks_like_row(&record.cells)).count();
            // Words find a row in each line that an open quote hides from a table.
            let is_usual = rows * 2 > records.iter().filter(|record| layout.is_row(record)).count();
            (is_usual && layout.dialect.format != Format::Words, rows)
        };
        let (mut layout, records) =
            layouts.rev().max_by_key(rows).ok_or_else(|| no_columns(&splits, columns))?;
        for Record { cells, .. } in records.iter().filter(|record| record.line > layout.header_line) {
            let time = layout.time_cell(cells);
            layout.spelling.learn(&time);
            layout.hold.iter().for_each(|hold| layout.spelling.learn(&hold.of(cells)));
        }
        Ok(layout)
    }

    fn within(dialect: Dialect, records: &[Record], columns: &Columns) -> Option<Self> {
        let below = |header: &Record| {
            let is_comment =
                dialect.format == Format::Words && header.cells.first().is_some_and(|cell| cell == "#");
            Self::with_header(dialect, header.line, &header.cells[usize::from(is_comment)..], columns)
        };
        if dialect.format == Format::Access {
            let titles = ACCESS_TITLES.map(str::to_owned);
            return Self::with_header(dialect, 0, &titles, columns).filter(|_| is_access_log(records));
        }
        let Some(numbered) = Self::with_header(dialect, 0, &[], columns) else {
            // Any later line of free text may have the words "time" and "name".
            let comments = records
                .iter()
                .take_while(|record| record.cells.first().is_none_or(|cell| cell.starts_with('#')));
            let lines = if dialect.format == Format::Words { comments.count() + 1 } else { records.len() };
            return records.iter().take(lines).find_map(below);
        };
        let first_row = records.iter().position(|record| numbered.looks_like_row(&record.cells))?;
        let is_header = |record: &&Record| {
            record.cells.len() >= records[first_row].cells.len()
                && numbered.time_cell(&record.cells).starts_with(|c: char| !c.is_ascii_digit())
        };
        records[..first_row].iter().find(is_header).map_or_else(|| Some(numbered.clone()), below)
    }

    fn with_header(dialect: Dialect, header_line: u64, header: &[String], columns: &Columns) -> Option<Self> {
        let [time, name, mut hold] = Column::all(header, columns);
        let (time, name) = (time?, name?);
        if hold.is_none() && columns.named[2].is_some() {
            return None;
        }
        if let Some(hold) = hold.as_mut().filter(|_| header.iter().take(JMETER.len()).eq(JMETER)) {
            hold.unit_ns.get_or_insert(1e6);
        }
        let date =
            Column::find(header, &["date"]).map(|date| date.parts[0]).filter(|at| !time.parts.contains(at));
        let spelling = Spelling::new(dialect.format == Format::Table(b';'));
        Some(Self { dialect, spelling, header: header.to_vec(), header_line, date, time, name, hold })
    }

    /// The columns in use, as `--columns` names them.
    pub(super) fn columns(&self) -> String {
        let title =
            |at: &usize| self.header.get(*at).map_or_else(|| (at + 1).to_string(), |title| printable(title));
        let used = ROLES.iter().zip([Some(&self.time), Some(&self.name), self.hold.as_ref()]);
        let used = used.filter_map(|(role, column)| {
            Some(format!("{role}={}", column?.parts.iter().map(title).collect::<Vec<_>>().join("+")))
        });
        used.collect::<Vec<_>>().join(",")
    }

    /// Titles, empty rows, comments, and the headers of files that were joined are none.
    pub(super) fn is_row(&self, Record { line, cells, .. }: &Record) -> bool {
        let is_comment = || cells[0].starts_with('#') && (!self.name.parts.contains(&0) || cells.len() == 1);
        let is_header =
            || cells.get(1..) == self.header.get(1..) && !Spelling::is_time(&self.time_cell(cells));
        *line > self.header_line && cells.iter().any(|cell| !cell.is_empty()) && !is_comment() && !is_header()
    }

    fn looks_like_row(&self, cells: &[String]) -> bool {
        Spelling::is_time(&self.time_cell(cells)) && !self.name.of(cells).is_empty()
    }

    /// Fails if a quote has made one record of several rows. A message of several lines is fine.
    pub(super) fn check_quotes(&self, record: &Record) -> Result<(), String> {
        let is_whole_row = |cells: &Vec<String>| {
            cells.len() >= self.header.len().max(record.cells.len())
                && cells.iter().any(|cell| Spelling::is_time(cell))
        };
        let lines = if record.has_line_breaks { self.dialect.unquoted(record) } else { Vec::new() };
        let has_time = |cells: &Vec<String>| cells.len() > 1 && Spelling::is_time(&self.time_cell(cells));
        if lines.iter().skip(1).any(|cells| has_time(cells) || is_whole_row(cells)) {
            return Err(
                "a quote is not closed, and hides the rows below; close it, or remove the row".to_owned()
            );
        }
        Ok(())
    }

    /// `None` for a line of free text without a time or a name, as of a stack trace. A table must have none.
    pub(super) fn time(&mut self, cells: &[String]) -> Result<Option<Stamp>, String> {
        let cell = self.time_cell(cells);
        match self.spelling.time(&cell, self.time.unit_ns) {
            Err(_) if !self.is_table() && !Spelling::is_time(&cell) => Ok(None),
            Err(why) => Err(self.time.complaint("time", &cell, why)),
            Ok(stamp) => Ok((self.is_table() || !self.name.of(cells).is_empty()).then_some(stamp)),
        }
    }

    /// The hold is zero without a column.
    pub(super) fn name_and_hold<'a>(&self, cells: &'a [String]) -> Result<(Cow<'a, str>, Duration), String> {
        if self.is_table()
            && self.header_line > 0
            && cells.iter().skip(self.header.len()).any(|cell| !cell.is_empty())
        {
            return Err(
                "the row has more cells than the header; quote a cell that contains the delimiter".to_owned()
            );
        }
        let name = self.name.of(cells);
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
            let why = format!("has over {NAME_BYTES_MAX} bytes; look for a quote that is not closed");
            return Err(self.name.complaint("name", &name, &why));
        }
        let Some(column) = &self.hold else { return Ok((name, Duration::ZERO)) };
        let cell = column.of(cells);
        Ok((
            name,
            self.spelling.hold(&cell, column.unit_ns).map_err(|why| column.complaint("hold", &cell, why))?,
        ))
    }

    /// A mere time of day gets the date from its column.
    fn time_cell<'a>(&self, cells: &'a [String]) -> Cow<'a, str> {
        let time = self.time.of(cells);
        let date = self.date.and_then(|at| cells.get(at));
        let is_compact = |date: &str| self.time.unit_ns.is_none() && compact_time(date, &time).is_some();
        let date = date.filter(|date| matches!(time.find(':'), Some(1..=2)) || is_compact(date));
        date.map(|date| format!("{date} {time}").into()).unwrap_or(time)
    }

    const fn is_table(&self) -> bool {
        matches!(self.dialect.format, Format::Table(_))
    }
}

/// A table may quote such lines, but then its header is no such line.
fn is_access_log(records: &[Record]) -> bool {
    let is_request = |record: &&Record| {
        record.cells.get(ACCESS_STATUS).is_some_and(|status| status.parse::<u16>().is_ok())
            && access_time(&record.cells[ACCESS_TIME]).is_some()
    };
    let is_titled = |first: &Record| {
        let titles: Vec<String> =
            first.cells.concat().split([',', ';', '\t', '|']).map(str::to_owned).collect();
        Column::find(&titles, TITLES[0]).is_some()
    };
    records.iter().filter(is_request).count() * 2 > records.len() && !records.first().is_some_and(is_titled)
}

/// Names the columns that were not found, and lists those of the line that is most like a header.
fn no_columns(splits: &[(Dialect, Vec<Record>)], columns: &Columns) -> String {
    let missing = |cells: &[String]| -> Vec<String> {
        let roles = Column::all(cells, columns).into_iter().zip(ROLES).zip(&columns.named);
        let missing =
            roles.filter(|((found, role), named)| found.is_none() && (*role != "hold" || named.is_some()));
        missing
            .map(|((_, role), named)| {
                named.as_ref().map_or_else(|| role.to_owned(), |named| named.parts.join("+"))
            })
            .collect()
    };
    let candidate = |(dialect, records): &(Dialect, Vec<Record>)| match dialect.format {
        Format::Access => is_access_log(records).then(|| ACCESS_TITLES.map(str::to_owned).to_vec()),
        format => {
            let lines = || records.iter().take(SHOWN_MAX).map(|record| &record.cells);
            let is_usual = |cells: &&Vec<String>| {
                // Free text may have delimiters too, but seldom so early.
                cells.len() > 1
                    && cells[0].matches(' ').count() <= 3
                    && lines().filter(|other| other.len() == cells.len()).count() * 2 > lines().count()
            };
            let usual = lines().filter(|cells| format == Format::Words || is_usual(cells));
            usual.min_by_key(|cells| missing(cells).len()).cloned()
        }
    };
    let Some(cells) = splits.iter().find_map(candidate).filter(|cells| !cells.is_empty()) else {
        return "it is empty".to_owned();
    };
    let shown =
        cells.iter().zip(1..=SHOWN_MAX).map(|(cell, number)| format!("{number} \"{:.30}\"", printable(cell)));
    let problem = match missing(&cells) {
        missing if missing.is_empty() => {
            "no row has a time such as 2026-12-30 14:05:09 or 14:05:09, and a name, in those columns"
                .to_owned()
        }
        missing => format!("found no column called {}", listed(&missing)),
    };
    format!(
        "{problem}. It has {}. Choose by title or number, as in --columns time=1,name=2",
        shown.collect::<Vec<_>>().join(", ")
    )
}
