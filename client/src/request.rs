//! A request for a lease: its terms, and how long to wait.

use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use leasehold_proto::engine::{Command, LeaseId, LeaseTerms, Refusal};
use leasehold_proto::wire::operation::Reply;
use leasehold_proto::{AttemptFailure, LeaseName, LossReason, NameError, Renewal};
use tokio::time::sleep;

use crate::config;
use crate::error::{AcquireError, EndpointReasons, HELD_HERE};
use crate::lease::{Lease, LeaseHandle, Untaken};
use crate::recipes::schedule::{OnUnknown, StartGate, StartRequest};
use crate::recipes::{holders, several_names};
use crate::runtime::acquisition::Acquisition;
use crate::runtime::inner::ClientInner;
use crate::work::{RunOutcome, WorkKind, run_under};

/// With a schedule: how long one attempt waits for the lease. The job may have started elsewhere in the
/// meantime.
const START_WAIT: Duration = Duration::from_secs(1);
/// The pause between such attempts when endpoints refuse at once.
const RETRY_EVERY: Duration = Duration::from_millis(100);

/// A request for a lease.
#[derive(Clone)]
#[must_use = "no lease is requested before `acquire`, `try_acquire` or `run` is awaited"]
pub struct LeaseRequest {
    client: Arc<ClientInner>,
    name: Result<LeaseName, NameError>,
    /// Names to take at the same time.
    others: Vec<LeaseName>,
    holders: u16,
    ttl: Option<Duration>,
    wait: Duration,
    /// How long the caller has waited in earlier requests.
    seniority: Duration,
    renewal: Renewal,
    hold_min: Duration,
    hold_max: Option<Duration>,
    outlives_revocation: bool,
    /// For a scheduled job: its period, and what to do if its last start may be forgotten.
    once_per: Option<Duration>,
    on_unknown: OnUnknown,
}

/// Cancels an acquisition when it is dropped, and releases what was granted.
struct CancelOnDrop<'a> {
    client: &'a ClientInner,
    lease: LeaseId,
}

impl LeaseRequest {
    pub(crate) fn new(client: &Arc<ClientInner>, name: &str) -> Self {
        Self {
            client: Arc::clone(client),
            name: LeaseName::from_text(name),
            others: Vec::new(),
            holders: 1,
            ttl: None,
            wait: client.limits.wait,
            seniority: Duration::ZERO,
            renewal: Renewal::default(),
            hold_min: Duration::ZERO,
            hold_max: None,
            outlives_revocation: false,
            once_per: None,
            on_unknown: OnUnknown::default(),
        }
    }

