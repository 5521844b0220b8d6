//! Fencing: a resource rejects writes from holders of expired leases.

use leasehold::FencingToken;

use crate::db::{OnceDb, Statement, sql};

/// Registers a token. Returns no row if a larger token is registered.
const FENCE: Statement = sql!(
    "INSERT INTO leasehold_fence AS f (resource, token) VALUES ($1, $2)
     ON CONFLICT (resource) DO UPDATE SET token = excluded.token WHERE f.token <= excluded.token
     RETURNING token"
);

/// Why a transaction must not continue. Roll it back.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum FenceError {
    /// A later holder has registered, so this lease is over. Nothing was written.
    #[error(
        "{resource:?} was fenced by a later lease than that of token {token}; roll back, and acquire the lease again"
    )]
    Stale {
        /// The resource.
        resource: String,
        /// The rejected token.
        token: FencingToken,
    },
    /// The database failed, so it is unknown whether the lease is over. Roll back.
    #[error("the fencing token of {resource:?} could not be registered: {source}")]
    Database {
        /// The resource.
        resource: String,
        /// The database error.
        source: sqlx::Error,
    },
}

leasehold::internal::debug_as_display!(FenceError);

/// Registers the fencing token of a lease in a transaction, and rejects it if a larger one was registered
/// before.
///
/// Call this as the first statement of **every** transaction under the lease: the one that reads, and again
/// the one that writes. Once the first transaction commits, earlier holders can no longer write, so the data
/// you read stays current. Checking only before the write is not enough, because an earlier holder may write
/// between your read and your write.
///
/// The row of the resource stays locked until the transaction ends. Use each resource with one lease name
/// only, because tokens of different names are not ordered.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let endpoints = leasehold::memory::MemoryEndpoints::new(3)?;
/// # let locks = leasehold::Client::builder().memory(&endpoints).connect().await?;
/// # let pool = sqlx::sqlite::SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await?;
/// # sqlx::query("CREATE TABLE accounts (id TEXT, cents INTEGER)").execute(&pool).await?;
/// leasehold_once::create_tables(&pool).await?;
/// let lease = locks.lease("account:7").acquire().await?;
///
/// let mut tx = pool.begin().await?;
/// leasehold_once::fence(&mut tx, "account:7", lease.fencing_token()).await?; // before anything is read
/// let cents: Option<i64> = sqlx::query_scalar("SELECT cents FROM accounts WHERE id = '7'").fetch_optional(&mut *tx).await?;
/// tx.commit().await?;
///
/// let interest = cents.unwrap_or_default() / 100; // slow work, under the lease
///
/// let mut tx = pool.begin().await?;
/// leasehold_once::fence(&mut tx, "account:7", lease.fencing_token()).await?; // refuses a stale holder
/// sqlx::query("UPDATE accounts SET cents = cents + $1 WHERE id = '7'").bind(interest).execute(&mut *tx).await?;
/// tx.commit().await?;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// [`FenceError::Stale`] if a later holder has registered.
pub async fn fence<D: OnceDb>(
    tx: &mut sqlx::Transaction<'_, D>,
    resource: &str,
    token: FencingToken,
) -> Result<(), FenceError> {
    let database = |source| FenceError::Database { resource: resource.to_owned(), source };
    let number = i64::try_from(token.get()).map_err(|error| database(sqlx::Error::Encode(error.into())))?;
    let rows = D::fetch(tx, &FENCE, vec![resource.into(), number.into()]).await.map_err(database)?;
    if rows.is_empty() { Err(FenceError::Stale { resource: resource.to_owned(), token }) } else { Ok(()) }
}
