//! Tests a set in a Redis Cluster: failovers, moving slots, and the operators' commands.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use leasehold::internal::admin;
use leasehold::{Client, Credentials, EndpointState, LeaseHandle, RenewError};
use leasehold_test_servers::{RedisCluster, isolated};

use crate::common;
use crate::support::{Contest, await_state, await_successor, builder, command, start_cluster};

async fn clients(cluster: &RedisCluster) -> [Client; 2] {
    let builder = builder([cluster.url()]);
    admin::declare_new(builder.clone()).await.unwrap();
    [common::connect(builder.clone()).await, common::connect(builder).await]
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_lease_continues_through_a_planned_failover_and_a_killed_primary() {
    let mut cluster = start_cluster(3, true, 0);
    let [holder, rival] = clients(&cluster).await;
    let contest = Contest::begin(&holder, &rival).await;
    command(&cluster.nodes()[4], "CLUSTER FAILOVER");
    await_successor(&holder, 1, &cluster.nodes()[4]).await;
    contest.assert_held();

    // The URL names only this node.
    cluster.nodes_mut()[0].kill().unwrap();
    await_successor(&holder, 0, &cluster.nodes()[3]).await;
    contest.assert_held();

    // Only the two new primaries answer.
    cluster.nodes()[2].pause().unwrap();
    contest.renew().await;
    contest.hand_over().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_lease_continues_while_a_slot_moves_away_and_back() {
    let cluster = start_cluster(3, false, 1);
    let [holder, rival] = clients(&cluster).await;
    let contest = Contest::begin(&holder, &rival).await;
    for [from, to] in [[0, 3], [3, 0]] {
        cluster.nodes()[from].move_slot(5_460, &cluster.nodes()[to], 1, Duration::from_millis(100)).unwrap();
        await_successor(&holder, 0, &cluster.nodes()[to]).await;
        contest.assert_held();
    }
    assert_eq!(holder.metrics().endpoints_sharing_a_server(), 0);
    // Waiters are woken on the node that has the slot now.
    let listens = || command(&cluster.nodes()[0], "PUBSUB CHANNELS").contains(":wake:");
    common::eventually("the rival listens there", listens).await;
    cluster.nodes()[2].pause().unwrap();
    contest.renew().await;
    contest.hand_over().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn commands_work_on_a_single_node_under_the_shipped_rights_and_warn_of_it() {
    let cluster = start_cluster(1, false, 0);
    let server = &cluster.nodes()[0];
    command(server, "CONFIG SET cluster-require-full-coverage yes");
    crate::support::create_users(server, crate::support::LIST);
    let url = |user: &str| cluster.url().replace("://", &format!("://{user}:word@"));
    let operator = builder([url("leasehold-operator")]);
    admin::declare_new(operator.clone()).await.unwrap();
    let client = common::connect(builder([url("leasehold")]).application("shop")).await;
    let lease = client.lease("job").acquire().await.unwrap();
    lease.renew().await.unwrap();
    assert!(client.metrics().to_string().contains("\nleasehold_endpoints_sharing_a_server 3\n"));
    // Braces in a name are no hash tag.
    client.lease("{user:7}:cart").and("{user:8}:cart").acquire().await.unwrap().release().await.unwrap();

    let status = admin::status(&operator, None, 10).await.unwrap();
    assert_eq!(
        (&*status.leases[0].name, &*status.leases[0].holder.as_ref().unwrap().application),
        ("job", "shop")
    );
    assert_eq!(status.endpoints[0].members, ["slot/5460", "slot/10922", "slot/16383"]);
    let findings = admin::diagnose(&operator).await.unwrap();
    assert!(findings.iter().all(|found| !found.is_fault), "{findings:?}");
    for advice in ["move slot 10922", "move slot 16383", "cluster-require-full-coverage no"] {
        assert!(findings.iter().any(|found| found.remedy.contains(advice)), "{advice}: {findings:?}");
    }
    admin::revoke(&operator, "job", "a test").await.unwrap();
    let renewed = lease.renew().await;
    assert!(matches!(renewed, Err(RenewError::Lost { .. })), "{renewed:?}");

    // A move changes the longest TTL, and one of the slots.
    let other_node = builder([url("leasehold-operator").replace("127.0.0.1", "localhost")]);
    let refused = admin::Operator::LOG.move_set(&operator, &other_node, &[]).await.unwrap_err().to_string();
    assert!(refused.contains("under different nodes"), "{refused}");
    let second = Duration::from_secs(1);
    let to =
        builder([url("leasehold-operator") + "?slot=0&slot=5460&slot=10922"]).ttl(second).max_ttl(second);
    admin::Operator::LOG.move_set(&operator, &to, &[]).await.unwrap();
    let reports = admin::members(&to).await.unwrap();
    assert!(reports.iter().all(|report| report.failovers && report.members[0] == "slot/0"), "{reports:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_server_that_is_no_cluster_says_so() {
    let server = common::lone_server();
    let url = server.url().replace("redis:", "redis-cluster:");
    let told = common::refused(builder([url])).await.to_string();
    assert!(told.contains("it is not in a cluster") && told.contains(&server.port().to_string()), "{told}");
}

/// Takes short leases without a pause, and checks that no two overlap.
async fn compete(client: Client, last: &Mutex<Option<LeaseHandle>>, until: impl Fn() -> bool) -> u32 {
    let mut grants = 0;
    while !until() {
        let lease = client.lease("busy").wait(Duration::from_secs(30)).acquire().await.unwrap();
        if let Some(last) = last.lock().unwrap().replace(lease.handle()) {
            assert!(!last.is_valid() && last.fencing_token() < lease.fencing_token(), "{last:?} {lease:?}");
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
        drop(lease.release().await);
        grants += 1;
    }
    grants
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn credentials_are_asked_for_each_node_that_is_dialled() {
    let cluster = start_cluster(3, false, 0);
    for node in cluster.nodes() {
        command(node, &format!("ACL SETUSER ann on >{} ~* &* +@all", node.port()));
    }
    let labels = Arc::new(Mutex::new(BTreeSet::new()));
    let seen = Arc::clone(&labels);
    let builder = builder([cluster.url()]).credentials_for(move |server| {
        seen.lock().unwrap().insert(format!("{} {}", server.label, server.host));
        std::future::ready(server.port.map(|port| Credentials::new("ann", port.to_string())).ok_or("no port"))
    });
    admin::declare_new(builder.clone()).await.unwrap();
    common::connect(builder).await.reauthenticate().await.unwrap();
    let expected = [5_460, 10_922, 16_383].map(|slot| format!("slot/{slot} 127.0.0.1"));
    assert_eq!(*labels.lock().unwrap(), expected.into());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn nodes_that_announce_no_host_name_are_reached_at_their_addresses() {
    let cluster = start_cluster(3, false, 0);
    for node in cluster.nodes() {
        command(node, "CONFIG SET cluster-preferred-endpoint-type hostname");
    }
    assert!(command(&cluster.nodes()[0], "CLUSTER SLOTS").contains('?'));
    admin::declare_new(builder([cluster.url()])).await.unwrap();
    let client = common::connect(builder([cluster.url()])).await;
    client.lease("job").acquire().await.unwrap().release().await.unwrap();
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "long: make long"]
    async fn rebalancing_to_four_primaries_and_back_succeeds_under_load() {
        let cluster = start_cluster(3, false, 1);
        let clients = clients(&cluster).await;
        let (first, spare) = (
            format!("127.0.0.1:{}", cluster.nodes()[0].port()),
            command(&cluster.nodes()[3], "CLUSTER MYID"),
        );
        let rebalancing = tokio::task::spawn_blocking(move || {
            for options in
                [vec!["--cluster-use-empty-masters"], vec!["--cluster-weight", &format!("{spare}=0")]]
            {
                // Nodes must agree on the slots first.
                let check = || isolated("redis-cli").args(["--cluster", "check", &first]).output().unwrap();
                let begun = Instant::now();
                while !check().status.success() {
                    assert!(begun.elapsed() < Duration::from_secs(30), "{:?}", check());
                }
                let output = isolated("redis-cli")
                    .args(["--cluster", "rebalance", &first])
                    .args(options)
                    .output()
                    .unwrap();
                assert!(output.status.success() && output.stdout.len() > 4_000, "{output:?}");
            }
        });
        let last = Mutex::default();
        let competitors = clients.clone().map(|client| compete(client, &last, || rebalancing.is_finished()));
        let grants = futures::future::join_all(competitors).await;
        println!("grants: {grants:?}");
        rebalancing.await.unwrap();
        for index in 0..3 {
            await_state(&clients[0], index, |state| *state == EndpointState::Ready).await;
        }
    }
}
