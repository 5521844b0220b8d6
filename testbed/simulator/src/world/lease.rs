//! Acquisitions and leases from their callers' point of view: handles the engine's events, and informs the
//! checker.

use std::collections::BTreeMap;

use leasehold_proto::FencingToken;
use leasehold_proto::engine::{Command, Event as Told, LeaseId, LeaseStatus, Refusal, Silence};
use leasehold_proto::{AttemptFailure, LeaseEvent, LossReason, Moment, OwnerId, Renewal};

use super::World;
use super::engines::{EngineId, ROOT};
use crate::checker::{End, GrantId};
use crate::mutation::SimMutation;
use crate::time::At;

/// An acquisition and the resulting lease.
pub(super) struct Lease {
    /// The task that is waiting for news, if any.
    pub(super) task: Option<usize>,
    pub(super) name: usize,
    pub(super) called: At,
    pub(super) granted: Option<At>,
    /// The servers that must grant the lease, as bits.
    pub(super) due: u32,
    /// How the lease should be renewed in the background for as long as it is held. `None` if it should not.
    pub(super) renewal: Option<Renewal>,
    pub(super) term: Option<Term>,
    /// Whether an endpoint was asked to advance its token.
    pub(super) is_raised: bool,
    /// Whether one of its attempts has found the lock held.
    pub(super) has_waited: bool,
    pub(super) outcome: Option<Result<FencingToken, Refusal>>,
    pub(super) owner: Option<OwnerId>,
    pub(super) status: Option<LeaseStatus>,
    /// When each server last answered the holder with another owner's lock.
    pub(super) refused: BTreeMap<usize, At>,
    /// When each server last did not run a request of the holder, because it had to be admitted again.
    pub(super) turned_away: BTreeMap<usize, At>,
    /// The grant, after the caller has taken the lease.
    pub(super) grant: Option<GrantId>,
    pub(super) loss: Option<LossReason>,
    /// Whether the caller has released the lease, or lets it expire.
    pub(super) is_given_up: bool,
}

/// What a holder may expect of its next renewal.
#[derive(Clone, Copy, Debug)]
pub(super) struct Term {
    /// When the holder learned of its grant, or of its last renewal.
    pub(super) since: At,
    pub(super) ttl_ms: u32,
    /// Whether the lease was handed over. It is due only when 30 % of its TTL is left.
    pub(super) is_provisional: bool,
    /// The holder's first heartbeat in this term.
    pub(super) beat_at: Option<At>,
}

impl Lease {
    pub(super) const fn new(
        task: usize,
        name: usize,
        called: At,
        due: u32,
        renewal: Option<Renewal>,
    ) -> Self {
        Self {
            task: Some(task),
            name,
            called,
            granted: None,
            due,
            renewal,
            term: None,
            is_raised: false,
            has_waited: false,
            outcome: None,
            owner: None,
            status: None,
            refused: BTreeMap::new(),
            turned_away: BTreeMap::new(),
            grant: None,
            loss: None,
            is_given_up: false,
        }
    }

    /// Whether the lease should be renewed whatever its holder does.
    pub(super) fn renews(&self) -> bool {
        self.renewal == Some(Renewal::Auto)
    }

    /// When the holder must treat the lease as over.
    pub(super) fn notice_at(&self) -> Option<Moment> {
        self.status.filter(|_| self.loss.is_none()).map(|status| status.notice_at)
    }
}

