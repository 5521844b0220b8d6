//! Creates the tables, and migrates them from one version to the next.
//!
//! A new version needs a script `schema/*-N.sql` for each database, in `OnceDb::MIGRATIONS` and in `OnceDb::SCHEMA`. It
//! also needs a line in [`VERSION`] with the last thing that the script changes. An empty line separates the tables.
//! On PostgreSQL, each statement can run again. Released scripts never change.
//! Instances of the previous release must continue to work on the new tables: every column that they use stays, and
//! each new one has a default.

use std::time::Duration;

use sqlx::{Connection as _, Pool};

use super::{OnceDb, PooledConnection, Statement, numbers, setup};

/// Waits for other instances that migrate. Building an index may take minutes. On SQLite, the transaction does this.
const OTHER_INSTANCES: Statement = Statement {
    postgres: "SELECT set_config('lock_timeout', '30min', TRUE), set_config('idle_in_transaction_session_timeout', '0', TRUE),
             CAST(pg_advisory_xact_lock(7809924513002483557) AS TEXT)",
    sqlite: "SELECT 1",
};

/// Waits briefly for a table, because all payments wait behind a migration that waits. After `deadlock_timeout`,
/// 1 s by default, PostgreSQL ends an autovacuum that is in the way.
const PAYMENTS: Statement = Statement {
    postgres: "SELECT set_config('lock_timeout', '2s', TRUE), set_config('idle_in_transaction_session_timeout', '5s', TRUE)",
    sqlite: "SELECT 1",
};

/// The pause after such a wait. It doubles each time, up to the longest one.
const PAUSE_FIRST: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(256);

/// The version of the tables, derived from their columns, triggers and indexes. 0 if a table is missing.
const VERSION: Statement = Statement {
    postgres: "SELECT CAST(CASE
         WHEN to_regclass('leasehold_fence') IS NULL OR to_regclass('leasehold_once') IS NULL
             OR to_regclass('leasehold_outbox') IS NULL THEN 0
         WHEN NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass('leasehold_fence')
             AND attname = 'holder' AND NOT attisdropped) THEN 1
         WHEN NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass('leasehold_once')
             AND tgname = 'leasehold_once_remember') OR EXISTS (SELECT FROM pg_attribute
             WHERE attrelid = to_regclass('leasehold_outbox') AND attname = 'xid' AND NOT attisdropped) THEN 2
         WHEN NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass('leasehold_once')
             AND tgname = 'leasehold_once_remember_refusal') OR NOT EXISTS (SELECT FROM pg_index JOIN pg_class ON oid = indexrelid
             WHERE indrelid = to_regclass('leasehold_once') AND relname = 'leasehold_once_hash' AND indisvalid) THEN 3
         ELSE 4 END AS BIGINT)",
    sqlite: "SELECT CASE
         WHEN (SELECT COUNT(*) FROM sqlite_schema
             WHERE type = 'table' AND name IN ('leasehold_fence', 'leasehold_once', 'leasehold_outbox')) < 3 THEN 0
         WHEN NOT EXISTS (SELECT 1 FROM pragma_table_info('leasehold_fence') WHERE name = 'holder') THEN 1
         WHEN NOT EXISTS (SELECT 1 FROM sqlite_schema WHERE type = 'trigger' AND name = 'leasehold_once_remember') THEN 2
         WHEN (SELECT COUNT(*) FROM sqlite_schema WHERE name IN ('leasehold_once_remember_refusal', 'leasehold_once_hash')) < 2 THEN 3
         ELSE 4 END",
};

/// The version that this release requires. Later versions work too.
const fn newest<D: OnceDb>() -> usize {
    D::MIGRATIONS.len() + 1
}

/// The version of the tables. This uses a transaction, because a pooler may require one.
async fn found<D: OnceDb>(pool: &Pool<D>) -> Result<usize, sqlx::Error> {
    let mut connection = PooledConnection::new(super::connection::acquire(pool).await?);
    let read = async {
        let mut tx = connection.begin().await?;
        let version = version::<D>(&mut tx).await?;
        if version >= newest::<D>() {
            numbers::check::<D>(&mut tx).await?;
        }
        tx.rollback().await.map(|()| version)
    };
    let version = read.await;
    connection.note(version.as_ref().err());
    version
}

async fn version<D: OnceDb>(connection: &mut D::Connection) -> Result<usize, sqlx::Error> {
    let rows = D::fetch(connection, &VERSION, Vec::new()).await?;
    rows.into_iter().next().ok_or(sqlx::Error::RowNotFound)?.count()
}

