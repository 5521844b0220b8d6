//! Creates a database for each test, and waits for what happens in it.

use std::str::FromStr as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use leasehold_test_servers::{PostgresServer, Tool};
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::sqlite::{SqliteConnectOptions, SqliteJournalMode, SqlitePoolOptions, SqliteSynchronous};
use sqlx::{Pool, Postgres, Sqlite};

/// Defines each test for both databases. In its body, `Db` is the database.
macro_rules! on_both_databases {
    ($(async fn $name:ident($pool:ident) $body:block)+) => {
        mod sqlite {
            #[allow(unused_imports, reason = "not every test names it")]
            use super::*;
            #[allow(dead_code, reason = "not every test names it")]
            type Db = sqlx::Sqlite;
            $(
                #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
                async fn $name() {
                    let (_kept, $pool) = $crate::databases::sqlite().await;
                    $body
                }
            )+
        }
        mod postgres {
            #[allow(unused_imports, reason = "not every test names it")]
            use super::*;
            #[allow(dead_code, reason = "not every test names it")]
            type Db = sqlx::Postgres;
            $(
                #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
                #[ignore = "needs PostgreSQL: make test-once"]
                async fn $name() {
                    let Some((_kept, $pool)) = $crate::databases::postgres().await else { return };
                    $body
                }
            )+
        }
    };
}
pub(crate) use on_both_databases;

/// Makes all requests this many minutes older.
macro_rules! pass_minutes {
    ($pool:ident, $minutes:expr) => {
        let older = "UPDATE leasehold_once
            SET created_at_ms = created_at_ms - $1, due_at_ms = due_at_ms - $1, expires_at_ms = expires_at_ms - $1";
        sqlx::query(older).bind(60_000_i64 * $minutes).execute(&$pool).await.unwrap();
    };
}
pub(crate) use pass_minutes;

/// Makes all requests this many hours older.
macro_rules! pass_hours {
    ($pool:ident, $hours:expr) => {
        $crate::databases::pass_minutes!($pool, 60 * $hours);
    };
}
pub(crate) use pass_hours;

/// Waits until a query returns this number.
macro_rules! until_count {
    ($pool:ident, $query:expr, $count:expr) => {
        let deadline = tokio::time::Instant::now() + std::time::Duration::from_secs(60);
        loop {
            let found: i64 = sqlx::query_scalar($query).fetch_one(&$pool).await.unwrap();
            if found == $count {
                break;
            }
            assert!(tokio::time::Instant::now() < deadline, "{}: {found}", $query);
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
}
pub(crate) use until_count;

pub(crate) async fn until_a_lock_is_awaited(pool: &Pool<Postgres>) {
    let waiting = "SELECT COUNT(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND datname = current_database()";
    while sqlx::query_scalar::<_, i64>(waiting).fetch_one(pool).await.unwrap() == 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

const TABLES: &str = "CREATE TABLE ledger (order_id TEXT NOT NULL, charge TEXT NOT NULL)";

/// A new database file with this crate's tables and a ledger.
pub(crate) async fn sqlite() -> (tempfile::TempDir, Pool<Sqlite>) {
    let dir = tempfile::tempdir().unwrap();
    let options = SqliteConnectOptions::new()
        .filename(dir.path().join("once.db"))
        .create_if_missing(true)
        .journal_mode(SqliteJournalMode::Wal)
        // The data of a test is not worth waiting for the disk.
        .synchronous(SqliteSynchronous::Off);
    let pool = SqlitePoolOptions::new().max_connections(8).connect_with(options).await.unwrap();
    leasehold_once::create_tables(&pool).await.unwrap();
    sqlx::query(TABLES).execute(&pool).await.unwrap();
    (dir, pool)
}

static DATABASES: AtomicU32 = AtomicU32::new(0);

/// A new database on the shared server. `None`, with a message, if PostgreSQL is not installed.
pub(crate) async fn postgres() -> Option<(Arc<PostgresServer>, Pool<Postgres>)> {
    Tool::Postgres.or_skip()?;
    let server = tokio::task::spawn_blocking(PostgresServer::shared).await.unwrap().unwrap();
    let name = format!("test_{}", DATABASES.fetch_add(1, Ordering::Relaxed));
    let admin = PgPoolOptions::new().max_connections(1).connect(&server.url()).await.unwrap();
    sqlx::raw_sql(sqlx::AssertSqlSafe(format!("CREATE DATABASE {name}"))).execute(&admin).await.unwrap();
    admin.close().await;
    let options = PgConnectOptions::from_str(&server.url()).unwrap().database(&name);
    let pool = PgPoolOptions::new().max_connections(16).connect_with(options).await.unwrap();
    leasehold_once::create_tables(&pool).await.unwrap();
    sqlx::query(TABLES).execute(&pool).await.unwrap();
    Some((server, pool))
}
