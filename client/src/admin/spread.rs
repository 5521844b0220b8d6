//! Spreads the names over several sets in a large cluster: chooses their slots, and makes the URL's set their
//! [directory](leasehold_proto::membership::directory).

use std::time::Duration;

use futures::future::try_join_all;
use leasehold_proto::membership::directory::{SETS_LEN_MAX, SetList};
use leasehold_proto::membership::join::{JoinRequest, SetId};
use leasehold_proto::membership::set_move::SetMove;

use super::diagnosis::find_eviction;
use super::servers::Servers;
use super::{AdminError, Finding, declare_new, run_move};
use crate::config::ClientBuilder;
use crate::endpoint::ClusterNode;

/// The members of a listed set. Each has its own primary.
const MEMBERS: usize = 3;

/// Like [`declare_new`], but [`spread`]s the names over this many sets from the start.
///
/// # Errors
/// [`AdminError`], as from both.
pub async fn declare_new_sets(builder: ClientBuilder, sets: usize) -> Result<(), AdminError> {
    if sets == 1 {
        return declare_new(builder).await;
    }
    let servers = Servers::connect(&builder)?;
    servers.check_blank().await?;
    let list = SetList::new(SetId::new(rand::random()), servers.ttl_ms_max, servers.choose_sets(sets).await?);
    let all: Vec<Servers> =
        list.iter().flat_map(|list| servers.of_list(list)).chain([servers.clone()]).collect();
    try_join_all(all.iter().map(|set| set.tell_all(&JoinRequest::DeclareNew))).await?;
    servers.begin_set_for_failovers(list.clone()).await?;
    servers.start_new(builder).await?;
    // A client may have been faster, and made an ordinary set.
    let replies = servers.tell_all(&JoinRequest::Look).await?;
    if replies
        .iter()
        .filter_map(|reply| reply.record.as_ref())
        .any(|record| record.list.as_deref() != list.as_ref())
    {
        return servers.check_blank().await;
    }
    Ok(())
}

/// Spreads the names over this many sets in a Redis Cluster, each on three primaries of its own. Clients need no setting
/// and no restart. One set undoes that.
///
/// With several sets, the longest TTL is the builder's, but at most 20 s, and clients before 0.1.7 are refused. Each change
/// ends all leases, and makes the last start of every [scheduled job](crate::LeaseRequest::on_unknown) unknown.
///
/// Returns how long no lease is granted, or `None` if the sets already are as wanted, and all their members vote.
///
/// # Errors
/// [`AdminError::Sets`] unless enough primaries of a cluster answer, and no node may evict keys. The URL's three members
/// must answer too, but the present sets need not. After [`AdminError::Move`], run the command again.
pub async fn spread(builder: &ClientBuilder, sets: usize) -> Result<Option<Duration>, AdminError> {
    let servers = Servers::connect(builder)?;
    let replies = servers.tell_all(&JoinRequest::Look).await?;
    let sets = servers.choose_sets(sets).await?;
    let is_done = replies[0].record.as_ref().is_some_and(|record| {
        let list = SetList::new(record.set, servers.ttl_ms_max, sets.clone());
        record.list.as_deref() == list.as_ref()
            && (list.is_some() || record.ttl_ms == servers.ttl_ms_max)
            && replies.iter().all(|reply| reply.record.as_ref() == Some(record))
    });
    if is_done && servers.clone().look_at_sets().await.reports().iter().all(|report| report.votes) {
        return Ok(None);
    }
    let members = servers.endpoints.iter().map(|endpoint| (endpoint.label().into(), true)).collect();
    let command = SetMove::new(SetId::new(rand::random()), servers.ttl_ms_max, members, Vec::new())?;
    // Managed services may not offer to save. The members keep their slots, so an old record on a disk is no worse than one
    // on a replica.
    run_move(&servers, replies.len(), command.with_sets(sets), false).await.map(Some)
}

