//! What all connections to a server share: its addresses, their race, and the reasons for failures.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use fred::socket2::TcpKeepalive;
use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, TryFutureExt as _};
use leasehold_proto::advice::Reader;
use leasehold_proto::trouble::{Kind, Trouble, UNANSWERED};
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};

use super::credentials::Login;
use super::failure::Failure;
use super::reply::{IS_IT_RUNNING, closed, trouble};
use super::tls::Encryption;
use crate::config::{Address, Location};
use crate::error::scheme_of;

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
    #[cfg(unix)]
    Unix(std::path::PathBuf),
}

pub(super) fn keepalive() -> TcpKeepalive {
    TcpKeepalive::new().with_time(KEEPALIVE_IDLE)
}

/// The settings for connections to one server.
#[derive(Clone)]
pub(super) struct Dialer {
    pub(super) address: Address,
    /// The TLS settings, if the connection is encrypted.
    pub(super) encryption: Option<Encryption>,
    /// The source of credentials, unless they are in the URL.
    pub(super) login: Option<Login>,
    pub(super) reader: Arc<Reader>,
    /// The timeout of each step.
    pub(super) timeout: Duration,
    /// The space at which a connection for commands looks in its greeting, in the format of the functions' first argument.
    pub(super) looks_at: Option<Arc<str>>,
}

impl Dialer {
    /// Opens a connection to the first address that answers. Returns this address too.
    pub(super) async fn race<T, F: Future<Output = Result<T, Trouble>>>(
        &self,
        open: impl Fn(ServerAddress) -> F,
    ) -> Result<(ServerAddress, T), Trouble> {
        let dial = |address: ServerAddress| open(address.clone()).map_ok(|opened| (address, opened));
        let dials = self.addresses().await?.into_iter().map(dial).collect();
        first_success(dials, self.timeout).await
    }

    /// The same settings for another server.
    pub(super) fn to(&self, location: Location) -> Self {
        let address = Address { location, ..self.address.clone() };
        let login = self.login.clone().map(|login| Login { destination: address.destination(), ..login });
        Self { address, login, ..self.clone() }
    }

    /// The timeout for a name lookup, or for TCP and TLS. It is a little less than a caller waits for the client, so
    /// that the caller gets the reason.
    pub(super) fn socket_timeout(&self) -> Duration {
        self.timeout * 7 / 8
    }

    /// Reads certificates and keys again, if they are in files.
    pub(super) async fn refresh_tls(&self) {
        if let Some(encryption) = &self.encryption {
            encryption.refresh().await;
        }
    }

    /// Counts the refused logins in a row, and explains a failure to set up a connection.
    pub(super) fn conclude<T>(&self, outcome: Result<T, Failure>) -> Result<T, Trouble> {
        match (&self.login, &outcome) {
            (Some(login), Ok(_)) => login.refusals.store(0, Relaxed),
            (Some(login), Err(error)) if error.is_login() => {
                login.refusals.fetch_add(1, Relaxed);
            }
            _ => {}
        }
        outcome.map_err(|error| self.explain(&error))
    }

    /// Why a connection was not set up. Some errors only hint at a wrong scheme in the URL.
    fn explain(&self, error: &Failure) -> Trouble {
        let is_encrypted = self.encryption.is_some();
        let other = scheme_of(&self.address.label(), !is_encrypted);
        match error {
            // Without TLS, a Redis port waits for the rest of what looks to it like a command.
            Failure::TimedOut if is_encrypted => Trouble::new(
                "TLS: no answer in time",
                format!("if its port speaks no TLS, write {other}; otherwise {UNANSWERED}"),
            ),
            Failure::NotTls => trouble(error).with_advice(format!("name its TLS port, or write {other}")),
            Failure::Closed | Failure::Io(ErrorKind::ConnectionReset, _) if !is_encrypted && matches!(self.address.location, Location::Tcp { .. }) =>
            {
                closed().with_advice(format!(
                    "{IS_IT_RUNNING}. A stopped container looks like this. If it runs, and its port speaks TLS, write {other}"
                ))
            }
            Failure::Server(text) if text.starts_with("ERR unknown command 'SELECT'") => Trouble::new(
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

    /// The server's addresses, in order of preference.
    pub(super) async fn addresses(&self) -> Result<Vec<ServerAddress>, Trouble> {
        match &self.address.location {
            #[cfg(unix)]
            Location::Unix { path } => Ok(vec![ServerAddress::Unix(path.clone())]),
            // Its URL is refused.
            #[cfg(not(unix))]
            Location::Unix { .. } => Err(no_address()),
            Location::Tcp { host, port, .. } => {
                let addresses = timeout(self.socket_timeout(), lookup_host((host.as_str(), *port)))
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
