//! Decides whose votes count in a set that is made for failovers, and brings new processes into its
//! [roster](crate::membership::roster).
//!
//! Exclusion needs three things of a client. It counts votes together only if their processes agree on each other's
//! entries. It confirms a roster only after it has seen every member accept it. And it shortens the new process's wait
//! only to a time that all others have named since. What it proposes, and when, decides only how soon that process votes.
//!
//! # Rules
//!
//! Without any one of these, the model finds two valid leases.
//!
//! * Two votes count together only if each process has the other in its roster.
//! * A new process votes only after every member has accepted a roster that names it, and a quarantine has
//!   followed. The processes that created the set have no predecessors, and need not wait.
//! * That quarantine is shorter than 31 s only if every other member accepts the roster, and then reports when its
//!   votes expire. Only a confirmed process reports that time, which covers its locks and its own quarantine.
//! * Rosters are numbered, and a process accepts only later ones. A member never accepts a process that it has
//!   rejected, unless that process joins anew and waits again.
//! * At most one member has two running primaries at a time. This is an assumption: no rule can enforce it.
//!
//! Rosters live only in memory. In the data, a lagging replica would bring back a process that the members have
//! rejected.
//!
//! # How long a new primary waits
//!
//! Providers replace all primaries within seconds of each other, and most leases are much shorter than 31 s. Say
//! the members are A, B and C, and A is replaced. Every lease that the old A voted for has the vote of B or C too.
//! So B and C each report when their votes expire, and the new A waits only until the later time.
//!
//! * A process reports the end of the longest lock that it has written, or the end of its own quarantine if that is
//!   later. The quarantine covers its predecessors' votes.
//! * A process is *confirmed* once a client has told it that all members accepted its roster. An unconfirmed
//!   process reports no time, because its predecessor may still vote. The new A then waits 31 s, whatever TTL its
//!   record names.
//! * The new A begins this wait only when it is confirmed, so no running wait is ever shortened.
//! * A reported time depends on the reporting member's clock. If that clock has jumped forward, and clients notice
//!   only later, the new A may vote too early.
//!
//! **A replica with an earlier record** has missed a move, or a new set after a loss of all data. It leaves that
//! set for one that lists its address, and in which a majority has started. That majority may consist of such
//! replicas too, and must not draw a member away from a set with other addresses. So it must name the replica's set
//! as replaced, be confirmed, or have the same addresses. Only the first of these moves a confirmed process, such
//! as an old primary that returns.

use std::cmp::Reverse;
use std::sync::Arc;

use crate::membership::join::{JoinReply, JoinRequest, Member, ProcessId, SetRecord};
use crate::membership::roster::{AcceptedRoster, Entry, Roster};
use crate::membership::{Membership, MembershipError, Next, is_in, over};
use crate::quorum::{EndpointId, EndpointSet};
use crate::time::{Moment, NS_PER_MS};

/// How long a roster stays before a process that it left out is proposed again. While clients reach two primaries of
/// one member, each change makes all clients look at every endpoint.
const PAUSE_MS: u64 = 5_000;
/// How long a change of the roster may take before it is a problem. It needs a few round trips to each member.
const CHANGE_MS: u64 = 2_000;

/// What a client has concluded from the rosters in the latest replies.
#[derive(Clone, Debug, Default)]
pub(in crate::membership) struct Rosters {
    /// The largest group of endpoints that agree with each other.
    pub(super) agreeing: EndpointSet,
    /// The endpoints whose votes count. One is added only at its own reply, when the engine separates its votes from
    /// those that it contradicts.
    voting: EndpointSet,
    /// The processes whose votes count, or did until this moment and may still be in a round.
    voters: Vec<(Confirmed, Option<Moment>)>,
    /// The endpoints that the latest reply newly contradicts.
    pub(super) contradicted: EndpointSet,
    progress: Progress,
    /// Since when some member does not agree with the others.
    incomplete_since: Option<Moment>,
}

/// A process whose entry is confirmed.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Confirmed {
    endpoint: EndpointId,
    /// The index of its member in the set.
    member: usize,
    roster: Roster,
}

