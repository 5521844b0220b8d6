//! Changes how long finished requests are kept, and their keys remembered.

use std::time::Duration;

use super::Admin;
use crate::db::{OnceDb, Statement, Value, millis, sql};
use crate::retention;

/// The first request of the next range.
const NEXT: Statement = sql!(
    "SELECT scope, key FROM leasehold_once WHERE work = $1 AND (scope, key) >= ($2, $3) ORDER BY scope, key LIMIT 1 OFFSET $4"
);

// These two apply to one range, which is open-ended if `$6` is 1. No column says when a request finished. But its last
// holder set `due_at_ms` when it started, to some seconds later.
const KEEP: Statement = sql!(
    "UPDATE leasehold_once SET expires_at_ms = CASE WHEN due_at_ms < " now " THEN due_at_ms ELSE " now " END + $7
     WHERE work = $1 AND (scope, key) >= ($2, $3) AND ((scope, key) < ($4, $5) OR $6 = 1)
       AND state IN ('COMPLETED', 'FAILED') AND NOT " remembered "
     RETURNING CASE WHEN " leaves_key " THEN 'remembered' WHEN expires_at_ms <= " now " THEN 'removed' END"
);

const REMOVE: Statement = sql!(
    "DELETE FROM leasehold_once
     WHERE work = $1 AND (scope, key) >= ($2, $3) AND ((scope, key) < ($4, $5) OR $6 = 1) AND expires_at_ms <= " now
);

/// The number of requests in a range. A small range keeps row locks short.
const RANGE: i64 = 1_000;

/// The result of changing how long a work's requests are kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Kept {
    /// The number of requests that are kept.
    pub kept: u64,
    /// The number of older requests, which were removed.
    pub removed: u64,
    /// How many of the removed requests have their keys remembered.
    pub remembered: u64,
}

impl<D: OnceDb> Admin<D> {
    /// Keeps the finished requests of a work for this long after they finished, like
    /// [`Settings::keep`](crate::Settings::keep), and removes older ones. Their keys are remembered, as
    /// that setting describes.
    ///
    /// That setting only applies to requests that finish later. Use this method for existing requests when you
    /// change it, and for work that no instance runs any more.
    ///
    /// # Errors
    /// Database errors. Some requests may already be changed then, so call this again.
    pub async fn keep(&self, work: &str, keep: Duration) -> Result<Kept, sqlx::Error> {
        let mut sum = Kept::default();
        let mut from = Some((String::new(), String::new()));
        while let Some((scope, key)) = from {
            let start = vec![Value::from(work), scope.into(), key.into()];
            let next = [&start[..], &[RANGE.into()]].concat();
            let to = match self.store.fetch_first(&NEXT, next).await? {
                Some(mut row) => Some((row.text()?, row.text()?)),
                None => None,
            };
            let (scope, key) = to.clone().unwrap_or_default();
            let range = [start, vec![scope.into(), key.into(), i64::from(to.is_none()).into()]].concat();
            let values = [&range[..], &[millis(keep).into()]].concat();
            for mut row in self.store.fetch(&KEEP, values).await? {
                let fate = row.text_or_null()?;
                sum.kept += u64::from(fate.is_none());
                sum.removed += u64::from(fate.is_some());
                sum.remembered += u64::from(fate.as_deref() == Some("remembered"));
            }
            self.store.fetch(&REMOVE, range).await?;
            from = to;
        }
        Ok(sum)
    }

    /// Forgets the remembered keys of a work whose requests finished more than `remember` ago, like
    /// [`Settings::remember`](crate::Settings::remember). Returns their number. Use it for work that no instance runs
    /// any more. **A forgotten key runs again if it returns.**
    ///
    /// # Errors
    /// Database errors. Some keys may already be forgotten then, so call this again.
    pub async fn forget(&self, work: &str, remember: Duration) -> Result<u64, sqlx::Error> {
        retention::forget(&self.store, work, remember, u32::MAX).await
    }
}
