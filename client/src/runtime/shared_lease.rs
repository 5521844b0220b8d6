//! The state of an acquisition and its lease. The driver writes it, and any handle may read it.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, Waker};

use leasehold_proto::engine::{LeaseId, LeaseStatus, Refusal};
use leasehold_proto::{EndpointSet, FencingToken, LeaseName, LossReason, Moment};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::error::ExpiryCause;
use crate::system::sync::lock;

/// How long after the client's thread the watchdog notifies a holder. This is less than the head start of the
/// notification.
const LATE_MS: u64 = 1;

/// If a loss is noticed this long after the deadline, the process was paused: a timer announces it earlier.
const PAUSE_MS_MIN: u64 = 500;

/// The state that a lease's handles and the driver share.
pub(crate) struct SharedLease {
    pub(crate) id: LeaseId,
    pub(crate) name: LeaseName,
    /// When the lease was requested or, once it is held, granted. Only the driver uses this.
    since: AtomicU64,
    /// The time of day of the grant, in milliseconds since 1970, for the log.
    granted_unix_ms: AtomicU64,
    /// The token, the TTL, and the number of confirmed renewals. A fork reads them too, so they need no lock.
    fence: AtomicU64,
    ttl_ms: AtomicU32,
    renewals: AtomicU32,
    /// Whether this is the lease of a leader that was told to stop.
    is_stopping: AtomicBool,
    view: Mutex<View>,
    /// Notified of renewals, the warning, a stop, the client's shutdown, the end, and the release.
    changed: Notify,
    /// Created when somebody asks for it.
    cancelled: OnceLock<CancellationToken>,
}

/// The fields that are protected by the mutex.
pub(crate) struct View {
    /// `None` until the acquisition ends. Refusals are boxed because they are rare and large, and there may
    /// be very many leases.
    outcome: Option<Result<(), Box<Refusal>>>,
    /// The task that waits for the outcome.
    waker: Option<Waker>,
    pub(crate) status: LeaseStatus,
    /// The reason if the lease is over. This is final.
    pub(crate) loss: Option<LossReason>,
    /// When the lease ended, if it is over.
    ended: Option<Moment>,
    /// Whether the process was paused when the lease ended.
    was_paused: bool,
    /// The operator's reason, if the lease was revoked.
    pub(crate) revocation: Option<Arc<str>>,
    /// Why the endpoints do not confirm the current renewal, if they have said so.
    outage: Option<Arc<str>>,
    /// When the last confirmed renewal round began, and the last failed one.
    renewed: Option<Moment>,
    failed: Option<Moment>,
    /// Whether the holder has been warned since the last renewal.
    is_warned: bool,
    /// Whether the holder has reported progress since the last renewal.
    has_reported: bool,
    tenure: Tenure,
    /// How the release ended: whether a majority confirmed it, or why the lease was already lost.
    released: Option<Result<bool, LossReason>>,
}

/// What has become of a lease's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tenure {
    /// It may still work, even if the lease is over.
    Owned,
    /// It has released or dropped the lease.
    LetGo,
    /// Its work has panicked, or was dropped.
    Abandoned,
}

impl View {
    /// When the lease ends for its holder. The client gives up its locks then, before their deadline.
    pub(crate) fn ends_at(&self) -> Moment {
        self.ended.unwrap_or(self.status.notice_at)
    }

    /// Why the lease has expired, or is about to, if the client knows.
    pub(crate) fn expiry_cause(&self) -> Option<ExpiryCause> {
        ExpiryCause::own(&self.status, self.was_paused)
            .or_else(|| self.outage.clone().map(ExpiryCause::Outage))
    }

    fn end(&mut self, now: Moment, reason: LossReason) -> LossReason {
        if self.loss.is_none() {
            self.ended = Some(self.status.notice_at.min(now));
            self.was_paused = now >= self.status.deadline.plus_ms(PAUSE_MS_MIN);
        }
        *self.loss.get_or_insert(reason)
    }
}

impl SharedLease {
    pub(crate) fn new(id: LeaseId, name: LeaseName, requested: Moment) -> Self {
        let never = Moment::default();
        let status = LeaseStatus {
            deadline: never,
            notice_at: never,
            warn_at: never,
            ttl_ms: 0,
            expiry: LossReason::Expired,
            degraded: false,
            is_backlogged: false,
            awaits_holder: None,
            voters: EndpointSet::EMPTY,
            short_of: EndpointSet::EMPTY,
        };
        let view = View {
            outcome: None,
            waker: None,
            status,
            loss: None,
            ended: None,
            was_paused: false,
            revocation: None,
            outage: None,
            renewed: None,
            failed: None,
            is_warned: false,
            has_reported: false,
            tenure: Tenure::Owned,
            released: None,
        };
        Self {
            id,
            name,
            since: AtomicU64::new(requested.as_nanos()),
            granted_unix_ms: AtomicU64::default(),
            fence: AtomicU64::default(),
            ttl_ms: AtomicU32::default(),
            renewals: AtomicU32::default(),
            is_stopping: AtomicBool::default(),
            view: Mutex::new(view),
            changed: Notify::new(),
            cancelled: OnceLock::new(),
        }
    }

