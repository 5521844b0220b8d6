//! The driver: the one task of each engine. It passes inputs to the engine and carries out its outputs. It
//! holds no protocol state. A caller that has gone needs no reply, so failed sends are ignored.

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, Location, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use leasehold_proto::advice::Action;
use leasehold_proto::engine::{
    Answer, Ask, Call, CallId, Command, DirectoryEvent, Engine, Event, LeaseId, Refusal, SessionState,
    ValidationId,
};
use leasehold_proto::membership::MembershipError;
use leasehold_proto::trouble::Kind;
use leasehold_proto::{AttemptFailure, EndpointId, JoinRequest, LeaseEvent, LossReason, Moment};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, Sleep, sleep, sleep_until};

use crate::config::Config;
use crate::endpoint::{Batch, Batches, CallError, Endpoint, READING_TIME};
use crate::runtime::descriptions::{Description, Descriptions};
use crate::runtime::inbox::{Inbox, Input, Validated};
use crate::runtime::metrics::Outcome;
use crate::runtime::registry::Registry;
use crate::runtime::reports::Reports;
use crate::runtime::shared_lease::SharedLease;
use crate::runtime::shutdown::{self, Shutdown};
use crate::runtime::watchdog::Watchdog;
use crate::runtime::{forgetting, outage};
use crate::status::EndpointState;
use crate::system::clock::Clock;
use crate::system::random::RandomSource;
use crate::system::sync::lock;

/// How many passes one poll makes before it yields to other tasks.
const PASSES_MAX: u32 = 4;

/// The timeout for telling an endpoint who this client is. No lease depends on it.
const DESCRIPTION_TIMEOUT_MS: u32 = 1_000;

/// A timer that fires this late means that the process was paused.
const PAUSE_NS_MIN: u64 = 10_000_000;

/// Drives one engine. Completes when the last handle is dropped and every lease is released.
pub(crate) struct Driver {
    engine: Engine,
    clock: Clock,
    random: RandomSource,
    inbox: Arc<Inbox>,
    /// The buffer for inputs from the inbox. Empty between polls.
    inputs: Vec<Input>,
    endpoints: Vec<Arc<dyn Endpoint>>,
    batches: Vec<(EndpointId, Box<dyn Batches>)>,
    /// All other calls in flight.
    calls: FuturesUnordered<BoxFuture<'static, (EndpointId, CallId, Moment, Answer)>>,
    leases: Arc<Registry>,
    /// Notifies holders if this task is blocked. `None` for endpoints in memory.
    watchdog: Option<Watchdog>,
    validations: HashMap<ValidationId, oneshot::Sender<Validated>>,
    /// Callers waiting for a majority of endpoints to connect.
    connecting: Vec<oneshot::Sender<bool>>,
    shutdown: Shutdown,
    /// Values to drop when no release is pending.
    releasing: Vec<Box<dyn Send>>,
    sessions: Vec<watch::Sender<SessionState>>,
    /// The last logged state of each endpoint.
    logged: Vec<&'static str>,
    reports: Reports,
    descriptions: Descriptions,
    /// Gets what the engine tells of listed sets.
    pub(crate) on_directory: Box<dyn FnMut(DirectoryEvent) + Send>,
    timer: Pin<Box<Sleep>>,
    /// When the timer fires.
    timer_at: Option<Moment>,
    is_ending: bool,
    /// Set after a pause of this process, while connections read what has arrived.
    reading: Option<Pin<Box<Sleep>>>,
}

