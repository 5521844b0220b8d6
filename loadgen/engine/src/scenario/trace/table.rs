//! Reads the rows of a CSV file, as spreadsheets and log tools save it.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use csv::{ByteRecord, ReaderBuilder, Terminator};
use encoding_rs::WINDOWS_1252;
use encoding_rs_io::DecodeReaderBytesBuilder;
use loadgen_record::Error;
use loadgen_record::text::listed;

use super::TakeRow;
use super::cell::{Spelling, unit_ns};

/// How much of a file decides about its delimiter, its header and its spelling.
const SAMPLE_BYTES: u64 = 256 << 10;
/// That of a lease.
const NAME_BYTES_MAX: usize = 1_024;
/// What the three columns may be called, in order of preference.
const TITLES: [&[&str]; 3] = [
    &["time", "timestamp", "starttime", "start", "datetime", "ts", "date"],
    &["name", "lockname", "lock", "key"],
    &["hold", "holdtime", "held", "duration"],
];
const DELIMITERS: [u8; 4] = *b",;\t|";

/// Passes each row to `take`. Errors name the file and the line.
pub(super) fn read_rows(path: &Path, take: TakeRow<'_>) -> Result<(), Error> {
    let file = path.display();
    let unreadable = |error: &dyn std::error::Error| format!("cannot read the trace {file}: {error}");
    let opened = File::open(path).map_err(|error| unreadable(&error))?;
    let mut text = DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(opened);
    let mut sample = Vec::new();
    text.by_ref().take(SAMPLE_BYTES).read_to_end(&mut sample).map_err(|error| unreadable(&error))?;
    let mut layout = Layout::of(&sample).ok_or_else(|| format!("{file}: {}", no_header(&sample)))?;
    for record in layout.dialect.records(Box::new(sample.chain(text))) {
        let (line, cells) = record.map_err(|error| unreadable(&error))?;
        if layout.is_row(line, &cells) {
            layout.read(&cells, take).map_err(|error| format!("{file}:{line}: {error}"))?;
        }
    }
    Ok(())
}

/// Names the columns that are missing in the line that is most like a header.
fn no_header(sample: &[u8]) -> String {
    let missing = |line: &[u8]| {
        let cells: Vec<String> = line.split(|byte| DELIMITERS.contains(byte)).map(cell_text).collect();
        let missing = TITLES.iter().filter(|titles| Column::find(&cells, titles).is_none());
        missing.map(|titles| titles[0].to_owned()).collect::<Vec<_>>()
    };
    let line = sample
        .split(|byte| *byte == b'\n')
        .take(20)
        .min_by_key(|line| missing(line).len())
        .unwrap_or_default();
    let (missing, line) = (listed(&missing(line)), cell_text(&line[..line.len().min(80)]));
    format!(
        "found no column called {missing} in the line {line:?}; a trace is a CSV file with titles such as time,name,hold_ms"
    )
}

#[derive(Clone, Copy)]
struct Dialect {
    delimiter: u8,
    line_end: u8,
}

impl Dialect {
    /// The trimmed cells of each record, with the line on which it begins.
    fn records<'a>(
        self,
        text: Box<dyn Read + 'a>,
    ) -> impl Iterator<Item = csv::Result<(u64, Vec<String>)>> + 'a {
        let mut builder = ReaderBuilder::new();
        builder.has_headers(false).flexible(true).delimiter(self.delimiter);
        // Then the reader is always at the start of the next line, also after CRLF and at the end.
        let mut reader =
            builder.terminator(Terminator::Any(self.line_end)).from_reader(text.chain(&b"\n"[..]));
        let mut record = ByteRecord::new();
        std::iter::from_fn(move || match reader.read_byte_record(&mut record) {
            Ok(false) => None,
            Ok(true) => {
                let lines = record.as_slice().split(|byte| *byte == b'\n').count() as u64;
                let line = reader.position().line().saturating_sub(lines).max(reader.position().record());
                Some(Ok((line, record.iter().map(cell_text).collect())))
            }
            Err(error) => Some(Err(error)),
        })
    }
}

/// Excel saves in the system's code page, unless told otherwise.
fn cell_text(bytes: &[u8]) -> String {
    let legacy = |_| WINDOWS_1252.decode_without_bom_handling(bytes).0;
    str::from_utf8(bytes).map_or_else(legacy, Into::into).trim().to_owned()
}

/// Where a file has what.
struct Layout {
    dialect: Dialect,
    header: Vec<String>,
    header_line: u64,
    /// The position of the date, if the time of day has another column.
    date: Option<usize>,
    time: Column,
    name: usize,
    hold: Column,
    spelling: Spelling,
}