impl Confirmed {
    fn entry(&self) -> Entry {
        self.roster.entries[self.member]
    }

    fn agrees_with(&self, other: &Self) -> bool {
        let knows = |one: &Self, other: &Self| one.roster.entries.get(other.member) == Some(&other.entry());
        self.member != other.member && knows(self, other) && knows(other, self)
    }
}

/// How far the set is from one roster with all of its processes. Members are given by their index.
#[derive(Clone, Debug, Default)]
enum Progress {
    /// Every member agrees with every other, or the roster has changed too recently to change again.
    #[default]
    Rest,
    /// This member has not answered.
    Missing(usize),
    /// A new roster is needed. It should name no process that is gone, so each must answer again after this moment.
    Checking { since: Moment, missing: usize },
    /// Every member must accept this roster. `missing` is the first that has not.
    Proposing { roster: Roster, missing: Option<usize> },
}

impl Progress {
    /// The member that the others wait for.
    const fn missing(&self) -> Option<usize> {
        match *self {
            Self::Missing(missing) | Self::Checking { missing, .. } => Some(missing),
            Self::Proposing { missing, .. } => missing,
            Self::Rest => None,
        }
    }
}

/// The process that answers as a member.
struct Present<'a> {
    endpoint: EndpointId,
    process: ProcessId,
    accepted: Option<&'a AcceptedRoster>,
    is_named: bool,
}

impl Present<'_> {
    fn roster(&self) -> Option<&Roster> {
        self.accepted.map(|accepted| &accepted.roster)
    }
}

impl Membership {
    /// What to ask a member of a set for failovers, or its voter text.
    pub(super) fn next_by_rosters(
        &self,
        rosters: &Rosters,
        now: Moment,
        endpoint: EndpointId,
        reply: &JoinReply,
        voter: &Arc<str>,
    ) -> Result<Next, MembershipError> {
        let request = match (&rosters.progress, &reply.roster) {
            (Progress::Checking { since, .. }, ..) if self.known(endpoint).asked_at < *since => {
                return Ok(Next::Confirm);
            }
            (Progress::Proposing { roster, missing: None }, Some(own)) if !own.is_confirmed => {
                let process = reply.process;
                let wait_ms = self.set.as_ref().and_then(|record| self.wait_ms(record, roster, process));
                (own.roster == *roster).then_some(JoinRequest::Confirm {
                    process,
                    epoch: roster.epoch,
                    wait_ms,
                })
            }
            (Progress::Proposing { roster, .. }, own)
                if own.as_ref().is_none_or(|own| own.roster != *roster) =>
            {
                Some(JoinRequest::Propose(roster.clone()))
            }
            _ => None,
        };
        if let Some(request) = request.filter(|request| self.asked_until(now, endpoint, request).is_none()) {
            return Ok(Next::Join(request));
        }
        match self.error_by_rosters(rosters, endpoint) {
            Some(_) if rosters.incomplete_since.is_some_and(|since| now < since.plus_ms(CHANGE_MS)) => {
                Err(MembershipError::Unknown)
            }
            Some(error) => Err(error),
            None if rosters.voting.contains(endpoint) => Ok(Next::Votes(Arc::clone(voter))),
            None => Ok(Next::Confirm),
        }
    }

    /// How long the votes of all other members of a roster last. Each lease that the predecessors of this process have
    /// voted for has one of them. `None` if any cannot tell, or there is no other member.
    fn wait_ms(&self, record: &SetRecord, roster: &Roster, process: ProcessId) -> Option<u64> {
        let named = |entry: &Entry| {
            let (_, other) = self.present(record).find(|(_, other)| other.process == entry.process)?;
            other.accepted.filter(|accepted| accepted.roster == *roster)?.votes_left_ms
        };
        let others = roster.entries.iter().filter(|entry| entry.process != process);
        others.map(named).collect::<Option<Vec<u64>>>()?.into_iter().max()
    }

