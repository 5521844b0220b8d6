//! Several names at once: a caller gets all of them, or none.
//!
//! It asks for all names side by side. If one is held, it gives the others back, and holds nothing while it waits
//! in the queue for that one. So no order in which others take these names leads to a deadlock.
//!
//! Once it has the name that it waited for, it asks for the rest. Another caller may have done the same, so that
//! each holds what the other one wants. Then the holder of the earlier name, in alphabetical order, has patience for a
//! few round trips, and the other one gives way at once. Patience grows with each refusal, up to half a second.

use std::time::Duration;

use futures::future::try_join_all;
use tokio::time::Instant;

use crate::error::AcquireError;
use crate::lease::Lease;
use crate::request::LeaseRequest;

/// How long a caller that holds one name first waits for the rest, in round trips.
const PATIENCE_ROUNDS: u32 = 4;
/// The same on very fast networks, where round trips vary more.
const PATIENCE_MIN: Duration = Duration::from_millis(2);
/// The longest that a caller which holds one name waits for the rest.
const PATIENCE_MAX: Duration = Duration::from_millis(500);

/// A lease on one of the names, before the others are granted. If it is dropped, the name is free at once,
/// whatever its minimum hold time.
struct Part(Option<Lease>);

/// Acquires all of these leases. The requests are in the order of their names, each of which occurs once.
pub(crate) async fn acquire(requests: &[LeaseRequest], wait: Duration) -> Result<Vec<Lease>, AcquireError> {
    let begun = Instant::now();
    let left = || wait.saturating_sub(begun.elapsed());
    // For the names before the one that this caller has waited for, and for those after it.
    let (mut earlier, mut later) = (Duration::ZERO, Duration::ZERO);
    // The lease that this caller has waited for, and its place among the requests.
    let mut first: Option<(usize, Part)> = None;
    loop {
        let (asked, longest) = (Instant::now(), left());
        let has = first.as_ref().map(|&(place, _)| place);
        let rest = requests.iter().enumerate().filter(|&(place, _)| Some(place) != has);
        let rest = rest.map(|(place, request)| async move {
            let patience = if Some(place) < has { earlier } else { later };
            let lease = request.acquire_one(patience.min(longest)).await;
            lease.map(|lease| (place, Part(Some(lease)))).map_err(|error| (place, error))
        });
        let (place, refusal) = match try_join_all(rest).await {
            Ok(mut parts) => {
                parts.extend(first.take());
                parts.sort_by_key(|&(place, _)| place);
                // The first one may have been lost while the others were not granted yet.
                let is_over = |part: &Part| part.0.as_ref().is_none_or(|lease| !lease.is_valid());
                match parts.iter().find(|(_, part)| is_over(part)).map(|&(place, _)| place) {
                    Some(place) => (place, requests[place].too_late()),
                    None => return Ok(parts.into_iter().filter_map(|(_, mut part)| part.0.take()).collect()),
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
        first = Some((place, Part(Some(requests[place].acquire_one(left()).await?))));
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        if let Some(lease) = &self.0 {
            lease.cancel();
        }
    }
}
