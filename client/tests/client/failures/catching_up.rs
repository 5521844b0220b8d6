//! Tests that servers which restart in turn copy each other's locks, and so interrupt nothing.

use std::time::Duration;

use futures::future::try_join_all;
use leasehold::{AcquireError, Client, OnUnknown, Renewal};
use leasehold_test_servers::{Data, RedisServers};

use crate::common;
use crate::grants::Grants;

/// The set's longest TTL. Every wait of these tests is shorter than the quarantine that follows from it.
const LONG: Duration = Duration::from_secs(30);

/// Restarts each server when the one before votes again.
async fn patch(servers: &mut RedisServers, data: Data) {
    for index in 0..3 {
        servers.server(index).restart(data).unwrap();
        let is_ready = || servers.servers()[index].command(&["FCALL", "lh_ready", "0"]).is_ok();
        common::eventually("it has caught up", is_ready).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_patch_night_refuses_no_request_and_forgets_no_lock_and_no_start() {
    for data in [Data::Keep, Data::Discard] {
        let mut servers = common::lasting_servers_with_ttl(LONG).await;
        let client = common::client(&servers).await;
        let job = |client: &Client, name| client.lease(name).min_interval(Duration::from_secs(3_600));
        job(&client, "done").on_unknown(OnUnknown::Run).acquire().await.unwrap().release().await.unwrap();
        // Its holder renews nothing, so only the copies keep a rival out.
        let paused = client.lease("paused").ttl(LONG).renewal(Renewal::Manual).acquire().await.unwrap();
        let grants = Grants::start(&client);
        patch(&mut servers, data).await;
        let seen = grants.end().await;
        assert!(seen.refusals.is_empty(), "{:?}", seen.refusals);

        let rival = common::client(&servers).await;
        let refused = rival.lease("paused").try_acquire().await.map(drop);
        assert!(refused.is_err_and(|error| error.is_held()) || !paused.is_valid(), "{data:?}");
        let again = job(&rival, "done").on_unknown(OnUnknown::Run).acquire().await;
        assert!(matches!(again, Err(AcquireError::AlreadyStarted { .. })), "{data:?}: {again:?}");
        job(&rival, "due").acquire().await.unwrap().release().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_client_carries_many_pages() {
    let (mut servers, holder) = common::connected().await;
    let take =
        |number| holder.lease(format!("n{number}")).ttl(LONG).wait(LONG).renewal(Renewal::Manual).acquire();
    let held = try_join_all((0..1_600).map(take)).await.unwrap();
    let _idle = common::client(&servers).await;
    holder.disconnect();
    servers.server(0).restart(Data::Discard).unwrap();
    let server = &servers.servers()[0];
    common::eventually("it has caught up", || server.command(&["FCALL", "lh_ready", "0"]).is_ok()).await;
    let copied = common::locks(server).len();
    assert!(copied == held.len() || held[0].valid_until() < std::time::Instant::now(), "{copied}");
}
