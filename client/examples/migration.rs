//! Migrates from `SET NX PX` to leasehold while both versions of a service are running.
//!
//! `cargo run -p leasehold --example migration`

use std::time::Duration;

use leasehold::Client;
use leasehold::memory::{MemoryEndpoints, MemoryServer};

const TTL: Duration = Duration::from_secs(10);

/// The old version's lock.
struct OldLock(MemoryServer);

impl OldLock {
    fn lock(&self, order: &str, owner: &str) -> bool {
        self.0.set_nx_px(&format!("lock:{order}"), owner, TTL)
    }

    fn unlock(&self, order: &str, owner: &str) {
        let key = format!("lock:{order}");
        if self.0.get(&key).as_deref() == Some(owner) {
            self.0.del(&key);
        }
    }
}

/// The new version, as long as old instances may be running.
async fn pay(locks: &Client, old: &OldLock, order: &str) -> Result<bool, leasehold::AcquireError> {
    let lease = locks.lease(format!("pay:{order}")).acquire().await?;
    let owner = lease.fencing_token().to_string();
    if !old.lock(order, &owner) {
        return Ok(false); // an old instance works on it: try again later
    }
    println!("paying {order}"); // check the ledger first, as the old version does
    old.unlock(order, &owner);
    Ok(true)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt::init();
    let endpoints = MemoryEndpoints::new(3)?;
    let locks = Client::builder().memory(&endpoints).connect().await?;
    let old_redis = MemoryEndpoints::new(1)?.server(0).cloned().ok_or("one server")?;
    let old = OldLock(old_redis);

    assert!(old.lock("a7", "an old instance"));
    assert!(!pay(&locks, &old, "a7").await?, "paid by both versions at once");
    old.unlock("a7", "an old instance");
    assert!(pay(&locks, &old, "a7").await?);
    Ok(())
}
