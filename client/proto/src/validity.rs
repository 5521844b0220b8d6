//! Deadlines of leases, in integers that are rounded against the holder.

use super::time::{Moment, NS_PER_MS};

/// The longest TTL that a configuration may allow. The quarantine is longer, so that no vote outlives it.
pub const TTL_MS_MAX: u32 = 30_000;

/// The shortest TTL. Below it, drift and early notification would use up the whole lease.
pub const TTL_MS_MIN: u32 = 50;

/// How long an endpoint that may have forgotten votes does not vote: the longest TTL plus clock drift.
#[expect(clippy::cast_possible_truncation, reason = "30 s in milliseconds")]
pub const VOTE_MS_MAX: u32 = TTL_MS_MAX + (drift_ns(TTL_MS_MAX) / NS_PER_MS) as u32;

/// How long before its deadline a holder is notified of the loss. This covers a late timer.
const NOTICE_NS_MAX: u64 = 5 * NS_PER_MS;

/// How far two clocks may drift apart over `ttl_ms`: 1 %, rounded up, plus 2 ms for the resolution of expiry
/// on the endpoint.
#[must_use]
pub const fn drift_ns(ttl_ms: u32) -> u64 {
    (ttl_ms as u64 * NS_PER_MS).div_ceil(100) + 2 * NS_PER_MS
}

/// When votes requested at `t0` expire: `t0 + ttl - drift(ttl)`.
#[must_use]
pub const fn deadline(t0: Moment, ttl_ms: u32) -> Moment {
    t0.plus_ms(ttl_ms as u64).minus_ns(drift_ns(ttl_ms))
}

/// How long a lock lasts that a release granted to a waiter: half of the TTL. A paused waiter then blocks the
/// queue for half as long, and a running one renews the lock.
#[must_use]
pub fn provisional_ttl_ms(ttl_ms: u32) -> u32 {
    (ttl_ms / 2).max(1)
}

/// The least validity with which a new lease is granted: a tenth of the TTL, but at least 10 ms.
#[must_use]
pub fn min_validity_ns(ttl_ms: u32) -> u64 {
    (u64::from(ttl_ms) * NS_PER_MS / 10).max(10 * NS_PER_MS)
}

/// When to notify the holder of a lease that ends at `deadline`: a few milliseconds earlier.
#[must_use]
pub fn notice_at(deadline: Moment, ttl_ms: u32) -> Moment {
    deadline.minus_ns(NOTICE_NS_MAX.min(min_validity_ns(ttl_ms) / 2))
}

/// The timeout of a request: `limit_ms`, but at most 40 % of the TTL, so that a renewal can be repeated.
#[must_use]
pub fn request_timeout_ms(limit_ms: u32, ttl_ms: u32) -> u32 {
    limit_ms.min(ttl_ms.saturating_mul(2) / 5).max(1)
}

/// The TTL derived from measured rounds: three times the 99th percentile of the time to the deciding reply,
/// plus 200 ms for whatever was not measured.
#[must_use]
pub fn adaptive_ttl_ms(p99_ns: u64, ttl_ms_min: u32, ttl_ms_max: u32) -> u32 {
    let ttl_ms = p99_ns.saturating_mul(3).div_ceil(NS_PER_MS).saturating_add(200);
    u32::try_from(ttl_ms).unwrap_or(u32::MAX).clamp(ttl_ms_min.min(ttl_ms_max), ttl_ms_max)
}
