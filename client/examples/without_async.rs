//! A lease in a program without async code: the program has a runtime of its own.
//!
//! `cargo run -p leasehold --example without_async`

use leasehold::memory::MemoryEndpoints;
use leasehold::{Client, ClientBuilder};

fn import(builder: ClientBuilder) -> Result<(), Box<dyn std::error::Error>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let locks = runtime.block_on(builder.connect())?;
    let lease = runtime.block_on(locks.lease("import").acquire())?;
    println!("importing: {}", lease.is_valid()); // ask again before each step
    runtime.block_on(lease.release())?;
    Ok(())
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt::init();
    // In production: `Client::builder().endpoints(...)`, whose leases are renewed on a thread of the client's.
    import(Client::builder().memory(&MemoryEndpoints::new(3)?))
}
