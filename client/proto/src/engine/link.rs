//! The link to one endpoint: its queue of requests, and the batches in flight.
//!
//! Batches grow with the load, not with the round trip. Enough batches are in flight to fill the round trip.
//! Further requests wait, and leave together when the next reply arrives, or after a short gap.

use std::collections::VecDeque;

use super::messages::{CallId, SessionState, Silence};
use super::request_queue::{QueuedRequest, ReplyTo, RequestQueue};
use super::round_trip::RoundTrip;
use super::session::Session;
use super::timers::earlier;
use crate::fence::OwnerId;
use crate::quorum::EndpointId;
use crate::time::{Moment, NS_PER_MS};
use crate::wire::BATCH_LEN_MAX;
use crate::wire::operation::{Action, Reply, Round};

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
/// How often to try an endpoint that does not reply, or that refuses releases.
const PROBE_MS: u64 = 100;
/// How many answered releases a link remembers.
const RELEASED_LEN_MAX: usize = 1_024;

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
    pub(super) requests: Vec<QueuedRequest>,
    /// The requests that have timed out, as a bit set.
    timed_out: u64,
    /// When the next request times out.
    pub(super) timeout_at: Option<Moment>,
}

impl Flight {
    pub(super) fn new(call: CallId, sent: Moment, epoch: Option<u64>, requests: Vec<QueuedRequest>) -> Self {
        const { assert!(BATCH_LEN_MAX <= 64, "a bit for each request") };
        let mut flight = Self { call, sent, epoch, requests, timed_out: 0, timeout_at: None };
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
    /// When an [awaited dial](super::dials) is given up, or when it succeeded. The origin of time if it failed.
    pub(super) dial_ends: Moment,
    /// The last clock alarm that was handled.
    pub(super) alarm: u64,
    /// When the last batch was sent.
    sent_at: Moment,
    pub(super) round_trip: RoundTrip,
    /// The endpoint's time of day in its last reply, in microseconds, and when that request was sent.
    pub(super) clock: Option<(Moment, u64)>,
    /// When the first unanswered call was sent. `None` if a later one was answered.
    silent_since: Option<Moment>,
    answered_at: Moment,
    /// When the latest call was sent that has been answered.
    answered_sent: Moment,
    /// When a lease last could not wait for a reply.
    pub(super) doubted_at: Moment,
    /// The silence that was last reported.
    pub(super) silence: Silence,
    /// Whether the endpoint refused the last request for a lock, as it does while its memory or its disk is full.
    pub(super) is_refusing: bool,
    /// Whether it did so because this user lacks a right that the admission does not need.
    pub(super) lacks_right: bool,
    /// The session state that was last reported.
    pub(super) published: Option<SessionState>,
    /// The latest attempts whose release the endpoint has answered. An owner that has released never holds again.
    released: VecDeque<u64>,
}

impl Link {
    pub(super) fn new(id: EndpointId, dial_ends: Moment) -> Self {
        Self {
            id,
            session: Session::new(id),
            queue: RequestQueue::default(),
            flights: VecDeque::new(),
            join: None,
            dial_ends,
            alarm: 0,
            sent_at: Moment::default(),
            round_trip: RoundTrip::default(),
            clock: None,
            silent_since: None,
            answered_at: Moment::default(),
            answered_sent: Moment::default(),
            doubted_at: Moment::default(),
            silence: Silence::Over,
            is_refusing: false,
            lacks_right: false,
            published: None,
            released: VecDeque::new(),
        }
    }

    pub(super) fn note_release(&mut self, owner: OwnerId) {
        self.released.truncate(RELEASED_LEN_MAX - 1);
        self.released.push_front(owner.attempt());
    }

