//! Removes expired records, and forgets the keys that they leave.
//!
//! When an expired record is deleted, a trigger leaves its key in the table: see `db/schema/postgres-3.sql` and
//! `postgres-4.sql`.

use std::time::Duration;

use crate::db::{OnceDb, Statement, Store, Value, millis, sql};

/// Deletes the oldest `$2` records of the work `$1` that meet a condition.
macro_rules! remove {
    ($($condition:tt)+) => {
        sql!(
            "WITH oldest AS (
                 SELECT work, scope, key FROM leasehold_once WHERE work = $1 AND " $($condition)+ "
                 ORDER BY expires_at_ms LIMIT $2 " skip_locked ")
             DELETE FROM leasehold_once WHERE (work, scope, key) IN (SELECT work, scope, key FROM oldest) RETURNING token"
        )
    };
}

const REMOVE_EXPIRED: Statement = remove!("expires_at_ms <= " now);

const FORGET: Statement =
    remove!("expires_at_ms BETWEEN " never " AND " never " + " now " - $3 AND " remembered);

/// How many records one transaction removes.
const BATCH: usize = 500;

/// Removes expired records, in at most `batches_max` transactions. Returns their number.
pub(crate) async fn remove_expired<D: OnceDb>(
    store: &Store<D>,
    work: &str,
    batches_max: u32,
) -> Result<u64, sqlx::Error> {
    in_batches(store, &REMOVE_EXPIRED, work, None, batches_max).await
}

/// Removes the keys of requests that finished more than `remember` ago, in at most `batches_max` transactions.
/// Returns their number.
pub(crate) async fn forget<D: OnceDb>(
    store: &Store<D>,
    work: &str,
    remember: Duration,
    batches_max: u32,
) -> Result<u64, sqlx::Error> {
    in_batches(store, &FORGET, work, Some(millis(remember).into()), batches_max).await
}

async fn in_batches<D: OnceDb>(
    store: &Store<D>,
    statement: &Statement,
    work: &str,
    more: Option<Value>,
    batches_max: u32,
) -> Result<u64, sqlx::Error> {
    let values: Vec<Value> = [work.into(), (BATCH as i64).into()].into_iter().chain(more).collect();
    let mut sum = 0;
    for _ in 0..batches_max {
        let removed = store.fetch(statement, values.clone()).await?.len();
        sum += removed as u64;
        if removed < BATCH {
            break;
        }
    }
    Ok(sum)
}
