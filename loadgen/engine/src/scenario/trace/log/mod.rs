//! Reads the user's log.
//!
//! - `source`: its text. `dialect`, `objects`, `logfmt`, `ltsv`, `pattern`: its records. `cell`: its times and lengths.
//! - `column`, `layout`: where it has what. `sample`, `well_known`: find that out.
//! - `advice`: tells the user what would help. `misreads`, `span`: warn of wrong cells, and of wrong times.
//! - `window`: the part to replay.

mod advice;
mod cell;
mod column;
mod dialect;
mod layout;
mod logfmt;
mod ltsv;
mod misreads;
mod objects;
mod pattern;
mod sample;
mod source;
mod span;
mod well_known;
mod window;

use std::collections::HashMap;
use std::fmt::Display;
use std::io::{self, BufRead, BufReader, Read as _};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use loadgen_record::text::{argument, counted, listed, printable};
use loadgen_record::{Error, Replay, SkipReason};

use super::name::quoted;
use super::spool::{Row, SpoolWriter};
use super::spread::SECOND_NS;
use super::{Choices, Hints, Times, Trace};
use crate::scenario::Load;
use crate::system::clock::duration_ns;
use cell::Stamp;
use column::Column;
use dialect::{Record, line_end};
use layout::{Layout, Wanted};
use misreads::Misreads;
use objects::OBJECT_BYTES_MAX;
use pattern::{OR_A_PATTERN, Pattern};
use sample::Sample;
use source::Source;
use span::Span;
use window::window;

/// How much of a file decides about its format, its header and its spelling.
const SAMPLE_BYTES: u64 = 256 << 10;
const ROWS_MAX: u64 = 100_000_000;
const NAMES_MAX: u32 = 5_000_000;
/// The checker keeps all other grants until a lease ends.
const HOLD_MAX: Duration = Duration::from_secs(15 * 60);
/// That of the replay, at its speed.
const LENGTH_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// How many cells of skipped lines an error shows.
const EXAMPLES_MAX: usize = 5;
const LINE_CHARS_SHOWN: usize = 300;
const TIME_GROUP: &str = "the time must look like 2026-12-30 14:05:09.250, 14:05:09 or a Unix time, and a group (?<date>...) may have its date";
const A_PART: &str = "replay a part with --from and --duration";

/// Errors name the file and the line.
pub(super) fn read(path: &Path, load: &Load, choices: Choices) -> Result<Trace, Error> {
    let has_window = load.from.is_some() || choices.length.is_some();
    let pattern = load.pattern.as_deref().map(Pattern::new).transpose()?;
    let source = Source::open(path, has_window, choices.quiet).map_err(|error| unreadable(path, &error))?;
    let log = Log { path, source, pattern, load, choices };
    // A window depends on the earliest row, which is usually the first.
    let mut pass = log.pass(None)?;
    if let Some(Span { earliest, .. }) = pass.all
        && pass.window_ns != Some(log.window(earliest, &pass.layout)?)
    {
        drop(pass);
        pass = log.pass(Some(earliest))?;
    }
    pass.finish()
}

fn unreadable(path: &Path, error: &dyn Display) -> String {
    format!("cannot read the trace {}: {error}", path.display())
}

/// The first whole lines of a text, and the start of the next one if that is too long.
fn read_start(text: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut start = Vec::new();
    text.take(SAMPLE_BYTES).read_to_end(&mut start)?;
    text.take(OBJECT_BYTES_MAX + 1).read_until(b'\n', &mut start)?;
    Ok(start)
}

struct Log<'a> {
    path: &'a Path,
    source: Source,
    pattern: Option<Pattern>,
    load: &'a Load,
    choices: Choices,
}

