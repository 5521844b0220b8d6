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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_rounded_up_to_what_people_read() {
        let shown = [1, 120_000, 120_001, 77_759_861, 2_410_560_000]
            .map(|ms| hours_and_minutes(Duration::from_millis(ms)));
        assert_eq!(shown, ["1 s", "120 s", "3 min", "21 h 36 min", "27 days 21 h 36 min"]);
    }
}
