//! Requests about membership: `join.lua` in Rust.

use super::inspection::LibraryMemory;
use super::keyspace::Keyspace;
use super::library::LIBRARY_VERSION;
use super::record::{AdmissionRecord, QUARANTINE_MS_MAX, quarantine_for_ms};
use crate::Space;
use crate::membership::join::{JoinReply, JoinRequest, Loss, MemberId, Quarantine};
use crate::validity::TTL_MS_MAX;
use crate::wire::library_texts;

impl AdmissionRecord {
    /// Starts the longest quarantine if a server gives up a record whose TTL may not limit its earlier votes.
    fn doubt_record(&mut self, now_us: u64) {
        let Some(record) = &self.set else { return };
        let reason = match self.voter {
            None if !record.from.is_empty() => "its move to another set was interrupted",
            Some(_) if record.failovers && !self.is_confirmed() => {
                "it is a new primary, and may have missed a later set"
            }
            _ => return,
        };
        self.start_quarantine(now_us, TTL_MS_MAX, reason);
    }

    /// Waits for votes of which nobody has a record. A declaration ends this wait, unless a quarantine with another cause
    /// is running.
    fn take_precaution(&mut self, now_us: u64, lasts_ms: u64, reason: &'static str) {
        let is_alone = self.is_unknown || self.quarantine_left_ms(now_us) == 0;
        if self.hold_votes(now_us, lasts_ms, if is_alone { reason } else { self.quarantine_reason })
            && is_alone
        {
            self.mark_precaution();
        }
        self.is_unknown = is_alone;
    }

    /// A standby may have taken the address of a server with valid leases just now.
    fn doubt_address(&mut self, now_us: u64) {
        if !self.is_declared {
            self.take_precaution(now_us, QUARANTINE_MS_MAX, "it has no record of earlier votes");
        }
    }

    /// Starts the quarantine of a server that leaves a set in which it may have voted.
    fn outlast_set(&mut self, now_us: u64, reason: &'static str) {
        self.doubt_record(now_us);
        self.start_quarantine(now_us, self.ttl_ms(), reason);
        self.is_declared = false;
    }
}

