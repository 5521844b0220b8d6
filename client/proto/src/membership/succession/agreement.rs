//! Finds the processes whose votes count together, and the earlier votes that those contradict.

use std::cmp::Reverse;

use crate::membership::join::{JoinReply, ProcessId, SetRecord};
use crate::membership::roster::{Entry, Roster};
use crate::membership::{Membership, is_in};
use crate::quorum::{EndpointId, EndpointSet};
use crate::time::Moment;
use crate::validity::VOTE_MS_MAX;

/// The process that answers as a member.
#[derive(Clone, Copy)]
pub(super) struct Present<'a> {
    pub(super) endpoint: EndpointId,
    /// The index of its member in the set.
    pub(super) member: usize,
    pub(super) reply: &'a JoinReply,
}

impl<'a> Present<'a> {
    pub(super) fn roster(&self) -> Option<&'a Roster> {
        self.reply.roster.as_ref().map(|accepted| &accepted.roster)
    }

    /// Whether the process is confirmed, and none of these members may have a lease with a predecessor that it has not waited for.
    pub(super) fn is_confirmed_beside(&self, witnesses: &[Present<'_>]) -> bool {
        let Some(own) = self.reply.roster.as_ref().filter(|own| own.is_confirmed) else { return false };
        let entry = own.roster.entries.get(self.member);
        !witnesses.iter().filter(|other| other.member != self.member).any(|other| {
            let Some(theirs) = &other.reply.roster else { return false };
            let is_heard = own.heard & other.bit() != 0 && theirs.roster.entries.get(self.member) == entry;
            let has_leases = theirs.outlasted_ms.get(self.member).is_some_and(|&ms| ms > 0);
            !is_heard && (has_leases || other.disputes(self.member, self.reply.process))
        })
    }

    /// Whether it counts another process as this member. One that has just restarted has only what an old record may say.
    pub(super) fn disputes(&self, member: usize, process: ProcessId) -> bool {
        let has_restarted = self.reply.lack.is_some() && self.reply.quarantine.is_some();
        let roster = self.roster().filter(|roster| roster.epoch > 0 || !has_restarted);
        let named = roster.and_then(|roster| roster.entries.get(member));
        named.is_some_and(|named| ![ProcessId::NOBODY, process].contains(&named.process))
    }

    /// Its member's bit in a confirmation. A record with too many members cannot be confirmed.
    pub(super) fn bit(&self) -> u16 {
        u32::try_from(self.member).ok().and_then(|member| 1_u16.checked_shl(member)).unwrap_or_default()
    }
}

/// A process whose entry is confirmed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Confirmed {
    pub(super) endpoint: EndpointId,
    pub(super) member: usize,
    pub(super) roster: Roster,
}

impl Confirmed {
    pub(super) fn entry(&self) -> Entry {
        self.roster.entries[self.member]
    }

    fn agrees_with(&self, other: &Self) -> bool {
        let knows = |one: &Self, other: &Self| one.roster.entries.get(other.member) == Some(&other.entry());
        self.member != other.member && knows(self, other) && knows(other, self)
    }
}

/// A process whose votes count, or may still be in a round.
#[derive(Clone, Debug)]
struct Voter {
    process: Confirmed,
    /// When its votes stopped counting.
    departure: Option<Moment>,
    /// The endpoints that have contradicted it since. The rounds that were pending then are guarded, and later ones lack it.
    contradicted_by: EndpointSet,
}

/// Whose votes count.
#[derive(Clone, Debug, Default)]
pub(super) struct Agreement {
    /// The largest group of endpoints that agree with each other.
    pub(super) agreeing: EndpointSet,
    /// The endpoints whose votes count. One is added only at its own reply, when the engine separates its votes from
    /// those that it contradicts.
    pub(super) voting: EndpointSet,
    /// The endpoints that the latest reply newly contradicts.
    pub(super) contradicted: EndpointSet,
    voters: Vec<Voter>,
}

impl Agreement {
    /// Handles the largest group after an endpoint's reply has arrived, or was forgotten.
    pub(super) fn follow(&mut self, now: Moment, endpoint: EndpointId, group: &[Confirmed]) {
        self.agreeing = group.iter().map(|process| process.endpoint).collect();
        let counts =
            |process: &&Confirmed| process.endpoint == endpoint || self.voting.contains(process.endpoint);
        let voting: Vec<&Confirmed> = group.iter().filter(counts).collect();
        self.voting = voting.iter().map(|process| process.endpoint).collect();

        for voter in self.voters.iter_mut().filter(|voter| !voting.contains(&&voter.process)) {
            voter.departure.get_or_insert(now);
        }
        self.voters.retain(|voter| voter.departure.is_none_or(|at| now < at.plus_ms(VOTE_MS_MAX.into())));
        self.contradicted = EndpointSet::EMPTY;
        let is_known = |own: &Confirmed| {
            self.voters.iter().any(|voter| voter.process == *own && voter.departure.is_none())
        };
        let Some(own) = group.iter().find(|own| own.endpoint == endpoint && !is_known(own)) else { return };
        // Its earlier votes are those of the same entry, with the same locks.
        self.voters
            .retain(|voter| (voter.process.endpoint, voter.process.entry()) != (endpoint, own.entry()));
        for Voter { process, contradicted_by, .. } in &mut self.voters {
            if process.endpoint != endpoint
                && !process.agrees_with(own)
                && !contradicted_by.contains(endpoint)
            {
                contradicted_by.insert(endpoint);
                self.contradicted.insert(process.endpoint);
            }
        }
        self.voters.push(Voter {
            process: own.clone(),
            departure: None,
            contradicted_by: EndpointSet::EMPTY,
        });
    }
}

