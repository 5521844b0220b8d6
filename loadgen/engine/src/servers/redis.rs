//! Three Redis servers that end with the run, and what any Redis server tells of itself.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::UdpSocket;
use std::sync::Mutex;

use fred::interfaces::ClientLike;
use fred::types::{ClusterHash, CustomCommand};
use futures::future::join_all;
use leasehold::internal::settings::endpoint;
use leasehold_test_servers::{Data, RedisServers, Server, ServerOptions};
use loadgen_record::Error;
use tokio::net::lookup_host;

use super::processor_time::{ProcessorTime, ProcessorTimes};
use super::{Cluster, Inspection, connection, variable};
use crate::system::locked;

/// The settings that affect results.
const SETTINGS: [&str; 6] =
    ["save", "appendonly", "appendfsync", "maxmemory", "maxmemory-policy", "io-threads"];

#[derive(Debug)]
pub(super) struct RedisCluster(Mutex<RedisServers>);

impl RedisCluster {
    pub(super) fn start(options: ServerOptions) -> Result<Self, Error> {
        let servers = RedisServers::start_with(options).map_err(|error| {
            format!("{error}\n  --memory needs no server; --endpoints uses servers that already run")
        })?;
        Ok(Self(Mutex::new(servers)))
    }

    fn with<T>(&self, endpoint: u32, action: impl FnOnce(&mut Server) -> T) -> T {
        action(locked(&self.0).server(endpoint as usize))
    }
}

impl Cluster for RedisCluster {
    fn urls(&self) -> Vec<String> {
        locked(&self.0).urls().into()
    }

    fn describe(&self) -> String {
        self.with(0, |server| format!("three servers of {}", server.program()))
    }

    fn pid(&self, endpoint: u32) -> Option<u32> {
        Some(self.with(endpoint, |server| server.pid()))
    }

    fn pause(&self, endpoint: u32) -> io::Result<()> {
        self.with(endpoint, |server| server.pause()).map_err(io::Error::other)
    }

    fn resume(&self, endpoint: u32) -> io::Result<()> {
        self.with(endpoint, |server| server.resume()).map_err(io::Error::other)
    }

    fn kill(&self, endpoint: u32, _: Data) -> io::Result<()> {
        self.with(endpoint, Server::kill).map_err(io::Error::other)
    }

    fn stop(&self, endpoint: u32) -> io::Result<()> {
        self.with(endpoint, Server::stop).map_err(io::Error::other)
    }

    fn restart(&self, endpoint: u32, data: Data) -> io::Result<()> {
        self.with(endpoint, |server| server.restart(data)).map_err(io::Error::other)
    }

    fn command(&self, endpoint: u32, words: &str) -> io::Result<()> {
        self.with(endpoint, |server| server.ask(words)).map(drop).map_err(io::Error::other)
    }

    fn copy(&self, endpoint: u32) -> io::Result<Server> {
        self.with(endpoint, |original| {
            original.command(&["SAVE"]).map_err(io::Error::other)?;
            original.copy().map_err(io::Error::other)
        })
    }
}

/// The version and settings of a server. `None` if it does not answer.
pub(super) async fn inspect(url: &str) -> Option<Inspection> {
    let client = connection::connect(url).await.ok()?;
    let info: String = client.custom(command("INFO"), vec!["server"]).await.ok()?;
    let version = version(&info)?;
    let mut settings = BTreeMap::new();
    for name in SETTINGS {
        // This user may not be allowed to use CONFIG.
        let reply = client.custom::<BTreeMap<String, String>, _>(command("CONFIG"), vec!["GET", name]).await;
        settings.extend(reply.unwrap_or_default());
    }
    client.quit().await.unwrap_or_default();
    Some((version, settings))
}

/// The times that the servers at these URLs tell. Those that are down are left out. `None` if one refuses to tell.
pub(super) async fn processor_times(urls: &[String]) -> Option<ProcessorTimes> {
    let times = join_all(BTreeSet::from_iter(urls).into_iter().map(|url| processor_times_at(url))).await;
    Some(ProcessorTimes::of_given(
        times.into_iter().collect::<Option<Vec<_>>>()?.into_iter().flatten().collect(),
    ))
}

