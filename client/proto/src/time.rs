//! Moments on the holder's own clock.

use std::num::NonZeroU64;

/// A moment on the holder's clock, in nanoseconds since that clock's origin.
///
/// The origin is arbitrary, so never compare the moments of two clocks. All arithmetic saturates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Moment(
    /// The nanoseconds plus one. The niche keeps `Option<Moment>` at 8 bytes, and there may be very many
    /// leases.
    NonZeroU64,
);

/// Nanoseconds in a millisecond.
pub(crate) const NS_PER_MS: u64 = 1_000_000;

impl Moment {
    /// The moment `ns` nanoseconds after the clock's origin.
    #[must_use]
    pub const fn from_nanos(ns: u64) -> Self {
        Self(NonZeroU64::MIN.saturating_add(ns))
    }

    /// Nanoseconds since the clock's origin.
    #[must_use]
    pub const fn as_nanos(self) -> u64 {
        self.0.get() - 1
    }

    /// The moment `ns` nanoseconds later.
    #[must_use]
    pub const fn plus_ns(self, ns: u64) -> Self {
        Self(self.0.saturating_add(ns))
    }

    /// The moment `ms` milliseconds later.
    #[must_use]
    pub const fn plus_ms(self, ms: u64) -> Self {
        self.plus_ns(ms.saturating_mul(NS_PER_MS))
    }

    /// The moment `ns` nanoseconds earlier, or the origin if that would be before it.
    #[must_use]
    pub const fn minus_ns(self, ns: u64) -> Self {
        Self::from_nanos(self.as_nanos().saturating_sub(ns))
    }

    /// Rounds down to a multiple of `step_ns`, which must not be zero.
    #[must_use]
    pub const fn round_down(self, step_ns: u64) -> Self {
        Self::from_nanos(self.as_nanos() - self.as_nanos() % step_ns)
    }

    /// Nanoseconds from `earlier` to this moment. Zero if `earlier` is later.
    #[must_use]
    pub const fn ns_since(self, earlier: Self) -> u64 {
        self.0.get().saturating_sub(earlier.0.get())
    }
}

/// The clock's origin.
impl Default for Moment {
    fn default() -> Self {
        Self::from_nanos(0)
    }
}
