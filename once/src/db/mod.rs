//! Runs the same statements on SQLite and PostgreSQL.
//!
//! `sqlite`, `postgres`: the differences between them. `pooler`: detects a connection pooler in front of
//! PostgreSQL. `store`: the pool and retries. `connection`: one of its connections.
//! `explain`: adds remedies to errors. `tables`: creates and
//! migrates the tables. `numbers`: writes events. `schema/`: the tables in SQL.

mod connection;
mod explain;
mod numbers;
#[cfg(feature = "postgres")]
mod pooler;
#[cfg(feature = "postgres")]
mod postgres;
#[cfg(feature = "sqlite")]
mod sqlite;
mod store;
mod tables;

use std::time::Duration;

use futures::future::BoxFuture;
use sqlx::{Database, Pool};

pub(crate) use self::connection::{PooledConnection, commit_checked};
pub(crate) use self::numbers::write_event;
pub(crate) use self::store::{Attempts, Place, Stop, Store, within};
pub use self::tables::create_tables;

/// One SQL statement, in the dialect of each database. Both use the parameters `$1`, `$2`, …
#[derive(Clone, Copy, Debug)]
pub struct Statement {
    /// For PostgreSQL 13 and later.
    pub postgres: &'static str,
    /// For SQLite 3.42 and later.
    pub sqlite: &'static str,
}

/// Builds a `Statement` from common text and named parts that differ. `now` is the database's clock in
/// milliseconds, and `ids` the numbers in the JSON array `$1`. `unfinished` holds for a record that work may
/// continue on, and `waiting` for an event to be delivered. The other parts are explained below.
macro_rules! sql {
    ($($part:tt)+) => {
        $crate::db::Statement {
            postgres: concat!($($crate::db::part!(postgres $part)),+),
            sqlite: concat!($($crate::db::part!(sqlite $part)),+),
        }
    };
}

