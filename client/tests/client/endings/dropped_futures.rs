//! Tests that futures leave nothing behind, whichever of their awaits they are dropped at.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;

use leasehold::{AttemptOutcome, Client, Lease};
use leasehold_test_servers::RedisServers;
use rand::RngExt as _;

use crate::common::{self, Recorder};

const LONG: Duration = Duration::from_secs(30);
/// How many times to try each number of polls. The client's other tasks behave differently each time.
const TURNS: u32 = 15;
/// The most polls that any of our futures needs.
const POLLS_MAX: u32 = 200;

/// When to drop a future: right after this many polls, or only when it could be polled again.
#[derive(Clone, Copy, Debug)]
enum Drop {
    AtOnce { polls: u32 },
    WhenWoken { polls: u32 },
}

/// Polls a future until it is to be dropped. Returns its output if it finishes earlier.
async fn until<F: Future>(drop: Drop, future: F) -> Option<F::Output> {
    let mut future = pin!(future);
    let mut polled = 0;
    poll_fn(|context| {
        let polls = match drop {
            Drop::AtOnce { polls } | Drop::WhenWoken { polls } => polls,
        };
        if polled == polls {
            return Poll::Ready(None);
        }
        polled += 1;
        match (future.as_mut().poll(context), drop) {
            (Poll::Ready(value), _) => Poll::Ready(Some(value)),
            (Poll::Pending, Drop::AtOnce { .. }) if polled == polls => Poll::Ready(None),
            (Poll::Pending, _) => Poll::Pending,
        }
    })
    .await
}

/// Drops futures after every number of polls, from zero up to the number after which they all finish.
async fn at_each_poll<T>(make: impl AsyncFn(Drop) -> Option<T>) {
    for polls in 0..POLLS_MAX {
        let mut ended = 0;
        for _ in 0..TURNS {
            for drop in [Drop::AtOnce { polls }, Drop::WhenWoken { polls }] {
                ended += u32::from(make(drop).await.is_some());
            }
        }
        if ended == TURNS * 2 {
            return;
        }
    }
    panic!("not done after {POLLS_MAX} polls");
}

/// Waits until only the mark of tokens, client descriptions and admission records are left, long before any TTL
/// has passed.
async fn nothing_is_left(servers: &RedisServers) {
    let left = || -> Vec<String> {
        let keys =
            |server: &leasehold_test_servers::Server| server.command(&["KEYS", "lh:*"]).unwrap().to_string();
        let text: String = servers.servers().iter().map(keys).collect::<Vec<_>>().join(", ");
        let words = text.split(['[', ']', ',', ' ']).filter(|word| !word.is_empty());
        let own = |key: &&str| {
            !["lh:fence:max", "lh:client:", "lh:member"].iter().any(|kept| key.starts_with(kept))
        };
        words.filter(own).map(str::to_owned).chain(servers.servers().iter().flat_map(common::locks)).collect()
    };
    common::eventually(&format!("nothing is left: {:?}", left()), || left().is_empty()).await;
    // Nothing may remain later either. All pending requests have been answered, so one more round trip is
    // enough. Requests that a busy machine had not even sent may still come and go.
    tokio::time::sleep(Duration::from_millis(100)).await;
    common::eventually(&format!("nothing is left: {:?}", left()), || left().is_empty()).await;
}

