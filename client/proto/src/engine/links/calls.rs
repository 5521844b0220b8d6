//! The calls in flight to one endpoint, when the next may follow, and what their replies show.
//!
//! Batches grow with the load, not with the round trip. Enough batches are in flight to fill the round trip.
//! Further requests wait, and leave together when the next reply arrives, or after a short gap.
//! So a link carries 96 renewals per round trip on loopback, and up to 1,536 if a round trip takes 7 ms or more.

use std::collections::VecDeque;

use super::request::QueuedRequest;
use super::round_trip::RoundTrip;
use crate::engine::messages::CallId;
use crate::time::{Moment, NS_PER_MS};
use crate::wire::BATCH_LEN_MAX;

/// The limits on batches in flight to one endpoint. Two are allowed even on the fastest network, so that the next
/// one already waits at the server.
const FLIGHTS_MIN: usize = 2;
const FLIGHTS_MAX: usize = 32;
/// With this many in flight, small batches are spread over the round trip.
const UNPACED_MAX: usize = 8;
/// One batch may be in flight for each 200 us of the round trip. More calls would delay the other requests by
/// more than they save.
const FLIGHT_NS: u64 = 200_000;
/// Beyond that, a batch may follow the last one after this time, because the network may have become slower. Only a full
/// batch follows soon: in an overload, the others must grow.
const GAP_NS: u64 = 100 * NS_PER_MS;
const FULL_GAP_NS: u64 = 10 * NS_PER_MS;
/// How often to try an endpoint that does not reply.
const PROBE_MS: u64 = 100;

/// A batch in flight.
#[derive(Debug)]
pub(super) struct Flight {
    call: CallId,
    pub(super) sent: Moment,
    /// The connection used.
    pub(super) epoch: Option<u64>,
    pub(super) requests: Vec<QueuedRequest>,
    /// The requests that have timed out, as a bit set.
    timed_out: u64,
    /// When the next request times out.
    timeout_at: Option<Moment>,
}

impl Flight {
    pub(super) fn new(call: CallId, sent: Moment, epoch: Option<u64>, requests: Vec<QueuedRequest>) -> Self {
        const { assert!(BATCH_LEN_MAX <= 64, "a bit for each request") };
        let mut flight = Self { call, sent, epoch, requests, timed_out: 0, timeout_at: None };
        flight.plan_timeout();
        flight
    }

    /// The next request that has timed out. Its endpoint may still reply.
    fn poll_timed_out(&mut self, now: Moment) -> Option<&QueuedRequest> {
        self.timeout_at.filter(|&at| at <= now)?;
        let index = (0..self.requests.len())
            .find(|&index| self.is_waited_for(index) && self.request_timeout(index) <= now)?;
        self.timed_out |= 1 << index;
        self.plan_timeout();
        self.requests.get(index)
    }

    fn is_waited_for(&self, index: usize) -> bool {
        self.timed_out & (1 << index) == 0
    }

    fn request_timeout(&self, index: usize) -> Moment {
        self.sent.plus_ms(self.requests[index].timeout_ms.into())
    }

    fn plan_timeout(&mut self) {
        let indexes = (0..self.requests.len()).filter(|&index| self.is_waited_for(index));
        self.timeout_at = indexes.map(|index| self.request_timeout(index)).min();
    }
}

/// The calls to one endpoint.
#[derive(Debug, Default)]
pub(super) struct Calls {
    flights: VecDeque<Flight>,
    /// The pending request to join, and when it was sent.
    join: Option<(CallId, Moment)>,
    /// When the last batch was sent.
    sent_at: Moment,
    round_trip: RoundTrip,
    /// When the first unanswered call was sent. `None` if a later one was answered.
    silent_since: Option<Moment>,
    answered_at: Moment,
    /// When the latest call was sent that has been answered.
    answered_sent: Moment,
}

impl Calls {
    pub(super) const fn round_trip(&self) -> &RoundTrip {
        &self.round_trip
    }

    pub(super) fn has_batches(&self) -> bool {
        !self.flights.is_empty()
    }

    /// Whether a request to join is pending, and likely to be answered.
    pub(super) const fn expects_join(&self) -> bool {
        self.join.is_some() && !self.is_silent()
    }

    /// The requests in flight.
    pub(super) fn requests(&self) -> impl Iterator<Item = &QueuedRequest> {
        self.flights.iter().flat_map(|flight| &flight.requests)
    }

    /// When the last reply arrived.
    pub(super) const fn answered_at(&self) -> Moment {
        self.answered_at
    }

