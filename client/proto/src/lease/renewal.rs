//! When a lease is renewed.
//!
//! A renewal is due within the lease's *span*: from the last renewal until the [`latest`] moment, usually 60 % of the
//! TTL. Renewals are spread out by moving them forward in it, never beyond it.

use super::messages::{LeaseParams, Renewal};
use crate::hash::spread;
use crate::limiter::Demand;
use crate::slots::Slots;
use crate::time::{Moment, NS_PER_MS};
use crate::validity;
use crate::wire::operation::Round;

/// How many rounds must fit between the start of a renewal and the deadline.
const ROUNDS: u64 = 3;
/// A renewal is on time if it starts within this part of the TTL after it was due.
const ON_TIME_PARTS: u64 = 50;

/// The moment from which nothing may hold a renewal back: when 40 % of the TTL is left, or three rounds if that is more.
pub(super) fn latest(deadline: Moment, ttl_ms: u32, round_ns: u64) -> Moment {
    deadline.minus_ns((ns(ttl_ms) * 2 / 5).max(round_ns.saturating_mul(ROUNDS)))
}

/// The span of a lease. It is at least a quarter of the TTL: more renewals than that would only make slow rounds slower.
fn span_ns(ttl_ms: u32, round_ns: u64) -> u64 {
    let t0 = Moment::default();
    latest(validity::deadline(t0, ttl_ms), ttl_ms, round_ns).ns_since(t0).max(ns(ttl_ms) / 4)
}

const fn ns(ms: u32) -> u64 {
    ms as u64 * NS_PER_MS
}

/// The timer for the next renewal of a lease.
#[derive(Debug)]
pub(super) struct RenewalTimer {
    renewal: Renewal,
    /// The lease is not renewed in the background after this moment.
    until: Option<Moment>,
    has_jitter: bool,
    jitter_seed: u64,
    slots: Slots,
    /// How long rounds take: the 99th percentile, in nanoseconds.
    round_ns: u64,
    /// Whether the lease was handed over to a waiter, and still has only part of its TTL.
    is_provisional: bool,
    /// Whether the holder has reported progress since the last renewal.
    has_worked: bool,
    at: Moment,
    /// Whether `at` is the moment that was drawn, and not that of a retry or a hand-over.
    is_drawn: bool,
    /// Whether the last renewal started at the moment that was drawn for it. If not, others may have started with it.
    was_on_time: bool,
    /// The TTL that the current deadline came from.
    granted_ttl_ms: u32,
    /// The start of the last renewal or of the grant, and the span from there, in nanoseconds.
    began: Moment,
    span_ns: u64,
    /// Whether a renewal is waiting for admission by the rate limit.
    is_waiting: bool,
}

impl RenewalTimer {
    pub(super) fn new(params: &LeaseParams, is_provisional: bool) -> Self {
        Self {
            renewal: params.renewal,
            until: params.renew_until,
            has_jitter: params.has_jitter,
            jitter_seed: params.jitter_seed,
            slots: params.slots,
            round_ns: params.round_ns,
            is_provisional,
            has_worked: false,
            at: Moment::from_nanos(0),
            is_drawn: false,
            was_on_time: false,
            granted_ttl_ms: params.ttl_ms,
            began: params.grant.t0,
            span_ns: span_ns(params.ttl_ms, params.round_ns),
            is_waiting: false,
        }
    }

    /// Schedules the next renewal of a lease that was granted or renewed for `ttl_ms` at `t0`: after 40 to 60 % of the TTL. Leases that
    /// were granted together, or renewed together because they were late, would need 2.5 times their usual rate for
    /// that. So they are due after 25 to 60 %. If rounds are slow, these times shrink with the span.
    ///
    /// A lease that was handed over has a shorter lock, and is renewed when 30 to 40 % of the TTL is left.
    ///
    /// The seed and the number of the lease's current round determine the jitter. The renewal then moves forward to its slot.
    pub(super) fn schedule(&mut self, t0: Moment, deadline: Moment, ttl_ms: u32, round: Round) {
        let (ttl_ns, span_ns) = (ns(ttl_ms), span_ns(ttl_ms, self.round_ns));
        self.granted_ttl_ms = ttl_ms;
        let at = if self.is_provisional {
            let left_ns = self.draw(ttl_ns * 3 / 10, ttl_ns * 4 / 10, round);
            deadline.minus_ns(left_ns.max(self.round_ns.saturating_mul(ROUNDS))).max(t0.plus_ns(ttl_ns / 10))
        } else {
            let percent = if self.was_on_time || !self.has_jitter { 40 } else { 25 };
            t0.plus_ns(self.draw(span_ns * percent / 60, span_ns, round))
        };
        // Most leases that were handed over end before their renewal, and a long slot would only add some.
        let is_smoothed = self.has_jitter && !self.is_provisional;
        self.at = if is_smoothed { self.slots } else { self.slots.for_interval(0) }.start(at, ttl_ms);
        self.is_drawn = !self.is_provisional;
    }

    pub(super) const fn set_slots(&mut self, slots: Slots) {
        self.slots = slots;
    }

    /// Schedules the next attempt in case the renewal that starts now gets no answers. Three or four attempts
    /// fit before the deadline, but none begins before the replies to the last one can have arrived.
    pub(super) fn schedule_retry(&mut self, now: Moment, ttl_ms: u32, round: Round) {
        self.at = now.plus_ns(self.pause_ns(ttl_ms, round).max(self.round_ns.saturating_mul(3) / 2));
    }

