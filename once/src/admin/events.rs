//! Finds undelivered events, discards them, and revives dead letters.

use std::time::Duration;

use super::Admin;
use crate::db::{OnceDb, Row, Statement, sql};
use crate::outbox::revive;

macro_rules! events {
    ($($condition:tt)+) => {
        sql!(
            "SELECT id, topic, key, payload, " now " - created_at_ms, failures, problem, CASE WHEN dead_at_ms IS NULL THEN '' ELSE 'dead' END
             FROM leasehold_outbox WHERE id > $1 AND " $($condition)+ " ORDER BY id LIMIT $2"
        )
    };
}

// Each has its own index.
const WAITING: Statement = events!(unsent);
const DEAD: Statement = events!("dead_at_ms IS NOT NULL AND sent_at_ms IS NULL");

const DISCARD: Statement =
    sql!("DELETE FROM leasehold_outbox WHERE id = $1 AND sent_at_ms IS NULL RETURNING id");

/// Which events to find. The default is the first 100 dead letters.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct EventSearch {
    /// Finds events that wait for delivery instead of dead letters.
    pub waiting: bool,
    /// Only finds events with a larger number. To continue a search, pass the number of its last event.
    pub after: i64,
    /// The maximum number of events. Default: 100.
    pub limit: u32,
}

impl Default for EventSearch {
    fn default() -> Self {
        Self { waiting: false, after: 0, limit: 100 }
    }
}

/// An undelivered event.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct EventReport {
    /// The number returned by [`Tx::event`](crate::Tx::event).
    pub id: i64,
    /// The topic.
    pub topic: String,
    /// The key. Events with the same topic and key are delivered in order.
    pub key: String,
    /// The payload as it was written, in JSON.
    pub payload: String,
    /// The time since the event was written.
    pub age: Duration,
    /// The number of failed deliveries.
    pub failures: u32,
    /// The error of the last failed delivery.
    pub problem: Option<String>,
    /// Whether the event was given up.
    pub is_dead: bool,
}

impl<D: OnceDb> Admin<D> {
    /// Finds undelivered events, the oldest first.
    ///
    /// # Errors
    /// Database errors.
    pub async fn events(&self, search: &EventSearch) -> Result<Vec<EventReport>, sqlx::Error> {
        let statement = if search.waiting { &WAITING } else { &DEAD };
        let values = vec![search.after.into(), i64::from(search.limit).into()];
        self.store.fetch(statement, values).await?.iter_mut().map(EventReport::read).collect()
    }

    /// Schedules one dead letter for delivery again. Returns `false` if the event is not a dead letter.
    /// [`Outbox::revive`](crate::Outbox::revive) does this for all.
    ///
    /// # Errors
    /// Database errors.
    pub async fn revive(&self, event: i64) -> Result<bool, sqlx::Error> {
        Ok(revive(&self.store, event..=event).await? > 0)
    }

    /// Removes a dead letter or a waiting event. The later events of its key then follow. Returns `false` if there is no
    /// such event, or if it was delivered.
    ///
    /// A waiting event may still arrive once, if the outbox has already read it for a delivery.
    ///
    /// # Errors
    /// Database errors.
    pub async fn discard(&self, event: i64) -> Result<bool, sqlx::Error> {
        Ok(!self.store.fetch(&DISCARD, vec![event.into()]).await?.is_empty())
    }
}

impl EventReport {
    fn read(row: &mut Row) -> Result<Self, sqlx::Error> {
        Ok(Self {
            id: row.int()?,
            topic: row.text()?,
            key: row.text()?,
            payload: row.text()?,
            age: row.duration()?,
            failures: row.count()?,
            problem: row.text_or_null()?,
            is_dead: row.text()? == "dead",
        })
    }
}