    /// When the last batch was sent or the last reply arrived.
    pub(super) fn active_at(&self) -> Moment {
        self.sent_at.max(self.answered_at)
    }

    /// Whether the last call got no reply.
    pub(super) const fn is_silent(&self) -> bool {
        self.silent_since.is_some()
    }

    /// How long the oldest call in flight has been waiting for its reply.
    pub(super) fn waited_ns(&self, now: Moment) -> u64 {
        self.flights.front().map_or(0, |flight| now.ns_since(flight.sent))
    }

    /// How long this client has not asked the endpoint: from its last reply to the oldest call in flight, or until now.
    pub(super) fn unasked_ns(&self, now: Moment) -> u64 {
        self.flights.front().map_or(now, |flight| flight.sent).ns_since(self.answered_at)
    }

    /// When the next batch may be sent over the connection `epoch`. `None` if a call must end first.
    pub(super) fn send_at(&self, epoch: Option<u64>, is_full: bool) -> Option<Moment> {
        if self.is_silent() {
            return self.flights.is_empty().then(|| self.sent_at.plus_ms(PROBE_MS));
        }
        let limit = usize::try_from(self.round_trip.pace_ns() / FLIGHT_NS).unwrap_or(FLIGHTS_MAX);
        let limit = limit.clamp(FLIGHTS_MIN, FLIGHTS_MAX);
        let gap_ns = match self.awaited_len(epoch) {
            FLIGHTS_MAX.. => return None,
            len if len >= limit && is_full => FULL_GAP_NS,
            len if len >= limit => GAP_NS,
            // Small batches must not use up all places early in a long round trip, or requests would wait for its end.
            UNPACED_MAX.. if !is_full => self.round_trip.pace_ns() / (FLIGHTS_MAX - UNPACED_MAX) as u64,
            _ => 0,
        };
        Some(self.sent_at.plus_ns(gap_ns))
    }

    /// The batches in flight over the current connection. Those of a broken one may end only with their timeout, and must
    /// not hold renewals back meanwhile. Nor must those that a later reply has overtaken.
    fn awaited_len(&self, epoch: Option<u64>) -> usize {
        let is_awaited = |flight: &&Flight| flight.epoch == epoch && flight.sent >= self.answered_sent;
        self.flights.iter().filter(is_awaited).count()
    }

    pub(super) fn begin_batch(&mut self, flight: Flight) {
        self.sent_at = flight.sent;
        self.flights.push_back(flight);
    }

    pub(super) fn end_batch(&mut self, call: CallId) -> Option<Flight> {
        self.flights.remove(self.flights.iter().position(|flight| flight.call == call)?)
    }

    pub(super) const fn begin_join(&mut self, now: Moment, call: CallId) {
        self.join = Some((call, now));
    }

    /// Returns when the call was sent. `None` if that was over an earlier connection, which says nothing about this one.
    pub(super) fn end_join(&mut self, call: CallId) -> Option<Moment> {
        self.join.take_if(|(current, _)| *current == call).map(|(_, sent)| sent)
    }

    /// Records the reply to any call.
    pub(super) fn handle_reply(&mut self, now: Moment, sent: Moment) {
        self.silent_since = None;
        self.answered_at = now;
        self.answered_sent = self.answered_sent.max(sent);
        self.round_trip.handle_reply(now, now.ns_since(sent));
    }

    /// Handles a call without a reply.
    pub(super) fn handle_silence(&mut self, sent: Moment) {
        if self.answered_at <= sent {
            self.silent_since.get_or_insert(sent);
        }
    }

    /// Since when the client has been waiting for any reply over the connection `epoch`. `None` if it is not waiting.
    pub(super) fn unanswered_since(&self, epoch: Option<u64>) -> Option<Moment> {
        let batch = self.flights.iter().find(|flight| flight.epoch == epoch).map(|flight| flight.sent);
        let sent = [self.silent_since, batch, self.join.map(|(_, sent)| sent)].into_iter().flatten().min()?;
        Some(sent.max(self.answered_at))
    }

    /// Handles a new connection. The end of the old one answers the calls in flight over it.
    pub(super) const fn handle_new_connection(&mut self) {
        self.join = None;
        self.silent_since = None;
        self.round_trip.handle_new_connection();
    }

    /// When the next request times out.
    pub(super) fn poll_timeout(&self) -> Option<Moment> {
        self.flights.iter().filter_map(|flight| flight.timeout_at).min()
    }

    /// The next request that has timed out.
    pub(super) fn poll_timed_out(&mut self, now: Moment) -> Option<&QueuedRequest> {
        self.flights.iter_mut().find_map(|flight| flight.poll_timed_out(now))
    }
}
