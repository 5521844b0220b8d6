//! Every timeout that the engine computes from settings and measurements.
//!
//! Fixed intervals, and waits of just one request timeout or connect timeout, stand where they are used. Attempts and
//! leases plan their own steps with the times that they get from here. A lease's validity is in [`validity`].
//!
//! The *request timeout* is the user's setting, and ends a call. A *reply timeout* is that, shortened for a short TTL.

use super::messages::EngineParams;
use crate::round_times::{RoundTimes, Ttl};
use crate::time::{Moment, NS_PER_MS};
use crate::validity;

/// A timer that is this late shows a pause of this process.
const PAUSE_NS_MIN: u64 = 100 * NS_PER_MS;
/// The least time that a caller gives endpoints to reply. With less, a pause that is too short to be noticed would look
/// like an endpoint that does not answer.
const REPLY_NS_MIN: u64 = 100 * NS_PER_MS;
/// The least time without a reply that is worth a dial, for the same reason.
const SILENCE_NS_MIN: u64 = 100 * NS_PER_MS;
/// A throttled caller with this much time left is always worth an attempt.
const ADMISSION_NS_MAX: u64 = 100 * NS_PER_MS;
/// The round trips that a throttled caller waits beyond the request timeout. The limit on attempts grows fourfold in them.
const THROTTLE_ROUND_TRIPS: u64 = 2;
/// What a caller adds to a far endpoint's time, because it asks the near ones first.
const FAR_MARGIN_NS: u64 = 50 * NS_PER_MS;
/// The bounds of the longest wait for the first endpoints, however slow they have been. The others may be much faster.
const HEDGE_LIMIT_NS_MIN: u64 = 50 * NS_PER_MS;
const HEDGE_LIMIT_NS_MAX: u64 = 200 * NS_PER_MS;
/// The most doublings of that wait.
const DOUBLINGS_MAX: u32 = 10;
/// An endpoint is not asked first while a reply is overdue: by this many hedge delays, and for at least this long.
const HANG_FACTOR: u64 = 4;
const HANG_NS_MIN: u64 = 20 * NS_PER_MS;
/// An attempt is slow if it takes longer than this many round trips plus this time.
const SLOW_ROUND_TRIPS: u64 = 4;
const SLOW_NS: u64 = 50 * NS_PER_MS;
/// Replies nearly time out if they take this many fifths of the request timeout.
const NEAR_FIFTHS: u64 = 4;
/// The round trips from dialling to a confirmed renewal: TCP, TLS, login, admission and the renewal itself, with some
/// to spare.
const RECOVERY_ROUND_TRIPS: u64 = 12;
/// The longest period in which a caller should take its lease.
const TAKE_MS_MAX: u32 = 500;

/// How long replies have taken lately.
#[derive(Clone, Copy, Debug)]
pub(super) struct Latency {
    /// Those of the fastest majority.
    pub(super) majority_ns: u64,
    /// Those of the slowest endpoint that answers.
    pub(super) slowest_ns: u64,
}

/// The settings and measurements from which timeouts follow.
#[derive(Debug)]
pub(super) struct Timing {
    request_timeout_ms: u32,
    connect_timeout_ms: u64,
    rounds: RoundTimes,
    hedge_delay: HedgeDelay,
    /// When the engine last got an input.
    ran_at: Moment,
    resumed_at: Moment,
}

impl Timing {
    pub(super) fn new(now: Moment, params: &EngineParams) -> Self {
        Self {
            request_timeout_ms: params.request_timeout_ms,
            connect_timeout_ms: params.connect_timeout_ms.into(),
            rounds: RoundTimes::new(now),
            hedge_delay: HedgeDelay::default(),
            ran_at: now,
            resumed_at: Moment::default(),
        }
    }

    /// Notes a pause of this process, which a late timer shows. Endpoints had no time to answer meanwhile. A timer that
    /// was set to a past moment is late only from the input that set it.
    pub(super) fn record_input(&mut self, now: Moment, first_timer: impl FnOnce(&Self) -> Option<Moment>) {
        let is_late = |due: Moment| now.ns_since(due) >= PAUSE_NS_MIN;
        if is_late(self.ran_at) && first_timer(self).is_some_and(is_late) {
            self.resumed_at = now;
        }
        self.ran_at = now;
    }

    /// Records how long a majority took to grant or renew a lease, or until the client gave up.
    pub(super) fn record_round(&mut self, now: Moment, took_ns: u64) {
        self.rounds.record(now, took_ns);
    }

    /// Records how long the first endpoints took to decide an attempt.
    pub(super) const fn record_decision(&mut self, took_ns: u64) {
        self.hedge_delay.handle_decision(took_ns);
    }

    /// Records that the others had to be asked, because a reply was late or missing.
    pub(super) const fn record_hedge(&mut self) {
        self.hedge_delay.late = self.hedge_delay.late.saturating_add(1);
    }

    /// When this process last went on after a pause.
    pub(super) const fn resumed_at(&self) -> Moment {
        self.resumed_at
    }

    /// When a dial that begins now is no longer awaited.
    pub(super) const fn dial_deadline(&self, now: Moment) -> Moment {
        now.plus_ms(self.connect_timeout_ms)
    }

