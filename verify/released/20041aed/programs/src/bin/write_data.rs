//! Writes the data that `data/` holds, and is killed in the middle of its work: `leasehold-released write` runs it.
//!
//! `write_data servers` leaves leases on the servers that `LEASEHOLD_ENDPOINTS` names. `write_data URL` leaves requests and events in a database.

use std::error::Error;
use std::future::pending;
use std::str::FromStr as _;
use std::time::Duration;

use leasehold::internal::admin;
use leasehold::{Client, FencingToken, LeaseState};
use leasehold_once::admin::Admin;
use leasehold_once::{
    DatabaseWork, Event, Failure, Key, Leases, Once, OnceDb, Outbox, OutboxSettings, Outcome, Relay,
    Resolved, RunError, Settings, StepId, Tx, Work, create_tables, fence,
};
use sqlx::postgres::PgPoolOptions;
use sqlx::sqlite::{SqliteConnectOptions, SqlitePoolOptions};
use sqlx::{Pool, Postgres, Sqlite};

type Finished = Result<(), Box<dyn Error>>;

const SECOND: Duration = Duration::from_secs(1);

#[tokio::main]
async fn main() -> Finished {
    let to = std::env::args().nth(1).ok_or("write_data servers|URL")?;
    if to == "servers" {
        servers().await?;
    } else if to.starts_with("postgres:") {
        let pool = PgPoolOptions::new().connect(&to).await?;
        let refuse = "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'cut off'; END $$;
            CREATE TRIGGER cut_off BEFORE UPDATE OF state ON leasehold_once FOR EACH ROW WHEN (NEW.key = 'pending') EXECUTE FUNCTION refuse()";
        database::<Postgres>(pool, refuse, "DROP TRIGGER cut_off ON leasehold_once; DROP FUNCTION refuse")
            .await?;
    } else {
        // Small pages make a small file.
        let options = SqliteConnectOptions::from_str(&to)?.create_if_missing(true).page_size(512);
        let pool = SqlitePoolOptions::new().max_connections(1).connect_with(options).await?;
        let refuse =
            "CREATE TRIGGER cut_off BEFORE UPDATE OF state ON leasehold_once WHEN NEW.key = 'pending'
            BEGIN SELECT RAISE(ABORT, 'cut off'); END";
        database::<Sqlite>(pool, refuse, "DROP TRIGGER cut_off; VACUUM").await?;
    }
    std::process::abort();
}

async fn servers() -> Finished {
    // The shorter the longest TTL, the shorter the quarantine after a restart.
    let builder = Client::builder()
        .endpoints(std::env::var("LEASEHOLD_ENDPOINTS")?.split(','))
        .max_ttl(3 * SECOND)
        .ttl(3 * SECOND)
        .application("shop");
    admin::declare_new(builder.clone()).await?;
    let locks = builder.clone().connect().await?;
    drop(locks.lease("nightly").min_interval(31 * 24 * 3_600 * SECOND).acquire().await?);
    drop(locks.lease("monthly").min_interval(28 * 24 * 3_600 * SECOND).acquire().await?);
    locks.lease("free").acquire().await?.release().await?;
    // Two endpoints are stopped now, so that the renewals of this lease fail until they are back.
    let degraded = locks.lease("degraded").acquire().await?;
    println!("stop two");
    // Its grace locks stay, also if a renewal succeeds at the same time.
    while degraded.state() != LeaseState::Degraded && degraded.generation() == 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
        if !degraded.is_valid() {
            return Err("the endpoints came back too late".into());
        }
    }
    let held = locks.lease("held").acquire().await?;
    // A client does not queue on the servers for a lease that it holds.
    tokio::spawn(builder.clone().connect().await?.lease("held").wait(60 * SECOND).acquire());
    let revoked = locks.lease("revoked").acquire().await?;
    while admin::status(&builder, Some("held"), 1).await?.leases[0].waiters == 0 {}
    admin::revoke(&builder, "revoked", "maintenance").await?;
    println!("held {}\nrevoked {}", held.fencing_token(), revoked.fencing_token());
    Ok(())
}

/// A bank that behaves as the request says.
struct Payments;

macro_rules! payments {
    ($($database:ty),+) => {$(
        impl Work<$database> for Payments {
            const NAME: &'static str = "payments";
            const ID_MEMORY: Duration = Duration::from_secs(23 * 3_600);
            type Request = String;
            type Effect = String;
            type Answer = String;

            async fn act(&self, id: &StepId, order: &String) -> Outcome<String> {
                println!("{order} {id}");
                match order.as_str() {
                    "refused" => Err(Failure::refused("no money")),
                    "unknown" => Err("no answer".into()),
                    "begun" => pending().await,
                    order => Ok(format!("charged for {order}")),
                }
            }

            async fn resolve(&self, _: &StepId, _: &String) -> Outcome<Resolved<String>> {
                Ok(Resolved::Unknown)
            }

            async fn commit(&self, _: &mut Tx<'_, $database>, order: &String, effect: &String) -> Outcome<String> {
                if order == "effect" { Err("no room for the row".into()) } else { Ok(effect.clone()) }
            }
        }
    )+};
}
payments!(Sqlite, Postgres);

