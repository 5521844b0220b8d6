//! The plan of a run, which is fixed before it starts. Every worker gets the same plan.

pub mod limits;

use std::time::Duration;

use leasehold_test_servers::{Data, Fsync, Persistence};
use loadgen_record::{Aim, Shard};
use serde::{Deserialize, Serialize};

use crate::locks::{Driver, POLL, Setup};
use crate::probe::Probe;
use crate::scenario::{Fault, FaultKind, Hold, Load, PlannedFault, Profile, Scenario, Trace, planned};
use crate::servers::{ENDPOINTS, Topology};

/// How long a program may be silent beyond a wait, a hold and a fault.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// Begins every name on servers that others may use too.
const PREFIX: &str = "loadgen:";

/// Everything that the workers of a run need to know.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    /// The scenario's name.
    pub scenario: String,
    pub lock: Driver,
    /// The URLs of the servers. Empty if the endpoints are in memory.
    pub endpoints: Vec<String>,
    /// How the servers are arranged, if this program starts them.
    pub topology: Topology,
    /// The nodes that reach the endpoints through a fault proxy.
    pub routes: Vec<Route>,
    pub load: Load,
    /// The acquisitions to replay, instead of drawing some.
    pub trace: Option<Trace>,
    /// Whether the trace begins again whenever it ends, until the run does.
    pub repeats_trace: bool,
    /// Acquisitions beside those of the load, ordered by due time.
    pub added: Vec<Arrival>,
    /// What the faults were aimed at. `None` if their times come from a scenario.
    pub aim: Option<Aim>,
    /// The mean pause between two attempts, if the lock polls.
    pub poll: Duration,
    /// Added to each round trip between a node and a server, from the first connection on.
    pub latency: Duration,
    /// leasehold's namespace, unless it is the default.
    pub namespace: Option<String>,
    /// Begins every name on the servers. Reports show the names without it.
    pub prefix: String,
    /// The faults. The coordinator injects them, and workers do not know them.
    #[serde(skip)]
    pub faults: Vec<Fault>,
    /// Whether the run fails if it does not show that the lock is safe.
    pub must_show_safety: bool,
    /// The length of the longest fault, once the endpoints are known.
    pub longest_fault: Duration,
    pub seed: u64,
    /// The nodes that this machine runs.
    pub shard: Shard,
    /// How many processes share the nodes that are never paused, unless the rate and the cores decide.
    pub processes: Option<u8>,
}

/// A future acquisition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrival {
    /// When it is due, from the start of the run.
    pub(crate) due_ns: u64,
    pub(crate) node: u32,
    pub(crate) key: u32,
    pub(crate) hold: Duration,
}

/// Nodes that use different URLs for the endpoints.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Route {
    pub(crate) nodes: Vec<u32>,
    pub(crate) endpoints: Vec<String>,
}

impl Plan {
    /// The plan for a scenario and a lock. The endpoints are not known yet.
    pub fn of(scenario: Scenario, lock: Driver, seed: u64) -> Self {
        let Scenario { name, speed_only, load, faults, trace, .. } = scenario;
        Self {
            scenario: name,
            lock,
            endpoints: Vec::new(),
            topology: topology_for(&faults),
            routes: Vec::new(),
            load,
            trace,
            repeats_trace: false,
            added: Vec::new(),
            aim: None,
            poll: POLL,
            latency: Duration::ZERO,
            namespace: None,
            prefix: String::new(),
            must_show_safety: !faults.is_empty() && !speed_only,
            faults,
            longest_fault: Duration::ZERO,
            seed,
            shard: Shard::WHOLE,
            processes: None,
        }
    }

    /// The same plan on these endpoints.
    pub(crate) fn on(&self, endpoints: Vec<String>) -> Self {
        let plan = Self { endpoints, ..self.clone() };
        let longest_ns = plan.planned_for_all().iter().map(|fault| fault.end_ns - fault.start_ns).max();
        Self { longest_fault: Duration::from_nanos(longest_ns.unwrap_or(0)), ..plan }
    }

    /// How long a program may be silent while it owes an answer. A library without timeouts sits out each fault.
    pub(crate) fn patience(&self) -> Duration {
        let kept_ns = if self.load.kept > 0 { self.load.length_ns() } else { 0 };
        self.load.wait
            + self.longest_hold().max(Duration::from_nanos(kept_ns))
            + self.longest_fault
            + SILENCE_MAX
    }

    /// `None` if a trace has the holds.
    pub(crate) fn drawn_hold(&self) -> Option<Hold> {
        self.trace.as_ref().is_none_or(|trace| !trace.replay.own_holds).then_some(self.load.hold)
    }

    pub(crate) fn longest_hold(&self) -> Duration {
        let recorded = self.trace.as_ref().map(|trace| trace.longest_hold);
        let of_load = self.drawn_hold().map(Hold::longest).or(recorded).unwrap_or_default();
        self.added.iter().map(|arrival| arrival.hold).fold(of_load, Duration::max)
    }

