//! The statements on `leasehold_outbox`.

use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use sqlx::Pool;

use super::Event;
use crate::db::{OnceDb, Row, Statement, Store, Value, millis, sql};

/// The maximum number of topics and keys that one search reads.
const TOPICS_MAX: i64 = 200;
const KEYS_MAX: i64 = 200;
/// How many of the newest events may be delivered out of turn.
const NEWEST_MAX: i64 = 50;
/// The number of delivered events that one statement removes.
const REMOVED_MAX: i64 = 10_000;

/// Skips from topic to topic in the index, so a long queue in one topic costs nothing.
const TOPICS: Statement = sql!(
    "WITH RECURSIVE topics (topic, n) AS (
         SELECT (SELECT topic FROM leasehold_outbox WHERE topic >= $1 AND " waiting " ORDER BY topic LIMIT 1), CAST(1 AS BIGINT)
         UNION ALL
         SELECT (SELECT o.topic FROM leasehold_outbox AS o WHERE o.topic > t.topic AND " waiting " ORDER BY o.topic LIMIT 1), t.n + 1
         FROM topics AS t WHERE t.topic IS NOT NULL AND t.n < $2)
     SELECT topic, " standby " FROM topics WHERE topic IS NOT NULL ORDER BY n"
);

/// The first event of each key, which all later events of the key wait for. Skips from key to key in the
/// index.
macro_rules! heads {
    ($($event:tt)+) => {
        sql!(
            "WITH RECURSIVE keys (key, n) AS (
                 SELECT (SELECT key FROM leasehold_outbox WHERE topic = $1 AND key >= $2 AND " waiting " ORDER BY key LIMIT 1), CAST(1 AS BIGINT)
                 UNION ALL
                 SELECT (SELECT o.key FROM leasehold_outbox AS o WHERE o.topic = $1 AND o.key > k.key AND " waiting " ORDER BY o.key LIMIT 1), k.n + 1
                 FROM keys AS k WHERE k.key IS NOT NULL AND k.n < $3),
             heads AS MATERIALIZED (
                 SELECT k.n, (SELECT o.id FROM leasehold_outbox AS o WHERE o.topic = $1 AND o.key = k.key AND " waiting " ORDER BY o.id LIMIT 1) AS id
                 FROM keys AS k WHERE k.key IS NOT NULL)
             SELECT e.id, e.key, e.failures, e.retry_at_ms - " now ", e.idempotency_key
             FROM heads AS h " $($event)+ " ORDER BY h.n"
        )
    };
}

// PostgreSQL plans a statement once, while the table is small, and would then read the whole table. `OFFSET
// 0` prevents this.
const HEADS: Statement = Statement {
    postgres: heads!(
        "CROSS JOIN LATERAL (SELECT * FROM leasehold_outbox AS o WHERE o.id = h.id OFFSET 0) AS e"
    )
    .postgres,
    sqlite: heads!("JOIN leasehold_outbox AS e ON e.id = h.id").sqlite,
};

/// Those of the newest events that are first in their keys and have not failed.
const NEWEST: Statement = sql!(
    "SELECT e.id, e.topic, e.key
     FROM (SELECT id, topic, key, failures FROM leasehold_outbox WHERE " unsent " ORDER BY id DESC LIMIT $1) AS e
     WHERE e.failures = 0 AND NOT EXISTS (
         SELECT 1 FROM leasehold_outbox AS o WHERE o.topic = e.topic AND o.key = e.key AND o.id < e.id AND " waiting ")
     ORDER BY e.id DESC"
);

/// For each of the events `$1`, the first `$2` events of the same key.
const EVENTS: Statement = Statement {
    postgres: sql!(
        "WITH given (id) AS " ids "
         SELECT e.id, e.key, e.failures, e.retry_at_ms - " now ", e.idempotency_key, e.topic, e.payload, e.created_at_ms
         FROM given AS g
         CROSS JOIN LATERAL (SELECT o.topic, o.key FROM leasehold_outbox AS o WHERE o.id = g.id OFFSET 0) AS k
         CROSS JOIN LATERAL (
             SELECT * FROM leasehold_outbox AS o WHERE o.topic = k.topic AND o.key = k.key AND " waiting " ORDER BY o.id LIMIT $2) AS e
         ORDER BY e.id"
    )
    .postgres,
    // SQLite has no LATERAL, so the first surplus event marks where to stop.
    sqlite: sql!(
        "WITH keys AS MATERIALIZED (
             SELECT h.topic, h.key, (SELECT o.id FROM leasehold_outbox AS o
                                     WHERE o.topic = h.topic AND o.key = h.key AND " waiting " ORDER BY o.id LIMIT 1 OFFSET $2) AS stop
             FROM leasehold_outbox AS h WHERE h.id IN " ids ")
         SELECT e.id, e.key, e.failures, e.retry_at_ms - " now ", e.idempotency_key, e.topic, e.payload, e.created_at_ms
         FROM keys AS k JOIN leasehold_outbox AS e
           ON e.topic = k.topic AND e.key = k.key AND e.id < COALESCE(k.stop, 9223372036854775807)
         WHERE " waiting " ORDER BY e.id"
    )
    .sqlite,
};

