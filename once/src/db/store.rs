//! Access to the database: the user's pool, its checked properties, and retries.

use std::error::Error;
use std::time::Duration;

use futures::FutureExt as _;
use sqlx::{Connection as _, Pool};
use tokio::sync::OnceCell;

use super::connection::{PooledConnection, acquire};
use super::{OnceDb, Row, Sessions, Statement, Value, tables};

/// The timeout for one statement, and for one transaction without the user's code.
const TIMEOUT: Duration = Duration::from_secs(20);
/// How long a request waits for a connection. This is less than `TIMEOUT`, so that the error names the pool.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(15);
/// How often a transaction is retried after conflicts with others.
const CONFLICTS_MAX: u32 = 20;

/// The user's pool.
#[derive(Debug)]
pub(crate) struct Store<D: OnceDb> {
    pool: Pool<D>,
    /// Set by the first successful check.
    sessions: OnceCell<Sessions>,
}

/// Where a statement runs.
pub(crate) enum Place<'a, D: OnceDb> {
    /// In its own transaction.
    Alone(&'a Store<D>),
    /// In a transaction that the caller commits.
    Within(&'a mut D::Connection),
}

impl<D: OnceDb> Place<'_, D> {
    pub(crate) async fn fetch(
        self,
        statement: &Statement,
        values: Vec<Value>,
    ) -> Result<Vec<Row>, sqlx::Error> {
        match self {
            Self::Alone(store) => store.fetch(statement, values).await,
            Self::Within(connection) => within(D::fetch(connection, statement, values)).await,
        }
    }

    pub(crate) async fn fetch_first(
        self,
        statement: &Statement,
        values: Vec<Value>,
    ) -> Result<Option<Row>, sqlx::Error> {
        Ok(self.fetch(statement, values).await?.into_iter().next())
    }
}

/// The retries so far.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    conflicts: u32,
    is_reconnected: bool,
}

impl<D: OnceDb> Store<D> {
    pub(crate) fn new(pool: Pool<D>) -> Self {
        Self { pool, sessions: OnceCell::new() }
    }

    /// The size of the pool.
    pub(crate) fn connections_max(&self) -> usize {
        self.pool.options().get_max_connections() as usize
    }

    /// Acquires a connection, for a transaction that starts with [`OnceDb::BEGIN`].
    pub(crate) async fn connection(&self) -> Result<PooledConnection<D>, sqlx::Error> {
        self.sessions().await?;
        let acquired = tokio::time::timeout(ACQUIRE_TIMEOUT, acquire(&self.pool)).await;
        acquired.map(|acquired| acquired.map(PooledConnection::new)).unwrap_or_else(|_| {
            let max = self.pool.options().get_max_connections();
            let is_full = self.pool.size() >= max && self.pool.num_idle() == 0;
            let problem = if is_full {
                format!(
                    "every connection of the pool was in use for {ACQUIRE_TIMEOUT:?}; raise max_connections, which is {max}, and use no \
                     connection but `tx` in a transaction of the work"
                )
            } else {
                // sqlx tests a connection before it hands it out, and this one did not answer.
                self.close_idle();
                format!("no connection to the database could be made within {ACQUIRE_TIMEOUT:?}; check that it is running")
            };
            Err(timed_out(problem))
        })
    }

    /// Checks the connection and the tables once.
    ///
    /// Fails if tables are missing or outdated, or if a pooler mixes up the statements of its clients.
    pub(crate) async fn sessions(&self) -> Result<Sessions, sqlx::Error> {
        let find_out = || async {
            let sessions = D::sessions(&self.pool).await?;
            tables::check(&self.pool).await?;
            Ok(sessions)
        };
        self.sessions.get_or_try_init(|| find_out().boxed()).await.copied()
    }

    /// Runs one statement in its own transaction.
    pub(crate) async fn fetch(
        &self,
        statement: &Statement,
        values: Vec<Value>,
    ) -> Result<Vec<Row>, sqlx::Error> {
        self.fetch_keeping(statement, values).await.map(|(rows, _)| rows)
    }

