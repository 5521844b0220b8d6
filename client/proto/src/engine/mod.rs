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
//! | batches | Up to 64 requests share a call, and up to 32 calls are in flight over a connection. A silent endpoint gets one at a time. | `links/calls.rs` |
//! | order | Renewals go first, earliest deadline first, and a retry takes the place of the request that it repeats. Releases and validations follow, then acquisitions. Every fourth place goes to the oldest request that is no renewal. So acquisitions never starve, and never overtake a release. | `links/request_queue.rs` |
//! | timeouts | Each request has its own timeout, after which its vote counts as unknown. | `timing.rs` |
//! | overload | At most 4,096 attempts run at once, and fewer if the links are full or attempts time out. The client queues the other callers, and serves the oldest and the newest by turns. This limit never holds a renewal or release back. | `acquisitions/congestion.rs` |
//! | cancellation | The client undoes a dropped acquisition, and releases a granted lease that its caller never picks up. | `leases/` |
//! | connecting | Callers wait for the first dial, and for the first after a working connection has closed, for the connect timeout at most. A caller whose connection closes makes one more attempt. All dials together delay it by two connect timeouts at most. | `links/dials.rs` |
//! | silence | The client dials beside a silent connection once a call has timed out, or a renewal has waited for a third of its lease's remaining time. Whichever connection answers first stays. | `links/link.rs` |
//! | unanswered releases | The client repeats a release that got no reply once, when its endpoint answers again. | `links/link.rs` |
//! | refusals | While one of its preferred endpoints refuses requests, the client asks all of them. It repeats a refused release every 0.1 s, for up to the set's longest TTL. | `links/distances.rs`, `links/link.rs` |
//!
//! # Limits of the promises
//!
//! These add to the conditions in `docs/guarantees.md`. If round trips vary, a promise refers to the longest.
//!
//! * **Bursts.** If over 128 callers ask at once, some are delayed by extra round trips.
//! * **A link that has become slower.** The client needs two seconds to adapt, or up to a minute if round trips vary
//!   by more than 25 %. Until then, it may delay a request by 0.1 s, and sends at most 6,400 a second on that link.
//! * **A caller that does not wait.** If replies are missing, it gives up after four typical round trips, but not
//!   before 0.1 s. So a sudden delay, or a connection that a firewall has silently dropped, makes it fail.
//! * **A server that fails** after its vote, but before the agreement on the token, delays the caller until that
//!   request times out. After a restart, the client first asks the other members which processes they accept.
//! * **Many renewals.** If over 96 are due at once, a renewal waits up to one round trip for every 96 ahead of it.
//! * **A second failure.** A lease survives it once its lock is back on the server that failed first. That takes two
//!   renewals after this server votes again, and after any former holder's lock there has expired.
//! * **A lost release** leaves a lock. On one of three servers, it blocks its name only while another cannot vote.
//! * **Recovery from an overload.** A load that kept the servers at most 60 % busy is carried again within 30 s. The
//!   simulator checks that for waits of up to three TTLs. With a TTL near 1 s, waits of six TTLs or more, and servers
//!   that carry under 100 leases a second, a backlog can keep itself up.
//!
//! # Parts
//!
//! [`Engine`] routes each input (`messages`) to the part that owns the state. A part uses only those below it, and
//! returns what concerns those above. The last four rows are the `context` of the first three.
//!
//! | part | owns | changes, through their methods |
//! |---|---|---|
//! | `acquisitions` | callers, their queues and attempts, the limit on attempts | queues requests on `links`, records in `timing`, draws `stamps` |
//! | `leases` | held leases, the token bucket | the same |
//! | `validations` | questions about a lease or a name; a `directory`'s list and its requests for permits | queues requests on `links`, draws `stamps` |
//! | `links` | membership, sessions, queued requests, calls in flight, round trips, awaited dials, a listed set's permit | |
//! | `timing` | times of rounds, the hedge delay, pauses of this process; it computes the timeouts | |
//! | `stamps` | the time of day, random bits | |
//! | `timers`, `events` | what is due, and what the driver must be told; parts add their own | |

mod acquisitions;
mod context;
mod directory;
mod events;
mod leases;
mod links;
mod messages;
mod stamps;
#[cfg(test)]
mod testing;
mod timers;
mod timing;
mod validations;