impl Servers {
    /// The hash tags of each set's members. One set needs no list.
    async fn choose_sets(&self, count: usize) -> Result<Vec<[u32; MEMBERS]>, AdminError> {
        let nodes = self.endpoints[0].survey().await;
        let problem = match nodes.iter().find_map(find_eviction) {
            _ if nodes.is_empty() => {
                "only a Redis Cluster can have several sets; name it with redis-cluster://HOST:PORT"
                    .to_owned()
            }
            _ if !(1..=SETS_LEN_MAX).contains(&count) => format!("the number of sets is 1 to {SETS_LEN_MAX}"),
            _ if count == 1 => return Ok(Vec::new()),
            Some(Finding { endpoint, finding, remedy, .. }) => {
                format!("node {}: {finding}; {remedy}", endpoint.unwrap_or_default())
            }
            None => return deal(&nodes, count),
        };
        Err(AdminError::Sets { problem })
    }

    /// A directory writes no locks, so it looks new after a loss of data, while its sets have valid leases.
    pub(super) async fn check_never_spread(&self) -> Result<(), AdminError> {
        let nodes = self.endpoints[0].survey().await;
        let silent = silent_primaries(&nodes);
        let trace = match nodes.iter().find(|node| node.has_listed_set) {
            Some(node) => format!(
                "this namespace is not new: {} has one of its sets, whose leases may be valid",
                node.label
            ),
            // Any list has that many members outside its directory.
            None if silent.len() >= MEMBERS => {
                format!("other primaries may have sets of this namespace: {}", silent.join("; "))
            }
            None => return Ok(()),
        };
        let remedy = "Run `leasehold members spread --sets N` instead, which waits 31 s; N may be 1";
        Err(AdminError::Sets { problem: format!("{trace}. {remedy}") })
    }
}

/// Deals the primaries that answer out to the sets. Those of one host, or of one subnet, go to different sets if they can.
fn deal(nodes: &[ClusterNode], count: usize) -> Result<Vec<[u32; MEMBERS]>, AdminError> {
    let answering = nodes.iter().filter(|node| node.info.is_ok());
    let mut primaries: Vec<_> =
        answering.filter_map(|node| Some((node.label.rsplit_once(':')?.0, node.tag?))).collect();
    primaries.sort_by_key(|&(host, _)| host);
    let (found, needed) = (primaries.len(), count * MEMBERS);
    if found < needed {
        let silent: String = silent_primaries(nodes).iter().flat_map(|node| ["; ", node]).collect();
        let problem = format!(
            "{count} sets need {needed} primaries with slots, and {found} answer{silent}. Add some, or use --sets {}",
            (found / MEMBERS).max(1)
        );
        return Err(AdminError::Sets { problem });
    }
    Ok((0..count)
        .map(|set| std::array::from_fn(|member| primaries[set + member * found / MEMBERS].1))
        .collect())
}

/// Each primary that does not answer, and why.
fn silent_primaries(nodes: &[ClusterNode]) -> Vec<String> {
    let primaries = nodes.iter().filter(|node| node.tag.is_some());
    primaries
        .filter_map(|node| Some(format!("{}: {}", node.label, node.info.as_ref().err()?.problem)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_set_gets_primaries_of_its_own_on_three_hosts() {
        for (primaries, count) in [(6, 2), (9, 3), (12, 2), (12, 4)] {
            let node = |tag: u32| ClusterNode {
                label: format!("host{}:{tag}", tag % 3),
                tag: Some(tag),
                info: Ok(String::new()),
                has_listed_set: false,
            };
            let sets = deal(&(0..primaries).map(node).collect::<Vec<_>>(), count).unwrap();
            assert!(sets.iter().all(|tags| tags.map(|tag| tag % 3) == [0, 1, 2]), "{sets:?}");
            assert_eq!(std::collections::BTreeSet::from_iter(sets.concat()).len(), 3 * count);
        }
    }
}