async fn acquired(client: &Client, name: &str) -> Lease {
    client.lease(name).ttl(LONG).acquire().await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acquisition_of_a_free_lease() {
    let (servers, client) = common::connected().await;
    let names = AtomicUsize::new(0);
    at_each_poll(async |drop| {
        let name = format!("job:{}", names.fetch_add(1, Ordering::Relaxed));
        until(drop, client.lease(name).ttl(LONG).acquire()).await
    })
    .await;
    nothing_is_left(&servers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acquisition_that_waits_for_another_holder() {
    let (servers, client) = common::connected().await;
    let names = AtomicUsize::new(0);
    at_each_poll(async |drop| {
        let name = format!("job:{}", names.fetch_add(1, Ordering::Relaxed));
        let held = acquired(&client, &name).await;
        let ends = async {
            tokio::time::sleep(Duration::from_millis(3)).await;
            held.release().await.unwrap();
        };
        tokio::join!(until(drop, client.lease(&name).ttl(LONG).acquire()), ends).0
    })
    .await;
    nothing_is_left(&servers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release() {
    let (servers, client) = common::connected().await;
    at_each_poll(async |drop| until(drop, acquired(&client, "job").await.release()).await).await;
    nothing_is_left(&servers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_with_work_that_waits() {
    let (servers, client) = common::connected().await;
    let working = Arc::new(AtomicUsize::new(0));
    let names = AtomicUsize::new(0);
    at_each_poll(async |drop| {
        let name = format!("job:{}", names.fetch_add(1, Ordering::Relaxed));
        let at_work = AtWork::begin(&working);
        // If work is dropped, its lease expires instead of being released.
        let run = client.lease(name).ttl(Duration::from_secs(3)).run(async |lease| {
            for _ in 0..3 {
                tokio::task::yield_now().await;
                lease.validate().await.unwrap();
            }
            std::mem::drop(at_work);
        });
        until(drop, run).await
    })
    .await;
    assert_eq!(working.load(Ordering::Relaxed), 0, "work went on without its future");
    nothing_is_left(&servers).await;
}

/// Counts work that has not been dropped.
struct AtWork(Arc<AtomicUsize>);

impl AtWork {
    fn begin(count: &Arc<AtomicUsize>) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(count))
    }
}

impl std::ops::Drop for AtWork {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_thousand_acquisitions_and_releases_after_a_random_time() {
    const TASKS: u32 = 50;
    const EACH: u32 = 200;
    let (servers, client) = common::connected().await;
    let mut tasks = tokio::task::JoinSet::new();
    for task in 0..TASKS {
        let client = client.clone();
        tasks.spawn(async move {
            let mut dropped = 0;
            for turn in 0..EACH {
                // Several tasks share each name, so that some must wait.
                let name = format!("job:{}", (task * EACH + turn) % 97);
                let drop_after_us = rand::rng().random_range(0..6_000);
                let cycle = async {
                    if let Ok(lease) = client.lease(name).ttl(LONG).acquire().await {
                        drop(lease.release().await);
                    }
                };
                let drop_after = Duration::from_micros(drop_after_us);
                dropped += u32::from(tokio::time::timeout(drop_after, cycle).await.is_err());
            }
            dropped
        });
    }
    let dropped: u32 = tasks.join_all().await.iter().sum();
    assert!(dropped > TASKS * EACH / 20, "only {dropped} were dropped");
    nothing_is_left(&servers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acquisition_dropped_while_endpoints_stand_still_is_undone_when_they_go_on() {
    let servers = common::servers().await;
    let recorder = Recorder::new();
    let client = common::connect(common::builder(&servers).observer(Arc::clone(&recorder) as _)).await;
    for server in &servers.servers()[1..] {
        server.pause().unwrap();
    }
    let acquiring = tokio::spawn(client.lease("job").ttl(LONG).acquire());
    let first = &servers.servers()[0];
    common::eventually("the first has voted", || common::lock_value(first, "job").is_some()).await;
    acquiring.abort();
    assert!(acquiring.await.unwrap_err().is_cancelled());
    common::eventually("the attempt is reported", || recorder.attempts() == 1).await;
    assert_eq!(recorder.attempts.lock().unwrap()[0].outcome, AttemptOutcome::Cancelled);
    common::eventually("the first has released it", || common::lock_value(first, "job").is_none()).await;
    for server in &servers.servers()[1..] {
        server.resume().unwrap();
    }
    nothing_is_left(&servers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_dropped_with_everything_under_way_leaves_no_lock() {
    let servers = common::servers().await;
    for polls in 0..10 {
        let client = common::client(&servers).await;
        for number in 0..20 {
            until(Drop::WhenWoken { polls }, client.lease(format!("job:{number}")).ttl(LONG).acquire()).await;
        }
    }
    nothing_is_left(&servers).await;
}