use self::acquisitions::Acquisitions;
use self::context::Context;
use self::leases::Leases;
use self::links::{Joined, ReplyTo, Requesters};
use self::messages::QuestionId;
pub use self::messages::{
    Answer, Ask, AttemptSummary, Call, CallId, Command, DirectoryEvent, EngineParams, Event, LeaseId,
    LeaseStatus, LeaseTerms, NO_PERMIT, Permit, Refusal, SessionState, Silence, Smoothing, ValidationId,
};
use self::timers::{Timer, earlier};
use self::validations::Validations;
use super::advice::Reader;
use super::fence::{ClientId, OwnerId};
use super::hash::hash;
use super::lease::HeldLease;
use super::limiter::Delays;
use super::membership::directory::SetList;
use super::quorum::{EndpointId, Quorum};
use super::time::Moment;
use super::validation::Question;
use super::wire::call::Connection;
pub use super::wire::operation::Notification;
use super::wire::operation::{Action, Round};
use std::sync::Arc;

/// The state machine of one client. See the [module](self) for how to drive it.
#[derive(Debug)]
pub struct Engine {
    work: Work,
    cx: Context,
}

/// The parts that make requests.
#[derive(Debug)]
struct Work {
    acquisitions: Acquisitions,
    leases: Leases,
    validations: Validations,
}

impl Engine {
    /// An engine without connections. `wall_us` is the wall clock, in microseconds since 1970.
    #[must_use]
    pub fn new(now: Moment, wall_us: u64, params: EngineParams) -> Self {
        let work = Work {
            acquisitions: Acquisitions::new(),
            leases: Leases::new(now, hash(params.seed, 0)),
            validations: Validations::default(),
        };
        Self { work, cx: Context::new(now, wall_us, params) }
    }

    /// Sets for whom remedies are worded.
    #[must_use]
    pub fn with_reader(mut self, reader: Arc<Reader>) -> Self {
        self.cx.links = self.cx.links.with_reader(reader);
        self
    }

    /// Says whether the engine [creates a set](crate::membership::Membership::creating) on endpoints that have none.
    #[must_use]
    pub fn creating(mut self, creates: bool) -> Self {
        self.cx.links = self.cx.links.creating(creates);
        self
    }

    /// For whom remedies are worded.
    #[must_use]
    pub fn reader(&self) -> &Reader {
        self.cx.links.reader()
    }

    /// Makes this the engine of a set that a [directory](crate::membership::directory) lists. It then needs
    /// [permits](Command::Permit), and asks for no lock beyond [`EngineParams::ttl_ms_max`], whatever the endpoints allow.
    #[must_use]
    pub fn listed_in(mut self, list: SetList) -> Self {
        self.cx.links = self.cx.links.listed_in(list);
        self
    }

    /// Whether the set is listed, and may not be asked at this moment.
    #[must_use]
    pub fn lacks_permit(&self, now: Moment) -> bool {
        self.cx.links.lacks_permit(now)
    }

    /// The endpoints that vote now, and how many make a majority.
    #[must_use]
    pub fn quorum(&self) -> Quorum {
        self.cx.links.quorum()
    }

    /// The client's id.
    #[must_use]
    pub const fn client(&self) -> ClientId {
        self.cx.params.client
    }

    /// The state of an endpoint.
    ///
    /// # Panics
    /// If the set has no such endpoint.
    #[must_use]
    pub fn session(&self, endpoint: EndpointId) -> SessionState {
        self.cx.links.session(endpoint)
    }

    /// The state machine of a lease that is held or being released, for checkers.
    #[must_use]
    pub fn lease(&self, id: LeaseId) -> Option<&HeldLease> {
        self.work.leases.get(id)
    }

    /// The owner of a lease's locks, for checkers.
    #[must_use]
    pub fn owner(&self, id: LeaseId) -> Option<OwnerId> {
        self.work.leases.subject(id).map(|subject| subject.owner)
    }

    /// The number of leases that are held or being released.
    #[must_use]
    pub fn held_count(&self) -> usize {
        self.work.leases.len()
    }

    /// The number of callers waiting for a lease.
    #[must_use]
    pub fn waiting_count(&self) -> usize {
        self.work.acquisitions.len()
    }

    /// The number of renewals that are due, and wait for the rate limit, a batch, a link or the end of an outage.
    #[must_use]
    pub fn due_renewal_count(&self) -> usize {
        self.work.leases.limiter().waiting()
    }

