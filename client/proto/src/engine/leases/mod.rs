//! Held leases: their renewal, events, loss and release. `renewals` has those that are due.

mod renewals;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::renewals::{Entry, Renewals};
use super::context::Context;
use super::events::Expected as _;
use super::links::{Delivery, Lane, ReplyTo, Subject};
use super::messages::{Event, LeaseId, LeaseStatus, LeaseTerms, Refusal, Smoothing};
use super::timers::{Timer, earlier};
use super::timing;
use crate::attempt::{AttemptFailure, Grant};
use crate::lease::{HeldLease, LeaseEvent, LeaseParams};
use crate::limiter::Limiter;
use crate::name::LeaseName;
use crate::round_times::Ttl;
use crate::time::{Moment, NS_PER_MS};
use crate::wire::operation::{Action, Reply};

/// The number of leases to check in a search for a name.
const SEARCH_LEN_MAX: usize = 1_024;

/// A lease that has just been granted.
#[derive(Debug)]
pub(super) struct NewLease {
    pub(super) id: LeaseId,
    pub(super) terms: Box<LeaseTerms>,
    pub(super) subject: Subject,
    pub(super) grant: Grant,
    pub(super) handed_over: bool,
}

/// The leases that are held or being released.
#[derive(Debug)]
pub(super) struct Leases {
    held: BTreeMap<LeaseId, Box<ActiveLease>>,
    renewals: Renewals,
}

#[derive(Debug)]
struct ActiveLease {
    machine: HeldLease,
    subject: Subject,
    ttl: Ttl,
    renewal: Entry,
    /// When to ask whether the caller has taken the lease. `None` after that.
    take_by: Option<Moment>,
    /// Whether `take_by` is the end of the second period. With a single one, a process that was paused would release
    /// the lease before its caller could run.
    is_second_period: bool,
    /// The end of the minimum hold time. A release waits until then.
    keep_until: Moment,
    /// When to release a lease whose holder has already released it.
    release_at: Option<Moment>,
    timer: Option<Moment>,
}

impl Leases {
    pub(super) fn new(now: Moment, random: u64) -> Self {
        Self { held: BTreeMap::new(), renewals: Renewals::new(now, random) }
    }

    pub(super) fn len(&self) -> usize {
        self.held.len()
    }

    pub(super) fn get(&self, id: LeaseId) -> Option<&HeldLease> {
        self.held.get(&id).map(|held| &held.machine)
    }

    pub(super) fn subject(&self, id: LeaseId) -> Option<&Subject> {
        self.held.get(&id).map(|held| &held.subject)
    }

    pub(super) const fn limiter(&self) -> &Limiter<LeaseId> {
        self.renewals.limiter()
    }

    /// When the first renewal stops waiting for silent endpoints.
    pub(super) fn redial_at(&self) -> Option<Moment> {
        self.renewals.redial_at()
    }

    /// The refusal for a lease that this client holds itself. Searches the latest leases only, because there may be very
    /// many.
    pub(super) fn refusal_for(&self, cx: &Context, name: &LeaseName) -> Option<Refusal> {
        let mut latest = self.held.values().rev().take(SEARCH_LEN_MAX);
        let held = latest.find(|held| held.subject.name == *name && held.machine.is_valid(cx.now))?;
        let left_ms = held.machine.deadline().ns_since(cx.now) / NS_PER_MS;
        let voters = held.machine.voters();
        let reply = |endpoint| voters.contains(endpoint).then_some(Reply::Held { left_ms });
        let replies = cx.links.quorum().ids().map(reply).collect();
        let failure = AttemptFailure::Held { left_ms };
        Some(Refusal::Attempt { failure, replies, ttl_ms: held.subject.ttl_ms })
    }