/// Creates the tables `leasehold_once`, `leasehold_fence` and `leasehold_outbox` if they are missing, and
/// migrates those of an earlier release. Otherwise it only reads, so call it whenever an instance starts.
/// Instances that were written for tables of version 2 or 3 continue to work.
///
/// While a long transaction uses a table, such as a backup, this retries for up to nine minutes for each table. Give
/// the service's startup probe that much time, or migrate before the release.
///
/// If the service's user may not create or alter tables, run [`OnceDb::SCHEMA`] through your own migrations,
/// and [`OnceDb::MIGRATIONS`] after an update.
///
/// The service needs `SELECT`, `INSERT`, `UPDATE` and `DELETE` on the three tables. A new instance refuses to work
/// on old tables, so migrate first.
///
/// Each attempt to lock a table blocks payments for at most 2 s. `create_tables` migrates one table at a time, so it cannot
/// deadlock with payments. After an interruption, the next call continues.
///
/// If you run the script yourself, `SET lock_timeout = '2s'` first, and repeat the script if it fails. If the
/// script runs in a single transaction, it blocks all payments until it ends.
///
/// # Tables of version 3
///
/// * With your own migration tool, run `OnceDb::MIGRATIONS[2]`. The script has a trigger, so the tool must not split it
///   at semicolons.
/// * The migration rewrites no row and changes no column. It reads `leasehold_once` once to build an index, which blocks
///   payments for about a second per two million rows.
/// * To avoid that pause on PostgreSQL, first run the script's last statement with `CREATE UNIQUE INDEX CONCURRENTLY`.
///   If that fails, drop the index before you try again.
///
/// # Tables of version 2
///
/// * With your own migration tool, run `OnceDb::MIGRATIONS[1]` first, which has a trigger too.
/// * On PostgreSQL, that script drops the column `leasehold_outbox.xid`. `once/docs/databases.md` has the steps for
///   views and logical replicas.
///
/// # Tables of version 1
///
/// * Stop the outboxes of the old instances before you migrate. On PostgreSQL they fail afterwards, and on SQLite they
///   skip the events of new instances.
/// * With your own migration tool, run all scripts of `OnceDb::MIGRATIONS`.
/// * The migration builds two indexes, which blocks event writes for about a second per million events.
/// * Before you convert a `Work` to `Steps`, deploy your service once with this version of the library.
/// * An event that an old instance wrote keeps its number as its idempotency key, because an old relay may already
///   have sent it.
///
/// # Errors
/// Database errors.
pub async fn create_tables<D: OnceDb>(pool: &Pool<D>) -> Result<(), sqlx::Error> {
    D::sessions(pool).await?;
    if found(pool).await? == 0 {
        migrate(pool, 0, D::SCHEMA).await?;
    }
    for (version, migration) in (1..).zip(D::MIGRATIONS) {
        if found(pool).await? == version {
            // Running payments use several tables. With a lock on two of them, this could deadlock.
            for part in migration.split("\n\n") {
                migrate(pool, version, part).await?;
            }
        }
    }
    // The script takes an index of this name as built.
    if found(pool).await? == 3 {
        return Err(setup(
            "the index leasehold_once_hash is not valid, because its concurrent build has failed or is still running; wait for it, or \
             run DROP INDEX leasehold_once_hash, and start again",
        ));
    }
    Ok(())
}

/// Runs a script in its own transaction, unless another instance has migrated the tables in the meantime.
async fn migrate<D: OnceDb>(pool: &Pool<D>, from: usize, script: &'static str) -> Result<(), sqlx::Error> {
    let mut tx = pool.begin_with(D::BEGIN).await?;
    D::fetch(&mut tx, &OTHER_INSTANCES, Vec::new()).await?;
    if version::<D>(&mut tx).await? == from {
        let mut pause = PAUSE_FIRST;
        loop {
            let mut attempt = tx.begin().await?;
            // Rolling back to the savepoint undoes these settings, so the pause may be long.
            D::fetch(&mut attempt, &PAYMENTS, Vec::new()).await?;
            match D::execute(&mut attempt, script).await {
                Ok(()) => {
                    attempt.commit().await?;
                    break;
                }
                Err(error) if is_lock_timeout(&error) => {
                    attempt.rollback().await?;
                    if pause > PAUSE_MAX {
                        return Err(setup(
                            "another transaction has used the tables of leasehold-once for minutes, so they cannot be migrated; find it in \
                             pg_stat_activity, end it, and start again",
                        ));
                    }
                    tracing::warn!(
                        ?pause,
                        "a transaction that uses the tables of leasehold-once, such as a backup, holds up their migration; trying again"
                    );
                    tokio::time::sleep(pause).await;
                    pause *= 2;
                }
                Err(error) => return Err(error),
            }
        }
    }
    tx.commit().await
}

/// Whether a statement ended because another transaction had locked the table (`lock_not_available`).
fn is_lock_timeout(error: &sqlx::Error) -> bool {
    error.as_database_error().is_some_and(|error| error.code().as_deref() == Some("55P03"))
}

/// Fails with a remedy if the tables are missing, or older than this release.
pub(super) async fn check<D: OnceDb>(pool: &Pool<D>) -> Result<(), sqlx::Error> {
    let (found, newest) = (found(pool).await?, newest::<D>());
    if found == 0 {
        return Err(setup(
            "the tables of leasehold-once are missing; call leasehold_once::create_tables when the service starts",
        ));
    }
    if found < newest {
        return Err(setup(format!(
            "the tables of leasehold-once have version {found}, and this release needs version {newest}; call \
             leasehold_once::create_tables when the service starts, or run OnceDb::MIGRATIONS as a user that may alter tables"
        )));
    }
    Ok(())
}
