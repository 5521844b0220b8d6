//! The three primaries of a set, with their replicas and whatever tells clients where they are.

use std::time::Duration;

use crate::{ClusterShape, RedisCluster, ReservedPort, Sentinel, Server, ServerOptions, StartError};

const MEMBERS: usize = 3;

/// How clients find the primaries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discovery {
    /// Each has an address.
    Addresses,
    /// Each is a service of Sentinels.
    Sentinels {
        /// How many Sentinels there are. A majority of them decides.
        count: usize,
        /// The name of each member's service.
        services: [&'static str; MEMBERS],
        /// Whether they ask for [`Sentinel::PASSWORD`].
        has_password: bool,
    },
    /// Each has a part of a cluster's slots.
    Cluster {
        /// For how many sets the cluster has three primaries each.
        sets: usize,
        /// How many further primaries have no slots.
        spares: usize,
    },
}

/// The processes of a new set.
#[derive(Clone, Copy, Debug)]
pub struct SetShape {
    /// How clients find the primaries.
    pub discovery: Discovery,
    /// Whether each primary has a replica.
    pub has_replicas: bool,
    /// How long a primary may be silent until a cluster or Sentinels replace it.
    pub down_after: Duration,
}

/// Running servers for a set of three members. Keep all fields while the servers run.
#[derive(Debug)]
pub struct ReplicatedSet {
    /// The members' first primaries, then a cluster's spares, then their replicas in the same order.
    pub nodes: Vec<Server>,
    /// Empty unless clients ask Sentinels.
    pub sentinels: Vec<Sentinel>,
    /// The ports on which a cluster's nodes talk to each other.
    pub buses: Vec<ReservedPort>,
    /// The endpoints for a client. A cluster has one for all members. Plain addresses do not follow a failover.
    pub urls: Vec<String>,
}

impl ReplicatedSet {
    /// Starts empty servers on free ports, and returns when each replica follows its primary.
    pub fn start(shape: SetShape, options: &ServerOptions) -> Result<Self, StartError> {
        let SetShape { discovery, has_replicas, down_after } = shape;
        let mut set = Self { nodes: Vec::new(), sentinels: Vec::new(), buses: Vec::new(), urls: Vec::new() };
        match discovery {
            Discovery::Addresses => {
                set.nodes = start_nodes(has_replicas, options)?;
                set.urls = set.nodes[..MEMBERS].iter().map(Server::url).collect();
            }
            Discovery::Sentinels { count, services, has_password } => {
                set.nodes = start_nodes(has_replicas, options)?;
                let monitored: Vec<_> = services.into_iter().zip(&set.nodes).collect();
                let start = if has_password { Sentinel::start } else { Sentinel::start_open };
                let quorum = (count / 2 + 1).to_string();
                for _ in 0..count {
                    let sentinel = start(&monitored, down_after)?;
                    for service in services {
                        let reply = sentinel.command(&["SENTINEL", "SET", service, "quorum", &quorum]);
                        reply.map_err(|error| {
                            StartError::new(format!("a Sentinel refused its quorum: {error}"))
                        })?;
                    }
                    set.sentinels.push(sentinel);
                }
                let others = more_nodes(set.sentinels[1..].iter().map(Sentinel::port));
                set.urls = services.map(|service| set.sentinels[0].url(service) + &others).into();
            }
            Discovery::Cluster { sets, spares } => {
                let shape = ClusterShape {
                    primaries: MEMBERS * sets,
                    has_replicas,
                    spares,
                    node_timeout: down_after,
                };
                let cluster = RedisCluster::start(shape, options)?;
                let others =
                    more_nodes(cluster.nodes()[1..shape.primaries + spares].iter().map(Server::port));
                set.urls = vec![cluster.url() + &others.replacen('&', "?", 1)];
                (set.nodes, set.buses) = cluster.into_parts();
            }
        }
        Ok(set)
    }
}

fn start_nodes(has_replicas: bool, options: &ServerOptions) -> Result<Vec<Server>, StartError> {
    // By default, a server waits five seconds for more replicas.
    let options = options.clone().setting("repl-diskless-sync-delay", "0");
    let count = if has_replicas { 2 * MEMBERS } else { MEMBERS };
    let nodes = (0..count).map(|_| Server::start(options.clone())).collect::<Result<Vec<_>, _>>()?;
    nodes[MEMBERS..].iter().zip(&nodes).try_for_each(|(replica, primary)| replica.follow(primary))?;
    Ok(nodes)
}

/// The options of a URL that name further processes to ask.
fn more_nodes(ports: impl Iterator<Item = u16>) -> String {
    ports.map(|port| format!("&node=127.0.0.1:{port}")).collect()
}