    /// Detects a process whose record is that of an earlier set: a replica that lagged, or an old primary.
    ///
    /// The majority itself may consist of such replicas. It must not draw a member away from a set with other addresses,
    /// which would keep granting beside it. So it must name the process's set as replaced. For an unconfirmed process, it
    /// is enough that the majority is confirmed, or has the same addresses.
    pub(super) fn outdated_by_rosters(
        &self,
        rosters: &Rosters,
        endpoint: EndpointId,
        reply: &JoinReply,
    ) -> Option<JoinRequest> {
        let (own, present) = (reply.record.as_ref()?, self.set.as_ref()?);
        let is_unconfirmed = reply.roster.as_ref().is_none_or(|accepted| !accepted.is_confirmed);
        let may_be_behind = own.set != present.set && !own.from.contains(&present.set);
        if !(may_be_behind && reply.is_named) {
            return None;
        }
        let is_majority = |count: usize| count > present.members.len() / 2;
        let is_harmless =
            is_majority(rosters.agreeing.len() as usize) || own.failovers && own.has_addresses_of(present);
        let is_trusted = present.from.contains(&own.set) || is_unconfirmed && is_harmless;
        // Replies from before the process appeared may name a set that is gone.
        let may_leave = is_trusted
            && is_majority(self.started_since(self.known(endpoint).changed_at, present))
            && self.members_at(&self.addresses[endpoint.index()], present).next().is_some();
        may_leave.then_some(JoinRequest::Leave { process: reply.process })
    }

    /// The error if the other members do not count this endpoint's process.
    pub(super) fn error_by_rosters(
        &self,
        rosters: &Rosters,
        endpoint: EndpointId,
    ) -> Option<MembershipError> {
        let record = self.set.as_ref().filter(|_| !rosters.agreeing.contains(endpoint))?;
        let missing = rosters.progress.missing().map(|member| &record.members[member]);
        let has_other_record = |member: &Member| {
            self.replies().any(|(place, reply)| {
                let is_other = reply.voter.is_some() && !is_in(reply, record.set);
                is_other && self.is_address_of(&self.addresses[place], member)
            })
        };
        Some(match missing {
            Some(member) if has_other_record(member) => MembershipError::TwoRecords,
            _ => MembershipError::Unconfirmed { missing: missing.map(|member| Arc::clone(&member.address)) },
        })
    }

    /// Draws conclusions after an endpoint's reply has arrived, or was forgotten.
    pub(super) fn follow_rosters(
        &self,
        rosters: &mut Rosters,
        now: Moment,
        endpoint: EndpointId,
        record: &SetRecord,
    ) {
        let group = self.largest_group(record);
        rosters.progress = self.progress(&rosters.progress, now, record, &group);
        rosters.incomplete_since =
            rosters.incomplete_since.or(Some(now)).filter(|_| group.len() < record.members.len());
        rosters.agreeing = group.iter().map(|process| process.endpoint).collect();
        let counts =
            |process: &&Confirmed| process.endpoint == endpoint || rosters.voting.contains(process.endpoint);
        let voting: Vec<&Confirmed> = group.iter().filter(counts).collect();
        rosters.voting = voting.iter().map(|process| process.endpoint).collect();

        for (voter, departure) in &mut rosters.voters {
            if !voting.contains(&&*voter) {
                departure.get_or_insert(now);
            }
        }
        rosters.voters.retain(|(_, departure)| departure.is_none_or(|at| now < over(at)));
        rosters.contradicted = EndpointSet::EMPTY;
        let is_known = |own: &Confirmed| {
            rosters.voters.iter().any(|(voter, departure)| voter == own && departure.is_none())
        };
        if let Some(own) = group.iter().find(|own| own.endpoint == endpoint && !is_known(own)) {
            // Its earlier votes are those of the same entry, with the same locks.
            rosters.voters.retain(|(voter, _)| (voter.endpoint, voter.entry()) != (endpoint, own.entry()));
            let others =
                rosters.voters.iter().map(|(voter, _)| voter).filter(|voter| voter.endpoint != endpoint);
            rosters.contradicted =
                others.filter(|voter| !voter.agrees_with(own)).map(|voter| voter.endpoint).collect();
            rosters.voters.push((own.clone(), None));
        }
    }

