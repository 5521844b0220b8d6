//! Tests that a leader keeps its term through one fault after another, and its followers their order.

use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{Client, Lease};
use leasehold_proto::reconnect_delay::DIALS_MAX;
use leasehold_test_servers::{Delay, LinkDirection, LinkFault, Proxy, RedisServers};
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::common::{self, Dice};

const TTL: Duration = Duration::from_secs(4);
const LONG: Duration = Duration::from_secs(120);

/// Waits until the lease has been renewed this many more times.
async fn renewed(lease: &Lease, times: u32) {
    let generation = lease.generation() + times;
    common::eventually("renewals", || lease.generation() >= generation || !lease.is_valid()).await;
    assert!(lease.is_valid(), "{lease:?}");
}

/// Lets a follower wait for the lease. Its number is sent when it has the lease.
fn follow(client: &Client, number: usize, order: &mpsc::UnboundedSender<usize>) {
    let (request, order) = (client.lease("relay").wait(LONG), order.clone());
    tokio::spawn(async move {
        let _lease = request.acquire().await.unwrap();
        order.send(number).unwrap();
    });
}

async fn next_four(granted: &mut mpsc::UnboundedReceiver<usize>) -> Vec<usize> {
    let mut order = Vec::new();
    while order.len() < 4 {
        order.push(granted.recv().await.unwrap());
    }
    order
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_gets_its_third_lock_back_from_its_followers_and_survives_the_next_fault() {
    let (mut servers, leader) = common::connected().await;
    let lease = common::held(&leader, "relay", TTL).await;
    let own = common::lock_value(&servers.servers()[0], "relay");
    let (order, mut granted) = mpsc::unbounded_channel();
    for number in 0..4 {
        follow(&common::client(&servers).await, number, &order);
        let has_queued =
            |server: &&_| crate::library::waiters(server, "relay") == u32::try_from(number + 1).unwrap();
        common::eventually("it waits", || servers.servers().iter().filter(has_queued).count() >= 2).await;
    }

    // As after a hang for longer than the TTL. A renewal may come before any follower does.
    let third = &servers.servers()[2];
    common::eventually("a follower has the third lock", || {
        let lock = common::lock_value(third, "relay");
        if lock == own {
            common::take_over(third, "relay", Duration::from_millis(1));
        }
        lock.is_some_and(|lock| lock != common::SOMEBODYS_LOCK && Some(lock) != own)
    })
    .await;
    renewed(&lease, 2).await;
    assert_eq!(common::lock_value(third, "relay"), own);

    servers.server(0).kill().unwrap();
    renewed(&lease, 2).await;
    lease.release().await.unwrap();
    assert_eq!(common::soon("the followers", next_four(&mut granted)).await, [0, 1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn followers_keep_their_order_while_the_leader_lacks_a_lock() {
    for seed in 0..40 {
        let endpoints = MemoryEndpoints::with_seed(3, seed).unwrap();
        let connect = async || Client::builder().memory(&endpoints).connect().await.unwrap();
        let lease = connect().await.lease("relay").acquire().await.unwrap();
        let (order, mut granted) = mpsc::unbounded_channel();
        for number in 0..4 {
            follow(&connect().await, number, &order);
            sleep(Duration::from_millis(50)).await;
        }
        assert!(endpoints.servers()[2].has_lock("relay"));
        endpoints.servers()[2].take_over("relay", Duration::ZERO);
        // Before the next renewal, or after it.
        sleep(Duration::from_millis(Dice::new(seed).up_to(7_000))).await;
        lease.release().await.unwrap();
        assert_eq!(next_four(&mut granted).await, [0, 1, 2, 3], "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lease_that_stays_short_of_a_voting_endpoint_is_counted() {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let client = Client::builder().memory(&endpoints).ttl(TTL).connect().await.unwrap();
    let lease = client.lease("relay").acquire().await.unwrap();
    let short_after = async |renewals| {
        renewed(&lease, renewals).await;
        sleep(TTL / 10).await;
        client.metrics().leases_short()
    };
    sleep(TTL / 10).await;
    endpoints.servers()[2].take_over("relay", LONG);
    assert_eq!(short_after(1).await, 0, "one refusal is usual after an outage");
    assert_eq!(short_after(1).await, 1);
    endpoints.servers()[2].take_over("relay", Duration::ZERO);
    assert_eq!(short_after(1).await, 0);
}

/// A client behind proxies, whose timeouts are as long as a lease or longer.
async fn behind_proxies(servers: &RedisServers) -> (Client, [Proxy; 3]) {
    let links = servers.servers().each_ref().map(|server| Proxy::start(server.port()).unwrap());
    let builder = common::builder(servers).endpoints(links.each_ref().map(Proxy::url));
    (common::connect(builder).await, links)
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_connections_are_replaced_in_time_for_the_lease() {
    let servers = common::servers().await;
    let (client, links) = behind_proxies(&servers).await;
    let lease = client.lease("relay").ttl(TTL).acquire().await.unwrap();
    for link in &links {
        link.begin(LinkDirection::Both, LinkFault::HalfOpen);
    }
    renewed(&lease, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_network_that_has_become_too_slow_causes_no_storm_of_connections() {
    let servers = common::servers().await;
    let (client, links) = behind_proxies(&servers).await;
    let request = |number| client.lease(format!("job{number}")).ttl(TTL).acquire();
    let leases = futures::future::try_join_all((0..20).map(request)).await.unwrap();
    let accepted = links.each_ref().map(Proxy::accepted);
    for link in &links {
        link.begin(LinkDirection::Both, LinkFault::Latency(Delay::Constant(TTL)));
    }
    common::soon("the losses", futures::future::join_all(leases.iter().map(|lease| lease.lost()))).await;
    for (link, before) in links.iter().zip(accepted) {
        // A dial ends after the connect timeout, and the leases do not outlast two.
        let dials = link.accepted() - before;
        assert!((2..=2 * DIALS_MAX as u64).contains(&dials), "{dials} dials");
    }
}
