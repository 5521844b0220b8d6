//! Tests clients whose servers have no set.

use std::time::Duration;

use leasehold::internal::admin::{self, AdminError};
use leasehold::{Client, EndpointState};
use leasehold_test_servers::{Data, RedisServers};

use crate::{common, log_lines};

/// A client's error, once it has heard from all servers that they have no set.
async fn refusal(client: &Client) -> String {
    let is_told = |state: &EndpointState| matches!(state, EndpointState::Waiting { reason } if reason.contains("To create a set") || reason.contains("have a set in"));
    common::eventually("all have answered", || {
        client.endpoints().iter().all(|status| is_told(&status.state))
    })
    .await;
    client.lease("job").try_acquire().await.unwrap_err().to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_database_gets_no_set_and_is_told_of_the_right_one() {
    let (log, servers) = (log_lines::record(), common::servers().await);
    let client = Client::builder().endpoints(servers.urls().map(|url| url + "/1")).connect_lazy().unwrap();
    let error = refusal(&client).await;
    let logged = || log.about(&servers.servers()[0]).into_iter().find(|line| line.contains("no set"));
    common::eventually("it is logged", || logged().is_some()).await;
    for told in [error, logged().unwrap()] {
        let parts = ["check the URLs first", "namespace lh in database 0", "docs/runbooks.md"];
        assert!(
            parts.map(|part| told.find(part).expect(&told)).is_sorted()
                && !told.contains("leasehold members"),
            "{told}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_is_told_to_create_a_set_while_a_server_is_silent() {
    let mut servers = RedisServers::start().unwrap();
    servers.server(2).kill().unwrap();
    let told = common::refused(common::builder(&servers)).await.to_string();
    assert!(told.contains("may have the set") && !told.contains("members create"), "{told}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_has_known_a_set_keeps_empty_servers_from_being_declared_new() {
    let (mut servers, client) = common::connected().await;
    (0..3).for_each(|index| servers.server(index).kill().unwrap());
    (0..3).for_each(|index| servers.server(index).restart(Data::Discard).unwrap());
    refusal(&client).await;
    let refused = admin::declare_new(common::builder(&servers)).await;
    assert!(matches!(refused, Err(AdminError::HasVoted { .. })), "{refused:?}");
    assert!(servers.servers()[0].ask("FCALL lh_new 0").unwrap_err().to_string().contains("has known a set"));
    admin::declare_new(common::builder(&servers).namespace("other")).await.unwrap();
    assert!(admin::create_set(&common::builder(&servers)).await.unwrap() > Some(Duration::from_secs(25)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_has_known_no_set_waits_until_somebody_makes_one() {
    let servers = RedisServers::start().unwrap();
    let client = common::builder(&servers).connect_lazy().unwrap();
    refusal(&client).await;
    let (ready, made) = tokio::join!(
        client.wait_until_ready(Duration::from_secs(20)),
        admin::declare_new(common::builder(&servers))
    );
    assert!(ready.is_ok() && made.is_ok(), "{ready:?} {made:?}");
}

#[tokio::test(start_paused = true)]
async fn waiting_until_ready_outlasts_a_quarantine_that_an_idle_client_has_not_noticed() {
    let endpoints = leasehold::memory::MemoryEndpoints::with_seed(3, 1).unwrap();
    let client = Client::builder().memory(&endpoints).connect().await.unwrap();
    let earlier = endpoints.servers()[1].snapshot();
    endpoints.servers()[0].disconnect();
    // The server replaces its record, and keeps voting.
    endpoints.servers()[1].flush();
    client.wait_until_ready(Duration::from_secs(1)).await.unwrap();
    endpoints.servers()[1].replace_data(&earlier);
    let begun = tokio::time::Instant::now();
    let error = client.wait_until_ready(Duration::from_secs(5)).await.unwrap_err().to_string();
    assert!(error.contains("older data returned") && error.ends_with("after 5000 ms"), "{error}");
    client.wait_until_ready(Duration::MAX).await.unwrap();
    assert_eq!(begun.elapsed().as_secs(), 31);
    client.lease("job").try_acquire().await.unwrap().release().await.unwrap();
    client.shutdown(Duration::ZERO).await;
    client.wait_until_ready(Duration::MAX).await.unwrap_err();
}
