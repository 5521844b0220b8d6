//! Inspects a real server for operators' commands.

use fred::types::Value;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use leasehold_proto::job::carry::{Inventory, Item};
use leasehold_proto::job::records::Entry;
use leasehold_proto::membership::address::is_found;
use leasehold_proto::trouble::Trouble;

use super::finder::Finder;
use super::library::NO_KEYS;
use super::reply::closed;
use super::scan::{self, ANY_SPACE, SCAN_LEN};
use super::{RedisEndpoint, crowd, deadline, notifications, spaces};
use crate::endpoint::search::{Page, Search};
use crate::endpoint::{
    AdminEndpoint, CallError, Candidates, ClusterNode, KeySource, Saved, ServerFacts, Spaces,
};

impl AdminEndpoint for RedisEndpoint {
    fn stored_key(&self, key: &str) -> String {
        [&self.space.namespace, key.strip_prefix(&self.namespace).unwrap_or(key)].concat()
    }

    fn scan(
        &self,
        source: KeySource,
        prefix: &str,
        cursor: u64,
        timeout_ms: u32,
    ) -> BoxFuture<'_, Result<Page, CallError>> {
        let (prefix, cursor) = (self.stored_key(prefix), cursor.to_string());
        async move {
            let pattern = format!("{prefix}*");
            let words = match source {
                KeySource::Data => ["SCAN", &cursor, "MATCH", &pattern, "COUNT", SCAN_LEN],
                KeySource::AllSpaces => ["SCAN", &cursor, "MATCH", ANY_SPACE, "COUNT", SCAN_LEN],
                KeySource::Memory => ["FCALL", "lh_copies", NO_KEYS, &self.space_text, &cursor, &prefix],
            };
            let (cursor, keys) = scan::page(&self.call(&words, timeout_ms).await?)?;
            if matches!(source, KeySource::AllSpaces) {
                return Ok((cursor, keys));
            }
            let key = |stored: &String| {
                Some([&self.namespace, stored.strip_prefix(&self.space.namespace)?].concat())
            };
            Ok((cursor, keys.iter().filter_map(key).collect()))
        }
        .boxed()
    }

    fn carry<'a>(
        &'a self,
        items: &'a [Item],
        timeout_ms: u32,
    ) -> BoxFuture<'a, Result<Inventory, CallError>> {
        async move {
            let words =
                |item: &Item| [self.stored_key(&item.key), item.text.clone(), item.until_ms.to_string()];
            let arguments: Vec<String> = items.iter().flat_map(words).collect();
            let mut words = vec!["FCALL", "lh_carry", NO_KEYS, &self.space_text];
            words.extend(arguments.iter().map(String::as_str));
            let fields = self.call(&words, timeout_ms).await?.into_array();
            inventory(&fields)
                .filter(|inventory| inventory.entries.len() == items.len())
                .ok_or_else(|| CallError::Unknown("unexpected reply to lh_carry".into()))
        }
        .boxed()
    }

    fn facts(&self, timeout_ms: u32) -> BoxFuture<'_, Result<Option<ServerFacts>, CallError>> {
        async move {
            let (info, save, full_coverage) = tokio::join!(
                self.call(&["INFO"], timeout_ms),
                self.setting("save", timeout_ms),
                self.setting("cluster-require-full-coverage", timeout_ms)
            );
            let info = info?.into_string().unwrap_or_default();
            let open = self.wait_for_connection(deadline(timeout_ms)).await?;
            Ok(Some(ServerFacts {
                notifications: notifications::find_trouble(&open, &self.space).await,
                // Last, so that it knows of a failover that has disturbed the other checks.
                sentinels: Finder::check_sentinels(&self.dialer, &open).await,
                info,
                save,
                requires_full_coverage: full_coverage.as_deref() == Some("yes"),
            }))
        }
        .boxed()
    }

    fn count_servers(&self) -> BoxFuture<'_, Result<usize, Trouble>> {
        // The seeds of a cluster, and Sentinels, only tell where the server is.
        async { if is_found(&self.label) { Ok(1) } else { crowd::count_servers(&self.dialer).await } }.boxed()
    }

    fn survey(&self) -> BoxFuture<'_, Vec<ClusterNode>> {
        match &self.cluster {
            Some(cluster) => cluster.survey(&self.dialer, &self.namespace).boxed(),
            None => async { Vec::new() }.boxed(),
        }
    }

    fn sets<'a>(&'a self, scanned: Option<&'a Candidates>) -> BoxFuture<'a, Spaces> {
        let open = self.command_connection.borrow().clone();
        async move {
            let Some(open) = open else { return Search { found: Vec::new(), gap: Some(closed()) } };
            spaces::find(&self.dialer.to(open.location().clone()), scanned).await
        }
        .boxed()
    }

    fn save(&self, timeout_ms: u32) -> BoxFuture<'_, Result<Saved, CallError>> {
        self.save_data(timeout_ms).boxed()
    }
}

fn inventory(fields: &[Value]) -> Option<Inventory> {
    let [now_us, lost_us, entries @ ..] = fields else { return None };
    let entry = |pair: &[Value]| {
        let (left_ms, text) = (pair[0].as_u64().filter(|&ms| ms > 0)?, pair[1].as_string()?);
        Some(Entry { left_ms, text })
    };
    let entries = entries.chunks_exact(2).map(entry).collect();
    Some(Inventory { now_us: now_us.as_u64()?, lost_us: lost_us.as_u64()?, entries })
}