impl Log<'_> {
    /// Reads the whole file once.
    fn pass(&self, earliest: Option<Stamp>) -> Result<Pass<'_>, Error> {
        let (file, unreadable) = (self.path.display(), |error: &dyn Display| unreadable(self.path, error));
        let mut text = BufReader::new(self.source.text().map_err(|error| unreadable(&error))?);
        let start = read_start(&mut text).map_err(|error| unreadable(&error))?;
        let is_whole = text.fill_buf().map_err(|error| unreadable(&error))?.is_empty();
        // If lines end with a carriage return, the last one may be cut off.
        let last_end =
            start.iter().rposition(|byte| *byte == b'\r').filter(|_| !is_whole && !start.contains(&b'\n'));
        let sample = last_end.map_or(&start[..], |end| &start[..end]);
        let (layout, hints, way_out) =
            self.layout(sample, is_whole).map_err(|error| format!("{file}: {error}"))?;
        let mut pass = Pass {
            log: self,
            window_ns: earliest.map(|earliest| self.window(earliest, &layout)).transpose()?,
            layout,
            hints,
            way_out,
            misreads: Misreads::default(),
            examples: Vec::new(),
            all: None,
            has_fractions: false,
            replay: Replay::default(),
            spool: SpoolWriter::new()?,
            keys: HashMap::new(),
            kept: None,
            longest_hold: Duration::ZERO,
        };
        for record in pass.layout.records(Box::new(start.chain(text))) {
            let record = record.map_err(|error| unreadable(&error))?;
            pass.take(&record).map_err(|error| format!("{file}:{}: {error}", record.line))?;
        }
        Ok(pass)
    }

    /// The layout of a log with this start, hints for the user, and advice in case no line is a row.
    fn layout(&self, start: &[u8], is_whole: bool) -> Result<(Layout, Hints, String), String> {
        let wanted = Wanted { columns: &self.load.columns, selection: &self.load.selection };
        let (mut layout, records, way_out) = match &self.pattern {
            Some(pattern) => by_pattern(pattern, start, wanted)?,
            None => by_format(start, is_whole, wanted).map_err(|error| format!("{error}. {OR_A_PATTERN}"))?,
        };
        if self.choices.replaces_holds {
            layout.drop_holds();
        }
        if layout.hold.is_none() && self.choices.hold.is_none() {
            let group = if self.pattern.is_some() { "or" } else { "or use --pattern with" };
            return Err(format!(
                "found no column called hold; add one such as --hold 20ms, or hold=COLUMN:UNIT to --columns, {group} a \
                 group such as (?<hold_ms>\\d+)"
            ));
        }
        let (kinds, columns_for_paths) =
            (advice::kinds(&layout, &records), advice::columns_for_paths(&layout, wanted));
        Ok((layout, Hints { kinds, columns_for_paths, ..Hints::default() }, way_out))
    }

    fn window(&self, earliest: Stamp, layout: &Layout) -> Result<Range<i64>, String> {
        let length = self.choices.length.map(|length| length.mul_f64(self.load.speed));
        window(self.load.from.as_deref(), length, earliest, layout)
    }
}

/// A layout, the selected records of the log's start, and advice in case no line is a row.
type Found = (Layout, Vec<Record>, String);

fn by_format(start: &[u8], is_whole: bool, wanted: Wanted<'_>) -> Result<Found, String> {
    if start.starts_with(b"<?xml") {
        return Err("it is XML; save it as CSV or as JSON lines".to_owned());
    }
    let sample = Sample::new(start, is_whole);
    let (layout, records) = sample.layout(wanted).ok_or_else(|| advice::no_columns(&sample, wanted))?;
    let fields = if sample.has_objects() { format!(" {}", advice::fields(&sample)) } else { String::new() };
    Ok((layout, records, format!("Check --columns and --where.{fields} {OR_A_PATTERN}")))
}

fn by_pattern(pattern: &Pattern, start: &[u8], wanted: Wanted<'_>) -> Result<Found, String> {
    if start.is_empty() {
        return Err("it is empty".to_owned());
    }
    let line_end = line_end(start);
    let mut layout = Layout::of_pattern(pattern, line_end, wanted)
        .ok_or_else(|| advice::no_groups(&pattern.header(), wanted))?;
    let records = layout.records(Box::new(start)).map_while(Result::ok);
    let mut records: Vec<Record> = records.filter(|record| !record.cells.is_empty()).collect();
    layout.learn(&mut records);
    let first = start.trim_ascii_start().split(|byte| *byte == line_end).next().unwrap_or_default();
    let first = printable(&format!("{:.LINE_CHARS_SHOWN$}", source::decoded(first).trim_end()));
    Ok((layout, records, format!("Check --pattern and --where; {TIME_GROUP}. The log begins with: {first}")))
}

/// What has been read of a log.
struct Pass<'a> {
    log: &'a Log<'a>,
    layout: Layout,
    hints: Hints,
    misreads: Misreads,
    /// For an error: what the user can do if no line is a row, and some cells for which lines were skipped.
    way_out: String,
    examples: Vec<(SkipReason, String)>,
    /// The times of all rows.
    all: Option<Span>,
    /// Whether any time is no whole second.
    has_fractions: bool,
    replay: Replay,
    /// Known from the first row on. The fields below are about the rows within it.
    window_ns: Option<Range<i64>>,
    spool: SpoolWriter,
    keys: HashMap<String, u32>,
    kept: Option<Span>,
    longest_hold: Duration,
}

