//! Work that the client runs under a lease, and stops when the lease is over.

use leasehold_proto::LossReason;

use crate::error::{ReleaseError, WorkLost};
use crate::lease::{Lease, LeaseHandle};

/// How work under a lease ended.
#[derive(Debug)]
#[must_use = "the work may have returned an error, or was dropped halfway because its lease was lost"]
pub enum RunOutcome<T> {
    /// The work ended.
    Done {
        /// The result of the work.
        value: T,
        /// [`ReleaseError::Lost`] if the lease was lost before the work ended. This can only happen if the work
        /// blocked its thread, or the process was paused. The end of the work may have overlapped with another
        /// holder's.
        release: Result<(), ReleaseError>,
    },
    /// The lease was lost before the work ended, and the work was dropped.
    Lost(LossReason),
}

impl<T> RunOutcome<T> {
    /// The result of the work, for `?`.
    ///
    /// Work that has ended is `Ok` even if its release failed, because an error would make callers repeat it. The log and
    /// the metrics report such a loss.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let endpoints = leasehold::memory::MemoryEndpoints::new(3)?;
    /// # let locks = leasehold::Client::builder().memory(&endpoints).connect().await?;
    /// let outcome = locks.lease("import").run(async |_| "42".parse::<u32>()).await?; // nothing was done
    /// let rows = outcome.into_result()??; // it may have been done; then the work's own error
    /// assert_eq!(rows, 42);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`WorkLost`] if the work was dropped halfway.
    pub fn into_result(self) -> Result<T, WorkLost> {
        match self {
            Self::Done { value, .. } => Ok(value),
            Self::Lost(reason) => Err(WorkLost { reason }),
        }
    }
}

/// A lease while work runs under it. If this is dropped before the work has ended, nobody knows how far the
/// work got: the lease is not renewed any more, and expires.
pub(crate) struct AtWork {
    lease: Option<Lease>,
}

impl AtWork {
    pub(crate) const fn new(lease: Lease) -> Self {
        Self { lease: Some(lease) }
    }

    /// Gives the lease back, because the work has ended.
    pub(crate) fn finish(mut self) -> Option<Lease> {
        self.lease.take()
    }
}

/// Runs work under a lease, then releases the lease.
pub(crate) async fn run_under<T, F: Future<Output = T>>(
    lease: Lease,
    work: impl FnOnce(LeaseHandle) -> F,
) -> RunOutcome<T> {
    let handle = lease.handle();
    let lost = lease.lost();
    // Run the closure itself inside the span, too.
    let work = lease.instrument(async move { work(handle).await });
    let at_work = AtWork::new(lease);
    tokio::select! {
        // Check the lease first: a process that resumes after its deadline must not run another step of the
        // work.
        biased;
        reason = lost => RunOutcome::Lost(reason),
        value = work => {
            let release = match at_work.finish() {
                Some(lease) => lease.release().await,
                None => Ok(()),
            };
            RunOutcome::Done { value, release }
        }
    }
}

impl Drop for AtWork {
    fn drop(&mut self) {
        if let Some(lease) = self.lease.take() {
            lease.abandon();
        }
    }
}
