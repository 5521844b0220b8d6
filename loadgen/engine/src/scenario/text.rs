//! Parses times, rates and shares.

use std::time::Duration;

use leasehold::internal::time_argument;

/// Longer times must be typing errors.
const DURATION_MAX: Duration = Duration::from_secs(365 * 86_400);

/// Parses a time such as `30s`, `2ms`, `1m30s` or `500us`.
pub fn duration(text: &str) -> Result<Duration, String> {
    let duration = time_argument::with_unit(text)?;
    if duration > DURATION_MAX { Err("expected a time of a year at most".to_owned()) } else { Ok(duration) }
}

/// Parses a number of acquisitions per second.
pub fn rate(text: &str) -> Result<f64, String> {
    let rate: f64 =
        text.parse().map_err(|_| "expected a number of acquisitions per second, such as 120".to_owned())?;
    in_range(rate)
}

/// Parses a share such as `99%`.
pub fn share(text: &str) -> Result<f64, String> {
    loadgen_record::text::share_of(text)
        .ok_or_else(|| "expected a share from 0% to 100%, such as 99%".to_owned())
}

pub(crate) fn in_range(rate_per_s: f64) -> Result<f64, String> {
    if (0.1..=1_000_000.0).contains(&rate_per_s) {
        Ok(rate_per_s)
    } else {
        Err("expected 0.1 to 1000000 a second".to_owned())
    }
}

/// Formats a duration in its largest whole unit, as [`duration`] parses it. Runs store this text.
pub(crate) fn show(duration: Duration) -> String {
    let ns = duration.as_nanos();
    let units = [(1_000_000_000, "s"), (1_000_000, "ms"), (1_000, "us"), (1, "ns")];
    let fitting = units.into_iter().find(|(length, _)| ns.is_multiple_of(*length));
    let (length, unit) = fitting.unwrap_or((1, "ns"));
    format!("{}{unit}", ns / length)
}

/// For values that serde converts to and from strings.
pub(super) mod parsed {
    use std::fmt::Display;
    use std::str::FromStr;

    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(crate) fn serialize<T: Display, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(value)
    }

    pub(crate) fn deserialize<'de, T: FromStr<Err: Display>, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<T, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

pub(super) mod time {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(crate) fn serialize<S: Serializer>(value: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&super::show(*value))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        super::duration(&String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

pub(super) mod percent {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(crate) fn serialize<S: Serializer>(share: &f64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{}%", share * 100.0))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
        super::share(&String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_units_and_no_sign() {
        assert_eq!(duration("30s"), Ok(Duration::from_secs(30)));
        assert_eq!(duration("2ms"), Ok(Duration::from_millis(2)));
        assert_eq!(duration("1m30s"), Ok(Duration::from_secs(90)));
        assert_eq!(duration("500us"), Ok(Duration::from_micros(500)));
        assert_eq!(duration("1.5s"), Ok(Duration::from_millis(1_500)));
        assert_eq!(duration("8760h"), Ok(DURATION_MAX));
        for wrong in ["30", "-1s", "soon", "", "8761h", "2584774784774775,80s"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_comma_is_decimal_unless_it_could_separate_thousands() {
        assert_eq!(duration("1,5s"), Ok(Duration::from_millis(1_500)));
        assert_eq!(duration("1,25s"), Ok(Duration::from_millis(1_250)));
        assert_eq!(duration("1,0005s"), Ok(Duration::from_micros(1_000_500)));
        assert_eq!(duration("1s, 500ms"), Ok(Duration::from_millis(1_500)));
        assert!(duration("1,000ms").unwrap_err().ends_with("write 1000ms or 1.000ms"));
        for wrong in ["12,500us", "1m 1,500s", "1,000,000us", "PT1,000S", "00:00:01,000"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn what_is_shown_can_be_read() {
        for text in ["90s", "2500ms", "500us", "7ns", "0s"] {
            assert_eq!(show(duration(text).unwrap()), text);
        }
    }
}
