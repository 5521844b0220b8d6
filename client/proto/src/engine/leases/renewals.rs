//! The renewals that are due: those that wait for the token bucket, and all that are not confirmed yet.

use std::collections::BTreeSet;

use crate::engine::messages::LeaseId;
use crate::limiter::{Demand, Limiter, Turn};
use crate::slots::Slots;
use crate::time::Moment;

/// The renewals of all leases.
#[derive(Debug)]
pub(super) struct Renewals {
    limiter: Limiter<LeaseId>,
    slots: Slots,
    /// By the moment at which they stop waiting for silent endpoints.
    unconfirmed: BTreeSet<(Moment, LeaseId)>,
}

/// What [`Renewals`] has of one lease. The lease keeps it.
#[derive(Debug, Default)]
pub(super) struct Entry {
    /// What the limiter expects of the lease.
    demand: Option<Demand>,
    /// The renewal's turn while it waits in the limiter.
    turn: Option<Turn>,
    /// When it became due, and when it stops waiting for silent endpoints. `None` once a round has succeeded.
    unconfirmed: Option<(Moment, Moment)>,
}

impl Entry {
    pub(super) fn due_since(&self) -> Option<Moment> {
        self.unconfirmed.map(|(since, _)| since)
    }

    pub(super) const fn awaits_turn(&self) -> bool {
        self.turn.is_some()
    }

    /// Notes that [`Renewals::poll_ready`] has named this lease.
    pub(super) const fn handle_turn(&mut self) {
        self.turn = None;
    }
}

impl Renewals {
    pub(super) fn new(now: Moment, random: u64) -> Self {
        Self { limiter: Limiter::new(now), slots: Slots::new(random), unconfirmed: BTreeSet::new() }
    }

    pub(super) const fn limiter(&self) -> &Limiter<LeaseId> {
        &self.limiter
    }

    pub(super) fn slots(&self) -> Slots {
        self.slots.for_interval(self.limiter.interval_ns())
    }

    pub(super) fn redial_at(&self) -> Option<Moment> {
        self.unconfirmed.first().map(|&(at, _)| at)
    }

    pub(super) fn set_demand(&mut self, now: Moment, entry: &mut Entry, demand: Option<Demand>) {
        if demand != entry.demand {
            self.limiter.handle_demand(now, std::mem::replace(&mut entry.demand, demand), demand);
        }
    }

    pub(super) fn await_turn(&mut self, id: LeaseId, entry: &mut Entry, turn: Turn) {
        entry.turn = Some(turn);
        self.limiter.handle_due(id, turn);
    }

    /// Takes the lease's renewal out of the limiter, if it waits there.
    pub(super) fn leave_turn(&mut self, id: LeaseId, entry: &mut Entry) {
        if let Some(turn) = entry.turn.take() {
            self.limiter.handle_cancel(id, turn);
        }
    }

    pub(super) fn poll_ready(
        &mut self,
        now: Moment,
        has_room: impl FnOnce(Moment) -> bool,
    ) -> Option<LeaseId> {
        self.limiter.poll_ready(now, has_room)
    }

    /// Notes that the lease needs a renewal, unless it already waits for one.
    pub(super) fn await_round(&mut self, now: Moment, id: LeaseId, entry: &mut Entry, redial_at: Moment) {
        let (_, redial_at) = *entry.unconfirmed.get_or_insert((now, redial_at));
        self.unconfirmed.insert((redial_at, id));
    }

    /// Notes that the lease was renewed, or is over.
    pub(super) fn end_waiting(&mut self, id: LeaseId, entry: &mut Entry) {
        if let Some((_, redial_at)) = entry.unconfirmed.take() {
            self.unconfirmed.remove(&(redial_at, id));
        }
    }
}
