//! Which processes this one votes with: `entries.lua` in Rust.

use super::catch_up::Copying;
use super::record::AdmissionRecord;
use crate::membership::join::{MemberId, ProcessId};
use crate::membership::page::{LAST_CURSOR, LATE_MS};
use crate::membership::roster::{AcceptedRoster, Entry, Roster};
use crate::quorum::ENDPOINTS_MAX;

pub(super) const ALL_HEARD: u16 = (1 << ENDPOINTS_MAX) - 1;
const BARRED_MAX: usize = 16;
/// After this time, short leases have ended, and the others have spread, so that their releases come here too.
pub(crate) const SETTLING_US: u64 = 100_000;

/// A process's roster.
#[derive(Clone, Debug)]
pub(super) struct Entries {
    pub(super) roster: Roster,
    pub(super) is_confirmed: bool,
    /// A bit for each member whose leases with the predecessors it has waited for, or copied.
    pub(super) heard: u16,
    pub(super) proposed_us: u64,
    /// For each member, until when a lease may last that this process has granted with one of its earlier processes.
    pub(super) outlasted_us: Vec<u64>,
}

impl Entries {
    pub(super) fn new(members: usize, now_us: u64) -> Self {
        let roster = Roster { epoch: 0, entries: vec![Entry::NONE; members] };
        Self { roster, is_confirmed: false, heard: 0, proposed_us: now_us, outlasted_us: vec![0; members] }
    }

    /// The roster in a reply.
    pub(super) fn accepted(&self, now_us: u64, votes_left_ms: u64) -> AcceptedRoster {
        let left_ms = |until_us: &u64| until_us.saturating_sub(now_us).div_ceil(1_000);
        AcceptedRoster {
            roster: self.roster.clone(),
            is_confirmed: self.is_confirmed,
            heard: self.heard,
            age_ms: now_us.saturating_sub(self.proposed_us) / 1_000,
            votes_left_ms: self.is_confirmed.then_some(votes_left_ms),
            outlasted_ms: self.outlasted_us.iter().map(left_ms).collect(),
        }
    }
}

impl AdmissionRecord {
    pub(super) fn member_ids(&self) -> Vec<MemberId> {
        self.set.iter().flat_map(|record| &record.members).map(|member| member.id).collect()
    }

    pub(super) fn place_of(&self, id: MemberId) -> Option<usize> {
        self.set.as_ref()?.place_of(id)
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.roster.as_ref().is_some_and(|own| own.is_confirmed)
    }

    /// Keeps a process out of an ordinary set for good.
    pub(super) fn bar(&mut self, process: ProcessId) {
        if process != ProcessId::NOBODY && !self.is_for_failovers() && !self.barred.contains(&process) {
            self.barred.insert(0, process);
            self.barred.truncate(BARRED_MAX);
        }
    }

    fn generation_of(&self, id: MemberId) -> u64 {
        self.set.as_ref().map_or(0, |record| record.generation_of(id).into())
    }

    pub(super) fn is_barred(&self, id: MemberId, process: ProcessId) -> bool {
        let generation = self.generation_of(id);
        self.barred.contains(&process) || generation > 0 && process.bits() >> 32 != generation
    }

    /// Makes this another process. The id of a replaced member's begins with the generation.
    pub(super) fn draw_process(&mut self, bits: u64) {
        self.process = ProcessId::new(match self.generation_of(self.id) {
            0 => bits,
            generation => generation << 32 | bits & u64::from(u32::MAX),
        });
    }

    /// Notes that this process lacks what the other members know. Whatever it has copied so far counts for nothing.
    pub(super) fn begin_copying(&mut self, now_us: u64) {
        let first = |id| if id == self.id { LAST_CURSOR } else { 0 };
        let cursors = Vec::from_iter(self.member_ids().into_iter().map(first));
        self.lack = (cursors.len() > 1).then(|| Copying::new(cursors, now_us + SETTLING_US));
        self.copying_until_us = if self.lack.is_some() { now_us + LATE_MS * 1_000 } else { 0 };
    }

    /// Gives a process that has just become a member its first roster. In a set for failovers it has none.
    pub(super) fn start_roster(&mut self, now_us: u64) {
        let ids = self.member_ids();
        let process = |id| if id == self.id { self.process } else { self.peers.process_of(id) };
        let entries = ids.iter().map(|&id| Entry { process: process(id), since: 0 }).collect();
        let first = Entries {
            roster: Roster { epoch: 0, entries },
            is_confirmed: true,
            ..Entries::new(ids.len(), now_us)
        };
        self.roster = Some(first).filter(|_| self.voter.is_some() && !self.is_for_failovers());
    }

    pub(super) fn set_entry(&mut self, at: usize, entry: Entry, now_us: u64) {
        // The margin is for the clocks of a holder and of the successor.
        let outlasted_us = self.counted_us + u64::from(self.ttl_ms()) * 1_020;
        let Some(own) = &mut self.roster else { return };
        let earlier = std::mem::replace(&mut own.roster.entries[at], entry).process;
        if ![ProcessId::NOBODY, entry.process].contains(&earlier) {
            own.outlasted_us[at] = own.outlasted_us[at].max(outlasted_us);
        }
        self.votes.tokens.seal();
        if self.lack.is_some() {
            self.begin_copying(now_us);
        }
    }
}
