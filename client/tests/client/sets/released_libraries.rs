//! Tests today's client on servers that run the function library of a released version.

use std::time::Duration;

use futures::future::join_all;
use leasehold::internal::admin;
use leasehold::{AcquireError, Client, ClientBuilder, Lease, LeaseName, ReasonKind};
use leasehold_proto::JoinRequest;
use leasehold_proto::server::library::{LIBRARY_VERSION, LIBRARY_VERSION_MIN, Library};
use leasehold_test_servers::{RedisServers, Reply, Server, ServerOptions};

use crate::{common, library};

/// The version of the last release.
const LAST: u32 = 16;

/// A set that runs the last release's library, a client that leaves it alone, and a lease of that client.
async fn released_set() -> (RedisServers, Client, Lease) {
    let servers = RedisServers::start().unwrap();
    let builder = common::builder(&servers).function_library(library::last_release());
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
    let (servers, old, kept) = released_set().await;
    assert_all_vote_with(&servers, LAST);
    let new = common::client(&servers).await;
    assert_all_vote_with(&servers, LIBRARY_VERSION);
    let refused = new.lease("kept").try_acquire().await;
    assert!(matches!(refused, Err(AcquireError::Held { .. })), "{refused:?}");
    kept.renew().await.unwrap();
    hand_over(&old, &new).await;
    hand_over(&new, &old).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_that_a_released_library_has_queued_joins_the_queue_of_the_new_one() {
    let (servers, old, kept) = released_set().await;
    common::eventually("all three hold it", || kept.votes() == 3).await;
    let waiting = tokio::spawn(old.lease("kept").wait(Duration::from_secs(60)).acquire());
    let is_queued = |server: &Server| library::waiters(server, "kept") == 1;
    common::eventually("it is queued everywhere", || servers.servers().iter().all(is_queued)).await;
    let new = common::client(&servers).await;
    assert_all_vote_with(&servers, LIBRARY_VERSION);
    common::eventually("it has joined again", || servers.servers().iter().all(is_queued)).await;
    kept.release().await.unwrap();
    let refused = new.lease("kept").try_acquire().await;
    assert!(matches!(refused, Err(AcquireError::Held { .. })), "the lock was never free: {refused:?}");
    let _lease = common::soon("the hand-over", waiting).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_names_the_member_that_keeps_an_older_library_in_every_kind_of_set() {
    for failovers in [false, true] {
        let servers = RedisServers::start().unwrap();
        let old = common::builder(&servers).function_library(library::last_release());
        admin::declare_new(old.failovers(failovers)).await.unwrap();
        let keeping = &servers.servers()[1];
        keeping.command(&["ACL", "SETUSER", "default", "-function|load"]).unwrap();

        let mut findings = admin::diagnose(&common::builder(&servers)).await.unwrap();
        findings.retain(|found| found.finding.contains("function library"));
        let [found] = &findings[..] else { panic!("{findings:?}") };
        assert_eq!(found.endpoint, Some(format!("127.0.0.1:{}", keeping.port())));
        let versions = format!("has version {LAST}, and this client needs {LIBRARY_VERSION_MIN}");
        assert!(found.finding.contains(&versions) && found.remedy.contains("+function|load"), "{found:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_library_gets_a_used_set_to_be_declared_new_for_its_replica() {
    for library in [library::last_release(), Library::CURRENT] {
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
        let blank = reason(builder.namespace("blank").auto_create(true)).await;
        assert!(
            blank.contains("members create --failovers") && blank.contains("two holders"),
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
    server.command(&["FUNCTION", "LOAD", "REPLACE", library::released(8).text]).unwrap();
    // The first caller would be told to look again.
    let version = || look(server)[1].parse::<u32>().unwrap();
    assert_eq!(version(), 8);
    common::soon("it is replaced", async {
        while version() != LIBRARY_VERSION {
            lease.renew().await.unwrap();
        }
    })
    .await;
}

/// The fields of any library's reply to a look.
fn look(server: &Server) -> Vec<String> {
    let Reply::Array(fields) = server.command(&["FCALL", "lh_join", "0", "lh@0", "look"]).unwrap() else {
        panic!("no list")
    };
    fields.iter().map(ToString::to_string).collect()
}

/// A set of one whose library is too old, and has granted the lock `kept` with the token that is returned.
fn voting_with(library: Library) -> (Server, ClientBuilder, u64) {
    let server = common::lone_server();
    server.command(&["FUNCTION", "LOAD", library.text]).unwrap();
    server.ask("FCALL lh_new 0").unwrap();
    let (set, id, port) = ("0123456789abcdef", &look(&server)[3], server.port());
    server.ask(&format!("FCALL lh_join 0 lh@0 accept {set} {id} 3000 {id}@127.0.0.1:{port} -")).unwrap();
    server.ask(&format!("FCALL lh_join 0 lh@0 start {set} 0")).unwrap();
    let (voter, stripe) = (&look(&server)[2], LeaseName::new("kept").unwrap().stripe());
    // A token from the future, so that only the counter makes the next one larger.
    server.ask(&format!("SET lh:fence:{stripe} 4102444800000000")).unwrap();
    server.ask(&format!("FCALL lh_run 0 lh@0 {voter} a kept {:032x} 1 {stripe} 3000", 7)).unwrap();
    let builder = Client::builder().endpoints([server.url()]).request_timeout(common::REQUEST_TIMEOUT);
    (
        server,
        builder.max_ttl(Duration::from_secs(3)).connect_timeout(Duration::from_secs(10)),
        4_102_444_800_000_001,
    )
}

fn too_old() -> impl Iterator<Item = Library> {
    library::all_released().iter().copied().filter(|library| library.version < LIBRARY_VERSION_MIN)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_library_that_is_too_old_is_replaced_and_its_server_outwaits_its_locks_and_keeps_its_counters() {
    let check = async |old: Library| {
        let (server, builder, token) = voting_with(old);
        let voter = look(&server).remove(2);
        let client = builder.connect().await.unwrap();
        let reply = library::join(&server, &JoinRequest::Look).unwrap();
        assert_eq!((reply.library_version, reply.voter.as_deref()), (LIBRARY_VERSION, Some(&*voter)));
        assert!(reply.quarantine.is_some(), "{}", old.version);
        client.wait_until_ready(Duration::from_secs(30)).await.unwrap();
        assert!(server.says("EXISTS lh:lock:kept", "0"), "{}: it votes while its lock lasts", old.version);
        assert_eq!(client.lease("kept").acquire().await.unwrap().fencing_token().get(), token + 1);
    };
    assert!(join_all(too_old().filter(|old| old.version < LAST).map(check)).await.len() >= 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_library_that_is_too_old_and_cannot_be_replaced_is_refused_until_doctor_has_run() {
    let check = async |old: Library| {
        let (server, builder, _) = voting_with(old);
        server.ask("ACL SETUSER service on >word ~* &* +@all -function").unwrap();
        let url = server.url().replace("://", "://service:word@");
        let client = builder.clone().endpoints([url]).connect_lazy().unwrap();
        let error = client.lease("free").try_acquire().await.unwrap_err();
        let AcquireError::NoQuorum { endpoints, .. } = &error else { panic!("{error}") };
        let (kind, reason) = (endpoints.0[0].kind, &endpoints.0[0].reason);
        assert!(kind == ReasonKind::Refused && client.needs_operator(), "{error}");
        let version = format!("has version {}", old.version);
        assert!(reason.contains(&version) && reason.contains("`leasehold doctor"), "{error}");

        admin::diagnose(&builder).await.unwrap();
        drop(client.lease("free").wait(Duration::from_secs(30)).acquire().await.unwrap());
    };
    join_all(too_old().map(check)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_tells_its_protocol_number_to_the_library() {
    let server = common::lone_server();
    server.ask("CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 10000").unwrap();
    assert!(admin::members(&Client::builder().endpoints([server.url()])).await.unwrap()[0].answers);
    let calls = server.ask("SLOWLOG GET -1").unwrap();
    assert!(calls.contains(&format!("look, {LIBRARY_VERSION}]")), "{calls}");
}