    pub(super) fn hold(
        &mut self,
        cx: &mut Context,
        NewLease { id, terms, subject, grant, handed_over }: NewLease,
    ) {
        let distances = cx.links.distances();
        let machine = HeldLease::new(LeaseParams {
            quorum: cx.links.quorum(),
            grant,
            granted: cx.now,
            ttl_ms: subject.ttl_ms,
            ttl_ms_max: cx.links.ttl_ms_longest(),
            reply_timeout_ms: subject.timeout_ms,
            round_ns: cx.timing.round_ns(subject.timeout_ms, distances.majority_ns()),
            others_ask_elsewhere: !distances.is_even(cx.now),
            renewal: terms.renewal,
            renew_until: terms.hold_ns_max.map(|ns| grant.t0.plus_ns(ns)),
            outlives_revocation: terms.outlives_revocation,
            has_jitter: cx.params.smoothing != Smoothing::None,
            jitter_seed: cx.stamps.next_random(),
            slots: self.renewals.slots(),
        });
        let held = ActiveLease {
            machine,
            ttl: terms.ttl,
            renewal: Entry::default(),
            take_by: Some(timing::take_by(cx.now, subject.ttl_ms)),
            is_second_period: false,
            keep_until: grant.t0.plus_ns(terms.hold_ns_min),
            release_at: None,
            timer: None,
            subject,
        };
        let (fence, status) = (grant.fence, held.status());
        cx.events.push_back(Event::Granted { lease: id, fence, status, handed_over });
        self.held.insert(id, Box::new(held));
        self.drive(cx, id, |_, _| {});
    }

    /// Passes an input to a lease's state machine, then carries out its outputs.
    pub(super) fn drive(
        &mut self,
        cx: &mut Context,
        id: LeaseId,
        input: impl FnOnce(&mut HeldLease, Moment),
    ) {
        // Commands and replies may come after the lease has ended.
        let Some(held) = self.held.get_mut(&id) else { return };
        let old_status = held.status();
        input(&mut held.machine, cx.now);
        let status = held.status();
        if status != old_status && held.machine.loss().is_none() {
            cx.events.push_back(Event::Changed { lease: id, status });
        }
        if held.settle(cx, id, &mut self.renewals) {
            // Its pending releases are still sent.
            self.held.remove(&id);
        }
    }

    pub(super) fn drive_all(&mut self, cx: &mut Context, input: fn(&mut HeldLease)) {
        for id in self.ids(|_| true) {
            self.drive(cx, id, |machine, _| input(machine));
        }
    }

    fn ids(&self, is_wanted: fn(&HeldLease) -> bool) -> Vec<LeaseId> {
        self.held.iter().filter(|(_, held)| is_wanted(&held.machine)).map(|(&id, _)| id).collect()
    }

    /// Releases the lease, or keeps it until its minimum hold time is over.
    pub(super) fn release(&mut self, cx: &mut Context, id: LeaseId) {
        match self.held.get_mut(&id) {
            Some(held) if cx.now < held.keep_until && held.machine.loss().is_none() => {
                held.release_at = Some(held.keep_until);
                self.drive(cx, id, |machine, _| machine.handle_keep());
            }
            _ => self.drive(cx, id, HeldLease::handle_release),
        }
    }

    /// Starts a renewal.
    pub(super) fn renew(&mut self, cx: &mut Context, id: LeaseId) {
        let Some(held) = self.held.get_mut(&id).filter(|held| held.machine.loss().is_none()) else { return };
        let ttl_ms = cx.timing.ttl_ms(held.ttl, cx.links.ttl_ms_longest());
        let round_ns = held.await_round(cx, id, &mut self.renewals);
        self.renewals.leave_turn(id, &mut held.renewal);
        held.machine.set_slots(self.renewals.slots());
        self.drive(cx, id, |machine, now| machine.start_renewal(now, ttl_ms, round_ns));
    }

    /// Starts the renewals that the limiter allows, as long as a majority of links would send them with their next batch.
    /// The others keep waiting there: a round that began now would only lose time, and be repeated before it was sent.
    pub(super) fn start_renewals(&mut self, cx: &mut Context) {
        while let Some(id) = self.renewals.poll_ready(cx.now, |ends| cx.links.has_room_for_renewal(ends)) {
            let Some(held) = self.held.get_mut(&id).expected(&mut cx.events) else { continue };
            held.renewal.handle_turn();
            if held.machine.handle_turn(cx.now) {
                self.renew(cx, id);
            }
        }
    }

    /// Renews leases whose renewals failed during an outage.
    pub(super) fn resume(&mut self, cx: &mut Context) {
        for id in self.ids(HeldLease::is_unconfirmed) {
            self.drive(cx, id, HeldLease::handle_contact);
        }
    }

