//! Makes servers caches, and fills them. That works only on servers that this program has started.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use tokio::time::sleep;

use super::FaultInjector;
use crate::plan::Plan;
use crate::scenario::FaultKind;
use crate::servers::Servers;
use crate::system::clock::{now_ns, time_until};

const BE_CACHE: &str = "CONFIG SET maxmemory 12mb maxmemory-policy allkeys-lru";
/// These replace a cache's content in about a second.
const PAGE_BYTES: usize = 1_000_000;
const PAGE_EVERY: Duration = Duration::from_millis(100);

/// Gives the servers that will be filled their policy, before any lock has used them.
pub(in crate::coordinator) async fn prepare(plan: &Plan, servers: &Servers) -> io::Result<()> {
    let fills = plan.planned_faults().into_iter().filter(|fault| fault.kind == FaultKind::FillCache);
    for endpoint in fills.flat_map(|fault| fault.endpoints).collect::<BTreeSet<_>>() {
        servers.slowly(move |cluster| cluster.command(endpoint, BE_CACHE)).await?;
    }
    Ok(())
}

impl FaultInjector<'_> {
    /// Writes pages to a server until `end_ns`, except while another fault has taken it down.
    pub(super) async fn fill(&self, endpoint: u32, end_ns: u64) -> io::Result<()> {
        let mut outcome = None;
        while now_ns() < end_ns {
            if !self.down.borrow().contains(&endpoint) {
                let page = format!("SETRANGE page:{} {PAGE_BYTES} x", now_ns());
                // A server that has restarted has lost its limit.
                let write = self.servers.slowly(move |cluster| {
                    [BE_CACHE, &page].into_iter().try_for_each(|words| cluster.command(endpoint, words))
                });
                // Another fault may break one write, but not all.
                let written = write.await;
                outcome = outcome.filter(Result::is_ok).or(Some(written));
            }
            sleep(PAGE_EVERY.min(time_until(end_ns))).await;
        }
        outcome.unwrap_or(Ok(()))
    }
}
