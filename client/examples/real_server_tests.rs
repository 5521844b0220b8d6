//! Tests on real servers: each test gets a namespace of its own, so none waits for a quarantine or for another's lease.
//!
//! A reused namespace would keep its locks and its jobs' starts through `FLUSHALL`, and go into quarantine after a
//! restart. In a shell, export a new `LEASEHOLD_NAMESPACE`, and run `leasehold members new`. Do this only in tests,
//! because clients in different namespaces can hold the same name at the same time.
//!
//! `cargo run -p leasehold --example real_server_tests`

use std::error::Error;
use std::time::{Duration, Instant};

use leasehold::{Client, ClientBuilder, admin};
use leasehold_test_servers::RedisServers;

/// Only for tests: a service that declared its servers new at each start would disable the quarantine.
async fn fresh_locks(builder: ClientBuilder) -> Result<Client, Box<dyn Error>> {
    let builder = builder.namespace(format!("lh:test:{:x}", rand::random::<u64>()));
    admin::declare_new(builder.clone()).await?;
    Ok(builder.connect().await?)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt::init();
    // In your tests: the servers of `docker compose up`.
    let servers = RedisServers::start()?;
    let patience = Duration::from_secs(5);
    let builder =
        Client::builder().endpoints(servers.urls()).connect_timeout(patience).request_timeout(patience);
    let begun = Instant::now();
    for test in 0..50 {
        let locks = fresh_locks(builder.clone()).await?;
        // This fails during a quarantine, and if an earlier test still holds the name.
        let lease = locks.lease("order:7").try_acquire().await?;
        if test == 0 {
            std::mem::forget(lease);
        }
        // A test suite may empty the servers for its own data. That frees no lock.
        if test % 10 == 9 {
            servers.servers().iter().try_for_each(|server| server.command(&["FLUSHALL"]).map(drop))?;
        }
    }
    println!("50 tests in {:.1} s", begun.elapsed().as_secs_f64());
    Ok(())
}
