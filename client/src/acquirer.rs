//! Acquires a lease on one name. The recipes build on this.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::engine::{Command, LeaseId, LeaseTerms, NO_PERMIT, Refusal};
use leasehold_proto::wire::operation::Reply;
use leasehold_proto::{AttemptFailure, LeaseName, LossReason, Renewal};
use tracing::Instrument as _;

use crate::config;
use crate::error::{AcquireError, EndpointReasons, HeldBy};
use crate::lease::Lease;
use crate::runtime::acquisition::Acquisition;
use crate::runtime::router::Router;
use crate::runtime::set::Set;
use crate::status::EndpointState;

/// How often a caller goes to another set. Each time takes a new list.
const REROUTES_MAX: u32 = 16;

/// A client, and the terms on which it acquires leases for one caller.
#[derive(Clone)]
pub(crate) struct Acquirer {
    pub(crate) router: Arc<Router>,
    /// `None` for the client's default.
    pub(crate) ttl: Option<Duration>,
    pub(crate) renewal: Renewal,
    pub(crate) hold_min: Duration,
    pub(crate) hold_max: Option<Duration>,
    pub(crate) outlives_revocation: bool,
}

/// Cancels an acquisition when it is dropped, and releases what was granted.
struct CancelOnDrop<'a> {
    set: &'a Set,
    lease: LeaseId,
}

impl Acquirer {
    pub(crate) fn new(router: &Arc<Router>) -> Self {
        Self {
            router: Arc::clone(router),
            ttl: None,
            renewal: Renewal::default(),
            hold_min: Duration::ZERO,
            hold_max: None,
            outlives_revocation: false,
        }
    }

    /// Runs a caller's whole acquisition in its span, and reports the outcome. It takes a closure, because a future
    /// that is passed in would be stored twice.
    pub(crate) async fn observed<F>(&self, name: &str, acquire: impl FnOnce() -> F) -> F::Output
    where
        F: Future<Output = Result<Lease, AcquireError>>,
    {
        if self.router.common.is_forked() {
            return Err(AcquireError::Forked);
        }
        let acquisition = Acquisition::begin(&self.router.common, name);
        let outcome = acquire().instrument(acquisition.span.clone()).await;
        match &outcome {
            Ok(lease) => acquisition.granted(lease.fencing_token()),
            Err(error) => acquisition.refused(error),
        }
        outcome
    }

    /// Acquires `name`. The caller has already waited for `seniority`, which counts for its place in the queue.
    pub(crate) async fn take_name(
        &self,
        name: &LeaseName,
        wait: Duration,
        seniority: Duration,
    ) -> Result<Lease, AcquireError> {
        let began = self.router.common.now();
        let elapsed = || Duration::from_nanos(self.router.common.now().ns_since(began));
        let (mut waited, mut reroutes) = (Duration::ZERO, 0);
        loop {
            let terms = self.terms(name, wait.saturating_sub(waited), seniority + waited)?;
            let set = self.router.route(name);
            let lease = set.submit(terms);
            let cancel = CancelOnDrop { set: &set, lease: lease.id };
            let outcome = poll_fn(|context| lease.poll_outcome(context)).await;
            // Nothing is left to cancel: from here on, the lease releases itself when dropped.
            std::mem::forget(cancel);
            if let Err(refusal) = outcome {
                if refusal == Refusal::OtherSet && reroutes < REROUTES_MAX {
                    (waited, reroutes) = (elapsed(), reroutes + 1);
                    continue;
                }
                if let Refusal::Attempt { failure: AttemptFailure::NoQuorum, replies, .. } = &refusal {
                    // Boxed, so that every other acquisition's future is smaller.
                    Box::pin(set.learn_reasons(replies)).await;
                }
                return Err(self.error(&set, name, refusal));
            }
            let lease = Lease::new(set, lease);
            if self.router.common.is_closed() {
                return Err(AcquireError::Shutdown);
            }
            let Some(loss) = lease.loss() else { return Ok(lease) };
            // The lease expired between the grant and this poll, or was released because nobody took it.
            waited = elapsed();
            if waited >= wait {
                let was_late = matches!(loss, LossReason::Released | LossReason::Expired);
                return Err(self.too_late(name, was_late));
            }
        }
    }

