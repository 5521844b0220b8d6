//! Tests a set whose primaries are under a Sentinel.

use std::time::Duration;

use leasehold::admin;
use leasehold_test_servers::{RedisServers, ReservedPort, Sentinel};

use crate::common;
use crate::support::{self, Contest, await_successor, builder, replica_of};

const DOWN_AFTER: Duration = Duration::from_secs(3);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_lease_continues_when_a_primary_dies_and_when_one_is_replaced_that_still_answers() {
    let mut primaries = RedisServers::start_with(support::options()).unwrap();
    let replicas = primaries.servers()[..2].iter().map(replica_of).collect::<Vec<_>>();
    let services: Vec<_> = ["a", "b", "c"].into_iter().zip(primaries.servers()).collect();
    let sentinel = Sentinel::start(&services, DOWN_AFTER).unwrap();
    // The first Sentinel of each URL is down.
    let down = ReservedPort::free().unwrap();
    let urls = ["a", "b", "c"].map(|service| {
        let (port, url) = (sentinel.port(), sentinel.url(service));
        format!(
            "{}&node=127.0.0.1:{port}",
            url.replace(&format!(":{port}?"), &format!(":{}?", down.number()))
        )
    });
    admin::declare_new(builder(&urls)).await.unwrap();
    let (holder, rival) = (common::connect(builder(&urls)).await, common::connect(builder(&urls)).await);
    let contest = Contest::begin(&holder, &rival).await;

    primaries.server(0).kill().unwrap();
    await_successor(&holder, 0, &replicas[0]).await;
    contest.assert_held();

    // The old primary keeps answering clients, and the Sentinel can no longer make it a replica.
    support::command(&primaries.servers()[1], "ACL SETUSER default -replicaof -slaveof -client|kill");
    common::eventually("the failover begins", || sentinel.command(&["SENTINEL", "FAILOVER", "b"]).is_ok())
        .await;
    await_successor(&holder, 1, &replicas[1]).await;
    assert!(primaries.servers()[1].is_primary());

    primaries.server(2).kill().unwrap();
    contest.renew().await;
    contest.hand_over().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn mistakes_are_refused_with_the_way_out() {
    let server = common::lone_server();
    let sentinel = Sentinel::start(&[("a", &server)], DOWN_AFTER).unwrap();
    let port = sentinel.port();
    let cases = [
        (sentinel.url("x"), "monitors no service x".to_owned()),
        (
            sentinel.url("a").replace("w%26rd", "wrong"),
            "correct sentinelUsername and sentinelPassword".to_owned(),
        ),
        (
            format!("redis://:w&rd@127.0.0.1:{port}"),
            format!("redis-sentinel://127.0.0.1:{port}?sentinelServiceName="),
        ),
        (
            format!("redis-sentinel://127.0.0.1:{}?sentinelServiceName=a", server.port()),
            "it is no Sentinel".to_owned(),
        ),
        // A single primary needs an operator's consent.
        (sentinel.url("a"), "`leasehold members create --failovers --endpoints ".to_owned()),
    ];
    for (url, remedy) in cases {
        let told = common::refused(builder([url])).await.to_string();
        assert!(told.contains(&remedy) && !told.contains("w&rd"), "{remedy}: {told}");
    }
    admin::declare_new(builder([sentinel.url("a")]).failovers(true)).await.unwrap();
    common::connect(builder([sentinel.url("a")]))
        .await
        .lease("job")
        .acquire()
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
}
