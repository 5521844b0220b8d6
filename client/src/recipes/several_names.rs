//! Several names at once: a caller gets all of them, or none.
//!
//! It asks for all names side by side. If one is held, it gives the others back, and holds nothing while it waits
//! in the queue for that one. So no order in which others take these names leads to a deadlock.
//!
//! Once it has the name that it waited for, it asks for the rest. If A then holds `a` and wants `b`, and B holds `b` and
//! wants `a`, B releases at once and A waits a few round trips: the name that sorts first wins. A's patience grows with
//! each refusal, up to half a second. In every queue, a caller's place comes from when it first asked.

use std::time::Duration;

use futures::future::try_join_all;
use leasehold_proto::LeaseName;
use tokio::time::Instant;

use crate::acquirer::Acquirer;
use crate::error::AcquireError;
use crate::lease::{Lease, Untaken};

/// How long a caller that holds one name first waits for the rest, in round trips.
const PATIENCE_ROUNDS: u32 = 4;
/// The same on very fast networks, where round trips vary more.
const PATIENCE_MIN: Duration = Duration::from_millis(2);
/// The longest that a caller which holds one name waits for the rest.
const PATIENCE_MAX: Duration = Duration::from_millis(500);

/// The names of one lease.
pub(crate) struct Names {
    /// The name that the lease goes by.
    pub(crate) first: LeaseName,
    pub(crate) others: Vec<LeaseName>,
}

impl Names {
    fn iter(&self) -> impl Iterator<Item = &LeaseName> {
        self.others.iter().chain([&self.first])
    }
}

/// Acquires all names as one lease.
pub(crate) async fn take_all(
    acquirer: &Acquirer,
    names: &Names,
    wait: Duration,
) -> Result<Lease, AcquireError> {
    if names.others.is_empty() {
        return acquirer.take_name(&names.first, wait, Duration::ZERO).await;
    }
    let mut sorted: Vec<_> = names.iter().collect();
    sorted.sort_unstable();
    sorted.dedup();
    Ok(Lease::joined(take_each(acquirer, &sorted, wait).await?, &names.first))
}

/// Acquires a lease on each name. They are sorted, and each occurs once.
async fn take_each(
    acquirer: &Acquirer,
    names: &[&LeaseName],
    wait: Duration,
) -> Result<Vec<Lease>, AcquireError> {
    let begun = Instant::now();
    let left = || wait.saturating_sub(begun.elapsed());
    // For the names before the one that this caller has waited for, and for those after it.
    let (mut earlier, mut later) = (Duration::ZERO, Duration::ZERO);
    // The lease that this caller has waited for, and its place among the names.
    let mut first: Option<(usize, Untaken)> = None;
    loop {
        let (asked, longest) = (Instant::now(), left());
        let seniority = asked - begun;
        let has = first.as_ref().map(|&(place, _)| place);
        let rest = names.iter().enumerate().filter(|&(place, _)| Some(place) != has);
        let rest = rest.map(|(place, &name)| async move {
            let patience = if Some(place) < has { earlier } else { later };
            let lease = acquirer.take_name(name, patience.min(longest), seniority).await;
            lease.map(|lease| (place, Untaken::new(lease))).map_err(|error| (place, error))
        });
        let (place, refusal) = match try_join_all(rest).await {
            Ok(mut parts) => {
                parts.extend(first.take());
                parts.sort_by_key(|&(place, _)| place);
                // The first one may have been lost while the others were not granted yet.
                match parts.iter().find(|(_, part)| !part.is_valid()).map(|&(place, _)| place) {
                    Some(place) => (place, acquirer.too_late(names[place], false)),
                    None => return Ok(parts.into_iter().map(|(_, part)| part.take()).collect()),
                }
            }
            Err(refused) => refused,
        };
        drop(first.take());
        if left().is_zero() || !refusal.is_retryable() {
            return Err(refusal);
        }
        later = if later.is_zero() { asked.elapsed() * PATIENCE_ROUNDS } else { later * 3 / 2 };
        later = later.clamp(PATIENCE_MIN, PATIENCE_MAX);
        // If nobody holds the name, the endpoints are slow, and need more time for all names.
        earlier = if refusal.is_held() { Duration::ZERO } else { later };
        let lease = acquirer.take_name(names[place], left(), begun.elapsed()).await?;
        first = Some((place, Untaken::new(lease)));
    }
}
