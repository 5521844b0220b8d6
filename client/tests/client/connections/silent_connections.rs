//! Tests that a silent connection stays until a new one is open, and that a silent dial is repeated for a lease.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::time::Duration;

use leasehold::{Client, Lease, RenewError, admin};
use leasehold_test_servers::{Delay, LinkDirection, LinkFault, Proxy, Reply, Server};

use crate::common;

const TTL: Duration = Duration::from_secs(4);

/// One server behind a proxy, and its client. No dial times out before a lease does.
async fn connect() -> (Server, Proxy, Client) {
    let server = common::lone_server();
    let link = Proxy::start(server.port()).unwrap();
    let builder = Client::builder().endpoints([link.url()]).connect_timeout(5 * TTL);
    admin::declare_new(builder.clone().request_timeout(TTL)).await.unwrap();
    let client = common::connect(builder).await;
    (server, link, client)
}

async fn renewed(lease: &Lease) {
    let generation = lease.generation();
    common::eventually("a renewal", || lease.generation() > generation || !lease.is_valid()).await;
    assert!(lease.is_valid(), "{lease:?}");
}

/// From here on, the server remembers every command.
fn record(server: &Server) {
    server.command(&["CONFIG", "SET", "slowlog-log-slower-than", "0", "slowlog-max-len", "100000"]).unwrap();
    // On a busy machine, an earlier call may have been slow enough to be there already.
    server.command(&["SLOWLOG", "RESET"]).unwrap();
}

/// The functions that each connection has called since, in order.
fn calls(server: &Server) -> BTreeMap<String, Vec<String>> {
    let Reply::Array(entries) = server.command(&["SLOWLOG", "GET", "-1"]).unwrap() else { panic!("no list") };
    let mut calls = BTreeMap::<_, Vec<_>>::new();
    for entry in entries.iter().rev() {
        if let Reply::Array(fields) = entry
            && let [_, _, _, Reply::Array(words), address, ..] = &fields[..]
            && words[0].text() == Some("FCALL")
        {
            calls.entry(address.to_string()).or_default().push(words[1].text().unwrap().to_owned());
        }
    }
    calls
}

#[tokio::test(flavor = "multi_thread")]
async fn one_that_answers_before_a_new_one_is_open_stays() {
    let (server, link, client) = connect().await;
    // A reply needs one round trip, and a new connection several.
    link.begin(LinkDirection::ToNode, LinkFault::Latency(Delay::Constant(Duration::from_millis(100))));
    record(&server);
    let lease = client.lease("job").ttl(2 * TTL).acquire().await.unwrap();
    let (accepted, stall) = (link.accepted(), link.begin(LinkDirection::Both, LinkFault::Stall));
    let failed = lease.renew().await;
    assert!(matches!(failed, Err(RenewError::NoQuorum { .. })), "{failed:?}");
    common::eventually("the client dials", || link.accepted() > accepted).await;
    link.end(stall);
    renewed(&lease).await;
    renewed(&lease).await;
    assert_eq!(calls(&server).len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_stays_while_new_ones_are_refused() {
    let (server, link, client) = connect().await;
    let lease = client.lease("job").ttl(2 * TTL).acquire().await.unwrap();
    // The server keeps the connections that it has.
    server.command(&["CONFIG", "SET", "requirepass", "changed"]).unwrap();
    let accepted = link.accepted();
    server.pause().unwrap();
    let failed = lease.renew().await;
    assert!(matches!(failed, Err(RenewError::NoQuorum { .. })), "{failed:?}");
    common::eventually("the client dials", || link.accepted() > accepted).await;
    server.resume().unwrap();
    renewed(&lease).await;
    renewed(&lease).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_dial_is_repeated_in_time_for_a_renewal() {
    let (server, link, client) = connect().await;
    let lease = client.lease("job").ttl(TTL).acquire().await.unwrap();
    // It never accepts, so connections to it stay silent like one whose SYN is lost.
    let nobody = TcpListener::bind("127.0.0.1:0").unwrap();
    link.set_target(nobody.local_addr().unwrap().port());
    let accepted = link.accepted();
    link.begin(LinkDirection::Both, LinkFault::HalfOpen);
    common::eventually("a second dial", || link.accepted() >= accepted + 2).await;
    link.set_target(server.port());
    renewed(&lease).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dial_is_not_hurried_after_a_refused_login() {
    let (server, link, client) = connect().await;
    let lease = client.lease("job").ttl(TTL).acquire().await.unwrap();
    server.command(&["CONFIG", "SET", "requirepass", "changed"]).unwrap();
    link.close_connections();
    let is_refused = || client.needs_operator();
    common::eventually("the login is refused", is_refused).await;
    let nobody = TcpListener::bind("127.0.0.1:0").unwrap();
    link.set_target(nobody.local_addr().unwrap().port());
    let accepted = link.accepted();
    lease.lost().await;
    // One may have been on its way to the server.
    assert!(link.accepted() <= accepted + 2, "{} dials", link.accepted() - accepted);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_connection_is_admitted_before_it_carries_a_vote() {
    let (server, link, client) = connect().await;
    for turn in 0..3 {
        link.begin(LinkDirection::Both, LinkFault::HalfOpen);
        if turn == 0 {
            record(&server);
        }
        let request = |number| client.lease(format!("job:{turn}:{number}")).wait(5 * TTL).acquire();
        futures::future::try_join_all((0..200).map(request)).await.unwrap();
    }
    let calls = calls(&server);
    assert!(calls.len() >= 3 && calls.values().all(|functions| functions[0] == "lh_join"), "{calls:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_error_tells_why_the_dial_beside_a_silent_connection_fails() {
    let (server, link, client) = connect().await;
    link.begin(LinkDirection::Both, LinkFault::HalfOpen);
    server.command(&["CONFIG", "SET", "requirepass", "other"]).unwrap();
    client.lease("job").try_acquire().await.unwrap_err();
    common::eventually("the state has the reason", || format!("{client:?}").contains("NOAUTH")).await;
    let error = client.lease("job").try_acquire().await.unwrap_err().to_string();
    assert!(error.contains("no answer in time, and a new connection failed: NOAUTH"), "{error}");
}
