//! The rules of a patch night, in which members get new processes in turn while a client is connected. That costs nothing.

use leasehold_proto::LossReason;
use leasehold_proto::engine::LeaseId;

use super::{Event, World};
use crate::checker::{GrantId, Rule};
use crate::time::At;

/// How long a new process may take to vote, and a request to be granted.
pub(super) const DELAY_MS_MAX: u64 = 1_000;
/// How many healthy clients may read pages for one process. The copying begins anew when the roster changes.
const CARRIERS_MAX: usize = 2;

impl World<'_> {
    pub(super) const fn is_patch_night(&self) -> bool {
        self.plan.busy_name.is_some()
    }

    /// Notes that a server answers with a new process.
    pub(super) fn expect_vote(&mut self, endpoint: usize) {
        if self.is_patch_night() && self.now.plus_ms(DELAY_MS_MAX) < self.plan.length {
            self.carriers.clear();
            self.queue.plan(self.now.plus_ms(DELAY_MS_MAX), Event::CheckVote { endpoint });
        }
    }

    pub(super) fn check_vote(&mut self, endpoint: usize) {
        let since = self.now.minus_ms(DELAY_MS_MAX);
        self.counts.restarts_judged += 1;
        self.counts.carriers_relieved += u64::from(self.carriers.len() > 1);
        let server = &self.servers[endpoint];
        if !server.is_confirmed(self.now) || server.quarantine_ms(self.now) > 0 {
            let what = format!("endpoint {endpoint} has answered since {since}, and does not vote");
            self.checker.violation(Rule::LateVote, self.now, what);
        }
        if self.carriers.iter().filter(|&&host| self.was_well(host, since)).count() > CARRIERS_MAX {
            let what = format!("hosts {:?} have all read pages for endpoint {endpoint}", self.carriers);
            self.checker.violation(Rule::ManyCarriers, self.now, what);
        }
    }

    /// Checks a loss. Only a revocation, or a fault of the holder within the last TTL, explains one.
    pub(super) fn judge_night_loss(&mut self, host: usize, id: LeaseId, grant: GrantId, reason: LossReason) {
        if self.is_patch_night()
            && self.was_well(host, self.ttl_ago())
            && self.revocation_of(host, id).is_none()
        {
            let what = format!("grant {} of host {host} is lost in a patch night: {reason:?}", grant.0);
            self.checker.violation(Rule::LostTerm, self.now, what);
        }
    }

    /// Checks that a healthy holder's release is confirmed.
    pub(super) fn judge_night_release(&mut self, host: usize, id: LeaseId, is_confirmed: bool) {
        if self.is_patch_night() && !is_confirmed && self.was_well(host, self.ttl_ago()) {
            let what = format!("host {host} got no majority for the release of lease {}", id.0);
            self.checker.violation(Rule::FailedRelease, self.now, what);
        }
    }

    /// Checks that the busy name has a holder soon, unless a host that asks for it may have left a lock behind.
    pub(super) fn judge_busy_name(&mut self, name: usize) {
        let asks = |host: &usize| self.plan.crowd_of(*host, 0).is_none();
        let are_well = || (0..self.hosts.len()).filter(asks).all(|host| self.was_well(host, self.ttl_ago()));
        let busy = self.busy[name];
        if self.plan.busy_name != Some(name) || busy.count > busy.waiters || !are_well() {
            return;
        }
        self.counts.idleness_judged += 1;
        let since = busy.held_at.max(busy.wanted_since);
        if self.now > since.plus_ms(DELAY_MS_MAX) {
            let what = format!("name {name} has been wanted since {since}, and has had no holder");
            self.checker.violation(Rule::Idle, self.now, what);
        }
    }

    /// A lock from before this moment has expired. It is after the start, so that hosts can have been well since.
    fn ttl_ago(&self) -> At {
        self.now.minus_ms(u64::from(self.plan.terms.ttl_ms_high) * 102 / 100 + DELAY_MS_MAX).max(At(1))
    }
}
