//! The guide's worked example: a web handler takes a lease, and plain SQL checks its fencing token.
//!
//! `cargo run -p leasehold-once --example fenced_handler`

use axum::extract::{Path, State};
use axum::http::StatusCode;
use leasehold::{AcquireError, Client, FencingToken};
use sqlx::SqlitePool as Pool;

type Error = Box<dyn std::error::Error + Send + Sync>;

/// POST /accounts/{id}/interest/{year}
async fn handler(
    State((locks, db)): State<(Client, Pool)>,
    Path((id, year)): Path<(i64, i64)>,
) -> StatusCode {
    pay_interest(&locks, db, id, year).await.unwrap_or_else(|error| {
        // The text can name your servers, so only the log gets it.
        tracing::warn!(id, year, "the interest may be unpaid: {error}");
        match error.downcast_ref::<AcquireError>() {
            // There was no lease, so nothing was done.
            Some(error) if error.is_held() => StatusCode::CONFLICT,
            Some(_) => StatusCode::SERVICE_UNAVAILABLE,
            // The work failed, or lost its lease halfway.
            None => StatusCode::INTERNAL_SERVER_ERROR,
        }
    })
}

async fn pay_interest(locks: &Client, db: Pool, id: i64, year: i64) -> Result<StatusCode, Error> {
    let request = locks.lease(format!("account:{id}"));
    let outcome = request.run_in_task(move |lease| add_interest(db, id, year, lease.fencing_token())).await?;
    outcome.into_result()?
}

async fn add_interest(db: Pool, id: i64, year: i64, token: FencingToken) -> Result<StatusCode, Error> {
    let token = i64::try_from(token.get())?;

    // Store the token and read the row in one statement. From here on, earlier holders cannot write.
    let read = "UPDATE accounts SET fence = $1 WHERE id = $2 AND fence <= $1 RETURNING cents, paid_year";
    let row = sqlx::query_as(read).bind(token).bind(id).fetch_optional(&db).await?;
    let (cents, paid_year): (i64, i64) = row.ok_or("no such account, or a later holder has it")?;
    if year <= paid_year {
        return Ok(StatusCode::OK); // an earlier holder has done the work
    }
    if year > paid_year + 1 {
        return Ok(StatusCode::UNPROCESSABLE_ENTITY); // the years in between would count as paid
    }

    let interest = cents / 100; // your slow work goes here

    // Write only if no later holder has stored its token meanwhile.
    let write = "UPDATE accounts SET cents = cents + $1, paid_year = $2 WHERE id = $3 AND fence = $4";
    let done = sqlx::query(write).bind(interest).bind(year).bind(id).bind(token).execute(&db).await?;
    if done.rows_affected() == 1 { Ok(StatusCode::OK) } else { Err("a later holder has the account".into()) }
}

const TABLE: &str = "
    CREATE TABLE accounts (
        id        BIGINT PRIMARY KEY,
        cents     BIGINT NOT NULL,
        paid_year BIGINT NOT NULL,          -- the interest is paid up to this year
        fence     BIGINT NOT NULL DEFAULT 0 -- the largest fencing token that this row has seen
    );
";

async fn database() -> Result<Pool, Error> {
    let db = sqlx::sqlite::SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await?;
    sqlx::query(TABLE).execute(&db).await?;
    sqlx::query("INSERT INTO accounts (id, cents, paid_year) VALUES (7, 10000, 2025)").execute(&db).await?;
    Ok(db)
}

async fn cents(db: &Pool) -> Result<i64, Error> {
    Ok(sqlx::query_scalar("SELECT cents FROM accounts").fetch_one(db).await?)
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    use axum::Router;
    use axum::routing::post;
    use leasehold::memory::MemoryEndpoints;

    tracing_subscriber::fmt::init();
    // A service calls `Client::from_env()` instead, and passes the routes to `axum::serve`.
    let locks = Client::builder().memory(&MemoryEndpoints::new(3)?).connect().await?;
    let db = database().await?;
    let state = (locks.clone(), db.clone());
    let _routes: Router =
        Router::new().route("/accounts/{id}/interest/{year}", post(handler)).with_state(state.clone());

    let earlier = locks.lease("account:7").acquire().await?;
    let old_token = earlier.fencing_token();
    earlier.release().await?;

    for _ in 0..2 {
        assert_eq!(handler(State(state.clone()), Path((7, 2026))).await, StatusCode::OK);
    }
    let late = add_interest(db.clone(), 7, 2027, old_token).await;
    println!("a holder that comes too late: {}", late.expect_err("the row has a larger token"));
    assert_eq!(cents(&db).await?, 10_100);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use leasehold::memory::MemoryEndpoints;

    use super::*;

    #[tokio::test]
    async fn interest_is_paid_once_and_only_under_a_lease() -> Result<(), Error> {
        let memory = MemoryEndpoints::new(3)?;
        let locks = Client::builder().memory(&memory).wait(Duration::from_secs(2)).connect().await?;
        let db = database().await?; // SQLite in memory: account 7 has 10,000 cents, and is paid up to 2025
        let pay = |year| handler(State((locks.clone(), db.clone())), Path((7, year)));

        assert_eq!(pay(2027).await, StatusCode::UNPROCESSABLE_ENTITY);
        assert_eq!(pay(2026).await, StatusCode::OK);
        assert_eq!(pay(2026).await, StatusCode::OK); // a retry
        memory.servers().iter().for_each(|server| server.hang());
        assert_eq!(pay(2027).await, StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(cents(&db).await?, 10_100);
        Ok(())
    }
}
