//! The client: connects to the endpoints and requests leases.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time;

use crate::config::{ClientBuilder, Config, Endpoints};
use crate::endpoint::AdminEndpoint;
#[cfg(doc)]
use crate::error::AcquireError;
use crate::error::{ConfigError, ConnectError, EndpointReasons, ReauthenticateError};
use crate::recipes::election::Election;
use crate::recipes::slot_queue::SlotQueues;
use crate::redis::Connector;
use crate::request::LeaseRequest;
use crate::runtime::common::{Common, Runtimes};
use crate::runtime::inbox::Input;
use crate::runtime::metrics::Metrics;
use crate::runtime::router::Router;
use crate::runtime::set::Set;
use crate::status::{EndpointState, EndpointStatus};
use crate::system::log_thread;

/// How often a caller that waits for a majority asks the endpoints.
const READY_CHECK_EVERY: Duration = Duration::from_millis(200);
/// How much longer than the directory a listed set may take to connect before callers go on without it.
const LISTED_SETS_GRACE: Duration = Duration::from_millis(250);

/// Requests leases from the endpoints. Clones are cheap. They share connections and tasks, which end when the
/// last clone and everything made from it are dropped.
///
/// Create one client at startup, with [`builder`](Self::builder) or [`from_env`](Self::from_env), and share its clones. The client
/// renews leases and reconnects on a thread of its own. Call [`shutdown`](Self::shutdown) before the process exits.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use leasehold::Client;
/// use leasehold::memory::MemoryEndpoints;
///
/// // A service lists its servers with `endpoints`, in place of `memory`.
/// let locks = Client::builder().memory(&MemoryEndpoints::new(3)?).connect().await?;
/// let lease = locks.lease("import").acquire().await?;
///
/// let shared = locks.clone();
/// let second = tokio::spawn(async move { shared.lease("import").try_acquire().await }).await?;
/// assert!(second.is_err_and(|error| error.is_held()));
/// lease.release().await?;
/// # Ok(())
/// # }
/// ```
///
/// # Forks
///
/// A forked child must connect its own client, and may do so at once. Inherited clients and leases belong to the
/// parent. In the child, their requests fail with `Forked`, the leases count as lost, and dropping them releases
/// nothing.
///
/// The child has none of its parent's threads, so a mutex that such a thread held stays locked.
///
/// * leasehold shares none of its own mutexes with the child.
/// * `fork` waits up to 250 ms while the client calls your `tracing` subscriber or your observer. So neither leaves
///   a mutex locked, such as that of the standard output.
/// * `fork` does not wait for a credentials callback, a logger of the crate `log`, the lookup of a host name, or
///   your own threads. tokio's feature `parking_lot`, which `full` includes, also has process-wide mutexes. Forking
///   before the first client is safe from all of these.
#[derive(Clone)]
pub struct Client {
    pub(crate) router: Arc<Router>,
    slot_queues: Arc<SlotQueues>,
}

impl Client {
    /// Returns a builder with default settings.
    #[must_use]
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// Connects with settings from the environment. See [`ClientBuilder::from_env`].
    ///
    /// ```no_run
    /// # use leasehold::Client;
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let locks = Client::from_env().await?; // LEASEHOLD_ENDPOINTS names the servers
    /// let lease = locks.lease("account:7").acquire().await?; // waits while another client holds it
    /// println!("fencing token {}", lease.fencing_token()); // your work goes here
    /// lease.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ConnectError`], as for [`ClientBuilder::connect`].
    pub async fn from_env() -> Result<Self, ConnectError> {
        ClientBuilder::from_env()?.connect().await
    }

    /// Waits until a majority of endpoints has been admitted. Useful after [`ClientBuilder::connect_lazy`].
    ///
    /// # Errors
    /// [`ConnectError::NoQuorum`] if no majority is admitted `within` this time, or if one cannot be until an
    /// operator fixes the problem. The client keeps connecting.
    pub async fn connected(&self, within: Duration) -> Result<(), ConnectError> {
        self.admitted(within).await.map(drop)
    }

    /// The same. Returns `false` if the time has ended while a small set waits for the rest of the list.
    async fn admitted(&self, within: Duration) -> Result<bool, ConnectError> {
        if self.router.common.is_forked() {
            return Err(ConnectError::Forked);
        }
        let begun = time::Instant::now();
        let answer = self.in_time(within, self.router.root.ask(Input::WhenConnected)).await?;
        if answer == Some(Some(true)) {
            // Their states are known after this. One that is down must not keep callers from the names of the others.
            let grace = (begun.elapsed() + LISTED_SETS_GRACE).min(within.saturating_sub(begun.elapsed()));
            drop(time::timeout(grace, self.router.listed_sets_connect()).await);
            return Ok(true);
        }
        let is_member =
            |state: &EndpointState| matches!(state, EndpointState::Ready | EndpointState::Quarantined { .. });
        if answer.is_none()
            && self.router.root.endpoints_where(is_member).0.len() >= self.router.root.majority()
        {
            return Ok(false);
        }
        let endpoints = self.router.root.endpoints_where(|state| !is_member(state));
        Err(ConnectError::NoQuorum { after: begun.elapsed().min(within), endpoints })
    }