    pub(super) fn handle_timeout(&mut self, cx: &mut Context, id: LeaseId) {
        let Some(held) = self.held.get_mut(&id).expected(&mut cx.events) else { return };
        held.timer = None;
        if held.take_by.is_some_and(|at| at <= cx.now) {
            if std::mem::replace(&mut held.is_second_period, true) {
                held.take_by = None;
                cx.events.push_back(Event::ShouldBeTaken(id));
            } else {
                held.take_by = Some(timing::take_by(cx.now, held.subject.ttl_ms));
            }
        }
        let is_kept_enough = held.release_at.is_some_and(|at| at <= cx.now);
        let input = if is_kept_enough { HeldLease::handle_release } else { HeldLease::handle_timeout };
        if held.is_backlogged(cx, id) {
            self.drive(cx, id, |machine, _| machine.handle_backlog());
        }
        self.drive(cx, id, input);
    }

    pub(super) fn handle_reply(&mut self, cx: &mut Context, id: LeaseId, delivery: &Delivery) {
        let Delivery { endpoint, round, ref reply, .. } = *delivery;
        if let Reply::Revoked(reason) = reply
            && self.get(id).is_some_and(|machine| machine.loss().is_none() && !machine.is_revoked())
        {
            cx.events.push_back(Event::Revoked { lease: id, reason: Arc::clone(reason) });
        }
        self.drive(cx, id, |machine, now| machine.handle_reply(now, endpoint, round, reply));
    }
}

impl ActiveLease {
    /// Carries out what the state machine asks for. Returns whether the lease is over.
    fn settle(&mut self, cx: &mut Context, id: LeaseId, renewals: &mut Renewals) -> bool {
        let now = cx.now;
        let mut is_over = false;
        while let Some(event) = self.machine.poll_event() {
            match event {
                LeaseEvent::RenewalDue => {
                    let round_ns = self.await_round(cx, id, renewals);
                    let mut turn = self.machine.turn(round_ns);
                    if cx.params.smoothing != Smoothing::Full {
                        turn.latest = now;
                    }
                    renewals.await_turn(id, &mut self.renewal, turn);
                }
                LeaseEvent::Renewed { t0, grace, .. } => {
                    cx.timing.record_round(now, now.ns_since(t0));
                    renewals.end_waiting(id, &mut self.renewal);
                    if !grace {
                        renewals.leave_turn(id, &mut self.renewal);
                    }
                }
                LeaseEvent::RenewalFailed { t0 } => cx.timing.record_round(now, now.ns_since(t0)),
                LeaseEvent::ExpiringSoon => {}
                LeaseEvent::Lost { .. } | LeaseEvent::Released { .. } => is_over = true,
            }
            cx.events.push_back(Event::Lease(id, event));
        }
        if self.machine.loss().is_some() {
            self.take_by = None;
            self.release_at = None;
            renewals.end_waiting(id, &mut self.renewal);
            renewals.leave_turn(id, &mut self.renewal);
        }
        renewals.set_demand(now, &mut self.renewal, self.machine.demand());
        let check_at = |_| timing::backlog_check_at(now, self.machine.warn_at(), self.machine.notice_at());
        let at = earlier(self.machine.poll_timeout(), self.renewal.due_since().and_then(check_at));
        cx.timers.set(Timer::Lease(id), &mut self.timer, earlier(at, earlier(self.take_by, self.release_at)));
        if let Some(request) = self.machine.poll_request() {
            let is_release = request.action == Action::Release;
            let lane = if is_release { Lane::Holder } else { Lane::Renewal(self.machine.deadline()) };
            cx.links.enqueue(now, ReplyTo::Lease(id), lane, &self.subject, request);
        }
        is_over
    }

    /// Notes that the lease needs a renewal. Returns how long that may take, in nanoseconds.
    fn await_round(&mut self, cx: &Context, id: LeaseId, renewals: &mut Renewals) -> u64 {
        let round_trip_ns = cx.links.distances().majority_ns();
        let redial_at = timing::redial_at(cx.now, self.machine.deadline(), round_trip_ns);
        renewals.await_round(cx.now, id, &mut self.renewal, redial_at);
        cx.timing.round_ns(self.subject.timeout_ms, round_trip_ns)
    }

    /// Whether the lease is about to end, and this client has not sent its renewal although a majority answers.
    fn is_backlogged(&self, cx: &Context, id: LeaseId) -> bool {
        let (warn_at, deadline) = (self.machine.warn_at(), self.machine.deadline());
        let Some(due_since) = self.renewal.due_since().filter(|_| warn_at <= cx.now) else { return false };
        // An endpoint may hang without having timed out yet.
        let since = due_since.max(cx.now.minus_ns(deadline.ns_since(warn_at)));
        cx.links.is_renewal_unsent(since, (!self.renewal.awaits_turn()).then_some((id, deadline)))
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