#[derive(Clone, Copy)]
struct Column {
    at: usize,
    /// The unit that its title names.
    unit_ns: Option<f64>,
}

impl Column {
    /// The column with the earliest of these titles, in any letter case, and perhaps with a unit.
    fn find(header: &[String], titles: &[&str]) -> Option<Self> {
        let letters = |cell: &String| cell.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "");
        titles.iter().find_map(|title| {
            header.iter().enumerate().find_map(|(at, cell)| match letters(cell).strip_prefix(title)? {
                "" | "utc" => Some(Self { at, unit_ns: None }),
                unit => Some(Self { at, unit_ns: Some(unit_ns(unit.trim_start_matches("in"))?) }),
            })
        })
    }
}

impl Layout {
    fn of(sample: &[u8]) -> Option<Self> {
        let line_end = if sample.contains(&b'\n') { b'\n' } else { b'\r' };
        // The last line of a full sample may be cut off.
        let last_end = sample.iter().rposition(|byte| *byte == line_end);
        let sample =
            last_end.filter(|_| sample.len() as u64 == SAMPLE_BYTES).map_or(sample, |end| &sample[..end]);
        DELIMITERS.iter().find_map(|&delimiter| {
            let dialect = Dialect { delimiter, line_end };
            let mut records = dialect.records(Box::new(sample)).map_while(Result::ok);
            let mut layout = records.find_map(|(line, cells)| Self::with_header(dialect, line, cells))?;
            for (_, cells) in records.filter(|(_, cells)| cells.len() > layout.hold.at) {
                let time = time_of(&cells, layout.date, layout.time.at);
                layout.spelling.learn(&time);
                layout.spelling.learn(&cells[layout.hold.at]);
            }
            Some(layout)
        })
    }

    fn with_header(dialect: Dialect, header_line: u64, header: Vec<String>) -> Option<Self> {
        let [time, name, hold] = TITLES.map(|titles| Column::find(&header, titles));
        let (time, name, hold) = (time?, name?.at, hold?);
        let date = Column::find(&header, &["date"]).map(|date| date.at).filter(|at| *at != time.at);
        let spelling = Spelling::new(dialect.delimiter == b';');
        Some(Self { dialect, header, header_line, date, time, name, hold, spelling })
    }

    /// Titles, empty rows, comments, and the headers of files that were joined are none.
    fn is_row(&self, line: u64, cells: &[String]) -> bool {
        let is_comment = cells[0].starts_with('#') && (self.name > 0 || cells.len() == 1);
        let is_header = cells.get(1..) == self.header.get(1..);
        line > self.header_line && !is_comment && !is_header && cells.iter().any(|cell| !cell.is_empty())
    }

    fn read(&mut self, cells: &[String], take: TakeRow<'_>) -> Result<(), Error> {
        if cells.iter().skip(self.header.len()).any(|cell| !cell.is_empty()) {
            return Err(
                "the row has more cells than the header; quote a cell that contains the delimiter".into()
            );
        }
        let cell = |at: usize, what: &str| {
            let found = cells.get(at).filter(|cell| !cell.is_empty());
            found.ok_or_else(|| format!("the {what} is missing; fill it in, or remove the row"))
        };
        cell(self.time.at, "time")?;
        let (name, hold) = (cell(self.name, "name")?, cell(self.hold.at, "hold")?);
        if name.len() > NAME_BYTES_MAX {
            return Err(format!(
                "the name has over {NAME_BYTES_MAX} bytes; look for a quote that is not closed"
            )
            .into());
        }
        let wrong = |what: &str, cell: &str, why: &str| {
            format!("the {what} {:?} {why}", cell.chars().take(60).collect::<String>())
        };
        let time = time_of(cells, self.date, self.time.at);
        let time_ns =
            self.spelling.time_ns(&time, self.time.unit_ns).map_err(|why| wrong("time", &time, why))?;
        let hold = self.spelling.hold(hold, self.hold.unit_ns).map_err(|why| wrong("hold", hold, why))?;
        take(time_ns, name, hold)
    }
}

/// The time in a row. A mere time of day gets the date from its column.
fn time_of(cells: &[String], date: Option<usize>, time: usize) -> String {
    let time = cells.get(time).cloned().unwrap_or_default();
    let date = date.and_then(|at| cells.get(at)).filter(|_| matches!(time.find(':'), Some(1..=2)));
    date.map(|date| format!("{date} {time}")).unwrap_or(time)
}
