//! Starts renewals: when the token bucket allows it, and the links can send them.

use super::expected::Expected;
use super::messages::LeaseId;
use super::{Engine, Subject};
use crate::lease::HeldLease;
use crate::round_times::RoundTimes;
use crate::time::{Moment, NS_PER_MS};

impl Subject {
    /// How long a round of this lease may take, in nanoseconds. A round fails at its timeout, so a longer time is that of
    /// an outage. Planning for it would multiply the renewals just when the endpoints have returned.
    pub(super) fn round_ns(&self, rounds: &RoundTimes, round_trip_ns: u64) -> u64 {
        rounds.expected_ns().max(round_trip_ns).min(u64::from(self.timeout_ms) * NS_PER_MS)
    }
}

impl Engine {
    /// Starts a renewal.
    pub(super) fn renew(&mut self, now: Moment, id: LeaseId) {
        let (longest_ms, round_trip_ns) = (self.ttl_ms_longest(), self.round_trip_ns());
        let Some(held) = self.leases.get_mut(&id).filter(|held| held.machine.loss().is_none()) else {
            return;
        };
        let ttl_ms = held.ttl.ms(&self.rounds, longest_ms);
        let round_ns = held.subject.round_ns(&self.rounds, round_trip_ns);
        held.leave_turn(id, &mut self.limiter);
        held.await_renewal(now, id, round_trip_ns, &mut self.unconfirmed);
        self.drive_lease(now, id, |machine, now| machine.start_renewal(now, ttl_ms, round_ns));
    }

    /// Starts the renewals that the limiter allows, as long as a majority of links would send them with their next batch.
    /// The others keep waiting there: a round that began now would only lose time, and be repeated before it was sent.
    pub(super) fn start_renewals(&mut self, now: Moment) {
        let majority = self.quorum().majority() as usize;
        loop {
            let responsive = self.links.iter().filter(|link| link.is_responsive());
            let has_room =
                |deadline| responsive.filter(|link| link.queue.has_room(deadline)).count() >= majority;
            let Some(id) = self.limiter.poll_ready(now, has_room) else { return };
            let Some(held) = self.leases.get_mut(&id).expected() else { continue };
            held.turn = None;
            if held.machine.handle_turn(now) {
                self.renew(now, id);
            }
        }
    }

    /// Renews leases whose renewals failed during an outage.
    pub(super) fn resume_renewals(&mut self, now: Moment) {
        let late = self.leases.iter().filter(|(_, held)| held.machine.is_unconfirmed());
        let late: Vec<LeaseId> = late.map(|(&id, _)| id).collect();
        for id in late {
            self.drive_lease(now, id, HeldLease::handle_contact);
        }
    }

    /// Whether a lease is about to end, and this client has not sent its renewal although a majority answers.
    pub(super) fn is_backlogged(&self, now: Moment, id: LeaseId) -> bool {
        let Some(held) = self.leases.get(&id).filter(|held| held.machine.warn_at() <= now) else {
            return false;
        };
        let Some(awaited) = held.awaited else { return false };
        let (majority, deadline) = (self.quorum().majority() as usize, held.machine.deadline());
        // An endpoint may hang without having timed out yet.
        let since = awaited.since.max(now.minus_ns(deadline.ns_since(held.machine.warn_at())));
        let answering = self.links.iter().filter(|link| link.is_responsive() && link.answered_at() > since);
        let sent =
            answering.clone().filter(|link| held.turn.is_none() && !link.queue.has_renewal(id, deadline));
        sent.count() < majority && answering.count() >= majority
    }
}
