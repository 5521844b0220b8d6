//! The engine: the whole protocol state of a client in one state machine.
//!
//! It owns acquisitions and wait queues, leases and renewals, the session with each endpoint, and the batches
//! in flight. The client's driver and the simulator both run this object, and hold no protocol state of their
//! own.
//!
//! # How to drive it
//!
//! Inputs are methods named `handle_*`, outputs are `poll_*`. After one or more inputs:
//!
//! 1. Send each [`Call`] from [`poll_call`](Engine::poll_call) until there are no more. An endpoint may have
//!    several calls in flight.
//! 2. Act on each [`Event`] from [`poll_event`](Engine::poll_event).
//! 3. Call [`handle_timeout`](Engine::handle_timeout) at the moment given by
//!    [`poll_timeout`](Engine::poll_timeout).
//!
//! Spurious calls do nothing. Moments must never go backwards.
//!
//! # Who votes
//!
//! An endpoint's *voter text* names the set and the member that it votes as. An endpoint that belongs
//! to no set has none. Each batch names the text that the client knows, and runs only if they agree.
//!
//! # Limits
//!
//! | topic | rule | in `engine/` |
//! |---|---|---|
//! | batches | Up to 64 requests share a call, and up to 32 calls are in flight over a connection. A silent endpoint gets one at a time. | `link.rs` |
//! | order | Renewals go first, earliest deadline first, and a retry takes the place of the request that it repeats. Releases and validations follow, then acquisitions. Every fourth place goes to the oldest request that is no renewal. So acquisitions never starve, and never overtake a release. | `request_queue.rs` |
//! | timeouts | Each request has its own timeout, after which its vote counts as unknown. | `traffic.rs` |
//! | overload | At most 4,096 attempts run at once, and fewer if the links are full or attempts time out. The client queues the other callers, and serves the oldest and the newest by turns. This limit never holds a renewal or release back. | `congestion.rs` |
//! | cancellation | The client undoes a dropped acquisition, and releases a granted lease that its caller never picks up. | `leases.rs` |
//! | connecting | Callers wait for the first dial, and for the first after a working connection has closed, for the connect timeout at most. A caller whose connection closes makes one more attempt. All dials together delay it by two connect timeouts at most. | `dials.rs` |
//! | silence | The client dials beside a silent connection once a call has timed out, or a renewal has waited for a third of its lease's remaining time. Whichever connection answers first stays. | `silence.rs` |
//! | refusals | While one of its preferred endpoints refuses requests, the client asks all of them. It repeats a refused release every 0.1 s, for up to the set's longest TTL. | `choice.rs`, `link.rs` |
//!
//! # Layout
//!
//! * `messages`: inputs and outputs.
//! * `acquisition`: callers that want a lease. `attempts`: the requests for them. `wait_queue`: callers that
//!   wait for the same name.
//! * `choice`: which endpoints an attempt asks first. `congestion`: the limit on concurrent attempts.
//!   `dials`: callers that wait for a connection. `roll_call`: whether a small set may grant leases.
//! * `leases`: held leases and validations. `renewals`: when their renewals start.
//! * `link`: an endpoint's batches in flight. `request_queue`: the order of its requests. `round_trip`: how long its
//!   replies take. `session`: whether the endpoint may be asked. `silence`: when it is dialled again.
//! * `time_of_day`: proposals and tickets.
//! * `traffic`: passes requests from the state machines to the links, and replies back. `timers`: their
//!   timeouts.
//! * `expected`: marks state that must exist.

mod acquisition;
mod attempts;
mod choice;
mod congestion;
mod dials;
mod expected;
mod leases;
mod link;
mod messages;
mod renewals;
mod request_queue;
mod roll_call;
mod round_trip;
mod session;
mod silence;
mod time_of_day;
mod timers;
mod traffic;
mod wait_queue;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use self::acquisition::Acquisition;
use self::attempts::{ANSWER_NS_MIN, ActiveAttempt};
pub use self::choice::Patience;
use self::congestion::Congestion;
use self::dials::Dials;
use self::leases::{ActiveLease, PendingValidation};
use self::link::{Delivery, Link};
pub use self::messages::{
    Answer, Ask, AttemptSummary, Call, CallId, Command, EngineParams, Event, LeaseId, LeaseStatus,
    LeaseTerms, Notification, Refusal, SessionState, Silence, Smoothing, ValidationId,
};
use self::roll_call::RollCall;
use self::silence::Unconfirmed;
use self::timers::{Timer, Timers};
use super::clocks::ClockAlarm;
use super::fence::{ClientId, OwnerId};
use super::hash::hash;
use super::lease::HeldLease;
use super::limiter::{Delays, Limiter};
use super::membership::{CommandLine, Membership};
use super::name::LeaseName;
use super::quorum::{EndpointId, EndpointSet, Quorum};
use super::round_times::RoundTimes;
use super::time::Moment;
use super::validation::Question;
use super::wire::call::Connection;

