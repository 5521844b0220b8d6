//! Runs the operations of a batch: `batch.lua` in Rust. Each operation returns what the Lua function of the same name
//! returns, and reads and writes in the same order.

use std::collections::{BTreeSet, VecDeque};

use super::budget::Usage;
use super::inspection::{LibraryMemory, Server};
use super::keyspace::Keyspace;
use super::record::AdmissionRecord;
use crate::wire::operation::{Action, Notification, Operation, Reply};
use crate::{ClientId, LeaseName, OwnerId, Space};

/// The parts of a server that a batch reads and writes.
pub(super) struct Batch<'a> {
    pub(super) keys: &'a mut Keyspace,
    pub(super) notifications: &'a mut Notifications,
    pub(super) space: &'a Space,
    pub(super) admission: &'a mut AdmissionRecord,
    /// What the other spaces use of the memory.
    others: Usage,
    /// The spaces in which this process has written a lock.
    voted: &'a mut BTreeSet<Space>,
    /// Whether keys were evicted since the last inspection.
    pub(super) has_evicted: bool,
    /// Why the server may not vote. Releases still run.
    pub(super) trouble: Option<&'static str>,
    /// The server's clock, in whole milliseconds.
    pub(super) now_us: u64,
    pub(super) quarantine_ms: u64,
}

/// The lock and the caller of one operation.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) name: LeaseName,
    pub(super) lock: String,
    pub(super) owner: OwnerId,
}

/// Clients that listen, and notifications for them.
#[derive(Clone, Debug, Default)]
pub(super) struct Notifications {
    pub(super) listeners: BTreeSet<ClientId>,
    pub(super) unsent: VecDeque<(ClientId, Notification)>,
}

impl<'a> Batch<'a> {
    pub(super) fn new(
        keys: &'a mut Keyspace,
        notifications: &'a mut Notifications,
        space: &'a Space,
        library: &'a mut LibraryMemory,
        server: Server,
        now_us: u64,
    ) -> Self {
        let trouble = library.trouble(space);
        let others = library.spaces.iter().filter(|(other, _)| *other != space);
        let unused = Usage { max_bytes: library.seen.max_bytes, ..Usage::default() };
        let others = others.fold(unused, |usage, (_, admission)| admission.added_to(usage));
        let admission = library.spaces.get_mut(space).expect("a settled space has an admission");
        Self {
            keys,
            notifications,
            space,
            others,
            quarantine_ms: admission.quarantine_left_ms(now_us),
            admission,
            voted: &mut library.voted,
            has_evicted: server.evicted_keys != library.seen.evicted_keys,
            trouble,
            now_us,
        }
    }

    /// What all spaces use of the memory, except a queue that is taken out.
    pub(super) fn usage(&self) -> Usage {
        self.admission.added_to(self.others)
    }

    /// When a note ends that is written now.
    pub(super) fn end_us(&self, ttl_ms: impl Into<u64>) -> u64 {
        self.now_us + ttl_ms.into() * 1_000
    }

    pub(super) const fn left_ms(&self, end_us: u64) -> u64 {
        (end_us - self.now_us) / 1_000
    }

    /// Notes that the space's set has voted.
    pub(super) fn note_vote(&mut self) {
        if !self.voted.contains(self.space) {
            self.voted.insert(self.space.clone());
        }
    }

    pub(super) fn run(&mut self, Operation { name, owner, action }: &Operation) -> Reply {
        let target = Target { name: name.clone(), lock: self.space.lock_key(name), owner: *owner };
        if let Some(trouble) = self.trouble.filter(|_| *action != Action::Release) {
            return Reply::Refused(trouble.into());
        }
        if matches!(action, Action::Extend { .. } | Action::Restore { .. } | Action::Grace { .. })
            && let Some((reason, _)) = self.admission.votes.revocations.get(&owner.to_string(), self.now_us)
        {
            return Reply::Revoked(reason.clone());
        }
        let is_of_holder = matches!(
            action,
            Action::Extend { .. }
                | Action::Restore { .. }
                | Action::Grace { .. }
                | Action::RecordStart { .. }
        );
        if let Some(refusal) = self.dispute(&target).filter(|_| is_of_holder) {
            return refusal;
        }
        let ttl_ms_max = self.admission.ttl_ms();
        let outcome = match *action {
            Action::Acquire { ttl_ms, .. }
            | Action::AcquireOrWait { ttl_ms, .. }
            | Action::Extend { ttl_ms, .. }
            | Action::Restore { ttl_ms, .. }
            | Action::Grace { ttl_ms }
                if ttl_ms > ttl_ms_max =>
            {
                Err(Reply::TtlTooLong { max_ms: ttl_ms_max.into() })
            }
            Action::Acquire { ttl_ms, proposal } => Ok(self.acquire(&target, ttl_ms, proposal, None)),
            Action::AcquireOrWait { ttl_ms, proposal, ticket } => {
                Ok(self.acquire(&target, ttl_ms, proposal, Some(ticket)))
            }
            Action::KeepPlace => Ok(self.keep_place(&target)),
            Action::Extend { ttl_ms, fence } => self.extend(&target, ttl_ms, fence),
            Action::Restore { ttl_ms, fence } => {
                self.restore(&target, ttl_ms, fence).inspect_err(|_| self.claim(&target, ttl_ms, fence))
            }
            Action::AdvanceToken { fence } => self.advance_token(&target, fence),
            Action::Grace { ttl_ms } => self.grace(&target, ttl_ms),
            Action::Validate => self.validate(&target),
            Action::LastStart { period_ms } => Ok(self.last_start(&target, period_ms)),
            Action::RecordStart { period_ms } => self.record_start(&target, period_ms),
            Action::Release => Ok(self.release(&target)),
        };
        match outcome {
            // That would end the lease, whose own lock may be among those that are still to be copied.
            Err(Reply::Held { .. })
                if is_of_holder && self.quarantine_ms > 0 && self.admission.has_copies =>
            {
                Reply::Quarantined { left_ms: self.quarantine_ms }
            }
            Ok(reply) | Err(reply) => reply,
        }
    }
}