    /// Takes another name at the same time: the lease has all names, or is not granted. Free names take one
    /// round trip. A name given twice counts once.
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
    /// With [`holders`](Self::holders), the lease has a slot of each name, and none of the names themselves. With
    /// [`once_per`](Self::once_per), the first name identifies the job. All other settings apply to all names.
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
    /// Default, and least: one.
    ///
    /// Each holder has a name and tokens of its own: `import.1`, `import.2` and so on, as with
    /// `leasehold run --holders`. With [`once_per`](Self::once_per), as many starts are granted in each period.
    ///
    /// **With [`and`](Self::and), this takes a slot of each name.** `holders(3).and("account:7")` locks `account:7.1`
    /// or another slot, so it does not protect `account:7`. The client warns of that once. Take a slot, and then the
    /// account:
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
    pub const fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }

    /// How long to wait while the lease is held or endpoints do not vote. Default: the client's setting.
    ///
    /// Zero means a single attempt. However short the wait, endpoints get as long to reply as they usually take, and
    /// at least a fifth of the [request timeout](crate::ClientBuilder::request_timeout).
    pub const fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// Gives the request the place in the queue of a caller that has waited this long.
    pub(crate) const fn seniority(mut self, waited: Duration) -> Self {
        self.seniority = waited;
        self
    }

    /// When to renew the lease. Default: in the background.
    pub const fn renewal(mut self, renewal: Renewal) -> Self {
        self.renewal = renewal;
        self
    }

    /// Stops renewals after this time, so that a stuck holder loses the lease. Default: never.
    pub const fn max_hold(mut self, time: Duration) -> Self {
        self.hold_max = Some(time);
        self
    }

    /// Gives the holder time to clean up if an operator revokes the lease, or moves the endpoints to another set.
    /// Renewals stop, and the lease ends at its deadline. [`LeaseHandle::expiring_soon`] announces the end, and
    /// [`LeaseHandle::revocation`] a revocation. Default: the lease is lost at once.
    pub const fn clean_up_when_revoked(mut self) -> Self {
        self.outlives_revocation = true;
        self
    }

    /// Keeps the lease for at least this time, even if it is released or dropped earlier. [`Lease::release`]
    /// then returns later. Default: zero.
    ///
    /// A [shutdown](crate::Client::shutdown) ends the lease earlier.
    ///
    /// This keeps a short job from running again on a machine whose clock is behind.
    /// [`once_per`](Self::once_per) does the same for any period, and also works if this process exits early.
    pub const fn hold_at_least(mut self, time: Duration) -> Self {
        self.hold_min = time;
        self
    }

    /// For scheduled jobs: grants the lease once in each `period`, to the first machine that asks. The others
    /// get [`AcquireError::AlreadyStarted`], even if the job was short, failed or crashed.
    ///
    /// Call it on each machine for each tick of a schedule. The period is 1 s to 31 days.
    ///
    /// * One of all calls for a tick starts the job, even if calls are up to half a period late.
    /// * A start blocks other starts for nine tenths of the period, so the next tick may come early.
    /// * A start that is up to half a period late does not block the next tick, because endpoints remember
    ///   when the previous tick was. If there was no previous tick, a call at least half a period after the
    ///   first start counts as the next tick.
    /// * If callers ask between ticks, for example every minute, each start blocks the job for nine tenths of
    ///   the period.
    ///
    /// With [several names](Self::and), the first one identifies the job: `a` and `b` is another job than `b` and `a`.
    ///
    /// Requests without this setting ignore earlier starts. An acquisition that is dropped while it records the start may
    /// count as a start.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let endpoints = leasehold::memory::MemoryEndpoints::new(3)?;
    /// # let locks = leasehold::Client::builder().memory(&endpoints).connect().await?;
    /// use leasehold::{AcquireError, RunOutcome};
    ///
    /// // Each machine runs this every five minutes.
    /// match locks.lease("report").once_per(Duration::from_secs(300)).run(|_| async { /* work */ }).await {
    ///     Ok(RunOutcome::Done { .. }) | Err(AcquireError::AlreadyStarted { .. }) => {}
    ///     Ok(RunOutcome::Lost(reason)) => return Err(format!("the report may be unfinished: {reason}").into()),
    ///     Err(error) => return Err(error.into()),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub const fn once_per(mut self, period: Duration) -> Self {
        self.once_per = Some(period);
        self
    }

    /// With [`once_per`](Self::once_per): whether to start the job if endpoints have lost the record of
    /// earlier starts. Default: [`OnUnknown::Run`].
    pub const fn on_unknown(mut self, on_unknown: OnUnknown) -> Self {
        self.on_unknown = on_unknown;
        self
    }

    /// Acquires the lease. If it is held, callers wait in a queue, first come, first served. The wait runs in a `tracing`
    /// span `lease.acquire` at level `INFO`.
    ///
    /// You can drop the future at any point: the client cancels the request in the background.
    ///
    /// # Errors
    /// The [`AcquireError`] of the last attempt when the wait is over, or at once if another attempt cannot
    /// help.
    pub async fn acquire(self) -> Result<Lease, AcquireError> {
        if self.client.is_forked() {
            return Err(AcquireError::Forked);
        }
        let acquisition = Acquisition::begin(&self.client, self.name.as_ref().map_or("", LeaseName::as_str));
        let outcome = tracing::Instrument::instrument(self.acquire_any(), acquisition.span.clone()).await;
        match &outcome {
            Ok(lease) => acquisition.granted(lease.fencing_token()),
            Err(error) => acquisition.refused(error),
        }
        outcome
    }

    /// Acquires the lease, or any of its slots.
    async fn acquire_any(&self) -> Result<Lease, AcquireError> {
        match self.holders {
            0 | 1 => self.acquire_slot(self.wait, &StartGate::default()).await,
            count => Box::pin(holders::acquire(&self.name.clone()?, &self.slots(count)?, self.wait)).await,
        }
    }

    /// A request for each of the possible holders. They begin at different ones, so that callers do not
    /// compete for the same.
    fn slots(&self, count: u16) -> Result<Vec<Self>, NameError> {
        static HAS_WARNED: AtomicBool = AtomicBool::new(false);
        if let Some(other) = self.others.first()
            && !HAS_WARNED.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                name = other.as_str(),
                "`holders` with `and` takes a slot of each name, and does not protect this name itself; for that, \
                 acquire a slot first, and then this name"
            );
        }
        let slot = |number: u16| {
            let name_of = |name: &LeaseName| LeaseName::from_text(&format!("{name}.{number}"));
            let name = Ok(name_of(self.name.as_ref().map_err(Clone::clone)?)?);
            let others = self.others.iter().map(name_of).collect::<Result<_, _>>()?;
            Ok(Self { name, others, ..self.clone() })
        };
        let mut slots = (1..=count).map(slot).collect::<Result<Vec<_>, _>>()?;
        let begin = self.client.clock.wall_us().wrapping_add(self.client.next_serial());
        slots.rotate_left(usize::try_from(begin % u64::from(count)).unwrap_or_default());
        Ok(slots)
    }

    /// Whether an acquisition would succeed at this moment, as far as a read can tell.
    pub(crate) async fn seems_free(&self) -> bool {
        let Ok(name) = &self.name else { return false };
        let has_started = async {
            let start = self.once_per.and_then(|period| self.start_request(period).ok());
            let Some(start) = start else { return false };
            start.check().await.is_err()
        };
        let names = self.others.iter().chain([name]);
        let looks = join_all(names.map(|name| self.client.validate(|id| Command::Look(name.clone(), id))));
        let (has_started, looks) = tokio::join!(has_started, looks);
        !has_started && looks.iter().all(Result::is_ok)
    }

    /// Acquires the lease as one of its possible holders. All slots of one caller share the `gate`.
    pub(crate) async fn acquire_slot(&self, wait: Duration, gate: &StartGate) -> Result<Lease, AcquireError> {
        match self.once_per {
            None => self.acquire_within(wait).await,
            // This future is large, and few requests need it.
            Some(period) => Box::pin(self.acquire_to_start(period, wait, gate)).await,
        }
    }

    /// Acquires the lease, whatever the schedule.
    async fn acquire_within(&self, wait: Duration) -> Result<Lease, AcquireError> {
        if self.others.is_empty() {
            self.acquire_one(wait, Duration::ZERO).await
        } else {
            Box::pin(self.acquire_all(wait)).await
        }
    }

    /// Acquires all names.
    async fn acquire_all(&self, wait: Duration) -> Result<Lease, AcquireError> {
        let name = self.name.clone()?;
        let mut names = self.others.clone();
        names.push(name.clone());
        names.sort_unstable();
        names.dedup();
        let single = Self { others: Vec::new(), ..self.clone() };
        let request = |name| Self { name: Ok(name), ..single.clone() };
        let requests: Vec<_> = names.into_iter().map(request).collect();
        Ok(Lease::joined(several_names::acquire(&requests, wait).await?, &name))
    }

    /// Acquires the first name alone. The caller has already waited for `seniority`, which counts for its place in the queue.
    pub(crate) async fn acquire_one(
        &self,
        wait: Duration,
        seniority: Duration,
    ) -> Result<Lease, AcquireError> {
        let began = self.client.clock.now();
        let mut waited = Duration::ZERO;
        loop {
            let terms = self.terms(wait.saturating_sub(waited), seniority + waited)?;
            let lease = self.client.acquire(terms);
            let cancel = CancelOnDrop { client: &self.client, lease: lease.id };
            let outcome = poll_fn(|context| lease.poll_outcome(context)).await;
            // Nothing is left to cancel: from here on, the lease releases itself when dropped.
            std::mem::forget(cancel);
            if let Err(refusal) = outcome {
                return Err(self.error(&lease.name, refusal));
            }
            let lease = Lease::new(&self.client, lease);
            if self.client.is_closed() {
                return Err(AcquireError::Shutdown);
            }
            if lease.loss().is_none() {
                return Ok(lease);
            }
            // The lease expired between the grant and this poll, or was released because nobody took it.
            waited = Duration::from_nanos(self.client.clock.now().ns_since(began));
            if waited >= wait {
                return Err(self.too_late());
            }
        }
    }

    /// The error for a lease that was over before its caller had it.
    pub(crate) fn too_late(&self) -> AcquireError {
        match self.terms(Duration::ZERO, Duration::ZERO) {
            Err(error) => error,
            Ok(LeaseTerms { name, ttl, .. }) => AcquireError::ValidityExhausted {
                name: name.to_string(),
                ttl: Duration::from_millis(ttl.ms_min().into()),
                endpoints: self.client.reasons(&[]),
            },
        }
    }

    fn start_request(&self, period: Duration) -> Result<StartRequest, AcquireError> {
        Ok(StartRequest::new(&self.client, self.name.clone()?, period, self.on_unknown)?)
    }

    /// Acquires the lease to start a scheduled job, and records the start.
    async fn acquire_to_start(
        &self,
        period: Duration,
        wait: Duration,
        gate: &StartGate,
    ) -> Result<Lease, AcquireError> {
        let start = self.start_request(period)?;
        loop {
            // Check before waiting for the lease: the job may run for a long time on another machine.
            start.check().await?;
            let left = wait.saturating_sub(start.waited());
            let lease = match self.acquire_within(left.min(START_WAIT)).await {
                Ok(lease) => Untaken::new(lease),
                Err(error) if error.is_retryable() && left > START_WAIT => {
                    sleep(RETRY_EVERY).await;
                    continue;
                }
                Err(error) => return Err(error),
            };
            let checked = start.check_for_sure().await;
            let may_try_again = checked.as_ref().is_err_and(AcquireError::is_retryable) && left > START_WAIT;
            let started = match checked {
                Ok(()) => start.record_start(&lease, gate).await,
                error => error,
            };
            let lease = lease.take();
            let Err(error) = started else { return Ok(lease) };
            // Nothing ran, so the minimum hold time does not matter. If the release fails, the lease expires.
            lease.cancel();
            let _ = lease.release().await;
            if !may_try_again {
                return Err(error);
            }
            sleep(RETRY_EVERY).await;
        }
    }

    /// Tries once to acquire the lease, like [`wait`](Self::wait) with zero.
    ///
    /// You can drop the future at any point: the client cancels the request in the background.
    ///
    /// # Errors
    /// [`AcquireError`] distinguishes a lease held by another client from endpoints that do not vote.
    pub async fn try_acquire(self) -> Result<Lease, AcquireError> {
        self.wait(Duration::ZERO).acquire().await
    }

    /// Acquires the lease, runs `work` under it, and releases the lease. The client checks the lease each
    /// time before it polls the work, and drops the work once the lease is lost.
    ///
    /// Dropping the future drops the work. Nobody knows how far the work got, so the lease is not renewed any
    /// more, and expires, unless a [shutdown](crate::Client::shutdown) releases it. If your callers may disconnect, as in a web server, use
    /// [`run_in_task`](Self::run_in_task).
    ///
    /// Work that blocks its thread cannot be dropped. It should check [`LeaseHandle::is_valid`] before each
    /// step.
    ///
    /// # Errors
    /// [`AcquireError`] if the lease was not acquired. The work has not started then.
    pub async fn run<T, F>(self, work: impl FnOnce(LeaseHandle) -> F) -> Result<RunOutcome<T>, AcquireError>
    where
        F: Future<Output = T>,
    {
        Ok(run_under(self.acquire().await?, WorkKind::Job, work).await)
    }

    /// Like [`run`](Self::run), but runs the work in its own task on the caller's runtime. Once started, the
    /// work continues even if this future is dropped.
    ///
    /// If the work panics, the panic resumes in the caller.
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
        match tokio::spawn(run_under(lease, WorkKind::Job, work)).await {
            Ok(outcome) => Ok(outcome),
            Err(error) => match error.try_into_panic() {
                Ok(panic) => std::panic::resume_unwind(panic),
                // The runtime is shutting down, and has dropped the work.
                Err(_) => Ok(RunOutcome::Lost(LossReason::Released)),
            },
        }
    }

    /// Checks everything that needs no endpoint.
    fn terms(&self, wait: Duration, waited: Duration) -> Result<LeaseTerms, AcquireError> {
        if self.client.is_closed() {
            return Err(AcquireError::Shutdown);
        }
        let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        Ok(LeaseTerms {
            name: self.name.clone()?,
            ttl: config::lease_ttl(self.ttl, &self.client.limits)?,
            wait_ns: nanos(wait),
            waited_ns: nanos(self.seniority + waited),
            renewal: self.renewal,
            hold_ns_min: nanos(self.hold_min),
            hold_ns_max: self.hold_max.map(nanos),
            outlives_revocation: self.outlives_revocation,
        })
    }

    fn error(&self, name: &LeaseName, refusal: Refusal) -> AcquireError {
        let (failure, replies, ttl_ms) = match refusal {
            Refusal::Attempt { failure, replies, ttl_ms } => (failure, replies, ttl_ms),
            Refusal::Overloaded => return AcquireError::Overloaded { name: name.to_string() },
            Refusal::Shutdown => return AcquireError::Shutdown,
        };
        let endpoints = self.client.reasons(&replies);
        let key = self.client.space.lock_key(name);
        let is_own = matches!(failure, AttemptFailure::Held { .. }) && self.client.holds(name);
        let name = name.to_string();
        match failure {
            AttemptFailure::Held { left_ms } => {
                // The other endpoints may be fine, so leave them out.
                let is_held =
                    |reply: &Option<Reply>| matches!(reply, Some(Reply::Held { .. } | Reply::Waiting { .. }));
                let held = endpoints.0.into_iter().zip(&replies).filter(|(_, reply)| is_held(reply));
                let mut endpoints = EndpointReasons(held.map(|(reason, _)| reason).collect());
                if is_own {
                    endpoints.0.iter_mut().for_each(|endpoint| HELD_HERE.clone_into(&mut endpoint.reason));
                }
                AcquireError::Held { name, left: Duration::from_millis(left_ms), endpoints }
            }
            AttemptFailure::NotALock => AcquireError::NotALock { name, key, endpoints },
            AttemptFailure::TtlTooLong { max_ms } => {
                let ttl = Duration::from_millis(ttl_ms.into());
                AcquireError::TtlTooLong { name, ttl, max: Duration::from_millis(max_ms) }
            }
            AttemptFailure::ValidityExhausted => {
                let ttl = Duration::from_millis(ttl_ms.into());
                AcquireError::ValidityExhausted { name, ttl, endpoints }
            }
            // A cancelled attempt has no caller left to notify.
            AttemptFailure::NoQuorum | AttemptFailure::Cancelled => {
                AcquireError::NoQuorum { name, endpoints }
            }
        }
    }
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        self.client.command(Command::Cancel(self.lease));
    }
}

impl fmt::Debug for LeaseRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaseRequest")
            .field("name", &self.name)
            .field("ttl", &self.ttl)
            .field("wait", &self.wait)
            .field("renewal", &self.renewal)
            .field("max_hold", &self.hold_max)
            .finish_non_exhaustive()
    }
}
