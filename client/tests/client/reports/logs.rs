//! Tests that an endpoint's state is logged when it changes, not with each request.

use std::time::{Duration, Instant};

use leasehold_test_servers::Data;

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
