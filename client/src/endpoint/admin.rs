//! What operators' commands require of an endpoint, beyond what clients do.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use leasehold_proto::job::carry::{Inventory, Item};
use leasehold_proto::trouble::Trouble;
use leasehold_proto::{SetRecord, Space};

use super::search::{Page, Search};
use super::{CallError, Endpoint};

/// A server that an operator inspects and maintains. No vote passes through these methods.
#[cfg_attr(not(feature = "operators"), allow(dead_code, reason = "the creation of a set needs only a part"))]
pub(crate) trait AdminEndpoint: Endpoint {
    /// The name that one of the space's keys has on the server. Other methods convert keys themselves.
    fn stored_key(&self, key: &str) -> String {
        key.to_owned()
    }

    /// Some of the keys with a prefix, and the cursor for the next call. Begin with cursor 0; it is 0 again
    /// after the last part. [`scan`](super::search::scan) has the loop.
    fn scan(
        &self,
        source: KeySource,
        prefix: &str,
        cursor: u64,
        timeout_ms: u32,
    ) -> BoxFuture<'_, Result<Page, CallError>>;

    /// Reads records of jobs, and writes those that are missing. Fails with [`CallError::NoLibrary`] if the library is too old.
    fn carry<'a>(&'a self, items: &'a [Item], timeout_ms: u32)
    -> BoxFuture<'a, Result<Inventory, CallError>>;

    /// What the server reports about itself. `None` for endpoints in memory.
    fn facts(&self, timeout_ms: u32) -> BoxFuture<'_, Result<Option<ServerFacts>, CallError>>;

    /// How many different servers answer new connections to the endpoint's address.
    fn count_servers(&self) -> BoxFuture<'_, Result<usize, Trouble>> {
        Box::pin(async { Ok(1) })
    }

    /// Asks every node of this endpoint's cluster, and changes nothing there. Empty outside a cluster, and until one is known.
    fn survey(&self) -> BoxFuture<'_, Vec<ClusterNode>> {
        Box::pin(async { Vec::new() })
    }

    /// The sets of which the server is a member, in any namespace and database. Empty for endpoints in memory. `scanned` saves
    /// a second scan of the endpoint's own database.
    fn sets<'a>(&'a self, _scanned: Option<&'a Candidates>) -> BoxFuture<'a, Spaces> {
        Box::pin(async { Search::default() })
    }

    /// Makes sure that neither a restart nor a failover brings back older data, and waits until that is so. Each call to the
    /// server ends within `timeout_ms`.
    fn save(&self, timeout_ms: u32) -> BoxFuture<'_, Result<Saved, CallError>>;
}

/// The spaces in which a server is a member, each with its set's record. That is `None` if the server has lost its key, or does not
/// show it.
pub(crate) type Spaces = Search<Vec<(Space, Option<SetRecord>)>>;

/// The namespaces of the keys in one database that look like a member's record.
#[derive(Clone, Default)]
pub(crate) struct Candidates {
    pub(crate) namespaces: BTreeSet<String>,
}

impl Candidates {
    /// The most that are read. Each takes a round trip.
    pub(crate) const LEN_MAX: usize = 500;

    /// Notes any key, as it is stored.
    pub(crate) fn add(&mut self, key: &str) {
        if !self.is_overfull() {
            self.namespaces.extend(key.strip_suffix(":member").map(str::to_owned));
        }
    }

    pub(crate) fn is_overfull(&self) -> bool {
        self.namespaces.len() > Self::LEN_MAX
    }
}

/// What a [save](AdminEndpoint::save) has left on a server's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Saved {
    /// Only what the server is set up to write.
    AsConfigured,
    /// No file, because the server seems to restart empty.
    Nothing,
    /// A snapshot that its settings may not ask for, because an older one may have been there.
    InDoubt,
}

/// Where a scan looks for keys.
#[derive(Clone, Copy)]
#[cfg_attr(not(feature = "operators"), allow(dead_code, reason = "only commands scan"))]
pub(crate) enum KeySource {
    Data,
    /// The same, whatever the prefix is: the keys of any namespace that a diagnosis needs, as they are stored, and some others.
    AllSpaces,
    /// The locks, grace locks or records of jobs in the function library's memory.
    Memory,
}

/// What a server reports about itself.
#[derive(Clone, Debug)]
#[cfg_attr(not(feature = "operators"), allow(dead_code, reason = "the creation of a set needs only a part"))]
pub(crate) struct ServerFacts {
    /// The reply to `INFO`.
    pub(crate) info: String,
    /// The setting `save`, which says when the server writes snapshots. `None` if this user may not read it.
    pub(crate) save: Option<String>,
    /// Whether the server, if it is in a cluster, stops while any slot has no primary.
    pub(crate) requires_full_coverage: bool,
    /// Problems with its Sentinels, if it has any.
    pub(crate) sentinels: Vec<Trouble>,
    /// Why this user's waiters would not be notified.
    pub(crate) notifications: Option<Trouble>,
}

/// A node of a cluster.
pub(crate) struct ClusterNode {
    /// Host and port.
    pub(crate) label: String,
    /// A hash tag of its highest slot, if it is a primary. Rebalancing moves that slot last.
    pub(crate) tag: Option<u32>,
    /// Its reply to `INFO memory`.
    pub(crate) info: Result<String, Trouble>,
    /// Why it refuses writes, if it is a primary that answers.
    pub(crate) refusal: Option<Trouble>,
    /// Whether it has a member of a listed set of this namespace, from any list.
    pub(crate) has_listed_set: Search<bool>,
}

impl ClusterNode {
    /// Whether it is a primary that answers, and accepts writes.
    pub(crate) const fn is_fit(&self) -> bool {
        self.tag.is_some() && self.info.is_ok() && self.refusal.is_none()
    }
}
