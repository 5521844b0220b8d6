//! The part of a log that is replayed.

use std::ops::Range;
use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

use super::cell::{Part, Stamp, civil_ns, time_of_day};
use super::layout::Layout;
use crate::scenario::duration;

const DAY_NS: i64 = 24 * 60 * 60 * 1_000_000_000;

/// The times of the rows to replay, in a log that begins at `first`.
pub(super) fn window(
    from: Option<&str>,
    length: Option<Duration>,
    first: Stamp,
    layout: &Layout,
) -> Result<Range<i64>, String> {
    let start_ns = match (from, length) {
        (None, None) => i64::MIN,
        (None, Some(_)) => first.ns,
        (Some(from), _) => start_ns(from, first, layout).ok_or_else(|| {
            format!("--from {from:?} is neither a distance from the first row, such as 90m, nor a time such as {:?}", shown(first))
        })?,
    };
    Ok(start_ns..length.map_or(i64::MAX, |length| after(start_ns, length)))
}

/// A time without a zone is in that of the log. A time of day is the first such time from the log's first hour on.
fn start_ns(from: &str, first: Stamp, layout: &Layout) -> Option<i64> {
    let from = match (from.matches(':').count(), duration(from)) {
        (0, Ok(distance)) => return Some(after(first.ns, distance)),
        (1, _) => format!("{from}:00"),
        _ => from.to_owned(),
    };
    let offset = first.offset.unwrap_or(Offset::UTC);
    if let Some(time) = time_of_day(&from) {
        let begins = local(first)?;
        let ns = civil_ns(begins.date().to_datetime(time), offset).ok()?;
        return ns.checked_add(if time.hour() < begins.hour() { DAY_NS } else { 0 });
    }
    let start = layout.spelling.clone().time(&from, layout.time.unit_ns).ok()?;
    let is_local = start.offset.is_none() && from.contains(':');
    start.ns.checked_sub(if is_local { i64::from(offset.seconds()) * 1_000_000_000 } else { 0 })
}

fn after(ns: i64, distance: Duration) -> i64 {
    ns.saturating_add(distance.as_nanos().try_into().unwrap_or(i64::MAX))
}

/// The date and the time on the clock of the log.
pub(super) fn local(stamp: Stamp) -> Option<DateTime> {
    Some(stamp.offset.unwrap_or(Offset::UTC).to_datetime(Timestamp::from_nanosecond(stamp.ns.into()).ok()?))
}

/// A time of the log, for people.
pub(super) fn shown(stamp: Stamp) -> String {
    // A Unix time with a fraction is read as a float, whose last digits are noise.
    match local(Stamp { ns: stamp.ns.saturating_add(500) / 1_000 * 1_000, ..stamp })
        .filter(|_| stamp.is_of_clock)
    {
        Some(time) if stamp.lacks == Some(Part::Date) => time.strftime("%T%.f").to_string(),
        Some(time) if stamp.lacks == Some(Part::Year) => time.strftime("%b %-d %T%.f").to_string(),
        Some(time) => time.strftime("%F %T%.f").to_string(),
        None => format!("{}s", stamp.ns as f64 / 1e9),
    }
}
