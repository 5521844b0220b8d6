//! A leader that repeats the user's step in a task: the Rust side of the rules in [`candidate`](super::candidate).

use std::any::Any;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::task;
use tracing::Instrument as _;

use crate::error::AcquireError;
use crate::lease::LeaseHandle;
use crate::recipes::candidate::{Candidacy, Candidate, Step, StepEnd};
use crate::recipes::election::Election;

/// This instance's part in an election, whether it leads or waits. Returned by [`Election::lead`].
///
/// Clones are cheap. Dropping them stops nothing: the leader runs until [`stop`](Self::stop), or until the client shuts down.
#[derive(Clone)]
pub struct Leader {
    candidacy: Candidacy,
    task: task::Id,
}

impl Election {
    /// Keeps a leader running, in a new task. While this instance is elected, it calls `step`, waits for `pause`, and calls it
    /// again. The first step of a term begins at once. A step gets the lease, for its token, and may take longer than the TTL.
    ///
    /// A step begins only while renewals succeed. These events are logged, and end the term:
    ///
    /// | the step | another instance leads |
    /// |---|---|
    /// | returns an error | at once |
    /// | panics | after the rest of the TTL |
    /// | takes longer than `step_timeout`, and is dropped | after the rest of the TTL, because a call of it may still be in flight |
    /// | loses the lease, and is dropped | when the locks have expired |
    ///
    /// This instance joins the election again 1 s later. Without a `step_timeout`, a step that hangs keeps the lease. So does
    /// one that blocks its thread, until it returns.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # use std::time::Duration;
    /// # let endpoints = leasehold::memory::MemoryEndpoints::new(3)?;
    /// # let locks = leasehold::Client::builder().memory(&endpoints).connect().await?;
    /// async fn relay(lease: leasehold::LeaseHandle) -> std::io::Result<()> {
    ///     println!("a step with token {}", lease.fencing_token());
    ///     Ok(())
    /// }
    ///
    /// let (pause, step_timeout) = (Duration::from_secs(1), Duration::from_secs(20));
    /// let leader = locks.elect("relay").lead(relay, pause, Some(step_timeout))?;
    /// println!("this instance leads: {}", leader.is_leading());
    /// leader.stop().await;
    /// locks.shutdown(Duration::from_secs(5)).await;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// An [`AcquireError`] for a bad name or TTL, or a client that is shut down or belongs to the parent process. An error that only
    /// the endpoints can reveal, such as [`TtlTooLong`](AcquireError::TtlTooLong), is logged at each attempt.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn lead<F, E>(
        self,
        mut step: impl FnMut(LeaseHandle) -> F + Send + 'static,
        pause: Duration,
        step_timeout: Option<Duration>,
    ) -> Result<Leader, AcquireError>
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: fmt::Display,
    {
        let (candidate, candidacy) = Candidate::new(self, pause, step_timeout)?;
        let steps = async move {
            let mut next = candidate.first_step().await;
            while let Some(current) = next {
                let end = run(&current, &mut step).await;
                next = current.next(end).await;
            }
        };
        Ok(Leader { candidacy, task: tokio::spawn(steps.in_current_span()).id() })
    }
}

impl Leader {
    /// Whether this instance leads: it holds the lease, and the lease [is valid](LeaseHandle::is_valid). It asks no server.
    #[must_use]
    pub fn is_leading(&self) -> bool {
        self.candidacy.is_leading()
    }

    /// Leaves the election for good, and waits until the current step has ended and the lease is released. The next leader
    /// then begins at once. Call it before [`Client::shutdown`](crate::Client::shutdown), so that the step can still take other leases.
    ///
    /// The step's lease stays valid, and reports the stop by [`is_shutting_down`](LeaseHandle::is_shutting_down). A step that
    /// lasts for the whole term, such as a consumer, must return once [`shutting_down`](LeaseHandle::shutting_down) resolves.
    ///
    /// Only `step_timeout` and the loss of the lease limit the wait. Once this future is polled, dropping it does not undo
    /// the stop. In the step itself, it returns at once.
    pub async fn stop(&self) {
        self.candidacy.stop();
        if task::try_id() != Some(self.task) {
            self.candidacy.ended().await;
        }
    }
}

impl fmt::Debug for Leader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leader").field("is_leading", &self.is_leading()).finish_non_exhaustive()
    }
}

/// Runs the user's code for one step, and drops it if the step must be cut off.
async fn run<F, E>(step: &Step, work: impl FnOnce(LeaseHandle) -> F) -> StepEnd
where
    F: Future<Output = Result<(), E>>,
    E: fmt::Display,
{
    let lease = step.lease();
    let outcome = async {
        let work = async { work(lease.clone()).await.map_err(|error| format!("{error:#}")) };
        tokio::select! {
            // Check the lease first: a process that resumes after its deadline must not go on with the work.
            biased;
            _ = lease.lost() => StepEnd::CutOff,
            outcome = lease.instrument(work) => outcome.map_or_else(
                |error| {
                    tracing::error!(name = lease.name(), error, "the leader's step has failed");
                    StepEnd::Failed
                },
                |()| StepEnd::Done,
            ),
            () = step.overrun() => StepEnd::CutOff,
        }
    };
    // Around the `select!`, because dropping the work may panic too.
    AssertUnwindSafe(outcome).catch_unwind().await.unwrap_or_else(|panic| {
        tracing::error!(name = lease.name(), error = message(&*panic), "the leader's step has panicked");
        StepEnd::CutOff
    })
}

fn message(panic: &(dyn Any + Send)) -> Option<&str> {
    panic.downcast_ref::<&str>().copied().or_else(|| panic.downcast_ref::<String>().map(String::as_str))
}
