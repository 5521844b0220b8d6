//! Delivers events to Redis streams.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use fred::clients::Client;
use fred::error::{Error, ErrorKind};
use fred::interfaces::ClientLike;
use fred::types::config::{Config, ReconnectPolicy};
use fred::types::{Builder, ClusterHash, CustomCommand};
use leasehold::Tls;

use super::{Event, Relay};
use crate::locked;
use crate::outcome::Outcome;

const TIMEOUT: Duration = Duration::from_secs(5);
/// The shortest time between two reconnections.
const RECONNECT_EVERY: Duration = Duration::from_secs(1);

/// Adds each event to the Redis stream named after its topic, with the fields `id`, `key`, `payload`, `idempotency_key`
/// and `created_at_ms`. Consumers deduplicate by `idempotency_key`.
///
/// Redis confirms an event once it is in memory. Use `appendfsync always` if a server crash must not lose it.
///
/// The relay removes no event, so **consumers must trim each stream.** Run `XTRIM topic MINID id` with the oldest entry
/// that a consumer still needs. For consumer groups, that is the smallest of their pending entries (`XPENDING`) and their
/// last delivered ones (`XINFO GROUPS`). If the server is full and evicts no keys, new events wait in your database.
#[derive(Clone)]
pub struct RedisStreamRelay {
    client: Client,
    stream_len_max: Option<u64>,
    reconnected_at: Arc<Mutex<Option<Instant>>>,
}

/// The Redis server cannot accept events.
#[derive(thiserror::Error)]
#[error("events cannot go to the Redis server {server}: {reason}")]
pub struct RedisRelayError {
    server: String,
    reason: String,
}

leasehold::internal::debug_as_display!(RedisRelayError);

impl RedisStreamRelay {
    /// Connects to one server: `redis://[[user]:password@]host[:port]`, or `rediss://` with the feature
    /// `tls` or `tls-aws-lc`.
    ///
    /// # Errors
    /// If the URL does not name a server, or the server does not answer.
    pub async fn connect(url: &str) -> Result<Self, RedisRelayError> {
        Self::connect_by(url, None).await
    }

    /// Like [`connect`](Self::connect), with these settings for a `rediss://` URL. Their files are read once.
    ///
    /// # Errors
    /// Also if the URL is not for TLS, or the settings cannot be used.
    pub async fn connect_with_tls(url: &str, tls: &Tls) -> Result<Self, RedisRelayError> {
        Self::connect_by(url, Some(tls)).await
    }

    async fn connect_by(url: &str, tls: Option<&Tls>) -> Result<Self, RedisRelayError> {
        // fred must not see the scheme. Without TLS it would ignore it, and send the password unencrypted. With two
        // providers of rustls, it would panic.
        let plain = without_tls(url);
        let mut config =
            Config::from_url(plain.as_deref().unwrap_or(url)).map_err(|error| RedisRelayError {
                // The error omits the URL, which may contain a password.
                server: "in the given URL".to_owned(),
                reason: error.to_string(),
            })?;
        let server: Vec<String> = config.server.hosts().iter().map(ToString::to_string).collect();
        let failed = |reason: String| RedisRelayError { server: server.join(","), reason };
        let system_roots = Tls::new();
        match (plain, tls) {
            (Some(_), tls) => encrypt(&mut config, tls.unwrap_or(&system_roots)).map_err(failed)?,
            (None, Some(_)) => return Err(failed("it would not be encrypted; write rediss://".to_owned())),
            (None, None) => {}
        }
        Self::open(config).await.map_err(|error| failed(error.to_string()))
    }

    async fn open(config: Config) -> Result<Self, Error> {
        let client = Builder::from_config(config)
            .with_connection_config(|config| {
                // Repeating an XADD would add the event twice.
                config.max_command_attempts = 1;
                config.connection_timeout = TIMEOUT;
                config.internal_command_timeout = TIMEOUT;
            })
            .with_performance_config(|config| config.default_command_timeout = TIMEOUT)
            .set_policy(ReconnectPolicy::new_exponential(0, 100, 5_000, 2))
            .build()?;
        client.init().await?;
        Ok(Self { client, stream_len_max: None, reconnected_at: Arc::default() })
    }

