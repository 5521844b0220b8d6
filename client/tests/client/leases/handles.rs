//! Tests what a lease tells its holder: its TTL, its names, and tokens to send and store.

use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{Client, ClientBuilder, FencingToken, LeaseHandle};

fn builder(endpoints: &MemoryEndpoints) -> ClientBuilder {
    Client::builder().memory(endpoints)
}

#[tokio::test(start_paused = true)]
async fn an_adaptive_ttl_grows_on_a_slow_network_and_a_fixed_one_does_not() {
    let (endpoints, least) = (MemoryEndpoints::with_seed(3, 1).unwrap(), Duration::from_secs(1));
    let client = builder(&endpoints).min_ttl(least).connect().await.unwrap();
    let adaptive = client.lease("adaptive").acquire().await.unwrap();
    let fixed = client.lease("fixed").ttl(least * 2).acquire().await.unwrap();
    tokio::time::sleep(least * 60).await;
    assert_eq!((adaptive.ttl(), fixed.ttl()), (least, least * 2));

    let round_trip = Duration::from_millis(300);
    endpoints.servers().iter().for_each(|server| server.set_latency(round_trip..=round_trip));
    tokio::time::sleep(least * 60).await;
    assert!(adaptive.is_valid() && fixed.is_valid());
    assert!(least < adaptive.ttl() && adaptive.ttl() < least * 2, "{:?}", adaptive.ttl());
    assert_eq!(fixed.ttl(), least * 2);
}

#[tokio::test(start_paused = true)]
async fn a_lease_on_several_names_gives_the_handle_of_each() {
    let client = builder(&MemoryEndpoints::with_seed(3, 2).unwrap()).connect().await.unwrap();
    let lease = client.lease("account:7").and("account:2").acquire().await.unwrap();
    for account in lease.each_name() {
        let found = lease.by_name(account.name()).unwrap();
        assert_eq!((found.name(), found.fencing_token()), (account.name(), account.fencing_token()));
    }
    assert!(lease.by_name("account:3").is_none());
    let other = lease.by_name("account:2").unwrap();
    drop(lease);
    assert!(!other.is_valid());
}

#[tokio::test(start_paused = true)]
async fn the_compiler_warns_that_a_clone_is_only_a_handle() {
    let client = builder(&MemoryEndpoints::with_seed(3, 3).unwrap()).connect().await.unwrap();
    let lease = client.lease("job").acquire().await.unwrap();
    #[deny(unfulfilled_lint_expectations)]
    #[expect(deprecated, reason = "this test does not compile without the warning")]
    let clone: LeaseHandle = lease.clone();
    assert!(clone.is_valid());
    drop(lease);
    assert!(!clone.is_valid());
}

#[tokio::test]
async fn a_token_survives_text_json_and_a_signed_column() {
    let client = builder(&MemoryEndpoints::new(3).unwrap()).connect().await.unwrap();
    let token = client.lease("job").acquire().await.unwrap().fencing_token();
    assert_eq!(token.to_string().parse(), Ok(token));
    assert_eq!(FencingToken::from(u64::from(token)), token);
    assert_eq!(FencingToken::try_from(i64::try_from(token).unwrap()), Ok(token));
    let json = serde_json::to_string(&token).unwrap();
    assert_eq!((&json, serde_json::from_str(&json).ok()), (&token.to_string(), Some(token)));

    // A wrong token must not wrap around to one that outranks all others.
    assert!(FencingToken::try_from(-1_i64).is_err() && i64::try_from(FencingToken::new(u64::MAX)).is_err());
    for wrong in ["", "-1", "1.5", "18446744073709551616"] {
        assert!(wrong.parse::<FencingToken>().is_err(), "{wrong}");
        assert!(serde_json::from_str::<FencingToken>(wrong).is_err(), "{wrong}");
    }
}
