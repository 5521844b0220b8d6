//! Tests endpoints' clocks that jump.

use std::time::Duration;

use leasehold::memory::{MemoryEndpoints, MemoryServer};
use leasehold::{Client, EndpointState, Lease, LossReason};

fn is_refused_for_its_clock(client: &Client) -> bool {
    let state = &client.endpoints()[1].state;
    matches!(state, EndpointState::Refused { reason } if reason.contains("its clock is 3600 s ahead"))
}

/// A client with a lease that has read the clocks of all three endpoints in memory.
async fn holder() -> (MemoryEndpoints, Client, Lease) {
    let endpoints = MemoryEndpoints::new(3).unwrap();
    let client = Client::builder().memory(&endpoints).connect().await.unwrap();
    let lease = client.lease("job").acquire().await.unwrap();
    while lease.votes() < 3 {
        lease.renew().await.unwrap();
    }
    (endpoints, client, lease)
}

#[tokio::test(start_paused = true)]
async fn an_endpoint_whose_clock_jumped_gives_no_votes_to_anybody() {
    let (endpoints, client, lease) = holder().await;
    endpoints.server(1).unwrap().step_clock(3_600_000);
    while !is_refused_for_its_clock(&client) {
        lease.validate().await.unwrap();
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert!(lease.is_valid(), "two endpoints are enough");

    let other = Client::builder().memory(&endpoints).connect().await.unwrap();
    let _lease = other.lease("other").acquire().await.unwrap();
    while !is_refused_for_its_clock(&other) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test]
async fn when_most_clocks_seem_to_be_off_it_is_the_holders_own() {
    let (endpoints, client, lease) = holder().await;
    for index in 0..3 {
        endpoints.server(index).unwrap().step_clock(500);
    }
    // Ignore the result of the validation. Only the loss matters.
    drop(lease.validate().await);
    assert_eq!(lease.lost().await, LossReason::ClockSuspect);
    assert!(
        client.endpoints().iter().all(|endpoint| endpoint.state == EndpointState::Ready),
        "nothing was written"
    );
}

/// After a power failure, a server may run with the wrong time until its clock is set.
#[tokio::test(start_paused = true)]
async fn a_clock_that_is_set_back_after_all_servers_restarted_delays_no_lease() {
    let (endpoints, client, lease) = holder().await;
    drop((client, lease));
    let [first, others @ ..] = endpoints.servers() else { panic!("three endpoints") };
    first.step_clock(3_600_000);
    endpoints.servers().iter().for_each(MemoryServer::restart);
    others.iter().for_each(MemoryServer::disconnect);
    let early = Client::builder().memory(&endpoints).connect_lazy().unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    drop(early);
    first.step_clock(-3_600_000);
    others.iter().for_each(MemoryServer::reconnect);
    let client = Client::builder().memory(&endpoints).connect_lazy().unwrap();
    drop(client.lease("job").wait(Duration::from_secs(60)).acquire().await.unwrap());
}
