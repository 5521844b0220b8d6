//! Tests the queue in which a client's callers wait for a slot. Time is virtual, and each seed draws its own load.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join_all;
use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client, Lease, LeaseRequest};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use tokio::time::{Instant, sleep, timeout};

const MS: Duration = Duration::from_millis(1);
const LONG: Duration = Duration::from_secs(600);
/// The longest time that a message takes one way.
const ONE_WAY: Duration = Duration::from_millis(3);

fn in_virtual_time(test: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .start_paused(true)
        .build()
        .unwrap()
        .block_on(test);
}

async fn connect<const N: usize>(seed: u64) -> (MemoryEndpoints, [Client; N]) {
    let endpoints = MemoryEndpoints::with_seed(3, seed).unwrap();
    endpoints.servers().iter().for_each(|server| server.set_latency(MS..=ONE_WAY));
    let clients = join_all((0..N).map(|_| Client::builder().memory(&endpoints).connect())).await;
    (endpoints, Vec::from_iter(clients.into_iter().map(Result::unwrap)).try_into().unwrap())
}

fn pool(client: &Client, slots: u16) -> LeaseRequest {
    client.lease("pool").holders(slots).wait(LONG)
}

async fn fill(client: &Client, slots: u16, count: u16) -> Vec<Lease> {
    join_all((0..count).map(|_| pool(client, slots).acquire()))
        .await
        .into_iter()
        .map(Result::unwrap)
        .collect()
}

/// Waits for the releases that are on their way, and checks that no lock and no request is left.
async fn assert_nothing_is_left(endpoints: &MemoryEndpoints, clients: &[Client]) {
    sleep(20 * ONE_WAY).await;
    assert_eq!(crate::common::locked_names(endpoints).await, [""; 0]);
    assert!(clients.iter().all(|client| client.metrics().waiters() == 0));
}

/// The slots that are held, and the callers that have got one, in that order.
#[derive(Clone, Default)]
struct Record(Arc<Mutex<(BTreeSet<String>, Vec<usize>)>>);

impl Record {
    async fn hold(&self, caller: usize, lease: Lease, time: Duration) {
        {
            let (held, order) = &mut *self.0.lock().unwrap();
            assert!(held.insert(lease.name().to_owned()), "{} has two holders", lease.name());
            order.push(caller);
        }
        sleep(time).await;
        self.0.lock().unwrap().0.remove(lease.name());
        lease.release().await.unwrap();
    }

