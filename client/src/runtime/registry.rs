//! The leases that one client holds or has requested.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Mutex};

use leasehold_proto::LeaseName;
use leasehold_proto::engine::LeaseId;

use crate::runtime::shared_lease::SharedLease;
use crate::system::sync::lock;

/// The number of leases to check in a search for a name.
const SEARCH_LEN_MAX: usize = 1_024;

/// Leases by id, which is the order in which they were requested. Handles add them, and the driver removes
/// them.
#[derive(Default)]
pub(crate) struct Registry(Mutex<BTreeMap<LeaseId, Arc<SharedLease>>>);

impl Registry {
    pub(crate) fn insert(&self, lease: Arc<SharedLease>) {
        lock(&self.0).insert(lease.id, lease);
    }

    pub(crate) fn get(&self, id: LeaseId) -> Option<Arc<SharedLease>> {
        lock(&self.0).get(&id).cloned()
    }

    pub(crate) fn remove(&self, id: LeaseId) -> Option<Arc<SharedLease>> {
        lock(&self.0).remove(&id)
    }

    pub(crate) fn all(&self) -> Vec<Arc<SharedLease>> {
        lock(&self.0).values().cloned().collect()
    }

    /// Up to `len` leases that follow `last`, or the first ones.
    pub(crate) fn after(&self, last: Option<LeaseId>, len: usize) -> Vec<Arc<SharedLease>> {
        let from = last.map_or(Bound::Unbounded, Bound::Excluded);
        lock(&self.0).range((from, Bound::Unbounded)).take(len).map(|(_, lease)| Arc::clone(lease)).collect()
    }

    /// The one of the latest leases that still has the locks of this name. Checking more would cost more than a
    /// better error message is worth.
    pub(crate) fn blocking(&self, name: &LeaseName) -> Option<Arc<SharedLease>> {
        let blocks =
            |lease: &&Arc<SharedLease>| lease.name == *name && (lease.is_held() || lease.is_abandoned());
        lock(&self.0).values().rev().take(SEARCH_LEN_MAX).find(blocks).cloned()
    }
}
