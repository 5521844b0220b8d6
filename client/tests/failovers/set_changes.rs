//! Tests that a list of sets can come, change and go under a held lease.

use std::time::Duration;

use leasehold::internal::admin::{self, AdminError};
use leasehold::{AcquireError, Client, ClientBuilder, OnUnknown};
use leasehold_test_servers::{Data, RedisCluster};

use crate::common;
use crate::interruption::interrupt;
use crate::several_sets::{DIRECTORY, FIRST, names, two_sets};
use crate::support::{self, PATIENCE, builder, command, start_cluster};

const LONGEST: Duration = Duration::from_secs(20);

/// Makes a change of which a holder cannot learn, because it is shut out of the URL's members. It still reaches the first
/// listed set. Checks that a caller which has waited since before gets the lease after it, and returns that client.
async fn change_behind_a_holder(
    cluster: &mut RedisCluster,
    rival: &ClientBuilder,
    change: impl AsyncFnOnce(&mut RedisCluster),
) -> Client {
    cluster.nodes().iter().for_each(|node| support::create_users(node, support::LIST));
    let holder = rival.clone().endpoints([cluster.url().replace("://", "://leasehold:word@")]);
    let (holder, rival, [name, _]) =
        (common::connect(holder).await, common::connect(rival.clone()).await, names());
    let job = || rival.lease("report").min_interval(10 * PATIENCE).on_unknown(OnUnknown::Skip).acquire();
    job().await.unwrap().release().await.unwrap();
    let held = holder.lease(&name).ttl(LONGEST).acquire().await.unwrap();
    let (first, waiting) = (held.handle(), rival.lease(&name).wait(2 * PATIENCE).acquire());
    let waiting = tokio::spawn(async move { (waiting.await.unwrap(), first.is_valid()) });
    // It makes the most of its last permit.
    let first = held.handle();
    tokio::spawn(async move {
        while tokio::time::timeout(Duration::from_millis(200), first.lost()).await.is_err() {
            drop(first.renew().await);
        }
    });
    for node in DIRECTORY {
        command(&cluster.nodes()[node], "ACL DELUSER leasehold");
    }
    change(cluster).await;
    let (next, overlaps) = waiting.await.unwrap();
    assert!(!overlaps && next.fencing_token() > held.fencing_token(), "{held:?} {next:?}");
    rival.wait_until_ready(PATIENCE).await.unwrap();
    let again = job().await;
    assert!(matches!(again, Err(AcquireError::StartUnknown { .. })), "{again:?}");
    assert_eq!(rival.metrics().waiters(), 0);
    rival
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn one_set_is_spread() {
    let mut cluster = start_cluster(6, false, 0);
    let builder = builder([cluster.url()]).max_ttl(LONGEST);
    admin::declare_new(builder.clone()).await.unwrap();
    let spread = async |cluster: &mut RedisCluster| {
        assert!(FIRST.iter().all(|&node| support::is_untouched(&cluster.nodes()[node])));
        assert_eq!(command(&cluster.nodes()[DIRECTORY[0]], "EXISTS lh:{41402}:run:report"), "1");
        assert!(admin::Operator::LOG.spread(&builder, 2).await.unwrap().unwrap() >= Duration::from_secs(30));
    };
    assert_eq!(change_behind_a_holder(&mut cluster, &builder, spread).await.metrics().sets(), 2);
    // After a way back, `status` would take that for the job's last run.
    assert_eq!(command(&cluster.nodes()[DIRECTORY[0]], "EXISTS lh:{41402}:run:report"), "0");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn the_way_back_needs_no_bgsave() {
    let (mut cluster, builder) = two_sets(false).await;
    let go_back = async |cluster: &mut RedisCluster| {
        for node in cluster.nodes() {
            command(node, "BGSAVE");
            command(node, "ACL SETUSER default -bgsave -bgrewriteaof -config");
        }
        let refusal = admin::Operator::LOG.move_set(&builder, &builder, &[]).await.unwrap_err().to_string();
        assert!(refusal.contains("BGSAVE did not run"), "{refusal}");
        admin::Operator::LOG.spread(&builder.clone().max_ttl(support::TTL), 1).await.unwrap().unwrap();
    };
    assert_eq!(change_behind_a_holder(&mut cluster, &builder, go_back).await.metrics().sets(), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_move_keeps_the_list_and_gives_its_ttl_only_to_the_listed_sets() {
    let (mut cluster, builder) = two_sets(false).await;
    let shorten = async |cluster: &mut RedisCluster| {
        admin::Operator::LOG.move_set(&builder, &builder.clone().max_ttl(support::TTL), &[]).await.unwrap();
        let record = command(&cluster.nodes()[DIRECTORY[0]], "GET lh:{41402}:member");
        assert!(record.contains(" ttl=30000 members=failovers;sets=3900:"), "{record}");
    };
    assert_eq!(change_behind_a_holder(&mut cluster, &builder, shorten).await.metrics().sets(), 2);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_directory_is_forgotten() {
    let (mut cluster, builder) = two_sets(false).await;
    let builder = builder.auto_create(true);
    let forget = async |_: &mut RedisCluster| admin::Operator::LOG.forget(&builder).await.unwrap();
    assert_eq!(change_behind_a_holder(&mut cluster, &builder, forget).await.metrics().sets(), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_forgotten_directory_is_spread_although_a_client_makes_a_set_meanwhile() {
    let (_cluster, builder) = two_sets(false).await;
    admin::Operator::LOG.forget(&builder).await.unwrap();
    let pause = interrupt(builder.clone(), |operator| operator.spread(&builder, 2)).await.unwrap();
    assert!(pause >= Some(Duration::from_secs(30)), "{pause:?}");
    // The command has made the sets of its last list, so no client has to come for their wait to begin.
    assert_all_wait(&builder).await;
}

/// Checks that a directory and its two sets are in quarantine.
async fn assert_all_wait(builder: &ClientBuilder) {
    let reports = admin::members(builder).await.unwrap();
    let waits = |report: &&admin::EndpointReport| {
        report.reason.as_ref().is_some_and(|why| why.starts_with("in quarantine"))
    };
    assert_eq!(reports.iter().filter(waits).count(), 9, "{reports:?}");
}

async fn empty_directory(cluster: &mut RedisCluster) {
    DIRECTORY.iter().for_each(|&node| cluster.nodes_mut()[node].kill().unwrap());
    DIRECTORY.iter().for_each(|&node| cluster.nodes_mut()[node].restart(Data::Discard).unwrap());
    common::eventually("it is up", || {
        cluster.nodes().iter().all(|node| node.says("CLUSTER INFO", "state:ok"))
    })
    .await;
}

fn assert_names_spread(refusal: Option<AdminError>) {
    assert!(
        refusal.as_ref().is_some_and(|error| error.to_string().contains("members spread")),
        "{refusal:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_directory_loses_its_data() {
    let (mut cluster, builder) = two_sets(false).await;
    let builder = builder.auto_create(true);
    let lose = async |cluster: &mut RedisCluster| {
        empty_directory(cluster).await;
        // The reason depends on whether a client has been there first.
        let refusal = admin::declare_new(builder.clone()).await.unwrap_err().to_string();
        assert!(refusal.contains("members spread") || refusal.contains("has known a set"), "{refusal}");
    };
    assert_eq!(change_behind_a_holder(&mut cluster, &builder, lose).await.metrics().sets(), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn an_empty_directory_is_not_declared_new_but_spread() {
    let (mut cluster, builder) = two_sets(false).await;
    empty_directory(&mut cluster).await;
    // First only the libraries can tell, and then only the keys.
    for step in ["ACL SETUSER default -scan", "ACL SETUSER default +scan", "FUNCTION FLUSH"] {
        FIRST.iter().for_each(|&node| drop(command(&cluster.nodes()[node], step)));
        assert_names_spread(admin::declare_new(builder.clone()).await.err());
        assert_names_spread(admin::declare_new(builder.clone().failovers(true)).await.err());
        assert_names_spread(admin::declare_new(builder.clone().sets(2)).await.err());
    }
    admin::declare_new(builder.clone().namespace("l")).await.unwrap();
    admin::Operator::LOG.spread(&builder, 2).await.unwrap().unwrap();
    // No client has to come for the wait to begin.
    assert_all_wait(&builder).await;
}

/// It may have got an earlier list back, whose sets know nothing of later starts.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_start_is_unknown_after_the_directory_alone_has_lost_its_memory() {
    let (cluster, builder) = two_sets(false).await;
    DIRECTORY.iter().for_each(|&node| drop(command(&cluster.nodes()[node], "FUNCTION FLUSH")));
    let (client, [name, _]) = (builder.connect_lazy().unwrap(), names());
    let job = client.lease(name).min_interval(10 * PATIENCE).on_unknown(OnUnknown::Skip);
    let outcome = job.wait(2 * PATIENCE).acquire().await;
    assert!(matches!(outcome, Err(AcquireError::StartUnknown { .. })), "{outcome:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn no_set_is_listed_that_cannot_be_made() {
    let (mut cluster, builder) = two_sets(false).await;
    let (client, [name, _]) = (common::connect(builder.clone()).await, names());
    let (lease, shorter) = (client.lease(name).acquire().await.unwrap(), builder.max_ttl(support::TTL));
    for (fault, repair) in [
        ("CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0"),
        ("ACL SETUSER default -fcall", "ACL SETUSER default +fcall"),
    ] {
        command(&cluster.nodes()[FIRST[1]], fault);
        admin::Operator::LOG.spread(&shorter, 2).await.expect_err(fault);
        lease.renew().await.unwrap();
        command(&cluster.nodes()[FIRST[1]], repair);
    }
    cluster.nodes_mut()[FIRST[1]].kill().unwrap();
    admin::Operator::LOG.move_set(&shorter, &shorter, &[]).await.unwrap();
    assert_eq!(admin::members(&shorter).await.unwrap().len(), 3, "five primaries have room for one set");
}