    /// When a caller stops waiting for dials. Connections that close by turns would keep one awaited for good. The second
    /// connect timeout is for a roll call, or for a connection that closes under the caller's attempt.
    pub(super) fn all_dials_deadline(&self, began: Moment) -> Moment {
        began.max(self.resumed_at).plus_ms(2 * self.connect_timeout_ms)
    }

    /// When a link that has been waiting for a reply `since` then is worth a dial.
    pub(super) fn silent_at(&self, since: Moment, round_trip_ns: u64) -> Moment {
        // A reply may have arrived while this process was paused.
        since.max(self.resumed_at).plus_ns(late_ns(round_trip_ns).max(SILENCE_NS_MIN))
    }

    /// How long a caller that does not wait gives endpoints to reply: at least a fifth of the request timeout,
    /// with which users allow for the stalls that no measurement shows. If a near endpoint hangs, a far one must
    /// have time too.
    pub(super) fn answer_time_ns(&self, latency: Latency) -> u64 {
        let timeout_ns = ns(self.request_timeout_ms);
        let farthest_ns = late_ns(latency.slowest_ns).saturating_add(FAR_MARGIN_NS).min(timeout_ns);
        self.majority_late_ns(latency.majority_ns).max(timeout_ns / 5).max(farthest_ns)
    }

    /// How long an attempt waits for its last vote. A caller that gives up unless it wins now allows more.
    pub(super) fn last_vote_ns(&self, latency: Latency, may_wait: bool) -> u64 {
        late_ns(latency.slowest_ns).max(if may_wait { 0 } else { self.answer_time_ns(latency) })
    }

    /// After how long a majority's reply is late: much longer than it usually takes.
    fn majority_late_ns(&self, round_trip_ns: u64) -> u64 {
        let usual_ns = self.rounds.p99_ns().unwrap_or_default().max(round_trip_ns);
        usual_ns.saturating_mul(4).max(REPLY_NS_MIN).min(ns(self.request_timeout_ms))
    }

    /// How long an attempt waits for the first endpoints before it asks the others.
    pub(super) fn hedge_delay_ns(&self, round_trip_ns: u64) -> u64 {
        let limit_ns = late_ns(round_trip_ns).clamp(HEDGE_LIMIT_NS_MIN, HEDGE_LIMIT_NS_MAX);
        // The others must have time to reply, even to a caller that does not wait.
        self.hedge_delay.wait_ns(round_trip_ns).min(limit_ns).min(self.majority_late_ns(round_trip_ns) / 2)
    }

    /// How long a throttled caller waits at least. The endpoints are busy, not down, so they get the full timeout. Far
    /// ones get more, because the limit on attempts grows only with each round trip.
    pub(super) fn throttle_deadline(&self, since: Moment, least_ns: u64) -> Moment {
        since.plus_ms(self.request_timeout_ms.into()).plus_ns(least_ns.saturating_mul(THROTTLE_ROUND_TRIPS))
    }

    /// A throttled caller that gives up before this moment would leave before endpoints can reply.
    pub(super) fn admission_deadline(&self, now: Moment) -> Moment {
        now.plus_ns(ADMISSION_NS_MAX.min(ns(self.request_timeout_ms) / 2))
    }

    pub(super) const fn is_near_timeout(&self, round_trip_ns: u64) -> bool {
        round_trip_ns > ns(self.request_timeout_ms) * NEAR_FIFTHS / 5
    }

    /// The TTL for a round that begins now, in a set that allows `longest_ms`.
    pub(super) fn ttl_ms(&self, ttl: Ttl, longest_ms: u32) -> u32 {
        ttl.ms(&self.rounds, longest_ms)
    }

    /// The timeout for each reply about a lease with this TTL.
    pub(super) fn reply_timeout_ms(&self, ttl_ms: u32) -> u32 {
        validity::request_timeout_ms(self.request_timeout_ms, ttl_ms)
    }

    /// How long a lease's round may take. A round fails at its timeout, so a longer time is that of an outage. Planning
    /// for it would multiply the renewals just when the endpoints have returned.
    pub(super) fn round_ns(&self, reply_timeout_ms: u32, round_trip_ns: u64) -> u64 {
        self.rounds.expected_ns().max(round_trip_ns).min(ns(reply_timeout_ms))
    }
}

/// After how long an endpoint's reply is late: twice as long as the last ones took.
pub(super) const fn late_ns(round_trip_ns: u64) -> u64 {
    round_trip_ns.saturating_mul(2)
}

/// After how long without a reply an endpoint is not asked first.
pub(super) fn hang_ns(hedge_delay_ns: u64) -> u64 {
    hedge_delay_ns.saturating_mul(HANG_FACTOR).max(HANG_NS_MIN)
}

/// The longest hedge delay of a caller that has this much time left.
pub(super) fn hedge_delay_ns_max(left_ns: u64, reply_timeout_ms: u32) -> u64 {
    (left_ns / 2).min(ns(reply_timeout_ms))
}

