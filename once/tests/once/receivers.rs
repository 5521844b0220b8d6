//! Receivers that are down, slow, or ask for a pause. Events are neither lost nor reordered, and other
//! receivers do not wait.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use leasehold_once::Leases;
use leasehold_test_servers::PostgresServer;
use sqlx::{Executor as _, Pool, Postgres};

use crate::broker::{Answer, Broker, payloads, settings, spawn, spawn_with, write};
use crate::databases::on_both_databases;

on_both_databases! {
    // There are far more failures than an event may have, but none is caused by an event.
    async fn while_a_receiver_is_down_nothing_is_given_up(pool) {
        const CHANGES: [&str; 4] = ["ordered", "paid", "shipped", "returned"];
        let is_down = Arc::new(AtomicBool::new(false));
        let broker = Broker::new({
            let is_down = Arc::clone(&is_down);
            move |event| match is_down.load(Ordering::SeqCst) {
                true => Answer::Fails,
                false => {
                    // The first event of each order arrives. After that, the receiver is down.
                    is_down.store(event.key == "last", Ordering::SeqCst);
                    Answer::Confirms
                }
            }
        });
        for change in CHANGES {
            for key in ["7", "8", "9"] {
                write::<Db>(&pool, "orders", key, change).await;
            }
        }
        write::<Db>(&pool, "orders", "last", "ordered").await;
        let mut patience = settings();
        patience.failures_max = 3;
        patience.back_off_max = Duration::from_millis(10);
        let relay = spawn_with::<Db>(&pool, Leases::database(), &broker, patience);
        broker.wait_for_deliveries(60).await;
        broker.turn(|_| Answer::Confirms);
        let confirmed = broker.wait_for(13).await;
        for key in ["7", "8", "9"] {
            assert_eq!(payloads(confirmed.iter().filter(|event| event.key == key)), CHANGES);
        }
        assert_eq!(confirmed.len(), 13);
        relay.abort();
    }

    // The last confirmation comes after the event's first attempt, so it looks like the event's fault once.
    async fn a_receiver_that_confirms_one_event_and_goes_down_loses_none_on_a_quiet_topic(pool) {
        let broker = Broker::new(|event| match event.key.as_str() {
            "early" => Answer::Confirms,
            _ => Answer::Fails,
        });
        let mut patience = settings();
        patience.failures_max = 2;
        patience.back_off_max = Duration::from_millis(10);
        write::<Db>(&pool, "orders", "late", "paid").await;
        let relay = spawn_with::<Db>(&pool, Leases::database(), &broker, patience);
        broker.wait_for_deliveries(1).await;
        write::<Db>(&pool, "orders", "early", "ordered").await;
        broker.wait_for(1).await;
        let enough = broker.deliveries().len() + 20;
        while broker.deliveries().len() < enough {
            let dead = "SELECT COUNT(*) FROM leasehold_outbox WHERE dead_at_ms IS NOT NULL";
            let dead: i64 = sqlx::query_scalar(dead).fetch_one(&pool).await.unwrap();
            assert_eq!(dead, 0, "after {} deliveries", broker.deliveries().len());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        broker.turn(|_| Answer::Confirms);
        assert_eq!(payloads(&broker.wait_for(2).await), ["ordered", "paid"]);
        relay.abort();
    }

    async fn an_event_that_fails_while_others_arrive_is_given_up(pool) {
        let broker = Broker::new(|event| match event.payload == "\"bad\"" {
            true => Answer::Fails,
            false => Answer::Confirms,
        });
        write::<Db>(&pool, "orders", "a", "bad").await;
        write::<Db>(&pool, "orders", "a", "next").await;
        let mut patience = settings();
        patience.failures_max = 3;
        let relay = spawn_with::<Db>(&pool, Leases::database(), &broker, patience);
        for number in 0..1_000 {
            write::<Db>(&pool, "orders", &format!("key {number}"), "good").await;
            if broker.confirmed().iter().any(|event| event.payload == "\"next\"") {
                break;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert!(broker.confirmed().iter().any(|event| event.payload == "\"next\""));
        relay.abort();
        // Failures before anything else was confirmed do not count.
        let strikes = "SELECT CAST(strikes AS BIGINT) FROM leasehold_outbox WHERE dead_at_ms IS NOT NULL";
        let strikes: i64 = sqlx::query_scalar(strikes).fetch_one(&pool).await.unwrap();
        assert_eq!(strikes, 3);
    }

    async fn a_receiver_that_asks_for_a_pause_gets_one(pool) {
        const PAUSE: Duration = Duration::from_millis(700);
        let asked_at = Arc::new(OnceLock::new());
        let broker = Broker::new({
            let asked_at = Arc::clone(&asked_at);
            move |_| {
                asked_at.get_or_init(Instant::now);
                Answer::Asks(PAUSE)
            }
        });
        write::<Db>(&pool, "orders", "a", "tea").await;
        let relay = spawn::<Db>(&pool, Leases::database(), &broker);
        broker.wait_for_deliveries(1).await;
        broker.turn(|_| Answer::Confirms);
        for number in 0..20 {
            write::<Db>(&pool, "orders", &format!("key {number}"), "wine").await;
        }
        broker.wait_for(1).await;
        let paused = asked_at.get().unwrap().elapsed();
        assert!(paused >= PAUSE, "after {paused:?}");
        broker.wait_for(21).await;
        assert_eq!(broker.deliveries().len(), 22);
        relay.abort();
    }

    // A delivery that hangs keeps its slot until its timeout. The test counts deliveries, because times vary
    // on a busy machine.
    async fn an_event_overtakes_other_keys_whose_deliveries_hang(pool) {
        let broker = Broker::new(|event| match event.key.starts_with("dead") {
            true => Answer::Hangs,
            false => Answer::Confirms,
        });
        for number in 0..200 {
            write::<Db>(&pool, "orders", &format!("dead {number}"), "lost").await;
        }
        let mut impatient = settings();
        impatient.deliver_timeout = Duration::from_millis(100);
        let relay = spawn_with::<Db>(&pool, Leases::database(), &broker, impatient);
        broker.wait_for_deliveries(1).await;
        write::<Db>(&pool, "orders", "live", "tea").await;
        let before = broker.deliveries().len();
        broker.wait_for(1).await;
        let meanwhile = broker.deliveries().len() - before;
        assert!(meanwhile < 40, "{meanwhile} deliveries came first");
        relay.abort();
    }

    async fn a_dead_receiver_keeps_no_other_waiting(pool) {
        waits_beside_a_dead_receiver::<Db>(&pool, 1_000).await;
    }
}

/// Writes many events with different keys for a receiver that never answers, and one event for another
/// receiver, which must not wait.
async fn waits_beside_a_dead_receiver<D: leasehold_once::OnceDb>(pool: &Pool<D>, waiting: usize) {
    let broker = Broker::new(|event| match event.topic == "dead" {
        true => Answer::Hangs,
        false => Answer::Confirms,
    });
    let mut tx = pool.begin().await.unwrap();
    let mut view = leasehold_once::Tx::<D>::new(&mut tx);
    for number in 0..waiting {
        view.event("dead", &format!("key {number}"), "lost").await.unwrap();
    }
    tx.commit().await.unwrap();
    // Deliveries time out after 10 s. No slot becomes free earlier.
    let relay = spawn(pool, Leases::database(), &broker);
    broker.wait_for_deliveries(1).await;
    let written_at = Instant::now();
    write(pool, "live", "a", "tea").await;
    broker.wait_for(1).await;
    assert!(written_at.elapsed() < Duration::from_secs(5), "after {:?}", written_at.elapsed());
    relay.abort();
}

/// The database is read-only, as with a full disk. Confirmed events are recorded later, and not delivered
/// again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_that_only_reads_makes_no_event_go_out_again_and_again() {
    read_only_for(Duration::from_secs(2), Duration::from_secs(10)).await;
}

async fn read_only_for(outage: Duration, ttl: Duration) {
    let Some((_kept, pool)) = crate::databases::postgres().await else { return };
    drop(pool);
    // This needs its own server, because the setting applies to all databases.
    let server = tokio::task::spawn_blocking(|| PostgresServer::start().unwrap()).await.unwrap();
    let pool = Pool::<Postgres>::connect(&server.url()).await.unwrap();
    leasehold_once::create_tables(&pool).await.unwrap();
    let broker = Broker::new(|_| Answer::Takes(Duration::from_millis(300)));
    for number in 0..50 {
        write(&pool, "orders", &format!("key {number}"), "tea").await;
    }
    let mut admin = pool.acquire().await.unwrap();
    admin.execute("SET default_transaction_read_only = off").await.unwrap();
    let relay = spawn(&pool, Leases::Database { ttl }, &broker);
    broker.wait_for_deliveries(1).await;
    admin.execute("ALTER SYSTEM SET default_transaction_read_only = on").await.unwrap();
    admin.execute("SELECT pg_reload_conf()").await.unwrap();
    tokio::time::sleep(outage).await;
    admin.execute("ALTER SYSTEM RESET default_transaction_read_only").await.unwrap();
    admin.execute("SELECT pg_reload_conf()").await.unwrap();

    let mut numbers: Vec<i64> = broker.wait_for(50).await.iter().map(|event| event.id).collect();
    numbers.sort_unstable();
    numbers.dedup();
    assert_eq!(numbers.len(), 50, "an event went out twice");
    relay.abort();
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long: make long"]
    async fn a_hundred_thousand_events_for_a_dead_receiver_keep_no_other_waiting() {
        let Some((_kept, pool)) = crate::databases::postgres().await else { return };
        waits_beside_a_dead_receiver(&pool, 100_000).await;
    }

    /// Uses the default settings.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long: make long"]
    async fn four_hundred_keys_that_hang_keep_an_event_for_less_than_a_minute() {
        let Some((_kept, pool)) = crate::databases::postgres().await else { return };
        let broker = Broker::new(|event| match event.key.starts_with("dead") {
            true => Answer::Hangs,
            false => Answer::Confirms,
        });
        for number in 0..400 {
            write(&pool, "orders", &format!("dead {number}"), "lost").await;
        }
        let relay = spawn_with(&pool, Leases::database(), &broker, leasehold_once::OutboxSettings::default());
        tokio::time::sleep(Duration::from_secs(30)).await;
        let written_at = Instant::now();
        write(&pool, "orders", "live", "tea").await;
        broker.wait_for(1).await;
        assert!(written_at.elapsed() < Duration::from_secs(60), "after {:?}", written_at.elapsed());
        relay.abort();
    }

    /// This is long enough for the relay to lose its term.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long: make long"]
    async fn a_database_that_only_reads_for_half_a_minute() {
        read_only_for(Duration::from_secs(30), Duration::from_secs(10)).await;
    }
}