/// The state machine of one client. See the [module](self) for how to drive it.
#[derive(Debug)]
pub struct Engine {
    params: EngineParams,
    /// A reading of the wall clock, and when it was taken.
    wall: (Moment, u64),
    /// The last time of day that was used. Each is larger than the one before.
    last_wall_us: u64,
    /// How many random numbers have been drawn from the seed.
    draws: u64,
    calls: u64,
    links: Vec<Link>,
    membership: Membership,
    roll_call: RollCall,
    clock_alarm: ClockAlarm,
    /// When the engine last got an input.
    ran_at: Moment,
    /// When this process last went on after a pause.
    resumed_at: Moment,
    /// How many times all leases and requests became invalid at once.
    invalidations: u64,
    /// The endpoints that were responsive at the last check.
    were_responsive: EndpointSet,
    acquisitions: BTreeMap<LeaseId, Acquisition>,
    /// Keyed by the lower half of the owner id.
    attempts: BTreeMap<u64, Box<ActiveAttempt>>,
    /// Callers waiting for the same name, first come, first served.
    queues: BTreeMap<LeaseName, BTreeSet<(u64, LeaseId)>>,
    patience: Patience,
    congestion: Congestion,
    dials: Dials,
    /// Callers waiting for an attempt, because the limit is reached.
    held_back: BTreeSet<LeaseId>,
    /// Whether the client listens for hand-overs. It starts when it first finds a lock held, so others pay
    /// nothing for it.
    is_listening: bool,
    /// Endpoints whose hand-overs reach this client.
    heard: EndpointSet,
    leases: BTreeMap<LeaseId, Box<ActiveLease>>,
    unconfirmed: Unconfirmed,
    validations: BTreeMap<ValidationId, PendingValidation>,
    limiter: Limiter<LeaseId>,
    rounds: RoundTimes,
    timers: Timers,
    /// Replies that have not reached their state machines yet.
    deliveries: VecDeque<Delivery>,
    events: VecDeque<Event>,
    is_closed: bool,
}

/// The lease that requests are for.
#[derive(Clone, Debug)]
struct Subject {
    name: LeaseName,
    owner: OwnerId,
    ttl_ms: u32,
    /// The timeout for each reply.
    timeout_ms: u32,
}

impl Engine {
    /// An engine without connections. `wall_us` is the wall clock, in microseconds since 1970.
    #[must_use]
    pub fn new(now: Moment, wall_us: u64, params: EngineParams) -> Self {
        let endpoints = params.endpoints.clone();
        let quorum = Quorum::of(endpoints.len(), endpoints.len());
        let dial_ends = now.plus_ms(params.connect_timeout_ms.into());
        Self {
            links: quorum.ids().map(|id| Link::new(id, dial_ends)).collect(),
            membership: Membership::new(endpoints, params.ttl_ms_max).for_failovers(params.failovers),
            roll_call: RollCall::new(params.connect_timeout_ms),
            clock_alarm: ClockAlarm::default(),
            params,
            wall: (now, wall_us),
            last_wall_us: 0,
            draws: 0,
            calls: 0,
            ran_at: now,
            resumed_at: Moment::default(),
            invalidations: 0,
            were_responsive: EndpointSet::EMPTY,
            acquisitions: BTreeMap::new(),
            attempts: BTreeMap::new(),
            queues: BTreeMap::new(),
            patience: Patience::default(),
            congestion: Congestion::new(),
            dials: Dials::new(quorum.all()),
            held_back: BTreeSet::new(),
            is_listening: false,
            heard: EndpointSet::EMPTY,
            leases: BTreeMap::new(),
            unconfirmed: Unconfirmed::new(),
            validations: BTreeMap::new(),
            limiter: Limiter::new(now),
            rounds: RoundTimes::new(now),
            timers: Timers::default(),
            deliveries: VecDeque::new(),
            events: VecDeque::new(),
            is_closed: false,
        }
    }

    /// Sets how remedies name the endpoints.
    #[must_use]
    pub fn with_command_line(self, command_line: CommandLine) -> Self {
        Self { membership: self.membership.with_command_line(command_line), ..self }
    }

    /// The endpoints that vote now, and how many make a majority.
    #[must_use]
    pub fn quorum(&self) -> Quorum {
        self.membership.quorum()
    }

