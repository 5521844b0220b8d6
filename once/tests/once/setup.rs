//! Errors that name what is missing in a service's configuration, with the remedy.

use leasehold_once::{Key, Leases, Once, create_tables};
use sqlx::postgres::PgPoolOptions;
use sqlx::sqlite::SqlitePoolOptions;
use sqlx::{AssertSqlSafe, Executor as _};

use crate::admin::patient;
use crate::payments::{Bank, Mood, Payments, order, written};

#[tokio::test]
async fn a_pool_that_is_too_small_is_named() {
    let pool = SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await.unwrap();
    create_tables(&pool).await.unwrap();
    pool.execute("CREATE TABLE ledger (order_id TEXT, charge TEXT)").await.unwrap();
    let once = Once::with_settings(
        pool.clone(),
        Leases::database(),
        Payments::at(&Bank::new(Mood::Charges)),
        patient(),
    );
    once.run(Key::new("7"), order("7", 100)).await.unwrap();

    let _busy = pool.acquire().await.unwrap();
    // Only timers can advance after this.
    tokio::time::pause();
    let refused = once.run(Key::new("8"), order("8", 100)).await.unwrap_err().to_string();
    let expected = "every connection of the pool was in use for 15s; raise max_connections, which is 1";
    assert!(refused.contains(expected), "{refused}");
}

/// Many services run like this, with a user that may only read and write rows.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL: make test-once"]
async fn a_user_without_rights_is_told_which_ones_are_missing() {
    let Some((server, pool)) = crate::databases::postgres().await else { return };
    let database = pool.connect_options().get_database().unwrap().to_owned();
    // Users belong to the server, which is shared with other tests.
    let user = format!("shop_{database}");
    let run = async |sql: String| pool.execute(sqlx::raw_sql(AssertSqlSafe(sql))).await.unwrap();
    run(format!("REVOKE CREATE ON SCHEMA public FROM PUBLIC; CREATE USER {user}; ALTER TABLE leasehold_fence RENAME TO kept")).await;
    let url = format!("postgres://{user}@127.0.0.1:{}/{database}", server.port());
    let limited = PgPoolOptions::new().max_connections(4).connect(&url).await.unwrap();

    let refused = create_tables(&limited).await.unwrap_err().to_string();
    assert!(
        refused.contains("permission denied for schema public") && refused.contains("GRANT SELECT"),
        "{refused}"
    );
    run("ALTER TABLE kept RENAME TO leasehold_fence".to_owned()).await;
    create_tables(&limited).await.unwrap();

    let bank = Bank::new(Mood::Charges);
    let once = Once::with_settings(limited.clone(), Leases::database(), Payments::at(&bank), patient());
    let refused = once.run(Key::new("7"), order("7", 100)).await.unwrap_err().to_string();
    assert!(refused.contains("permission denied for table leasehold_once; let a user"), "{refused}");
    run(format!(
        "GRANT SELECT, INSERT, UPDATE, DELETE ON leasehold_once, leasehold_outbox, leasehold_fence, ledger TO {user}"
    ))
    .await;
    assert_eq!(once.run(Key::new("7"), order("7", 100)).await.unwrap(), "7 paid");
    assert_eq!(written::<sqlx::Postgres>(&pool).await, (1, 1));

    // A logical replica gets events, but no position of the sequence.
    let event = "INSERT INTO leasehold_outbox (id, topic, key, payload, created_at_ms) OVERRIDING SYSTEM VALUE VALUES (9, '', '', '', 0)";
    run(event.to_owned()).await;
    let refused = create_tables(&limited).await.unwrap_err().to_string();
    assert!(refused.contains("let the owner of the tables run `leasehold-once create-tables`"), "{refused}");
    create_tables(&pool).await.unwrap();
    create_tables(&limited).await.unwrap();

    run("ALTER TABLE leasehold_once RENAME COLUMN signature TO hash".to_owned()).await;
    let refused = once.run(Key::new("8"), order("8", 100)).await.unwrap_err().to_string();
    assert!(refused.contains("signature") && refused.contains("once/docs/databases.md"), "{refused}");
}
