//! Finds a log's format and its columns, from the start of its text.

use std::collections::{BTreeMap, BTreeSet};

use super::cell::{Spelling, access_time};
use super::column::{Column, KIND_TITLES, TITLES};
use super::dialect::{
    ACCESS_STATUS, ACCESS_TIME, ACCESS_TITLES, Dialect, Format, MONITOR_TITLES, Record, is_monitor_client,
    line_end,
};
use super::layout::{Layout, Wanted};
use super::objects::{self, Object, Objects, Syntax};
use super::well_known;
use crate::scenario::trace::columns::Columns;

/// The start of a log, split in every way that it may be meant.
pub(super) struct Sample {
    /// In order of preference, without that of objects.
    pub(super) splits: Vec<(Dialect, Vec<Record>)>,
    of_objects: Dialect,
    /// Each with its line. `None` for a line without an object.
    objects: Vec<(u64, Option<Object>)>,
    /// Why those end early, or why a text that looks like JSON has none.
    pub(super) object_error: Option<String>,
    /// The dotted names of their fields.
    pub(super) fields: Vec<String>,
    /// Whether the log has no more text.
    is_whole: bool,
}

impl Sample {
    pub(super) fn new(text: &[u8], is_whole: bool) -> Self {
        let split = |dialect: Dialect| {
            (dialect, dialect.records(Box::new(text), Vec::new()).map_while(Result::ok).collect::<Vec<_>>())
        };
        let is_possible = |(dialect, records): &(Dialect, Vec<Record>)| match dialect.format {
            Format::Access => is_access_log(records),
            Format::Monitor => is_monitor_log(records),
            _ => true,
        };
        let splits: Vec<_> = Dialect::candidates(text).map(split).filter(is_possible).collect();
        let (line_end, syntax) = (line_end(text), Syntax::of(text, line_end(text)));
        let of_objects = Dialect { format: Format::Objects(syntax), line_end };
        let mut object_error = None;
        let objects = Objects::new(text, line_end, syntax);
        let objects: Vec<_> =
            objects.map_while(|read| read.map_err(|error| object_error = Some(error)).ok()).collect();
        let fields = objects::fields(objects.iter().filter_map(|(_, object)| object.as_ref()));
        let object_error =
            object_error.or_else(|| objects::mistake(text, syntax, is_whole).filter(|_| fields.is_empty()));
        Self { splits, of_objects, objects, object_error, fields, is_whole }
    }

    /// The layout under which most lines are rows, with those lines. `None` if no format has the columns.
    pub(super) fn layout(&self, wanted: Wanted<'_>) -> Option<(Layout, Vec<Record>)> {
        let of_text = self.splits.iter().filter_map(|(dialect, records)| {
            let layout = within(*dialect, records, wanted)?;
            (!self.cuts_at_spaces(&layout, records)).then(|| (layout, records.clone()))
        });
        let candidates: Vec<_> = of_text.chain(self.layout_of_objects(wanted)).collect();
        let (mut layout, mut records) = candidates.into_iter().rev().max_by_key(|(layout, records)| {
            // The kind of rows that the user selects may come later in the log.
            [true, false].map(|only_selected| merit(layout, records, only_selected))
        })?;
        layout.learn(&mut records);
        Some((layout, records))
    }

    /// Whether most lines have an object.
    pub(super) fn has_objects(&self) -> bool {
        self.objects().count() * 2 > self.objects.len()
    }

    pub(super) fn has_one_object(&self) -> bool {
        self.is_whole && self.objects().count() == 1
    }

    /// The user's columns, and well-known fields for the other roles.
    pub(super) fn completed(&self, columns: &Columns) -> Columns {
        well_known::complete(columns, &self.fields, &self.objects().collect::<Vec<_>>())
    }

    fn objects(&self) -> impl Iterator<Item = &Object> {
        self.objects.iter().filter_map(|(_, object)| object.as_ref())
    }

    /// Whether the same columns exist between tabs, and spaces would cut the names that those hold together.
    fn cuts_at_spaces(&self, words: &Layout, records: &[Record]) -> bool {
        let tabbed = self.splits.iter().find(|(dialect, _)| dialect.format == Format::Table(b'\t'));
        let Some((_, tabbed)) = tabbed.filter(|_| words.dialect.format == Format::Words) else {
            return false;
        };
        let has_columns = |record: &&Record| {
            let last = record.cells.iter().rposition(|cell| !cell.is_empty());
            words.name.parts.iter().all(|at| Some(*at) <= last)
                && Spelling::is_time(&words.time_cell(&record.cells))
        };
        let tabbed: BTreeMap<u64, &Record> =
            tabbed.iter().filter(has_columns).map(|record| (record.line, record)).collect();
        let rows: Vec<&Record> =
            records.iter().filter(|record| words.looks_like_row(&record.cells)).collect();
        let is_cut = |row: &&Record| {
            let name = words.name.of(&row.cells);
            tabbed.get(&row.line).is_some_and(|tabbed| tabbed.cells.iter().all(|cell| *cell != name))
        };
        tabbed.len() * 2 > rows.len() && rows.iter().any(is_cut)
    }