    /// Whether a majority of endpoints votes, as far as this client knows. It asks no server, so it notices a flush only
    /// at the next acquisition. False once a shutdown has begun.
    ///
    /// With [several sets](ClientBuilder::sets), it is false if any of them lacks a majority, although the others grant
    /// their names. So it alone is no readiness probe there: see the example `web_service`.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        let metrics = self.metrics();
        !self.router.common.is_closed() && metrics.endpoints_voting() >= metrics.endpoints_needed()
    }

    /// Waits until a majority of endpoints votes, so that leases can be granted. [`ClientBuilder::connect`] does not wait
    /// for a quarantine, and new or restarted servers serve one of up to 31 s. The last question to the endpoints may end after
    /// `within`, by its own timeout.
    ///
    /// # Errors
    /// [`ConnectError::NoQuorum`] names the endpoints that do not vote `within` this time, and why. It comes earlier in
    /// the same cases as from [`connected`](Self::connected), and after a shutdown.
    pub async fn wait_until_ready(&self, within: Duration) -> Result<(), ConnectError> {
        let begun = time::Instant::now();
        loop {
            let may_vote = match self.connected(within.saturating_sub(begun.elapsed())).await {
                Err(ConnectError::NoQuorum { .. }) => false,
                outcome => outcome.map(|()| !self.router.common.is_closed())?,
            };
            if may_vote
                && self.router.root.has_voting_majority().await
                && self.router.listed_sets_vote().await
            {
                return Ok(());
            }
            let left = within.saturating_sub(begun.elapsed());
            if left.is_zero() || !may_vote {
                let endpoints = self.router.endpoints_where(|state| *state != EndpointState::Ready);
                return Err(ConnectError::NoQuorum { after: begun.elapsed().min(within), endpoints });
            }
            time::sleep(left.min(READY_CHECK_EVERY)).await;
        }
    }

    /// Waits until every endpoint votes, and not only [a majority](Self::wait_until_ready).
    ///
    /// For tests, and for tools that change endpoints one at a time.
    ///
    /// # Errors
    /// [`ConnectError::NotAll`] names the endpoints that do not vote `within` this time, and why.
    pub async fn wait_until_all_vote(&self, within: Duration) -> Result<(), ConnectError> {
        if self.router.common.is_forked() {
            return Err(ConnectError::Forked);
        }
        let voting = self.in_time(within, self.router.all_vote()).await?;
        let endpoints = || self.router.endpoints_where(|state| *state != EndpointState::Ready);
        voting.ok_or_else(|| ConnectError::NotAll { after: within, endpoints: endpoints() })
    }

    /// Waits for an event that depends on endpoints. `None` if it does not happen `within` this time.
    async fn in_time<T>(
        &self,
        within: Duration,
        event: impl Future<Output = T>,
    ) -> Result<Option<T>, ConnectError> {
        let begun = self.router.common.now();
        let outcome = time::timeout(within, event).await.ok();
        let took = Duration::from_nanos(self.router.common.now().ns_since(begun));
        // Endpoints in memory follow tokio's clock, which a test may pause and advance.
        if outcome.is_none() && took < within / 2 { Err(ConnectError::PausedTime) } else { Ok(outcome) }
    }

    /// Begins a request for a lease on `name`: any text of 1 to 1,024 bytes. Nothing is sent before
    /// [`acquire`](LeaseRequest::acquire) or [`try_acquire`](LeaseRequest::try_acquire).
    ///
    /// Names are compared byte by byte, so `cus_A` and `cus_a` are two leases, and so are two Unicode forms of `ü`.
    /// [`LeaseName::key`](crate::LeaseName::key) shows how a name stands in keys.
    ///
    /// A name is only a label: leasehold does not touch your own Redis key of the same name. Names appear in logs and
    /// on the servers, so hash an id that must stay secret.
    ///
    /// Leases are not re-entrant: a second request waits for the first lease, and the log reports that. You cannot pass
    /// a lease to another process, so let that process acquire it.
    pub fn lease(&self, name: impl AsRef<str>) -> LeaseRequest {
        LeaseRequest::new(&self.router, &self.slot_queues, name.as_ref())
    }

    /// Elects one instance at a time to do the work `name`. Names follow the rules of [`lease`](Client::lease).
    ///
    /// [`Election::lead`] keeps a leader running, step after step. [`Election::run`] leads until its work returns:
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let endpoints = leasehold::memory::MemoryEndpoints::new(3)?;
    /// # let locks = leasehold::Client::builder().memory(&endpoints).connect().await?;
    /// let delivered = locks
    ///     .elect("relay")
    ///     .run(|term| async move {
    ///         // Only one instance is here. Pass the token to whatever checks it.
    ///         println!("leading with token {}", term.fencing_token());
    ///         3
    ///     })
    ///     .await?;
    /// assert_eq!(delivered, 3);
    /// # Ok(())
    /// # }
    /// ```
    pub fn elect(&self, name: impl AsRef<str>) -> Election {
        Election::new(&self.router, name.as_ref())
    }

    /// The state of each endpoint as this client sees it, in the order of the configuration. If names are
    /// [spread](ClientBuilder::sets), the three members of each listed set follow.
    #[must_use]
    pub fn endpoints(&self) -> Vec<EndpointStatus> {
        self.router.sets().iter().flat_map(|set| set.status()).collect()
    }

    /// Whether no majority can vote until somebody acts. Endpoints then refuse this client's password or certificate,
    /// have unknown names, or are unfit to vote. Endpoints that are down, silent or in quarantine do not count.
    ///
    /// A service that starts before its servers can keep waiting for [`connected`](Self::connected) while this is false.
    #[must_use]
    pub fn needs_operator(&self) -> bool {
        self.router.sets().iter().any(|set| set.needs_operator())
    }

    /// Whether so many endpoints refuse this client's password, rights, certificate or database number that no majority is
    /// left, by their latest answers. The client keeps trying, and its callers keep waiting, as a rotation of passwords needs.
    #[must_use]
    pub fn is_denied(&self) -> bool {
        self.router.sets().iter().any(|set| set.is_denied())
    }

    /// This client's metrics, as numbers and as text for Prometheus.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        self.router.metrics()
    }

    /// Fetches new [credentials](ClientBuilder::credentials) and authenticates open connections with
    /// them. Held leases and pending requests are not affected. Endpoints that are down get the new
    /// credentials when they reconnect. Without a source of credentials, this does nothing.
    ///
    /// Call it after a password rotation if your servers close connections that still use the old password.
    ///
    /// # Errors
    /// [`ReauthenticateError`] names each endpoint that did not accept the credentials. Its connection stays
    /// open.
    pub async fn reauthenticate(&self) -> Result<(), ReauthenticateError> {
        if self.router.common.is_forked() {
            return Err(ReauthenticateError::Forked);
        }
        let failed = join_all(self.router.sets().iter().map(|set| set.reauthenticate())).await;
        let endpoints = EndpointReasons(failed.into_iter().flat_map(|of_set| of_set.0).collect());
        if endpoints.0.is_empty() { Ok(()) } else { Err(ReauthenticateError::Failed { endpoints }) }
    }

    /// Shuts down all clones of this client, and waits for its holders and their releases. An endpoint that does not answer
    /// delays that by a few request timeouts at most.
    ///
    /// No lease is granted after this call: pending acquisitions fail with [`AcquireError::Shutdown`].
    /// Holders [learn of it](crate::LeaseHandle::is_shutting_down), and may use and release their leases for the time `drain`. Then
    /// the rest turn invalid, but no name is freed under running work:
    ///
    /// * The lock of a [`Lease`](crate::Lease) is renewed until its owner drops it. So is that of work which blocks its thread.
    /// * Other work that [`run`](LeaseRequest::run) or an [election](Self::elect) has started is dropped. A call of it may still be in
    ///   flight, so its name stays blocked for the rest of the TTL. The shutdown does not wait for that.
    ///
    /// Returns the names of the leases that were still held after `drain`. Call this before the process exits:
    ///
    /// | without it, the process ends | the lease is free |
    /// |---|---|
    /// | after a `Lease` was dropped, as when `main` returns with `?` or panics | at once: the exit waits up to 250 ms for the release |
    /// | while the lease is held, or before the time of `hold_at_least` | after its TTL |
    /// | while the work of `run` or `run_in_task` is unfinished, even if `main` returns with `?` | after its TTL |
    /// | by a signal that it does not handle, or by a crash | after its TTL |
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let endpoints = leasehold::memory::MemoryEndpoints::new(3)?;
    /// # let locks = leasehold::Client::builder().memory(&endpoints).connect().await?;
    /// let lease = locks.lease("import").acquire().await?;
    /// tokio::spawn(async move {
    ///     lease.shutting_down().await; // finish the current step here
    ///     lease.release().await
    /// });
    /// let cut_off = locks.shutdown(std::time::Duration::from_secs(5)).await;
    /// assert!(cut_off.is_empty());
    /// # Ok(())
    /// # }
    /// ```
    pub async fn shutdown(&self, drain: Duration) -> Vec<String> {
        if self.router.common.is_forked() {
            return Vec::new();
        }
        let sets = self.router.close(Set::close);
        // Each request has a timeout. This one matters if the driver is blocked or work does not stop.
        let answers = Duration::from_millis(self.router.common.config.limits.request_timeout_ms.into()) * 2;
        let mut held = Vec::new();
        if time::timeout(drain, join_all(sets.iter().map(|set| set.ask(Input::WhenDrained)))).await.is_err() {
            let cut_off =
                time::timeout(answers, join_all(sets.iter().map(|set| set.ask(Input::CutOff)))).await;
            held = cut_off.unwrap_or_default().into_iter().flatten().flatten().collect();
        }
        // No holder is waited for, so a server that hangs must not use up the drain.
        drop(time::timeout(answers, join_all(sets.iter().map(|set| set.ask(Input::WhenIdle)))).await);
        // The process may exit now. Write the last log lines first.
        drop(time::timeout(answers, log_thread::flush()).await);
        held
    }

    /// Closes the connections of all clones at once, as dropping the last clone and lease does. It is for a client
    /// that something keeps after its [`shutdown`](Self::shutdown).
    ///
    /// Nothing is granted, renewed or released afterwards. [`metrics`](Self::metrics) keeps its last values.
    pub fn disconnect(&self) {
        if !self.router.common.is_forked() {
            self.router.close(Set::disconnect);
        }
    }
}

