//! Tests leases that several callers may hold at a time.

use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client};
use tokio::time::Instant;

use crate::common;

#[tokio::test(flavor = "multi_thread")]
async fn as_many_callers_as_allowed_hold_the_lease_and_the_next_one_follows_the_first_to_leave() {
    let servers = common::servers().await;
    let (client, other) = (common::client(&servers).await, common::client(&servers).await);
    let request = client.lease("import").holders(3).wait(Duration::from_secs(60));
    let mut holders = Vec::new();
    for _ in 0..3 {
        holders.push(request.clone().try_acquire().await.unwrap());
    }
    // `leasehold run --holders 3 import` uses the same names.
    let mut names: Vec<_> = holders.iter().map(|lease| lease.name().to_owned()).collect();
    names.sort();
    assert_eq!(names, ["import.1", "import.2", "import.3"]);
    let refused = other.lease("import").holders(3).try_acquire().await.unwrap_err();
    assert!(matches!(refused, AcquireError::Held { .. }), "{refused}");

    let waiting = tokio::spawn(request.acquire());
    let freed = holders.swap_remove(1);
    let name = freed.name().to_owned();
    freed.release().await.unwrap();
    let next = common::soon("a free place", waiting).await.unwrap().unwrap();
    assert_eq!(next.name(), name);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_holder_is_an_ordinary_lease_and_several_take_only_one_name() {
    let (_servers, client) = common::connected().await;
    for count in [0, 1] {
        let lease = client.lease("import").holders(count).try_acquire().await.unwrap();
        assert_eq!(lease.name(), "import");
        lease.release().await.unwrap();
    }
    let refused = client.lease("import").and("mail").holders(2).try_acquire().await.unwrap_err();
    assert!(refused.to_string().contains("only one name") && !refused.is_retryable(), "{refused}");
}

/// Time is virtual, so it counts round trips.
#[tokio::test(start_paused = true)]
async fn a_hundred_slots_take_a_few_round_trips_and_no_lock_on_any_other_slot() {
    const ONE_WAY: Duration = Duration::from_millis(15);
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    endpoints.servers().iter().for_each(|server| server.set_latency(ONE_WAY..=ONE_WAY));
    let client = Client::builder().memory(&endpoints).connect().await.unwrap();
    let request = client.lease("export").holders(100);
    let mut leases = Vec::new();
    let refused = loop {
        let begun = Instant::now();
        let outcome = request.clone().try_acquire().await;
        assert!(begun.elapsed() <= 5 * 2 * ONE_WAY, "{:?} with {} taken", begun.elapsed(), leases.len());
        match outcome {
            Ok(lease) => leases.push(lease),
            Err(error) => break error,
        }
    };
    assert_eq!((leases.len(), client.metrics().leases_granted()), (100, 100));
    assert!(refused.is_held());
    assert!(
        refused.to_string().starts_with("lease \"export\" is held: all 100 slots are taken"),
        "{refused}"
    );
}
