//! Held leases: their events, loss, release and validation.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::expected::Expected;
use super::messages::{Event, LeaseId, LeaseStatus, LeaseTerms, Refusal, Smoothing, ValidationId};
use super::request_queue::{Lane, ReplyTo};
use super::silence::{self, Unconfirmed};
use super::timers::Timer;
use super::{Engine, Subject};
use crate::attempt::{AttemptFailure, Grant};
use crate::fence::OwnerId;
use crate::lease::{HeldLease, LeaseEvent, LeaseParams};
use crate::limiter::{Demand, Limiter, Turn};
use crate::name::LeaseName;
use crate::quorum::EndpointId;
use crate::round_times::Ttl;
use crate::time::{Moment, NS_PER_MS};
use crate::validation::{Question, Validation};
use crate::wire::operation::{Action, Reply, Round};

/// The engine asks whether the caller has taken its lease after two periods. Each is an eighth of the TTL, but at
/// most this long. With a single period, a process that was paused would release the lease before its caller
/// could run.
const TAKE_MS_MAX: u32 = 500;
/// The number of leases to check in a search for a name.
const SEARCH_LEN_MAX: usize = 1_024;

/// A lease that is held or being released.
#[derive(Debug)]
pub(super) struct ActiveLease {
    pub(super) machine: HeldLease,
    pub(super) subject: Subject,
    pub(super) ttl: Ttl,
    /// The renewal's turn while it waits in the limiter.
    pub(super) turn: Option<Turn>,
    pub(super) awaited: Option<Awaited>,
    /// What the limiter expects of the lease.
    demand: Option<Demand>,
    /// When to ask whether the caller has taken the lease. `None` after that.
    take_by: Option<Moment>,
    /// Whether `take_by` is the end of the second period.
    is_second_period: bool,
    /// The end of the minimum hold time. A release waits until then.
    keep_until: Moment,
    /// When to release a lease whose holder has already released it.
    release_at: Option<Moment>,
    timer: Option<Moment>,
}

/// A renewal, from when it is due until a round succeeds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Awaited {
    pub(super) since: Moment,
    /// The lease's place among the unconfirmed ones.
    patience_ends: Moment,
}

/// A pending question to the endpoints about a lease.
#[derive(Debug)]
pub(super) struct PendingValidation {
    machine: Validation,
    timer: Option<Moment>,
}

impl ActiveLease {
    /// Notes that the lease needs a renewal, unless it already waits for one.
    pub(super) fn await_renewal(
        &mut self,
        now: Moment,
        id: LeaseId,
        round_trip_ns: u64,
        unconfirmed: &mut Unconfirmed,
    ) {
        let patience_ends = silence::patience_ends(now, self.machine.deadline(), round_trip_ns);
        let awaited = self.awaited.get_or_insert(Awaited { since: now, patience_ends });
        unconfirmed.insert((awaited.patience_ends, id));
    }

    /// Notes that the lease was renewed, or is over.
    fn end_waiting(&mut self, id: LeaseId, unconfirmed: &mut Unconfirmed) {
        if let Some(awaited) = self.awaited.take() {
            unconfirmed.remove(&(awaited.patience_ends, id));
        }
    }

    /// Takes the lease's renewal out of the limiter, if it waits there.
    pub(super) fn leave_turn(&mut self, id: LeaseId, limiter: &mut Limiter<LeaseId>) {
        if let Some(turn) = self.turn.take() {
            limiter.handle_cancel(id, turn);
        }
    }

    /// When to look for a backlog once more after the warning, which an outage may have covered. The holder must know the
    /// result before its deadline.
    fn backlog_check_at(&self, now: Moment) -> Option<Moment> {
        let (warn_at, notice_at) = (self.machine.warn_at(), self.machine.notice_at());
        let at = notice_at.minus_ns(notice_at.ns_since(warn_at) / 8);
        (self.awaited.is_some() && (warn_at..at).contains(&now)).then_some(at)
    }

