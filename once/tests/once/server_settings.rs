//! Settings that an administrator makes for a whole database, and the effects of a failover.

use std::time::Duration;

use futures::future::{join_all, try_join_all};
use leasehold_once::{Key, Leases, Once, create_tables};
use leasehold_test_servers::PostgresServer;
use sqlx::postgres::PgPoolOptions;
use sqlx::{AssertSqlSafe, Executor, Pool, Postgres};

use crate::admin::patient;
use crate::databases::postgres;
use crate::payments::{Bank, Mood, Payments, order, written};

/// Changes a setting for new sessions, and returns a pool of such sessions.
async fn with(pool: &Pool<Postgres>, setting: &str) -> Pool<Postgres> {
    let database: String = sqlx::query_scalar("SELECT current_database()").fetch_one(pool).await.unwrap();
    pool.execute(AssertSqlSafe(format!("ALTER DATABASE {database} SET {setting}"))).await.unwrap();
    let options = sqlx::postgres::PgConnectOptions::clone(&pool.connect_options());
    PgPoolOptions::new().max_connections(8).min_connections(8).connect_with(options).await.unwrap()
}

/// The server does not flush its log on its own. Commits that nobody waited for are lost when it is killed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn what_was_answered_is_on_disk_also_with_asynchronous_commits() {
    let Some((_kept, _)) = postgres().await else { return };
    let mut server = tokio::task::spawn_blocking(PostgresServer::start).await.unwrap().unwrap();
    let bank = Bank::new(Mood::Charges);
    {
        let pool = PgPoolOptions::new().connect(&server.url()).await.unwrap();
        create_tables(&pool).await.unwrap();
        pool.execute("CREATE TABLE ledger (order_id TEXT NOT NULL, charge TEXT NOT NULL)").await.unwrap();
        pool.execute("ALTER SYSTEM SET wal_writer_delay = '10s'").await.unwrap();
        pool.execute("SELECT pg_reload_conf()").await.unwrap();
        let pool = with(&pool, "synchronous_commit = off").await;
        let once = Once::new(pool, Leases::database(), Payments::at(&bank));
        for id in ["1", "2", "3"] {
            once.run(Key::new(id), order(id, 100)).await.unwrap();
        }
    }
    let server =
        tokio::task::spawn_blocking(move || server.restart().map(|()| server)).await.unwrap().unwrap();
    let pool = PgPoolOptions::new().connect(&server.url()).await.unwrap();
    assert_eq!(written(&pool).await, (3, 3));
    let completed = "SELECT COUNT(*) FROM leasehold_once WHERE state = 'COMPLETED'";
    assert_eq!(sqlx::query_scalar::<_, i64>(completed).fetch_one(&pool).await.unwrap(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn serializable_transactions_that_are_stopped_begin_again_at_once() {
    let Some((_kept, direct)) = postgres().await else { return };
    let pool = with(&direct, "default_transaction_isolation = 'serializable'").await;
    // Longer than any instance waits for a connection on a busy machine.
    let leases = Leases::Database { ttl: Duration::from_secs(120) };
    let bank = Bank::new(Mood::Charges);
    let instances: Vec<_> = (0..4)
        // Requests that are left to the reconciler stay unfinished.
        .map(|_| Once::with_settings(pool.clone(), leases.clone(), Payments::at(&bank), patient()))
        .collect();
    let orders =
        (0..200).map(|number| {
            let (once, id) = (&instances[number % instances.len()], number.to_string());
            async move {
                once.run(Key::new(&id), order(&id, 100)).await.map(drop).map_err(|error| error.to_string())
            }
        });
    let failed: Vec<String> = join_all(orders).await.into_iter().filter_map(Result::err).collect();
    assert_eq!(failed, Vec::<String>::new());
    assert_eq!((bank.charged(), written(&direct).await), ((200, 200), (200, 200)));
}

/// Other work in it may take as long as a step.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn a_commit_may_wait_between_two_statements() {
    let Some((_kept, pool)) = postgres().await else { return };
    let limit =
        "ALTER TABLE ledger ADD max_idle TEXT DEFAULT current_setting('idle_in_transaction_session_timeout')";
    pool.execute(limit).await.unwrap();
    let once = Once::new(pool.clone(), Leases::database(), Payments::at(&Bank::new(Mood::Charges)));
    once.run(Key::new("7"), order("7", 100)).await.unwrap();
    let max_idle: String = sqlx::query_scalar("SELECT max_idle FROM ledger").fetch_one(&pool).await.unwrap();
    assert_eq!(max_idle, "30s");
}

/// While the database's address leads to a standby, the pool fills with connections that can never write.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn connections_that_only_read_leave_the_pool() {
    let Some((_kept, direct)) = postgres().await else { return };
    let pool = with(&direct, "default_transaction_read_only = on").await;
    let once = Once::new(pool.clone(), Leases::database(), Payments::at(&Bank::new(Mood::Charges)));
    let refused = once.run(Key::new("7"), order("7", 100)).await.unwrap_err().to_string();
    assert!(refused.contains("read-only"), "{refused}");
    // Fill the pool with read-only connections again.
    drop(try_join_all((0..8).map(|_| pool.acquire())).await.unwrap());
    // Connections return to the pool in separate tasks.
    let deadline = tokio::time::Instant::now() + Duration::from_secs(20);
    while pool.num_idle() < 8 {
        assert!(tokio::time::Instant::now() < deadline, "{pool:?}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let database: String = sqlx::query_scalar("SELECT current_database()").fetch_one(&direct).await.unwrap();
    let back = format!("ALTER DATABASE {database} RESET default_transaction_read_only");
    direct.execute(AssertSqlSafe(back)).await.unwrap();
    for id in ["7", "8", "9"] {
        assert_eq!(once.run(Key::new(id), order(id, 100)).await.unwrap(), format!("{id} paid"));
    }
}
