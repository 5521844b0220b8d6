//! Events, and the relays that deliver them.

use std::fmt;
use std::time::Duration;

use super::slots::Scope;
use crate::outcome::Outcome;

/// An event that was written in a transaction, to be delivered.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// The number returned by [`Tx::event`](crate::Tx::event). Another database may use the same number for
    /// another event.
    pub id: i64,
    /// A globally unique id, the same on every delivery. Receivers use it to deduplicate.
    pub idempotency_key: String,
    /// The topic.
    pub topic: String,
    /// The key. Events with the same topic and key are delivered in order.
    pub key: String,
    /// The payload as it was written, in JSON.
    pub payload: String,
    /// When the event was written, in milliseconds since 1970.
    pub created_at_ms: i64,
    /// The number of failed deliveries.
    pub failures: u32,
}

/// Delivers events to a broker.
///
/// ```
/// use leasehold_once::{Event, Outcome, Relay};
///
/// # struct Producer;
/// # impl Producer { async fn send(&self, _: &str, _: &str, _: &str) -> Result<(), std::io::Error> { Ok(()) } }
/// struct Kafka {
///     producer: Producer,
/// }
///
/// impl Relay for Kafka {
///     async fn deliver(&self, event: &Event) -> Outcome<()> {
///         Ok(self.producer.send(&event.topic, &event.key, &event.payload).await?) // after the broker's acknowledgement
///     }
/// }
/// ```
pub trait Relay: Send + Sync + 'static {
    /// Delivers one event. Only return once the broker has **confirmed** it, because the event then counts as
    /// delivered.
    ///
    /// After an error, the outcome is unknown and the event is delivered again.
    /// [`Failure::Refused`](crate::Failure::Refused) makes it a dead letter at once. [`RetryAfter`] says when
    /// to try again.
    fn deliver(&self, event: &Event) -> impl Future<Output = Outcome<()>> + Send;
}

/// An error for a [`Relay`] whose receiver asks for a pause. No event of the same topic is delivered until
/// the pause ends. If the pause is about one event, use [`for_key`](Self::for_key).
///
/// ```
/// use std::time::Duration;
/// use leasehold_once::{Event, Outcome, Relay, RetryAfter};
///
/// # struct Producer;
/// # impl Producer { fn is_throttled(&self) -> bool { true } }
/// # struct Kafka { producer: Producer }
/// impl Relay for Kafka {
///     async fn deliver(&self, event: &Event) -> Outcome<()> {
///         if self.producer.is_throttled() {
///             return Err(RetryAfter::new(Duration::from_secs(30), "the broker is throttled").into());
///         }
///         # Ok(())
///     }
/// }
/// ```
#[derive(Clone, Debug, thiserror::Error)]
pub struct RetryAfter {
    /// `None` if the outbox chooses the pause, as after any other failure.
    after: Option<Duration>,
    scope: Scope,
    reason: String,
}

impl RetryAfter {
    /// The shortest pause, even if the receiver asks for none.
    const MIN: Duration = Duration::from_millis(200);
    /// The longest pause. After that, one event is tried even if the receiver asked for more.
    const MAX: Duration = Duration::from_secs(3_600);

    /// Asks for a pause. It lasts between 0.2 s and an hour.
    pub fn new(after: Duration, reason: impl Into<String>) -> Self {
        Self { after: Some(after.clamp(Self::MIN, Self::MAX)), scope: Scope::Topic, reason: reason.into() }
    }

    /// Asks for a pause for this event, and so for the later ones of its key. Other keys continue. The pause lasts
    /// between 0.2 s and an hour, and does not count towards [`failures_max`](crate::OutboxSettings::failures_max).
    pub fn for_key(after: Duration, reason: impl Into<String>) -> Self {
        Self { scope: Scope::Key, ..Self::new(after, reason) }
    }

    /// Like [`for_key`](Self::for_key), if the receiver names no pause.
    #[cfg(feature = "relay-http")]
    pub(super) const fn back_off_key(reason: String) -> Self {
        Self { after: None, scope: Scope::Key, reason }
    }

    pub(super) const fn after(&self) -> Option<Duration> {
        self.after
    }

    pub(super) const fn scope(&self) -> Scope {
        self.scope
    }
}

impl fmt::Display for RetryAfter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)?;
        self.after.map_or(Ok(()), |after| write!(f, "; try again after {after:?}"))
    }
}
