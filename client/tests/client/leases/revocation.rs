//! Tests revocation: the holder is notified, and nobody else gets the lease before it is over.

use std::time::{Duration, Instant};

use leasehold::internal::admin::{self, AdminError};
use leasehold::{Client, LossReason, ReleaseError, Renewal};
use leasehold_test_servers::{Server, ServerOptions};

use crate::common;

/// Short, because others wait for it, but long enough for a command on a busy machine.
const TTL: Duration = Duration::from_secs(4);

#[tokio::test(flavor = "multi_thread")]
async fn the_holder_is_told_and_the_first_waiter_is_next() {
    let servers = common::servers().await;
    let (holder, waiter) = (common::client(&servers).await, common::client(&servers).await);
    let held = holder.lease("job").ttl(TTL).acquire().await.unwrap();
    common::eventually("all three hold it", || held.votes() == 3).await;
    let next =
        tokio::spawn(async move { waiter.lease("job").ttl(TTL).wait(TTL * 5).acquire().await.unwrap() });
    let is_queued = |server| crate::library::waiters(server, "job") == 1;
    common::eventually("somebody waits", || servers.servers().iter().all(is_queued)).await;

    let report = admin::revoke(&common::builder(&servers), "job", "it is stuck").await.unwrap();
    assert_eq!((report.fencing_token, report.votes), (Some(held.fencing_token().get()), 3));
    assert_eq!(common::soon("the notice", held.lost()).await, LossReason::Revoked);
    assert_eq!(held.revocation().as_deref(), Some("it is stuck"));
    let next = common::soon("the next lease", next).await.unwrap();
    assert!(next.fencing_token() > held.fencing_token());
    let refused = held.release().await.unwrap_err();
    assert!(matches!(refused, ReleaseError::Lost { reason: LossReason::Revoked, .. }), "{refused}");
    // The revocation concerned the old holder, not the name.
    next.renew().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_that_does_not_hear_of_it_keeps_the_lease_until_its_ttl_is_over() {
    let (servers, client) = common::connected().await;
    let held = client.lease("job").ttl(TTL).renewal(Renewal::Manual).acquire().await.unwrap();
    // From here on, the holder sends no requests.
    common::eventually("all endpoints hold it", || held.votes() == 3).await;
    let until = held.valid_until();
    admin::revoke(&common::builder(&servers), "job", "it is stuck").await.unwrap();
    let next = common::client(&servers).await.lease("job").ttl(TTL).wait(TTL * 5).acquire().await.unwrap();
    assert!(Instant::now() >= until, "two holders at once");
    assert!(!held.is_valid() && next.is_valid());
}

#[tokio::test(flavor = "multi_thread")]
async fn one_endpoint_that_is_away_hinders_no_revocation() {
    let (mut servers, client) = common::connected().await;
    let held = client.lease("job").ttl(TTL).acquire().await.unwrap();
    servers.server(0).kill().unwrap();
    admin::revoke(&common::builder(&servers), "job", "it is stuck").await.unwrap();
    assert_eq!(common::soon("the notice", held.lost()).await, LossReason::Revoked);
    let next = client.lease("job").ttl(TTL).wait(TTL * 5).acquire().await.unwrap();
    next.release().await.unwrap();

    servers.server(1).kill().unwrap();
    let refused = admin::revoke(&common::builder(&servers), "job", "it is stuck").await.unwrap_err();
    assert!(matches!(refused, AdminError::NoMajority { .. }), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_outside_the_set_does_not_count_towards_a_revocation() {
    let (servers, client) = common::connected().await;
    let held = client.lease("job").ttl(TTL).acquire().await.unwrap();
    common::eventually("all three hold it", || held.votes() == 3).await;
    let stranger = Server::start(ServerOptions::default()).unwrap();
    let list = Client::builder().endpoints([servers.servers()[0].url(), stranger.url()]);
    let refused = admin::revoke(&list, "job", "it is stuck").await.unwrap_err();
    assert!(matches!(refused, AdminError::NoMajority { .. }), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_was_interrupted_after_one_endpoint_is_heard_all_the_same() {
    let (servers, client) = common::connected().await;
    let held = common::held(&client, "job", TTL).await;
    let key = format!("lh:revoked:{}", common::lock_owner(&servers.servers()[2], "job").unwrap());
    crate::library::call(&servers.servers()[2], "lh_write", &["lh@0", &key, "it is stuck", "65000"]).unwrap();
    assert_eq!(common::soon("the notice", held.lost()).await, LossReason::Revoked);
}

#[tokio::test(flavor = "multi_thread")]
async fn there_must_be_a_lease_to_revoke() {
    let servers = common::servers().await;
    let builder = common::builder(&servers);
    let refused = admin::revoke(&builder, "job", "it is stuck").await.unwrap_err();
    assert!(matches!(refused, AdminError::NotHeld { .. }), "{refused}");
}
