//! Up to N holders: each has a lease of its own, its *slot*, and a caller takes any free one.
//!
//! Callers that wait for a plain slot share a [queue](super::slot_queue). The others act alone: those with a schedule, or no wait.
//!
//! Such a caller asks for one slot at a time, because a slot that it took and gave back would have looked taken to others.
//! If that one is taken, it reads the state of the rest side by side.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{join_all, select_ok};
use leasehold_proto::{LeaseName, NameError};

use super::schedule::{self, Schedule, StartGate};
use super::several_names::Names;
use super::slot_queue::{SlotQueues, Turn};
use super::slots::{self, READS_MAX};
use crate::acquirer::Acquirer;
use crate::error::AcquireError;
use crate::lease::Lease;

/// One caller's requests for slots.
struct Caller<'a> {
    acquirer: &'a Acquirer,
    schedule: Option<Schedule>,
    gate: StartGate,
}

/// Acquires the lease as one of `count` possible holders.
pub(crate) async fn take_slot(
    acquirer: &Acquirer,
    queues: &Arc<SlotQueues>,
    name: &LeaseName,
    schedule: Option<Schedule>,
    count: u16,
    wait: Duration,
) -> Result<Lease, AcquireError> {
    let caller = Caller { acquirer, schedule, gate: StartGate::default() };
    let outcome = if schedule.is_none() && !wait.is_zero() {
        caller.take_in_turn(queues, name, count, wait).await
    } else {
        caller.take_any(&caller.slots(name, count)?, wait).await
    };
    if let (Err(AcquireError::AlreadyStarted { .. }), Some(schedule)) = (&outcome, schedule) {
        // The success of one slot must not hide the failure of another.
        for slots in caller.slots(name, count)?.chunks(READS_MAX) {
            let checks =
                join_all(slots.iter().map(|slot| schedule::check(&acquirer.router, slot, schedule))).await;
            checks
                .into_iter()
                .find(|check| matches!(check, Err(AcquireError::RunFailed { .. })))
                .transpose()?;
        }
    }
    outcome.map_err(|error| error.for_all_slots(name, count))
}

impl Caller<'_> {
    /// Acquires a slot after this client's earlier callers.
    async fn take_in_turn(
        &self,
        queues: &Arc<SlotQueues>,
        name: &LeaseName,
        count: u16,
        wait: Duration,
    ) -> Result<Lease, AcquireError> {
        let (acquirer, common) = (self.acquirer, &self.acquirer.router.common);
        let last = slots::name(name, count)?;
        acquirer.check(&last)?;
        let ticket = queues.ticket(common.now(), wait);
        let left = || Duration::from_nanos(ticket.deadline.ns_since(common.now()));
        loop {
            match queues.wait(acquirer, name, count, ticket).await? {
                Turn::Granted(offer) => match offer.accept() {
                    _ if common.is_closed() => return Err(AcquireError::Shutdown),
                    Some(lease) => return Ok(lease),
                    None if left().is_zero() => return Err(acquirer.too_late(&last, true)),
                    None => {}
                },
                // The engine knows why a slot is not granted. It tells a caller that waits behind the slot's request.
                Turn::Missed => {
                    return acquirer.take_name(&last, Duration::from_nanos(1), Duration::ZERO).await;
                }
                Turn::Failed => return self.take_any(&self.slots(name, count)?, left()).await,
            }
        }
    }

    /// The name of each slot.
    fn slots(&self, name: &LeaseName, count: u16) -> Result<Vec<LeaseName>, NameError> {
        slots::numbers(&self.acquirer.router, count).map(|number| slots::name(name, number)).collect()
    }

    /// Acquires a free slot, or the first to become free.
    async fn take_any(&self, slots: &[LeaseName], wait: Duration) -> Result<Lease, AcquireError> {
        let common = &self.acquirer.router.common;
        let began = common.now();
        let free = self.take_free(slots).await;
        let wait = wait.saturating_sub(Duration::from_nanos(common.now().ns_since(began)));
        match free {
            Err(_) if !wait.is_zero() => {
                // Dropping the other requests removes them from their queues, and releases a lease that one of them
                // may just have got.
                let waiting = slots.iter().map(|slot| self.take(slot, wait).boxed());
                select_ok(waiting).await.map(|(lease, _)| lease)
            }
            outcome => outcome,
        }
    }

    /// Acquires a slot that is free, without waiting. Each slot is requested once at most.
    async fn take_free(&self, slots: &[LeaseName]) -> Result<Lease, AcquireError> {
        let mut untried = slots.iter();
        // Usually the first one is free, and reading it would cost a round trip.
        let mut next = untried.next();
        let mut refusal = AcquireError::Shutdown;
        while let Some(slot) = next {
            match self.take(slot, Duration::ZERO).await {
                Err(error @ (AcquireError::Held { .. } | AcquireError::AlreadyStarted { .. })) => {
                    refusal = error;
                }
                outcome => return outcome,
            }
            next = None;
            while next.is_none() && !untried.as_slice().is_empty() {
                let are_free =
                    join_all(untried.clone().take(READS_MAX).map(|slot| self.seems_free(slot))).await;
                next = untried
                    .by_ref()
                    .take(READS_MAX)
                    .zip(are_free)
                    .find_map(|(slot, is_free)| is_free.then_some(slot));
            }
        }
        Err(refusal)
    }

    async fn take(&self, slot: &LeaseName, wait: Duration) -> Result<Lease, AcquireError> {
        match self.schedule {
            Some(schedule) => {
                let names = Names { first: slot.clone(), others: Vec::new() };
                schedule::take_to_start(self.acquirer, &names, schedule, wait, &self.gate).await
            }
            None => self.acquirer.take_name(slot, wait, Duration::ZERO).await,
        }
    }

    /// Whether an acquisition would succeed at this moment, as far as a read can tell.
    async fn seems_free(&self, slot: &LeaseName) -> bool {
        let router = &self.acquirer.router;
        let (has_started, is_free) =
            tokio::join!(schedule::has_started(router, slot, self.schedule), slots::seems_free(router, slot));
        !has_started && is_free
    }
}
