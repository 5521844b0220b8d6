//! What a node does with a lock: it acquires a lease, writes, works, writes again, and releases the lease.

use std::future::pending;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use tokio_util::sync::CancellationToken;

use super::{Cause, NotGranted};
use crate::checker::ReleaseOutcome;
use crate::system::clock::{duration_ns, now_ns, sleep_until};

/// One acquisition, and the work under its lease.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub(crate) name: String,
    /// A name to acquire together with the first, if the lock takes pairs.
    pub(crate) second_name: Option<String>,
    /// How long to wait while another client holds the lease.
    pub(crate) wait: Duration,
    /// How long the work takes.
    pub(crate) hold: Duration,
    /// Ends the work early. A program does not learn of it.
    pub(crate) stop: Option<CancellationToken>,
}

/// What happened under a lease. All times are on the machine-wide clock.
#[derive(Clone, Debug)]
pub(crate) struct Holding {
    pub(crate) granted_ns: u64,
    pub(crate) token: Option<u64>,
    pub(crate) second_token: Option<u64>,
    /// The first write, and the second unless the work was stopped.
    pub(crate) writes_ns: Vec<u64>,
    /// The holder's last deadline.
    pub(crate) valid_until_ns: Option<u64>,
    /// When the lock reported the loss.
    pub(crate) lost_ns: Option<u64>,
    /// When the release was called.
    pub(crate) release_ns: u64,
    /// When the release returned.
    pub(crate) released_ns: u64,
    pub(crate) release: ReleaseOutcome,
}

impl Holding {
    /// Whether the lease ended before its release: the lock said so, or its deadline had passed.
    pub(crate) fn is_lost(&self) -> bool {
        let is_over = |at_ns: u64| at_ns <= self.release_ns;
        self.lost_ns.is_some_and(is_over) || self.valid_until_ns.is_some_and(is_over)
    }
}

/// Gets the time of a grant.
pub(crate) type OnGrant<'a> = &'a (dyn Fn(u64) + Sync);

/// One node's client of a lock, with connections of its own.
pub(crate) trait Client: Send + Sync {
    /// Does a job. Calls `granted` as soon as the grant is known.
    fn serve<'a>(&'a self, job: &'a Job, granted: OnGrant<'a>) -> BoxFuture<'a, Result<Holding, NotGranted>>;

    /// What a program says about its library and settings.
    fn about(&self) -> Option<&str> {
        None
    }

    /// The endpoints that answer but do not vote, with their reasons.
    fn not_voting(&self) -> Vec<Cause> {
        Vec::new()
    }

    /// Completes when the client can serve no more jobs, with the reason.
    fn failed(&self) -> BoxFuture<'_, String> {
        pending().boxed()
    }

    /// Closes the client.
    fn close(&self) -> BoxFuture<'_, ()>;
}

/// The result of an acquisition.
pub(super) type Acquisition = Result<Box<dyn Held>, NotGranted>;

/// A lock that is compiled into this program.
pub(super) trait Lock: Send + Sync {
    /// Tries to acquire `name`. Waits for about `wait` while another client holds it.
    fn acquire<'a>(&'a self, name: &'a str, wait: Duration) -> BoxFuture<'a, Acquisition>;

    /// Acquires both names or none. Only called if the lock takes pairs.
    fn acquire_pair<'a>(&'a self, names: [&'a str; 2], wait: Duration) -> BoxFuture<'a, Acquisition> {
        self.acquire(names[0], wait)
    }

    /// See [`Client::not_voting`].
    fn not_voting(&self) -> Vec<Cause> {
        Vec::new()
    }

    /// Closes the client.
    fn close(&self) -> BoxFuture<'_, ()> {
        ready(()).boxed()
    }
}

/// A held lease. By default, the lock tells its holder nothing, which is true of many locks.
pub(super) trait Held: Send + Sync {
    /// The fencing token.
    fn token(&self) -> Option<u64> {
        None
    }

    /// The fencing token of the second name, if there is one.
    fn second_token(&self) -> Option<u64> {
        None
    }

    /// The holder's deadline on the machine-wide clock.
    fn valid_until_ns(&self) -> Option<u64> {
        None
    }

    /// Whether the lock considers the lease valid.
    fn is_valid(&self) -> bool {
        true
    }

    /// Resolves when the lock reports the loss.
    fn lost(&self) -> BoxFuture<'static, ()> {
        pending().boxed()
    }

    /// Releases the lease.
    fn release(self: Box<Self>) -> BoxFuture<'static, ReleaseOutcome>;
}

impl<L: Lock> Client for L {
    fn serve<'a>(&'a self, job: &'a Job, granted: OnGrant<'a>) -> BoxFuture<'a, Result<Holding, NotGranted>> {
        async move {
            let held = match &job.second_name {
                Some(second) => self.acquire_pair([&job.name, second], job.wait).await?,
                None => self.acquire(&job.name, job.wait).await?,
            };
            let granted_ns = now_ns();
            granted(granted_ns);
            Ok(hold(held, granted_ns, job).await)
        }
        .boxed()
    }

    fn not_voting(&self) -> Vec<Cause> {
        Lock::not_voting(self)
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Lock::close(self)
    }
}

/// Uses a lease: writes, works if the lease is still valid, writes again, and releases the lease.
async fn hold(held: Box<dyn Held>, granted_ns: u64, job: &Job) -> Holding {
    let (token, second_token) = (held.token(), held.second_token());
    // A write takes effect when the clock is read, so no pause can separate the two.
    let mut writes_ns = vec![now_ns()];
    let mut lost_ns = None;
    let is_done = match &job.stop {
        _ if !held.is_valid() => false,
        Some(stop) => stop.run_until_cancelled(work(&*held, job.hold, &mut lost_ns)).await.unwrap_or(false),
        None => work(&*held, job.hold, &mut lost_ns).await,
    };
    if is_done {
        writes_ns.push(now_ns());
    }
    let valid_until_ns = held.valid_until_ns();
    let release_ns = now_ns();
    let release = held.release().await;
    let released_ns = now_ns();
    Holding {
        granted_ns,
        token,
        second_token,
        writes_ns,
        valid_until_ns,
        lost_ns,
        release_ns,
        released_ns,
        release,
    }
}

/// Works under the lease. The first half stops if the lock reports a loss. The second half cannot be
/// stopped, like a payment that has been sent. Returns `false` if the work was stopped.
async fn work(held: &dyn Held, length: Duration, lost_ns: &mut Option<u64>) -> bool {
    let mut lost = held.lost();
    let (start_ns, hold_ns) = (now_ns(), duration_ns(length));
    tokio::select! {
        biased;
        () = &mut lost => {
            *lost_ns = Some(now_ns());
            return false;
        }
        () = sleep_until(start_ns.saturating_add(hold_ns / 2)) => {}
    }
    let mut second_half = std::pin::pin!(sleep_until(start_ns.saturating_add(hold_ns)));
    loop {
        tokio::select! {
            biased;
            () = &mut lost, if lost_ns.is_none() => *lost_ns = Some(now_ns()),
            () = &mut second_half => return true,
        }
    }
}
