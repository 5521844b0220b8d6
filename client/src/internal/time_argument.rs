//! The durations in the arguments and files of every command. No promise of stability.

use std::time::Duration;

use jiff::{SignedDuration, Span, SpanRelativeTo};

/// Parses a time such as `500ms`, `1m30s`, `1.5h`, `1.5d` or `-5s`. A day has 24 hours. The error says what to write.
pub fn signed(text: &str) -> Result<SignedDuration, String> {
    // ISO 8601 has a decimal comma, so `1,000ms` would be one millisecond.
    let digits = |rest: &str| rest.bytes().take_while(u8::is_ascii_digit).count();
    let is_unclear = |(at, _): (usize, &str)| {
        text[..at].ends_with(|c: char| c.is_ascii_digit()) && digits(&text[at + 1..]) == 3
    };
    if text.match_indices(',').any(is_unclear) {
        let (whole, decimal) = (text.replace(',', ""), text.replace(',', "."));
        return Err(format!("a comma before three digits is ambiguous; write {whole} or {decimal}"));
    }
    of_span(text).or_else(|| with_part_of_a_day(text)).ok_or_else(|| EXPECTED.to_owned())
}

fn of_span(text: &str) -> Option<SignedDuration> {
    text.parse::<Span>().ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok()
}

/// jiff takes no fraction of a unit above hours, because the length of a day varies in a calendar.
fn with_part_of_a_day(text: &str) -> Option<SignedDuration> {
    let (whole, rest) = text.rsplit_once(['.', ','])?;
    let (digits, unit) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
    if !unit.trim_start().chars().all(|c| c.is_ascii_alphabetic()) {
        return None;
    }
    let hours = i32::try_from(of_span(&format!("1{unit}"))?.as_hours()).ok().filter(|&hours| hours >= 24)?;
    let part =
        of_span(&format!("0.{digits}h"))?.checked_mul(if text.starts_with('-') { -hours } else { hours })?;
    of_span(&format!("{whole}{unit}"))?.checked_add(part)
}

/// The same for a time that is not negative.
pub fn with_unit(text: &str) -> Result<Duration, String> {
    signed(text)?.try_into().map_err(|_| format!("{EXPECTED}, not a negative one"))
}

/// The same, but a bare number means seconds, as for `timeout` and `flock`.
pub fn or_seconds(text: &str) -> Result<Duration, String> {
    if text.parse::<f64>().is_ok() { with_unit(&format!("{text}s")) } else { with_unit(text) }
}

const EXPECTED: &str = "expected a time such as 30s, 2ms or 1m30s";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_are_those_of_timeout_and_may_be_joined() {
        let ms = |text| or_seconds(text).map(|time| time.as_millis()).ok();
        assert_eq!(
            ["500ms", "30", "0.5", "30s", "5m", "1m30s", "1.5h", "1d", "0"].map(ms),
            [500, 30_000, 500, 30_000, 300_000, 90_000, 5_400_000, 86_400_000, 0].map(Some)
        );
        assert_eq!(["", "s", "-1", "1mo", "inf", "1,000ms", "99999999999999999999"].map(ms), [None; 7]);
        assert!(with_unit("30").is_err());
    }

    #[test]
    fn days_and_weeks_may_have_a_fraction() {
        let hours = |text| signed(text).map(|time| time.as_secs_f64() / 3_600.0).ok();
        assert_eq!(
            ["1.5d", "0,25d", "1.5 days", "-0.5d", "1.5w", "1w 0.5d"].map(hours),
            [36.0, 6.0, 36.0, -12.0, 252.0, 180.0].map(Some)
        );
        assert_eq!(["1.d", ".5d", "1.5d2h", "1.5.5d", "1.5mo", "1.5d ago"].map(hours), [None; 6]);
    }
}
