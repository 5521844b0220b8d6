//! Finds the namespaces and databases in which a server is a member of a set.

use std::collections::BTreeSet;

use leasehold_proto::{SetRecord, Space};

use super::dial::Dialer;
use super::side_connection::SideConnection;
use crate::endpoint::eviction_policy;

/// The most calls to `SCAN` on one server, each for about a thousand keys.
const SCANS_MAX: u32 = 200;
/// The most records that are read.
const SPACES_MAX: usize = 200;

/// Each such space, with its set's record. That is `None` if this user may not read it, or the server has evicted it.
///
/// The function library knows each space that is in use, however many keys there are. After a restart, only the keys tell.
pub(super) async fn find(dialer: &Dialer) -> Vec<(Space, Option<SetRecord>)> {
    // A connection of its own, because it selects other databases.
    let Ok(server) = SideConnection::open(dialer).await else { return Vec::new() };
    let names = server
        .call("FCALL", &["lh_spaces", "0", ""])
        .await
        .ok()
        .and_then(|names| names.convert::<Vec<String>>().ok());
    let split = |name: &String| {
        let (namespace, database) = name.rsplit_once('@')?;
        Some((database.parse().ok()?, namespace.to_owned()))
    };
    let mut spaces: BTreeSet<(u8, String)> = names.iter().flatten().filter_map(split).collect();
    let info = server
        .call("INFO", &["keyspace", "memory"])
        .await
        .ok()
        .and_then(|info| info.into_string())
        .unwrap_or_default();
    let mut scans_left = SCANS_MAX;
    for database in info.lines().filter_map(|line| line.strip_prefix("db")?.split_once(':')?.0.parse().ok()) {
        spaces.extend(
            scan(&server, database, &mut scans_left).await.into_iter().map(|namespace| (database, namespace)),
        );
    }

    let mut found = Vec::new();
    for (database, namespace) in spaces.into_iter().take(SPACES_MAX) {
        let space = Space { namespace, database };
        if server.call("SELECT", &[&database.to_string()]).await.is_err() {
            continue;
        }
        match server.call("GET", &[&space.member_key()]).await.map(|value| value.into_string()) {
            Ok(Some(value)) => found.extend(SetRecord::of_member(&value).map(|record| (space, Some(record)))),
            Ok(None) if eviction_policy(&info).is_none() => {}
            Ok(None) | Err(_) => found.push((space, None)),
        }
    }
    found
}

/// The namespaces in a database that have a key like a member's record.
async fn scan(server: &SideConnection, database: u8, scans_left: &mut u32) -> Vec<String> {
    let (mut namespaces, mut cursor) = (Vec::new(), "0".to_owned());
    let is_selected = server.call("SELECT", &[&database.to_string()]).await.is_ok();
    while is_selected && *scans_left > 0 {
        *scans_left -= 1;
        let page =
            server.call("SCAN", &[&cursor, "MATCH", "*:member", "COUNT", "1000", "TYPE", "string"]).await;
        let Some((next, keys)) = page.ok().and_then(|page| page.convert::<(String, Vec<String>)>().ok())
        else {
            break;
        };
        namespaces.extend(keys.iter().filter_map(|key| key.strip_suffix(":member")).map(str::to_owned));
        if next == "0" {
            break;
        }
        cursor = next;
    }
    namespaces
}