    fn order(&self) -> Vec<usize> {
        self.0.lock().unwrap().1.clone()
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn each_clients_callers_get_slots_in_their_order_and_no_slot_has_two_holders(
        seed: u64,
        slots in 2..8_u16,
        callers in prop::collection::vec((0..2_usize, 0..10_u32, 0..60_u32), 10..80),
    ) {
        in_virtual_time(async {
            let (endpoints, clients) = connect::<2>(seed).await;
            let (record, mut tasks) = (Record::default(), Vec::new());
            for (number, &(client, pause_ms, hold_ms)) in callers.iter().enumerate() {
                let (record, request) = (record.clone(), pool(&clients[client], slots));
                tasks.push(tokio::spawn(async move {
                    let lease = request.acquire().await.unwrap();
                    assert!((1..=slots).any(|slot| lease.name() == format!("pool.{slot}")));
                    record.hold(number, lease, hold_ms * MS).await;
                }));
                sleep(pause_ms * MS).await;
            }
            join_all(tasks).await.into_iter().for_each(Result::unwrap);
            for client in 0..2 {
                let order = Vec::from_iter(record.order().into_iter().filter(|&number| callers[number].0 == client));
                assert!(order.is_sorted(), "{order:?}");
            }
            assert_nothing_is_left(&endpoints, &clients).await;
        });
    }

    #[test]
    fn a_wait_covers_the_whole_call_but_any_wait_finds_a_free_slot(
        seed: u64,
        (slots, free) in (2..300_u16).prop_flat_map(|slots| (Just(slots), 0..=slots.min(5))),
        waits_us in prop::collection::vec(prop_oneof![1..1_000_u64, 1..900_000_u64], 5..40),
    ) {
        in_virtual_time(async {
            let (endpoints, clients) = connect::<2>(seed).await;
            let held = fill(&clients[0], slots, slots - free).await;
            sleep(20 * ONE_WAY).await;
            let (client, begun) = (&clients[1], Instant::now());
            let calls = waits_us.iter().map(|&us| async move {
                let wait = Duration::from_micros(us);
                let outcome = pool(client, slots).wait(wait).acquire().await;
                // Two reads, the tries before and after each, and the request that learns the reason.
                assert!(begun.elapsed() <= wait + 12 * 2 * ONE_WAY, "{:?} for {wait:?}", begun.elapsed());
                assert!(outcome.as_ref().err().is_none_or(|error| error.is_held() && begun.elapsed() >= wait), "{outcome:?}");
                outcome.ok()
            });
            let leases = join_all(calls).await;
            assert_eq!(leases.iter().flatten().count(), usize::from(free));
            drop((held, leases));
            assert_nothing_is_left(&endpoints, &clients).await;
        });
    }

    #[test]
    fn cancelling_at_any_moment_leaks_nothing(
        seed: u64,
        slots in 2..6_u16,
        callers in prop::collection::vec((0..30_u32, 0..80_u32, 1..3_u32), 1..40),
    ) {
        in_virtual_time(async {
            let (endpoints, clients) = connect::<2>(seed).await;
            let record = &Record::default();
            let calls = callers.iter().zip(clients.iter().cycle()).map(|(&(begin_ms, patience_ms, ttl), client)| async move {
                sleep(begin_ms * MS).await;
                let request = pool(client, slots).ttl(ttl * Duration::from_secs(10));
                if let Ok(lease) = timeout(patience_ms * MS, request.acquire()).await {
                    record.hold(0, lease.unwrap(), 10 * MS).await;
                }
            });
            join_all(calls).await;
            assert_nothing_is_left(&endpoints, &clients).await;
        });
    }

    #[test]
    fn each_caller_gets_its_own_terms_and_hardly_loses_its_place_for_them(
        seed: u64,
        slots in 2..6_u16,
        ttls_s in prop::collection::vec(prop::sample::select(&[4, 10, 28][..]), 20..60),
    ) {
        in_virtual_time(async {
            let (_endpoints, [client]) = connect(seed).await;
            let (client, record) = (&client, &Record::default());
            let calls = ttls_s.iter().enumerate().map(|(number, &ttl_s)| async move {
                let ttl = Duration::from_secs(ttl_s);
                let lease = pool(client, slots).ttl(ttl).acquire().await.unwrap();
                lease.renew().await.unwrap();
                assert!((ttl * 9 / 10..ttl).contains(&lease.remaining()), "{:?} of {ttl:?}", lease.remaining());
                record.hold(number, lease, 30 * MS).await;
            });
            join_all(calls).await;
            let order = record.order();
            assert!(order.iter().enumerate().all(|(place, &number)| place.abs_diff(number) <= slots.into()), "{order:?}");
            assert!(client.metrics().leases_granted() <= 2 * order.len() as u64 + u64::from(slots));
        });
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_queue_costs_what_plain_names_cost() {
    let mut attempts = Vec::new();
    for slots in [1, 20] {
        let (_endpoints, [client]) = connect(1).await;
        let (client, record) = (&client, &Record::default());
        let task = async |number: usize| {
            let name = if slots == 1 { format!("plain:{}", number % 20) } else { "pool".to_owned() };
            for _ in 0..5 {
                let lease = client.lease(&name).holders(slots).wait(LONG).acquire().await.unwrap();
                record.hold(number, lease, 200 * MS).await;
            }
        };
        join_all((0..80).map(task)).await;
        let text = client.metrics().to_string();
        let counts = text.lines().filter(|line| line.starts_with("leasehold_attempts_total"));
        attempts
            .push(counts.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum::<u64>());
    }
    assert!(attempts[0] >= 400 && attempts[1] <= attempts[0] * 5 / 4, "{attempts:?}");
}

#[tokio::test(start_paused = true)]
async fn a_client_with_one_caller_is_served_beside_one_with_a_backlog() {
    let (_endpoints, [busy, modest]) = connect(1).await;
    let record = &Record::default();
    let backlog = join_all((0..40).map(|_| async {
        loop {
            record.hold(0, pool(&busy, 4).acquire().await.unwrap(), 100 * MS).await;
        }
    }));
    let calls = async {
        for _ in 0..5 {
            // The backlog takes one second.
            record.hold(1, pool(&modest, 4).wait(1_500 * MS).acquire().await.unwrap(), 100 * MS).await;
        }
    };
    tokio::select! {
        _ = backlog => unreachable!(),
        () = calls => {}
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_is_not_polled_holds_nobody_up_and_loses_its_slot() {
    let (_endpoints, [client]) = connect(1).await;
    let mut held = fill(&client, 2, 2).await;
    let mut forgotten = Box::pin(pool(&client, 2).acquire());
    assert!(timeout(100 * MS, &mut forgotten).await.is_err());
    held.pop();
    let next = pool(&client, 2).wait(Duration::from_secs(30)).acquire().await.unwrap();
    drop(next);
    assert!(forgotten.await.unwrap().is_valid());
}

#[tokio::test(start_paused = true)]
async fn waiters_learn_of_an_outage_a_bad_ttl_and_a_shutdown() {
    let (endpoints, [client]) = connect(1).await;
    let _held = [pool(&client, 2).acquire().await.unwrap(), pool(&client, 2).acquire().await.unwrap()];
    let refused = timeout(MS, pool(&client, 2).ttl(LONG).acquire()).await.unwrap().unwrap_err();
    assert!(!refused.is_retryable(), "{refused}");

    endpoints.servers().iter().for_each(leasehold::memory::MemoryServer::hang);
    let (other, begun) = (client.lease("other").holders(3), Instant::now());
    let refused = other.clone().wait(2_000 * MS).acquire().await.unwrap_err();
    assert!(
        refused.is_unavailable() && begun.elapsed() < 3_000 * MS,
        "{refused} after {:?}",
        begun.elapsed()
    );

    let waiting = tokio::spawn(other.wait(LONG).acquire());
    sleep(100 * MS).await;
    client.shutdown(Duration::ZERO).await;
    assert!(matches!(waiting.await.unwrap(), Err(AcquireError::Shutdown)));
}
