//! Reads the numbers, dates and lengths of a trace. A cell that could mean two things follows the file's other cells,
//! or is refused.

use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::Offset;

use crate::scenario::duration;

const HALF_A_DAY_NS: u64 = 12 * 60 * 60 * 1_000_000_000;
const NO_TIME: &str = "is no time; write 2026-12-30 14:05:09.250, or a number in a column such as time_s";

/// The end of a sentence about a cell.
type Complaint = &'static str;

/// The length of a unit in a column's title.
pub(super) fn unit_ns(unit: &str) -> Option<f64> {
    match unit {
        "s" | "sec" | "secs" | "seconds" => Some(1e9),
        "ms" | "millis" | "milliseconds" => Some(1e6),
        "us" | "\u{b5}s" | "\u{3bc}s" | "micros" | "microseconds" => Some(1e3),
        "ns" | "nanos" | "nanoseconds" => Some(1.0),
        _ => None,
    }
}

/// How a file spells its cells.
#[derive(Default)]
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
        let Some(number) = self.number(cell)? else {
            return duration(cell)
                .map_err(|_| "is no length; write 20ms, or a number in a column such as hold_ms");
        };
        let unit_ns = unit_ns.ok_or("has no unit; name its column hold_ms or hold_s")?;
        let ns = whole_ns(number * unit_ns)?;
        u64::try_from(ns).map(Duration::from_nanos).map_err(|_| "is negative; correct or remove the row")
    }

    /// Nanoseconds since an origin that all rows share.
    pub(super) fn time_ns(&mut self, cell: &str, unit_ns: Option<f64>) -> Result<i64, Complaint> {
        if let Some(number) = self.number(cell)? {
            // Only one unit puts a Unix time between 2001 and 2096.
            let unix = || {
                [1e9, 1e6, 1e3, 1.0].into_iter().find(|unit_ns| (1e18..4e18).contains(&(number * unit_ns)))
            };
            return whole_ns(
                number * unit_ns.or_else(unix).ok_or("has no unit; name its column time_s or time_ms, or format a spreadsheet's days as dates")?,
            );
        }
        if !cell.contains(':') {
            return duration(cell).ok().and_then(|since| since.as_nanos().try_into().ok()).ok_or(NO_TIME);
        }
        if let Ok(instant) = cell.parse::<Timestamp>() {
            return instant.as_nanosecond().try_into().map_err(|_| NO_TIME);
        }
        let cell = cell.trim_end_matches(" UTC");
        if let Some(time) = time_of_day(cell) {
            let ns = civil_ns(Date::constant(1970, 1, 1).to_datetime(time))?;
            let has_jumped =
                self.undated_ns.replace(ns).is_some_and(|last_ns| last_ns.abs_diff(ns) > HALF_A_DAY_NS);
            return if has_jumped {
                Err("may be of another day than the row above; add the dates")
            } else {
                Ok(ns)
            };
        }
        let (date, time) = cell.split_once([' ', 'T']).ok_or(NO_TIME)?;
        let time = time_of_day(time.trim()).ok_or_else(|| {
            if time.matches(':').count() == 1 {
                "has no seconds; format the column as yyyy-mm-dd hh:mm:ss.000"
            } else {
                NO_TIME
            }
        })?;
        civil_ns(self.date(date)?.to_datetime(time))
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
    if ns.abs() < 9e18 {
        Ok(ns.round() as i64)
    } else {
        Err("is too large; check the unit in its column's title")
    }
}

fn date_fields(text: &str) -> Option<[i16; 3]> {
    let fields = text.trim_end_matches(',').split(['-', '/', '.']).map(|field| field.parse().ok());
    fields.collect::<Option<Vec<i16>>>()?.try_into().ok()
}

/// Without seconds, a minute's rows would come at once.
fn time_of_day(text: &str) -> Option<Time> {
    let text = text.replace(',', ".").replace('\u{202f}', " ");
    ["%H:%M:%S%.f", "%I:%M:%S%.f %p"].into_iter().find_map(|format| Time::strptime(format, &text).ok())
}

fn civil_ns(time: DateTime) -> Result<i64, Complaint> {
    Offset::UTC
        .to_timestamp(time)
        .ok()
        .and_then(|instant| instant.as_nanosecond().try_into().ok())
        .ok_or(NO_TIME)
}
