//! Up to N holders: each has a lease of its own, its *slot*, and a caller takes any free one.
//!
//! A caller asks for one slot at a time, because a slot that it took and gave back would have looked taken to others.
//! If that one is taken, it reads the state of the rest side by side, which changes nothing.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{join_all, select_ok};
use leasehold_proto::LeaseName;

use crate::error::AcquireError;
use crate::lease::Lease;
use crate::recipes::schedule::StartGate;
use crate::request::LeaseRequest;

/// The most slots to read side by side. More would delay this client's renewals.
const LOOKS_MAX: usize = 256;

/// Acquires one of the slots of `name`: a free one, or the first to become free.
pub(crate) async fn acquire(
    name: &LeaseName,
    slots: &[LeaseRequest],
    wait: Duration,
) -> Result<Lease, AcquireError> {
    let gate = StartGate::default();
    let outcome = match take_free(slots, &gate).await {
        Err(_) if !wait.is_zero() => {
            // Dropping the other requests removes them from their queues, and releases a lease that one of them may
            // just have got.
            let waiting = slots.iter().map(|slot| slot.acquire_slot(wait, &gate).boxed());
            select_ok(waiting).await.map(|(lease, _)| lease)
        }
        outcome => outcome,
    };
    outcome.map_err(|error| error.for_all_slots(name, slots.len()))
}

/// Acquires a slot that is free, without waiting. Each slot is requested once at most.
async fn take_free(slots: &[LeaseRequest], gate: &StartGate) -> Result<Lease, AcquireError> {
    let mut untried = slots.iter();
    // Usually the first one is free, and reading it would cost a round trip.
    let mut next = untried.next();
    let mut refusal = AcquireError::Shutdown;
    while let Some(slot) = next {
        match slot.acquire_slot(Duration::ZERO, gate).await {
            Err(error @ (AcquireError::Held { .. } | AcquireError::AlreadyStarted { .. })) => refusal = error,
            outcome => return outcome,
        }
        next = None;
        while next.is_none() && !untried.as_slice().is_empty() {
            let are_free = join_all(untried.clone().take(LOOKS_MAX).map(LeaseRequest::seems_free)).await;
            next = untried
                .by_ref()
                .take(LOOKS_MAX)
                .zip(are_free)
                .find_map(|(slot, is_free)| is_free.then_some(slot));
        }
    }
    Err(refusal)
}
