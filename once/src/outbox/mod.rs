//! Delivers events written with [`Tx::event`](crate::Tx::event), in order for each key and at least once.
//!
//! `event`: events and relays. `term`: elects the instance that delivers. `dispatch`: the deliveries of that
//! instance. `slots`: which events are delivered at once. `table`: the statements. `stdout`, `http`,
//! `redis`: the relays of this crate.

mod dispatch;
mod event;
#[cfg(feature = "relay-http")]
mod http;
#[cfg(feature = "relay-redis")]
mod redis;
mod slots;
mod stdout;
mod table;
mod term;

use std::fmt;
use std::time::{Duration, Instant};

use sqlx::Pool;

use self::dispatch::{Dispatcher, Unrecorded};
pub use self::event::{Event, Relay, RetryAfter};
#[cfg(feature = "relay-http")]
pub use self::http::HttpRelay;
#[cfg(feature = "relay-redis")]
pub use self::redis::{RedisRelayError, RedisStreamRelay};
pub use self::stdout::StdoutRelay;
use self::table::Table;
pub(crate) use self::table::revive;
use self::term::{Taken, Term};
use crate::db::OnceDb;
use crate::leases::Leases;

/// How long the relay's row stays taken after a crash, unless [`Leases`] specifies it.
const TTL: Duration = Duration::from_secs(10);
/// How often to log that another outbox uses the same table.
const COMPLAIN_EVERY: Duration = Duration::from_secs(60);

/// Delivers the events of a database. Run one in each instance; a lease elects the one that delivers.
///
/// # Delivery
///
/// * An event is delivered if and only if its transaction was committed. No other transaction on the server delays
///   it.
/// * Delivery is **at least once**. After a crash or a lost response, the event is sent again with the same
///   idempotency key.
/// * Events with the same topic and key are delivered in order. Each waits until the previous one is confirmed or
///   given up.
/// * One instance delivers at a time. Its successor repeats only the deliveries that were in progress.
///
/// # Order
///
/// Events are ordered by their numbers, which are assigned before the commit. On PostgreSQL, two concurrent
/// transactions may therefore become visible in reverse order. To prevent this, lock a common row **before** you
/// write the event.
///
/// # Receivers
///
/// | relay | sends | deduplicate by | time written |
/// |---|---|---|---|
/// | `HttpRelay` | a POST with a JSON CloudEvent | `id`, or the header `Idempotency-Key` | `time` |
/// | `RedisStreamRelay` | an entry in the stream named after the topic | `idempotency_key` | `created_at_ms` |
/// | `StdoutRelay` | a line of JSON | `idempotency_key` | `created_at_ms` |
///
/// Your own `Relay` finds the idempotency key and the time in `Event`. Never deduplicate by the event's number
/// (`outboxid` in a CloudEvent, `id` elsewhere), because other databases use the same numbers. Payloads arrive
/// unchanged, with all digits of their numbers.
///
/// **A Redis stream grows until its consumers trim it,** because only they know which events have been read.
/// `RedisStreamRelay` says how.
///
/// Send access tokens with `HttpRelay::header`, not in the URL, which proxies log. The relay writes no headers,
/// paths or queries to logs or tables.
///
/// Only one outbox delivers the events of a table; a second outbox with another name logs an error. For **two
/// receivers**, write a `Relay` that calls both. If the second receiver fails, the first gets the event again and
/// deduplicates it.
///
/// # When events wait
///
/// **A receiver is down.** Its events wait, and none is given up. The relay retries with exponential backoff, from
/// 0.2 s up to `back_off_max` (2 minutes). A `Retry-After` header pauses deliveries for up to an hour; your own
/// relay can return `RetryAfter`.
///
/// **The receiver is not done with one event,** and answers HTTP 409. Only that event and the later ones of its key
/// wait, until the receiver confirms it or `leasehold-once discard` removes it. Your own relay can return
/// `RetryAfter::for_key`.
///
/// **One event fails.** A failure counts against the event only if the receiver has confirmed another event of that
/// topic since the previous attempt. After `failures_max` (20) such failures, or one `Failure::refused`, the outbox
/// gives the event up as a *dead letter*. It then delivers the next event of its key. `leasehold-once events` lists
/// dead letters, and `--json` adds their payloads. `revive` delivers one again, out of order; `Outbox::revive` does
/// so for all.
///
/// **A bad event on a quiet topic waits,** and so do the later events of its key. Without other events, the relay
/// cannot tell a bad event from a receiver that is down. The alert `LeaseholdEventsLate` fires after 30 s. If your
/// own `Relay` knows that an event can never succeed, return `Failure::refused`. `HttpRelay` never returns it,
/// whatever the HTTP status.
///
/// **Other topics continue,** so give each receiver its own topic. The relay delivers `concurrency` (16) keys at
/// once. A failing topic's retries use at most a quarter of these slots. The same limit holds for its new events
/// until one succeeds.
///
/// **The database accepts no writes.** The relay remembers which events were confirmed, and pauses until it can
/// write again.
///
/// # Polling
///
/// The outbox that delivers runs six statements a second while idle, and every other one runs one. A larger
/// `poll_every` delays events, because a commit does not wake the outbox. The change saves few statements, because
/// the outbox also renews its lease. Delivered events are removed after [`OutboxSettings::keep`].
///
/// Events that were waiting in a restored backup are delivered with their old idempotency keys, so receivers drop
/// duplicates. Later events are missing from the table. New events get new keys, even if their numbers were used
/// before.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let pool = sqlx::sqlite::SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await?;
/// # leasehold_once::create_tables(&pool).await?;
/// use leasehold_once::{Leases, Outbox, StdoutRelay};
///
/// tokio::spawn(Outbox::new("shop", pool, Leases::database(), StdoutRelay).run());
/// # Ok(())
/// # }
/// ```
#[must_use = "nothing is delivered before run is awaited"]
pub struct Outbox<D: OnceDb, R> {
    name: String,
    table: Table<D>,
    leases: Leases,
    relay: R,
    settings: OutboxSettings,
}

