//! Tests a cluster whose names are spread over two sets: what callers and operators can do there.

use std::time::Duration;

use futures::future::try_join_all;
use leasehold::internal::admin::{self, LeaseStanding};
use leasehold::{
    AcquireError, Client, ClientBuilder, ConnectError, EndpointState, Lease, LeaseName, LossReason, OnUnknown,
};
use leasehold_test_servers::{Data, RedisCluster};
use tokio::time::{Instant, timeout};

use crate::common;
use crate::support::{self, PATIENCE, await_state, await_successor, builder, command, probe, start_cluster};

/// The primaries of the first set. The others have the second set, and the directory.
pub(crate) const FIRST: [usize; 3] = [0, 2, 4];
pub(crate) const DIRECTORY: [usize; 3] = [1, 3, 5];

/// Six primaries with two new sets, which grant the longest TTL that they may.
pub(crate) async fn two_sets(has_replicas: bool) -> (RedisCluster, ClientBuilder) {
    let cluster = start_cluster(6, has_replicas, 0);
    let builder = builder([cluster.url()]).max_ttl(Duration::from_secs(30));
    admin::declare_new(builder.clone().sets(2)).await.unwrap();
    (cluster, builder)
}

/// A name in each set.
pub(crate) fn names() -> [String; 2] {
    let is_in = |name: &str, set| LeaseName::new(name).unwrap().stripe() % 2 == set;
    [0, 1].map(|set| (0..99).map(|number| format!("job{number}")).find(|name| is_in(name, set)).unwrap())
}

