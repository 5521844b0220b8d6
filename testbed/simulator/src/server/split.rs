//! A member with two primaries: the server itself is the new one, and the old one keeps serving some hosts.
//! An address that leads to a new, empty server has the same effect.

use std::collections::BTreeSet;
use std::mem::swap;

use leasehold_proto::ClientId;
use leasehold_proto::server::store::Store;

use super::Server;
use crate::time::At;

pub(super) struct OldPrimary {
    store: Store,
    listeners: BTreeSet<ClientId>,
    process: u64,
    /// The hosts that reach it, as bits.
    hosts: u64,
    /// Whether a host reaches it only until the host connects again.
    is_unnamed: bool,
}

impl Server {
    /// Promotes a replica with older data. The old primary keeps serving these hosts.
    pub(crate) fn split(&mut self, now: At, lag_ms: u64, hosts: u64) {
        let (store, listeners) = (self.store.clone(), self.listeners.clone());
        self.old = Some(OldPrimary { store, listeners, process: self.process, hosts, is_unnamed: false });
        self.go_back(now, lag_ms, false);
    }

    /// Gives the address to an empty server. The old one keeps its connections.
    pub(crate) fn repoint(&mut self) {
        let (store, listeners) = (self.store.clone(), self.listeners.clone());
        self.old =
            Some(OldPrimary { store, listeners, process: self.process, hosts: u64::MAX, is_unnamed: true });
        self.die();
        self.is_settled = false;
        let incarnation = self.next_incarnation();
        self.store.restart_empty(incarnation);
    }

    /// Whether a server that has had this address still runs.
    pub(crate) const fn has_old(&self) -> bool {
        self.old.is_some()
    }

    /// Opens a connection. Returns the process that it leads to.
    pub(crate) fn connect(&mut self, host: usize) -> u64 {
        if let Some(old) = self.old.as_mut().filter(|old| old.is_unnamed) {
            old.hosts &= !(1 << host);
        }
        self.process_for(host)
    }

    /// Stops the old primary, or the new one if the old one `returns`. Returns the hosts that lose their connections.
    pub(crate) fn end_split(&mut self, returns: bool) -> u64 {
        let Some(old) = self.old.take() else { return 0 };
        if !returns {
            return old.hosts;
        }
        self.store = old.store;
        self.listeners = old.listeners;
        self.die();
        u64::MAX
    }

    /// The process that a host reaches.
    pub(crate) fn process_for(&self, host: usize) -> u64 {
        self.old.as_ref().filter(|old| old.serves(host)).map_or(self.process, |old| old.process)
    }

    /// Acts on the primary that the host reaches.
    pub(crate) fn on_primary_of<T>(&mut self, host: usize, act: impl FnOnce(&mut Self) -> T) -> T {
        let Some(mut old) = self.old.take_if(|old| old.serves(host)) else { return act(self) };
        old.change_places(self);
        let result = act(self);
        old.change_places(self);
        self.old = Some(old);
        result
    }
}

impl OldPrimary {
    const fn serves(&self, host: usize) -> bool {
        self.hosts & (1 << host) != 0
    }

    const fn change_places(&mut self, server: &mut Server) {
        swap(&mut self.store, &mut server.store);
        swap(&mut self.listeners, &mut server.listeners);
    }
}
