//! A new request is recorded in the transaction of its reservation.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::future::join_all;
use leasehold_once::{
    CallError, Failure, InSteps, Key, Leases, Once, OnceDb, Outcome, RunError, StepId, Steps, Tx, Work,
};
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::{Connection as _, Pool, Postgres};
use tokio::sync::Semaphore;

use crate::admin::patient;
use crate::databases::{on_both_databases, postgres};
use crate::plans::connection_alone;

/// A point in a step, where a test can hold the step.
struct Gate {
    passes: AtomicU32,
    arrived: Semaphore,
    open: Semaphore,
}

impl Default for Gate {
    fn default() -> Self {
        Self { passes: AtomicU32::new(0), arrived: Semaphore::new(0), open: Semaphore::new(1_000) }
    }
}

impl Gate {
    async fn pass(&self) {
        self.passes.fetch_add(1, Ordering::Relaxed);
        self.arrived.add_permits(1);
        self.open.acquire().await.unwrap().forget();
    }

    fn close(&self) {
        self.open.forget_permits(1_000);
    }

    async fn until_reached(&self) {
        self.arrived.acquire().await.unwrap().forget();
    }
}

/// How the reservation of an instance goes.
#[derive(Clone, Copy, Debug, Default)]
enum Reserves {
    #[default]
    Well,
    /// After a statement that fails in a savepoint.
    InSavepoints,
    /// It ignores an error, which aborts the transaction on PostgreSQL.
    Carelessly,
    /// It finds nothing to reserve by such an error.
    NothingAfterAnError,
    Nothing,
}

#[derive(Clone, Default)]
struct Sales {
    reserves: Reserves,
    reserved: Arc<Gate>,
    called: Arc<Gate>,
}

impl Sales {
    /// How often `reserve` and `act` have run.
    fn runs(&self) -> (u32, u32) {
        (self.reserved.passes.load(Ordering::Relaxed), self.called.passes.load(Ordering::Relaxed))
    }
}

macro_rules! sales {
    ($($database:ty),+) => {$(
        impl Steps<$database> for Sales {
            const NAME: &'static str = "sales";
            const ID_MEMORY: Duration = Duration::from_secs(24 * 3_600);
            type Request = ();
            type Effect = ();
            type Answer = ();

            async fn reserve(&self, tx: &mut Tx<'_, $database>, (): &()) -> Outcome<()> {
                let wrong = || sqlx::query("INSERT INTO ledger VALUES (NULL, NULL)");
                sqlx::query("INSERT INTO ledger VALUES ('7', 'reserved')").execute(&mut **tx).await?;
                match self.reserves {
                    Reserves::Well | Reserves::Nothing => {}
                    Reserves::InSavepoints => {
                        tx.begin().await?.commit().await?;
                        wrong().execute(&mut *tx.begin().await?).await.unwrap_err();
                    }
                    Reserves::Carelessly | Reserves::NothingAfterAnError => drop(wrong().execute(&mut **tx).await.unwrap_err()),
                }
                self.reserved.pass().await;
                match self.reserves {
                    Reserves::Nothing | Reserves::NothingAfterAnError => Err(Failure::refused("sold out")),
                    _ => Ok(()),
                }
            }

            async fn act(&self, _: &StepId, (): &()) -> Result<(), CallError> {
                self.called.pass().await;
                Ok(())
            }

            async fn settle(&self, tx: &mut Tx<'_, $database>, (): &(), (): &()) -> Outcome<()> {
                sqlx::query("INSERT INTO ledger VALUES ('7', 'settled')").execute(&mut **tx).await?;
                Ok(())
            }
        }
    )+};
}
sales!(sqlx::Sqlite, Postgres);

fn once<D: OnceDb>(pool: &Pool<D>, sales: &Sales) -> Once<D, InSteps<Sales>>
where
    InSteps<Sales>: Work<D>,
{
    Once::with_settings(pool.clone(), Leases::database(), InSteps(sales.clone()), patient())
}

fn spawn<D: OnceDb, W>(once: Once<D, W>) -> tokio::task::JoinHandle<Result<(), RunError>>
where
    W: Work<D, Request = (), Answer = ()>,
{
    tokio::spawn(async move { once.run(Key::new("7"), ()).await })
}

macro_rules! ledger {
    ($pool:ident) => {
        sqlx::query_scalar::<_, String>("SELECT charge FROM ledger ORDER BY 1")
            .fetch_all(&$pool)
            .await
            .unwrap()
    };
}

