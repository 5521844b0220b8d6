//! A held lease. `handle`: what the work done under it can ask.

mod handle;

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use futures::future::join_all;
use leasehold_proto::engine::{Command, LeaseId};
use leasehold_proto::{LeaseName, LossReason};

use self::handle::Part;
pub use self::handle::{LeaseHandle, LeaseState};
use crate::error::ReleaseError;
use crate::runtime::run_record::{self, RunRecord};
use crate::runtime::set::Set;
use crate::runtime::shared_lease::{SharedLease, Tenure};

/// A held lease. The client renews it, and releases it when this value is dropped. If the process then exits, it waits
/// up to 250 ms for that release.
///
/// The lease is valid until [`valid_until`](LeaseHandle::valid_until), which each renewal extends, or until
/// [`lost`](LeaseHandle::lost) resolves. Show the [`fencing_token`](LeaseHandle::fencing_token) to the resource
/// before you read, and send it with every write. A holder that was paused past its deadline does not know that
/// its lease is over, and only a resource that rejects smaller tokens is safe from it.
///
/// `Lease` dereferences to [`LeaseHandle`], which has the other methods.
///
/// **Keep the lease in a variable for as long as the work takes**, as in `let _lease = …`. The compiler cannot warn of
/// `let _ = …` and of `….acquire().await?.handle()`, which release the lease at once. The lint
/// `let_underscore_drop` finds the first.
#[must_use = "the lease is released at once unless a variable keeps it: `let _lease = …`, not `let _ = …`"]
pub struct Lease {
    handle: LeaseHandle,
    /// Leases on the other names that were [taken at the same time](crate::LeaseRequest::and).
    others: Vec<Self>,
}

/// A lease that its caller has not got yet. If this is dropped, the names are free at once, whatever the minimum hold time.
pub(crate) struct Untaken {
    cancel: CancelOnDrop,
    lease: Lease,
}

/// Cancels a lease when it is dropped, unless it is empty.
struct CancelOnDrop(Option<LeaseHandle>);

impl Lease {
    pub(crate) fn new(set: Arc<Set>, state: Arc<SharedLease>) -> Self {
        let handle = LeaseHandle { shared: Part { set, state }, joined: None, run: None };
        Self { handle, others: Vec::new() }
    }

    /// Makes one lease of several, which end together. It is called by the given name.
    pub(crate) fn joined(mut leases: Vec<Self>, name: &LeaseName) -> Self {
        let joined = leases.iter().map(|lease| lease.shared.clone()).collect();
        let place = leases.iter().position(|lease| lease.shared.name == *name).unwrap_or_default();
        let mut lease = leases.swap_remove(place);
        lease.handle.joined = Some(joined);
        lease.others = leases;
        lease.handle().end_together();
        lease
    }

    /// Makes this the lease of a scheduled job that has just started, and records its run.
    pub(crate) fn with_run(mut self) -> Self {
        self.handle.run =
            Some(Arc::new(RunRecord::begin(self.set(), &self.shared.name, self.fencing_token())));
        self
    }

    /// Makes the lease one that its caller has not taken yet. The driver ends it, unless that caller [accepts](Untaken::accept) it in time.
    pub(crate) fn offer(self) -> Untaken {
        self.shared.set_taken(false);
        Untaken::new(self)
    }

    /// Frees the names at once, whatever the minimum hold time, because nothing has run under the lease.
    pub(crate) fn cancel(&self) {
        self.command(Command::Cancel);
    }

    /// Lets the lease expire instead of releasing it, because its work was dropped. Its handles immediately report it as
    /// over.
    pub(crate) fn abandon(self) {
        self.each().iter().for_each(|lease| _ = lease.disown(Tenure::Abandoned));
        self.finish(Some(run_record::FAILED), None);
        self.end(LossReason::Released);
        self.command(Command::Abandon);
    }

    pub(crate) fn id(&self) -> LeaseId {
        self.shared.id
    }

    /// Returns a handle for other tasks. It does not keep the lease alive, so keep the lease in a variable too.
    #[must_use = "a handle does not keep its lease: a variable must keep the `Lease`, too"]
    pub fn handle(&self) -> LeaseHandle {
        self.handle.clone()
    }

    /// Returns a [`handle`](Self::handle), not a second lease. The lease is still released when `self` is dropped.
    #[deprecated(
        note = "this is only a handle, which does not keep the lease: move the `Lease` into the task, share an \
                `Arc<Lease>`, or call `handle()`"
    )]
    #[expect(
        clippy::should_implement_trait,
        reason = "without it, `Deref` finds the handle's `clone` silently"
    )]
    #[must_use = "a handle does not keep its lease: a variable must keep the `Lease`, too"]
    pub fn clone(&self) -> LeaseHandle {
        self.handle()
    }

    /// Releases the lease. Waits until a majority has confirmed the release, or a timeout has passed.
    /// Dropping the future does not stop the release. The run of a [scheduled job](crate::LeaseRequest::min_interval) counts as a
    /// success, unless you have called [`mark_failed`](LeaseHandle::mark_failed).
    ///
    /// An unconfirmed release is not an error, because the lease was valid until now. Its locks expire with
    /// their TTL, and the next holder may have to wait for that.
    ///
    /// # Errors
    /// [`ReleaseError::Lost`] if the lease was lost earlier. Work done after the loss may have overlapped
    /// with another holder's. What it has committed remains, so do not repeat it. If one of several names was lost, the
    /// others are released all the same.
    pub async fn release(self) -> Result<(), ReleaseError> {
        if self.set().common.is_forked() {
            return Err(ReleaseError::Forked { name: self.name().to_owned() });
        }
        let lost = |reason| ReleaseError::Lost {
            name: self.name().to_owned(),
            reason,
            cause: self.expiry_cause(reason),
        };
        if let Some(reason) = self.begin_release(Some(0)) {
            if self.joined.is_some() {
                // The other names were kept until the holder has stopped, which it says here.
                self.cancel();
                join_all(self.each().iter().map(|lease| lease.until(SharedLease::release_outcome))).await;
            }
            return Err(lost(reason));
        }
        for lease in self.each() {
            lease.until(SharedLease::release_outcome).await.map_err(lost)?;
        }
        Ok(())
    }
}

impl Deref for Lease {
    type Target = LeaseHandle;

    fn deref(&self) -> &LeaseHandle {
        &self.handle
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.handle.begin_release(std::thread::panicking().then_some(run_record::FAILED));
    }
}

impl Untaken {
    pub(crate) fn new(lease: Lease) -> Self {
        Self { cancel: CancelOnDrop(Some(lease.handle())), lease }
    }

    /// Takes a lease that was [offered](Lease::offer), unless it is over.
    pub(crate) fn accept(self) -> Option<Lease> {
        self.shared.set_taken(true);
        self.loss().is_none().then(|| self.take())
    }

    pub(crate) fn take(mut self) -> Lease {
        self.cancel.0 = None;
        self.lease
    }
}

impl Deref for Untaken {
    type Target = Lease;

    fn deref(&self) -> &Lease {
        &self.lease
    }
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        if let Some(lease) = &self.0 {
            lease.command(Command::Cancel);
        }
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.handle.fmt_as("Lease", f)
    }
}
