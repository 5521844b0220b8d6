//! Accepts and confirms the rosters of a set for failovers: `roster.lua` in Rust.

use super::record::AdmissionRecord;
use crate::membership::roster::{AcceptedRoster, Roster};

impl AdmissionRecord {
    pub(super) fn accepts(&self, roster: &Roster) -> bool {
        let current = self.roster.as_ref().map(|(accepted, _)| &accepted.roster);
        self.is_for_failovers() && self.voter.is_some() && roster.may_follow(self.process, current)
    }

    pub(super) fn take_roster(&mut self, roster: &Roster, now_us: u64) {
        let was_confirmed = self.roster.as_ref().is_some_and(|(accepted, _)| accepted.is_confirmed);
        let is_confirmed = was_confirmed && !roster.is_entered_by(self.process);
        self.roster = Some((AcceptedRoster { roster: roster.clone(), is_confirmed, age_ms: 0 }, now_us));
        self.peers.change_view();
    }

    pub(super) fn confirm(&mut self, epoch: u32, now_us: u64) {
        let Some((accepted, _)) = self.roster.as_mut().filter(|(accepted, _)| accepted.roster.epoch == epoch)
        else {
            return;
        };
        let was_confirmed = std::mem::replace(&mut accepted.is_confirmed, true);
        if !(was_confirmed || self.is_founder && epoch == 1) {
            self.start_quarantine(
                now_us,
                self.ttl_ms(),
                "it is a new primary, and the old one may have granted leases",
            );
        }
    }
}
