//! Primaries with replicas that end with the run: behind stable addresses, under a Sentinel, or in a cluster.
//!
//! Nothing fails over by itself, so this program always knows each endpoint's primary.

mod pair;

use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;
use std::thread::sleep;
use std::time::Duration;

use leasehold_test_servers::{
    ClusterShape, Data, Proxy, RedisCluster, ReservedPort, Sentinel, Server, ServerOptions,
};

use super::{Cluster, ENDPOINTS, Topology};
use crate::system::{Error, locked};
use pair::Pair;

/// Longer than any fault, so that servers and Sentinel begin no failover of their own.
const NEVER: Duration = Duration::from_secs(3_600);
/// The name under which the Sentinel monitors each endpoint.
const SERVICES: [&str; ENDPOINTS as usize] = ["endpoint-0", "endpoint-1", "endpoint-2"];
/// The slot of each member in a cluster: the last one of each of three primaries.
const SLOTS: [u16; ENDPOINTS as usize] = [5_460, 10_922, 16_383];
/// How many keys one command moves to another node.
const BATCH_LEN: u32 = 100;

/// How clients find the primaries.
#[derive(Debug)]
enum Directory {
    /// One address for each endpoint, as a managed service has.
    Addresses(Vec<Proxy>),
    Sentinel(Sentinel),
    /// The cluster itself. These are the ports on which its nodes talk to each other.
    Cluster {
        _buses: Vec<ReservedPort>,
    },
}

/// Three primaries, each with a replica. A cluster has a fourth pair, to which a member's slot can move.
#[derive(Debug)]
pub(super) struct Replicated {
    directory: Directory,
    pairs: Vec<Pair>,
    /// The pair that serves each endpoint.
    homes: Mutex<[usize; ENDPOINTS as usize]>,
    /// One slot moves at a time, because there is one spare pair.
    resharding: Mutex<()>,
}

impl Replicated {
    pub(super) fn start(topology: Topology) -> Result<Self, Error> {
        // By default, a server waits five seconds for more replicas.
        let options = ServerOptions::default().setting("repl-diskless-sync-delay", "0");
        let (directory, pairs) = if topology == Topology::Cluster {
            let (pairs, buses) = start_cluster(options)?;
            (Directory::Cluster { _buses: buses }, pairs)
        } else {
            let pair = |_| Ok(Pair::new(Server::start(options.clone())?, Server::start(options.clone())?));
            let pairs: Vec<Pair> = (0..ENDPOINTS).map(pair).collect::<Result<_, Error>>()?;
            pairs.iter().try_for_each(Pair::follow)?;
            let directory = if topology == Topology::Sentinel {
                let primaries: Vec<_> = pairs.iter().map(Pair::primary).collect();
                let services: Vec<_> =
                    SERVICES.into_iter().zip(primaries.iter().map(|server| &**server)).collect();
                Directory::Sentinel(Sentinel::start_open(&services, NEVER)?)
            } else {
                let addresses = pairs.iter().map(|pair| Proxy::start(pair.primary_port()));
                Directory::Addresses(addresses.collect::<io::Result<_>>()?)
            };
            (directory, pairs)
        };
        Ok(Self { directory, pairs, homes: Mutex::new([0, 1, 2]), resharding: Mutex::default() })
    }

    fn pair(&self, endpoint: u32) -> &Pair {
        &self.pairs[locked(&self.homes)[endpoint as usize]]
    }

    fn topology(&self) -> Topology {
        match self.directory {
            Directory::Addresses(_) => Topology::Replicas,
            Directory::Sentinel(_) => Topology::Sentinel,
            Directory::Cluster { .. } => Topology::Cluster,
        }
    }
}

impl Cluster for Replicated {
    fn urls(&self) -> Vec<String> {
        match &self.directory {
            Directory::Addresses(addresses) => addresses.iter().map(Proxy::url).collect(),
            Directory::Sentinel(sentinel) => SERVICES.map(|service| sentinel.url(service)).into(),
            Directory::Cluster { .. } => vec![cluster_url(&self.pairs); ENDPOINTS as usize],
        }
    }

    fn describe(&self) -> String {
        let program = self.pairs[0].primary().program().to_string();
        match self.directory {
            Directory::Addresses(_) => {
                format!("three primaries of {program} with replicas, behind stable addresses")
            }
            Directory::Sentinel(_) => format!("three primaries of {program} with replicas, under a Sentinel"),
            Directory::Cluster { .. } => {
                format!("a cluster of {program} with four primaries and their replicas")
            }
        }
    }

    fn pid(&self, endpoint: u32) -> Option<u32> {
        Some(self.pair(endpoint).primary().pid())
    }

