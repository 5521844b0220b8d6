//! Reports about what a client does, for metrics and logs.

use std::time::Duration;

use crate::error::AcquireError;
use leasehold_proto::LossReason;

/// Receives reports about acquisitions, attempts, renewals and losses. By default, all methods do nothing.
///
/// Calls run one at a time, in rounds of 10 ms, on a thread that all observers of the process share.
/// With endpoints in memory, they run on the runtime that connected. A slow observer delays other observers,
/// but no lease. When 65,536 reports are waiting, new ones are dropped. An observer that panics still gets
/// later reports.
pub trait Observer: Send + Sync + 'static {
    /// A call of [`acquire`](crate::LeaseRequest::acquire) has returned or was dropped, however many attempts, names
    /// or slots it took. `try_acquire`, `run` and elections call it too.
    fn on_acquisition(&self, report: &AcquisitionReport) {
        let _ = report;
    }

    /// An attempt to acquire a lease has ended, or a queued caller is about to ask again (reported as `Held`).
    fn on_attempt(&self, report: &AttemptReport) {
        let _ = report;
    }

    /// A renewal round has ended.
    fn on_renewal(&self, report: &RenewalReport) {
        let _ = report;
    }

    /// A lease was lost.
    fn on_loss(&self, report: &LossReport) {
        let _ = report;
    }
}

/// A whole acquisition, as its caller saw it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct AcquisitionReport {
    /// The name that was requested: the first, if there are several. Empty if the name is invalid.
    pub name: String,
    /// How the acquisition ended.
    pub outcome: AcquisitionOutcome,
    /// The time from the call to its end, with all waits for other holders and for endpoints.
    pub latency: Duration,
}

/// How an acquisition ended. [`AcquireError`] explains the refusals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum AcquisitionOutcome {
    /// The caller got the lease.
    Granted,
    /// The lease was still held when the wait ended.
    Held,
    /// Too few endpoints voted.
    NoQuorum,
    /// A majority granted the lease too late.
    ValidityExhausted,
    /// The client sent no request within the wait.
    Overloaded,
    /// A scheduled job has started in this period, or may have.
    Skipped,
    /// The request is wrong, for example its name or its TTL.
    Invalid,
    /// The client is shut down.
    Shutdown,
    /// The caller dropped the future.
    Cancelled,
}

impl AcquisitionOutcome {
    /// The variant's name in snake case, like `no_quorum`, for labels and attributes.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Granted => "granted",
            Self::Held => "held",
            Self::NoQuorum => "no_quorum",
            Self::ValidityExhausted => "validity_exhausted",
            Self::Overloaded => "overloaded",
            Self::Skipped => "skipped",
            Self::Invalid => "invalid",
            Self::Shutdown => "shutdown",
            Self::Cancelled => "cancelled",
        }
    }
}

impl From<&AcquireError> for AcquisitionOutcome {
    fn from(error: &AcquireError) -> Self {
        match error {
            AcquireError::Held { .. } => Self::Held,
            AcquireError::NoQuorum { .. } => Self::NoQuorum,
            AcquireError::ValidityExhausted { .. } => Self::ValidityExhausted,
            AcquireError::Overloaded { .. } => Self::Overloaded,
            AcquireError::AlreadyStarted { .. }
            | AcquireError::RunFailed { .. }
            | AcquireError::StartUnknown { .. } => Self::Skipped,
            AcquireError::Name(_)
            | AcquireError::Config(_)
            | AcquireError::TtlTooLong { .. }
            | AcquireError::Forked => Self::Invalid,
            AcquireError::Shutdown => Self::Shutdown,
        }
    }
}

/// An attempt to acquire a lease. A caller that waits makes many.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct AttemptReport {
    /// The lease's name.
    pub name: String,
    /// How the attempt ended.
    pub outcome: AttemptOutcome,
    /// The time from just before the first request until the decision.
    pub latency: Duration,
    /// The time from the first reply to the deciding one. `None` if no reply came.
    pub first_to_deciding: Option<Duration>,
}

/// How an attempt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum AttemptOutcome {
    /// The lease was granted.
    Won,
    /// Another client holds the lease.
    Held,
    /// Too few endpoints voted, or the TTL is longer than they allow.
    NoQuorum,
    /// A majority granted the lease too late.
    ValidityExhausted,
    /// The caller dropped the future.
    Cancelled,
}

/// A renewal round.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RenewalReport {
    /// The lease's name.
    pub name: String,
    /// Whether a majority confirmed in time.
    pub succeeded: bool,
    /// Whether the round confirmed a grace lock. The lease continues, but is degraded.
    pub grace: bool,
    /// The time from just before the first request until the decision.
    pub latency: Duration,
    /// The time that the lease had left without this renewal, when the round was decided.
    pub slack: Duration,
}

/// A lost lease.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LossReport {
    /// The lease's name.
    pub name: String,
    /// Why it was lost.
    pub reason: LossReason,
    /// How late the holder was notified after the deadline, at which its locks may expire. Zero if it was notified
    /// before. The deadline is 5 ms after [`valid_until`](crate::LeaseHandle::valid_until).
    pub after_deadline: Duration,
}
