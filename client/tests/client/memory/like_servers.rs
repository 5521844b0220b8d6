//! Tests that endpoints in memory behave like servers.

use std::time::Duration;

use futures::FutureExt as _;
use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client};

use crate::common;

async fn client(endpoints: &MemoryEndpoints) -> Client {
    let client = Client::builder().memory(endpoints).connect().await.unwrap();
    common::ready(&client, endpoints.len()).await;
    client
}

#[tokio::test]
async fn endpoints_that_cannot_be_reached_are_no_quorum_until_they_can() {
    let endpoints = MemoryEndpoints::new(3).unwrap();
    let client = client(&endpoints).await;
    for index in 0..2 {
        endpoints.server(index).unwrap().disconnect();
    }
    let error = client.lease("job").try_acquire().await.unwrap_err();
    assert!(matches!(error, AcquireError::NoQuorum { .. }), "{error}");
    assert!(error.to_string().contains("disconnected"), "{error}");
    endpoints.server(1).unwrap().reconnect();
    let _lease = common::soon("a lease", client.lease("job").acquire()).await.unwrap();
}

#[tokio::test]
async fn a_single_endpoint_will_do_for_development_and_an_even_number_never() {
    let single = MemoryEndpoints::new(1).unwrap();
    assert_eq!(client(&single).await.lease("job").acquire().await.unwrap().votes(), 1);
    assert!(MemoryEndpoints::new(2).is_err());
    assert!(MemoryEndpoints::new(0).is_err());
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_comes_for_its_lease_too_late_is_told_its_ttl() {
    let client = client(&MemoryEndpoints::new(3).unwrap()).await;
    let mut late = std::pin::pin!(client.lease("job").try_acquire());
    assert!(late.as_mut().now_or_never().is_none());
    // The lease is granted, and expires before anybody looks.
    tokio::time::sleep(Duration::from_secs(60)).await;
    let refused = late.await.unwrap_err();
    let AcquireError::ValidityExhausted { ttl, .. } = &refused else { panic!("{refused}") };
    assert_eq!(*ttl, Duration::from_secs(10), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn a_function_that_acquires_what_its_caller_holds_is_told_who_holds_it() {
    let endpoints = MemoryEndpoints::new(3).unwrap();
    let (client, other) = (client(&endpoints).await, client(&endpoints).await);
    let lease = client.lease("job").acquire().await.unwrap();
    let refused = client.lease("job").wait(Duration::from_secs(2)).acquire().await.unwrap_err();
    assert!(matches!(refused, AcquireError::Held { .. }), "{refused}");
    assert!(
        refused.to_string().contains("is held by this client: another task, or a caller of this one"),
        "{refused}"
    );
    let refused = other.lease("job").try_acquire().await.unwrap_err();
    assert!(refused.to_string().contains("is held by another client"), "{refused}");
    lease.release().await.unwrap();
    let _lease = other.lease("job").acquire().await.unwrap();
    let refused = client.lease("job").try_acquire().await.unwrap_err();
    assert!(refused.to_string().contains("is held by another client"), "{refused}");
}
