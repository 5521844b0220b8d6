//! Three readers or one writer. Everybody passes one gate, first come, first served, so readers cannot starve a writer.
//!
//! `cargo run -p leasehold --example readers_and_writers`

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client, Lease};
use tokio::sync::RwLock;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

async fn enter(locks: &Client, is_writer: bool) -> Result<Lease, AcquireError> {
    let _gate = locks.lease("index.gate").acquire().await?; // no reader enters while a writer waits here
    if is_writer {
        locks.lease("index.1").and("index.2").and("index.3").acquire().await
    } else {
        locks.lease("index").holders(3).acquire().await
    }
}

async fn read_forever(locks: Client, index: Arc<RwLock<()>>, time: Duration) -> Result<(), AcquireError> {
    loop {
        let _lease = enter(&locks, false).await?;
        let reading = index.try_read();
        assert!(reading.is_ok(), "a writer is at work");
        sleep(time).await;
    }
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt::init();
    let endpoints = MemoryEndpoints::with_seed(3, 1)?;
    let connect = || Client::builder().memory(&endpoints).connect();
    // This lock only detects an overlap.
    let index = Arc::new(RwLock::new(()));
    // More readers than slots, so that no slot is ever free.
    let mut readers = JoinSet::new();
    for number in 0..6 {
        let time = Duration::from_millis(1_500 + 170 * number);
        readers.spawn(read_forever(connect().await?, Arc::clone(&index), time));
    }
    let locks = connect().await?;
    for _ in 0..5 {
        sleep(Duration::from_secs(7)).await;
        let asked = Instant::now();
        let _lease = enter(&locks, true).await?;
        let _writing = index.try_write()?;
        println!("the writer waited for {:.1} s", asked.elapsed().as_secs_f64());
        sleep(Duration::from_secs(1)).await;
    }
    let ended = readers.try_join_next();
    assert!(ended.is_none(), "{ended:?}");
    Ok(())
}
