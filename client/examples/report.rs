//! A nightly report that starts on every machine, but is written by only one.
//!
//! `cargo run -p leasehold --example report`

use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client, FencingToken, RunOutcome};

async fn write_report(token: FencingToken) -> String {
    format!("the report that was written under token {token}")
}

async fn nightly(locks: &Client) -> Result<(), AcquireError> {
    let report = locks.lease("nightly-report").min_interval(Duration::from_secs(3_600));
    let report = report.wait(Duration::from_secs(60)); // restarted servers give no votes for 31 s
    match report.run_in_task(|lease| async move { write_report(lease.fencing_token()).await }).await {
        Ok(RunOutcome::Done { value, .. }) => println!("{value}"),
        Ok(RunOutcome::Lost(reason)) => println!("the report may be unfinished: {reason}"),
        Err(AcquireError::AlreadyStarted { .. }) => println!("another instance has started it"),
        Err(error) => return Err(error),
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt::init();
    // In production: `.endpoints(["redis://10.0.0.1", "redis://10.0.0.2", "redis://10.0.0.3"])`.
    let locks = Client::builder().memory(&MemoryEndpoints::new(3)?).connect().await?;
    for _instance in 0..2 {
        nightly(&locks).await?;
    }
    Ok(())
}
