//! The holder's side of a lease. One state machine handles renewal, loss and release, so that no renewal can
//! follow a release.
//!
//! * A lease spreads to the endpoints that were not asked after 50 ms, or later on a slow network. After a
//!   hand-over, the client does so at once if an endpoint is down, or much farther away than another. Waiters may
//!   then ask different endpoints first.
//! * Each try to renew is a *round* of votes. Rounds overlap, and the newest decides: on a slow network, giving up
//!   the old round would give up every one. A round is repeated after a tenth to a seventh of the TTL, but not
//!   before its replies can have arrived. It is repeated at once if it times out, or an endpoint returns. After
//!   refusals, the last retries come closer together. The promise of three rounds counts from the next retry after
//!   a refusal such as `BUSY`.
//! * A lease on grace locks is *degraded* until a renewal succeeds. If an endpoint's quarantine blocks a renewal,
//!   the client renews again when the quarantine ends.
//! * To revoke a lease, an operator forbids the owner to renew, on a majority of endpoints. The lease ends as soon
//!   as one endpoint reports the revocation. The lock remains until the release or the TTL, so that the work can
//!   clean up.

mod messages;
mod renewal;
mod replies;
mod round;
mod shortfall;

use std::collections::VecDeque;

pub use messages::{LeaseEvent, LeaseParams, LossReason, Renewal};

use self::renewal::RenewalTimer;
use self::round::{ActiveRound, Purpose};
use self::shortfall::Shortfall;
use super::fence::FencingToken;
use super::limiter::{Demand, Turn};
use super::quorum::{EndpointSet, Quorum};
use super::server::SETTLING_US;
use super::slots::Slots;
use super::tally::Tally;
use super::time::{Moment, NS_PER_MS};
use super::validity;
use super::wire::operation::{Action, Request, Round, Vote};

/// When a lease that is still held gets its lock on the endpoints that have not voted for it.
const GROW_MS_MIN: u64 = 50;
/// The most rounds to wait for at once.
const ROUNDS_MAX: usize = 4;

#[derive(Clone, Copy, Debug)]
enum State {
    Held,
    Releasing { tally: Tally, until: Moment },
    Released,
    Lost(LossReason),
}

/// The state machine of a held lease.
///
/// Inputs: [`handle_reply`](Self::handle_reply), [`handle_timeout`](Self::handle_timeout),
/// [`start_renewal`](Self::start_renewal), [`handle_work`](Self::handle_work),
/// [`handle_release`](Self::handle_release). Outputs: [`poll_request`](Self::poll_request),
/// [`poll_timeout`](Self::poll_timeout), [`poll_event`](Self::poll_event). Spurious calls do nothing.
#[derive(Debug)]
pub struct HeldLease {
    quorum: Quorum,
    fence: FencingToken,
    ttl_ms_max: u32,
    reply_timeout_ms: u32,
    /// The TTL of the latest round. It varies if the TTL is adaptive.
    ttl_ms: u32,
    state: State,
    deadline: Moment,
    /// Whether the current deadline depends on grace locks.
    degraded: bool,
    /// The endpoints that confirmed the last successful round.
    voters: EndpointSet,
    /// The endpoints that may hold the lock. The others need no release.
    reached: EndpointSet,
    /// From when a new process may have copied the lock, so that every endpoint needs a release.
    copied_from: Moment,
    shortfall: Shortfall,
    round: Round,
    rounds: VecDeque<ActiveRound>,
    /// When the first renewal began that no majority has confirmed. Its round may be forgotten.
    unconfirmed_since: Option<Moment>,
    renewal: RenewalTimer,
    /// When to set the lock on endpoints that have not voted for it. `None` if this is done or not needed.
    grow_at: Option<Moment>,
    /// Whether the holder has been warned that the deadline is near.
    warned: bool,
    /// Whether the client's own queues have held the renewal back until the deadline was near.
    is_backlogged: bool,
    /// Whether the lease lasts until its deadline if an operator ends it.
    outlives_revocation: bool,
    /// How an operator ended the lease, if one did.
    ended_by: Option<LossReason>,
    request: Option<Request>,
    events: VecDeque<LeaseEvent>,
}

