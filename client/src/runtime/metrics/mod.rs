//! The metrics of one client, for Prometheus.
//!
//! Only its drivers write them, with relaxed atomics. Any thread may read them. `histogram`: fixed buckets.
//! `view`: what users read. `families`: names and help texts. `text`: the output format.

pub mod exposition;
mod families;
mod histogram;
mod text;
mod view;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};

use leasehold_proto::engine::Refusal;
use leasehold_proto::{AttemptFailure, Engine, LossReason};

pub(crate) use self::families::SetView;
use self::histogram::{Histogram, RATIO_BOUNDS, TIME_BOUNDS_NS};
pub use self::view::Metrics;

/// Defines an enum whose variants are the values of one label.
macro_rules! label {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $value:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug)]
        pub(crate) enum $name { $($variant,)+ }

        impl $name {
            const VALUES: &[&'static str] = &[$($value,)+];
        }
    };
}

label! {
    /// How an acquisition or one of its attempts ended.
    Outcome {
        Granted = "granted",
        Held = "held",
        NoQuorum = "no_quorum",
        ValidityExhausted = "validity_exhausted",
        Cancelled = "cancelled",
        Overloaded = "overloaded",
        Shutdown = "shutdown",
    }
}

label! {
    /// How a round of renewal ended.
    RenewalOutcome {
        Confirmed = "confirmed",
        Grace = "grace",
        Failed = "failed",
    }
}

label! {
    /// Why a lease was lost.
    Loss {
        Expired = "expired",
        Taken = "taken",
        HeldTooLong = "held_too_long",
        ClockSuspect = "clock_suspect",
        SetReplaced = "set_replaced",
        Revoked = "revoked",
        RivalSet = "rival_set",
    }
}

/// One counter per value of a label.
type Counts<const N: usize> = [AtomicU64; N];

/// The metrics of one client since it was created.
#[derive(Debug)]
pub(crate) struct Counters {
    acquisitions: Counts<{ Outcome::VALUES.len() }>,
    attempts: Counts<{ Outcome::VALUES.len() }>,
    hand_overs: AtomicU64,
    renewals: Counts<{ RenewalOutcome::VALUES.len() }>,
    losses: Counts<{ Loss::VALUES.len() }>,
    unconfirmed_releases: AtomicU64,
    renewals_delayed: AtomicU64,
    renewal_delay_ns: AtomicU64,
    acquire_ns: Histogram,
    wait_ns: Histogram,
    hold_ns: Histogram,
    renewal_ns: Histogram,
    renewal_slack: Histogram,
    held: AtomicU64,
    degraded: AtomicU64,
    short: AtomicU64,
    waiters: AtomicU64,
    renewals_due: AtomicU64,
}

/// What one engine has last added to the [`Counters`], which the engines of a directory and its sets share.
pub(crate) type Copied = [u64; 7];

/// The metrics of one set.
#[derive(Debug)]
pub(crate) struct SetCounters {
    /// One histogram per endpoint, in the order of the configuration.
    request_ns: Vec<Histogram>,
    pub(super) majority: AtomicU64,
    /// Whether refused passwords, rights, certificates or databases leave no majority.
    pub(super) is_denied: AtomicBool,
    /// How many of the latest attempts in a row have found too few votes.
    pub(super) missed_quorums: AtomicU64,
    /// The first warning of listed endpoints that are no members.
    pub(super) list_warning: Mutex<Option<String>>,
    /// The first warning that this client has created a set.
    pub(super) creation_warning: OnceLock<String>,
    /// The first warning of a job's start without a copy.
    pub(super) job_warning: OnceLock<String>,
}