impl Membership {
    /// Whether any member has given this process up for good.
    pub(super) fn is_barred(&self, process: ProcessId) -> bool {
        self.replies().any(|(_, reply)| reply.barred.contains(&process))
    }

    /// The processes that answer as members, and are neither barred nor replaced.
    pub(super) fn present<'a>(&'a self, record: &'a SetRecord) -> impl Iterator<Item = Present<'a>> + Clone {
        (0..self.addresses.len()).filter_map(EndpointId::from_index).filter_map(move |endpoint| {
            let reply =
                self.reply(endpoint).filter(|reply| is_in(reply, record.set) && reply.voter.is_some())?;
            let is_replaced = reply.record.as_ref()?.generation_of(reply.id) < record.generation_of(reply.id);
            let member =
                record.place_of(reply.id).filter(|_| !is_replaced && !self.is_barred(reply.process))?;
            Some(Present { endpoint, member, reply })
        })
    }

    /// Whether a client asks this process to accept rosters. If not, the others must not wait for it.
    pub(super) fn takes_part(&self, one: &Present<'_>, record: &SetRecord) -> bool {
        let is_fit = || {
            self.obstacle(one.endpoint, one.reply).is_none()
                && self.clock_error(one.endpoint).is_none()
                && self.misplaced(one.endpoint, one.reply, record).is_none()
                && !(one.reply.is_inherited && self.needs_operator)
        };
        self.answers(one.endpoint) && (record.failovers || is_fit())
    }

    /// The largest group of confirmed processes that agree with each other.
    pub(super) fn largest_group(&self, record: &SetRecord) -> Vec<Confirmed> {
        // The word of any other could keep a process out for ever, because nobody would ask it to accept that one. In a
        // set for failovers, every member has had its say before a confirmation.
        let is_witness = |one: &Present<'_>| {
            !record.failovers && self.takes_part(one, record) && self.is_at_home(one.endpoint)
        };
        let witnesses = Vec::from_iter(self.present(record).filter(is_witness));
        let confirmed = |one @ Present { endpoint, member, reply }: Present<'_>| {
            let roster = one
                .roster()
                .filter(|_| one.is_confirmed_beside(&witnesses) && !self.may_be_copy(endpoint))?;
            let is_own = roster.entries.get(member)?.process == reply.process;
            is_own.then(|| Confirmed { endpoint, member, roster: roster.clone() })
        };
        let mut all: Vec<Confirmed> = self.present(record).filter_map(confirmed).collect();
        all.sort_by_key(|process| (self.known(process.endpoint).is_down, Reverse(process.roster.epoch)));
        let group_of = |first| {
            let mut group: Vec<&Confirmed> = vec![first];
            for process in &all {
                if group.iter().all(|other| other.agrees_with(process)) {
                    group.push(process);
                }
            }
            group
        };
        let rank = |group: &Vec<&Confirmed>| {
            // The last reply of a member that is down must not keep out a process that the others have accepted.
            let answering = group.iter().filter(|process| self.answers(process.endpoint)).count();
            (
                answering <= record.members.len() / 2,
                Reverse(group.len()),
                (!record.failovers).then(|| self.doubts(record, group)),
            )
        };
        all.iter().map(group_of).min_by_key(rank).into_iter().flatten().cloned().collect()
    }

    /// What speaks against a group of an ordinary set. A member that was silent may have granted leases with a process that the
    /// others have given up. So its word wins until it has accepted the new one.
    fn doubts(&self, record: &SetRecord, group: &[&Confirmed]) -> (usize, u32) {
        let disputed = |one: Present<'_>| {
            group.iter().filter(|own| one.disputes(own.member, own.entry().process)).count()
        };
        let disputes = self.present(record).map(disputed);
        let entered = group.iter().map(|process| process.entry().since);
        // Without a majority, only a roster vouches for a process.
        let newness = if group.len() > record.members.len() / 2 {
            entered.max()
        } else {
            entered.map(|since| (since == 0).into()).max()
        };
        (disputes.sum(), newness.unwrap_or_default())
    }
}
