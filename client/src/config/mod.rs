//! A client's settings. They are checked before anything is sent.

mod address;
mod checked;
mod credentials;
#[cfg(feature = "serde")]
mod deserialized;
mod environment;
mod file;
mod lookup;
mod redaction;
pub mod settings;
mod text;
mod tls;
mod url_options;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::Space;
use leasehold_proto::advice::{Origin, Reader};
use leasehold_proto::engine::Smoothing;
use leasehold_proto::quorum::{ENDPOINTS_MAX, QuorumError};
use leasehold_proto::round_times::Ttl;
use leasehold_proto::server::library::Library;
use leasehold_proto::validity::{TTL_MS_MAX, TTL_MS_MIN};

pub(crate) use self::address::{Address, Location};
pub(crate) use self::checked::{Config, Limits};
pub(crate) use self::credentials::CredentialSource;
pub use self::credentials::{Credentials, Destination};
#[cfg(feature = "serde")]
pub use self::deserialized::Settings;
pub(crate) use self::lookup::{Lookup, NODES_LEN_MAX, Target};
pub use self::tls::Tls;
pub(crate) use self::tls::{TlsParts, UNVERIFIED};
use crate::error::ConfigError;
use crate::memory::MemoryEndpoints;
use crate::observer::Observer;
use crate::system::clock::Clock;
use crate::system::identity::Identity;
use crate::system::random::RandomSource;

/// The default namespace.
pub(crate) const NAMESPACE: &str = "lh";

/// One week: passwords are rotated at least this often.
const REFRESH_MS_MAX: u32 = 7 * 24 * 3_600_000;

/// Configures a [`Client`](crate::Client). Every setting except the endpoints has a default.
///
/// The servers need a set first, which an operator creates once, with `leasehold members create`.
///
/// `Debug` shows endpoints only as host and port or path, and never a password or key.
#[derive(Clone)]
pub struct ClientBuilder {
    pub(crate) endpoints: Endpoints,
    namespace: Option<String>,
    /// The path and the namespace of a settings file for the same servers, which is not read.
    unread_namespace: Option<(String, String)>,
    ttl: Option<Duration>,
    ttl_min: Duration,
    ttl_max: Duration,
    auto_create: Option<bool>,
    failovers: bool,
    pub(crate) sets: usize,
    wait: Duration,
    request_timeout: Duration,
    connect_timeout: Duration,
    tls: Option<Tls>,
    credentials: Option<CredentialSource>,
    /// For URLs without credentials, if there is no source of credentials.
    login: Option<Credentials>,
    credentials_refresh: Option<Duration>,
    pub(crate) observer: Option<Arc<dyn Observer>>,
    application: Option<String>,
    library: Library,
    pub(crate) smoothing: Smoothing,
    origin: Origin,
    /// Whether remedies are worded for the Python package.
    pub(crate) is_python: bool,
}

/// The endpoints that vote.
#[derive(Clone)]
pub(crate) enum Endpoints {
    Urls(Vec<String>),
    Memory(MemoryEndpoints),
}

impl Default for ClientBuilder {
    fn default() -> Self {
        Self {
            endpoints: Endpoints::Urls(Vec::new()),
            namespace: None,
            unread_namespace: None,
            ttl: None,
            ttl_min: Duration::from_secs(10),
            ttl_max: Duration::from_millis(TTL_MS_MAX.into()),
            auto_create: None,
            failovers: false,
            sets: 1,
            wait: Duration::from_secs(10),
            request_timeout: Duration::from_millis(500),
            connect_timeout: Duration::from_secs(2),
            tls: None,
            credentials: None,
            login: None,
            credentials_refresh: None,
            observer: None,
            application: None,
            library: Library::CURRENT,
            smoothing: Smoothing::Full,
            origin: Origin::Code,
            is_python: false,
        }
    }
}

