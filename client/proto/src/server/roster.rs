//! Brings a new process into the rosters: `roster.lua` in Rust.

use std::sync::Arc;

use super::addresses::add_address;
use super::entries::{ALL_HEARD, Entries};
use super::record::{AdmissionRecord, QUARANTINE_MS_MAX, QUARANTINE_MS_MIN, outlasting_ms};
use crate::membership::join::{MemberId, ProcessId};
use crate::membership::roster::{Confirmation, Entry, Roster};

impl AdmissionRecord {
    pub(super) fn accepts(&self, roster: &Roster) -> bool {
        let (ids, current) = (self.member_ids(), self.roster.as_ref().map(|own| &own.roster));
        let own = self.place_of(self.id).and_then(|at| roster.entries.get(at));
        let is_barred = |(at, entry): (usize, &Entry)| {
            let is_kept = *entry == Entry::NONE || current.is_some_and(|own| own.entries[at] == *entry);
            !is_kept && self.is_barred(ids[at], entry.process)
        };
        self.voter.is_some()
            && roster.entries.len() == ids.len()
            && own.is_some_and(|own| own.process == self.process)
            && roster.may_follow(self.process, current)
            && !roster.entries.iter().enumerate().any(is_barred)
    }

    pub(super) fn take_roster(&mut self, roster: &Roster, now_us: u64) {
        let (ids, is_entering) = (self.member_ids(), roster.is_entered_by(self.process));
        let own = self.roster.get_or_insert_with(|| Entries::new(ids.len(), now_us));
        (own.roster.epoch, own.proposed_us) = (roster.epoch, now_us);
        if is_entering {
            (own.is_confirmed, own.heard) = (false, 0);
        }
        let pairs = own.roster.entries.clone().into_iter().zip(roster.entries.iter().copied()).enumerate();
        for (at, (earlier, entry)) in pairs.filter(|(_, (old, new))| new != old && *new != Entry::NONE) {
            // What a new process has is no evidence: it may come from an old record.
            if !(is_entering && self.counted_us == 0) && earlier.process != entry.process {
                self.bar(earlier.process);
            }
            self.set_entry(at, entry, now_us);
            if !self.is_for_failovers() && ids[at] != self.id {
                self.peers.set_process(ids[at], entry.process);
            }
        }
        self.view += 1;
    }

    /// Gives up a member's process, whose place an operator has given to another server.
    pub(super) fn vacate(&mut self, id: MemberId, now_us: u64) {
        if !self.is_for_failovers() {
            self.peers.clear(id);
        }
        if let Some(at) = self.place_of(id) {
            self.set_entry(at, Entry::NONE, now_us);
        }
        self.view += 1;
    }

    /// Notes a further address of a member, if this is its process.
    pub(super) fn locate(&mut self, id: MemberId, process: ProcessId, address: &Arc<str>) {
        let entry = self.roster.as_ref().zip(self.place_of(id)).map(|(own, at)| own.roster.entries[at]);
        if (id, process) == (self.id, self.process) && self.voter.is_some() {
            add_address(&mut self.home, address);
        } else if entry.is_some_and(|entry| entry.process == process) {
            self.peers.add_address(id, address);
        }
    }

    /// How long a lease may last that has a vote of this member, if this process is confirmed.
    pub(super) fn votes_left_ms(&self, now_us: u64) -> u64 {
        let locks_until_us = self.votes.locks.until_us.max(self.votes.graces.until_us);
        let locks_ms = locks_until_us.saturating_sub(now_us).div_ceil(1_000).min(self.ttl_ms().into());
        self.quarantine_left_ms(now_us).max(if locks_ms > 0 { outlasting_ms(locks_ms) } else { 0 })
    }

    pub(super) fn confirm(&mut self, confirmation: &Confirmation, now_us: u64) {
        let Confirmation { epoch, wait_ms, rest_ms, heard, .. } = *confirmation;
        let heard = if self.is_for_failovers() { ALL_HEARD } else { heard };
        let is_news =
            |own: &&mut Entries| own.roster.epoch == epoch && (!own.is_confirmed || heard & !own.heard != 0);
        let Some(own) = self.roster.as_mut().filter(is_news) else { return };
        (own.is_confirmed, own.heard) = (true, own.heard | heard);
        let wait_ms = wait_ms.unwrap_or(u64::MAX).min(QUARANTINE_MS_MAX);
        if self.is_for_failovers() {
            // The first roster of the processes that accepted the set has no predecessors.
            if self.is_founder && epoch == 1 {
                return;
            }
            let reason = "it is a new primary, and the old one may have granted leases";
            self.wait_for_memory(now_us, wait_ms.max(QUARANTINE_MS_MIN), reason);
        } else if wait_ms > 0 {
            let reason = match self.quarantine_left_ms(now_us) {
                0 => "another server had its place, and may have granted leases",
                _ => self.quarantine_reason,
            };
            self.wait_for_memory(now_us, wait_ms, reason);
        }
        if self.counted_us == 0 {
            self.wait_with_others(now_us, rest_ms.min(QUARANTINE_MS_MAX));
        }
        if self.lack.is_some() || self.is_for_failovers() || wait_ms > 0 {
            self.begin_copying(now_us);
        }
    }
}
