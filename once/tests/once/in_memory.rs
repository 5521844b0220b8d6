//! SQLite in memory, as in users' tests. Such a database ends with its only connection.

use std::sync::Arc;

use leasehold_once::admin::{Admin, EventSearch};
use leasehold_once::create_tables;
use sqlx::sqlite::SqlitePoolOptions;
use tokio::sync::Notify;

#[tokio::test]
async fn it_outlasts_a_call_that_is_dropped_while_the_pool_tests_its_connection() {
    let testing = Arc::new(Notify::new());
    let signal = Arc::clone(&testing);
    let options = SqlitePoolOptions::new().max_connections(1).before_acquire(move |_, _| {
        signal.notify_waiters();
        Box::pin(async {
            tokio::task::yield_now().await;
            Ok(true)
        })
    });
    let pool = options.connect("sqlite::memory:").await.unwrap();
    create_tables(&pool).await.unwrap();
    let (admin, search) = (Admin::new(pool), EventSearch::default());
    // Only the first call checks the tables.
    for _ in 0..2 {
        tokio::select! {
            biased;
            () = testing.notified() => {}
            _ = admin.events(&search) => panic!("the pool has not tested its connection"),
        }
        assert!(admin.events(&search).await.unwrap().is_empty());
    }
}
