//! Splits a text into records and cells.

use std::io::{BufReader, Read};

use csv::{ByteRecord, ReaderBuilder, Terminator};

use super::objects::{self, Object, Objects, Syntax};
use super::source::decoded;

/// The titles of the columns in a web server's log.
pub(super) const ACCESS_TITLES: [&str; 9] =
    ["client", "identity", "user", "time", "path", "status", "bytes", "referer", "agent"];
pub(super) const ACCESS_TIME: usize = 3;
pub(super) const ACCESS_STATUS: usize = 5;
/// Those of the first columns of Redis's `MONITOR`.
pub(super) const MONITOR_TITLES: [&str; 4] = ["time", "client", "command", "key"];
pub(super) const MONITOR_COMMAND: usize = 2;
/// Otherwise, an open quote would take the rest of a file into memory.
const RECORD_BYTES_MAX: u64 = 16 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// CSV with this delimiter.
    Table(u8),
    /// Spaces separate the cells of a line, except within quotes or brackets.
    Words,
    /// The common and the combined log format of web servers.
    Access,
    /// What Redis's `MONITOR` prints: words, whose second may have brackets within its own.
    Monitor,
    /// Each line is one cell, for a pattern to split.
    Lines,
    /// Each row has named fields.
    Objects(Syntax),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Dialect {
    pub(super) format: Format,
    pub(super) line_end: u8,
}

#[derive(Clone)]
pub(super) struct Record {
    /// The line on which it begins, from 1.
    pub(super) line: u64,
    /// Trimmed.
    pub(super) cells: Vec<String>,
    /// Whether quotes hold several lines together.
    pub(super) has_line_breaks: bool,
}

impl Record {
    /// Its cells are these fields. A line without an object has none.
    pub(super) fn of_object(line: u64, object: Option<&Object>, fields: &[String]) -> Self {
        let cells = object.iter().flat_map(|object| fields.iter().map(|field| objects::cell(object, field)));
        Self { line, cells: cells.collect(), has_line_breaks: false }
    }
}

impl Dialect {
    /// All that a file with this start may have, in order of preference. Those of objects come on top.
    pub(super) fn candidates(sample: &[u8]) -> impl Iterator<Item = Self> {
        let line_end = line_end(sample);
        let formats = [Format::Access]
            .into_iter()
            .chain(b",;\t|".map(Format::Table))
            .chain([Format::Words, Format::Monitor]);
        let is_log4j = sample
            .split(|byte| *byte == line_end)
            .find(|line| line.contains(&b','))
            .is_some_and(has_decimal_comma);
        formats
            .filter(move |format| !(is_log4j && *format == Format::Table(b',')))
            .map(move |format| Self { format, line_end })
    }

    /// Of objects, only these `fields` are read.
    pub(super) fn records<'a>(
        self,
        text: Box<dyn Read + 'a>,
        fields: Vec<String>,
    ) -> Box<dyn Iterator<Item = Result<Record, String>> + 'a> {
        let Format::Objects(syntax) = self.format else { return Box::new(self.split(text)) };
        let objects = Objects::new(BufReader::new(text), self.line_end, syntax);
        Box::new(
            objects.map(move |read| {
                read.map(|(line, object)| Record::of_object(line, object.as_ref(), &fields))
            }),
        )
    }

    fn split<'a>(self, text: Box<dyn Read + 'a>) -> impl Iterator<Item = Result<Record, String>> + 'a {
        let mut builder = ReaderBuilder::new();
        match self.format {
            Format::Table(delimiter) => builder.delimiter(delimiter),
            _ => builder.delimiter(0).quoting(false),
        };
        // Then the reader is always at the start of the next line, also after CRLF and at the end.
        builder.has_headers(false).flexible(true).terminator(Terminator::Any(self.line_end));
        let (mut reader, mut record) =
            (builder.from_reader(text.chain(&b"\n"[..]).take(0)), ByteRecord::new());
        std::iter::from_fn(move || {
            let earliest = reader.position().line();
            reader.get_mut().set_limit(RECORD_BYTES_MAX);
            match reader.read_byte_record(&mut record) {
                Err(error) => Some(Err(format!("line {earliest}: {error}"))),
                Ok(_) if reader.get_ref().limit() == 0 => Some(Err(format!(
                    "the row in line {earliest} has over 16 MiB; look for a quote that is not closed"
                ))),
                Ok(false) => None,
                Ok(true) => {
                    let (end, lines) =
                        (reader.position(), record.as_slice().split(|byte| *byte == self.line_end).count());
                    let line = end.line().saturating_sub(lines as u64).max(end.record()).max(earliest);
                    Some(Ok(Record { line, cells: self.cells(&record), has_line_breaks: lines > 1 }))
                }
            }
        })
    }

    fn cells(self, record: &ByteRecord) -> Vec<String> {
        let mut cells = match self.format {
            Format::Table(_) => record.iter().map(cell_text).collect(),
            Format::Access => access_cells(&cell_text(record.as_slice())),
            Format::Monitor => monitor_cells(&cell_text(record.as_slice())),
            // A pattern may count on the spaces at the ends.
            Format::Lines => return vec![decoded(record.as_slice()).trim_matches(['\r', '\n']).to_owned()],
            Format::Words | Format::Objects(_) => words(&cell_text(record.as_slice())),
        };
        // IIS and Zeek put this before their titles.
        if cells.first().is_some_and(|first| first.trim_end_matches(':').eq_ignore_ascii_case("#fields")) {
            cells.remove(0);
        }
        cells
    }

    /// The cells of each line of a record, as if it had no quotes.
    pub(super) fn unquoted(self, record: &Record) -> Vec<Vec<String>> {
        let Format::Table(delimiter) = self.format else { return Vec::new() };
        let text = record.cells.join(&char::from(delimiter).to_string());
        let cell = |cell: &str| cell.trim().trim_matches('"').to_owned();
        text.split(char::from(self.line_end))
            .map(|line| line.split(char::from(delimiter)).map(cell).collect())
            .collect()
    }
}

