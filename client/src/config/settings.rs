//! Reads settings as the client does, for this repository's other programs. No promise of stability.

use std::sync::Arc;

use leasehold_proto::Space;
use leasehold_proto::advice::Reader;

pub use super::redaction::without_password;
pub use super::text::{decode, odd_line, unquoted, urls, value_of};
pub use super::tls::UNVERIFIED;
use super::{Address, ClientBuilder, Location, Tls, environment};
use crate::error::ConfigError;

/// The parts of an endpoint's URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Named {
    /// Host and port, or the path of a socket, as shown in messages.
    pub label: String,
    /// Whether the URL names a Unix socket.
    pub is_socket: bool,
    /// Whether the connection uses TLS.
    pub tls: bool,
    /// The database number.
    pub database: u8,
    /// User and password, if the URL contains them.
    pub login: Option<(Option<String>, String)>,
    /// The options for TLS, beginning with `?`. Empty if there are none.
    pub tls_query: String,
}

/// Parses the URL of an endpoint.
///
/// # Errors
/// [`ConfigError`], as from the builder.
pub fn endpoint(url: &str) -> Result<Named, ConfigError> {
    let address = Address::parse(url)?;
    Ok(Named {
        label: address.label(),
        is_socket: matches!(address.location, Location::Unix { .. }),
        tls: address.is_encrypted(),
        tls_query: address.options.tls_query('?'),
        database: address.database,
        login: address.login.map(|login| (login.username, login.password)),
    })
}

/// The TLS settings that these variables name.
///
/// # Errors
/// [`ConfigError::Tls`] if a file cannot be read.
pub fn tls(variable: impl Fn(&str) -> Option<String>) -> Result<Tls, ConfigError> {
    Ok(environment::tls(|name| Ok(variable(name)), |_| {})?.unwrap_or_default())
}

/// The TLS settings of a URL: `common`, with the URL's options. `None` if it is not for TLS.
///
/// # Errors
/// [`ConfigError`], as when connecting.
pub fn tls_of(url: &str, common: &Tls) -> Result<Option<Tls>, ConfigError> {
    let address = Address::parse_all(&[url.to_owned()])?.into_iter().find(Address::is_encrypted);
    address.map(|address| address.options.tls.over(Some(common))).transpose()
}

/// The labels of the endpoints whose certificates a client with these settings does not verify.
#[must_use]
pub fn unverified(builder: &ClientBuilder) -> Vec<String> {
    builder.check().map(|config| config.unverified()).unwrap_or_default()
}

/// A warning for each option that a URL of these settings repeats.
#[must_use]
pub fn repeats(builder: &ClientBuilder) -> Vec<String> {
    builder.check().map(|config| config.repeats()).unwrap_or_default()
}

/// The space in which a client with these settings keeps its keys.
///
/// # Errors
/// [`ConfigError`], as when connecting.
pub fn space(builder: &ClientBuilder) -> Result<Space, ConfigError> {
    Ok(builder.check()?.space)
}

/// For whom a client with these settings words its remedies.
#[must_use]
pub fn reader(builder: &ClientBuilder) -> Arc<Reader> {
    builder.check().map(|config| config.reader).unwrap_or_default()
}
