//! Losing a lease during work: the holder is notified before anybody else can get the lease.
//!
//! `cargo run -p leasehold --example loss_notice`

use std::time::{Duration, Instant};

use leasehold::Client;
use leasehold::memory::MemoryEndpoints;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt::init();
    let endpoints = MemoryEndpoints::new(3)?;
    let client = Client::builder().memory(&endpoints).connect().await?;
    let lease = client.lease("import").ttl(Duration::from_millis(500)).acquire().await?;
    println!("held, with {:?} to go unless renewed", lease.remaining());

    // Two of three endpoints disappear for good, so no renewal can succeed.
    for server in [0, 1].into_iter().filter_map(|index| endpoints.server(index)) {
        server.disconnect();
    }

    let mut rows = 0_u32;
    let reason = loop {
        tokio::select! {
            // A local timer that fires a few milliseconds early. It needs no reply from any endpoint.
            reason = lease.lost() => break reason,
            () = import_a_row() => rows += 1,
        }
    };
    println!(
        "stopped after {rows} rows, {:?} before the deadline: {reason}",
        lease.valid_until() - Instant::now()
    );

    // A loss is final, even if the endpoints return. Unfinished work must start again under a new lease.
    assert!(!lease.is_valid());
    Ok(())
}

async fn import_a_row() {
    tokio::time::sleep(Duration::from_millis(20)).await;
}
