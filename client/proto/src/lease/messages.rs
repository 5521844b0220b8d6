//! The parameters of a held lease, and its events.

use std::fmt;

use crate::attempt::Grant;
use crate::quorum::Quorum;
use crate::slots::Slots;
use crate::time::Moment;

/// When a lease is renewed.
///
/// A lease that was handed over by its previous holder starts with at most half its TTL. With any of these settings,
/// the client extends it to the full TTL once, in the background, before a quarter of the TTL is left.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Renewal {
    /// In the background, at about half of the TTL. The first renewal may come after a quarter of it.
    #[default]
    Auto,
    /// Only when the holder calls `LeaseHandle::renew`.
    Manual,
    /// In the background, but only if the holder has reported progress since the last renewal. A stuck holder
    /// loses its lease.
    OnHeartbeat,
}

/// The parameters of a held lease.
#[derive(Clone, Copy, Debug)]
pub struct LeaseParams {
    /// The endpoints that vote.
    pub quorum: Quorum,
    /// The result of the attempt.
    pub grant: Grant,
    /// When the attempt won.
    pub granted: Moment,
    /// The TTL of the attempt.
    pub ttl_ms: u32,
    /// The longest TTL that the set allows. Grace locks use it.
    pub ttl_ms_max: u32,
    /// How long to wait for replies, in milliseconds.
    pub reply_timeout_ms: u32,
    /// How long rounds take: the 99th percentile, in nanoseconds. Zero if unknown.
    pub round_ns: u64,
    /// Whether other clients are likely to ask other endpoints first than this one does.
    pub others_ask_elsewhere: bool,
    /// When to renew the lease.
    pub renewal: Renewal,
    /// The lease is not renewed in the background after this moment.
    pub renew_until: Option<Moment>,
    /// Whether the holder wants to clean up if an operator ends the lease. It then lasts until its deadline.
    pub outlives_revocation: bool,
    /// Whether renewals are due at random moments, rather than at exactly half of the TTL.
    pub has_jitter: bool,
    /// Random bits for the jitter of renewals.
    pub jitter_seed: u64,
    /// The client's slots.
    pub slots: Slots,
}

/// Why a lease is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LossReason {
    /// No majority confirmed a renewal before the deadline.
    Expired,
    /// So many endpoints hold another lock that no majority is left.
    Taken,
    /// The lease reached its maximum hold time.
    HeldTooLong,
    /// Most endpoints' clocks seemed to be off. Either the holder's own clock stopped or jumped, or theirs jumped
    /// together, as those of containers on one machine do.
    ClockSuspect,
    /// An operator revoked the lease. `LeaseHandle::revocation` returns the reason.
    Revoked,
    /// An operator moved the endpoints to another set, or all of them lost their data.
    SetReplaced,
    /// The holder released the lease. This is not a loss, but the lease is over.
    Released,
    /// The client's endpoints turned out to belong to separate sets. Another one may have granted the same name.
    RivalSet,
}

impl fmt::Display for LossReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Expired => "no majority confirmed a renewal before the deadline",
            Self::Taken => "too many endpoints hold another lock",
            Self::HeldTooLong => "it reached its maximum hold time",
            Self::ClockSuspect => {
                "this machine's clock stopped or jumped, or the servers' clocks jumped together"
            }
            Self::Revoked => "an operator revoked it",
            Self::SetReplaced => "an operator moved the endpoints to another set, or all lost their data",
            Self::Released => "it was released",
            Self::RivalSet => {
                "the endpoints belong to separate sets, and another one may have granted it too"
            }
        })
    }
}

/// An event of a held lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseEvent {
    /// A renewal is due. Call [`HeldLease::start_renewal`](super::HeldLease::start_renewal) to start it.
    RenewalDue,
    /// A majority confirmed a renewal.
    Renewed {
        /// When the round started.
        t0: Moment,
        /// The previous deadline.
        old_deadline: Moment,
        /// Whether the round confirmed grace locks. The lease continues, but is degraded.
        grace: bool,
    },
    /// The newest renewal round, and all before it, ended without a majority. Another one follows if there is time.
    RenewalFailed {
        /// When the round started.
        t0: Moment,
    },
    /// The deadline is near and no renewal has succeeded.
    ExpiringSoon,
    /// The lease is over. This is final.
    Lost {
        /// The reason.
        reason: LossReason,
        /// The lease's last deadline.
        deadline: Moment,
    },
    /// The release has ended.
    Released {
        /// Whether a majority confirmed that the lock is gone. If not, the lock expires with its TTL.
        confirmed: bool,
    },
}
