//! Three or six primaries with a replica each, and whatever replaces a primary: the cluster, Sentinels or a provider.

use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};
use std::{fs, io};

use leasehold_test_servers::{
    Discovery, Fsync, Host, Network, Persistence, ReplicatedSet, Reply, ReservedPort, Sentinel, Server,
    ServerOptions, SetShape,
};

use crate::Outcome;

/// How long a primary may be silent until it is replaced.
const DOWN_AFTER: Duration = Duration::from_secs(2);
/// How long servers may take to agree, with repeated elections on a busy machine.
const PATIENCE: Duration = Duration::from_secs(90);
const LOOK_EVERY: Duration = Duration::from_millis(100);
const SERVICES: [&str; 3] = ["m0", "m1", "m2"];

/// How clients find the primaries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Kind {
    /// One Redis Cluster
    Cluster,
    /// A Redis Cluster of six primaries, whose names are spread over two sets
    Sets,
    /// Three Sentinels, of which two decide
    Sentinel,
    /// Stable addresses. This program is the provider that promotes replicas and moves the addresses
    Stable,
}

impl Kind {
    /// The number of sets. Members belong to them in turn.
    pub(crate) const fn sets(self) -> usize {
        if matches!(self, Self::Sets) { 2 } else { 1 }
    }
}

/// Of `n` members, member `m` has the nodes `m` and `m + n`.
pub(crate) struct Servers {
    pub(crate) kind: Kind,
    set: ReplicatedSet,
    /// The stable address of each member, if it has one.
    addresses: Vec<ReservedPort>,
    network: Network,
    /// Each member's primary when the servers last settled.
    primaries: Vec<usize>,
}

impl Servers {
    pub(crate) fn start(kind: Kind, network: &Network) -> Outcome<Self> {
        let options = ServerOptions {
            persistence: Persistence::AppendOnly(Fsync::Never),
            network: Some(network.clone()),
            start_timeout: PATIENCE,
            ..ServerOptions::default()
        };
        // A short file keeps restarts short.
        let mut options = options.setting("auto-aof-rewrite-min-size", "1mb");
        let mut addresses = Vec::new();
        let discovery = match kind {
            Kind::Cluster | Kind::Sets => {
                // A node keeps its identity when it loses its data, and a replica may be behind by any amount.
                options = options
                    .setting("cluster-config-file", "../nodes.conf")
                    .setting("cluster-replica-validity-factor", "0");
                Discovery::Cluster { sets: kind.sets(), spares: 0 }
            }
            Kind::Sentinel => Discovery::Sentinels { count: 3, services: SERVICES, has_password: true },
            Kind::Stable => {
                addresses = (0..3).map(|_| ReservedPort::free()).collect::<Result<_, _>>()?;
                Discovery::Addresses
            }
        };
        let set = ReplicatedSet::start(
            SetShape { discovery, has_replicas: true, down_after: DOWN_AFTER },
            &options,
        )?;
        // By default, an old primary is demoted after up to 20 s, and a Sentinel that the machine held up rests for 30 s.
        let periods = "SENTINEL DEBUG info-period 1000 publish-period 1000 tilt-period 3000";
        for sentinel in &set.sentinels {
            sentinel.command(&periods.split(' ').collect::<Vec<_>>())?;
        }
        Ok(Self { kind, set, addresses, network: network.clone(), primaries: (0..3 * kind.sets()).collect() })
    }

    pub(crate) fn urls(&self) -> Vec<String> {
        let stable = self.addresses.iter().map(|address| format!("redis://127.0.0.1:{}", address.number()));
        if self.kind == Kind::Stable { stable.collect() } else { self.set.urls.clone() }
    }

    pub(crate) fn primary(&self, member: usize) -> &Server {
        &self.set.nodes[self.primaries[member]]
    }

    pub(crate) fn primary_mut(&mut self, member: usize) -> &mut Server {
        &mut self.set.nodes[self.primaries[member]]
    }

    pub(crate) fn replica(&self, member: usize) -> &Server {
        &self.set.nodes[(self.primaries[member] + self.primaries.len()) % self.set.nodes.len()]
    }

    /// The primaries and replicas that have the URL's slots. They have the last set too.
    pub(crate) fn directory(&mut self) -> impl Iterator<Item = &mut Server> {
        self.set.nodes.iter_mut().skip(self.kind.sets() - 1).step_by(self.kind.sets())
    }

    pub(crate) fn sentinels(&self) -> &[Sentinel] {
        &self.set.sentinels
    }

    /// The hosts of all nodes and Sentinels.
    pub(crate) fn hosts(&self) -> Vec<Host> {
        self.set
            .nodes
            .iter()
            .map(Server::host)
            .chain(self.sentinels().iter().map(Sentinel::host))
            .flatten()
            .collect()
    }

