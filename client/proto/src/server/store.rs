//! The data and replies of one endpoint: the function library in Rust, and the part of a
//! server that it uses. A differential test compares the two.
//!
//! This module is pure and deterministic: it has no clock, lock or runtime. Each call gets the time of the
//! server's clock, which also decides what has expired. A simulation can therefore control time and order
//! completely.

use std::sync::Arc;

use super::batch::{Batch, Notifications};
pub use super::inspection::Role;
use super::inspection::{LibraryMemory, Server};
use super::keyspace::Keyspace;
pub use super::keyspace::{Left, Value};
pub use super::notes::Notes;
use super::record::AdmissionRecord;
pub use super::tokens::Tokens;
pub use super::votes::Votes;
pub use super::waiters::Waiter;
use crate::job::carry::{Inventory, Item};
use crate::membership::join::{JoinReply, JoinRequest, SetRecord};
use crate::wire::BatchReply;
use crate::wire::operation::{Notification, Operation};
use crate::{ClientId, FencingToken, LeaseName, OwnerId, Space};

/// Why a batch is not run if it names a voter text that the server no longer has.
pub(crate) const OTHER_VOTER: &str = "it does not vote as this member of this set";

/// The data of a server, detached from it.
#[derive(Clone, Debug, Default)]
pub struct Data(Keyspace);

impl Data {
    /// Copies a server's data.
    #[must_use]
    pub fn of(store: &Store) -> Self {
        Self(store.keys.clone())
    }
}

/// One server: its data, and the memory of its function library.
#[derive(Clone, Debug)]
pub struct Store {
    pub(super) keys: Keyspace,
    pub(super) library: LibraryMemory,
    server: Server,
    notifications: Notifications,
}

impl Store {
    /// A server that has just started, without data. No server of the same set may ever have had the same
    /// `incarnation`.
    #[must_use]
    pub fn new(incarnation: u64) -> Self {
        Self {
            keys: Keyspace::default(),
            library: LibraryMemory::new(incarnation),
            server: Server::default(),
            notifications: Notifications::default(),
        }
    }

    /// Runs a batch in order. `voter` is the member that the caller expects, and `server_time_us` is the time
    /// of the server's clock.
    ///
    /// # Errors
    /// Returns the server's error if it refuses the whole call. No operation has run then.
    pub fn run(
        &mut self,
        space: &Space,
        voter: &str,
        operations: &[Operation],
        server_time_us: u64,
    ) -> Result<BatchReply, Arc<str>> {
        self.check_role()?;
        let server_time_us = Self::whole_ms(server_time_us);
        if let [operation] = operations
            && let Some(reply) = self.library.release_at_once(space, voter, operation)
        {
            return Ok(BatchReply::Done { server_time_us: None, replies: vec![reply] });
        }
        if !self.library.is_settled(&self.keys, space, server_time_us)
            && let Some(reason) = self.library.settle(&mut self.keys, self.server, space, server_time_us)
        {
            return Ok(BatchReply::NotAdmitted(reason.into()));
        }
        let admission = self.library.admission(space);
        if admission.voter().is_none_or(|own| own != voter) {
            return Ok(BatchReply::NotAdmitted(OTHER_VOTER.into()));
        }
        admission.voted_us = server_time_us;
        if admission.quarantine_left_ms(server_time_us) == 0 {
            admission.counted_us = server_time_us;
        }
        let mut batch = self.batch(space, server_time_us);
        let replies = operations.iter().map(|operation| batch.run(operation)).collect();
        Ok(BatchReply::Done { server_time_us: Some(server_time_us), replies })
    }

    /// Checks the server's state and handles a membership request. `server_time_us` is the time of the
    /// server's clock.
    ///
    /// # Errors
    /// Returns the server's error if it refuses the whole call.
    pub fn join(
        &mut self,
        space: &Space,
        request: &JoinRequest,
        server_time_us: u64,
    ) -> Result<JoinReply, Arc<str>> {
        self.check_role()?;
        let now_us = Self::whole_ms(server_time_us);
        self.library.settle(&mut self.keys, self.server, space, now_us);
        self.library.join(&mut self.keys, space, request, now_us);
        let (has_turn, page) = match request {
            JoinRequest::TakeTurn => (self.batch(space, now_us).take_turn(), None),
            JoinRequest::WritePage(carried) => (self.batch(space, now_us).write_page(carried), None),
            JoinRequest::ReadPage { cursor } => (false, self.batch(space, now_us).read_page(*cursor)),
            _ => (false, None),
        };
        let reply = self.library.describe(space, has_turn, now_us);
        // Clients compare the clocks of endpoints by this time, so it is not rounded.
        Ok(JoinReply { server_time_us, page: page.map(Box::new), ..reply })
    }

