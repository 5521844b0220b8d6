//! Tests that ten thousand acquisitions and releases, each dropped at a random time, leave no lock, grace
//! lock or waiter, on endpoints in memory and in virtual time.

use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use leasehold::memory::{MemoryEndpoints, MemoryServer};
use leasehold::{Client, Lease};

use crate::common::{self, Dice};

/// The number of dropped futures.
const DROPS: u32 = 10_000;
/// How many run concurrently.
const AT_ONCE: u32 = 20;

const TTL: Duration = Duration::from_secs(2);

/// When to drop a future that has not finished.
#[derive(Clone, Copy)]
enum DropAfter {
    Polls(u64),
    Time(Duration),
}

impl DropAfter {
    fn draw(dice: &mut Dice) -> Self {
        if dice.percent(30) {
            Self::Polls(dice.up_to(6))
        } else {
            Self::Time(Duration::from_micros(dice.up_to(80_000)))
        }
    }

    /// Polls a future until it has finished or must be dropped.
    async fn wait<T>(self, future: impl Future<Output = T>) -> Option<T> {
        let mut future = pin!(future);
        match self {
            Self::Time(time) => tokio::time::timeout(time, future).await.ok(),
            Self::Polls(polls) => {
                let mut left = polls;
                std::future::poll_fn(|context| {
                    if left == 0 {
                        return Poll::Ready(None);
                    }
                    left -= 1;
                    future.as_mut().poll(context).map(Some)
                })
                .await
            }
        }
    }
}

#[derive(Default, Debug)]
struct Counts {
    acquires_dropped: u32,
    releases_dropped: u32,
    finished: u32,
}

/// Acquires and releases a lease. Either may be dropped.
async fn turn(client: Client, name: String, drop_after: [DropAfter; 2]) -> Counts {
    let mut counts = Counts::default();
    let acquired: Option<Result<Lease, _>> = drop_after[0].wait(client.lease(name).ttl(TTL).acquire()).await;
    match acquired {
        None => counts.acquires_dropped = 1,
        Some(Err(_)) => counts.finished = 1,
        Some(Ok(lease)) => match drop_after[1].wait(lease.release()).await {
            None => counts.releases_dropped = 1,
            Some(_) => counts.finished = 1,
        },
    }
    counts
}

/// Drops futures at random times.
async fn drop_many(client: &Client, dice: &mut Dice, mut shake: impl FnMut(&mut Dice)) -> Counts {
    let mut total = Counts::default();
    while total.acquires_dropped + total.releases_dropped < DROPS {
        shake(dice);
        let mut turns = tokio::task::JoinSet::new();
        for _ in 0..AT_ONCE {
            let drop_after = [DropAfter::draw(dice), DropAfter::draw(dice)];
            turns.spawn(turn(client.clone(), format!("job:{}", dice.up_to(4)), drop_after));
        }
        while let Some(counts) = turns.join_next().await {
            let counts = counts.unwrap();
            total.acquires_dropped += counts.acquires_dropped;
            total.releases_dropped += counts.releases_dropped;
            total.finished += counts.finished;
        }
    }
    total
}

/// The locks and keys left on any endpoint, except the mark of tokens, client descriptions and the admission record.
async fn left_behind(endpoints: &MemoryEndpoints) -> Vec<String> {
    for server in endpoints.servers() {
        server.set_latency(Duration::ZERO..=Duration::ZERO);
        server.lose_requests(0);
        server.lose_answers(0);
    }
    let is_left =
        |key: &String| !["lh:fence:max", "lh:client:", "lh:member"].iter().any(|kept| key.starts_with(kept));
    let keys = endpoints.servers().iter().flat_map(MemoryServer::keys).filter(is_left);
    keys.chain(common::locked_names(endpoints).await).collect()
}

/// Drops futures in virtual time. If `lossy`, requests and replies get lost too. Locks whose release was lost
/// last for one TTL, or for as long as a place in the queue. Everything else must be gone once all replies
/// have arrived.
async fn ten_thousand(seed: u64, lossy: bool) {
    let endpoints = MemoryEndpoints::with_seed(3, seed).unwrap();
    for server in endpoints.servers() {
        server.set_latency(Duration::from_millis(1)..=Duration::from_millis(30));
        if lossy {
            server.lose_requests(5);
            server.lose_answers(5);
        }
    }
    let builder = Client::builder().memory(&endpoints).wait(Duration::from_millis(200));
    let client = common::connect(builder).await;
    // The client is still introducing the endpoints to each other.
    tokio::time::sleep(TTL / 2).await;
    let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    let before = tasks();
    // The first waiter starts one listener per endpoint, which remains.
    let listeners = endpoints.len();
    let mut dice = Dice::new(seed);
    let counts = drop_many(&client, &mut dice, |dice| {
        // Sometimes a server is paused, and handles its requests later.
        for server in endpoints.servers() {
            server.resume();
        }
        if dice.percent(20) {
            endpoints.servers()[usize::try_from(dice.up_to(2)).unwrap()].hang();
        }
    })
    .await;
    endpoints.servers().iter().for_each(MemoryServer::resume);
    tokio::time::sleep(if lossy { TTL } else { TTL / 2 }).await;
    assert_eq!(tasks(), before + listeners, "a task is left, seed {seed}");
    assert_eq!(left_behind(&endpoints).await, Vec::<String>::new(), "seed {seed}");
    assert_eq!(client.shutdown(Duration::ZERO).await, Vec::<String>::new());
    println!("seed {seed}, lossy {lossy}: {counts:?}, nothing left");
}

#[tokio::test(start_paused = true)]
#[ignore = "trial: make trials"]
async fn ten_thousand_drops_leave_nothing_before_any_ttl_is_over() {
    ten_thousand(1, false).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "trial: make trials"]
async fn ten_thousand_drops_on_a_lossy_network_leave_nothing_after_one_ttl() {
    ten_thousand(2, true).await;
}