impl HeldLease {
    /// Starts to hold a granted lease.
    #[must_use]
    pub fn new(params: LeaseParams) -> Self {
        let LeaseParams { grant, ttl_ms, quorum, .. } = params;
        let t0 = grant.t0;
        // Wait a little: most leases are released soon, and need no lock on further endpoints. The time in the queue
        // does not count, or a long queue would add requests, and so grow longer.
        let grow_ns = (GROW_MS_MIN * NS_PER_MS).max(params.round_ns.saturating_mul(4));
        let grow_ns = grow_ns.min(u64::from(ttl_ms) * NS_PER_MS / 10);
        let grow_at = (grant.voters != quorum.all()).then(|| params.granted.plus_ns(grow_ns));
        let is_provisional = grant.deadline < validity::deadline(t0, ttl_ms);
        let mut hold = Self {
            quorum,
            fence: grant.fence,
            ttl_ms_max: params.ttl_ms_max,
            reply_timeout_ms: params.reply_timeout_ms,
            ttl_ms,
            state: State::Held,
            deadline: grant.deadline,
            degraded: false,
            voters: grant.voters,
            reached: grant.reached,
            copied_from: t0.max(params.granted.minus_ns(params.round_ns)).plus_ns(SETTLING_US * 1_000),
            shortfall: Shortfall::default(),
            round: Round::default(),
            rounds: VecDeque::new(),
            unconfirmed_since: None,
            renewal: RenewalTimer::new(&params, is_provisional),
            grow_at,
            warned: false,
            is_backlogged: false,
            outlives_revocation: params.outlives_revocation,
            ended_by: None,
            request: None,
            events: VecDeque::new(),
        };
        hold.schedule_renewal(t0, ttl_ms);
        if is_provisional && params.others_ask_elsewhere && hold.reached != quorum.all() {
            // Others want this lock. Those that ask other endpoints first must find it there too.
            hold.grow(t0);
        }
        hold
    }

    /// The lease's token.
    #[must_use]
    pub const fn fencing_token(&self) -> FencingToken {
        self.fence
    }

    /// When the lease ends. Renewals only ever extend this.
    #[must_use]
    pub const fn deadline(&self) -> Moment {
        self.deadline
    }

    /// The TTL of the grant, or of the latest renewal.
    #[must_use]
    pub const fn ttl_ms(&self) -> u32 {
        self.ttl_ms
    }

    /// The endpoints that confirmed the last successful round, or have got the lock since.
    #[must_use]
    pub const fn voters(&self) -> EndpointSet {
        self.voters
    }

    /// The endpoints that vote, but have refused the lock for more than one renewal.
    #[must_use]
    pub const fn short_of(&self) -> EndpointSet {
        self.shortfall.lasting()
    }

    /// Whether the lease depends on grace locks, because renewals get no answers.
    #[must_use]
    pub const fn is_degraded(&self) -> bool {
        self.degraded
    }

    /// Whether the client's own queues have held the current renewal back until the deadline was near.
    #[must_use]
    pub const fn is_backlogged(&self) -> bool {
        self.is_backlogged
    }

    /// The lease's setting, if no renewal is under way, and none will start unless the holder acts.
    #[must_use]
    pub fn awaits_holder(&self) -> Option<Renewal> {
        self.renewal.awaits_holder().filter(|_| self.unconfirmed_since.is_none() && !self.degraded)
    }

    /// What the lease will ask of the token bucket. `None` if it is over, or is only renewed by hand.
    #[must_use]
    pub fn demand(&self) -> Option<Demand> {
        self.renewal.demand().filter(|_| matches!(self.state, State::Held))
    }

    /// The turn of a renewal that is due, if rounds take `round_ns`.
    #[must_use]
    pub fn turn(&self, round_ns: u64) -> Turn {
        Turn { latest: renewal::latest(self.deadline, self.ttl_ms, round_ns), deadline: self.deadline }
    }

    /// Whether an operator has revoked the lease.
    #[must_use]
    pub const fn is_revoked(&self) -> bool {
        matches!(self.ended_by, Some(LossReason::Revoked))
    }

