//! Tests addresses that begin to lead to another server while a client is running: no server may vote twice.

use std::time::Duration;

use leasehold::{AcquireError, Client, EndpointState};
use leasehold_test_servers::Proxy;

use crate::common;

/// The reason why the second endpoint is refused, if it mentions the first one.
fn refusal(client: &Client) -> Option<String> {
    match &client.endpoints()[1].state {
        EndpointState::Refused { reason } | EndpointState::Waiting { reason } => {
            Some(reason.clone()).filter(|reason| reason.contains("endpoint 1"))
        }
        _ => None,
    }
}

/// Redirects the first two endpoints while the third server is paused. A lease would need both of them, so it
/// must not be granted, and the second endpoint must give the reason.
async fn led_about(why: &str, lead: impl FnOnce(&[Proxy; 2], [u16; 2])) {
    let servers = common::servers().await;
    let ports = [servers.servers()[0].port(), servers.servers()[1].port()];
    let ways = ports.map(|port| Proxy::start(port).unwrap());
    let urls = [ways[0].url(), ways[1].url(), servers.servers()[2].url()];
    let builder = Client::builder().endpoints(urls).connect_timeout(Duration::from_secs(10));
    let client = common::connect(builder.request_timeout(common::REQUEST_TIMEOUT)).await;
    client.lease("before").acquire().await.unwrap().release().await.unwrap();
    servers.servers()[2].pause().unwrap();

    lead(&ways, ports);
    common::eventually(why, || refusal(&client).is_some_and(|reason| reason.contains(why))).await;
    let error = client.lease("job").try_acquire().await.map(drop).unwrap_err();
    assert!(matches!(error, AcquireError::NoQuorum { .. }), "one server outvoted two: {error}");
    servers.servers()[2].resume().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn two_addresses_that_come_to_lead_to_one_server_are_one_vote() {
    led_about("the same server as endpoint 1", |ways, ports| {
        ways[1].set_target(ports[0]);
        ways[1].close_connections();
    })
    .await;
}

/// Rosters keep its earlier votes as the first endpoint apart, so it need not wait.
#[tokio::test(flavor = "multi_thread")]
async fn servers_that_swap_their_addresses_keep_a_lease_and_go_on_voting() {
    let mut servers = common::servers().await;
    let ports = [0, 1].map(|index| servers.servers()[index].port());
    let ways = ports.map(|port| Proxy::start(port).unwrap());
    let urls = [ways[0].url(), ways[1].url(), servers.servers()[2].url()];
    let client = common::connect(common::builder(&servers).endpoints(urls)).await;
    let held = client.lease("job").acquire().await.unwrap();
    for (way, port) in ways.iter().zip([ports[1], ports[0]]) {
        way.set_target(port);
        way.close_connections();
    }
    servers.server(2).kill().unwrap();
    let wait = Duration::from_secs(10);
    drop(client.lease("other").wait(wait).acquire().await.unwrap());
    assert!(client.lease("job").try_acquire().await.is_err() && held.is_valid());
}
