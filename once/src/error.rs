//! The reasons why a request has no answer yet.

use std::time::Duration;

use leasehold::AcquireError;

use crate::key::Key;

/// Why [`Once::run`](crate::Once::run) returned no answer. You can always safely repeat the request with the
/// same key.
///
/// If requests come from a message queue:
///
/// | result | what to do with the message |
/// |---|---|
/// | `Ok`, `Refused`, `OldAnswer`, `AnswerExpired` | Acknowledge it, because the request is finished. |
/// | `OtherRequest`, `TooLarge`, `EmptyKey` | Move it to the dead-letter queue, because every retry would fail. |
/// | `Json` | Keep it in the dead-letter queue until you have updated the service. Then redeliver it with the same key. |
/// | any other error | Redeliver it. |
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// The key belongs to a request with different content. This request did nothing, but the other one may
    /// have taken effect.
    #[error("key {key} was already used for a different request; check the outcome of that request first")]
    OtherRequest {
        /// The key.
        key: Key,
    },
    /// The request is in progress. Repeat it later to get its answer.
    #[error("request {key} is in progress; repeat it in {retry_after:?}")]
    InProgress {
        /// The key.
        key: Key,
        /// When to repeat the request.
        retry_after: Duration,
    },
    /// The outside party did nothing yet. It is called again in the background:
    /// [`CallError::NotDone`](crate::CallError::NotDone).
    #[error("request {key} is not done yet: {reason}; it is retried in {retry_after:?}")]
    NotDone {
        /// The key.
        key: Key,
        /// The outside party's reason.
        reason: String,
        /// When the outside party is called again.
        retry_after: Duration,
    },
    /// The outside party has accepted the call and decides later:
    /// [`CallError::Pending`](crate::CallError::Pending).
    #[error("request {key} was accepted, and its outcome is pending; repeat it in {retry_after:?}")]
    Pending {
        /// The key.
        key: Key,
        /// When to repeat the request.
        retry_after: Duration,
    },
    /// The request was started, and it is not known yet whether it took effect. The reconciler finds out and
    /// completes it.
    #[error("the outcome of request {key} is not known yet: {problem}; repeat it in {retry_after:?}")]
    Unresolved {
        /// The key.
        key: Key,
        /// The error of the last attempt.
        problem: String,
        /// When to repeat the request.
        retry_after: Duration,
    },
    /// The transaction was rolled back, and nothing was done.
    #[error(
        "request {key} was rolled back, because its work failed: {problem}; repeat it once the cause is fixed"
    )]
    RolledBack {
        /// The key.
        key: Key,
        /// The error of the work.
        problem: String,
    },
    /// The request was refused, and the library does not run it any more. Every repetition gets this error, and so
    /// does another request with the same key. To try again, use another key.
    ///
    /// The refusal of a [`DatabaseWork`](crate::DatabaseWork) is forgotten after [`Settings::keep`](crate::Settings::keep).
    /// A repetition then runs as a new request, and may take effect. Other refusals are
    /// [remembered](crate::Settings::remember) without their reason.
    #[error("request {key} was refused: {reason}")]
    Refused {
        /// The key.
        key: Key,
        /// The reason given by the work.
        reason: String,
    },
    /// The request took effect, so it can no longer be refused. Undo it with another request, such as a
    /// refund.
    #[error(
        "request {key} took effect and can no longer be refused; undo it with another request, such as a refund"
    )]
    TookEffect {
        /// The key.
        key: Key,
    },
    /// No request with this key is recorded.
    #[error("no request {key} is recorded; check its work, scope and key in the table leasehold_once")]
    NotFound {
        /// The key.
        key: Key,
    },
    /// Too many requests are in progress in this process. This one did nothing.
    #[error(
        "{limit} requests are in progress in this process; repeat this one later, or raise in_flight_max"
    )]
    Overloaded {
        /// The maximum number of requests in progress.
        limit: usize,
    },
    /// The request is too large to be stored. Nothing was done.
    #[error(
        "request {key} has {len} bytes as JSON, and {limit} are allowed; keep large data elsewhere, or raise request_len_max"
    )]
    TooLarge {
        /// The key.
        key: Key,
        /// The length in bytes.
        len: usize,
        /// The maximum length in bytes.
        limit: usize,
    },
    /// Another type of work in this process has the same [`NAME`](crate::Work::NAME). Nothing was done.
    #[error(
        "{first} and {second} are both named {name:?}, and would complete each other's requests; give one of them another NAME"
    )]
    NameTaken {
        /// The shared name.
        name: &'static str,
        /// The type that already has the name.
        first: &'static str,
        /// The type of this request.
        second: &'static str,
    },
    /// [`Once::shutdown`](crate::Once::shutdown) was called. Nothing was done.
    #[error("this instance is shutting down; repeat the request at another one")]
    Shutdown,
    /// The lease could not be acquired. This call did nothing, but an earlier one with the same key may have.
    #[error("no lease for request {key}: {source}")]
    Lease {
        /// The key.
        key: Key,
        /// The error of the lease.
        source: AcquireError,
    },
    /// The database failed. The request may have taken effect outside it. If it was recorded, the reconciler
    /// finds out and completes it; repeat it to be sure.
    #[error("the database failed on request {key}: {source}; {}", remedy(source))]
    Database {
        /// The key.
        key: Key,
        /// The database error.
        source: sqlx::Error,
    },
    /// The request took effect, but a release with another answer type stored its answer. Every repetition
    /// gets this error.
    ///
    /// The HTTP response is 200 with the stored answer. The first caller got the same if the handler returns
    /// answers as JSON. To read old answers, give new fields `#[serde(default)]`.
    #[error(
        "request {key} took effect, and this release cannot read its stored answer: {source}; give new fields #[serde(default)]"
    )]
    OldAnswer {
        /// The key.
        key: Key,
        /// The stored answer, as JSON.
        answer: String,
        /// Why the answer cannot be read.
        source: serde_json::Error,
    },
    /// The request or its stored data cannot be converted to or from JSON, or has a format that this release
    /// does not expect. The request may have taken effect. Repeat it with the same key after an update of the service.
    #[error("request {key} cannot be read or written as JSON: {source}")]
    Json {
        /// The key.
        key: Key,
        /// The conversion error.
        source: serde_json::Error,
    },
    /// The key has neither a scope nor an id, so all requests without an id would be one. Nothing was done.
    #[error(
        "the request has an empty key; take the id of the order or another one that no other request has"
    )]
    EmptyKey,
    /// The request took effect earlier, and its answer was removed after [`Settings::keep`](crate::Settings::keep),
    /// or with its scope. Nothing was run again. Every repetition gets this error, so acknowledge the message that brought the request.
    #[error(
        "request {key} took effect earlier, and its answer has expired; nothing was run again, so treat it as done"
    )]
    AnswerExpired {
        /// The key.
        key: Key,
    },
}

leasehold::internal::debug_as_display!(RunError);

fn remedy(error: &sqlx::Error) -> &'static str {
    match error {
        // The text of this error already has the remedy.
        sqlx::Error::Configuration(_) => "repeat the request when that is done",
        sqlx::Error::PoolTimedOut => {
            "raise max_connections of the pool if all are in use, check that the server is running, and repeat the request"
        }
        _ => "repeat the request",
    }
}

/// Errors that interrupt a request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EngineError {
    #[error(transparent)]
    Lease(#[from] AcquireError),
    #[error(transparent)]
    Database(#[from] sqlx::Error),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}