impl ClientBuilder {
    /// The servers that vote: an odd number of independent servers, without replication between them. Each
    /// URL is one of
    /// * `redis://[[user]:password@]host[:port][/database]`, with IPv6 addresses in brackets,
    /// * `rediss://` with the same, for TLS: see [`tls`](Self::tls),
    /// * `unix://[[user]:password@]/path/of/socket[?db=database]`,
    /// * `redis[s]-sentinel://[[user]:password@]host[:port][/database]?sentinelServiceName=name`, the primary that
    ///   Sentinels name, or
    /// * `redis[s]-cluster://[[user]:password@]host[:port]`, which alone stands for three members in a cluster.
    ///
    /// The last two take more servers to ask as `node=host:port`. Servers may have replicas only with these, or
    /// after `leasehold members failovers on`. `docs/guarantees.md` says what is promised then.
    ///
    /// A URL may have the options `db`, `ssl_ca_certs`, `ssl_certfile`, `ssl_keyfile` and `ssl_cert_reqs` of redis-py.
    /// They apply to that URL alone, and win over [`tls`](Self::tls). Only `ssl_cert_reqs=none` or `CERT_NONE` is
    /// [insecure](Tls::insecure). The client ignores redis-py's timeouts, health checks and pool sizes, and logs that.
    ///
    /// Percent-encode reserved characters in the user name and the path. This is optional for the password.
    #[must_use]
    pub fn endpoints<I: IntoIterator<Item: Into<String>>>(mut self, urls: I) -> Self {
        self.endpoints = Endpoints::Urls(urls.into_iter().map(Into::into).collect());
        self
    }

    /// Uses endpoints in this process's memory, for tests and experiments.
    #[must_use]
    pub fn memory(mut self, endpoints: &MemoryEndpoints) -> Self {
        self.endpoints = Endpoints::Memory(endpoints.clone());
        self
    }

    /// The prefix of every key, followed by a colon. Default: `lh`.
    ///
    /// No set is created while the same namespace has one in another database of the servers. If that is meant, add the URLs'
    /// database number, as in `lh@2`. The keys stay the same.
    ///
    /// Without this, the client refuses to start while `LEASEHOLD_NAMESPACE` names another namespace that it has not read.
    #[must_use]
    pub fn namespace(mut self, namespace: impl Into<String>) -> Self {
        self.namespace = Some(namespace.into());
        self
    }

