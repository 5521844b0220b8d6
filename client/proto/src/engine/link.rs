//! The link to one endpoint: its queue of requests, and the batches in flight.
//!
//! Batches grow with the load, not with the round trip. Enough batches are in flight to fill the round trip.
//! Further requests wait, and leave together when the next reply arrives.

use std::collections::VecDeque;

use super::messages::{CallId, SessionState};
use super::request_queue::{QueuedRequest, ReplyTo, RequestQueue};
use super::session::Session;
use crate::quorum::EndpointId;
use crate::time::Moment;
use crate::wire::BATCH_LEN_MAX;
use crate::wire::operation::{Action, Reply, Round};

/// The limits on batches in flight to one endpoint. Two are allowed even on the fastest network, so that the next
/// one already waits at the server.
const FLIGHTS_MIN: usize = 2;
const FLIGHTS_MAX: usize = 32;
/// One batch may be in flight for each 200 us of the round trip. More calls would delay the other requests by
/// more than they save.
const FLIGHT_NS: u64 = 200_000;
/// Measure the round trip with batches of at most this size and nothing else in flight...
const MEASURE_LEN_MAX: usize = 8;
/// ...and at least this often while there are requests. A busy endpoint gets a short break for it.
const MEASURE_MS: u64 = 5_000;
/// A reply that is late by less than this part of the round trip confirms it. That spares a slow link the break, which
/// would hold renewals back for two round trips.
const CONFIRMING_PARTS: u64 = 8;
/// Length of one measuring window. The fastest reply of the last two windows counts.
const ROUND_TRIP_MS: u64 = 30_000;
/// How often to try an endpoint that does not reply.
const PROBE_MS: u64 = 100;

/// A reply for the state machine that sent the request.
#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) endpoint: EndpointId,
    pub(super) reply_to: ReplyTo,
    pub(super) round: Round,
    pub(super) reply: Reply,
    /// Whether this is the last reply to the request.
    pub(super) is_last: bool,
}

impl QueuedRequest {
    /// Addresses the last reply to this request.
    pub(super) const fn answer(&self, endpoint: EndpointId, reply: Reply) -> Delivery {
        Delivery { endpoint, reply_to: self.reply_to, round: self.round, reply, is_last: true }
    }
}

/// A batch in flight.
#[derive(Debug)]
pub(super) struct Flight {
    pub(super) call: CallId,
    pub(super) sent: Moment,
    /// The connection used.
    pub(super) epoch: Option<u64>,
    /// Whether the reply measures the round trip.
    is_measure: bool,
    pub(super) requests: Vec<QueuedRequest>,
    /// The requests that have timed out, as a bit set.
    timed_out: u64,
    /// When the next request times out.
    pub(super) timeout_at: Option<Moment>,
}

impl Flight {
    pub(super) fn new(call: CallId, sent: Moment, epoch: Option<u64>, requests: Vec<QueuedRequest>) -> Self {
        const { assert!(BATCH_LEN_MAX <= 64, "a bit for each request") };
        let mut flight =
            Self { call, sent, epoch, is_measure: false, requests, timed_out: 0, timeout_at: None };
        flight.plan_timeout();
        flight
    }

    /// The next request that has timed out. Its endpoint may still reply.
    pub(super) fn poll_timed_out(&mut self, now: Moment) -> Option<&QueuedRequest> {
        self.timeout_at.filter(|&at| at <= now)?;
        let place = (0..self.requests.len())
            .find(|&place| self.is_waited_for(place) && self.request_timeout(place) <= now)?;
        self.timed_out |= 1 << place;
        self.plan_timeout();
        self.requests.get(place)
    }

    fn is_waited_for(&self, place: usize) -> bool {
        self.timed_out & (1 << place) == 0
    }

    fn request_timeout(&self, place: usize) -> Moment {
        self.sent.plus_ms(self.requests[place].timeout_ms.into())
    }

    fn plan_timeout(&mut self) {
        let places = (0..self.requests.len()).filter(|&place| self.is_waited_for(place));
        self.timeout_at = places.map(|place| self.request_timeout(place)).min();
    }
}

