//! The process around a store: its clock, its connections, and its faults.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_proto::engine::Notification;
use leasehold_proto::membership::join::{JoinReply, JoinRequest};
use leasehold_proto::server::store::{Data, Role, Store, Value};
use leasehold_proto::{ClientId, LeaseName, Moment, OwnerId, Space};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Notify, mpsc, watch};

use crate::endpoint::{CallError, Connection};
use crate::system::clock::Clock;
use crate::system::random::RandomSource;
use crate::system::sync::lock;

/// An endpoint in memory, with methods for tests to act as an operator, another program, or a fault. Clones
/// refer to the same server.
///
/// Every change lasts until it is reverted.
#[derive(Clone)]
pub struct MemoryServer {
    pub(super) label: String,
    pub(super) process: Arc<Mutex<ServerProcess>>,
    links: Arc<Mutex<Links>>,
    stop: Arc<Stop>,
    pub(super) clock: Clock,
    random: RandomSource,
}

/// The connections of all clients. Each has its own channel, because the order in which one channel wakes its
/// receivers does not follow from the seed.
struct Links {
    connection: Connection,
    clients: Vec<watch::Sender<Connection>>,
}

/// Whether a server is stopped.
#[derive(Default)]
struct Stop {
    stopped: AtomicBool,
    resumed: Notify,
}

/// The state of a server at one moment. A server can be restarted with its data.
#[derive(Clone)]
pub struct Snapshot(Store);

/// The process behind a server's address.
pub(super) struct ServerProcess {
    pub(super) store: Store,
    clock: ServerClock,
    /// The number of the latest connection.
    epoch: u64,
    /// The latest incarnation of the store.
    incarnation: u64,
    /// The spaces in which this server was declared new. `None` once it may have forgotten votes.
    declared_new: Option<BTreeSet<Space>>,
    /// The network between clients and this server.
    network: Network,
    /// The reason for refusing all calls, if set.
    refusal: Option<Arc<str>>,
    /// Clients that listen for hand-overs.
    listeners: BTreeMap<ClientId, mpsc::Sender<Notification>>,
}

/// The number of unread notifications for each client. Further ones are lost, as on a broken connection.
const NOTIFICATIONS_LEN_MAX: usize = 4_096;

/// A clock with its own rate, which can be stepped.
struct ServerClock {
    clock: Clock,
    /// When the clock or its rate was last set, and the reading at that moment.
    set_at: Moment,
    set_us: u64,
    rate_ppm: i32,
}

#[derive(Clone, Default)]
struct Network {
    /// The shortest and the longest round trip, in microseconds.
    latency_us: (u64, u64),
    requests_lost_percent: u8,
    answers_lost_percent: u8,
}

/// What happens to one call on the network.
pub(super) struct Passage {
    pub(super) there: Duration,
    pub(super) back: Duration,
    pub(super) request_lost: bool,
    pub(super) answer_lost: bool,
    /// The server process that the call was sent to.
    pub(super) incarnation: u64,
}

impl Passage {
    /// Whether the call completes at once.
    pub(super) const fn is_immediate(&self) -> bool {
        self.there.is_zero() && self.back.is_zero() && !self.request_lost && !self.answer_lost
    }
}

impl ServerClock {
    fn now_us(&self) -> u64 {
        let elapsed_us = self.clock.now().ns_since(self.set_at) / 1_000;
        let gained_us = i128::from(elapsed_us) * i128::from(self.rate_ppm) / 1_000_000;
        let gained_us = i64::try_from(gained_us).unwrap_or(i64::MAX);
        self.set_us.saturating_add(elapsed_us).saturating_add_signed(gained_us)
    }

    fn set(&mut self, now_us: u64, rate_ppm: i32) {
        self.set_at = self.clock.now();
        self.set_us = now_us;
        self.rate_ppm = rate_ppm;
    }
}

impl ServerProcess {
    fn new(index: usize, clock: &Clock) -> Self {
        // Unique among the servers of a set, for 2^48 restarts.
        let incarnation = ((index as u64) << 48) + 1;
        let set_at = clock.now();
        let set_us = clock.wall_us();
        Self {
            store: Store::new(incarnation),
            clock: ServerClock { clock: clock.clone(), set_at, set_us, rate_ppm: 0 },
            epoch: 0,
            incarnation,
            declared_new: Some(BTreeSet::new()),
            network: Network::default(),
            refusal: None,
            listeners: BTreeMap::new(),
        }
    }