    /// Trims each stream to about this many events, and never to fewer. **This also removes events that nobody has
    /// read.** By default, nothing is trimmed.
    #[must_use]
    pub const fn stream_len_max(mut self, events: u64) -> Self {
        self.stream_len_max = Some(events);
        self
    }

    /// Reconnects after errors that suggest a failover. The address then refers to another server, but the
    /// open connection still leads to the old one.
    fn reconnect_after(&self, error: &Error) {
        let is_elsewhere = *error.kind() == ErrorKind::Timeout
            || ["READONLY", "MASTERDOWN"].iter().any(|word| error.details().starts_with(word));
        let mut reconnected_at = locked(&self.reconnected_at);
        if !is_elsewhere || reconnected_at.is_some_and(|at| at.elapsed() < RECONNECT_EVERY) {
            return;
        }
        *reconnected_at = Some(Instant::now());
        let client = self.client.clone();
        tokio::spawn(async move {
            if let Err(error) = client.force_reconnection().await {
                tracing::debug!(%error, "cannot reconnect to deliver events");
            }
        });
    }
}

/// The same URL with the scheme that has no TLS. `None` if it has that already.
fn without_tls(url: &str) -> Option<String> {
    // A parser of URLs ignores case, and white space that a file has left.
    let (scheme, rest) = url.split_once(':')?;
    let scheme = scheme.replace(|c: char| c <= ' ', "").to_ascii_lowercase();
    let kind = ["rediss", "valkeys"].iter().find_map(|start| scheme.strip_prefix(start))?;
    Some(format!("redis{kind}:{rest}"))
}

#[cfg(any(feature = "tls", feature = "tls-aws-lc"))]
fn encrypt(config: &mut Config, tls: &Tls) -> Result<(), String> {
    use fred::types::config::{ServerConfig, TlsConnector};

    let (rustls, server_name) = leasehold::internal::to_rustls(tls).map_err(|error| error.to_string())?;
    config.tls = Some(TlsConnector::from(rustls).into());
    match (&mut config.server, server_name) {
        (ServerConfig::Centralized { server }, name) => server.tls_server_name = name.map(Into::into),
        (_, Some(_)) => return Err("Tls::server_name needs the URL of one server".to_owned()),
        (_, None) => {}
    }
    Ok(())
}

#[cfg(not(any(feature = "tls", feature = "tls-aws-lc")))]
fn encrypt(_: &mut Config, _: &Tls) -> Result<(), String> {
    Err("encryption needs the feature `tls` or `tls-aws-lc` of leasehold-once".to_owned())
}

impl Relay for RedisStreamRelay {
    async fn deliver(&self, event: &Event) -> Outcome<()> {
        let add = CustomCommand::new_static("XADD", ClusterHash::FirstKey, false);
        let (len, id) = (self.stream_len_max.map(|len| len.to_string()), event.id.to_string());
        let trim = len.as_deref().map(|len| ["MAXLEN", "~", len]);
        let created_at_ms = event.created_at_ms.to_string();
        let fields = [
            ["id", &id],
            ["key", &event.key],
            ["payload", &event.payload],
            ["idempotency_key", &event.idempotency_key],
            ["created_at_ms", &created_at_ms],
        ];
        let args = [&[&*event.topic], trim.as_slice().as_flattened(), &["*"], fields.as_flattened()].concat();
        let added: Result<String, Error> = self.client.custom(add, args).await;
        added.map(drop).map_err(|error| {
            self.reconnect_after(&error);
            error.into()
        })
    }
}

impl fmt::Debug for RedisStreamRelay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisStreamRelay")
            .field("stream_len_max", &self.stream_len_max)
            .finish_non_exhaustive()
    }
}
