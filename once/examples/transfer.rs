//! A transfer between two accounts, under one lease on both.
//!
//! `cargo run -p leasehold-once --example transfer`

use leasehold::Client;
use leasehold::memory::MemoryEndpoints;
use leasehold_once::fence;
use sqlx::SqlitePool;

async fn transfer(locks: &Client, pool: &SqlitePool, cents: i64) -> Result<(), Box<dyn std::error::Error>> {
    let lease = locks.lease("account:7").and("account:2").acquire().await?;
    let mut tx = pool.begin().await?;
    for account in lease.each_name() {
        fence(&mut tx, account.name(), account.fencing_token()).await?;
    }
    let update = sqlx::query("UPDATE accounts SET cents = cents + $1 WHERE name = $2");
    update.bind(-cents).bind("account:7").execute(&mut *tx).await?;
    let update = sqlx::query("UPDATE accounts SET cents = cents + $1 WHERE name = $2");
    update.bind(cents).bind("account:2").execute(&mut *tx).await?;
    tx.commit().await?;
    // The money has moved, even if the lease was lost meanwhile. After an error, a caller would move it again.
    let _ = lease.release().await;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt::init();
    let locks = Client::builder().memory(&MemoryEndpoints::new(3)?).connect().await?;
    let pool = sqlx::sqlite::SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await?;
    sqlx::query("CREATE TABLE accounts (name TEXT, cents INTEGER)").execute(&pool).await?;
    sqlx::query("INSERT INTO accounts VALUES ('account:2', 0), ('account:7', 1000)").execute(&pool).await?;
    leasehold_once::create_tables(&pool).await?;

    transfer(&locks, &pool, 250).await?;
    let cents: Vec<i64> = sqlx::query_scalar("SELECT cents FROM accounts").fetch_all(&pool).await?;
    assert_eq!(cents, [250, 750]);
    println!("moved: {cents:?}");
    Ok(())
}
