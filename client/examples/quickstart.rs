//! Acquires a lease, works under it, and releases it.
//!
//! `cargo run -p leasehold --example quickstart`

use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt::init();
    // In production: `.endpoints(["redis://10.0.0.1", "redis://10.0.0.2", "redis://10.0.0.3"])`.
    let endpoints = MemoryEndpoints::new(3)?;
    let ours = Client::builder().memory(&endpoints).connect().await?;
    let theirs = Client::builder().memory(&endpoints).connect().await?;

    let lease = ours.lease("nightly-report").acquire().await?;
    println!("we hold {:?}, renewed in the background, with token {}", lease.name(), lease.fencing_token());

    // Another client wants the same name. "Held" is a result, not a failure.
    match theirs.lease("nightly-report").try_acquire().await {
        Err(error @ AcquireError::Held { .. }) => println!("they do not get it: {error}"),
        other => return Err(format!("two holders of one name: {other:?}").into()),
    }

    // The other client waits while we release the lease. Dropping the lease would also release it, but
    // without a result.
    let waiting = theirs.lease("nightly-report").wait(Duration::from_secs(5)).acquire();
    let (released, next) = tokio::join!(lease.release(), waiting);
    released?;
    let next = next?;
    println!("they hold {:?} now, with token {}", next.name(), next.fencing_token());

    // Or do it all in one call: if the lease is lost, the work is dropped.
    next.release().await?;
    let outcome = ours.lease("nightly-report").run(|lease| async move { lease.fencing_token() }).await?;
    println!("work under a lease: {outcome:?}");
    Ok(())
}
