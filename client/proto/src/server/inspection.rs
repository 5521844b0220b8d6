//! The memory of the function library, and its regular inspection of the server: `inspection.lua` in Rust.

use std::collections::{BTreeMap, BTreeSet};

use super::record::AdmissionRecord;
use crate::Space;
use crate::membership::join::MemberId;

/// How long the last inspection of the server's state remains valid.
pub(super) const INSPECTION_US: u64 = 100_000;
/// How often it frees the wait queues that nobody asks about.
const SWEEP_US: u64 = 1_000_000;

/// The trouble of a server with a replica, and the remedy.
const REPLICA: &str = "it has a replica, which would vote a second time if it were promoted: detach it (REPLICAOF NO ONE on \
     the replica), or run `leasehold members failovers on`";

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
    /// Its `maxmemory`, if it has one.
    pub(super) max_bytes: Option<usize>,
    /// The number of keys evicted since the server started.
    pub(super) evicted_keys: u64,
    /// How often the server was promoted from replica to master.
    pub(super) promotions: u64,
    /// How often its replication id has changed. Unlike the trace of a promotion, that is never undone.
    pub(super) history: u64,
}

/// The memory of the library. A restart loses it.
#[derive(Clone, Debug)]
pub(super) struct LibraryMemory {
    pub(super) spaces: BTreeMap<Space, AdmissionRecord>,
    pub(super) inspected_us: Option<u64>,
    /// Why the server may not vote until an operator changes it, and what to change.
    pub(super) trouble: Option<&'static str>,
    /// The server as of the last inspection.
    pub(super) seen: Server,
    /// The spaces in which this process has written a lock.
    pub(super) voted: BTreeSet<Space>,
    /// When the wait queues were last swept.
    swept_us: u64,
    incarnation: u64,
    /// The number of ids that were drawn.
    drawn: u64,
}

impl LibraryMemory {
    pub(super) fn new(incarnation: u64) -> Self {
        Self {
            spaces: BTreeMap::new(),
            inspected_us: None,
            trouble: None,
            seen: Server::default(),
            voted: BTreeSet::new(),
            swept_us: 0,
            incarnation,
            drawn: 0,
        }
    }

    /// Why the server may not vote in a space until an operator changes it, as of the last inspection.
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

    pub(super) fn inspect(&mut self, server: Server, now_us: u64) {
        if server.promotions != self.seen.promotions {
            self.spaces.clear();
        }
        if let Some(at_us) = self.inspected_us
            && now_us < at_us
        {
            self.spaces.values_mut().for_each(|admission| admission.set_back(at_us - now_us));
        }
        self.sweep_queues(now_us);
        let has_lost = server.evicted_keys != self.seen.evicted_keys;
        self.seen = server;
        self.trouble = (server.role == Role::MasterWithReplicas).then_some(REPLICA);
        for admission in self.spaces.values_mut() {
            if has_lost {
                admission.handle_loss();
            }
            admission.votes.sweep(now_us);
            admission.votes.tokens.fold(now_us);
        }
        self.inspected_us = Some(now_us);
    }

    /// What the wait queues of all spaces take.
    fn queue_bytes(&self) -> usize {
        self.spaces.values().map(|admission| admission.queues.bytes()).sum()
    }

    fn sweep_queues(&mut self, now_us: u64) {
        if self.queue_bytes() > 0 && now_us.abs_diff(self.swept_us) >= SWEEP_US {
            self.spaces.values_mut().for_each(|admission| admission.queues.sweep(now_us));
            self.swept_us = now_us;
        }
    }

    /// Names the last promotion of this process. Zero if there was none.
    pub(super) const fn promotion_id(&self, server: Server) -> u64 {
        if server.promotions == 0 { 0 } else { self.incarnation.wrapping_add(server.promotions << 24) }
    }

    /// An id that is unique among the servers of a set, including their earlier processes.
    pub(super) fn random_id(&mut self) -> MemberId {
        MemberId::new(self.random_bits())
    }

    pub(super) fn random_bits(&mut self) -> u64 {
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
