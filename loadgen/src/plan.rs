//! The plan of a run, which is fixed before it starts. Every worker gets the same plan.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::checker::Machines;
use crate::scenario::{Fault, FaultKind, Load, PlannedFault, Scenario, planned};

/// The number of endpoints, unless the user gives others.
pub(crate) const ENDPOINTS: u32 = 3;

/// The lock that a run drives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LockKind {
    /// leasehold: a majority of servers must grant and renew each lease
    Quorum,
    /// SET NX PX on one server, fixed TTL, plain DEL, no renewal
    Setnx,
    /// one server, with renewal at half the TTL and a second key when a renewal finds the lock gone
    Lease,
    /// the crate rslock (Redlock)
    Redlock,
    /// PostgreSQL advisory locks on one server
    Postgres,
    /// etcd's lock recipe on three members
    Etcd,
    /// no lock: shows what the checker can find
    None,
    /// leasehold with one rule broken, for `loadgen suite`
    #[value(skip)]
    Mutated(LockMutation),
}

/// A deliberately broken rule of leasehold. The checker must find each one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum LockMutation {
    /// One vote of three is enough.
    MajorityOfOne,
    /// Holders ignore their deadline.
    ValidityOff,
    /// Endpoints that forgot their votes vote again at once.
    QuarantineOff,
    /// A release deletes any holder's lock.
    ReleaseWithoutOwnership,
    TokensReused,
    /// Some tokens are smaller than earlier ones.
    TokensBackwards,
}

impl LockMutation {
    pub(crate) const ALL: [Self; 6] = [
        Self::MajorityOfOne,
        Self::ValidityOff,
        Self::QuarantineOff,
        Self::ReleaseWithoutOwnership,
        Self::TokensReused,
        Self::TokensBackwards,
    ];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::MajorityOfOne => "majority-of-one",
            Self::ValidityOff => "validity-off",
            Self::QuarantineOff => "quarantine-off",
            Self::ReleaseWithoutOwnership => "release-without-ownership",
            Self::TokensReused => "tokens-reused",
            Self::TokensBackwards => "tokens-backwards",
        }
    }
}

impl LockKind {
    pub(crate) fn speaks_redis(self) -> bool {
        !matches!(self, Self::Postgres | Self::Etcd)
    }

    /// Whether the lock's servers can have this fault.
    fn can_have(self, fault: FaultKind) -> bool {
        match fault {
            FaultKind::PauseNode => true,
            _ if self == Self::None => false,
            // FLUSHALL exists only in Redis.
            FaultKind::Flush | FaultKind::CopyEndpoint => self.speaks_redis(),
            _ => true,
        }
    }

    /// Whether the lock can run without servers.
    pub(crate) fn runs_in_memory(self) -> bool {
        matches!(self, Self::Quorum | Self::Setnx | Self::None)
    }

    /// How many endpoints must answer.
    pub(crate) fn endpoints_needed(self, endpoints: usize) -> usize {
        match self {
            Self::Quorum | Self::Redlock | Self::Etcd | Self::Mutated(_) => endpoints / 2 + 1,
            Self::Setnx | Self::Lease | Self::Postgres => 1,
            Self::None => 0,
        }
    }
}

impl fmt::Display for LockKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Quorum => "quorum",
            Self::Setnx => "setnx",
            Self::Lease => "lease",
            Self::Redlock => "redlock",
            Self::Postgres => "postgres",
            Self::Etcd => "etcd",
            Self::None => "none",
            Self::Mutated(mutation) => return write!(f, "mutated-{}", mutation.name()),
        })
    }
}

/// Everything that the workers of a run need to know.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Plan {
    /// The scenario's name.
    pub(crate) scenario: String,
    pub(crate) lock: LockKind,
    /// The URLs of the servers. Empty if the endpoints are in memory.
    pub(crate) endpoints: Vec<String>,
    /// The nodes that reach the endpoints through a fault proxy.
    pub(crate) routes: Vec<Route>,
    pub(crate) load: Load,
    /// The faults. The coordinator injects them, and workers do not know them.
    #[serde(skip)]
    pub(crate) faults: Vec<Fault>,
    pub(crate) seed: u64,
    /// The nodes that this machine runs.
    pub(crate) shard: Shard,
}

/// Nodes that use different URLs for the endpoints.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Route {
    pub(crate) nodes: Vec<u32>,
    pub(crate) endpoints: Vec<String>,
}

impl Plan {
    /// The plan for a scenario and a lock. The endpoints are not known yet.
    pub(crate) fn of(scenario: Scenario, lock: LockKind, seed: u64) -> Self {
        let Scenario { name, load, faults, .. } = scenario;
        let (endpoints, routes) = (Vec::new(), Vec::new());
        Self { scenario: name, lock, endpoints, routes, load, faults, seed, shard: Shard::WHOLE }
    }

    /// The URLs at which a node reaches the endpoints.
    pub(crate) fn endpoints_of(&self, node: u32) -> &[String] {
        let route = self.routes.iter().find(|route| route.nodes.contains(&node));
        route.map_or(&self.endpoints, |route| &route.endpoints)
    }

    /// The nodes that this machine runs.
    pub(crate) fn nodes(&self) -> Vec<u32> {
        self.shard.nodes(self.load.nodes)
    }

