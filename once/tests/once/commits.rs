//! Transactions that are on disk, although their commit failed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use leasehold_once::{
    CallError, DatabaseWork, Failure, InSteps, Key, Leases, Once, Outcome, StepId, Steps, Tx, Work,
    create_tables,
};
use leasehold_test_servers::{PgBouncer, PoolMode, PostgresServer, Tool};
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::{Executor as _, Pool, Postgres};

/// Makes the commit of this transaction wait for a standby that does not exist. The transaction is on disk by
/// then.
async fn wait_for_standby(tx: &mut Tx<'_, Postgres>) -> Result<(), sqlx::Error> {
    (**tx).execute("SET LOCAL synchronous_commit = 'on'").await.map(drop)
}

/// Refunds of one payment, in cents.
struct Refunds {
    calls: Arc<AtomicU32>,
}

impl Steps<Postgres> for Refunds {
    const NAME: &'static str = "refunds";
    const ID_MEMORY: Duration = Duration::from_secs(24 * 3_600);
    type Request = i64;
    type Effect = String;
    type Answer = String;

    async fn reserve(&self, tx: &mut Tx<'_, Postgres>, cents: &i64) -> Outcome<()> {
        let take = "UPDATE payment SET refundable = refundable - $1 WHERE refundable >= $1";
        if sqlx::query(take).bind(cents).execute(&mut **tx).await?.rows_affected() == 0 {
            return Err(Failure::refused("more than was paid"));
        }
        Ok(wait_for_standby(tx).await?)
    }

    async fn act(&self, _: &StepId, _: &i64) -> Result<String, CallError> {
        self.calls.fetch_add(1, Ordering::Relaxed);
        Ok("re_1".to_owned())
    }

    async fn settle(&self, _: &mut Tx<'_, Postgres>, _: &i64, refund: &String) -> Outcome<String> {
        Ok(format!("refunded with {refund}"))
    }
}

struct Orders;

impl DatabaseWork<Postgres> for Orders {
    const NAME: &'static str = "orders";
    type Request = i64;
    type Answer = i64;

    async fn commit(&self, tx: &mut Tx<'_, Postgres>, cents: &i64) -> Outcome<i64> {
        sqlx::query("INSERT INTO payment VALUES ($1)").bind(cents).execute(&mut **tx).await?;
        wait_for_standby(tx).await?;
        Ok(*cents)
    }
}

/// Runs a request, and ends the server's session when its transaction is on disk. Only the pooler is left to
/// answer.
async fn lose_commit<W: Work<Postgres, Request = i64>>(
    direct: &Pool<Postgres>,
    pooled: &Pool<Postgres>,
    work: W,
) -> W::Answer {
    let once = Once::new(pooled.clone(), Leases::database(), work);
    let running = tokio::spawn(async move { once.run(Key::new("1"), 600).await });
    let end = "SELECT COUNT(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND datname = current_database()";
    while sqlx::query_scalar::<_, i64>(end).fetch_one(direct).await.unwrap() == 0 {
        assert!(!running.is_finished(), "no commit waits: {:?}", running.await.unwrap().map(drop));
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    running.await.unwrap().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn what_a_pooler_does_not_know_is_read_from_the_record() {
    let Some(_) = Tool::Postgres.or_skip().and_then(|_| Tool::PgBouncer.or_skip()) else { return };
    let servers = tokio::task::spawn_blocking(|| {
        let server = PostgresServer::start().unwrap();
        let bouncer = PgBouncer::start(&server, PoolMode::Transaction, 5).unwrap();
        (server, bouncer)
    });
    let (server, bouncer) = servers.await.unwrap();
    let setup = Pool::<Postgres>::connect(&server.url()).await.unwrap();
    create_tables(&setup).await.unwrap();
    for sql in [
        "CREATE TABLE payment (refundable BIGINT NOT NULL)",
        "INSERT INTO payment VALUES (1000)",
        "ALTER DATABASE postgres SET synchronous_commit = 'local'",
        "ALTER SYSTEM SET synchronous_standby_names = 'nobody'",
        "SELECT pg_reload_conf()",
    ] {
        setup.execute(sql).await.unwrap();
    }
    let direct = Pool::<Postgres>::connect(&server.url()).await.unwrap();
    let options = PgConnectOptions::clone(&direct.connect_options());
    let options = options.port(bouncer.port()).statement_cache_capacity(0);
    let pooled = PgPoolOptions::new().max_connections(4).connect_with(options).await.unwrap();

    let calls = Arc::default();
    let refunds = InSteps(Refunds { calls: Arc::clone(&calls) });
    assert_eq!(lose_commit(&direct, &pooled, refunds).await, "refunded with re_1");
    assert_eq!(lose_commit(&direct, &pooled, Orders).await, 600);
    let rows = sqlx::query_scalar::<_, i64>("SELECT refundable FROM payment ORDER BY 1").fetch_all(&direct);
    assert_eq!((calls.load(Ordering::Relaxed), rows.await.unwrap()), (1, vec![400, 600]));
}
