//! `payments overhead`: compares the cost of transactions with `leasehold-once` and with plain sqlx.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{StreamExt as _, TryStreamExt as _};
use leasehold_once::{
    CallError, DatabaseWork, InSteps, Key, Leases, Once, Outcome, Resolved, StepId, Steps, Tx, Work,
};
use leasehold_test_servers::PostgresServer;
use sqlx::{Pool, Postgres, Sqlite};

use crate::Error;
use crate::service::Order;
use crate::service::ledger::Ledger;

#[derive(Debug, clap::Args)]
pub(crate) struct OverheadArgs {
    /// How many transactions are measured for each figure
    #[arg(long, default_value_t = 2_000)]
    transactions: u32,
    /// How many transactions run at the same time for the figures per second
    #[arg(long, default_value_t = 64)]
    at_once: usize,
}

/// How a ledger row is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Method {
    /// Only a transaction.
    Plain,
    DatabaseWork,
    /// With a bank that answers at once.
    Work,
    /// The same, with a reservation.
    Steps,
}

const METHODS: [Method; 4] = [Method::Plain, Method::DatabaseWork, Method::Work, Method::Steps];

struct InDatabase;
struct WithBank;
struct WithReservation;

impl<D: Ledger> DatabaseWork<D> for InDatabase {
    const NAME: &'static str = "in-database";
    type Request = Order;
    type Answer = ();

    async fn commit(&self, tx: &mut Tx<'_, D>, order: &Order) -> Outcome<()> {
        Ok(D::note(tx, order, "none").await?)
    }
}

impl<D: Ledger> Steps<D> for WithReservation {
    const NAME: &'static str = "with-reservation";
    const ID_MEMORY: Duration = Duration::from_secs(24 * 3_600);
    type Request = Order;
    type Effect = String;
    type Answer = ();

    async fn reserve(&self, tx: &mut Tx<'_, D>, order: &Order) -> Outcome<()> {
        Ok(D::note_step(tx, order, "reserved").await?)
    }

    async fn act(&self, id: &StepId, _: &Order) -> Result<String, CallError> {
        Ok(id.to_string())
    }

    async fn settle(&self, tx: &mut Tx<'_, D>, order: &Order, charge: &String) -> Outcome<()> {
        Ok(D::note(tx, order, charge).await?)
    }
}

macro_rules! work {
    ($database:ty) => {
        impl Work<$database> for WithBank {
            const NAME: &'static str = "with-bank";
            const ID_MEMORY: Duration = Duration::from_secs(24 * 3_600);
            type Request = Order;
            type Effect = String;
            type Answer = ();

            async fn act(&self, id: &StepId, _: &Order) -> Outcome<String> {
                Ok(id.to_string())
            }

            async fn resolve(&self, _: &StepId, _: &Order) -> Outcome<Resolved<String>> {
                Ok(Resolved::NotDone)
            }

            async fn commit(
                &self,
                tx: &mut Tx<'_, $database>,
                order: &Order,
                charge: &String,
            ) -> Outcome<()> {
                Ok(<$database>::note(tx, order, charge).await?)
            }
        }
    };
}
work!(Sqlite);
work!(Postgres);

/// A database, with each method to write to it.
struct Shop<D: Ledger> {
    pool: Pool<D>,
    in_database: Once<D, InDatabase>,
    with_bank: Once<D, WithBank>,
    with_reservation: Once<D, InSteps<WithReservation>>,
}

impl<D: Ledger> Shop<D>
where
    WithBank: Work<D, Request = Order, Answer = ()>,
    InSteps<WithReservation>: Work<D, Request = Order, Answer = ()>,
{
    fn new(pool: Pool<D>) -> Self {
        Self {
            in_database: Once::new(pool.clone(), Leases::database(), InDatabase),
            with_bank: Once::new(pool.clone(), Leases::database(), WithBank),
            with_reservation: Once::new(pool.clone(), Leases::database(), InSteps(WithReservation)),
            pool,
        }
    }

    async fn pay(&self, method: Method, id: String) -> Result<Duration, Error> {
        let order = Order { id, cents: 100, coupon_cents: None };
        let key = Key::new(&order.id);
        let began = Instant::now();
        match method {
            Method::Plain => {
                let mut tx = self.pool.begin().await?;
                D::note(&mut tx, &order, "none").await?;
                tx.commit().await?;
            }
            Method::DatabaseWork => self.in_database.run(key, order).await?,
            Method::Work => self.with_bank.run(key, order).await?,
            Method::Steps => self.with_reservation.run(key, order).await?,
        }
        Ok(began.elapsed())
    }

    /// The median and the 99th percentile for each method, with one transaction at a time.
    async fn times(&self, transactions: u32) -> Result<Vec<String>, Error> {
        let mut times = METHODS.map(|_| Vec::new());
        for number in 0..transactions {
            // Alternate between the methods, so that disturbances of the machine affect all of them.
            for (method, times) in METHODS.into_iter().zip(&mut times) {
                times.push(self.pay(method, format!("order-{number}")).await?);
            }
        }
        Ok(times.into_iter().map(quantiles).collect())
    }

    /// Transactions per second, with many at once.
    async fn rates(self: &Arc<Self>, transactions: u32, at_once: usize) -> Result<Vec<String>, Error> {
        let mut rates = Vec::new();
        for method in METHODS {
            let began = Instant::now();
            let payments = (0..transactions).map(|number| {
                let shop = Arc::clone(self);
                // Use separate tasks, like a web service.
                async move {
                    tokio::spawn(async move { shop.pay(method, format!("at-once-{number}")).await }).await?
                }
            });
            futures::stream::iter(payments).buffer_unordered(at_once).try_collect::<Vec<Duration>>().await?;
            rates.push(format!("{:.0}/s", f64::from(transactions) / began.elapsed().as_secs_f64()));
        }
        Ok(rates)
    }
}

pub(crate) async fn run(args: OverheadArgs) -> Result<bool, Error> {
    let OverheadArgs { transactions, at_once } = args;
    println!(
        "One ledger row a transaction, {transactions} for each figure: one after the other, median and 99th percentile; \
         then {at_once} at once, by the second.\n"
    );
    println!(
        "| database | plain sqlx | `DatabaseWork` | `Work`, with a bank that answers at once | `Steps`, with a reservation too |\n\
         |---|---|---|---|---|"
    );
    let dir = tempfile::tempdir()?;
    let sqlite = Sqlite::open(&format!("sqlite:{}", dir.path().join("overhead.db").display())).await?;
    let sqlite = Shop::new(sqlite);
    println!("| SQLite | {} |", sqlite.times(transactions).await?.join(" | "));
    let server = tokio::task::spawn_blocking(PostgresServer::start).await??;
    let postgres = Arc::new(Shop::new(Postgres::open(&server.url()).await?));
    println!("| PostgreSQL | {} |", postgres.times(transactions).await?.join(" | "));
    println!(
        "| PostgreSQL, {at_once} at once | {} |",
        postgres.rates(transactions, at_once).await?.join(" | ")
    );
    Ok(true)
}

fn quantiles(mut times: Vec<Duration>) -> String {
    times.sort_unstable();
    let at = |permille: usize| times.get(times.len() * permille / 1_000).map_or(0, Duration::as_micros);
    format!("{} us, {} us", at(500), at(990))
}
