//! Reads HdrHistogram's interval logs (`.hlog`) and percentile tables (`.hgrm`), whichever tool wrote them.
//!
//! The crate `hdrhistogram` allocates whatever a file asks for, and refuses the logs of the Go library. So this
//! decodes the formats V1 and V2 itself, in time and memory that are proportional to the file's size.
//!
//! `make fuzz` includes this file, so it imports nothing from its crate.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::Read as _;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::read::ZlibDecoder;

/// The largest histogram, without compression. Five digits over twelve powers of ten take less.
const HISTOGRAM_BYTES_MAX: usize = 4 << 20;
/// How many times larger than its text a log may be without compression. Real logs stay below ten.
const EXPANSION_MAX: usize = 32;
/// The same for the format V1, which gives an empty bucket up to eight bytes. YCSB's logs reach 37.
const V1_EXPANSION_MAX: usize = 256;
/// The most tags in a log, or tables in a file.
pub(crate) const SERIES_MAX: usize = 100;
/// The most different values in all series of a file.
pub(crate) const VALUES_MAX: usize = 2_000_000;
/// Longer tags and comments are cut.
const TEXT_CHARS_MAX: usize = 300;
/// The length of a histogram's header.
const HEADER_BYTES: usize = 40;
/// The bits of a cookie that say nothing about the format. In V1, they hold the size of a count.
const COUNT_SIZE_BITS: u32 = 0xf0;
/// The cookies of histograms without compression.
const V1: u32 = 0x1c84_9301;
const V2: u32 = 0x1c84_9303;

/// The unit of a file's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeUnit {
    Nanoseconds,
    Microseconds,
    Milliseconds,
    Seconds,
}

impl TimeUnit {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Nanoseconds => "ns",
            Self::Microseconds => "us",
            Self::Milliseconds => "ms",
            Self::Seconds => "s",
        }
    }

    /// Converts a value in this unit to microseconds.
    pub(crate) fn to_us(self, value: f64) -> f64 {
        match self {
            Self::Nanoseconds => value / 1e3,
            Self::Microseconds => value,
            Self::Milliseconds => value * 1e3,
            Self::Seconds => value * 1e6,
        }
    }
}

impl FromStr for TimeUnit {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "ns" => Ok(Self::Nanoseconds),
            "us" | "µs" => Ok(Self::Microseconds),
            "ms" => Ok(Self::Milliseconds),
            "s" => Ok(Self::Seconds),
            _ => Err("expected ns, us, ms or s"),
        }
    }
}

/// What a file says about itself. Only loadgen writes all of this.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Stated {
    pub(crate) unit: Option<TimeUnit>,
    /// What the series without a tag measures, such as `acquire`.
    pub(crate) phase: Option<String>,
    /// Why the run was invalid.
    pub(crate) invalid_because: Option<String>,
    /// The run's acquisitions that have no time in the file, because they were not granted.
    pub(crate) not_granted: Option<u64>,
    /// All of its acquisitions.
    pub(crate) attempted: Option<u64>,
}

/// The samples of one tag in a log, or of one table.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Series {
    /// Empty if there is no tag.
    pub(crate) tag: String,
    /// Ascending values in the file's unit, each with the number of samples up to and including it.
    pub(crate) steps: Vec<(f64, u64)>,
}

/// The contents of a file.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Contents {
    pub(crate) stated: Stated,
    /// The unit in the head of its first table, as vegeta writes it, or that of wrk2's tables.
    pub(crate) head_unit: Option<TimeUnit>,
    /// Whether the file lists only some percentiles, as a `.hgrm` does.
    pub(crate) is_table: bool,
    /// At least one, ordered by tag.
    pub(crate) series: Vec<Series>,
}