    /// The reading of the server's clock.
    pub(super) fn now_us(&self) -> u64 {
        self.clock.now_us()
    }

    pub(super) const fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// Runs a call, unless the server refuses all calls.
    pub(super) fn execute<T>(
        &mut self,
        act: impl FnOnce(&mut Self) -> Result<T, Arc<str>>,
    ) -> Result<T, CallError> {
        match &self.refusal {
            Some(reason) => Err(CallError::refusal(reason)),
            None => {
                let outcome = act(self);
                self.ring();
                outcome.map_err(|reason| CallError::refusal(&reason))
            }
        }
    }

    /// Registers a client for hand-overs. It receives them while it is connected.
    pub(super) fn listen(&mut self, client: ClientId, connected: bool) -> mpsc::Receiver<Notification> {
        let (sender, receiver) = mpsc::channel(NOTIFICATIONS_LEN_MAX);
        if connected {
            self.store.listen(client);
            // An empty channel has room for one message.
            let _ = sender.try_send(Notification::Connected);
        }
        self.listeners.insert(client, sender);
        receiver
    }

    /// Reconnects all listeners.
    fn connect_listeners(&mut self) {
        self.listeners.retain(|_, listener| !listener.is_closed());
        for (client, listener) in &self.listeners {
            self.store.listen(*client);
            // If the channel is full, the client already has something to read.
            drop(listener.try_send(Notification::Connected));
        }
    }

    /// Disconnects all listeners. They miss every notification until they are reconnected.
    fn disconnect_listeners(&mut self) {
        for (client, listener) in &self.listeners {
            self.store.stop_listening(*client);
            drop(listener.try_send(Notification::Disconnected));
        }
    }

    /// Notifies waiting clients, and removes those that no longer listen.
    fn ring(&mut self) {
        while let Some((client, notification)) = self.store.poll_notification() {
            let said = self.listeners.get(&client).map(|listener| listener.try_send(notification));
            if matches!(said, None | Some(Err(TrySendError::Closed(_)))) {
                self.listeners.remove(&client);
                self.store.stop_listening(client);
            }
        }
    }

    /// Handles a membership request. A server that was never restarted or flushed has forgotten no votes, so
    /// it is declared new first.
    pub(super) fn join(&mut self, space: &Space, request: &JoinRequest) -> Result<JoinReply, Arc<str>> {
        let now_us = self.now_us();
        if self.declared_new.as_mut().is_some_and(|spaces| spaces.insert(space.clone())) {
            self.store.join(space, &JoinRequest::DeclareNew, now_us)?;
        }
        self.store.join(space, request, now_us)
    }

    fn next_epoch(&mut self) -> u64 {
        self.epoch += 1;
        self.epoch
    }
}

impl MemoryServer {
    pub(super) fn start(index: usize, clock: &Clock, random: &RandomSource) -> Self {
        Self {
            label: format!("memory:{index}"),
            process: Arc::new(Mutex::new(ServerProcess::new(index, clock))),
            links: Arc::new(Mutex::new(Links {
                connection: Connection::Up { epoch: 0 },
                clients: Vec::new(),
            })),
            stop: Arc::default(),
            clock: clock.clone(),
            random: random.clone(),
        }
    }

    /// Opens a client's connection.
    pub(super) fn link(&self) -> watch::Receiver<Connection> {
        let mut links = lock(&self.links);
        links.clients.retain(|client| !client.is_closed());
        let (client, receiver) = watch::channel(links.connection.clone());
        links.clients.push(client);
        receiver
    }

    fn set_connection(&self, change: impl FnOnce(&Connection) -> Connection) {
        let mut links = lock(&self.links);
        links.connection = change(&links.connection);
        for client in &links.clients {
            client.send_replace(links.connection.clone());
        }
    }

    pub(super) fn is_connected(&self) -> bool {
        matches!(lock(&self.links).connection, Connection::Up { .. })
    }

    pub(super) fn is_hung(&self) -> bool {
        self.stop.stopped.load(Ordering::Acquire)
    }

    /// Waits until the server is not stopped.
    pub(super) async fn resumed(&self) {
        loop {
            let mut resumed = std::pin::pin!(self.stop.resumed.notified());
            resumed.as_mut().enable();
            if !self.is_hung() {
                return;
            }
            resumed.await;
        }
    }

