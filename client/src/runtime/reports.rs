//! Reports events to the client's metrics, to the user's observer, and to the log. The log comes last, because a logger
//! of the crate `log` runs on this thread, and may block or panic.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use leasehold_proto::engine::{AttemptSummary, Engine, LeaseId, LeaseStatus};
use leasehold_proto::limiter::Delays;
use leasehold_proto::{AttemptFailure, EndpointId, LossReason, Moment, validity};

use crate::error::explain_loss;
use crate::observer::{AttemptOutcome, AttemptReport, LossReport, RenewalReport};
use crate::runtime::metrics::{Copied, Counters, Outcome, RenewalOutcome, SetCounters};
use crate::runtime::observer_queue::{ObserverQueue, Report};
use crate::runtime::registry::Registry;
use crate::runtime::shared_lease::{SharedLease, Tenure, View};
use crate::system::identity;

/// The least time between two lines about the token bucket.
const DELAYS_LOG_MS: u64 = 60_000;
/// A caller that waits this long for a lease of its own client may wait for itself. It is the default wait.
const OWN_WAIT_MS_MIN: u64 = 10_000;
/// The least time between two lines about that.
const OWN_WAIT_LOG_MS: u64 = 600_000;

/// Logs an event of a lease with the fields that identify the lease and order its events.
macro_rules! log {
    ($level:ident, $reports:expr, $lease:expr, $($rest:tt)+) => {
        tracing::$level!(
            lease.name = $lease.name.as_str(),
            lease.token = $lease.fencing_token().get(),
            lease.generation = $lease.generation(),
            lease.node = $reports.node.as_str(),
            lease.ttl_ms = $lease.ttl_ms(),
            lease.granted_unix_ms = $lease.granted_unix_ms(),
            $($rest)+
        )
    };
}

/// Sends events to the metrics, the observer and the log.
pub(crate) struct Reports {
    counters: Arc<Counters>,
    copied: Copied,
    pub(crate) of_set: Arc<SetCounters>,
    /// Leases that depend on grace locks.
    degraded: BTreeSet<LeaseId>,
    /// Leases that a voting endpoint keeps refusing.
    short: BTreeSet<LeaseId>,
    observer: ObserverQueue,
    /// This process, as `HOST:PROCESS`.
    node: String,
    /// The token bucket's delays at the last line about them, and when the next line may follow.
    logged_delays: Delays,
    log_delays_at: Moment,
    /// The leases that were logged for blocking a caller of this client, and when the next such line may follow.
    logged_blockers: BTreeSet<LeaseId>,
    log_blocker_at: Moment,
}

impl Reports {
    pub(crate) fn new(counters: Arc<Counters>, of_set: Arc<SetCounters>, observer: ObserverQueue) -> Self {
        Self {
            counters,
            copied: Copied::default(),
            of_set,
            degraded: BTreeSet::new(),
            short: BTreeSet::new(),
            observer,
            node: identity::node(),
            logged_delays: Delays::default(),
            log_delays_at: Moment::default(),
            logged_blockers: BTreeSet::new(),
            log_blocker_at: Moment::default(),
        }
    }

    /// No renewal is waiting any more. `delays` are all that the token bucket has caused.
    pub(crate) fn caught_up(&mut self, now: Moment, delays: Delays) {
        if delays.renewals == self.logged_delays.renewals || now < self.log_delays_at {
            return;
        }
        let logged = std::mem::replace(&mut self.logged_delays, delays);
        self.log_delays_at = now.plus_ms(DELAYS_LOG_MS);
        let renewals = delays.renewals - logged.renewals;
        let mean_delay_ms = (delays.total_ns - logged.total_ns) / renewals / 1_000_000;
        tracing::info!(
            renewals,
            mean_delay_ms,
            "the token bucket has spread out renewals that were due together"
        );
    }