    /// The faults that this machine injects. Faults of nodes and links belong to the machine that runs the
    /// node.
    pub(crate) fn planned_faults(&self) -> Vec<PlannedFault> {
        let mut planned = self.planned_for_all();
        planned.retain_mut(|fault| {
            let is_of_endpoint = fault.nodes.is_empty();
            fault.nodes.retain(|&node| self.shard.owns(node));
            is_of_endpoint || !fault.nodes.is_empty()
        });
        planned
    }

    /// The faults of all machines.
    pub(crate) fn planned_for_all(&self) -> Vec<PlannedFault> {
        let endpoints = if self.endpoints.is_empty() { ENDPOINTS as usize } else { self.endpoints.len() };
        let endpoints = u32::try_from(endpoints).unwrap_or(u32::MAX);
        // Plan all faults first, so that those of every lock have the same times.
        let mut planned = planned(&self.load, endpoints, &self.faults, self.seed);
        planned.retain(|fault| self.lock.can_have(fault.kind));
        planned
    }

    /// The names of the scenario's faults that this lock cannot have.
    pub(crate) fn faults_left_out(&self) -> Vec<String> {
        let kinds = self.faults.iter().map(|fault| fault.kind).filter(|&kind| !self.lock.can_have(kind));
        let mut names: Vec<String> = kinds.map(|kind| kind.name().to_owned()).collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// The nodes that faults pause. Each has its own process, or its own thread if the endpoints are in
    /// memory.
    pub(crate) fn paused_nodes(&self) -> Vec<u32> {
        let pauses = self.faults.iter().filter(|fault| fault.kind == FaultKind::PauseNode);
        let paused = pauses.flat_map(|pause| pause.nodes.members(self.load.nodes));
        let mut nodes: Vec<u32> = paused.filter(|&node| self.shard.owns(node)).collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }
}

/// The most machines that can share a run.
const SHARDS_MAX: u32 = 1_000;

/// The part of the nodes that a machine runs. `2/4` is the second part of four.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Shard {
    /// The number of the part, from 1.
    pub(crate) number: u32,
    pub(crate) of: u32,
}

impl Shard {
    /// A run of one machine.
    pub(crate) const WHOLE: Self = Self { number: 1, of: 1 };

    /// Whether this machine runs the node. The first of four shards has nodes 0, 4, 8 and so on.
    pub(crate) fn owns(self, node: u32) -> bool {
        Machines::sharing(self.of, 0).running(node) == self.number - 1
    }

    pub(crate) fn is_whole(self) -> bool {
        self.of == 1
    }

    pub(crate) fn nodes(self, nodes: u32) -> Vec<u32> {
        (0..nodes).filter(|&node| self.owns(node)).collect()
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.of)
    }
}

/// A text that names no shard.
#[derive(Debug, thiserror::Error)]
#[error("expected NUMBER/OF, such as 2/4 for the second of four, with at most {SHARDS_MAX}")]
pub(crate) struct ShardError;

impl FromStr for Shard {
    type Err = ShardError;

    fn from_str(text: &str) -> Result<Self, ShardError> {
        let (number, of) = text.split_once('/').ok_or(ShardError)?;
        let number: u32 = number.parse().map_err(|_| ShardError)?;
        let of: u32 = of.parse().map_err(|_| ShardError)?;
        let fits = (1..=of).contains(&number) && of <= SHARDS_MAX;
        if fits { Ok(Self { number, of }) } else { Err(ShardError) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_node_belongs_to_one_shard() {
        let shards: Vec<Shard> = (1..=4).map(|number| Shard { number, of: 4 }).collect();
        for node in 0..40 {
            assert_eq!(shards.iter().filter(|shard| shard.owns(node)).count(), 1, "node {node}");
        }
        assert_eq!(shards[1].nodes(10), [1, 5, 9]);
        assert!((0..40).all(|node| Shard::WHOLE.owns(node)));
    }

    #[test]
    fn a_fault_that_a_lock_cannot_have_moves_no_other() {
        let text = r#"
            [[fault]]
            kind = "flush"
            endpoints = [0]
            [[fault]]
            kind = "reset"
            endpoints = [0]
            every = "1s"
            jitter = "900ms"
            "#;
        let plan = |lock| Plan::of(Scenario::parse("a", "a", text).unwrap(), lock, 7);
        let (ours, etcd) = (plan(LockKind::Quorum), plan(LockKind::Etcd));
        let mut expected = ours.planned_for_all();
        expected.retain(|fault| fault.kind != FaultKind::Flush);
        assert!(expected.len() > 10);
        assert_eq!(etcd.planned_for_all(), expected);
        assert_eq!((ours.faults_left_out(), etcd.faults_left_out()), (vec![], vec!["flush".to_owned()]));
        assert!(plan(LockKind::None).planned_for_all().is_empty(), "it has no servers");
    }

    #[test]
    fn texts_that_name_no_shard_are_refused() {
        assert_eq!("2/4".parse::<Shard>().unwrap(), Shard { number: 2, of: 4 });
        for wrong in ["0/4", "5/4", "1/0", "2", "a/b", "1/1001", "-1/2"] {
            assert!(wrong.parse::<Shard>().is_err(), "{wrong}");
        }
    }
}
