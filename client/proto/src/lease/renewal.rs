//! When a lease is renewed.

use super::messages::{LeaseParams, Renewal};
use crate::hash::spread;
use crate::time::{Moment, NS_PER_MS};
use crate::wire::operation::Round;

/// The timer for the next renewal of a lease.
#[derive(Debug)]
pub(super) struct RenewalTimer {
    renewal: Renewal,
    /// The lease is not renewed in the background after this moment.
    until: Option<Moment>,
    jitter_seed: u64,
    /// How long rounds take: the 99th percentile, in nanoseconds.
    round_ns: u64,
    /// Whether the lease was handed over to a waiter, and still has only part of its TTL.
    is_provisional: bool,
    /// Whether the holder has reported progress since the last renewal.
    has_worked: bool,
    at: Moment,
    /// Whether a renewal is waiting for admission by the rate limit.
    is_waiting: bool,
}

impl RenewalTimer {
    pub(super) const fn new(params: &LeaseParams, is_provisional: bool) -> Self {
        Self {
            renewal: params.renewal,
            until: params.renew_until,
            jitter_seed: params.jitter_seed,
            round_ns: params.round_ns,
            is_provisional,
            has_worked: false,
            at: Moment::from_nanos(0),
            is_waiting: false,
        }
    }

    /// Schedules the next renewal of a lease that was granted or renewed at `t0`: at half of the TTL, plus or
    /// minus a tenth of it. A lease that was handed over is renewed when a third of the TTL is left. If rounds
    /// are slow, the renewal starts early enough for three of them.
    ///
    /// The seed and the number of the lease's current round determine the jitter.
    pub(super) fn schedule(&mut self, t0: Moment, deadline: Moment, ttl_ms: u32, round: Round) {
        let ttl_ns = u64::from(ttl_ms) * NS_PER_MS;
        let tenth_ns = ttl_ns / 10;
        let jitter = |low_ns, high_ns| spread(low_ns, high_ns, self.jitter_seed, round.0);
        let usual = if self.is_provisional {
            deadline.minus_ns(jitter(3 * tenth_ns, 4 * tenth_ns))
        } else {
            t0.plus_ns(jitter(4 * tenth_ns, 6 * tenth_ns))
        };
        let latest = deadline.minus_ns(self.round_ns.saturating_mul(3));
        // Round the time so that leases renewed at nearly the same time share a batch. Steps are powers of
        // two, so this also works for different TTLs.
        let step_ns = 1 << (ttl_ns / 1_024).max(1).ilog2();
        self.at = usual.min(latest).round_down(step_ns).max(t0.plus_ns(tenth_ns));
    }

    /// Schedules the next attempt in case the renewal that starts now gets no answers. Three or four attempts
    /// fit before the deadline.
    pub(super) fn schedule_retry(&mut self, now: Moment, ttl_ms: u32, round: Round) {
        let ttl_ns = u64::from(ttl_ms) * NS_PER_MS;
        self.at = now.plus_ns(spread(ttl_ns / 10, ttl_ns / 7, self.jitter_seed, round.0));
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

    /// Handles the start of a renewal. Rounds take `round_ns`, as a 99th percentile.
    pub(super) const fn start_renewal(&mut self, round_ns: u64) {
        self.is_waiting = false;
        self.round_ns = round_ns;
    }

    /// Handles a confirmed renewal.
    pub(super) const fn handle_renewed(&mut self) {
        self.is_provisional = false;
        self.has_worked = false;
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
        let by_itself = match self.renewal {
            Renewal::Auto => true,
            Renewal::Manual => false,
            Renewal::OnHeartbeat => self.has_worked,
        };
        // A lease that was handed over is extended to its full TTL once, whatever the setting.
        !self.is_over(at) && (by_itself || self.is_provisional)
    }
}