impl World<'_> {
    /// Handles an engine's event.
    pub(super) fn take_event(&mut self, host: usize, set: EngineId, event: Told) {
        match event {
            Told::Granted { lease, fence, status, handed_over } => {
                self.end_flood_request(host, lease);
                self.end_caller(lease, None);
                self.end_waiting(host, lease);
                let owner = self.hosts[host].engines[set].owner(lease);
                if let Some(this) = self.hosts[host].leases.get_mut(&lease) {
                    this.outcome = Some(Ok(fence));
                    this.granted = Some(self.now);
                    this.owner = owner;
                    this.status = Some(status);
                    let ttl_ms = status.ttl_ms;
                    this.term =
                        Some(Term { since: self.now, ttl_ms, is_provisional: handed_over, beat_at: None });
                }
                self.wake_task_of(host, lease);
            }
            Told::NotGranted { lease, refusal } => {
                self.end_flood_request(host, lease);
                self.end_caller(lease, Some(&refusal));
                self.end_waiting(host, lease);
                if refusal != Refusal::OtherSet {
                    self.judge_refusal(host, lease, &refusal);
                }
                if let Some(this) = self.hosts[host].leases.get_mut(&lease) {
                    this.outcome = Some(Err(refusal));
                }
                self.wake_task_of(host, lease);
            }
            Told::Changed { lease, status } => self.take_status(host, lease, status),
            Told::ShouldBeTaken(lease) => self.cancel_untaken(host, lease),
            Told::Lease(lease, event) => self.take_lease_event(host, lease, event),
            Told::Revoked { lease, reason } => {
                self.note(|_| format!("host {host}: lease {} is revoked: {reason}", lease.0));
            }
            Told::Validated { validation, .. } => self.take_validation(host, validation),
            Told::Attempted(summary) => {
                self.counts.attempts += 1;
                if let Some(lease) = self.hosts[host].leases.get_mut(&summary.lease) {
                    lease.has_waited |= matches!(summary.failure, Some(AttemptFailure::Held { .. }));
                }
                self.note(|_| {
                    format!(
                        "host {host}: an attempt for lease {} ends: {:?}",
                        summary.lease.0, summary.failure
                    )
                });
            }
            Told::Session { endpoint, state } => {
                self.note(|world| {
                    format!(
                        "host {host}: endpoint {}: {state:?}",
                        world.hosts[host].engines.servers(set)[endpoint.index()]
                    )
                });
            }
            Told::Listen => self.listen(host, set),
            Told::Silence(endpoint, silence) => {
                if let Some(endpoint) = self.hosts[host].engines.server(set, endpoint) {
                    self.dial_beside(host, endpoint, silence != Silence::Over);
                }
            }
            told @ (Told::ClockFault(_)
            | Told::OwnClockFault
            | Told::SetReplaced { .. }
            | Told::ListDiffers(_)) => {
                self.note(|_| format!("host {host}: {told:?}"));
            }
            Told::Cancelled(_) | Told::SetCreated { .. } => {}
            Told::Directory(event) => self.take_directory_event(host, &event),
            Told::MissingState(at) => panic!("the engine lacks state that it relies on at {at}"),
        }
    }

    fn take_lease_event(&mut self, host: usize, lease: LeaseId, event: LeaseEvent) {
        match event {
            LeaseEvent::Renewed { t0, grace, .. } => {
                if let Some(Lease { term: Some(term), status: Some(status), .. }) =
                    self.hosts[host].leases.get_mut(&lease)
                {
                    *term =
                        Term { since: self.now, ttl_ms: status.ttl_ms, is_provisional: false, beat_at: None };
                }
                self.judge_renewal(host, lease, t0);
                self.judge_locks(host, lease);
                self.counts.renewals += 1;
                self.counts.grace_renewals += u64::from(grace);
                self.note(|_| format!("host {host}: lease {} is renewed, by grace locks: {grace}", lease.0));
            }
            LeaseEvent::Lost { reason, .. } => self.take_loss(host, lease, reason),
            LeaseEvent::Released { confirmed } => {
                self.note(|_| format!("host {host}: release of lease {}: confirmed {confirmed}", lease.0));
                self.judge_night_release(host, lease, confirmed);
                if self.hosts[host].leases.get(&lease).is_some_and(|lease| lease.is_given_up) {
                    self.wake_task_of(host, lease);
                    self.forget_lease(host, lease);
                } else {
                    // Nobody took the lease in time.
                    self.take_loss(host, lease, LossReason::Released);
                }
            }
            LeaseEvent::RenewalDue | LeaseEvent::RenewalFailed { .. } | LeaseEvent::ExpiringSoon => {}
        }
    }

    /// Ends a lease that its caller has not taken, as a client's driver does.
    fn cancel_untaken(&mut self, host: usize, id: LeaseId) {
        let Some(lease) = self.hosts[host].leases.get_mut(&id) else { return };
        if lease.grant.is_none() {
            lease.loss.get_or_insert(LossReason::Released);
        } else if !self.is_mutated(SimMutation::TakenLeaseCancelled) {
            return;
        }
        self.command(host, id, Command::Cancel(id));
    }

    /// Ends the wait of an acquisition.
    fn end_waiting(&mut self, host: usize, id: LeaseId) {
        if let Some(lease) = self.hosts[host].leases.get(&id)
            && lease.outcome.is_none()
        {
            self.busy[lease.name].waiters -= 1;
        }
    }

    fn take_status(&mut self, host: usize, id: LeaseId, status: LeaseStatus) {
        let until = self.hosts[host].clock.at(status.deadline);
        let Some(lease) = self.hosts[host].leases.get_mut(&id) else { return };
        // A holder that has seen the end of its lease never gets a later deadline.
        if lease.loss.is_none() && !lease.is_given_up {
            lease.status = Some(status);
            if let Some(grant) = lease.grant {
                self.checker.believes(grant, self.now, until);
            }
        }
    }

    /// Ends a lease, because its engine reported a loss or its holder saw the deadline pass.
    pub(super) fn take_loss(&mut self, host: usize, id: LeaseId, reason: LossReason) {
        self.note(|_| format!("host {host}: lease {} is lost: {reason:?}", id.0));
        let Some(lease) = self.hosts[host].leases.get_mut(&id) else { return };
        let grant = lease.grant;
        let was_over = lease.loss.is_some() || lease.is_given_up;
        lease.loss.get_or_insert(reason);
        let is_left = lease.task.is_none() || lease.is_given_up;
        if let Some(grant) = grant.filter(|_| !was_over) {
            self.counts.lost += 1;
            self.note_lost();
            self.judge_notice(host, grant, reason);
            self.judge_loss(host, id, grant, reason);
            self.judge_term(host, grant, reason);
            self.judge_night_loss(host, id, grant, reason);
            if reason == LossReason::Expired {
                self.judge_expiry(host, id, grant);
            }
            self.checker.ended(grant, self.now, End::Lost);
        }
        self.wake_task_of(host, id);
        if is_left {
            self.forget_lease(host, id);
        }
    }

    /// Whether a lease is over when its holder checks it.
    pub(super) fn is_over(&mut self, host: usize, id: LeaseId) -> bool {
        let now = self.moment(host);
        let Some(lease) = self.hosts[host].leases.get(&id) else { return true };
        if lease.loss.is_some() {
            return true;
        }
        let is_told_late = self.is_mutated(SimMutation::VotesAfterDeadline);
        let status = lease.status.filter(|status| !is_told_late && status.notice_at <= now);
        if let Some(status) = status {
            self.take_loss(host, id, status.expiry);
            self.command(host, id, Command::Expire(id));
        }
        status.is_some()
    }

    /// Forgets a lease that nobody requests or holds any more.
    pub(super) fn forget_lease(&mut self, host: usize, id: LeaseId) {
        self.end_waiting(host, id);
        if let Some(lease) = self.hosts[host].leases.remove(&id) {
            let busy = &mut self.busy[lease.name];
            busy.count -= 1;
            busy.quiet_since = self.now;
            if lease.granted.is_some() {
                busy.held_at = self.now;
            }
        }
    }

    /// Hands a granted lease to its caller.
    pub(super) fn hand_out(&mut self, host: usize, id: LeaseId) -> Option<GrantId> {
        let lease = self.hosts[host].leases.get(&id)?;
        let (Some(Ok(fence)), Some(status)) = (&lease.outcome, lease.status) else { return None };
        let name = lease.name;
        let called = lease.called;
        let loss = lease.loss;
        let fence = *fence;
        let until = self.hosts[host].clock.at(status.deadline);
        let until = if loss.is_some() { until.min(self.now) } else { until };
        self.counts.listed_grants += u64::from(self.hosts[host].engines.of_lease(id) != ROOT);
        self.counts.waited += u64::from(lease.has_waited);
        let grant = self.checker.granted(host, name, fence.get(), called, self.now, until);
        self.note(|_| {
            format!(
                "host {host}: grant {} of name {name}, lease {}, token {fence}, until {until}",
                grant.0, id.0
            )
        });
        if loss.is_some() {
            self.checker.ended(grant, self.now, End::Lost);
        }
        if let Some(lease) = self.hosts[host].leases.get_mut(&id) {
            lease.grant = Some(grant);
        }
        Some(grant)
    }
}
