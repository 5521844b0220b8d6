//! One of several instances of a service that share servers and a database while they are replaced: `make rollout` runs it.
//!
//! `instance DATABASE-URL NAME` works until its standard input ends. All instances do the same work, and each piece of it must take effect once.
//! Before the first one, `create` in place of a name makes their tables; after the last one, `check` looks at what they hold.

use std::error::Error;
use std::io::Read as _;
use std::sync::Arc;
use std::time::Duration;

use leasehold::{AcquireError, Client, Credentials, LossReport, Observer, OnUnknown, admin};
use leasehold_once::{
    Event, Key, Once, Outbox, Outcome, Relay, Resolved, RunError, StepId, Tx, Work, create_tables, fence,
};
use sqlx::postgres::PgPoolOptions;
use sqlx::{PgPool, Postgres};
use tokio::sync::oneshot;
use tokio::time::sleep;

type Finished = Result<(), Box<dyn Error>>;

const SECOND: Duration = Duration::from_secs(1);

const TABLES: &str = "
    CREATE TABLE bank (id TEXT PRIMARY KEY, calls INT);
    CREATE TABLE ledger (number INT, name TEXT);
    CREATE TABLE delivered (at SERIAL, event BIGINT, name TEXT);
    CREATE TABLE counter (number INT);
    CREATE TABLE grants (at SERIAL, token BIGINT, name TEXT);
    INSERT INTO counter VALUES (0);";

/// What must be false, whatever instances did.
const BREAKS: [(&str, &str); 6] = [
    ("a payment was written twice", "SELECT count(*) - count(DISTINCT number) FROM ledger"),
    ("the bank was called twice", "SELECT count(*) FROM bank WHERE calls > 1"),
    ("a payment is missing", "SELECT (SELECT (number + 1) / 2 FROM counter) - (SELECT count(*) FROM ledger)"),
    ("two held one lease", "SELECT (SELECT number FROM counter) - (SELECT count(*) FROM grants)"),
    (
        "a token is not larger than the one before",
        "SELECT count(*) FROM grants a JOIN grants b ON b.at = a.at + 1 WHERE b.token <= a.token",
    ),
    (
        "an event was not delivered",
        "SELECT (SELECT count(*) FROM ledger) - (SELECT count(DISTINCT event) FROM delivered)",
    ),
];

async fn check(pool: &PgPool) -> Finished {
    for (wrong, query) in BREAKS {
        let count: i64 = sqlx::query_scalar(query).fetch_one(pool).await?;
        assert_eq!(count, 0, "{wrong}");
    }
    let work = "SELECT name || ': ' || count(*) || ' payments' FROM ledger GROUP BY name ORDER BY name";
    for line in sqlx::query_scalar::<_, String>(work).fetch_all(pool).await? {
        println!("{line}");
    }
    Ok(())
}

struct Loud;

impl Observer for Loud {
    fn on_loss(&self, report: &LossReport) {
        eprintln!("{}: lost: {}", report.name, report.reason);
        std::process::exit(3);
    }
}

/// A bank in a table of its own, which counts how often it is called for each id.
struct Payments {
    bank: PgPool,
    name: String,
}

impl Work<Postgres> for Payments {
    const NAME: &'static str = "payments";
    const ID_MEMORY: Duration = Duration::MAX;
    type Request = i32;
    type Effect = String;
    type Answer = String;

    async fn act(&self, id: &StepId, _: &i32) -> Outcome<String> {
        let call = "INSERT INTO bank VALUES ($1, 1) ON CONFLICT (id) DO UPDATE SET calls = bank.calls + 1";
        sqlx::query(call).bind(id.as_str()).execute(&self.bank).await?;
        Ok(self.name.clone())
    }

    async fn resolve(&self, id: &StepId, _: &i32) -> Outcome<Resolved<String>> {
        let found = sqlx::query("SELECT FROM bank WHERE id = $1")
            .bind(id.as_str())
            .fetch_optional(&self.bank)
            .await?;
        Ok(found.map_or(Resolved::NotDone, |_| Resolved::Done(self.name.clone())))
    }

    async fn commit(&self, tx: &mut Tx<'_, Postgres>, number: &i32, effect: &String) -> Outcome<String> {
        sqlx::query("INSERT INTO ledger VALUES ($1, $2)")
            .bind(number)
            .bind(effect)
            .execute(&mut **tx)
            .await?;
        tx.event("payments", "all", number).await?;
        Ok(effect.clone())
    }
}

