//! The state that the function library keeps in memory, and the witness that detects lost data. This is
//! `{server,settle,join}.lua` in Rust.

use std::collections::BTreeMap;

use super::keyspace::Keyspace;
use super::library::LIBRARY_VERSION;
pub(super) use super::record::AdmissionRecord;
use super::record::QUARANTINE_MS_MAX;
use crate::membership::join::{JoinReply, JoinRequest, MemberId, ProcessId, Quarantine};
use crate::membership::roster::AcceptedRoster;
use crate::trouble::Trouble;
use crate::validity::TTL_MS_MAX;
use crate::{LeaseName, Space};

/// How long the last check of the server's state remains valid.
const LOOK_US: u64 = 100_000;

/// A server's role in replication.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// A master without replicas.
    #[default]
    Master,
    /// A master with replicas.
    MasterWithReplicas,
    /// A replica.
    Replica,
}

/// The facts that the library reads with `INFO`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Server {
    pub(super) role: Role,
    /// Whether the server evicts keys when its memory is full.
    pub(super) may_evict: bool,
    /// The number of keys evicted since the server started.
    pub(super) evicted_keys: u64,
    /// How often the server was promoted from replica to master.
    pub(super) promotions: u64,
}

/// The memory of the library. A restart loses it.
#[derive(Clone, Debug)]
pub(super) struct LibraryMemory {
    spaces: BTreeMap<Space, AdmissionRecord>,
    looked_at_us: Option<u64>,
    /// Why the server may not vote until an operator changes it, and what to change.
    trouble: Option<&'static str>,
    /// The server as of the last check.
    seen: Server,
    incarnation: u64,
    /// The number of ids that were drawn.
    drawn: u64,
}

impl LibraryMemory {
    pub(super) fn new(incarnation: u64) -> Self {
        let spaces = BTreeMap::new();
        Self { spaces, looked_at_us: None, trouble: None, seen: Server::default(), incarnation, drawn: 0 }
    }