    /// A fixed TTL for leases that do not set one. The TTL is how long the lock remains after its holder
    /// crashes. Default: [`min_ttl`](Self::min_ttl).
    #[must_use]
    pub const fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }

    /// The TTL of leases without a fixed one. It must cover the pauses of a throttled or busy process. Default: 10 s.
    ///
    /// The TTL grows to three times the p99 of the rounds of votes, plus 200 ms, up to [`max_ttl`](Self::max_ttl). Rounds that
    /// wait for an outage to end count too, so hangs of a majority can raise even the default.
    #[must_use]
    pub const fn min_ttl(mut self, ttl: Duration) -> Self {
        self.ttl_min = ttl;
        self
    }

    /// The longest TTL that this client requests. If these settings create the set, the limit holds for all clients.
    /// Default: 30 s, which is also the maximum.
    #[must_use]
    pub const fn max_ttl(mut self, ttl: Duration) -> Self {
        self.ttl_max = ttl;
        self
    }

    /// Whether this client creates a set if it finds only empty servers. Default: `LEASEHOLD_AUTO_CREATE`, or else off.
    ///
    /// While it is off, the client waits as in an outage, until an operator [creates the set](crate::admin::create_set). It restores
    /// members that have lost their data, but outside a cluster only while a majority has kept its data.
    ///
    /// Switch it on for servers that keep no data, so that they recover without a person. A client with a wrong or outdated list then
    /// makes a second set, which grants the same leases. Endpoints in [memory](Self::memory) always get a set.
    ///
    /// With this setting, the client also restores a majority of empty servers, and lets a promoted replica keep its
    /// primary's place in an ordinary set. Either can give a lease to two holders while the old servers still run.
    #[must_use]
    pub const fn auto_create(mut self, creates: bool) -> Self {
        self.auto_create = Some(creates);
        self
    }

    /// Consents to failovers: a set that this client [creates](Self::auto_create), or the functions of [`admin`](crate::admin), may
    /// have replicas. An existing set stays as it is. Default: only for a cluster, or several primaries under Sentinels.
    ///
    /// With a single primary, a failover can give a lease to two holders if the old primary keeps serving some clients.
    #[must_use]
    pub const fn failovers(mut self, consents: bool) -> Self {
        self.failovers = consents;
        self
    }

    /// Over how many sets in a Redis Cluster the functions of [`admin`](crate::admin) spread the names. Each set needs three
    /// primaries of its own, and with several, the longest TTL is at most 20 s. A client finds the sets by itself. Default: 1.
    #[must_use]
    pub const fn sets(mut self, count: usize) -> Self {
        self.sets = count;
        self
    }

    /// How long an acquisition waits while the lease is held, unless the request sets its own wait. Default:
    /// 10 s.
    ///
    /// On very slow servers, a wait of many TTLs can keep a backlog up after an overload. Set a longer TTL or a shorter
    /// wait there.
    #[must_use]
    pub const fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// How long an endpoint may take to reply before its vote counts as unknown. Limited to 40 % of a lease's
    /// TTL. Default: 500 ms.
    ///
    /// Replies should arrive within 80 % of this time, or the client takes them for a sign of overload.
    #[must_use]
    pub const fn request_timeout(mut self, timeout: Duration) -> Self {
        self.request_timeout = timeout;
        self
    }

    /// How long [`connect`](Self::connect) waits for a majority, and how long setting up one connection may
    /// take. Even a caller that does not [wait](crate::LeaseRequest::wait) gives a first connection that long. Default: 2 s.
    ///
    /// While the client connects, a caller gives up after twice this time, or after its own wait if that is longer.
    #[must_use]
    pub const fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// Root certificates and a client certificate for `rediss://` endpoints. Default: the operating system's
    /// roots, and no client certificate.
    #[must_use]
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// An asynchronous source of credentials, used instead of those in the URLs. The client calls it for
    /// every new connection, so the next connection uses a rotated password. The argument is the endpoint's
    /// label: its host and port, the path of its socket, `slot/10922` or `slot/2730/set1` in a cluster, or `sentinel/NAME`. For
    /// the server behind such a label, use [`credentials_for`](Self::credentials_for).
    ///
    /// The source must answer within the connect timeout. If it fails, no connection is made. Its error is
    /// shown, so it must not contain a password.
    ///
    /// The source must not block its thread, because all clients of the process share it.
    ///
    /// ```no_run
    /// # use leasehold::{Client, Credentials};
    /// let builder = Client::builder().credentials(|_endpoint| async {
    ///     let password = tokio::fs::read_to_string("/run/secrets/leasehold").await?;
    ///     Ok::<_, std::io::Error>(Credentials::new("leasehold", password.trim_end()))
    /// });
    /// ```
    #[must_use]
    pub fn credentials<F, Fut, E>(self, fetch: F) -> Self
    where
        F: Fn(&str) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Credentials, E>> + Send + 'static,
        E: fmt::Display,
    {
        self.credentials_for(move |destination| fetch(&destination.label))
    }

    /// Like [`credentials`](Self::credentials), but the source also learns the host and port that the client dials, as for
    /// a token that is signed for one server. In a cluster, that is any node which the client asks or uses. Sentinels
    /// have their password in the URL.
    ///
    /// ```no_run
    /// # use leasehold::{Client, Credentials};
    /// let builder = Client::builder().credentials_for(|server| {
    ///     let file = format!("/run/secrets/{}", server.host);
    ///     async { tokio::fs::read_to_string(file).await.map(|token| Credentials::new("leasehold", token)) }
    /// });
    /// ```
    #[must_use]
    pub fn credentials_for<F, Fut, E>(mut self, fetch: F) -> Self
    where
        F: Fn(&Destination) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Credentials, E>> + Send + 'static,
        E: fmt::Display,
    {
        self.credentials = Some(CredentialSource::new(fetch));
        self
    }

    /// How often to authenticate open connections again with [`credentials`](Self::credentials), for servers
    /// that close connections whose password is old. Default: never.
    /// [`Client::reauthenticate`](crate::Client::reauthenticate) does it at once.
    #[must_use]
    pub const fn refresh_credentials(mut self, every: Duration) -> Self {
        self.credentials_refresh = Some(every);
        self
    }

    /// Receives reports about acquisitions, attempts, renewals and losses.
    #[must_use]
    pub fn observer(mut self, observer: Arc<dyn Observer>) -> Self {
        self.observer = Some(observer);
        self
    }

    /// The application name that `leasehold status` shows for a holder, next to the host name and process id.
    /// At most 64 characters; the rest is cut off. It is stored on the endpoints in plain text. Default: the
    /// program's name.
    #[must_use]
    pub fn application(mut self, name: impl Into<String>) -> Self {
        self.application = Some(name.into());
        self
    }

    /// Uses another version of the function library, for tests of upgrades.
    #[doc(hidden)]
    #[must_use]
    pub const fn function_library(mut self, library: Library) -> Self {
        self.library = library;
        self
    }

    /// Checks the URLs of the endpoints, for a program that connects later. It reads no file, and sends nothing.
    ///
    /// # Errors
    /// [`ConfigError`] if a URL is invalid or repeated, or if the databases differ.
    pub fn check_endpoints(&self) -> Result<(), ConfigError> {
        self.addresses().map(drop)
    }

    /// The same settings for other servers, with the first endpoint's user and password.
    #[cfg(feature = "operators")]
    pub(crate) fn beside<'a>(&self, urls: impl Iterator<Item = &'a str>) -> Self {
        let in_url = self.addresses().ok().and_then(|addresses| addresses.into_iter().next()?.login);
        Self { login: in_url.or_else(|| self.login.clone()), ..self.clone().endpoints(urls) }
    }

    fn addresses(&self) -> Result<Vec<Address>, ConfigError> {
        let addresses = match &self.endpoints {
            Endpoints::Urls(urls) => Address::parse_all(urls)?,
            Endpoints::Memory(_) => Vec::new(),
        };
        let database = addresses.first().map_or(0, |address| address.database);
        if let Some(other) = addresses.iter().find(|address| address.database != database) {
            return Err(ConfigError::Databases {
                endpoint: other.label(),
                found: other.database,
                expected: database,
            });
        }
        for (index, address) in addresses.iter().enumerate() {
            if addresses[..index].iter().any(|other| other.label() == address.label()) {
                return Err(ConfigError::Duplicate { endpoint: address.label() });
            }
        }
        Ok(addresses)
    }

    pub(crate) fn check(&self) -> Result<Config, ConfigError> {
        let mut addresses = self.addresses()?;
        let count = match &self.endpoints {
            Endpoints::Urls(_) => addresses.len(),
            Endpoints::Memory(endpoints) => endpoints.len(),
        };
        let database = addresses.first().map_or(0, |address| address.database);
        let namespace = check_namespace(self.chosen_namespace()?, database)?;
        if let Some(member) = addresses.iter().find(|address| address.slot().is_some())
            && namespace.contains(['{', '}'])
        {
            let reason =
                "on a cluster, the namespace may not contain { or }: each member adds its own hash tag";
            return Err(ConfigError::Url { endpoint: member.label(), reason: reason.to_owned() });
        }
        self.check_security(&addresses)?;
        if self.credentials.is_none() {
            for address in addresses.iter_mut().filter(|address| address.login.is_none()) {
                address.login.clone_from(&self.login);
            }
        }
        if count == 0 || count > ENDPOINTS_MAX {
            return Err(QuorumError { endpoints: count }.into());
        }
        let limits = self.check_limits()?;
        let space = Space { namespace: namespace.to_owned(), database };
        let (clock, random) = match &self.endpoints {
            Endpoints::Urls(_) => (Clock::Machine, RandomSource::System),
            Endpoints::Memory(endpoints) => (endpoints.clock().clone(), endpoints.random().clone()),
        };
        let tls = self.tls.clone();
        let credentials = self.check_credentials()?;
        let identity = Identity::of_this_process(self.application.as_deref());
        let auto_create = self.chosen_creation()?;
        let reader = Arc::new(self.reader(&addresses, auto_create == Some(true)));
        let Self { library, smoothing, failovers, .. } = *self;
        Ok(Config {
            space,
            limits,
            has_chosen_creation: auto_create.is_some(),
            failovers,
            clock,
            random,
            addresses,
            tls,
            credentials,
            identity,
            library,
            smoothing,
            reader,
        })
    }

    /// The user of these settings, whose endpoints are these.
    fn reader(&self, addresses: &[Address], creates_sets: bool) -> Reader {
        let has_login = self.credentials.is_some() || addresses.iter().any(|address| address.login.is_some());
        Reader {
            urls: addresses.iter().map(Address::url).collect(),
            namespace: self.namespace.clone(),
            names_database: self.namespace.as_deref().and_then(Space::parse).is_some(),
            has_secrets: has_login || self.tls.is_some(),
            has_sentinel_login: addresses
                .iter()
                .filter_map(|address| address.lookup.as_ref())
                .any(Lookup::has_login),
            creates_sets,
            origin: self.origin,
            is_python: self.is_python,
        }
    }

    /// Rejects duplicate credentials, and connections that would be unencrypted by mistake.
    fn check_security(&self, addresses: &[Address]) -> Result<(), ConfigError> {
        for address in addresses {
            if self.tls.is_some() && matches!(address.location, Location::Tcp { tls: false, .. }) {
                return Err(ConfigError::NotEncrypted { endpoint: address.label() });
            }
            if self.credentials.is_some() && address.login.is_some() {
                return Err(ConfigError::CredentialsTwice { endpoint: address.label() });
            }
        }
        Ok(())
    }

    fn check_credentials(&self) -> Result<Option<CredentialSource>, ConfigError> {
        let source = self.credentials.clone();
        let refresh = self.credentials_refresh;
        if let Some(every) = refresh {
            millis("refresh_credentials", every, 1_000, REFRESH_MS_MAX)?;
            if source.is_none() {
                return Err(ConfigError::NothingToRefresh);
            }
        }
        Ok(source.map(|source| source.refreshed(refresh)))
    }

    fn check_limits(&self) -> Result<Limits, ConfigError> {
        let ttl_ms_max = millis("max_ttl", self.ttl_max, TTL_MS_MIN, TTL_MS_MAX)?;
        let checked = |setting, ttl| millis(setting, ttl, TTL_MS_MIN, ttl_ms_max);
        let ttl = match self.ttl {
            Some(ttl) => Ttl::Fixed { ms: checked("ttl", ttl)? },
            None => Ttl::Adaptive {
                ms_min: millis("min_ttl", self.ttl_min, TTL_MS_MIN, TTL_MS_MAX)?.min(ttl_ms_max),
                ms_max: ttl_ms_max,
            },
        };
        Ok(Limits {
            ttl,
            ttl_ms_max,
            wait: self.wait,
            request_timeout_ms: millis("request_timeout", self.request_timeout, 1, TTL_MS_MAX)?,
            connect_timeout_ms: millis("connect_timeout", self.connect_timeout, 1, 60_000)?,
        })
    }
}

