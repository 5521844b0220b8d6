//! Tests different server topologies: each works, or is refused with the reason and a remedy.

use std::time::Duration;

use leasehold::{Client, ConnectError, admin};
use leasehold_test_servers::{Proxy, RedisServers, Server, ServerOptions};

use crate::{common, log_lines};

/// Checks that three new servers with these settings grant a lease.
async fn works(options: ServerOptions) {
    let servers = RedisServers::start_with(options).unwrap();
    admin::declare_new(common::builder(&servers)).await.unwrap();
    let client = common::client(&servers).await;
    client.lease("job").try_acquire().await.unwrap().release().await.unwrap();
}

/// The error of a client that connects only to this server.
async fn refused(server: &Server) -> String {
    // The error comes as soon as the server has answered.
    let builder = Client::builder().endpoints([server.url()]).connect_timeout(Duration::from_secs(10));
    let error = builder.connect().await.unwrap_err();
    assert!(matches!(error, ConnectError::NoQuorum { .. }), "{error}");
    error.to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_plain_url_of_a_cluster_node_is_refused_with_the_url_to_use() {
    let server = Server::start(ServerOptions::default().setting("cluster-enabled", "yes")).unwrap();
    server.command(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]).unwrap();
    let told = refused(&server).await;
    assert!(
        told.contains("cluster mode is on")
            && told.contains(&format!("{}; so", server.url().replace("redis:", "redis-cluster:"))),
        "{told}"
    );
}

/// Managed servers forbid commands that change or stop them.
#[tokio::test(flavor = "multi_thread")]
async fn commands_that_managed_servers_forbid_are_not_needed() {
    let forbidden = [
        "CONFIG",
        "DEBUG",
        "SAVE",
        "BGSAVE",
        "BGREWRITEAOF",
        "REPLICAOF",
        "SHUTDOWN",
        "KEYS",
        "MONITOR",
        "ACL",
    ];
    let options = forbidden.into_iter().fold(ServerOptions::default(), |options, command| {
        options.setting("rename-command", format!("{command} \"\""))
    });
    works(options).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_forbids_functions_is_refused_by_name() {
    for command in ["FUNCTION", "FCALL"] {
        let options = ServerOptions::default().setting("rename-command", format!("{command} \"\""));
        let told = refused(&Server::start(options).unwrap()).await;
        assert!(told.contains("refused: ") && told.contains(command), "{command}: {told}");
    }
}

/// Clients reach the servers through a proxy, and wait for each other.
#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_before_each_server_changes_nothing() {
    let servers = RedisServers::start().unwrap();
    let ways = servers.servers().each_ref().map(|server| Proxy::start(server.port()).unwrap());
    let builder = common::builder(&servers).endpoints(ways.each_ref().map(Proxy::url));
    admin::declare_new(builder.clone()).await.unwrap();
    let (one, other) = (common::connect(builder.clone()).await, common::connect(builder).await);
    let lease = one.lease("job").acquire().await.unwrap();
    let waiting = tokio::spawn(other.lease("job").wait(Duration::from_secs(30)).acquire());
    ways.iter().for_each(Proxy::close_connections);
    while lease.validate().await.is_err() {
        assert!(lease.is_valid(), "its connections do not come back");
    }
    lease.release().await.unwrap();
    drop(waiting.await.unwrap().unwrap());
}

/// Not every check can detect this. It is detected when the connection for notifications leads to another
/// server.
#[tokio::test(flavor = "multi_thread")]
async fn an_address_that_leads_to_two_servers_is_told_of_when_somebody_waits() {
    let log = log_lines::record();
    let (servers, other) = (common::servers().await, common::lone_server());
    let [first, second, third] = servers.servers();
    let way = Proxy::start(first.port()).unwrap();
    let client =
        common::connect(common::builder(&servers).endpoints([way.url(), second.url(), third.url()])).await;
    way.set_target(other.port());
    let _lease = client.lease("job").acquire().await.unwrap();
    let waiting = tokio::spawn(client.lease("job").wait(Duration::from_secs(60)).acquire());
    let told = || log.about_port(way.port()).iter().any(|line| line.contains("leads to one server"));
    common::eventually("it is logged", told).await;
    waiting.abort();
}
