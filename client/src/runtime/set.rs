//! One set of a client, as its handles see it.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, Stream};
use leasehold_proto::engine::{
    Command, Engine, EngineParams, LeaseId, LeaseTerms, SessionState, ValidationId,
};
use leasehold_proto::membership::directory::SetList;
use leasehold_proto::membership::join::JoinRequest;
use leasehold_proto::membership::join::Loss;
use leasehold_proto::wire::operation::Reply;
use leasehold_proto::{ClientId, LeaseName, LockRecord};
use tokio::sync::{oneshot, watch};

use crate::config::Config;
use crate::endpoint::{AdminEndpoint, CallError, Endpoint};
use crate::error::{self, ConnectError, EndpointReason, EndpointReasons, ReasonKind};
use crate::runtime::common::Common;
use crate::runtime::driver::Driver;
use crate::runtime::forgetting::Disks;
use crate::runtime::inbox::{Inbox, Input, Validated};
use crate::runtime::metrics::{SetCounters, SetView};
use crate::runtime::registry::Registry;
use crate::runtime::reports::Reports;
use crate::runtime::shared_lease::SharedLease;
use crate::runtime::watchdog::Watchdog;
use crate::runtime::{exit, forgetting};
use crate::status::{EndpointState, EndpointStatus};
use crate::system::sync::lock;

/// A set's endpoints and leases, and the way to its engine. Its driver ends after the last handle and the last lease are dropped.
pub(crate) struct Set {
    pub(crate) common: Arc<Common>,
    endpoints: Vec<EndpointHandle>,
    pub(super) inbox: Arc<Inbox>,
    leases: Arc<Registry>,
    counters: Arc<SetCounters>,
    /// The last number assigned to a lease or a validation.
    serial: AtomicU64,
}

/// An endpoint, as handles see it.
struct EndpointHandle {
    server: Arc<dyn Endpoint>,
    session: watch::Receiver<SessionState>,
}

impl Set {
    /// Returns the state, and its driver to spawn. `list` is the one that has this set, if any.
    pub(super) fn new(
        common: &Arc<Common>,
        endpoints: Vec<Arc<dyn AdminEndpoint>>,
        list: Option<&SetList>,
    ) -> io::Result<(Arc<Self>, Driver)> {
        let endpoints: Vec<_> = endpoints.into_iter().map(|endpoint| endpoint as Arc<dyn Endpoint>).collect();
        let Common { config, counters, observer, tasks, .. } = &**common;
        let Config { limits, clock, random, .. } = config;
        let engine = Engine::new(
            clock.now(),
            clock.wall_us(),
            EngineParams {
                endpoints: endpoints.iter().map(|endpoint| endpoint.label().into()).collect(),
                ttl_ms_max: list.map_or(limits.ttl_ms_max, SetList::ttl_ms),
                failovers: config.failovers,
                request_timeout_ms: limits.request_timeout_ms,
                connect_timeout_ms: limits.connect_timeout_ms,
                // Tests of users look at endpoints in memory as soon as a lease is granted.
                asks_all: config.is_in_memory(),
                smoothing: config.smoothing,
                client: ClientId::new(random.bits()),
                seed: random.bits(),
            },
        )
        .creating(config.reader.creates_sets)
        .with_reader(Arc::clone(&config.reader));
        let engine = list.into_iter().cloned().fold(engine, Engine::listed_in);
        let inbox = Arc::new(Inbox::default());
        let leases = Arc::new(Registry::default());
        // Endpoints in memory may use a clock that a test advances, and their client runs on the user's runtime.
        let watchdog = (!config.is_in_memory())
            .then(|| Watchdog::start(Arc::clone(&leases), Arc::clone(&inbox)))
            .transpose()?;
        if !config.is_in_memory() {
            exit::await_releases_of(&inbox);
        }
        for (id, endpoint) in engine.quorum().ids().zip(&endpoints) {
            let mut connection = endpoint.connection();
            let inbox = Arc::clone(&inbox);
            tasks.spawn(async move {
                loop {
                    let state = connection.borrow_and_update().clone();
                    if inbox.push(Input::Connection(id, state)).is_err()
                        || connection.changed().await.is_err()
                    {
                        return;
                    }
                }
            });
        }
        let (senders, receivers): (Vec<_>, Vec<_>) =
            endpoints.iter().map(|_| watch::channel(SessionState::Connecting)).unzip();
        let handle = |(server, session): (&Arc<dyn Endpoint>, _)| EndpointHandle {
            server: Arc::clone(server),
            session,
        };
        let handles: Vec<_> = endpoints.iter().zip(receivers).map(handle).collect();
        // A listed set is in its directory's cluster, and needs no operator.
        let disks = (list.is_none() && !config.has_chosen_creation)
            .then(|| Arc::new(Disks::new(handles.len(), &config.reader)));
        for EndpointHandle { server, session } in &handles {
            let (server, timeout_ms) = (Arc::downgrade(server), limits.request_timeout_ms);
            tasks.spawn(forgetting::check(server, session.clone(), disks.clone(), timeout_ms));
        }
        let of_set = Arc::new(SetCounters::new(endpoints.len()));
        let driver = {
            // The driver's timer belongs to its runtime.
            let _runtime = tasks.enter();
            Driver::new(
                engine,
                config,
                Arc::clone(&inbox),
                Arc::clone(&leases),
                watchdog,
                endpoints.into_iter().zip(senders).collect(),
                Reports::new(Arc::clone(counters), Arc::clone(&of_set), observer.clone()),
            )
        };
        let set = Self {
            common: Arc::clone(common),
            endpoints: handles,
            inbox,
            leases,
            counters: of_set,
            serial: AtomicU64::new(0),
        };
        Ok((Arc::new(set), driver))
    }

