//! Support for the harness in `once/payments`: points at which it can end or pause a process, and rules
//! that it can break. Without the feature `verification`, this code does nothing.

/// A rule that is broken on purpose. A test run must detect this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(
    not(feature = "verification"),
    allow(dead_code, unreachable_pub, reason = "only the harness breaks rules")
)]
pub enum Mutation {
    /// After its lease expired, the work starts again without asking the outside party.
    RestartAfterExpiry,
    /// The outside call is made without checking the lease first.
    ActWithoutLease,
    /// The work runs in the caller's task, and ends with it.
    ReleaseOnHangUp,
    /// An event counts as delivered before the broker has confirmed it.
    MarkBeforeConfirmation,
    /// The reservation is repeated before each call.
    ReserveAgain,
}

#[cfg(feature = "verification")]
mod enabled {
    use std::sync::OnceLock;

    use super::Mutation;

    type Hook = Box<dyn Fn(&'static str) + Send + Sync>;

    static HOOK: OnceLock<Hook> = OnceLock::new();
    static BROKEN: OnceLock<Mutation> = OnceLock::new();

    /// Calls `hook` with the name of each point. Only the first call of this function has an effect.
    pub fn at_each_point(hook: impl Fn(&'static str) + Send + Sync + 'static) {
        drop(HOOK.set(Box::new(hook)));
    }

    /// Breaks a rule in this process. Only the first call has an effect.
    pub fn break_rule(mutation: Mutation) {
        BROKEN.get_or_init(|| mutation);
    }

    pub(crate) fn point(name: &'static str) {
        if let Some(hook) = HOOK.get() {
            hook(name);
        }
    }

    pub(crate) fn is_broken(mutation: Mutation) -> bool {
        BROKEN.get() == Some(&mutation)
    }
}

#[cfg(feature = "verification")]
pub use enabled::{at_each_point, break_rule};
#[cfg(feature = "verification")]
pub(crate) use enabled::{is_broken, point};

/// Does nothing.
#[cfg(not(feature = "verification"))]
pub(crate) const fn point(_: &'static str) {}

/// No rule is broken.
#[cfg(not(feature = "verification"))]
pub(crate) const fn is_broken(_: Mutation) -> bool {
    false
}

/// The points in the order in which a request passes them. Each is between two statements or calls.
#[cfg(feature = "verification")]
pub const POINTS: [&str; 12] = [
    // The lease is held, but no token is registered. This point does not exist if the row is the lease.
    "leased",
    // The token is registered. For a new request in steps, this is in the transaction that reserves.
    "registered",
    // In the transaction that reserves what the call needs. Only `Steps` have one.
    "reserved",
    // The record is PROCESSING.
    "begun",
    // The lease was checked for the last time. The outside call comes next.
    "acting",
    // The outside party has answered.
    "acted",
    "effect-saved",
    // In the transaction that writes the outcome.
    "locked",
    "written",
    "completed",
    // In the transaction that refuses a request and undoes its reservation.
    "undone",
    // After the commit, before the caller gets the answer.
    "committed",
];