impl Driver {
    pub(crate) fn new(
        engine: Engine,
        config: &Config,
        inbox: Arc<Inbox>,
        leases: Arc<Registry>,
        watchdog: Option<Watchdog>,
        endpoints: Vec<(Arc<dyn Endpoint>, watch::Sender<SessionState>)>,
        reports: Reports,
    ) -> Self {
        let (endpoints, sessions): (Vec<_>, Vec<_>) = endpoints.into_iter().unzip();
        let descriptions =
            Descriptions::new(config.identity.clone(), &config.space, engine.client(), endpoints.len());
        let logged = vec![EndpointState::Connecting.name(); endpoints.len()];
        let batches = |(id, endpoint): (_, &Arc<dyn Endpoint>)| Some((id, Arc::clone(endpoint).batches()?));
        let batches = engine.quorum().ids().zip(&endpoints).filter_map(batches).collect();
        Self {
            engine,
            clock: config.clock.clone(),
            random: config.random.clone(),
            inbox,
            inputs: Vec::new(),
            endpoints,
            batches,
            calls: FuturesUnordered::new(),
            leases,
            watchdog,
            validations: HashMap::new(),
            connecting: Vec::new(),
            shutdown: Shutdown::default(),
            releasing: Vec::new(),
            sessions,
            logged,
            reports,
            descriptions,
            on_directory: Box::new(drop),
            timer: Box::pin(sleep_until(Instant::now())),
            timer_at: None,
            is_ending: false,
            reading: None,
        }
    }

    fn drain_inbox(&mut self, context: &Context<'_>) {
        let mut inputs = std::mem::take(&mut self.inputs);
        self.inbox.drain(context, &mut inputs);
        for (place, input) in inputs.drain(..).enumerate() {
            let now = self.clock.now();
            if place == 0 {
                self.engine.handle_wall_clock(now, self.clock.wall_us());
                self.engine.handle_random(self.random.bits());
            }
            self.handle_input(now, input);
        }
        self.inputs = inputs;
    }

    /// Polls the calls in flight. Returns whether any has ended.
    fn poll_answers(&mut self, context: &mut Context<'_>) -> bool {
        let mut is_any = false;
        for index in 0..self.batches.len() {
            while let Some((batch, reply)) = self.batches[index].1.poll_answer(context) {
                let endpoint = self.batches[index].0;
                if let Ok(reply) = &reply {
                    let (server, warning) =
                        (&*self.endpoints[endpoint.index()], &self.reports.of_set.job_warning);
                    may_log(|| forgetting::check_starts(server, &batch.operations, reply, warning));
                }
                self.handle_answer(endpoint, batch.id, batch.asked, Answer::Run(reply));
                is_any = true;
            }
        }
        while !self.calls.is_empty()
            && let Poll::Ready(Some((endpoint, call, asked, answer))) = self.calls.poll_next_unpin(context)
        {
            self.handle_answer(endpoint, call, asked, answer);
            is_any = true;
        }
        is_any
    }

    fn handle_answer(&mut self, endpoint: EndpointId, call: CallId, asked: Moment, answer: Answer) {
        let now = self.clock.now();
        self.reports.of_set.count_request(endpoint.index(), now.ns_since(asked));
        if answer.is_unknown() {
            // A connection that ends also ends its calls. The engine must learn of the connection first, or
            // it takes a healthy endpoint for one that does not answer.
            let connection = self.endpoints[endpoint.index()].connection().borrow().clone();
            self.engine.handle_connection(now, endpoint, connection);
        }
        self.engine.handle_answer(now, endpoint, call, answer);
    }

    /// Handles the engine's timeout if it is due, and sets the timer otherwise. Returns whether the time has come.
    fn poll_timeout(&mut self, context: &mut Context<'_>) -> bool {
        let now = self.clock.now();
        let latest = self.clock.timer_end(now);
        let due = self.engine.poll_timeout().map_or(latest, |at| at.min(latest));
        if due > now {
            self.reading = None;
            return self.poll_timer(context, now, due);
        }
        let has_read = self.has_read(context, now.ns_since(due));
        if has_read {
            self.engine.handle_timeout(now);
        }
        has_read
    }

