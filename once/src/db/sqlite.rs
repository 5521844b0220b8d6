//! SQLite.

use std::future::ready;
use std::sync::Arc;

use futures::future::BoxFuture;
use sqlx::{Pool, Sqlite, SqliteConnection};

use super::explain::explain;
use super::{OnceDb, Row, Sessions, Statement, Value, fetch, sealed};

impl sealed::Sealed for Sqlite {}

impl OnceDb for Sqlite {
    // The first statement of each transaction in this crate writes. Taking the lock at the start avoids a
    // failure halfway.
    const BEGIN: &'static str = "BEGIN IMMEDIATE";
    const CHECKED_COMMIT: Option<&'static str> = None;
    const SCHEMA: &'static str = concat!(
        include_str!("schema/sqlite.sql"),
        include_str!("schema/sqlite-3.sql"),
        include_str!("schema/sqlite-4.sql")
    );
    const MIGRATIONS: &'static [&'static str] = &[
        include_str!("schema/sqlite-2.sql"),
        include_str!("schema/sqlite-3.sql"),
        include_str!("schema/sqlite-4.sql"),
    ];

    fn fetch<'c>(
        connection: &'c mut SqliteConnection,
        statement: &Statement,
        values: Vec<Value>,
    ) -> BoxFuture<'c, Result<Vec<Row>, sqlx::Error>> {
        fetch!(Self, "INTEGER", connection, statement.sqlite, values)
    }

    fn execute<'c>(
        connection: &'c mut SqliteConnection,
        script: &'static str,
    ) -> BoxFuture<'c, Result<(), sqlx::Error>> {
        Box::pin(async move { sqlx::raw_sql(script).execute(connection).await.map(drop).map_err(explain) })
    }

    fn address(pool: &Pool<Self>) -> String {
        let options = pool.connect_options();
        let name = options.get_filename().to_string_lossy();
        // Each pool has its own database in memory.
        if name == ":memory:" { format!("{:p}", Arc::as_ptr(&options)) } else { name.into_owned() }
    }

    fn sessions(_: &Pool<Self>) -> BoxFuture<'_, Result<Sessions, sqlx::Error>> {
        Box::pin(ready(Ok(Sessions::Kept)))
    }
}
