//! A nightly report that starts on every machine, but is written by only one.
//!
//! `cargo run -p leasehold --example report`

use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client, FencingToken, RunOutcome};

async fn write_report(token: FencingToken) -> std::io::Result<String> {
    Ok(format!("the report that was written under token {token}"))
}

async fn nightly(locks: &Client) -> Result<(), Box<dyn std::error::Error>> {
    let report = locks.lease("nightly-report").min_interval(Duration::from_secs(3_600));
    let report = report.wait(Duration::from_secs(60)); // restarted servers give no votes for 31 s
    let outcome = report.run_in_task(|lease| async move {
        // After a failure, the other instances get `RunFailed`.
        write_report(lease.fencing_token()).await.inspect_err(|_| lease.mark_failed())
    });
    match outcome.await {
        Ok(RunOutcome::Done { value, .. }) => println!("{}", value?),
        Ok(RunOutcome::Lost(reason)) => println!("the report may be unfinished: {reason}"),
        Err(AcquireError::AlreadyStarted { .. }) => println!("another instance has started it"),
        Err(error) => return Err(error.into()),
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