    /// Draws the latency and the losses for a call that is sent now.
    pub(super) fn passage(&self) -> Passage {
        let process = lock(&self.process);
        let Network { latency_us, requests_lost_percent, answers_lost_percent } = process.network;
        let happens = |percent: u8| percent > 0 && self.random.between(1, 100) <= percent.into();
        let latency_us = self.random.between(latency_us.0, latency_us.1);
        let there = Duration::from_micros(latency_us / 2);
        Passage {
            there,
            back: Duration::from_micros(latency_us) - there,
            request_lost: happens(requests_lost_percent),
            answer_lost: happens(answers_lost_percent),
            incarnation: process.incarnation,
        }
    }

    /// Whether the server has a lock for this name, in any namespace.
    #[must_use]
    pub fn has_lock(&self, name: &str) -> bool {
        let process = lock(&self.process);
        let (store, now_us) = (&process.store, process.now_us());
        LeaseName::from_text(name).is_ok_and(|name| {
            store
                .spaces()
                .any(|space| store.show(space, std::slice::from_ref(&name), now_us)[0].lock.is_some())
        })
    }

    /// Gives each lock for this name to another owner, until `ttl` has passed. Its holder loses the lease at its next renewal, if
    /// that happens on a majority. A `ttl` of zero frees the name, which a holder's renewal undoes.
    pub fn take_over(&self, name: &str, ttl: Duration) {
        let (mut process, Ok(name)) = (lock(&self.process), LeaseName::from_text(name)) else { return };
        let (now_us, ttl_us) = (process.now_us() / 1_000 * 1_000, ttl.as_millis().saturating_mul(1_000));
        for space in Vec::from_iter(process.store.spaces().cloned()) {
            let (key, Some(votes)) = (space.lock_key(&name), process.store.votes_mut(&space)) else {
                continue;
            };
            match votes.locks.get(&key, now_us) {
                Some((&(_, fence), _)) if ttl_us > 0 => {
                    votes.locks.set(
                        &key,
                        (OwnerId::new(0), fence),
                        now_us.saturating_add(ttl_us.try_into().unwrap_or(u64::MAX)),
                    );
                }
                _ => votes.locks.remove(&key),
            }
        }
    }

    // Changes by other programs.

    /// `SET key value NX PX ttl`, as a program without leases takes a lock. Returns whether the key was set.
    /// No key is a lease's lock: see [`has_lock`](Self::has_lock).
    #[must_use]
    pub fn set_nx_px(&self, key: &str, value: &str, ttl: Duration) -> bool {
        let free = self.get(key).is_none();
        if free {
            self.set(key, value, Some(ttl));
        }
        free
    }