/// Why a file cannot be read. The text follows the file's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ReadError {
    #[error(
        "holds no histogram; name the folder of a run, an interval log (.hlog) or a table with the columns Value, Percentile and TotalCount (.hgrm)"
    )]
    NoHistogram,
    #[error("is damaged: line {line}: {complaint}")]
    Damaged { line: usize, complaint: &'static str },
    #[error(
        "has histograms in the format {0}, and loadgen reads V1 and V2; let HdrHistogram's HistogramLogProcessor write a \
         .hgrm of it"
    )]
    Format(&'static str),
    #[error("is too large: line {line}: {limit}")]
    TooLarge { line: usize, limit: &'static str },
}

/// Reads a log or a table. The contents tell which it is: some tools give their logs the suffix `.hgrm`.
pub(crate) fn parse(text: &str) -> Result<Contents, ReadError> {
    // Spreadsheets on a Mac end lines with a carriage return alone.
    let has_bare_returns = text.split('\r').skip(1).any(|rest| !rest.starts_with('\n'));
    let text = if has_bare_returns {
        text.replace("\r\n", "\n").replace('\r', "\n").into()
    } else {
        Cow::from(text)
    };
    let text = &*text;
    let head = text.lines().find_map(Head::parse);
    let is_table = head.is_some();
    let series = if is_table { tables(text)? } else { log(text)? };
    if series.is_empty() {
        return Err(ReadError::NoHistogram);
    }
    // wrk2 records microseconds, and its `print_hdr_latency` divides them by 1,000 for the table below this heading.
    let is_of_wrk2 = |line: &str| line.trim_start().starts_with("Latency Distribution (HdrHistogram - ");
    let of_wrk2 = || text.lines().any(is_of_wrk2).then_some(TimeUnit::Milliseconds);
    Ok(Contents {
        stated: stated(text),
        head_unit: head.and_then(|head| head.unit.or_else(of_wrk2)),
        is_table,
        series,
    })
}

fn stated(text: &str) -> Stated {
    let mut stated = Stated::default();
    let comments = text.lines().filter_map(|line| line.trim().strip_prefix("#[")?.strip_suffix(']'));
    for (name, value) in comments.filter_map(|comment| comment.split_once(": ")) {
        match name {
            "Unit" => stated.unit = value.parse().ok(),
            // YCSB writes a log for each operation.
            "Phase" | "Logging for" => stated.phase = Some(shortened(value)),
            "Valid" => stated.invalid_because = value.strip_prefix("no; ").map(shortened),
            "Acquisitions not granted" => {
                let number = |at| value.split([' ', ';']).nth(at)?.parse().ok();
                (stated.not_granted, stated.attempted) = (number(0), number(2));
            }
            _ => {}
        }
    }
    // NoSQLBench states its unit in these words.
    let is_in_ns =
        |line: &str| line.starts_with("#UNITS:") && line.contains("values in the histogram = nanoseconds");
    stated.unit = stated.unit.or_else(|| text.lines().any(is_in_ns).then_some(TimeUnit::Nanoseconds));
    stated
}

/// A text from a file, safe to print.
fn shortened(text: &str) -> String {
    let printable = |c: char| if c.is_control() { char::REPLACEMENT_CHARACTER } else { c };
    text.chars().take(TEXT_CHARS_MAX).map(printable).collect()
}

/// The first line of a table.
#[derive(Clone, Copy)]
struct Head {
    /// `None` if white space separates the cells.
    separator: Option<char>,
    /// The columns of the value, the quantile and the count.
    columns: [usize; 3],
    /// As in `Value(ms)`.
    unit: Option<TimeUnit>,
}

impl Head {
    /// Takes the names in any order and letter case.
    fn parse(line: &str) -> Option<Self> {
        let line = Some(line).filter(|line| line.len() <= TEXT_CHARS_MAX)?.to_lowercase();
        let line = line
            .replace("total count", "totalcount")
            .replace("value (", "value(")
            .replace("value [", "value[");
        let separator = [';', ','].into_iter().find(|separator| line.contains(*separator));
        let names: Vec<&str> = cells(&line, separator).collect();
        let count = names.iter().position(|name| ["totalcount", "total_count"].contains(name))?;
        let value = names.iter().position(|name| name.starts_with("value"))?;
        let quantile =
            names.iter().position(|name| name.starts_with("percentile") || name.starts_with("quantile"));
        let unit = names[value].split(['(', ')', '[', ']', '_']).nth(1).and_then(|unit| unit.parse().ok());
        Some(Self { separator, columns: [value, quantile.unwrap_or(1), count], unit })
    }

    /// The value, the quantile or the count in a row.
    fn cell(self, row: &str, which: usize) -> Option<&str> {
        cells(row, self.separator).nth(self.columns[which])
    }
}

/// The cells of a line. Beside another separator, or in quotes, a comma may be a decimal one.
fn cells(line: &str, separator: Option<char>) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let cells = line.split(move |c: char| {
        is_quoted ^= c == '"';
        !is_quoted && separator.map_or_else(|| c.is_whitespace(), |separator| c == separator)
    });
    let cells = cells.filter(move |cell| separator.is_some() || !cell.is_empty());
    cells.map(|cell| cell.trim_matches(|c: char| matches!(c, '"' | ',') || c.is_whitespace()))
}

