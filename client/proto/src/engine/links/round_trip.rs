//! How long one endpoint takes to reply: at best, and lately.

use crate::time::Moment;

/// The window that tells how far away an endpoint is. A busy machine must not change that, or clients would disagree.
const DISTANCE_WINDOW_MS: u64 = 30_000;
/// The window that tells how many calls fill a round trip.
const PACE_WINDOW_MS: u64 = 1_000;
/// Replies are steady if they exceed the fastest by this part at most.
const STEADY_PARTS: u64 = 4;
/// Each faster reply lowers the recent round trip by this part at most.
const DECAY_PARTS: u64 = 8;

/// The round trip of one link.
#[derive(Debug, Default)]
pub(super) struct RoundTrip {
    distance: Fastest,
    pace: Fastest,
    recent_ns: u64,
}

/// The fastest reply in the current and the previous window.
#[derive(Debug, Default)]
struct Fastest {
    replies_ns: [Option<u64>; 2],
    window_ends_at: Moment,
}

impl Fastest {
    fn get_ns(&self) -> u64 {
        self.replies_ns.iter().flatten().min().copied().unwrap_or_default()
    }

    fn handle_reply(&mut self, now: Moment, took_ns: u64, window_ms: u64) {
        if now >= self.window_ends_at {
            self.replies_ns = [None, self.replies_ns[0]];
            self.window_ends_at = now.plus_ms(window_ms);
        }
        let fastest_ns = self.replies_ns[0].get_or_insert(took_ns);
        *fastest_ns = took_ns.min(*fastest_ns);
    }
}

impl RoundTrip {
    /// The fastest reply of the last minute or so, in nanoseconds. Zero before the first one. It ignores an overload.
    pub(super) fn least_ns(&self) -> u64 {
        self.distance.get_ns()
    }

    /// The round trip that calls may fill. It follows a slower network within two seconds, while the replies are steady.
    /// Those of an overloaded endpoint slow down with each further call, and its batches must grow instead.
    pub(super) fn pace_ns(&self) -> u64 {
        let fastest_ns = self.pace.get_ns();
        if self.recent_ns <= fastest_ns + fastest_ns / STEADY_PARTS { fastest_ns } else { self.least_ns() }
    }

    /// How long the last replies took at most, in nanoseconds. It follows a slower network at once.
    pub(super) const fn recent_ns(&self) -> u64 {
        self.recent_ns
    }

    /// Records a reply.
    pub(super) fn handle_reply(&mut self, now: Moment, took_ns: u64) {
        let took_ns = took_ns.max(1);
        self.recent_ns = took_ns.max(self.recent_ns - self.recent_ns / DECAY_PARTS);
        self.distance.handle_reply(now, took_ns, DISTANCE_WINDOW_MS);
        self.pace.handle_reply(now, took_ns, PACE_WINDOW_MS);
    }

    /// Handles a new connection, which may take a different route.
    pub(super) const fn handle_new_connection(&mut self) {
        self.distance.replies_ns = [None; 2];
        self.pace.replies_ns = [None; 2];
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::NS_PER_MS;

    #[test]
    fn the_pace_follows_a_steady_delay_within_two_seconds_and_no_growing_one() {
        for (growth_ms, pace_ms) in [(0, 70), (5, 1)] {
            let mut round_trip = RoundTrip::default();
            round_trip.handle_reply(Moment::default(), NS_PER_MS);
            for step in 1..=20 {
                round_trip
                    .handle_reply(Moment::default().plus_ms(100 * step), (70 + growth_ms * step) * NS_PER_MS);
            }
            assert_eq!((round_trip.pace_ns(), round_trip.least_ns()), (pace_ms * NS_PER_MS, NS_PER_MS));
        }
    }
}
