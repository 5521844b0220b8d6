//! Checks that a long lease can survive the next fault, and that it survives each single one.

use leasehold_proto::LossReason;
use leasehold_proto::engine::LeaseId;

use super::World;
use super::engines::ROOT;
use crate::checker::{GrantId, Rule};
use crate::situation::Situation;

impl World<'_> {
    /// Checks a lease that has just been renewed: it has its lock on every endpoint that has been healthy for two
    /// renewals, whoever waits.
    pub(super) fn judge_locks(&mut self, host: usize, id: LeaseId) {
        let Some(lease) = self.hosts[host].leases.get(&id) else { return };
        let Some(owner) = lease.owner.filter(|_| lease.renews()) else { return };
        let name = lease.name;
        let terms = self.plan.terms;
        let Some(granted) = lease.granted else { return };
        if !self.answers_in_time()
            || self.clocks_wrong_since.is_some()
            || self.hosts[host].engines.of_lease(id) != ROOT
        {
            return;
        }
        for endpoint in self.hosts[host].list.clone() {
            // Nothing may remove another owner's lock. One that a crash or a lost release left behind must expire
            // first. If the lock is free, it may have expired since the last renewal, and this one will restore it.
            let is_free = self.servers[endpoint].lock(&self.names[name], self.now).is_none();
            let leftover_ms = if self.plan.keeps_leases && !is_free { 0 } else { terms.ttl_ms_max.into() };
            let since = self.now.minus_ms(leftover_ms + terms.two_renewals_ms());
            if granted >= since || !self.was_well(host, since) || self.was_taken_late(name, since) {
                continue;
            }
            // Another client has changed the endpoint's roster, so it did not run the last renewal. The
            // lock may have expired, and gone to a waiter.
            if lease.turned_away.get(&endpoint).is_some_and(|&at| at >= since) {
                if !self.holds(endpoint, &self.names[name], owner) {
                    self.situations.insert(Situation::LockExpiresWhileTurnedAway);
                }
                continue;
            }
            let votes = self.is_member(host, endpoint) && self.voted_since(endpoint, since);
            if !votes || !self.endpoint_was_well(endpoint, since) {
                continue;
            }
            self.counts.locks_judged += 1;
            if !self.holds(endpoint, &self.names[name], owner) {
                let what = format!(
                    "lease {} of host {host} has no lock on endpoint {endpoint}, which has been healthy since {since}",
                    id.0
                );
                self.checker.violation(Rule::MissingLock, self.now, what);
            }
        }
    }

    /// Checks a loss against a plan whose faults may cost no lease.
    pub(super) fn judge_term(&mut self, host: usize, grant: GrantId, reason: LossReason) {
        if self.plan.keeps_leases {
            let what = format!("grant {} of host {host} is lost to a single fault: {reason:?}", grant.0);
            self.checker.violation(Rule::LostTerm, self.now, what);
        }
    }
}
