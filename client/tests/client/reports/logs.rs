//! Tests that an endpoint's state is logged when it changes, not with each request.

use std::time::{Duration, Instant};

use leasehold_test_servers::{Data, RedisServers, isolated};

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

#[tokio::test(flavor = "multi_thread")]
async fn only_the_client_that_creates_a_set_says_so() {
    let (log, servers) = (log_lines::record(), RedisServers::start().unwrap());
    let told = || {
        Vec::from_iter(
            log.about(&servers.servers()[0]).into_iter().filter(|line| line.contains("has created a set")),
        )
    };
    let _creator = common::builder(&servers).connect().await.unwrap();
    common::eventually("the client has told of its set", || !told().is_empty()).await;
    common::builder(&servers).connect().await.unwrap().shutdown(Duration::ZERO).await;
    assert!(
        matches!(&told()[..], [line] if line.starts_with("WARN") && line.contains("auto_create(false)")),
        "{:?}",
        told()
    );
}

#[test]
fn a_client_warns_if_it_ignores_that_the_environment_forbids_new_sets() {
    let mut child = isolated(std::env::current_exe().unwrap());
    child.args(["--exact", "--ignored", "reports::logs::helper::connects_in_each_way"]);
    let output = child.env("LEASEHOLD_AUTO_CREATE", "off").output().unwrap();
    let told = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && told.contains("1 passed"), "{told}");
}

mod helper {
    use leasehold::Client;
    use leasehold::memory::MemoryEndpoints;
    use leasehold_test_servers::ReservedPort;

    use crate::log_lines;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "a child process of another test"]
    async fn connects_in_each_way() {
        let (log, port) = (log_lines::record(), ReservedPort::free().unwrap());
        let url = format!("redis://127.0.0.1:{}", port.number());
        let from_env = leasehold::internal::builder_from_env(
            |name| (name == "LEASEHOLD_ENDPOINTS").then(|| url.clone()),
            |_| {},
        )
        .unwrap();
        for (builder, warnings) in [
            (Client::builder().endpoints([&url]).auto_create(false), 0),
            (from_env.clone(), 0),
            (from_env.auto_create(true), 0),
            (Client::builder().memory(&MemoryEndpoints::new(3).unwrap()), 0),
            (Client::builder().endpoints([&url]), 1),
        ] {
            let client = builder.connect_lazy().unwrap();
            drop(client.lease("job").try_acquire().await);
            client.shutdown(std::time::Duration::ZERO).await;
            assert_eq!(log.with("does not read the environment").len(), warnings);
        }
        assert_eq!(log.with("has created a set"), [""; 0]);
    }
}