    /// Writes a revocation or a job's record, as `lh_write` does.
    ///
    /// # Errors
    /// Returns the server's error if it refuses the whole call.
    pub fn write(
        &mut self,
        space: &Space,
        key: &str,
        text: &str,
        ttl_ms: u64,
        server_time_us: u64,
    ) -> Result<(), Arc<str>> {
        self.begin(space, server_time_us)?.write(key, text, ttl_ms);
        Ok(())
    }

    /// Reads records of jobs, and writes those that are missing, as `lh_carry` does.
    ///
    /// # Errors
    /// Returns the server's error if it refuses the whole call.
    pub fn carry(
        &mut self,
        space: &Space,
        items: &[Item],
        server_time_us: u64,
    ) -> Result<Inventory, Arc<str>> {
        Ok(self.begin(space, server_time_us)?.carry(items))
    }

    /// Prepares a call that is no vote.
    fn begin<'a>(&'a mut self, space: &'a Space, server_time_us: u64) -> Result<Batch<'a>, Arc<str>> {
        self.check_role()?;
        let now_us = Self::whole_ms(server_time_us);
        if !self.library.is_settled(&self.keys, space, now_us) {
            self.library.settle(&mut self.keys, self.server, space, now_us);
        }
        Ok(self.batch(space, now_us))
    }

    fn batch<'a>(&'a mut self, space: &'a Space, now_us: u64) -> Batch<'a> {
        Batch::new(&mut self.keys, &mut self.notifications, space, &mut self.library, self.server, now_us)
    }

    /// The library reads the clock in milliseconds.
    pub(super) const fn whole_ms(time_us: u64) -> u64 {
        time_us - time_us % 1_000
    }

    /// A replica refuses all functions that write.
    fn check_role(&self) -> Result<(), Arc<str>> {
        match self.server.role {
            Role::Replica => Err("READONLY it is a replica".into()),
            Role::Master | Role::MasterWithReplicas => Ok(()),
        }
    }

    /// When the quarantine ends or ended, by the server's clock in microseconds.
    #[must_use]
    pub fn quarantined_until_us(&self, space: &Space) -> u64 {
        self.library.peek(space).map_or(0, AdmissionRecord::quarantined_until_us)
    }

    /// The claim on a lock: its owner, its token, and how long it still lasts, in milliseconds.
    #[must_use]
    pub fn claim(
        &self,
        space: &Space,
        name: &LeaseName,
        server_time_us: u64,
    ) -> Option<(OwnerId, FencingToken, u64)> {
        let claim = self.library.peek(space)?.queues.show(name, server_time_us).claim?;
        Some((claim.owner, claim.fence, (claim.until_us - server_time_us) / 1_000))
    }

    /// Those who wait for a lock, from the first to the last.
    #[must_use]
    pub fn waiters(&self, space: &Space, name: &LeaseName, server_time_us: u64) -> Vec<Waiter> {
        let admission = self.library.peek(space);
        admission.map_or_else(Vec::new, |admission| admission.queues.show(name, server_time_us).waiters)
    }

    /// Moves the end of the quarantine. Real servers do not allow this; simulations use it to break the rule
    /// on purpose.
    pub fn set_quarantined_until_us(&mut self, space: &Space, until_us: u64) {
        if let Some(admission) = self.library.peek_mut(space) {
            admission.set_quarantined_until_us(until_us);
        }
    }

    /// The endpoint's set in a space, and the text that batches must name. Both are as of the last settled
    /// call.
    #[must_use]
    pub fn membership(&self, space: &Space) -> Option<(&SetRecord, Option<&str>)> {
        self.library.peek(space).and_then(AdmissionRecord::membership)
    }

    /// Registers a client for hand-overs. A restart breaks this connection.
    pub fn listen(&mut self, client: ClientId) {
        self.notifications.listeners.insert(client);
    }

    /// Removes a client that listened for hand-overs.
    pub fn stop_listening(&mut self, client: ClientId) {
        self.notifications.listeners.remove(&client);
    }

