//! Why a lease was lost, in words.
//!
//! If the client's own queues cost a lease, its reason is `Expired` all the same, because programs and alerts match on
//! that. The errors' fields are public, so they cannot get another one. The process therefore remembers the names that its
//! latest such errors were about.

use std::collections::VecDeque;
use std::sync::Mutex;

use leasehold_proto::LossReason;

use crate::system::fork::PerProcess;
use crate::system::sync::lock;

/// What is wrong if the client's own queues cost a lease, and what to do.
pub(crate) const BACKLOG: &str = "its renewal waited too long in this client's own queues, although a majority of endpoints \
     answered; hold fewer leases with one client, or give them a longer TTL";

/// An older error shows the general text of its reason.
const NAMES_MAX: usize = 1_024;

static BACKLOGGED: PerProcess<Mutex<VecDeque<String>>> = PerProcess::new();

/// Records whether a backlog has cost the lease with this name, just before an error about it is made.
pub(crate) fn remember(name: &str, is_backlogged: bool) {
    let mut names = lock(BACKLOGGED.get());
    names.retain(|other| other != name);
    if is_backlogged {
        names.truncate(NAMES_MAX - 1);
        names.push_front(name.to_owned());
    }
}

/// The text for an error about the lease with this name.
pub(crate) fn explain(name: &str, reason: LossReason) -> String {
    let is_backlogged =
        reason == LossReason::Expired && lock(BACKLOGGED.get()).iter().any(|other| other == name);
    if is_backlogged { BACKLOG.to_owned() } else { reason.to_string() }
}
