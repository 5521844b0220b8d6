//! How long the engine waits before it calls or asks the outside party again.

use std::time::Duration;

/// The first pause after a call with an unknown outcome, and the shortest after one that did nothing, even if
/// the outside party asks for none.
const FIRST: Duration = Duration::from_millis(500);
/// The shortest pause before a party that has accepted a call is asked for its decision.
const PENDING_MIN: Duration = Duration::from_secs(1);
/// The pause after [`Failure::not_yet`](crate::Failure::not_yet). After 30 s, the alert for unresolved requests would
/// count it.
pub(super) const NOT_YET: Duration = Duration::from_secs(15);
/// The longest pause, whatever the outside party asks for.
const MAX: Duration = Duration::from_secs(3_600);

/// The pause after an attempt with an unknown outcome: 0.5 s, 1 s, 2 s, ... `earlier` is how many others had one.
pub(super) fn after_unknown(earlier: u32, longest: Duration) -> Duration {
    FIRST.saturating_mul(1 << earlier.min(16)).min(longest)
}

/// The pause after a call that did nothing. Unless the outside party asked for a time, the pause equals the
/// request's age, so pauses grow exponentially.
pub(super) fn after_nothing(age: Duration, retry_after: Option<Duration>, longest: Duration) -> Duration {
    retry_after.map_or_else(|| age.max(FIRST).min(longest), |asked| asked.clamp(FIRST, MAX))
}

/// The pause while the outside party decides. It ends at `age_limit`, so that people learn at once when the asking stops.
pub(super) fn while_pending(age: Duration, age_limit: Duration) -> Duration {
    (age / 4).min(age_limit.checked_sub(age).unwrap_or(MAX)).clamp(PENDING_MIN, MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_outcomes_are_asked_for_less_and_less_often_up_to_a_bound() {
        let longest = Duration::from_secs(30);
        let pauses: Vec<u128> = (0..8).map(|count| after_unknown(count, longest).as_millis()).collect();
        assert_eq!(pauses, [500, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000]);
        assert_eq!(after_unknown(u32::MAX, longest), longest);
    }

    #[test]
    fn a_party_that_asks_for_a_time_gets_half_a_second_to_an_hour() {
        let (age, longest) = (Duration::from_secs(3), Duration::from_secs(30));
        assert_eq!(after_nothing(age, None, longest), age);
        assert_eq!(after_nothing(age, Some(Duration::from_secs(90)), longest), Duration::from_secs(90));
        assert_eq!(after_nothing(age, Some(Duration::MAX), longest), MAX);
        assert_eq!(after_nothing(age, Some(Duration::ZERO), longest), FIRST);
    }
}
