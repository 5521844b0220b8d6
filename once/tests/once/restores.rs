//! Databases that are copied, restored, or shared by two releases. Each event arrives, and counts once.

use std::collections::HashSet;
use std::time::Duration;

use leasehold_once::Leases;
use leasehold_once::admin::Admin;
use leasehold_test_servers::{PostgresServer, Proxy};
use sqlx::postgres::PgPoolOptions;
use sqlx::{Executor as _, Pool, Postgres};

use crate::broker::{Answer, Broker, payloads, spawn, write};
use crate::databases::{on_both_databases, until_count};

/// Writes an event with the statement of version 0.1.0.
macro_rules! old_event {
    ($pool:ident, $key:literal, $payload:literal) => {
        sqlx::query("INSERT INTO leasehold_outbox (topic, key, payload, created_at_ms) VALUES ('orders', $1, $2, 1700000000000)")
            .bind($key)
            .bind(format!("\"{}\"", $payload))
            .execute(&$pool)
            .await
            .unwrap()
    };
}

on_both_databases! {
    // Both databases number their events from 1.
    async fn two_services_may_post_to_one_receiver(pool) {
        let (_kept, other) = crate::databases::sqlite().await;
        let broker = Broker::new(|_| Answer::Confirms);
        for _ in 0..3 {
            write::<Db>(&pool, "orders", "a", "tea").await;
            write::<sqlx::Sqlite>(&other, "orders", "a", "wine").await;
        }
        let relays = [spawn::<Db>(&pool, Leases::database(), &broker), spawn::<sqlx::Sqlite>(&other, Leases::database(), &broker)];
        let events = broker.wait_for(6).await;
        let numbers: HashSet<i64> = events.iter().map(|event| event.id).collect();
        let keys: HashSet<String> = events.iter().map(|event| event.idempotency_key.clone()).collect();
        assert_eq!((numbers.len(), keys.len()), (3, 6));
        relays.iter().for_each(tokio::task::JoinHandle::abort);
    }

    // An instance of version 0.1.0 may have sent its events already, under their numbers.
    async fn events_of_the_release_before_keep_their_key(pool) {
        old_event!(pool, "a", "old");
        write::<Db>(&pool, "orders", "a", "new").await;
        let broker = Broker::new(|_| Answer::Confirms);
        let relay = spawn::<Db>(&pool, Leases::database(), &broker);
        let events = broker.wait_for(2).await;
        assert_eq!(payloads(&events), ["old", "new"]);
        assert_eq!(events[0].idempotency_key, "1");
        assert_eq!(events[1].idempotency_key.len(), 36, "{}", events[1].idempotency_key);
        relay.abort();
    }

    // A relay of version 0.1.0 would send the number of an event in place of its idempotency key.
    async fn a_relay_of_the_first_release_gets_no_new_event(pool) {
        write::<Db>(&pool, "orders", "a", "new").await;
        let broker = Broker::new(|_| Answer::Refuses);
        let relay = spawn::<Db>(&pool, Leases::database(), &broker);
        until_count!(pool, "SELECT COUNT(dead_at_ms) FROM leasehold_outbox", 1);
        relay.abort();
        assert!(Admin::new(pool.clone()).revive(1).await.unwrap());
        let in_a_century = jiff::Timestamp::now().as_millisecond() + 100 * 365 * 86_400_000;
        let due = sqlx::query("SELECT id FROM leasehold_outbox WHERE due_at_ms <= $1").bind(in_a_century);
        assert!(due.fetch_all(&pool).await.unwrap().is_empty());
    }

    async fn one_row_elects_the_relay_for_all_events(pool) {
        old_event!(pool, "a", "old");
        let broker = Broker::new(|_| Answer::Confirms);
        let relay = spawn::<Db>(&pool, Leases::database(), &broker);
        broker.wait_for(1).await;
        // Relays of version 0.1.10 compete for the same row.
        let rows: Vec<String> = sqlx::query_scalar("SELECT resource FROM leasehold_fence").fetch_all(&pool).await.unwrap();
        assert_eq!(rows, ["leasehold_outbox"]);
        relay.abort();
    }
}

