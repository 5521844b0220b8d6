//! Follows the sets of a run, and judges a client that founds one beside another.

use leasehold_proto::engine::{Answer, Ask};
use leasehold_proto::{JoinRequest, Member, SetId, SetRecord};

use super::World;
use super::host::{Host, address};
use crate::checker::Rule;
use crate::mutation::SimMutation;
use crate::server::Server;
use crate::situation::Situation;
use crate::time::At;

/// What has happened to sets.
#[derive(Debug, Default)]
pub(super) struct Sets {
    /// All sets, in the order in which a server first accepted them.
    order: Vec<SetId>,
    /// The servers that have no set because a client took them out of one that had started, as bits.
    taken_out: u32,
    /// The first sets that such a server has accepted.
    poaching: Vec<SetId>,
    /// When a client founded a second set as `docs/guarantees.md` describes it.
    pub(super) second: Option<SecondSet>,
}

/// From here on, neither exclusion nor progress is promised.
#[derive(Clone, Copy, Debug)]
pub(super) struct SecondSet {
    pub(super) at: At,
    pub(super) grants_before: u64,
}

impl World<'_> {
    /// Makes a set of these servers, given as bits, as `members new` does.
    pub(super) fn make_set(&mut self, servers: u32) {
        let places: Vec<usize> =
            (0..self.servers.len()).filter(|place| servers & (1 << place) != 0).collect();
        let mut ask = |place: usize, request| match self.servers[place].execute(self.now, &Ask::Join(request))
        {
            Answer::Join(Ok(reply)) => reply.id,
            answer => unreachable!("a new server refuses nothing: {answer:?}"),
        };
        let member = |&place: &usize| Member {
            id: ask(place, JoinRequest::DeclareNew),
            address: address(self.plan, place).into(),
        };
        let members: Vec<Member> = places.iter().map(member).collect();
        let record = SetRecord::first(SetId::of(&members), self.plan.terms.ttl_ms_max, members);
        let record = SetRecord { failovers: self.plan.failovers, ..record };
        for (&place, member) in places.iter().zip(&record.members) {
            ask(place, JoinRequest::Accept { id: member.id, record: record.clone() });
            ask(place, JoinRequest::Start { set: record.set, quarantine_ms: 0 });
        }
        self.sets.order.push(record.set);
    }

    /// Whether more than one set has existed.
    pub(super) const fn has_had_two_sets(&self) -> bool {
        self.sets.order.len() > 1
    }

    /// The set in which a majority of its members votes.
    pub(super) fn voting_set(&self) -> Option<&SetRecord> {
        self.voting_sets().next()
    }

    /// The set of each server that hosts may name, if a majority of its members votes.
    pub(super) fn voting_sets(&self) -> impl Iterator<Item = &SetRecord> {
        let voters = |set: SetId| self.servers.iter().filter(|server| started(server) == Some(set)).count();
        let records = self.servers[..self.plan.named_servers()]
            .iter()
            .filter_map(|server| server.membership().map(|(record, _)| record));
        records.filter(move |record| voters(record.set) > record.members.len() / 2)
    }

    /// The longest TTL that tasks request: the plan's, unless a server's set allows less.
    pub(super) fn servable_ttl_ms(&self) -> u32 {
        let allowed = self.servers.iter().filter_map(|server| Some(server.membership()?.0.ttl_ms));
        allowed.fold(self.plan.terms.ttl_ms_high, u32::min)
    }

    /// Why the members of a set for failovers name different sets, if clients cannot mend that. They must if the majority
    /// names the later set, unless the other member is confirmed in a set that the majority does not know as replaced.
    pub(super) fn undecidable_records(&self) -> Option<Situation> {
        let voting = self.voting_set()?;
        let age = |record: &SetRecord| self.sets.order.iter().position(|set| *set == record.set);
        self.servers.iter().find_map(|server| {
            let (own, votes) = server.membership()?;
            if !votes || !own.failovers || own.set == voting.set || !own.has_addresses_of(voting) {
                return None;
            }
            if age(own) > age(voting) {
                return Some(Situation::MajorityBehind);
            }
            let is_unknown = !voting.from.contains(&own.set);
            (is_unknown && server.is_confirmed(self.now)).then_some(Situation::OldPrimaryOfUnknownSet)
        })
    }

    /// Whether a host's list has a small set, and a server that a move has taken out of its rival.
    pub(super) fn is_union_interrupted(&self) -> bool {
        self.hosts.iter().enumerate().any(|(host, Host { list, .. })| {
            // A server that the set has left out has its record too, but clients count only members.
            let is_small = |set: &&SetRecord| {
                (1..=list.len() / 2).contains(&self.listed_in(host, set.set).min(set.members.len()))
            };
            let unites = |record: &SetRecord| {
                record.from.len() > 1
                    && self.voting_sets().filter(is_small).any(|set| record.from.contains(&set.set))
            };
            list.iter()
                .filter_map(|&server| self.servers[server].membership())
                .any(|(record, _)| unites(record))
        })
    }

    /// Records the set that a server has accepted.
    pub(super) fn note_set(&mut self, endpoint: usize) {
        let Some((record, _)) = self.servers[endpoint].membership() else { return };
        let was_taken_out = self.sets.taken_out & (1 << endpoint) != 0;
        self.sets.taken_out &= !(1 << endpoint);
        if was_taken_out && started(&self.servers[endpoint]).is_none() {
            self.sets.poaching.push(record.set);
        }
        if !self.sets.order.contains(&record.set) {
            self.sets.order.push(record.set);
        }
    }

    /// Runs a host's call on the primary that it reaches, and follows what that does to sets.
    pub(super) fn execute_for(&mut self, host: usize, endpoint: usize, ask: &Ask) -> Answer {
        let now = self.now;
        let Ask::Join(request) = ask else {
            return self.servers[endpoint].on_primary_of(host, |server| server.execute(now, ask));
        };
        if matches!(request, JoinRequest::ReadPage { .. }) {
            self.carriers.insert(host);
        }
        let before = started(&self.servers[endpoint]);
        if self.is_mutated(SimMutation::SetTakenApart)
            && before.is_some_and(|set| !self.lists_most(host, set))
        {
            self.servers[endpoint].execute(now, &Ask::Join(JoinRequest::Forget));
        }
        if matches!(request, JoinRequest::Leave { .. }) && self.plan.failovers {
            let is_old = self.servers[endpoint].on_primary_of(host, |server| server.is_confirmed(now));
            self.meet(if is_old {
                Situation::OldPrimaryLeavesEarlierSet
            } else {
                Situation::ReplicaLeavesEarlierSet
            });
        }
        let answer = self.servers[endpoint].on_primary_of(host, |server| server.execute(now, ask));
        let after = started(&self.servers[endpoint]);
        if before.is_some() && after != before {
            self.sets.taken_out |= 1 << endpoint;
        }
        self.note_set(endpoint);
        match request {
            JoinRequest::Start { set, .. } if before.is_none() && after == Some(*set) => {
                self.judge_start(*set);
            }
            JoinRequest::Return { record, .. } if before.is_none() && after.is_some() => {
                let waits_longer =
                    self.servers[endpoint].quarantine_ms(now) > 2 * u64::from(record.ttl_ms) + 5_000;
                if waits_longer && !record.failovers && record.from.is_empty() {
                    self.meet(Situation::ReturnOutlastsTtl);
                }
            }
            _ => {}
        }
        answer
    }

    /// The servers of a host's list that have this set in their record.
    fn listed_in(&self, host: usize, set: SetId) -> usize {
        let is_in =
            |server: &&usize| self.servers[**server].membership().is_some_and(|(own, _)| own.set == set);
        self.hosts[host].list.iter().filter(is_in).count()
    }

    fn lists_most(&self, host: usize, set: SetId) -> bool {
        let voting = self.voting_sets().find(|record| record.set == set);
        voting.is_none_or(|record| self.listed_in(host, set) > record.members.len() / 2)
    }

    /// Checks a first set that has just got its majority while another set votes. The documented exception covers it only if
    /// its members are the whole list of a client, and were all empty: none was taken out of a set for it.
    fn judge_start(&mut self, set: SetId) {
        let founded = self.voting_sets().find(|record| record.set == set && record.from.is_empty());
        let has_rival = self.voting_sets().any(|record| record.set != set);
        let Some(founded) = founded.filter(|_| has_rival) else { return };
        let is_list = |host: usize| {
            let names = self.hosts[host].addresses(self.plan);
            names.len() == founded.members.len()
                && founded.members.iter().all(|member| names.contains(&member.address))
        };
        if !(0..self.hosts.len()).any(is_list)
            || self.sets.poaching.contains(&set)
            || self.plan.needs_operator
        {
            let what = format!(
                "set {set} votes beside another, and is not made by a client that may create one of its empty servers"
            );
            self.checker.violation(Rule::SecondSet, self.now, what);
        } else if self.sets.second.is_none() {
            self.meet(Situation::SecondSet);
            self.sets.second = Some(SecondSet { at: self.now, grants_before: self.checker.grants() });
            self.note(|_| {
                format!("set {set} is a second set: rules that need one set are not judged from here on")
            });
        }
    }
}

/// The set in which a server has started to vote.
fn started(server: &Server) -> Option<SetId> {
    server.membership().filter(|(_, votes)| *votes).map(|(record, _)| record.set)
}