macro_rules! part {
    (postgres now) => {
        "CAST(EXTRACT(EPOCH FROM statement_timestamp()) * 1000 AS BIGINT)"
    };
    (sqlite now) => {
        "CAST(unixepoch('subsec') * 1000 AS INTEGER)"
    };
    (postgres ids) => {
        "(SELECT CAST(value AS BIGINT) FROM json_array_elements_text(CAST($1 AS JSON)))"
    };
    (sqlite ids) => {
        "(SELECT value FROM json_each($1))"
    };
    // The elements of the JSON array `$1`, in the column `value`.
    (postgres elements) => {
        "json_array_elements(CAST($1 AS JSON))"
    };
    (sqlite elements) => {
        "json_each($1)"
    };
    // With an array, PostgreSQL looks up each element, even with a plan that it made while the table was
    // small.
    (postgres is_given) => {
        "= ANY (ARRAY(SELECT CAST(value AS BIGINT) FROM json_array_elements_text(CAST($1 AS JSON))))"
    };
    (sqlite is_given) => {
        "IN (SELECT value FROM json_each($1))"
    };
    (postgres uuid) => {
        "CAST(gen_random_uuid() AS TEXT)"
    };
    (sqlite uuid) => {
        "(SELECT substr(h, 1, 8) || '-' || substr(h, 9, 4) || '-4' || substr(h, 14, 3) || '-'
             || substr('89ab', 1 + (abs(random()) % 4), 1) || substr(h, 18, 3) || '-' || substr(h, 21)
          FROM (SELECT lower(hex(randomblob(16))) AS h))"
    };
    // An event after `e`, if its own number is small. With a plan for a small table, PostgreSQL would read all of a large
    // one each time. Serializable transactions would conflict.
    (postgres later_event) => {
        "CASE WHEN e.id > 1000 OR current_setting('transaction_isolation') = 'serializable' THEN 0
             ELSE (SELECT MIN(o.id) FROM leasehold_outbox AS o WHERE o.id > e.id) END"
    };
    (sqlite later_event) => {
        "0"
    };
    // Whether this server is a standby, which may lack the latest writes.
    (postgres standby) => {
        "CAST(CASE WHEN pg_is_in_recovery() THEN 1 ELSE 0 END AS BIGINT)"
    };
    (sqlite standby) => {
        "0"
    };
    // An event that is neither delivered nor given up. `waiting` finds it by topic and key, and `unsent` by
    // its number. With the same condition, PostgreSQL could choose either index for both while it has no
    // statistics, and read all of it.
    ($database:ident waiting) => {
        "COALESCE(sent_at_ms, dead_at_ms) IS NULL"
    };
    ($database:ident unsent) => {
        "sent_at_ms IS NULL AND dead_at_ms IS NULL"
    };
    // A column for statements that write. It makes the commit wait until the transaction is on disk, even if
    // the database is configured not to.
    (postgres durable) => {
        "set_config('synchronous_commit', CASE current_setting('synchronous_commit') WHEN 'off' THEN 'on'
             ELSE current_setting('synchronous_commit') END, true)"
    };
    (sqlite durable) => {
        "NULL"
    };
    // Do not wait for rows that others are removing.
    (postgres skip_locked) => {
        "FOR UPDATE SKIP LOCKED"
    };
    (sqlite skip_locked) => {
        ""
    };
    // This means the same as `expires_at_ms IS NULL`. But with that condition, PostgreSQL would search the
    // index of all unfinished records for a single one, including dead rows that are not vacuumed yet.
    ($database:ident unfinished) => {
        "state IN ('PENDING', 'PROCESSING')"
    };
    // A time that no clock reaches. The triggers in `schema/` add it to the times of a remembered key.
    ($database:ident never) => {
        "100000000000000"
    };
    // A record of which only the key is left. Every other one has JSON here.
    ($database:ident remembered) => {
        "request = ''"
    };
    // A record whose key a trigger in `schema/` remembers if the record is deleted now.
    ($database:ident leaves_key) => {
        concat!(
            "(expires_at_ms <= ",
            $crate::db::part!($database now),
            " AND (state = 'COMPLETED' OR effect IS NOT NULL OR COALESCE(step, '') <> 'DATABASE'))"
        )
    };
    // The record of the work `$1` with the scope `$2` and the key `$3`. Without one, what its erasure has left under `$4`
    // and `$5`. Both exist if an instance of 0.2.0 has run an erased key again.
    ($database:ident own_or_erased) => {
        "(SELECT *, 0 AS place FROM leasehold_once WHERE work = $1 AND scope = $2 AND key = $3
          UNION ALL SELECT *, 1 FROM leasehold_once WHERE work = $1 AND scope = $4 AND key = $5) AS r
         ORDER BY place LIMIT 1"
    };
    // An undecided record whose holder found it too old for the outside party. Only a holder knows the limit, so it says
    // so in the problem. 0.2.0 begins that with the same words.
    ($database:ident too_old) => {
        concat!(
            "(problem LIKE 'the request is older than the %' AND effect IS NULL AND refusal IS NULL AND ",
            $crate::db::part!($database unfinished),
            ")"
        )
    };
    // An accepted call whose outside party is no longer asked for its decision.
    ($database:ident pending_too_old) => {
        concat!("(step = 'ACCEPTED' AND ", $crate::db::part!($database too_old), ")")
    };
    // Why a request is to be refused although its effect is known: the effect was reversed.
    ($database:ident reversal) => {
        "CASE WHEN effect IS NOT NULL THEN refusal END"
    };
    // An unfinished record with an unknown outcome, or one that seems abandoned. A request that waits for an
    // outside party, or for another request, is due from time to time, so it only counts when it is 30 s overdue.
    ($database:ident unresolved) => {
        concat!(
            "(unknown_count > 0 OR due_at_ms <= ",
            $crate::db::part!($database now),
            " - CASE WHEN step IN ('NOT_DONE', 'ACCEPTED') OR problem IS NOT NULL THEN 30000 ELSE 0 END
              OR step = 'ACCEPTED' AND created_at_ms <= ",
            $crate::db::part!($database now),
            " - 259200000)"
        )
    };
    // An unfinished record `r` that nobody holds. If its outside party asked for a pause, the pause is over.
    ($database:ident free) => {
        concat!(
            "r.leased_until_ms <= ",
            $crate::db::part!($database now),
            " AND r.state IN ('PENDING', 'PROCESSING') AND (COALESCE(r.step, '') <> 'NOT_DONE' OR r.due_at_ms <= ",
            $crate::db::part!($database now),
            ")"
        )
    };
    // The columns that a record's holder reads.
    ($database:ident registered) => {
        concat!(
            "state, token, effect, unknown_count, refusal, step, ",
            $crate::db::part!($database now),
            " - created_at_ms, CASE WHEN ",
            $crate::db::part!($database too_old),
            " THEN state END"
        )
    };
    ($database:ident $text:literal) => {
        $text
    };
}

pub(crate) use {part, sql};

/// A parameter, or a column of a row.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Value {
    Null,
    Int(i64),
    Text(String),
}

impl From<i64> for Value {
    fn from(value: i64) -> Self {
        Self::Int(value)
    }
}

impl From<&str> for Value {
    fn from(value: &str) -> Self {
        Self::Text(value.to_owned())
    }
}

impl From<String> for Value {
    fn from(value: String) -> Self {
        Self::Text(value)
    }
}

/// A duration as a parameter.
pub(crate) fn millis(duration: Duration) -> i64 {
    // A century, so that the sum with the time of day cannot overflow.
    const MS_MAX: i64 = 100 * 365 * 24 * 3_600_000;
    i64::try_from(duration.as_millis()).unwrap_or(MS_MAX).min(MS_MAX)
}

/// The columns of one row, which are taken in order.
#[derive(Debug)]
#[doc(hidden)]
pub struct Row(std::vec::IntoIter<Value>);

impl Row {
    /// The next column, which must be a number. Zero if it is NULL.
    pub(crate) fn int(&mut self) -> Result<i64, sqlx::Error> {
        match self.0.next() {
            Some(Value::Int(value)) => Ok(value),
            Some(Value::Null) => Ok(0),
            other => Err(unexpected(&other)),
        }
    }