const MARK_SENT: Statement =
    sql!("UPDATE leasehold_outbox SET sent_at_ms = " now " WHERE id " is_given " AND sent_at_ms IS NULL");

const MARK_FAILED: Statement = sql!(
    "UPDATE leasehold_outbox
     SET failures = failures + 1, strikes = strikes + $4, problem = $2, retry_at_ms = " now " + $3,
         dead_at_ms = CASE WHEN strikes + $4 >= $5 THEN " now " END
     WHERE id = $1 AND sent_at_ms IS NULL RETURNING CASE WHEN dead_at_ms IS NULL THEN 0 ELSE id END"
);

const REVIVE: Statement = sql!(
    "UPDATE leasehold_outbox
     SET dead_at_ms = NULL, failures = 0, strikes = 0, retry_at_ms = 0
     WHERE id BETWEEN $1 AND $2 AND dead_at_ms IS NOT NULL AND sent_at_ms IS NULL RETURNING id"
);

const REMOVE_SENT: Statement = Statement {
    // For the same reason as in `is_given`.
    postgres: sql!(
        "DELETE FROM leasehold_outbox WHERE id = ANY (ARRAY(
             SELECT id FROM leasehold_outbox WHERE sent_at_ms <= " now " - $1 ORDER BY sent_at_ms LIMIT $2)) RETURNING id"
    )
    .postgres,
    sqlite: sql!(
        "DELETE FROM leasehold_outbox WHERE id IN (
             SELECT id FROM leasehold_outbox WHERE sent_at_ms <= " now " - $1 ORDER BY sent_at_ms LIMIT $2) RETURNING id"
    )
    .sqlite,
};

/// Changes nothing, but fails on a standby.
const TOUCH: Statement = sql!("UPDATE leasehold_outbox SET failures = failures WHERE id = 0 RETURNING id");

/// The outbox table.
#[derive(Debug)]
pub(super) struct Table<D: OnceDb> {
    pub(super) store: Arc<Store<D>>,
}

impl<D: OnceDb> Clone for Table<D> {
    fn clone(&self) -> Self {
        Self { store: Arc::clone(&self.store) }
    }
}

/// An event that is the first of its key, or follows such an event.
#[derive(Debug)]
pub(super) struct Head {
    pub(super) id: i64,
    pub(super) key: String,
    pub(super) failures: u32,
    /// Whether the event failed recently and must wait.
    pub(super) is_delayed: bool,
    /// `None` if it was written for tables of version 1. Receivers may know it by its number.
    idempotency_key: Option<String>,
}

impl Head {
    fn read(row: &mut Row) -> Result<Self, sqlx::Error> {
        let (id, key, failures) = (row.int()?, row.text()?, row.count()?);
        Ok(Self { id, key, failures, is_delayed: row.int()? > 0, idempotency_key: row.text_or_null()? })
    }
}

impl<D: OnceDb> Table<D> {
    pub(super) fn new(pool: Pool<D>) -> Self {
        Self { store: Arc::new(Store::new(pool)) }
    }

    pub(super) async fn fetch(
        &self,
        statement: &Statement,
        values: Vec<Value>,
    ) -> Result<Vec<Row>, sqlx::Error> {
        self.store.fetch(statement, values).await
    }

    /// Topics with waiting events, starting at `from`, and whether these are all.
    pub(super) async fn topics(&self, from: &str) -> Result<(Vec<String>, bool), sqlx::Error> {
        let rows = self.fetch(&TOPICS, vec![from.into(), TOPICS_MAX.into()]).await?;
        let are_all = (rows.len() as i64) < TOPICS_MAX;
        let mut topics = Vec::with_capacity(rows.len());
        for mut row in rows {
            topics.push(row.text()?);
            if row.int()? == 1 {
                // This write fails on a standby, which removes the connections to it from the pool.
                self.fetch(&TOUCH, Vec::new()).await?;
                return Ok((Vec::new(), false));
            }
        }
        Ok((topics, are_all))
    }

