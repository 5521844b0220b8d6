//! Tests leases on several names, which are taken together or not at all.

use std::time::{Duration, Instant};

use leasehold::{AcquireError, Client, Lease, LossReason, ReleaseError};
use leasehold_test_servers::{Delay, LinkDirection, LinkFault, Proxy};

use crate::common;

const LONG: Duration = Duration::from_secs(30);

/// The tokens of a lease, by name.
fn tokens(lease: &Lease) -> Vec<(String, u64)> {
    lease.each_name().map(|one| (one.name().to_owned(), one.fencing_token().get())).collect()
}

async fn take(client: &Client, names: [&str; 2], wait: Duration) -> Result<Lease, AcquireError> {
    client.lease(names[0]).and(names[1]).wait(wait).acquire().await
}

#[tokio::test(flavor = "multi_thread")]
async fn each_name_has_a_token_of_its_own_and_counts_once() {
    let servers = common::servers().await;
    let (client, other) = (common::client(&servers).await, common::client(&servers).await);
    let lease = client.lease("b").and("a").and("b").and("c").acquire().await.unwrap();
    let first = tokens(&lease);
    assert_eq!(first.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>(), ["a", "b", "c"]);
    assert_eq!((lease.name(), lease.fencing_token().get()), ("b", first[1].1));
    for name in ["a", "b", "c"] {
        let refused = other.lease(name).try_acquire().await.unwrap_err();
        assert!(matches!(refused, AcquireError::Held { .. }), "{refused}");
    }
    lease.validate().await.unwrap();
    lease.renew().await.unwrap();
    lease.release().await.unwrap();
    let next = other.lease("c").and("a").try_acquire().await.unwrap();
    let next = tokens(&next);
    assert!(next[0].1 > first[0].1 && next[1].1 > first[2].1, "{first:?}, then {next:?}");
    let refused = client.lease("a").and("").acquire().await.unwrap_err();
    assert!(matches!(refused, AcquireError::Name(_)), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn free_names_take_one_round_trip() {
    const ROUND_TRIP: Duration = Duration::from_millis(400);
    let servers = common::servers().await;
    let links = servers.servers().each_ref().map(|server| Proxy::start(server.port()).unwrap());
    let builder = common::builder(&servers).endpoints(links.each_ref().map(Proxy::url));
    let surprised = common::connect(builder.clone()).await;
    for link in &links {
        link.begin(LinkDirection::Both, LinkFault::Latency(Delay::Constant(ROUND_TRIP / 2)));
    }
    let client = common::connect(builder).await;
    // On a busy machine, a late reply costs a second one.
    for attempt in 0.. {
        let begun = Instant::now();
        let lease = client.lease("a").and("b").and("c").acquire().await.unwrap();
        let took = begun.elapsed();
        lease.release().await.unwrap();
        if (ROUND_TRIP..ROUND_TRIP * 2).contains(&took) {
            break;
        }
        assert!(attempt < 5, "{took:?}");
    }
    // A client that has only seen fast links gives up its first attempts too early.
    drop(surprised.lease("a").and("b").and("c").wait(LONG).acquire().await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_that_waits_for_one_name_holds_none() {
    let servers = common::servers().await;
    let (client, other) = (common::client(&servers).await, common::client(&servers).await);
    let held = other.lease("b").acquire().await.unwrap();
    common::eventually("all three hold it", || held.votes() == 3).await;
    let refused = take(&client, ["a", "b"], Duration::ZERO).await.unwrap_err();
    assert!(matches!(&refused, AcquireError::Held { name, .. } if name == "b"), "{refused}");
    let waiting = tokio::spawn(client.lease("a").and("b").wait(LONG).acquire());
    let is_queued = || servers.servers().iter().all(|server| crate::library::waiters(server, "b") == 1);
    common::eventually("it waits for the name that is held", is_queued).await;
    // A program that takes the same names one after the other, in whatever order.
    let nested = common::soon("the free name", other.lease("a").wait(LONG).acquire()).await.unwrap();
    held.release().await.unwrap();
    nested.release().await.unwrap();
    drop(common::soon("both names", waiting).await.unwrap().unwrap());
    common::eventually("nothing is left", || common::no_locks(servers.servers())).await;
}

/// Each wants two of three names, again and again, next to a program that nests leases in another order.
#[tokio::test(flavor = "multi_thread")]
async fn callers_do_not_stay_in_each_others_way() {
    const TURNS: u32 = 10;
    let servers = common::servers().await;
    let mut tasks = tokio::task::JoinSet::new();
    for names in [["a", "b"], ["b", "a"], ["b", "c"], ["c", "a"], ["a", "b"], ["c", "b"]] {
        let client = common::client(&servers).await;
        tasks.spawn(async move {
            for _ in 0..TURNS {
                take(&client, names, LONG).await.unwrap().release().await.unwrap();
            }
        });
    }
    let client = common::client(&servers).await;
    tasks.spawn(async move {
        for _ in 0..TURNS {
            let outer = client.lease("c").wait(LONG).acquire().await.unwrap();
            let inner = client.lease("a").wait(LONG).acquire().await.unwrap();
            inner.release().await.unwrap();
            outer.release().await.unwrap();
        }
    });
    // In a deadlock, a wait would end with an error.
    tasks.join_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_loss_of_one_name_ends_the_lease() {
    let ttl = Duration::from_secs(2);
    let servers = common::servers().await;
    let (client, other) = (common::client(&servers).await, common::client(&servers).await);
    let lease = client.lease("a").and("b").ttl(ttl).acquire().await.unwrap();
    let is_everywhere = || ["a", "b"].iter().all(|name| common::is_locked_everywhere(&servers, name));
    common::eventually("the locks are everywhere", is_everywhere).await;
    let cancelled = lease.cancellation_token();
    servers.servers().iter().for_each(|server| common::take_over(server, "b", ttl));
    common::soon("the end of everything", cancelled.cancelled()).await;
    assert_eq!(common::soon("the loss", lease.lost()).await, LossReason::Taken);
    assert!(lease.each_name().all(|one| !one.is_valid()));
    // The holder may hang: it keeps nobody from the other name.
    drop(common::soon("the other name", other.lease("a").wait(LONG).acquire()).await.unwrap());
    let error = lease.release().await.unwrap_err();
    assert!(matches!(&error, ReleaseError::Lost { .. }), "{error}");
}

/// Nothing has run under the lease yet, so the minimum hold time does not matter.
#[tokio::test(flavor = "multi_thread")]
async fn an_acquisition_that_fails_or_is_dropped_leaves_nothing() {
    let servers = common::servers().await;
    let (client, other) = (common::client(&servers).await, common::client(&servers).await);
    let held = other.lease("held").acquire().await.unwrap();
    let request = client.lease("a").and("held").and("z").ttl(LONG).hold_at_least(LONG);
    for number in 0..200 {
        // Within these times, attempts reach all stages.
        let dropped =
            tokio::time::timeout(Duration::from_micros(number * 20), request.clone().acquire()).await;
        assert!(dropped.is_err(), "{dropped:?}");
        let free = client.lease(format!("b{number}")).and(format!("c{number}")).ttl(LONG);
        drop(tokio::time::timeout(Duration::from_micros(number * 20), free.acquire()).await);
    }
    request.try_acquire().await.unwrap_err();
    held.release().await.unwrap();
    common::eventually("no lock is left", || common::no_locks(servers.servers())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_loss_of_one_name_only_a_release_frees_the_other() {
    let (servers, client) = common::connected().await;
    for (name, releases) in [("released", true), ("dropped", false)] {
        let lost = format!("{name}:lost");
        let lease = client.lease(name).and(&lost).ttl(LONG).acquire().await.unwrap();
        common::eventually("the locks are everywhere", || lease.votes() == 3).await;
        servers.servers().iter().for_each(|server| common::take_over(server, &lost, LONG));
        lease.renew().await.unwrap_err();
        if releases {
            lease.release().await.unwrap_err();
        } else {
            drop(lease);
        }
        assert_eq!(client.lease(name).try_acquire().await.is_ok(), releases, "{name}");
    }
}

/// Others want only `b`, one after the other, and come after the caller.
#[tokio::test(start_paused = true)]
async fn a_caller_keeps_its_place_from_when_it_first_asked() {
    let endpoints = leasehold::memory::MemoryEndpoints::with_seed(3, 1).unwrap();
    let connect = async || Client::builder().memory(&endpoints).connect().await.unwrap();
    let step = || tokio::time::sleep(Duration::from_millis(100));
    let (holder, caller) = (connect().await, connect().await);
    let a = holder.lease("a").acquire().await.unwrap();
    let both = tokio::spawn(caller.lease("a").and("b").wait(LONG).acquire());
    step().await;
    let b = holder.lease("b").acquire().await.unwrap();
    let later = tokio::spawn(connect().await.lease("b").wait(LONG).acquire());
    step().await;
    a.release().await.unwrap();
    step().await;
    b.release().await.unwrap();
    step().await;
    assert!(both.is_finished() && !later.is_finished());
}

#[tokio::test(start_paused = true)]
async fn a_lease_has_up_to_a_thousand_names_and_then_only_one_holder() {
    let endpoints = leasehold::memory::MemoryEndpoints::with_seed(3, 1).unwrap();
    let client = Client::builder().memory(&endpoints).connect().await.unwrap();
    let names =
        |count| (1..count).fold(client.lease("0"), |request, number: u32| request.and(number.to_string()));
    for (request, words) in [
        (names(1_001), "at most 1000 names"),
        (names(1).holders(1_001), "at most 1000 holders"),
        (names(2).holders(3), "inside it a second lease"),
    ] {
        let error = request.acquire().await.unwrap_err();
        assert!(error.is_invalid() && error.to_string().contains(words), "{error}");
    }
    assert_eq!(names(1_000).acquire().await.unwrap().each_name().count(), 1_000);
}
