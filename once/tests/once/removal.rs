//! Several instances remove expired records at the same time.

use std::time::Duration;

use leasehold_once::{Leases, Once, Settings};
use sqlx::{AssertSqlSafe, Pool, Postgres};
use tokio::time::{Instant, sleep};

use crate::databases::postgres;
use crate::payments::{Bank, Mood, Payments};

async fn write_expired(pool: &Pool<Postgres>, count: u32) {
    let rows = format!(
        "INSERT INTO leasehold_once
             (work, scope, key, signature, lease, request, state, token, leased_until_ms, created_at_ms, due_at_ms, expires_at_ms)
         SELECT 'payments', '', md5(n::text), '', '', '{{}}', 'COMPLETED', 1, 0, 0, 0, 1 FROM generate_series(1, {count}) AS n"
    );
    sqlx::query(AssertSqlSafe(rows)).execute(pool).await.unwrap();
}

async fn wait_until_left(pool: &Pool<Postgres>, count: i64, within: Duration) {
    let deadline = Instant::now() + within;
    loop {
        let left = sqlx::query_scalar("SELECT COUNT(*) FROM leasehold_once WHERE request <> ''");
        let left: i64 = left.fetch_one(pool).await.unwrap();
        if left == count {
            return;
        }
        assert!(Instant::now() < deadline, "{left} are left");
        sleep(Duration::from_millis(50)).await;
    }
}

fn instances(pool: &Pool<Postgres>) -> Vec<Once<Postgres, Payments>> {
    let mut settings = Settings::default();
    settings.reconcile_every = Duration::from_millis(20);
    let instance = |_| {
        let payments = Payments::at(&Bank::new(Mood::Charges));
        Once::with_settings(pool.clone(), Leases::database(), payments, settings.clone())
    };
    (0..4).map(instance).collect()
}

/// Two instances that each wait for a row of the other would deadlock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn nobody_waits_for_a_row_that_another_one_removes() {
    let Some((_kept, pool)) = postgres().await else { return };
    write_expired(&pool, 2_000).await;
    let mut other = pool.begin().await.unwrap();
    sqlx::query("SELECT key FROM leasehold_once ORDER BY key LIMIT 3 FOR UPDATE")
        .execute(&mut *other)
        .await
        .unwrap();
    let _running = instances(&pool);
    wait_until_left(&pool, 3, Duration::from_secs(60)).await;
    other.rollback().await.unwrap();
    wait_until_left(&pool, 0, Duration::from_secs(60)).await;
    let keys: i64 = sqlx::query_scalar("SELECT COUNT(*) FROM leasehold_once").fetch_one(&pool).await.unwrap();
    assert_eq!(keys, 2_000);
}

mod long {
    use super::*;

    #[ignore = "long: make long"]
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_million_expired_records_are_removed_without_a_deadlock() {
        let Some((_kept, pool)) = postgres().await else { return };
        write_expired(&pool, 1_000_000).await;
        let _running = instances(&pool);
        wait_until_left(&pool, 0, Duration::from_secs(600)).await;
        let deadlocks = "SELECT deadlocks FROM pg_stat_database WHERE datname = current_database()";
        assert_eq!(sqlx::query_scalar::<_, i64>(deadlocks).fetch_one(&pool).await.unwrap(), 0);
    }
}
