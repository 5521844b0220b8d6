//! Holds callers back in an overload, so that it leads to waiting instead of more work. Waiting in the client costs
//! nothing.
//!
//! | the client sees | it |
//! |---|---|
//! | a full batch waiting for most links, without renewals | begins no attempt until there is room |
//! | an attempt that times out, or a slow one whose replies nearly do | cuts the number of concurrent attempts to a quarter, but not below 8, unless the limit was just cut |
//! | a slow attempt that joins a queue, while it waits for several names | does the same, down to 1, because slow replies keep locks held for longer, and each waiter adds requests |
//! | any other attempt with replies from a majority | allows one more, or an eighth of one if the replies are slow and the limit was just cut |
//!
//! A burst begins with two batches of attempts, and doubles with each round trip. So does TCP, and requests that wait in the
//! kernel for it would time out.
//!
//! Slow replies alone are no overload. A link that jitters or has become slower looks just like a queue that many clients
//! share, and sending less would not help. Batches grow with the delay, so a real queue makes each request cheaper.
//! In the simulator, every way of probing with a lower rate either throttled healthy links, or let 40 clients collapse.

use crate::time::Moment;

/// The highest limit: somewhat more than the links can have in flight. Further attempts would only time out in their
/// queues, and keep the client's thread from its renewals.
const LIMIT_MAX: u32 = 4_096;
/// The limit of an idle client: two batches. It never exceeds twice the attempts under way by more.
const LIMIT_IDLE: u32 = 128;
/// The lowest limit after a timeout, which may be a single lost packet.
const TIMEOUT_LIMIT_MIN: u32 = 8;
/// The lowest limit among many waiters, or after repeated timeouts. Even with one attempt per client, many clients keep the endpoints busy.
const LIMIT_MIN: u32 = 1;
/// For this long after a cut, slow replies raise the limit only a little.
const CAUTION_MS: u64 = 2_000;
/// The limit is counted in these parts of an attempt. A slow reply adds one.
const PARTS: u32 = 8;

/// What an attempt says about the load, once it is decided or queued.
#[derive(Clone, Copy, Debug)]
pub(super) enum Signal {
    /// It was slow, and has joined a queue while the client waits for several names.
    Crowded,
    /// It has timed out, or was slow and nearly so.
    TimedOut,
    Answered {
        is_slow: bool,
    },
    Nothing,
}

/// The limit on concurrent attempts.
#[derive(Debug)]
pub(super) struct Congestion {
    limit_parts: u32,
    under_way: u32,
    /// When the limit was last lowered. Attempts sent earlier do not lower it again.
    lowered_at: Moment,
    cautious_until: Moment,
}

impl Congestion {
    pub(super) const fn new() -> Self {
        Self {
            limit_parts: LIMIT_IDLE * PARTS,
            cautious_until: Moment::from_nanos(0),
            under_way: 0,
            lowered_at: Moment::from_nanos(0),
        }
    }

    const fn limit(&self) -> u32 {
        self.limit_parts / PARTS
    }

    fn raise(&mut self, now: Moment, is_slow: bool) {
        let parts = if is_slow && now < self.cautious_until { 1 } else { PARTS };
        let most = (2 * self.under_way + LIMIT_IDLE).min(LIMIT_MAX);
        self.limit_parts = (self.limit_parts + parts).min(most * PARTS);
    }

    fn lower(&mut self, now: Moment, asked: Moment, least: u32) {
        if asked >= self.lowered_at {
            self.limit_parts = (self.limit().min(self.under_way) / 4).max(least).min(self.limit()) * PARTS;
            self.lowered_at = now;
            self.cautious_until = now.plus_ms(CAUTION_MS);
        }
    }

    pub(super) const fn has_room(&self) -> bool {
        self.under_way < self.limit()
    }

    pub(super) const fn handle_begin(&mut self) {
        self.under_way += 1;
    }

    /// Handles an attempt that was `asked` then and is no longer under way, and adapts the limit.
    pub(super) fn handle_end(&mut self, now: Moment, asked: Moment, signal: Signal) {
        match signal {
            Signal::Crowded => self.lower(now, asked, LIMIT_MIN),
            Signal::TimedOut if now < self.cautious_until => self.lower(now, asked, LIMIT_MIN),
            Signal::TimedOut => self.lower(now, asked, TIMEOUT_LIMIT_MIN),
            Signal::Answered { is_slow } => self.raise(now, is_slow),
            Signal::Nothing => {}
        }
        self.under_way = self.under_way.saturating_sub(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::testing::T0;

    #[test]
    fn timeouts_of_one_burst_cut_the_limit_once_and_replies_raise_it() {
        let mut congestion = Congestion::new();
        (0..128).for_each(|_| congestion.handle_begin());
        assert!(!congestion.has_room());
        let now = T0.plus_ms(500);
        (0..100).for_each(|_| congestion.handle_end(now, T0, Signal::TimedOut));
        assert_eq!(congestion.limit(), 32);
        (0..8).for_each(|_| congestion.handle_end(now, T0, Signal::Answered { is_slow: true }));
        congestion.handle_end(now, T0, Signal::Answered { is_slow: false });
        assert_eq!(congestion.limit(), 34);
    }

    #[test]
    fn only_a_timeout_soon_after_another_leaves_one_attempt() {
        for (later_ms, expected) in [(CAUTION_MS - 1, 1), (CAUTION_MS, TIMEOUT_LIMIT_MIN)] {
            let mut congestion = Congestion::new();
            for now in [T0, T0.plus_ms(later_ms)] {
                congestion.handle_begin();
                congestion.handle_end(now, now, Signal::TimedOut);
            }
            assert_eq!(congestion.limit(), expected);
        }
    }
}