    /// The reason if the lease is over.
    #[must_use]
    pub const fn loss(&self) -> Option<LossReason> {
        match self.state {
            State::Held => None,
            State::Lost(reason) => Some(reason),
            State::Releasing { .. } | State::Released => Some(LossReason::Released),
        }
    }

    /// Whether the lease is held at `now`: not lost, released or expired.
    #[must_use]
    pub fn is_valid(&self, now: Moment) -> bool {
        matches!(self.state, State::Held) && now < self.notice_at()
    }

    /// Whether an unsent request is still useful. An extend from the current round is useful even if late,
    /// because it keeps the endpoint's vote.
    #[must_use]
    pub fn wants(&self, round: Round, action: Action) -> bool {
        match action {
            Action::Release => true,
            _ => matches!(self.state, State::Held) && round == self.round,
        }
    }

    /// The request to send now, if any.
    pub const fn poll_request(&mut self) -> Option<Request> {
        self.request.take()
    }

    /// The next event, if any. Frees the buffer after the last one, because a client may hold very many
    /// leases.
    pub fn poll_event(&mut self) -> Option<LeaseEvent> {
        let event = self.events.pop_front();
        if self.events.is_empty() {
            self.events = VecDeque::new();
        }
        event
    }

    /// When to call [`handle_timeout`](Self::handle_timeout).
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Moment> {
        match self.state {
            State::Held => {
                let warning = (!self.warned).then(|| self.warn_at());
                [self.renewal.poll_timeout(), warning, self.grow_at, Some(self.notice_at())]
                    .into_iter()
                    .flatten()
                    .min()
            }
            State::Releasing { until, .. } => Some(until),
            State::Released | State::Lost(_) => None,
        }
    }

    /// Handles the timeout.
    pub fn handle_timeout(&mut self, now: Moment) {
        match self.state {
            State::Held => self.keep(now),
            State::Releasing { until, .. } if until <= now => self.end_release(false),
            _ => {}
        }
    }

    /// Handles the end of a renewal's wait for the rate limit. Returns whether the renewal is still wanted.
    /// [`start_renewal`](Self::start_renewal) then starts it.
    pub fn handle_turn(&mut self, now: Moment) -> bool {
        self.renewal.handle_turn(now)
    }

    /// Records that the client's own queues hold the renewal back, although the deadline is near.
    pub const fn handle_backlog(&mut self) {
        self.is_backlogged = true;
    }

    /// Keeps the lease although its holder has released it. It is renewed in the background.
    pub const fn handle_keep(&mut self) {
        self.renewal.restart();
    }

    /// Starts a renewal, whether one is due or the holder asked for it. It requests `ttl_ms`. If an earlier
    /// renewal has no majority and little time is left, it requests grace locks instead.
    ///
    /// `round_ns` is how long rounds take, as a 99th percentile. Renewals start early enough for three
    /// rounds.
    pub fn start_renewal(&mut self, now: Moment, ttl_ms: u32, round_ns: u64) {
        self.renewal.start_renewal(now, ttl_ms, round_ns);
        if self.ended_by.is_some() {
            self.events.push_back(LeaseEvent::RenewalFailed { t0: now });
        } else if self.is_valid(now) {
            self.ttl_ms = ttl_ms;
            if self.wants_grace(now) {
                self.begin(Purpose::Grace, now, ttl_ms.saturating_mul(10).min(self.ttl_ms_max));
            } else {
                self.begin(Purpose::Renew, now, ttl_ms);
                self.unconfirmed_since.get_or_insert(now);
            }
            self.renewal.schedule_retry(now, ttl_ms, self.round);
        }
    }

    /// Sets the slots for the renewals that are scheduled from here on.
    pub const fn set_slots(&mut self, slots: Slots) {
        self.renewal.set_slots(slots);
    }

    /// Whether a renewal has started but no majority has confirmed it.
    #[must_use]
    pub fn is_unconfirmed(&self) -> bool {
        self.rounds.iter().any(ActiveRound::is_unconfirmed)
    }

