//! Creates a database for each test.

use std::str::FromStr as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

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