    /// `SET key value`, with `PX ttl` if a TTL is given. Replaces any value.
    pub fn set(&self, key: &str, value: &str, ttl: Option<Duration>) {
        let mut process = lock(&self.process);
        let now_us = process.now_us();
        let ttl_ms = ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX));
        process.store.set(key, Value::Text(value.to_owned()), ttl_ms, now_us);
    }

    /// `GET key`.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<String> {
        let process = lock(&self.process);
        process.store.get(key, process.now_us()).map(|(value, _)| value.to_string())
    }

    /// `GETDEL key`. Returns the deleted value.
    pub fn del(&self, key: &str) -> Option<String> {
        let mut process = lock(&self.process);
        let now_us = process.now_us();
        process.store.del(key, now_us).map(|value| value.to_string())
    }

    /// All existing keys, in order.
    #[must_use]
    pub fn keys(&self) -> Vec<String> {
        let process = lock(&self.process);
        process.store.iter(process.now_us()).map(|(key, _, _)| key.to_owned()).collect()
    }

    // Network faults.

    /// Sets the range of round-trip times for future calls. Half of each round trip passes before the server
    /// acts. The default is zero.
    ///
    /// Calls from one client to one server stay in order, as on a real connection.
    pub fn set_latency(&self, latency: RangeInclusive<Duration>) {
        let us = |time: &Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        lock(&self.process).network.latency_us = (us(latency.start()), us(latency.end()));
    }

    /// Loses this percentage of requests before they arrive. The server does not run them, and the client
    /// gets no reply.
    pub fn lose_requests(&self, percent: u8) {
        lock(&self.process).network.requests_lost_percent = percent;
    }

    /// Loses this percentage of replies. The server has run these calls, but the client gets no reply.
    pub fn lose_answers(&self, percent: u8) {
        lock(&self.process).network.answers_lost_percent = percent;
    }

    /// Breaks all client connections. Calls that were already sent may still run.
    pub fn disconnect(&self) {
        lock(&self.process).disconnect_listeners();
        self.set_connection(|_| Connection::Down("disconnected".into()));
    }

    /// Lets clients connect again.
    pub fn reconnect(&self) {
        let epoch = {
            let mut process = lock(&self.process);
            process.connect_listeners();
            process.next_epoch()
        };
        self.set_connection(|_| Connection::Up { epoch });
    }

    // Process faults.

    /// Stops the server like `SIGSTOP`: connections stay open, but nothing is answered. Calls sent before or
    /// during the stop run when the server resumes.
    pub fn hang(&self) {
        self.stop.stopped.store(true, Ordering::Release);
    }

    /// Resumes a stopped server.
    pub fn resume(&self) {
        self.stop.stopped.store(false, Ordering::Release);
        self.stop.resumed.notify_waiters();
    }

    /// Refuses all calls with this error, like a server that is out of memory, loading its data, or
    /// read-only. Refused calls have no effect.
    pub fn refuse(&self, reason: &str) {
        lock(&self.process).refusal = Some(reason.into());
    }

    /// Accepts calls again after [`refuse`](Self::refuse).
    pub fn accept(&self) {
        lock(&self.process).refusal = None;
    }

    /// Restarts the server with all its data. It cannot know that the data is complete, so it votes only after it has caught
    /// up with both other servers, or after a quarantine.
    pub fn restart(&self) {
        self.restart_as(Store::restart);
    }

    /// Restarts the server without its data. It forgets all votes, and returns as after [`restart`](Self::restart).
    pub fn restart_empty(&self) {
        self.restart_as(Store::restart_empty);
    }

    /// Restarts the server with the data of a snapshot. It forgets all later votes, and returns as after
    /// [`restart`](Self::restart).
    pub fn restart_from(&self, earlier: &Snapshot) {
        self.restart_as(|store, incarnation| store.restart_from(&earlier.0, incarnation));
    }

    /// Copies the current state.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        Snapshot(lock(&self.process).store.clone())
    }

    /// `FLUSHALL`. Like a real server, this one keeps its locks and its jobs' starts in memory, and goes on voting.
    pub fn flush(&self) {
        let mut process = lock(&self.process);
        process.store.flush();
        process.declared_new = None;
    }

    /// Replaces the data of the running server by that of a snapshot, like `SWAPDB` or a restored backup. The
    /// server goes into quarantine if it has changed its membership key since.
    pub fn replace_data(&self, earlier: &Snapshot) {
        let mut process = lock(&self.process);
        process.store.swap_data(&mut Data::of(&earlier.0));
        process.declared_new = None;
    }

    /// Attaches or detaches a replica. A server with a replica votes only in a set that is made for failovers.
    pub fn set_replicated(&self, has_replica: bool) {
        let role = if has_replica { Role::MasterWithReplicas } else { Role::Master };
        lock(&self.process).store.set_role(role);
    }

    /// Evicts a key, as a server with full memory does. That frees no lock.
    pub fn evict(&self, key: &str) {
        let mut process = lock(&self.process);
        let now_us = process.now_us();
        process.store.evict(key, now_us);
        process.declared_new = None;
    }

    /// Replaces the server process. Calls on their way to the old one are lost.
    fn restart_as(&self, restart: impl FnOnce(&mut Store, u64)) {
        let next = {
            let mut process = lock(&self.process);
            process.incarnation += 1;
            let incarnation = process.incarnation;
            restart(&mut process.store, incarnation);
            process.declared_new = None;
            if self.is_connected() {
                process.connect_listeners();
            }
            process.next_epoch()
        };
        self.resume();
        self.set_connection(|connection| match connection {
            Connection::Up { .. } => Connection::Up { epoch: next },
            other => other.clone(),
        });
    }

    // Clock faults.

    /// Steps the clock forwards, or backwards if negative. Locks and keys expire correspondingly earlier or later.
    pub fn step_clock(&self, step_ms: i64) {
        let mut process = lock(&self.process);
        let now_us = process.now_us();
        process.store.expire(now_us);
        let rate_ppm = process.clock.rate_ppm;
        process.clock.set(now_us.saturating_add_signed(step_ms.saturating_mul(1_000)), rate_ppm);
    }

    /// Makes the clock run too fast by this many parts per million, or too slow if negative.
    pub fn run_clock(&self, rate_ppm: i32) {
        let clock = &mut lock(&self.process).clock;
        clock.set(clock.now_us(), rate_ppm);
    }
}

impl fmt::Debug for MemoryServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryServer").field("label", &self.label).finish_non_exhaustive()
    }
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Snapshot").finish_non_exhaustive()
    }
}
