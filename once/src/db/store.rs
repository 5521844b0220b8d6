//! Access to the database: the user's pool, its checked properties, and retries.

use std::error::Error;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use sqlx::pool::PoolConnection;
use sqlx::{Connection as _, Pool};
use tokio::runtime::Handle;
use tokio::sync::OnceCell;

use super::{OnceDb, Row, Sessions, Statement, Value, tables};

/// The timeout for one statement, and for one transaction without the user's code.
const TIMEOUT: Duration = Duration::from_secs(20);
/// How long a request waits for a connection. This is less than `TIMEOUT`, so that the error names the pool.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a connection may take to return to the pool, including the rollback of its transaction.
const RETURN_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a transaction is retried after conflicts with others.
const CONFLICTS_MAX: u32 = 20;

/// The user's pool.
#[derive(Debug)]
pub(crate) struct Store<D: OnceDb> {
    pool: Pool<D>,
    /// Set by the first successful check.
    sessions: OnceCell<Sessions>,
}

/// A connection of the pool, which waits for no answer when it is dropped. Otherwise a database host that
/// vanishes would keep the connection's place in the pool until the kernel gives up, after 15 minutes.
#[derive(Debug)]
pub(crate) struct PooledConnection<D: OnceDb> {
    connection: PoolConnection<D>,
    is_answered: bool,
}

impl<D: OnceDb> PooledConnection<D> {
    pub(super) const fn new(connection: PoolConnection<D>) -> Self {
        Self { connection, is_answered: false }
    }

    /// Notes how the last call on this connection ended. An error of the database is an answer too.
    pub(crate) fn note(&mut self, error: Option<&sqlx::Error>) {
        self.is_answered = error.is_none_or(|error| error.as_database_error().is_some());
    }
}

impl<D: OnceDb> Deref for PooledConnection<D> {
    type Target = D::Connection;

    fn deref(&self) -> &D::Connection {
        &self.connection
    }
}

impl<D: OnceDb> DerefMut for PooledConnection<D> {
    fn deref_mut(&mut self) -> &mut D::Connection {
        &mut self.connection
    }
}

impl<D: OnceDb> Drop for PooledConnection<D> {
    fn drop(&mut self) {
        // SQLite always answers, and a database in memory ends with its connection.
        if D::NAME != "PostgreSQL" {
            return;
        }
        if !self.is_answered {
            self.connection.close_on_drop();
        } else if let Ok(runtime) = Handle::try_current() {
            // sqlx tests a connection that is returned, without a timeout.
            let returned = self.connection.return_to_pool();
            runtime.spawn(async { tokio::time::timeout(RETURN_TIMEOUT, returned).await });
        }
    }
}

/// Takes a connection from the pool. Boxed, because the compiler limits how deeply the futures of a service may be nested.
pub(super) fn acquire<D: OnceDb>(
    pool: &Pool<D>,
) -> BoxFuture<'static, Result<PoolConnection<D>, sqlx::Error>> {
    if D::NAME == "PostgreSQL" {
        return pool.acquire().boxed();
    }
    // sqlx closes a connection if its caller leaves while it is tested, and a database in memory would end with it.
    tokio::spawn(pool.acquire()).map(|acquired| acquired.unwrap_or(Err(sqlx::Error::WorkerCrashed))).boxed()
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
        within(async {
            let mut attempts = Attempts::default();
            loop {
                let mut connection = self.connection().await?;
                let rows = match self.sessions().await? {
                    Sessions::Kept => D::fetch(&mut connection, statement, values.clone()).await,
                    Sessions::Shared => in_transaction::<D>(&mut connection, statement, values.clone()).await,
                };
                connection.note(rows.as_ref().err());
                let stop = rows.as_ref().err().and_then(|error| Stop::of(error));
                if !self.may_repeat(connection, stop, &mut attempts).await {
                    return rows;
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
        mut connection: PooledConnection<D>,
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
                connection.is_answered = false;
                drop(connection);
                self.close_idle();
                !std::mem::replace(&mut attempts.is_reconnected, true)
            }
            None => false,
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