fn add(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

fn read(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}

fn times() -> Histogram {
    Histogram::new(&TIME_BOUNDS_NS, 1e9)
}

impl SetCounters {
    pub(crate) fn new(endpoints: usize) -> Self {
        Self {
            request_ns: (0..endpoints).map(|_| times()).collect(),
            // Zero until the driver's first turn would make a client without any endpoint look ready.
            majority: AtomicU64::new(endpoints as u64 / 2 + 1),
            is_denied: AtomicBool::default(),
            missed_quorums: AtomicU64::default(),
            list_warning: Mutex::new(None),
            creation_warning: OnceLock::new(),
            job_warning: OnceLock::new(),
        }
    }

    /// Records how long an endpoint took to answer a batch, or how long the client waited for it.
    pub(crate) fn count_request(&self, endpoint: usize, took_ns: u64) {
        self.request_ns[endpoint].record(took_ns);
    }
}

impl Counters {
    pub(crate) fn new() -> Self {
        Self {
            acquisitions: Default::default(),
            attempts: Default::default(),
            hand_overs: AtomicU64::default(),
            renewals: Default::default(),
            losses: Default::default(),
            unconfirmed_releases: AtomicU64::default(),
            renewals_delayed: AtomicU64::default(),
            renewal_delay_ns: AtomicU64::default(),
            acquire_ns: times(),
            wait_ns: times(),
            hold_ns: times(),
            renewal_ns: times(),
            renewal_slack: Histogram::new(&RATIO_BOUNDS, 1e3),
            held: AtomicU64::default(),
            degraded: AtomicU64::default(),
            short: AtomicU64::default(),
            waiters: AtomicU64::default(),
            renewals_due: AtomicU64::default(),
        }
    }

    /// Counts a finished attempt. An attempt that waited for a hand-over does not show how fast endpoints
    /// reply, so its time is not recorded.
    pub(crate) fn count_attempt(&self, failure: Option<AttemptFailure>, handed_over: bool, took_ns: u64) {
        add(&self.attempts[failure.map_or(Outcome::Granted, Outcome::from) as usize]);
        match (failure, handed_over) {
            (None, true) => add(&self.hand_overs),
            (None, false) => self.acquire_ns.record(took_ns),
            _ => {}
        }
    }

    /// Counts a granted acquisition and the time the caller waited.
    pub(crate) fn count_grant(&self, waited_ns: u64) {
        add(&self.acquisitions[Outcome::Granted as usize]);
        self.wait_ns.record(waited_ns);
    }

    /// Counts an acquisition that was refused or cancelled.
    pub(crate) fn count_refusal(&self, outcome: Outcome) {
        add(&self.acquisitions[outcome as usize]);
    }

    /// Counts a finished renewal round.
    pub(crate) fn count_renewal(&self, outcome: RenewalOutcome, took_ns: u64) {
        add(&self.renewals[outcome as usize]);
        self.renewal_ns.record(took_ns);
    }

    /// Records how much of the TTL was left when a renewal was confirmed.
    pub(crate) fn record_slack(&self, left_ns: u64, ttl_ns: u64) {
        self.renewal_slack.record(left_ns.saturating_mul(1_000) / ttl_ns.max(1));
    }

    /// Counts a lease that ended, and the time it was held.
    pub(crate) fn count_end(&self, reason: LossReason, held_ns: u64) {
        self.hold_ns.record(held_ns);
        let loss = match reason {
            LossReason::Expired => Loss::Expired,
            LossReason::Taken => Loss::Taken,
            LossReason::HeldTooLong => Loss::HeldTooLong,
            LossReason::ClockSuspect => Loss::ClockSuspect,
            LossReason::SetReplaced => Loss::SetReplaced,
            LossReason::RivalSet => Loss::RivalSet,
            LossReason::Revoked => Loss::Revoked,
            LossReason::Released => return,
            // The enum is non-exhaustive, so the compiler cannot ask for the label of a new reason.
            _ => return debug_assert!(false, "{reason:?} has no label"),
        };
        add(&self.losses[loss as usize]);
    }

    /// Counts a release that no majority confirmed in time.
    pub(crate) fn count_unconfirmed_release(&self) {
        add(&self.unconfirmed_releases);
    }

    /// Copies what the engine counts itself, and the numbers of degraded leases and of those short of a lock.
    pub(crate) fn copy(&self, engine: &Engine, degraded: usize, short: usize, copied: &mut Copied) {
        let delays = engine.renewal_delays();
        let values = [
            (&self.held, engine.held_count() as u64),
            (&self.degraded, degraded as u64),
            (&self.short, short as u64),
            (&self.waiters, engine.waiting_count() as u64),
            (&self.renewals_due, engine.due_renewal_count() as u64),
            (&self.renewals_delayed, delays.renewals),
            (&self.renewal_delay_ns, delays.total_ns),
        ];
        for (&(counter, value), last) in values.iter().zip(copied) {
            if value != *last {
                counter.fetch_add(value.wrapping_sub(std::mem::replace(last, value)), Ordering::Relaxed);
            }
        }
    }
}

impl From<AttemptFailure> for Outcome {
    fn from(failure: AttemptFailure) -> Self {
        match failure {
            AttemptFailure::Held { .. } => Self::Held,
            AttemptFailure::NoQuorum | AttemptFailure::TtlTooLong { .. } => Self::NoQuorum,
            AttemptFailure::ValidityExhausted => Self::ValidityExhausted,
            AttemptFailure::Cancelled => Self::Cancelled,
        }
    }
}

impl From<&Refusal> for Outcome {
    fn from(refusal: &Refusal) -> Self {
        match refusal {
            Refusal::Attempt { failure, .. } => (*failure).into(),
            Refusal::OtherSet => Self::NoQuorum,
            Refusal::Overloaded => Self::Overloaded,
            Refusal::Shutdown => Self::Shutdown,
        }
    }
}
