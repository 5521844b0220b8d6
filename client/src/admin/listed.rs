//! Chooses and makes the sets that a [directory](leasehold_proto::membership::directory) lists.

use futures::future::try_join_all;
use leasehold_proto::advice::{Action, NO_EVICTION};
use leasehold_proto::membership::directory::{SETS_LEN_MAX, SetList};
use leasehold_proto::trouble::Trouble;

use super::servers::Servers;
use super::{AdminError, Failure};
use crate::endpoint::{ClusterNode, eviction_policy};

/// The members of a listed set. Each has its own primary.
pub(super) const MEMBERS: usize = 3;

impl Servers {
    /// The hash tags of each set's members. One set needs no list.
    pub(super) async fn choose_sets(&self, count: usize) -> Result<Vec<[u32; MEMBERS]>, AdminError> {
        let nodes = self.endpoints[0].survey().await;
        let problem = match nodes.iter().find_map(|node| Some((node, find_eviction(node)?))) {
            _ if nodes.is_empty() => {
                "only a Redis Cluster can have several sets; name it with redis-cluster://HOST:PORT"
                    .to_owned()
            }
            _ if !(1..=SETS_LEN_MAX).contains(&count) => format!("the number of sets is 1 to {SETS_LEN_MAX}"),
            _ if count == 1 => return Ok(Vec::new()),
            Some((node, trouble)) => format!("node {}: {}", node.label, trouble.worded(&self.reader)),
            None => return deal(&nodes, count),
        };
        Err(AdminError::Sets { problem })
    }

    /// Creates the sets of a list that no directory has yet. A new set needs all its members, so a fault that the present
    /// sets survive would otherwise stop grants.
    ///
    /// They are not declared new, so the last start of each scheduled job is unknown there.
    pub(super) async fn create_listed(&self, list: &SetList) -> Result<(), AdminError> {
        let create = async |set: Self| {
            let name = format!("the new set {}", set.number.unwrap_or_default());
            let failed = |failure: Failure| format!("{name} could not be made: {}", failure.error);
            set.create_set(true).await.map_err(|failure| AdminError::Sets { problem: failed(failure) })
        };
        try_join_all(self.of_list(list).into_iter().map(create)).await.map(drop)
    }

    /// A directory writes no locks, so it looks new after a loss of data, while its sets have valid leases.
    pub(super) async fn check_never_spread(&self, sets: usize, tell: fn(&str)) -> Result<(), AdminError> {
        let nodes = self.endpoints[0].survey().await;
        let silent = describe(nodes.iter().filter(|node| node.info.is_err()));
        let trace = match nodes.iter().find(|node| node.has_listed_set.found) {
            Some(node) => format!(
                "this namespace is not new: {} has one of its sets, whose leases may be valid",
                node.label
            ),
            // Any list has that many members outside its directory.
            None if silent.len() >= MEMBERS => {
                format!("other primaries may have sets of this namespace: {}", silent.join("; "))
            }
            None => {
                doubt(&nodes).iter().for_each(|doubt| tell(doubt));
                return Ok(());
            }
        };
        let spread = self.reader.word(&Action::Spread { sets, ttl_ms: self.ttl_ms_max }.into());
        Err(AdminError::Sets { problem: format!("{trace}. Instead, {spread}, and wait 31 s") })
    }
}

/// Finds a node that may evict keys, in a cluster with several sets.
pub(super) fn find_eviction(node: &ClusterNode) -> Option<Trouble> {
    let policy = eviction_policy(node.info.as_ref().ok()?)?;
    Some(Trouble::new(
        format!(
            "it may evict keys (maxmemory-policy {policy}), and with several sets, lost records would often pause grants"
        ),
        format!("use one set, or set maxmemory-policy noeviction on every node{NO_EVICTION}"),
    ))
}

/// Deals the primaries that accept writes out to the sets. Those of one host, or of one subnet, go to different sets if they can.
pub(super) fn deal(nodes: &[ClusterNode], count: usize) -> Result<Vec<[u32; MEMBERS]>, AdminError> {
    let fit = nodes.iter().filter(|node| node.is_fit());
    let mut primaries: Vec<_> =
        fit.filter_map(|node| Some((node.label.rsplit_once(':')?.0, node.tag?))).collect();
    primaries.sort_by_key(|&(host, _)| host);
    let (found, needed) = (primaries.len(), count * MEMBERS);
    if found < needed {
        let others: String = describe(nodes.iter()).iter().flat_map(|node| ["; ", node]).collect();
        let problem = format!(
            "{count} sets need {needed} primaries with slots, and {found} accept writes{others}. Add some, or use --sets {}",
            (found / MEMBERS).max(1)
        );
        return Err(AdminError::Sets { problem });
    }
    Ok((0..count)
        .map(|set| std::array::from_fn(|member| primaries[set + member * found / MEMBERS].1))
        .collect())
}

/// Says that a primary may have a listed set that was not found, and why.
pub(super) fn doubt(nodes: &[ClusterNode]) -> Option<String> {
    let (node, gap) = nodes.iter().find_map(|node| Some((node, node.has_listed_set.gap.as_ref()?)))?;
    Some(format!(
        "the search for earlier sets of this namespace is incomplete: {}: {}",
        node.label, gap.problem
    ))
}

/// Each of these primaries that does not answer or refuses writes, and why.
fn describe<'a>(nodes: impl Iterator<Item = &'a ClusterNode>) -> Vec<String> {
    let describe = |node: &ClusterNode| {
        let trouble = node.info.as_ref().err().or(node.refusal.as_ref())?;
        Some(format!("{}: {}", node.label, trouble.problem))
    };
    nodes.filter(|node| node.tag.is_some()).filter_map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::endpoint::search::Search;

    #[test]
    fn each_set_gets_primaries_of_its_own_on_three_hosts() {
        for (primaries, count) in [(6, 2), (9, 3), (12, 2), (12, 4)] {
            let node = |tag: u32| ClusterNode {
                label: format!("host{}:{tag}", tag % 3),
                tag: Some(tag),
                info: Ok(String::new()),
                refusal: None,
                has_listed_set: Search::default(),
            };
            let sets = deal(&(0..primaries).map(node).collect::<Vec<_>>(), count).unwrap();
            assert!(sets.iter().all(|tags| tags.map(|tag| tag % 3) == [0, 1, 2]), "{sets:?}");
            assert_eq!(std::collections::BTreeSet::from_iter(sets.concat()).len(), 3 * count);
        }
    }
}