    /// Whether connections have had time to read what arrived during a pause of this process. Due timeouts
    /// wait for this, because the missing reply may have arrived.
    fn has_read(&mut self, context: &mut Context<'_>, late_ns: u64) -> bool {
        if self.reading.is_none() && late_ns < PAUSE_NS_MIN {
            return true;
        }
        let reading = self.reading.get_or_insert_with(|| Box::pin(sleep(READING_TIME)));
        reading.as_mut().poll(context).is_ready()
    }

    fn handle_input(&mut self, now: Moment, input: Input) {
        match input {
            Input::Command(command) => {
                if let Command::Abandon(id) = command
                    && self.leases.get(id).is_some()
                {
                    self.shutdown.abandoned.insert(id);
                }
                self.engine.handle_command(now, command);
            }
            Input::Validate(id, command, outcome) => {
                self.validations.insert(id, outcome);
                self.engine.handle_command(now, command);
            }
            Input::CutOff(caller) => {
                let names = shutdown::cut_off(now, &mut self.engine, &self.leases);
                may_log(|| shutdown::log_undrained(&names));
                let _ = caller.send(names);
            }
            Input::WhenConnected(connecting) => {
                self.connecting.retain(|earlier| !earlier.is_closed());
                self.connecting.push(connecting);
            }
            Input::WhenDrained(drained) => self.shutdown.drained.push(drained),
            Input::WhenIdle(idle) => self.shutdown.idle.push(idle),
            Input::WhenReleased(waiting) => self.releasing.push(waiting),
            Input::Connection(endpoint, connection) => {
                self.engine.handle_connection(now, endpoint, connection);
            }
            Input::Notification(endpoint, notification) => {
                self.engine.handle_notification(now, endpoint, notification);
            }
            Input::End => {
                self.engine.handle_command(now, Command::Close);
                self.is_ending = true;
            }
        }
    }

    /// Carries out the engine's outputs. Returns whether there were any calls.
    fn flush_outputs(&mut self) -> bool {
        let mut has_called = false;
        // Before any of the calls is written.
        let now = self.clock.now();
        while let Some(call) = self.engine.poll_call(now) {
            self.send_call(call, now);
            has_called = true;
        }
        if has_called {
            self.batches.iter_mut().for_each(|(_, batches)| batches.flush());
        }
        while let Some(event) = self.engine.poll_event() {
            // A logger's panic costs one line: holders are notified before anything is logged.
            may_log(|| self.dispatch_event(now, event));
        }
        self.reports.copy_counters(&self.engine);
        if !self.connecting.is_empty()
            && let Some(is_connected) = self.engine.is_connected()
        {
            for connecting in self.connecting.drain(..) {
                let _ = connecting.send(is_connected);
            }
        }
        self.shutdown.poll(&self.engine, &self.leases);
        if !self.releasing.is_empty() && !self.engine.is_releasing() {
            self.releasing.clear();
        }
        has_called
    }

    fn send_call(&mut self, Call { id, endpoint, epoch, timeout_ms, ask }: Call, asked: Moment) {
        let ask = match (ask, self.batches.iter_mut().find(|(id, _)| *id == endpoint)) {
            (Ask::Run { voter, operations }, Some((_, batches))) => {
                return batches.send(Batch { id, asked, epoch, voter, operations, timeout_ms });
            }
            (ask, _) => ask,
        };
        let server = Arc::clone(&self.endpoints[endpoint.index()]);
        let call = async move {
            let answer = match ask {
                // The engine's first request over a connection is a look.
                Ask::Join(request) => Answer::Join(match server.take_first_look() {
                    Some(reply) if matches!(request, JoinRequest::Look | JoinRequest::Recall) => Ok(reply),
                    _ => caught(server.join(&request, timeout_ms)).await,
                }),
                Ask::Run { voter, operations } => {
                    Answer::Run(caught(server.run(&voter, &operations, timeout_ms)).await)
                }
            };
            (endpoint, id, asked, answer)
        };
        self.calls.push(call.boxed());
    }

