//! A plain connection to one Redis server, or to what a cluster or a Sentinel names.

use std::time::Duration;

use fred::clients::{Client, WithOptions};
use fred::interfaces::ClientLike;
use fred::types::Builder;
use fred::types::config::{
    Config, ConnectionConfig, Options, PerformanceConfig, ReconnectPolicy, ServerConfig, TcpConfig,
    UnresponsiveConfig,
};
use leasehold::internal::settings::endpoint;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{ConnectError, is_looked_up};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(1);
const RECONNECT_DELAY_MS: u32 = 50;
/// More commands than a node ever has in flight.
const COMMANDS_MAX: usize = 10_000;
const CLOSED: &str = "the connection was closed, as by the proxy of a stopped container";

pub(crate) async fn connect(url: &str) -> Result<Client, ConnectError> {
    // With a cluster or Sentinels, fred finds the primaries itself, as it does for its users.
    let config = if is_looked_up(url) { over_tcp(url)? } else { one_server(url).await? };
    let client = client(config).map_err(|error| ConnectError::to(url, error.details()))?;
    client.init().await.map_err(|error| {
        // fred takes the end of the stream for an empty reply.
        let is_closed = ["ConnectionReset", "BrokenPipe", "Expected string."]
            .iter()
            .any(|sign| error.details().contains(sign));
        ConnectError::to(url, if is_closed { CLOSED } else { in_words(&error) })
    })?;
    Ok(client)
}

/// The message of an error. For one of the operating system, fred keeps the debug text.
pub(crate) fn in_words(error: &fred::error::Error) -> &str {
    let text = error.details();
    let message = || Some(text.strip_prefix("Os {")?.split_once("message: \"")?.1.split_once('"')?.0);
    message().unwrap_or(text)
}

async fn one_server(url: &str) -> Result<Config, ConnectError> {
    let named = endpoint(url).map_err(|error| ConnectError(error.to_string()))?;
    let (username, password) = named.login.map_or((None, None), |(user, password)| (user, Some(password)));
    Ok(if named.is_socket {
        let server = ServerConfig::Unix { path: named.label.into() };
        Config { server, username, password, database: Some(named.database), ..Config::default() }
    } else {
        // Open a TCP connection first, because fred's own error does not say that the connection was refused.
        timeout(CONNECT_TIMEOUT, TcpStream::connect(&named.label))
            .await
            .map_err(|_| ConnectError::to(url, "no connection in time"))?
            .map_err(|error| ConnectError::to(url, &error.to_string()))?;
        over_tcp(url)?
    })
}

/// The settings in a URL. With TLS, it trusts the servers that leasehold trusts.
fn over_tcp(url: &str) -> Result<Config, ConnectError> {
    let read = |url: &str| Config::from_url(url).map_err(|error| ConnectError::to(url, error.details()));
    #[cfg(feature = "tls")]
    if let Some(rest) = url.strip_prefix("rediss") {
        use leasehold::internal::settings::{tls, tls_of};

        // With this scheme, fred would read the system's roots, which there may not be.
        let mut config = read(&format!("redis{rest}"))?;
        let tls = tls(super::variable).and_then(|common| tls_of(url, &common)).map_err(ConnectError::of)?;
        let tls = tls.unwrap_or_default();
        let (rustls, server_name) = leasehold::internal::to_rustls(&tls).map_err(ConnectError::of)?;
        if let ServerConfig::Centralized { server } = &mut config.server {
            server.tls_server_name = server_name.map(Into::into);
        }
        config.tls = Some(fred::types::config::TlsConnector::from(rustls).into());
        return Ok(config);
    }
    read(url)
}

/// The client, with another timeout for its commands.
pub(crate) fn within(client: &Client, timeout: Duration) -> WithOptions<Client> {
    client.with_options(&Options { timeout: Some(timeout), ..Options::default() })
}

/// A client that never sends a command twice, and has a timeout for everything.
fn client(config: Config) -> Result<Client, fred::error::Error> {
    let connection = ConnectionConfig {
        connection_timeout: CONNECT_TIMEOUT,
        internal_command_timeout: CONNECT_TIMEOUT,
        max_command_attempts: 1,
        max_redirections: 1,
        max_command_buffer_len: COMMANDS_MAX,
        unresponsive: UnresponsiveConfig {
            max_timeout: Some(COMMAND_TIMEOUT * 3),
            interval: COMMAND_TIMEOUT,
        },
        reconnect_on_auth_error: false,
        auto_client_setname: false,
        // The users of `deploy/leasehold.acl` may not run `CLUSTER INFO`.
        disable_cluster_health_check: true,
        tcp: TcpConfig { nodelay: Some(true), ..TcpConfig::default() },
        ..ConnectionConfig::default()
    };
    let performance =
        PerformanceConfig { default_command_timeout: COMMAND_TIMEOUT, ..PerformanceConfig::default() };
    let mut builder = Builder::from_config(config);
    builder
        .set_connection_config(connection)
        .set_performance_config(performance)
        .set_policy(ReconnectPolicy::new_constant(0, RECONNECT_DELAY_MS));
    builder.build()
}
