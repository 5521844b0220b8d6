//! Tests that primaries can be replaced one after the other, and the probe that paces such a rollout.

use std::time::Duration;

use leasehold::{Client, ClientBuilder, EndpointState, admin};
use leasehold_test_servers::{Proxy, RedisServers, Reply, Server};

use crate::support::{self, PATIENCE, TTL, builder, command, probe, replica_of, start_cluster};
use crate::{common, library};

const TTL_MAX: Duration = Duration::from_secs(30);

/// A set with the default longest TTL, whose leases are much shorter.
async fn start(change: impl FnOnce(ClientBuilder) -> ClientBuilder) -> (RedisServers, ClientBuilder) {
    let servers = RedisServers::start().unwrap();
    let builder = change(builder(servers.urls()).max_ttl(TTL_MAX));
    admin::declare_new(builder.clone().failovers(true)).await.unwrap();
    (servers, builder)
}

/// Waits, without asking for any lease, until the client sees an endpoint in quarantine. Returns how long that lasts.
async fn quarantine(client: &Client, index: usize) -> Duration {
    let mut lasts = None;
    common::eventually("the new process is in quarantine", || {
        if let EndpointState::Quarantined { left, .. } = client.endpoints()[index].state {
            lasts = Some(left);
        }
        lasts.is_some()
    })
    .await;
    lasts.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_new_process_without_pages_waits_for_the_locks_of_the_others_and_not_for_the_longest_ttl() {
    let (servers, builder) = start(|builder| builder).await;
    let client = common::connect(builder).await;
    let lease = client.lease("job").ttl(TTL_MAX / 2).acquire().await.unwrap();
    common::eventually("all three hold it", || lease.votes() == 3).await;
    common::stop_pages(servers.servers());
    library::load(&servers.servers()[0]);
    drop(lease.renew().await);
    let lasts = quarantine(&client, 0).await;
    assert!(Duration::from_secs(6) < lasts && lasts < Duration::from_secs(17), "{lasts:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn an_idle_client_finds_the_successor_of_a_primary_that_keeps_its_connections() {
    let servers = RedisServers::start_with(support::options()).unwrap();
    let (old, new) = (&servers.servers()[0], replica_of(&servers.servers()[0]));
    let address = Proxy::start(old.port()).unwrap();
    let [_, second, third] = servers.urls();
    let builder = builder([address.url(), second, third]);
    admin::declare_new(builder.clone().failovers(true)).await.unwrap();
    let _idle = common::connect(builder).await;
    command(old, "FAILOVER");
    old.await_following(&new).unwrap();
    // Only a client can confirm it.
    probe(&new).unwrap_err();
    address.set_target(new.port());
    common::eventually("it votes", || probe(&new).is_ok()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn the_probe_passes_on_all_nodes_of_a_cluster_except_while_their_member_does_not_vote() {
    let cluster = start_cluster(3, true, 0);
    let builder = builder([cluster.url()]);
    admin::declare_new(builder.clone()).await.unwrap();
    let failing = || cluster.nodes().iter().filter(|node| probe(node).is_err()).count();
    common::eventually("all are ready", || failing() == 0).await;

    // No client confirms the new process yet. Its replica is not ready either.
    library::load(cluster.nodes().iter().find(|node| node.is_primary()).unwrap());
    assert_eq!(failing(), 2);
    let client = builder.connect().await.unwrap();
    client.wait_until_all_vote(PATIENCE + TTL).await.unwrap();
    common::eventually("all are ready again", || failing() == 0).await;
}

/// Runs one operation in the words of `batch.lua` on the member of a cluster's node, and returns its code.
fn run_on(node: &Server, operation: &str) -> Option<i64> {
    let fields = |function, words: &[&str]| match library::call(node, function, words) {
        Ok(Reply::Array(fields)) => fields,
        other => panic!("{function}: {other:?}"),
    };
    let space = fields("lh_spaces", &["lh"])[0].to_string();
    let voter = format!("{}+", fields("lh_join", &[&space, "look"])[2]);
    fields("lh_run", &Vec::from_iter([&*space, &voter].into_iter().chain(operation.split(' '))))[1].integer()
}

/// No holder restores this lock, so only its copy can refuse the rival.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_copy_refuses_a_rival_though_the_keys_of_a_cluster_differ_by_member() {
    let (granted, held) = (Some(1), Some(3));
    let cluster = start_cluster(3, false, 0);
    let builder = builder([cluster.url()]).max_ttl(TTL_MAX);
    admin::declare_new(builder.clone()).await.unwrap();
    let [new, source, _] = cluster.nodes() else { unreachable!() };
    assert_eq!(run_on(source, &format!("a job {:032x} 1 7 30000", 1)), granted);

    library::load(new);
    let client = builder.connect().await.unwrap();
    client.wait_until_all_vote(PATIENCE).await.unwrap();
    assert_eq!(run_on(new, &format!("a job {:032x} 1 7 30000", 2)), held);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn the_probe_fails_on_a_replica_without_its_primary_and_on_a_server_that_is_down() {
    let mut primary = Server::start(support::options()).unwrap();
    let replica = replica_of(&primary);
    admin::declare_new(builder([primary.url()]).failovers(true)).await.unwrap();
    assert_eq!([probe(&primary), probe(&replica)], [Ok(()), Ok(())]);
    primary.kill().unwrap();
    assert!(probe(&primary).unwrap_err().contains("refused"));
    common::eventually("it notices", || probe(&replica).is_err_and(|said| said.contains("does not follow")))
        .await;
}
