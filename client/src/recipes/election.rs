//! Leader election: one instance does the work, and the next one takes over when it ends.

use std::fmt;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::error::AcquireError;
use crate::lease::LeaseHandle;
use crate::work::{RunOutcome, WorkKind, run_under};

/// How long one attempt waits for the lease. The next attempt follows at once, and keeps the place in the queue.
const WAIT: Duration = Duration::from_secs(30);
/// The pause between attempts when endpoints refuse at once.
const RETRY_EVERY: Duration = Duration::from_millis(250);

/// Runs for leader under one name, again and again. Returned by [`Client::elect`].
#[must_use = "an election does nothing until run is awaited"]
pub struct Election {
    client: Client,
    name: String,
    ttl: Option<Duration>,
}

impl Client {
    /// Elects one instance at a time to do the work `name`. Names follow the rules of
    /// [`lease`](Client::lease).
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let endpoints = leasehold::memory::MemoryEndpoints::new(3)?;
    /// # let locks = leasehold::Client::builder().memory(&endpoints).connect().await?;
    /// let delivered = locks
    ///     .elect("relay")
    ///     .run(|term| async move {
    ///         // Only one instance is here. Pass the token to whatever checks it.
    ///         println!("leading with token {}", term.fencing_token());
    ///         3
    ///     })
    ///     .await?;
    /// assert_eq!(delivered, 3);
    /// # Ok(())
    /// # }
    /// ```
    pub fn elect(&self, name: impl AsRef<str>) -> Election {
        Election { client: self.clone(), name: name.as_ref().to_owned(), ttl: None }
    }
}

impl Election {
    /// How long the other instances wait after the leader crashes. Default: the client's TTL.
    pub const fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }

    /// Waits until this instance is elected, then runs `work` for one term. If the lease is lost, the work is
    /// dropped, and the instance waits for its next term. When the work finishes, the lease is released
    /// and the result returned.
    ///
    /// The work can watch its term through the handle. [`expiring_soon`](LeaseHandle::expiring_soon) leaves
    /// it time to finish.
    ///
    /// To resign, drop this future and call [`Client::shutdown`], which releases the lease at once. Without the
    /// shutdown, the next leader waits until the TTL has passed.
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
            let mut request = self.client.lease(&self.name).wait(WAIT).seniority(standing_since.elapsed());
            if let Some(ttl) = self.ttl {
                request = request.ttl(ttl);
            }
            let term = async {
                Ok::<_, AcquireError>(run_under(request.acquire().await?, WorkKind::Term, &mut work).await)
            };
            match term.await {
                Ok(RunOutcome::Done { value, .. }) => return Ok(value),
                Ok(RunOutcome::Lost(reason)) => {
                    tracing::info!(name = self.name, %reason, "lost leadership; waiting to be elected again");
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
        f.debug_struct("Election").field("name", &self.name).field("ttl", &self.ttl).finish_non_exhaustive()
    }
}
