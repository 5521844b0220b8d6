//! Serves the metrics of leases and payments on `/metrics`, where `deploy/prometheus` scrapes them.
//!
//! `cargo run -p leasehold-once --example metrics -- 0.0.0.0:9464` uses the servers in `LEASEHOLD_ENDPOINTS`,
//! and runs until ctrl-C. Without an address, it prints the metrics once.

use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use leasehold::memory::MemoryEndpoints;
use leasehold::{Client, ClientBuilder};
use leasehold_once::{DatabaseWork, Key, Once, Outbox, Outcome, StdoutRelay, Tx};
use sqlx::Sqlite;

/// Orders that are only recorded. The README has an example that calls a bank.
struct Orders;

impl DatabaseWork<Sqlite> for Orders {
    const NAME: &'static str = "orders";
    type Request = u64;
    type Answer = u64;

    async fn commit(&self, _: &mut Tx<'_, Sqlite>, order: &u64) -> Outcome<u64> {
        Ok(*order)
    }
}

/// All metrics of this process.
async fn metrics(locks: Client, once: Once<Sqlite, Orders>) -> Result<String, StatusCode> {
    let payments = once.status().await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)?;
    Ok(format!("{}{payments}", locks.metrics()))
}

/// Generates some activity: one order a second, and a lease that is always held.
async fn work(locks: Client, once: Once<Sqlite, Orders>) -> Result<(), Box<dyn std::error::Error>> {
    let _lease = locks.lease("report").wait(Duration::from_secs(60)).acquire().await?;
    let mut order = 0;
    loop {
        once.run(Key::new(order.to_string()), order).await?;
        order += 1;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt::init();
    let address = std::env::args().nth(1);
    let builder = match &address {
        Some(_) => ClientBuilder::from_env()?,
        None => Client::builder().memory(&MemoryEndpoints::new(3)?),
    };
    let locks = builder.connect().await?;
    let pool = sqlx::sqlite::SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await?;
    leasehold_once::create_tables(&pool).await?;
    let once = Once::new(pool.clone(), locks.clone(), Orders);
    tokio::spawn(Outbox::new("orders", pool, locks.clone(), StdoutRelay).run());

    let Some(address) = address else {
        once.run(Key::new("first"), 7).await?;
        print!("{}", metrics(locks, once).await.map_err(|status| status.to_string())?);
        return Ok(());
    };
    let listener = tokio::net::TcpListener::bind(&address).await?;
    println!("http://{address}/metrics");
    let app = {
        let (locks, once) = (locks.clone(), once.clone());
        Router::new().route("/metrics", get(move || metrics(locks.clone(), once.clone())))
    };
    tokio::select! {
        served = async { axum::serve(listener, app).await } => Ok(served?),
        worked = work(locks, once) => worked,
    }
}