/// The queue for one endpoint, and the batches in flight to it.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) id: EndpointId,
    pub(super) session: Session,
    pub(super) queue: RequestQueue,
    pub(super) flights: VecDeque<Flight>,
    /// The pending request to join, and when it was sent.
    pub(super) join: Option<(CallId, Moment)>,
    /// The last clock alarm that was handled.
    pub(super) alarm: u64,
    /// When the last batch was sent.
    sent_at: Moment,
    /// The fastest reply in the current and the previous window, with nothing else in flight. An overload
    /// that slows all replies for a while must not increase the number of calls in flight.
    round_trips_ns: [Option<u64>; 2],
    window_ends_at: Moment,
    /// The latest moment for the next measurement.
    measure_at: Moment,
    /// When the first unanswered call was sent. `None` if a later one was answered.
    silent_since: Option<Moment>,
    answered_at: Moment,
    /// The connection that was given up because of silence.
    given_up: Option<u64>,
    /// The session state that was last reported.
    pub(super) published: Option<SessionState>,
}

impl Link {
    pub(super) fn new(id: EndpointId) -> Self {
        Self {
            id,
            session: Session::new(id),
            queue: RequestQueue::default(),
            flights: VecDeque::new(),
            join: None,
            alarm: 0,
            sent_at: Moment::default(),
            round_trips_ns: [None; 2],
            window_ends_at: Moment::default(),
            measure_at: Moment::default(),
            silent_since: None,
            answered_at: Moment::default(),
            given_up: None,
            published: None,
        }
    }

    /// Whether no request is queued or in flight. Ignores releases that are kept for later, and batches without
    /// requests, which only check the endpoint.
    pub(super) fn is_idle(&self) -> bool {
        self.queue.len() == 0 && self.flights.iter().all(|flight| flight.requests.is_empty())
    }

    /// Whether a release is queued or in flight.
    pub(super) fn has_release(&self) -> bool {
        let mut in_flight = self.flights.iter().flat_map(|flight| &flight.requests);
        in_flight.any(|request| request.operation.action == Action::Release) || self.queue.has_release()
    }

