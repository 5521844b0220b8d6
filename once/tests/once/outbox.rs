//! Events are delivered in order for each key and at least once. They are marked after confirmation, and
//! other transactions never delay them.

use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold_once::{Leases, Once, Outbox, OutboxSettings, Tx};
use leasehold_test_servers::PostgresServer;
use sqlx::{Executor as _, Pool, Postgres};
use tokio::task::JoinHandle;

use crate::broker::{Answer, Broker, payloads, settings, spawn, spawn_with, write};
use crate::databases::on_both_databases;
use crate::payments::{Bank, Mood, Payments};

on_both_databases! {
    async fn an_outbox_ends_and_gives_up_its_row_when_its_client_shuts_down(pool) {
        let endpoints = MemoryEndpoints::new(3).unwrap();
        let locks = leasehold::Client::builder().memory(&endpoints).connect().await.unwrap();
        let broker = Broker::new(|_| Answer::Confirms);
        let relay = spawn::<Db>(&pool, locks.clone(), &broker);
        write::<Db>(&pool, "orders", "7", "paid").await;
        broker.wait_for(1).await;
        locks.shutdown(Duration::ZERO).await;
        tokio::time::timeout(Duration::from_secs(60), relay).await.unwrap().unwrap();
        crate::databases::until_count!(pool, "SELECT MAX(leased_until_ms) FROM leasehold_fence", 0);
    }

    async fn events_of_one_key_arrive_in_order_from_several_relays(pool) {
        let endpoints = MemoryEndpoints::new(3).unwrap();
        let broker = Broker::new(|event| match event.id % 3 == 0 && event.failures == 0 {
            true => Answer::Fails,
            false => Answer::Confirms,
        });
        let mut relays = Vec::new();
        for _ in 0..3 {
            let locks = leasehold::Client::builder().memory(&endpoints).connect().await.unwrap();
            relays.push(spawn::<Db>(&pool, locks, &broker));
        }
        for number in 0..60 {
            write::<Db>(&pool, "orders", &format!("key {}", number % 5), &number.to_string()).await;
        }
        let confirmed = broker.wait_for(60).await;
        for key in 0..5 {
            let of_key = confirmed.iter().filter(|event| event.key == format!("key {key}"));
            let expected: Vec<String> = (0..12).map(|n| (n * 5 + key).to_string()).collect();
            assert_eq!(payloads(of_key), expected);
        }
        relays.iter().for_each(JoinHandle::abort);
    }

    async fn what_is_refused_is_a_dead_letter_and_the_next_goes_on(pool) {
        let broker = Broker::new(|event| match event.payload == "\"poison\"" {
            true => Answer::Refuses,
            false => Answer::Confirms,
        });
        write::<Db>(&pool, "orders", "a", "poison").await;
        write::<Db>(&pool, "orders", "a", "wine").await;
        let relay = spawn::<Db>(&pool, Leases::database(), &broker);
        assert_eq!(payloads(&broker.wait_for(1).await), ["wine"]);
        until_recorded::<Db>(&pool, 1).await;
        relay.abort();
        let dead = "SELECT COUNT(*) FROM leasehold_outbox WHERE dead_at_ms IS NOT NULL";
        let dead: i64 = sqlx::query_scalar(dead).fetch_one(&pool).await.unwrap();
        assert_eq!(dead, 1);

        broker.turn(|_| Answer::Confirms);
        assert_eq!(Outbox::new("test", pool.clone(), Leases::database(), broker.clone()).revive().await.unwrap(), 1);
        let relay = spawn::<Db>(&pool, Leases::database(), &broker);
        assert_eq!(payloads(&broker.wait_for(2).await), ["wine", "poison"]);
        relay.abort();
    }

    // One event hangs while a hundred others are confirmed. The next instance only repeats the one that was
    // in progress.
    async fn a_new_instance_repeats_only_what_was_under_way(pool) {
        let broker = Broker::new(|event| match event.key == "slow" {
            true => Answer::Hangs,
            false => Answer::Confirms,
        });
        write::<Db>(&pool, "orders", "slow", "slow").await;
        for number in 0..100 {
            write::<Db>(&pool, "orders", &format!("key {number}"), "fast").await;
        }
        let first = spawn::<Db>(&pool, Leases::database(), &broker);
        broker.wait_for(100).await;
        until_recorded::<Db>(&pool, 1).await;
        first.abort();
        drop(first.await);

        broker.turn(|_| Answer::Confirms);
        let second = spawn::<Db>(&pool, Leases::database(), &broker);
        assert_eq!(payloads(&broker.wait_for(101).await[100..]), ["slow"]);
        assert_eq!(broker.deliveries().len(), 102);
        second.abort();
    }

    async fn a_second_outbox_with_another_name_waits_and_says_why(pool) {
        let (log, _capturing) = crate::log::Log::capture();
        let (first, second) = (Broker::new(|_| Answer::Confirms), Broker::new(|_| Answer::Confirms));
        let outbox = |name, broker: &Broker| {
            let outbox = Outbox::new(name, pool.clone(), Leases::database(), broker.clone());
            Box::pin(outbox.settings(settings()).run())
        };
        let (mut warehouse, mut mail) = (outbox("warehouse", &first), outbox("mail", &second));
        write::<Db>(&pool, "orders", "a", "tea").await;
        tokio::select! {
            () = &mut warehouse => {}
            _ = first.wait_for(1) => {}
        }
        write::<Db>(&pool, "orders", "a", "wine").await;
        let both = async {
            first.wait_for(2).await;
            until_recorded::<Db>(&pool, 0).await;
            log.wait_for("passes each event on to both receivers").await;
        };
        tokio::select! {
            () = &mut warehouse => {}
            () = &mut mail => {}
            () = both => {}
        }
        let error = log.wait_for("another outbox").await;
        assert!(error.contains("warehouse") && error.contains("mail"), "{error}");
        assert_eq!((first.deliveries().len(), second.deliveries().len()), (2, 0));
        // Once the first outbox is gone for good, the second takes over.
        drop(warehouse);
        write::<Db>(&pool, "orders", "a", "milk").await;
        tokio::select! {
            () = &mut mail => {}
            events = second.wait_for(1) => assert_eq!(payloads(&events), ["milk"]),
        }
    }
}

