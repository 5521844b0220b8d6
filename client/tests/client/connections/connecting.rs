//! Tests connecting: a majority is enough, and errors name the missing endpoints.

use std::time::{Duration, Instant};

use leasehold::{Client, ConnectError, EndpointState, admin};
use leasehold_test_servers::{Delay, Fault, LinkDirection, LinkFault, Proxy, RedisServers, Server};

use crate::common;

/// How long a client looks for a majority. The healthy endpoints answer in time, even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(3);
/// How late an error may be on a busy machine.
const LATE: Duration = Duration::from_secs(3);

fn label(servers: &RedisServers, index: usize) -> String {
    format!("127.0.0.1:{}", servers.servers()[index].port())
}

/// Whether a server's only connection is the one that asks.
fn is_alone(server: &Server) -> bool {
    server.command(&["CLIENT", "LIST"]).unwrap().to_string().trim().lines().count() == 1
}

/// Checks that connecting fails in time. Returns the reasons of the missing endpoints.
async fn refused(servers: &RedisServers, missing: &[usize]) -> Vec<String> {
    let begun = Instant::now();
    let error = common::builder(servers).connect_timeout(TIMEOUT).connect().await.unwrap_err();
    let took = begun.elapsed();
    assert!(took < TIMEOUT + LATE, "{took:?}");
    let ConnectError::NoQuorum { after, endpoints, .. } = &error else { panic!("{error}") };
    assert_eq!(*after, TIMEOUT);
    let named: Vec<_> = endpoints.0.iter().map(|endpoint| endpoint.endpoint.clone()).collect();
    assert_eq!(named, missing.iter().map(|&index| label(servers, index)).collect::<Vec<_>>());
    endpoints.0.iter().map(|endpoint| endpoint.reason.clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn one_endpoint_down_at_the_start_is_no_hindrance_and_is_told_of() {
    let mut servers = common::servers().await;
    servers.server(2).kill().unwrap();
    let client = common::builder(&servers).connect().await.unwrap();
    let lease = client.lease("job").acquire().await.unwrap();
    assert_eq!(lease.votes(), 2);
    let told = || match &client.endpoints()[2].state {
        EndpointState::Unreachable { reason, .. } => reason.contains("refused"),
        _ => false,
    };
    common::eventually("the client says that it is refused", told).await;
    assert!(format!("{client:?}").contains(&label(&servers, 2)), "{client:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_endpoint_that_hangs_at_the_start_is_no_hindrance() {
    let servers = common::servers().await;
    servers.servers()[0].pause().unwrap();
    let client = common::builder(&servers).connect().await.unwrap();
    assert_eq!(client.lease("job").acquire().await.unwrap().votes(), 2);
    servers.servers()[0].resume().unwrap();
    common::ready(&client, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_endpoints_down_fail_within_the_timeout_and_are_both_named() {
    let mut servers = common::servers().await;
    servers.server(0).kill().unwrap();
    servers.server(2).kill().unwrap();
    for reason in refused(&servers, &[0, 2]).await {
        assert!(reason.contains("refused"), "{reason}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_endpoints_that_hang_fail_within_the_timeout_and_are_both_named() {
    let servers = common::servers().await;
    servers.servers()[1].pause().unwrap();
    servers.servers()[2].pause().unwrap();
    refused(&servers, &[1, 2]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_endpoint_that_starts_later_joins() {
    let mut servers = common::servers().await;
    servers.server(1).kill().unwrap();
    let client = common::builder(&servers).connect().await.unwrap();
    servers.server(1).restart(leasehold_test_servers::Data::Discard).unwrap();
    common::ready(&client, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn something_that_is_no_redis_is_named() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let web = tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            stream.writable().await.unwrap();
            let page = b"HTTP/1.1 400 Bad Request\r\n\r\n";
            assert_eq!(stream.try_write(page).unwrap(), page.len());
        }
    });
    let timeout = Duration::from_millis(600);
    let builder = Client::builder().endpoints([format!("redis://127.0.0.1:{port}")]).connect_timeout(timeout);
    let error = builder.connect().await.unwrap_err();
    assert!(matches!(error, ConnectError::NoQuorum { .. }), "{error}");
    assert!(error.to_string().contains(&format!("127.0.0.1:{port}")), "{error}");
    assert!(!web.is_finished(), "{:?}", web.await);
    web.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_could_not_connect_leaves_no_connection_behind() {
    let servers = common::servers().await;
    common::eventually("nobody is left of the start", || is_alone(&servers.servers()[0])).await;
    servers.servers()[1].pause().unwrap();
    servers.servers()[2].pause().unwrap();
    refused(&servers, &[1, 2]).await;
    common::eventually("nobody is left", || is_alone(&servers.servers()[0])).await;
    servers.servers()[1].resume().unwrap();
    servers.servers()[2].resume().unwrap();
    common::eventually("nobody has come since", || servers.servers().iter().all(is_alone)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_client_closes_its_connections() {
    let (servers, client) = common::connected().await;
    let lease = client.lease("job").acquire().await.unwrap();
    drop((client, lease));
    common::eventually("nobody is left", || servers.servers().iter().all(is_alone)).await;
}

/// A client counts as connected once two endpoints are. If one of them refuses, the third one decides, even
/// if it connects late.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_client_is_granted_a_lease_by_the_two_that_vote_whichever_refuses() {
    for refusal in [Fault::FunctionsFlushed, Fault::OutOfMemory] {
        let mut servers = RedisServers::start_with(Fault::options()).unwrap();
        let [first, second, third] =
            servers.servers().each_ref().map(|server| Proxy::start(server.port()).unwrap());
        let builder = common::builder(&servers).endpoints([first.url(), second.url(), third.url()]);
        admin::declare_new(builder.clone()).await.unwrap();
        refusal.inject(servers.server(0), &first).unwrap();
        let far = LinkFault::Latency(Delay::Constant(Duration::from_millis(50)));
        third.begin(LinkDirection::Both, far);
        for _ in 0..5 {
            let client = builder.clone().connect().await.unwrap();
            let lease = client.lease("job").try_acquire().await;
            lease.unwrap_or_else(|error| panic!("{refusal:?}: {error}")).release().await.unwrap();
        }
    }
}