    pub(crate) fn since(&self) -> Moment {
        Moment::from_nanos(self.since.load(Ordering::Relaxed))
    }

    /// Records when the lease was granted. `wall_us` is the time of day.
    pub(crate) fn set_granted(&self, moment: Moment, wall_us: u64) {
        self.since.store(moment.as_nanos(), Ordering::Relaxed);
        self.granted_unix_ms.store(wall_us / 1_000, Ordering::Relaxed);
    }

    pub(crate) fn granted_unix_ms(&self) -> u64 {
        self.granted_unix_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn ttl_ms(&self) -> u32 {
        self.ttl_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn fencing_token(&self) -> FencingToken {
        FencingToken::new(self.fence.load(Ordering::Relaxed))
    }

    /// The number of renewals, which orders the events of a lease.
    pub(crate) fn generation(&self) -> u32 {
        self.renewals.load(Ordering::Relaxed)
    }

    /// Reads the state.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&View) -> T) -> T {
        read(&lock(&self.view))
    }

    /// The outcome of the acquisition. It can be taken only once.
    pub(crate) fn poll_outcome(&self, context: &Context<'_>) -> Poll<Result<(), Refusal>> {
        let mut view = lock(&self.view);
        if let Some(outcome) = view.outcome.take() {
            return Poll::Ready(outcome.map_err(|refusal| *refusal));
        }
        if !view.waker.as_ref().is_some_and(|waker| waker.will_wake(context.waker())) {
            view.waker = Some(context.waker().clone());
        }
        Poll::Pending
    }

    /// Sets the outcome of the acquisition.
    pub(crate) fn conclude(&self, outcome: Result<(FencingToken, LeaseStatus), Refusal>) {
        let waker = {
            let mut view = lock(&self.view);
            view.outcome = Some(match outcome {
                Ok((fence, status)) => {
                    self.fence.store(fence.get(), Ordering::Relaxed);
                    self.ttl_ms.store(status.ttl_ms, Ordering::Relaxed);
                    view.status = status;
                    Ok(())
                }
                Err(refusal) => Err(Box::new(refusal)),
            });
            view.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Says whether the caller of a granted lease has taken it, if another task has polled the outcome for it.
    pub(crate) fn set_taken(&self, is_taken: bool) {
        lock(&self.view).outcome = (!is_taken).then_some(Ok(()));
    }

    /// Ends the lease unless its caller has taken it. Returns whether this ended it.
    pub(crate) fn end_untaken(&self, now: Moment) -> bool {
        let mut view = lock(&self.view);
        // The lock makes sure that the caller either sees the end of the lease, or has taken it before.
        let is_untaken = view.outcome.is_some() && view.loss.is_none();
        if is_untaken {
            view.end(now, LossReason::Released);
        }
        is_untaken
    }

    /// Fails the acquisition, because the driver has ended.
    pub(crate) fn abandon_acquisition(&self) {
        self.conclude(Err(Refusal::Shutdown));
    }

    /// Updates the status. A holder that has seen the end of its lease never gets a later deadline.
    pub(crate) fn update(&self, status: LeaseStatus) {
        let mut view = lock(&self.view);
        if view.loss.is_none() {
            self.ttl_ms.store(status.ttl_ms, Ordering::Relaxed);
            view.status = status;
        } else {
            // The locks may outlast the lease. The watchdog waits until then for the release.
            view.status.notice_at = status.notice_at;
        }
    }

    /// Records the outcome of a renewal round that began at `t0`.
    pub(crate) fn note_renewal(&self, t0: Moment, is_confirmed: bool) {
        {
            let mut view = lock(&self.view);
            if is_confirmed {
                view.renewed = Some(t0);
                self.renewals.store(self.generation().saturating_add(1), Ordering::Relaxed);
                view.outage = None;
                view.is_warned = false;
                view.has_reported = false;
            } else {
                view.failed = Some(t0);
            }
        }
        self.changed.notify_waiters();
    }

    /// Records why the endpoints do not confirm the current renewal.
    pub(crate) fn note_outage(&self, cause: Arc<str>) {
        lock(&self.view).outage = Some(cause);
    }

    /// Warns the holder that the deadline is near.
    pub(crate) fn warn(&self) {
        lock(&self.view).is_warned = true;
        self.changed.notify_waiters();
    }

    /// Makes all who wait look again, after a change of the client.
    pub(crate) fn notify(&self) {
        self.changed.notify_waiters();
    }

    /// Tells the holder that its leader stops. The lease stays valid.
    pub(crate) fn announce_stop(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        self.changed.notify_waiters();
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::SeqCst)
    }

    /// Records an operator's reason for revoking the lease.
    pub(crate) fn revoke(&self, reason: Arc<str>) {
        lock(&self.view).revocation = Some(reason);
    }

    /// Ends the lease. Returns the reason, which is the first one given.
    pub(crate) fn end(&self, now: Moment, reason: LossReason) -> LossReason {
        let reason = lock(&self.view).end(now, reason);
        if let Some(token) = self.cancelled.get() {
            token.cancel();
        }
        self.changed.notify_waiters();
        reason
    }

    /// Records the outcome of the release, or that the lease was already lost.
    pub(crate) fn conclude_release(&self, outcome: Result<bool, LossReason>) {
        lock(&self.view).released.get_or_insert(outcome);
        self.changed.notify_waiters();
    }

    /// The reason if the lease is over. If its deadline has just passed, this call ends the lease and also
    /// returns `true`.
    pub(crate) fn loss(&self, now: Moment) -> (Option<LossReason>, bool) {
        let (loss, status) = self.read(|view| (view.loss, view.status));
        if loss.is_some() || now < status.notice_at {
            return (loss, false);
        }
        (Some(self.end(now, status.expiry)), true)
    }

    /// Whether the lease was granted, and is not over as far as this client knows.
    pub(crate) fn is_held(&self) -> bool {
        self.read(|view| view.status.notice_at != Moment::default() && view.loss.is_none())
    }

    /// When the watchdog should check that the client's thread has notified the holder. `None` if there is
    /// nothing to notify it of.
    pub(crate) fn late_notice(&self) -> Option<Moment> {
        self.read(|view| {
            let LeaseStatus { warn_at, notice_at, .. } = view.status;
            if notice_at == Moment::default() || view.released.is_some() {
                None
            } else if view.loss.is_none() && !view.is_warned {
                Some(warn_at.plus_ns(notice_at.ns_since(warn_at) / 8))
            } else {
                Some(notice_at.plus_ms(LATE_MS))
            }
        })
    }

    /// Notifies the holder of whatever is overdue. Returns whether this ended the lease.
    pub(crate) fn notify_if_overdue(&self, now: Moment) -> bool {
        let is_due = || self.late_notice().is_some_and(|at| at <= now);
        if !is_due() {
            return false;
        }
        if self.read(|view| view.loss.is_none() && !view.is_warned) {
            self.warn();
            if !is_due() {
                return false;
            }
        }
        let (loss, tenure, expiry) = self.read(|view| (view.loss, view.tenure, view.status.expiry));
        if loss.is_none() {
            self.end(now, expiry);
        }
        let was_released = loss == Some(LossReason::Released) && tenure != Tenure::Owned;
        self.conclude_release(if was_released { Ok(false) } else { Err(expiry) });
        loss.is_none()
    }

    /// Records that the owner has let the lease go, in this way. Returns whether that is news.
    pub(crate) fn disown(&self, tenure: Tenure) -> bool {
        let mut view = lock(&self.view);
        let was_owned = view.tenure == Tenure::Owned;
        if was_owned {
            view.tenure = tenure;
        }
        was_owned
    }

    pub(crate) fn tenure(&self) -> Tenure {
        self.read(|view| view.tenure)
    }

    /// Whether the locks are left to expire, because nobody knows how far the work got.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.tenure() == Tenure::Abandoned
    }

    /// The outcome of a renewal requested at `asked`. `None` while it is pending.
    pub(crate) fn renewal_outcome(&self, asked: Moment) -> Option<bool> {
        let is_later = |moment: Option<Moment>| moment.is_some_and(|moment| moment >= asked);
        self.read(
            |view| {
                if is_later(view.renewed) { Some(true) } else { is_later(view.failed).then_some(false) }
            },
        )
    }

    /// Whether the deadline is near and no renewal has succeeded.
    pub(crate) fn is_warned(&self) -> bool {
        self.read(|view| view.is_warned)
    }

    /// Whether the latest renewal has succeeded without grace locks, and none is overdue. A renewal begins while at least
    /// 30 % of the TTL is left.
    pub(crate) fn is_renewed(&self, now: Moment) -> bool {
        self.read(|View { status, failed, renewed, .. }| {
            failed <= renewed
                && !status.degraded
                && now.plus_ms(u64::from(status.ttl_ms) / 4) < status.deadline
        })
    }

    /// The outcome of the release. `None` while it is pending.
    pub(crate) fn release_outcome(&self) -> Option<Result<bool, LossReason>> {
        self.read(|view| view.released)
    }

    /// Records progress by the holder. Returns whether this is the first report since the last renewal.
    pub(crate) fn report_progress(&self) -> bool {
        !std::mem::replace(&mut lock(&self.view).has_reported, true)
    }

    /// A token that is cancelled when the lease is over.
    pub(crate) fn cancelled(&self) -> &CancellationToken {
        let token = self.cancelled.get_or_init(CancellationToken::new);
        // Ending a lease sets `loss` before it reads this token, so one of the two always sees the other.
        if self.read(|view| view.loss).is_some() {
            token.cancel();
        }
        token
    }

    /// Waits until `check` returns a value. It is called at each change, and at each poll.
    pub(crate) async fn until<T>(&self, mut check: impl FnMut(&Self) -> Option<T>) -> T {
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            let seen = std::future::poll_fn(|context| match check(self) {
                Some(seen) => Poll::Ready(Some(seen)),
                None => changed.as_mut().poll(context).map(|()| None),
            });
            if let Some(seen) = seen.await {
                return seen;
            }
        }
    }
}
