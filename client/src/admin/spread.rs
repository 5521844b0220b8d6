//! Spreads the names over several sets in a large cluster: chooses their slots, and makes the URL's set their
//! [directory](leasehold_proto::membership::directory).
//!
//! Replaced sets leave their counters for fencing tokens behind, up to 1 MB each time.

use std::time::Duration;

use futures::future::try_join_all;
use leasehold_proto::advice::{Action, Remedy};
use leasehold_proto::membership::address::SLOT;
use leasehold_proto::membership::directory::{SETS_LEN_MAX, SetList};
use leasehold_proto::membership::join::{JoinRequest, SetId};
use leasehold_proto::membership::set_move::SetMove;
use leasehold_proto::remedy;

use super::diagnosis::find_eviction;
use super::moves::Change;
use super::servers::Servers;
use super::{AdminError, Failure, Finding, Operator};
use crate::config::ClientBuilder;
use crate::endpoint::ClusterNode;

/// The members of a listed set. Each has its own primary.
const MEMBERS: usize = 3;

impl Operator {
    /// Spreads the names over this many sets in a Redis Cluster, each on three primaries of its own. Clients need no setting
    /// and no restart. One set undoes that.
    ///
    /// With several sets, the longest TTL is the builder's, but at most 20 s. Each change
    /// ends all leases, and makes the last start of every [scheduled job](crate::LeaseRequest::on_unknown) unknown.
    ///
    /// Returns how long no lease is granted, or `None` if the sets already are as wanted, and all their members vote.
    ///
    /// # Errors
    /// [`AdminError::Sets`] unless enough primaries of a cluster accept writes, and no node may evict keys. The URL's three members
    /// must answer, but the present sets need not. After [`AdminError::Move`], run the command again. [`AdminError::Endpoint`] if
    /// the new sets' clocks are so far behind that tokens would fall.
    pub async fn spread(self, builder: &ClientBuilder, sets: usize) -> Result<Option<Duration>, Failure> {
        let servers = Servers::connect(builder)?;
        let replies = match servers.tell_all(&JoinRequest::Look).await {
            Ok(replies) => replies,
            Err(error) => {
                let remedy = servers.advise_on_lost_slots(Some(sets)).await;
                let remedy =
                    remedy.map(|remedy| servers.reader.word(&remedy![". Or ", remedy])).unwrap_or_default();
                let problem = format!("all members of the URL's own set must answer: {error}{remedy}");
                return Err(AdminError::Sets { problem }.into());
            }
        };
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
        let pause = Change::new(self, &servers).only_trying_to_save().run(command.with_sets(sets)).await?;
        // Jobs may run in other sets meanwhile, so these would be out of date once this set grants again.
        servers.forget_runs().await;
        Ok(Some(pause))
    }
}

impl Servers {
    /// The hash tags of each set's members. One set needs no list.
    pub(super) async fn choose_sets(&self, count: usize) -> Result<Vec<[u32; MEMBERS]>, AdminError> {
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

    /// Chooses as many sets as `old` lists, or fewer: a move must also work after primaries were lost. Tells of fewer.
    pub(super) async fn choose_sets_like(&self, old: &Self, tell: fn(&str)) -> Vec<[u32; MEMBERS]> {
        if !old.endpoints[0].label().starts_with(SLOT) {
            return Vec::new();
        }
        let replies = old.ask_all(&JoinRequest::Look).await;
        let count = old.listed(replies.iter()).len();
        let is_unknown = replies.iter().flatten().all(|reply| reply.record.is_none());
        if count == 0 && !is_unknown {
            return Vec::new();
        }
        // Without a connection, the survey finds no primaries, which is told below.
        drop(self.wait_for(&self.endpoints[0]).await);
        let nodes = self.endpoints[0].survey().await;
        let sets = (2..=count).rev().find_map(|count| deal(&nodes, count).ok());
        let sets =
            sets.filter(|_| nodes.iter().all(|node| find_eviction(node).is_none())).unwrap_or_default();
        if sets.len() < count {
            tell(&format!(
                "this leaves {} of {count} sets, because each needs three primaries of a cluster that accept writes and evict \
                 nothing. Once there are enough, {}",
                sets.len().max(1),
                self.reader.word(&Action::Spread { sets: count, ttl_ms: self.ttl_ms_max }.into())
            ));
        } else if is_unknown && nodes.iter().any(|node| node.has_listed_set.found) {
            tell("this leaves one set where there were several, because no old member tells how many");
        } else if let Some(doubt) = doubt(&nodes).filter(|_| is_unknown) {
            tell(&format!("this leaves one set, and there may have been several, because {doubt}"));
        }
        sets
    }

    /// How to do without silent members of a cluster, and keep its URL. `sets` is how many are wanted, if that is known. `None`
    /// outside a cluster, or if no node answers.
    pub(super) async fn advise_on_lost_slots(&self, sets: Option<usize>) -> Option<Remedy> {
        let nodes = self.endpoints[0].survey().await;
        let sets =
            sets.or_else(|| nodes.iter().any(|node| node.has_listed_set.found).then_some(SETS_LEN_MAX));
        // Lost primaries are expected here, but those that answer should have told.
        let is_unsure = nodes.iter().any(|node| node.info.is_ok() && node.has_listed_set.gap.is_some());
        let spread = match sets {
            Some(sets) => Some(remedy![". Then ", self.spread_within(&nodes, sets)]),
            None => is_unsure.then(|| {
                remedy![". If there were several sets, then ", self.spread_within(&nodes, SETS_LEN_MAX)]
            }),
        };
        nodes
            .iter()
            .any(|node| node.info.is_ok())
            .then(|| remedy![Action::ReassignLostSlots, spread.unwrap_or_default()])
    }

    /// The command that makes this many sets, or as many as the primaries that answer can have.
    pub(super) fn spread_within(&self, nodes: &[ClusterNode], sets: usize) -> Action {
        let running = nodes.iter().filter(|node| node.tag.is_some() && node.info.is_ok()).count();
        Action::Spread { sets: sets.min(running / MEMBERS).max(1), ttl_ms: self.ttl_ms_max }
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

/// Deals the primaries that accept writes out to the sets. Those of one host, or of one subnet, go to different sets if they can.
fn deal(nodes: &[ClusterNode], count: usize) -> Result<Vec<[u32; MEMBERS]>, AdminError> {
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
fn doubt(nodes: &[ClusterNode]) -> Option<String> {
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
