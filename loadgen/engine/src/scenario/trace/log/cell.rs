//! Reads the numbers, dates and lengths of a trace. A cell that could mean two things follows the file's other cells,
//! or is refused.

use std::time::Duration;

use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::{rfc2822, strtime, temporal};
use jiff::tz::Offset;

use crate::scenario::duration;
use crate::scenario::trace::columns::TICK_NS;

const HALF_A_DAY_NS: u64 = 12 * 60 * 60 * 1_000_000_000;
/// A smaller number counts from the start of its log, and not from 1970.
const UNIX_NS_MIN: i64 = 100_000_000_000_000_000;
/// The ticks of 100 ns from Windows' epoch, 1601, to 1970.
const TICKS_UNTIL_1970: f64 = 116_444_736e9;
/// Stands for the year of a log that has none. It has a 29 February.
pub(super) const ANY_YEAR: i16 = 1972;
const NO_TIME: &str =
    "is no time such as 2026-12-30 14:05:09.250; --columns time=COLUMN names another column";
const OTHER_ZONE: &str = "has the name of a zone, which may stand for several offsets; only UTC and GMT are read. Leave the \
    zone out of --columns or --pattern";
const OTHER_DAY: &str = "may be of another day than the row above; add the dates, with a group (?<date>...) in --pattern, \
    or with --columns time=DATE+TIME. If the log has none, put each day in a file of its own";
pub(super) const NO_LENGTH: &str =
    "is no length such as 20ms; select rows of one kind with --where, or give all rows one --hold";
pub(super) const NO_UNIT: &str = "has no unit";

/// The end of a sentence about a cell.
type Complaint = &'static str;

/// The time of a row.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stamp {
    /// Since an origin that all rows share.
    pub(super) ns: i64,
    /// Whether it is a date, a time of day or a Unix time, and not a distance from the start of the log.
    pub(super) is_of_clock: bool,
    /// That of its time zone, if the cell states one.
    pub(super) offset: Option<Offset>,
    /// The most important part that the cell leaves out.
    pub(super) lacks: Option<Part>,
}

/// A part of a time that logs may leave out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Date,
    Year,
    Century,
    Zone,
}

impl Stamp {
    fn of_clock((time, offset): (DateTime, Option<Offset>)) -> Result<Self, Complaint> {
        let lacks = offset.is_none().then_some(Part::Zone);
        Ok(Self { ns: civil_ns(time, offset.unwrap_or(Offset::UTC))?, is_of_clock: true, offset, lacks })
    }

    /// The same time, whose cell lacks this part, if any.
    fn without(self, part: Option<Part>) -> Self {
        Self { lacks: part.or(self.lacks), ..self }
    }

    fn of_number(number: f64, unit_ns: Option<f64>) -> Result<Self, Complaint> {
        let ns = |unit_ns: f64| match number - TICKS_UNTIL_1970 {
            ticks @ 0.0.. if unit_ns == TICK_NS => ticks * unit_ns,
            _ => number * unit_ns,
        };
        // Only one unit puts a time between 2001 and 2096.
        let likely =
            || [1e9, 1e6, 1e3, TICK_NS, 1.0].map(ns).into_iter().find(|ns| (1e18..4e18).contains(ns));
        whole_ns(unit_ns.map(ns).or_else(likely).ok_or(NO_UNIT)?).map(Self::of_ns)
    }

    const fn of_ns(ns: i64) -> Self {
        Self { ns, is_of_clock: ns >= UNIX_NS_MIN, offset: None, lacks: None }
    }
}

/// How a file spells its cells.
#[derive(Clone, Default)]
pub(super) struct Spelling {
    /// Spreadsheets use them where a point separates thousands.
    has_semicolons: bool,
    decimal_mark: Option<char>,
    /// For dates with slashes.
    is_day_first: Option<bool>,
    /// While that is unknown, all rows must have this date.
    only_date: Option<[i16; 3]>,
    /// The last time of day that had no date.
    undated_ns: Option<i64>,
}

impl Spelling {
    pub(super) fn new(has_semicolons: bool) -> Self {
        Self { has_semicolons, ..Self::default() }
    }

    /// Takes note of a cell that can be read in only one way.
    pub(super) fn learn(&mut self, cell: &str) {
        if let [Some(_), None] | [None, Some(_)] = ['.', ','].map(|mark| number(cell, mark)) {
            self.decimal_mark.get_or_insert_with(|| if number(cell, '.').is_some() { '.' } else { ',' });
        }
        match cell.split(' ').next().and_then(date_fields) {
            Some([13..=31, _, _]) => self.is_day_first = Some(true),
            Some([_, 13..=31, _]) => self.is_day_first = Some(false),
            _ => {}
        }
    }