    /// Whether the endpoint has lately answered a release by this owner.
    pub(super) fn has_released(&self, owner: OwnerId) -> bool {
        self.released.contains(&owner.attempt())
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

    /// The same, or whether it is being admitted.
    pub(super) const fn may_vote(&self) -> bool {
        self.is_responsive() || self.session.is_up() && self.session.is_joining() && !self.is_silent()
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

    /// After how long a reply is late: twice as long as the last ones took.
    pub(super) const fn late_ns(&self) -> u64 {
        self.round_trip.recent_ns().saturating_mul(2)
    }

    /// What the endpoint's clock will show when a request arrives that is sent now, in microseconds.
    pub(super) fn clock_us(&self, now: Moment) -> Option<u64> {
        self.clock.map(|(sent, clock_us)| clock_us.saturating_add(now.ns_since(sent) / 1_000))
    }

    /// How long the oldest call in flight has been waiting for its reply.
    pub(super) fn waited_ns(&self, now: Moment) -> u64 {
        self.flights.front().map_or(0, |flight| now.ns_since(flight.sent))
    }

    /// How long this client has not asked the endpoint: from its last reply to the oldest call in flight, or until now.
    pub(super) fn unasked_ns(&self, now: Moment) -> u64 {
        self.flights.front().map_or(now, |flight| flight.sent).ns_since(self.answered_at)
    }

    /// When the next batch may be sent. `None` if a call must end first.
    pub(super) fn send_at(&self) -> Option<Moment> {
        if self.is_silent() {
            return self.flights.is_empty().then(|| self.sent_at.plus_ms(PROBE_MS));
        }
        let limit = usize::try_from(self.round_trip.least_ns() / FLIGHT_NS).unwrap_or(FLIGHTS_MAX);
        let limit = limit.clamp(FLIGHTS_MIN, FLIGHTS_MAX);
        let is_full = self.queue.len() >= BATCH_LEN_MAX;
        let gap_ns = match self.awaited_len() {
            FLIGHTS_MAX.. => return None,
            len if len >= limit && is_full => FULL_GAP_NS,
            len if len >= limit => GAP_NS,
            // Small batches must not use up all places early in a long round trip, or requests would wait for its end.
            UNPACED_MAX.. if !is_full => self.round_trip.least_ns() / (FLIGHTS_MAX - UNPACED_MAX) as u64,
            _ => 0,
        };
        Some(self.sent_at.plus_ns(gap_ns))
    }

    /// The batches in flight over the current connection. Those of a broken one may end only with their timeout, and must
    /// not hold renewals back meanwhile. Nor must those that a later reply has overtaken.
    fn awaited_len(&self) -> usize {
        let is_awaited =
            |flight: &&Flight| flight.epoch == self.session.epoch() && flight.sent >= self.answered_sent;
        self.flights.iter().filter(is_awaited).count()
    }

    /// Records a batch that is sent.
    pub(super) fn handle_sent(&mut self, now: Moment, flight: Flight) {
        self.sent_at = now;
        self.flights.push_back(flight);
    }

    /// Records the reply to any call.
    pub(super) fn handle_reply(&mut self, now: Moment, sent: Moment) {
        self.silent_since = None;
        self.answered_at = now;
        self.answered_sent = self.answered_sent.max(sent);
        self.round_trip.handle_reply(now, now.ns_since(sent));
    }

    /// Keeps a release that the endpoint has refused. It is repeated after a pause.
    pub(super) fn keep_refused(&mut self, now: Moment, release: QueuedRequest) {
        self.queue.keep(now, release);
        self.queue.hold_kept_until(now.plus_ms(PROBE_MS));
    }

    /// Handles a call without a reply.
    pub(super) fn handle_silence(&mut self, sent: Moment) {
        if self.answered_at <= sent {
            self.silent_since.get_or_insert(sent);
        }
    }

    /// Since when the client has been waiting for any reply over the current connection. `None` if it is not waiting.
    pub(super) fn unanswered_since(&self) -> Option<Moment> {
        let epoch = self.session.epoch();
        let batch = self.flights.iter().find(|flight| flight.epoch == epoch).map(|flight| flight.sent);
        let sent = [self.silent_since, batch, self.join.map(|(_, sent)| sent)].into_iter().flatten().min()?;
        Some(sent.max(self.answered_at))
    }

    /// Handles a new connection. The end of the old one answers the calls in flight over it.
    pub(super) const fn handle_new_connection(&mut self) {
        self.join = None;
        self.silent_since = None;
        self.doubted_at = Moment::from_nanos(0);
        self.round_trip.handle_new_connection();
    }

    /// When the link needs attention without any input.
    #[inline]
    pub(super) fn poll_timeout(&self) -> Option<Moment> {
        let ready_at = if self.is_silent() { Some(Moment::default()) } else { self.queue.ready_at() };
        let send_at =
            ready_at.filter(|_| self.session.is_open()).and_then(|at| Some(self.send_at()?.max(at)));
        let timed_out = self.flights.iter().filter_map(|flight| flight.timeout_at).min();
        earlier(earlier(self.session.poll_timeout(), send_at), timed_out)
    }
}
