//! What PostgreSQL reads for one request while there are many finished ones.

use std::time::Duration;

use leasehold_once::admin::Admin;
use leasehold_once::{Key, Leases, Once};
use sqlx::{Connection as _, PgConnection, Pool, Postgres};

use crate::admin::patient;
use crate::payments::{Bank, Mood, Payments, order};

const OLD: &str = "INSERT INTO leasehold_once
    (work, scope, key, signature, lease, request, state, token, leased_until_ms, created_at_ms, due_at_ms, expires_at_ms)
    SELECT 'payments', '', 'old-' || n, '', '', '{}', 'COMPLETED', 1, 0, 0, 0, 9e15 FROM generate_series(1, 20000) AS n";

/// Closes the pool and returns the only remaining connection. Connections report what they have read when
/// they end.
pub(crate) async fn connection_alone(pool: Pool<Postgres>) -> PgConnection {
    let options = pool.connect_options();
    pool.close().await;
    let mut connection = PgConnection::connect_with(&options).await.unwrap();
    let deadline = tokio::time::Instant::now() + Duration::from_secs(20);
    let others = "SELECT COUNT(*) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()";
    while sqlx::query_scalar::<_, i64>(others).fetch_one(&mut connection).await.unwrap() > 0 {
        assert!(tokio::time::Instant::now() < deadline, "connections stay open");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    connection
}

/// Until the next vacuum, the index of unfinished records has dead entries of finished ones.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn a_request_searches_no_record_but_its_own() {
    let Some((_kept, pool)) = crate::databases::postgres().await else { return };
    sqlx::query(OLD).execute(&pool).await.unwrap();
    sqlx::query("ANALYZE leasehold_once").execute(&pool).await.unwrap();

    let payments = Payments::at(&Bank::new(Mood::Charges));
    let once = Once::with_settings(pool.clone(), Leases::database(), payments, patient());
    assert_eq!(once.run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
    assert!(once.shutdown(Duration::from_secs(10)).await);

    let mut connection = connection_alone(pool).await;
    let scans = "SELECT idx_scan FROM pg_stat_user_indexes WHERE indexrelname = $1";
    let mut searched = async |index: &str| {
        sqlx::query_scalar::<_, i64>(scans).bind(index).fetch_one(&mut connection).await.unwrap()
    };
    assert!(searched("leasehold_once_pkey").await > 0);
    assert_eq!(searched("leasehold_once_due").await, 0);
}

/// PostgreSQL has no statistics for the hashes while the first large scope is erased.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn an_erasure_reads_no_hash_of_another_key() {
    let Some((_kept, pool)) = crate::databases::postgres().await else { return };
    sqlx::query("ALTER TABLE leasehold_once SET (autovacuum_enabled = off)").execute(&pool).await.unwrap();
    sqlx::query(sqlx::AssertSqlSafe(OLD.replace("'payments', ''", "'payments', 'sha256:erased'")))
        .execute(&pool)
        .await
        .unwrap();
    let once = Once::with_settings(
        pool.clone(),
        Leases::database(),
        Payments::at(&Bank::new(Mood::Charges)),
        patient(),
    );
    for id in ["7", "8"] {
        once.run(Key::scoped("alice", id), order(id, 100)).await.unwrap();
    }
    assert_eq!(Admin::new(pool.clone()).remove_scope("alice").await.unwrap().removed, 2);

    let mut connection = connection_alone(pool).await;
    let read =
        "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relname = 'leasehold_once'";
    let read: i64 = sqlx::query_scalar(read).fetch_one(&mut connection).await.unwrap();
    assert!(read < 1_000, "{read}");
}

/// Delivered events are kept, so there may be millions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn metrics_read_no_event_that_was_delivered() {
    let Some((_kept, pool)) = crate::databases::postgres().await else { return };
    let events = "INSERT INTO leasehold_outbox (topic, key, payload, created_at_ms, sent_at_ms, dead_at_ms)
        SELECT 'orders', '', '{}', 0, CASE WHEN n > 5 THEN 1 END, CASE WHEN n <= 2 THEN 1 END
        FROM generate_series(1, 20000) AS n";
    sqlx::query(events).execute(&pool).await.unwrap();
    sqlx::query("ANALYZE leasehold_outbox").execute(&pool).await.unwrap();
    let once = Once::new(pool.clone(), Leases::database(), Payments::at(&Bank::new(Mood::Charges)));
    let status = once.status().await.unwrap();
    assert_eq!((status.outbox_pending, status.outbox_dead), (3, 2));

    let mut connection = connection_alone(pool).await;
    let scans = "SELECT seq_tup_read FROM pg_stat_user_tables WHERE relname = 'leasehold_outbox'";
    assert_eq!(sqlx::query_scalar::<_, i64>(scans).fetch_one(&mut connection).await.unwrap(), 0);
}