    pub(super) fn hold(&self, cell: &str, unit_ns: Option<f64>) -> Result<Duration, Complaint> {
        // If nginx has tried several servers for a request, it logs the time of each.
        let tries = || cell.split(", ").flat_map(|group| group.split(" : "));
        if tries().nth(1).is_some() {
            return tries()
                .filter(|one| !Self::is_no_hold(one))
                .try_fold(Duration::ZERO, |sum, one| Ok(sum.saturating_add(self.hold(one, unit_ns)?)));
        }
        let Some(number) = self.number(cell)? else {
            return duration(cell).map_err(|_| NO_LENGTH);
        };
        let unit_ns = unit_ns.ok_or(NO_UNIT)?;
        let ns = whole_ns(number * unit_ns)?;
        u64::try_from(ns).map(Duration::from_nanos).map_err(|_| "is negative; correct or remove the row")
    }

    pub(super) fn time(&mut self, cell: &str, unit_ns: Option<f64>) -> Result<Stamp, Complaint> {
        if let Some(number) = self.number(cell)? {
            let stamp = Stamp::of_number(number, unit_ns)?;
            // Spreadsheets keep six digits, which tell only the hour.
            return match cell.split_once("E+") {
                Some((digits, _)) if stamp.is_of_clock && digits.len() < 8 => Err(
                    "was rounded by a spreadsheet; use the original file, or format the column as a number",
                ),
                _ => Ok(stamp),
            };
        }
        if !cell.contains(':') {
            if let Some(time) = cell.split_once(' ').and_then(|(date, time)| compact_time(date, time)) {
                let is_short = cell.find(' ') == Some("yymmdd".len());
                return Ok(Stamp::of_clock((time, None))?.without(is_short.then_some(Part::Century)));
            }
            let ns = duration(cell).ok().and_then(|since| since.as_nanos().try_into().ok());
            return ns.map(Stamp::of_ns).ok_or(NO_TIME);
        }
        match self.clock_time(cell, None) {
            Err(NO_TIME) => self.time_beside_zone(cell),
            read => read,
        }
    }

    /// A time whose zone is a word of its own, as PostgreSQL, Go, Ruby and `date` write it.
    fn time_beside_zone(&mut self, cell: &str) -> Result<Stamp, Complaint> {
        let is_zone = |word: &&str| zone_offset(word).is_some() || is_zone_name(word);
        let (zones, words): (Vec<&str>, Vec<&str>) = cell.split(' ').partition(is_zone);
        let offset = zone_offset(zones.first().ok_or(NO_TIME)?);
        let stamp = self.clock_time(&words.join(" "), offset)?;
        offset.map(|_| stamp).ok_or(OTHER_ZONE)
    }

    /// A time with colons. `zone` applies unless the cell has an offset of its own.
    fn clock_time(&mut self, cell: &str, zone: Option<Offset>) -> Result<Stamp, Complaint> {
        let named = match cell.bytes().position(|byte| byte.is_ascii_alphabetic()) {
            Some(0..=3) => access_time(cell).or_else(|| worded_time(cell)),
            _ => zoned_time(cell),
        };
        if let Some((time, offset)) = named {
            return Stamp::of_clock((time, offset.or(zone)));
        }
        if let Some(time) = time_after_plain_date(cell) {
            return Stamp::of_clock((time, zone));
        }
        if let Some(time) = syslog_time(cell) {
            return Ok(Stamp::of_clock((time, zone))?.without(Some(Part::Year)));
        }
        if let Some(time) = time_of_day(cell) {
            let stamp = Stamp::of_clock((Date::constant(1970, 1, 1).to_datetime(time), zone))?;
            let last_ns = self.undated_ns.replace(stamp.ns);
            return if last_ns.is_some_and(|last_ns| last_ns.abs_diff(stamp.ns) > HALF_A_DAY_NS) {
                Err(OTHER_DAY)
            } else {
                Ok(stamp.without(Some(Part::Date)))
            };
        }
        let (date, time) =
            cell.split_once([' ', 'T']).filter(|(date, _)| date_fields(date).is_some()).ok_or(NO_TIME)?;
        let time = time_of_day(time.trim()).ok_or_else(|| {
            if time.matches(':').count() == 1 {
                "has no seconds; format the column as yyyy-mm-dd hh:mm:ss.000"
            } else {
                NO_TIME
            }
        })?;
        let is_short = date_fields(date).is_some_and(|fields| fields.iter().all(|field| *field < 100));
        Ok(Stamp::of_clock((self.date(date)?.to_datetime(time), zone))?
            .without(is_short.then_some(Part::Century)))
    }

