//! A transfer whose bank hangs up and cannot be asked for the outcome. A person calls the bank, and then
//! decides the request by its key.
//!
//! `cargo run -p leasehold-once --example by_hand -- transfers.db` leaves the decision to you.
//! `leasehold-once list` shows the request, and once/docs/runbooks.md says what to do. Run the example again to
//! complete the request.

use std::time::Duration;

use leasehold_once::{CallError, InSteps, Key, Leases, Once, Outcome, StepId, Steps, Tx};
use sqlx::Sqlite;
use sqlx::sqlite::{SqliteConnectOptions, SqlitePoolOptions};

struct Transfers;

impl Steps<Sqlite> for Transfers {
    /// Unique for the account at the bank, and never changed.
    const NAME: &'static str = "transfers";
    /// How long the bank remembers an id, from its documentation.
    const ID_MEMORY: Duration = Duration::from_secs(24 * 3_600);
    type Request = i64;
    type Effect = String;
    type Answer = String;

    async fn act(&self, _: &StepId, _cents: &i64) -> Result<String, CallError> {
        Err("the bank has hung up".into())
    }

    async fn settle(&self, _: &mut Tx<'_, Sqlite>, cents: &i64, number: &String) -> Outcome<String> {
        Ok(format!("{cents} cents were sent as {number}"))
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt::init();
    let file = std::env::args().nth(1);
    let name = file.as_deref().unwrap_or(":memory:");
    let options = SqliteConnectOptions::new().filename(name).create_if_missing(true);
    let pool = SqlitePoolOptions::new().max_connections(1).connect_with(options).await?;
    leasehold_once::create_tables(&pool).await?;
    let once = Once::new(pool, Leases::database(), InSteps(Transfers));
    let key = Key::new("A7");

    match once.run(key.clone(), 990).await {
        Ok(answer) => println!("{answer}"),
        Err(unresolved) => println!("{unresolved}"),
    }
    if file.is_none() {
        once.settle(&key, "T-1".to_owned()).await?; // what the bank said on the phone
        let answer = once.run(key, 990).await?;
        println!("{answer}");
        assert_eq!(answer, "990 cents were sent as T-1");
    }
    Ok(())
}