/// How long an attempt or a validation waits for votes. A request may wait for a timeout before it is sent, and again
/// for its reply.
pub(super) const fn vote_timeout_ms(reply_timeout_ms: u32) -> u32 {
    reply_timeout_ms.saturating_mul(2)
}

/// How long a validation waits that is asked again after a dial.
pub(super) fn repeat_deadline(dial_deadline: Moment, reply_timeout_ms: u32) -> Moment {
    dial_deadline.plus_ms(reply_timeout_ms.into())
}

/// After how long an attempt is slow.
pub(super) const fn slow_ns(round_trip_ns: u64) -> u64 {
    round_trip_ns.saturating_mul(SLOW_ROUND_TRIPS).saturating_add(SLOW_NS)
}

/// How long a renewal that is due at `now` waits for a silent endpoint: a third of the time that the lease has left,
/// or less if a new connection needs the rest.
pub(super) fn redial_at(now: Moment, deadline: Moment, round_trip_ns: u64) -> Moment {
    let latest = deadline.minus_ns(round_trip_ns.saturating_mul(RECOVERY_ROUND_TRIPS));
    now.plus_ns(deadline.ns_since(now) / 3).min(latest).max(now)
}

/// The end of a period in which a caller should take its lease.
pub(super) fn take_by(now: Moment, ttl_ms: u32) -> Moment {
    now.plus_ms((ttl_ms / 8).min(TAKE_MS_MAX).into())
}

/// When to look for a backlog once more after a lease's warning, which an outage may have covered. The holder must know
/// the result before its deadline.
pub(super) fn backlog_check_at(now: Moment, warn_at: Moment, notice_at: Moment) -> Option<Moment> {
    let at = notice_at.minus_ns(notice_at.ns_since(warn_at) / 8);
    (warn_at..at).contains(&now).then_some(at)
}

const fn ns(ms: u32) -> u64 {
    ms as u64 * NS_PER_MS
}

/// How long to wait for the first endpoints, computed like TCP's retransmission timeout (RFC 6298).
#[derive(Debug, Default)]
struct HedgeDelay {
    /// How long their replies take, smoothed, and how much that varies. Zero before any reply.
    usual_ns: u64,
    deviation_ns: u64,
    /// How many times in a row a reply was late. Each one doubles the time: under load all replies are late, and
    /// asking more endpoints would add to it.
    late: u32,
}

impl HedgeDelay {
    /// The time to wait, in nanoseconds. Before any reply it derives from the round trip.
    fn wait_ns(&self, round_trip_ns: u64) -> u64 {
        let ns = match self.usual_ns {
            0 => round_trip_ns.saturating_mul(3),
            usual_ns => usual_ns.saturating_add(self.deviation_ns.saturating_mul(4)),
        };
        ns.saturating_mul(1 << self.late.min(DOUBLINGS_MAX))
    }

    const fn handle_decision(&mut self, took_ns: u64) {
        self.late = 0;
        if self.usual_ns == 0 {
            self.usual_ns = took_ns;
            self.deviation_ns = took_ns / 2;
        } else {
            self.deviation_ns = (3 * self.deviation_ns + self.usual_ns.abs_diff(took_ns)) / 4;
            self.usual_ns = (7 * self.usual_ns + took_ns) / 8;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::testing::{T0, dialling};

    #[test]
    fn late_replies_double_the_time_until_one_is_in_time() {
        let mut timing = dialling().timing;
        assert_eq!(timing.hedge_delay_ns(100), 300, "three round trips before the first reply");
        timing.record_decision(1_000);
        assert_eq!(timing.hedge_delay_ns(100), 3_000);
        timing.record_hedge();
        timing.record_hedge();
        assert_eq!(timing.hedge_delay_ns(100), 12_000);
        timing.record_decision(1_000);
        assert_eq!(timing.hedge_delay_ns(100), 2_500, "and steady replies shorten it");
    }

    #[test]
    fn callers_allow_for_slow_and_far_endpoints_up_to_the_request_timeout() {
        let mut timing = dialling().timing;
        timing.record_decision(ns(9_000));
        for (majority_ms, slowest_ms, expected_ms) in
            [(1, 1, 100), (60, 60, 240), (1, 150, 350), (400, 900, 500)]
        {
            let latency = Latency { majority_ns: ns(majority_ms), slowest_ns: ns(slowest_ms) };
            assert_eq!(timing.answer_time_ns(latency), ns(expected_ms), "{latency:?}");
            assert!(timing.hedge_delay_ns(latency.majority_ns) <= ns(expected_ms) / 2, "{latency:?}");
        }
    }

    #[test]
    fn a_late_timer_shows_a_pause_and_idleness_does_not() {
        let mut timing = dialling().timing;
        timing.record_input(T0.plus_ms(5_000), |_| None);
        timing.record_input(T0.plus_ms(5_001), |_| Some(T0));
        assert_eq!(timing.all_dials_deadline(T0), T0.plus_ms(4_000));
        timing.record_input(T0.plus_ms(6_000), |_| Some(T0.plus_ms(5_900)));
        assert_eq!(timing.all_dials_deadline(T0), T0.plus_ms(10_000));
    }
}
