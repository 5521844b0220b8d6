//! Connects to a server: tries its addresses, authenticates, and configures fred explicitly.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use fred::interfaces::{ClientLike as _, EventInterface as _};
use fred::prelude::{
    Client, Config, ConnectionConfig, Error, ErrorKind, PerformanceConfig, Server, ServerConfig, TcpConfig,
};
use fred::socket2::TcpKeepalive;
use fred::types::RespVersion;
use fred::types::config::{CredentialProvider, UnresponsiveConfig};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use leasehold_proto::trouble::{Kind, Trouble, UNANSWERED};
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::credentials::Login;
use super::reply::{IS_IT_RUNNING, closed, is_hang_up, trouble};
use super::reset::Socket;
use super::tls::Encryption;
use crate::config::{Address, Location, Origin};
use crate::error::scheme_of;

/// The longest queue of commands in fred for one connection. The engine keeps at most 32
/// batches and one request to join in flight.
const COMMAND_BUFFER_LEN_MAX: usize = 64;
/// The most unread messages. Further ones are lost, which is detected.
const MESSAGES_LEN_MAX: usize = 256;
/// The most addresses to try for one name.
const ADDRESSES_LEN_MAX: usize = 8;
/// How long to wait for one address before trying the next one in parallel.
const HEAD_START: Duration = Duration::from_millis(250);
/// How long a connection may be idle before the operating system probes it, even while this process is
/// paused. Firewalls forget idle connections after a minute or more.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(15);
/// The advice if a name leads to no address.
const NAME_SERVICE: &str = "correct its address, or this machine's name service";

fn no_address() -> Trouble {
    Trouble::new("its name has no address", NAME_SERVICE).of_kind(Kind::UnknownHost)
}

/// An address where the server may listen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ServerAddress {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

/// An open connection. Dropping it closes the connection, and ends all its calls.
pub(super) struct Opened {
    pub(super) client: Client,
    /// fred's task for this connection. It ends with the connection.
    pub(super) task: AbortOnDropHandle<Result<(), Error>>,
    /// `None` for a Unix socket.
    pub(super) socket: Option<Socket>,
}

/// Opens connections to one server.
#[derive(Clone)]
pub(super) struct Dialer {
    pub(super) address: Address,
    /// The TLS settings, if the connection is encrypted.
    pub(super) encryption: Option<Encryption>,
    /// The source of credentials, unless they are in the URL.
    pub(super) login: Option<Login>,
    pub(super) origin: Origin,
    /// The timeout of each step.
    pub(super) timeout: Duration,
    /// Whether to select the database. A Sentinel has none.
    pub(super) selects: bool,
}

impl Dialer {
    /// Connects to the first address that answers. Returns this address too.
    pub(super) async fn dial(&self) -> Result<(ServerAddress, Opened), Trouble> {
        let addresses = self.addresses().await?;
        let dial = |address| async move { self.open(&address).await.map(|opened| (address, opened)) };
        first_success(addresses.into_iter().map(dial).collect(), self.timeout).await
    }

    /// The same settings for another server.
    pub(super) fn to(&self, location: Location) -> Self {
        let address = Address { location, ..self.address.clone() };
        let login = self.login.clone().map(|login| Login { destination: address.destination(), ..login });
        Self { address, login, ..self.clone() }
    }

    /// Connects to one address, and sets up the connection.
    pub(super) async fn open(&self, address: &ServerAddress) -> Result<Opened, Trouble> {
        let performance = PerformanceConfig {
            default_command_timeout: self.timeout,
            broadcast_channel_capacity: MESSAGES_LEN_MAX,
            ..PerformanceConfig::default()
        };
        if let Some(encryption) = &self.encryption {
            encryption.refresh().await;
        }
        let socket = match address {
            ServerAddress::Tcp(peer) => Some(Socket::to(*peer)),
            ServerAddress::Unix(_) => None,
        };
        // Do not use fred's reconnecting: it stops for good when its queue is full, and tries only one
        // address.
        let client =
            Client::new(self.server(address), Some(performance), Some(self.connection(socket)), None);
        // Subscribe before connecting, so that the event is not missed.
        let mut set_up = client.reconnect_rx();
        let mut task = AbortOnDropHandle::new(client.connect());
        let ended = tokio::select! {
            ended = &mut task => ended,
            _ = set_up.recv() => {
                if let Some(login) = &self.login {
                    login.refusals.store(0, Relaxed);
                }
                return Ok(Opened { client, task, socket });
            }
        };
        if let (Some(login), Ok(Err(error))) = (&self.login, &ended)
            && *error.kind() == ErrorKind::Auth
        {
            login.refusals.fetch_add(1, Relaxed);
        }
        Err(match ended {
            Ok(Err(error)) => self.origin.reword(self.explain(&error)),
            _ => closed(),
        })
    }

