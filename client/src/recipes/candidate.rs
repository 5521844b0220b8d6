//! The rules of a leader that works in steps: when a step begins, what ends a term, and when the instance joins the election again.
//!
//! They call no code of the user. Rust's [`leader`](super::leader) and the Python package ask for one [`Step`] after the other,
//! run it in their own way, and tell how it has ended. A step owns its candidate, so no instance is elected while its last step still runs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fmt, future};

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::error::AcquireError;
use crate::lease::{Lease, LeaseHandle};
use crate::recipes::election::Election;
use crate::system::fork::Process;
use crate::work::AtWork;

/// How long an instance stays out of the election after a failure. A step that always fails must not flood the log.
const REJOIN_AFTER: Duration = Duration::from_secs(1);

/// An instance in an election. Dropping it leaves the election.
#[derive(Debug)]
pub struct Candidate {
    election: Election,
    pause: Duration,
    step_timeout: Option<Duration>,
    stop: CancellationToken,
    /// The lease of the latest term.
    term: watch::Sender<Option<LeaseHandle>>,
}

/// Lets others ask and stop a [`Candidate`]. In a fork, it is that of an instance which has left the election.
#[derive(Clone, Debug)]
pub struct Candidacy {
    stop: CancellationToken,
    term: watch::Receiver<Option<LeaseHandle>>,
    process: Process,
}

/// A step that may run now. Dropping it leaves the election, and keeps the name for the rest of the TTL.
pub struct Step {
    at_work: AtWork,
    lease: LeaseHandle,
    limit: Arc<Limit>,
    candidate: Candidate,
}

/// How a step has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepEnd {
    /// It has returned.
    Done,
    /// It has returned an error, which its caller has logged.
    Failed,
    /// It was interrupted, so a call of it may still be in flight.
    CutOff,
}

/// The time limit of one step.
struct Limit {
    begun: Instant,
    step_timeout: Option<Duration>,
    is_logged: AtomicBool,
}

impl Candidate {
    /// Checks everything that needs no endpoint, and sends nothing.
    pub fn new(
        election: Election,
        pause: Duration,
        step_timeout: Option<Duration>,
    ) -> Result<(Self, Candidacy), AcquireError> {
        election.check()?;
        let (stop, (term, seen)) = (CancellationToken::new(), watch::channel(None));
        let candidacy = Candidacy { stop: stop.clone(), term: seen, process: Process::current() };
        Ok((Self { election, pause, step_timeout, stop, term }, candidacy))
    }

    /// Waits until this instance is elected. `None` after a stop, or a shutdown of the client.
    pub async fn first_step(self) -> Option<Step> {
        self.step_under(None).await
    }

    /// Waits until a step may begin, under the lease that is `held` or under a later one.
    async fn step_under(self, mut held: Option<Lease>) -> Option<Step> {
        loop {
            let lease = match held.take() {
                Some(lease) => lease,
                None => self.stop.run_until_cancelled(self.next_term()).await??,
            };
            self.stop.run_until_cancelled(lease.renewals_succeed()).await;
            if self.stop.is_cancelled() || lease.is_shutting_down() {
                release(lease).await;
                return None;
            }
            if lease.is_valid() {
                return Some(Step::begin(self, lease));
            }
            self.election.log_loss(lease.loss());
        }
    }

    /// `None` if the client grants no more leases.
    async fn next_term(&self) -> Option<Lease> {
        loop {
            match self.election.win().await {
                Ok(lease) => {
                    self.term.send_replace(Some(lease.handle()));
                    return Some(lease);
                }
                Err(AcquireError::Shutdown | AcquireError::Forked) => return None,
                // An operator may remove the cause, and nobody would start the leader again.
                Err(error) => {
                    tracing::error!(name = self.election.name(), %error, "this instance cannot be elected");
                    sleep(REJOIN_AFTER).await;
                }
            }
        }
    }
}

impl Step {
    fn begin(candidate: Candidate, lease: Lease) -> Self {
        let limit =
            Limit { begun: Instant::now(), step_timeout: candidate.step_timeout, is_logged: false.into() };
        Self { lease: lease.handle(), at_work: AtWork::new(lease), limit: Arc::new(limit), candidate }
    }

    /// The lease of this term.
    #[must_use]
    pub const fn lease(&self) -> &LeaseHandle {
        &self.lease
    }

    /// Resolves when the step has reached its time limit, and logs that.
    pub fn overrun(&self) -> impl Future<Output = ()> + Send + use<> {
        let (limit, lease) = (Arc::clone(&self.limit), self.lease.clone());
        async move {
            let Some(step_timeout) = limit.step_timeout else { return future::pending().await };
            sleep(step_timeout.saturating_sub(limit.begun.elapsed())).await;
            limit.log(lease.name());
        }
    }

    /// Ends this step, and waits until the next may begin. `None` after a stop, or a shutdown of the client.
    pub async fn next(self, end: StepEnd) -> Option<Self> {
        let Self { at_work, lease, limit, candidate } = self;
        // A step that blocks its thread is not cut off.
        let has_overrun = limit.step_timeout.is_some_and(|longest| limit.begun.elapsed() > longest);
        if has_overrun {
            limit.log(lease.name());
        }
        match end {
            StepEnd::Done if !has_overrun => {
                let held = at_work.finish();
                candidate.stop.run_until_cancelled(timeout(candidate.pause, lease.shutting_down())).await;
                return candidate.step_under(held).await;
            }
            StepEnd::Done | StepEnd::Failed => {
                if let Some(held) = at_work.finish() {
                    release(held).await;
                }
            }
            StepEnd::CutOff => {
                candidate.election.log_loss(lease.loss());
                drop(at_work);
            }
        }
        if lease.is_shutting_down() {
            return None;
        }
        candidate.stop.run_until_cancelled(sleep(REJOIN_AFTER)).await?;
        candidate.step_under(None).await
    }
}

impl fmt::Debug for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Step").field("lease", &self.lease).finish_non_exhaustive()
    }
}

impl Limit {
    /// Logs the overrun, unless that has happened.
    fn log(&self, name: &str) {
        if !self.is_logged.swap(true, Ordering::Relaxed) {
            let step_timeout = self.step_timeout.unwrap_or_default();
            tracing::error!(name, ?step_timeout, "the leader's step has overrun its time limit");
        }
    }
}

impl Candidacy {
    /// Whether the instance holds a valid lease.
    #[must_use]
    pub fn is_leading(&self) -> bool {
        !self.process.is_left() && self.term.borrow().as_ref().is_some_and(LeaseHandle::is_valid)
    }

    /// Lets no further step begin, and tells the current one through its lease.
    pub fn stop(&self) {
        if !self.process.is_left() {
            // In this order: a term that this does not find yet begins no step.
            self.stop.cancel();
            if let Some(lease) = &*self.term.borrow() {
                lease.shared().announce_stop();
            }
        }
    }

    /// Resolves when the instance has left the election.
    pub async fn ended(&self) {
        if !self.process.is_left() {
            // Only the candidate's end fails this wait.
            drop(self.term.clone().wait_for(|_| false).await);
        }
    }
}

/// Ends a term whose last step is over.
async fn release(lease: Lease) {
    tracing::info!(name = lease.name(), "the leader's term ends; another instance may lead");
    // The line "lease lost" has the error.
    drop(lease.release().await);
}
