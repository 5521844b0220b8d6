//! A reference to a lease, for the work done under it.

use std::fmt;
use std::ops::Deref;
use std::slice;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::TryFutureExt as _;
use futures::future::{select_all, try_join_all};
use leasehold_proto::engine::{Command, LeaseId};
use leasehold_proto::{FencingToken, LossReason, Moment};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use crate::error::{ExpiryCause, RenewError, ValidateError, explain_loss};
use crate::runtime::exit;
use crate::runtime::run_record::{self, RunRecord};
use crate::runtime::set::Set;
use crate::runtime::shared_lease::{SharedLease, Tenure, View};
use crate::system::clock::Clock;
use crate::system::threads;

/// A reference to a lease, for the work done under it. It does not keep the lease alive.
#[derive(Clone)]
pub struct LeaseHandle {
    pub(super) shared: Part,
    /// The leases on all names that were taken at the same time, if there are several.
    pub(super) joined: Option<Arc<[Part]>>,
    /// The run, if this is the lease of a scheduled job.
    pub(super) run: Option<Arc<RunRecord>>,
}

/// Sends a command that frees a lease's locks when it is dropped, also by a runtime that shuts down. The exit of the process waits for
/// that.
struct AfterRun {
    lease: LeaseHandle,
    command: Option<fn(LeaseId) -> Command>,
    _delay: exit::Delay,
}

/// The lease on one name, and the set that has granted it.
#[derive(Clone)]
pub(super) struct Part {
    pub(super) set: Arc<Set>,
    pub(super) state: Arc<SharedLease>,
}

impl Deref for Part {
    type Target = SharedLease;

    fn deref(&self) -> &SharedLease {
        &self.state
    }
}

/// The state of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LeaseState {
    /// The lease is held.
    Held,
    /// The lease is held by grace locks, because renewals get no answers. If the holder crashes now, the lock
    /// stays until the longest TTL has passed.
    Degraded,
    /// The lease is over.
    Over(LossReason),
}

impl LeaseHandle {
    /// The lease's name. With [several names](crate::LeaseRequest::and): the first that was requested.
    #[must_use]
    pub fn name(&self) -> &str {
        self.shared.name.as_str()
    }

    /// A handle for each name of the lease, in the order of their bytes. They differ in name, generation and fencing token.
    pub fn each_name(&self) -> impl Iterator<Item = Self> {
        self.all().iter().map(|lease| Self {
            shared: lease.clone(),
            joined: self.joined.clone(),
            run: self.run.clone(),
        })
    }

    /// The handle for one name of the lease, with that name's fencing token. `None` if the lease has no such name.
    #[must_use]
    pub fn by_name(&self, name: impl AsRef<str>) -> Option<Self> {
        let lease = self.all().iter().find(|lease| lease.name.as_str() == name.as_ref())?;
        Some(Self { shared: lease.clone(), joined: self.joined.clone(), run: self.run.clone() })
    }

    /// The set that has granted the lease's own name.
    pub(crate) fn set(&self) -> &Set {
        &self.shared.set
    }

    /// The state of the lease on its own name.
    pub(crate) fn shared(&self) -> &SharedLease {
        &self.shared
    }

    /// The state of each name's lease.
    fn all(&self) -> &[Part] {
        self.joined.as_deref().unwrap_or_else(|| slice::from_ref(&self.shared))
    }

    /// The states that this process may lock. A fork has none, because a thread of its parent may have held them.
    pub(super) fn each(&self) -> &[Part] {
        if self.set().common.is_forked() { &[] } else { self.all() }
    }

    /// Sends a command for each name. Returns `false` if the driver has ended.
    pub(super) fn command(&self, command: impl Fn(LeaseId) -> Command) -> bool {
        self.each().iter().filter(|lease| !lease.set.command(command(lease.id))).count() == 0
    }

    /// Ends the lease.
    pub(super) fn end(&self, reason: LossReason) {
        let now = self.set().common.now();
        self.each().iter().for_each(|lease| _ = lease.end(now, reason));
    }

