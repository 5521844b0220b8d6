//! Tests that an endpoint's state is logged when it changes, not with each request.

use std::time::{Duration, Instant};

use leasehold_test_servers::{Data, RedisServers};

use crate::{common, log_lines};

#[tokio::test(flavor = "multi_thread")]
async fn one_line_for_each_change_of_an_endpoints_state_with_its_reason() {
    let log = log_lines::record();
    let mut servers = common::lasting_servers_with_ttl(Duration::from_secs(2)).await;
    let client = common::client(&servers).await;
    // The client logs that the endpoint is ready slightly after the event. The operator's command has no client, and logs nothing.
    let ready = || log.about(&servers.servers()[0]).iter().filter(|line| line.contains("is ready")).count();
    common::eventually("the client has said that it is ready", || ready() == 1).await;
    let before = log.about(&servers.servers()[0]).len();
    common::stop_pages(servers.servers());
    servers.server(0).restart(Data::Keep).unwrap();
    let lines = || log.about(&servers.servers()[0]).split_off(before);
    let (begun, mut attempts) = (Instant::now(), 0);
    while attempts < 300 || !lines().iter().any(|line| line.contains("endpoint is ready")) {
        drop(client.lease(format!("job:{attempts}")).acquire().await.unwrap());
        attempts += 1;
        assert!(begun.elapsed() < Duration::from_secs(60), "{client:?}");
    }
    let lines = lines();
    println!("{attempts} attempts: {lines:#?}");
    let told = |words: &str| lines.iter().filter(|line| line.contains(words)).count();
    assert_eq!(told("endpoint is in quarantine"), 1, "{lines:#?}");
    assert_eq!(told("it restarted"), 1, "{lines:#?}");
    assert_eq!(told("endpoint is ready"), 1, "{lines:#?}");
    // While the process is replaced, its connection may end in several ways.
    assert!(lines.len() <= 6, "{lines:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_client_that_creates_a_set_says_so() {
    let (log, servers) = (log_lines::record(), RedisServers::start().unwrap());
    let told = || {
        Vec::from_iter(
            log.about(&servers.servers()[0]).into_iter().filter(|line| line.contains("has created a set")),
        )
    };
    let _creator = common::builder(&servers).auto_create(true).connect().await.unwrap();
    common::eventually("the client has told of its set", || !told().is_empty()).await;
    common::builder(&servers).connect().await.unwrap().shutdown(Duration::ZERO).await;
    assert!(
        matches!(&told()[..], [line] if line.starts_with("WARN") && line.contains("auto_create is on")),
        "{:?}",
        told()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_has_not_chosen_says_once_that_servers_without_a_file_may_lose_their_set() {
    let (log, plain, lasting) =
        (log_lines::record(), common::servers().await, common::lasting_servers().await);
    let told = || log.with("no append-only file");
    for builder in [
        common::builder(&lasting),
        common::builder(&plain).auto_create(false),
        common::builder(&plain).auto_create(true),
    ] {
        let client = common::connect(builder).await;
        client.lease("job").acquire().await.unwrap().release().await.unwrap();
        client.shutdown(Duration::ZERO).await;
    }
    assert_eq!(told(), [""; 0]);
    let client = common::client(&plain).await;
    common::eventually("it has said so", || !told().is_empty()).await;
    client.shutdown(Duration::ZERO).await;
    assert!(matches!(&told()[..], [line] if line.contains("auto_create(true)")), "{:?}", told());
}

/// The runtime has one thread, so the call cannot fail before the client has heard of its own end.
#[tokio::test]
async fn a_client_that_disconnects_during_a_call_blames_no_server() {
    let (log, servers) = (log_lines::record(), common::servers().await);
    let client = common::client(&servers).await;
    let lines = || Vec::from_iter(servers.servers().iter().flat_map(|server| log.about(server)));
    let count = |words: &str| lines().iter().filter(|line| line.contains(words)).count();
    common::eventually("all are said to be ready", || count("is ready") == 3).await;
    let lease = client.lease("job").acquire().await.unwrap();
    servers.servers().iter().for_each(|server| server.pause().unwrap());
    let mut validation = std::pin::pin!(lease.validate());
    assert!(futures::poll!(&mut validation).is_pending());
    tokio::task::yield_now().await;
    client.disconnect();
    common::soon("the call's end", validation).await.unwrap_err();
    // A shutdown writes the lines that are still queued.
    client.shutdown(Duration::ZERO).await;
    assert_eq!(count("is unreachable"), 0, "{:#?}", lines());
}
