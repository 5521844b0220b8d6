//! Leader election: one instance does the work, and the next one takes over when it ends.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::{LeaseName, LossReason};
use tokio::time::{Instant, sleep};

use crate::acquirer::Acquirer;
use crate::error::AcquireError;
use crate::lease::{Lease, LeaseHandle};
use crate::runtime::router::Router;
use crate::work::{RunOutcome, run_under};

/// How long one attempt waits for the lease. The next attempt follows at once, and keeps the place in the queue.
const WAIT: Duration = Duration::from_secs(30);
/// The pause between attempts when endpoints refuse at once.
const RETRY_EVERY: Duration = Duration::from_millis(250);

/// Runs for leader under one name, again and again. Returned by [`Client::elect`](crate::Client::elect).
#[must_use = "an election does nothing until `lead` is called, or `run` is awaited"]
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
    /// and the result returned. The instance has then left the election, so use [`lead`](Self::lead) for work that must go on.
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
    /// Only an [`AcquireError`] that waiting cannot fix: a bad name or TTL, or a
    /// client that is shut down.
    pub async fn run<T, F>(self, mut work: impl FnMut(LeaseHandle) -> F) -> Result<T, AcquireError>
    where
        F: Future<Output = T>,
    {
        loop {
            match run_under(self.win().await?, &mut work).await {
                RunOutcome::Done { value, .. } => {
                    tracing::info!(
                        name = self.name,
                        "the leader's work has ended; another instance may lead"
                    );
                    return Ok(value);
                }
                RunOutcome::Lost(reason) => self.log_loss(Some(reason)),
            }
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Checks everything that needs no endpoint.
    pub(super) fn check(&self) -> Result<(), AcquireError> {
        if self.acquirer.router.common.is_forked() {
            return Err(AcquireError::Forked);
        }
        self.acquirer.check(&LeaseName::from_text(&self.name)?)
    }

    /// Waits until this instance is elected. Fails only if waiting cannot help.
    pub(super) async fn win(&self) -> Result<Lease, AcquireError> {
        let standing_since = Instant::now();
        loop {
            let acquire = || async {
                self.acquirer
                    .take_name(&LeaseName::from_text(&self.name)?, WAIT, standing_since.elapsed())
                    .await
            };
            match self.acquirer.observed(&self.name, acquire).await {
                Ok(lease) => {
                    tracing::info!(name = self.name, token = lease.fencing_token().get(), "elected leader");
                    return Ok(lease);
                }
                Err(error) if error.is_held() => {}
                Err(error) if error.is_retryable() => sleep(RETRY_EVERY).await,
                Err(error) => return Err(error),
            }
        }
    }

    /// Logs that a term has ended with its lease, if it has.
    pub(super) fn log_loss(&self, loss: Option<LossReason>) {
        match loss {
            None => {}
            Some(LossReason::Released) => tracing::warn!(
                name = self.name,
                "the leader was cut off, because it did not return while the client drained; let it watch \
                 `is_shutting_down`, or give `shutdown` more time"
            ),
            // The line "lease lost" has the reason.
            Some(_) => tracing::info!(name = self.name, "lost leadership; waiting to be elected again"),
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
