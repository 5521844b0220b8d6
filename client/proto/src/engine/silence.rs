//! When a silent connection is replaced. It may be dead without either end knowing, while a new one would work.
//!
//! Replacing it ends its calls, and costs several round trips. So the client waits for `silence_ms_max`, unless a
//! lease needs a reply sooner.

use std::collections::BTreeSet;

use super::Engine;
use super::link::Link;
use super::messages::{Event, LeaseId};
use crate::time::Moment;

/// The round trips from replacing a connection to a confirmed renewal: TCP, TLS, login, admission and the renewal
/// itself, with some to spare.
const RECOVERY_ROUND_TRIPS: u64 = 12;
/// A connection is silent only if a reply takes this many times as long as its round trip.
const SILENT_ROUND_TRIPS: u64 = 4;

/// Leases whose renewal is due and not yet confirmed, by the moment at which they stop waiting for silent connections.
pub(super) type Unconfirmed = BTreeSet<(Moment, LeaseId)>;

/// How long a renewal that is due at `now` waits for a silent connection: a third of the time that the lease has left,
/// or less if a new connection needs the rest.
pub(super) fn patience_ends(now: Moment, deadline: Moment, round_trip_ns: u64) -> Moment {
    let latest = deadline.minus_ns(round_trip_ns.saturating_mul(RECOVERY_ROUND_TRIPS));
    now.plus_ns(deadline.ns_since(now) / 3).min(latest).max(now)
}

impl Engine {
    /// When to replace a link's connection for the sake of a lease, unless a reply arrives first.
    ///
    /// Only a connection that has replied before is replaced early. So a slow network or a busy endpoint costs one
    /// connection, after which the client knows the new round trip.
    pub(super) fn replace_at(&self, link: &Link) -> Option<Moment> {
        let &(needed_at, _) = self.unconfirmed.first()?;
        // A reply may have arrived while this process was paused.
        let since = link.unanswered_since()?.max(self.resumed_at);
        let silent_ns = self.late_ns().max(link.round_trip_ns().saturating_mul(SILENT_ROUND_TRIPS));
        (link.round_trip_ns() > 0).then(|| since.plus_ns(silent_ns).max(needed_at))
    }

    /// Replaces the silent connections that a lease cannot wait for.
    pub(super) fn replace_silent(&mut self, now: Moment) {
        for place in 0..self.links.len() {
            if self.replace_at(&self.links[place]).is_some_and(|at| at <= now) {
                self.links[place].give_up_connection();
                self.events.push_back(Event::Reconnect(self.links[place].id));
            }
        }
    }
}
