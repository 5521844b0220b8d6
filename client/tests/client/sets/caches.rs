//! Tests clients and operators' commands on servers that evict keys.

use std::time::Duration;

use leasehold::admin::{self, AdminError, LeaseStanding};
use leasehold::memory::{MemoryEndpoints, MemoryServer};
use leasehold::{AcquireError, Client, ClientBuilder, LossReason};
use leasehold_test_servers::{RedisServers, Server, ServerOptions};

use crate::{common, library};

async fn cache(options: ServerOptions) -> (Server, ClientBuilder, Client) {
    let server = Server::start(options).unwrap();
    let builder = Client::builder().endpoints([format!("{}/3", server.url())]);
    let builder = builder.connect_timeout(Duration::from_secs(10)).request_timeout(common::REQUEST_TIMEOUT);
    admin::declare_new(builder.clone()).await.unwrap();
    (server, builder.clone(), common::connect(builder).await)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_cache_grants_leases_and_is_a_fault_only_if_it_finds_nothing_to_evict() {
    for (policy, serves) in [("allkeys-lru", true), ("volatile-lru", false)] {
        let (server, builder, client) =
            cache(ServerOptions::default().cache().setting("maxmemory-policy", policy)).await;
        for number in 0..100 {
            server.ask(&format!("SETRANGE page:{number} 100000 x")).unwrap();
        }
        server.ask("CONFIG SET maxmemory 8mb").unwrap();
        assert_eq!(client.lease("job").wait(Duration::from_secs(1)).acquire().await.is_ok(), serves);
        let findings = admin::diagnose(&builder).await.unwrap();
        assert_eq!(findings.iter().all(|found| !found.is_fault), serves, "{findings:?}");
        assert!(findings.iter().any(|found| found.finding.contains(policy)), "{findings:?}");
        assert!(findings.iter().all(|found| !found.remedy.contains("+publish")), "{findings:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_evicted_lease_is_listed_and_its_evicted_revocation_ends_it() {
    let (server, builder, client) = cache(ServerOptions::default().cache()).await;
    let lease = client.lease("ü job").ttl(Duration::from_secs(30)).acquire().await.unwrap();
    server.evict_all().unwrap();
    let listed = admin::status(&builder, None, 10).await.unwrap().leases;
    assert_eq!(
        Vec::from_iter(listed.iter().map(|lease| (&*lease.name, lease.standing))),
        [("ü job", LeaseStanding::Held)]
    );
    let other_database = builder.clone().endpoints([server.url()]);
    assert!(admin::status(&other_database, None, 10).await.unwrap().leases.is_empty());
    admin::revoke(&builder, "ü job", "stuck").await.unwrap();
    server.evict_all().unwrap();
    assert!(lease.renew().await.is_err());
    assert_eq!(lease.lost().await, LossReason::Revoked);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cache_that_has_voted_cannot_be_forced_new() {
    let (server, builder, client) = cache(ServerOptions::default().cache()).await;
    client.lease("job").acquire().await.unwrap().release().await.unwrap();
    server.evict_all().unwrap();
    let refusal = admin::force_new(builder).await;
    assert!(matches!(refusal, Err(AdminError::HasVoted { .. })), "{refusal:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_under_a_held_lease_gives_no_second_holder_when_its_lock_is_evicted() {
    let servers = RedisServers::start_with(ServerOptions::default().cache()).unwrap();
    let builder = common::builder(&servers).max_ttl(Duration::from_secs(4));
    let old = builder.clone().function_library(library::released(11));
    admin::declare_new(old.clone()).await.unwrap();
    let old = common::connect(old).await;
    let held = old.lease("job").acquire().await.unwrap();
    let new = common::connect(builder).await;
    servers.servers().iter().for_each(|server| server.evict_all().unwrap());
    let next = new.lease("job").wait(Duration::from_secs(30)).acquire().await.unwrap();
    assert!(!held.is_valid() && next.fencing_token() > held.fencing_token());
}

#[tokio::test(start_paused = true)]
async fn servers_in_memory_that_keep_copies_lose_no_lease_and_no_tick() {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    endpoints.servers().iter().for_each(MemoryServer::keep_copies);
    let client = Client::builder().memory(&endpoints).connect().await.unwrap();
    let held = client.lease("kept").acquire().await.unwrap();
    // The second start is late, so only the marks allow the third.
    for (after_s, starts) in [(0, true), (1, false), (127, true), (70, true), (1, false)] {
        tokio::time::sleep(Duration::from_secs(after_s)).await;
        endpoints.servers().iter().for_each(MemoryServer::flush);
        match client.lease("job").once_per(Duration::from_secs(100)).run(|_| async {}).await {
            Ok(_) => assert!(starts),
            Err(error) => assert!(!starts && matches!(error, AcquireError::AlreadyStarted { .. }), "{error}"),
        }
    }
    held.release().await.unwrap();
}
