//! The moments at which a client's renewals are due. Renewals that share a *slot* share a call, which costs servers and
//! clients far less than a call for each.
//!
//! A renewal moves forward to the start of its slot, never back. The length of a slot is a power of two, so the slots of
//! different TTLs and rates coincide. Each client has its own phase, so that clients on one machine do not send together.

use crate::time::{Moment, NS_PER_MS};

/// How many renewals a slot should hold. With twice as many, the token bucket would often split them.
const RENEWALS_MIN: u64 = 12;
/// The shortest slot, about 8 ms. A client with very many leases fills its batches in that time.
const LOG2_NS_MIN: u32 = 23;
/// The longest one that any TTL allows, about 1 s.
const LOG2_NS_MAX: u32 = 30;
/// A slot is at most this part of the TTL, because renewals that come earlier also come more often.
const TTL_PARTS_MIN: u64 = 32;
/// And at least about this part, which costs a lease next to nothing.
const TTL_PARTS_MAX: u64 = 1_024;

/// The slots of one client, at its current rate of renewals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slots {
    phase_ns: u32,
    log2_ns: u32,
}

impl Slots {
    /// The shortest slots, with a phase from these random bits.
    #[must_use]
    pub const fn new(random: u64) -> Self {
        Self { phase_ns: (random >> (u64::BITS - LOG2_NS_MAX)) as u32, log2_ns: LOG2_NS_MIN }
    }

    /// Slots of the same phase, for a client that renews a lease every `interval_ns`.
    #[must_use]
    pub fn for_interval(self, interval_ns: u64) -> Self {
        let wanted_ns = interval_ns.saturating_mul(RENEWALS_MIN).clamp(1 << LOG2_NS_MIN, 1 << LOG2_NS_MAX);
        Self { log2_ns: wanted_ns.next_power_of_two().ilog2(), ..self }
    }

    /// The start of the slot in which a lease with this TTL is due `at`.
    #[must_use]
    pub fn start(self, at: Moment, ttl_ms: u32) -> Moment {
        let log2_of_part = |parts: u64| (u64::from(ttl_ms) * NS_PER_MS / parts).max(1).ilog2();
        let slot_ns: u64 = 1 << self.log2_ns.clamp(log2_of_part(TTL_PARTS_MAX), log2_of_part(TTL_PARTS_MIN));
        at.minus_ns(at.as_nanos().wrapping_sub(self.phase_ns.into()) & (slot_ns - 1))
    }
}
