//! Work that the client runs under a lease, and stops when the lease is over.

use leasehold_proto::LossReason;

use crate::error::ReleaseError;
use crate::lease::{Lease, LeaseHandle};
use crate::runtime::shared_lease::Work;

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

/// What runs under a lease. This decides what a shutdown does with it after the work was dropped.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WorkKind {
    /// Any work. A call of it may still be in flight, so its lock remains while the client drains.
    Job,
    /// A leader's term. The usual way to resign is to drop the election and shut down.
    Term,
}

/// A lease while work runs under it. If this is dropped before the work has ended, nobody knows how far the
/// work got: the lease is not renewed any more, and expires.
struct AtWork {
    lease: Option<Lease>,
    kind: WorkKind,
}

/// Runs work under a lease, then releases the lease.
pub(crate) async fn run_under<T, F: Future<Output = T>>(
    lease: Lease,
    kind: WorkKind,
    work: impl FnOnce(LeaseHandle) -> F,
) -> RunOutcome<T> {
    let handle = lease.handle();
    let lost = lease.lost();
    // Run the closure itself inside the span, too.
    let work = lease.instrument(async move { work(handle).await });
    lease.begin_work();
    let mut at_work = AtWork { lease: Some(lease), kind };
    tokio::select! {
        // Check the lease first: a process that resumes after its deadline must not run another step of the
        // work.
        biased;
        reason = lost => RunOutcome::Lost(reason),
        value = work => {
            let release = match at_work.lease.take() {
                Some(lease) => lease.end_work().await,
                None => Ok(()),
            };
            RunOutcome::Done { value, release }
        }
    }
}

impl Drop for AtWork {
    fn drop(&mut self) {
        if let Some(lease) = self.lease.take() {
            lease.abandon(match self.kind {
                WorkKind::Job => Work::Dropped,
                WorkKind::Term => Work::Resigned,
            });
        }
    }
}
