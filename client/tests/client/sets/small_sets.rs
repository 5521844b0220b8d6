//! Tests clients that list three servers, of which some were first used alone.

use std::time::{Duration, Instant};

use leasehold::internal::admin;
use leasehold::{AcquireError, Client, ClientBuilder, LossReason};
use leasehold_test_servers::{Delay, LinkDirection, LinkFault, Proxy, RedisServers};

use crate::common;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Three servers behind proxies. Those with these indexes are each a set of one.
async fn used_alone(indexes: &[usize]) -> (RedisServers, [Proxy; 3], ClientBuilder) {
    let servers = RedisServers::start().unwrap();
    for &index in indexes {
        admin::declare_new(common::builder(&servers).endpoints([&servers.urls()[index]])).await.unwrap();
    }
    let links = servers.servers().each_ref().map(|server| Proxy::start(server.port()).unwrap());
    let builder = common::builder(&servers).endpoints(links.iter().map(Proxy::url));
    (servers, links, builder)
}

async fn assert_refused(builder: ClientBuilder) -> String {
    let lazy = builder.clone().connect_lazy().unwrap();
    let refusal = lazy.lease("job").try_acquire().await.unwrap_err();
    assert!(matches!(refusal, AcquireError::NoQuorum { .. }), "{refusal}");
    assert!(refusal.to_string().contains("`leasehold members move --endpoints redis://"), "{refusal}");
    builder.connect().await.unwrap_err().to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_near_set_of_one_grants_nothing_beside_a_far_one() {
    for indexes in [&[0, 1, 2][..], &[0, 2]] {
        let (servers, links, builder) = used_alone(indexes).await;
        for &far in &indexes[1..] {
            links[far].begin(
                LinkDirection::ToNode,
                LinkFault::Latency(Delay::Constant(Duration::from_millis(150))),
            );
        }
        let error = assert_refused(builder).await;
        for &index in indexes {
            assert!(error.contains(&format!("(127.0.0.1:{})", servers.servers()[index].port())), "{error}");
        }
    }
}

/// As when each server was tried on its own machine, under `localhost`.
#[tokio::test(flavor = "multi_thread")]
async fn a_set_of_one_that_has_recorded_another_endpoints_address_is_small() {
    let (servers, links, builder) = used_alone(&[]).await;
    for server in servers.servers() {
        links[2].set_target(server.port());
        admin::declare_new(builder.clone().endpoints([links[2].url()])).await.unwrap();
    }
    for far in &links[1..] {
        far.begin(LinkDirection::ToNode, LinkFault::Latency(Delay::Constant(Duration::from_millis(150))));
    }
    assert_refused(builder).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_calls_outlast_the_wait_whatever_the_other_endpoints_do() {
    let play = async |fault: &str| {
        let (mut servers, links, builder) = used_alone(&[0]).await;
        let mut urls = servers.urls();
        for index in 1..3 {
            let server = servers.server(index);
            match fault {
                "off" => server.kill().unwrap(),
                "dropped packets" => {
                    links[index].begin(LinkDirection::Both, LinkFault::Partition);
                    urls[index] = links[index].url();
                }
                command => drop(server.command(&Vec::from_iter(command.split(' '))).unwrap()),
            }
        }
        let builder = builder.endpoints(urls).connect_timeout(CONNECT_TIMEOUT);
        let began = Instant::now();
        let take = async |client: Client, name| {
            let lease =
                client.lease(name).try_acquire().await.unwrap_or_else(|error| panic!("{fault}: {error}"));
            assert!(began.elapsed() >= CONNECT_TIMEOUT, "{fault}");
            assert!(!client.needs_operator() && !client.is_denied(), "{fault}");
            let holder = client.holder(name).await.unwrap().unwrap();
            assert_eq!(holder.fencing_token, Some(lease.fencing_token()));
        };
        let eager = async { take(builder.clone().connect().await.unwrap(), "eager").await };
        tokio::join!(eager, take(builder.clone().connect_lazy().unwrap(), "lazy"));
    };
    for fault in [
        "off",
        "dropped packets",
        "CLIENT PAUSE 60000 WRITE",
        "CONFIG SET requirepass other",
        "ACL SETUSER default -fcall",
    ] {
        common::soon(fault, play(fault)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rival_that_appears_later_ends_the_leases() {
    let (servers, _links, builder) = used_alone(&[0]).await;
    let client = builder.clone().connect().await.unwrap();
    let lease =
        client.lease("job").ttl(Duration::from_secs(30)).clean_up_when_revoked().acquire().await.unwrap();
    // It cannot be declared new once the client, which knows a set by now, has looked at it again.
    admin::create_set(&builder.endpoints([&servers.urls()[2]])).await.unwrap();
    assert_eq!(common::soon("the loss", lease.lost()).await, LossReason::RivalSet);
    assert!(lease.release().await.unwrap_err().to_string().contains("separate sets"));
    let is_counted = || client.metrics().to_string().contains(r#"lost_total{reason="rival_set"} 1"#);
    common::eventually("the loss is counted", is_counted).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_client_follows_the_set_from_one_server_to_three_and_back() {
    let servers = RedisServers::start().unwrap();
    let three = common::builder(&servers).max_ttl(Duration::from_secs(3));
    let one = three.clone().endpoints([&servers.urls()[0]]);
    admin::declare_new(one.clone()).await.unwrap();
    let client = three.clone().connect().await.unwrap();
    for (from, to, needed) in [(&one, &three, 2), (&three, &one, 1)] {
        let lease = client.lease("job").acquire().await.unwrap();
        admin::Operator::LOG.move_set(from, to, &[]).await.unwrap();
        assert_ne!(lease.lost().await, LossReason::RivalSet, "a successor is no rival");
        drop(client.lease("other").wait(Duration::from_secs(60)).acquire().await.unwrap());
        assert_eq!(client.metrics().endpoints_needed(), needed);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_whose_only_server_has_joined_two_others_is_told_to_list_them() {
    let (servers, _links, three) = used_alone(&[0]).await;
    let client = common::builder(&servers).endpoints([&servers.urls()[0]]).connect().await.unwrap();
    admin::Operator::LOG.move_set(&three, &three, &[]).await.unwrap();
    let error = client.lease("job").try_acquire().await.unwrap_err().to_string();
    assert!(error.contains("name more of them"), "{error}");
}
