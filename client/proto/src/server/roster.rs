//! Accepts and confirms the rosters of a set for failovers: `roster.lua` in Rust.

use super::record::{AdmissionRecord, QUARANTINE_MS_MAX, QUARANTINE_MS_MIN, outlasting_ms};
use crate::membership::roster::{AcceptedRoster, Roster};

impl AdmissionRecord {
    pub(super) fn accepts(&self, roster: &Roster) -> bool {
        let current = self.roster.as_ref().map(|(accepted, _)| &accepted.roster);
        self.is_for_failovers() && self.voter.is_some() && roster.may_follow(self.process, current)
    }

    pub(super) fn take_roster(&mut self, roster: &Roster, now_us: u64) {
        let was_confirmed = self.roster.as_ref().is_some_and(|(accepted, _)| accepted.is_confirmed);
        let is_confirmed = was_confirmed && !roster.is_entered_by(self.process);
        let accepted =
            AcceptedRoster { roster: roster.clone(), is_confirmed, age_ms: 0, votes_left_ms: None };
        self.roster = Some((accepted, now_us));
        self.peers.change_view();
    }

    /// How long a lease may last that has a vote of this member, if this process is confirmed.
    pub(super) fn votes_left_ms(&self, now_us: u64) -> u64 {
        let locks_until_us = self.votes.locks.until_us.max(self.votes.graces.until_us);
        let locks_ms = locks_until_us.saturating_sub(now_us).div_ceil(1_000).min(self.ttl_ms().into());
        self.quarantine_left_ms(now_us).max(if locks_ms > 0 { outlasting_ms(locks_ms) } else { 0 })
    }

    pub(super) fn confirm(&mut self, epoch: u32, wait_ms: Option<u64>, now_us: u64) {
        let Some((accepted, _)) = self.roster.as_mut().filter(|(accepted, _)| accepted.roster.epoch == epoch)
        else {
            return;
        };
        let was_confirmed = std::mem::replace(&mut accepted.is_confirmed, true);
        if !(was_confirmed || self.is_founder && epoch == 1) {
            let wait_ms = wait_ms.unwrap_or(u64::MAX).min(QUARANTINE_MS_MAX);
            let reason = "it is a new primary, and the old one may have granted leases";
            self.hold_votes(now_us, wait_ms.max(QUARANTINE_MS_MIN), reason);
        }
    }
}
