//! Tests `Client::holder`, which asks who holds a lease.

use std::time::{Duration, Instant};

use leasehold::memory::MemoryEndpoints;
use leasehold::{Client, HolderError};
use leasehold_test_servers::Server;

use crate::common;

fn connections_so_far(server: &Server) -> u64 {
    let info = server.command(&["INFO", "stats"]).unwrap();
    let mut lines = info.text().unwrap().lines();
    lines.find_map(|line| line.strip_prefix("total_connections_received:")).unwrap().parse().unwrap()
}

#[tokio::test]
async fn the_holder_is_named_without_a_new_connection() {
    let (servers, asker) = common::connected().await;
    let leader = common::connect(common::builder(&servers).application("relay 2")).await;
    assert_eq!(asker.holder("relay").await.unwrap(), None);

    let lease = leader.lease("relay").acquire().await.unwrap();
    let before = connections_so_far(&servers.servers()[0]);
    for _ in 0..20 {
        let holder = asker.holder("relay").await.unwrap().unwrap();
        let client = holder.client.as_ref().unwrap();
        assert_eq!((&*client.application, client.process_id), ("relay 2", std::process::id()));
        assert_eq!(holder.fencing_token, Some(lease.fencing_token()));
        let (host, token) = (&client.host, lease.fencing_token());
        assert_eq!(
            holder.to_string(),
            format!("relay 2 on {host}, process {}, token {token}", client.process_id)
        );
    }
    assert!(connections_so_far(&servers.servers()[0]) <= before + 1, "only this test's own");

    lease.release().await.unwrap();
    assert_eq!(asker.holder("relay").await.unwrap(), None);
    assert!(matches!(asker.holder("").await, Err(HolderError::Name(_))));
}

#[tokio::test]
async fn a_lazy_client_can_ask_at_once() {
    let (servers, leader) = common::connected().await;
    let lease = leader.lease("relay").acquire().await.unwrap();
    let asker = common::builder(&servers).connect_lazy().unwrap();
    assert_eq!(asker.holder("relay").await.unwrap().unwrap().fencing_token, Some(lease.fencing_token()));
}

#[tokio::test]
async fn one_server_that_hangs_does_not_delay_the_answer() {
    let (servers, client) = common::connected().await;
    let lease = client.lease("relay").acquire().await.unwrap();
    common::eventually("all have the lock", || common::is_locked_everywhere(&servers, "relay")).await;
    servers.servers()[0].pause().unwrap();
    let begun = Instant::now();
    assert_eq!(client.holder("relay").await.unwrap().unwrap().fencing_token, Some(lease.fencing_token()));
    assert_eq!(client.holder("free").await.unwrap(), None);
    assert!(begun.elapsed() < common::REQUEST_TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn without_a_majority_the_lease_is_not_called_free() {
    for is_emptied in [false, true] {
        let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
        let client = Client::builder().memory(&endpoints).connect().await.unwrap();
        common::ready(&client, 3).await;
        for server in &endpoints.servers()[..2] {
            if is_emptied { server.restart_empty() } else { server.hang() }
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        let error = client.holder("relay").await.unwrap_err();
        assert!(
            matches!(&error, HolderError::NoQuorum { endpoints, .. } if endpoints.0.len() == 2),
            "{error}"
        );
    }
}

#[tokio::test]
async fn nobody_is_named_while_two_owners_may_have_a_majority() {
    let (mut servers, client) = common::connected().await;
    let _lease = client.lease("relay").acquire().await.unwrap();
    common::eventually("all have the lock", || common::is_locked_everywhere(&servers, "relay")).await;
    servers.server(2).kill().unwrap();
    common::take_over(&servers.servers()[1], "relay", Duration::from_secs(30));
    let holder = client.holder("relay").await.unwrap().unwrap();
    assert_eq!((holder.client, holder.fencing_token), (None, None));
}
