//! Tests how endpoints become members: the first set, its quarantine, and servers that are excluded.

use std::time::Duration;

use leasehold::internal::admin;
use leasehold::{AcquireError, Client, ConnectError, EndpointState};
use leasehold_test_servers::{RedisServers, Server};

use crate::common::{self, quarantined, refused_for};

#[tokio::test(flavor = "multi_thread")]
async fn a_set_declared_new_votes_at_once() {
    let servers = RedisServers::start().unwrap();
    admin::declare_new(common::builder(&servers)).await.unwrap();
    let client = common::client(&servers).await;
    let _lease = client.lease("job").try_acquire().await.unwrap();
    for report in admin::members(&common::builder(&servers)).await.unwrap() {
        assert!(report.votes && report.members.len() == 3, "{report}");
    }
}

/// A single command on each server, before or after a client has connected.
#[tokio::test(flavor = "multi_thread")]
async fn a_person_with_redis_cli_can_declare_a_set_new() {
    let servers = RedisServers::start().unwrap();
    let client = common::builder(&servers).auto_create(true).connect().await.unwrap();
    common::eventually("all are members", || (0..3).all(|index| quarantined(&client, index))).await;
    for server in servers.servers() {
        server.command(&["FCALL", "lh_new", "0"]).unwrap();
    }
    let _lease = common::soon("a lease", client.lease("job").acquire()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_that_nobody_declared_new_says_what_it_waits_for() {
    let servers = RedisServers::start().unwrap();
    let client = common::builder(&servers).auto_create(true).connect().await.unwrap();
    common::eventually("all are members", || (0..3).all(|index| quarantined(&client, index))).await;
    let EndpointState::Quarantined { left, reason } = client.endpoints()[0].state.clone() else {
        panic!("{client:?}")
    };
    assert!(left > Duration::from_secs(20) && left < Duration::from_secs(32), "{left:?}");
    assert!(reason.contains("no record of earlier votes"), "{reason}");

    let error = client.lease("job").try_acquire().await.unwrap_err();
    let AcquireError::NoQuorum { endpoints, .. } = &error else { panic!("{error}") };
    let told = endpoints.0.iter().filter(|endpoint| endpoint.reason.contains("in quarantine for"));
    assert!(told.count() >= 2, "{error}");

    // Endpoints also say that they may have forgotten the last start of a job.
    let nightly =
        client.lease("nightly").min_interval(Duration::from_secs(43_200)).wait(Duration::from_millis(100));
    let refused = nightly.acquire().await;
    assert!(matches!(refused, Err(AcquireError::NoQuorum { .. })), "{refused:?}");
    assert!((0..3).all(|index| quarantined(&client, index)), "{client:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_set_needs_every_endpoint_once() {
    let mut servers = RedisServers::start().unwrap();
    servers.server(2).kill().unwrap();
    let builder = || common::builder(&servers).connect_timeout(Duration::from_secs(3));
    let error = builder().auto_create(true).connect().await.unwrap_err();
    assert!(error.to_string().contains("a new set needs every endpoint once"), "{error}");
    let error = admin::declare_new(builder()).await.unwrap_err();
    assert!(error.to_string().contains(&servers.servers()[2].port().to_string()), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_that_has_voted_cannot_be_declared_new() {
    let servers = common::servers().await;
    let again = admin::declare_new(common::builder(&servers)).await.unwrap_err();
    assert!(matches!(again, admin::AdminError::NotNew { .. }), "{again}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_is_refused() {
    let servers = common::servers().await;
    let [master, _, replica] = servers.servers();
    let client = common::client(&servers).await;
    master.command(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]).unwrap();
    replica.command(&["REPLICAOF", "127.0.0.1", &master.port().to_string()]).unwrap();
    use_until(&client, || refused_for(&client, 2, "it is a replica")).await;
}

/// Acquires leases until a condition holds.
async fn use_until(client: &Client, mut holds: impl FnMut() -> bool) {
    for turn in 0..1_000 {
        if holds() {
            return;
        }
        drop(client.lease(format!("turn:{turn}")).try_acquire().await);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("not within a thousand turns: {client:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_a_set_may_differ_in_their_longest_ttl() {
    let servers = common::servers().await;
    let strict = common::connect(common::builder(&servers).max_ttl(Duration::from_secs(7))).await;
    let _lease = strict.lease("job").try_acquire().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn one_endpoint_of_three_is_no_set_of_its_own() {
    let servers = common::servers().await;
    let url = [servers.servers()[0].url()];
    let single = Client::builder().endpoints(url).connect_timeout(Duration::from_secs(3));
    let error = single.connect().await.unwrap_err();
    let ConnectError::NoQuorum { .. } = &error else { panic!("{error}") };
    assert!(error.to_string().contains("leads to no majority of the members"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn endpoints_of_two_sets_do_not_mix() {
    let (one, other) = (common::servers().await, common::servers().await);
    let urls = [one.servers()[0].url(), one.servers()[1].url(), other.servers()[0].url()];
    let client = Client::builder().endpoints(urls).connect().await.unwrap();
    common::eventually("the stranger is refused", || refused_for(&client, 2, "another set")).await;
    assert_eq!(client.lease("job").acquire().await.unwrap().votes(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_server_under_two_names_is_one_vote() {
    let servers = common::servers().await;
    let [one, two, _] = servers.servers();
    let port = one.port();
    let urls = [format!("redis://127.0.0.1:{port}"), format!("redis://localhost:{port}"), two.url()];
    let client = Client::builder().endpoints(urls).connect().await.unwrap();
    let twins = || (0..2).filter(|&index| refused_for(&client, index, "same server")).count();
    common::eventually("one of the two is refused", || twins() == 1).await;
    assert_eq!(client.lease("job").acquire().await.unwrap().votes(), 2);
    two.pause().unwrap();
    let error = client.lease("other").try_acquire().await.unwrap_err();
    assert!(matches!(error, AcquireError::NoQuorum { .. }), "one server outvoted two: {error}");
    two.resume().unwrap();
}

/// Each server's value of the lock.
fn holders(servers: &[&Server], name: &str) -> Vec<Option<String>> {
    servers.iter().map(|server| common::lock_value(server, name)).collect()
}

/// A rolling deployment replaces one endpoint of the list: some clients have {1,2,3}, others {1,2,4}.
#[tokio::test(flavor = "multi_thread")]
async fn clients_with_different_lists_never_hold_one_lease_at_once() {
    let (servers, fourth) = (common::servers().await, common::lone_server());
    let [one, two, three] = servers.servers();
    let old = common::client(&servers).await;
    let list = [one.url(), two.url(), fourth.url()];
    let new = common::builder(&servers).endpoints(list).connect().await.unwrap();
    for turn in 0..300 {
        let name = format!("job:{turn}");
        let (a, b) = tokio::join!(old.lease(&name).try_acquire(), new.lease(&name).try_acquire());
        let both = a.is_ok() && b.is_ok();
        assert!(!both, "{name} has two holders: {:?}", holders(&[one, two, three, &fourth], &name));
    }
    assert!(refused_for(&new, 2, "does not belong to the other endpoints' set"), "{new:?}");
}
