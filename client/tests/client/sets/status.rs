//! Tests the status that operators see.

use std::time::{Duration, SystemTime};

use leasehold::internal::admin::{self, LeaseStanding};
use leasehold::{Client, ConnectError, EndpointState};
use leasehold_test_servers::Data;

use crate::common;

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_is_shown_with_its_holder() {
    let servers = common::servers().await;
    let billing = common::connect(common::builder(&servers).application("billing\n worker")).await;
    let began = SystemTime::now();
    let held = billing.lease("job").ttl(Duration::from_secs(20)).acquire().await.unwrap();
    common::eventually("all three hold it, so a waiter wins none", || held.votes() == 3).await;
    let other = common::client(&servers).await;
    let waiting = tokio::spawn(other.lease("job").wait(Duration::from_secs(30)).acquire());
    let builder = common::builder(&servers);
    let report = async || {
        let status = admin::status(&builder, Some("job"), 1).await.unwrap();
        assert!(status.endpoints.iter().all(|endpoint| endpoint.votes) && !status.is_cut);
        status.leases.into_iter().next().unwrap()
    };
    let report = common::soon("who it is, and who waits", async {
        loop {
            let report = report().await;
            if report.holder.is_some() && report.waiters == 1 && report.votes == 3 {
                return report;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    let report = report.await;
    assert_eq!((report.standing, report.votes, report.members), (LeaseStanding::Held, 3, 3));
    assert_eq!(report.fencing_token, Some(held.fencing_token().get()));
    let holder = report.holder.unwrap();
    assert_eq!((holder.process_id, &*holder.application), (std::process::id(), "billing  worker"));
    assert!(!holder.host.is_empty());
    let (since, second) = (report.since.unwrap(), Duration::from_secs(1));
    assert!(since + second >= began && since <= SystemTime::now() + second, "{since:?}");
    assert!((Duration::from_secs(5)..=Duration::from_secs(20)).contains(&report.left));
    waiting.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn all_leases_are_shown_and_where_there_are_more_it_says_so() {
    let (mut servers, client) = common::connected().await;
    let mut held = Vec::new();
    for number in 0..5 {
        held.push(client.lease(format!("job-{number}")).acquire().await.unwrap());
    }
    common::eventually("all three hold them", || held.iter().all(|lease| lease.votes() == 3)).await;
    // An endpoint that is down is listed, and no lease is missing because of it.
    servers.server(0).kill().unwrap();
    let builder = common::builder(&servers);
    let all = admin::status(&builder, None, 100).await.unwrap();
    let names: Vec<&str> = all.leases.iter().map(|lease| &*lease.name).collect();
    assert_eq!(names, ["job-0", "job-1", "job-2", "job-3", "job-4"]);
    assert!(
        all.leases.iter().all(|lease| lease.standing == LeaseStanding::Held && lease.votes == 2),
        "{all:?}"
    );
    assert!(!all.is_cut && !all.endpoints[0].votes && all.endpoints[0].reason.is_some());
    let some = admin::status(&builder, None, 3).await.unwrap();
    assert!(some.leases.len() == 3 && some.is_cut);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_waits_until_all_endpoints_vote_or_says_which_do_not() {
    let mut servers = common::lasting_servers_with_ttl(Duration::from_secs(2)).await;
    servers.server(2).kill().unwrap();
    let client = common::builder(&servers).connect().await.unwrap();
    let error = client.wait_until_all_vote(Duration::from_millis(200)).await.unwrap_err();
    let ConnectError::NotAll { endpoints, .. } = &error else { panic!("{error}") };
    let label = format!("127.0.0.1:{}", servers.servers()[2].port());
    assert!(endpoints.0.iter().any(|endpoint| endpoint.endpoint == label), "{error}");
    // The endpoint returns in quarantine. Its end is not announced.
    servers.server(2).restart(Data::Keep).unwrap();
    client.wait_until_all_vote(Duration::from_secs(20)).await.unwrap();
    assert!(client.endpoints().iter().all(|endpoint| endpoint.state == EndpointState::Ready), "{client:?}");
}

#[tokio::test(start_paused = true)]
async fn paused_time_is_named_where_servers_are_real() {
    let server = common::lone_server();
    let builder = Client::builder().endpoints([server.url()]).connect_timeout(Duration::from_secs(60));
    let error = builder.connect().await.unwrap_err();
    assert!(matches!(error, ConnectError::PausedTime), "{error}");
    assert!(error.to_string().contains("in memory"), "{error}");
}
