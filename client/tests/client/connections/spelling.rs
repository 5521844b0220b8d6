//! Tests clients that use different addresses from those with which the set was declared: names instead of
//! numbers, or a proxy in front of each server.

use std::time::Duration;

use leasehold::{Client, ClientBuilder, EndpointState, admin};
use leasehold_test_servers::{Data, Proxy, RedisServers};

use crate::common;

/// The set's longest TTL. A quarantine then lasts 5 s.
const TTL: Duration = Duration::from_secs(1);

fn builder(urls: [String; 3]) -> ClientBuilder {
    Client::builder().endpoints(urls).max_ttl(TTL).connect_timeout(Duration::from_secs(10))
}

async fn servers() -> RedisServers {
    let servers = RedisServers::start().unwrap();
    admin::declare_new(builder(servers.urls())).await.unwrap();
    servers
}

/// Two servers lose their data, one after the other, and both must return.
async fn survives_two_losses(mut servers: RedisServers, client: &Client) {
    for index in 0..2 {
        servers.server(index).restart(Data::Discard).unwrap();
        common::eventually("it is missed", || client.endpoints()[index].state != EndpointState::Ready).await;
        common::ready(client, 3).await;
        let ready = || servers.servers()[index].command(&["FCALL", "lh_ready", "0"]).is_ok();
        common::eventually("it says so itself", ready).await;
    }
    drop(client.lease("job").try_acquire().await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn names_and_numbers_of_this_machine_are_one() {
    let servers = servers().await;
    let urls = servers.urls().map(|url| url.replace("127.0.0.1", "localhost"));
    // No client has used these names before the data is lost.
    let (mut lost, client) = (servers, builder(urls));
    lost.server(2).restart(Data::Discard).unwrap();
    let client = client.connect().await.unwrap();
    common::ready(&client, 3).await;
    survives_two_losses(lost, &client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn addresses_that_clients_have_used_lead_back_into_the_set() {
    let servers = servers().await;
    let ways = servers.servers().each_ref().map(|server| Proxy::start(server.port()).unwrap());
    let urls = ways.each_ref().map(Proxy::url);
    // Short-lived clients, like a command in a crontab, also make their addresses known.
    common::ready(&builder(urls.clone()).connect().await.unwrap(), 3).await;
    let client = common::connect(builder(urls)).await;
    survives_two_losses(servers, &client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_without_a_set_is_not_ready() {
    let servers = RedisServers::start().unwrap();
    let server = &servers.servers()[0];
    common::eventually("the library is there", || {
        let text = leasehold_proto::server::library::LIBRARY;
        server.command(&["FUNCTION", "LOAD", "REPLACE", text]).is_ok()
    })
    .await;
    server.command(&["FCALL", "lh_new", "0"]).unwrap();
    let told = server.command(&["FCALL", "lh_ready", "0"]).unwrap_err().to_string();
    assert!(told.contains("it belongs to no set"), "{told}");
    admin::declare_new(builder(servers.urls())).await.unwrap();
    server.command(&["FCALL", "lh_ready", "0"]).unwrap();
}
