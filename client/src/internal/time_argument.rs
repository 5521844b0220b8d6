//! The durations in the arguments and files of every command. No promise of stability.

use std::time::Duration;

use jiff::{SignedDuration, Span, SpanRelativeTo};

/// Parses a time such as `500ms`, `1m30s`, `1.5h`, `1d` or `-5s`. A day has 24 hours. The error says what to write.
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
    let time = text.parse().and_then(|span: Span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    time.map_err(|_| EXPECTED.to_owned())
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
}