/// All tables in a text. Tools such as wrk2 print other lines around them.
fn tables(text: &str) -> Result<Vec<Series>, ReadError> {
    let (mut tables, mut exact) = (Vec::new(), Vec::new());
    let is_filled = |line: &str| line.contains(|c: char| !c.is_whitespace() && !matches!(c, ',' | ';' | '"'));
    let mut lines = text.lines().zip(1..).filter(|(line, _)| is_filled(line)).peekable();
    let (mut values, mut first_unit) = (0, None);
    while let Some((line, head_line)) = lines.next() {
        let Some(head) = Head::parse(line) else {
            exact.extend(ExactPercentile::parse(line).filter(|_| exact.len() < SERIES_MAX));
            continue;
        };
        if *first_unit.get_or_insert(head.unit) != head.unit {
            return Err(ReadError::Damaged {
                line: head_line,
                complaint: "its unit is not that of the first table",
            });
        }
        // A row of units, or a rule below the head.
        lines.next_if(|(row, _)| !row.contains(|c: char| c.is_ascii_digit()));
        let is_row = |(row, _): &(&str, usize)| {
            let cells = [cells(row, head.separator).next(), head.cell(row, 0)];
            cells.into_iter().flatten().any(|cell| cell.starts_with(|c: char| c.is_ascii_digit()))
        };
        let rows: Vec<_> =
            std::iter::from_fn(|| lines.next_if(is_row)).take(VALUES_MAX + 1 - values).collect();
        let last_line = rows.last().map_or(head_line, |(_, line)| *line);
        values += rows.len();
        if values > VALUES_MAX {
            return Err(too_many_values(last_line));
        }
        // HdrHistogram follows the head of an empty table with its totals.
        if rows.is_empty() && lines.peek().is_none_or(|(next, _)| !next.trim_start().starts_with("#[")) {
            return Err(not_a_row(lines.peek().map_or(head_line + 1, |(_, line)| *line)));
        }
        if tables.len() == SERIES_MAX {
            return Err(too_many_series(last_line));
        }
        let mut steps = table_steps(&rows, head)?;
        exact.drain(..).for_each(|percentile| percentile.refine(&mut steps));
        values += steps.len() - rows.len();
        tables.push(steps);
    }
    let is_alone = tables.len() == 1;
    let series = |(steps, number): (_, usize)| Series {
        tag: if is_alone { String::new() } else { format!("table {number}") },
        steps,
    };
    Ok(tables.into_iter().zip(1..).map(series).collect())
}

