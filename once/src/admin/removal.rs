//! Removes finished requests and remembered keys.

use super::Admin;
use crate::db::{OnceDb, Statement, sql};
use crate::key::{Key, named_scope};

// If a request has expired, deleting it leaves its key, which takes another pass.
const REMOVE: Statement = sql!(
    "DELETE FROM leasehold_once WHERE work = $1 AND scope = $2 AND key = $3 AND state IN ('COMPLETED', 'FAILED')
     RETURNING CASE WHEN " leaves_key " THEN state END"
);

const REMOVE_SOME: Statement = sql!(
    "DELETE FROM leasehold_once WHERE work = $1 AND scope = $2 AND key IN (
         SELECT key FROM leasehold_once
         WHERE work = $1 AND scope = $2 AND state IN ('COMPLETED', 'FAILED') ORDER BY key LIMIT $3)
     RETURNING CASE WHEN " leaves_key " THEN state END"
);

const LEFT: Statement = sql!("SELECT COUNT(*) FROM leasehold_once WHERE work = $1 AND scope = $2");

/// Skips from work to work in the index, because a scope may have only a few of a million requests.
const WORKS: Statement = sql!(
    "WITH RECURSIVE works (work) AS (
         SELECT (SELECT work FROM leasehold_once ORDER BY work LIMIT 1)
         UNION ALL
         SELECT (SELECT o.work FROM leasehold_once AS o WHERE o.work > w.work ORDER BY o.work LIMIT 1)
         FROM works AS w WHERE w.work IS NOT NULL)
     SELECT work FROM works WHERE work IS NOT NULL"
);

/// The number of requests that one transaction removes.
const BATCH: i64 = 500;

/// The result of removing the requests of a scope.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Removed {
    /// The number of removed requests, including those of which only the key was remembered.
    pub removed: u64,
    /// The number of requests that stay because they are not finished.
    pub unfinished: u64,
}

impl<D: OnceDb> Admin<D> {
    /// Removes a finished request with its key. Returns `false` if there is no such request, or if it is not finished.
    ///
    /// If the request is repeated later, it runs again. Its [`StepId`](crate::StepId) is the same, so an
    /// outside party that still knows the id does not act again. But your rows are written a second time.
    ///
    /// # Errors
    /// Database errors.
    pub async fn remove(&self, work: &str, key: &Key) -> Result<bool, sqlx::Error> {
        let values = vec![work.into(), key.scope().into(), key.id().into()];
        let Some(mut row) = self.store.fetch_first(&REMOVE, values.clone()).await? else { return Ok(false) };
        if row.text_or_null()?.is_some() {
            self.store.fetch(&REMOVE, values).await?;
        }
        Ok(true)
    }

    /// Removes the finished requests and the remembered keys of a [scope](Key::scoped), for all types of work. If
    /// scopes are customers, this removes a customer's data.
    ///
    /// A scope that is stored as a hash can be named by itself or by the hash.
    ///
    /// This does not include events. [`Outbox`](crate::Outbox) removes delivered events after a day.
    ///
    /// # Errors
    /// Database errors. Some requests may already be removed then.
    pub async fn remove_scope(&self, scope: &str) -> Result<Removed, sqlx::Error> {
        let scope = named_scope(scope);
        let mut sum = Removed::default();
        for mut row in self.store.fetch(&WORKS, Vec::new()).await? {
            let work = row.text()?;
            let named = || vec![work.as_str().into(), scope.as_str().into()];
            loop {
                let mut values = named();
                values.push(BATCH.into());
                let mut gone = 0;
                let rows = self.store.fetch(&REMOVE_SOME, values).await?;
                let deleted = rows.len();
                for mut row in rows {
                    gone += usize::from(row.text_or_null()?.is_none());
                }
                sum.removed += gone as u64;
                if gone == deleted && (deleted as i64) < BATCH {
                    break;
                }
            }
            if let Some(mut left) = self.store.fetch_first(&LEFT, named()).await? {
                sum.unfinished += left.count::<u64>()?;
            }
        }
        Ok(sum)
    }
}