    /// How much the rate limit has delayed renewals.
    #[must_use]
    pub const fn renewal_delays(&self) -> Delays {
        self.work.leases.limiter().delays()
    }

    /// Whether a majority of members votes, or will vote after a quarantine. `None` while this is undecided.
    #[must_use]
    pub fn is_connected(&self) -> Option<bool> {
        self.cx.links.is_connected()
    }

    /// Whether so many endpoints refuse this client's password, rights, certificate or database that no majority is left.
    #[must_use]
    pub fn is_denied(&self) -> bool {
        self.cx.links.is_denied()
    }

    /// Whether there is no acquisition, no held lease, and no request that is queued or in flight. Releases kept for an
    /// endpoint that is down do not count, and neither do requests for permits, or for an endpoint that was never connected.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        let asks_only_for_permits = || self.work.validations.directory.has_list() && !self.is_releasing();
        self.waiting_count() == 0
            && self.held_count() == 0
            && (self.cx.links.is_idle() || asks_only_for_permits())
    }

    /// Whether a release is queued or in flight, to an endpoint that is neither down nor known to be silent. That includes
    /// the undoing of a cancelled attempt.
    #[must_use]
    pub fn is_releasing(&self) -> bool {
        self.cx.links.is_releasing()
    }

    /// Updates the wall clock, in microseconds since 1970. Token proposals come from it; no expiry depends on
    /// it.
    ///
    /// Call this from time to time, because the clock may be set, or run at a different rate.
    pub const fn handle_wall_clock(&mut self, now: Moment, wall_us: u64) {
        self.cx.stamps.set_wall_clock(now, wall_us);
        self.cx.links.handle_wall_clock(now, wall_us);
    }

    /// Replaces the random bits with new ones from the operating system.
    ///
    /// Call this before each command. Otherwise, a process that was forked or restored from a snapshot would
    /// draw the same owner ids as its twin, and both would hold the same lease.
    pub const fn handle_random(&mut self, bits: u64) {
        self.cx.stamps.reseed(bits);
    }

    /// Handles a command from a user's handle.
    pub fn handle_command(&mut self, now: Moment, command: Command) {
        self.advance(now);
        let Self { work: Work { acquisitions, leases, validations }, cx } = self;
        match command {
            Command::Acquire(id, terms) => acquisitions.start(cx, id, terms),
            Command::Cancel(id) if acquisitions.contains(id) => acquisitions.cancel(cx, id),
            Command::Cancel(id) => leases.drive(cx, id, HeldLease::handle_release),
            Command::Release(id) => leases.release(cx, id),
            Command::Abandon(id) => leases.drive(cx, id, |machine, _| machine.handle_abandon()),
            Command::Renew(id) => leases.renew(cx, id),
            Command::Heartbeat(id) => leases.drive(cx, id, |machine, _| machine.handle_work()),
            Command::Expire(id) => leases.drive(cx, id, |machine, _| machine.handle_expiry()),
            Command::Validate(lease, id) => {
                validations.ask_about_lease(cx, leases.subject(lease), id, Question::IsHeld);
            }
            Command::RecordStart(lease, id, period_ms) => {
                let question = Question::RecordStart { period_ms };
                validations.ask_about_lease(cx, leases.subject(lease), id, question);
            }
            Command::IsFree(name, id) => {
                validations.ask_about_name(cx, name, QuestionId::Caller(id), Question::IsFree);
            }
            Command::IsVoting(id) => validations.ask_whether_voting(cx, QuestionId::Caller(id)),
            Command::LastStart(name, id, period_ms) => {
                validations.ask_about_name(
                    cx,
                    name,
                    QuestionId::Caller(id),
                    Question::MayStart { period_ms },
                );
            }
            Command::Doubts(name, id, window_ms) => {
                validations.ask_about_name(cx, name, QuestionId::Caller(id), Question::Doubts { window_ms });
            }
            Command::Close => acquisitions.close(cx),
            Command::Permit(permit) => {
                let lacked_permit = cx.links.lacks_permit(now);
                cx.links.handle_permit(permit);
                if permit == Permit::Retired {
                    acquisitions.redirect(cx, true);
                    leases.drive_all(cx, HeldLease::handle_set_replaced);
                } else if lacked_permit && !cx.links.lacks_permit(now) {
                    leases.resume(cx);
                    acquisitions.resume(cx);
                }
            }
        }
    }

    /// Handles a change of the connection to an endpoint.
    pub fn handle_connection(&mut self, now: Moment, endpoint: EndpointId, connection: Connection) {
        self.advance(now);
        let is_down = matches!(connection, Connection::Down(_));
        if self.cx.links.handle_connection(now, &self.cx.timing, endpoint, connection) || is_down {
            self.follow_membership();
        }
        self.cx.links.publish_state(endpoint, &mut self.cx.events);
        self.settle();
    }

    /// Handles the result of a call. Read `now` after the reply has arrived.
    pub fn handle_answer(&mut self, now: Moment, endpoint: EndpointId, call: CallId, answer: Answer) {
        self.advance(now);
        match answer {
            Answer::Join(answer) => {
                if let Some(joined) = self.cx.links.handle_join(now, endpoint, call, answer) {
                    self.follow_join(endpoint, joined);
                }
            }
            Answer::Run(answer) => {
                for (id, until) in self.cx.links.handle_batch(now, &self.work, endpoint, call, answer) {
                    self.work.validations.drive(&mut self.cx, id, |validation| validation.extend(until));
                }
            }
        }
        self.cx.links.publish_state(endpoint, &mut self.cx.events);
        self.settle();
    }

    /// Handles a notification from an endpoint.
    pub fn handle_notification(&mut self, now: Moment, endpoint: EndpointId, notification: Notification) {
        self.advance(now);
        self.work.acquisitions.handle_notification(&mut self.cx, &self.work.leases, endpoint, &notification);
        self.hold_grants();
        self.settle();
    }

    /// Handles the timeout.
    pub fn handle_timeout(&mut self, now: Moment) {
        self.advance(now);
        self.cx.links.time_out_roll_call(now, &self.cx.timing, &mut self.cx.events);
        while let Some(timer) = self.cx.timers.pop(now) {
            let Self { work: Work { acquisitions, leases, validations }, cx } = self;
            match timer {
                Timer::Acquisition(id) => acquisitions.handle_timeout(cx, leases, id),
                Timer::Lease(id) => leases.handle_timeout(cx, id),
                Timer::Validation(id) => validations.handle_timeout(cx, id),
                Timer::Permit => validations.ask_for_permit(cx),
            }
            self.hold_grants();
        }
        self.cx.links.time_out_requests(now);
        self.settle();
        self.publish_silences(true);
    }

    /// The next call to send, if any.
    pub fn poll_call(&mut self, now: Moment) -> Option<Call> {
        self.cx.now = now;
        loop {
            self.settle();
            let call = self.cx.links.poll_call(now, &self.work);
            if call.is_some() || !self.cx.links.has_deliveries() {
                return call;
            }
        }
    }

    /// The next event, if any.
    pub fn poll_event(&mut self) -> Option<Event> {
        let event = self.cx.events.pop_front();
        // So that every test and the simulator look for it.
        debug_assert!(!matches!(event, Some(Event::MissingState(_))), "{event:?}");
        event
    }

    /// When to call [`handle_timeout`](Self::handle_timeout), after sending all calls.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Moment> {
        let Self { work: Work { acquisitions, leases, .. }, cx } = self;
        let own = earlier(cx.timers.next(), leases.limiter().poll_timeout());
        let links =
            earlier(cx.links.call_timeout(), cx.links.silence_timeout(&cx.timing, leases.redial_at()));
        let dial = if acquisitions.awaits_dial() { cx.links.dial_timeout() } else { None };
        earlier(earlier(own, links), dial)
    }

    /// Notes the moment of an input.
    fn advance(&mut self, now: Moment) {
        let Context { links, timing, timers, .. } = &mut self.cx;
        timing.record_input(now, |timing| {
            earlier(timers.next(), links.silence_timeout(timing, self.work.leases.redial_at()))
        });
        self.cx.now = now;
    }

    /// Passes replies to their state machines, and handles what changes as a result.
    fn settle(&mut self) {
        loop {
            if self.cx.links.has_deliveries() {
                self.deliver_replies();
            }
            let Work { acquisitions, leases, .. } = &self.work;
            if leases.limiter().is_idle() && acquisitions.is_calm() && self.cx.links.is_calm() {
                return;
            }
            self.start_waiting_work();
            if !self.cx.links.has_deliveries() {
                return self.publish_silences(false);
            }
        }
    }

    // Apart, so that the many calls of `settle` without a reply stay cheap.
    #[inline(never)]
    fn deliver_replies(&mut self) {
        while let Some(delivery) = self.cx.links.poll_delivery() {
            let Self { work: Work { acquisitions, leases, validations }, cx } = self;
            match delivery.reply_to {
                ReplyTo::Attempt(id) => acquisitions.handle_reply(cx, leases, id, delivery),
                ReplyTo::Lease(id) => leases.handle_reply(cx, id, &delivery),
                ReplyTo::Validation(id) => {
                    validations.drive(cx, id, |one| {
                        if one.round() == delivery.round {
                            one.handle_reply(delivery.endpoint, delivery.reply);
                        }
                    });
                }
                ReplyTo::Nobody => {}
            }
            self.hold_grants();
        }
    }

    fn hold_grants(&mut self) {
        while let Some(lease) = self.work.acquisitions.poll_grant() {
            self.work.leases.hold(&mut self.cx, lease);
        }
    }

    /// Starts what has waited for a verdict on clocks, an endpoint, the token bucket or room on the links. Renewals go first.
    fn start_waiting_work(&mut self) {
        while let Some(fault) = self.cx.links.poll_clock_fault(self.cx.now) {
            let is_own = fault == Event::OwnClockFault;
            self.cx.events.push_back(fault);
            if is_own {
                self.invalidate(HeldLease::handle_clock_fault);
            }
        }
        let Self { work: Work { acquisitions, leases, .. }, cx } = self;
        // Each endpoint that returns may complete a lease's majority.
        if cx.links.poll_recovery() {
            leases.resume(cx);
            acquisitions.resume(cx);
        }
        leases.start_renewals(cx);
        cx.links.settle_dials(cx.now);
        acquisitions.admit(cx, leases);
    }

    fn publish_silences(&mut self, is_timeout: bool) {
        let Context { now, links, timing, events, .. } = &mut self.cx;
        links.publish_silences(*now, timing, self.work.leases.redial_at(), is_timeout, events);
    }

    fn follow_join(&mut self, endpoint: EndpointId, Joined { contradicted, replaced_ttl_ms }: Joined) {
        let Self { work, cx } = self;
        // This endpoint's votes must not count together with those of processes that it contradicts. An attempt
        // continues without their grants. Rounds of a lease do without this endpoint, and are repeated anyway.
        if !contradicted.is_empty() {
            work.acquisitions.handle_contradiction(endpoint, contradicted);
            work.leases.drive_all(cx, HeldLease::handle_contradiction);
            cx.links.handle_contradiction(cx.now, work, endpoint);
        }
        if work.validations.directory.follow(cx) {
            work.acquisitions.redirect(cx, work.validations.directory.has_list());
        }
        if let Some(old_ttl_ms) = replaced_ttl_ms {
            cx.events.push_back(Event::SetReplaced { old_ttl_ms, new_ttl_ms: cx.links.ttl_ms_longest() });
            self.invalidate(HeldLease::handle_set_replaced);
        }
        self.follow_membership();
    }

    fn follow_membership(&mut self) {
        let has_rival = self.cx.links.follow_membership(self.cx.now, &mut self.cx.events);
        if has_rival {
            self.invalidate(HeldLease::handle_rival_set);
        }
    }

    /// Invalidates all votes so far: no current attempt can win, the permit ends, and every lease is told why.
    fn invalidate(&mut self, notify: fn(&mut HeldLease)) {
        self.work.acquisitions.invalidate();
        self.work.validations.directory.invalidate(&mut self.cx);
        self.work.leases.drive_all(&mut self.cx, notify);
    }
}

impl Requesters for Work {
    fn wants(&self, reply_to: ReplyTo, endpoint: EndpointId, round: Round, action: Action) -> bool {
        let is_release = action == Action::Release;
        match reply_to {
            ReplyTo::Attempt(id) => {
                self.acquisitions.attempt(id).map_or(is_release, |one| one.wants(endpoint, round, action))
            }
            ReplyTo::Lease(id) => self.leases.get(id).map_or(is_release, |lease| lease.wants(round, action)),
            ReplyTo::Validation(id) => self.validations.contains(id),
            ReplyTo::Nobody => true,
        }
    }

    fn has_attempts(&self) -> bool {
        self.acquisitions.has_attempts()
    }
}
