//! Limits the concurrent attempts of one client, so that an overload leads to waiting instead of more work.
//!
//! While replies arrive about as fast as the network allows, the limit is high. If they take much longer, the
//! endpoints or this machine are overloaded. Then fewer attempts begin, and the other callers wait in the
//! client, which costs nothing.

use std::collections::BTreeSet;

use super::messages::LeaseId;
use crate::time::{Moment, NS_PER_MS};

/// The highest limit: somewhat more than the links can have in flight. Further attempts would only time out in their
/// queues, and keep the client's thread from its renewals.
const LIMIT_MAX: u32 = 4_096;
/// The lowest limit. Even with one attempt per client, many clients keep the endpoints busy.
const LIMIT_MIN: u32 = 1;
/// An attempt is slow if it takes longer than this many round trips plus this time.
const SLOW_ROUND_TRIPS: u64 = 4;
const SLOW_NS: u64 = 50 * NS_PER_MS;

/// The limit on concurrent attempts. It adapts to how long they take.
#[derive(Debug)]
pub(super) struct Congestion {
    limit: u32,
    under_way: u32,
    /// When the limit was last lowered. Slow attempts sent earlier do not lower it again.
    lowered_at: Moment,
    /// Whether the last waiting caller taken was the oldest.
    was_oldest: bool,
}

impl Congestion {
    pub(super) const fn new() -> Self {
        Self { limit: LIMIT_MAX, under_way: 0, lowered_at: Moment::from_nanos(0), was_oldest: false }
    }

    /// Whether another attempt may begin.
    pub(super) const fn may_begin(&self) -> bool {
        self.under_way < self.limit
    }

    /// The next waiting caller: the oldest and the newest take turns. Nobody starves, and after an overload,
    /// new callers do not have to wait for the whole backlog.
    pub(super) fn next(&mut self, held_back: &mut BTreeSet<LeaseId>) -> Option<LeaseId> {
        self.was_oldest = !self.was_oldest;
        if self.was_oldest { held_back.pop_first() } else { held_back.pop_last() }
    }

    pub(super) const fn handle_begin(&mut self) {
        self.under_way += 1;
    }

    pub(super) const fn handle_end(&mut self) {
        self.under_way = self.under_way.saturating_sub(1);
    }

    /// Handles the outcome of an attempt sent at `asked`, on a network with this round trip.
    pub(super) fn handle_answer(&mut self, now: Moment, asked: Moment, took_ns: u64, round_trip_ns: u64) {
        if !is_slow(took_ns, round_trip_ns) {
            self.limit = self.limit.saturating_add(1).min(LIMIT_MAX);
        } else if asked >= self.lowered_at {
            self.limit = (self.limit.min(self.under_way + 1) / 2).max(LIMIT_MIN);
            self.lowered_at = now;
        }
    }

    /// Handles an attempt without a majority. This indicates an overload only if it took long: endpoints that
    /// are down refuse at once.
    pub(super) fn handle_failure(&mut self, now: Moment, asked: Moment, took_ns: u64, round_trip_ns: u64) {
        if is_slow(took_ns, round_trip_ns) {
            self.handle_answer(now, asked, took_ns, round_trip_ns);
        }
    }
}

const fn is_slow(took_ns: u64, round_trip_ns: u64) -> bool {
    took_ns > round_trip_ns.saturating_mul(SLOW_ROUND_TRIPS).saturating_add(SLOW_NS)
}