/// Waits until at most `unsent` events are not marked as delivered.
pub(crate) async fn until_recorded<D: leasehold_once::OnceDb>(pool: &Pool<D>, unsent: i64)
where
    for<'c> &'c Pool<D>: sqlx::Executor<'c, Database = D>,
    for<'r> i64: sqlx::Decode<'r, D> + sqlx::Type<D>,
    usize: sqlx::ColumnIndex<D::Row>,
    D::Arguments: sqlx::IntoArguments<D>,
{
    let count = "SELECT COUNT(*) FROM leasehold_outbox WHERE sent_at_ms IS NULL";
    let deadline = tokio::time::Instant::now() + Duration::from_secs(30);
    while sqlx::query_scalar::<D, i64>(count).fetch_one(pool).await.unwrap() > unsent {
        assert!(tokio::time::Instant::now() < deadline, "deliveries are not recorded");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// PostgreSQL assigns an event's number before the commit, so a later event can become visible before an
/// earlier one. This cannot happen if the transactions lock a common row, as changes to one order do.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn events_of_transactions_that_lock_a_row_in_common_keep_their_order() {
    const KEYS: usize = 4;
    const CHANGES: usize = 40;
    let Some((_kept, pool)) = crate::databases::postgres().await else { return };
    pool.execute("CREATE TABLE orders (id TEXT PRIMARY KEY, version BIGINT NOT NULL)").await.unwrap();
    pool.execute("INSERT INTO orders SELECT CAST(n AS TEXT), 0 FROM generate_series(0, 3) AS n")
        .await
        .unwrap();
    let broker = Broker::new(|_| Answer::Confirms);
    let relay = spawn(&pool, Leases::database(), &broker);
    // This transaction has written and therefore has a transaction id. It stays open until the end.
    let mut open = pool.begin().await.unwrap();
    open.execute("UPDATE ledger SET charge = charge").await.unwrap();
    open.execute("SELECT pg_current_xact_id()").await.unwrap();

    let writers = (0..8).map(|writer| {
        let pool = pool.clone();
        tokio::spawn(async move {
            for change in 0..KEYS * CHANGES / 8 {
                let key = ((writer + change) % KEYS).to_string();
                let mut tx = pool.begin().await.unwrap();
                let update = "UPDATE orders SET version = version + 1 WHERE id = $1 RETURNING version";
                let update = sqlx::query_scalar::<_, i64>(update).bind(&key);
                let version = update.fetch_one(&mut *tx).await.unwrap();
                Tx::<Postgres>::new(&mut tx).event("orders", &key, &version.to_string()).await.unwrap();
                // Mix up the order of numbers and commits wherever possible.
                tokio::time::sleep(Duration::from_millis(change as u64 % 3)).await;
                tx.commit().await.unwrap();
            }
        })
    });
    futures::future::try_join_all(writers).await.unwrap();
    let confirmed = broker.wait_for(KEYS * CHANGES).await;
    let expected: Vec<String> = (1..=CHANGES).map(|version| version.to_string()).collect();
    for key in 0..KEYS {
        let of_key = confirmed.iter().filter(|event| event.key == key.to_string());
        assert_eq!(payloads(of_key), expected, "order {key}");
    }
    relay.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn open_and_prepared_transactions_keep_no_event_waiting() {
    let Some((_kept, pool)) = crate::databases::postgres().await else { return };
    // This needs its own server, because the setting requires a restart.
    let server = tokio::task::spawn_blocking(|| {
        let mut server = PostgresServer::start().unwrap();
        server.restore("postgres", b"ALTER SYSTEM SET max_prepared_transactions = 5").unwrap();
        server.restart().unwrap();
        server
    });
    drop(pool);
    let server = server.await.unwrap();
    let elsewhere = Pool::<Postgres>::connect(&server.url()).await.unwrap();
    elsewhere.execute("CREATE DATABASE shop").await.unwrap();
    let pool = Pool::<Postgres>::connect(&server.url().replace("/postgres", "/shop")).await.unwrap();
    leasehold_once::create_tables(&pool).await.unwrap();

    elsewhere.execute("CREATE TABLE reports (n INT)").await.unwrap();
    let mut open = elsewhere.begin().await.unwrap();
    open.execute("INSERT INTO reports VALUES (1)").await.unwrap();
    pool.execute("CREATE TABLE imports (n INT)").await.unwrap();
    let mut forgotten = pool.acquire().await.unwrap();
    forgotten.execute("BEGIN").await.unwrap();
    forgotten.execute("INSERT INTO imports VALUES (1)").await.unwrap();
    forgotten.execute("PREPARE TRANSACTION 'forgotten'").await.unwrap();

    write(&pool, "orders", "a", "tea").await;
    let broker = Broker::new(|_| Answer::Confirms);
    let relay = spawn_with(&pool, Leases::database(), &broker, settings());
    assert_eq!(payloads(&broker.wait_for(1).await), ["tea"]);
    relay.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn an_idle_outbox_searches_as_often_as_it_is_told() {
    let Some((_kept, pool)) = crate::databases::postgres().await else { return };
    let broker = Broker::new(|_| Answer::Confirms);
    write(&pool, "orders", "a", "tea").await;
    let relay = spawn_with(&pool, Leases::database(), &broker, OutboxSettings::default());
    broker.wait_for(1).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    relay.abort();
    drop(relay.await);
    let mut connection = crate::plans::connection_alone(pool).await;
    let transactions = "SELECT xact_commit FROM pg_stat_database WHERE datname = current_database()";
    let count: i64 = sqlx::query_scalar(transactions).fetch_one(&mut connection).await.unwrap();
    assert!(count < 100, "{count} transactions in 2 s");
}

/// Delivered events are kept for a day, so there may be millions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn neither_relay_nor_metrics_read_what_was_delivered() {
    const DELIVERED: i64 = 50_000;
    let Some((_kept, pool)) = crate::databases::postgres().await else { return };
    let broker = Broker::new(|event| match event.failures {
        0 => Answer::Fails,
        _ => Answer::Confirms,
    });
    let mut cleaning = settings();
    cleaning.keep = Duration::from_secs(3_600);
    let relay = spawn_with(&pool, Leases::database(), &broker, cleaning);
    let once = Once::new(pool.clone(), Leases::database(), Payments::at(&Bank::new(Mood::Charges)));
    for number in 0..20 {
        write(&pool, "orders", &number.to_string(), "early").await;
        assert_eq!(once.status().await.unwrap().outbox_dead, 0);
    }
    broker.wait_for(20).await;
    let mut tx = pool.begin().await.unwrap();
    let delivered = "INSERT INTO leasehold_outbox (topic, key, payload, created_at_ms, sent_at_ms)
         SELECT 'orders', CAST(n AS TEXT), '{}', 0, 9000000000000 FROM generate_series(1, $1) AS n";
    sqlx::query(delivered).bind(DELIVERED).execute(&mut *tx).await.unwrap();
    // Autovacuum does the same. It invalidates plans that were made for an empty table.
    tx.execute("ANALYZE leasehold_outbox").await.unwrap();
    tx.commit().await.unwrap();
    for number in 0..20 {
        write(&pool, "orders", &number.to_string(), "late").await;
        once.status().await.unwrap();
    }
    broker.wait_for(40).await;
    relay.abort();
    drop(relay.await);
    assert!(once.shutdown(Duration::from_secs(10)).await);

    let rows_read =
        "SELECT CAST(seq_tup_read AS BIGINT) FROM pg_stat_user_tables WHERE relname = 'leasehold_outbox'";
    let mut connection = crate::plans::connection_alone(pool).await;
    let read: i64 = sqlx::query_scalar(rows_read).fetch_one(&mut connection).await.unwrap();
    assert!(read < DELIVERED, "{read} rows");
}