    /// The fencing token: larger than the token of every earlier lease on this name. It stays readable after
    /// a loss. With several names, this is the token of the first that was requested; [each](Self::each_name) has its own.
    ///
    /// Knowing a token gives no control over its lease, so it is safe to log tokens.
    #[must_use]
    pub fn fencing_token(&self) -> FencingToken {
        self.shared.fencing_token()
    }

    /// How many times the lease has been renewed. Together with the token, this orders events.
    #[must_use]
    pub fn generation(&self) -> u32 {
        self.shared.generation()
    }

    /// Name, generation and token as members of [W3C baggage](https://www.w3.org/TR/baggage/), for requests
    /// to your own services. The name is percent-encoded, so append the members to the header as they are.
    /// A library that encodes baggage itself may encode it twice.
    ///
    /// The client never attaches them automatically, because baggage is forwarded to every service further down,
    /// including third parties.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let endpoints = leasehold::memory::MemoryEndpoints::new(3)?;
    /// # let locks = leasehold::Client::builder().memory(&endpoints).connect().await?;
    /// let lease = locks.lease("pay:ana@example.com").acquire().await?;
    /// let header = lease.baggage().map(|(key, value)| format!("{key}={value}")).join(",");
    /// assert!(header.starts_with("lease.name=pay:ana%40example.com,lease.generation=0,lease.token="));
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn baggage(&self) -> [(&'static str, String); 3] {
        [
            ("lease.name", self.shared.name.key().to_owned()),
            ("lease.generation", self.generation().to_string()),
            ("lease.token", self.fencing_token().to_string()),
        ]
    }

    /// Runs `work` in a `tracing` span `lease` at level `INFO`, with the lease's name, generation and token.
    /// [`run`](crate::LeaseRequest::run) already does this.
    pub fn instrument<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        let span = tracing::info_span!(
            "lease",
            lease.name = self.name(),
            lease.generation = self.generation(),
            lease.token = self.fencing_token().get()
        );
        work.instrument(span)
    }

    /// When the lease ends unless a renewal succeeds, on this process's monotonic clock. For a lease that is
    /// over: when it ended, or earlier.
    ///
    /// From this moment on, [`is_valid`](Self::is_valid) is false, and the client may release the lock. That is 5 ms before
    /// the deadline: the TTL from just before the first request of the last successful round, minus clock drift.
    ///
    /// `Instant` does not advance while the machine is suspended; `is_valid` and [`remaining`](Self::remaining) count
    /// that time.
    #[must_use]
    pub fn valid_until(&self) -> Instant {
        // Read the clocks in this order: a pause between them makes the answer too early, never too late.
        let instant = self.set().common.config.clock.instant();
        let now = self.set().common.now();
        let end = if self.loss().is_some() { self.ends_at().min(now) } else { self.ends_at() };
        let ahead = Duration::from_nanos(end.ns_since(now));
        let behind = Duration::from_nanos(now.ns_since(end));
        (instant + ahead).checked_sub(behind).unwrap_or(instant)
    }

    /// The TTL of the grant, or of the latest renewal: how long the lock remains if this process crashes. It changes
    /// only if it is [adaptive](crate::ClientBuilder::min_ttl). Grace locks last longer.
    #[must_use]
    pub fn ttl(&self) -> Duration {
        Duration::from_millis(self.shared.ttl_ms().into())
    }

