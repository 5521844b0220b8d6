//! The guide's worked example: a web handler takes a lease, and plain SQL checks its fencing token.
//!
//! `cargo run -p leasehold-once --example fenced_handler`

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::post;
use leasehold::memory::MemoryEndpoints;
use leasehold::{Client, FencingToken};
use sqlx::SqlitePool as Pool;
use sqlx::sqlite::SqlitePoolOptions;

const TABLE: &str = "
    CREATE TABLE accounts (
        id        BIGINT PRIMARY KEY,
        cents     BIGINT NOT NULL,
        paid_year BIGINT NOT NULL DEFAULT 0, -- the last year for which interest was paid
        fence     BIGINT NOT NULL DEFAULT 0  -- the largest fencing token that this row has seen
    );
";

/// POST /accounts/{id}/interest/{year}
async fn handler(
    State((locks, db)): State<(Client, Pool)>,
    Path((id, year)): Path<(i64, i64)>,
) -> StatusCode {
    let request = locks.lease(format!("account:{id}"));
    match request.run_in_task(move |lease| add_interest(db, id, year, lease.fencing_token())).await {
        Ok(outcome) => match outcome.into_result() {
            Ok(Ok(())) => StatusCode::OK,
            _ => StatusCode::INTERNAL_SERVER_ERROR, // the work failed, or lost its lease halfway
        },
        Err(error) if error.is_held() => StatusCode::CONFLICT, // the account was busy for 10 s
        Err(_) => StatusCode::SERVICE_UNAVAILABLE,             // no lease, so nothing was done
    }
}

type Error = Box<dyn std::error::Error + Send + Sync>;

async fn add_interest(db: Pool, id: i64, year: i64, token: FencingToken) -> Result<(), Error> {
    let token = i64::try_from(token.get())?;

    // Store the token and read the row in one statement. From here on, earlier holders cannot write.
    let read = "UPDATE accounts SET fence = $1 WHERE id = $2 AND fence <= $1 RETURNING cents, paid_year";
    let row = sqlx::query_as(read).bind(token).bind(id).fetch_optional(&db).await?;
    let (cents, paid_year): (i64, i64) = row.ok_or("no such account, or a later holder has it")?;
    if paid_year >= year {
        return Ok(()); // an earlier holder has done the work
    }

    let interest = cents / 100; // your slow work goes here

    // Write only if no later holder has stored its token meanwhile.
    let write = "UPDATE accounts SET cents = cents + $1, paid_year = $2 WHERE id = $3 AND fence = $4";
    let done = sqlx::query(write).bind(interest).bind(year).bind(id).bind(token).execute(&db).await?;
    if done.rows_affected() == 1 { Ok(()) } else { Err("a later holder has the account".into()) }
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    tracing_subscriber::fmt::init();
    // A service calls `Client::from_env()` instead, and passes the routes to `axum::serve`.
    let locks = Client::builder().memory(&MemoryEndpoints::new(3)?).connect().await?;
    let db = SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await?;
    let state = (locks.clone(), db.clone());
    let _routes: Router =
        Router::new().route("/accounts/{id}/interest/{year}", post(handler)).with_state(state.clone());
    sqlx::query(TABLE).execute(&db).await?;
    sqlx::query("INSERT INTO accounts (id, cents) VALUES (7, 10000)").execute(&db).await?;

    let earlier = locks.lease("account:7").acquire().await?;
    let old_token = earlier.fencing_token();
    earlier.release().await?;

    for _ in 0..2 {
        assert_eq!(handler(State(state.clone()), Path((7, 2026))).await, StatusCode::OK);
    }
    let late = add_interest(db.clone(), 7, 2027, old_token).await;
    println!("a holder that comes too late: {}", late.expect_err("the row has a larger token"));
    let cents: i64 = sqlx::query_scalar("SELECT cents FROM accounts").fetch_one(&db).await?;
    assert_eq!(cents, 10_100);
    Ok(())
}
