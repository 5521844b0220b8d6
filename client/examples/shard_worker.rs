//! Three instances share 400 shards, each up to a cap. When one stops, the others take its shards.
//!
//! `cargo run -p leasehold --example shard_worker`

use std::collections::HashMap;
use std::error::Error;
use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client, Lease};
use tokio::task::JoinHandle;
use tokio::time::sleep;

const SHARDS: u32 = 400;
/// Two instances must be able to hold all shards.
const CAP: usize = 200;

/// Works on up to `cap` shards at a time, and takes over those whose holder has gone.
async fn work_on_shards(locks: Client, cap: usize) {
    let mut held: HashMap<u32, JoinHandle<()>> = HashMap::new();
    loop {
        held.retain(|_, task| !task.is_finished());
        for shard in 0..SHARDS {
            if held.len() >= cap || held.contains_key(&shard) {
                continue;
            }
            match locks.lease(format!("shard:{shard}")).try_acquire().await {
                Ok(lease) => drop(held.insert(shard, tokio::spawn(hold(shard, lease)))),
                Err(AcquireError::Shutdown) => return,
                Err(error) if error.is_held() => {}
                Err(error) => {
                    tracing::warn!(shard, "no lease: {error}");
                    break;
                }
            }
        }
        sleep(Duration::from_secs(5)).await;
    }
}

async fn hold(shard: u32, lease: Lease) {
    tokio::select! {
        biased;
        _ = lease.lost() => {}
        () = work(shard, &lease) => {} // returns once `lease.is_shutting_down()`
    }
}

async fn work(shard: u32, lease: &Lease) {
    while !lease.is_shutting_down() {
        tracing::trace!(shard, token = lease.fencing_token().get(), "a step");
        sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<(), Box<dyn Error>> {
    let endpoints = MemoryEndpoints::with_seed(3, 1)?;
    let mut instances = Vec::new();
    for _ in 0..3 {
        let locks = Client::builder().memory(&endpoints).connect().await?;
        tokio::spawn(work_on_shards(locks.clone(), CAP));
        instances.push(locks);
        sleep(Duration::from_secs(3)).await;
    }
    let shares = || Vec::from_iter(instances.iter().map(|locks| locks.metrics().leases_held()));
    println!("shards of each instance: {:?}", shares());
    assert_eq!(shares(), [200, 200, 0]);

    instances[0].shutdown(Duration::from_secs(5)).await;
    sleep(Duration::from_secs(8)).await;
    println!("after the first has stopped: {:?}", shares());
    assert_eq!(shares(), [0, 200, 200]);
    Ok(())
}
