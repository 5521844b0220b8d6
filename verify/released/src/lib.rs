//! The servers on which a released version writes its data, and on which tests open it again.

use std::error::Error;
use std::time::Duration;

use leasehold_test_servers::{
    ClusterShape, RedisCluster, RedisServers, Reply, Sentinel, Server, ServerOptions, StartError,
};

/// Longer than a writer pauses servers, so that nothing takes them for failed.
const DOWN_AFTER: Duration = Duration::from_secs(60);
const SERVICES: [&str; 3] = ["a", "b", "c"];

/// How clients find the members. A set's record names them differently for each kind.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// Each has an address.
    Addresses,
    /// Each is a service of a Sentinel.
    Sentinel,
    /// Each is a hash slot of a cluster.
    Cluster,
}

/// Three primaries.
#[derive(Debug)]
#[expect(missing_docs, reason = "the variants are those of `Kind`")]
pub enum Set {
    Addresses(RedisServers),
    Sentinel(RedisServers, Box<Sentinel>),
    Cluster(RedisCluster),
}

impl Set {
    /// Starts empty servers.
    pub fn start(kind: Kind, options: &ServerOptions) -> Result<Self, StartError> {
        Ok(match kind {
            Kind::Addresses => Self::Addresses(RedisServers::start_with(options.clone())?),
            Kind::Sentinel => {
                let servers = RedisServers::start_with(options.clone())?;
                let services: Vec<_> = SERVICES.into_iter().zip(servers.servers()).collect();
                let sentinel = Sentinel::start(&services, DOWN_AFTER)?;
                Self::Sentinel(servers, Box::new(sentinel))
            }
            Kind::Cluster => {
                let shape =
                    ClusterShape { primaries: 3, has_replicas: false, spares: 0, node_timeout: DOWN_AFTER };
                Self::Cluster(RedisCluster::start(shape, options)?)
            }
        })
    }

    /// The server of each member.
    #[must_use]
    pub fn servers(&self) -> &[Server] {
        match self {
            Self::Addresses(servers) | Self::Sentinel(servers, _) => servers.servers(),
            Self::Cluster(cluster) => cluster.nodes(),
        }
    }

    /// The endpoints for a client.
    #[must_use]
    pub fn urls(&self) -> Vec<String> {
        match self {
            Self::Addresses(servers) => servers.urls().into(),
            Self::Sentinel(_, sentinel) => SERVICES.map(|service| sentinel.url(service)).into(),
            Self::Cluster(cluster) => vec![cluster.url()],
        }
    }
}

/// The whole name of a key on a member's server. In a cluster, it has that member's hash tag.
pub fn key(server: &Server, name: &str) -> Result<String, Box<dyn Error>> {
    let Reply::Array(records) = server.command(&["KEYS", "lh:*member"])? else {
        return Err("unexpected reply to KEYS".into());
    };
    let prefix = records.first().and_then(|record| record.text()?.strip_suffix("member"));
    Ok(format!("{}{name}", prefix.ok_or("the server has no admission record")?))
}
