//! Leader election: one instance does the work, and the next one takes over when it ends.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::{LeaseName, LossReason};
use tokio::time::{Instant, sleep};

use crate::acquirer::Acquirer;
use crate::error::AcquireError;
use crate::lease::LeaseHandle;
use crate::runtime::router::Router;
use crate::work::{RunOutcome, run_under};

/// How long one attempt waits for the lease. The next attempt follows at once, and keeps the place in the queue.
const WAIT: Duration = Duration::from_secs(30);
/// The pause between attempts when endpoints refuse at once.
const RETRY_EVERY: Duration = Duration::from_millis(250);

/// Runs for leader under one name, again and again. Returned by [`Client::elect`](crate::Client::elect).
#[must_use = "an election does nothing until run is awaited"]
pub struct Election {
    acquirer: Acquirer,
    name: String,
}

impl Election {
    pub(crate) fn new(router: &Arc<Router>, name: &str) -> Self {
        Self { acquirer: Acquirer::new(router), name: name.to_owned() }
    }

    /// How long the other instances wait after the leader crashes. Default: the client's TTL.
    pub const fn ttl(mut self, ttl: Duration) -> Self {
        self.acquirer.ttl = Some(ttl);
        self
    }

    /// Waits until this instance is elected, then runs `work` for one term. If the lease is lost, the work is
    /// dropped, and the instance waits for its next term. When the work finishes, the lease is released
    /// and the result returned.
    ///
    /// The work can watch its term through the handle. [`expiring_soon`](LeaseHandle::expiring_soon) leaves
    /// it time to finish. Code after [`lost`](LeaseHandle::lost) never runs, because the work is dropped first. So
    /// give a health check a clone of the handle, not a flag that the work must clear.
    ///
    /// To stop, call [`Client::shutdown`](crate::Client::shutdown) while this future is still polled, as in a task of its own. The work
    /// [learns of that](LeaseHandle::is_shutting_down), finishes its step and returns, and the next leader begins at once.
    ///
    /// Dropping this future drops the work halfway. A call of it may still be in flight, so the next leader waits until the
    /// TTL has passed, also in a shutdown.
    ///
    /// # Errors
    /// Only an [`AcquireError`] that waiting cannot fix: a bad name or TTL, a key that is not a lock, or a
    /// client that is shut down.
    pub async fn run<T, F>(self, mut work: impl FnMut(LeaseHandle) -> F) -> Result<T, AcquireError>
    where
        F: Future<Output = T>,
    {
        let mut standing_since = Instant::now();
        loop {
            let acquire = || async {
                self.acquirer
                    .take_name(&LeaseName::from_text(&self.name)?, WAIT, standing_since.elapsed())
                    .await
            };
            let term = async {
                let lease = self.acquirer.observed(&self.name, acquire).await?;
                tracing::info!(name = self.name, token = lease.fencing_token().get(), "elected leader");
                Ok::<_, AcquireError>(run_under(lease, &mut work).await)
            };
            match term.await {
                Ok(RunOutcome::Done { value, .. }) => {
                    tracing::info!(
                        name = self.name,
                        "the leader's work has ended; another instance may lead"
                    );
                    return Ok(value);
                }
                Ok(RunOutcome::Lost(LossReason::Released)) => tracing::warn!(
                    name = self.name,
                    "the leader was cut off, because it did not return while the client drained; let it watch \
                     `is_shutting_down`, or give `shutdown` more time"
                ),
                Ok(RunOutcome::Lost(_)) => {
                    // The line "lease lost" has the reason.
                    tracing::info!(name = self.name, "lost leadership; waiting to be elected again");
                    standing_since = Instant::now();
                }
                Err(error) if error.is_held() => {}
                Err(error) if error.is_retryable() => sleep(RETRY_EVERY).await,
                Err(error) => return Err(error),
            }
        }
    }
}

impl fmt::Debug for Election {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Election")
            .field("name", &self.name)
            .field("ttl", &self.acquirer.ttl)
            .finish_non_exhaustive()
    }
}