    /// Whether the cell is meant as a time, even if it is ambiguous.
    pub(super) fn is_time(cell: &str) -> bool {
        Self::default().time(cell, Some(1.0)).err() != Some(NO_TIME)
    }

    /// Whether the cell is a date with a time, a time of day or a Unix time, and not just any number.
    pub(super) fn is_clock_time(cell: &str) -> bool {
        Self::default().time(cell, None).is_ok_and(|stamp| stamp.is_of_clock)
    }

    /// Whether the cell says that there is no length, as load balancers do for a request that reached no server.
    pub(super) fn is_no_hold(cell: &str) -> bool {
        let negated =
            cell.strip_prefix('-').map(|rest| rest.trim_end_matches(char::is_alphabetic).trim_end());
        // Any other word rather means a wrong column.
        let words =
            ["n/a", "#n/a", "na", "nan", "null", "(null)", "none", "nil", "<nil>", "undefined", r"\N"];
        cell.trim_matches('-').is_empty()
            || words.iter().any(|word| cell.eq_ignore_ascii_case(word))
            || negated.is_some_and(|digits| digits.replace(',', ".").parse() == Ok(1.0))
    }

    fn date(&mut self, text: &str) -> Result<Date, Complaint> {
        let fields = date_fields(text).ok_or(NO_TIME)?;
        let [year, month, day] =
            match (fields, self.is_day_first.or_else(|| text.contains('.').then_some(true))) {
                ([1000..=9999, _, _], _) => fields,
                ([day, month, year], Some(true)) | ([month, day, year], Some(false)) => [year, month, day],
                ([month, day, year], None) if *self.only_date.get_or_insert(fields) == fields => {
                    [year, month, day]
                }
                _ => return Err("may begin with the day or with the month; write dates as 2026-12-30"),
            };
        let year = if year < 100 { year + 2_000 } else { year };
        let date = || Date::new(year, month.try_into().ok()?, day.try_into().ok()?).ok();
        date().ok_or(NO_TIME)
    }

    /// `None` if the cell is no plain number.
    fn number(&self, cell: &str) -> Result<Option<f64>, Complaint> {
        if cell.contains(':') {
            return Ok(None);
        }
        match (['.', ','].map(|mark| number(cell, mark)), self.decimal_mark) {
            ([Some(_), comma @ Some(_)], Some(',')) => Ok(comma),
            ([Some(point), Some(comma)], None)
                if point != comma && (self.has_semicolons || cell.contains(',')) =>
            {
                Err(
                    "may have a decimal mark or a separator of thousands; save the column without such separators, \
                     and with one more decimal",
                )
            }
            ([point, comma], _) => Ok(point.or(comma)),
        }
    }
}

/// The number, if it can have this decimal mark. Any other separator must part thousands.
fn number(cell: &str, mark: char) -> Option<f64> {
    let (whole, fraction) = cell.split_once(mark).unwrap_or((cell, ""));
    let groups: Vec<&str> = whole.split(['.', ',', ' ', '\'', '\u{a0}', '\u{202f}', '\u{2019}']).collect();
    let (first, others) = groups.split_first()?;
    let leads = (1..=3).contains(&first.len()) && !first.starts_with('0');
    let are_thousands = others.iter().all(|group| group.len() == 3 && group.parse::<u16>().is_ok());
    let point = if fraction.is_empty() { "" } else { "." };
    let number: f64 = format!("{}{point}{fraction}", groups.concat()).parse().ok()?;
    (number.is_finite() && (others.is_empty() || leads && are_thousands)).then_some(number)
}

#[expect(clippy::cast_possible_truncation, reason = "its range is checked")]
fn whole_ns(ns: f64) -> Result<i64, Complaint> {
    if ns.abs() < 9e18 { Ok(ns.round() as i64) } else { Err("is too large; check its unit") }
}

fn date_fields(text: &str) -> Option<[i16; 3]> {
    let fields = text.trim_end_matches(',').split(['-', '/', '.']).map(|field| field.parse().ok());
    fields.collect::<Option<Vec<i16>>>()?.try_into().ok()
}

