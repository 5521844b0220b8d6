//! Asks every node of a cluster, for the commands that spread names over its primaries.

use futures::{StreamExt as _, stream};
use leasehold_proto::membership::directory::is_of_listed_set;

use super::cluster::Cluster;
use super::slot_map::hash_tag;
use crate::config::Location;
use crate::endpoint::ClusterNode;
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
    let (mut has_listed_set, mut refusal) = (false, None);
    let info = async {
        let node = SideConnection::open(&dialer).await?;
        let info = node.call("INFO", &["memory"]).await.map_err(|error| trouble(&error))?;
        if let Some(tag) = tag {
            has_listed_set = find_listed_set(&node, namespace).await.is_some();
            // Nobody writes this key, so `XX` changes nothing.
            let written = node.call("SET", &[&format!("{namespace}:{{{tag}}}:probe"), "", "XX"]).await;
            refusal = written.err().map(|error| trouble(&error));
        }
        Ok(info.into_string().unwrap_or_default())
    };
    let info = info.await;
    ClusterNode { label: dialer.address.location.label(), tag, info, refusal, has_listed_set }
}

/// The function library knows each set that is in use, however many keys there are. After a restart, only the keys tell, if
/// this user may scan them.
async fn find_listed_set(node: &SideConnection, namespace: &str) -> Option<String> {
    let find = |names: Vec<String>| names.into_iter().find(|name| is_of_listed_set(namespace, name));
    let spaces = node.call("FCALL", &["lh_spaces", "0", namespace]).await;
    let mut found = spaces.ok().and_then(|spaces| find(spaces.convert().ok()?));
    let (mut cursor, pattern) = (None, format!("{namespace}:????????????????:*"));
    for _ in 0..SCANS_MAX {
        if found.is_some() || cursor.as_deref() == Some("0") {
            break;
        }
        let page =
            node.call("SCAN", &[cursor.as_deref().unwrap_or("0"), "MATCH", &pattern, "COUNT", "1000"]).await;
        let (next, keys): (String, _) = page.ok()?.convert().ok()?;
        (cursor, found) = (Some(next), find(keys));
    }
    found
}
