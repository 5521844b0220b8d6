//! PgBouncer in front of the database. Everything works, or the first call reports the reason.

use std::sync::Arc;

use futures::future::{join_all, try_join_all};
use leasehold_once::{Key, Leases, Once, create_tables};
use leasehold_test_servers::{PgBouncer, PoolMode, PostgresServer, Tool};
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::{Pool, Postgres};

use crate::databases::postgres;
use crate::payments::{Bank, Mood, Payments, order, written};

/// A pool for each instance, through a pooler with fewer sessions than the pools have connections.
async fn instances(direct: &Pool<Postgres>, bouncer: &PgBouncer, statements: usize) -> Vec<Pool<Postgres>> {
    let options = PgConnectOptions::clone(&direct.connect_options());
    let options = options.port(bouncer.port()).statement_cache_capacity(statements);
    let pool = |_| PgPoolOptions::new().max_connections(8).connect_with(options.clone());
    try_join_all((0..3).map(pool)).await.unwrap()
}

async fn pay_everything(direct: &Pool<Postgres>, instances: &[Pool<Postgres>]) {
    let bank = Bank::new(Mood::Charges);
    let instances: Vec<_> = instances
        .iter()
        .map(|pool| Once::new(pool.clone(), Leases::database(), Payments::at(&bank)))
        .collect();
    for round in 0..10 {
        let orders = (0..12).map(|number| {
            let (once, id) = (&instances[number % instances.len()], format!("{round}-{number}"));
            async move {
                assert_eq!(once.run(Key::new(&id), order(&id, 100)).await.unwrap(), format!("{id} paid"));
            }
        });
        join_all(orders).await;
    }
    assert_eq!((bank.charged(), written(direct).await), ((120, 120), (120, 120)));
}

async fn start(server: &Arc<PostgresServer>, mode: PoolMode, sessions: u32) -> PgBouncer {
    let server = Arc::clone(server);
    tokio::task::spawn_blocking(move || PgBouncer::start(&server, mode, sessions)).await.unwrap().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn in_transaction_mode_statements_are_not_kept() {
    let Some(_) = Tool::PgBouncer.or_skip() else { return };
    let Some((server, direct)) = postgres().await else { return };
    let bouncer = start(&server, PoolMode::Transaction, 5).await;
    let instances = instances(&direct, &bouncer, 0).await;
    create_tables(&instances[0]).await.unwrap();
    pay_everything(&direct, &instances).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn in_transaction_mode_kept_statements_are_refused_by_the_first_call() {
    let Some(_) = Tool::PgBouncer.or_skip() else { return };
    let Some((server, direct)) = postgres().await else { return };
    let bouncer = start(&server, PoolMode::Transaction, 5).await;
    for pool in instances(&direct, &bouncer, 100).await {
        let bank = Bank::new(Mood::Charges);
        let once = Once::new(pool.clone(), Leases::database(), Payments::at(&bank));
        let refused = once.run(Key::new("7"), order("7", 100)).await.unwrap_err().to_string();
        assert!(refused.contains("statement_cache_capacity(0)"), "{refused}");
        let refused = create_tables(&pool).await.unwrap_err().to_string();
        assert!(refused.contains("statement_cache_capacity(0)"), "{refused}");
        assert_eq!(bank.charged(), (0, 0));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn in_session_mode_nothing_changes() {
    let Some(_) = Tool::PgBouncer.or_skip() else { return };
    let Some((server, direct)) = postgres().await else { return };
    let bouncer = start(&server, PoolMode::Session, 100).await;
    pay_everything(&direct, &instances(&direct, &bouncer, 100).await).await;
}
