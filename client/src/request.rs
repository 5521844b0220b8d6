//! A request for a lease: its terms, and how long to wait.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::{LeaseName, LossReason, Moment, NameError, Renewal};
use tracing::Instrument as _;

use crate::acquirer::Acquirer;
use crate::error::{AcquireError, ConfigError, HOLDERS_MAX, NAMES_MAX};
use crate::lease::{Lease, LeaseHandle};
use crate::recipes::holders::take_slot;
use crate::recipes::schedule::{self, OnUnknown, Schedule, take_job};
use crate::recipes::several_names::{Names, take_all};
use crate::recipes::slot_queue::SlotQueues;
use crate::runtime::router::Router;
use crate::work::{RunOutcome, run_under};

/// A request for a lease, from [`Client::lease`](crate::Client::lease). Set its terms, and then send it:
///
/// * [`run`](Self::run) and [`run_in_task`](Self::run_in_task) run work under the lease, and stop the work if the lease is lost.
/// * [`acquire`](Self::acquire) and [`try_acquire`](Self::try_acquire) return the [`Lease`], which you watch and release.
#[derive(Clone)]
#[must_use = "no lease is requested before `acquire`, `try_acquire` or `run` is awaited"]
pub struct LeaseRequest {
    acquirer: Acquirer,
    name: Result<LeaseName, NameError>,
    /// Names to take at the same time.
    others: Vec<LeaseName>,
    holders: u16,
    slot_queues: Arc<SlotQueues>,
    wait: Duration,
    /// For a scheduled job: its interval, and what to do if its last start may be forgotten.
    min_interval: Option<Duration>,
    on_unknown: OnUnknown,
    /// When the job was due, if the caller has waited for endpoints since.
    pub(crate) asked: Option<Moment>,
}

impl LeaseRequest {
    pub(crate) fn new(router: &Arc<Router>, slot_queues: &Arc<SlotQueues>, name: &str) -> Self {
        Self {
            acquirer: Acquirer::new(router),
            name: LeaseName::from_text(name),
            others: Vec::new(),
            holders: 1,
            slot_queues: Arc::clone(slot_queues),
            wait: router.common.config.limits.wait,
            min_interval: None,
            on_unknown: OnUnknown::default(),
            asked: None,
        }
    }

