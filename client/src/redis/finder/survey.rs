//! Asks every node of a cluster, for the commands that spread names over its primaries.

use futures::{StreamExt as _, stream};
use leasehold_proto::membership::directory::is_of_listed_set;
use leasehold_proto::trouble::Trouble;

use super::cluster::Cluster;
use super::slot_map::hash_tag;
use crate::config::Location;
use crate::endpoint::ClusterNode;
use crate::endpoint::search::{Search, go_on_if, scan};
use crate::redis::dial::Dialer;
use crate::redis::reply::trouble;
use crate::redis::side_connection::SideConnection;

/// How many nodes are asked at once.
const CONNECTIONS_MAX: usize = 64;
/// The most `SCAN` calls on a node, for a thousand keys each.
const SCANS_MAX: u32 = 100;

impl Cluster {
    /// The nodes, in the order of their first slots.
    pub(in crate::redis) async fn survey(&self, dialer: &Dialer, namespace: &str) -> Vec<ClusterNode> {
        let Some(map) = self.known() else { return Vec::new() };
        let mut locations: Vec<&Location> = Vec::new();
        for location in map.nodes() {
            locations.extend(Some(location).filter(|location| !locations.contains(location)));
        }
        let ask = |node: &Location| {
            ask(dialer.to(node.clone()), map.highest_slot_of(node).map(hash_tag), namespace)
        };
        let asks: Vec<_> = locations.into_iter().map(ask).collect();
        stream::iter(asks).buffered(CONNECTIONS_MAX).collect().await
    }
}

async fn ask(dialer: Dialer, tag: Option<u32>, namespace: &str) -> ClusterNode {
    let (mut has_listed_set, mut refusal) = (Search::default(), None);
    let info = async {
        let node = SideConnection::open(&dialer).await?;
        let info = node.call("INFO", &["memory"]).await.map_err(|error| trouble(&error))?;
        if let Some(tag) = tag {
            has_listed_set = find_listed_set(&node, namespace).await;
            // Nobody writes this key, so `XX` changes nothing.
            let written = node.call("SET", &[&format!("{namespace}:{{{tag}}}:probe"), "", "XX"]).await;
            refusal = written.err().map(|error| trouble(&error));
        }
        Ok(info.into_string().unwrap_or_default())
    };
    let info: Result<_, Trouble> = info.await;
    if let (Err(trouble), Some(_)) = (&info, tag) {
        has_listed_set.miss(trouble.clone());
    }
    ClusterNode { label: dialer.address.location.label(), tag, info, refusal, has_listed_set }
}

/// The function library knows each set that is in use, however many keys there are. After a restart, only the keys tell, if
/// this user may scan them.
async fn find_listed_set(node: &SideConnection, namespace: &str) -> Search<bool> {
    let in_use = node.spaces_in_use(namespace).await;
    if in_use.iter().flatten().any(|name| is_of_listed_set(namespace, name)) {
        return Search { found: true, gap: None };
    }
    let (mut found, pattern) = (false, format!("{namespace}:????????????????:*"));
    let look = |key: &str| {
        found = is_of_listed_set(namespace, key);
        go_on_if(!found)
    };
    let scanned = scan(SCANS_MAX, |cursor| node.scan(&pattern, cursor), look).await;
    Search { found, gap: scanned.err().filter(|_| !found).map(Trouble::from) }
}