    /// Its header has only the fields that are read, since each costs time in every row.
    fn layout_of_objects(&self, wanted: Wanted<'_>) -> Option<(Layout, Vec<Record>)> {
        let columns = self.completed(wanted.columns);
        let named = columns.named.iter().flatten().flat_map(|named| &named.parts);
        let named = named.chain(wanted.selection.0.iter().map(|condition| &condition.column));
        let field = |name: &String| {
            let has_it =
                |name: &&String| self.objects().any(|object| !objects::cell(object, name).is_empty());
            let in_any_case = || self.fields.iter().find(|field| field.eq_ignore_ascii_case(name));
            // The lines that have it may come later in the log.
            let unseen = (self.has_objects() && !self.is_whole).then_some(name);
            // Fields have no order, so a number can only mean a column of text.
            Some(name)
                .filter(has_it)
                .or_else(in_any_case)
                .or(unseen)
                .filter(|name| name.parse::<usize>().is_err())
                .cloned()
        };
        let is_helpful =
            |field: &&String| field.eq_ignore_ascii_case("date") || KIND_TITLES.contains(&field.as_str());
        let helpful = self.fields.iter().filter(is_helpful).cloned().map(Some);
        let header: BTreeSet<String> = named.map(field).chain(helpful).collect::<Option<_>>()?;
        let layout =
            Layout::new(self.of_objects, 0, &Vec::from_iter(header), Wanted { columns: &columns, ..wanted })?;
        let records = self
            .objects
            .iter()
            .map(|(line, object)| Record::of_object(*line, object.as_ref(), &layout.header));
        let records = records.collect();
        Some((layout, records))
    }
}

/// How well a layout explains the records: whether it is that of most, and how many rows it finds.
fn merit(layout: &Layout, records: &[Record], only_selected: bool) -> (bool, usize) {
    let records =
        || records.iter().filter(|record| !only_selected || layout.rejected_cell(&record.cells).is_none());
    let rows = records().filter(|record| layout.looks_like_row(&record.cells)).count();
    let is_usual = rows * 2 > records().filter(|record| layout.is_row(record)).count();
    // Words find a row in each line that an open quote hides from a table.
    (is_usual && matches!(layout.dialect.format, Format::Table(_) | Format::Access), rows)
}

fn within(dialect: Dialect, records: &[Record], wanted: Wanted<'_>) -> Option<Layout> {
    let below = |header: &Record| {
        let is_comment =
            dialect.format == Format::Words && header.cells.first().is_some_and(|cell| cell == "#");
        Layout::new(dialect, header.line, &header.cells[usize::from(is_comment)..], wanted)
    };
    match dialect.format {
        Format::Access => return Layout::new(dialect, 0, &ACCESS_TITLES.map(str::to_owned), wanted),
        Format::Monitor => return Layout::new(dialect, 0, &MONITOR_TITLES.map(str::to_owned), wanted),
        _ => {}
    }
    let Some(numbered) = Layout::new(dialect, 0, &[], wanted) else {
        // Any later line of free text may have the words "time" and "name".
        let comments =
            records.iter().take_while(|record| record.cells.first().is_none_or(|cell| cell.starts_with('#')));
        let lines = if dialect.format == Format::Words { comments.count() + 1 } else { records.len() };
        return records.iter().take(lines).find_map(below);
    };
    let first_row = records.iter().position(|record| numbered.looks_like_row(&record.cells))?;
    let is_header = |record: &&Record| {
        let title = numbered.time_cell(&record.cells);
        record.cells.len() >= records[first_row].cells.len()
            && title.starts_with(|c: char| !c.is_ascii_digit())
            && title.contains(char::is_alphabetic)
            // That is a row of another kind.
            && !record.cells.iter().any(|cell| Spelling::is_clock_time(cell))
    };
    records[..first_row].iter().find(is_header).map_or_else(|| Some(numbered.clone()), below)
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

/// Its first line is `OK`.
fn is_monitor_log(records: &[Record]) -> bool {
    let is_command = |record: &&Record| match &record.cells[..] {
        [time, client, _, ..] => is_monitor_client(client) && Spelling::is_clock_time(time),
        _ => false,
    };
    !records.is_empty() && records.iter().filter(is_command).count() * 2 >= records.len()
}