    /// The first event of each key, starting at `from`, and whether these are all.
    pub(super) async fn heads(&self, topic: &str, from: &str) -> Result<(Vec<Head>, bool), sqlx::Error> {
        let rows = self.fetch(&HEADS, vec![topic.into(), from.into(), KEYS_MAX.into()]).await?;
        let are_all = (rows.len() as i64) < KEYS_MAX;
        let heads: Result<Vec<Head>, _> = rows.into_iter().map(|mut row| Head::read(&mut row)).collect();
        Ok((heads?, are_all))
    }

    /// The newest events that may be delivered, in descending order, with their topics and keys.
    pub(super) async fn newest(&self) -> Result<Vec<(i64, String, String)>, sqlx::Error> {
        let event = |mut row: Row| Ok((row.int()?, row.text()?, row.text()?));
        self.fetch(&NEWEST, vec![NEWEST_MAX.into()]).await?.into_iter().map(event).collect()
    }

    /// About `count_max` due events of the keys that these events belong to, in order.
    pub(super) async fn events(&self, ids: &[i64], count_max: usize) -> Result<Vec<Event>, sqlx::Error> {
        let of_each = (count_max / ids.len().max(1)).max(1) as i64;
        let rows = self.fetch(&EVENTS, vec![json(ids)?, of_each.into()]).await?;
        let mut events = Vec::with_capacity(rows.len());
        let mut delayed = HashSet::new();
        for mut row in rows {
            let head = Head::read(&mut row)?;
            let topic = row.text()?;
            // Later events of the key must wait too.
            if head.is_delayed {
                delayed.insert((topic, head.key));
                continue;
            }
            let name = (topic, head.key);
            if delayed.contains(&name) {
                continue;
            }
            let (topic, key) = name;
            events.push(Event {
                id: head.id,
                idempotency_key: head.idempotency_key.unwrap_or_else(|| head.id.to_string()),
                topic,
                key,
                payload: row.text()?,
                created_at_ms: row.int()?,
                failures: head.failures,
            });
        }
        Ok(events)
    }

    pub(super) async fn mark_sent(&self, ids: &[i64]) -> Result<(), sqlx::Error> {
        if ids.is_empty() {
            return Ok(());
        }
        self.fetch(&MARK_SENT, vec![json(ids)?]).await.map(drop)
    }

    /// Delays an event, or gives it up after `strikes_max` strikes. Returns whether it was given up.
    pub(super) async fn mark_failed(
        &self,
        id: i64,
        problem: &str,
        retry_after: Duration,
        is_strike: bool,
        strikes_max: u32,
    ) -> Result<bool, sqlx::Error> {
        let problem = problem.replace('\0', "");
        let values = vec![
            id.into(),
            problem.into(),
            millis(retry_after).into(),
            i64::from(is_strike).into(),
            i64::from(strikes_max).into(),
        ];
        let rows = self.fetch(&MARK_FAILED, values).await?;
        Ok(rows.into_iter().next().map(|mut row| row.int()).transpose()? == Some(id))
    }

    pub(super) async fn revive(&self) -> Result<u64, sqlx::Error> {
        revive(&self.store, i64::MIN..=i64::MAX).await
    }

    /// Removes some of the events that were delivered long ago. Returns whether there may be more.
    pub(super) async fn remove_sent(&self, keep: Duration) -> Result<bool, sqlx::Error> {
        let removed = self.fetch(&REMOVE_SENT, vec![millis(keep).into(), REMOVED_MAX.into()]).await?;
        Ok(removed.len() as i64 == REMOVED_MAX)
    }
}

/// Schedules the dead letters with these numbers for delivery again. Returns how many there were.
pub(crate) async fn revive<D: OnceDb>(
    store: &Store<D>,
    ids: RangeInclusive<i64>,
) -> Result<u64, sqlx::Error> {
    let values = vec![(*ids.start()).into(), (*ids.end()).into()];
    Ok(store.fetch(&REVIVE, values).await?.len() as u64)
}

fn json(ids: &[i64]) -> Result<Value, sqlx::Error> {
    serde_json::to_string(ids).map(Value::from).map_err(|error| sqlx::Error::Encode(error.into()))
}