impl ClientBuilder {
    /// Connects, and returns as soon as a majority of endpoints has been admitted. The client keeps
    /// connecting to the others in the background. Must be called on a tokio runtime with time enabled.
    ///
    /// If no more than half of the endpoints are members of that set, the others may form another. The client then also
    /// waits for their answers, for one more connect timeout at most.
    ///
    /// # Errors
    /// [`ConnectError`] if a setting is invalid, or if no majority is admitted within the connect timeout.
    /// The error names each missing endpoint, and why.
    pub async fn connect(self) -> Result<Client, ConnectError> {
        let client = self.connect_lazy()?;
        let timeout = Duration::from_millis(client.router.common.config.limits.connect_timeout_ms.into());
        if !client.admitted(timeout).await? {
            client.connected(timeout).await?;
        }
        Ok(client)
    }

    /// Like [`connect`](Self::connect), but does not wait for endpoints, so that a service can start and
    /// serve its metrics while they are down. Until a majority is admitted, requests for leases wait as if
    /// the lease were held. Must be called on a tokio runtime with time enabled.
    ///
    /// # Errors
    /// [`ConnectError`] if a setting is invalid.
    pub fn connect_lazy(self) -> Result<Client, ConnectError> {
        let config = self.check()?;
        let no_thread = |error: io::Error| ConnectError::Thread(error.to_string());
        let runtimes = Runtimes::of(&self.endpoints).map_err(no_thread)?;
        let endpoints = {
            let _runtime = runtimes.tasks.enter();
            endpoints(&self, &config)?
        };
        let common = Arc::new(Common::new(config, self.observer, runtimes));
        Ok(Client {
            router: Router::start(common, endpoints).map_err(no_thread)?,
            slot_queues: Arc::default(),
        })
    }

    /// Reads the system's root certificates, if these settings need them. All later clients of this process and its forks
    /// use that copy. On macOS, call this before a `fork` whose child connects: a child that asks the keychain may crash.
    ///
    /// # Errors
    /// [`ConfigError`] if a setting is invalid, or if the system has no roots.
    pub fn prepare_fork(&self) -> Result<(), ConfigError> {
        Connector::keep_roots(&self.check()?)
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("endpoints", &self.endpoints()).finish_non_exhaustive()
    }
}

/// Starts connecting to every endpoint. Must be called on the runtime for connections.
pub(crate) fn endpoints(
    builder: &ClientBuilder,
    config: &Config,
) -> Result<Vec<Arc<dyn AdminEndpoint>>, ConfigError> {
    match &builder.endpoints {
        Endpoints::Memory(endpoints) => Ok(endpoints.endpoints(&config.space)),
        Endpoints::Urls(_) => {
            let mut connector = Connector::new(config)?;
            let connect = |address| -> Arc<dyn AdminEndpoint> { Arc::new(connector.connect(address)) };
            Ok(config.addresses.iter().map(connect).collect())
        }
    }
}