    /// Like [`fetch`](Self::fetch), and also returns the connection. The pool would test another one first, which takes
    /// a round trip.
    pub(crate) async fn fetch_keeping(
        &self,
        statement: &Statement,
        values: Vec<Value>,
    ) -> Result<(Vec<Row>, PooledConnection<D>), sqlx::Error> {
        within(async {
            let mut attempts = Attempts::default();
            loop {
                let mut connection = self.connection().await?;
                let rows = match self.sessions().await? {
                    Sessions::Kept => D::fetch(&mut connection, statement, values.clone()).await,
                    Sessions::Shared => in_transaction::<D>(&mut connection, statement, values.clone()).await,
                };
                connection.note(rows.as_ref().err());
                let error = match rows {
                    Ok(rows) => return Ok((rows, connection)),
                    Err(error) => error,
                };
                if !self.may_repeat(connection, Stop::of(&error), &mut attempts).await {
                    return Err(error);
                }
            }
        })
        .await
    }

    /// Like [`fetch`](Self::fetch), for a statement with one row at most.
    pub(crate) async fn fetch_first(
        &self,
        statement: &Statement,
        values: Vec<Value>,
    ) -> Result<Option<Row>, sqlx::Error> {
        Place::Alone(self).fetch_first(statement, values).await
    }

    /// Decides whether to repeat a transaction that was aborted. Returns its connection to the pool.
    pub(crate) async fn may_repeat(
        &self,
        connection: PooledConnection<D>,
        stop: Option<Stop>,
        attempts: &mut Attempts,
    ) -> bool {
        match stop {
            Some(Stop::Conflict) => {
                drop(connection);
                attempts.conflicts += 1;
                // Give the conflicting transaction time to end.
                tokio::time::sleep(Duration::from_millis(attempts.conflicts.into())).await;
                attempts.conflicts <= CONFLICTS_MAX
            }
            Some(Stop::ReadOnly) => {
                // The address referred to a standby for a while. Connections opened during that time still
                // lead there.
                connection.close();
                self.close_idle();
                !std::mem::replace(&mut attempts.is_reconnected, true)
            }
            None => {
                connection.release();
                false
            }
        }
    }

    /// Closes the idle connections, which probably have the same fault as the one that failed.
    fn close_idle(&self) {
        while let Some(idle) = self.pool.try_acquire() {
            drop(PooledConnection::new(idle));
        }
    }
}

async fn in_transaction<D: OnceDb>(
    connection: &mut D::Connection,
    statement: &Statement,
    values: Vec<Value>,
) -> Result<Vec<Row>, sqlx::Error> {
    let mut tx = connection.begin().await?;
    let rows = D::fetch(&mut tx, statement, values).await?;
    tx.commit().await.map(|()| rows)
}

/// Why the database aborted a valid transaction.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stop {
    /// A conflict with a concurrent transaction.
    Conflict,
    /// The server is read-only.
    ReadOnly,
}

impl Stop {
    /// Finds the reason in an error's causes, because users wrap database errors in their own.
    pub(crate) fn of(error: &(dyn Error + 'static)) -> Option<Self> {
        let mut causes = std::iter::successors(Some(error), |&error| error.source());
        let error = causes.find_map(|cause| cause.downcast_ref::<sqlx::Error>())?;
        match error.as_database_error()?.code()?.as_ref() {
            // Serialization failure, deadlock.
            "40001" | "40P01" => Some(Self::Conflict),
            "25006" => Some(Self::ReadOnly),
            _ => None,
        }
    }
}

/// Applies the timeout to a database call. After a timeout, the record shows its outcome.
pub(crate) async fn within<T>(call: impl Future<Output = Result<T, sqlx::Error>>) -> Result<T, sqlx::Error> {
    let answer = tokio::time::timeout(TIMEOUT, call).await;
    answer.unwrap_or_else(|_| Err(timed_out(format!("no answer within {TIMEOUT:?}"))))
}

fn timed_out(problem: String) -> sqlx::Error {
    std::io::Error::new(std::io::ErrorKind::TimedOut, problem).into()
}