    /// An attempt has ended, or is waiting in the queue.
    pub(crate) fn attempted(&self, summary: &AttemptSummary) {
        self.counters.count_attempt(summary.failure, summary.handed_over, summary.took_ns);
        let missed = &self.of_set.missed_quorums;
        let is_missed = summary.failure == Some(AttemptFailure::NoQuorum);
        missed.store(if is_missed { missed.load(Ordering::Relaxed) + 1 } else { 0 }, Ordering::Relaxed);
        self.observer.send(|| Report::Attempt(summary.into()));
    }

    /// A caller's name is still held. Warns if one lease of this client has had it for the whole of a long wait, which
    /// is not so while tasks take turns.
    pub(crate) fn still_held(&mut self, now: Moment, caller: LeaseId, leases: &Registry) {
        if now < self.log_blocker_at {
            return;
        }
        let Some(caller) = leases.get(caller).filter(|caller| now >= caller.since().plus_ms(OWN_WAIT_MS_MIN))
        else {
            return;
        };
        if let Some(holder) = leases.blocking(&caller.name)
            && holder.is_held()
            && holder.since() <= caller.since()
            && self.logged_blockers.insert(holder.id)
        {
            self.log_blocker_at = now.plus_ms(OWN_WAIT_LOG_MS);
            log!(
                warn,
                self,
                holder,
                waited_ms = now.ns_since(caller.since()) / 1_000_000,
                "a caller waits for a lease that is held by this client; leases are not re-entrant, so if that caller \
                 runs under the lease, it waits for itself: use the lease that it has"
            );
        }
    }

    /// A lease was granted at `now`, perhaps by its previous holder.
    pub(crate) fn granted(&self, now: Moment, wall_us: u64, lease: &SharedLease, handed_over: bool) {
        let waited_ns = now.ns_since(lease.since());
        lease.set_granted(now, wall_us);
        self.counters.count_grant(waited_ns);
        if handed_over {
            log!(debug, self, lease, waited_ms = waited_ns / 1_000_000, "lease was handed over");
        } else {
            log!(debug, self, lease, waited_ms = waited_ns / 1_000_000, "lease granted");
        }
    }

    /// An acquisition was refused or cancelled.
    pub(crate) fn refused(&self, outcome: Outcome) {
        self.counters.count_refusal(outcome);
    }