    /// The next notification, and the client that it is for. Call this after each batch.
    pub fn poll_notification(&mut self) -> Option<(ClientId, Notification)> {
        self.notifications.unsent.pop_front()
    }

    /// Restarts the server with all its data.
    pub fn restart(&mut self, incarnation: u64) {
        let Self { server: Server { role, max_bytes, .. }, .. } = *self;
        let keys = std::mem::take(&mut self.keys);
        let server = Server { role, max_bytes, ..Server::default() };
        *self = Self { keys, server, ..Self::new(incarnation) };
    }

    /// Restarts the server without its data.
    pub fn restart_empty(&mut self, incarnation: u64) {
        self.keys = Keyspace::default();
        self.restart(incarnation);
    }

    /// Restarts the server with earlier data. Later writes are lost.
    pub fn restart_from(&mut self, earlier: &Self, incarnation: u64) {
        self.keys = earlier.keys.clone();
        self.restart(incarnation);
    }

    /// `FLUSHALL`.
    pub fn flush(&mut self) {
        self.keys = Keyspace::default();
    }

    /// Exchanges the running server's data, like `SWAPDB`.
    pub fn swap_data(&mut self, data: &mut Data) {
        std::mem::swap(&mut self.keys, &mut data.0);
    }

    /// Removes expired keys and locks, as a real server soon does. Call this before setting the clock back,
    /// because they would otherwise exist again.
    pub fn expire(&mut self, server_time_us: u64) {
        self.keys.remove_expired(server_time_us / 1_000);
        self.library
            .spaces
            .values_mut()
            .for_each(|admission| admission.votes.sweep(Self::whole_ms(server_time_us)));
    }

    /// Changes the server's role.
    pub const fn set_role(&mut self, role: Role) {
        if matches!(self.server.role, Role::Replica) && !matches!(role, Role::Replica) {
            self.server.promotions += 1;
            self.change_history();
        }
        self.server.role = role;
    }

    /// Sets `maxmemory`, which bounds the library's memory. The server evicts nothing by itself.
    pub const fn set_max_memory(&mut self, bytes: usize) {
        self.server.max_bytes = Some(bytes);
    }

    /// The spaces that have been settled since the server started.
    pub fn spaces(&self) -> impl Iterator<Item = &Space> {
        self.library.spaces.keys()
    }

    /// A space's locks and other promises, if it has been settled since the server started.
    #[must_use]
    pub fn votes(&self, space: &Space) -> Option<&Votes> {
        self.library.peek(space).map(|admission| &admission.votes)
    }

    /// Changes the replication id. That is all that remains of a promotion once the backlog has expired.
    pub const fn change_history(&mut self) {
        self.server.history += 1;
    }

    /// A space's votes, to change them. Real servers do not allow this; simulations use it to break rules on purpose.
    pub fn votes_mut(&mut self, space: &Space) -> Option<&mut Votes> {
        self.library.peek_mut(space).map(|admission| &mut admission.votes)
    }

    /// Forgets which processes are barred. Real servers do not allow this; simulations use it to break the rule on purpose.
    pub fn forget_barred(&mut self, space: &Space) {
        self.library.peek_mut(space).into_iter().for_each(|admission| admission.barred.clear());
    }

    /// Evicts a key, as a server with full memory does. Returns the deleted value.
    pub fn evict(&mut self, key: &str, server_time_us: u64) -> Option<Value> {
        let evicted = self.del(key, server_time_us);
        self.server.evicted_keys += u64::from(evicted.is_some());
        evicted
    }

    /// The value of a key, and its remaining TTL.
    #[must_use]
    pub fn get(&self, key: &str, server_time_us: u64) -> Option<(&Value, Left)> {
        self.keys.get(key, server_time_us / 1_000)
    }

    /// Writes a key by hand, optionally with a TTL.
    pub fn set(&mut self, key: &str, value: Value, ttl_ms: Option<u64>, server_time_us: u64) {
        self.keys.set(key, value, ttl_ms, server_time_us / 1_000);
    }

    /// Deletes a key by hand. Returns the deleted value.
    pub fn del(&mut self, key: &str, server_time_us: u64) -> Option<Value> {
        self.keys.remove(key, server_time_us / 1_000)
    }

    /// All existing entries, sorted by key.
    pub fn iter(&self, server_time_us: u64) -> impl Iterator<Item = (&str, &Value, Left)> {
        self.keys.iter(server_time_us / 1_000)
    }
}