    /// The client's id.
    #[must_use]
    pub const fn client(&self) -> ClientId {
        self.params.client
    }

    /// The state of an endpoint.
    ///
    /// # Panics
    /// If the set has no such endpoint.
    #[must_use]
    pub fn session(&self, endpoint: EndpointId) -> SessionState {
        self.links[endpoint.index()].session.state(&self.membership)
    }

    /// The state machine of a lease that is held or being released, for checkers.
    #[must_use]
    pub fn lease(&self, id: LeaseId) -> Option<&HeldLease> {
        self.leases.get(&id).map(|held| &held.machine)
    }

    /// The owner of a lease's locks, for checkers.
    #[must_use]
    pub fn owner(&self, id: LeaseId) -> Option<OwnerId> {
        self.leases.get(&id).map(|held| held.subject.owner)
    }

    /// The number of leases that are held or being released.
    #[must_use]
    pub fn held_count(&self) -> usize {
        self.leases.len()
    }

    /// The number of callers waiting for a lease.
    #[must_use]
    pub fn waiting_count(&self) -> usize {
        self.acquisitions.len()
    }

    /// The number of renewals that are due, and wait for the rate limit, a batch, a link or the end of an outage.
    #[must_use]
    pub fn due_renewal_count(&self) -> usize {
        self.limiter.waiting()
    }

    /// How much the rate limit has delayed renewals.
    #[must_use]
    pub const fn renewal_delays(&self) -> Delays {
        self.limiter.delays()
    }

    /// Whether a majority of members votes, or will vote after a quarantine. `None` while this is undecided.
    #[must_use]
    pub fn is_connected(&self) -> Option<bool> {
        let mut members = 0;
        let mut refused = 0;
        for link in &self.links {
            match link.session.state(&self.membership) {
                SessionState::Member { .. } => members += 1,
                state if state.is_unfit() => refused += 1,
                _ => {}
            }
        }
        let quorum = self.quorum();
        if members >= quorum.majority() {
            return self.roll_call.is_trusted().then_some(true);
        }
        (refused > quorum.spare() && !self.may_find_set()).then_some(false)
    }

    /// Whether so many endpoints refuse this client's password, rights, certificate or database that no majority is left.
    #[must_use]
    pub fn is_denied(&self) -> bool {
        let is_denied = |link: &&Link| {
            link.lacks_right && link.session.is_up()
                || link.published.as_ref().is_some_and(SessionState::is_denied)
        };
        self.links.iter().filter(is_denied).count() > self.quorum().spare() as usize
    }

