//! Spreads the names over several sets in a large cluster: chooses their slots, and makes the URL's set their
//! [directory](leasehold_proto::membership::directory).
//!
//! Replaced sets leave their counters for fencing tokens behind, up to 1 MB each time.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use leasehold_proto::advice::{Action, Remedy};
use leasehold_proto::membership::address::SLOT;
use leasehold_proto::membership::directory::{SETS_LEN_MAX, SetList};
use leasehold_proto::membership::join::{JoinRequest, SetId};
use leasehold_proto::membership::set_move::SetMove;
use leasehold_proto::remedy;

use super::listed::{MEMBERS, deal, doubt, find_eviction};
use super::saves::Change;
use super::servers::Servers;
use super::{AdminError, Failure, Operator};
use crate::config::ClientBuilder;
use crate::endpoint::search::{go_on_if, scan};
use crate::endpoint::{AdminEndpoint, ClusterNode, KeySource};

/// About the most records that [`Servers::forget_runs`] removes. Each takes a round trip.
const FORGOTTEN_MAX: usize = 10_000;
/// The most `SCAN` calls for them. Each covers about a thousand keys, so this many take about a second.
const SCANS_MAX: u32 = 2_000;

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
    /// Lets the records of all jobs' last runs expire, as far as this user may. No start depends on them.
    async fn forget_runs(&self) {
        let prefix = &self.space.run_prefix();
        let forget = async |endpoint: &Arc<dyn AdminEndpoint>| {
            let mut keys = Vec::new();
            let add = |key: &str| {
                keys.push(key.to_owned());
                go_on_if(keys.len() < FORGOTTEN_MAX)
            };
            drop(
                scan(
                    SCANS_MAX,
                    |cursor| endpoint.scan(KeySource::Data, prefix, cursor, self.timeout_ms),
                    add,
                )
                .await,
            );
            for key in keys {
                if endpoint.write(key, "-".to_owned(), 1, self.timeout_ms).await.is_err() {
                    break;
                }
            }
        };
        join_all(self.endpoints.iter().map(forget)).await;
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
}
