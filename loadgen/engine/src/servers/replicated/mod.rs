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
    Data, Discovery, Proxy, ReplicatedSet, ReservedPort, Sentinel, ServerOptions, SetShape,
};
use loadgen_record::Error;

use super::{Cluster, ENDPOINTS, Topology};
use crate::system::locked;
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

/// Three primaries, each with a replica. A cluster has a fourth pair, to which a member's slot can move, or
/// three for each further set.
#[derive(Debug)]
pub(super) struct Replicated {
    topology: Topology,
    directory: Directory,
    pairs: Vec<Pair>,
    urls: Vec<String>,
    /// The pair that serves each endpoint.
    homes: Mutex<[usize; ENDPOINTS as usize]>,
    /// One slot moves at a time, because there is one spare pair.
    resharding: Mutex<()>,
}

impl Replicated {
    pub(super) fn start(topology: Topology, mut options: ServerOptions) -> Result<Self, Error> {
        let sets = topology.cluster_sets().unwrap_or(1);
        let discovery = match topology {
            _ if topology.cluster_sets().is_some() => {
                // Outside the folder of the data, so that a node that loses its data keeps its place.
                options = options.setting("cluster-config-file", "../nodes.conf");
                Discovery::Cluster { sets, spares: usize::from(sets == 1) }
            }
            Topology::Sentinel => Discovery::Sentinels { count: 1, services: SERVICES, has_password: false },
            _ => Discovery::Addresses,
        };
        let shape = SetShape { discovery, has_replicas: true, down_after: NEVER };
        let ReplicatedSet { mut nodes, mut sentinels, buses, mut urls } =
            ReplicatedSet::start(shape, &options)?;
        let replicas = nodes.split_off(nodes.len() / 2);
        let pairs: Vec<_> =
            nodes.into_iter().zip(replicas).map(|(first, second)| Pair::new(first, second)).collect();
        let directory = if let Some(sentinel) = sentinels.pop() {
            Directory::Sentinel(sentinel)
        } else if topology.cluster_sets().is_some() {
            // A run has a URL for each endpoint.
            urls.resize(ENDPOINTS as usize, urls[0].clone());
            Directory::Cluster { _buses: buses }
        } else {
            let addresses = pairs.iter().map(|pair| Proxy::start(pair.primary_port()));
            let addresses: Vec<_> = addresses.collect::<io::Result<_>>()?;
            urls = addresses.iter().map(Proxy::url).collect();
            Directory::Addresses(addresses)
        };
        let homes = Mutex::new([1, 2, 3].map(|third| third * sets - 1));
        Ok(Self { topology, directory, pairs, urls, homes, resharding: Mutex::default() })
    }

    fn pair(&self, endpoint: u32) -> &Pair {
        &self.pairs[locked(&self.homes)[endpoint as usize]]
    }
}

impl Cluster for Replicated {
    fn urls(&self) -> Vec<String> {
        self.urls.clone()
    }

    fn describe(&self) -> String {
        let program = self.pairs[0].primary().program().to_string();
        match self.directory {
            Directory::Addresses(_) => {
                format!("three primaries of {program} with replicas, behind stable addresses")
            }
            Directory::Sentinel(_) => format!("three primaries of {program} with replicas, under a Sentinel"),
            Directory::Cluster { .. } => {
                format!("a cluster of {program} with {} primaries and their replicas", self.pairs.len())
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

    fn kill(&self, endpoint: u32, _: Data) -> io::Result<()> {
        self.pair(endpoint).primary().kill().map_err(io::Error::other)
    }

    fn stop(&self, endpoint: u32) -> io::Result<()> {
        self.pair(endpoint).primary().stop().map_err(io::Error::other)
    }

    fn restart(&self, endpoint: u32, data: Data) -> io::Result<()> {
        self.pair(endpoint).primary().restart(data).map_err(io::Error::other)
    }

    fn command(&self, endpoint: u32, words: &str) -> io::Result<()> {
        self.pair(endpoint).primary().ask(words)?;
        Ok(())
    }

    fn settings(&self) -> BTreeMap<String, String> {
        BTreeMap::from([("topology".to_owned(), self.topology.name().to_owned())])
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
