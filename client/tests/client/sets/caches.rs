//! Tests clients and operators' commands on servers that evict keys.

use std::time::Duration;

use futures::future::{join_all, try_join_all};
use leasehold::internal::admin::{self, AdminError, LeaseStanding};
use leasehold::memory::{MemoryEndpoints, MemoryServer};
use leasehold::{AcquireError, Client, ClientBuilder, LossReason, RenewError, Renewal};
use leasehold_proto::server::library::LIBRARY_VERSION;
use leasehold_proto::wire::BatchReply;
use leasehold_proto::{Action, JoinRequest, LeaseName, Operation, OwnerId, Reply};
use leasehold_test_servers::{RedisServers, Server, ServerOptions};

use crate::{common, library, log_lines};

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
async fn after_evictions_a_lease_is_listed_and_its_revocation_ends_it() {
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
    let renewed = lease.renew().await;
    assert!(matches!(renewed, Err(RenewError::Lost { .. })), "{renewed:?}");
    assert_eq!(lease.lost().await, LossReason::Revoked);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cache_that_has_voted_cannot_be_declared_new() {
    let (server, builder, client) = cache(ServerOptions::default().cache()).await;
    client.lease("job").acquire().await.unwrap().release().await.unwrap();
    server.evict_all().unwrap();
    let refusal = admin::declare_new(builder).await;
    assert!(matches!(refusal, Err(AdminError::NotNew { .. })), "{refusal:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_under_a_held_lease_keeps_it_when_its_lock_is_evicted() {
    let servers = RedisServers::start_with(ServerOptions::default().cache()).unwrap();
    let builder = common::builder(&servers).max_ttl(Duration::from_secs(4));
    let old = builder.clone().function_library(library::last_release());
    admin::declare_new(old.clone()).await.unwrap();
    let old = common::connect(old).await;
    let held = old.lease("job").acquire().await.unwrap();
    let new = common::connect(builder).await;
    servers.servers().iter().for_each(|server| server.evict_all().unwrap());
    assert!(new.lease("job").try_acquire().await.unwrap_err().is_held());
    held.renew().await.unwrap();
}

/// So many locks are spread over shards in both libraries.
#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_gives_each_copy_to_its_own_namespace_and_database() {
    let server = Server::start(ServerOptions::default().cache()).unwrap();
    let (mut spaces, mut held) = (Vec::new(), Vec::new());
    for (database, namespace, count) in [(0, "lh", 1_600), (3, "lh", 1_700), (0, "shop:eu", 5)] {
        let builder = Client::builder().endpoints([format!("{}/{database}", server.url())]);
        let builder = builder.namespace(format!("{namespace}@{database}"));
        let builder =
            builder.connect_timeout(Duration::from_secs(10)).request_timeout(common::REQUEST_TIMEOUT);
        let old = builder.clone().function_library(library::last_release());
        admin::declare_new(old.clone()).await.unwrap();
        let old = common::connect(old).await;
        // A renewal would bring a lost lock back.
        let lease =
            |number| old.lease(format!("a:{number}")).ttl(Duration::from_secs(30)).renewal(Renewal::Manual);
        held.extend(try_join_all((0..count).map(|number| lease(number).acquire())).await.unwrap());
        spaces.push((builder, count));
    }
    common::connect(spaces[0].0.clone()).await;
    server.ask("FLUSHALL").unwrap();
    for (builder, count) in spaces {
        let new = common::connect(builder).await;
        let answers =
            join_all((0..=count).map(|number| new.lease(format!("a:{number}")).try_acquire())).await;
        let (free, taken) = answers.split_last().unwrap();
        assert!(free.is_ok(), "{free:?}");
        assert!(taken.iter().all(|answer| answer.as_ref().is_err_and(AcquireError::is_held)));
    }
}

#[tokio::test(start_paused = true)]
async fn flushed_servers_in_memory_lose_no_lease_and_no_start() {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let client = Client::builder().memory(&endpoints).connect().await.unwrap();
    let held = client.lease("kept").acquire().await.unwrap();
    for (after_s, starts) in [(0, true), (1, false), (127, true), (70, false), (31, true), (1, false)] {
        tokio::time::sleep(Duration::from_secs(after_s)).await;
        endpoints.servers().iter().for_each(MemoryServer::flush);
        match client.lease("job").min_interval(Duration::from_secs(100)).run(|_| async {}).await {
            Ok(_) => assert!(starts),
            Err(error) => assert!(!starts && matches!(error, AcquireError::AlreadyStarted { .. }), "{error}"),
        }
    }
    held.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_that_finds_no_room_is_told_by_the_client_and_by_doctor() {
    let (_server, builder, client) =
        cache(ServerOptions::default().cache().setting("maxmemory", "4mb")).await;
    let is_told = || {
        leasehold::internal::warnings(&client)
            .iter()
            .any(|warning| warning.contains("no room for the start of job"))
    };
    let findings = async || format!("{:?}", admin::diagnose(&builder).await.unwrap());
    let told = findings().await;
    assert!(told.contains("its function libraries hold 0.") && !told.contains("no room"), "{told}");
    for number in 0..350 {
        assert!(number > 50 || !is_told());
        let job = client.lease(format!("{number:01000}")).min_interval(Duration::from_secs(3_600));
        job.acquire().await.unwrap().release().await.unwrap();
    }
    assert!(is_told() && findings().await.contains("no room for the start of a job"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cache_without_memory_for_the_upgrade_names_its_remedy() {
    let (log, server) = (log_lines::record(), Server::start(ServerOptions::default().cache()).unwrap());
    let builder = Client::builder().endpoints([server.url()]).connect_timeout(Duration::from_secs(10));
    let builder = builder.request_timeout(common::REQUEST_TIMEOUT);
    admin::declare_new(builder.clone().function_library(library::last_release())).await.unwrap();
    server.ask("CONFIG SET maxmemory 1").unwrap();
    let told = format!("{:?}", admin::diagnose(&builder).await.unwrap());
    assert!(told.contains("first raise its maxmemory"), "{told}");
    server.ask("CONFIG SET maxmemory 16mb").unwrap();
    let findings = admin::diagnose(&builder).await.unwrap();
    assert!(
        findings.iter().all(|found| !found.is_fault && !found.finding.contains("version")),
        "{findings:?}"
    );

    // A library that still serves its clients is only logged.
    server.ask("CONFIG SET maxmemory 1").unwrap();
    admin::diagnose(&builder.function_library(library::next_version())).await.unwrap();
    let is_logged = || log.about(&server).iter().any(|line| line.contains("first raise its maxmemory"));
    common::eventually("it is logged", is_logged).await;
}

/// The server pauses while it hands them over.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "trial: make trials"]
async fn an_upgrade_with_a_quarter_of_a_million_copies_loses_no_lease_with_the_default_ttl() {
    let server = Server::start(ServerOptions::default().cache()).unwrap();
    let builder = Client::builder().endpoints([server.url()]).connect_timeout(Duration::from_secs(30));
    let old = builder.clone().function_library(library::last_release());
    admin::declare_new(old.clone()).await.unwrap();
    let old = common::connect(old).await;
    let voter = library::join(&server, &JoinRequest::Look).unwrap().voter.unwrap();
    let run = |kind: &str, thousands, actions: &[Action]| {
        for thousand in 0..thousands {
            let names =
                (0..1_000).map(|number| LeaseName::new(&format!("{kind}:{thousand}.{number}")).unwrap());
            let of = |name: LeaseName| {
                actions.iter().map(move |&action| Operation {
                    name: name.clone(),
                    owner: OwnerId::new(1),
                    action,
                })
            };
            let reply = library::run_by(&server, "lh_run", &voter, &Vec::from_iter(names.flat_map(of)));
            let Ok(BatchReply::Done { replies, .. }) = reply else { panic!("{reply:?}") };
            assert!(replies.iter().all(|reply| matches!(reply, Reply::Granted { .. } | Reply::Released)));
        }
    };
    let (acquire, period_ms) = (Action::Acquire { ttl_ms: 30_000, proposal: 0 }, 3_600_000);
    run("job", 50, &[acquire, Action::RecordStart { period_ms }, Action::Release]);
    let held =
        try_join_all((0..500).map(|number| old.lease(format!("held:{number}")).acquire())).await.unwrap();
    run("lock", 149, &[acquire]);

    let new = common::connect(builder).await;
    let reply = library::join(&server, &JoinRequest::Look).unwrap();
    assert_eq!((reply.library_version, reply.quarantine), (LIBRARY_VERSION, None));
    server.ask("FLUSHALL").unwrap();
    // Flushing so many keys can outlast the request timeout, and `renew` fails at once while the server counts as silent.
    // The leases must survive that without help.
    for (lease, flushed) in Vec::from_iter(held.iter().map(|lease| (lease, lease.generation()))) {
        common::eventually("a renewal", || lease.generation() > flushed || !lease.is_valid()).await;
    }
    try_join_all(held.iter().map(|lease| lease.renew())).await.unwrap();
    // No renewal restores the second lock, so only its copy can refuse this.
    for name in ["held:7", "lock:148.999"] {
        assert!(new.lease(name).wait(Duration::from_secs(1)).acquire().await.unwrap_err().is_held());
    }
}