/// The value and the count of each row. `rows` have their line numbers.
fn table_steps(rows: &[(&str, usize)], head: Head) -> Result<Vec<(f64, u64)>, ReadError> {
    // A comma in a quantile shows that the tool wrote decimal commas.
    let has_commas = rows.iter().any(|(row, _)| head.cell(row, 1).is_some_and(|cell| cell.contains(',')));
    let (mut steps, mut reached) = (Vec::<(f64, u64)>::new(), 1.0);
    for &(row, line) in rows {
        let (value, quantile, count) = table_row(row, head, has_commas).ok_or_else(|| not_a_row(line))?;
        if steps.last().is_some_and(|&(before, so_far)| value < before || count < so_far) {
            let complaint = "its value or count is smaller than that of the line before";
            return Err(ReadError::Damaged { line, complaint });
        }
        steps.push((value, count));
        reached = quantile;
    }
    match rows.last() {
        // Some tools count to 100, and not to 1.
        Some(&(_, line)) if reached != 1.0 && reached < 100.0 => {
            Err(ReadError::Damaged { line, complaint: "the table ends before 100 %" })
        }
        _ => Ok(steps),
    }
}

/// The value, the quantile and the count in a row.
fn table_row(row: &str, head: Head, has_commas: bool) -> Option<(f64, f64, u64)> {
    let number = |cell: &str| {
        let number = if has_commas { cell.replace(',', ".").parse() } else { cell.parse() };
        number.ok().filter(|number: &f64| (0.0..=u64::MAX as f64).contains(number))
    };
    Some((number(head.cell(row, 0)?)?, number(head.cell(row, 1)?)?, head.cell(row, 2)?.parse().ok()?))
}

/// A percentile that wrk2 prints above its table, as in ` 99.000%   11.72ms`. The table has no row for most of them.
struct ExactPercentile {
    quantile: f64,
    /// wrk2's tables are in milliseconds too.
    value_ms: f64,
    /// Half of the last digit.
    rounding_ms: f64,
}

impl ExactPercentile {
    fn parse(line: &str) -> Option<Self> {
        let (percent, time) = line.trim().split_once("% ")?;
        let units = [("us", 1e-3), ("ms", 1.0), ("s", 1e3), ("m", 60e3)];
        let (number, unit_ms) =
            units.iter().find_map(|(unit, ms)| Some((time.trim().strip_suffix(unit)?, ms)))?;
        let (quantile, value_ms) =
            (percent.parse::<f64>().ok()? / 100.0, number.parse::<f64>().ok()? * unit_ms);
        Some(Self { quantile, value_ms, rounding_ms: 0.005 * unit_ms })
    }

    /// Adds a step for this percentile, if it lies between two of the table. Otherwise the table knows better.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the rank is checked")]
    fn refine(&self, steps: &mut Vec<(f64, u64)>) {
        let rank = rank(self.quantile, steps.last().map_or(0, |(_, count)| *count)) as u64;
        let at = steps.partition_point(|(_, so_far)| *so_far < rank);
        let Some(&[(lower_ms, _), (higher_ms, so_far)]) = steps.get(at.saturating_sub(1)..=at) else {
            return;
        };
        if rank < so_far
            && (lower_ms - self.rounding_ms..higher_ms - self.rounding_ms).contains(&self.value_ms)
        {
            steps.insert(at, (self.value_ms.max(lower_ms), rank));
        }
    }
}

/// The number, from 1, of the sample at this quantile of so many.
pub(crate) fn rank(quantile: f64, count: u64) -> f64 {
    // Allow for rounding: 0.07 x 100 is 7.000000000000001 as an `f64`.
    (quantile * count as f64 - 1e-6).ceil().max(1.0)
}

const fn not_a_row(line: usize) -> ReadError {
    ReadError::Damaged { line, complaint: "expected a value, a percentile and a count" }
}

const fn too_many_values(line: usize) -> ReadError {
    ReadError::TooLarge { line, limit: "a file may have 2,000,000 different values" }
}

const fn too_many_series(line: usize) -> ReadError {
    ReadError::TooLarge { line, limit: "a file may have 100 tags or tables" }
}

