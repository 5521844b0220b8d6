//! Where a log has its columns, and how to read them in each row.

use std::borrow::Cow;
use std::io::Read;
use std::time::Duration;

use loadgen_record::SkipReason;

use super::cell::{NO_UNIT, Spelling, Stamp, compact_time};
use super::column::{Column, NOT_UTF_8, TITLES, position};
use super::dialect::{Dialect, Format, MONITOR_COMMAND, Record};
use super::pattern::{OR_A_PATTERN, Pattern};
use crate::scenario::trace::columns::{Columns, ROLES};
use crate::scenario::trace::name::{NAME_BYTES_MAX, fitted, is_placeholder, quoted};
use crate::scenario::trace::selection::{Condition, Selection};

/// JMeter's header begins with these, and its times are in milliseconds.
const JMETER: [&str; 3] = ["timeStamp", "elapsed", "label"];

/// What the user says about a log.
#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    pub(super) columns: &'a Columns,
    pub(super) selection: &'a Selection,
}

/// Where a file has what.
#[derive(Clone)]
pub(super) struct Layout {
    pub(super) dialect: Dialect,
    /// Splits the dialect's lines, if the user gave one.
    pattern: Option<Pattern>,
    pub(super) spelling: Spelling,
    /// Empty if the file has none. For objects, the fields that are read.
    pub(super) header: Vec<String>,
    pub(super) header_line: u64,
    /// The position of the date, if the time of day has another column.
    date: Option<usize>,
    pub(super) time: Column,
    pub(super) name: Column,
    pub(super) hold: Option<Column>,
    /// A pattern's other groups for the hold. A row without a cell in `hold` has its hold in one of these.
    other_holds: Vec<Column>,
    /// The positions of a pattern's groups that have no effect.
    unused: Vec<usize>,
    /// Whether its times are those of a clock, so that a small number among them is no time.
    has_clock: bool,
    /// Each with the position of its cell.
    conditions: Vec<(usize, Condition)>,
}

impl Layout {
    /// `None` if the header lacks a column.
    pub(super) fn new(
        dialect: Dialect,
        header_line: u64,
        header: &[String],
        wanted: Wanted<'_>,
    ) -> Option<Self> {
        let [time, name, mut hold] = Column::all(header, wanted.columns);
        let (time, name) = (time?, name?);
        if hold.is_none() && wanted.columns.named[2].is_some() {
            return None;
        }
        if let Some(hold) = hold.as_mut().filter(|_| header.iter().take(JMETER.len()).eq(JMETER)) {
            hold.unit_ns.get_or_insert(1e6);
        }
        let placed = |condition: &Condition| Some((position(header, &condition.column)?, condition.clone()));
        let conditions = wanted.selection.0.iter().map(placed).collect::<Option<_>>()?;
        let date =
            Column::find(header, &["date"]).map(|date| date.parts[0]).filter(|at| !time.parts.contains(at));
        let spelling = Spelling::new(dialect.format == Format::Table(b';'));
        Some(Self {
            dialect,
            pattern: None,
            spelling,
            header: header.to_vec(),
            header_line,
            date,
            time,
            name,
            hold,
            other_holds: Vec::new(),
            unused: Vec::new(),
            has_clock: false,
            conditions,
        })
    }

    /// `None` if the pattern lacks a group.
    pub(super) fn of_pattern(pattern: &Pattern, line_end: u8, wanted: Wanted<'_>) -> Option<Self> {
        let layout = Self::new(Dialect { format: Format::Lines, line_end }, 0, &pattern.header(), wanted)?;
        let as_hold =
            |at: usize| Some(Column { parts: vec![at], ..Column::find(&layout.header[at..=at], TITLES[2])? });
        let is_used = |at: &usize| {
            [Some(&layout.time), Some(&layout.name), layout.hold.as_ref()]
                .iter()
                .flatten()
                .any(|column| column.parts.contains(at))
                || layout.date == Some(*at)
                || layout.conditions.iter().any(|(position, _)| position == at)
        };
        let spare = || (0..layout.header.len()).filter(|at| !is_used(at));
        let other_holds = spare().filter_map(as_hold).collect();
        let unused = spare().filter(|at| as_hold(*at).is_none()).collect();
        Some(Self { pattern: Some(pattern.clone()), other_holds, unused, ..layout })
    }