    /// The error for a lease that was over before its caller had it.
    pub(crate) fn too_late(&self, name: &LeaseName, caller_was_late: bool) -> AcquireError {
        match self.terms(name, Duration::ZERO, Duration::ZERO) {
            Err(error) => error,
            Ok(LeaseTerms { ttl, .. }) => AcquireError::ValidityExhausted {
                name: name.to_string(),
                ttl: Duration::from_millis(ttl.ms_min().into()),
                caller_was_late,
                endpoints: self.router.route(name).reasons(&[]),
            },
        }
    }

    /// Whether a lease on the other's terms is one on these.
    pub(crate) fn has_terms_of(&self, other: &Self) -> bool {
        let terms = |&Self { router: _, ttl, renewal, hold_min, hold_max, outlives_revocation }: &Self| {
            (ttl, renewal, hold_min, hold_max, outlives_revocation)
        };
        terms(self) == terms(other)
    }

    /// Checks everything that needs no endpoint.
    pub(crate) fn check(&self, name: &LeaseName) -> Result<(), AcquireError> {
        self.terms(name, Duration::ZERO, Duration::ZERO).map(drop)
    }

    fn terms(&self, name: &LeaseName, wait: Duration, waited: Duration) -> Result<LeaseTerms, AcquireError> {
        if self.router.common.is_closed() {
            return Err(AcquireError::Shutdown);
        }
        let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        Ok(LeaseTerms {
            name: name.clone(),
            ttl: config::lease_ttl(self.ttl, &self.router.common.config.limits)?,
            wait_ns: nanos(wait),
            waited_ns: nanos(waited),
            renewal: self.renewal,
            hold_ns_min: nanos(self.hold_min),
            hold_ns_max: self.hold_max.map(nanos),
            outlives_revocation: self.outlives_revocation,
        })
    }

    fn error(&self, set: &Set, name: &LeaseName, refusal: Refusal) -> AcquireError {
        let (failure, replies, ttl_ms) = match refusal {
            Refusal::Attempt { failure, replies, ttl_ms } => (failure, replies, ttl_ms),
            Refusal::OtherSet => (AttemptFailure::NoQuorum, Vec::new(), 0),
            Refusal::Overloaded => return AcquireError::Overloaded { name: name.to_string() },
            Refusal::Shutdown => return AcquireError::Shutdown,
        };
        let mut endpoints = set.reasons(&replies);
        if replies.iter().flatten().any(|reply| matches!(reply, Reply::NotSent(why) if **why == *NO_PERMIT)) {
            endpoints.0.extend(self.router.root.endpoints_where(|state| *state != EndpointState::Ready).0);
        }
        let own = matches!(failure, AttemptFailure::Held { .. }).then(|| set.blocking(name)).flatten();
        let name = name.to_string();
        match failure {
            AttemptFailure::Held { left_ms } => {
                // The other endpoints may be fine, so leave them out.
                let is_held =
                    |reply: &Option<Reply>| matches!(reply, Some(Reply::Held { .. } | Reply::Waiting { .. }));
                let held = endpoints.0.into_iter().zip(&replies).filter(|(_, reply)| is_held(reply));
                let mut endpoints = EndpointReasons(held.map(|(reason, _)| reason).collect());
                let by = match own {
                    Some(lease) if lease.is_abandoned() => HeldBy::DroppedWork,
                    Some(_) => HeldBy::ThisClient,
                    None => HeldBy::OtherClient,
                };
                if by != HeldBy::OtherClient {
                    endpoints
                        .0
                        .iter_mut()
                        .for_each(|endpoint| endpoint.reason = "held by this client".to_owned());
                }
                AcquireError::Held { name, left: Duration::from_millis(left_ms), by, endpoints }
            }
            AttemptFailure::TtlTooLong { max_ms } => {
                let ttl = Duration::from_millis(ttl_ms.into());
                AcquireError::TtlTooLong { name, ttl, max: Duration::from_millis(max_ms) }
            }
            AttemptFailure::ValidityExhausted => {
                let ttl = Duration::from_millis(ttl_ms.into());
                AcquireError::ValidityExhausted { name, ttl, caller_was_late: false, endpoints }
            }
            // A cancelled attempt has no caller left to notify.
            AttemptFailure::NoQuorum | AttemptFailure::Cancelled => {
                AcquireError::NoQuorum { name, endpoints, start_may_count: false }
            }
        }
    }
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        self.set.command(Command::Cancel(self.lease));
    }
}
