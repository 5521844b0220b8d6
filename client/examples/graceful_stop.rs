//! A leader that is told to stop finishes its step, and hands its term to the next instance at once.
//!
//! `cargo run -p leasehold --example graceful_stop`

use std::error::Error;
use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client, LeaseHandle};
use tokio::time::{Instant, sleep};

const STEP: Duration = Duration::from_secs(3);

async fn relay(locks: Client, term: LeaseHandle) -> Result<(), AcquireError> {
    sleep(STEP).await;
    let _account = locks.lease("account:7").acquire().await?; // this works during the stop, too
    println!("a step with token {}", term.fencing_token());
    Ok(())
}

/// In production, `stop` waits for SIGTERM, as in the example `web_service`.
async fn serve(locks: Client, stop: impl Future<Output = ()>) -> Result<(), AcquireError> {
    let shared = locks.clone();
    let leader = locks.elect("relay").lead(move |term| relay(shared.clone(), term), Duration::ZERO, None)?;
    stop.await;
    leader.stop().await;
    locks.shutdown(Duration::from_secs(5)).await;
    Ok(())
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt::init();
    let endpoints = MemoryEndpoints::with_seed(3, 1)?;
    let connect = || Client::builder().memory(&endpoints).connect();
    let begun = Instant::now();
    let leader = tokio::spawn(serve(connect().await?, sleep(STEP + STEP / 2)));
    sleep(STEP).await;
    let took_over = connect().await?.elect("relay").run(async |_| begun.elapsed()).await?;
    let gap = took_over.checked_sub(2 * STEP).ok_or("the second step was cut off")?;
    println!("the next leader began {gap:?} after the last step");
    assert!(gap < Duration::from_millis(100));
    Ok(leader.await??)
}
