//! The service's own tables, on either database.

use std::str::FromStr as _;
use std::time::Duration;

use leasehold_once::OnceDb;
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::sqlite::{SqliteConnectOptions, SqliteJournalMode, SqlitePoolOptions, SqliteSynchronous};
use sqlx::{Pool, Postgres, Sqlite};

use super::Order;

/// The operations that payments need.
pub(crate) trait Ledger: OnceDb {
    /// Connects, and creates missing tables.
    fn open(url: &str) -> impl Future<Output = Result<Pool<Self>, sqlx::Error>> + Send;

    /// Records a payment.
    fn note(
        connection: &mut Self::Connection,
        order: &Order,
        charge: &str,
    ) -> impl Future<Output = Result<(), sqlx::Error>> + Send;

    /// Records that an order has reached a step.
    fn note_step(
        connection: &mut Self::Connection,
        order: &Order,
        step: &'static str,
    ) -> impl Future<Output = Result<(), sqlx::Error>> + Send;

    /// The charge of an order, if it is paid.
    fn charge_of(
        connection: &mut Self::Connection,
        order: &Order,
    ) -> impl Future<Output = Result<Option<String>, sqlx::Error>> + Send;

    /// Runs a query that returns one number.
    fn count(pool: &Pool<Self>, sql: &'static str) -> impl Future<Output = Result<u64, sqlx::Error>> + Send;
}

const TABLES: &str = "
    CREATE TABLE IF NOT EXISTS ledger (order_id TEXT NOT NULL, cents BIGINT NOT NULL, charge TEXT NOT NULL);
    CREATE INDEX IF NOT EXISTS ledger_order ON ledger (order_id);
    CREATE TABLE IF NOT EXISTS steps (order_id TEXT NOT NULL, step TEXT NOT NULL);
";

macro_rules! ledger {
    ($database:ty, $url:ident => $pool:expr) => {
        impl Ledger for $database {
            async fn open($url: &str) -> Result<Pool<Self>, sqlx::Error> {
                let pool = $pool.await?;
                leasehold_once::create_tables(&pool).await?;
                // Only create tables if they are missing, because this locks tables that are in use. Two
                // instances may do this at the same time, so try twice.
                for _ in 0..2 {
                    if Self::count(&pool, "SELECT COUNT(*) FROM ledger WHERE order_id = ''").await.is_ok() {
                        break;
                    }
                    drop(sqlx::raw_sql(TABLES).execute(&pool).await);
                }
                Ok(pool)
            }

            async fn note(
                connection: &mut Self::Connection,
                order: &Order,
                charge: &str,
            ) -> Result<(), sqlx::Error> {
                sqlx::query("INSERT INTO ledger (order_id, cents, charge) VALUES ($1, $2, $3)")
                    .bind(&order.id)
                    .bind(i64::from(order.price()))
                    .bind(charge)
                    .execute(connection)
                    .await
                    .map(drop)
            }

            async fn note_step(
                connection: &mut Self::Connection,
                order: &Order,
                step: &'static str,
            ) -> Result<(), sqlx::Error> {
                sqlx::query("INSERT INTO steps (order_id, step) VALUES ($1, $2)")
                    .bind(&order.id)
                    .bind(step)
                    .execute(connection)
                    .await
                    .map(drop)
            }

            async fn charge_of(
                connection: &mut Self::Connection,
                order: &Order,
            ) -> Result<Option<String>, sqlx::Error> {
                sqlx::query_scalar("SELECT charge FROM ledger WHERE order_id = $1 LIMIT 1")
                    .bind(&order.id)
                    .fetch_optional(connection)
                    .await
            }

            async fn count(pool: &Pool<Self>, sql: &'static str) -> Result<u64, sqlx::Error> {
                sqlx::query_scalar::<_, i64>(sql).fetch_one(pool).await.map(i64::unsigned_abs)
            }
        }
    };
}

ledger!(Sqlite, url => {
    let options = SqliteConnectOptions::from_str(url)?
        .create_if_missing(true)
        .journal_mode(SqliteJournalMode::Wal)
        .synchronous(SqliteSynchronous::Normal)
        .busy_timeout(Duration::from_secs(20));
    SqlitePoolOptions::new().max_connections(8).connect_with(options)
});

ledger!(Postgres, url => {
    let options = PgConnectOptions::from_str(url)?;
    PgPoolOptions::new().max_connections(24).acquire_timeout(Duration::from_secs(5)).connect_with(options)
});