/// Without seconds, a minute's rows would come at once.
pub(super) fn time_of_day(text: &str) -> Option<Time> {
    let text = text.replace(',', ".").replace('\u{202f}', " ");
    ["%H:%M:%S%.f", "%I:%M:%S%.f %p"].into_iter().find_map(|format| Time::strptime(format, &text).ok())
}

/// The time in a web server's log, as in `10/Oct/2000:13:55:36 -0700`.
pub(super) fn access_time(text: &str) -> Option<(DateTime, Option<Offset>)> {
    let formats = ["%d/%b/%Y:%H:%M:%S%.f %z", "%d/%b/%Y:%H:%M:%S%.f", "%d/%b/%Y %H:%M:%S%.f"];
    let time = formats.into_iter().find_map(|format| strtime::parse(format, text).ok())?;
    Some((time.to_datetime().ok()?, time.offset()))
}

/// A date and a time without separators, as in `081109 203615`.
pub(super) fn compact_time(date: &str, time: &str) -> Option<DateTime> {
    let format = match (date.len(), time.len()) {
        (6, 6) => "%y%m%d%H%M%S",
        (8, 6) => "%Y%m%d%H%M%S",
        _ => return None,
    };
    DateTime::strptime(format, [date, time].concat()).ok()
}

/// A time by RFC 3339, with its offset.
fn zoned_time(text: &str) -> Option<(DateTime, Option<Offset>)> {
    let pieces = temporal::Pieces::parse(text).ok()?;
    Some((pieces.date().to_datetime(pieces.time()?), Some(pieces.to_numeric_offset()?)))
}

/// A time as mail, C, Redis and Kibana write it.
fn worded_time(text: &str) -> Option<(DateTime, Option<Offset>)> {
    let of_mail = rfc2822::parse(text).ok().map(|time| (time.datetime(), Some(time.offset())));
    let with_year = || {
        ["%a %b %d %H:%M:%S%.f %Y", "%d %b %Y %H:%M:%S%.f", "%b %d, %Y @ %H:%M:%S%.f"]
            .into_iter()
            .find_map(|format| DateTime::strptime(format, text).ok())
    };
    of_mail.or_else(|| Some((with_year()?, None)))
}

/// Any time of day after a date that has only one meaning, as in `May 18, 2018 1:58:08 PM` or `20180518 13:58:08`.
fn time_after_plain_date(text: &str) -> Option<DateTime> {
    let (date, time) = text.split_at(text[..text.find(':')?].rfind(' ')?);
    let is_compact = date.len() == "yyyymmdd".len() && date.bytes().all(|byte| byte.is_ascii_digit());
    let formats: &[&str] = match is_compact {
        true => &["%Y%m%d"],
        false if date.contains(char::is_alphabetic) => &["%b %d %Y", "%B %d %Y", "%d %b %Y", "%d %B %Y"],
        false => return None,
    };
    let date = date.replace(['-', '/', ','], " ");
    let date = formats.iter().find_map(|format| Date::strptime(format, date.trim_end()).ok())?;
    Some(date.to_datetime(time_of_day(time.trim_start())?))
}

/// A time such as `Dec 13 14:05:01`.
fn syslog_time(text: &str) -> Option<DateTime> {
    let text = text.starts_with(char::is_alphabetic).then(|| format!("{ANY_YEAR} {text}"))?;
    DateTime::strptime("%Y %b %d %H:%M:%S%.f", text).ok()
}

/// The offset that a word such as `UTC`, `+03` or `-0700` stands for.
fn zone_offset(word: &str) -> Option<Offset> {
    match word {
        "UTC" | "GMT" => Some(Offset::UTC),
        _ if word.starts_with(['+', '-']) => zoned_time(&format!("2000-01-01T00:00:00{word}"))?.1,
        _ => None,
    }
}

/// Whether the word looks like `CET` or `AEDT`. `IST` and `CST` each stand for three offsets, and PostgreSQL's
/// `GMT+3` is three hours behind UTC.
fn is_zone_name(word: &str) -> bool {
    let is_capitals = (3..=5).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_uppercase());
    (is_capitals && word.ends_with('T') && !matches!(word, "SAT" | "OCT" | "GET" | "PUT" | "POST"))
        || word == "MSK"
        || word.starts_with("GMT+")
        || word.starts_with("GMT-")
}

pub(super) fn civil_ns(time: DateTime, offset: Offset) -> Result<i64, Complaint> {
    offset.to_timestamp(time).ok().and_then(|instant| instant.as_nanosecond().try_into().ok()).ok_or(NO_TIME)
}