impl Pass<'_> {
    fn take(&mut self, record: &Record) -> Result<(), Error> {
        self.layout.check_quotes(record)?;
        if !self.layout.is_row(record) {
            return Ok(());
        }
        let stamp = match self.layout.time(&record.cells)? {
            Ok(stamp) => stamp,
            Err(reason) => {
                self.skip(reason, record);
                return Ok(());
            }
        };
        self.replay.rows_read += 1;
        self.has_fractions |= stamp.ns % SECOND_NS != 0;
        self.all.get_or_insert_with(|| Span::new(stamp, record.line)).add(stamp, record.line);
        let window_ns = match &self.window_ns {
            Some(window_ns) => window_ns,
            None => self.window_ns.insert(self.log.window(stamp, &self.layout)?),
        };
        if !window_ns.contains(&stamp.ns) {
            return Ok(());
        }
        let (name, hold) = self.layout.name_and_hold(record)?;
        self.misreads.note(&self.layout, record);
        self.keep(stamp, record.line, &name, hold)
    }

    fn skip(&mut self, reason: SkipReason, Record { line, cells, .. }: &Record) {
        self.replay.skip(reason, *line);
        if self.all.is_some() || self.examples.len() == EXAMPLES_MAX {
            return;
        }
        let cell = match reason {
            SkipReason::NotSelected => self.layout.rejected_cell(cells).unwrap_or_default().into(),
            SkipReason::NoTime => self.layout.time_cell(cells),
            _ => return,
        };
        let example = (reason, quoted(&cell));
        if !self.examples.contains(&example) {
            self.examples.push(example);
        }
    }

    /// Says why the log has no row.
    fn no_rows(&self) -> String {
        let file = self.log.path.display();
        let skipped = self.replay.skipped.iter().map(|skipped| {
            let cells = self.examples.iter().filter(|(reason, _)| *reason == skipped.reason);
            match cells.map(|(_, cell)| cell.clone()).collect::<Vec<_>>() {
                cells if cells.is_empty() => skipped.to_string(),
                cells => format!("{skipped}, with cells such as {}", listed(&cells)),
            }
        });
        let Some(skipped) = skipped.reduce(|all, next| format!("{all}; {next}")) else {
            return format!("{file} has no rows below its header");
        };
        let columns = argument(&self.layout.columns(Column::option));
        format!("{file} has no rows with {columns}: skipped {skipped}. {}", self.way_out)
    }

    fn keep(&mut self, stamp: Stamp, line: u64, name: &str, hold: Duration) -> Result<(), Error> {
        let next = u32::try_from(self.keys.len())?;
        let key =
            self.keys.get(name).copied().unwrap_or_else(|| *self.keys.entry(name.to_owned()).or_insert(next));
        self.replay.rows_in_window += 1;
        let kept = self.kept.get_or_insert_with(|| Span::new(stamp, line));
        kept.add(stamp, line);
        let kept = *kept;
        self.longest_hold = self.longest_hold.max(hold);
        if self.replay.rows_in_window > ROWS_MAX || key >= NAMES_MAX {
            return Err(format!("the limits are {ROWS_MAX} rows and {NAMES_MAX} names; {A_PART}").into());
        }
        if self.until(kept.earliest.ns, kept.latest.ns) >= LENGTH_MAX {
            let way_out = kept.doubt().unwrap_or_else(|| format!("raise --speed, or {A_PART}"));
            let times = kept.in_words();
            return Err(
                format!("with this time, the replay would take over 24 hours, {times}; {way_out}").into()
            );
        }
        if hold > HOLD_MAX {
            return Err("the hold is over 15 minutes; check its unit, or give all rows one --hold".into());
        }
        Ok(self.spool.push(Row { time_ns: stamp.ns, key, hold_ns: duration_ns(hold) })?)
    }

    /// How long the replay takes from one time of the log to another.
    fn until(&self, from_ns: i64, to_ns: i64) -> Duration {
        Duration::from_nanos(to_ns.abs_diff(from_ns)).div_f64(self.log.load.speed)
    }

    fn finish(self) -> Result<Trace, Error> {
        let Log { path, load, .. } = self.log;
        let (Some(all), Some(window_ns)) = (self.all, &self.window_ns) else {
            return Err(self.no_rows().into());
        };
        let (Span { earliest, latest, .. }, mut times) = (all, all.in_words());
        let Some(kept) = self.kept else {
            let (file, doubt) =
                (path.display(), all.doubt().map(|doubt| format!("; {doubt}")).unwrap_or_default());
            return Err(format!("{file} has no row in that window; its times go {times}{doubt}").into());
        };
        if self.replay.rows_in_window < self.replay.rows_read {
            times = format!("{times}, and those of the replay {}", kept.in_words());
        }
        let misreads = all.doubt().into_iter().chain(self.misreads.warnings(&self.layout)).collect();
        let spread =
            !self.has_fractions && load.times.map_or(earliest.is_of_clock, |times| times == Times::Spread);
        let start_ns = window_ns.start.max(earliest.ns);
        let end_ns = latest.ns.saturating_add(if spread { SECOND_NS - 1 } else { 0 });
        let until = |to_ns| Duration::from_secs(self.until(start_ns, to_ns).as_secs() + 1);
        let file = printable(&path.file_name().unwrap_or_default().to_string_lossy());
        Ok(Trace {
            start_ns,
            speed: load.speed,
            length: until(end_ns.min(window_ns.end - 1)),
            whole_length: load.from.is_none().then(|| until(end_ns)),
            longest_hold: self.longest_hold,
            about: format!("{file}, {}", counted(self.replay.rows_read, "row")),
            replay: Replay {
                columns: self.layout.columns(Column::title),
                columns_option: Some(self.layout.columns(Column::option)),
                from_ms: start_ns.abs_diff(earliest.ns) / 1_000_000,
                whole_seconds: !self.has_fractions,
                spread,
                own_holds: self.layout.hold.is_some(),
                ..self.replay
            },
            hints: Hints { times, misreads, ..self.hints },
            keys: Arc::new(self.keys),
            spool: self.spool.finish()?,
        })
    }
}
