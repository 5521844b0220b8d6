//! Makes a payment, an order or a webhook take effect exactly once.
//!
//! Processes crash, pauses outlast leases, connections fail, and callers hang up and retry. This crate
//! records each request in your own SQLite or PostgreSQL database. A repeated request gets the stored answer.
//! A call to a bank or another outside party takes effect once if that party deduplicates by id.
//!
//! # Work inside one database
//!
//! This is the simplest way, and the safest. One transaction holds the business rows, the event and the
//! answer.
//!
//! ```
//! use leasehold_once::{DatabaseWork, Key, Leases, Once, Outcome, Tx};
//! use serde::{Deserialize, Serialize};
//! use sqlx::Sqlite;
//!
//! struct Orders;
//!
//! #[derive(Serialize, Deserialize)]
//! struct Order {
//!     id: String,
//!     item: String,
//! }
//!
//! impl DatabaseWork<Sqlite> for Orders {
//!     const NAME: &'static str = "orders";
//!     type Request = Order;
//!     type Answer = i64;
//!
//!     async fn commit(&self, tx: &mut Tx<'_, Sqlite>, order: &Order) -> Outcome<i64> {
//!         let insert = sqlx::query("INSERT INTO orders (item) VALUES ($1)").bind(&order.item);
//!         let number = insert.execute(&mut **tx).await?.last_insert_rowid();
//!         tx.event("orders", &order.id, order).await?; // delivered after the commit, by an Outbox
//!         Ok(number)
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let pool = sqlx::sqlite::SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await?;
//! # sqlx::query("CREATE TABLE orders (number INTEGER PRIMARY KEY, item TEXT)").execute(&pool).await?;
//! leasehold_once::create_tables(&pool).await?;
//! let once = Once::new(pool, Leases::database(), Orders);
//!
//! let order = || Order { id: "A7".into(), item: "tea".into() };
//! let number = once.run(Key::new("A7"), order()).await?;
//! assert_eq!(once.run(Key::new("A7"), order()).await?, number); // the stored answer: one order, one event
//! # Ok(())
//! # }
//! ```
//!
//! # Work with an effect outside the database
//!
//! A payment at a bank cannot be rolled back. Implement [`Steps`], whose page has a complete program. [`Work`] is
//! smaller, for effects without money or a reservation.
//!
//! | you want to | use |
//! |---|---|
//! | refuse what is paid, reserve stock, and return it if the bank refuses | [`Steps::reserve`], [`Steps::undo`] |
//! | say how long the party remembers an id | [`Steps::ID_MEMORY`] |
//! | retry when a server is busy or down, and certainly did nothing | [`CallError::NotDone`] |
//! | get the outcome later, from a webhook | [`CallError::Pending`], [`Once::settle`], [`Once::refuse`] |
//! | call a party that cannot be asked later | no [`Steps::resolve`]; a person decides after a crash |
//! | continue with the warehouse and a mail after the payment | [`Tx::request`] |
//! | tell other services: on standard output, over HTTP, in a Redis stream | [`Tx::event`], [`Outbox`] |
//! | take the key from the `Idempotency-Key` header | `IdempotencyKeyLayer` (feature `axum`) |
//! | protect other resources with the same leases | a [`leasehold::Client`] in place of [`Leases::database`] |
//!
//! Guaranteed, even if processes crash or pause and callers hang up:
//!
//! * The rows and events of a request are committed once, together with its answer.
//! * Before the bank is called again, it is asked for the outcome of the first call. Every call carries the
//!   same [`StepId`].
//! * The bank gets no id that it may have forgotten. Shortly before [`Steps::ID_MEMORY`] is over, a request is left to
//!   a webhook or a person.
//! * A key that took effect, or that a [`Work`] or [`Steps`] refused, never runs again. That holds after its answer has
//!   expired and after its scope was erased, unless you limit [`Settings::remember`].
//! * If an instance crashes after it has reserved something or called the bank, another instance completes the
//!   request, even if the caller never returns.
//!
//! Not guaranteed: a process that is paused just before it sends its call sends it when it resumes. Another process
//! may have paid in the meantime. No lock and no database can prevent this: **the outside party must deduplicate by
//! id**, as banks do with idempotency keys.
//!
//! # In production
//!
//! * Call [`Once::shutdown`] on SIGTERM.
//! * Use the command `leasehold-once` (feature `cli`) or [`admin`] to inspect requests, and to decide those
//!   that nobody can resolve.
//! * Export [`Once::status`], which prints itself in the Prometheus format, as `examples/metrics.rs` does. Alert on
//!   [`Status::unresolved_age`]: nobody can tell the outcome of such a request.
//! * SQLite allows one writer at a time, so a process that is paused inside a transaction blocks all others
//!   until it resumes. PostgreSQL ends such a session after 30 s.
//! * Only one crate in a workspace may link SQLite. If you use `rusqlite` together with the feature `sqlite`,
//!   choose a version that shares `libsqlite3-sys` with `sqlx`.
//!
//! # Layout
//!
//! `once` runs a request in its own task. `engine` advances it from its current state to its answer, with the
//! statements and rules of `record`. `reconciler` does the same for crashed instances. `db` runs one statement on both
//! databases. The first line of every other module says what it is for.

#[cfg(not(any(feature = "sqlite", feature = "postgres")))]
compile_error!("enable the feature `sqlite` or `postgres`");

pub mod admin;
mod claim;
mod clock;
mod counters;
mod db;
mod engine;
mod error;
mod fence;
mod fingerprint;
mod follow_up;
#[cfg(feature = "axum")]
mod http;
mod json;
mod key;
mod leases;
mod metrics;
mod name;
mod once;
mod outbox;
mod outcome;
mod reconciler;
mod record;
mod retention;
mod settings;
mod steps;
mod tx;
#[cfg(feature = "verification")]
#[doc(hidden)]
pub mod verification;
#[cfg(not(feature = "verification"))]
mod verification;
mod work;

pub use counters::{Counts, Status};
pub use db::{OnceDb, Statement, create_tables};
pub use error::RunError;
pub use fence::{FenceError, fence};
pub use fingerprint::Signature;
#[cfg(feature = "axum")]
pub use http::{IdempotencyKeyLayer, IdempotencyKeyService};
pub use json::Stored;
pub use key::{Forgotten, Key, StepId};
pub use leases::Leases;
pub use metrics::Statuses;
pub use name::lease_name;
pub use once::{Answered, Once};
#[cfg(feature = "relay-http")]
pub use outbox::HttpRelay;
pub use outbox::{Event, Outbox, OutboxSettings, Relay, RetryAfter, StdoutRelay};
#[cfg(feature = "relay-redis")]
pub use outbox::{RedisRelayError, RedisStreamRelay};
pub use outcome::{CallError, Failure, Outcome, Resolved};
pub use settings::Settings;
pub use steps::{InSteps, Steps};
pub use tx::Tx;
pub use work::{DatabaseWork, Work};

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex, even if a thread panicked while holding it.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