    fn status(&self) -> LeaseStatus {
        LeaseStatus {
            deadline: self.machine.deadline(),
            notice_at: self.machine.notice_at(),
            warn_at: self.machine.warn_at(),
            ttl_ms: self.machine.ttl_ms(),
            expiry: self.machine.expiry(),
            degraded: self.machine.is_degraded(),
            is_backlogged: self.machine.is_backlogged(),
            awaits_holder: self.machine.awaits_holder(),
            voters: self.machine.voters(),
            short_of: self.machine.short_of(),
        }
    }
}

impl Engine {
    /// Starts to hold a granted lease.
    pub(super) fn hold(
        &mut self,
        now: Moment,
        id: LeaseId,
        terms: &LeaseTerms,
        subject: Subject,
        grant: Grant,
        handed_over: bool,
    ) {
        let ttl_ms = subject.ttl_ms;
        let machine = HeldLease::new(LeaseParams {
            quorum: self.quorum(),
            grant,
            granted: now,
            ttl_ms,
            ttl_ms_max: self.ttl_ms_longest(),
            failovers: self.membership.is_for_failovers(),
            reply_timeout_ms: subject.timeout_ms,
            round_ns: subject.round_ns(&self.rounds, self.round_trip_ns()),
            others_ask_elsewhere: !self.is_even(now),
            renewal: terms.renewal,
            renew_until: terms.hold_ns_max.map(|ns| grant.t0.plus_ns(ns)),
            outlives_revocation: terms.outlives_revocation,
            has_jitter: self.params.smoothing != Smoothing::None,
            jitter_seed: self.next_random(),
        });
        let held = ActiveLease {
            machine,
            subject,
            ttl: terms.ttl,
            turn: None,
            awaited: None,
            demand: None,
            take_by: Some(take_by(now, ttl_ms)),
            is_second_period: false,
            keep_until: grant.t0.plus_ns(terms.hold_ns_min),
            release_at: None,
            timer: None,
        };
        self.events.push_back(Event::Granted {
            lease: id,
            fence: grant.fence,
            status: held.status(),
            handed_over,
        });
        self.leases.insert(id, Box::new(held));
        self.drive_lease(now, id, |_, _| {});
    }

    /// Passes an input to a lease's state machine, then carries out its outputs.
    pub(super) fn drive_lease(
        &mut self,
        now: Moment,
        id: LeaseId,
        input: impl FnOnce(&mut HeldLease, Moment),
    ) {
        // Commands and replies may come after the lease has ended.
        let Some(held) = self.leases.get_mut(&id) else { return };
        let old_status = held.status();
        input(&mut held.machine, now);
        let status = held.status();
        if status != old_status && held.machine.loss().is_none() {
            self.events.push_back(Event::Changed { lease: id, status });
        }
        self.settle_lease(now, id);
    }