impl LibraryMemory {
    /// Handles a membership request. A request that does not apply to this endpoint changes nothing.
    pub(super) fn join(&mut self, keys: &mut Keyspace, space: &Space, request: &JoinRequest, now_us: u64) {
        let drawn = match request {
            JoinRequest::Forget
            | JoinRequest::Abandon { .. }
            | JoinRequest::Leave { .. }
            | JoinRequest::Replace { .. }
            | JoinRequest::Withdraw
            | JoinRequest::Accept { .. }
            | JoinRequest::Return { .. } => self.random_bits(),
            _ => 0,
        };
        let (blank, has_voted) = (MemberId::new(drawn), self.voted.contains(space));
        let admission = self.admission(space);
        let set = admission.set.as_ref().map(|record| record.set);
        match request {
            JoinRequest::Accept { id, record } => {
                let may_leave = set.is_none_or(|set| record.from.contains(&set));
                if admission.id == *id && set != Some(record.set) && may_leave {
                    admission.doubt_record(now_us);
                    admission.enter(record, drawn, true);
                    admission.voter = None;
                    if record.from.is_empty() {
                        admission.doubt_address(now_us);
                    }
                    admission.write(keys, space, now_us);
                }
            }
            JoinRequest::Return { now, id, record, wait_ms } if admission.id == *now && set.is_none() => {
                admission.id = *id;
                admission.enter(record, drawn, false);
                if admission.is_unknown && wait_ms.is_some() {
                    admission.set_quarantined_until_us(0);
                }
                admission.begin_copying(now_us);
                // In a set for failovers, it waits when it is confirmed.
                if !record.failovers {
                    let reason = "it lost its data";
                    admission.wait_for_memory(now_us, quarantine_for_ms(record.ttl_ms), reason);
                    let wait_ms =
                        wait_ms.unwrap_or(if admission.is_declared { 0 } else { QUARANTINE_MS_MAX });
                    admission.wait_for_memory(now_us, wait_ms.min(QUARANTINE_MS_MAX), reason);
                }
                admission.is_unknown = false;
                admission.start(keys, space, now_us);
            }
            JoinRequest::Start { set: started, quarantine_ms }
                if set == Some(*started) && admission.voter.is_none() =>
            {
                let is_first = admission.set.as_ref().is_some_and(|record| record.from.is_empty());
                if *quarantine_ms > 0 && is_first {
                    let reason = if admission.is_declared {
                        "a member of its set has no record of earlier votes"
                    } else {
                        "it has no record of earlier votes"
                    };
                    admission.take_precaution(now_us, (*quarantine_ms).into(), reason);
                } else if *quarantine_ms > 0 {
                    admission.start_quarantine(now_us, *quarantine_ms, "its set took the place of another");
                }
                admission.start(keys, space, now_us);
            }
            JoinRequest::Abandon { set: left } if admission.may_abandon(*left) => {
                admission.leave(keys, space, now_us, blank);
            }
            JoinRequest::Locate { id, process, address } => {
                admission.locate(*id, *process, address);
                admission.write(keys, space, now_us);
            }
            JoinRequest::Replace { set: changed, member, generation }
                if set == Some(*changed) && admission.voter.is_some() =>
            {
                let is_changed =
                    admission.set.as_mut().is_some_and(|record| record.replace(member, *generation));
                if is_changed && member.id == admission.id {
                    admission.outlast_set(now_us, "an operator has given its place to another server");
                    admission.leave(keys, space, now_us, blank);
                } else if is_changed {
                    admission.vacate(member.id, now_us);
                    admission.write(keys, space, now_us);
                }
            }
            JoinRequest::Loaded { process }
                if admission.process == *process && admission.uncopied_until_us <= now_us =>
            {
                admission.uncopied_job_us = 0;
            }
            JoinRequest::Leave { process } if admission.process == *process && set.is_some() => {
                admission.outlast_set(now_us, "it had the data of another member, or of an earlier set");
                admission.leave(keys, space, now_us, blank);
            }
            JoinRequest::Distrust { set: distrusted } if set == Some(*distrusted) => {
                let reason = "its clock ran or was set beyond the drift bound";
                admission.start_quarantine(now_us, admission.ttl_ms(), reason);
            }
            JoinRequest::Propose(roster) if admission.accepts(roster) => {
                admission.take_roster(roster, now_us);
                admission.write(keys, space, now_us);
            }
            JoinRequest::Confirm(confirmation) if admission.process == confirmation.process => {
                admission.confirm(confirmation, now_us);
            }
            JoinRequest::Recall if set.is_none() => {
                if std::mem::take(&mut admission.is_declared) {
                    admission.doubt_address(now_us);
                }
                admission.is_recalled = true;
            }
            JoinRequest::DeclareNew if !admission.is_promoted && !admission.is_recalled => {
                admission.is_declared = admission.voter.is_none();
                if !has_voted && std::mem::take(&mut admission.is_unknown) {
                    admission.set_quarantined_until_us(0);
                    if admission.voter.is_some() {
                        admission.view += 1;
                        admission.write(keys, space, now_us);
                    }
                }
            }
            JoinRequest::Withdraw if admission.is_declared => {
                admission.is_declared = false;
                // A first set that it has accepted could start at any later time, without a wait.
                if set.is_some_and(|set| admission.may_abandon(set)) {
                    admission.leave(keys, space, now_us, blank);
                }
                admission.doubt_address(now_us);
            }
            JoinRequest::Forget if set.is_some() => {
                admission.outlast_set(now_us, "an operator made it forget its set");
                admission.leave(keys, space, now_us, blank);
            }
            _ => {}
        }
    }

    /// The reply to a membership request, whose caller may have got the turn to carry pages.
    pub(super) fn describe(&self, space: &Space, has_turn: bool, now_us: u64) -> JoinReply {
        let (admission, trouble, has_voted) = (&self.spaces[space], self.trouble, self.voted.contains(space));
        let left_ms = admission.quarantine_left_ms(now_us);
        let (reason, is_precaution) = (admission.quarantine_reason.into(), admission.is_precaution);
        JoinReply {
            server_time_us: now_us,
            library_version: LIBRARY_VERSION,
            voter: admission.voter.as_deref().map(Into::into),
            id: admission.id,
            record: admission.set.clone(),
            quarantine: (left_ms > 0).then_some(Quarantine { left_ms, reason, is_precaution }),
            trouble: trouble.map(library_texts::trouble),
            process: admission.process,
            peers: admission.peers.list(),
            home: admission.home.clone(),
            has_counted: admission.counted_us > 0,
            roster: (admission.roster.as_ref())
                .map(|own| Box::new(own.accepted(now_us, admission.votes_left_ms(now_us)))),
            barred: admission.barred.clone(),
            lack: admission.lack.as_ref().map(|lack| lack.lack(has_turn, now_us)),
            page: None,
            has_voted: has_voted || admission.is_promoted || admission.is_recalled,
            is_declared: admission.is_declared,
            is_promoted: admission.is_promoted,
            uncopied_start_ms: admission.uncopied_until_us.saturating_sub(now_us) / 1_000,
            is_recalled: admission.is_recalled,
            is_inherited: admission.voted_us < admission.inherited_until_us,
            other_sets: self.other_sets(space),
            other_database: self.other_database(space),
            last_loss: Some(Loss {
                reason: if admission.lost_job_us > admission.doubt_until_us() {
                    "keys were evicted or deleted"
                } else {
                    admission.quarantine_reason
                }
                .into(),
                noticed_ms: now_us.saturating_sub(admission.noticed_us) / 1_000,
            }),
            lists_locks: true,
            is_named: true,
            early_ns: 0,
        }
    }
}