    /// Like [`int`](Self::int), for a type that may have another range. Zero if the number is outside.
    pub(crate) fn count<N: TryFrom<i64> + Default>(&mut self) -> Result<N, sqlx::Error> {
        Ok(N::try_from(self.int()?).unwrap_or_default())
    }

    /// The next column, which must be a number of milliseconds. Zero if it is NULL, or negative because the
    /// database's clock was set back.
    pub(crate) fn duration(&mut self) -> Result<Duration, sqlx::Error> {
        self.count().map(Duration::from_millis)
    }

    /// The next column, which must be a text. Empty if it is NULL.
    pub(crate) fn text(&mut self) -> Result<String, sqlx::Error> {
        self.text_or_null().map(Option::unwrap_or_default)
    }

    /// The next column, which must be a text. `None` if it is NULL.
    pub(crate) fn text_or_null(&mut self) -> Result<Option<String>, sqlx::Error> {
        match self.0.next() {
            Some(Value::Text(value)) => Ok(Some(value)),
            Some(Value::Null) => Ok(None),
            other => Err(unexpected(&other)),
        }
    }
}

/// The tables are not those of this version.
fn unexpected(value: &Option<Value>) -> sqlx::Error {
    sqlx::Error::Protocol(format!(
        "unexpected column {value:?}; create the tables with leasehold_once::create_tables"
    ))
}

/// Whether a connection keeps its session on the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Sessions {
    /// As long as it is open. A statement can be prepared now and executed later.
    Kept,
    /// Only until its transaction ends. The pooler then gives the session to another client.
    Shared,
}

/// A configuration error, with its remedy.
fn setup(remedy: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> sqlx::Error {
    sqlx::Error::Configuration(remedy.into())
}

mod sealed {
    pub trait Sealed {}
}

/// A database that this crate supports: `sqlx::Sqlite` or `sqlx::Postgres`, each with the feature of its
/// name.
pub trait OnceDb: Database + sealed::Sealed {
    /// Begins a transaction that neither waits nor blocks others indefinitely.
    #[doc(hidden)]
    const BEGIN: &'static str;

    /// Commits a transaction, fails if it was aborted, and begins an empty one. `None` if `COMMIT` alone would fail.
    #[doc(hidden)]
    const CHECKED_COMMIT: Option<&'static str>;

    /// The SQL that creates the tables of the newest version. If tables exist, it migrates them on PostgreSQL.
    /// On SQLite, it migrates only those of version 2 and later.
    const SCHEMA: &'static str;

    /// The scripts that migrate existing tables to the newest version. The first leads from version 1 to
    /// version 2, and each further one to the next version.
    ///
    /// [`create_tables`] runs the missing ones. If you apply [`SCHEMA`](Self::SCHEMA) through your own
    /// migrations, run these there too.
    const MIGRATIONS: &'static [&'static str];

    /// Runs a statement to completion and returns its rows.
    #[doc(hidden)]
    fn fetch<'c>(
        connection: &'c mut Self::Connection,
        statement: &Statement,
        values: Vec<Value>,
    ) -> BoxFuture<'c, Result<Vec<Row>, sqlx::Error>>;

    /// Identifies the database within this process.
    #[doc(hidden)]
    fn address(pool: &Pool<Self>) -> String;

    /// Whether connections of a pool keep their sessions. Fails if a pooler mixes up prepared statements.
    #[doc(hidden)]
    fn sessions(pool: &Pool<Self>) -> BoxFuture<'_, Result<Sessions, sqlx::Error>>;

    /// Runs several statements without parameters.
    #[doc(hidden)]
    fn execute<'c>(
        connection: &'c mut Self::Connection,
        script: &'static str,
    ) -> BoxFuture<'c, Result<(), sqlx::Error>>;
}

/// Runs a statement on one database. `$integer` is the name of its integer type.
macro_rules! fetch {
    ($database:ty, $integer:literal, $connection:ident, $sql:expr, $values:ident) => {{
        use sqlx::{Database, Row as _, TypeInfo as _, ValueRef as _};

        let mut query = sqlx::query::<$database>($sql);
        for value in $values {
            query = match value {
                Value::Null => query.bind(None::<String>),
                Value::Int(value) => query.bind(value),
                Value::Text(value) => query.bind(value),
            };
        }
        Box::pin(async move {
            let rows = query.fetch_all($connection).await.map_err($crate::db::explain::explain)?;
            let decode = |row: &<$database as Database>::Row| {
                let value = |index| {
                    let raw = row.try_get_raw(index)?;
                    if raw.is_null() {
                        return Ok(Value::Null);
                    }
                    let is_integer = raw.type_info().name() == $integer;
                    if is_integer {
                        row.try_get(index).map(Value::Int)
                    } else {
                        row.try_get(index).map(Value::Text)
                    }
                };
                let values: Result<Vec<Value>, sqlx::Error> = (0..row.len()).map(value).collect();
                values.map(|values| Row(values.into_iter()))
            };
            rows.iter().map(decode).collect()
        })
    }};
}

pub(crate) use fetch;
