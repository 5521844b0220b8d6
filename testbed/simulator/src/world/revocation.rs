//! Operators that revoke leases, and may be interrupted after any endpoint. A lease must never be renewed
//! after a majority knows that it was revoked.

use leasehold_proto::engine::LeaseId;
use leasehold_proto::wire::lock_record::possible_holders;
use leasehold_proto::{Moment, OwnerId};

use super::operator::OperatorEvent;
use super::{Event, World};
use crate::checker::Rule;
use crate::time::At;

/// An owner whose lease was revoked.
pub(super) struct Revocation {
    owner: OwnerId,
    /// The servers that recorded the revocation, as bits.
    marked: u32,
    /// When a majority had recorded it.
    since: Option<At>,
}

impl World<'_> {
    /// Revokes the possible holders of a name. The command dies after this many endpoints.
    pub(super) fn revoke(&mut self, name: usize, endpoints: u32) {
        let majority = self.voting_set().map_or(self.plan.endpoints, |set| set.members.len()) / 2 + 1;
        let lease = self.names[name].clone();
        let records: Vec<_> = self
            .servers
            .iter()
            .map(|server| server.is_well().then(|| server.show(&lease, self.now)))
            .collect();
        for (owner, _) in possible_holders(&records, majority) {
            self.note(|_| format!("operator: revokes {owner} of name {name}"));
            let revocation = self.revocations.len();
            self.revocations.push(Revocation { owner, marked: 0, since: None });
            let delay_us = self.plan.network.delay_us_max();
            for endpoint in (0..self.servers.len()).take(endpoints as usize) {
                let at = self.now.plus_ns(self.operator.delay_us(delay_us) * 1_000);
                self.queue.plan(at, Event::Operator(OperatorEvent::Mark { revocation, endpoint }));
            }
        }
    }

    /// Records a revocation on a server.
    pub(super) fn mark_revoked(&mut self, revocation: usize, endpoint: usize) {
        if !self.servers[endpoint].is_well() {
            return;
        }
        self.servers[endpoint].revoke(self.revocations[revocation].owner, self.now);
        self.revocations[revocation].marked |= 1 << endpoint;
        let marked = self.revocations[revocation].marked;
        let is_known = self.voting_set().is_some_and(|set| {
            let knows = |place: &usize| {
                let membership = self.servers[*place].membership();
                membership.is_some_and(|(record, votes)| votes && record.set == set.set)
                    && marked & (1 << place) != 0
            };
            (0..self.servers.len()).filter(knows).count() > set.members.len() / 2
        });
        if is_known {
            self.revocations[revocation].since.get_or_insert(self.now);
        }
    }

    /// Checks a successful renewal round that began at `t0`.
    pub(super) fn judge_renewal(&mut self, host: usize, id: LeaseId, t0: Moment) {
        let began = self.hosts[host].clock.at(t0);
        let Some(revocation) = self.revocation_of(host, id) else { return };
        if revocation.since.is_some_and(|since| since < began) {
            let what = format!(
                "lease {} of host {host} was renewed after a majority knew that it was revoked",
                id.0
            );
            self.checker.violation(Rule::RevokedButRenewed, self.now, what);
        }
    }

    /// The revocation of this lease, if there was one.
    pub(super) fn revocation_of(&self, host: usize, id: LeaseId) -> Option<&Revocation> {
        let owner = self.hosts[host].leases.get(&id)?.owner?;
        self.revocations.iter().find(|found| found.owner == owner)
    }
}
