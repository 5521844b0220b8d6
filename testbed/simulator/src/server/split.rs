//! A member with two primaries: the server itself is the new one, and the old one keeps serving some hosts.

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
}

impl Server {
    /// Promotes a replica with older data. The old primary keeps serving these hosts.
    pub(crate) fn split(&mut self, now: At, lag_ms: u64, hosts: u64) {
        let (store, listeners) = (self.store.clone(), self.listeners.clone());
        self.old = Some(OldPrimary { store, listeners, process: self.process, hosts });
        self.go_back(now, lag_ms, false);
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

    /// The process that a host's new connection leads to.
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