struct Orders;

macro_rules! orders {
    ($($database:ty),+) => {$(
        impl DatabaseWork<$database> for Orders {
            const NAME: &'static str = "orders";
            type Request = String;
            type Answer = u32;

            async fn commit(&self, tx: &mut Tx<'_, $database>, order: &String) -> Outcome<u32> {
                for key in ["sent", "dead", "delayed"] {
                    tx.event("orders", key, order).await?;
                }
                Ok(7)
            }
        }
    )+};
}
orders!(Sqlite, Postgres);

struct Invoices;

macro_rules! invoices {
    ($($database:ty),+) => {$(
        impl DatabaseWork<$database> for Invoices {
            const NAME: &'static str = "invoices";
            type Request = String;
            type Answer = u32;

            async fn commit(&self, _: &mut Tx<'_, $database>, _: &String) -> Outcome<u32> {
                Ok(8)
            }
        }
    )+};
}
invoices!(Sqlite, Postgres);

struct Broker;

impl Relay for Broker {
    async fn deliver(&self, event: &Event) -> Outcome<()> {
        match event.key.as_str() {
            "dead" => Err(Failure::refused("no such topic")),
            "delayed" => Err("no answer".into()),
            _ => Ok(()),
        }
    }
}

async fn database<D: OnceDb>(pool: Pool<D>, cut_off: &'static str, repair: &'static str) -> Finished
where
    Payments: Work<D, Request = String, Answer = String>,
    Orders: Work<D, Request = String, Answer = u32>,
    Invoices: Work<D, Request = String, Answer = u32>,
    for<'c> &'c mut D::Connection: sqlx::Executor<'c, Database = D>,
{
    create_tables(&pool).await?;
    let mut settings = Settings::default();
    // Answers are kept for as long as anybody opens this.
    (settings.keep, settings.reconcile_every) = (100 * 365 * 24 * 3_600 * SECOND, 3_600 * SECOND);
    let orders = Once::with_settings(pool.clone(), Leases::database(), Orders, settings.clone());
    orders.run(Key::scoped("alice", "order"), "tea".to_owned()).await?;

    // Its answer expires, and only its key is remembered.
    let invoices = Once::new(pool.clone(), Leases::database(), Invoices);
    invoices.run(Key::scoped("bob", "invoice"), "tea".to_owned()).await?;
    assert_eq!(Admin::new(pool.clone()).keep("invoices", Duration::ZERO).await?.remembered, 1);

    let payments = Once::with_settings(pool.clone(), Leases::database(), Payments, settings);
    sqlx::raw_sql(cut_off).execute(&mut *pool.acquire().await?).await?;
    for (order, expected) in [
        ("completed", "Ok"),
        ("refused", "Refused"),
        ("unknown", "Unresolved"),
        ("effect", "Unresolved"),
        ("pending", "Database"),
    ] {
        let outcome = payments.run(Key::new(order), order.to_owned()).await;
        let outcome = match &outcome {
            Ok(_) => "Ok",
            Err(RunError::Refused { .. }) => "Refused",
            Err(RunError::Unresolved { .. }) => "Unresolved",
            Err(RunError::Database { .. }) => "Database",
            Err(error) => return Err(error.to_string().into()),
        };
        assert_eq!(outcome, expected, "{order}");
    }
    sqlx::raw_sql(repair).execute(&mut *pool.acquire().await?).await?;
    let stopped = payments.clone();
    tokio::spawn(async move { stopped.run(Key::new("begun"), "begun".to_owned()).await });
    while payments.status().await?.unfinished < 4 {}

    let relay = tokio::spawn(
        Outbox::new("shop", pool.clone(), Leases::database(), Broker)
            .settings(OutboxSettings::default())
            .run(),
    );
    // Dead, sent and delayed by then: one pass delivers them together.
    while orders.status().await?.outbox_pending > 1 {
        tokio::time::sleep(SECOND / 100).await;
    }
    relay.abort();
    let mut tx = pool.begin().await?;
    fence(&mut tx, "account:7", FencingToken::new(7)).await?;
    for number in 1..=2 {
        Tx::<D>::new(&mut tx).event("orders", "unsent", &number).await?;
    }
    tx.commit().await?;
    Ok(())
}