/// An upgrade may switch to a logical replica, which has the rows but no sequences.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn the_numbers_of_events_continue_on_a_logical_replica() {
    let Some((_kept, pool)) = crate::databases::postgres().await else { return };
    let event = async || write(&pool, "orders", "a", "tea").await;
    assert_eq!((event().await, event().await), (1, 2));
    let restart = "ALTER SEQUENCE leasehold_outbox_id_seq RESTART";
    pool.execute(restart).await.unwrap();
    assert_eq!(event().await, 3);
    // Events that were delivered are gone, and 3 waits.
    pool.execute("DELETE FROM leasehold_outbox WHERE id < 3").await.unwrap();
    pool.execute(restart).await.unwrap();
    assert_eq!((event().await, event().await), (4, 5));
}

/// On another server, a copy continues from the moment of the backup.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn a_restored_copy_delivers_everything_and_repeats_nothing_under_another_key() {
    let Some((server, pool)) = crate::databases::postgres().await else { return };
    let broker = Broker::new(|_| Answer::Confirms);
    for number in 1..=3 {
        write(&pool, "orders", "a", &number.to_string()).await;
    }
    let name: String = sqlx::query_scalar("SELECT current_database()").fetch_one(&pool).await.unwrap();
    let copy = tokio::task::spawn_blocking({
        let server = std::sync::Arc::clone(&server);
        move || {
            let dump = server.dump(&name).unwrap();
            let copy = PostgresServer::start().unwrap();
            copy.restore("postgres", &dump).unwrap();
            copy
        }
    });
    let copy = copy.await.unwrap();

    // After the backup, work continues until the server is lost.
    let relay = spawn(&pool, Leases::database(), &broker);
    write(&pool, "orders", "a", "lost").await;
    let first = broker.wait_for(4).await;
    relay.abort();

    let restored = Pool::<Postgres>::connect(&copy.url()).await.unwrap();
    write(&restored, "orders", "a", "4").await;
    let relay = spawn(&restored, Leases::database(), &broker);
    let second = broker.wait_for(8).await.split_off(4);
    assert_eq!(payloads(&second), ["1", "2", "3", "4"]);
    let keys = |events: &[leasehold_once::Event]| -> Vec<String> {
        events.iter().map(|event| event.idempotency_key.clone()).collect()
    };
    // The receiver knows the first three events. It must not confuse the fourth with the lost one.
    assert_eq!(keys(&first)[..3], keys(&second)[..3]);
    assert_eq!(first[3].id, second[3].id);
    assert_ne!(keys(&first)[3], keys(&second)[3]);
    relay.abort();
}

/// The address leads to a standby for a while, as when a failover goes wrong. Connections opened during that
/// time must not stay.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn events_go_on_after_the_address_has_led_to_a_standby() {
    let Some((_kept, pool)) = crate::databases::postgres().await else { return };
    drop(pool);
    let servers = tokio::task::spawn_blocking(|| {
        let primary = PostgresServer::start().unwrap();
        let standby = primary.standby().unwrap();
        (primary, standby)
    });
    let (primary, standby) = servers.await.unwrap();
    let address = Proxy::start(primary.port()).unwrap();
    let url = format!("postgres://leasehold@127.0.0.1:{}/postgres", address.port());
    let pool = PgPoolOptions::new().max_connections(4).connect(&url).await.unwrap();
    leasehold_once::create_tables(&pool).await.unwrap();
    let broker = Broker::new(|_| Answer::Confirms);
    let relay = spawn(&pool, Leases::Database { ttl: Duration::from_secs(3) }, &broker);
    write(&pool, "orders", "a", "tea").await;
    broker.wait_for(1).await;
    crate::outbox::until_recorded::<Postgres>(&pool, 0).await;

    address.set_target(standby.port());
    // All connections are reopened, and lead to the standby. Wait until the old ones have ended.
    let cut = "SELECT CAST(COUNT(pg_terminate_backend(pid, 60000)) AS BIGINT) FROM pg_stat_activity
        WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()";
    let direct = Pool::<Postgres>::connect(&primary.url()).await.unwrap();
    let _ended: i64 = sqlx::query_scalar(cut).fetch_one(&direct).await.unwrap();
    for _ in 0..3 {
        let reads = sqlx::query_scalar::<_, bool>("SELECT pg_is_in_recovery()").fetch_one(&pool).await;
        assert!(reads.is_ok_and(|is_standby| is_standby));
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    address.set_target(primary.port());
    write(&direct, "orders", "a", "wine").await;
    assert_eq!(payloads(&broker.wait_for(2).await), ["tea", "wine"]);
    crate::outbox::until_recorded::<Postgres>(&direct, 0).await;
    assert_eq!(broker.deliveries().len(), 2);
    relay.abort();
}
