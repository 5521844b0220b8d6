//! How long one endpoint takes to reply: at best, and lately.

use crate::time::Moment;

/// Length of one measuring window. The fastest reply of the last two windows counts.
const WINDOW_MS: u64 = 30_000;
/// Each faster reply lowers the recent round trip by this part at most.
const DECAY_PARTS: u64 = 8;

/// The round trip of one link.
#[derive(Debug, Default)]
pub(super) struct RoundTrip {
    /// The fastest reply in the current and the previous window.
    fastest_ns: [Option<u64>; 2],
    window_ends_at: Moment,
    recent_ns: u64,
}

impl RoundTrip {
    /// The fastest reply of the last minute or so, in nanoseconds. Zero before the first one. It ignores an overload,
    /// which must not increase the number of calls in flight.
    pub(super) fn least_ns(&self) -> u64 {
        self.fastest_ns.iter().flatten().min().copied().unwrap_or_default()
    }

    /// How long the last replies took at most, in nanoseconds. It follows a slower network at once.
    pub(super) const fn recent_ns(&self) -> u64 {
        self.recent_ns
    }

    /// Records a reply.
    pub(super) fn handle_reply(&mut self, now: Moment, took_ns: u64) {
        let took_ns = took_ns.max(1);
        self.recent_ns = took_ns.max(self.recent_ns - self.recent_ns / DECAY_PARTS);
        if now >= self.window_ends_at {
            self.fastest_ns = [None, self.fastest_ns[0]];
            self.window_ends_at = now.plus_ms(WINDOW_MS);
        }
        let fastest_ns = self.fastest_ns[0].get_or_insert(took_ns);
        *fastest_ns = took_ns.min(*fastest_ns);
    }

    /// Handles a new connection, which may take a different route.
    pub(super) const fn handle_new_connection(&mut self) {
        self.fastest_ns = [None; 2];
    }
}