    fn dispatch_event(&mut self, now: Moment, event: Event) {
        match event {
            Event::Granted { lease, fence, status, handed_over } => {
                if let Some(state) = self.leases.get(lease) {
                    state.conclude(Ok((fence, status)));
                    if let Some(watchdog) = &self.watchdog {
                        watchdog.expect(&state);
                    }
                    self.describe_client(now);
                    self.reports.granted(now, self.clock.wall_us(), &state, handed_over);
                } else {
                    log_missing_state(Location::caller());
                }
            }
            Event::NotGranted { lease, refusal } => {
                if let Some(state) = self.leases.remove(lease) {
                    // A caller that goes to another set is counted there.
                    if refusal != Refusal::OtherSet {
                        self.reports.refused((&refusal).into());
                    }
                    state.conclude(Err(refusal));
                } else {
                    log_missing_state(Location::caller());
                }
            }
            Event::Cancelled(lease) => {
                self.leases.remove(lease);
                self.reports.refused(Outcome::Cancelled);
            }
            Event::Changed { lease, status } => {
                if let Some(state) = self.leases.get(lease) {
                    state.update(status);
                    self.reports
                        .changed(&state, &status, |endpoint| self.endpoints[endpoint.index()].label());
                }
            }
            Event::Lease(lease, event) => self.dispatch_lease_event(now, lease, event),
            Event::ShouldBeTaken(lease) => {
                if let Some(state) = self.leases.get(lease)
                    && state.end_untaken(self.clock.now())
                {
                    let _ = self.inbox.push(Input::Command(Command::Cancel(lease)));
                }
            }
            Event::Revoked { lease, reason } => {
                if let Some(state) = self.leases.get(lease) {
                    state.revoke(Arc::clone(&reason));
                    tracing::warn!(lease = state.name.as_str(), %reason, "an operator revoked the lease");
                }
            }
            Event::Validated { validation, outcome } => {
                if let Some(asker) = self.validations.remove(&validation) {
                    let _ = asker.send(outcome);
                } else {
                    log_missing_state(Location::caller());
                }
            }
            Event::Attempted(summary) => {
                self.reports.copy_denial(&self.engine);
                self.reports.attempted(&summary);
                if matches!(summary.failure, Some(AttemptFailure::Held { .. })) {
                    self.reports.still_held(now, summary.lease, &self.leases);
                }
            }
            Event::Session { endpoint, state } => self.publish_session(endpoint, state),
            Event::Directory(event) => (self.on_directory)(event),
            Event::Listen => self.listen(),
            Event::Silence(endpoint, silence) => self.endpoints[endpoint.index()].handle_silence(silence),
            Event::ClockFault(endpoint) => {
                let endpoint = self.endpoints[endpoint.index()].label();
                tracing::warn!(endpoint, "the endpoint's clock was stepped, or drifts too fast");
            }
            Event::OwnClockFault => {
                tracing::error!(
                    "this machine's clock stopped or jumped, or the servers' clocks jumped together: this client's leases end"
                );
            }
            Event::ListDiffers(trouble) => {
                let warning = trouble.worded(self.engine.reader());
                tracing::warn!("{warning}");
                *lock(&self.reports.of_set.list_warning) = Some(warning);
            }
            Event::SetCreated { members, was_declared } => self.tell_creation(&members, was_declared),
            Event::MissingState(at) => log_missing_state(at),
            Event::SetReplaced { old_ttl_ms, new_ttl_ms } => {
                tracing::warn!(
                    "the endpoints were moved to another set, or all lost their data: this client's leases end"
                );
                if old_ttl_ms != new_ttl_ms {
                    tracing::warn!(
                        old_ttl_ms,
                        new_ttl_ms,
                        "the set's longest TTL has changed; to restore it, {}",
                        self.engine.reader().word(&Action::ChangeMaxTtl(old_ttl_ms).into())
                    );
                }
            }
        }
    }

