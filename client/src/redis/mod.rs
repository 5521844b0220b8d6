//! Endpoints on real servers. This is the only module that uses fred.
//!
//! * `connection`: the client's own connection, for commands. `pipeline`: writes its calls, and reads their replies.
//!   `reconnect`: replaces it. `redial`: repeats a dial that fails or is silent. `finder`: asks a cluster or Sentinels
//!   where it must lead. `activity`: whether it still answers.
//!   `greeting`: opens it, and the finder's connections.
//! * `side_connection`: fred's connections, for all else. `notifications`: the one that wakes waiters.
//! * `dial`: what both kinds share. `tls`, `credentials`: encrypt and authenticate them. `verifier`: which
//!   certificates they accept.
//! * `batches`, `library`: call the endpoint's functions. `reply`: classifies replies and errors. `saving`: writes
//!   the server's data to disk. `admin`: inspects the server for operators. `crowd`: counts the servers behind its address.
//! * `failure`: what can go wrong on any connection. `fred_errors`: translates fred's errors into that.
//! * `fuzzing`: entry points for fuzzing. `no_tls`: replaces `tls` in builds without TLS.
//!
//! # Connections
//!
//! The client has one connection to each endpoint for commands, and opens a second for notifications once a caller
//! waits. Whatever vouches for the server that votes goes over the first, because another may lead to another process.
//!
//! * A command is never written twice. Only a batch that a full server has refused is sent again, on its connection.
//! * A closed connection is replaced at once, then every 0.1 s, and after a minute every second. Idle connections
//!   are pinged every 5 to 10 s, and replaced if that fails. A replica answers pings too, so in a set for failovers
//!   an idle client also sends each member an empty batch every 5 s.
//! * A silent connection stays until a new one is open, and for good if it answers first. An error is an answer, and
//!   so is each reply during an admission.
//! * A connection to a server that the members have given up is replaced at once, because its name may lead elsewhere by now.
//! * Whatever a server does, each of the two connections is dialled at most ten times at once, and then ten times a second.
//! * Requests wait for an endpoint that is still connecting, because its vote may decide.
//! * `READONLY`, `LOADING`, `NOREPLICAS` and `CLUSTERDOWN` mean that the primary may have moved, even while
//!   connecting or inside a batch's reply. The client looks for the primary again after 0.1 s, and then backs off
//!   to once a second.

mod activity;
mod admin;
mod batches;
mod connection;
mod credentials;
mod crowd;
mod dial;
mod failure;
mod finder;
mod fred_errors;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;
mod greeting;
mod library;
mod notifications;
mod pipeline;
mod reconnect;
mod redial;
mod reply;
mod saving;
mod scan;
mod side_connection;
mod spaces;
#[cfg_attr(not(any(feature = "tls", feature = "tls-aws-lc")), path = "no_tls.rs")]
mod tls;
#[cfg(any(feature = "tls", feature = "tls-aws-lc"))]
mod verifier;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use fred::prelude::Value;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use leasehold_proto::engine::{Notification, Silence};
use leasehold_proto::membership::directory::SetList;
use leasehold_proto::membership::join::{JoinReply, JoinRequest};
use leasehold_proto::server::library::Library;
use leasehold_proto::trouble::Trouble;
use leasehold_proto::wire::BatchReply;
use leasehold_proto::wire::operation::Operation;
use leasehold_proto::{ClientId, LeaseName, LockRecord, Space};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use self::batches::InFlight;
use self::connection::CommandConnection;
use self::credentials::Login;
use self::dial::Dialer;
use self::failure::Failure;
use self::finder::{Cluster, Finder};
use self::library::Uploads;
use self::pipeline::Command;
use self::reconnect::{keep_authenticated, keep_connected};
use self::reply::{call_error, closed, outage_of};
use self::tls::Encryption;
#[cfg(any(feature = "tls", feature = "tls-aws-lc"))]
pub(crate) use self::tls::to_rustls;
use crate::config::{Address, Config, TlsParts, UNVERIFIED};
use crate::endpoint::{AdminEndpoint, Batches, CallError, Connection, Endpoint, READING_TIME};
use crate::error::ConfigError;

