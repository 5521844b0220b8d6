//! Settings of a [`Once`](crate::Once).

use std::time::Duration;

/// The default limit for the length of a request, in bytes.
pub(crate) const REQUEST_LEN_MAX: usize = 16 << 20;

/// Time and size limits. The defaults suit a web service.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// How long a finished request is kept with its content, effect and answer. Default: 7 days.
    ///
    /// After that, only its key is [remembered](Self::remember), and a repetition gets
    /// [`RunError::AnswerExpired`](crate::RunError::AnswerExpired) or [`Refused`](crate::RunError::Refused). A request that a
    /// [`DatabaseWork`](crate::DatabaseWork) refused is forgotten.
    pub keep: Duration,
    /// How long a key, or the hash of an [erased](crate::admin::Admin::remove_scope) one, is remembered after its request
    /// finished. This removes no request that is still [kept](Self::keep). Default: `None`, which means forever. Each key
    /// takes about 400 bytes on PostgreSQL.
    ///
    /// A limit also applies to the keys that are remembered already. **A key that returns after the limit runs again,**
    /// so choose more than the longest time after which a caller or a queue may repeat a request.
    pub remember: Option<Duration>,
    /// The timeout for one step, such as [`Work::act`](crate::Work::act), [`resolve`](crate::Work::resolve) or
    /// [`commit`](crate::Work::commit). After that, the outcome is unknown. Default: 30 s.
    ///
    /// PostgreSQL also ends a transaction that waits for its next statement for 30 s.
    pub step_timeout: Duration,
    /// How long after a request starts the reconciler first checks it. It skips requests that are in progress.
    /// Default: 10 s.
    pub look_after: Duration,
    /// The longest pause between two checks of a request with an unknown outcome. Default: 30 s.
    pub look_every_max: Duration,
    /// How often the reconciler searches for requests. Default: 1 s.
    ///
    /// To let a serverless database sleep, set this to an hour, and run the [`Outbox`](crate::Outbox) only while your service
    /// has traffic. Follow-up requests and a crashed instance's requests then wait for up to an hour. So keep this well below
    /// [`Work::ID_MEMORY`](crate::Work::ID_MEMORY), or they are too old by then.
    pub reconcile_every: Duration,
    /// The longest request, as JSON, in bytes. Default: 16 MiB. Store large data elsewhere, and refer to it
    /// in the request.
    pub request_len_max: usize,
    /// How many requests may be in progress in this process, including those whose callers have hung up.
    /// Default: 1,000.
    pub in_flight_max: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            keep: Duration::from_secs(7 * 24 * 3_600),
            remember: None,
            step_timeout: Duration::from_secs(30),
            look_after: Duration::from_secs(10),
            look_every_max: Duration::from_secs(30),
            reconcile_every: Duration::from_secs(1),
            request_len_max: REQUEST_LEN_MAX,
            in_flight_max: 1_000,
        }
    }
}
