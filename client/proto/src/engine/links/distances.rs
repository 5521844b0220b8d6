//! How far away the endpoints are, and which of them an attempt asks first.
//!
//! A majority is enough for a lease. The other endpoints are asked only if a reply takes longer than usual, or is
//! no grant. With three endpoints, this saves a third of the requests for a lease that is soon released.
//!
//! The client skips an endpoint with a clearly longer round trip, and measures that round trip again up to four times
//! a second. An endpoint that has refused the last request is asked in addition, so that the client sees it recover.

use super::link::Link;
use super::round_trip::RoundTrip;
use crate::engine::timing::Latency;
use crate::hash::hash;
use crate::membership::Membership;
use crate::name::LeaseName;
use crate::quorum::{ENDPOINTS_MAX, EndpointId, EndpointSet};
use crate::time::{Moment, NS_PER_MS};

/// An endpoint is asked last if its round trip exceeds twice the majority's by more than this...
const FAR_NS: u64 = NS_PER_MS;
/// ...or exceeds it by a quarter plus this. Less may be the noise of a busy machine, on which clients would disagree.
const NOISE_NS: u64 = 5 * NS_PER_MS;
/// An endpoint that this client has not asked for this long may have failed since.
const RECENT_NS: u64 = 250 * NS_PER_MS;
/// How often to measure a far endpoint again: after this many of its round trips, or this time if that is shorter. On a busy
/// machine, several measurements in a row can be a few milliseconds late.
const REMEASURE_TRIPS: u64 = 16;
const REMEASURE_NS: u64 = 250 * NS_PER_MS;

/// A view of the links that compares their round trips.
pub(crate) struct Distances<'a> {
    pub(super) links: &'a [Link],
    pub(super) membership: &'a Membership,
}

impl Distances<'_> {
    /// The majority to ask first. `None` if fewer reply as usual. An endpoint hangs after `hang_ns` without a reply.
    ///
    /// The name determines the order (rendezvous hashing), so that clients meet where its lock is, and can wait for
    /// it there. They leave out only endpoints that hang, are far away, or do not vote yet, which is the same for most
    /// clients.
    pub(crate) fn preferred(&self, now: Moment, name: &LeaseName, hang_ns: u64) -> Option<EndpointSet> {
        let majority = self.membership.quorum().majority() as usize;
        let near_ns = near_ns(self.of_majority(RoundTrip::least_ns));
        let stripe = u64::from(name.stripe());
        let mut ranks: Vec<_> = self
            .links
            .iter()
            .filter(|link| link.is_responsive() && link.calls().waited_ns(now) < hang_ns)
            .filter(|link| link.calls().round_trip().least_ns() <= near_ns)
            .filter(|link| self.membership.quarantined_until(link.id()) <= now)
            .filter_map(|link| {
                let server = self.membership.reply(link.id())?;
                Some((hash(server.id.bits(), stripe), link.id()))
            })
            .collect();
        ranks.sort_unstable();
        let first: EndpointSet = ranks.into_iter().take(majority).map(|(_, endpoint)| endpoint).collect();
        let is_refusing = |endpoint: EndpointId| self.links[endpoint.index()].is_refusing();
        (first.len() as usize >= majority && !first.iter().any(is_refusing)).then_some(first)
    }

    /// Whether the client has asked all of these endpoints lately.
    pub(crate) fn are_recent(&self, now: Moment, endpoints: EndpointSet) -> bool {
        endpoints.iter().all(|endpoint| self.links[endpoint.index()].calls().unasked_ns(now) < RECENT_NS)
    }

    /// Whether all endpoints vote, and are about equally far away. Other clients then probably leave none out, and all
    /// choose the same ones for a name.
    pub(crate) fn is_even(&self, now: Moment) -> bool {
        let nearest_ns =
            self.links.iter().map(|link| link.calls().round_trip().least_ns()).min().unwrap_or_default();
        self.links.iter().all(|link| {
            link.is_responsive()
                && !link.is_refusing()
                && link.calls().round_trip().least_ns() <= near_ns(nearest_ns)
                && self.membership.quarantined_until(link.id()) <= now
        })
    }

    /// Whether to measure an endpoint again that attempts leave out as far away. One stall may have made it seem so.
    #[inline]
    pub(super) fn is_doubtful(&self, now: Moment, link: &Link) -> bool {
        let least_ns = link.calls().round_trip().least_ns();
        least_ns > FAR_NS
            && !link.calls().has_batches()
            && link.calls().unasked_ns(now) >= least_ns.saturating_mul(REMEASURE_TRIPS).min(REMEASURE_NS)
            && least_ns > near_ns(self.majority_least_ns())
    }

    /// An endpoint's fastest reply of the last minute or so.
    pub(crate) fn least_ns(&self, endpoint: EndpointId) -> u64 {
        self.links[endpoint.index()].calls().round_trip().least_ns()
    }

    /// The same for the nearest majority: its distance, without any load.
    pub(crate) fn majority_least_ns(&self) -> u64 {
        self.of_majority(RoundTrip::least_ns)
    }

    /// How long the fastest majority has taken to reply lately.
    pub(crate) fn majority_ns(&self) -> u64 {
        self.of_majority(RoundTrip::recent_ns)
    }

    /// The same for the slowest endpoint that answers.
    pub(crate) fn slowest_ns(&self) -> u64 {
        let answering = self.links.iter().filter(|link| link.may_vote());
        answering.map(|link| link.calls().round_trip().recent_ns()).max().unwrap_or_default()
    }

    pub(crate) fn latency(&self) -> Latency {
        Latency { majority_ns: self.majority_ns(), slowest_ns: self.slowest_ns() }
    }

    /// A round trip of the fastest majority that grants locks. If there is none, it is that of the slowest endpoint that
    /// does.
    fn of_majority(&self, measure: impl Fn(&RoundTrip) -> u64) -> u64 {
        let mut round_trips_ns = [0; ENDPOINTS_MAX];
        let mut len = 0;
        let votes = |link: &&Link| self.membership.quarantined_until(link.id()) <= link.calls().answered_at();
        for link in self.links.iter().filter(|link| link.may_vote() && !link.is_refusing()).filter(votes) {
            round_trips_ns[len] = measure(link.calls().round_trip());
            len += 1;
        }
        round_trips_ns[..len].sort_unstable();
        round_trips_ns[len.min(self.membership.quorum().majority() as usize).saturating_sub(1)]
    }
}

/// The longest round trip that is not far beside this one.
fn near_ns(round_trip_ns: u64) -> u64 {
    round_trip_ns.saturating_add(round_trip_ns.saturating_add(FAR_NS).min(round_trip_ns / 4 + NOISE_NS))
}