    /// Whether there is no acquisition, no held lease, and no request that is queued or in flight. Releases kept for an
    /// endpoint that is down do not count.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.acquisitions.is_empty() && self.leases.is_empty() && self.links.iter().all(Link::is_idle)
    }

    /// Whether a release is queued or in flight, to an endpoint that is neither down nor known to be silent. That includes
    /// the undoing of a cancelled attempt.
    #[must_use]
    pub fn is_releasing(&self) -> bool {
        self.links.iter().any(|link| !link.is_silent() && link.has_release())
    }

    /// Updates the wall clock, in microseconds since 1970. Token proposals come from it; no expiry depends on
    /// it.
    ///
    /// Call this from time to time, because the clock may be set, or run at a different rate.
    pub const fn handle_wall_clock(&mut self, now: Moment, wall_us: u64) {
        self.wall = (now, wall_us);
        self.membership.handle_wall_clock(now, wall_us);
    }

    /// Replaces the random bits with new ones from the operating system.
    ///
    /// Call this before each command. Otherwise, a process that was forked or restored from a snapshot would
    /// draw the same owner ids as its twin, and both would hold the same lease.
    pub const fn handle_random(&mut self, bits: u64) {
        self.params.seed = bits;
        self.draws = 0;
    }

    /// Handles a command from a user's handle.
    pub fn handle_command(&mut self, now: Moment, command: Command) {
        self.note_pause(now);
        match command {
            Command::Acquire(id, terms) => self.acquire(now, id, terms),
            Command::Cancel(id) => {
                if self.cancel_acquisition(now, id) {
                    self.events.push_back(Event::Cancelled(id));
                } else {
                    self.drive_lease(now, id, HeldLease::handle_release);
                }
            }
            Command::Release(id) => self.release(now, id),
            Command::Abandon(id) => self.drive_lease(now, id, |machine, _| machine.handle_abandon()),
            Command::Renew(id) => self.renew(now, id),
            Command::Heartbeat(id) => self.drive_lease(now, id, |machine, _| machine.handle_work()),
            Command::Expire(id) => self.drive_lease(now, id, |machine, _| machine.handle_expiry()),
            Command::Validate(lease, id) => self.ask_about_lease(now, lease, id, Question::IsHeld),
            Command::RecordStart(lease, id, period_ms) => {
                self.ask_about_lease(now, lease, id, Question::RecordStart { period_ms });
            }
            Command::IsFree(name, id) => self.ask_about_name(now, name, id, Question::IsFree),
            Command::LastStart(name, id, period_ms) => {
                self.ask_about_name(now, name, id, Question::MayStart { period_ms });
            }
            Command::Close => self.close(now),
            Command::ReleaseAll(at_work) => self.release_all(now, &at_work),
        }
    }

    /// Handles a change of the connection to an endpoint.
    pub fn handle_connection(&mut self, now: Moment, endpoint: EndpointId, connection: Connection) {
        self.note_pause(now);
        self.connect(now, endpoint, connection);
        self.settle(now);
    }

    /// Handles the result of a call. Read `now` after the reply has arrived.
    pub fn handle_answer(&mut self, now: Moment, endpoint: EndpointId, call: CallId, answer: Answer) {
        self.note_pause(now);
        self.take_answer(now, endpoint, call, answer);
        self.settle(now);
    }

    /// Handles a notification from an endpoint.
    pub fn handle_notification(&mut self, now: Moment, endpoint: EndpointId, notification: Notification) {
        self.note_pause(now);
        self.notify(now, endpoint, notification);
        self.settle(now);
    }

    /// Handles the timeout.
    pub fn handle_timeout(&mut self, now: Moment) {
        self.note_pause(now);
        let finding = self.roll_call.handle_timeout(now, self.resumed_at);
        self.follow_roll_call(now, finding);
        while let Some(timer) = self.timers.pop(now) {
            match timer {
                Timer::Acquisition(id) => self.handle_acquisition_timeout(now, id),
                Timer::Lease(id) => self.handle_lease_timeout(now, id),
                Timer::Validation(id) => self.handle_validation_timeout(now, id),
            }
        }
        self.time_out_requests(now);
        self.settle(now);
        self.publish_silences(now, true);
    }

    /// The next call to send, if any.
    pub fn poll_call(&mut self, now: Moment) -> Option<Call> {
        loop {
            self.settle(now);
            let call = self.next_call(now);
            if call.is_some() || self.deliveries.is_empty() {
                return call;
            }
        }
    }

    /// The next event, if any.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// When to call [`handle_timeout`](Self::handle_timeout), after sending all calls.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Moment> {
        let links = self.links.iter().filter_map(Link::poll_timeout).min();
        let idle = self.links.iter().filter_map(|link| self.idle_check_at(link)).min();
        [
            self.timers.next(),
            self.limiter.poll_timeout(),
            links,
            self.next_urgent_at(),
            idle,
            self.dial_timeout(),
            self.roll_call.poll_timeout(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Notes a pause of this process, which a late timer shows. Endpoints had no time to answer meanwhile. A timer that
    /// was set to a past moment is late only from the input that set it.
    fn note_pause(&mut self, now: Moment) {
        let is_late = |due: Moment| now.ns_since(due) >= ANSWER_NS_MIN;
        if is_late(self.ran_at)
            && [self.next_urgent_at(), self.timers.next(), self.roll_call.poll_timeout()]
                .into_iter()
                .flatten()
                .any(is_late)
        {
            self.resumed_at = now;
        }
        self.ran_at = now;
    }

    /// Invalidates all votes so far: no current attempt can win, and every lease is told why.
    fn invalidate(&mut self, now: Moment, tell: impl Fn(&mut HeldLease)) {
        self.invalidations += 1;
        let held: Vec<LeaseId> = self.leases.keys().copied().collect();
        held.into_iter().for_each(|id| self.drive_lease(now, id, |machine, _| tell(machine)));
    }

    /// The longest TTL that the set allows, as far as the client knows.
    fn ttl_ms_longest(&self) -> u32 {
        self.membership.set().map_or(self.params.ttl_ms_max, |set| set.ttl_ms)
    }

    /// Random bits, different in each call.
    const fn next_random(&mut self) -> u64 {
        self.draws += 1;
        hash(self.params.seed, self.draws)
    }

    fn responsive(&self) -> EndpointSet {
        self.links.iter().filter(|link| link.is_responsive()).map(|link| link.id).collect()
    }

    fn majority_is_responsive(&self) -> bool {
        self.responsive().len() >= self.quorum().majority()
    }
}