on_both_databases! {
    async fn callers_who_lose_the_race_for_a_new_key_hear_that_it_is_in_progress(pool) {
        let sales = Sales::default();
        sales.reserved.close();
        sales.called.close();
        let first = spawn(once(&pool, &sales));
        sales.reserved.until_reached().await;
        let others: Vec<_> = (0..6).map(|_| spawn(once(&pool, &sales))).collect();
        sales.reserved.open.add_permits(1);
        for other in join_all(others).await {
            assert!(matches!(other, Ok(Err(RunError::InProgress { .. }))), "{other:?}");
        }
        sales.called.open.add_permits(1);
        first.await.unwrap().unwrap();
        assert_eq!(sales.runs(), (1, 1));
        assert_eq!(ledger!(pool), ["reserved", "settled"]);
    }

    async fn a_refused_reservation_is_recorded_although_its_transaction_is_rolled_back(pool) {
        let sales = Sales { reserves: Reserves::Nothing, ..Sales::default() };
        for _ in 0..2 {
            let refused = once(&pool, &sales).run(Key::new("7"), ()).await;
            assert!(matches!(&refused, Err(RunError::Refused { reason, .. }) if reason == "sold out"), "{refused:?}");
        }
        assert_eq!((sales.runs(), ledger!(pool).len()), ((1, 0), 0));
    }

    async fn a_reservation_may_use_savepoints(pool) {
        let sales = Sales { reserves: Reserves::InSavepoints, ..Sales::default() };
        once(&pool, &sales).run(Key::new("7"), ()).await.unwrap();
        assert_eq!(ledger!(pool), ["reserved", "settled"]);
    }

    async fn the_only_connection_is_free_during_the_call_and_sees_the_reservation(pool) {
        let small = pool.options().clone().max_connections(1).connect_lazy_with((*pool.connect_options()).clone());
        let sales = Sales::default();
        sales.called.close();
        let running = spawn(once(&small, &sales));
        sales.called.until_reached().await;
        assert_eq!(ledger!(pool), ["reserved"]);
        // If the connection were still in a transaction, others would not see this.
        sqlx::query("INSERT INTO ledger VALUES ('8', 'other')").execute(&small).await.unwrap();
        assert_eq!(ledger!(pool), ["other", "reserved"]);
        sales.called.open.add_permits(1);
        running.await.unwrap().unwrap();
    }
}

/// PostgreSQL aborts the first instance's transaction at its error, so a second instance can record the same key.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn an_instance_whose_first_transaction_failed_leaves_the_record_of_another_alone() {
    for reserves in [Reserves::Carelessly, Reserves::NothingAfterAnError] {
        let Some((_kept, pool)) = postgres().await else { return };
        let (first, second) = (Sales { reserves, ..Sales::default() }, Sales::default());
        first.reserved.close();
        second.called.close();
        let failing = spawn(once(&pool, &first));
        first.reserved.until_reached().await;
        let paying = spawn(once(&pool, &second));
        second.called.until_reached().await;
        // As if the second instance were paused: its lease ends, and nobody knows the outcome of its call.
        sqlx::query("UPDATE leasehold_once SET leased_until_ms = 0").execute(&pool).await.unwrap();
        first.reserved.open.add_permits(1);
        let failed = failing.await.unwrap();
        assert!(matches!(failed, Err(RunError::Unresolved { .. })), "{reserves:?}: {failed:?}");
        second.called.open.add_permits(1);
        drop(paying.await.unwrap());
        once(&pool, &second).run(Key::new("7"), ()).await.unwrap();
        assert_eq!((first.runs(), second.runs()), ((1, 0), (1, 1)));
        assert_eq!(ledger!(pool), ["reserved", "settled"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn an_ignored_error_is_named_and_nobody_is_called() {
    let Some((_kept, pool)) = postgres().await else { return };
    let sales = Sales { reserves: Reserves::Carelessly, ..Sales::default() };
    let failed = once(&pool, &sales).run(Key::new("7"), ()).await;
    assert!(
        matches!(&failed, Err(RunError::NotDone { reason, .. }) if reason.contains("was ignored")),
        "{failed:?}"
    );
    assert_eq!((sales.runs(), ledger!(pool).len()), ((1, 0), 0));
}

/// Each connection that the pool hands out costs a round trip, and operators alert on rollbacks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn a_payment_takes_two_connections_and_rolls_nothing_back() {
    const PAYMENTS: u32 = 50;
    let Some((_kept, first_pool)) = postgres().await else { return };
    let taken = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&taken);
    let options = PgPoolOptions::new().max_connections(1).before_acquire(move |_, _| {
        counter.fetch_add(1, Ordering::Relaxed);
        Box::pin(async { Ok(true) })
    });
    let pool = options.connect_with(PgConnectOptions::clone(&first_pool.connect_options())).await.unwrap();
    first_pool.close().await;
    // A renewal of the lease would take a connection too.
    let leases = Leases::Database { ttl: Duration::from_secs(3_600) };
    let once = Once::with_settings(pool.clone(), leases, InSteps(Sales::default()), patient());
    once.run(Key::new("checks the tables"), ()).await.unwrap();
    taken.store(0, Ordering::Relaxed);
    for number in 0..PAYMENTS {
        once.run(Key::new(number.to_string()), ()).await.unwrap();
    }
    assert_eq!(taken.load(Ordering::Relaxed), 2 * PAYMENTS);
    let rollbacks = "SELECT xact_rollback FROM pg_stat_database WHERE datname = current_database()";
    let rollbacks: i64 =
        sqlx::query_scalar(rollbacks).fetch_one(&mut connection_alone(pool).await).await.unwrap();
    // The checks of the tables roll back.
    assert!(rollbacks < i64::from(PAYMENTS), "{rollbacks}");
}
