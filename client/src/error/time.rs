//! Times in messages.

use std::time::Duration;

/// A time until some event, such as "21 h 36 min". It is rounded up, so the event has come by then.
#[must_use]
pub fn hours_and_minutes(time: Duration) -> String {
    let seconds = time.as_millis().div_ceil(1_000);
    let minutes = seconds.div_ceil(60);
    match minutes {
        0..=2 => format!("{seconds} s"),
        3..60 => format!("{minutes} min"),
        60..2_880 => format!("{} h {} min", minutes / 60, minutes % 60),
        _ => format!("{} days {} h {} min", minutes / 1_440, minutes / 60 % 24, minutes % 60),
    }
}

/// A setting, in the largest unit that needs no fraction, such as "90 min".
pub(super) fn exactly(time: Duration) -> String {
    let units = [(86_400_000, "days"), (3_600_000, "h"), (60_000, "min"), (1_000, "s"), (1, "ms")];
    let count = |(unit_ms, unit): (u128, _)| {
        let unit_ns = unit_ms * 1_000_000;
        time.as_nanos().is_multiple_of(unit_ns).then_some((time.as_nanos() / unit_ns, unit))
    };
    match units.into_iter().find_map(count) {
        Some((0, _)) => "0 s".to_owned(),
        Some((1, "days")) => "1 day".to_owned(),
        Some((count, unit)) => format!("{count} {unit}"),
        None => format!("{time:?}"),
    }
}

pub(super) fn exactly_ms(ms: u32) -> String {
    exactly(Duration::from_millis(ms.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_shown_without_rounding() {
        let shown = [0, 50, 1_000, 1_500, 5_400_000, 86_400_000, 2_678_400_000].map(exactly_ms);
        assert_eq!(shown, ["0 s", "50 ms", "1 s", "1500 ms", "90 min", "1 day", "31 days"]);
        assert_eq!(exactly(Duration::from_micros(1_500)), "1.5ms");
    }

    #[test]
    fn times_are_rounded_up_to_what_people_read() {
        let shown = [1, 120_000, 120_001, 77_759_861, 2_410_560_000]
            .map(|ms| hours_and_minutes(Duration::from_millis(ms)));
        assert_eq!(shown, ["1 s", "120 s", "3 min", "21 h 36 min", "27 days 21 h 36 min"]);
    }
}