/// The sum of each tag's intervals.
fn log(text: &str) -> Result<Vec<Series>, ReadError> {
    let is_log = |line: &str| line.contains(",HIST") || line.starts_with("\"StartTimestamp\"");
    if !text.lines().any(is_log) {
        return Ok(Vec::new());
    }
    let mut sums = BTreeMap::<&str, BTreeMap<u64, u64>>::new();
    let mut values = 0;
    for interval in intervals(text) {
        let interval = interval?;
        let sum = sums.entry(interval.tag).or_default();
        values -= sum.len();
        let added = interval.add_to(sum);
        added.ok_or(ReadError::Damaged { line: interval.line, complaint: "its counts cannot be decoded" })?;
        values += sum.len();
        if values > VALUES_MAX {
            return Err(too_many_values(interval.line));
        }
        if sums.len() > SERIES_MAX {
            return Err(too_many_series(interval.line));
        }
    }
    let series = |(tag, sum): (&str, BTreeMap<u64, u64>)| {
        let steps = sum.into_iter().scan(0_u64, |so_far, (value, count)| {
            *so_far = so_far.saturating_add(count);
            Some((value as f64, *so_far))
        });
        Series { tag: shortened(tag), steps: steps.collect() }
    };
    Ok(sums.into_iter().map(series).collect())
}

/// A line of a log.
#[derive(Debug)]
pub(crate) struct LogInterval<'a> {
    line: usize,
    /// Empty if there is no tag.
    pub(crate) tag: &'a str,
    /// As in the file: since the log's base time, or since 1970.
    pub(crate) start_s: f64,
    /// In the format V1 or V2, without compression. Its header is complete, and its length is the one stated there.
    pub(crate) histogram: Vec<u8>,
}

/// The intervals of a log, in the order of its lines.
pub(crate) fn intervals(text: &str) -> impl Iterator<Item = Result<LogInterval<'_>, ReadError>> {
    let lines = text.lines().map(str::trim).zip(1..);
    let lines = lines.filter(|(line, _)| !line.is_empty() && !line.starts_with(['#', '"']));
    let mut bytes_left = HISTOGRAM_BYTES_MAX;
    lines.map(move |(text, line)| {
        let interval = LogInterval::parse(text, line)?;
        let limit =
            "the histograms may be 32 times as large as their compressed text, or 256 times in the format V1";
        let expansion_max = if interval.count_bytes().is_some() { V1_EXPANSION_MAX } else { EXPANSION_MAX };
        bytes_left = bytes_left
            .saturating_add(text.len().saturating_mul(expansion_max))
            .checked_sub(interval.histogram.len())
            .ok_or(ReadError::TooLarge { line, limit })?;
        Ok(interval)
    })
}

impl<'a> LogInterval<'a> {
    fn parse(text: &'a str, line: usize) -> Result<Self, ReadError> {
        let damaged = |complaint| ReadError::Damaged { line, complaint };
        let too_large = ReadError::TooLarge { line, limit: "a histogram may take 4 MiB without compression" };
        let tagged = text.strip_prefix("Tag=").and_then(|rest| rest.split_once(','));
        let (tag, rest) = tagged.unwrap_or(("", text));
        let fields: Vec<&str> = rest.splitn(4, ',').collect();
        let [start_s, _length, _max, encoded] = fields[..] else {
            return Err(damaged("expected a start, a length, a maximum and a histogram"));
        };
        let start_s = start_s.parse().map_err(|_| damaged("its start is no number"))?;
        if encoded.len() > 2 * HISTOGRAM_BYTES_MAX {
            return Err(too_large);
        }
        let cut_off = || damaged("its histogram is cut off, or has been changed");
        let bytes = STANDARD.decode(encoded).map_err(|_| cut_off())?;
        let histogram = match word(&bytes, 0).ok_or_else(cut_off)? {
            0x0c72_124e | 0x0c72_124f => return Err(ReadError::Format("DoubleHistogram")),
            cookie => match cookie & !COUNT_SIZE_BITS {
                0x1c84_9308 | 0x1c84_9309 => return Err(ReadError::Format("V0")),
                V1 | V2 => bytes,
                0x1c84_9302 | 0x1c84_9304 => {
                    let compressed = ZlibDecoder::new(bytes.get(8..).ok_or_else(cut_off)?);
                    let mut plain = Vec::new();
                    let read = compressed.take(HISTOGRAM_BYTES_MAX as u64 + 1).read_to_end(&mut plain);
                    read.map_err(|_| cut_off())?;
                    plain
                }
                _ => return Err(damaged("its histogram is in no format of HdrHistogram")),
            },
        };
        let stated_bytes = (word(&histogram, 4).ok_or_else(cut_off)? as usize).saturating_add(HEADER_BYTES);
        if histogram.len().max(stated_bytes) > HISTOGRAM_BYTES_MAX {
            return Err(too_large);
        }
        if histogram.len() < stated_bytes {
            return Err(cut_off());
        }
        let mut histogram = histogram;
        histogram.truncate(stated_bytes);
        Ok(Self { line, tag, start_s, histogram })
    }