    /// Reads no holds, because the user gives all rows the same one.
    pub(super) fn drop_holds(&mut self) {
        (self.hold, self.other_holds) = (None, Vec::new());
    }

    /// The columns for the hold in which this row has a cell. The first one counts.
    fn holds_of<'a>(&'a self, cells: &'a [String]) -> impl Iterator<Item = &'a Column> {
        self.hold.iter().chain(&self.other_holds).filter(|hold| !hold.of(cells).is_empty())
    }

    /// The column that has this row's hold. `None` if the log has no holds.
    fn hold_of<'a>(&'a self, cells: &'a [String]) -> Option<&'a Column> {
        self.holds_of(cells).next().or(self.hold.as_ref())
    }

    /// The positions of a pattern's groups that have captured something in this row, which is not read.
    pub(super) fn ignored<'a>(&'a self, cells: &'a [String]) -> impl Iterator<Item = usize> {
        let unused =
            self.unused.iter().copied().filter(|at| cells.get(*at).is_some_and(|cell| !cell.is_empty()));
        unused.chain(self.holds_of(cells).skip(1).map(|hold| hold.parts[0]))
    }

    pub(super) fn records<'a>(
        &self,
        text: Box<dyn Read + 'a>,
    ) -> Box<dyn Iterator<Item = Result<Record, String>> + 'a> {
        let records = self.dialect.records(text, self.header.clone());
        let Some(pattern) = self.pattern.clone() else { return records };
        Box::new(records.filter_map(move |read| read.map(|line| pattern.split(line)).transpose()))
    }

    /// Learns how the log spells its cells from these records of its start, and keeps the selected ones.
    pub(super) fn learn(&mut self, records: &mut Vec<Record>) {
        records
            .retain(|record| record.line > self.header_line && self.rejected_cell(&record.cells).is_none());
        for Record { cells, .. } in &*records {
            let time = self.time_cell(cells);
            self.spelling.learn(&time);
            if let Some(hold) = self.hold_of(cells).map(|hold| hold.of(cells)) {
                self.spelling.learn(&hold);
            }
        }
        let on_clock =
            records.iter().filter(|record| Spelling::is_clock_time(&self.time_cell(&record.cells)));
        self.has_clock = on_clock.count() * 2 > records.len();
    }

    /// The columns in use, each described by [`Column::title`] or [`Column::option`].
    pub(super) fn columns(&self, describe: fn(&Column, &[String]) -> String) -> String {
        let used = ROLES.iter().zip([Some(&self.time), Some(&self.name), self.hold.as_ref()]);
        let used =
            used.filter_map(|(role, column)| Some(format!("{role}={}", describe(column?, &self.header))));
        used.collect::<Vec<_>>().join(",")
    }

    /// Titles, empty rows, comments, and the headers of files that were joined are none.
    pub(super) fn is_row(&self, Record { line, cells, .. }: &Record) -> bool {
        let is_comment = || cells[0].starts_with('#') && (!self.name.parts.contains(&0) || cells.len() == 1);
        let is_header =
            || cells.get(1..) == self.header.get(1..) && !Spelling::is_time(&self.time_cell(cells));
        self.has_fields()
            || (*line > self.header_line
                && cells.iter().any(|cell| !cell.is_empty())
                && !is_comment()
                && !is_header())
    }

    pub(super) fn looks_like_row(&self, cells: &[String]) -> bool {
        Spelling::is_time(&self.time_cell(cells)) && !self.name.of(cells).is_empty()
    }

    /// The cell for which the user's conditions leave this row out. `None` if they select it.
    pub(super) fn rejected_cell<'a>(&self, cells: &'a [String]) -> Option<&'a str> {
        let cell = |at: usize| cells.get(at).map_or("", String::as_str);
        let is_equal = |(at, condition): &(usize, Condition)| match (self.dialect.format, *at) {
            // Redis takes commands in any letter case, and each client has its own.
            (Format::Monitor, MONITOR_COMMAND) => cell(*at).eq_ignore_ascii_case(&condition.value),
            _ => cell(*at) == condition.value,
        };
        let has_wanted_value = |at: usize| {
            self.conditions.iter().any(|other| other.0 == at && !other.1.is_negated && is_equal(other))
        };
        let is_unmet = |one: &&(usize, Condition)| {
            if one.1.is_negated { is_equal(one) } else { !has_wanted_value(one.0) }
        };
        self.conditions.iter().find(is_unmet).map(|(at, _)| cell(*at))
    }

    /// Whether the user has asked for certain values in the column at this position.
    pub(super) fn selects_by(&self, at: usize) -> bool {
        self.conditions.iter().any(|(position, condition)| *position == at && !condition.is_negated)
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

    /// The time of a row, or why it is skipped. Fails for a time that could mean two things.
    pub(super) fn time(&mut self, cells: &[String]) -> Result<Result<Stamp, SkipReason>, String> {
        if self.has_fields() && cells.is_empty() {
            return Ok(Err(if self.pattern.is_some() {
                SkipReason::NotMatched
            } else {
                SkipReason::NotJson
            }));
        }
        for (at, _) in self.conditions.iter().filter(|(_, condition)| !condition.value.is_ascii()) {
            // It may be the value in another encoding.
            if let Some(cell) = cells.get(*at).filter(|cell| cell.contains(char::REPLACEMENT_CHARACTER)) {
                return Err(format!("the cell {} {NOT_UTF_8}", quoted(cell)));
            }
        }
        if self.rejected_cell(cells).is_some() {
            return Ok(Err(SkipReason::NotSelected));
        }
        // In a table, an empty name rather means a wrong column.
        let name = self.name.of(cells);
        let lacks_name = if name.is_empty() { !self.is_table() } else { is_placeholder(&name) };
        let lacks_hold = self.hold_of(cells).is_some_and(|hold| Spelling::is_no_hold(&hold.of(cells)));
        let cell = self.time_cell(cells);
        Ok(match self.spelling.time(&cell, self.time.unit_ns) {
            Err(_) if !Spelling::is_time(&cell) => Err(SkipReason::NoTime),
            Err(NO_UNIT) if self.has_clock => Err(SkipReason::NoTime),
            _ if lacks_name => Err(SkipReason::NoName),
            Err(why) => return Err(self.time.complaint(&self.header, "time", &cell, why)),
            Ok(_) if lacks_hold => Err(SkipReason::NoHold),
            Ok(stamp) => Ok(stamp),
        })
    }

    /// The hold is zero without a column.
    pub(super) fn name_and_hold<'a>(&self, record: &'a Record) -> Result<(Cow<'a, str>, Duration), String> {
        let cells = &record.cells;
        if self.is_table()
            && self.header_line > 0
            && cells.iter().skip(self.header.len()).any(|cell| !cell.is_empty())
        {
            return Err(format!(
                "the row has more cells than the header; quote a cell that contains the delimiter. {OR_A_PATTERN}"
            ));
        }
        let name = self.name.of(cells);
        // Two names that differ only in bytes that are no text would become one.
        if name.is_empty()
            || name.contains(char::REPLACEMENT_CHARACTER)
            || (name.len() > NAME_BYTES_MAX && record.has_line_breaks)
        {
            let why = format!("has over {NAME_BYTES_MAX} bytes; look for a quote that is not closed");
            return Err(self.name.complaint(&self.header, "name", &name, &why));
        }
        let Some(column) = self.hold_of(cells) else { return Ok((fitted(name), Duration::ZERO)) };
        let cell = column.of(cells);
        let hold = self.spelling.hold(&cell, column.unit_ns);
        Ok((fitted(name), hold.map_err(|why| column.complaint(&self.header, "hold", &cell, why))?))
    }

    /// A mere time of day gets the date from its column.
    pub(super) fn time_cell<'a>(&self, cells: &'a [String]) -> Cow<'a, str> {
        let time = self.time.of(cells);
        let date = self.date.and_then(|at| cells.get(at));
        let is_compact = |date: &str| self.time.unit_ns.is_none() && compact_time(date, &time).is_some();
        let date = date.filter(|date| matches!(time.find(':'), Some(1..=2)) || is_compact(date));
        date.map(|date| format!("{date} {time}").into()).unwrap_or(time)
    }

    const fn is_table(&self) -> bool {
        matches!(self.dialect.format, Format::Table(_))
    }

    /// Whether each line names its own cells, so that there is neither a header nor a comment.
    pub(super) const fn has_fields(&self) -> bool {
        matches!(self.dialect.format, Format::Objects(_) | Format::Lines)
    }
}