    /// The time until the lease ends, unless a renewal succeeds. Zero once the lease is over.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        let now = self.set().common.now();
        let left_ns = match self.loss() {
            None => self.ends_at().ns_since(now),
            Some(_) => 0,
        };
        Duration::from_nanos(left_ns)
    }

    fn ends_at(&self) -> Moment {
        self.each().iter().map(|lease| lease.read(View::ends_at)).min().unwrap_or_default()
    }

    /// Whether the lease is held, as far as this process knows. No request is sent. Once false, it stays
    /// false.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.loss().is_none()
    }

    /// The state of the lease.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        match self.loss() {
            Some(reason) => LeaseState::Over(reason),
            None if self.each().iter().any(|lease| lease.read(|view| view.status.degraded)) => {
                LeaseState::Degraded
            }
            None => LeaseState::Held,
        }
    }

    /// How many endpoints hold the lease, as far as the client knows.
    #[must_use]
    pub fn votes(&self) -> u32 {
        let votes = self.each().iter().map(|lease| lease.read(|view| view.status.voters.len()));
        votes.min().unwrap_or_default()
    }

    /// Asks the endpoints whether the lease is still held. Takes one round trip; use it just before a
    /// critical section. The process may be paused right after the answer, so this does not replace the fencing token.
    ///
    /// # Errors
    /// [`ValidateError`] distinguishes a lost lease from an unconfirmed one.
    pub async fn validate(&self) -> Result<(), ValidateError> {
        if self.set().common.is_forked() {
            return Err(ValidateError::Forked { name: self.name().to_owned() });
        }
        let lost = |reason| ValidateError::Lost {
            name: self.name().to_owned(),
            reason,
            cause: self.expiry_cause(reason),
        };
        if let Some(reason) = self.loss() {
            return Err(lost(reason));
        }
        let each = self.each().iter();
        let each = each.map(|lease| {
            lease
                .set
                .validate(|id| Command::Validate(lease.id, id))
                .map_err(|replies| lease.set.reasons(&replies))
        });
        let confirmed = tokio::select! {
            confirmed = try_join_all(each) => confirmed,
            reason = self.lost() => return Err(lost(reason)),
        };
        if let Some(reason) = self.loss() {
            return Err(lost(reason));
        }
        confirmed
            .map(drop)
            .map_err(|endpoints| ValidateError::NoQuorum { name: self.name().to_owned(), endpoints })
    }

    /// Renews the lease now, without waiting for the next automatic renewal, and waits for the outcome.
    /// This bypasses the token bucket that limits automatic renewals.
    ///
    /// # Errors
    /// [`RenewError`]. Without a majority, the lease keeps its old deadline, and you may try again. The call can fail at
    /// once while servers are silent: from a request that timed out until their next reply.
    pub async fn renew(&self) -> Result<(), RenewError> {
        if self.set().common.is_forked() {
            return Err(RenewError::Forked { name: self.name().to_owned() });
        }
        let asked = self.set().common.now();
        self.command(Command::Renew);
        let ended = |shared: &SharedLease| match self.loss() {
            Some(reason) => Some(Err(reason)),
            None => shared.renewal_outcome(asked).map(Ok),
        };
        for lease in self.each() {
            match lease.until(ended).await {
                Ok(true) => {}
                Ok(false) => return Err(RenewError::NoQuorum { name: lease.name.to_string() }),
                Err(reason) => {
                    return Err(RenewError::Lost {
                        name: self.name().to_owned(),
                        reason,
                        cause: self.expiry_cause(reason),
                    });
                }
            }
        }
        Ok(())
    }

    /// Why the lease is over, in words for people. This says more than a [`LossReason`], such as that a heartbeat was
    /// missed, or that keys were evicted. `None` while the lease is held.
    #[must_use]
    pub fn explain_loss(&self) -> Option<String> {
        self.loss().map(|reason| explain_loss(reason, self.expiry_cause(reason).as_ref()))
    }

    /// For a lease that has expired: the cause for the name that expires first.
    pub(super) fn expiry_cause(&self, reason: LossReason) -> Option<ExpiryCause> {
        let first = self.each().iter().min_by_key(|lease| lease.read(View::ends_at))?;
        first.read(View::expiry_cause).filter(|_| reason == LossReason::Expired)
    }

    /// Reports progress. With [`Renewal::OnHeartbeat`](crate::Renewal::OnHeartbeat), the lease is renewed
    /// only after such a report.
    pub fn heartbeat(&self) {
        // Only the first report since the last renewal matters.
        for lease in self.each().iter().filter(|lease| lease.report_progress()) {
            lease.set.command(Command::Heartbeat(lease.id));
        }
    }

    /// Says that this run of a [scheduled job](crate::LeaseRequest::min_interval) has failed. Call it before the lease ends,
    /// because the client cannot see into the result of your work. For any other lease, it does nothing.
    ///
    /// The lease stays valid. After its end, callers within the interval get [`RunFailed`](crate::AcquireError::RunFailed).
    pub fn mark_failed(&self) {
        self.set_failure(run_record::FAILED);
    }

    /// Makes a job's run end with this status. With 0, the way in which the lease ends decides.
    pub(crate) fn set_failure(&self, status: u8) {
        if let Some(run) = &self.run {
            run.set_failure(status);
        }
    }

    /// Begins to record the end of a job's run; see [`RunRecord::end`]. `None` if there is nothing to record.
    pub(crate) fn end_run(&self, status: Option<u8>) -> Option<impl Future<Output = ()> + Send + use<>> {
        let run = self.run.as_ref().filter(|_| !self.set().common.is_forked())?;
        run.end(self.set(), status, self.loss().is_some())
    }

    /// Ends a job's run with this status, unless it has failed or lost its lease, and the lease too. Then sends the command, so
    /// that nobody finds the lease free and the end missing.
    pub(super) fn finish(&self, status: Option<u8>, command: Option<fn(LeaseId) -> Command>) {
        let is_lost = self.run.is_some() && self.loss().is_some_and(|reason| reason != LossReason::Released);
        let recorded = self.end_run(if is_lost { Some(run_record::LOST) } else { status });
        if command.is_some() {
            self.end(LossReason::Released);
        }
        let Some(recorded) = recorded else { return self.free(command) };
        let after = AfterRun { lease: self.clone(), command, _delay: exit::Delay::new() };
        self.set().common.tasks.spawn(async move {
            recorded.await;
            drop(after);
        });
    }

    fn free(&self, command: Option<fn(LeaseId) -> Command>) {
        if command.is_some_and(|command| !self.command(command)) {
            self.each().iter().for_each(|lease| lease.conclude_release(Ok(false)));
        }
    }

    /// Resolves with the reason when the lease is over. A local timer fires at [`valid_until`](Self::valid_until),
    /// 5 ms before the locks can expire, even if no endpoint ever answers again. The loss is final.
    ///
    /// That leaves no time to finish a step: [`expiring_soon`](Self::expiring_soon) warns earlier.
    /// A process that was paused or suspended learns of the loss when it next polls this future.
    ///
    /// **In the work of [`run`](crate::LeaseRequest::run), [`run_in_task`](crate::LeaseRequest::run_in_task) or an
    /// [election](crate::Election::run), code after `lost().await` never runs,** because the client drops the work first.
    /// Clean up in a `Drop` implementation, or await this future in another task. To tell others whether the lease is
    /// held, give them a clone of this handle instead of a flag.
    pub fn lost(&self) -> impl Future<Output = LossReason> + Send + use<> {
        let handle = self.clone();
        async move {
            match handle.loss() {
                Some(reason) => reason,
                None => handle.shared.until(|_| handle.loss()).await,
            }
        }
    }

    /// Resolves when a fifth of the TTL is left and no renewal has succeeded, or when the lease is over. A
    /// later renewal may still save the lease.
    pub fn expiring_soon(&self) -> impl Future<Output = ()> + Send + use<> {
        let handle = self.clone();
        async move {
            let is_ending =
                |lease: &SharedLease| (handle.loss().is_some() || lease.is_warned()).then_some(());
            if handle.is_valid() {
                select_all(handle.each().iter().map(|lease| Box::pin(lease.until(is_ending)))).await;
            }
        }
    }

    /// Whether the client's [`shutdown`](crate::Client::shutdown) has begun, or the [`stop`](crate::Leader::stop) of the leader
    /// that holds this lease. The lease stays valid meanwhile, so finish the current step, begin no other, and return.
    /// After `shutdown`, no further lease is granted.
    #[must_use]
    pub fn is_shutting_down(&self) -> bool {
        self.set().common.is_closed() || self.shared.is_stopping()
    }

    /// Resolves when a shutdown or a leader's stop [has begun](Self::is_shutting_down), or when the lease is over. Wait for it
    /// between two steps, and never around one: that would drop the step halfway.
    pub fn shutting_down(&self) -> impl Future<Output = ()> + Send + use<> {
        let handle = self.clone();
        async move {
            let must_stop = || handle.is_shutting_down() || !handle.is_valid();
            if !must_stop() {
                handle.shared.until(|_| must_stop().then_some(())).await;
            }
        }
    }

    /// Resolves as soon as the renewals of the lease's own name succeed, the client shuts down, or the lease is over.
    pub(crate) async fn renewals_succeed(&self) {
        let is_settled = |lease: &SharedLease| {
            self.is_shutting_down() || !self.is_valid() || lease.is_renewed(self.set().common.now())
        };
        self.shared.until(|lease| is_settled(lease).then_some(())).await;
    }

    /// The reason that an operator gave for revoking the lease. `None` if it was not revoked.
    #[must_use]
    pub fn revocation(&self) -> Option<String> {
        let revocation = |lease: &Part| lease.read(|view| view.revocation.as_deref().map(str::to_owned));
        self.each().iter().find_map(revocation)
    }

    /// A token that is cancelled when the lease is lost or released.
    ///
    /// It does not announce a shutdown, so it fires too late to finish a step. Use
    /// [`shutting_down`](Self::shutting_down) for that.
    #[must_use]
    pub fn cancellation_token(&self) -> CancellationToken {
        let token =
            if self.is_valid() { self.shared.cancelled().child_token() } else { CancellationToken::new() };
        if self.loss().is_some() {
            token.cancel();
        }
        token
    }

    /// The reason if the lease is over. If its deadline has just passed, this call ends the lease.
    pub(crate) fn loss(&self) -> Option<LossReason> {
        if self.set().common.is_forked() {
            // The lease belongs to the parent process, and this one cannot learn when it ends.
            return Some(LossReason::Expired);
        }
        let now = self.set().common.now();
        let reason = self.each().iter().find_map(|lease| {
            let (loss, is_news) = lease.loss(now);
            if is_news {
                lease.set.command(Command::Expire(lease.id));
            }
            loss
        })?;
        for other in self.each().iter().filter(|lease| lease.read(|view| view.loss.is_none())) {
            // The holder may need some time to stop, so this lock remains until its TTL is over.
            other.end(now, reason);
            if reason != LossReason::Released {
                other.set.command(Command::Abandon(other.id));
            }
        }
        Some(reason)
    }

    /// Ends the leases on all names as soon as one is over, even if nobody looks at them.
    pub(super) fn end_together(self) {
        let tasks = match self.set().common.config.clock {
            Clock::Machine => threads::clients().ok(),
            // Endpoints in memory use the caller's runtime.
            Clock::Runtime(_) => Handle::try_current().ok(),
        };
        let watch = async move {
            let loss = |lease: &SharedLease| lease.read(|view| view.loss);
            select_all(self.each().iter().map(|lease| Box::pin(lease.until(loss)))).await;
            self.loss();
        };
        if let Some(tasks) = tasks {
            tasks.spawn(watch);
        }
    }

    /// Starts the release unless the lease is over. `status` is that of a job's run. Returns the reason if it was lost.
    pub(super) fn begin_release(&self, status: Option<u8>) -> Option<LossReason> {
        let was_owned = self.each().iter().filter(|lease| lease.disown(Tenure::LetGo)).count() > 0;
        let lost = self.loss();
        let command: Option<fn(LeaseId) -> Command> = match lost {
            None => Some(Command::Release),
            // A shutdown has ended the lease, but kept its locks for the owner.
            Some(LossReason::Released) if was_owned => Some(Command::Cancel),
            Some(_) => None,
        };
        self.finish(status, command);
        lost.filter(|&reason| reason != LossReason::Released)
    }
}

impl Drop for AfterRun {
    fn drop(&mut self) {
        self.lease.free(self.command);
        self.lease.each().iter().for_each(|lease| lease.set.end_after_releases(exit::Delay::new()));
    }
}

impl fmt::Debug for LeaseHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fmt_as("LeaseHandle", f)
    }
}

impl LeaseHandle {
    pub(super) fn fmt_as(&self, kind: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct(kind)
            .field("name", &self.name())
            .field("fence", &self.fencing_token().get())
            .field("state", &self.state())
            .field("remaining", &self.remaining())
            .field("votes", &self.votes())
            .finish_non_exhaustive()
    }
}
