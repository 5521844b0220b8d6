//! Which endpoints an attempt asks first.
//!
//! A majority is enough for a lease. The other endpoints are asked only if a reply takes longer than usual, or is
//! no grant. With three endpoints, this saves a third of the requests for a lease that is soon released.
//!
//! The client skips an endpoint with a clearly longer round trip, and measures that round trip again up to four times
//! a second. An endpoint that has refused the last request is asked in addition, so that the client sees it recover.

use super::Engine;
use super::attempts::ANSWER_NS_MIN;
use super::link::Link;
use super::round_trip::RoundTrip;
use crate::hash::hash;
use crate::name::LeaseName;
use crate::quorum::{ENDPOINTS_MAX, EndpointId, EndpointSet};
use crate::time::{Moment, NS_PER_MS};

/// An endpoint is asked last if its round trip exceeds twice the majority's by more than this...
const FAR_NS: u64 = NS_PER_MS;
/// ...or exceeds it by a quarter plus this. Less may be the noise of a busy machine, on which clients would disagree.
const NOISE_NS: u64 = 5 * NS_PER_MS;
/// An endpoint that this client has not asked for this long may have failed since. The client then waits for only
/// two round trips before it asks the others. It sends few requests, so the additional ones hardly matter.
const RECENT_NS: u64 = 250 * NS_PER_MS;
/// An endpoint is not asked first while a reply is overdue: by this many times the usual wait...
const HANGS_FACTOR: u64 = 4;
/// ...and for at least this long.
const HANGS_NS_MIN: u64 = 20 * NS_PER_MS;
/// The longest wait for the first endpoints, however slow they have been. The others may be much faster.
const PATIENCE_NS_MAX: u64 = 200 * NS_PER_MS;
/// The most doublings of the time to wait.
const DOUBLINGS_MAX: u32 = 10;

/// How long to wait for the first endpoints, computed like TCP's retransmission timeout (RFC 6298).
#[derive(Debug, Default)]
pub struct Patience {
    /// How long their replies take, smoothed, and how much that varies. Zero before any reply.
    usual_ns: u64,
    deviation_ns: u64,
    /// How many times in a row a reply was late. Each one doubles the time: under load all replies are late, and
    /// asking more endpoints would add to it.
    late: u32,
}

impl Patience {
    /// The time to wait, in nanoseconds. Before any reply it derives from the round trip.
    pub fn wait_ns(&self, round_trip_ns: u64) -> u64 {
        let ns = match self.usual_ns {
            0 => round_trip_ns.saturating_mul(3),
            usual_ns => usual_ns.saturating_add(self.deviation_ns.saturating_mul(4)),
        };
        ns.saturating_mul(1 << self.late.min(DOUBLINGS_MAX))
    }

    /// Records how long the first endpoints took to decide an attempt.
    pub const fn handle_decision(&mut self, took_ns: u64) {
        self.late = 0;
        if self.usual_ns == 0 {
            self.usual_ns = took_ns;
            self.deviation_ns = took_ns / 2;
        } else {
            self.deviation_ns = (3 * self.deviation_ns + self.usual_ns.abs_diff(took_ns)) / 4;
            self.usual_ns = (7 * self.usual_ns + took_ns) / 8;
        }
    }

    /// Records that the others had to be asked, because a reply was late or missing.
    pub const fn handle_overdue(&mut self) {
        self.late = self.late.saturating_add(1);
    }
}

