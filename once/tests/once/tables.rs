//! Tables of an earlier release are migrated with their rows, or named in the error.

use std::time::Duration;

use leasehold_once::admin::Admin;
use leasehold_once::{Key, Leases, Once, OnceDb, RunError, create_tables};
use sqlx::{Executor, Pool, Postgres, Sqlite};

use crate::admin::patient;
use crate::databases::{on_both_databases, until_a_lock_is_awaited};
use crate::payments::{Bank, Mood, Payments, order, written};

/// The tables as created by release 0.1.0.
trait Released: OnceDb {
    const TABLES: &'static str;
    /// Lists each column with its type, nullability and default, and each index and trigger.
    const COLUMNS: &'static str;
    /// Each drops something that a copy of the tables may lack.
    const DROP_PARTS: [&'static str; 3];
}

impl Released for Sqlite {
    const TABLES: &'static str = include_str!("version-1/sqlite.sql");
    const DROP_PARTS: [&'static str; 3] = [
        "DROP TRIGGER leasehold_once_remember",
        "DROP TRIGGER leasehold_once_remember_refusal",
        "DROP INDEX leasehold_once_hash",
    ];
    const COLUMNS: &'static str = "SELECT m.name || '.' || c.name || ' ' || c.type || c.\"notnull\" || coalesce(c.dflt_value, '')
        FROM sqlite_schema AS m, pragma_table_info(m.name) AS c WHERE m.name LIKE 'leasehold_%' AND m.type = 'table'
        UNION ALL SELECT name FROM sqlite_schema WHERE type IN ('index', 'trigger') ORDER BY 1";
}

impl Released for Postgres {
    const TABLES: &'static str = include_str!("version-1/postgres.sql");
    const DROP_PARTS: [&'static str; 3] = [
        "DROP TRIGGER leasehold_once_remember ON leasehold_once",
        "DROP TRIGGER leasehold_once_remember_refusal ON leasehold_once",
        "DROP INDEX leasehold_once_hash",
    ];
    const COLUMNS: &'static str = "SELECT table_name || '.' || column_name || ' ' || data_type || is_nullable || coalesce(column_default, '')
        FROM information_schema.columns WHERE table_name LIKE 'leasehold_%'
        UNION ALL SELECT indexname FROM pg_indexes WHERE tablename LIKE 'leasehold_%'
        UNION ALL SELECT tgname FROM pg_trigger WHERE NOT tgisinternal ORDER BY 1";
}

const DROP: &str = "DROP TABLE leasehold_once; DROP TABLE leasehold_outbox; DROP TABLE leasehold_fence";

/// Rows as written by an instance of release 0.1.0: a finished payment, one with a call in progress, and an
/// event.
const ROWS: &str = "
    INSERT INTO leasehold_once
        (work, scope, key, signature, lease, request, state, token, leased_until_ms, created_at_ms, due_at_ms, answer, expires_at_ms)
    VALUES ('payments', '', '7', 'x', '', '{\"id\":\"7\",\"cents\":100}',
        'COMPLETED', 1, 0, 0, 0, '\"7 paid\"', 9000000000000);
    INSERT INTO leasehold_once
        (work, scope, key, signature, lease, request, state, token, leased_until_ms, created_at_ms, due_at_ms)
    VALUES ('payments', '', '8', 'x', '', '{\"id\":\"8\",\"cents\":100}', 'PROCESSING', 1, 0, 0, 0);
    INSERT INTO leasehold_outbox (topic, key, payload, created_at_ms) VALUES ('payments', '7', '{}', 0);
    INSERT INTO leasehold_fence (resource, token) VALUES ('account:7', 5)";

fn once<D: OnceDb>(pool: &Pool<D>) -> Once<D, Payments>
where
    Payments: leasehold_once::Work<D>,
{
    Once::with_settings(pool.clone(), Leases::database(), Payments::at(&Bank::new(Mood::Charges)), patient())
}

on_both_databases! {
    async fn tables_of_each_earlier_version_are_migrated_with_their_rows(pool) {
        let columns = async || sqlx::query_scalar::<Db, String>(Db::COLUMNS).fetch_all(&pool).await.unwrap();
        let newest = columns().await;
        for version in [1, 2, 3] {
            let mut connection = pool.acquire().await.unwrap();
            let scripts = [DROP, "DELETE FROM ledger", <Db as Released>::TABLES, ROWS];
            for script in scripts.iter().chain(&Db::MIGRATIONS[..version - 1]) {
                connection.execute(sqlx::raw_sql(*script)).await.unwrap();
            }
            drop(connection);
            let recent = sqlx::query("UPDATE leasehold_once SET created_at_ms = $1");
            recent.bind(jiff::Timestamp::now().as_millisecond()).execute(&pool).await.unwrap();

            let refused = once(&pool).run(Key::new("7"), order("7", 100)).await.unwrap_err().to_string();
            assert!(refused.contains(&format!("have version {version}, and this release needs version 4")), "{refused}");
            assert!(refused.contains("create_tables"), "{refused}");

            // Several instances start at the same time.
            futures::future::try_join_all((0..4).map(|_| create_tables(&pool))).await.unwrap();
            assert_eq!(columns().await, newest);
            let once = once(&pool);
            assert_eq!(once.run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
            assert_eq!(once.reconcile().await.unwrap(), 1);
            assert_eq!(written::<Db>(&pool).await, (1, 2));

            // What was paid before the migration is remembered too. These rows have no true signature.
            assert_eq!(Admin::new(pool.clone()).keep("payments", Duration::ZERO).await.unwrap().remembered, 2);
            let again = once.run(Key::new("7"), order("7", 100)).await;
            assert!(matches!(again, Err(RunError::OtherRequest { .. })), "{again:?}");

            // An instance of the first release may still be running.
            pool.execute("DELETE FROM leasehold_once").await.unwrap();
            pool.execute("DELETE FROM leasehold_fence").await.unwrap();
            pool.execute(sqlx::raw_sql(ROWS)).await.unwrap();
        }
    }

    async fn tables_that_were_copied_without_a_trigger_or_the_index_get_it_back(pool) {
        for part in <Db as Released>::DROP_PARTS {
            pool.execute(part).await.unwrap();
            let refused = once(&pool).run(Key::new("7"), order("7", 100)).await.unwrap_err().to_string();
            assert!(refused.contains("create_tables"), "{refused}");
            create_tables(&pool).await.unwrap();
            assert_eq!(once(&pool).run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
        }
    }

    async fn tables_that_are_made_by_hand_are_migrated_by_hand(pool) {
        let columns = async || sqlx::query_scalar::<Db, String>(Db::COLUMNS).fetch_all(&pool).await.unwrap();
        let newest = columns().await;
        // On SQLite, another connection would still remember the dropped tables.
        let mut connection = pool.acquire().await.unwrap();
        connection.execute(sqlx::raw_sql(DROP)).await.unwrap();
        connection.execute(sqlx::raw_sql(<Db as Released>::TABLES)).await.unwrap();
        for migration in Db::MIGRATIONS {
            connection.execute(sqlx::raw_sql(*migration)).await.unwrap();
        }
        drop(connection);
        assert_eq!(columns().await, newest);
        // Services that run the script at each start may continue to do so.
        for _ in 0..2 {
            pool.execute(sqlx::raw_sql(Db::SCHEMA)).await.unwrap();
        }
        assert_eq!(columns().await, newest);
        assert_eq!(once(&pool).run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: make test-once"]
async fn on_postgres_the_script_of_all_tables_migrates_old_ones() {
    let Some((_kept, pool)) = crate::databases::postgres().await else { return };
    pool.execute(sqlx::raw_sql(DROP)).await.unwrap();
    pool.execute(sqlx::raw_sql(Postgres::TABLES)).await.unwrap();
    pool.execute(sqlx::raw_sql(Postgres::SCHEMA)).await.unwrap();
    assert_eq!(once(&pool).run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
}

/// An index that is not valid would refuse no erased key.
#[tokio::test]
#[ignore = "needs PostgreSQL: make test-once"]
async fn an_index_that_was_built_concurrently_counts_unless_its_build_has_failed() {
    let Some((_kept, pool)) = crate::databases::postgres().await else { return };
    let build = Postgres::MIGRATIONS[2].lines().last().unwrap().replace("INDEX", "INDEX CONCURRENTLY");
    let build = async || pool.execute(sqlx::raw_sql(sqlx::AssertSqlSafe(build.clone()))).await;
    for script in
        [Postgres::DROP_PARTS[1], Postgres::DROP_PARTS[2], ROWS, "UPDATE leasehold_once SET lease = 'hash:'"]
    {
        pool.execute(sqlx::raw_sql(script)).await.unwrap();
    }
    build().await.unwrap_err();
    pool.execute("UPDATE leasehold_once SET lease = ''").await.unwrap();
    let refused = create_tables(&pool).await.unwrap_err().to_string();
    assert!(refused.contains("run DROP INDEX leasehold_once_hash,"), "{refused}");
    pool.execute("DROP INDEX leasehold_once_hash").await.unwrap();
    build().await.unwrap();
    create_tables(&pool).await.unwrap();
    assert_eq!(once(&pool).run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
}

/// Tables of version 1 took such an event, because they had no index of waiting keys.
#[tokio::test]
#[ignore = "needs PostgreSQL: make test-once"]
async fn an_event_that_cannot_be_indexed_stops_the_migration_until_it_is_delivered() {
    let Some((_kept, pool)) = crate::databases::postgres().await else { return };
    for script in [DROP, Postgres::TABLES, ROWS] {
        pool.execute(sqlx::raw_sql(script)).await.unwrap();
    }
    let long = sqlx::query("UPDATE leasehold_outbox SET key = $1").bind(crate::values::noise(2_800));
    long.execute(&pool).await.unwrap();
    let refused = create_tables(&pool).await.unwrap_err().to_string();
    assert!(refused.contains("let the old release deliver"), "{refused}");
    pool.execute("UPDATE leasehold_outbox SET sent_at_ms = 1").await.unwrap();
    create_tables(&pool).await.unwrap();
}

/// Running payments lock their record and then write an event. Other transactions write the event first.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn the_migration_and_running_payments_do_not_wait_for_each_other() {
    const RECORD: &str = "UPDATE leasehold_once SET token = token + 1";
    const EVENT: &str =
        "INSERT INTO leasehold_outbox (topic, key, payload, created_at_ms) VALUES ('payments', '8', '{}', 0)";
    for [first, second] in [[RECORD, EVENT], [EVENT, RECORD]] {
        let Some((_kept, pool)) = crate::databases::postgres().await else { return };
        for script in [DROP, Postgres::TABLES, ROWS] {
            pool.execute(sqlx::raw_sql(script)).await.unwrap();
        }
        let mut payment = pool.begin().await.unwrap();
        payment.execute(first).await.unwrap();
        let migrating = tokio::spawn({
            let pool = pool.clone();
            async move { create_tables(&pool).await }
        });
        until_a_lock_is_awaited(&pool).await;
        payment.execute(second).await.unwrap();
        payment.commit().await.unwrap();
        migrating.await.unwrap().unwrap();
        assert_eq!(once(&pool).run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
    }
}

/// A backup or a long report, for example.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn payments_go_on_while_the_migration_waits_for_a_long_transaction() {
    let Some((_kept, pool)) = crate::databases::postgres().await else { return };
    for script in [DROP, Postgres::TABLES, ROWS] {
        pool.execute(sqlx::raw_sql(script)).await.unwrap();
    }
    let mut report = pool.begin().await.unwrap();
    report.execute("SELECT COUNT(*) FROM leasehold_once").await.unwrap();
    let migrating = tokio::spawn({
        let pool = pool.clone();
        async move { create_tables(&pool).await }
    });
    until_a_lock_is_awaited(&pool).await;
    // This waits behind the migration until that gives way.
    pool.execute("UPDATE leasehold_once SET token = token + 1").await.unwrap();
    assert!(!migrating.is_finished(), "{:?}", migrating.await);
    report.commit().await.unwrap();
    migrating.await.unwrap().unwrap();
    assert_eq!(once(&pool).run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
}
