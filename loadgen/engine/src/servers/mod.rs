//! The servers of a run: started for the run, already running, or in memory.
//!
//! - `redis`, `postgres`, `etcd`, `replicated`, `compose`: servers that this program starts and breaks.
//! - `url`: reads and shows URLs. `connection`: a plain connection to a Redis server. `etcd_api`: calls to etcd.
//! - `processor_time`: what the servers have used.

mod compose;
pub(crate) mod connection;
mod etcd;
#[cfg(feature = "peers")]
pub(crate) mod etcd_api;
mod postgres;
mod processor_time;
mod redis;
mod replicated;
mod url;

use std::collections::BTreeMap;
use std::sync::{Arc, Once};
use std::time::Duration;
use std::{fmt, io};

use leasehold::memory::MemoryEndpoints;
use leasehold_test_servers::{Data, Persistence, Server, ServerOptions, ServerProgram};
use tokio::task::spawn_blocking;

pub(crate) use self::processor_time::{DockerTimes, ProcessorTimes};
pub use self::url::variable;
pub(crate) use self::url::{
    host_and_port, is_looked_up, passwords, redirected, without_password, without_passwords,
};
use loadgen_record::Error;

use crate::system::process;

/// The number of endpoints, unless the user gives others.
pub(crate) const ENDPOINTS: u32 = 3;

/// A server's version, such as `redis 7.0.15`, and its settings that affect results.
type Inspection = (String, BTreeMap<String, String>);

/// The kind of servers that a lock uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backend {
    Redis,
    Postgres,
    Etcd,
}

impl Backend {
    /// Reads the lists of URLs that the user gave.
    pub fn urls(self, lists: &[String]) -> Result<Vec<String>, Error> {
        match self {
            Self::Redis => {
                let password = variable("LEASEHOLD_PASSWORD");
                let login = password.map(|password| (variable("LEASEHOLD_USER"), password));
                url::redis(lists, login.as_ref()).inspect(|urls| url::warn_if_unverified(urls))
            }
            Self::Postgres => url::postgres(lists),
            Self::Etcd => url::etcd(lists),
        }
    }

    fn start(self, topology: Topology, persistence: Persistence) -> Result<Arc<dyn Cluster>, Error> {
        let options = ServerOptions { persistence, ..ServerOptions::default() };
        Ok(match self {
            Self::Redis if topology == Topology::Single => Arc::new(redis::RedisCluster::start(options)?),
            Self::Redis if topology == Topology::Compose => {
                Arc::new(compose::Containers::start().map_err(|error| format!("--servers compose: {error}"))?)
            }
            Self::Redis => Arc::new(replicated::Replicated::start(topology, options)?),
            Self::Postgres => Arc::new(postgres::PostgresCluster::start()?),
            Self::Etcd => Arc::new(etcd::EtcdServers::start()?),
        })
    }

    async fn inspect(self, url: &str) -> Option<Inspection> {
        match self {
            Self::Redis => redis::inspect(url).await,
            Self::Postgres => None,
            Self::Etcd => etcd::inspect(url).await,
        }
    }
}

/// How the Redis servers that this program starts are arranged.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, serde::Serialize, serde::Deserialize,
)]
pub enum Topology {
    /// three servers without replicas
    #[default]
    Single,
    /// three primaries with replicas, each behind a stable address
    Replicas,
    /// three primaries with replicas, under a Sentinel
    Sentinel,
    /// a Redis Cluster of four primaries with replicas; one primary has no slots at first
    Cluster,
    /// a Redis Cluster of six primaries with replicas, on which leasehold has two sets
    #[value(name = "cluster-6")]
    Cluster6,
    /// the same with twelve primaries and four sets
    #[value(name = "cluster-12")]
    Cluster12,
    /// the three containers of docker-compose.yml, as a new project on free ports; LEASEHOLD_IMAGE names their image
    Compose,
}

impl Topology {
    pub(crate) const fn has_replicas(self) -> bool {
        !matches!(self, Self::Single | Self::Compose)
    }

    /// For how many sets it has three primaries each. `None` unless it is a cluster.
    pub(crate) const fn cluster_sets(self) -> Option<usize> {
        match self {
            Self::Cluster => Some(1),
            Self::Cluster6 => Some(2),
            Self::Cluster12 => Some(4),
            Self::Single | Self::Replicas | Self::Sentinel | Self::Compose => None,
        }
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Single => "single",
            Self::Replicas => "replicas",
            Self::Sentinel => "sentinel",
            Self::Cluster => "cluster",
            Self::Cluster6 => "cluster-6",
            Self::Cluster12 => "cluster-12",
            Self::Compose => "compose",
        }
    }
}

/// Where the servers of a run come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// This program starts them.
    Own(Topology),
    /// They run already, at these URLs.
    Given(Vec<String>),
    Memory,
}

