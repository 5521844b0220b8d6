//! Tests releasing a lease.

use std::time::{Duration, Instant};

use futures::FutureExt as _;
use futures::future::join_all;
use leasehold::{EndpointState, LossReason};

use crate::common;

/// Longer than any of these tests, so a lock that is gone was released, and did not expire.
const LONG: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn a_release_removes_the_lock_everywhere() {
    let (servers, client) = common::connected().await;
    let lease = client.lease("job").ttl(LONG).acquire().await.unwrap();
    assert!(!common::no_locks(servers.servers()));
    lease.release().await.unwrap();
    common::eventually("every server has released it", || common::no_locks(servers.servers())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_lease_is_released() {
    let (servers, client) = common::connected().await;
    drop(client.lease("job").ttl(LONG).acquire().await.unwrap());
    common::eventually("every server has released it", || common::no_locks(servers.servers())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_dropped_after_its_client_is_released() {
    let (servers, client) = common::connected().await;
    let lease = client.lease("job").ttl(LONG).acquire().await.unwrap();
    drop(client);
    lease.validate().await.unwrap();
    drop(lease);
    common::eventually("every server has released it", || common::no_locks(servers.servers())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_dropped_outside_of_the_runtime_is_released() {
    let (servers, client) = common::connected().await;
    let lease = client.lease("job").ttl(LONG).acquire().await.unwrap();
    std::thread::spawn(move || drop(lease)).join().unwrap();
    common::eventually("every server has released it", || common::no_locks(servers.servers())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_release_goes_on() {
    let (servers, client) = common::connected().await;
    for polls in 0..3 {
        let lease = client.lease("job").ttl(LONG).acquire().await.unwrap();
        let mut release = Box::pin(lease.release());
        for _ in 0..polls {
            if release.as_mut().now_or_never().is_some() {
                break;
            }
        }
        drop(release);
        common::eventually("every server has released it", || common::no_locks(servers.servers())).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_ends_the_lease_at_once_and_tells_those_who_wait_for_its_end() {
    let (_servers, client) = common::connected().await;
    let lease = client.lease("job").acquire().await.unwrap();
    let over = tokio::spawn(lease.lost());
    lease.release().await.unwrap();
    assert_eq!(common::soon("the end", over).await.unwrap(), LossReason::Released);
}

#[tokio::test(flavor = "multi_thread")]
async fn with_one_server_gone_a_release_is_still_confirmed() {
    let (mut servers, client) = common::connected().await;
    let lease = client.lease("job").ttl(LONG).acquire().await.unwrap();
    servers.server(0).kill().unwrap();
    lease.release().await.unwrap();
    common::eventually("the others have released it", || common::no_locks(&servers.servers()[1..])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_that_no_majority_confirms_is_no_error_and_is_made_up_for() {
    let (servers, client) = common::connected().await;
    let lease = client.lease("job").ttl(LONG).acquire().await.unwrap();
    common::eventually("all three hold it", || lease.votes() == 3).await;
    for server in &servers.servers()[1..] {
        server.pause().unwrap();
    }
    // The caller may have completed a payment, and must not get an error.
    common::soon("an answer", lease.release()).await.unwrap();
    let metrics = client.metrics().to_string();
    assert!(metrics.contains("leasehold_unconfirmed_releases_total 1"), "{metrics}");
    for server in &servers.servers()[1..] {
        server.resume().unwrap();
    }
    // A paused server handles its requests when it resumes.
    common::eventually("every server has released it", || common::no_locks(servers.servers())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lock_of_another_is_not_released() {
    let (servers, client) = common::connected().await;
    let lease = common::held(&client, "job", LONG).await;
    for server in servers.servers() {
        common::take_over(server, "job", LONG);
    }
    lease.release().await.unwrap();
    for server in servers.servers() {
        assert_eq!(common::lock_value(server, "job").as_deref(), Some(common::SOMEBODYS_LOCK));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_that_a_full_disk_has_refused_is_repeated() {
    let server = common::lone_server();
    let builder =
        leasehold::Client::builder().endpoints([server.url()]).request_timeout(common::REQUEST_TIMEOUT);
    let builder = builder.connect_timeout(Duration::from_secs(10));
    leasehold::admin::declare_new(builder.clone()).await.unwrap();
    let client = common::connect(builder).await;
    let lease = client.lease("job").ttl(Duration::from_secs(30)).acquire().await.unwrap();
    // A folder in the place of the snapshot makes saving fail, after which the server refuses writes.
    let setting = server.command(&["CONFIG", "GET", "dir"]).unwrap();
    let leasehold_test_servers::Reply::Array(setting) = setting else { panic!("{setting}") };
    let snapshot = std::path::Path::new(setting[1].text().unwrap()).join("dump.rdb");
    drop(std::fs::remove_file(&snapshot));
    std::fs::create_dir(snapshot).unwrap();
    server.command(&["CONFIG", "SET", "save", "3600 1"]).unwrap();
    server.command(&["BGSAVE"]).unwrap();
    common::eventually("writes are refused", || server.command(&["DEL", "none"]).is_err()).await;
    lease.release().await.unwrap();
    assert!(common::lock_value(&server, "job").is_some());

    server.command(&["CONFIG", "SET", "save", ""]).unwrap();
    common::eventually("the release runs", || common::lock_value(&server, "job").is_none()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_hangs_for_longer_than_any_ttl_still_gets_its_releases() {
    let ttl = Duration::from_secs(3);
    let servers = common::lasting_servers_with_ttl(ttl).await;
    let client = common::connect(common::builder(&servers).max_ttl(ttl).ttl(ttl)).await;
    let hung = &servers.servers()[2];
    hung.pause().unwrap();
    // Some of these names ask the hung server first. It grants them when it resumes.
    let leases = join_all((0..16).map(|job| client.lease(format!("job:{job}")).acquire())).await;
    // From here on, releases wait in the client instead of following on the connection.
    let is_silent = || matches!(client.endpoints()[2].state, EndpointState::Unreachable { .. });
    common::eventually("it counts as unreachable", is_silent).await;
    for lease in leases {
        lease.unwrap().release().await.unwrap();
    }
    // The length of the fault.
    tokio::time::sleep(ttl + ttl / 2).await;

    let resumed = Instant::now();
    hung.resume().unwrap();
    common::eventually("it has granted locks", || hung.says("EXISTS lh:fence:max", "1")).await;
    common::freed(&servers.servers()[2..]).await;
    assert!(resumed.elapsed() < ttl, "they were not released, but have expired");
}
