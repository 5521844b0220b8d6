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
use tokio::time::Instant;

use crate::error::AcquireError;
use crate::lease::{Lease, Untaken};
use crate::request::LeaseRequest;

/// How long a caller that holds one name first waits for the rest, in round trips.
const PATIENCE_ROUNDS: u32 = 4;
/// The same on very fast networks, where round trips vary more.
const PATIENCE_MIN: Duration = Duration::from_millis(2);
/// The longest that a caller which holds one name waits for the rest.
const PATIENCE_MAX: Duration = Duration::from_millis(500);

/// Acquires all of these leases. The requests are in the order of their names, each of which occurs once.
pub(crate) async fn acquire(requests: &[LeaseRequest], wait: Duration) -> Result<Vec<Lease>, AcquireError> {
    let begun = Instant::now();
    let left = || wait.saturating_sub(begun.elapsed());
    // For the names before the one that this caller has waited for, and for those after it.
    let (mut earlier, mut later) = (Duration::ZERO, Duration::ZERO);
    // The lease that this caller has waited for, and its place among the requests.
    let mut first: Option<(usize, Untaken)> = None;
    loop {
        let (asked, longest) = (Instant::now(), left());
        let seniority = asked - begun;
        let has = first.as_ref().map(|&(place, _)| place);
        let rest = requests.iter().enumerate().filter(|&(place, _)| Some(place) != has);
        let rest = rest.map(|(place, request)| async move {
            let patience = if Some(place) < has { earlier } else { later };
            let lease = request.acquire_one(patience.min(longest), seniority).await;
            lease.map(|lease| (place, Untaken::new(lease))).map_err(|error| (place, error))
        });
        let (place, refusal) = match try_join_all(rest).await {
            Ok(mut parts) => {
                parts.extend(first.take());
                parts.sort_by_key(|&(place, _)| place);
                // The first one may have been lost while the others were not granted yet.
                match parts.iter().find(|(_, part)| !part.is_valid()).map(|&(place, _)| place) {
                    Some(place) => (place, requests[place].too_late()),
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
        first = Some((place, Untaken::new(requests[place].acquire_one(left(), begun.elapsed()).await?)));
    }
}