/// Connects to the endpoints of one client.
pub(crate) struct Connector<'a> {
    config: &'a Config,
    /// The encryption for URLs with these options.
    encryptions: Vec<(&'a TlsParts, Encryption)>,
    /// What the endpoints know of their cluster, if they are in one.
    cluster: Option<Arc<Cluster>>,
}

/// A real server. The client uses one connection to it at a time.
pub(crate) struct RedisEndpoint {
    label: String,
    /// The namespace that callers use.
    namespace: String,
    /// The space on the server. In a cluster, its namespace ends with the member's hash tag.
    space: Space,
    /// The space in the format of the functions' first argument.
    space_text: String,
    /// The library to load if the server has none, or an older one.
    library: Library,
    uploads: Mutex<Uploads>,
    dialer: Dialer,
    cluster: Option<Arc<Cluster>>,
    /// The open connection, if there is one.
    command_connection: watch::Receiver<Option<Arc<CommandConnection>>>,
    /// The state of that connection.
    state: watch::Receiver<Connection>,
    /// Whether the engine wants a new one.
    silence: watch::Sender<Silence>,
    /// The task that replaces lost connections while the endpoint is in use.
    connect: AbortOnDropHandle<()>,
    /// The task that refreshes the credentials while the endpoint is in use.
    refresh: Option<AbortOnDropHandle<()>>,
}

impl<'a> Connector<'a> {
    /// Reads certificates and keys, if TLS is used.
    pub(crate) fn new(config: &'a Config) -> Result<Self, ConfigError> {
        // The first client of fred runs a `Once` of the crate `rand`. Finish that here, before the caller can fork.
        drop(fred::clients::Client::default());
        let mut encryptions = Vec::new();
        for parts in tls_options(config) {
            let encryption =
                parts.over(config.tls.as_ref()).and_then(|tls| Encryption::new(&tls, &config.reader));
            encryptions.push((parts, encryption?));
        }
        log_options(config);
        Ok(Self { config, encryptions, cluster: None })
    }

    /// Reads the system's root certificates for forks, if an endpoint needs them.
    pub(crate) fn keep_roots(config: &Config) -> Result<(), ConfigError> {
        let keep =
            |parts: &TlsParts| Encryption::keep_roots(&parts.over(config.tls.as_ref())?, &config.reader);
        tls_options(config).into_iter().try_for_each(keep)
    }

    /// Starts to connect in the background. Must be called on a runtime.
    pub(crate) fn connect(&mut self, address: &Address) -> RedisEndpoint {
        let Config { limits, space, credentials, .. } = self.config;
        let (namespace, mut space) = (space.namespace.clone(), space.clone());
        if let Some(slot) = address.slot() {
            space.namespace = format!("{namespace}:{{{}}}", finder::hash_tag(slot));
        }
        let timeout = Duration::from_millis(limits.connect_timeout_ms.into());
        let login = credentials.as_ref().map(|source| Login {
            destination: address.destination(),
            source: source.clone(),
            timeout,
            refusals: Arc::default(),
        });
        let encryption = self.encryptions.iter().find(|(parts, _)| **parts == address.options.tls);
        let dialer = Dialer {
            address: address.clone(),
            encryption: encryption
                .filter(|_| address.is_encrypted())
                .map(|(_, encryption)| encryption.clone()),
            login,
            reader: Arc::clone(&self.config.reader),
            timeout,
            looks_at: None,
        };
        RedisEndpoint::start(dialer, namespace, space, self.config.library, &mut self.cluster)
    }
}

/// Logs what the URLs do that their author may not expect.
fn log_options(config: &Config) {
    for endpoint in config.unverified() {
        tracing::warn!(endpoint, "{UNVERIFIED}");
    }
    for address in config.addresses.iter().filter(|address| !address.options.ignored.is_empty()) {
        let options = address.options.ignored.join(", ");
        tracing::info!(endpoint = address.label(), options, "these options of the URL are ignored");
    }
    for warning in config.repeats() {
        tracing::warn!("{warning}");
    }
}

/// The options of the encrypted endpoints, each once: reading the system's roots takes long.
fn tls_options(config: &Config) -> Vec<&TlsParts> {
    let mut options = Vec::new();
    for address in config.addresses.iter().filter(|address| address.is_encrypted()) {
        if !options.contains(&&address.options.tls) {
            options.push(&address.options.tls);
        }
    }
    options
}

