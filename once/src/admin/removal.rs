//! Removes finished requests and remembered keys, or erases them but for a hash.

use super::Admin;
use crate::db::{OnceDb, Statement, Value, sql};
use crate::key::{ERASED, Key, key_hash, named_scope, salted};

// If a request has expired, deleting it leaves its key, which takes another pass.
const REMOVE: Statement = sql!(
    "DELETE FROM leasehold_once WHERE work = $1 AND scope = $2 AND key = $3 AND state IN ('COMPLETED', 'FAILED')
     RETURNING CASE WHEN " leaves_key " THEN state END"
);

const FINISHED: Statement = sql!(
    "SELECT key, signature FROM leasehold_once
     WHERE work = $1 AND scope = $2 AND state IN ('COMPLETED', 'FAILED') ORDER BY key LIMIT $3"
);

/// Makes room for the hash `$5` of a key that an instance of 0.2.0 has run again after its erasure. The new record protects
/// the key meanwhile.
const REMOVE_EARLIER_HASH: Statement = sql!(
    "DELETE FROM leasehold_once WHERE work = $1 AND scope = $4 AND key = $5
       AND (SELECT o.state FROM leasehold_once AS o WHERE o.work = $1 AND o.scope = $2 AND o.key = $3) IN ('COMPLETED', 'FAILED')"
);

// In the next two, `$1` has the key, its hash and the salted signature of each request. `$2` is the work, and `$3` the scope
// of erased keys.

/// The keys whose hashes are stored already. With a join, PostgreSQL would read all hashes while it has no statistics.
const ERASED_BEFORE: Statement = sql!(
    "SELECT g.value ->> 0, g.value ->> 1 FROM " elements " AS g
     WHERE (SELECT o.state FROM leasehold_once AS o WHERE o.work = $2 AND o.scope = $3 AND o.key = g.value ->> 1) IS NOT NULL"
);

/// Turns records of the scope `$4` into remembered keys under their hashes. Each changes in place, so that a unique
/// index refuses its key at every moment. The range from `$5` to `$6` keeps a plan from reading all of a large scope.
const ERASE: Statement = sql!(
    "WITH g AS MATERIALIZED (SELECT value ->> 0 AS clear, value ->> 1 AS hash, value ->> 2 AS salted FROM " elements ")
     UPDATE leasehold_once AS r
     SET scope = $3, key = g.hash, lease = g.hash, signature = g.salted, request = '', answer = NULL,
         effect = CASE WHEN state = 'COMPLETED' OR effect IS NOT NULL THEN 'null' END,
         problem = NULL, refusal = NULL, step = NULL, token = 0, unknown_count = 0, created_at_ms = 0,
         due_at_ms = " never " + CASE WHEN due_at_ms % " never " < " now " THEN due_at_ms % " never " ELSE " now " END,
         expires_at_ms = " never " + CASE WHEN due_at_ms % " never " < " now " THEN due_at_ms % " never " ELSE " now " END
     FROM g WHERE r.work = $2 AND r.scope = $4 AND r.key BETWEEN $5 AND $6 AND r.key = g.clear AND state IN ('COMPLETED', 'FAILED')
     RETURNING token, " durable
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

/// The number of requests that one transaction erases.
const BATCH: i64 = 500;
/// How many batches in a row may erase nothing. A request that expires at that moment is found again as a remembered key.
const MISSES_MAX: u32 = 3;

/// The result of removing the requests of a scope.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Removed {
    /// The number of erased requests, including those of which only the key was remembered.
    pub removed: u64,
    /// The number of requests that stay because they are not finished.
    pub unfinished: u64,
}

impl<D: OnceDb> Admin<D> {
    /// Removes a finished request with its key, or the hash of an [erased](Self::remove_scope) key. Returns `false` if
    /// there is no such request, or if it is not finished.
    ///
    /// If the request is repeated later, it runs again. Its [`StepId`](crate::StepId) is the same, so an
    /// outside party that still knows the id does not act again. But your rows are written a second time.
    ///
    /// # Errors
    /// Database errors.
    pub async fn remove(&self, work: &str, key: &Key) -> Result<bool, sqlx::Error> {
        let values = vec![work.into(), key.scope().into(), key.id().into()];
        let removed = self.store.fetch_first(&REMOVE, values.clone()).await?;
        let is_removed = removed.is_some();
        if removed.map_or(Ok(None), |mut row| row.text_or_null())?.is_some() {
            self.store.fetch(&REMOVE, values).await?;
        }
        if !is_removed && self.request(work, key).await?.is_some() {
            return Ok(false);
        }
        let hash = vec![work.into(), ERASED.into(), key_hash(work, key).into()];
        Ok(self.store.fetch_first(&REMOVE, hash).await?.is_some() || is_removed)
    }

    /// Erases the finished requests and the remembered keys of a [scope](Key::scoped), for all types of work. If
    /// scopes are customers, this removes a customer's data.
    ///
    /// Each request leaves a hash of its scope and key, so that a repetition runs nothing, as for a
    /// [remembered](crate::Settings::remember) key. With the hash stay the work's name, whether and when the request took
    /// effect, and a hash of its key and content. **A guessable key stays guessable:** whoever can read the table can test
    /// a guess of scope and key, and then one of the content. Instances of 0.2.0 do not see these hashes, and run the
    /// request again.
    ///
    /// A scope that is stored as a hash can be named by itself or by the hash.
    ///
    /// This does not include events. [`Outbox`](crate::Outbox) removes delivered events after a day.
    ///
    /// # Errors
    /// Database errors. Some requests may already be erased then, so call this again.
    pub async fn remove_scope(&self, scope: &str) -> Result<Removed, sqlx::Error> {
        let scope = named_scope(scope);
        let mut sum = Removed::default();
        for mut row in self.store.fetch(&WORKS, Vec::new()).await? {
            let work = row.text()?;
            let mut misses = 0;
            while misses < MISSES_MAX
                && let Some(erased) = self.erase_batch(&work, &scope).await?
            {
                sum.removed += erased;
                misses = if erased == 0 { misses + 1 } else { 0 };
            }
            if let Some(mut left) =
                self.store.fetch_first(&LEFT, vec![work.into(), scope.as_str().into()]).await?
            {
                sum.unfinished += left.count::<u64>()?;
            }
        }
        Ok(sum)
    }

    /// Erases the first finished requests of a scope, and returns their number. `None` if it has none.
    async fn erase_batch(&self, work: &str, scope: &str) -> Result<Option<u64>, sqlx::Error> {
        let mut batch = Vec::new();
        for mut row in self.store.fetch(&FINISHED, vec![work.into(), scope.into(), BATCH.into()]).await? {
            let key = Key::of_record(scope.to_owned(), row.text()?);
            batch.push([key.id().to_owned(), key_hash(work, &key), salted(work, &key, &row.text()?)]);
        }
        let (Some([first, ..]), Some([last, ..])) = (batch.first(), batch.last()) else { return Ok(None) };
        let json = serde_json::to_string(&batch).map_err(|error| sqlx::Error::Encode(error.into()))?;
        let mut values = vec![Value::from(json), work.into(), ERASED.into()];
        for mut row in self.store.fetch(&ERASED_BEFORE, values.clone()).await? {
            let both = vec![work.into(), scope.into(), row.text()?.into(), ERASED.into(), row.text()?.into()];
            self.store.fetch(&REMOVE_EARLIER_HASH, both).await?;
        }
        values.extend([scope.into(), first.as_str().into(), last.as_str().into()]);
        Ok(Some(self.store.fetch(&ERASE, values).await?.len() as u64))
    }
}