    /// Fails a member over as an operator does.
    pub(crate) fn fail_over(&self, member: usize) -> Outcome {
        let is_done = || self.replica(member).is_primary();
        // A refusal or an attempt that times out is followed by another.
        await_that("a planned failover", PATIENCE, || {
            match self.kind {
                Kind::Cluster | Kind::Sets => drop(self.replica(member).ask("CLUSTER FAILOVER")),
                Kind::Sentinel => {
                    drop(self.sentinels()[0].command(&["SENTINEL", "FAILOVER", SERVICES[member]]));
                }
                Kind::Stable => drop(self.primary(member).ask("FAILOVER")),
            }
            await_that("", 3 * DOWN_AFTER, is_done).is_ok()
        })
    }

    /// Waits until the replica has replaced a primary that fell silent. Nobody tells a cluster or a Sentinel.
    pub(crate) fn await_successor(&self, member: usize) -> Outcome {
        if self.kind == Kind::Stable {
            sleep(DOWN_AFTER);
            self.replica(member).ask("REPLICAOF NO ONE")?;
        }
        await_that("a failover", PATIENCE, || self.replica(member).is_primary())
    }

    /// Leads a member's stable address, if it has one, to a server. Open connections stay where they are.
    pub(crate) fn route(&self, member: usize, server: &Server, clients: &[Host]) -> io::Result<()> {
        let Some(alias) = self.addresses.get(member).map(ReservedPort::number) else { return Ok(()) };
        clients.iter().try_for_each(|&client| self.network.route(client, alias, server.port()))
    }

    /// Waits until each member has one primary and one replica, and all agree. Returns how many primaries changed.
    pub(crate) fn settle(&mut self, clients: &[Host]) -> Outcome<usize> {
        let (before, members) = (self.primaries.clone(), self.primaries.len());
        for member in 0..members {
            let [old, new] = [self.primary(member), self.replica(member)];
            let is_replaced = new.is_primary();
            self.route(member, if is_replaced { new } else { old }, clients)?;
            if is_replaced && self.kind == Kind::Stable && old.is_primary() {
                old.ask(&format!("REPLICAOF 127.0.0.1 {}", new.port()))?;
            }
        }
        await_that("the servers agree on their roles", PATIENCE, || {
            self.primaries = (0..members)
                .map(|member| member + if self.set.nodes[member].is_primary() { 0 } else { members })
                .collect();
            (0..members).all(|member| self.is_settled(member))
        })?;
        Ok((0..members).filter(|&member| self.primaries[member] != before[member]).count())
    }

    /// Copies the logs to files that are named after the ports.
    pub(crate) fn save_logs(&self, folder: &Path) -> io::Result<()> {
        for node in &self.set.nodes {
            fs::copy(node.dir().join("server.log"), folder.join(format!("server-{}.log", node.port())))?;
        }
        for sentinel in self.sentinels() {
            fs::copy(sentinel.log(), folder.join(format!("sentinel-{}.log", sentinel.port())))?;
        }
        Ok(())
    }

    fn is_settled(&self, member: usize) -> bool {
        let (primary, replica) = (self.primary(member), self.replica(member));
        let node_agrees = |node: &Server| {
            let is_calm = |known: String| {
                known.matches("slave").count() == self.primaries.len() && !known.contains("fail")
            };
            node.says("CLUSTER INFO", "cluster_state:ok") && node.ask("CLUSTER NODES").is_ok_and(is_calm)
        };
        let sentinel_agrees = |sentinel: &Sentinel| {
            let says = |topic, texts: &[&str]| {
                let reply = sentinel.command(&["SENTINEL", topic, SERVICES[member]]).unwrap_or(Reply::Nil);
                texts.iter().all(|text| reply.to_string().contains(text))
            };
            let port = format!(" port, {},", primary.port());
            says("MASTER", &[&port, "flags, master, ", "num-other-sentinels, 2,"])
                && says("REPLICAS", &["flags, slave, ", "master-link-status, ok"])
        };
        primary.says("INFO replication", &format!("port={},state=online", replica.port()))
            && replica.says("INFO replication", "master_link_status:up")
            && (!matches!(self.kind, Kind::Cluster | Kind::Sets)
                || [primary, replica].into_iter().all(node_agrees))
            && self.sentinels().iter().all(sentinel_agrees)
    }
}

/// Waits for a state that servers announce by no event.
fn await_that(what: &str, within: Duration, mut is_so: impl FnMut() -> bool) -> Outcome {
    let begun = Instant::now();
    while !is_so() {
        if begun.elapsed() > within {
            return Err(format!("not within {within:?}: {what}").into());
        }
        sleep(LOOK_EVERY);
    }
    Ok(())
}
