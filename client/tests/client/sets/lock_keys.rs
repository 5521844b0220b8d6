//! Tests the upgrade from library 16, whose locks are keys.

use std::time::{Duration, Instant};

use leasehold::{Client, ClientBuilder, Lease, admin};
use leasehold_test_servers::{RedisServers, Server, ServerOptions};

use crate::{common, library, upgrade};

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_keeps_every_vote_of_plain_servers() {
    let servers = RedisServers::start().unwrap();
    upgrade::assert_votes_outlast(common::builder(&servers), servers.servers()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_keeps_every_vote_of_caches() {
    let servers = RedisServers::start_with(ServerOptions::default().cache()).unwrap();
    upgrade::assert_votes_outlast(common::builder(&servers), servers.servers()).await;
}

/// A lease that library 16 has granted for the set's longest TTL, and a client that has replaced that library since.
async fn upgraded_under_a_lease(builder: ClientBuilder, ttl: Duration) -> (Lease, Client) {
    let builder = builder.max_ttl(ttl).ttl(ttl);
    let released = builder.clone().function_library(library::last_release());
    admin::declare_new(released.clone()).await.unwrap();
    let lease = common::held(&common::connect(released).await, "job", ttl).await;
    (lease, common::connect(builder).await)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_loss_of_keys_soon_after_an_upgrade_starts_a_quarantine_that_the_first_error_names() {
    let losses: [(fn(&Server), _); 2] = [
        (|server| drop(server.ask("FLUSHALL").unwrap()), "its data was deleted"),
        (|server| server.evict_all().unwrap(), "keys were evicted"),
    ];
    for (lose, reason) in losses {
        let servers = RedisServers::start().unwrap();
        let (lease, rival) = upgraded_under_a_lease(common::builder(&servers), Duration::from_secs(30)).await;
        servers.servers().iter().for_each(lose);
        let error = rival.lease("job").try_acquire().await.unwrap_err().to_string();
        assert!(error.split("; ").next().unwrap().contains(reason), "{error}");
        assert_eq!(error.contains("noeviction"), reason.contains("evicted"), "{error}");
        assert!(lease.is_valid());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn once_the_keys_have_expired_a_flush_ends_no_lease_from_before_an_upgrade() {
    let servers = RedisServers::start().unwrap();
    let (lease, rival) = upgraded_under_a_lease(common::builder(&servers), Duration::from_secs(3)).await;
    // A server honours keys for as long as its quarantine would last.
    let keys_until = Instant::now() + Duration::from_secs(5);
    common::eventually("a renewal after that time", || {
        lease.valid_until() > keys_until + lease.ttl() || !lease.is_valid()
    })
    .await;
    servers.servers().iter().for_each(|server| drop(server.ask("FLUSHALL").unwrap()));
    let refused = rival.lease("job").wait(Duration::from_millis(300)).acquire().await.unwrap_err();
    assert!(refused.is_held(), "{refused}");
    lease.renew().await.unwrap();
}