    pub(super) fn first_endpoint(&self) -> &dyn Endpoint {
        &*self.endpoints[0].server
    }

    /// A number that no other lease or validation of this set has.
    pub(crate) fn next_serial(&self) -> u64 {
        self.serial.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Requests a lease. The returned state will contain the outcome.
    pub(crate) fn submit(&self, terms: LeaseTerms) -> Arc<SharedLease> {
        let id = LeaseId(self.next_serial());
        let lease = Arc::new(SharedLease::new(id, terms.name.clone(), self.common.now()));
        self.leases.insert(Arc::clone(&lease));
        if !self.command(Command::Acquire(id, Box::new(terms))) {
            self.leases.remove(id);
            lease.abandon_acquisition();
        }
        lease
    }

    /// Sends a command to the engine. Returns `false` if the driver has ended, or belongs to the parent process.
    pub(crate) fn command(&self, command: Command) -> bool {
        !self.common.is_forked() && self.inbox.push(Input::Command(command)).is_ok()
    }

    /// Ends this delay of the process's exit once the releases that were requested so far are answered.
    pub(crate) fn end_after_releases(&self, delay: exit::Delay) {
        // If the driver has ended, nothing is left to release.
        drop(self.inbox.push(Input::WhenReleased(Box::new(delay))));
    }

    /// Sends a message to the driver, and waits for the reply. `None` if the driver has ended.
    pub(crate) async fn ask<T>(&self, input: impl FnOnce(oneshot::Sender<T>) -> Input) -> Option<T> {
        let (sender, answer) = oneshot::channel();
        self.inbox.push(input(sender)).ok()?;
        answer.await.ok()
    }

    /// Asks every endpoint whether something is true. Without a majority for yes, `Err` holds all replies.
    pub(crate) async fn validate(&self, command: impl FnOnce(ValidationId) -> Command) -> Validated {
        let id = ValidationId(self.next_serial());
        let command = command(id);
        self.ask(|outcome| Input::Validate(id, command, outcome)).await.unwrap_or_else(|| Err(Vec::new()))
    }

    /// This client's lease that has the locks of this name, as far as a quick check can tell.
    pub(crate) fn blocking(&self, name: &LeaseName) -> Option<Arc<SharedLease>> {
        self.leases.blocking(name)
    }

    /// Each endpoint, in order.
    pub(crate) fn servers(&self) -> impl Iterator<Item = Arc<dyn Endpoint>> {
        self.endpoints.iter().map(|endpoint| Arc::clone(&endpoint.server))
    }

    /// Writes a text that expires to the endpoint with this index, or to all, in the background. Failures do not matter,
    /// because readers ask a majority.
    pub(crate) fn write_to(&self, only: Option<usize>, key: &str, text: &str, ttl_ms: u64) {
        let timeout_ms = self.common.config.limits.request_timeout_ms;
        for (_, server) in
            self.servers().enumerate().filter(|(index, _)| only.is_none_or(|only| only == *index))
        {
            let (key, text) = (key.to_owned(), text.to_owned());
            self.common.tasks.spawn(async move { server.write(key, text, ttl_ms, timeout_ms).await });
        }
    }

    /// Reads a text from one endpoint. `None` if it has none, or does not answer.
    pub(crate) async fn read(&self, server: Arc<dyn Endpoint>, key: &str) -> Option<String> {
        let (key, timeout_ms) = (key.to_owned(), self.common.config.limits.request_timeout_ms);
        // In a task, because a call must run to its end even if nobody waits for it.
        self.common.tasks.spawn(async move { server.read(key, timeout_ms).await }).await.ok()?.ok()?
    }

    /// Reads a text from the endpoints with these indices. Returns an entry for every endpoint.
    pub(crate) async fn read_from(&self, indices: &[usize], key: &str) -> Vec<Option<String>> {
        let read = async |(index, server)| {
            if indices.contains(&index) { self.read(server, key).await } else { None }
        };
        join_all(self.servers().enumerate().map(read)).await
    }

    /// Reads each endpoint's record of a name. Yields the endpoint's place, and its record or why it cannot tell, in
    /// the order of the replies.
    pub(crate) fn show(
        &self,
        name: &LeaseName,
    ) -> impl Stream<Item = (usize, Result<LockRecord, (ReasonKind, String)>)> + use<> {
        let timeout_ms = self.common.config.limits.request_timeout_ms;
        let connect_timeout_ms = self.common.config.limits.connect_timeout_ms;
        let connect_timeout = Duration::from_millis(connect_timeout_ms.into());
        let show = |(place, endpoint): (usize, &EndpointHandle)| {
            let (server, mut session) = (Arc::clone(&endpoint.server), endpoint.session.clone());
            let (clock, names) = (self.common.config.clock.clone(), [name.clone()]);
            let reader = Arc::clone(&self.common.config.reader);
            // In a task, because a call must run to its end even if nobody waits for it.
            let reply = self.common.tasks.spawn(async move {
                // A lazy client may be asked before its first connection.
                let first_answer = session.wait_for(|state| !matches!(state, SessionState::Connecting));
                drop(tokio::time::timeout(connect_timeout, first_answer).await);
                let state = EndpointState::new(&session.borrow(), clock.now(), &reader);
                let mut votes = match state {
                    EndpointState::Ready => true,
                    EndpointState::Quarantined { .. } => false,
                    _ => return Err(state.describe()),
                };
                let failed = |error: CallError| (ReasonKind::of_error(&error), error.worded(&reader));
                let connection = server.connection().borrow().clone();
                let mut records = server.show(&names, timeout_ms).await;
                if records.is_err() && *server.connection().borrow() != connection {
                    // The connection has closed, perhaps because the server has restarted.
                    let look = server.join(&JoinRequest::Look, connect_timeout_ms).await.map_err(failed)?;
                    votes &= look.voter.is_some() && look.quarantine.is_none();
                    records = server.show(&names, timeout_ms).await;
                }
                let mut records = records.map_err(failed)?;
                // An endpoint in quarantine may have forgotten the lock.
                records
                    .pop()
                    .filter(|record| votes || record.exists())
                    .ok_or_else(|| EndpointState::new(&session.borrow(), clock.now(), &reader).describe())
            });
            reply.map(move |reply| {
                (place, reply.unwrap_or_else(|error| Err((ReasonKind::Unanswered, error.to_string()))))
            })
        };
        self.endpoints.iter().enumerate().map(show).collect::<FuturesUnordered<_>>()
    }

    /// How many endpoints make a majority. The set may have more or fewer members than this client lists.
    pub(crate) fn majority(&self) -> usize {
        usize::try_from(self.counters.majority.load(Ordering::Relaxed)).unwrap_or(usize::MAX)
    }

    /// Asks an endpoint when it may last have forgotten the start of a job. `None` if it does not tell.
    pub(crate) async fn last_loss(&self, index: usize) -> Option<Loss> {
        let (server, timeout_ms) =
            (Arc::clone(&self.endpoints[index].server), self.common.config.limits.request_timeout_ms);
        // In a task, because a call must run to its end even if nobody waits for it.
        let look = self.common.tasks.spawn(async move { server.join(&JoinRequest::Look, timeout_ms).await });
        look.await.ok()?.ok()?.last_loss
    }

    /// Describes each endpoint's reply. `None` means that the others had decided before it replied, and a
    /// missing entry that it was not asked.
    pub(crate) fn reasons(&self, replies: &[Option<Reply>]) -> EndpointReasons {
        let reason = |(index, endpoint): (usize, &EndpointHandle)| {
            let reason = match (replies.get(index), endpoint.state(&self.common.config)) {
                // The state also contains the reason, or the remedy.
                (Some(Some(Reply::Quarantined { .. })), state @ EndpointState::Quarantined { .. })
                | (
                    Some(Some(Reply::NotSent(_))),
                    state @ (EndpointState::Unreachable { .. }
                    | EndpointState::Waiting { .. }
                    | EndpointState::Refused { .. }),
                ) => state.describe(),
                // The request has waited for the admission.
                (Some(Some(reply @ Reply::NotSent(_))), EndpointState::Connecting) => {
                    (ReasonKind::Waiting, error::describe(reply).1)
                }
                (Some(Some(reply @ Reply::NotSent(_))), EndpointState::Quarantined { .. }) => {
                    (ReasonKind::Quarantined, error::describe(reply).1)
                }
                (Some(Some(reply)), _) => error::describe(reply),
                (Some(None), _) => (ReasonKind::Works, "not waited for: the others had decided".to_owned()),
                (None, state) => state.describe(),
            };
            EndpointReason::new(endpoint.server.label(), reason)
        };
        EndpointReasons(self.endpoints.iter().enumerate().map(reason).collect())
    }

    /// Waits for the reasons of quarantines that these replies are the first to show. That takes one more round trip.
    pub(crate) async fn learn_reasons(&self, replies: &[Option<Reply>]) {
        let is_news = |(endpoint, reply): (&EndpointHandle, &Option<Reply>)| {
            let Some(Reply::Quarantined { left_ms }) = *reply else { return None };
            let limit =
                Duration::from_millis(left_ms.min(self.common.config.limits.request_timeout_ms.into()));
            let (mut session, now) = (endpoint.session.clone(), self.common.now());
            let is_told = move |state: &SessionState| !matches!(state, SessionState::Member { quarantined_until, .. } if *quarantined_until <= now);
            let is_known = is_told(&session.borrow());
            // In a task, because the caller's runtime may have no timers.
            let told = async move { drop(tokio::time::timeout(limit, session.wait_for(is_told)).await) };
            (!is_known).then(|| self.common.tasks.spawn(told))
        };
        join_all(self.endpoints.iter().zip(replies).filter_map(is_news)).await;
    }

    /// Whether so many endpoints need an operator that the others are no majority.
    pub(crate) fn needs_operator(&self) -> bool {
        let others = self.endpoints.iter().filter(|endpoint| !endpoint.session.borrow().needs_operator());
        !self.common.is_forked() && others.count() < self.majority()
    }

    pub(crate) fn is_denied(&self) -> bool {
        !self.common.is_forked() && self.counters.is_denied.load(Ordering::Relaxed)
    }

    /// Whether attempts keep finding too few votes. One or two may, on a busy machine.
    pub(crate) fn keeps_missing_quorums(&self) -> bool {
        self.counters.missed_quorums.load(Ordering::Relaxed) >= 3
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        let SetCounters { creation_warning, list_warning, job_warning, .. } = &*self.counters;
        let of_list = lock(list_warning).clone();
        [creation_warning.get().cloned(), of_list, job_warning.get().cloned()].into_iter().flatten().collect()
    }

    /// The endpoints in certain states, with their states as reasons.
    pub(crate) fn endpoints_where(&self, is_listed: impl Fn(&EndpointState) -> bool) -> EndpointReasons {
        let listed = self.status().into_iter().filter(|status| is_listed(&status.state));
        let reason = |EndpointStatus { label, state }| EndpointReason::new(&label, state.describe());
        EndpointReasons(listed.map(reason).collect())
    }

    /// Asks whether a majority votes. An idle client would notice neither a flush nor a declaration.
    pub(crate) async fn has_voting_majority(&self) -> bool {
        self.validate(Command::IsVoting).await.is_ok() && self.has_ready_majority()
    }

    /// Whether a majority votes, by the latest answers.
    pub(crate) fn has_ready_majority(&self) -> bool {
        self.endpoints_where(|state| *state == EndpointState::Ready).0.len() >= self.majority()
    }

    /// Waits until every endpoint votes.
    pub(crate) async fn all_vote(&self) {
        while let Some(endpoint) =
            self.endpoints.iter().find(|endpoint| endpoint.state(&self.common.config) != EndpointState::Ready)
        {
            let mut session = endpoint.session.clone();
            let quarantined_until = match &*session.borrow_and_update() {
                SessionState::Member { quarantined_until, .. } => Some(*quarantined_until),
                _ => None,
            };
            tokio::select! {
                // The sender lives as long as this client.
                _ = session.changed() => {}
                () = self.common.config.clock.sleep_until(quarantined_until.unwrap_or_default()), if quarantined_until.is_some() => {}
            }
        }
    }

    pub(crate) fn status(&self) -> Vec<EndpointStatus> {
        let status = |endpoint: &EndpointHandle| EndpointStatus {
            label: endpoint.server.label().to_owned(),
            state: if self.common.is_forked() {
                EndpointState::Unreachable { reason: ConnectError::Forked.to_string(), is_slow: false }
            } else {
                endpoint.state(&self.common.config)
            },
        };
        self.endpoints.iter().map(status).collect()
    }

    pub(super) fn view(&self, lacks_permit: bool) -> SetView {
        SetView { counters: Arc::clone(&self.counters), endpoints: self.status(), lacks_permit }
    }

    /// How many endpoints are on the same server as another.
    pub(super) fn sharing(&self) -> u64 {
        let connected = self.endpoints.iter().filter(|_| !self.common.is_forked());
        let servers: Vec<String> = connected.filter_map(|endpoint| endpoint.server.server()).collect();
        let is_shared = |server: &&String| servers.iter().filter(|other| other == server).count() > 1;
        servers.iter().filter(is_shared).count() as u64
    }

    /// Authenticates all connections again. Returns the endpoints where this failed.
    pub(crate) async fn reauthenticate(&self) -> EndpointReasons {
        let reauthenticate = |endpoint: &EndpointHandle| {
            let server = Arc::clone(&endpoint.server);
            let task = self.common.tasks.spawn(async move { server.reauthenticate().await });
            task.map(|outcome| outcome.unwrap_or_else(|error| Err(error.to_string().into())))
        };
        let outcomes = join_all(self.endpoints.iter().map(reauthenticate)).await;
        let failed = self.endpoints.iter().zip(outcomes).filter_map(|(endpoint, outcome)| {
            let reason = outcome.err()?.to_string();
            Some(EndpointReason::new(endpoint.server.label(), (ReasonKind::Refused, reason)))
        });
        EndpointReasons(failed.collect())
    }

    /// Stops granting leases, and tells holders.
    pub(crate) fn close(&self) {
        self.command(Command::Close);
        self.leases.all().iter().for_each(|lease| lease.notify());
    }

    /// Ends the driver and the connections, although handles remain.
    pub(crate) fn disconnect(&self) {
        self.leases.all().iter().for_each(|lease| lease.notify());
        // The driver may have ended already.
        let _ = self.inbox.push(Input::End);
        self.endpoints.iter().for_each(|endpoint| endpoint.server.close());
    }
}

impl EndpointHandle {
    fn state(&self, config: &Config) -> EndpointState {
        EndpointState::new(&self.session.borrow(), config.clock.now(), &config.reader)
    }
}

impl Drop for Set {
    fn drop(&mut self) {
        if self.common.is_forked() {
            return;
        }
        if *self.serial.get_mut() == 0 {
            // There is nothing to release. On a thread that is busy with dials, the driver's turn can take seconds.
            self.disconnect();
        } else {
            // The driver may have ended already.
            let _ = self.inbox.push(Input::End);
        }
    }
}