    /// The status of a lease has changed. `label` names an endpoint.
    pub(crate) fn changed<'a>(
        &mut self,
        lease: &SharedLease,
        status: &LeaseStatus,
        label: impl Fn(EndpointId) -> &'a str,
    ) {
        if status.degraded {
            self.degraded.insert(lease.id);
        } else {
            self.degraded.remove(&lease.id);
        }
        match status.short_of.iter().next() {
            Some(endpoint) if self.short.insert(lease.id) => log!(
                warn,
                self,
                lease,
                endpoint = label(endpoint),
                "this endpoint keeps another lock in place of the lease's, so one more fault may end the lease; \
                 `leasehold doctor` shows whether its function library is current"
            ),
            None if self.short.remove(&lease.id) => {
                log!(info, self, lease, "no endpoint refuses the lease any more");
            }
            _ => {}
        }
    }

    /// A renewal round that began at `t0` has ended. `confirmed` has the previous deadline, and whether it
    /// was a grace lock.
    pub(crate) fn renewed(
        &self,
        now: Moment,
        lease: &SharedLease,
        t0: Moment,
        confirmed: Option<(Moment, bool)>,
    ) {
        let took_ns = now.ns_since(t0);
        let end = lease.read(View::ends_at);
        let old_end = confirmed.map_or(end, |(deadline, _)| validity::notice_at(deadline, lease.ttl_ms()));
        let slack_ns = old_end.ns_since(now);
        let outcome = match confirmed {
            Some((_, false)) => {
                self.counters.record_slack(slack_ns, end.ns_since(t0));
                RenewalOutcome::Confirmed
            }
            Some((_, true)) => RenewalOutcome::Grace,
            None => RenewalOutcome::Failed,
        };
        self.counters.count_renewal(outcome, took_ns);
        self.observer.send(|| {
            Report::Renewal(RenewalReport {
                name: lease.name.to_string(),
                succeeded: confirmed.is_some(),
                grace: confirmed.is_some_and(|(_, grace)| grace),
                latency: Duration::from_nanos(took_ns),
                slack: Duration::from_nanos(slack_ns),
            })
        });
        match outcome {
            RenewalOutcome::Confirmed => log!(debug, self, lease, "lease renewed"),
            RenewalOutcome::Grace => {
                log!(warn, self, lease, "renewals get no replies; the lease now depends on grace locks");
            }
            RenewalOutcome::Failed => {
                log!(debug, self, lease, "no majority confirmed a renewal in time; another follows");
            }
        }
    }

    /// A lease that was valid until `deadline` was lost.
    pub(crate) fn lost(&mut self, now: Moment, lease: &SharedLease, reason: LossReason, deadline: Moment) {
        // If the holder had already let the lease go, this is not a loss.
        let first_reason = lease.end(now, reason);
        self.ended(lease, first_reason);
        // If the holder had released the lease before, nobody has confirmed that.
        let was_released = first_reason == LossReason::Released && lease.tenure() != Tenure::Owned;
        lease.conclude_release(if was_released { Ok(false) } else { Err(reason) });
        if first_reason == LossReason::Released {
            log!(debug, self, lease, "lease expired after its holder had left");
            return;
        }
        let after_deadline = Duration::from_nanos(now.ns_since(deadline));
        let name = || lease.name.to_string();
        self.observer.send(|| Report::Loss(LossReport { name: name(), reason, after_deadline }));
        let reason = explain_loss(first_reason, lease.read(View::expiry_cause).as_ref());
        log!(warn, self, lease, %reason, ?after_deadline, "lease lost");
    }

    /// The release of a lease has ended.
    pub(crate) fn released(&mut self, now: Moment, lease: &SharedLease, confirmed: bool) {
        let first_reason = lease.end(now, LossReason::Released);
        self.ended(lease, first_reason);
        if !confirmed {
            self.counters.count_unconfirmed_release();
        }
        lease.conclude_release(Ok(confirmed));
        log!(debug, self, lease, confirmed, "lease released");
        if !confirmed {
            log!(
                warn,
                self,
                lease,
                "no majority confirmed the release: others may wait until the lease's TTL is over"
            );
        }
    }

    fn ended(&mut self, lease: &SharedLease, reason: LossReason) {
        self.degraded.remove(&lease.id);
        self.short.remove(&lease.id);
        self.logged_blockers.remove(&lease.id);
        let end = lease.read(View::ends_at);
        self.counters.count_end(reason, end.ns_since(lease.since()));
    }

    pub(crate) fn copy_denial(&self, engine: &Engine) {
        self.of_set.is_denied.store(engine.is_denied(), Ordering::Relaxed);
    }

    /// Copies the engine's counts, and those of leases in danger, to the metrics.
    pub(crate) fn copy_counters(&mut self, engine: &Engine) {
        self.counters.copy(engine, self.degraded.len(), self.short.len(), &mut self.copied);
        self.of_set.majority.store(engine.quorum().majority().into(), Ordering::Relaxed);
    }
}

impl From<&AttemptSummary> for AttemptReport {
    fn from(summary: &AttemptSummary) -> Self {
        Self {
            name: summary.name.to_string(),
            outcome: match summary.failure {
                None => AttemptOutcome::Won,
                Some(AttemptFailure::Held { .. }) => AttemptOutcome::Held,
                Some(AttemptFailure::NoQuorum | AttemptFailure::TtlTooLong { .. }) => {
                    AttemptOutcome::NoQuorum
                }
                Some(AttemptFailure::ValidityExhausted) => AttemptOutcome::ValidityExhausted,
                Some(AttemptFailure::Cancelled) => AttemptOutcome::Cancelled,
            },
            latency: Duration::from_nanos(summary.took_ns),
            first_to_deciding: summary.first_to_deciding_ns.map(Duration::from_nanos),
        }
    }
}
