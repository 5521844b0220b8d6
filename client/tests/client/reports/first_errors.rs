//! Tests that the errors which a new user meets first say what is true.

use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{Client, EndpointState};
use leasehold_test_servers::{Server, ServerOptions};

use crate::common;

#[tokio::test(flavor = "multi_thread")]
async fn an_error_that_main_returns_reads_as_its_sentence() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let builder = Client::builder().endpoints([server.url()]).connect_timeout(Duration::from_secs(10));
    let client = builder.auto_create(true).connect().await.unwrap();
    let errors: [Box<dyn std::error::Error>; 3] = [
        client.lease("job").wait(Duration::from_secs(1)).acquire().await.unwrap_err().into(),
        client.lease("").acquire().await.unwrap_err().into(),
        Client::builder().endpoints(["localhost"]).connect().await.unwrap_err().into(),
    ];
    for error in &errors {
        assert_eq!(format!("{error:?}"), error.to_string());
    }
    assert!(errors[0].to_string().contains(" s: it has no record of earlier votes"), "{}", errors[0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_password_is_refused_and_not_unreachable() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let client =
        Client::builder().endpoints([server.url().replace("//", "//nobody:wrong@")]).connect_lazy().unwrap();
    common::eventually("it has answered", || client.endpoints()[0].state != EndpointState::Connecting).await;
    let state = client.endpoints()[0].state.to_string();
    assert!(state.starts_with("refused: WRONGPASS"), "{state}");
}

#[tokio::test(start_paused = true)]
async fn a_name_that_a_panic_has_blocked_is_not_blamed_on_another_client() {
    let endpoints = MemoryEndpoints::new(3).unwrap();
    let client = Client::builder().memory(&endpoints).connect().await.unwrap();
    let work = client.lease("job").run_in_task::<(), _>(|_| async { panic!("on purpose") });
    assert!(tokio::spawn(work).await.unwrap_err().is_panic());
    let error = client.lease("job").wait(Duration::from_secs(1)).acquire().await.unwrap_err();
    assert!(error.is_held() && error.to_string().contains("this client's work under it panicked"), "{error}");
    client.lease("job").acquire().await.unwrap().release().await.unwrap();
}

#[test]
fn the_fragment_of_redis_rs_gets_the_name_of_our_option() {
    for url in [
        "rediss://host/#insecure",
        "rediss://:s3cret@host:1/2#insecure",
        "rediss-cluster://host/#insecure",
        "rediss-sentinel://host?sentinelServiceName=a#insecure",
    ] {
        let error = Client::builder().endpoints([url]).check_endpoints().unwrap_err().to_string();
        assert!(error.contains("ssl_cert_reqs=none") && !error.contains("s3cret"), "{error}");
    }
}
