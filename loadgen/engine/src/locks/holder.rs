//! What a node does with a lock: it acquires a lease, writes, works, writes again, and releases the lease.

use std::future::pending;
use std::pin::{Pin, pin};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Either, ready, select};
use loadgen_record::ReleaseOutcome;
use tokio_util::sync::CancellationToken;

use super::{Cause, NotGranted};
use crate::system::clock::{duration_ns, now_ns, sleep_until};

/// One acquisition, and the work under its lease.
#[derive(Clone, Debug)]
pub struct Job {
    pub(crate) name: String,
    /// A name to acquire together with the first, if the lock takes pairs.
    pub(crate) second_name: Option<String>,
    /// How long to wait while another client holds the lease.
    pub(crate) wait: Duration,
    /// How long the work takes.
    pub(crate) hold: Duration,
    /// Whether a fault may pause the process during the work.
    pub(crate) may_be_paused: bool,
    /// Ends the work early. A program does not learn of it.
    pub(crate) stop: Option<CancellationToken>,
}

/// What happened under a lease. All times are on the machine-wide clock.
#[derive(Clone, Debug)]
pub struct Holding {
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
pub trait Client: Send + Sync {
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

/// A lock that is compiled into this program.
pub(super) trait Lock: Send + Sync {
    type Grant: Held;

    /// Tries to acquire all of the job's names, or none. Waits for about its `wait` while another client holds one.
    fn acquire(&self, job: &Job) -> impl Future<Output = Result<Self::Grant, NotGranted>> + Send;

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
    fn lost(&self) -> impl Future<Output = ()> + Send {
        pending()
    }

    /// Releases the lease.
    fn release(self) -> impl Future<Output = ReleaseOutcome> + Send;
}

impl<L: Lock> Client for L {
    fn serve<'a>(&'a self, job: &'a Job, granted: OnGrant<'a>) -> BoxFuture<'a, Result<Holding, NotGranted>> {
        async move {
            let held = self.acquire(job).await?;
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
async fn hold(held: impl Held, granted_ns: u64, job: &Job) -> Holding {
    let token = held.token();
    let second_token = job.second_name.as_ref().and_then(|_| held.second_token());
    // A write takes effect when the clock is read, so no pause can separate the two.
    let mut writes_ns = Vec::with_capacity(2);
    writes_ns.push(now_ns());
    let mut lost_ns = None;
    let is_done = match &job.stop {
        _ if !held.is_valid() => false,
        Some(stop) => stop.run_until_cancelled(work(&held, job, &mut lost_ns)).await.unwrap_or(false),
        None => work(&held, job, &mut lost_ns).await,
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
async fn work(held: &impl Held, job: &Job, lost_ns: &mut Option<u64>) -> bool {
    let (start_ns, hold_ns) = (now_ns(), duration_ns(job.hold));
    let (half_ns, end_ns) = (start_ns.saturating_add(hold_ns / 2), start_ns.saturating_add(hold_ns));
    let mut lost = pin!(held.lost());
    // Work that was paused in its first half is still there, whatever the clock says. Only that takes a timer.
    if job.may_be_paused && comes_before(lost.as_mut(), half_ns).await {
        *lost_ns = Some(now_ns());
        return false;
    }
    if comes_before(lost, end_ns).await {
        if *lost_ns.insert(now_ns()) < half_ns {
            return false;
        }
        sleep_until(end_ns).await;
    }
    true
}

/// Waits for an event until `end_ns`. Returns whether it has come. If both have, the event counts.
async fn comes_before(event: Pin<&mut impl Future<Output = ()>>, end_ns: u64) -> bool {
    matches!(select(event, sleep_until(end_ns)).await, Either::Left(_))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A lease that is found lost after its thread was paused for this long.
    struct LostAfter(Duration);

    impl Held for LostAfter {
        fn lost(&self) -> impl Future<Output = ()> {
            futures::future::lazy(|_| std::thread::sleep(self.0))
        }

        fn release(self) -> impl Future<Output = ReleaseOutcome> {
            ready(ReleaseOutcome::Clean)
        }
    }

    #[tokio::test]
    async fn a_loss_stops_only_work_that_is_in_its_first_half() {
        let ms = Duration::from_millis;
        for (length, lost_after, may_be_paused, writes) in [
            (ms(60_000), ms(0), false, 1),
            (ms(60_000), ms(0), true, 1),
            (ms(40), ms(25), false, 2),
            (ms(40), ms(25), true, 1),
        ] {
            let job = Job {
                name: String::new(),
                second_name: None,
                wait: ms(0),
                hold: length,
                may_be_paused,
                stop: None,
            };
            let Holding { granted_ns, writes_ns, lost_ns, .. } =
                hold(LostAfter(lost_after), now_ns(), &job).await;
            assert_eq!((writes_ns.len(), lost_ns.is_some()), (writes, true), "{job:?}");
            assert!(writes_ns[1..].iter().all(|at_ns| at_ns - granted_ns >= duration_ns(length)), "{job:?}");
        }
    }
}
