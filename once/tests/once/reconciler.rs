//! What the reconciler does with requests that are due.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use leasehold_once::{Key, Leases, Once, OnceDb, Settings, Tx, Work};
use sqlx::Pool;

use crate::databases::on_both_databases;
use crate::payments::{Bank, Mood, Payments, order, written};

/// More than the reconciler starts at once.
const REQUESTS: u32 = 100;

/// Records requests that are due, as a crashed instance would leave them.
macro_rules! record {
    ($pool:ident) => {
        let mut tx = $pool.begin().await.unwrap();
        for number in 0..REQUESTS {
            let id = number.to_string();
            Tx::<Db>::new(&mut tx).request::<Payments>(&Key::new(&id), &order(&id, 100)).await.unwrap();
        }
        tx.commit().await.unwrap();
    };
}

fn once<D: OnceDb>(pool: &Pool<D>, bank: &Arc<Bank>, every: Duration) -> Once<D, Payments>
where
    Payments: Work<D>,
{
    let mut settings = Settings::default();
    settings.reconcile_every = every;
    Once::with_settings(pool.clone(), Leases::database(), Payments::at(bank), settings)
}

/// Waits until the bank gets no more calls, and returns their number.
async fn calls(bank: &Bank) -> u32 {
    let mut count = 0;
    while let Ok(arrived) =
        tokio::time::timeout(Duration::from_secs(if count == 0 { 20 } else { 1 }), bank.arrived.acquire())
            .await
    {
        arrived.unwrap().forget();
        count += 1;
    }
    count
}

on_both_databases! {
    async fn a_request_whose_record_was_removed_does_not_run_again(pool) {
        record!(pool);
        let bank = Bank::slow();
        let once = once(&pool, &bank, Duration::from_secs(3_600));
        let reconciling = tokio::spawn({
            let once = once.clone();
            async move { once.reconcile().await.unwrap() }
        });
        let started = calls(&bank).await;
        assert!(started < REQUESTS);
        // Another instance has completed the others, and their records have expired.
        sqlx::query("DELETE FROM leasehold_once WHERE state = 'PENDING'").execute(&pool).await.unwrap();
        bank.may_answer.add_permits(1_000);
        assert_eq!(reconciling.await.unwrap(), u64::from(started));
        assert_eq!(bank.charged().0, started);
    }

    async fn calls_go_on_if_nobody_waits_for_their_result(pool) {
        record!(pool);
        let bank = Bank::slow();
        let once = once(&pool, &bank, Duration::from_secs(3_600));
        let mut reconciling = Box::pin(once.reconcile());
        let started = tokio::select! {
            ended = &mut reconciling => panic!("{ended:?}"),
            started = calls(&bank) => started,
        };
        drop(reconciling);
        bank.may_answer.add_permits(1_000);
        let all_written = async {
            while written::<Db>(&pool).await.0 < i64::from(started) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), all_written).await.expect("calls were interrupted");
    }

    async fn no_request_starts_after_a_shutdown(pool) {
        record!(pool);
        let bank = Bank::slow();
        let once = once(&pool, &bank, Duration::from_millis(10));
        let started = calls(&bank).await;
        let mut closing = pin!(once.shutdown(Duration::from_secs(60)));
        assert!(futures::poll!(&mut closing).is_pending());
        bank.may_answer.add_permits(1_000);
        assert!(closing.await);
        assert_eq!(once.reconcile().await.unwrap(), 0);
        assert!(started < REQUESTS);
        assert_eq!(bank.charged().0, started);
    }

    async fn requests_are_completed_while_expired_records_cannot_be_removed(pool) {
        let expired = "INSERT INTO leasehold_once
                (work, scope, key, signature, lease, request, state, token, leased_until_ms, created_at_ms, due_at_ms, expires_at_ms)
            VALUES ('payments', '', 'old', '', '', '{}', 'FAILED', 1, 0, 0, 0, 1)";
        let audit = "CREATE TABLE audit (work TEXT, scope TEXT, key TEXT,
            FOREIGN KEY (work, scope, key) REFERENCES leasehold_once (work, scope, key))";
        for sql in [expired, audit, "INSERT INTO audit VALUES ('payments', '', 'old')"] {
            sqlx::query(sql).execute(&pool).await.unwrap();
        }
        record!(pool);
        let bank = Bank::new(Mood::Charges);
        let _once = once(&pool, &bank, Duration::from_millis(50));
        let all = tokio::time::timeout(Duration::from_secs(20), bank.arrived.acquire_many(REQUESTS)).await;
        assert!(all.is_ok(), "{} of {REQUESTS} had their turn", bank.arrived.available_permits());
    }

    async fn requests_that_nobody_can_complete_keep_no_other_waiting(pool) {
        record!(pool);
        let bank = Bank::new(Mood::Speechless);
        let every = Duration::from_secs(3);
        let _once = once(&pool, &bank, every);
        let all = tokio::time::timeout(every * 3, bank.arrived.acquire_many(REQUESTS)).await;
        assert!(all.is_ok(), "{} of {REQUESTS} had their turn", bank.arrived.available_permits());
    }
}

/// Somebody builds an index, for example.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn requests_that_wait_for_a_locked_table_leave_connections_to_others() {
    let Some((_kept, pool)) = crate::databases::postgres().await else { return };
    type Db = sqlx::Postgres;
    record!(pool);
    let mut index = pool.begin().await.unwrap();
    sqlx::query("LOCK TABLE ledger IN SHARE MODE").execute(&mut *index).await.unwrap();
    let bank = Bank::new(Mood::Charges);
    let _once = once(&pool, &bank, Duration::from_millis(50));
    // All of them have been charged, and are to be written.
    bank.arrived.acquire_many(32).await.unwrap().forget();
    let query = sqlx::query_scalar::<_, i64>("SELECT COUNT(*) FROM leasehold_once").fetch_one(&pool);
    let answer = tokio::time::timeout(Duration::from_secs(5), query).await;
    assert_eq!(answer.expect("no connection was left").unwrap(), i64::from(REQUESTS));
    index.commit().await.unwrap();
}
