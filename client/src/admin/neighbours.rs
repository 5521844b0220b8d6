//! Finds the sets of other namespaces and databases on the same servers. A command sees only its own set, so an operator must
//! repeat it for each of them.

use std::collections::BTreeSet;

use futures::future::join_all;
use leasehold_proto::membership::address::{SLOT, is_same};
use leasehold_proto::{SetId, SetRecord, Space};

use super::Finding;
use super::servers::Servers;

/// The most sets that a message names.
const NAMED_MAX: usize = 10;

/// Other sets, by namespace and database.
pub(super) struct Neighbours(BTreeSet<(String, u8)>);

impl Neighbours {
    /// Their names. `None` if there are none.
    fn names(&self) -> Option<String> {
        let name = |(namespace, database): &(String, u8)| {
            format!("namespace {} in database {database}", namespace.escape_debug())
        };
        let more = if self.0.len() > NAMED_MAX { ", and more" } else { "" };
        (!self.0.is_empty())
            .then(|| Vec::from_iter(self.0.iter().take(NAMED_MAX).map(name)).join(", ") + more)
    }

    /// What a diagnosis says of them.
    pub(super) fn finding(&self) -> Option<Finding> {
        self.names().map(|names| Finding {
            endpoint: Some("these servers".to_owned()),
            is_fault: false,
            finding: format!("they have other sets, which this command does not check: {names}"),
            remedy: "around a restart or a move, repeat each command for each of those sets".to_owned(),
        })
    }

    /// What to know before a move.
    pub(super) fn warning(&self) -> Option<String> {
        self.names().map(|names| {
            format!(
                "this command does not move the other sets on these servers: {names}. Repeat it for each, before its clients get the \
                 new list; otherwise they can make a second set, which gives two holders"
            )
        })
    }
}

impl Servers {
    /// The other sets on these servers, except those whose members are the endpoints `moved`.
    pub(super) async fn find_neighbours(&self, moved: Option<&Self>) -> Neighbours {
        let has_moved = |record: &SetRecord| {
            let is_member = |label: &str| record.members.iter().any(|member| is_same(&member.address, label));
            moved.is_some_and(|to| {
                to.endpoints.len() == record.members.len()
                    && to.endpoints.iter().all(|endpoint| is_member(endpoint.label()))
            })
        };
        let found = join_all(self.endpoints.iter().map(async |endpoint| {
            if self.wait_for(endpoint).await.is_ok() { endpoint.sets().await } else { Vec::new() }
        }));
        let is_cluster = self.endpoints[0].label().starts_with(SLOT);
        let name = |(Space { namespace, database }, _)| {
            Some((if is_cluster { without_tag(&namespace)?.to_owned() } else { namespace }, database))
        };
        let left =
            found.await.into_iter().flatten().filter(|(_, record)| !record.as_ref().is_some_and(has_moved));
        let mut names: BTreeSet<_> = left.filter_map(name).collect();
        names.remove(&(self.space.namespace.clone(), self.space.database));
        Neighbours(names)
    }
}

/// The namespace of a member in a cluster. `None` in a listed set, for which its directory stands.
fn without_tag(stored: &str) -> Option<&str> {
    let (namespace, _) = stored.rsplit_once(":{")?;
    let directory = namespace.rsplit(':').nth(1).and_then(SetId::from_hex);
    directory.is_none().then_some(namespace)
}
