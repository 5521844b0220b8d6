//! Settings that a service reads with serde.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use leasehold_proto::advice::Origin;
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::tls::TlsParts;
use super::{ClientBuilder, Credentials, text};
use crate::error::ConfigError;

/// A client's settings, as a part of your service's own. Needs the feature `serde`.
///
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// #[derive(Debug, serde::Deserialize)]
/// struct Service {
///     locks: leasehold::Settings,
/// }
///
/// let service: Service = toml::from_str(
///     r#"
///     [locks]
///     endpoints = ["redis://10.0.0.1", "redis://10.0.0.2", "redis://10.0.0.3"]
///     password = "s3cret"
///     ttl_ms = 5000
///     "#,
/// )?;
/// assert!(!format!("{service:?}").contains("s3cret"));
/// let builder = service.locks.builder()?;
/// # Ok(())
/// # }
/// ```
///
/// Each field is the [`ClientBuilder`]'s method of that name, and has its default. A text or a list in place of the whole
/// struct stands for the endpoints. An unknown field is an error, because a misspelt namespace would put a service
/// into another one's.
///
/// `Debug` and this type's errors show no password, and there is no `Serialize`. A parser may quote a line that it
/// cannot read.
#[derive(Clone, Default, Deserialize)]
#[serde(remote = "Self", default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Settings {
    /// A list of URLs, or one text with commas between them.
    #[serde(deserialize_with = "endpoints")]
    pub endpoints: Vec<String>,
    /// The prefix of every key.
    pub namespace: Option<String>,
    /// The user for `password`. Default: the server's default user.
    pub user: Option<String>,
    /// For URLs that contain none.
    #[serde(deserialize_with = "password")]
    pub password: Option<String>,
    /// A fixed TTL, in milliseconds.
    pub ttl_ms: Option<u64>,
    /// The TTL of leases without a fixed one, in milliseconds.
    pub min_ttl_ms: Option<u64>,
    /// The longest TTL, in milliseconds.
    pub max_ttl_ms: Option<u64>,
    /// How long an acquisition waits, in milliseconds.
    pub wait_ms: Option<u64>,
    /// How long an endpoint may take to reply, in milliseconds.
    pub request_timeout_ms: Option<u64>,
    /// How long connecting may take, in milliseconds.
    pub connect_timeout_ms: Option<u64>,
    /// Whether this client creates a set if it finds only empty servers.
    pub auto_create: Option<bool>,
    /// Whether a set that this client creates is made for failovers.
    pub failovers: Option<bool>,
    /// The name that `leasehold status` shows.
    pub application: Option<String>,
    /// A file with the root certificates to trust, instead of the system's.
    pub tls_ca: Option<PathBuf>,
    /// A file with the client's certificate.
    pub tls_cert: Option<PathBuf>,
    /// A file with its key.
    pub tls_key: Option<PathBuf>,
    /// The host that the servers' certificates must name.
    pub tls_server_name: Option<String>,
    /// Whether to [encrypt without verifying](crate::Tls::insecure) the servers' certificates.
    pub tls_insecure: Option<bool>,
}

impl Settings {
    /// A builder with these settings. The environment matters only for a missing `auto_create` or `namespace`.
    ///
    /// # Errors
    /// [`ConfigError::Tls`] if a file cannot be read. The other settings are checked when the client connects.
    pub fn builder(&self) -> Result<ClientBuilder, ConfigError> {
        self.apply_to(ClientBuilder { origin: Origin::Settings, ..ClientBuilder::default() })
    }

    /// Overrides a builder's settings with those that are present here, for example after
    /// [`from_env`](ClientBuilder::from_env).
    ///
    /// # Errors
    /// As for [`builder`](Self::builder).
    pub fn apply_to(&self, builder: ClientBuilder) -> Result<ClientBuilder, ConfigError> {
        let (given, time) = (self.clone(), |ms: Option<u64>| ms.map(Duration::from_millis));
        let password = given.password.or_else(|| Some(builder.login.as_ref()?.password.clone()));
        let username = given.user.or_else(|| builder.login.as_ref()?.username.clone());
        let mut builder = ClientBuilder {
            namespace: given.namespace.or(builder.namespace),
            login: password.map(|password| Credentials { username, password }),
            ttl: time(given.ttl_ms).or(builder.ttl),
            ttl_min: time(given.min_ttl_ms).unwrap_or(builder.ttl_min),
            ttl_max: time(given.max_ttl_ms).unwrap_or(builder.ttl_max),
            wait: time(given.wait_ms).unwrap_or(builder.wait),
            request_timeout: time(given.request_timeout_ms).unwrap_or(builder.request_timeout),
            connect_timeout: time(given.connect_timeout_ms).unwrap_or(builder.connect_timeout),
            auto_create: given.auto_create.or(builder.auto_create),
            failovers: given.failovers.unwrap_or(builder.failovers),
            application: given.application.or(builder.application),
            ..builder
        };
        let (ca, cert, key, server_name) =
            (given.tls_ca, given.tls_cert, given.tls_key, given.tls_server_name);
        let parts = TlsParts { ca, cert, key, server_name, insecure: given.tls_insecure };
        parts.add_to(&mut builder.tls, ["tls_cert", "tls_key"])?;
        Ok(if given.endpoints.is_empty() { builder } else { builder.endpoints(given.endpoints) })
    }
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The builder knows how to show URLs. Without these three, it reads no file.
        let shown = Self { tls_ca: None, tls_cert: None, tls_key: None, ..self.clone() }.builder();
        f.debug_struct("Settings")
            .field("client", &shown.map_err(|_| fmt::Error)?)
            .field("user", &self.user)
            .field("has_password", &self.password.is_some())
            .field("tls_ca", &self.tls_ca)
            .field("tls_cert", &self.tls_cert)
            .field("tls_key", &self.tls_key)
            .finish()
    }
}

impl<'de> Deserialize<'de> for Settings {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(SettingsOrUrls)
    }
}

/// serde would quote a text that it does not expect, and a URL may contain a password.
struct SettingsOrUrls;

impl<'de> Visitor<'de> for SettingsOrUrls {
    type Value = Settings;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("leasehold's settings, or the URLs of its endpoints")
    }

    fn visit_str<E: Error>(self, urls: &str) -> Result<Settings, E> {
        Ok(Settings { endpoints: text::urls(urls), ..Settings::default() })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, urls: A) -> Result<Settings, A::Error> {
        let endpoints = Vec::deserialize(SeqAccessDeserializer::new(urls))?;
        Ok(Settings { endpoints, ..Settings::default() })
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<Settings, A::Error> {
        // This is the derived function, not that of the trait.
        Settings::deserialize(MapAccessDeserializer::new(fields))
    }
}

fn endpoints<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a list of URLs, or one text with commas between them")]
    enum Urls {
        List(Vec<String>),
        Text(String),
    }
    Ok(match Urls::deserialize(deserializer)? {
        Urls::List(urls) => urls,
        Urls::Text(urls) => text::urls(&urls),
    })
}

/// serde would quote a password that was read as a number.
fn password<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    let password = Option::<String>::deserialize(deserializer);
    let password = password.map_err(|_| D::Error::custom("the password must be a text: put it in quotes"))?;
    // A variable that is not set often becomes an empty text.
    Ok(password.filter(|password| !password.is_empty()))
}
