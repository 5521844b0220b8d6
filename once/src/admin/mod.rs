//! Lets people inspect, decide and remove requests and events. This needs none of the work's code.
//!
//! `requests`: finds requests. `decisions`: decides the outcome of outside calls. `sending`: sends requests that are
//! too old. `removal`: removes finished requests.
//! `retention`: changes how long they are kept and remembered. `events`: undelivered events.
//!
//! # Columns
//!
//! Times are milliseconds since 1970, by the database's clock.
//!
//! **Never change or delete an unfinished row of `leasehold_once`:** the payment could be made twice. These columns
//! need more explanation:
//!
//! | column | meaning |
//! |---|---|
//! | `signature` | SHA-256 of the request, to detect a reused key |
//! | `state` | `PENDING`: nothing was sent. `PROCESSING`: a call may have been made. `COMPLETED`, `FAILED`: final |
//! | `request`, `effect`, `answer` | JSON: the input, the outside call's result, and what every retry gets |
//! | `lease` | `hash:` and a hash of the work, the scope and the key. Releases up to 0.2.0 write the lease's name |
//! | `token`, `leased_until_ms` | the largest token of the request's lease, and the lease's end if the row itself is the lease (`Leases::database`) |
//! | `step` | `RESERVED`: `reserve` has run. `NOT_DONE`: the last call did nothing. `ACCEPTED`: the outside party decides later. `DATABASE`: a `DatabaseWork` refused the request |
//! | `refusal`, with an `effect` | a person has reversed the effect |
//! | `problem`, when completed | a second effect that was reported later |
//! | `request`, when empty | only the key is remembered. `due_at_ms` and `expires_at_ms` are 10<sup>14</sup> after the request finished |
//! | `scope`, when `sha256:erased` | the key was erased. `key` and `signature` are hashes that need the original scope and key |
//! | `leasehold_outbox.due_at_ms` | only earlier releases read it |
//!
//! The triggers `leasehold_once_remember` and `leasehold_once_remember_refusal` leave the key when an expired request is
//! deleted. The unique index `leasehold_once_hash` refuses a request whose key was erased.

mod decisions;
mod events;
mod removal;
mod requests;
mod retention;
mod sending;

use std::fmt;

use sqlx::Pool;

pub use self::decisions::Decided;
pub use self::events::{EventReport, EventSearch};
pub use self::removal::Removed;
pub use self::requests::{RequestDetails, RequestReport, RequestSearch, RequestState};
pub use self::retention::Kept;
pub use self::sending::Sending;
use crate::db::{OnceDb, Store};

/// Inspects requests and events, and decides what no instance can decide. Use it for support pages and
/// scripts. The command `leasehold-once` offers the same operations.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), sqlx::Error> {
/// # let pool = sqlx::sqlite::SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await?;
/// # leasehold_once::create_tables(&pool).await?;
/// use leasehold_once::admin::{Admin, RequestSearch};
///
/// let admin = Admin::new(pool);
/// for request in admin.requests(&RequestSearch::default()).await? {
///     println!("{} {}: {:?}", request.work, request.key, request.problem); // the oldest first
/// }
/// # Ok(())
/// # }
/// ```
pub struct Admin<D: OnceDb> {
    store: Store<D>,
}

impl<D: OnceDb> Admin<D> {
    /// Uses the tables in the database of this pool.
    #[must_use]
    pub fn new(pool: Pool<D>) -> Self {
        Self { store: Store::new(pool) }
    }
}

impl<D: OnceDb> fmt::Debug for Admin<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admin").finish_non_exhaustive()
    }
}
