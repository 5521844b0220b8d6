//! Operators that revoke leases, and may be interrupted after any endpoint. A lease must never be renewed
//! after a majority knows that it was revoked.

use leasehold_proto::engine::LeaseId;
use leasehold_proto::membership::Membership;
use leasehold_proto::wire::lock_record::possible_holders;
use leasehold_proto::{JoinRequest, Moment, OwnerId, SetId};

use super::host::address;
use super::operator::OperatorEvent;
use super::{Event, World};
use crate::checker::Rule;
use crate::server::Server;
use crate::situation::Situation;
use crate::time::At;

/// An owner whose lease was revoked.
pub(super) struct Revocation {
    owner: OwnerId,
    /// The set in which the operator has seen its lock.
    set: Option<SetId>,
    /// The servers that recorded the revocation, as bits.
    marked: u32,
    /// When a majority had recorded it, by the command's own rule.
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
        for (owner, places) in possible_holders(&records, majority) {
            self.note(|_| format!("operator: revokes {owner} of name {name}"));
            let revocation = self.revocations.len();
            let set = self.servers[places[0]].membership().map(|(record, _)| record.set);
            self.revocations.push(Revocation { owner, set, marked: 0, since: None });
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
        if self.has_majority(&self.revocations[revocation]) {
            self.revocations[revocation].since.get_or_insert(self.now);
        }
    }

    /// Whether `leasehold revoke` would report success. It asks only the set that grants the name.
    fn has_majority(&self, revocation: &Revocation) -> bool {
        let (addresses, replies): (Vec<_>, Vec<_>) = self
            .servers_in(revocation.marked)
            .filter_map(|server| {
                Some((address(self.plan, server).into(), self.servers[server].look(self.now)?))
            })
            .filter(|(_, reply)| reply.record.as_ref().map(|record| record.set) == revocation.set)
            .unzip();
        if replies.is_empty() {
            return false;
        }
        let (mut membership, now) =
            (Membership::new(addresses, self.plan.terms.ttl_ms_max), Moment::default());
        for (endpoint, reply) in membership.quorum().ids().zip(replies) {
            membership.handle_join(now, now, endpoint, JoinRequest::Look, reply);
        }
        membership.undisputed().len() >= membership.quorum().majority()
    }

    /// Checks a successful renewal round that began at `t0`.
    pub(super) fn judge_renewal(&mut self, host: usize, id: LeaseId, t0: Moment) {
        let began = self.hosts[host].clock.at(t0);
        let Some(&Revocation { marked, since, .. }) = self.revocation_of(host, id) else { return };
        let reaches_old_primary = |server: &Server| server.process_for(host) != server.process;
        let is_marked_in_vain =
            self.servers_in(marked).any(|server| reaches_old_primary(&self.servers[server]));
        if is_marked_in_vain && marked.count_ones() as usize > self.plan.endpoints / 2 {
            self.meet(Situation::OldPrimaryRenewsRevoked);
        }
        if since.is_some_and(|since| since < began) {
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