/// The settings of an [`Outbox`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct OutboxSettings {
    /// How often the table is searched while nothing is due. An event may wait for as long. Default: 200 ms.
    pub poll_every: Duration,
    /// The timeout for one delivery. After that, the outcome is unknown and the event is delivered again.
    /// Default: 10 s.
    pub deliver_timeout: Duration,
    /// The number of failed deliveries after which an event becomes a dead letter, and later events of its
    /// key are delivered. Default: 20, which takes at least 20 minutes with back-off.
    ///
    /// A failure counts only if another event of the topic was confirmed since the previous attempt. Otherwise
    /// the receiver may be down, and its events wait. So a bad event on a quiet topic waits too, unless the relay
    /// returns [`Failure::refused`](crate::Failure::refused).
    pub failures_max: u32,
    /// The longest pause between two deliveries of an event. Default: 2 minutes.
    pub back_off_max: Duration,
    /// How long delivered events are kept. Default: 1 day.
    pub keep: Duration,
    /// How many keys are delivered at once. Default: 16.
    ///
    /// A topic may use only a quarter of them for keys with failed deliveries, and while none of its events
    /// is confirmed.
    pub concurrency: usize,
}

impl Default for OutboxSettings {
    fn default() -> Self {
        Self {
            poll_every: Duration::from_millis(200),
            deliver_timeout: Duration::from_secs(10),
            failures_max: 20,
            back_off_max: Duration::from_secs(120),
            keep: Duration::from_secs(24 * 3_600),
            concurrency: 16,
        }
    }
}

impl OutboxSettings {
    fn back_off(&self, failures: u32) -> Duration {
        const FIRST: Duration = Duration::from_millis(200);
        FIRST.saturating_mul(1 << failures.min(16)).min(self.back_off_max)
    }
}

impl<D: OnceDb, R: Relay> Outbox<D, R> {
    /// An outbox with default [`OutboxSettings`].
    ///
    /// `name` is the same in all instances of a service, and tells their outbox from another one on the same table. A
    /// row of the database elects the instance that delivers, whatever `leases` is. With [`Leases::Database`], that
    /// row has its TTL.
    pub fn new(name: impl AsRef<str>, pool: Pool<D>, leases: impl Into<Leases>, relay: R) -> Self {
        Self {
            name: name.as_ref().to_owned(),
            table: Table::new(pool),
            leases: leases.into(),
            relay,
            settings: OutboxSettings::default(),
        }
    }

    /// Sets the [`OutboxSettings`].
    pub fn settings(mut self, settings: OutboxSettings) -> Self {
        self.settings = settings;
        self
    }

    /// Waits to be elected, and then delivers events. If it loses the election, it waits again. Runs until it
    /// is dropped, or until the `leasehold` client shuts down.
    ///
    /// If a delivery is interrupted, the next relay repeats it. Receivers deduplicate by
    /// [`Event::idempotency_key`].
    ///
    /// Only one outbox can deliver a table. While one with another name does so, this one logs an error and
    /// waits. To reach two receivers, write one [`Relay`] that passes each event to both.
    pub async fn run(self) {
        let mut unrecorded = Unrecorded::default();
        let mut complain_at = Instant::now();
        let ttl = match &self.leases {
            Leases::Redis(_) => TTL,
            Leases::Database { ttl } => *ttl,
        };
        while !self.is_shut_down() {
            match Term::take(&self.table, &self.name, ttl).await {
                Ok(Taken::Term(term)) => Dispatcher::new(&self, &term, &mut unrecorded).run().await,
                Ok(Taken::Held(Some(holder))) if holder != self.name && Instant::now() >= complain_at => {
                    complain_at = Instant::now() + COMPLAIN_EVERY;
                    tracing::error!(
                        name = self.name,
                        holder,
                        "another outbox delivers the events of this database, and this one gets none; run a single outbox, with a relay \
                         that passes each event on to both receivers"
                    );
                }
                Ok(Taken::Held(_)) => {}
                Err(error) => tracing::warn!(%error, "no relay can be elected; trying again"),
            }
            // After a crash, the row stays taken for much longer.
            tokio::time::sleep(self.settings.poll_every.max(ttl / 10)).await;
        }
    }

    /// Schedules all dead letters for delivery again. Returns how many there were.
    ///
    /// # Errors
    /// Database errors.
    pub async fn revive(&self) -> Result<u64, sqlx::Error> {
        self.table.revive().await
    }

    /// Whether the service has shut its `leasehold` client down.
    fn is_shut_down(&self) -> bool {
        matches!(&self.leases, Leases::Redis(client) if leasehold::internal::is_shut_down(client))
    }
}

impl<D: OnceDb, R> fmt::Debug for Outbox<D, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outbox")
            .field("leases", &self.leases)
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}
