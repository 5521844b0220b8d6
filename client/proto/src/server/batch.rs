//! Runs the operations of a batch: `batch.lua` in Rust. Each operation returns what the Lua function of the same name
//! returns, and reads and writes in the same order.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::copies::{Copies, queue_bytes_max};
use super::inspection::{LibraryMemory, Server};
use super::keyspace::{Keyspace, WrongType};
use super::record::AdmissionRecord;
use crate::wire::operation::{Action, Notification, Operation, Reply};
use crate::{ClientId, LeaseName, OwnerId, Space};

/// The parts of a server that a batch reads and writes.
pub(super) struct Batch<'a> {
    pub(super) keys: &'a mut Keyspace,
    pub(super) notifications: &'a mut Notifications,
    pub(super) space: &'a Space,
    pub(super) admission: &'a mut AdmissionRecord,
    pub(super) copies: Option<&'a mut Copies>,
    /// What the wait queues of other spaces take.
    pub(super) other_queue_bytes: usize,
    /// What the wait queues of all spaces may take.
    pub(super) queue_bytes_max: usize,
    /// The spaces in which this process has written a lock.
    pub(super) voted: &'a mut BTreeSet<Space>,
    /// Whether keys were evicted since the last inspection.
    pub(super) has_evicted: bool,
    /// Why the server may not vote. Releases still run.
    pub(super) trouble: Option<&'static str>,
    pub(super) server_time_us: u64,
    pub(super) now_ms: u64,
    pub(super) quarantine_ms: u64,
    pub(super) ttl_ms_max: u32,
}

/// The keys of one operation.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) name: LeaseName,
    pub(super) lock: String,
    pub(super) grace: String,
    pub(super) fence: String,
    pub(super) owner: OwnerId,
}

/// Clients that listen, and notifications for them.
#[derive(Clone, Debug, Default)]
pub(super) struct Notifications {
    pub(super) listeners: BTreeSet<ClientId>,
    pub(super) unsent: VecDeque<(ClientId, Notification)>,
}

/// The reason why an operation was refused. It has written nothing.
pub(super) struct OperationError(pub(super) Arc<str>);

pub(super) fn refuse<T>(reason: impl Into<Arc<str>>) -> Result<T, OperationError> {
    Err(OperationError(reason.into()))
}

impl From<WrongType> for OperationError {
    fn from(WrongType: WrongType) -> Self {
        Self("WRONGTYPE Operation against a key holding the wrong kind of value".into())
    }
}

impl<'a> Batch<'a> {
    pub(super) fn new(
        keys: &'a mut Keyspace,
        notifications: &'a mut Notifications,
        space: &'a Space,
        library: &'a mut LibraryMemory,
        server: Server,
        server_time_us: u64,
    ) -> Self {
        let (trouble, queue_bytes) = (library.trouble(space), library.queue_bytes());
        let admission = library.spaces.get_mut(space).expect("a settled space has an admission");
        let quarantine_ms = admission.quarantine_left_ms(server_time_us);
        let ttl_ms_max = admission.ttl_ms();
        let now_ms = server_time_us / 1_000;
        Self {
            keys,
            notifications,
            space,
            other_queue_bytes: queue_bytes - admission.queues.bytes(),
            queue_bytes_max: queue_bytes_max(library.seen.limit, library.copies.is_some()),
            admission,
            copies: library.copies.as_mut(),
            voted: &mut library.voted,
            has_evicted: server.evicted_keys != library.seen.evicted_keys,
            trouble,
            server_time_us,
            now_ms,
            quarantine_ms,
            ttl_ms_max,
        }
    }

    pub(super) fn run(&mut self, operation: &Operation) -> Result<Reply, OperationError> {
        let Operation { name, owner, action } = operation;
        let target = Target {
            name: name.clone(),
            lock: self.space.lock_key(name),
            grace: self.space.grace_key(name),
            fence: self.space.fence_key(name.stripe()),
            owner: *owner,
        };
        if let Some(copies) = &self.copies {
            if self.server_time_us < self.admission.grace_until_us {
                copies.put_back(self.keys, &target.grace, self.now_ms);
            }
            copies.put_back(self.keys, &target.lock, self.now_ms);
        }
        if matches!(action, Action::Extend { .. } | Action::Restore { .. } | Action::Grace { .. })
            && let Some(reason) = self.revocation_of(*owner)
        {
            return Ok(Reply::Revoked(reason.into()));
        }
        let ttl_ms_max = self.ttl_ms_max;
        match *action {
            Action::Acquire { ttl_ms, .. }
            | Action::AcquireOrWait { ttl_ms, .. }
            | Action::Extend { ttl_ms, .. }
            | Action::Restore { ttl_ms, .. }
            | Action::Grace { ttl_ms }
                if ttl_ms > ttl_ms_max =>
            {
                Ok(Reply::TtlTooLong { max_ms: ttl_ms_max.into() })
            }
            Action::Acquire { ttl_ms, proposal } => self.acquire(&target, ttl_ms, proposal, None),
            Action::AcquireOrWait { ttl_ms, proposal, ticket } => {
                self.acquire(&target, ttl_ms, proposal, Some(ticket))
            }
            Action::KeepPlace => Ok(self.keep_place(&target)),
            Action::Extend { ttl_ms, fence } => self.extend(&target, ttl_ms, fence),
            Action::Restore { ttl_ms, fence } => {
                let reply = self.restore(&target, ttl_ms, fence)?;
                if matches!(reply, Reply::Held { .. }) {
                    self.claim(&target, ttl_ms, fence);
                }
                Ok(reply)
            }
            Action::AdvanceToken { fence } => self.advance_token(&target, fence),
            Action::Grace { ttl_ms } => self.grace(&target, ttl_ms),
            Action::Validate => self.validate(&target),
            Action::LastStart { period_ms } => Ok(self.last_start(&target, period_ms)),
            Action::RecordStart { period_ms } => Ok(self.record_start(&target, period_ms)),
            Action::Release => self.release(&target),
        }
    }
}