    fn pids(&self) -> Vec<u32> {
        let sentinel =
            if let Directory::Sentinel(sentinel) = &self.directory { Some(sentinel.pid()) } else { None };
        self.pairs
            .iter()
            .flat_map(|pair| [pair.primary().pid(), pair.replica().pid()])
            .chain(sentinel)
            .collect()
    }

    fn pause(&self, endpoint: u32) -> io::Result<()> {
        self.pair(endpoint).primary().pause().map_err(io::Error::other)
    }

    fn resume(&self, endpoint: u32) -> io::Result<()> {
        self.pair(endpoint).primary().resume().map_err(io::Error::other)
    }

    fn kill(&self, endpoint: u32) -> io::Result<()> {
        self.pair(endpoint).primary().kill().map_err(io::Error::other)
    }

    fn restart(&self, endpoint: u32, data: Data) -> io::Result<()> {
        self.pair(endpoint).primary().restart(data).map_err(io::Error::other)
    }

    fn flush(&self, endpoint: u32) -> io::Result<()> {
        self.pair(endpoint).primary().ask("FLUSHALL")?;
        Ok(())
    }

    fn settings(&self) -> BTreeMap<String, String> {
        BTreeMap::from([("topology".to_owned(), self.topology().name().to_owned())])
    }

    fn ports(&self, endpoint: u32) -> Vec<u16> {
        self.pair(endpoint).ports().into()
    }

    fn announced_ports(&self) -> Vec<u16> {
        let all = self.pairs.iter().flat_map(Pair::ports);
        if matches!(self.directory, Directory::Addresses(_)) { Vec::new() } else { all.collect() }
    }

    fn fail_over(&self, endpoint: u32, lag: Duration, spares_primary: bool) -> io::Result<()> {
        let pair = self.pair(endpoint);
        pair.await_replica()?;
        if !lag.is_zero() {
            pair.cut_off_replica()?;
            sleep(lag);
        }
        if !spares_primary {
            pair.primary().kill().map_err(io::Error::other)?;
        }
        match &self.directory {
            Directory::Addresses(addresses) => {
                pair.replica().ask("REPLICAOF NO ONE")?;
                addresses[endpoint as usize].set_target(pair.ports()[1]);
                addresses[endpoint as usize].close_connections();
            }
            Directory::Sentinel(sentinel) => {
                sentinel.fail_over(SERVICES[endpoint as usize], pair.ports()[1])?;
            }
            Directory::Cluster { .. } => drop(pair.replica().ask("CLUSTER FAILOVER TAKEOVER")?),
        }
        pair.change_roles()
    }

    fn rejoin(&self, endpoint: u32) -> io::Result<()> {
        let pair = self.pair(endpoint);
        pair.replica().restart(Data::Discard).map_err(io::Error::other)?;
        match self.directory {
            // The cluster tells the node its new role.
            Directory::Cluster { .. } => pair.await_replica(),
            _ => pair.follow(),
        }
    }

    fn reshard(&self, endpoint: u32) -> io::Result<()> {
        let _turn = locked(&self.resharding);
        let homes = *locked(&self.homes);
        let spare = (0..self.pairs.len()).find(|pair| !homes.contains(pair));
        let spare = spare.ok_or(io::ErrorKind::Unsupported)?;
        let (source, target) = (self.pair(endpoint).primary(), self.pairs[spare].primary());
        source.move_slot(SLOTS[endpoint as usize], &target, BATCH_LEN, Duration::ZERO)?;
        locked(&self.homes)[endpoint as usize] = spare;
        Ok(())
    }
}

/// Starts three pairs with slots, and one without. Also returns the ports of their buses.
fn start_cluster(options: ServerOptions) -> Result<(Vec<Pair>, Vec<ReservedPort>), Error> {
    let shape = ClusterShape { primaries: SLOTS.len(), has_replicas: true, spares: 1, node_timeout: NEVER };
    // Outside the folder of the data, so that a node that loses its data keeps its place.
    let options = options.setting("cluster-config-file", "../nodes.conf");
    let (mut primaries, buses) = RedisCluster::start(shape, &options)?.into_parts();
    let replicas = primaries.split_off(shape.primaries + shape.spares);
    let pairs = primaries.into_iter().zip(replicas).map(|(primary, replica)| Pair::new(primary, replica));
    Ok((pairs.collect(), buses))
}

/// A URL that names the first server of each pair.
fn cluster_url(pairs: &[Pair]) -> String {
    let mut nodes = pairs.iter().map(|pair| format!("127.0.0.1:{}", pair.first_port()));
    let first = nodes.next().unwrap_or_default();
    let others: Vec<_> = nodes.map(|node| format!("node={node}")).collect();
    format!("redis-cluster://{first}?{}", others.join("&"))
}
