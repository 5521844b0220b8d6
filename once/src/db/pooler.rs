//! Detects whether a pooler passes server sessions from one client to the next, like PgBouncer in transaction
//! mode.

use sqlx::{Connection as _, PgConnection, Pool, Postgres};

use super::{PooledConnection, Sessions, setup};

/// Which of two connections asks next. If they simply alternated, a pooler that assigns sessions in turn
/// could give each the same one every time.
const ORDER: [usize; 10] = [0, 1, 1, 0, 0, 1, 0, 1, 1, 0];

/// Returns [`Sessions::Kept`] if each of two connections always has the same session, and shares it with no
/// other.
pub(super) async fn sessions(pool: &Pool<Postgres>) -> Result<Sessions, sqlx::Error> {
    let mut first = PooledConnection::new(pool.acquire().await?);
    // Do not wait for a second connection while holding one, because this could deadlock.
    let Some(second) = pool.try_acquire() else {
        let mut second = PgConnection::connect_with(&pool.connect_options()).await?;
        let sessions = compare(&mut first, &mut second).await;
        first.note(sessions.as_ref().err());
        drop(second.close().await);
        return sessions;
    };
    let mut second = PooledConnection::new(second);
    let sessions = compare(&mut first, &mut second).await;
    first.note(sessions.as_ref().err());
    second.note(sessions.as_ref().err());
    sessions
}

async fn compare(first: &mut PgConnection, second: &mut PgConnection) -> Result<Sessions, sqlx::Error> {
    let mut seen = [None, None];
    for asks in ORDER {
        let connection = if asks == 0 { &mut *first } else { &mut *second };
        // `raw_sql` neither prepares the statement nor opens a transaction.
        let pid: i32 =
            sqlx::Row::try_get(&sqlx::raw_sql("SELECT pg_backend_pid()").fetch_one(connection).await?, 0)?;
        let is_shared = seen[asks].is_some_and(|seen| seen != pid) || seen[1 - asks] == Some(pid);
        if is_shared {
            return shared(second).await;
        }
        seen[asks] = Some(pid);
    }
    Ok(Sessions::Kept)
}

/// Checks that prepared statements work. Those of different clients get mixed up, unless the pooler renames
/// them.
async fn shared(connection: &mut PgConnection) -> Result<Sessions, sqlx::Error> {
    let mut tx = connection.begin().await?;
    let name = sqlx::query_scalar::<_, String>(
        "SELECT name FROM pg_prepared_statements WHERE statement LIKE '%the name of this very statement%' LIMIT 1",
    );
    let name = name.fetch_optional(&mut *tx).await;
    let is_cached = tx.cached_statements_size() > 0;
    tx.clear_cached_statements().await?;
    tx.rollback().await?;
    match name {
        Ok(None) if !is_cached => Ok(Sessions::Shared),
        Ok(Some(name)) if !name.starts_with("sqlx_s_") => Ok(Sessions::Kept),
        Err(error) if error.as_database_error().is_none() => Err(error),
        _ => Err(setup(
            "the database is behind a pooler in transaction mode, which mixes up the prepared statements of its clients; connect with \
             PgConnectOptions::statement_cache_capacity(0), or use the pooler's session mode",
        )),
    }
}
