//! Tests the access control list that we ship on replicas, Sentinels and a cluster.

use std::time::Duration;

use leasehold::admin;
use leasehold_test_servers::{Sentinel, Server};

use crate::common;
use crate::support::{self, Contest, LIST, builder, command, create_users, start_cluster};

const RELEASED_LIST: &str = include_str!("../../../verify/released/b795f8ed/data/leasehold.acl");

#[test]
fn replicas_follow_and_a_sentinel_replaces_their_primary_as_their_own_users() {
    let options = support::options().setting("masteruser", "replica").setting("masterauth", "word");
    let [primary, replica] = [(); 2].map(|()| Server::start(options.clone()).unwrap());
    [&primary, &replica].into_iter().for_each(|server| create_users(server, LIST));
    replica.follow(&primary).unwrap();
    let sentinel = Sentinel::start(&[("a", &primary)], Duration::from_secs(10)).unwrap();
    sentinel.command(&["SENTINEL", "SET", "a", "auth-user", "sentinel", "auth-pass", "word"]).unwrap();
    for server in [&primary, &replica] {
        let is_logged_in = || {
            let clients = command(server, "CLIENT LIST");
            let mut own = clients.lines().filter(|client| client.contains("name=sentinel-")).peekable();
            own.peek().is_some() && own.all(|client| client.contains("user=sentinel"))
        };
        leasehold_test_servers::wait_until("the Sentinel has logged in", is_logged_in).unwrap();
    }

    sentinel.fail_over("a", replica.port()).unwrap();
    assert!(replica.is_primary());
    assert!(command(&primary, "ACL LOG") == "[]" && command(&replica, "ACL LOG") == "[]");
}

/// Only Valkey 9 has such failovers, but every server can tell whether it would allow their commands.
#[test]
fn a_sentinel_may_pause_clients_for_a_coordinated_failover() {
    let server = common::lone_server();
    create_users(&server, LIST);
    for call in ["CLIENT PAUSE 1000 WRITE", "CLIENT UNPAUSE"] {
        assert_eq!(command(&server, &format!("ACL DRYRUN sentinel {call}")), "OK");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hand_over_stays_on_its_node_if_both_users_may_use_shard_channels() {
    for (holders, waiters, stays) in
        [(LIST, LIST, true), (LIST, RELEASED_LIST, false), (RELEASED_LIST, LIST, false)]
    {
        let cluster = start_cluster(1, false, 0);
        let node = &cluster.nodes()[0];
        create_users(node, &holders.replace("user leasehold ", "user holder "));
        create_users(node, &waiters.replace("user leasehold ", "user waiter "));
        admin::declare_new(builder([cluster.url()])).await.unwrap();
        let connect = |user: &str| {
            common::connect(builder([cluster.url().replace("://", &format!("://{user}:word@"))]))
        };
        let (holder, waiter) = (connect("holder").await, connect("waiter").await);
        let contest = Contest::begin(&holder, &waiter).await;
        let is_queued = || command(node, "KEYS lh:*:waiter:*").matches("waiter").count() == 3;
        let listens = || command(node, "PUBSUB CHANNELS").matches("wake").count() == 3;
        common::eventually("the waiter is queued, and listens", || is_queued() && listens()).await;

        contest.hand_over().await;
        // A probe, and then the vote, on two members at least.
        let calls = command(node, "INFO commandstats");
        let shard_calls =
            calls.split_once("cmdstat_spublish:calls=").and_then(|(_, rest)| rest.split(',').next());
        let shard_calls: u32 = shard_calls.map_or(0, |count| count.parse().unwrap());
        assert_eq!(shard_calls >= 4, stays, "{calls}");
    }
}