    fn tell_creation(&self, members: &str, was_declared: bool) {
        // Endpoints in memory have no URLs, and no set elsewhere.
        if self.engine.reader().urls.is_empty() {
            return;
        }
        if was_declared {
            return tracing::info!("this client has created a set of {members}, which were declared new");
        }
        let warning = format!(
            "this client has created a set of {members}, because those servers were empty, and auto_create is on. If your set is on \
             other servers, both grant the same leases: correct the list"
        );
        tracing::warn!("{warning}");
        self.reports.of_set.creation_warning.get_or_init(|| warning);
    }

    fn dispatch_lease_event(&mut self, now: Moment, lease: LeaseId, event: LeaseEvent) {
        match event {
            // The engine starts the renewal.
            LeaseEvent::RenewalDue => {}
            LeaseEvent::Renewed { t0, old_deadline, grace } => {
                self.record_renewal(now, lease, t0, Some((old_deadline, grace)));
                self.describe_client(now);
            }
            LeaseEvent::RenewalFailed { t0 } => self.record_renewal(now, lease, t0, None),
            LeaseEvent::ExpiringSoon => {
                if let Some(state) = self.leases.get(lease) {
                    self.note_outage(&state);
                    state.warn();
                }
            }
            LeaseEvent::Lost { reason, deadline } => {
                self.shutdown.abandoned.remove(&lease);
                if let Some(state) = self.leases.remove(lease) {
                    self.reports.lost(self.clock.now(), &state, reason, deadline);
                }
            }
            LeaseEvent::Released { confirmed } => {
                self.shutdown.abandoned.remove(&lease);
                if let Some(state) = self.leases.remove(lease) {
                    self.reports.released(now, &state, confirmed);
                }
            }
        }
    }

    /// Records the end of a renewal round. `confirmed` has the old deadline, and whether grace locks were
    /// used.
    fn record_renewal(&mut self, now: Moment, lease: LeaseId, t0: Moment, confirmed: Option<(Moment, bool)>) {
        let Some(state) = self.leases.get(lease) else { return };
        state.note_renewal(t0, confirmed.is_some());
        if confirmed.is_none() {
            self.note_outage(&state);
        }
        self.reports.renewed(now, &state, t0, confirmed);
        if self.engine.due_renewal_count() == 0 {
            self.reports.caught_up(now, self.engine.renewal_delays());
        }
    }

    /// Records why a lease is not renewed, if the client knows. That may be over when its holder asks.
    fn note_outage(&self, lease: &SharedLease) {
        let endpoints = self.endpoints.iter().map(|endpoint| endpoint.label()).zip(&self.sessions);
        if let Some(cause) = outage::cause(self.clock.now(), &self.engine, endpoints) {
            lease.note_outage(cause);
        }
    }

    /// Tells endpoints who holds leases there, if they may not know.
    fn describe_client(&mut self, now: Moment) {
        for Description { index, key, text, ttl_ms } in self.descriptions.poll(now) {
            let endpoint = Arc::clone(&self.endpoints[index]);
            tokio::spawn(async move {
                if let Err(error) = endpoint.write(key, text, ttl_ms, DESCRIPTION_TIMEOUT_MS).await {
                    tracing::debug!(
                        endpoint = endpoint.label(),
                        reason = %error,
                        "could not store this client's description"
                    );
                }
            });
        }
    }

