//! Reads settings as the client does, for this repository's other programs. No promise of stability.

use leasehold_proto::Space;

pub use super::text::{decode, odd_line, unquoted, urls, value_of};
use super::{Address, ClientBuilder, Location};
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
        tls: matches!(address.location, Location::Tcp { tls: true, .. }),
        database: address.database,
        login: address.login.map(|login| (login.username, login.password)),
    })
}

/// The space in which a client with these settings keeps its keys.
///
/// # Errors
/// [`ConfigError`], as when connecting.
pub fn space(builder: &ClientBuilder) -> Result<Space, ConfigError> {
    Ok(builder.check()?.space)
}