/// The time of one server, or of each primary of a cluster, by its `run_id`.
async fn processor_times_at(url: &str) -> Option<Vec<(String, ProcessorTime)>> {
    let Ok(client) = connection::connect(url).await else { return Some(Vec::new()) };
    let (client, is_socket) = (&client, endpoint(url).is_ok_and(|named| named.is_socket));
    let ask = |server: fred::types::config::Server| async move {
        // A container cannot see that its neighbours share its processors, so docker-compose.yml says so.
        let is_neighbour = variable("LOADGEN_NEIGHBOURS")
            .is_some_and(|hosts| hosts.split(' ').any(|host| *host == *server.host));
        let is_here = is_socket || is_neighbour || is_on_this_machine(&server.host).await;
        let node = client.with_cluster_node(server);
        let info: String = node.custom(command("INFO"), vec!["server", "cpu"]).await.ok()?;
        let seconds = |name| field(&info, name)?.parse::<f64>().ok();
        let all_s = seconds("used_cpu_sys")? + seconds("used_cpu_user")?;
        let here_s = if is_here { all_s } else { 0.0 };
        Some((field(&info, "run_id")?.to_owned(), ProcessorTime { all_s, here_s }))
    };
    let times = join_all(client.active_connections().into_iter().map(ask)).await;
    client.quit().await.unwrap_or_default();
    times.into_iter().collect()
}

/// How many functions each primary of a cluster has run.
pub(super) async fn primary_calls(url: &str) -> Option<BTreeMap<String, u64>> {
    let client = &connection::connect(url).await.ok()?;
    let ask = |server: fred::types::config::Server| async move {
        let info: String =
            client.with_cluster_node(&server).custom(command("INFO"), vec!["commandstats"]).await.ok()?;
        let calls =
            field(&info, "cmdstat_fcall").and_then(|text| text.split(['=', ',']).nth(1)?.parse().ok());
        Some((server.to_string(), calls.unwrap_or_default()))
    };
    let calls = join_all(client.active_connections().into_iter().map(ask)).await;
    client.quit().await.unwrap_or_default();
    calls.into_iter().collect()
}

/// Only an address of this machine can be bound.
async fn is_on_this_machine(host: &str) -> bool {
    let addresses = lookup_host((host, 0)).await;
    addresses.is_ok_and(|mut addresses| addresses.any(|address| UdpSocket::bind(address).is_ok()))
}

fn command(name: &'static str) -> CustomCommand {
    CustomCommand::new_static(name, ClusterHash::FirstKey, false)
}

/// Valkey also reports a `redis_version`, for compatibility with old clients.
fn version(info: &str) -> Option<String> {
    let valkey = field(info, "valkey_version").map(|version| format!("valkey {version}"));
    valkey.or_else(|| field(info, "redis_version").map(|version| format!("redis {version}")))
}

/// A value in the reply to `INFO`.
fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().find_map(|line| line.trim_end().strip_prefix(name)?.strip_prefix(':'))
}

#[cfg(test)]
mod tests {
    use super::{is_on_this_machine, version};

    #[tokio::test]
    async fn a_server_elsewhere_takes_no_time_of_this_machine() {
        assert!(is_on_this_machine("127.0.0.1").await);
        // Reserved for documentation. Binding sends nothing.
        assert!(!is_on_this_machine("203.0.113.7").await);
    }

    #[test]
    fn tells_redis_from_valkey() {
        assert_eq!(version("# Server\r\nredis_version:7.0.15\r\n"), Some("redis 7.0.15".to_owned()));
        let valkey = "# Server\r\nredis_version:7.2.4\r\nserver_name:valkey\r\nvalkey_version:8.1.3\r\n";
        assert_eq!(version(valkey), Some("valkey 8.1.3".to_owned()));
        assert_eq!(version("nonsense"), None);
    }
}