impl RedisEndpoint {
    fn start(
        dialer: Dialer,
        namespace: String,
        space: Space,
        library: Library,
        cluster: &mut Option<Arc<Cluster>>,
    ) -> Self {
        let (command_sender, command_connection) = watch::channel(None);
        let (state_sender, state) = watch::channel(Connection::Connecting);
        let finder = Finder::new(&dialer, cluster);
        let (silence, silences) = watch::channel(Silence::Over);
        let first_dialer = Dialer { looks_at: Some(space.to_string().into()), ..dialer.clone() };
        let connect = keep_connected(first_dialer, finder, silences, command_sender, state_sender);
        let refresh = dialer.login.as_ref().and_then(|login| login.source.refresh).map(|every| {
            AbortOnDropHandle::new(tokio::spawn(keep_authenticated(every, command_connection.clone())))
        });
        Self {
            label: dialer.address.label(),
            space_text: space.to_string(),
            namespace,
            space,
            library,
            uploads: Mutex::default(),
            dialer,
            cluster: cluster.clone(),
            command_connection,
            state,
            silence,
            connect: AbortOnDropHandle::new(tokio::spawn(connect)),
            refresh,
        }
    }

    async fn call(&self, words: &[&str], timeout_ms: u32) -> Result<Value, CallError> {
        self.call_all(&[Command::new(words)], timeout_ms).await
    }

    /// Sends commands with no others between them. Returns the reply to the last one.
    async fn call_all(&self, commands: &[Command<'_>], timeout_ms: u32) -> Result<Value, CallError> {
        let end = deadline(timeout_ms);
        let open = self.wait_for_connection(end).await?;
        let reply = open.pipeline.call(commands, end).await;
        if matches!(reply, Ok(_) | Err(Failure::Server(_))) {
            open.activity.handle_answer();
        }
        match reply {
            Ok(reply) => Ok(reply),
            Err(error) => Err(self.handle_error(&open, error, end).await),
        }
    }

    /// Classifies the error of a call that was due by `end`, and leaves a server that does not serve.
    async fn handle_error(&self, open: &Arc<CommandConnection>, error: Failure, end: Instant) -> CallError {
        if let Some(outage) = outage_of(&error) {
            // The first reason stays.
            drop(open.outage.set(outage));
        }
        let error = match error {
            Failure::TimedOut => {
                CallError::Unknown(open.activity.silence(open.pipeline.has_answered_lately()))
            }
            other => call_error(&other),
        };
        if !matches!(error, CallError::Unknown(_)) || !open.pipeline.has_ended() {
            return error;
        }
        // Let the engine learn first that the connection has ended. Then the failure of this call says nothing about
        // the endpoint. After a pause of this process, `end` has passed.
        let end = end.max(Instant::now() + READING_TIME);
        let mut current = self.command_connection.clone();
        let is_other =
            |now: &Option<Arc<CommandConnection>>| !now.as_ref().is_some_and(|now| Arc::ptr_eq(now, open));
        drop(timeout_at(end, current.wait_for(is_other)).await);
        // If the client itself has closed the connection, report its reason.
        open.outage.get().cloned().map_or(error, CallError::Unknown)
    }

    /// The server that is connected, or else the endpoint.
    fn server_label(&self) -> String {
        self.server().unwrap_or_else(|| self.label.clone())
    }

    /// A setting of the server. `None` if this user may not read it.
    async fn setting(&self, name: &str, timeout_ms: u32) -> Option<String> {
        self.call(&["CONFIG", "GET", name], timeout_ms).await.ok()?.convert::<Vec<String>>().ok()?.pop()
    }

    /// The open connection. Waits if one is being set up.
    async fn wait_for_connection(&self, end: Instant) -> Result<Arc<CommandConnection>, CallError> {
        let current = self.command_connection.borrow().clone();
        if let Some(open) = current {
            return Ok(open);
        }
        let mut state = self.state.clone();
        let made = state.wait_for(|state| match state {
            Connection::Connecting => false,
            // A connection that has just ended is gone a moment before its state says so.
            Connection::Up { .. } => self.command_connection.borrow().is_some(),
            Connection::Down(_) => true,
        });
        let trouble = match timeout_at(end, made).await {
            Ok(Ok(state)) => match &*state {
                Connection::Down(trouble) => trouble.clone(),
                _ => closed(),
            },
            Ok(Err(_)) => closed(),
            Err(_) => Trouble::unanswered(),
        };
        let current = self.command_connection.borrow().clone();
        current.ok_or(CallError::Unknown(trouble))
    }
}

/// When a call that begins now times out.
fn deadline(timeout_ms: u32) -> Instant {
    Instant::now() + Duration::from_millis(timeout_ms.into())
}

impl Endpoint for RedisEndpoint {
    fn label(&self) -> &str {
        &self.label
    }