    /// Why a connection was not set up. Some errors only hint at a wrong scheme in the URL.
    fn explain(&self, error: &Error) -> Trouble {
        let is_encrypted = self.encryption.is_some();
        let other = scheme_of(&self.address.label(), !is_encrypted);
        match error.details() {
            // Without TLS, a Redis port waits for the rest of what looks to it like a command.
            _ if is_encrypted && *error.kind() == ErrorKind::Timeout => Trouble::new(
                "TLS: no answer in time",
                format!("if its port speaks no TLS, write {other}; otherwise {UNANSWERED}"),
            ),
            text if text.contains("InvalidContentType") => Trouble::new(
                "TLS: it does not speak TLS there",
                format!("name its TLS port, or write {other}"),
            ),
            _ if !is_encrypted
                && matches!(self.address.location, Location::Tcp { .. })
                && is_hang_up(error) =>
            {
                closed()
                    .with_advice(format!("if its port speaks TLS, write {other}; otherwise {IS_IT_RUNNING}"))
            }
            text if text.starts_with("ERR unknown command 'SELECT'") => Trouble::new(
                "it has no databases, like a Sentinel",
                format!("if it is one, write {}?sentinelServiceName=NAME", self.url_as("sentinel")),
            ),
            _ => trouble(error),
        }
    }

    /// The URL of this server as a node of a `cluster`, or as a `sentinel`.
    pub(super) fn url_as(&self, kind: &str) -> String {
        let scheme = if self.encryption.is_some() { "rediss" } else { "redis" };
        format!("{scheme}-{kind}://{}", self.address.location.label())
    }

    fn server(&self, address: &ServerAddress) -> Config {
        let Address { database, login, .. } = &self.address;
        let mut config = Config {
            server: match address {
                ServerAddress::Tcp(address) => ServerConfig::Centralized {
                    server: Server::new(address.ip().to_string(), address.port()),
                },
                ServerAddress::Unix(path) => ServerConfig::new_unix_socket(path),
            },
            username: login.as_ref().and_then(|login| login.username.clone()),
            password: login.as_ref().map(|login| login.password.clone()),
            credential_provider: self
                .login
                .clone()
                .map(|login| -> Arc<dyn CredentialProvider> { Arc::new(login) }),
            database: self.selects.then_some(*database),
            version: RespVersion::RESP2,
            fail_fast: true,
            ..Config::default()
        };
        if let (Some(encryption), Location::Tcp { host, .. }) = (&self.encryption, &self.address.location) {
            encryption.apply(&mut config, host);
        }
        config
    }

    fn connection(&self, socket: Option<Socket>) -> ConnectionConfig {
        let idle = TcpKeepalive::new().with_time(KEEPALIVE_IDLE);
        let keepalive = socket.map(|socket| idle.with_interval(socket.keepalive_interval));
        ConnectionConfig {
            // Time out slightly before the caller that waits for the client, so that the caller gets the
            // reason.
            connection_timeout: self.timeout * 7 / 8,
            // This also limits the set-up of a new connection. It catches a server that accepts the
            // connection but never replies.
            internal_command_timeout: self.timeout,
            max_command_attempts: 1,
            max_redirections: 1,
            max_command_buffer_len: COMMAND_BUFFER_LEN_MAX,
            // If the server refuses a new password, keep the connection with its old user.
            reconnect_on_auth_error: false,
            auto_client_setname: false,
            // Callers detect a dead connection by their timeouts, and `reconnect` detects an idle one.
            unresponsive: UnresponsiveConfig { max_timeout: None, ..UnresponsiveConfig::default() },
            tcp: TcpConfig { nodelay: Some(true), keepalive, ..TcpConfig::default() },
            ..ConnectionConfig::default()
        }
    }

    /// The server's addresses, in order of preference.
    pub(super) async fn addresses(&self) -> Result<Vec<ServerAddress>, Trouble> {
        match &self.address.location {
            Location::Unix { path } => Ok(vec![ServerAddress::Unix(path.clone())]),
            Location::Tcp { host, port, .. } => {
                // A little less than the caller waits, so that the reason arrives in time.
                let addresses = timeout(self.timeout * 7 / 8, lookup_host((host.as_str(), *port)))
                    .await
                    .map_err(|_| Trouble::new("its name was not resolved in time", NAME_SERVICE))?
                    .map_err(|error| {
                        Trouble::new(error.to_string(), NAME_SERVICE).of_kind(Kind::UnknownHost)
                    })?;
                Ok(addresses.take(ADDRESSES_LEN_MAX).map(ServerAddress::Tcp).collect())
            }
        }
    }
}

/// Runs attempts until one succeeds. The next begins when one fails, or has had its head start.
pub(super) async fn first_success<T>(
    attempts: Vec<impl Future<Output = Result<T, Trouble>>>,
    timeout: Duration,
) -> Result<T, Trouble> {
    // Start all of them within half of the first one's timeout.
    let share = u32::try_from(2 * attempts.len()).unwrap_or(u32::MAX).max(1);
    let head_start = HEAD_START.min(timeout / share);
    let mut attempts = attempts.into_iter();
    let mut running = FuturesUnordered::new();
    let mut failure: Option<Trouble> = None;
    loop {
        running.extend(attempts.next());
        tokio::select! {
            outcome = running.next() => match outcome {
                Some(Ok(success)) => return Ok(success),
                Some(Err(trouble)) => keep_failure(&mut failure, trouble),
                None => return Err(failure.unwrap_or_else(no_address)),
            },
            () = sleep(head_start), if attempts.len() > 0 => {}
        }
    }
}

/// Keeps the failure to report of several. Any other says more than a timeout.
pub(super) fn keep_failure(failure: &mut Option<Trouble>, trouble: Trouble) {
    if failure.is_none() || trouble.kind != Kind::Unanswered {
        *failure = Some(trouble);
    }
}
