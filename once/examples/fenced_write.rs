//! Slow work on rows of one database. The token is registered before anything is read, and checked again
//! before the write.
//!
//! `cargo run -p leasehold-once --example fenced_write`

use leasehold::memory::MemoryEndpoints;
use leasehold::{Client, Lease};
use leasehold_once::fence;
use sqlx::SqlitePool;

async fn pay_interest(pool: &SqlitePool, lease: &Lease, year: i64) -> Result<(), Box<dyn std::error::Error>> {
    let mut tx = pool.begin().await?;
    fence(&mut tx, "account:7", lease.fencing_token()).await?; // first, before anything is read
    let account = sqlx::query_as("SELECT cents, paid_year FROM accounts WHERE id = 7");
    let (cents, paid_year): (i64, i64) = account.fetch_one(&mut *tx).await?;
    tx.commit().await?;
    if year <= paid_year {
        return Ok(()); // an earlier holder has done it
    }
    if year > paid_year + 1 {
        return Err("pay the earlier years first".into());
    }

    let interest = cents / 100; // slow work, under the lease

    let mut tx = pool.begin().await?;
    fence(&mut tx, "account:7", lease.fencing_token()).await?; // refuses a stale holder
    let update = sqlx::query("UPDATE accounts SET cents = cents + $1, paid_year = $2 WHERE id = 7");
    update.bind(interest).bind(year).execute(&mut *tx).await?;
    tx.commit().await?;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt::init();
    let locks = Client::builder().memory(&MemoryEndpoints::new(3)?).connect().await?;
    let pool = sqlx::sqlite::SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await?;
    sqlx::query("CREATE TABLE accounts (id INTEGER, cents INTEGER, paid_year INTEGER)")
        .execute(&pool)
        .await?;
    sqlx::query("INSERT INTO accounts VALUES (7, 10000, 2025)").execute(&pool).await?;
    leasehold_once::create_tables(&pool).await?;

    let stale = locks.lease("account:7").acquire().await?;
    let old_token = stale.fencing_token();
    stale.release().await?;
    let lease = locks.lease("account:7").acquire().await?;
    assert!(pay_interest(&pool, &lease, 2027).await.is_err());
    for year in [2026, 2027, 2026] {
        pay_interest(&pool, &lease, year).await?; // the repetition changes nothing
    }
    let cents: i64 = sqlx::query_scalar("SELECT cents FROM accounts").fetch_one(&pool).await?;
    assert_eq!(cents, 10_201);

    let mut tx = pool.begin().await?;
    let late = fence(&mut tx, "account:7", old_token).await;
    println!("a holder that comes too late: {}", late.expect_err("a later lease has registered"));
    Ok(())
}
