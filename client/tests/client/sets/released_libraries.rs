//! Tests today's client on servers that run the function library of a released version.

use std::time::Duration;

use leasehold::{AcquireError, Client, ClientBuilder, Lease, admin};
use leasehold_proto::JoinRequest;
use leasehold_proto::server::library::{LIBRARY_VERSION, Library};
use leasehold_test_servers::{RedisServers, Server, ServerOptions};

use crate::{common, library};

fn versions() -> impl Iterator<Item = u32> + Clone {
    library::all_released().iter().map(|library| library.version)
}

/// A set that runs a released library, a client that leaves it alone, and a lease of that client.
async fn released_set(version: u32) -> (RedisServers, Client, Lease) {
    let servers = RedisServers::start().unwrap();
    let builder = common::builder(&servers).function_library(library::released(version));
    admin::declare_new(builder.clone()).await.unwrap();
    let client = common::connect(builder).await;
    let lease = client.lease("kept").acquire().await.unwrap();
    (servers, client, lease)
}

/// Checks that every server runs this version and is not in quarantine.
fn assert_all_vote_with(servers: &RedisServers, version: u32) {
    for server in servers.servers() {
        let reply = library::join(server, &JoinRequest::Look).unwrap();
        assert_eq!((reply.library_version, reply.quarantine), (version, None));
    }
}

/// Hands a lease from one client to the other, which waits for it.
async fn hand_over(from: &Client, to: &Client) {
    let held = from.lease("passed-on").acquire().await.unwrap();
    let token = held.fencing_token();
    let (next, released) =
        tokio::join!(to.lease("passed-on").wait(Duration::from_secs(10)).acquire(), held.release());
    released.unwrap();
    let next = next.unwrap();
    assert!(next.fencing_token() > token);
    next.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_replaces_a_released_library_without_a_quarantine_or_a_lost_lease() {
    for version in versions() {
        let (servers, old, kept) = released_set(version).await;
        assert_all_vote_with(&servers, version);
        let new = common::client(&servers).await;
        assert_all_vote_with(&servers, LIBRARY_VERSION);
        let refused = new.lease("kept").try_acquire().await;
        assert!(matches!(refused, Err(AcquireError::Held { .. })), "{refused:?}");
        kept.renew().await.unwrap();
        hand_over(&old, &new).await;
        hand_over(&new, &old).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_that_a_released_library_has_queued_joins_the_queue_of_the_new_one() {
    for version in versions() {
        let (servers, old, kept) = released_set(version).await;
        common::eventually("all three hold it", || kept.votes() == 3).await;
        let waiting = tokio::spawn(old.lease("kept").wait(Duration::from_secs(60)).acquire());
        let is_queued = |server: &Server| match version {
            ..14 => server.command(&["ZCARD", "lh:queue:kept"]).unwrap().integer() == Some(1),
            _ => library::waiters(server, "kept") == 1,
        };
        common::eventually("it is queued everywhere", || servers.servers().iter().all(is_queued)).await;
        let new = common::client(&servers).await;
        assert_all_vote_with(&servers, LIBRARY_VERSION);
        // Its place in the old queue would count as well.
        for server in servers.servers() {
            server.command(&["DEL", "lh:queue:kept"]).unwrap();
        }
        let has_joined = |server| library::waiters(server, "kept") == 1;
        common::eventually("it has joined again", || servers.servers().iter().all(has_joined)).await;
        kept.release().await.unwrap();
        let refused = new.lease("kept").try_acquire().await;
        assert!(matches!(refused, Err(AcquireError::Held { .. })), "the lock was never free: {refused:?}");
        let _lease = common::soon("the hand-over", waiting).await.unwrap().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_may_not_load_functions_works_with_a_released_library() {
    for version in versions() {
        let (servers, old, kept) = released_set(version).await;
        for server in servers.servers() {
            server.command(&["ACL", "SETUSER", "default", "-function"]).unwrap();
        }
        let new = common::client(&servers).await;
        let refused = new.lease("kept").try_acquire().await;
        assert!(matches!(refused, Err(AcquireError::Held { .. })), "{refused:?}");
        kept.renew().await.unwrap();
        hand_over(&old, &new).await;
        hand_over(&new, &old).await;
        assert_all_vote_with(&servers, version);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_names_the_member_that_keeps_an_older_library_in_every_kind_of_set() {
    let older = versions().filter(|version| *version < LIBRARY_VERSION);
    let newest = older.clone().max().unwrap();
    for (version, failovers) in older.map(|version| (version, false)).chain([(newest, true)]) {
        let servers = RedisServers::start().unwrap();
        let old = common::builder(&servers).function_library(library::released(version));
        match failovers {
            true => admin::declare_new_for_failovers(old).await.map(drop).unwrap(),
            false => admin::declare_new(old).await.map(drop).unwrap(),
        }
        let keeping = &servers.servers()[1];
        keeping.command(&["ACL", "SETUSER", "default", "-function|load"]).unwrap();

        let mut findings = admin::diagnose(&common::builder(&servers)).await.unwrap();
        findings.retain(|found| found.finding.contains("function library"));
        let [found] = &findings[..] else { panic!("version {version}: {findings:?}") };
        assert_eq!(found.endpoint, Some(format!("127.0.0.1:{}", keeping.port())));
        let versions = format!("has version {version}, this command has {LIBRARY_VERSION}");
        assert!(found.finding.contains(&versions) && found.remedy.contains("+function|load"), "{found:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_library_gets_a_used_set_to_be_declared_new_for_its_replica() {
    for library in library::all_released().iter().copied().chain([Library::CURRENT]) {
        let start =
            || Server::start(ServerOptions::default().setting("repl-diskless-sync-delay", "0")).unwrap();
        let (server, replica) = (start(), start());
        let builder = Client::builder().endpoints([server.url()]).function_library(library);
        admin::declare_new(builder.clone()).await.unwrap();
        replica.follow(&server).unwrap();
        let reason = async |builder: ClientBuilder| {
            let report = async || admin::members(&builder).await.unwrap().remove(0).reason;
            common::soon("it sees its replica", async {
                loop {
                    if let Some(reason) = report().await.filter(|reason| reason.contains("replica")) {
                        break reason;
                    }
                }
            })
            .await
        };

        let used = reason(builder.clone()).await;
        let command = format!("`leasehold members failovers on --endpoints {}`", server.url());
        assert!(used.contains(&command) && !used.contains("members new"), "{}: {used}", library.version);
        let blank = reason(builder.namespace("blank")).await;
        assert!(
            blank.contains("members new --failovers") && blank.contains("two holders"),
            "{}: {blank}",
            library.version
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_notices_an_older_library_that_is_put_back_by_hand() {
    let (servers, client) = common::connected().await;
    let (lease, server) = (client.lease("kept").acquire().await.unwrap(), &servers.servers()[0]);
    common::eventually("all have the lock", || common::is_locked_everywhere(&servers, "kept")).await;
    server.command(&["FUNCTION", "LOAD", "REPLACE", library::released(12).text]).unwrap();
    // The first caller would be told to look again.
    let version = || library::join(server, &JoinRequest::Look).unwrap().library_version;
    assert_eq!(version(), 12);
    common::soon("it is replaced", async {
        while version() != LIBRARY_VERSION {
            lease.renew().await.unwrap();
        }
    })
    .await;
}