impl fmt::Debug for ClientBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let endpoints: Vec<String> = match &self.endpoints {
            Endpoints::Urls(urls) => {
                let label = |url: &String| match Address::parse_all(std::slice::from_ref(url)) {
                    Ok(addresses) => addresses.iter().map(Address::label).collect(),
                    Err(_) => vec!["?".to_owned()],
                };
                urls.iter().flat_map(label).collect()
            }
            Endpoints::Memory(endpoints) => vec![format!("{} in memory", endpoints.len())],
        };
        f.debug_struct("ClientBuilder")
            .field("endpoints", &endpoints)
            .field("namespace", &self.namespace.as_deref().unwrap_or(NAMESPACE))
            .field("ttl", &self.ttl)
            .field("min_ttl", &self.ttl_min)
            .field("max_ttl", &self.ttl_max)
            .field("auto_create", &self.auto_create)
            .field("failovers", &self.failovers)
            .field("wait", &self.wait)
            .field("request_timeout", &self.request_timeout)
            .field("connect_timeout", &self.connect_timeout)
            .field("tls", &self.tls)
            .field("credentials", &self.credentials.is_some())
            .finish_non_exhaustive()
    }
}

/// Returns the namespace without any `@DATABASE`, which must name the URLs' database.
fn check_namespace(name: &str, database: u8) -> Result<&str, ConfigError> {
    let namespace = match Space::parse(name) {
        Some(named) if named.database == database => &name[..named.namespace.len()],
        Some(named) => return Err(ConfigError::NamespaceDatabase { named: named.database, database }),
        None => name,
    };
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.' | ':' | '{' | '}');
    if namespace.is_empty() || namespace.len() > 100 || !namespace.chars().all(allowed) {
        return Err(ConfigError::Namespace { namespace: name.to_owned() });
    }
    Ok(namespace)
}

pub(crate) fn millis(
    setting: &'static str,
    value: Duration,
    min_ms: u32,
    max_ms: u32,
) -> Result<u32, ConfigError> {
    match u32::try_from(value.as_millis()) {
        Ok(ms) if (min_ms..=max_ms).contains(&ms) => Ok(ms),
        _ => Err(ConfigError::Range { setting, value, min_ms, max_ms }),
    }
}

/// The TTL for a single lease.
pub(crate) fn lease_ttl(ttl: Option<Duration>, limits: &Limits) -> Result<Ttl, ConfigError> {
    let fixed = |ttl| millis("ttl", ttl, TTL_MS_MIN, limits.ttl_ms_max).map(|ms| Ttl::Fixed { ms });
    ttl.map_or(Ok(limits.ttl), fixed)
}