/// Servers that this program has started, and that end with it. Endpoints are numbered from 0.
pub trait Cluster: fmt::Debug + Send + Sync {
    fn urls(&self) -> Vec<String>;

    /// Such as `three servers of redis 7.0.15`.
    fn describe(&self) -> String;

    /// The process that does all of a server's work, if there is one.
    fn pid(&self, endpoint: u32) -> Option<u32>;

    /// The processes of all servers, including replicas.
    fn pids(&self) -> Vec<u32> {
        (0..ENDPOINTS).filter_map(|endpoint| self.pid(endpoint)).collect()
    }

    /// The processor time that a server has used since it was last started.
    fn cpu_s(&self, endpoint: u32) -> Option<f64> {
        process::cpu_s(self.pid(endpoint)?)
    }

    /// The same for all running servers, by process id.
    fn all_cpu_s(&self) -> Vec<(u32, f64)> {
        self.pids().into_iter().filter_map(|pid| Some((pid, process::cpu_s(pid)?))).collect()
    }

    /// The image, if the servers are containers.
    fn image(&self) -> Option<String> {
        None
    }

    /// When a server last stopped or began to answer, if the call that caused it takes much longer.
    fn changed_ns(&self, _endpoint: u32) -> Option<u64> {
        None
    }

    fn pause(&self, endpoint: u32) -> io::Result<()>;

    fn resume(&self, endpoint: u32) -> io::Result<()>;

    /// Kills a server that will be restarted with this `data`.
    fn kill(&self, endpoint: u32, data: Data) -> io::Result<()>;

    /// Ends a server cleanly, and returns when it has ended.
    fn stop(&self, endpoint: u32) -> io::Result<()>;

    /// Restarts a server, and returns when it answers.
    fn restart(&self, endpoint: u32, data: Data) -> io::Result<()>;

    /// Sends a running Redis server a command, whose words are separated by spaces.
    fn command(&self, _endpoint: u32, _words: &str) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Starts another server with a copy of a server's data.
    fn copy(&self, _endpoint: u32) -> io::Result<Server> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Cuts an endpoint's replica off for `lag`, kills the primary unless it is spared, and promotes the replica.
    fn fail_over(&self, _endpoint: u32, _lag: Duration, _spares_primary: bool) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Restarts the old primary as a replica, after a failover.
    fn rejoin(&self, _endpoint: u32) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Moves an endpoint's hash slot to the primary that has no endpoint.
    fn reshard(&self, _endpoint: u32) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The ports of an endpoint's primary and its replica, in this order. Empty without replicas.
    fn ports(&self, _endpoint: u32) -> Vec<u16> {
        Vec::new()
    }

    /// The ports that a cluster or a Sentinel tells its clients.
    fn announced_ports(&self) -> Vec<u16> {
        Vec::new()
    }

    /// Settings that affect results, but are not reported by the servers.
    fn settings(&self) -> BTreeMap<String, String> {
        BTreeMap::new()
    }
}

/// The servers that store the locks.
#[derive(Clone, Debug)]
pub enum Servers {
    /// A run without a lock needs no server.
    None,
    Own(Backend, Arc<dyn Cluster>),
    /// URLs of servers that were already running.
    Given(Backend, Vec<String>),
    Memory(MemoryEndpoints),
}

impl Servers {
    /// Starts servers of this kind, unless they run already. `persistence` is for processes of Redis: containers and
    /// other servers always keep their data.
    pub fn open(backend: Backend, source: Source, persistence: Persistence) -> Result<Self, Error> {
        Ok(match source {
            Source::Own(topology) => Self::Own(backend, backend.start(topology, persistence)?),
            Source::Given(urls) => Self::Given(backend, urls),
            Source::Memory => Self::Memory(MemoryEndpoints::new(ENDPOINTS as usize)?),
        })
    }

    /// Starts three plain Redis servers: as processes, or as containers if no server is installed.
    pub fn open_plain(persistence: Persistence) -> Result<Self, Error> {
        static TELL: Once = Once::new();
        let missing = match Self::open(Backend::Redis, Source::Own(Topology::Single), persistence) {
            Err(error) if Self::are_plain_ones_containers() => error,
            outcome => return outcome,
        };
        let containers = compose::Containers::start()
            .map_err(|error| format!("{missing}\n  Docker would do too, but {error}"))?;
        TELL.call_once(|| {
            log!("no suitable redis-server is installed, so loadgen uses {}", containers.describe());
        });
        Ok(Self::Own(Backend::Redis, Arc::new(containers)))
    }

    /// Whether [`Self::open_plain`] needs containers.
    pub fn are_plain_ones_containers() -> bool {
        variable("LEASEHOLD_SERVER").is_none() && ServerProgram::find().is_err()
    }

