//! Detects lost data, by comparing the record in memory with the one in the data: `settle.lua` in Rust.

use super::inspection::{INSPECTION_US, LibraryMemory, Server};
use super::keyspace::Keyspace;
use super::record::{AdmissionRecord, quarantine_for_ms};
use crate::Space;
use crate::membership::join::MemberId;
use crate::validity::TTL_MS_MAX;

impl LibraryMemory {
    /// Whether the record in memory equals the one in the data, and the server was checked recently.
    pub(super) fn is_settled(&self, keys: &Keyspace, space: &Space, now_us: u64) -> bool {
        let is_recent =
            self.inspected_us.is_some_and(|at_us| at_us <= now_us && now_us - at_us < INSPECTION_US);
        let found = record_in(keys, space, now_us);
        is_recent && self.spaces.get(space).is_some_and(|admission| found == Some(&admission.record))
    }

    /// Compares the record in memory with the one in the data. If they differ, starts a quarantine and
    /// returns its reason.
    pub(super) fn settle(
        &mut self,
        keys: &mut Keyspace,
        server: Server,
        space: &Space,
        now_us: u64,
    ) -> Option<&'static str> {
        self.inspect(server, now_us);
        let found = record_in(keys, space, now_us).map(str::to_owned);
        let known = self.spaces.get(space);
        let mut reason = None;
        let history = Some(server.history);
        // The memory makes up for missing keys, but not for the votes of a process that was the primary meanwhile.
        if found.is_none() && known.is_some_and(|known| known.history == history && !known.is_declared) {
            let witness = self.random_id();
            let admission = self.admission(space);
            admission.handle_loss();
            admission.witness = witness;
            admission.write(keys, space, now_us);
            admission.votes.tokens.compare_mark(keys, space, now_us);
        } else if found.is_none() || found.as_ref() != known.map(|admission| &admission.record) {
            // In a set for failovers, another process may have written the record, and knows better.
            let yields = |known: &AdmissionRecord| {
                found
                    .as_ref()
                    .is_some_and(|found| known.is_for_failovers() || found.contains("members=failovers;"))
            };
            let votes = known.map(|known| known.votes.clone()).unwrap_or_default();
            let known = known.filter(|known| !yields(known));
            let why = match (known, &found) {
                (Some(_), Some(_)) => "older data returned",
                (Some(known), None) if known.history == history => "its record was evicted or deleted",
                (Some(_), None) => {
                    "its record was evicted or deleted while its replication id changed, as after a failover, or a backup by \
                     redis-cli --rdb"
                }
                (None, Some(_)) => "it restarted, or its data was replaced",
                (None, None) => "it has no record of earlier votes",
            };
            let is_precaution = known.is_none() && found.is_none();
            let is_new = known.is_none();
            let mut admission = match known {
                Some(admission) => admission.clone(),
                None => {
                    let read = found.as_deref().and_then(|text| AdmissionRecord::parse(text, now_us));
                    let mut read = read.unwrap_or_else(|| AdmissionRecord::blank(MemberId::new(0)));
                    read.draw_process(self.random_bits());
                    (read.voted_us, read.votes) = (now_us, votes);
                    read.is_promoted = server.promotions > 0;
                    // Without a set, the server gets a new identity. Requests meant for the endpoint that its
                    // data came from must not reach it.
                    if read.set.is_none() {
                        read.id = self.random_id();
                    }
                    read.start_roster(now_us);
                    if read.voter.is_some() {
                        read.begin_copying(now_us);
                    }
                    read
                }
            };
            // A replica may have missed any number of later sets, also the one that is made for failovers. A record of a set
            // that had not started does not tell in which set the server has voted since.
            let is_doubtful = is_new && server.promotions > 0 || admission.voter.is_none();
            let ttl_ms = if is_doubtful { TTL_MS_MAX } else { admission.ttl_ms() };
            // A new process in a set for failovers votes only when it is confirmed, and waits from then.
            let (is_successor, is_ordinary) =
                (is_new && admission.voter.is_some(), !admission.is_for_failovers());
            if is_successor && is_ordinary {
                admission.wait_for_memory(now_us, quarantine_for_ms(ttl_ms), why);
            } else if !is_successor && admission.start_quarantine(now_us, ttl_ms, why) && is_precaution {
                admission.mark_precaution();
            }
            // Only a process that has been a replica since another one wrote the record has inherited it.
            let promotion = self.promotion_id(server);
            let is_inherited = admission.promotion.replace(promotion).is_some_and(|last| last != promotion);
            if is_inherited && server.promotions > 0 && is_successor && is_ordinary {
                admission.inherited_until_us = admission.quarantine_until_us;
            }
            admission.is_unknown = admission.set.is_none();
            admission.is_declared = false;
            admission.noticed_us = now_us;
            admission.witness = self.random_id();
            admission.write(keys, space, now_us);
            admission.votes.tokens.compare_mark(keys, space, now_us);
            self.spaces.insert(space.clone(), admission);
            reason = Some(why);
        }
        self.admission(space).history = history;
        reason
    }
}

/// The record in the data, if the key holds a string.
fn record_in<'a>(keys: &'a Keyspace, space: &Space, now_us: u64) -> Option<&'a str> {
    keys.text(&space.member_key(), now_us / 1_000)
}
