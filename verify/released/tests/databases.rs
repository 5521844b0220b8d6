//! Databases that a released version of `leasehold-once` wrote: no answer is lost, no payment is made again, and no event stays.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::FencingToken;
use leasehold_once::admin::Admin;
use leasehold_once::{
    CallError, DatabaseWork, Event, FenceError, InSteps, Key, Leases, Once, OnceDb, Outbox, Outcome, Relay,
    Resolved, RunError, StepId, Steps, Tx, Work, create_tables, fence,
};
use leasehold_test_servers::{PostgresServer, Tool};
use sqlx::{PgPool, Pool, Postgres, Sqlite, SqlitePool};
use tempfile::TempDir;

fn data(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(release).join("data")
}

/// The ids under which outside parties know the calls of the released version.
fn calls(release: &str, requests: &[&str]) -> Vec<String> {
    let steps = std::fs::read_to_string(data(release).join("steps.txt")).unwrap();
    let is_one = |step: &&str| requests.iter().any(|request| step.split(' ').next() == Some(request));
    steps.lines().filter(is_one).map(str::to_owned).collect()
}

/// The same work in today's version of a service. It notes what it asks of the bank.
struct Payments(Arc<Mutex<Vec<String>>>);

macro_rules! payments {
    ($($database:ty),+) => {$(
        impl Work<$database> for Payments {
            const NAME: &'static str = "payments";
            // The stored requests are as old as their release.
            const ID_MEMORY: Duration = Duration::MAX;
            type Request = String;
            type Effect = String;
            type Answer = String;

            async fn act(&self, _: &StepId, order: &String) -> Outcome<String> {
                self.0.lock().unwrap().push(format!("pay {order}"));
                Ok(format!("charged for {order}"))
            }

            async fn resolve(&self, id: &StepId, order: &String) -> Outcome<Resolved<String>> {
                self.0.lock().unwrap().push(format!("{order} {id}"));
                Ok(Resolved::Done(format!("charged before for {order}")))
            }

            async fn commit(&self, _: &mut Tx<'_, $database>, _: &String, effect: &String) -> Outcome<String> {
                Ok(effect.clone())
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

            async fn commit(&self, _: &mut Tx<'_, $database>, order: &String) -> Outcome<u32> {
                panic!("{order} was taken before");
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

            async fn commit(&self, _: &mut Tx<'_, $database>, order: &String) -> Outcome<u32> {
                panic!("{order} was billed before");
            }
        }
    )+};
}
invoices!(Sqlite, Postgres);

/// Today's version of work in steps. The released one had no `resolve`.
struct Parcels(Arc<Mutex<Vec<String>>>);

impl Parcels {
    fn note(&self, call: &str, parcel: &str) {
        self.0.lock().unwrap().push(format!("{call} {parcel}"));
    }
}

macro_rules! parcels {
    ($($database:ty),+) => {$(
        impl Steps<$database> for Parcels {
            const NAME: &'static str = "parcels";
            const ID_MEMORY: Duration = Duration::MAX;
            type Request = String;
            type Effect = String;
            type Answer = String;

            async fn reserve(&self, _: &mut Tx<'_, $database>, parcel: &String) -> Outcome<()> {
                self.note("reserve", parcel);
                Ok(())
            }

            async fn act(&self, _: &StepId, parcel: &String) -> Result<String, CallError> {
                self.note("send", parcel);
                Ok(format!("{parcel} is sent"))
            }

            async fn resolve(&self, id: &StepId, parcel: &String) -> Result<String, CallError> {
                self.note(parcel, id.as_str());
                Ok(format!("{parcel} is sent"))
            }

            async fn settle(&self, _: &mut Tx<'_, $database>, _: &String, effect: &String) -> Outcome<String> {
                Ok(effect.clone())
            }

            async fn undo(&self, _: &mut Tx<'_, $database>, parcel: &String, _: &str) -> Outcome<()> {
                self.note("undo", parcel);
                Ok(())
            }
        }
    )+};
}
parcels!(Sqlite, Postgres);

/// The outcome of a request that is its own key.
async fn outcome<D: OnceDb, W>(once: &Once<D, W>, request: &str) -> Result<String, RunError>
where
    W: Work<D, Request = String, Answer = String>,
{
    loop {
        match once.run(Key::new(request), request.to_owned()).await {
            // The reconciler may have been quicker.
            Err(RunError::InProgress { retry_after, .. }) => tokio::time::sleep(retry_after).await,
            found => return found,
        }
    }
}

/// Requests in steps, which came with tables of version 2.
async fn open_steps<D: OnceDb>(pool: Pool<D>, release: &str)
where
    InSteps<Parcels>: Work<D, Request = String, Answer = String>,
{
    let made = Arc::default();
    let parcels = Once::new(pool.clone(), Leases::database(), InSteps(Parcels(Arc::clone(&made))));
    for parcel in ["sent", "accepted", "busy", "silent", "sending", "following"] {
        assert_eq!(outcome(&parcels, parcel).await.unwrap(), format!("{parcel} is sent"));
    }
    for (parcel, expected) in
        [("declined", "no such street"), ("undoing", "no such street"), ("reversed", "sold out")]
    {
        let refused = outcome(&parcels, parcel).await;
        assert!(
            matches!(&refused, Err(RunError::Refused { reason, .. }) if reason == expected),
            "{refused:?}"
        );
    }
    let mut expected = calls(release, &["accepted", "silent", "sending"]);
    let further = ["reserve following", "send following", "send busy", "undo undoing", "undo reversed"];
    expected.extend(further.map(str::to_owned));
    let mut made = made.lock().unwrap().clone();
    made.sort();
    expected.sort();
    assert_eq!(made, expected, "each step is made once");

    // What was reported too late is kept for people.
    let admin = Admin::new(pool);
    let found = async |parcel| admin.request("parcels", &Key::new(parcel)).await.unwrap().unwrap();
    assert!(found("sent").await.report.problem.unwrap().ends_with("\"sent again\""));
    assert_eq!(found("declined").await.effect.as_deref(), Some("\"sent again\""));
}

/// A key without its answer, which came with tables of version 3.
async fn open_remembered_key<D: OnceDb>(pool: Pool<D>)
where
    Invoices: Work<D, Request = String, Answer = u32>,
{
    let invoices = Once::new(pool, Leases::database(), Invoices);
    let again = invoices.run(Key::scoped("bob", "invoice"), "tea".to_owned()).await;
    assert!(matches!(again, Err(RunError::AnswerExpired { .. })), "{again:?}");
    let other = invoices.run(Key::scoped("bob", "invoice"), "coffee".to_owned()).await;
    assert!(matches!(other, Err(RunError::OtherRequest { .. })), "{other:?}");
}

/// Notes each event, and the key that receivers know it by.
#[derive(Clone, Default)]
struct Broker(Arc<Mutex<Vec<(String, String)>>>);

impl Relay for Broker {
    async fn deliver(&self, event: &Event) -> Outcome<()> {
        let delivered = (format!("{} {}", event.key, event.payload), event.idempotency_key.clone());
        self.0.lock().unwrap().push(delivered);
        Ok(())
    }
}

/// Opens a database that was written into this file.
async fn open<D: OnceDb>(pool: Pool<D>, release: &str, file: &str)
where
    Payments: Work<D, Request = String, Answer = String>,
    Orders: Work<D, Request = String, Answer = u32>,
{
    create_tables(&pool).await.unwrap();
    let orders = Once::new(pool.clone(), Leases::database(), Orders);
    assert_eq!(orders.run(Key::scoped("alice", "order"), "tea".to_owned()).await.unwrap(), 7);
    let other = orders.run(Key::scoped("alice", "order"), "coffee".to_owned()).await;
    assert!(matches!(other, Err(RunError::OtherRequest { .. })), "{other:?}");

    // The released version has written no hash of this key.
    assert_eq!(Admin::new(pool.clone()).remove_scope("alice").await.unwrap().removed, 1);
    let erased = orders.run(Key::scoped("alice", "order"), "tea".to_owned()).await;
    assert!(matches!(erased, Err(RunError::AnswerExpired { .. })), "{erased:?}");

    let made = Arc::default();
    let payments = Once::new(pool.clone(), Leases::database(), Payments(Arc::clone(&made)));
    for (order, answer) in [
        ("completed", "charged for completed"),
        ("effect", "charged for effect"),
        ("begun", "charged before for begun"),
        ("unknown", "charged before for unknown"),
        ("pending", "charged for pending"),
    ] {
        assert_eq!(outcome(&payments, order).await.unwrap(), answer);
    }
    let refused = payments.run(Key::new("refused"), "refused".to_owned()).await;
    assert!(matches!(&refused, Err(RunError::Refused { reason, .. }) if reason == "no money"), "{refused:?}");
    // The bank knows a payment by the id under which the released version made it.
    let mut expected = calls(release, &["begun", "unknown"]);
    // Earlier releases were cut off before this call. 0.2.0 has made it, and has recorded its effect.
    expected.extend(calls(release, &["pending"]).is_empty().then(|| "pay pending".to_owned()));
    let mut made = made.lock().unwrap().clone();
    made.sort();
    expected.sort();
    assert_eq!(made, expected);

    // What was paid or refused before the migration stays so when its answer expires.
    let kept = Admin::new(pool.clone()).keep("payments", Duration::ZERO).await.unwrap();
    assert_eq!((kept.removed, kept.remembered), (6, 6));
    let again = outcome(&payments, "refused").await;
    assert!(matches!(again, Err(RunError::Refused { .. })), "{again:?}");
    let again = outcome(&payments, "completed").await;
    assert!(matches!(again, Err(RunError::AnswerExpired { .. })), "{again:?}");

    let status = payments.status().await.unwrap();
    assert_eq!((status.unfinished, status.outbox_pending, status.outbox_dead), (0, 3, 1));
    let broker = Broker::default();
    let outbox = || Outbox::new("shop", pool.clone(), Leases::database(), broker.clone());
    assert_eq!(outbox().revive().await.unwrap(), 1);
    let relay = tokio::spawn(outbox().run());
    while payments.status().await.unwrap().outbox_pending > 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    relay.abort();
    let mut delivered = broker.0.lock().unwrap().clone();
    // Each key has its own order.
    delivered.sort();
    let stored = String::from_utf8_lossy(&std::fs::read(data(release).join(file)).unwrap()).into_owned();
    for (_, key) in &delivered {
        assert!(stored.contains(key), "receivers know the event by another key than {key}");
    }
    let events: Vec<_> = delivered.iter().map(|(event, _)| event).collect();
    assert_eq!(events, ["dead \"tea\"", "delayed \"tea\"", "unsent 1", "unsent 2"]);

    let mut tx = pool.begin().await.unwrap();
    let stale = fence(&mut tx, "account:7", FencingToken::new(6)).await;
    assert!(matches!(stale, Err(FenceError::Stale { .. })), "{stale:?}");
}

/// The columns of our tables. A `!` marks those that every INSERT must name.
const SQLITE_COLUMNS: &str = "
    SELECT t.name || '.' || c.name || CASE WHEN c.\"notnull\" AND c.dflt_value IS NULL THEN '!' ELSE '' END
    FROM sqlite_schema t, pragma_table_info(t.name) c WHERE t.type = 'table' AND t.name LIKE 'leasehold%'";
const POSTGRES_COLUMNS: &str = "
    SELECT table_name || '.' || column_name
        || CASE WHEN is_nullable = 'NO' AND column_default IS NULL THEN '!' ELSE '' END
    FROM information_schema.columns WHERE table_schema = 'public' AND table_name LIKE 'leasehold%'";

/// During a rollout, instances of the released version write to the new tables: no column that they write may go,
/// and a new one needs a default.
#[track_caller]
fn assert_old_instances_can_write(before: &[String], after: &[String]) {
    let name = |column: &String| column.trim_end_matches('!').to_owned();
    let names: Vec<_> = after.iter().map(name).collect();
    // No release names this column in an INSERT, and only the relay of the first one reads it.
    let written = before.iter().filter(|column| *column != "leasehold_outbox.xid");
    let gone: Vec<_> = written.filter(|column| !names.contains(&name(column))).collect();
    let needed: Vec<_> =
        after.iter().filter(|column| column.ends_with('!') && !before.contains(column)).collect();
    assert!(
        !before.is_empty() && gone.is_empty() && needed.is_empty(),
        "gone: {gone:?}; no default: {needed:?}"
    );
}

async fn open_sqlite(release: &str) -> (SqlitePool, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("sqlite.db");
    std::fs::copy(data(release).join("sqlite.db"), &file).unwrap();
    let pool = SqlitePool::connect(&format!("sqlite:{}", file.display())).await.unwrap();
    let columns = || sqlx::query_scalar(SQLITE_COLUMNS).fetch_all(&pool);
    let before = columns().await.unwrap();
    open(pool.clone(), release, "sqlite.db").await;
    assert_old_instances_can_write(&before, &columns().await.unwrap());
    (pool, dir)
}

async fn open_postgres(release: &str) -> (PgPool, PostgresServer) {
    let server = PostgresServer::start().unwrap();
    let dump = std::fs::read_to_string(data(release).join("postgres.sql")).unwrap();
    // The dump changes settings of its connection.
    let first = PgPool::connect(&server.url()).await.unwrap();
    let mut connection = first.acquire().await.unwrap().detach();
    sqlx::raw_sql(sqlx::AssertSqlSafe(dump)).execute(&mut connection).await.unwrap();
    let pool = PgPool::connect(&server.url()).await.unwrap();
    let columns = || sqlx::query_scalar(POSTGRES_COLUMNS).fetch_all(&pool);
    let before = columns().await.unwrap();
    open(pool.clone(), release, "postgres.sql").await;
    assert_old_instances_can_write(&before, &columns().await.unwrap());
    (pool, server)
}

#[tokio::test(flavor = "multi_thread")]
async fn sqlite_files_of_released_versions_are_opened_whole() {
    open_sqlite("e3ac7e3").await;
    let (pool, _dir) = open_sqlite("56c2a7f").await;
    open_steps(pool, "56c2a7f").await;
    let (pool, _dir) = open_sqlite("20041aed").await;
    open_steps(pool.clone(), "20041aed").await;
    open_remembered_key(pool).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn postgresql_dumps_of_released_versions_are_opened_whole() {
    let Some(_) = Tool::Postgres.or_skip() else { return };
    open_postgres("e3ac7e3").await;
    let (pool, _server) = open_postgres("56c2a7f").await;
    open_steps(pool, "56c2a7f").await;
    let (pool, _server) = open_postgres("20041aed").await;
    open_steps(pool.clone(), "20041aed").await;
    open_remembered_key(pool).await;
}
