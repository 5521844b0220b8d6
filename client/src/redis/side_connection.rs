//! Connections that carry no request for a lock: to subscribe, and to search servers for operators.
//!
//! fred would send a command again after a reconnect, and can stop reconnecting for good. So each connection is a new
//! fred client, with every setting given explicitly.

use std::sync::Arc;

use fred::interfaces::{ClientLike as _, EventInterface as _};
use fred::prelude::{
    Client, Config, ConnectionConfig, Error, PerformanceConfig, Server, ServerConfig, TcpConfig,
};
use fred::types::config::{CredentialProvider, UnresponsiveConfig};
use fred::types::{ClusterHash, CustomCommand, RespVersion};
use leasehold_proto::trouble::Trouble;
use tokio_util::task::AbortOnDropHandle;

use super::dial::{Dialer, ServerAddress, keepalive};
use super::failure::Failure;
use super::pipeline::Reply;
use crate::config::Location;

/// The longest queue of commands in fred for one connection.
const COMMAND_BUFFER_LEN_MAX: usize = 64;
/// The most unread messages. Further ones are lost, which is detected.
const MESSAGES_LEN_MAX: usize = 256;

/// An open connection. Dropping it closes the connection, and ends all its calls.
pub(super) struct SideConnection {
    pub(super) client: Client,
    /// fred's task for this connection. It ends with the connection.
    pub(super) task: AbortOnDropHandle<Result<(), Error>>,
}

impl SideConnection {
    /// Connects to the first of the dialer's addresses that answers.
    pub(super) async fn open(dialer: &Dialer) -> Result<Self, Trouble> {
        Ok(dialer.race(async |address| Self::open_at(dialer, &address).await).await?.1)
    }

    /// Connects to one address, and sets up the connection.
    pub(super) async fn open_at(dialer: &Dialer, address: &ServerAddress) -> Result<Self, Trouble> {
        let performance = PerformanceConfig {
            default_command_timeout: dialer.timeout,
            broadcast_channel_capacity: MESSAGES_LEN_MAX,
            ..PerformanceConfig::default()
        };
        dialer.refresh_tls().await;
        // Do not use fred's reconnecting: it stops for good when its queue is full, and tries only one
        // address.
        let client = Client::new(server(dialer, address), Some(performance), Some(connection(dialer)), None);
        // Subscribe before connecting, so that the event is not missed.
        let mut set_up = client.reconnect_rx();
        let mut task = AbortOnDropHandle::new(client.connect());
        dialer.conclude(tokio::select! {
            ended = &mut task => Err(ended.ok().and_then(Result::err).map_or(Failure::Closed, Failure::from)),
            _ = set_up.recv() => Ok(Self { client, task }),
        })
    }

    pub(super) async fn call(&self, command: &'static str, arguments: &[&str]) -> Reply {
        let command = CustomCommand::new_static(command, ClusterHash::FirstKey, false);
        Ok(self.client.custom(command, arguments.to_vec()).await?)
    }
}

fn server(dialer: &Dialer, address: &ServerAddress) -> Config {
    let login = dialer.address.login.as_ref();
    let mut config = Config {
        server: match address {
            ServerAddress::Tcp(address) => {
                ServerConfig::Centralized { server: Server::new(address.ip().to_string(), address.port()) }
            }
            #[cfg(unix)]
            ServerAddress::Unix(path) => ServerConfig::new_unix_socket(path),
        },
        username: login.and_then(|login| login.username.clone()),
        password: login.map(|login| login.password.clone()),
        credential_provider: dialer
            .login
            .clone()
            .map(|login| -> Arc<dyn CredentialProvider> { Arc::new(login) }),
        // Channels belong to no database.
        database: None,
        version: RespVersion::RESP2,
        fail_fast: true,
        ..Config::default()
    };
    if let (Some(encryption), Location::Tcp { host, .. }) = (&dialer.encryption, &dialer.address.location) {
        encryption.apply(&mut config, host);
    }
    config
}

fn connection(dialer: &Dialer) -> ConnectionConfig {
    ConnectionConfig {
        connection_timeout: dialer.socket_timeout(),
        // This also limits the set-up of a new connection. It catches a server that accepts the
        // connection but never replies.
        internal_command_timeout: dialer.timeout,
        max_command_attempts: 1,
        max_redirections: 1,
        max_command_buffer_len: COMMAND_BUFFER_LEN_MAX,
        reconnect_on_auth_error: false,
        auto_client_setname: false,
        // Callers detect a dead connection by their timeouts.
        unresponsive: UnresponsiveConfig { max_timeout: None, ..UnresponsiveConfig::default() },
        tcp: TcpConfig { nodelay: Some(true), keepalive: Some(keepalive()), ..TcpConfig::default() },
        ..ConnectionConfig::default()
    }
}