    pub fn urls(&self) -> Vec<String> {
        match self {
            Self::None | Self::Memory(_) => Vec::new(),
            Self::Own(_, cluster) => cluster.urls(),
            Self::Given(_, urls) => urls.clone(),
        }
    }

    pub fn memory(&self) -> Option<&MemoryEndpoints> {
        if let Self::Memory(endpoints) = self { Some(endpoints) } else { None }
    }

    /// The version and settings of the first server that answers. One may be down, and all should be alike.
    pub async fn inspect(&self) -> Option<Inspection> {
        let (Self::Own(backend, _) | Self::Given(backend, _)) = self else { return None };
        for url in self.urls() {
            if let Some((version, mut settings)) = backend.inspect(&url).await {
                settings.extend(self.own().map(|cluster| cluster.settings()).unwrap_or_default());
                return Some((version, settings));
            }
        }
        None
    }

    /// Resumes a paused server.
    pub(crate) fn resume(&self, endpoint: u32) -> io::Result<()> {
        self.own()?.resume(endpoint)
    }

    /// Restarts a server, and returns when it answers.
    pub(crate) async fn restart(&self, endpoint: u32, data: Data) -> io::Result<()> {
        self.slowly(move |cluster| cluster.restart(endpoint, data)).await
    }

    /// Deletes a server's data.
    pub(crate) async fn flush(&self, endpoint: u32) -> io::Result<()> {
        self.slowly(move |cluster| cluster.command(endpoint, "FLUSHALL")).await
    }

    /// Starts another server with a copy of a server's data.
    pub(crate) async fn copy(&self, endpoint: u32) -> io::Result<Server> {
        self.slowly(move |cluster| cluster.copy(endpoint)).await
    }

    /// Does something to the servers that takes too long to block the coordinator.
    pub(crate) async fn slowly<T: Send + 'static>(
        &self,
        action: impl FnOnce(&dyn Cluster) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let cluster = Arc::clone(self.own()?);
        spawn_blocking(move || action(&*cluster)).await?
    }

    /// The port of a server.
    pub(crate) fn port(&self, endpoint: u32) -> io::Result<u16> {
        let port = self.urls().get(endpoint as usize).and_then(|url| ::url::Url::parse(url).ok()?.port());
        port.ok_or_else(|| io::Error::other("the server has no port"))
    }

    /// Whether the servers are the user's.
    pub(crate) const fn are_given(&self) -> bool {
        matches!(self, Self::Given(..))
    }

    /// The processor time that the running servers have used so far. `None` if it is unknown.
    pub(crate) async fn processor_times(&self) -> Option<ProcessorTimes> {
        if let Self::Given(Backend::Redis, urls) = self {
            return redis::processor_times(urls).await;
        }
        ProcessorTimes::of_own(self.own().ok()?.all_cpu_s().into_iter())
    }

    /// How many functions each primary has run so far, by host and port. `None` unless all primaries of a cluster tell.
    pub(crate) async fn primary_calls(&self) -> Option<BTreeMap<String, u64>> {
        redis::primary_calls(self.urls().first().filter(|url| url.contains("-cluster://"))?).await
    }

    /// The processor time of Docker's own processes, if they serve these servers.
    pub(crate) fn docker_times(&self) -> Option<DockerTimes> {
        let ports: Vec<u16> = (0..).map_while(|endpoint| self.port(endpoint).ok()).collect();
        DockerTimes::of(&ports, self.image().is_some())
    }

    /// The image, if this program has started containers.
    pub(crate) fn image(&self) -> Option<String> {
        self.own().ok()?.image()
    }

    /// The processor time that one of these servers has used since it was last started.
    pub(crate) fn cpu_s_of(&self, endpoint: u32) -> Option<f64> {
        self.own().ok()?.cpu_s(endpoint)
    }

    /// Fails unless this program has started the servers.
    pub(crate) fn own(&self) -> io::Result<&Arc<dyn Cluster>> {
        match self {
            Self::Own(_, cluster) => Ok(cluster),
            _ => Err(io::Error::other("the servers are not this program's own")),
        }
    }
}

impl fmt::Display for Servers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("no servers"),
            Self::Own(_, cluster) => write!(f, "{}, started for this run", cluster.describe()),
            Self::Given(_, urls) => {
                let mut shown: Vec<_> = urls.iter().map(|url| without_password(url)).collect();
                shown.dedup();
                f.write_str(&shown.join(", "))
            }
            Self::Memory(endpoints) => write!(f, "{} endpoints in memory", endpoints.len()),
        }
    }
}

/// Why a node could not connect.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ConnectError(pub String);

impl ConnectError {
    pub(crate) fn to(url: &str, reason: &str) -> Self {
        Self(format!("{}: {reason}", without_password(url)))
    }

    /// An error that names its endpoint itself.
    pub(crate) fn of(error: impl fmt::Display) -> Self {
        Self(error.to_string())
    }
}
