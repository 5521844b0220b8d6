//! Plays several names, slots and schedules in all their combinations, with dropped futures and faults. These live
//! outside the engine, where the simulator does not see them. Time is virtual, and a seed determines each run.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::memory::{MemoryEndpoints, MemoryServer};
use leasehold::{AcquireError, Client, Lease, LeaseHandle, LeaseRequest};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::common::{self, Dice};

const SEEDS: u64 = 64;
const SLOTS: u16 = 3;
const TTL: Duration = Duration::from_secs(2);
const PERIOD: Duration = Duration::from_secs(3_600);
/// Longer than any quarantine.
const WAIT: Duration = Duration::from_secs(60);

/// Which features the callers of a run use. The low bits of its seed say so.
#[derive(Clone, Copy, Debug)]
struct Mix {
    has_two_names: bool,
    has_slots: bool,
    is_scheduled: bool,
    drops_futures: bool,
}

impl Mix {
    const fn of(seed: u64) -> Self {
        Self {
            // Slots exclude several names.
            has_two_names: seed & 3 == 1,
            has_slots: seed & 2 != 0,
            is_scheduled: seed & 4 != 0,
            drops_futures: seed & 8 != 0,
        }
    }

    const fn holders(self) -> u16 {
        if self.has_slots { SLOTS } else { 1 }
    }

    /// Callers take two names in either order, unless the first one identifies their job.
    fn request(self, client: &Client, is_reversed: bool) -> LeaseRequest {
        let is_reversed = is_reversed && self.has_two_names && !self.is_scheduled;
        let [first, second] = if is_reversed { ["b", "a"] } else { ["a", "b"] };
        let request = client.lease(first).holders(self.holders()).ttl(TTL).wait(WAIT);
        let request = if self.has_two_names { request.and(second) } else { request };
        if self.is_scheduled { request.min_interval(PERIOD) } else { request }
    }
}

/// The latest lease on each name.
#[derive(Default)]
struct Grants {
    latest: BTreeMap<String, LeaseHandle>,
    count: u16,
}

impl Grants {
    fn record(&mut self, seed: u64, lease: &Lease) {
        self.count += 1;
        assert_eq!(lease.each_name().count(), 1 + usize::from(Mix::of(seed).has_two_names), "seed {seed}");
        for handle in lease.each_name() {
            let token = handle.fencing_token();
            if let Some(earlier) = self.latest.insert(handle.name().to_owned(), handle) {
                assert!(!earlier.is_valid(), "seed {seed}: two holders of {earlier:?}");
                assert!(earlier.fencing_token() < token, "seed {seed}: {token} after {earlier:?}");
            }
        }
    }
}

async fn connect(endpoints: &MemoryEndpoints) -> Client {
    Client::builder().memory(endpoints).connect().await.unwrap()
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Requests the lease a few times, and holds it for up to a TTL.
async fn call(seed: u64, client: Client, mut dice: Dice, grants: Arc<Mutex<Grants>>) {
    let mix = Mix::of(seed);
    for _ in 0..3 {
        sleep(ms(dice.up_to(1_000))).await;
        let is_dropped = mix.drops_futures && dice.percent(50);
        let patience = if is_dropped { ms(dice.up_to(60)) } else { 2 * WAIT };
        match timeout(patience, mix.request(&client, dice.percent(50)).acquire()).await {
            Ok(Ok(lease)) => {
                grants.lock().unwrap().record(seed, &lease);
                sleep(ms(dice.up_to(2_000))).await;
                // The fault may have cost the lease.
                let _ = lease.release().await;
            }
            Ok(Err(AcquireError::AlreadyStarted { .. })) => assert!(mix.is_scheduled, "seed {seed}"),
            Ok(Err(error)) => panic!("seed {seed}, {mix:?}: {error}"),
            Err(_) => assert!(is_dropped, "seed {seed}, {mix:?}: the wait has no end"),
        }
    }
}

/// A fault that loses no data, so that the records of starts remain.
async fn disturb(servers: &[MemoryServer], dice: &mut Dice) {
    sleep(ms(dice.up_to(2_000))).await;
    let server = &servers[usize::try_from(dice.up_to(2)).unwrap()];
    let lasts = ms(dice.up_to(5_000));
    match dice.up_to(2) {
        0 => {
            server.hang();
            sleep(lasts).await;
            server.resume();
        }
        1 => {
            server.disconnect();
            sleep(lasts).await;
            server.reconnect();
        }
        _ => server.restart(),
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "trial: make trials"]
async fn every_combination_excludes_serves_all_callers_and_leaves_no_lock() {
    for seed in 0..SEEDS {
        let (mix, mut dice) = (Mix::of(seed), Dice::new(seed));
        let endpoints = MemoryEndpoints::with_seed(3, seed).unwrap();
        endpoints.servers().iter().for_each(|server| server.set_latency(ms(0)..=ms(5)));
        let grants = Arc::<Mutex<Grants>>::default();
        let (mut clients, mut callers) = (Vec::new(), JoinSet::new());
        for _ in 0..3 {
            clients.push(connect(&endpoints).await);
        }
        for client in clients.iter().chain(&clients) {
            callers.spawn(call(seed, client.clone(), Dice::new(dice.up_to(1 << 32)), Arc::clone(&grants)));
        }
        disturb(endpoints.servers(), &mut dice).await;
        callers.join_all().await;

        let count = grants.lock().unwrap().count;
        // A future that is dropped while it records its start may use that start up.
        match (mix.is_scheduled, mix.drops_futures) {
            (true, false) => assert_eq!(count, mix.holders(), "seed {seed}, {mix:?}"),
            (true, true) => assert!(count <= mix.holders(), "seed {seed}, {mix:?}: {count} starts"),
            (false, _) => assert!(count > 0, "seed {seed}, {mix:?}"),
        }
        // The clients still run, so a lock that they had forgotten to release would be renewed.
        sleep(WAIT).await;
        assert_eq!(common::locked_names(&endpoints).await, [""; 0], "seed {seed}, {mix:?}");
    }
}

/// The caller waits for all slots, and gets them at the same moment.
#[tokio::test(start_paused = true)]
async fn a_job_that_gets_several_slots_at_once_uses_up_one_start() {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let (client, other) = (connect(&endpoints).await, connect(&endpoints).await);
    endpoints.servers().iter().for_each(|server| server.set_latency(ms(5)..=ms(5)));
    let all = other.lease("job.1").and("job.2").and("job.3").acquire().await.unwrap();
    let request = client.lease("job").holders(SLOTS).min_interval(PERIOD).wait(WAIT);
    let waiting = tokio::spawn(request.clone().acquire());
    sleep(ms(300)).await;
    all.release().await.unwrap();
    let mut leases = vec![waiting.await.unwrap().unwrap()];
    for _ in 1..SLOTS {
        leases.push(request.clone().acquire().await.unwrap());
    }
    let refused = request.try_acquire().await.unwrap_err();
    assert!(matches!(refused, AcquireError::AlreadyStarted { .. }), "{refused}");
}
