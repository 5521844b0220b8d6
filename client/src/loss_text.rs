//! Why a lease was lost, in words.
//!
//! A lease that is not renewed has the reason `Expired`, whatever the cause, because programs and alerts match on that.
//! The errors' fields are public, so they cannot get another one. The process therefore remembers the causes of its latest
//! such errors, by the lease's name.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use leasehold_proto::engine::LeaseStatus;
use leasehold_proto::{LossReason, Renewal};

use crate::system::fork::PerProcess;
use crate::system::sync::lock;

const BACKLOG: &str = "its renewal waited too long in this client's own queues, although a majority of endpoints \
     answered; hold fewer leases with one client, or give them a longer TTL";
const PAUSED: &str = "this process or its machine was paused";
const NO_HEARTBEAT: &str = "its holder did not call heartbeat() in time, so it was not renewed; call that at least twice \
     in each TTL";
const NO_RENEWAL: &str = "its renewal is manual, and its holder did not call renew() in time";

/// An older error shows the general text of its reason.
const NAMES_MAX: usize = 1_024;

/// Names and their causes, the latest first.
type Causes = VecDeque<(String, Arc<str>)>;

static CAUSES: PerProcess<Mutex<Causes>> = PerProcess::new();

/// Why a lease with this status expires, if the cause is in this process.
pub(crate) const fn own_cause(status: &LeaseStatus, was_paused: bool) -> Option<&'static str> {
    match status.awaits_holder {
        _ if status.is_backlogged => Some(BACKLOG),
        _ if was_paused => Some(PAUSED),
        Some(Renewal::OnHeartbeat) => Some(NO_HEARTBEAT),
        Some(_) => Some(NO_RENEWAL),
        None => None,
    }
}

/// The text for a reason. `cause` is that of an expiry, if it is known.
pub(crate) fn describe(reason: LossReason, cause: Option<&str>) -> String {
    match (reason, cause) {
        (LossReason::Expired, Some(cause)) => cause.to_owned(),
        (LossReason::Expired, None) => {
            format!("{reason} (this process or the endpoints were paused, slow or cut off)")
        }
        _ => reason.to_string(),
    }
}

/// Records why the lease with this name has expired, just before an error about it is made.
pub(crate) fn remember(name: &str, cause: Option<Arc<str>>) {
    let mut causes = lock(CAUSES.get());
    causes.retain(|(other, _)| other != name);
    if let Some(cause) = cause {
        causes.truncate(NAMES_MAX - 1);
        causes.push_front((name.to_owned(), cause));
    }
}

/// The text for an error about the lease with this name.
pub(crate) fn explain(name: &str, reason: LossReason) -> String {
    let causes = lock(CAUSES.get());
    describe(reason, causes.iter().find(|(other, _)| other == name).map(|(_, cause)| &**cause))
}