    /// Handles the end of an outage. An unconfirmed renewal becomes due at once.
    pub fn handle_contact(&mut self, now: Moment) {
        if self.is_unconfirmed() {
            self.renewal.bring_forward(now);
            self.handle_timeout(now);
        }
    }

    /// Handles a holder that left while its work was unfinished. Renewals stop, and the lease expires.
    pub const fn handle_abandon(&mut self) {
        self.renewal.stop();
    }

    /// Handles a holder that has seen its deadline pass, and treats the lease as over.
    pub fn handle_expiry(&mut self) {
        if matches!(self.state, State::Held) {
            self.expire();
        }
    }

    /// Records progress by the holder, which [`Renewal::OnHeartbeat`] requires.
    pub const fn handle_work(&mut self) {
        self.renewal.handle_work();
    }

    /// Handles a holder whose clock is off, so that the deadline means nothing.
    pub fn handle_clock_fault(&mut self) {
        if matches!(self.state, State::Held) {
            self.lose(LossReason::ClockSuspect);
        }
    }

    /// Handles a move of the endpoints to another set. The new set grants nothing before the lease's deadline.
    pub fn handle_set_replaced(&mut self) {
        if matches!(self.state, State::Held) {
            self.end_early(LossReason::SetReplaced);
        }
    }

    /// Handles a rival of the lease's set. It does not wait for this lease, so there is no time to clean up.
    pub fn handle_rival_set(&mut self) {
        if matches!(self.state, State::Held) {
            self.lose(LossReason::RivalSet);
        }
    }

    /// Handles an endpoint that counts other processes as members than the client did. Its confirmations of
    /// later rounds must not complete a round in which those processes have voted.
    pub fn handle_contradiction(&mut self) {
        self.rounds.iter_mut().for_each(|active| active.is_contradicted = true);
    }

    /// Starts the release. No renewal is sent from here on.
    pub fn handle_release(&mut self, now: Moment) {
        if !matches!(self.state, State::Held) {
            return;
        }
        if now >= self.notice_at() {
            self.expire();
            return;
        }
        let mut tally = Tally::new(self.quorum);
        self.quorum.all().difference(self.reached).iter().for_each(|free| _ = tally.cast(free, Vote::Yes));
        if now >= self.copied_from {
            self.reached = self.quorum.all();
        }
        self.state = State::Releasing { tally, until: now.plus_ms(self.reply_timeout_ms.into()) };
        self.release_everywhere();
    }

    /// Does whatever is due. Checks for a loss first.
    fn keep(&mut self, now: Moment) {
        if now >= self.notice_at() {
            self.expire();
            return;
        }
        if !self.warned && self.warn_at() <= now {
            self.warned = true;
            self.events.push_back(LeaseEvent::ExpiringSoon);
        }
        if self.grow_at.is_some_and(|at| at <= now) {
            self.grow_at = None;
            self.grow(now);
        }
        if self.renewal.poll_due(now) {
            self.events.push_back(LeaseEvent::RenewalDue);
        }
    }

    /// Whether the next round should request grace locks: a renewal has no majority, and little time is left.
    /// Grace locks last longer, in case replies are lost again. If they are refused, the next round is a
    /// normal renewal. If another owner holds a lock, there is no request for grace locks, because they would
    /// block that owner.
    fn wants_grace(&self, now: Moment) -> bool {
        let is_tried = self.rounds.back().is_some_and(|newest| newest.purpose == Purpose::Grace);
        let is_contested = self.rounds.iter().any(ActiveRound::is_contested);
        let is_late = self.deadline.minus_ns(self.part_ns(4)) <= now;
        // The holder may ask for several renewals at once. Give the first one time for its replies.
        let is_overdue = self.unconfirmed_since.is_some_and(|t0| t0.plus_ns(self.part_ns(10)) <= now);
        is_late && is_overdue && !is_tried && !is_contested && !self.degraded
    }

    /// When to tell the holder that the lease is over: a few milliseconds before the deadline.
    #[must_use]
    pub fn notice_at(&self) -> Moment {
        validity::notice_at(self.deadline, self.ttl_ms)
    }

