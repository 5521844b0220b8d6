//! One connection of the user's pool: how it is taken, commits a transaction, and returns.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use sqlx::pool::PoolConnection;
use sqlx::{Pool, Transaction};
use sqlx_core::transaction::TransactionManager as _;
use tokio::runtime::Handle;

use super::OnceDb;

/// How long a connection may take to return to the pool, including the end of its transaction.
const RETURN_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection of the pool, which waits for no answer when it is dropped. Otherwise a database host that
/// vanishes would keep the connection's place in the pool until the kernel gives up, after 15 minutes.
#[derive(Debug)]
pub(crate) struct PooledConnection<D: OnceDb> {
    connection: PoolConnection<D>,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The last call may have no answer yet.
    InUse,
    Answered,
    /// Answered, and in the empty transaction that [`commit_checked`] leaves.
    Chained,
}

impl<D: OnceDb> PooledConnection<D> {
    pub(super) const fn new(connection: PoolConnection<D>) -> Self {
        Self { connection, state: State::InUse }
    }

    /// Notes how the last call on this connection ended. An error of the database is an answer too.
    pub(crate) fn note(&mut self, error: Option<&sqlx::Error>) {
        let is_answered = error.is_none_or(|error| error.as_database_error().is_some());
        self.state = if is_answered { State::Answered } else { State::InUse };
    }

    /// Like [`note`](Self::note), after [`commit_checked`].
    pub(crate) fn note_checked(&mut self, error: Option<&sqlx::Error>) {
        self.note(error);
        if error.is_none() && D::CHECKED_COMMIT.is_some() {
            self.state = State::Chained;
        }
    }

    /// Returns the connection to the pool, in the background.
    pub(super) fn release(mut self) {
        if self.state == State::Chained {
            // A rollback would do as well, but operators alert on the number of rollbacks.
            let end = async move {
                let ended = D::TransactionManager::commit(&mut self).await;
                if ended.is_ok() {
                    self.note(None);
                }
            };
            tokio::spawn(tokio::time::timeout(RETURN_TIMEOUT, end).boxed());
        }
    }

    /// Takes a connection to PostgreSQL out of the pool.
    pub(super) fn close(mut self) {
        self.state = State::InUse;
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
        self.state = State::InUse;
        &mut self.connection
    }
}

impl<D: OnceDb> Drop for PooledConnection<D> {
    fn drop(&mut self) {
        // SQLite always answers, and a database in memory ends with its connection.
        if D::NAME != "PostgreSQL" {
            return;
        }
        if self.state != State::Answered {
            self.connection.close_on_drop();
        } else if let Ok(runtime) = Handle::try_current() {
            // sqlx tests a connection that is returned, without a timeout.
            let returned = self.connection.return_to_pool();
            runtime.spawn(async { tokio::time::timeout(RETURN_TIMEOUT, returned).await });
        }
    }
}

/// Commits a transaction whose last statement was the user's, and fails if the database has rolled it back instead.
/// Pass the result to [`PooledConnection::note_checked`].
pub(crate) async fn commit_checked<D: OnceDb>(mut tx: Transaction<'_, D>) -> Result<(), sqlx::Error> {
    let Some(script) = D::CHECKED_COMMIT else { return tx.commit().await };
    D::execute(&mut tx, script).await?;
    // It only borrows the connection. `PooledConnection::release` ends the chained transaction.
    std::mem::forget(tx);
    Ok(())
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
