//! PostgreSQL.

use std::future::ready;

use futures::future::BoxFuture;
use sqlx::{PgConnection, Pool, Postgres};

use super::explain::explain;
use super::{OnceDb, Row, Sessions, Statement, Value, fetch, pooler, sealed};

impl sealed::Sealed for Postgres {}

impl OnceDb for Postgres {
    // A process that is paused inside a transaction keeps its row locks, until the server ends its session. The user's
    // code may need as long as `Settings::step_timeout` between two statements.
    const BEGIN: &'static str =
        "BEGIN; SET LOCAL lock_timeout = '10s'; SET LOCAL idle_in_transaction_session_timeout = '30s'";
    // After an error that the user's code ignored, PostgreSQL answers `COMMIT` by rolling back, without an error. Any
    // other statement fails, and in the same message it costs no round trip. sqlx does not see this commit, and still
    // expects a transaction to end: hence `AND CHAIN`.
    const CHECKED_COMMIT: Option<&'static str> = Some("SELECT 1; COMMIT AND CHAIN");
    // Each statement checks whether there is anything to do.
    const SCHEMA: &'static str = concat!(
        include_str!("schema/postgres.sql"),
        include_str!("schema/postgres-2.sql"),
        include_str!("schema/postgres-3.sql"),
        include_str!("schema/postgres-4.sql")
    );
    const MIGRATIONS: &'static [&'static str] = &[
        include_str!("schema/postgres-2.sql"),
        include_str!("schema/postgres-3.sql"),
        include_str!("schema/postgres-4.sql"),
    ];

    fn fetch<'c>(
        connection: &'c mut PgConnection,
        statement: &Statement,
        values: Vec<Value>,
    ) -> BoxFuture<'c, Result<Vec<Row>, sqlx::Error>> {
        // The server's error would not say which text is meant.
        let has_zero = |value: &&Value| matches!(value, Value::Text(text) if text.contains('\0'));
        if let Some(Value::Text(text)) = values.iter().find(has_zero) {
            let problem = format!("PostgreSQL cannot store {text:?}, which has a zero character");
            return Box::pin(ready(Err(sqlx::Error::Encode(problem.into()))));
        }
        fetch!(Self, "INT8", connection, statement.postgres, values)
    }

    fn execute<'c>(
        connection: &'c mut PgConnection,
        script: &'static str,
    ) -> BoxFuture<'c, Result<(), sqlx::Error>> {
        Box::pin(async move { sqlx::raw_sql(script).execute(connection).await.map(drop).map_err(explain) })
    }

    fn address(pool: &Pool<Self>) -> String {
        let options = pool.connect_options();
        format!("{}:{}/{:?}", options.get_host(), options.get_port(), options.get_database())
    }

    fn sessions(pool: &Pool<Self>) -> BoxFuture<'_, Result<Sessions, sqlx::Error>> {
        Box::pin(pooler::sessions(pool))
    }
}