    /// When to warn the holder: a fifth of the TTL before the deadline.
    #[must_use]
    pub fn warn_at(&self) -> Moment {
        self.deadline.minus_ns(self.renewal.term_ns(self.ttl_ms) / 5)
    }

    /// A part of the TTL.
    fn part_ns(&self, divisor: u64) -> u64 {
        u64::from(self.ttl_ms) * NS_PER_MS / divisor
    }

    fn schedule_renewal(&mut self, t0: Moment, ttl_ms: u32) {
        self.renewal.schedule(t0, self.deadline, ttl_ms, self.round);
    }

    fn begin(&mut self, purpose: Purpose, t0: Moment, ttl_ms: u32) {
        let fence = self.fencing_token();
        let action = match purpose {
            Purpose::Renew => Action::Extend { ttl_ms, fence },
            Purpose::Grace => Action::Grace { ttl_ms },
            Purpose::Spread => Action::Restore { ttl_ms, fence },
        };
        let whom = match purpose {
            Purpose::Renew | Purpose::Grace => self.quorum.all(),
            Purpose::Spread => self.quorum.all().difference(self.voters),
        };
        self.reached = self.reached.union(whom);
        self.open_round(whom, action);
        if self.rounds.len() == ROUNDS_MAX {
            // However often the holder renews, wait for the oldest replies: they arrive first.
            let decided = self.rounds.iter().position(|active| !active.is_open());
            self.rounds.remove(decided.unwrap_or(ROUNDS_MAX - 1));
        }
        self.rounds.push_back(ActiveRound::new(self.round, purpose, t0, ttl_ms, self.quorum));
    }

    fn grow(&mut self, now: Moment) {
        if self.rounds.is_empty() && self.voters != self.quorum.all() {
            self.begin(Purpose::Spread, now, self.ttl_ms);
        }
    }

    /// Ends the lease for an operator: at once, or at its deadline if the holder wants to clean up.
    fn end_early(&mut self, reason: LossReason) {
        self.ended_by = Some(reason);
        if !self.outlives_revocation {
            self.lose(reason);
            return;
        }
        self.renewal.end();
        self.grow_at = None;
        self.request = None;
        self.give_up_rounds();
        if !std::mem::replace(&mut self.warned, true) {
            self.events.push_back(LeaseEvent::ExpiringSoon);
        }
    }

    /// Stops waiting for replies. Whoever waits for a renewal must learn that it failed.
    fn give_up_rounds(&mut self) {
        let is_awaited =
            |round: &ActiveRound| round.is_open() || round.is_contradicted && round.is_unconfirmed();
        if let Some(newest) = std::mem::take(&mut self.rounds).pop_back().filter(is_awaited) {
            self.events.push_back(LeaseEvent::RenewalFailed { t0: newest.t0 });
        }
    }

    /// The reason for the loss if no renewal succeeds.
    #[must_use]
    pub fn expiry(&self) -> LossReason {
        let is_over = self.renewal.is_over(self.notice_at());
        self.ended_by.unwrap_or(if is_over { LossReason::HeldTooLong } else { LossReason::Expired })
    }

    /// Ends the lease at its deadline.
    fn expire(&mut self) {
        self.give_up_rounds();
        self.lose(self.expiry());
    }

    /// Ends the lease for good, and removes its remaining locks, especially grace locks.
    fn lose(&mut self, reason: LossReason) {
        self.state = State::Lost(reason);
        self.events.push_back(LeaseEvent::Lost { reason, deadline: self.deadline });
        self.release_everywhere();
    }

    fn end_release(&mut self, confirmed: bool) {
        self.state = State::Released;
        self.events.push_back(LeaseEvent::Released { confirmed });
    }

    fn release_everywhere(&mut self) {
        self.rounds.clear();
        self.open_round(self.reached, Action::Release);
    }

    /// Starts a round, which replaces an unsent request of an earlier one.
    fn open_round(&mut self, endpoints: EndpointSet, action: Action) {
        self.round = self.round.next();
        self.request = Some(Request { endpoints, round: self.round, action });
    }
}