async fn one_in_each_set(client: &Client) -> Lease {
    let [first, second] = names();
    client.lease(first).and(second).wait(PATIENCE).acquire().await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn names_holders_elections_and_jobs_work_across_sets() {
    let (cluster, builder) = two_sets(false).await;
    // Their first requests come before they know of the list.
    let client = builder.clone().application("shop").connect_lazy().unwrap();
    let both = one_in_each_set(&client).await;
    let rival = builder.connect_lazy().unwrap();
    for (name, nodes) in names().into_iter().zip([FIRST, DIRECTORY]) {
        let token = both.by_name(&name).unwrap().fencing_token();
        assert_eq!(rival.holder(&name).await.unwrap().unwrap().fencing_token, Some(token));
        assert!(rival.lease(&name).wait(Duration::from_millis(300)).acquire().await.unwrap_err().is_held());
        let has_lock = |node: &usize| {
            common::locks(&cluster.nodes()[*node]).iter().any(|lock| lock.ends_with(&format!(":lock:{name}")))
        };
        common::eventually("only its set has the lock", || (0..6).filter(has_lock).eq(nodes)).await;
    }
    both.renew().await.unwrap();
    both.validate().await.unwrap();
    let metrics = client.metrics();
    assert_eq!((metrics.sets(), metrics.leases_held(), metrics.leases_granted()), (2, 2, 2));
    assert!(metrics.to_string().contains("\nleasehold_acquisitions_total{outcome=\"no_quorum\"} 0\n"));
    let (next, released) = tokio::join!(one_in_each_set(&rival), both.release());
    released.and(next.release().await).unwrap();

    let slots = try_join_all((0..4).map(|_| client.lease("import").holders(4).acquire())).await.unwrap();
    assert!(
        rival
            .lease("import")
            .holders(4)
            .wait(Duration::from_millis(300))
            .acquire()
            .await
            .unwrap_err()
            .is_held()
    );
    assert_eq!(rival.elect("relay").run(async |_| 7).await.unwrap(), 7);

    for job in (0..8).map(|number| format!("report{number}")) {
        let start = |client: &Client| {
            client.lease(&job).min_interval(10 * PATIENCE).on_unknown(OnUnknown::Skip).acquire()
        };
        start(&client).await.unwrap().release().await.unwrap();
        assert!(matches!(start(&rival).await, Err(AcquireError::AlreadyStarted { .. })));
        let node = &cluster.nodes()[LeaseName::new(&job).unwrap().stripe() as usize % 2];
        let marks = || command(node, &format!("KEYS *:started:{job}")).matches(&job).count();
        common::eventually("the mark is in the job's set", || marks() == 1).await;
    }
    let long = client.lease("long").ttl(Duration::from_millis(20_001)).acquire().await;
    assert!(matches!(long, Err(AcquireError::TtlTooLong { max, .. }) if max.as_secs() == 20), "{long:?}");
    assert_eq!(client.shutdown(Duration::ZERO).await.len(), slots.len());
    drop(slots);
    common::freed(cluster.nodes()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn operators_see_and_revoke_leases_in_every_set_under_the_released_rights() {
    let cluster = start_cluster(6, false, 0);
    let rights = include_str!("../../../verify/released/20041aed/data/leasehold.acl");
    cluster.nodes().iter().for_each(|node| support::create_users(node, rights));
    let user = |user: &str| builder([cluster.url().replace("://", &format!("://{user}:word@"))]);
    let operator = user("leasehold-operator");
    admin::declare_new(operator.clone().sets(2)).await.unwrap();
    let client = common::connect(user("leasehold")).await;
    let both = one_in_each_set(&client).await;

    let status = admin::status(&operator, None, 10).await.unwrap();
    assert_eq!(Vec::from_iter(status.leases.iter().map(|lease| lease.standing)), [LeaseStanding::Held; 2]);
    assert_eq!((status.endpoints.len(), &*status.endpoints[3].endpoint), (9, "slot/2730/set1"));
    assert!(admin::status(&operator, None, 1).await.unwrap().is_cut);
    assert!(admin::diagnose(&operator).await.unwrap().iter().all(|found| !found.is_fault));
    assert_eq!(admin::Operator::LOG.spread(&operator, 2).await.unwrap(), None);
    admin::revoke(&operator, &names()[1], "a test").await.unwrap();
    assert_eq!(common::soon("both names end", both.lost()).await, LossReason::Revoked);
    assert!(cluster.nodes().iter().all(|node| command(node, "ACL LOG") == "[]"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_lease_outlasts_its_client_and_the_connections_end_with_it() {
    let (cluster, builder) = two_sets(false).await;
    let both = one_in_each_set(&common::connect(builder).await).await;
    assert!(timeout(Duration::from_secs(15), both.lost()).await.is_err(), "longer than a permit and a TTL");
    both.release().await.unwrap();
    let is_alone = || cluster.nodes().iter().all(|node| node.says("INFO clients", "connected_clients:1\r"));
    common::eventually("only this test is connected", is_alone).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn failovers_of_one_primary_at_a_time_end_no_lease() {
    let (mut cluster, builder) = two_sets(true).await;
    let client = common::connect(builder).await;
    let both = one_in_each_set(&client).await;
    cluster.nodes_mut()[DIRECTORY[0]].kill().unwrap();
    await_state(&client, 0, |state| *state != EndpointState::Ready).await;
    await_state(&client, 0, |state| *state == EndpointState::Ready).await;
    command(&cluster.nodes()[6 + FIRST[0]], "CLUSTER FAILOVER");
    await_successor(&client, 3, &cluster.nodes()[6 + FIRST[0]]).await;
    both.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_rolling_restart_that_waits_for_the_probe_ends_no_lease() {
    let (mut cluster, builder) = two_sets(false).await;
    let both = one_in_each_set(&common::connect(builder.clone()).await).await;
    for node in [FIRST[1], FIRST[2], DIRECTORY[0], DIRECTORY[1]] {
        common::stop_pages(cluster.nodes());
        cluster.nodes_mut()[node].restart(Data::Discard).unwrap();
        let node = &cluster.nodes()[node];
        common::eventually("it waits", || probe(node).is_err_and(|said| said.contains("it votes in"))).await;
        assert!(admin::diagnose(&builder).await.unwrap().iter().any(|found| found.is_fault));
        common::eventually("it votes", || probe(node).is_ok()).await;
    }
    cluster.nodes()[DIRECTORY[0]].pause().unwrap();
    assert_eq!(probe(&cluster.nodes()[FIRST[0]]), Ok(()));
    both.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_set_without_a_majority_stops_only_its_own_names() {
    let (mut cluster, builder) = two_sets(false).await;
    FIRST[1..].iter().for_each(|&node| cluster.nodes_mut()[node].kill().unwrap());
    let (client, [stopped, other]) = (builder.clone().connect().await.unwrap(), names());
    client.lease(other).acquire().await.unwrap().release().await.unwrap();
    let refusal = client.lease(stopped).try_acquire().await.unwrap_err();
    assert!(refusal.is_unavailable() && refusal.to_string().contains("/set1"), "{refusal}");
    assert!(client.metrics().to_string().contains("\nleasehold_endpoints_answering 1\n"));
    let ready = client.wait_until_ready(Duration::from_secs(1)).await;
    assert!(matches!(ready, Err(ConnectError::NoQuorum { .. })), "{ready:?}");
    let findings = admin::diagnose(&builder).await.unwrap();
    let outage = findings.iter().find(|finding| finding.endpoint.as_deref() == Some("set 1"));
    assert!(outage.is_some_and(|outage| outage.remedy.contains("members spread")), "{findings:?}");
    assert!(
        admin::Operator::LOG
            .spread(&builder, 2)
            .await
            .unwrap_err()
            .to_string()
            .contains("and 4 accept writes")
    );
    assert!(admin::Operator::LOG.spread(&builder, 1).await.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn without_the_directory_leases_end_after_a_permit_and_say_why() {
    let (cluster, builder) = two_sets(false).await;
    let (client, [name, _]) = (common::connect(builder).await, names());
    let lease = client.lease(&name).acquire().await.unwrap();
    DIRECTORY[1..].iter().for_each(|&node| cluster.nodes()[node].pause().unwrap());
    let paused = Instant::now();
    timeout(PATIENCE, lease.lost()).await.unwrap();
    assert!(lease.valid_until() < paused.into_std() + Duration::from_secs(10) + support::TTL);
    assert!(lease.explain_loss().unwrap().contains("directory"), "{:?}", lease.explain_loss());
    let refusal = client.lease(&name).try_acquire().await.unwrap_err().to_string();
    assert!(refusal.contains("directory") && refusal.contains("slot/16383"), "{refusal}");
    assert_eq!(client.metrics().endpoints_voting(), 0);
    DIRECTORY[1..].iter().for_each(|&node| cluster.nodes()[node].resume().unwrap());
    client.lease(name).wait(PATIENCE).acquire().await.unwrap().release().await.unwrap();
}
