//! Lengths of time in messages, of the client and of every command. Arguments are in nanoseconds.

const SECOND_NS: u128 = 1_000_000_000;
const MINUTE_NS: u128 = 60 * SECOND_NS;
/// Longer times are told in days, hours and minutes.
const IN_SECONDS_NS_MAX: u128 = 2 * MINUTE_NS;

/// A time without rounding, as a setting needs it: "1.5 ms", "90 s", "1 h 30 min" or "31 days".
#[must_use]
pub fn exactly(ns: u128) -> String {
    let decimal = |ns: u128, unit_ns: f64, unit| format!("{} {unit}", ns as f64 / unit_ns);
    match ns {
        1..1_000_000 => decimal(ns, 1e3, "us"),
        1_000_000..SECOND_NS => decimal(ns, 1e6, "ms"),
        0 | SECOND_NS..=IN_SECONDS_NS_MAX => decimal(ns, 1e9, "s"),
        _ => {
            let (minutes, rest_ns) = (ns / MINUTE_NS, ns % MINUTE_NS);
            let days = minutes / 1_440;
            let counts = [
                (days, if days == 1 { "day" } else { "days" }),
                (minutes / 60 % 24, "h"),
                (minutes % 60, "min"),
            ];
            let parts = counts
                .into_iter()
                .filter(|(count, _)| *count > 0)
                .map(|(count, unit)| format!("{count} {unit}"));
            Vec::from_iter(parts.chain((rest_ns > 0).then(|| decimal(rest_ns, 1e9, "s")))).join(" ")
        }
    }
}

/// A measured time, to three digits. Minutes are rounded up, so that an event has come after that time.
#[must_use]
pub fn about(ns: u128) -> String {
    if ns > IN_SECONDS_NS_MAX {
        return exactly(ns.div_ceil(MINUTE_NS).saturating_mul(MINUTE_NS));
    }
    let step_ns = 10_u128.pow(ns.max(100).ilog10() - 2);
    exactly((ns + step_ns / 2) / step_ns * step_ns)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_shown_without_rounding() {
        let shown =
            [0, 50, 1_000, 30_001, 5_400_000, 86_400_000, 2_678_400_001].map(|ms| exactly(ms * 1_000_000));
        assert_eq!(shown, ["0 s", "50 ms", "1 s", "30.001 s", "1 h 30 min", "1 day", "31 days 0.001 s"]);
        assert_eq!([250, 1_500].map(|us| exactly(us * 1_000)), ["250 us", "1.5 ms"]);
    }

    #[test]
    fn times_are_rounded_to_what_people_read() {
        let shown =
            [0, 1, 4_374, 9_996, 120_000, 120_001, 77_759_861, 2_410_560_000].map(|ms| about(ms * 1_000_000));
        assert_eq!(
            shown,
            ["0 s", "1 ms", "4.37 s", "10 s", "120 s", "3 min", "21 h 36 min", "27 days 21 h 36 min"]
        );
        assert!(about(u128::MAX).contains("days"));
    }
}