impl Engine {
    /// The endpoints to ask first, and how long to wait for them, in nanoseconds. These are all endpoints if fewer
    /// than a majority reply as usual, or if the client always asks all.
    ///
    /// The name determines the order (rendezvous hashing), so that clients meet where its lock is, and can wait for
    /// it there. They leave out only endpoints that hang, are far away, or do not vote yet, which is the same for most
    /// clients.
    pub(super) fn choose(&self, now: Moment, name: &LeaseName) -> (EndpointSet, u64) {
        let quorum = self.quorum();
        let majority = quorum.majority() as usize;
        let round_trip_ns = self.round_trip_ns();
        // The others must have time to reply, even to a caller that does not wait.
        let limit_ns =
            round_trip_ns.saturating_mul(2).clamp(ANSWER_NS_MIN / 2, PATIENCE_NS_MAX).min(self.late_ns() / 2);
        let patience_ns = self.patience.wait_ns(round_trip_ns).min(limit_ns);
        let hangs_ns = patience_ns.saturating_mul(HANGS_FACTOR).max(HANGS_NS_MIN);
        let near_ns = near_ns(self.of_majority(RoundTrip::least_ns));
        let stripe = u64::from(name.stripe());
        let mut ranks: Vec<_> = self
            .links
            .iter()
            .filter(|link| link.is_responsive() && link.waited_ns(now) < hangs_ns)
            .filter(|link| link.round_trip.least_ns() <= near_ns)
            .filter(|link| self.membership.quarantined_until(link.id) <= now)
            .filter_map(|link| {
                let server = self.membership.reply(link.id)?;
                Some((hash(server.id.bits(), stripe), link.id))
            })
            .collect();
        ranks.sort_unstable();
        let first: EndpointSet = ranks.into_iter().take(majority).map(|(_, endpoint)| endpoint).collect();
        let is_refusing = |endpoint: EndpointId| self.links[endpoint.index()].is_refusing;
        if self.params.asks_all || (first.len() as usize) < majority || first.iter().any(is_refusing) {
            return (quorum.all(), patience_ns);
        }
        let is_recent = |endpoint: EndpointId| self.links[endpoint.index()].unasked_ns(now) < RECENT_NS;
        let limit_ns = if first.iter().all(is_recent) { u64::MAX } else { round_trip_ns.saturating_mul(2) };
        (first, patience_ns.min(limit_ns))
    }

    /// Whether all endpoints vote, and are about equally far away. Other clients then probably leave none out, and all
    /// choose the same ones for a name.
    pub(super) fn is_even(&self, now: Moment) -> bool {
        let nearest_ns = self.links.iter().map(|link| link.round_trip.least_ns()).min().unwrap_or_default();
        self.links.iter().all(|link| {
            link.is_responsive()
                && !link.is_refusing
                && link.round_trip.least_ns() <= near_ns(nearest_ns)
                && self.membership.quarantined_until(link.id) <= now
        })
    }

    /// Whether to measure an endpoint again that attempts leave out as far away. One stall may have made it seem so.
    #[inline]
    pub(super) fn doubts_distance(&self, now: Moment, link: &Link) -> bool {
        let is_stale = link.flights.is_empty() && link.unasked_ns(now) >= RECENT_NS;
        is_stale
            && !self.attempts.is_empty()
            && link.round_trip.least_ns() > near_ns(self.of_majority(RoundTrip::least_ns))
    }

    /// How long the fastest majority has taken to reply lately.
    pub(super) fn round_trip_ns(&self) -> u64 {
        self.of_majority(RoundTrip::recent_ns)
    }

    /// After how long the reply of any endpoint that answers is late.
    pub(super) fn slowest_late_ns(&self) -> u64 {
        self.links.iter().filter(|link| link.may_vote()).map(Link::late_ns).max().unwrap_or_default()
    }

    /// A round trip of the fastest majority that grants locks. If there is none, it is that of the slowest endpoint that
    /// does.
    fn of_majority(&self, measure: impl Fn(&RoundTrip) -> u64) -> u64 {
        let mut round_trips_ns = [0; ENDPOINTS_MAX];
        let mut len = 0;
        let votes = |link: &&Link| self.membership.quarantined_until(link.id) <= link.answered_at();
        for link in self.links.iter().filter(|link| link.may_vote() && !link.is_refusing).filter(votes) {
            round_trips_ns[len] = measure(&link.round_trip);
            len += 1;
        }
        round_trips_ns[..len].sort_unstable();
        round_trips_ns[len.min(self.quorum().majority() as usize).saturating_sub(1)]
    }
}

/// The longest round trip that is not far beside this one.
fn near_ns(round_trip_ns: u64) -> u64 {
    round_trip_ns.saturating_add(round_trip_ns.saturating_add(FAR_NS).min(round_trip_ns / 4 + NOISE_NS))
}