    fn server(&self) -> Option<String> {
        self.command_connection.borrow().as_ref().map(|open| open.location().label())
    }

    fn connection(&self) -> watch::Receiver<Connection> {
        self.state.clone()
    }

    fn run<'a>(
        &'a self,
        voter: &'a str,
        operations: &'a [Operation],
        timeout_ms: u32,
    ) -> BoxFuture<'a, Result<BatchReply, CallError>> {
        self.run_batch(voter, operations, timeout_ms).boxed()
    }

    fn batches(self: Arc<Self>) -> Option<Box<dyn Batches>> {
        Some(Box::new(InFlight::new(self)))
    }

    fn join<'a>(
        &'a self,
        request: &'a JoinRequest,
        timeout_ms: u32,
    ) -> BoxFuture<'a, Result<JoinReply, CallError>> {
        self.join_set(request, timeout_ms).boxed()
    }

    fn take_first_look(&self) -> Option<JoinReply> {
        self.look_of_greeting()
    }

    fn handle_silence(&self, silence: Silence) {
        self.silence.send_replace(silence);
    }

    fn close(&self) {
        self.refresh.iter().chain([&self.connect]).for_each(AbortOnDropHandle::abort);
    }

    fn listen(&self, client: ClientId) -> mpsc::Receiver<Notification> {
        notifications::listen(self.command_connection.clone(), self.space.wake_channel(client))
    }

    fn show<'a>(
        &'a self,
        names: &'a [LeaseName],
        timeout_ms: u32,
    ) -> BoxFuture<'a, Result<Vec<LockRecord>, CallError>> {
        self.show_locks(names, timeout_ms).boxed()
    }

    fn write(
        &self,
        key: String,
        text: String,
        ttl_ms: u64,
        timeout_ms: u32,
    ) -> BoxFuture<'_, Result<(), CallError>> {
        async move { self.write_key(&self.stored_key(&key), &text, ttl_ms, timeout_ms).await }.boxed()
    }

    fn read(&self, key: String, timeout_ms: u32) -> BoxFuture<'_, Result<Option<String>, CallError>> {
        let key = self.stored_key(&key);
        async move { Ok(self.call(&["GET", &key], timeout_ms).await?.into_string()) }.boxed()
    }

    fn storage_info(&self, timeout_ms: u32) -> BoxFuture<'_, Option<String>> {
        async move { self.call(&["INFO", "memory", "persistence"], timeout_ms).await.ok()?.into_string() }
            .boxed()
    }

    fn connect_listed(&self, list: &SetList) -> Vec<Vec<Arc<dyn AdminEndpoint>>> {
        let member = |index, tag, tags: [u32; 3]| -> Arc<dyn AdminEndpoint> {
            let address = self.dialer.address.listed(index, finder::slot_of(tag), tags.map(finder::slot_of));
            let login = self.dialer.login.clone().map(|login| Login { refusals: Arc::default(), ..login });
            let dialer = Dialer { address, login, ..self.dialer.clone() };
            let space = Space {
                namespace: format!("{}:{{{tag}}}", list.namespace(&self.namespace, index)),
                ..self.space
            };
            // All share the cluster, so that no set is looked for in another one than its directory.
            Arc::new(Self::start(
                dialer,
                self.namespace.clone(),
                space,
                self.library,
                &mut self.cluster.clone(),
            ))
        };
        let sets = list.sets().iter().enumerate().filter(|_| self.cluster.is_some());
        sets.map(|(index, &tags)| tags.map(|tag| member(index, tag, tags)).into()).collect()
    }

    fn reauthenticate(&self) -> BoxFuture<'_, Result<(), Arc<str>>> {
        async move {
            let open = self.command_connection.borrow().clone();
            match open {
                Some(open) => open.reauthenticate().await,
                // The next connection fetches new credentials.
                None => Ok(()),
            }
        }
        .boxed()
    }
}