    fn publish_session(&mut self, endpoint: EndpointId, session: SessionState) {
        self.reports.copy_denial(&self.engine);
        // Whoever reads the new state compares it with the majority.
        self.reports.copy_counters(&self.engine);
        self.descriptions.forget(endpoint.index());
        let label = self.endpoints[endpoint.index()].label();
        let state = EndpointState::new(&session, self.clock.now(), self.engine.reader());
        let name = match &session {
            SessionState::Unreachable(trouble) if trouble.kind == Kind::Slow => "slow",
            SessionState::Blocked(MembershipError::NoSet { create: Some(_), .. }) => "without a set",
            // Another endpoint is about to answer, or its silence is logged.
            SessionState::Blocked(MembershipError::NoSet { .. }) => self.logged[endpoint.index()],
            _ => state.name(),
        };
        self.sessions[endpoint.index()].send_replace(session);
        let before = std::mem::replace(&mut self.logged[endpoint.index()], name);
        match state {
            // Do not log a later end of the same quarantine, or a new cause of the same outage.
            _ if name == before => {}
            // A client that ends closes its connections itself, which fails the calls in flight.
            EndpointState::Unreachable { .. } if self.is_ending => {}
            EndpointState::Ready => tracing::info!(endpoint = label, "endpoint is ready"),
            // Endpoints in memory wait for each other at every start.
            EndpointState::Waiting { .. } if matches!(self.clock, Clock::Runtime(_)) => {}
            state => tracing::warn!(endpoint = label, "endpoint is {state}"),
        }
    }

    /// Starts to listen for notifications from all endpoints.
    fn listen(&self) {
        for (id, endpoint) in self.engine.quorum().ids().zip(&self.endpoints) {
            let mut notifications = endpoint.listen(self.engine.client());
            let inbox = Arc::clone(&self.inbox);
            tokio::spawn(async move {
                while let Some(notification) = notifications.recv().await {
                    if inbox.push(Input::Notification(id, notification)).is_err() {
                        return;
                    }
                }
            });
        }
    }

    /// Sets the timer to `at`. Returns whether it has fired.
    fn poll_timer(&mut self, context: &mut Context<'_>, now: Moment, at: Moment) -> bool {
        // Keep a timer that fires too early: one needless pass costs less than a reset for each request.
        if self.timer_at.is_none_or(|set| set > at || set <= now) {
            self.timer_at = Some(at);
            self.timer.as_mut().reset(Instant::now() + Duration::from_nanos(at.ns_since(now)));
        }
        let has_fired = self.timer.as_mut().poll(context).is_ready();
        if has_fired {
            self.timer_at = None;
        }
        has_fired
    }
}

/// Runs a step that may log. A logger of the `log` crate may panic, which must not end the driver and its leases.
fn may_log(step: impl FnOnce()) {
    drop(catch_unwind(AssertUnwindSafe(step)));
}

fn log_missing_state(at: &Location<'_>) {
    tracing::error!(%at, "leasehold has a defect, and skipped a step; please report this line");
}

/// Makes a call, and turns a panic into an unknown result: a call may log, and a logger may panic.
async fn caught<T>(call: impl Future<Output = Result<T, CallError>>) -> Result<T, CallError> {
    let interrupted = |_| Err(CallError::Unknown("a panic interrupted the call".into()));
    AssertUnwindSafe(call).catch_unwind().await.unwrap_or_else(interrupted)
}

impl Future for Driver {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let this = self.get_mut();
        for _ in 0..PASSES_MAX {
            this.drain_inbox(context);
            this.poll_answers(context);
            let has_called = this.flush_outputs();
            if this.is_ending && this.engine.is_idle() {
                return Poll::Ready(());
            }
            // A new call must be polled before this future may wait.
            let has_answers = has_called && this.poll_answers(context);
            let has_timed_out = this.poll_timeout(context);
            if !has_answers && !has_timed_out {
                return Poll::Pending;
            }
        }
        // Yield to the connections, which share this thread.
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

impl Drop for Driver {
    /// Fails everything that is pending, because no reply will arrive. This also runs if the runtime shuts
    /// down first.
    fn drop(&mut self) {
        // Close the queue first: a lease that is requested later then fails at once in `Set::submit`.
        self.inbox.close();
        let now = self.clock.now();
        for lease in self.leases.all() {
            lease.abandon_acquisition();
            lease.end(now, LossReason::Expired);
            lease.conclude_release(Err(LossReason::Expired));
        }
    }
}