    /// Carries out what a lease's state machine asks for.
    fn settle_lease(&mut self, now: Moment, id: LeaseId) {
        let Some(mut held) = self.leases.get_mut(&id).expected() else { return };
        let mut is_over = false;
        while let Some(event) = held.machine.poll_event() {
            match event {
                LeaseEvent::RenewalDue => {
                    // Most leases end before their first renewal, and need not pay for this.
                    let round_trip_ns = self.round_trip_ns();
                    let Some(same) = self.leases.get_mut(&id).expected() else { return };
                    held = same;
                    let mut turn = held.machine.turn(held.subject.round_ns(&self.rounds, round_trip_ns));
                    if self.params.smoothing != Smoothing::Full {
                        turn.latest = now;
                    }
                    held.turn = Some(turn);
                    self.limiter.handle_due(id, turn);
                    held.await_renewal(now, id, round_trip_ns, &mut self.unconfirmed);
                }
                LeaseEvent::Renewed { t0, grace, .. } => {
                    self.rounds.record(now, now.ns_since(t0));
                    held.end_waiting(id, &mut self.unconfirmed);
                    if !grace {
                        held.leave_turn(id, &mut self.limiter);
                    }
                }
                LeaseEvent::RenewalFailed { t0 } => self.rounds.record(now, now.ns_since(t0)),
                LeaseEvent::ExpiringSoon => {}
                LeaseEvent::Lost { .. } | LeaseEvent::Released { .. } => is_over = true,
            }
            self.events.push_back(Event::Lease(id, event));
        }
        if held.machine.loss().is_some() {
            held.take_by = None;
            held.release_at = None;
            held.end_waiting(id, &mut self.unconfirmed);
            held.leave_turn(id, &mut self.limiter);
        }
        let demand = held.machine.demand();
        if demand != held.demand {
            self.limiter.handle_demand(now, std::mem::replace(&mut held.demand, demand), demand);
        }
        let at = [held.machine.poll_timeout(), held.take_by, held.release_at, held.backlog_check_at(now)]
            .into_iter()
            .flatten()
            .min();
        self.timers.set(Timer::Lease(id), &mut held.timer, at);
        if let Some(request) = held.machine.poll_request() {
            let subject = held.subject.clone();
            let is_release = request.action == Action::Release;
            let lane = if is_release { Lane::Holder } else { Lane::Renewal(held.machine.deadline()) };
            self.send(now, ReplyTo::Lease(id), lane, &subject, request);
        }
        if is_over {
            // Its pending releases are still sent.
            self.leases.remove(&id);
        }
    }

    /// Releases the lease, or keeps it until its minimum hold time is over.
    pub(super) fn release(&mut self, now: Moment, id: LeaseId) {
        match self.leases.get_mut(&id) {
            Some(held) if now < held.keep_until && held.machine.loss().is_none() => {
                held.release_at = Some(held.keep_until);
                self.drive_lease(now, id, |machine, _| machine.handle_keep());
            }
            _ => self.drive_lease(now, id, HeldLease::handle_release),
        }
    }

    /// The refusal for a lease that this client holds itself. Searches the latest leases only, because there may be very
    /// many.
    pub(super) fn held_here(&self, now: Moment, name: &LeaseName) -> Option<Refusal> {
        let mut latest = self.leases.values().rev().take(SEARCH_LEN_MAX);
        let held = latest.find(|held| held.subject.name == *name && held.machine.is_valid(now))?;
        let left_ms = held.machine.deadline().ns_since(now) / NS_PER_MS;
        let voters = held.machine.voters();
        let reply = |endpoint| voters.contains(endpoint).then_some(Reply::Held { left_ms });
        let replies = self.quorum().ids().map(reply).collect();
        let failure = AttemptFailure::Held { left_ms };
        Some(Refusal::Attempt { failure, replies, ttl_ms: held.subject.ttl_ms })
    }

    pub(super) fn handle_lease_timeout(&mut self, now: Moment, id: LeaseId) {
        let is_backlogged = self.is_backlogged(now, id);
        let Some(held) = self.leases.get_mut(&id).expected() else { return };
        held.timer = None;
        if held.take_by.is_some_and(|at| at <= now) {
            if std::mem::replace(&mut held.is_second_period, true) {
                held.take_by = None;
                self.events.push_back(Event::ShouldBeTaken(id));
            } else {
                held.take_by = Some(take_by(now, held.subject.ttl_ms));
            }
        }
        let is_kept_enough = held.release_at.is_some_and(|at| at <= now);
        let input = if is_kept_enough { HeldLease::handle_release } else { HeldLease::handle_timeout };
        if is_backlogged {
            self.drive_lease(now, id, |machine, _| machine.handle_backlog());
        }
        self.drive_lease(now, id, input);
    }

    /// Releases every lease except those with work that cannot be stopped.
    pub(super) fn release_all(&mut self, now: Moment, at_work: &BTreeSet<LeaseId>) {
        at_work.iter().for_each(|&id| self.drive_lease(now, id, |machine, _| machine.handle_abandon()));
        let held: Vec<LeaseId> = self.leases.keys().copied().filter(|id| !at_work.contains(id)).collect();
        held.into_iter().for_each(|id| self.drive_lease(now, id, HeldLease::handle_release));
    }

