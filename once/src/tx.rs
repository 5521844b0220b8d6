//! The transaction that makes a request take effect. Events are written together with the business rows, and
//! so are [further requests](crate::follow_up).

use std::fmt;
use std::ops::{Deref, DerefMut};

use serde::Serialize;

use crate::db::{OnceDb, write_event};

/// The most bytes in an event's topic and key together. PostgreSQL cannot index much more than 2,670. SQLite has the
/// same limit, so that tests on it find a key that is too long.
const EVENT_NAME_LEN_MAX: usize = 2_600;

/// The transaction that makes a request take effect. It dereferences to the connection: `query.execute(&mut
/// **tx)`.
pub struct Tx<'t, D: OnceDb> {
    pub(crate) connection: &'t mut D::Connection,
}

impl<'t, D: OnceDb> Tx<'t, D> {
    /// Wraps your own transaction, to write events without a [`Work`](crate::Work).
    pub fn new(connection: &'t mut D::Connection) -> Self {
        Self { connection }
    }

    /// Writes an event to the outbox and returns its number. An [`Outbox`](crate::Outbox) delivers it after
    /// the commit.
    ///
    /// Events with the same topic and key are delivered in the order in which they were written, if their
    /// transactions first lock a common row.
    ///
    /// The topic and the key may have 2,600 bytes together. If a key can be longer, pass its hash, such as
    /// [`Signature::of_bytes`](crate::Signature::of_bytes).
    ///
    /// # Errors
    /// Database errors, a payload without a JSON form, a topic and key that are too long, or a topic or key with a zero
    /// character, which PostgreSQL cannot store. Roll the transaction back.
    pub async fn event<T: Serialize + Sync + ?Sized>(
        &mut self,
        topic: &str,
        key: &str,
        payload: &T,
    ) -> Result<i64, sqlx::Error> {
        let payload = serde_json::to_string(payload).map_err(|error| sqlx::Error::Encode(error.into()))?;
        let len = topic.len() + key.len();
        if len > EVENT_NAME_LEN_MAX {
            let problem = format!(
                "the topic and the key of an event have {len} bytes together, and {EVENT_NAME_LEN_MAX} are allowed; use a shorter key, such as a hash"
            );
            return Err(sqlx::Error::Encode(problem.into()));
        }
        for (name, text) in [("topic", topic), ("key", key)] {
            if D::NAME == "PostgreSQL" && text.contains('\0') {
                let problem =
                    format!("the event {name} {text:?} has a zero character, which PostgreSQL cannot store");
                return Err(sqlx::Error::Encode(problem.into()));
            }
        }
        write_event::<D>(self.connection, vec![topic.into(), key.into(), payload.into()]).await
    }
}

impl<D: OnceDb> Deref for Tx<'_, D> {
    type Target = D::Connection;

    fn deref(&self) -> &D::Connection {
        self.connection
    }
}

impl<D: OnceDb> DerefMut for Tx<'_, D> {
    fn deref_mut(&mut self) -> &mut D::Connection {
        self.connection
    }
}

impl<D: OnceDb> fmt::Debug for Tx<'_, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tx").finish_non_exhaustive()
    }
}
