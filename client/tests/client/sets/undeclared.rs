//! Tests clients that connect before anybody has declared the servers new.

use std::time::Duration;

use leasehold::internal::admin::{self, AdminError};
use leasehold::{Client, EndpointState};
use leasehold_test_servers::{Data, RedisServers};

use crate::common;

const COMMAND: &str = "`leasehold members new --force --endpoints redis://";

/// The error of a request, once every endpoint is in quarantine.
async fn refusal(client: &Client) -> String {
    for _ in 0..1_000 {
        let error = client.lease("job").try_acquire().await.err();
        if let Some(error) = error.filter(|_| (0..3).all(|index| common::quarantined(client, index))) {
            return error.to_string();
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("not all endpoints are in quarantine: {client:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_error_names_the_command_that_ends_the_wait() {
    let servers = RedisServers::start().unwrap();
    let client = common::builder(&servers).connect().await.unwrap();
    let told = refusal(&client).await;
    assert!(told.contains(COMMAND), "{told}");
    let waiting = tokio::spawn(client.lease("job").wait(Duration::from_secs(15)).acquire());
    let refused = admin::declare_new(common::builder(&servers)).await;
    assert!(matches!(refused, Err(AdminError::NotNew { .. })), "{refused:?}");
    admin::Operator::LOG.force_new(common::builder(&servers)).await.unwrap();
    let lease = waiting.await.unwrap().unwrap();
    lease.renew().await.unwrap();
    let is_ready = || client.endpoints().iter().all(|status| status.state == EndpointState::Ready);
    common::eventually("the client knows that the quarantine is over", is_ready).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_saw_the_set_vote_does_not_call_empty_servers_new() {
    let (mut servers, client) = common::connected().await;
    (0..3).for_each(|index| servers.server(index).kill().unwrap());
    (0..3).for_each(|index| servers.server(index).restart(Data::Discard).unwrap());
    let told = refusal(&client).await;
    assert!(!told.contains(COMMAND), "{told}");
}

#[tokio::test(flavor = "multi_thread")]
async fn force_changes_nothing_if_one_endpoint_has_a_trace_or_is_silent() {
    let mut servers = RedisServers::start().unwrap();
    let client = common::builder(&servers).connect().await.unwrap();
    refusal(&client).await;
    let force = async |servers: &RedisServers| {
        let error = admin::Operator::LOG.force_new(common::builder(servers)).await.unwrap_err();
        assert!(
            servers.servers()[0].command(&["FCALL", "lh_ready", "0"]).is_err(),
            "it is still in quarantine"
        );
        error.to_string()
    };
    servers.servers()[2].command(&["SET", "lh:fence:7", "1"]).unwrap();
    assert!(force(&servers).await.contains("tokens or locks of earlier leases"));
    servers.servers()[2].command(&["FLUSHALL"]).unwrap();
    assert!(force(&servers).await.contains("its data was deleted"));
    servers.server(2).kill().unwrap();
    assert!(force(&servers).await.contains("refused"));
}

#[tokio::test(start_paused = true)]
async fn waiting_until_ready_outlasts_a_quarantine_that_an_idle_client_has_not_noticed() {
    let endpoints = leasehold::memory::MemoryEndpoints::with_seed(3, 1).unwrap();
    let client = Client::builder().memory(&endpoints).connect().await.unwrap();
    endpoints.servers()[0].disconnect();
    client.wait_until_ready(Duration::from_secs(1)).await.unwrap();
    endpoints.servers()[1].flush();
    let begun = tokio::time::Instant::now();
    let error = client.wait_until_ready(Duration::from_secs(5)).await.unwrap_err().to_string();
    assert!(error.contains("its data was deleted") && error.ends_with("after 5000 ms"), "{error}");
    client.wait_until_ready(Duration::MAX).await.unwrap();
    assert_eq!(begun.elapsed().as_secs(), 31);
    client.lease("job").try_acquire().await.unwrap().release().await.unwrap();
    client.shutdown(Duration::ZERO).await;
    client.wait_until_ready(Duration::MAX).await.unwrap_err();
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_until_ready_ends_when_somebody_declares_the_servers_new() {
    let servers = RedisServers::start().unwrap();
    let client = common::builder(&servers).connect().await.unwrap();
    refusal(&client).await;
    let (ready, forced) = tokio::join!(
        client.wait_until_ready(Duration::from_secs(20)),
        admin::Operator::LOG.force_new(common::builder(&servers))
    );
    assert!(ready.is_ok() && forced.is_ok(), "{ready:?} {forced:?}");
}