/// Notes who delivered what.
struct Notes(PgPool, String);

impl Relay for Notes {
    async fn deliver(&self, event: &Event) -> Outcome<()> {
        let note =
            sqlx::query("INSERT INTO delivered (event, name) VALUES ($1, $2)").bind(event.id).bind(&self.1);
        note.execute(&self.0).await?;
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Finished {
    let mut arguments = std::env::args().skip(1);
    let (url, name) = (arguments.next().ok_or("DATABASE-URL")?, arguments.next().ok_or("NAME")?);
    let pool = PgPoolOptions::new().max_connections(20).connect(&url).await?;
    let login = |_: &str| async { Ok::<_, std::io::Error>(Credentials::new("leasehold", "word")) };
    let endpoints: Vec<_> = std::env::var("LEASEHOLD_ENDPOINTS")?.split(',').map(str::to_owned).collect();
    let builder =
        Client::builder().endpoints(endpoints).credentials(login).ttl(2 * SECOND).max_ttl(3 * SECOND);
    match name.as_str() {
        "create" => {
            admin::declare_new(builder).await?;
            create_tables(&pool).await?;
            return Ok(sqlx::raw_sql(TABLES).execute(&pool).await.map(drop)?);
        }
        "check" => return check(&pool).await,
        _ => create_tables(&pool).await?,
    }
    let locks = builder.observer(Arc::new(Loud)).application(&name).connect().await?;

    // Held all the time, by each instance.
    let kept = locks.lease(format!("kept:{name}")).acquire().await?;
    let payments =
        Once::new(pool.clone(), locks.clone(), Payments { bank: pool.clone(), name: name.clone() });
    let relay = tokio::spawn(
        Outbox::new("shop", pool.clone(), locks.clone(), Notes(pool.clone(), name.clone())).run(),
    );
    let (ended, mut end) = oneshot::channel();
    std::thread::spawn(move || ended.send(std::io::stdin().read_to_end(&mut Vec::new())));
    while end.try_recv().is_err() {
        let number = count(&locks, &pool, &name).await?;
        // Others pay the same at the same time.
        while let Err(error) = payments.run(Key::new(number.to_string()), number).await {
            let (RunError::InProgress { retry_after, .. } | RunError::Unresolved { retry_after, .. }) = error
            else {
                return Err(error.into());
            };
            sleep(retry_after).await;
        }
        match locks
            .lease("nightly")
            .min_interval(31 * 24 * 3_600 * SECOND)
            .on_unknown(OnUnknown::Run)
            .run(|_| async { println!("nightly") })
            .await
        {
            Ok(_) | Err(AcquireError::AlreadyStarted { .. }) => println!("{number}"),
            Err(error) => return Err(error.into()),
        }
    }
    payments.shutdown(5 * SECOND).await;
    // What is left is delivered by another instance, or here.
    while payments.status().await?.outbox_pending > 0 {
        sleep(SECOND / 20).await;
    }
    kept.release().await?;
    // Also ends the relay. If it were aborted, its lease would expire, and the observer would be told of a loss.
    locks.shutdown(Duration::ZERO).await;
    relay.await?;
    Ok(())
}

/// Adds one to a row that only the lease protects, and notes the token. Half of its calls give the number that another instance has made.
async fn count(locks: &Client, pool: &PgPool, name: &str) -> Result<i32, Box<dyn Error>> {
    let lease = locks.lease("counter").wait(20 * SECOND).acquire().await?;
    let mut tx = pool.begin().await?;
    fence(&mut tx, "counter", lease.fencing_token()).await?;
    let number: i32 = sqlx::query_scalar("SELECT number FROM counter").fetch_one(&mut *tx).await?;
    tx.commit().await?;
    sleep(SECOND / 500).await;
    let mut tx = pool.begin().await?;
    fence(&mut tx, "counter", lease.fencing_token()).await?;
    sqlx::query("UPDATE counter SET number = $1").bind(number + 1).execute(&mut *tx).await?;
    let grant = sqlx::query("INSERT INTO grants (token, name) VALUES ($1, $2)")
        .bind(i64::try_from(lease.fencing_token().get())?)
        .bind(name);
    grant.execute(&mut *tx).await?;
    tx.commit().await?;
    lease.release().await?;
    Ok(number / 2)
}
