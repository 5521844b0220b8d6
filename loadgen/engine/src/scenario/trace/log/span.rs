//! The times that a log spans, and whether loadgen may have misread them.
//!
//! A log that leaves out its dates, years or zone can mean several things. loadgen reads it in the plainest way, shows
//! the result, and warns where the times suggest another.

use jiff::civil::date;
use jiff::tz::Offset;

use super::cell::{ANY_YEAR, Part, Stamp};
use super::window::{local, shown};
use crate::scenario::trace::spread::SECOND_NS;

const MINUTE_NS: i64 = 60 * SECOND_NS;
const HALF_A_YEAR_NS: i64 = 183 * 24 * 60 * MINUTE_NS;
/// Servers write a row when its request ends, so times go back a little in many logs.
const DISORDER_NS: std::ops::RangeInclusive<i64> = 2 * SECOND_NS..=MINUTE_NS;
/// How far times go back at the end of summer time, less the gap between two rows, and the last hour at which that is.
const CLOCK_CHANGE_NS: std::ops::RangeInclusive<i64> = 45 * MINUTE_NS..=61 * MINUTE_NS;
const CLOCK_CHANGE_HOUR_MAX: i8 = 3;

/// The earliest and the latest of some rows.
#[derive(Clone, Copy)]
pub(super) struct Span {
    pub(super) earliest: Stamp,
    pub(super) latest: Stamp,
    /// The row that lies farthest before an earlier line, and the one that lies farthest after one. In a sorted log,
    /// one of the two distances is zero.
    back: Step,
    forth: Step,
}

#[derive(Clone, Copy)]
struct Step {
    line: u64,
    from: Stamp,
    to: Stamp,
}

impl Step {
    const fn length_ns(&self) -> i64 {
        self.to.ns.saturating_sub(self.from.ns).saturating_abs()
    }
}

impl Span {
    /// That of a single row.
    pub(super) const fn new(stamp: Stamp, line: u64) -> Self {
        let none = Step { line, from: stamp, to: stamp };
        Self { earliest: stamp, latest: stamp, back: none, forth: none }
    }

    /// Takes note of the next row.
    pub(super) fn add(&mut self, stamp: Stamp, line: u64) {
        if stamp.ns < self.earliest.ns {
            self.earliest = stamp;
        } else if stamp.ns > self.latest.ns {
            self.latest = stamp;
        }
        for (longest, from) in [(&mut self.back, self.latest), (&mut self.forth, self.earliest)] {
            let step = Step { line, from, to: stamp };
            if step.length_ns() > longest.length_ns() {
                *longest = step;
            }
        }
    }

    /// Such as `from 2026-12-30 09:00:00 to 2026-12-30 17:00:00 UTC`.
    pub(super) fn in_words(&self) -> String {
        let zone = |stamp: Stamp| match stamp.offset {
            Some(offset) if offset != Offset::UTC => format!(" {offset}"),
            None if stamp.lacks.is_some() || !stamp.is_of_clock => String::new(),
            _ => " UTC".to_owned(),
        };
        let [first, last] = [self.earliest, self.latest].map(zone);
        let first = if first == last { "" } else { &first };
        format!("from {}{first} to {}{last}", shown(self.earliest), shown(self.latest))
    }

    /// Why the rows may have other times than they were given, and what helps. `None` if nothing suggests that.
    pub(super) fn doubt(&self) -> Option<String> {
        let length_ns = self.latest.ns.saturating_sub(self.earliest.ns);
        let step = if self.back.length_ns() <= self.forth.length_ns() { self.back } else { self.forth };
        let jump = format!("jump from {} to {} in line {}", shown(step.from), shown(step.to), step.line);
        match self.earliest.lacks? {
            Part::Date if self.latest.lacks != Some(Part::Date) => {
                Some("only some rows have a date, so the others were read as of 1970. Check --columns or --pattern".to_owned())
            }
            Part::Date if step.length_ns() >= (length_ns / 2).clamp(*DISORDER_NS.start(), *DISORDER_NS.end()) => Some(format!(
                "the times have no date, and {jump}. If the log has several days, they are replayed on top of each \
                 other. Add the dates, with a group (?<date>...) in --pattern, or with --columns time=DATE+TIME"
            )),
            Part::Year if length_ns > HALF_A_YEAR_NS => Some(
                "the dates have no year, so January was read as before December. If the log passes a new year, replay \
                 each year's rows apart, as with --from 'Dec 31 23:00:00'"
                    .to_owned(),
            ),
            Part::Year if self.passes_leap_day() => Some(
                "the dates have no year, and were read as of a leap year. In any other year, that adds an empty day \
                 before March. Replay each month's rows apart, as with --from 'Mar 1 00:00:00'"
                    .to_owned(),
            ),
            Part::Century if length_ns > HALF_A_YEAR_NS => Some(
                "the years have two digits, and the rows lie over half a year apart, so day and year may be swapped. \
                 Write the dates as 2026-12-30, or capture only the time of day of a single day with --pattern"
                    .to_owned(),
            ),
            Part::Year | Part::Century | Part::Zone
                if CLOCK_CHANGE_NS.contains(&step.length_ns())
                    && local(step.to).is_some_and(|time| time.hour() <= CLOCK_CHANGE_HOUR_MAX)
                    && step.to.offset.is_none() =>
            {
                Some(format!(
                    "the times have no offset, and {jump}. If summer time ended there, two hours are replayed on top \
                     of each other. Choose another part with --from, or use a log with offsets"
                ))
            }
            _ => None,
        }
    }

    fn passes_leap_day(&self) -> bool {
        let days = local(self.earliest).zip(local(self.latest));
        days.is_some_and(|(first, last)| {
            first.date() < date(ANY_YEAR, 2, 29) && last.date() > date(ANY_YEAR, 2, 29)
        })
    }
}
