//! Tests idle connections: they are kept alive if possible, and otherwise replaced without a log line.

use std::time::Duration;

use leasehold_test_servers::{RedisServers, ServerOptions};

use crate::{common, log_lines};

#[tokio::test(flavor = "multi_thread")]
async fn servers_that_close_them_are_no_news_and_refuse_nobody() {
    let log = log_lines::record();
    let servers = RedisServers::start_with(ServerOptions::default().setting("timeout", "1")).unwrap();
    leasehold::admin::declare_new(common::builder(&servers)).await.unwrap();
    // Each request waits for a new connection.
    let client = common::connect(common::builder(&servers).request_timeout(Duration::from_secs(4))).await;
    let lines = || servers.servers().iter().flat_map(|server| log.about(server)).collect::<Vec<_>>();
    let connections = || {
        let count = |server: &leasehold_test_servers::Server| {
            let stats = server.command(&["INFO", "stats"]).unwrap().to_string();
            let count = stats.split("total_connections_received:").nth(1).unwrap();
            count.split(|end: char| !end.is_ascii_digit()).next().unwrap().parse::<u64>().unwrap()
        };
        servers.servers().iter().map(count).sum::<u64>()
    };
    // The client logs that an endpoint is ready, slightly after the event.
    let ready = || lines().iter().filter(|line| line.contains("is ready")).count();
    common::eventually("all are said to be ready", || ready() == servers.servers().len()).await;
    let (before, begun) = (lines(), connections());
    for round in 0..4 {
        client.lease(format!("job:{round}")).try_acquire().await.unwrap().release().await.unwrap();
        // Redis closes connections that have been idle for longer than its timeout.
        tokio::time::sleep(Duration::from_millis(2_100)).await;
    }
    // Each count opens three more connections itself.
    assert!(connections() > begun + 6, "nothing was closed");
    assert_eq!(lines(), before);
}

/// Firewalls forget idle connections, so none may be idle, even while this process is paused.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn the_operating_system_probes_them() {
    let servers = common::servers().await;
    let (holder, client) = (common::client(&servers).await, common::client(&servers).await);
    let _lease = holder.lease("job").acquire().await.unwrap();
    let waiting = tokio::spawn(client.lease("job").wait(Duration::from_secs(60)).acquire());
    let port = format!(":{:04X}", servers.servers()[0].port());
    // For each established connection to the first server, whether a keepalive timer is active.
    let probed = || {
        let table = std::fs::read_to_string("/proc/self/net/tcp").unwrap();
        let rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        let ours = rows.filter(|row| row[2].ends_with(&port) && row[3] == "01");
        ours.map(|row| row[5].starts_with("02:")).collect::<Vec<_>>()
    };
    common::eventually("commands and notifications are probed", || {
        let probed = probed();
        probed.len() >= 3 && probed.iter().all(|&is_probed| is_probed)
    })
    .await;
    waiting.abort();
}