    /// Whether the endpoint answers, as far as the client knows, and may be asked.
    pub(super) const fn is_responsive(&self) -> bool {
        self.session.is_open() && self.silent_since.is_none()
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

    /// How long the fastest recent replies took. Zero before the first one.
    pub(super) fn round_trip_ns(&self) -> u64 {
        self.round_trips_ns.iter().flatten().min().copied().unwrap_or_default()
    }

    /// How long the oldest call in flight has been waiting for its reply.
    pub(super) fn waited_ns(&self, now: Moment) -> u64 {
        self.flights.front().map_or(0, |flight| now.ns_since(flight.sent))
    }

    /// How long this client has not asked the endpoint: from its last reply to the oldest call in flight, or until now.
    pub(super) fn unasked_ns(&self, now: Moment) -> u64 {
        self.flights.front().map_or(now, |flight| flight.sent).ns_since(self.answered_at)
    }

    /// Whether another batch may be sent.
    pub(super) fn may_send(&self, now: Moment) -> bool {
        if let Some(probe_at) = self.probe_at() {
            return self.flights.is_empty() && probe_at <= now;
        }
        if now >= self.measure_at {
            return self.awaited_len() == 0;
        }
        let limit = usize::try_from(self.round_trip_ns() / FLIGHT_NS).unwrap_or(FLIGHTS_MAX);
        self.awaited_len() < limit.clamp(FLIGHTS_MIN, FLIGHTS_MAX)
    }

    /// The batches in flight over the current connection. Those of a broken one may end only with their timeout, and must
    /// not hold renewals back meanwhile.
    fn awaited_len(&self) -> usize {
        self.flights.iter().filter(|flight| flight.epoch == self.session.epoch()).count()
    }

    /// When to try a silent endpoint again.
    fn probe_at(&self) -> Option<Moment> {
        self.silent_since.map(|_| self.sent_at.plus_ms(PROBE_MS))
    }

    /// The largest size of the next batch.
    pub(super) fn batch_len_max(&self, now: Moment) -> usize {
        if now < self.measure_at || self.silent_since.is_some() { BATCH_LEN_MAX } else { MEASURE_LEN_MAX }
    }

    /// Records a batch that is sent.
    pub(super) fn handle_sent(&mut self, now: Moment, mut flight: Flight) {
        flight.is_measure = self.awaited_len() == 0 && flight.requests.len() <= MEASURE_LEN_MAX;
        self.sent_at = now;
        self.flights.push_back(flight);
    }

    /// Records the reply to a batch.
    pub(super) fn handle_flight(&mut self, now: Moment, flight: &Flight) {
        self.silent_since = None;
        self.answered_at = now;
        let (took_ns, round_trip_ns) = (now.ns_since(flight.sent), self.round_trip_ns());
        if flight.is_measure {
            self.measure(now, took_ns);
        } else if took_ns < round_trip_ns + round_trip_ns / CONFIRMING_PARTS {
            self.measure(now, took_ns.min(round_trip_ns));
        }
    }

    /// Records a reply that shows the round trip.
    pub(super) fn measure(&mut self, now: Moment, took_ns: u64) {
        self.silent_since = None;
        self.answered_at = now;
        if now >= self.window_ends_at {
            self.round_trips_ns = [None, self.round_trips_ns[0]];
            self.window_ends_at = now.plus_ms(ROUND_TRIP_MS);
        }
        let took_ns = took_ns.max(1);
        // The first reply is to a request to join, which takes longer than a batch. Measure again soon.
        self.measure_at = if self.round_trip_ns() == 0 { now } else { now.plus_ms(MEASURE_MS) };
        let fastest_ns = self.round_trips_ns[0].get_or_insert(took_ns);
        *fastest_ns = took_ns.min(*fastest_ns);
    }

    /// Handles a call without a reply. Returns `true` once per connection, when the silence has lasted for
    /// `silence_ms_max` and the connection should be replaced.
    pub(super) fn handle_silence(&mut self, now: Moment, sent: Moment, silence_ms_max: u32) -> bool {
        if self.answered_at > sent {
            return false;
        }
        let since = *self.silent_since.get_or_insert(sent);
        let is_over = since.plus_ms(silence_ms_max.into()) <= now && !self.has_given_up();
        if is_over {
            self.give_up_connection();
        }
        is_over
    }

    /// Since when the client has been waiting for any reply over the current connection. `None` if it is not waiting,
    /// or has given the connection up.
    pub(super) fn unanswered_since(&self) -> Option<Moment> {
        let epoch = self.session.epoch();
        if !self.session.is_up() || self.has_given_up() {
            return None;
        }
        let batch = self.flights.iter().find(|flight| flight.epoch == epoch).map(|flight| flight.sent);
        let sent = [self.silent_since, batch, self.join.map(|(_, sent)| sent)].into_iter().flatten().min()?;
        Some(sent.max(self.answered_at))
    }

    /// Whether the current connection is being replaced, because it was silent.
    pub(super) fn has_given_up(&self) -> bool {
        self.given_up.is_some() && self.given_up == self.session.epoch()
    }

    /// Records that the current connection is being replaced.
    pub(super) const fn give_up_connection(&mut self) {
        self.given_up = self.session.epoch();
    }

    /// Handles a new connection. The end of the old one answers the calls in flight over it.
    pub(super) const fn handle_new_connection(&mut self) {
        self.join = None;
        self.silent_since = None;
        // The new connection may take a different route.
        self.round_trips_ns = [None; 2];
    }

    /// When the link needs attention without any input.
    pub(super) fn poll_timeout(&self) -> Option<Moment> {
        let probe_at = self.probe_at().filter(|_| self.flights.is_empty() && self.session.is_open());
        let timed_out = self.flights.iter().filter_map(|flight| flight.timeout_at).min();
        [self.session.poll_timeout(), probe_at, timed_out].into_iter().flatten().min()
    }
}