    /// Handles a round that began at `t0`, and has failed. There are no more replies to wait for. Nothing tells the client
    /// when endpoints stop refusing, so the last attempts come closer together.
    pub(super) fn handle_failure(&mut self, t0: Moment, deadline: Moment, ttl_ms: u32, round: Round) {
        let pause_ns = self.pause_ns(ttl_ms, round);
        self.bring_forward(t0.plus_ns((deadline.ns_since(t0) / 2).clamp(pause_ns / 5, pause_ns)));
    }

    /// The time between two attempts on a fast network.
    fn pause_ns(&self, ttl_ms: u32, round: Round) -> u64 {
        let ttl_ns = self.term_ns(ttl_ms);
        self.draw(ttl_ns / 10, ttl_ns / 7, round)
    }

    /// The TTL that counts for the current deadline, if the lease requests `ttl_ms`. A TTL that has grown gives no more
    /// time until it is confirmed.
    pub(super) fn term_ns(&self, ttl_ms: u32) -> u64 {
        ns(ttl_ms.min(self.granted_ttl_ms))
    }

    fn draw(&self, low_ns: u64, high_ns: u64, round: Round) -> u64 {
        if self.has_jitter {
            spread(low_ns, high_ns, self.jitter_seed, round.0)
        } else {
            low_ns.midpoint(high_ns)
        }
    }

    /// What the lease will ask of the token bucket, if its current renewal succeeds. `None` if it is only renewed by hand.
    pub(super) fn demand(&self) -> Option<Demand> {
        let demand = Demand { period_ns: self.span_ns * 50 / 60, latest: self.began.plus_ns(self.span_ns) };
        (self.renewal != Renewal::Manual).then_some(demand)
    }

    /// Renews the lease at `at`, or earlier if that is already scheduled.
    pub(super) fn bring_forward(&mut self, at: Moment) {
        self.at = self.at.min(at);
    }

    /// When a renewal is due. `None` if none is planned, or one is waiting for admission.
    pub(super) fn poll_timeout(&self) -> Option<Moment> {
        (!self.is_waiting && self.allows_renewal(self.at)).then_some(self.at)
    }

    /// Whether a renewal has just become due. It then waits for the rate limit.
    pub(super) fn poll_due(&mut self, now: Moment) -> bool {
        if let Some(until) = self.until.filter(|until| *until <= now) {
            // After a long pause of this process, `poll_timeout` would otherwise return a past moment forever.
            self.at = self.at.max(until);
        }
        let is_due = !self.is_waiting && self.at <= now && self.allows_renewal(now);
        self.is_waiting |= is_due;
        is_due
    }

    /// Handles the end of the wait for the rate limit. Returns whether the renewal is still wanted: the holder may have
    /// left meanwhile, or reached its maximum hold time.
    pub(super) fn handle_turn(&mut self, now: Moment) -> bool {
        self.is_waiting = false;
        self.allows_renewal(now)
    }

    /// Handles the start of a renewal that requests `ttl_ms`. Rounds take `round_ns`, as a 99th percentile.
    pub(super) fn start_renewal(&mut self, now: Moment, ttl_ms: u32, round_ns: u64) {
        let is_on_time = (self.at..=self.at.plus_ns(ns(ttl_ms) / ON_TIME_PARTS)).contains(&now);
        self.was_on_time = std::mem::take(&mut self.is_drawn) && is_on_time;
        self.is_waiting = false;
        self.round_ns = round_ns;
        self.began = now;
        self.span_ns = span_ns(ttl_ms, round_ns);
    }

    /// Handles a confirmed renewal. A retry that is waiting is no longer needed.
    pub(super) const fn handle_renewed(&mut self) {
        self.is_provisional = false;
        self.has_worked = false;
        self.is_waiting = false;
    }

    /// Records progress by the holder.
    pub(super) const fn handle_work(&mut self) {
        self.has_worked = true;
    }

    /// Ends renewals in the background, unless the lease is [restarted](Self::restart).
    pub(super) const fn stop(&mut self) {
        self.renewal = Renewal::Manual;
        self.is_provisional = false;
    }

    /// Ends renewals in the background for good.
    pub(super) fn end(&mut self) {
        self.until = Some(Moment::default());
    }

    /// Renews in the background from here on, whatever the setting.
    pub(super) const fn restart(&mut self) {
        self.renewal = Renewal::Auto;
    }

    /// Whether the lease may not be renewed at `moment` because it reaches its maximum hold time.
    pub(super) fn is_over(&self, moment: Moment) -> bool {
        self.until.is_some_and(|until| until <= moment)
    }

    /// Whether the lease may be renewed in the background at `at`.
    fn allows_renewal(&self, at: Moment) -> bool {
        !self.is_over(at) && self.awaits_holder().is_none()
    }

    /// The setting, if it leaves the next renewal to the holder.
    pub(super) fn awaits_holder(&self) -> Option<Renewal> {
        let by_itself = match self.renewal {
            Renewal::Auto => true,
            Renewal::Manual => false,
            Renewal::OnHeartbeat => self.has_worked,
        };
        // A lease that was handed over is extended to its full TTL once, whatever the setting.
        (!by_itself && !self.is_provisional).then_some(self.renewal)
    }
}
