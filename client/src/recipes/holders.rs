//! Up to N holders: each has a lease of its own, its *slot*, and a caller takes any free one.
//!
//! A caller asks for one slot at a time, because a slot that it took and gave back would have looked taken to others.
//! If that one is taken, it reads the state of the rest side by side, which changes nothing.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{join_all, select_ok};
use leasehold_proto::engine::Command;
use leasehold_proto::{LeaseName, NameError};

use super::schedule::{self, Schedule, StartGate};
use super::several_names::{self, Names};
use crate::acquirer::Acquirer;
use crate::error::AcquireError;
use crate::lease::Lease;

/// The most slots to read side by side. More would delay this client's renewals.
const READS_MAX: usize = 256;

/// One caller's requests for slots.
struct Caller<'a> {
    acquirer: &'a Acquirer,
    schedule: Option<Schedule>,
    gate: StartGate,
}

/// Acquires the lease as one of `count` possible holders.
pub(crate) async fn take_slot(
    acquirer: &Acquirer,
    names: &Names,
    schedule: Option<Schedule>,
    count: u16,
    wait: Duration,
) -> Result<Lease, AcquireError> {
    let caller = Caller { acquirer, schedule, gate: StartGate::default() };
    let slots = caller.slots(names, count)?;
    caller.take_any(&slots, wait).await.map_err(|error| error.for_all_slots(&names.first, slots.len()))
}

impl Caller<'_> {
    /// The names of each slot. Callers begin at different slots, so that they do not compete for the same.
    fn slots(&self, names: &Names, count: u16) -> Result<Vec<Names>, NameError> {
        static HAS_WARNED: AtomicBool = AtomicBool::new(false);
        if let Some(other) = names.others.first()
            && !HAS_WARNED.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                name = other.as_str(),
                "`holders` with `and` takes a slot of each name, and does not protect this name itself; for that, \
                 acquire a slot first, and then this name"
            );
        }
        let slot = |number: u16| {
            let name_of = |name: &LeaseName| LeaseName::from_text(&format!("{name}.{number}"));
            let first = name_of(&names.first)?;
            Ok(Names { first, others: names.others.iter().map(name_of).collect::<Result<_, _>>()? })
        };
        let mut slots = (1..=count).map(slot).collect::<Result<Vec<_>, _>>()?;
        let router = &self.acquirer.router;
        let begin = router.common.config.clock.wall_us().wrapping_add(router.root.next_serial());
        slots.rotate_left(usize::try_from(begin % u64::from(count)).unwrap_or_default());
        Ok(slots)
    }

    /// Acquires a free slot, or the first to become free.
    async fn take_any(&self, slots: &[Names], wait: Duration) -> Result<Lease, AcquireError> {
        match self.take_free(slots).await {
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
    async fn take_free(&self, slots: &[Names]) -> Result<Lease, AcquireError> {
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

    async fn take(&self, slot: &Names, wait: Duration) -> Result<Lease, AcquireError> {
        match self.schedule {
            Some(schedule) => schedule::take_to_start(self.acquirer, slot, schedule, wait, &self.gate).await,
            None => several_names::take_all(self.acquirer, slot, wait).await,
        }
    }

    /// Whether an acquisition would succeed at this moment, as far as a read can tell.
    async fn seems_free(&self, slot: &Names) -> bool {
        let router = &self.acquirer.router;
        let read = async |name: &LeaseName| {
            router.route(name).validate(|id| Command::IsFree(name.clone(), id)).await
        };
        let reads = join_all(slot.iter().map(read));
        let (has_started, reads) =
            tokio::join!(schedule::has_started(router, &slot.first, self.schedule), reads);
        !has_started && reads.iter().all(Result::is_ok)
    }
}