    /// What the Redis servers that this program starts must keep, for the faults that restart them.
    pub fn persistence(&self) -> Persistence {
        if self.faults.iter().any(|fault| fault.kind.restart() == Some(Data::Keep)) {
            // A server that never waits for the disk delays no write, so a kill loses none.
            Persistence::AppendOnly(Fsync::Never)
        } else {
            Persistence::None
        }
    }

    /// Says if the run ends before its profile or its trace does.
    pub(crate) fn load_cut_off(&self) -> Option<String> {
        let Load { profile, duration, .. } = &self.load;
        let end = self.trace.as_ref().map_or_else(|| profile.end(), |trace| trace.whole_length);
        let end = end.filter(|end| end > duration)?;
        let what = match profile {
            Profile::Spike { at, .. } if at >= duration => "the spike never happens",
            Profile::Spike { .. } => "the spike is cut short",
            _ if self.trace.is_some() => "the trace is cut short",
            _ => "the stages are cut short",
        };
        Some(format!("{what}; that needs a --duration of {end:?}"))
    }

    /// Keeps the run's leases apart from those of the servers' other users.
    pub fn keep_apart(&mut self, namespace: Option<String>) {
        self.namespace = namespace;
        PREFIX.clone_into(&mut self.prefix);
    }

    /// The name that the servers see for a key.
    pub fn name(&self, key: u32) -> String {
        format!("{}txn:{key}", self.prefix)
    }

    /// What a node needs to connect to these endpoints.
    pub(crate) fn setup(&self, node: u32, endpoints: &[String], probe: Probe) -> Setup {
        Setup {
            lock: self.lock,
            node,
            endpoints: endpoints.to_vec(),
            memory: None,
            own_servers: self.prefix.is_empty(),
            topology: self.topology,
            namespace: self.namespace.clone(),
            ttl: self.load.ttl,
            poll: self.poll,
            attempts_max: self.attempts_max(),
            patience: self.patience(),
            probe,
        }
    }

    /// A node's share of the lock's limit. Attempts on a slow link cost nothing, so they come on top.
    pub(crate) fn attempts_max(&self) -> Option<usize> {
        let on_links = self.latency.mul_f64(2.0 * self.load.rate_per_s).as_secs();
        (u64::from(self.lock.attempts_max?) + on_links).div_ceil(self.nodes().len() as u64).try_into().ok()
    }

    /// The URLs at which a node reaches the endpoints.
    pub(crate) fn endpoints_of(&self, node: u32) -> &[String] {
        let route = self.routes.iter().find(|route| route.nodes.contains(&node));
        route.map_or(&self.endpoints, |route| &route.endpoints)
    }

    /// The nodes that this machine runs.
    pub fn nodes(&self) -> Vec<u32> {
        self.shard.nodes(self.load.nodes)
    }

    /// The acquisitions per second that are due on this machine's nodes, at a time since the start.
    pub fn offered_per_s(&self, since_ns: u64) -> f64 {
        if since_ns > self.load.length_ns() {
            return 0.0;
        }
        let share = self.nodes().len() as f64 / f64::from(self.load.nodes);
        share * self.load.rate_at(since_ns as f64 / 1e9)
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
    pub fn planned_for_all(&self) -> Vec<PlannedFault> {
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
    pub fn paused_nodes(&self) -> Vec<u32> {
        let pauses = self.faults.iter().filter(|fault| fault.kind == FaultKind::PauseNode);
        let paused = pauses.flat_map(|pause| pause.nodes.members(self.load.nodes));
        let mut nodes: Vec<u32> = paused.filter(|&node| self.shard.owns(node)).collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }
}

/// The simplest arrangement of servers that can have these faults.
fn topology_for(faults: &[Fault]) -> Topology {
    let has = |is_wanted: fn(&FaultKind) -> bool| faults.iter().any(|fault| is_wanted(&fault.kind));
    if has(|kind| *kind == FaultKind::Reshard) {
        Topology::Cluster
    } else if has(|kind| matches!(kind, FaultKind::Failover { .. })) {
        Topology::Replicas
    } else {
        Topology::Single
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::locks::{LEASEHOLD, NONE};
    use crate::servers::Backend;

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
        let (ours, etcd) = (plan(LEASEHOLD), plan(Driver { backend: Backend::Etcd, ..LEASEHOLD }));
        let mut expected = ours.planned_for_all();
        expected.retain(|fault| fault.kind != FaultKind::Flush);
        assert!(expected.len() > 10);
        assert_eq!(etcd.planned_for_all(), expected);
        assert_eq!((ours.faults_left_out(), etcd.faults_left_out()), (vec![], vec!["flush".to_owned()]));
        assert!(plan(NONE).planned_for_all().is_empty(), "it has no servers");
    }
}
