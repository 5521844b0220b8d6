//! Tests that a declaration that fails at any step leaves no server declared new without a set.

use std::time::Duration;

use leasehold::internal::admin;
use leasehold::{Client, ClientBuilder};
use leasehold_proto::JoinRequest;
use leasehold_test_servers::{RedisServers, Server};

use super::command_proxy::{CommandProxy, Fault};
use crate::library;

/// Three servers, of which the last refuses one kind of request.
async fn failing_at(request: &'static str) -> (RedisServers, CommandProxy, ClientBuilder) {
    let servers = RedisServers::start().unwrap();
    let (proxy, [first, second, _]) =
        (CommandProxy::start(servers.servers()[2].port()).await, servers.urls());
    proxy.fail(request, Fault::Error, u32::MAX);
    let builder =
        Client::builder().endpoints([first, second, proxy.url()]).connect_timeout(Duration::from_secs(3));
    (servers, proxy, builder)
}

async fn fails_and_can_be_repeated(request: &'static str, way: &str) {
    let (servers, proxy, builder) = failing_at(request).await;
    let declare = async || match way {
        "plain" => admin::declare_new(builder.clone()).await,
        _ => admin::declare_new(builder.clone().failovers(true)).await,
    };
    let error = declare().await.unwrap_err();
    for server in servers.servers() {
        let reply = library::join(server, &JoinRequest::Look).unwrap();
        let is_restored = !reply.is_declared && reply.record.is_none() && reply.quarantine.is_some();
        assert!(is_restored, "{way} at {request}: {error}: {reply:?}");
    }
    proxy.heal();
    declare().await.unwrap();
    let client = builder.connect().await.unwrap();
    client.lease("job").acquire().await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_declaration_is_withdrawn_and_can_be_repeated() {
    let cases = ["new", "accept"]
        .map(|request| ["plain", "failovers"].map(|way| fails_and_can_be_repeated(request, way)));
    futures::future::join_all(cases.into_iter().flatten()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_error_names_the_servers_that_remain_declared() {
    let (servers, accepting, _) = failing_at("accept").await;
    let withdrawing = CommandProxy::start(servers.servers()[1].port()).await;
    withdrawing.fail("withdraw", Fault::Error, u32::MAX);
    let urls = [servers.servers()[0].url(), withdrawing.url(), accepting.url()];
    let builder = Client::builder().endpoints(urls).connect_timeout(Duration::from_secs(3));
    let error = admin::declare_new(builder).await.unwrap_err().to_string();
    assert!(
        error.starts_with(&format!(
            "endpoint {}: it may remain declared new",
            &withdrawing.url()["redis://".len()..]
        )),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_late_stays_in_the_set_that_has_started() {
    let (servers, proxy, builder) = failing_at("start").await;
    admin::declare_new(builder.clone()).await.unwrap();
    proxy.heal();
    builder.connect().await.unwrap().wait_until_all_vote(Duration::from_secs(20)).await.unwrap();
    let waits = |server: &Server| library::join(server, &JoinRequest::Look).unwrap().quarantine.is_some();
    assert!(!servers.servers().iter().any(waits));
}