    /// Takes another name at the same time: the lease has all names, or is not granted. Free names take one
    /// round trip. A name given twice is taken once. A request with more than 1,000 names fails with [`ConfigError::TooManyNames`].
    ///
    /// A caller that waits gives the other names back. When it gets the name that it waited for, it keeps that one for up
    /// to half a second while it asks for the rest. So it cannot deadlock with others that take them in
    /// another order. The price is first come, first served: if two of the names are never free, and others
    /// hold each for more than half a second at a time, the caller may get [`AcquireError::Held`] after any wait.
    ///
    /// Each name has a token of its own: see [`by_name`](LeaseHandle::by_name) and [`each_name`](LeaseHandle::each_name).
    /// The lease is lost as soon as one of its names is. The others then remain locked until [`release`](Lease::release)
    /// is called, or their TTL has passed.
    ///
    /// The first name identifies a [scheduled job](Self::min_interval). All other settings apply to all names.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let endpoints = leasehold::memory::MemoryEndpoints::new(3)?;
    /// # let locks = leasehold::Client::builder().memory(&endpoints).connect().await?;
    /// let lease = locks.lease("account:7").and("account:2").acquire().await?;
    /// for account in lease.each_name() {
    ///     println!("{} has token {}", account.name(), account.fencing_token());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn and(mut self, name: impl AsRef<str>) -> Self {
        match LeaseName::from_text(name.as_ref()) {
            Ok(name) => self.others.push(name),
            Err(error) => self.name = Err(error),
        }
        self
    }

    /// Lets this many callers hold the lease at a time. Every caller must use the same number for this name.
    /// Default: one, which locks the name itself. Zero counts as one.
    ///
    /// The callers of one client get their slots in the order of their arrival. Neighbours with different settings, such as the TTL, may
    /// swap places. Callers with a schedule are outside that order, and those of different clients are only roughly
    /// in order. A client that waits is in the queue of every slot. **If its process is paused, it can be handed every
    /// free slot, and blocks each for half of its TTL.**
    ///
    /// With more, each holder has a name and tokens of its own: `import.1`, `import.2` and so on, as with
    /// `leasehold run --holders`. With [`min_interval`](Self::min_interval), as many starts are granted in each interval. A request for
    /// more than 1,000 holders fails with [`ConfigError::TooManyHolders`].
    ///
    /// With [`and`](Self::and), the request fails with [`ConfigError::HoldersOfSeveralNames`]. Take a slot, and then the other name:
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let endpoints = leasehold::memory::MemoryEndpoints::new(3)?;
    /// # let locks = leasehold::Client::builder().memory(&endpoints).connect().await?;
    /// let _slot = locks.lease("import").holders(3).acquire().await?;
    /// let account = locks.lease("account:7").acquire().await?;
    /// assert_eq!(account.name(), "account:7");
    /// # Ok(())
    /// # }
    /// ```
    pub const fn holders(mut self, count: u16) -> Self {
        self.holders = count;
        self
    }

    /// How long the lock remains after its holder crashes. Default: the client's TTL.
    ///
    /// Choose four times the longest pause that the lease must survive. A pause can begin just before a renewal, when
    /// 40 % of the TTL is left, or 30 % after a wait for the lease. Reconnecting and renewing take time too.
    ///
    /// A paused waiter blocks the name for half of its own TTL, because the servers hand the lease over to it. So one
    /// caller with a long TTL can delay callers with a short one.
    pub const fn ttl(mut self, ttl: Duration) -> Self {
        self.acquirer.ttl = Some(ttl);
        self
    }

    /// How long to wait while the lease is held or endpoints do not vote. Default: the client's setting.
    ///
    /// Zero means a single attempt. However short the wait, endpoints get as long to reply as they usually take, and
    /// at least a fifth of the [request timeout](crate::ClientBuilder::request_timeout).
    ///
    /// Any caller also waits for the client's first dial, or the first after a working connection has closed, for up to the
    /// [connect timeout](crate::ClientBuilder::connect_timeout). If its connection closes, it makes one more attempt.
    pub const fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// When to renew the lease. Default: in the background.
    pub const fn renewal(mut self, renewal: Renewal) -> Self {
        self.acquirer.renewal = renewal;
        self
    }

    /// Stops renewals after this time, so that a stuck holder loses the lease. Default: never.
    ///
    /// The last renewal still counts, so the lease lasts up to one TTL longer. If it is
    /// [degraded](crate::LeaseState::Degraded) by then, it lasts until its grace locks expire.
    pub const fn max_hold(mut self, time: Duration) -> Self {
        self.acquirer.hold_max = Some(time);
        self
    }

    /// Gives the holder time to clean up if an operator revokes the lease, or moves the endpoints to another set.
    /// Renewals stop, and the lease ends at its deadline. [`LeaseHandle::expiring_soon`] announces the end, and
    /// [`LeaseHandle::revocation`] a revocation. Default: the lease is lost at once.
    pub const fn clean_up_when_revoked(mut self) -> Self {
        self.acquirer.outlives_revocation = true;
        self
    }

    /// Keeps the lease for at least this time, even if it is released or dropped earlier. [`Lease::release`]
    /// then returns later. Default: zero.
    ///
    /// A [shutdown](crate::Client::shutdown) ends the lease earlier.
    ///
    /// This keeps a short job from running again on a machine whose clock is behind.
    /// [`min_interval`](Self::min_interval) does the same, and also works if this process exits early.
    pub const fn hold_at_least(mut self, time: Duration) -> Self {
        self.acquirer.hold_min = time;
        self
    }

    /// For scheduled jobs: grants the lease unless the job has started within this time, which is 1 s to 31 days. Otherwise
    /// the caller gets [`AcquireError::AlreadyStarted`], however short the job was. So does a caller that was
    /// waiting when another machine started the job.
    ///
    /// If that run has failed, the caller gets [`AcquireError::RunFailed`] instead. A run fails if its work panics, is cancelled
    /// under [`run`](Self::run), or loses its lease, as in a crash. **If your work returns an error, call
    /// [`mark_failed`](LeaseHandle::mark_failed).** A [`Lease`] that is only dropped records neither a failure nor a success.
    ///
    /// **An interval as long as the schedule's period would skip every other run.** Add the [`wait`](Self::wait) to how late a
    /// machine can be. Choose an interval that is longer than that sum, and shorter than the schedule's shortest gap minus that
    /// sum. The client logs a warning if it refuses a caller in the last twentieth of the interval.
    ///
    /// * A refused caller does not move the last start.
    /// * The servers measure the interval. It is exact to within the drift of their clocks, and the delay with which an
    ///   operator's command has copied the job's record.
    /// * A shorter interval applies at once, and a longer one from the next start.
    /// * With [several names](Self::and), the first one identifies the job.
    /// * Requests without this setting ignore earlier starts.
    /// * If the servers cannot rule out a start, as on a new set, the caller gets [`AcquireError::StartUnknown`].
    /// * An acquisition that is dropped while it records the start may count as a start.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let endpoints = leasehold::memory::MemoryEndpoints::new(3)?;
    /// # let locks = leasehold::Client::builder().memory(&endpoints).connect().await?;
    /// use leasehold::{AcquireError, RunOutcome};
    ///
    /// # async fn write_report() -> std::io::Result<()> { Ok(()) }
    /// // Each machine runs this at midnight.
    /// let report = locks.lease("report").min_interval(Duration::from_secs(3_600));
    /// match report.run(async |lease| write_report().await.inspect_err(|_| lease.mark_failed())).await {
    ///     Ok(RunOutcome::Done { value, .. }) => value?,
    ///     Err(AcquireError::AlreadyStarted { .. }) => {}
    ///     Ok(RunOutcome::Lost(reason)) => return Err(format!("the report may be unfinished: {reason}").into()),
    ///     Err(error) => return Err(error.into()),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub const fn min_interval(mut self, interval: Duration) -> Self {
        self.min_interval = Some(interval);
        self
    }

    /// With [`min_interval`](Self::min_interval): whether to start the job if its last start is unknown. Default:
    /// [`OnUnknown::Skip`].
    pub const fn on_unknown(mut self, on_unknown: OnUnknown) -> Self {
        self.on_unknown = on_unknown;
        self
    }

    fn check_names(&self) -> Result<(), ConfigError> {
        match 1 + self.others.len() {
            2.. if self.holders > 1 => Err(ConfigError::HoldersOfSeveralNames),
            _ if self.holders > HOLDERS_MAX => Err(ConfigError::TooManyHolders { count: self.holders }),
            count if count > NAMES_MAX => Err(ConfigError::TooManyNames { count }),
            _ => Ok(()),
        }
    }

    fn schedule(&self) -> Option<Schedule> {
        let (interval, on_unknown) = (self.min_interval?, self.on_unknown);
        let asked = self.asked.unwrap_or_else(|| self.acquirer.router.common.now());
        Some(Schedule { interval, on_unknown, asked })
    }

    /// Fails if this is a scheduled job that has started already. It takes no lease.
    pub(crate) async fn check_start(&self) -> Result<(), AcquireError> {
        let Some(schedule) = self.schedule() else { return Ok(()) };
        schedule::check(&self.acquirer.router, &self.name.clone()?, schedule).await
    }

    /// Acquires the lease. If it is held, callers wait in a queue, first come, first served. The wait runs in a `tracing`
    /// span `lease.acquire` at level `INFO`.
    ///
    /// You can drop the future at any point: the client cancels the request in the background.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let endpoints = leasehold::memory::MemoryEndpoints::new(3)?;
    /// # let locks = leasehold::Client::builder().memory(&endpoints).connect().await?;
    /// let lease = locks.lease("account:7").wait(std::time::Duration::from_secs(2)).acquire().await?;
    /// println!("store token {} before you read", lease.fencing_token());
    /// if let Err(lost) = lease.release().await {
    ///     // Another holder may have overlapped with the work. Do not repeat what has committed.
    ///     eprintln!("{lost}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The [`AcquireError`] of the last attempt when the wait is over, or at once if another attempt cannot
    /// help.
    pub async fn acquire(self) -> Result<Lease, AcquireError> {
        let schedule = self.check_names().map(|()| self.schedule());
        let acquire = || async {
            let names = Names { first: self.name.clone()?, others: self.others };
            let schedule = schedule?;
            let (acquirer, wait) = (&self.acquirer, self.wait);
            // The futures of the recipes are large, and few requests need them.
            match schedule {
                _ if self.holders > 1 => {
                    Box::pin(take_slot(
                        acquirer,
                        &self.slot_queues,
                        &names.first,
                        schedule,
                        self.holders,
                        wait,
                    ))
                    .await
                }
                Some(schedule) => Box::pin(take_job(acquirer, &names, schedule, wait)).await,
                None if !names.others.is_empty() => Box::pin(take_all(acquirer, &names, wait)).await,
                None => acquirer.take_name(&names.first, wait, Duration::ZERO).await,
            }
        };
        self.acquirer.observed(self.name.as_ref().map_or("", LeaseName::as_str), acquire).await
    }

    /// Tries once to acquire the lease, like [`wait`](Self::wait) with zero.
    ///
    /// Endpoints get four of their usual round trips to reply, at least 0.1 s or a fifth of the request timeout, and at
    /// most that timeout. So this can fail just when the network becomes much slower.
    /// Connecting does not count towards that time.
    ///
    /// You can drop the future at any point: the client cancels the request in the background.
    ///
    /// # Errors
    /// [`AcquireError`] distinguishes a lease held by another client from endpoints that do not vote.
    pub async fn try_acquire(self) -> Result<Lease, AcquireError> {
        self.wait(Duration::ZERO).acquire().await
    }

    /// Acquires the lease, runs `work` under it, and releases the lease. The client checks the lease each
    /// time before it polls the work, and drops the work once the lease is lost. So the work never sees
    /// [`lost`](LeaseHandle::lost) resolve.
    ///
    /// Dropping the future drops the work. Nobody knows how far the work got, so the lease is not renewed any
    /// more, and expires. If your callers may disconnect, as in a web server, use
    /// [`run_in_task`](Self::run_in_task).
    ///
    /// A panic in the work has the same effect: the name stays blocked for the rest of the TTL.
    ///
    /// Work that blocks its thread cannot be dropped. It should check [`LeaseHandle::is_valid`] before each
    /// step.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let endpoints = leasehold::memory::MemoryEndpoints::new(3)?;
    /// # let locks = leasehold::Client::builder().memory(&endpoints).connect().await?;
    /// let outcome = locks.lease("import").run(async |lease| lease.name().len()).await?; // an error: nothing was done
    /// assert_eq!(outcome.into_result()?, 6); // an error: the work was dropped halfway
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`AcquireError`] if the lease was not acquired. The work has not started then.
    pub async fn run<T, F>(self, work: impl FnOnce(LeaseHandle) -> F) -> Result<RunOutcome<T>, AcquireError>
    where
        F: Future<Output = T>,
    {
        Ok(run_under(self.acquire().await?, work).await)
    }

    /// Like [`run`](Self::run), but runs the work in its own task on the caller's runtime. Once started, the
    /// work continues even if this future is dropped. It stays in the caller's `tracing` span.
    ///
    /// If the work panics, the panic resumes in the caller. Nobody knows how far the work got, so the lease is not
    /// released: its name stays blocked until its TTL has passed, also for this client.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let endpoints = leasehold::memory::MemoryEndpoints::new(3)?;
    /// # let locks = leasehold::Client::builder().memory(&endpoints).connect().await?;
    /// let order = String::from("order:7"); // the task must own what it uses
    /// let outcome = locks
    ///     .lease(&order)
    ///     .run_in_task(|lease| async move { format!("{order} has token {}", lease.fencing_token()) })
    ///     .await?;
    /// let receipt = outcome.into_result()?;
    /// assert!(receipt.starts_with("order:7"));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`AcquireError`] if the lease was not acquired. The work has not started then.
    pub async fn run_in_task<T, F>(
        self,
        work: impl FnOnce(LeaseHandle) -> F + Send + 'static,
    ) -> Result<RunOutcome<T>, AcquireError>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let lease = self.acquire().await?;
        match tokio::spawn(run_under(lease, work).in_current_span()).await {
            Ok(outcome) => Ok(outcome),
            Err(error) => match error.try_into_panic() {
                Ok(panic) => std::panic::resume_unwind(panic),
                // The runtime is shutting down, and has dropped the work.
                Err(_) => Ok(RunOutcome::Lost(LossReason::Released)),
            },
        }
    }
}

impl fmt::Debug for LeaseRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaseRequest")
            .field("name", &self.name)
            .field("ttl", &self.acquirer.ttl)
            .field("wait", &self.wait)
            .field("renewal", &self.acquirer.renewal)
            .field("max_hold", &self.acquirer.hold_max)
            .finish_non_exhaustive()
    }
}