pub(super) fn line_end(sample: &[u8]) -> u8 {
    if sample.contains(&b'\n') || !sample.contains(&b'\r') { b'\n' } else { b'\r' }
}

/// Whether the first comma is within a time, as in `18:01:47,978 INFO`.
fn has_decimal_comma(line: &[u8]) -> bool {
    let around =
        line.iter().position(|byte| *byte == b',').and_then(|at| line.get(at.checked_sub(3)?..at + 5));
    matches!(around, Some([b':', _, _, _, b'0'..=b'9', b'0'..=b'9', b'0'..=b'9', b' ' | b']']))
}

fn cell_text(bytes: &[u8]) -> String {
    decoded(bytes).trim().to_owned()
}

fn words(mut line: &str) -> Vec<String> {
    let mut words = Vec::new();
    while !line.is_empty() {
        let parts = match line.split_at_checked(1) {
            Some(("[", rest)) => rest.split_once(']'),
            Some(("\"", rest)) => {
                let mut is_escaped = false;
                rest.split_once(|c: char| {
                    let closes = c == '"' && !is_escaped;
                    is_escaped = c == '\\' && !is_escaped;
                    closes
                })
            }
            _ => line.split_once(char::is_whitespace),
        };
        let (word, rest) = parts.unwrap_or((line, ""));
        words.push(word.to_owned());
        line = rest.trim_start();
    }
    words
}

/// The cells of [`MONITOR_TITLES`], and the other arguments. A client on IPv6 looks like `[0 [::1]:50312]`.
fn monitor_cells(line: &str) -> Vec<String> {
    let parts = line.split_once(" [").and_then(|(time, rest)| Some((time, rest.split_once("] \"")?)));
    let Some((time, (client, _))) = parts else { return vec![line.to_owned()] };
    let command = &line[time.len() + " [".len() + client.len() + "] ".len()..];
    [time.to_owned(), client.to_owned()].into_iter().chain(words(command)).collect()
}

/// Whether the cell is a database's number and a client, such as `0 127.0.0.1:50312` or `0 lua`.
pub(super) fn is_monitor_client(cell: &str) -> bool {
    cell.split_once(' ').is_some_and(|(database, _)| database.parse::<u32>().is_ok())
}

/// The cells of [`ACCESS_TITLES`], and any that follow. Servers may put a virtual host or several clients first.
fn access_cells(line: &str) -> Vec<String> {
    let Some(at) = line.find(" [") else { return vec![line.to_owned()] };
    let before = line[..at].split_whitespace().rev().chain(std::iter::repeat("-"));
    let mut cells: Vec<String> = before.take(ACCESS_TIME).map(str::to_owned).collect();
    cells.reverse();
    cells.extend(words(&line[at + 1..]));
    if let Some(request) = cells.get_mut(ACCESS_TIME + 1) {
        // A malformed request has no method.
        let target = request.split_whitespace().take(2).last();
        let path = target.and_then(|target| target.split('?').next()).filter(|path| !path.is_empty());
        *request = path.unwrap_or("-").to_owned();
    }
    cells
}
