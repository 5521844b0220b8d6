//! Tests endpoints that are down, paused, or return.

use std::sync::Arc;
use std::time::{Duration, Instant};

use leasehold::{AcquireError, EndpointState};
use leasehold_test_servers::{Data, RedisServers};

use crate::common::{self, Recorder};

fn reason_of(error: &AcquireError, servers: &RedisServers, index: usize) -> String {
    let AcquireError::NoQuorum { endpoints, .. } = error else { panic!("{error}") };
    let label = format!("127.0.0.1:{}", servers.servers()[index].port());
    assert_eq!(endpoints.0[index].endpoint, label, "{error}");
    assert!(error.to_string().contains(&label), "{error}");
    endpoints.0[index].reason.clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn two_servers_killed_are_no_quorum_and_each_is_named_with_its_reason() {
    let (mut servers, client) = common::connected().await;
    servers.server(0).kill().unwrap();
    servers.server(2).kill().unwrap();
    let down = |index: usize| matches!(client.endpoints()[index].state, EndpointState::Unreachable { .. });
    common::eventually("an idle client knows that they are gone", || down(0) && down(2)).await;

    let begun = Instant::now();
    let error = client.lease("job").try_acquire().await.unwrap_err();
    assert!(
        begun.elapsed() < common::REQUEST_TIMEOUT,
        "known to be down, and waited for: {:?}",
        begun.elapsed()
    );
    for index in [0, 2] {
        let reason = reason_of(&error, &servers, index);
        assert!(reason.starts_with("unreachable") || reason.starts_with("unknown"), "{error}");
        assert!(
            ["refused", "closed", "reset", "Broken pipe"].iter().any(|word| reason.contains(word)),
            "{error}"
        );
    }
    common::eventually("the third has nothing left", || common::no_locks(&servers.servers()[1..2])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_acquisition_succeeds_once_the_majority_is_back() {
    let servers = common::servers().await;
    let recorder = Recorder::new();
    let client = common::connect(common::builder(&servers).observer(Arc::clone(&recorder) as _)).await;
    for server in &servers.servers()[1..] {
        server.pause().unwrap();
    }
    let waiting = tokio::spawn(client.lease("job").wait(Duration::from_secs(60)).acquire());
    common::eventually("an attempt has failed", || recorder.attempts() >= 1).await;
    for server in &servers.servers()[1..] {
        server.resume().unwrap();
    }
    let _lease = common::soon("the lease", waiting).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_that_restart_with_their_data_are_admitted_again_without_help() {
    let mut servers = common::lasting_servers_with_ttl(Duration::from_secs(2)).await;
    let client = common::client(&servers).await;
    common::stop_pages(servers.servers());
    servers.server(0).restart(Data::Keep).unwrap();
    let quarantined = || matches!(client.endpoints()[0].state, EndpointState::Quarantined { .. });
    common::eventually("the client has noticed by itself", quarantined).await;
    // The others still grant leases.
    client.lease("job").acquire().await.unwrap().release().await.unwrap();

    // The quarantine lasts as long as the set's longest TTL.
    common::ready(&client, 3).await;
    servers.server(1).kill().unwrap();
    let lease = common::soon("a lease", client.lease("job").acquire()).await.unwrap();
    assert_eq!(lease.votes(), 2);
    assert!(common::lock_value(&servers.servers()[0], "job").is_some(), "the restarted one voted");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_has_known_a_dead_member_counts_a_server_that_restarts_meanwhile() {
    let mut servers = common::lasting_servers_with_ttl(Duration::from_secs(2)).await;
    let client = common::client(&servers).await;
    servers.server(0).kill().unwrap();
    servers.server(1).restart(Data::Keep).unwrap();
    let lease = client.lease("job").wait(Duration::from_secs(20)).acquire().await.unwrap();
    assert_eq!(lease.votes(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_restarts_without_its_data_and_cannot_catch_up_gives_no_vote_until_its_quarantine_is_over()
 {
    let (mut servers, client) = common::connected().await;
    let lease = client.lease("job").ttl(Duration::from_secs(30)).acquire().await.unwrap();
    common::eventually("all three hold it", || {
        servers.servers().iter().all(|server| common::lock_value(server, "job").is_some())
    })
    .await;
    common::stop_pages(servers.servers());
    servers.server(0).restart(Data::Discard).unwrap();
    // With this vote, and another one forgotten in the same way, another client could get the name.
    let other = common::client_of(&servers, 2).await;
    let admitted = || matches!(other.endpoints()[0].state, EndpointState::Quarantined { .. });
    common::eventually("the one that forgot is admitted, into quarantine", admitted).await;
    let refused = other.lease("job").try_acquire().await.unwrap_err();
    assert!(matches!(refused, AcquireError::Held { .. }), "{refused}");
    let free = other.lease("free").acquire().await.unwrap();
    assert_eq!(free.votes(), 2);
    assert!(common::lock_value(&servers.servers()[0], "job").is_none());
    assert!(lease.is_valid());
    servers.server(1).pause().unwrap();
    let error = other.lease("third").try_acquire().await.unwrap_err();
    let reason = reason_of(&error, &servers, 0);
    assert!(reason.contains("in quarantine for") && reason.contains("lost its data"), "{error}");
}