    pub(super) fn ask_about_lease(
        &mut self,
        now: Moment,
        lease: LeaseId,
        id: ValidationId,
        question: Question,
    ) {
        let Some(held) = self.leases.get(&lease) else {
            self.events.push_back(Event::Validated { validation: id, outcome: Err(Vec::new()) });
            return;
        };
        let subject = held.subject.clone();
        self.validate(now, Lane::Holder, &subject, id, question);
    }

    /// Asks as an owner that holds nothing.
    pub(super) fn ask_about_name(
        &mut self,
        now: Moment,
        name: LeaseName,
        id: ValidationId,
        question: Question,
    ) {
        let owner = OwnerId::of(self.params.client, self.next_random());
        let timeout_ms = self.params.request_timeout_ms;
        let subject = Subject { name, owner, ttl_ms: timeout_ms, timeout_ms };
        self.validate(now, Lane::Acquisition, &subject, id, question);
    }

    /// Asks every endpoint one question.
    fn validate(&mut self, now: Moment, lane: Lane, subject: &Subject, id: ValidationId, question: Question) {
        let timeout_ms = subject.timeout_ms.saturating_mul(2);
        let sent_by = self.needs_dials_until(now).unwrap_or(now);
        let mut machine = Validation::new(self.quorum(), sent_by, timeout_ms, question);
        if let Some(request) = machine.poll_request() {
            self.send(sent_by, ReplyTo::Validation(id), lane, subject, request);
        }
        self.validations.insert(id, PendingValidation { machine, timer: None });
        self.settle_validation(id);
    }

    pub(super) fn extend_validation(&mut self, id: ValidationId, until: Moment) {
        // A majority may have decided it.
        if let Some(pending) = self.validations.get_mut(&id) {
            pending.machine.extend(until);
            self.settle_validation(id);
        }
    }

    pub(super) fn handle_validation_timeout(&mut self, now: Moment, id: ValidationId) {
        if let Some(pending) = self.validations.get_mut(&id).expected() {
            pending.timer = None;
            pending.machine.handle_timeout(now);
            self.settle_validation(id);
        }
    }

    pub(super) fn reply_to_validation(&mut self, id: ValidationId, endpoint: EndpointId, reply: Reply) {
        // A majority may have decided it.
        if let Some(pending) = self.validations.get_mut(&id) {
            pending.machine.handle_reply(endpoint, reply);
            self.settle_validation(id);
        }
    }

    pub(super) fn reply_to_lease(
        &mut self,
        now: Moment,
        id: LeaseId,
        endpoint: EndpointId,
        round: Round,
        reply: &Reply,
    ) {
        if let Reply::Revoked(reason) = reply
            && self
                .leases
                .get(&id)
                .is_some_and(|held| held.machine.loss().is_none() && !held.machine.is_revoked())
        {
            self.events.push_back(Event::Revoked { lease: id, reason: Arc::clone(reason) });
        }
        self.drive_lease(now, id, |machine, now| machine.handle_reply(now, endpoint, round, reply));
    }

    fn settle_validation(&mut self, id: ValidationId) {
        let Some(pending) = self.validations.get_mut(&id).expected() else { return };
        let at = pending.machine.poll_timeout();
        self.timers.set(Timer::Validation(id), &mut pending.timer, at);
        if let Some(confirmed) = pending.machine.outcome() {
            let outcome = if confirmed {
                Ok(())
            } else {
                let replies = pending.machine.replies().to_vec();
                let is_timed_out = pending.machine.is_timed_out();
                Err(self.explained(ReplyTo::Validation(id), replies, Moment::default(), is_timed_out))
            };
            self.events.push_back(Event::Validated { validation: id, outcome });
            self.validations.remove(&id);
        }
    }
}

fn take_by(now: Moment, ttl_ms: u32) -> Moment {
    now.plus_ms((ttl_ms / 8).min(TAKE_MS_MAX).into())
}