    /// The significant digits, and the lowest and the highest value that the histogram can tell apart.
    pub(crate) fn range(&self) -> (u32, u64, u64) {
        let word = |at| word(&self.histogram, at).unwrap_or(0);
        let long = |at| u64::from(word(at)) << 32 | u64::from(word(at + 4));
        (word(12), long(16), long(24))
    }

    /// The size of each count in the format V1. `None` in V2, where it varies.
    fn count_bytes(&self) -> Option<usize> {
        let cookie = word(&self.histogram, 0).filter(|cookie| cookie & !COUNT_SIZE_BITS == V1)?;
        Some((cookie & COUNT_SIZE_BITS) as usize >> 4)
    }

    /// Adds the count of each bucket, under the bucket's highest value, as HdrHistogram reports percentiles.
    /// `None` if the histogram is damaged.
    fn add_to(&self, sum: &mut BTreeMap<u64, u64>) -> Option<()> {
        let (digits, lowest, _) = self.range();
        if digits > 5 {
            return None;
        }
        // Each power of two has `1 << half_bits` buckets, and the first has twice as many.
        let half_bits = (2 * 10_u64.pow(digits)).next_power_of_two().ilog2() - 1;
        let unit_bits = lowest.checked_ilog2()?;
        let mut bytes = self.histogram.get(HEADER_BYTES..)?;
        let (mut index, count_bytes) = (0_u64, self.count_bytes());
        while !bytes.is_empty() {
            // A negative number stands for that many empty buckets.
            let number = match count_bytes {
                Some(size) => fixed(&mut bytes, size)?,
                None => zig_zag(&mut bytes)?,
            };
            if number > 0 {
                let power = (index >> half_bits).saturating_sub(1);
                let width = 1_u64.checked_shl(u32::try_from(power).ok()?.checked_add(unit_bits)?)?;
                let highest = (index - (power << half_bits)).checked_mul(width)?.checked_add(width - 1)?;
                let count = sum.entry(highest).or_default();
                *count = count.saturating_add(number.unsigned_abs());
            }
            index = index.checked_add(if number < 0 { number.unsigned_abs() } else { 1 })?;
        }
        Some(())
    }
}

/// The big-endian number at this position.
fn word(bytes: &[u8], at: usize) -> Option<u32> {
    bytes.get(at..)?.first_chunk().copied().map(u32::from_be_bytes)
}

/// Takes a big-endian count of two, four or eight bytes from the front. It is not negative.
fn fixed(bytes: &mut &[u8], size: usize) -> Option<i64> {
    let count = bytes.split_off(..size).filter(|count| matches!(size, 2 | 4 | 8) && count[0] < 0x80)?;
    Some(count.iter().fold(0, |number, byte| number << 8 | i64::from(*byte)))
}

/// Takes a ZigZag LEB128 number from the front. Its ninth byte has eight bits.
fn zig_zag(bytes: &mut &[u8]) -> Option<i64> {
    let mut bits = 0_u64;
    for shift in (0..=56).step_by(7) {
        let byte = u64::from(*bytes.split_off_first()?);
        bits |= if shift == 56 { byte } else { byte & 0x7f } << shift;
        if byte & 0x80 == 0 {
            break;
        }
    }
    Some((bits >> 1).cast_signed() ^ -(bits & 1).cast_signed())
}
