//! Tests what users notice: a slow request affects only itself, an outage costs no more than necessary, and
//! users' code cannot harm the client.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Barrier};
use std::time::Duration;

use futures::future::join_all;
use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, AttemptReport, Client, LossReason, Observer, RenewalReport, RunOutcome};
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, sleep, timeout};

use crate::common;

const TTL: Duration = Duration::from_secs(10);

async fn in_memory() -> (MemoryEndpoints, Client) {
    over(Duration::ZERO).await
}

/// A client with endpoints in memory, on a network with this round trip.
async fn over(round_trip: Duration) -> (MemoryEndpoints, Client) {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    endpoints.servers().iter().for_each(|server| server.set_latency(round_trip / 2..=round_trip / 2));
    let client = Client::builder().memory(&endpoints).ttl(TTL).connect().await.unwrap();
    common::ready(&client, 3).await;
    (endpoints, client)
}

#[tokio::test(start_paused = true)]
async fn callers_do_not_wait_for_each_others_round_trips() {
    let (_endpoints, client) = over(Duration::from_millis(20)).await;
    let callers = (0..10_u32).map(|number| {
        let client = client.clone();
        async move {
            sleep(Duration::from_millis(number.into())).await;
            let asked = Instant::now();
            let lease = client.lease(format!("job:{number}")).acquire().await.unwrap();
            (asked.elapsed(), lease)
        }
    });
    for (took, _lease) in join_all(callers).await {
        assert!(took <= Duration::from_millis(24), "more than a round trip: {took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_ttl_costs_its_neighbours_nothing() {
    let (_endpoints, client) = over(Duration::from_millis(60)).await;
    let held = client.lease("held").ttl(Duration::from_secs(5)).acquire().await.unwrap();
    let hasty = async {
        for _ in 0..100 {
            // Replies take longer than the timeout that this TTL allows.
            let hasty = client.lease("hasty").ttl(Duration::from_millis(100));
            drop(hasty.wait(Duration::ZERO).acquire().await);
            sleep(Duration::from_millis(37)).await;
        }
    };
    let patient = async {
        for number in 0..60 {
            let name = format!("patient:{number}");
            let patient = client.lease(name).ttl(Duration::from_secs(5)).wait(Duration::ZERO);
            drop(patient.acquire().await.unwrap());
            sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::join!(hasty, patient);
    assert!(held.is_valid(), "a lease was lost to somebody else's short TTL");
}

#[tokio::test(start_paused = true)]
async fn leases_outlive_an_outage_that_ends_before_their_deadlines() {
    let (endpoints, client) = in_memory().await;
    let leases = join_all((0..2_000).map(|number| client.lease(format!("job:{number}")).acquire())).await;
    let leases: Vec<_> = leases.into_iter().map(Result::unwrap).collect();
    // Renewals are due from now on, but get no replies until 1.5 s before the deadlines.
    sleep(Duration::from_millis(3_100)).await;
    endpoints.servers().iter().for_each(leasehold::memory::MemoryServer::disconnect);
    sleep(Duration::from_millis(5_200)).await;
    endpoints.servers().iter().for_each(leasehold::memory::MemoryServer::reconnect);
    sleep(Duration::from_secs(2)).await;
    let lost = leases.iter().filter(|lease| !lease.is_valid()).count();
    assert_eq!(lost, 0, "of {} leases", leases.len());
}

#[tokio::test(start_paused = true)]
async fn callers_of_one_process_that_do_not_wait_long_enough_learn_that_the_lease_is_held() {
    let (_endpoints, client) = over(Duration::from_millis(1)).await;
    let client = &client;
    let callers = (0..12).map(|caller| async move {
        let mut refusals = 0;
        for turn in 0..200_u64 {
            let request = client.lease(format!("account:{}", (caller + turn) % 2));
            match request.wait(Duration::from_micros(200 * caller)).acquire().await {
                Ok(_lease) => sleep(Duration::from_millis(1)).await,
                Err(error) => {
                    assert!(error.is_held(), "{error}");
                    refusals += 1;
                }
            }
        }
        refusals
    });
    let refusals: u32 = join_all(callers).await.iter().sum();
    assert!((100..2_300).contains(&refusals), "{refusals} of 2,400 were refused");
}

#[tokio::test(start_paused = true)]
async fn a_wait_of_zero_does_not_wait_for_endpoints_that_hang() {
    let (endpoints, client) = in_memory().await;
    endpoints.servers()[..2].iter().for_each(leasehold::memory::MemoryServer::hang);
    for _ in 0..3 {
        let asked = Instant::now();
        let refused = client.lease("job").wait(Duration::ZERO).acquire().await;
        assert!(matches!(refused, Err(AcquireError::NoQuorum { .. })), "{refused:?}");
        assert!(asked.elapsed() <= Duration::from_millis(105), "{:?}", asked.elapsed());
    }
}

#[tokio::test]
async fn a_process_that_wakes_past_its_deadline_takes_no_further_step() {
    let (_endpoints, client) = in_memory().await;
    let ttl = Duration::from_millis(800);
    for _ in 0..3 {
        let steps = AtomicU32::new(0);
        let outcome = client.lease("job").ttl(ttl).run(async |_lease| {
            // This blocks the whole runtime, like a paused process.
            std::thread::sleep(ttl);
            tokio::task::yield_now().await;
            steps.fetch_add(1, Ordering::Relaxed);
        });
        assert!(matches!(outcome.await.unwrap(), RunOutcome::Lost(LossReason::Expired)));
        assert_eq!(steps.load(Ordering::Relaxed), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn work_whose_future_is_dropped_keeps_others_out_until_its_lease_expires() {
    let (_endpoints, client) = in_memory().await;
    let work = client.lease("job").run(async |_lease| std::future::pending::<()>().await);
    assert!(timeout(Duration::from_secs(30), work).await.is_err());
    let refused = client.lease("job").try_acquire().await;
    assert!(matches!(refused, Err(AcquireError::Held { .. })), "{refused:?}");
    let dropped = Instant::now();
    drop(client.lease("job").wait(TTL * 2).acquire().await.unwrap());
    assert!(dropped.elapsed() <= TTL + Duration::from_secs(1), "it was renewed: {:?}", dropped.elapsed());
}

#[tokio::test(start_paused = true)]
async fn work_in_a_task_of_its_own_outlives_its_caller() {
    let (_endpoints, client) = in_memory().await;
    let (done, outcome) = tokio::sync::oneshot::channel();
    let work = client.lease("job").run_in_task(async move |lease| {
        sleep(TTL * 3).await;
        done.send(lease.is_valid()).unwrap();
    });
    assert!(timeout(Duration::from_secs(1), work).await.is_err());
    assert!(outcome.await.unwrap(), "the lease was not renewed to the end");
    drop(client.lease("job").acquire().await.unwrap());
}

#[tokio::test]
async fn a_lease_that_is_over_is_valid_until_no_later_than_now() {
    let (_endpoints, client) = in_memory().await;
    let lease = client.lease("job").acquire().await.unwrap();
    let view = lease.handle();
    assert!(view.valid_until() > std::time::Instant::now() + TTL / 2);
    drop(lease);
    assert!(view.valid_until() <= std::time::Instant::now());
    assert_eq!(view.remaining(), Duration::ZERO);
}

/// An observer that panics on every report.
struct Faulty(AtomicU32);

impl Observer for Faulty {
    fn on_attempt(&self, _: &AttemptReport) {
        self.0.fetch_add(1, Ordering::Relaxed);
        panic!("a fault of the user's");
    }

    fn on_renewal(&self, _: &RenewalReport) {
        self.0.fetch_add(1, Ordering::Relaxed);
        panic!("a fault of the user's");
    }
}

#[tokio::test(start_paused = true)]
async fn an_observer_that_panics_ends_no_lease() {
    let observer = Arc::new(Faulty(AtomicU32::new(0)));
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let builder = Client::builder().memory(&endpoints).ttl(TTL).observer(Arc::clone(&observer) as _);
    let client = builder.connect().await.unwrap();
    let lease = client.lease("job").acquire().await.unwrap();
    sleep(TTL * 5).await;
    assert!(lease.is_valid());
    assert!(observer.0.load(Ordering::Relaxed) >= 6, "it is told no more");
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_does_not_look_blocks_nobody_for_long() {
    let (_endpoints, client) = in_memory().await;
    let held = client.lease("job").acquire().await.unwrap();
    // A waiter that is never polled again.
    let mut stuck = Box::pin(client.lease("job").wait(TTL * 6).acquire());
    assert!(timeout(Duration::from_millis(100), &mut stuck).await.is_err());
    held.release().await.unwrap();
    let asked = Instant::now();
    let next = client.lease("job").wait(TTL).acquire().await.unwrap();
    assert!(asked.elapsed() < Duration::from_millis(1_500), "{:?}", asked.elapsed());
    next.release().await.unwrap();
    drop(stuck.await.unwrap());
}

/// The release of the first lease is still under way when the second one is granted.
#[tokio::test(start_paused = true)]
async fn a_caller_that_looks_late_gets_no_lease_that_somebody_else_has() {
    let (_endpoints, client) = over(Duration::from_millis(400)).await;
    let mut stuck = Box::pin(client.lease("job").wait(TTL * 6).acquire());
    assert!(timeout(Duration::from_millis(150), &mut stuck).await.is_err());
    let next = client.lease("job").wait(TTL).acquire().await.unwrap();
    let late = timeout(Duration::ZERO, &mut stuck).await;
    assert!(late.is_err() && next.is_valid(), "{late:?}");
    next.release().await.unwrap();
    drop(stuck.await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn the_default_ttl_does_not_shrink_on_a_fast_network() {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let client = Client::builder().memory(&endpoints).connect().await.unwrap();
    for _ in 0..300 {
        client.lease("job").acquire().await.unwrap().release().await.unwrap();
    }
    let lease = client.lease("job").acquire().await.unwrap();
    assert!(lease.remaining() > Duration::from_secs(9), "{:?}", lease.remaining());
}

#[tokio::test]
async fn locks_of_dropped_leases_are_gone_when_shutdown_returns_and_the_others_stay() {
    let (servers, client) = common::connected().await;
    for number in 0..15 {
        let lease = client.lease(format!("job:{number}")).ttl(TTL).acquire().await.unwrap();
        if number % 2 == 0 {
            drop(lease);
        } else {
            std::mem::forget(lease);
        }
    }
    assert_eq!(client.shutdown(Duration::from_millis(50)).await.len(), 7);
    for number in 0..15 {
        let has_lock = |server: &&_| common::lock_value(server, &format!("job:{number}")).is_some();
        let locks = servers.servers().iter().filter(has_lock).count();
        assert!(if number % 2 == 0 { locks == 0 } else { locks >= 2 }, "job:{number} has {locks} locks");
    }
}

/// Holds 1,000 leases on real servers while all threads of a runtime are blocked for 10 s, which is twice
/// their TTL. Returns how many are lost.
fn lost_while_blocked(runtime: &Runtime) -> usize {
    let (_servers, leases) = runtime.block_on(async {
        let (servers, client) = common::connected().await;
        let lease = |number| client.lease(format!("job:{number}")).ttl(TTL / 2).wait(TTL * 3).acquire();
        (servers, join_all((0..1_000).map(lease)).await)
    });
    let leases: Vec<_> = leases.into_iter().map(Result::unwrap).collect();
    let workers = runtime.metrics().num_workers();
    let all_blocked = Arc::new(Barrier::new(workers));
    let blocking = (0..workers).map(|_| {
        let all_blocked = Arc::clone(&all_blocked);
        runtime.spawn(async move {
            all_blocked.wait();
            std::thread::sleep(TTL);
        })
    });
    runtime.block_on(join_all(blocking));
    leases.iter().filter(|lease| !lease.is_valid()).count()
}

#[test]
fn leases_outlive_code_that_blocks_the_only_thread_of_its_runtime() {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    assert_eq!(lost_while_blocked(&runtime), 0, "of 1,000 leases");
}

#[test]
fn leases_outlive_code_that_blocks_every_worker_of_its_runtime() {
    let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    assert_eq!(lost_while_blocked(&runtime), 0, "of 1,000 leases");
}
