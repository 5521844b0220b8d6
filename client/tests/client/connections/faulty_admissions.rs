//! Tests that the rate of dials and each caller's wait have a bound, whatever a server does at any step.

use std::time::{Duration, Instant};

use futures::future::join_all;
use leasehold::{Client, ClientBuilder, admin};
use leasehold_test_servers::{LinkDirection, LinkFault, Proxy, Server};

use super::command_proxy::{CommandProxy, Fault};
use crate::{common, library};

const ALWAYS: u32 = u32::MAX;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long to count dials.
const WINDOW: Duration = Duration::from_secs(2);
/// What a busy machine may add to a wait.
const MARGIN: Duration = Duration::from_secs(3);

fn patient(url: String) -> ClientBuilder {
    Client::builder()
        .endpoints([url])
        .connect_timeout(common::REQUEST_TIMEOUT)
        .request_timeout(common::REQUEST_TIMEOUT)
}

/// A set of one with the last release's library, so that an admission includes an upgrade.
async fn outdated_server() -> (Server, CommandProxy) {
    let server = common::lone_server();
    admin::declare_new(patient(server.url()).function_library(library::last_release())).await.unwrap();
    let proxy = CommandProxy::start(server.port()).await;
    (server, proxy)
}

/// Keeps calling while this step fails, and then lets the client recover.
async fn play(step: &'static str, fault: Fault, (server, proxy): (Server, CommandProxy)) {
    let mut url = proxy.url();
    match step {
        "AUTH" => url = url.replace("//", "//default:any@"),
        "LOAD" => drop(server.command(&["FUNCTION", "FLUSH"]).unwrap()),
        _ => {}
    }
    proxy.fail(step, fault, ALWAYS);
    let began = Instant::now();
    let client = Client::builder().endpoints([url]).connect_timeout(CONNECT_TIMEOUT).connect_lazy().unwrap();
    let mut calls = tokio::time::interval(Duration::from_millis(20));
    for number in (0..).take_while(|_| began.elapsed() < WINDOW || proxy.faults() == 0) {
        calls.tick().await;
        let cycle =
            async { client.lease(format!("job:{number}")).try_acquire().await.ok()?.release().await.ok() };
        let outcome = tokio::time::timeout(2 * CONNECT_TIMEOUT + MARGIN, cycle).await;
        assert!(outcome.is_ok(), "{fault:?} at {step}: a caller keeps waiting");
    }
    let (dials, tenths) = (proxy.connections(), began.elapsed().as_millis() / 100);
    assert!(
        u128::from(dials) <= 10 + tenths,
        "{fault:?} at {step}: {dials} dials in {tenths} tenths of a second"
    );
    proxy.heal();
    if step == "LOAD" {
        // The loss of its library costs the server a quarantine.
        common::eventually("it is admitted", || common::quarantined(&client, 0)).await;
    } else {
        let lease = client.lease("later").acquire().await;
        assert!(lease.is_ok(), "{fault:?} at {step}: {lease:?}");
    }
}

async fn play_each_step(fault: Fault) {
    let mut plays = Vec::new();
    for step in ["AUTH", "PING", "SELECT", "lh_join", "LOAD", "lh_depart", "lh_acquire", "lh_release"] {
        plays.push(common::soon(step, play(step, fault, outdated_server().await)));
    }
    join_all(plays).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_errs_at_any_step() {
    play_each_step(Fault::Error).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_stalls_at_any_step() {
    play_each_step(Fault::Stall).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_closes_at_any_step() {
    play_each_step(Fault::Close).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_error_is_reported_and_costs_no_connection() {
    for step in ["lh_join", "lh_acquire"] {
        let (_server, proxy) = outdated_server().await;
        proxy.fail(step, Fault::Error, ALWAYS);
        let client = patient(proxy.url()).connect_lazy().unwrap();
        let began = Instant::now();
        while began.elapsed() < WINDOW / 2 {
            let error = client.lease("job").try_acquire().await.unwrap_err().to_string();
            assert!(error.contains("wrong number of arguments"), "{step}: {error}");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        assert_eq!(proxy.connections(), 1, "{step}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_admission_that_is_slower_than_a_dial_ends_while_a_renewal_waits() {
    let (_server, proxy) = outdated_server().await;
    let link = Proxy::start(proxy.port).unwrap();
    let client = common::connect(patient(link.url())).await;
    let lease = client.lease("job").acquire().await.unwrap();
    // The engine then expects fast replies.
    for _ in 0..30 {
        lease.validate().await.unwrap();
    }
    proxy.fail("lh_join", Fault::Delay(Duration::from_millis(350)), ALWAYS);
    link.begin(LinkDirection::Both, LinkFault::HalfOpen);
    drop(lease.renew().await);
    common::eventually("a renewal", || lease.generation() > 0 || !lease.is_valid()).await;
    assert!(lease.is_valid() && proxy.connections() <= 6, "{} dials: {lease:?}", proxy.connections());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_upgrade_is_not_uploaded_with_each_admission() {
    let (server, proxy) = outdated_server().await;
    // No client votes with the last release's library, so it is the next upgrade that is refused.
    common::connect(patient(server.url())).await.disconnect();
    proxy.fail("LOAD", Fault::Error, ALWAYS);
    let client = common::connect(patient(proxy.url()).function_library(library::next_version())).await;
    for _ in 0..3 {
        server.command(&["CLIENT", "KILL", "TYPE", "normal"]).unwrap();
        client.lease("job").acquire().await.unwrap().release().await.unwrap();
    }
    assert!(proxy.connections() >= 4);
    assert_eq!(proxy.faults(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shutdown_waits_for_a_release_whose_connection_has_closed() {
    for times in [1, 2] {
        let (server, proxy) = outdated_server().await;
        let client = common::connect(patient(proxy.url())).await;
        let lease = client.lease("job").acquire().await.unwrap();
        proxy.fail("lh_release", Fault::Close, times);
        drop(lease);
        client.shutdown(Duration::ZERO).await;
        client.disconnect();
        assert_eq!((proxy.faults(), common::lock_value(&server, "job")), (times, None));
    }
}