    /// Why the server may not vote in a space until an operator changes it, as of the last check.
    pub(super) fn trouble(&self, space: &Space) -> Option<&'static str> {
        self.trouble.filter(|_| !self.peek(space).is_some_and(AdmissionRecord::is_for_failovers))
    }

    /// The admission of a space that has been settled.
    pub(super) fn admission(&mut self, space: &Space) -> &mut AdmissionRecord {
        self.spaces.get_mut(space).expect("a settled space has an admission")
    }

    /// The admission of a space, if it has been settled since the server started.
    pub(super) fn peek(&self, space: &Space) -> Option<&AdmissionRecord> {
        self.spaces.get(space)
    }

    pub(super) fn peek_mut(&mut self, space: &Space) -> Option<&mut AdmissionRecord> {
        self.spaces.get_mut(space)
    }

    /// Whether the record in memory equals the one in the data, the server was checked recently, and it has evicted nothing since.
    pub(super) fn is_settled(&self, keys: &Keyspace, server: Server, space: &Space, now_us: u64) -> bool {
        if self.seen.may_evict && server.evicted_keys != self.seen.evicted_keys {
            return false;
        }
        let is_recent = self.looked_at_us.is_some_and(|at_us| at_us <= now_us && now_us - at_us < LOOK_US);
        let found = record_in(keys, space, now_us);
        is_recent && self.spaces.get(space).is_some_and(|admission| found == Some(&admission.record))
    }

    fn look(&mut self, server: Server, now_us: u64) {
        if server.promotions != self.seen.promotions {
            self.spaces.clear();
        }
        if let Some(at_us) = self.looked_at_us
            && now_us < at_us
        {
            self.spaces.values_mut().for_each(|admission| admission.set_back(at_us - now_us));
        }
        if server.evicted_keys != self.seen.evicted_keys {
            for admission in self.spaces.values_mut() {
                let reason = "keys were evicted, because its memory is full";
                admission.start_quarantine(now_us, admission.ttl_ms().max(1), reason);
            }
        }
        self.seen = server;
        self.trouble = match server.role {
            Role::MasterWithReplicas => Some(
                "it has a replica, which would vote a second time if it were promoted: detach it (REPLICAOF NO ONE on the \
                 replica), or run `leasehold members failovers on`, or on new servers `leasehold members new --failovers`",
            ),
            _ => None,
        };
        for admission in self.spaces.values_mut() {
            if now_us >= admission.queue_until_us {
                admission.queued.clear();
            }
            admission.update_plain();
        }
        self.looked_at_us = Some(now_us);
    }

    /// Whether a single release can skip reading the clock and the record.
    pub(super) fn releases_at_once(&self, space: &Space, voter: &str, name: &LeaseName) -> bool {
        let is_plain = |admission: &AdmissionRecord| {
            admission.voter() == Some(voter)
                && self.looked_at_us.is_some_and(|at_us| at_us >= admission.plain_from_us)
                && !admission.queued.contains_key(name)
        };
        self.spaces.get(space).is_some_and(is_plain)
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
        self.look(server, now_us);
        let found = record_in(keys, space, now_us).map(str::to_owned);
        let known = self.spaces.get(space);
        let mut reason = None;
        if found.is_none() || found.as_ref() != known.map(|admission| &admission.record) {
            // In a set for failovers, another process may have written the record, and knows better.
            let yields = |known: &AdmissionRecord| {
                found
                    .as_ref()
                    .is_some_and(|found| known.is_for_failovers() || found.contains("members=failovers;"))
            };
            let known = known.filter(|known| !yields(known));
            let why = match (known, &found) {
                (Some(_), Some(_)) => "older data returned",
                (Some(_), None) => "its data was deleted",
                (None, Some(_)) => "it restarted, or its data was replaced",
                (None, None) => "it has no record of earlier votes",
            };
            let is_precaution = known.is_none() && found.is_none();
            let mut admission = match known {
                Some(admission) => admission.clone(),
                None => {
                    let read = found.as_deref().and_then(|text| AdmissionRecord::parse(text, now_us));
                    let mut read = read.unwrap_or_else(|| AdmissionRecord::blank(MemberId::new(0)));
                    read.process = ProcessId::new(self.random_bits());
                    read.voted_us = now_us;
                    // Without a set, the server gets a new identity. Requests meant for the endpoint that its
                    // data came from must not reach it.
                    if read.set.is_none() {
                        read.id = self.random_id();
                    }
                    read
                }
            };
            let ttl_ms = admission.ttl_ms();
            if admission.start_quarantine(now_us, if ttl_ms > 0 { ttl_ms } else { TTL_MS_MAX }, why) {
                admission.is_precaution = is_precaution;
            }
            admission.is_unknown = admission.set.is_none();
            admission.witness = self.random_id();
            admission.write(keys, space, now_us);
            self.spaces.insert(space.clone(), admission);
            reason = Some(why);
        }
        reason
    }

    /// Handles a membership request. A request that does not apply to this endpoint changes nothing.
    pub(super) fn join(
        &mut self,
        keys: &mut Keyspace,
        space: &Space,
        request: &JoinRequest,
        now_us: u64,
    ) -> JoinReply {
        let blank = match request {
            JoinRequest::Forget | JoinRequest::Abandon { .. } | JoinRequest::Leave { .. } => self.random_id(),
            _ => MemberId::new(0),
        };
        let successor = match request {
            JoinRequest::Accept { record, .. } | JoinRequest::Return { record, .. } if record.failovers => {
                Some(ProcessId::new(self.random_bits()))
            }
            _ => None,
        };
        let trouble = self.trouble;
        let admission = self.admission(space);
        let set = admission.set.as_ref().map(|record| record.set);
        match request {
            JoinRequest::Accept { id, record } => {
                let may_leave = set.is_none_or(|set| record.from.contains(&set));
                if admission.id == *id && set != Some(record.set) && may_leave {
                    admission.enter(record, successor, true);
                    admission.voter = None;
                    admission.write(keys, space, now_us);
                }
            }
            JoinRequest::Return { now, id, record } if admission.id == *now && set.is_none() => {
                admission.id = *id;
                admission.enter(record, successor, false);
                if admission.is_unknown && record.from.is_empty() {
                    admission.quarantine_until_us = 0;
                }
                admission.start_quarantine(now_us, record.ttl_ms, "it lost its data");
                admission.start(keys, space, now_us);
            }
            JoinRequest::Start { set: started, quarantine_ms }
                if set == Some(*started) && admission.voter.is_none() =>
            {
                let is_first = admission.set.as_ref().is_some_and(|record| record.from.is_empty());
                if *quarantine_ms > 0 && is_first {
                    let reason = "a member of its set has no record of earlier votes";
                    admission.is_precaution |= admission.hold_votes(now_us, (*quarantine_ms).into(), reason);
                    admission.is_unknown = true;
                } else if *quarantine_ms > 0 {
                    admission.start_quarantine(now_us, *quarantine_ms, "its set took the place of another");
                }
                admission.start(keys, space, now_us);
            }
            JoinRequest::Abandon { set: left } if admission.may_abandon(*left) => {
                admission.leave(keys, space, now_us, blank);
            }
            JoinRequest::Introduce { set: introduced, processes } if set == Some(*introduced) => {
                let voted_us = admission.voted_us;
                let ttl_ms = admission.ttl_ms();
                for introduction in processes {
                    if admission.id != introduction.id && admission.has_member(introduction.id) {
                        admission.peers.introduce(introduction, voted_us, ttl_ms, now_us);
                    }
                }
                admission.write(keys, space, now_us);
            }
            JoinRequest::Hold { process, quarantine_ms }
                if admission.process == *process && set.is_some() =>
            {
                let reason = "another server had its place, and may still vote";
                admission.hold_votes(now_us, u64::from(*quarantine_ms).min(QUARANTINE_MS_MAX), reason);
                admission.write(keys, space, now_us);
            }
            JoinRequest::Leave { process } if admission.process == *process && set.is_some() => {
                let reason = "it had the data of another member";
                admission.start_quarantine(now_us, admission.ttl_ms(), reason);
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
            JoinRequest::Confirm { process, epoch } if admission.process == *process => {
                admission.confirm(*epoch, now_us);
            }
            JoinRequest::DeclareNew if admission.is_unknown => {
                admission.quarantine_until_us = 0;
                admission.is_unknown = false;
                if admission.voter.is_some() {
                    admission.peers.change_view();
                    admission.write(keys, space, now_us);
                }
            }
            JoinRequest::Forget if set.is_some() => {
                let reason = "an operator made it forget its set";
                admission.start_quarantine(now_us, admission.ttl_ms(), reason);
                admission.leave(keys, space, now_us, blank);
            }
            _ => {}
        }
        let left_ms = admission.quarantine_left_ms(now_us);
        let (reason, is_precaution) = (admission.quarantine_reason.into(), admission.is_precaution);
        JoinReply {
            server_time_us: now_us,
            library_version: LIBRARY_VERSION,
            voter: admission.voter.as_deref().map(Into::into),
            id: admission.id,
            record: admission.set.clone(),
            quarantine: (left_ms > 0).then_some(Quarantine { left_ms, reason, is_precaution }),
            trouble: trouble.map(Trouble::from_library),
            process: Some(admission.process),
            peers: admission.peers.list(now_us),
            roster: admission.roster.clone().map(|(accepted, at_us)| {
                Box::new(AcceptedRoster { age_ms: now_us.saturating_sub(at_us) / 1_000, ..accepted })
            }),
            is_named: true,
        }
    }

    /// An id that is unique among the servers of a set, including their earlier processes.
    fn random_id(&mut self) -> MemberId {
        MemberId::new(self.random_bits())
    }

    fn random_bits(&mut self) -> u64 {
        self.drawn += 1;
        // The incarnation uses the upper 16 and the lower 24 of the 64 bits, and the counter those between.
        // The mixing below is a bijection, so results are unique.
        let mut bits = self.incarnation.wrapping_add(self.drawn << 24);
        for factor in [0xbf58_476d_1ce4_e5b9, 0x94d0_49bb_1331_11eb] {
            bits = (bits ^ (bits >> 30)).wrapping_mul(factor);
        }
        bits ^ (bits >> 31)
    }
}

/// The record in the data, if the key holds a string.
fn record_in<'a>(keys: &'a Keyspace, space: &Space, now_us: u64) -> Option<&'a str> {
    keys.text(&space.member_key(), now_us / 1_000).ok().flatten()
}