    /// The processes that answer as each member.
    fn present<'a>(&'a self, record: &'a SetRecord) -> impl Iterator<Item = (usize, Present<'a>)> {
        self.quorum().ids().filter_map(move |endpoint| {
            let is_member = |reply: &&JoinReply| is_in(reply, record.set) && reply.voter.is_some();
            let reply = self.reply(endpoint).filter(is_member)?;
            let member = record.members.iter().position(|member| member.id == reply.id)?;
            let (process, accepted) = (reply.process, reply.roster.as_deref());
            Some((member, Present { endpoint, process, accepted, is_named: reply.is_named }))
        })
    }

    /// The largest group of confirmed processes that agree with each other. Later rosters are preferred.
    fn largest_group(&self, record: &SetRecord) -> Vec<Confirmed> {
        let confirmed = |(member, present): (usize, Present<'_>)| {
            let roster = &present.accepted.filter(|accepted| accepted.is_confirmed)?.roster;
            let is_own = roster.entries.get(member)?.process == present.process;
            is_own.then(|| Confirmed { endpoint: present.endpoint, member, roster: roster.clone() })
        };
        let mut all: Vec<Confirmed> = self.present(record).filter_map(confirmed).collect();
        all.sort_by_key(|process| Reverse(process.roster.epoch));
        let group_of = |first| {
            let mut group: Vec<&Confirmed> = vec![first];
            for process in &all {
                if group.iter().all(|other| other.agrees_with(process)) {
                    group.push(process);
                }
            }
            group
        };
        let largest = all.iter().map(group_of).min_by_key(|group| Reverse(group.len()));
        largest.into_iter().flatten().cloned().collect()
    }

    fn progress(&self, earlier: &Progress, now: Moment, record: &SetRecord, group: &[Confirmed]) -> Progress {
        if group.len() == record.members.len() {
            return Progress::Rest;
        }
        let mut all = Vec::with_capacity(record.members.len());
        let may_be_listed =
            |one: &Present<'_>| one.is_named || group.iter().any(|kept| kept.endpoint == one.endpoint);
        for wanted in 0..record.members.len() {
            match self.present(record).find(|(member, one)| *member == wanted && may_be_listed(one)) {
                Some((_, present)) => all.push(present),
                None => return Progress::Missing(wanted),
            }
        }
        let propose = |roster: Roster| Progress::Proposing {
            missing: all.iter().position(|one| one.roster() != Some(&roster)),
            roster,
        };
        // Finish what any client has begun, if it still can be finished.
        let begun = match earlier {
            Progress::Proposing { roster, .. } => Some(roster),
            _ => None,
        };
        let latest = all.iter().filter_map(Present::roster).max_by_key(|roster| roster.epoch);
        let is_possible = |roster: &&Roster| {
            let accepts = |(one, entry): (&Present<'_>, &Entry)| {
                one.process == entry.process
                    && (one.roster() == Some(roster) || roster.may_follow(one.process, one.roster()))
            };
            roster.entries.len() == all.len() && all.iter().zip(&roster.entries).all(accepts)
        };
        if let Some(roster) = latest.into_iter().chain(begun).find(is_possible) {
            return propose(roster.clone());
        }
        let age_ms = |one: &Present<'_>| {
            let since_ms = now.ns_since(self.known(one.endpoint).answered_at) / NS_PER_MS;
            one.accepted.map(|accepted| accepted.age_ms.saturating_add(since_ms))
        };
        // A process without a roster sorts first, and need not wait.
        if all.iter().map(age_ms).min().flatten().is_some_and(|age_ms| age_ms < PAUSE_MS) {
            return Progress::Rest;
        }
        let since = match *earlier {
            Progress::Checking { since, .. } => since,
            _ => now,
        };
        if let Some(missing) = all.iter().position(|one| self.known(one.endpoint).asked_at < since) {
            return Progress::Checking { since, missing };
        }
        let epoch = latest.map_or(0, |roster| roster.epoch).saturating_add(1);
        let entry = |one: &Present<'_>| {
            let kept = group.iter().find(|kept| kept.endpoint == one.endpoint);
            kept.map_or(Entry { process: one.process, since: epoch }, Confirmed::entry)
        };
        propose(Roster { epoch, entries: all.iter().map(entry).collect() })
    }
}
