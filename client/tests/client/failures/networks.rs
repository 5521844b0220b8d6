//! Tests that a healthy majority serves a steady stream of callers, however its links differ or change. In virtual time.

use std::time::Duration;

use futures::future::join_all;
use leasehold::Client;
use leasehold::memory::MemoryEndpoints;
use tokio::time::{Instant, sleep};

use crate::common;

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// A client that has measured these round trips.
async fn connect(round_trips_ms: [u64; 3]) -> (MemoryEndpoints, Client) {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    for (server, round_trip_ms) in endpoints.servers().iter().zip(round_trips_ms) {
        server.set_latency(ms(round_trip_ms)..=ms(round_trip_ms));
    }
    let client = Client::builder().memory(&endpoints).connect().await.unwrap();
    client.wait_until_all_vote(ms(10_000)).await.unwrap();
    assert_served(&client, "before", ms(300)).await;
    (endpoints, client)
}

/// Lets 200 callers a second ask for three seconds. Each must get its name within the bound of docs/guarantees.md.
async fn assert_served(client: &Client, prefix: &str, round_trip: Duration) {
    let call = async |number: u64| {
        sleep(ms(5 * number)).await;
        let asked = Instant::now();
        drop(client.lease(format!("{prefix}:{number}")).wait(ms(2_000)).acquire().await.unwrap());
        asked.elapsed()
    };
    let longest = join_all((0..600).map(call)).await.into_iter().max().unwrap();
    assert!(longest <= 4 * round_trip + ms(250), "{longest:?} with a round trip of {round_trip:?}");
}

#[tokio::test(start_paused = true)]
async fn a_network_that_becomes_slower_or_jitters_is_no_overload() {
    for (least_ms, most_ms) in [(60, 60), (300, 300), (0, 100), (0, 300)] {
        let (endpoints, client) = connect([0; 3]).await;
        endpoints.servers().iter().for_each(|server| server.set_latency(ms(least_ms)..=ms(most_ms)));
        assert_served(&client, "after", ms(most_ms)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_far_endpoint_takes_the_place_of_a_near_one() {
    for far_ms in [70, 300] {
        let (endpoints, client) = connect([0, 0, far_ms]).await;
        endpoints.servers()[0].hang();
        let _lease = client.lease("at-once").try_acquire().await.unwrap();
        assert_served(&client, "after", ms(far_ms)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_far_endpoint_decides_if_a_near_one_has_a_leftover_lock() {
    let (endpoints, client) = connect([0, 0, 150]).await;
    let earlier = common::held(&client, "job", ms(30_000)).await;
    endpoints.servers()[0].take_over("job", ms(30_000));
    earlier.release().await.unwrap();
    common::eventually("the far one is released", || !endpoints.servers()[2].has_lock("job")).await;
    assert!(endpoints.servers()[0].has_lock("job"));
    let _lease = client.lease("job").wait(ms(1_000)).acquire().await.unwrap();
}
