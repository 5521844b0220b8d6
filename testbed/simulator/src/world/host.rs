//! A host: its clocks, its client's engine, and the tasks that request leases. It can be paused, and it can
//! die.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use leasehold_proto::engine::{Command, Engine, EngineParams, LeaseId, Notification, Smoothing};
use leasehold_proto::membership::address::SERVICE;
use leasehold_proto::wire::call::Connection;
use leasehold_proto::{ClientId, Moment, OwnerId};

use super::edge::Edge;
use super::engines::{EngineId, Engines};
use super::lease::Lease;
use super::notifications::Subscription;
use super::task::Task;
use super::{Event, World};
use crate::checker::End;
use crate::mutation::SimMutation;
use crate::plan::{HostPlan, Names, Plan};
use crate::random::{Dice, Stream};
use crate::server::BEGIN_US;
use crate::time::{At, Clock, NS_PER_MS};

/// The reading of a holder's clock at the start.
const UPTIME_NS: u64 = 5_000_000_000_000;
/// How late a timer may fire.
pub(super) const TIMER_LATE_NS_MAX: u64 = 3 * NS_PER_MS;
/// The interval at which timers fire under one of the mutations.
const TICK_NS: u64 = 50 * NS_PER_MS;

pub(super) struct Host {
    pub(super) plan: HostPlan,
    /// The client's list of servers, by their index in the plan.
    pub(super) list: Vec<usize>,
    pub(super) client: ClientId,
    pub(super) engines: Engines,
    pub(super) clock: Clock,
    /// The current error of the wall clock.
    pub(super) wall_offset_us: i64,
    pub(super) dice: Dice,
    /// The engine's next timeout.
    timer: Option<(Moment, u64)>,
    /// The latest time that the engine was given.
    pub(super) told: Moment,
    /// The number of active faults that keep the host dead, or paused.
    pub(super) dead: u32,
    pub(super) paused: u32,
    /// Events that arrived while the host was paused.
    missed: Vec<Event>,
    /// The number of active faults that affect the host, and when the last one ended.
    pub(super) troubles: u32,
    pub(super) well_since: At,
    /// When the clock stopped, if the machine is frozen.
    pub(super) frozen_since: Option<At>,
    pub(super) leases: BTreeMap<LeaseId, Lease>,
    pub(super) tasks: Vec<Task>,
    /// The acquisitions of floods that have no outcome yet.
    pub(super) flood: HashSet<LeaseId>,
    /// Owners that have released their lock on any endpoint, or whose request was duplicated.
    pub(super) released: HashSet<OwnerId>,
    /// The locks that this process has asked for, by owner and endpoint, and when it first sent their release there.
    pub(super) asked: HashMap<(OwnerId, usize), Option<At>>,
    /// When it last asked each endpoint about its membership.
    pub(super) joined_at: BTreeMap<usize, At>,
    /// The connections for notifications, by server. Empty until the engine listens.
    pub(super) subscriptions: Vec<Subscription>,
    /// The state of the mutations between the client and its endpoints.
    pub(super) edge: Edge,
}

impl Host {
    pub(super) fn new(plan: &Plan, place: usize) -> Self {
        let host = plan.hosts[place];
        let clock = Clock::new(UPTIME_NS, host.rate_ppm);
        let is_listed = |server: &usize| host.endpoints & (1 << server) != 0;
        let list: Vec<usize> = (0..plan.servers.len()).filter(is_listed).collect();
        let task = |task| Task::new(Dice::new(plan.seed, Stream::Work, place * 64 + task));
        let client = ClientId::new(0);
        let now = clock.moment(At(0));
        let engine = Engine::new(now, BEGIN_US, engine_params(plan, &host, &list, client, 0));
        Self {
            plan: host,
            engines: Engines::new(engine, list.clone()),
            list,
            client,
            clock,
            wall_offset_us: host.wall_offset_us,
            dice: Dice::new(plan.seed, Stream::Host, place),
            timer: None,
            told: now,
            dead: 0,
            paused: 0,
            missed: Vec::new(),
            troubles: 0,
            well_since: At(0),
            frozen_since: None,
            leases: BTreeMap::new(),
            tasks: (0..host.tasks).map(task).collect(),
            flood: HashSet::new(),
            released: HashSet::new(),
            asked: HashMap::new(),
            joined_at: BTreeMap::new(),
            subscriptions: Vec::new(),
            edge: Edge::default(),
        }
    }

    pub(super) const fn runs(&self) -> bool {
        self.dead == 0 && self.paused == 0
    }

    /// The wall clock, in microseconds.
    fn wall_us(&self, now: At) -> u64 {
        let wall_us = (BEGIN_US + now.0 / 1_000).saturating_add_signed(self.wall_offset_us);
        wall_us - wall_us % self.plan.wall_grain_us
    }

    /// The addresses in the client's list.
    pub(super) fn addresses(&self, plan: &Plan) -> Vec<Arc<str>> {
        self.list.iter().map(|&server| listed(plan, self.plan.names, server).into()).collect()
    }
}

pub(super) fn engine_params(
    plan: &Plan,
    host: &HostPlan,
    list: &[usize],
    client: ClientId,
    seed: u64,
) -> EngineParams {
    EngineParams {
        endpoints: list.iter().map(|&server| Arc::from(listed(plan, host.names, server))).collect(),
        ttl_ms_max: host.ttl_ms_max.unwrap_or(plan.terms.ttl_ms_max),
        request_timeout_ms: plan.terms.request_timeout_ms,
        failovers: plan.failovers,
        connect_timeout_ms: 2_000,
        asks_all: false,
        smoothing: Smoothing::Full,
        client,
        seed,
    }
}

/// The usual address of a server.
pub(super) fn address(plan: &Plan, server: usize) -> String {
    if plan.failovers { format!("{SERVICE}redis{server}") } else { format!("redis{server}:6379") }
}

/// The address by which a host's list names a server.
fn listed(plan: &Plan, names: Names, server: usize) -> String {
    match names {
        Names::Other => other_address(server),
        Names::Redirected if server == plan.endpoints => address(plan, 0),
        Names::Usual | Names::Redirected => address(plan, server),
    }
}

/// Another address of the same server.
pub(super) fn other_address(server: usize) -> String {
    format!("10.0.0.{server}:6379")
}

impl World<'_> {
    /// Starts a process.
    pub(super) fn start_host(&mut self, host: usize) {
        let now = self.moment(host);
        self.note(|_| format!("host {host} starts"));
        let serial = self.next_serial();
        let has_twin = self.plan.hosts.iter().any(|host| host.is_twin);
        let this = &mut self.hosts[host];
        let is_twin = self.now == At(0) && (this.plan.is_twin || host == 0 && has_twin);
        let (client, seed) =
            if is_twin { (1, self.plan.seed) } else { ((host as u64 + 1) << 48 | serial, this.dice.bits()) };
        this.client = ClientId::new(client);
        let mut params = engine_params(self.plan, &this.plan, &this.list, this.client, seed);
        if self.options.mutation == Some(SimMutation::SmallSetTrusted) {
            params.connect_timeout_ms = 0;
        }
        // One setting switches both rules off. The plans of each mutation meet only its own.
        let creates = !self.plan.needs_operator
            || matches!(
                self.options.mutation,
                Some(SimMutation::ClientsCreate | SimMutation::MinorityRestores)
            );
        this.engines = Engines::new(Engine::new(now, BEGIN_US, params).creating(creates), this.list.clone());
        this.told = now;
        this.timer = None;
        for endpoint in this.list.clone() {
            self.connect(host, endpoint, 0);
        }
        for task in 0..self.hosts[host].tasks.len() {
            self.rest(host, task);
        }
    }

    /// Kills the process, which loses everything it holds.
    pub(super) fn kill_host(&mut self, host: usize) {
        self.note(|_| format!("host {host} dies"));
        let leases: Vec<LeaseId> = self.hosts[host].leases.keys().copied().collect();
        for id in leases {
            if let Some(grant) = self.hosts[host].leases.get(&id).and_then(|lease| lease.grant) {
                self.checker.ended(grant, self.now, End::Crashed);
                self.checker.acts_no_more(grant);
            }
            self.forget_lease(host, id);
        }
        self.lose_subscriptions(host);
        for task in 0..self.hosts[host].tasks.len() {
            self.stop_task(host, task);
        }
        for endpoint in self.hosts[host].engines.all_servers() {
            self.cut(host, endpoint);
        }
        self.hosts[host].edge = Edge::default();
        self.hosts[host].asked.clear();
        self.hosts[host].flood.clear();
        self.hosts[host].missed.clear();
    }

    /// Keeps an event for a paused process until it resumes. Drops events for a dead one.
    pub(super) fn defer_if_asleep(&mut self, event: Event) -> Option<Event> {
        let Some(host) = event.host() else { return Some(event) };
        let this = &mut self.hosts[host];
        if this.dead > 0 {
            return None;
        }
        if this.paused > 0 {
            this.missed.push(event);
            return None;
        }
        Some(event)
    }

    /// Resumes a process. Its timers and messages arrive in random order, except that each connection keeps
    /// its own order.
    pub(super) fn wake_host(&mut self, host: usize) {
        self.note(|_| format!("host {host} runs again"));
        let missed = std::mem::take(&mut self.hosts[host].missed);
        let mut newest = vec![At(0); self.servers.len()];
        for event in missed {
            let mut at = self.now.plus_ns(self.hosts[host].dice.below(NS_PER_MS / 2));
            if let Event::Answer { endpoint, .. } | Event::Notify { endpoint, .. } = event {
                at = at.max(newest[endpoint].plus_ns(1));
                newest[endpoint] = at;
            }
            self.queue.plan(at, event);
        }
    }

    /// The current time on a host's clock.
    pub(super) fn moment(&self, host: usize) -> Moment {
        self.hosts[host].clock.moment(self.now)
    }

    /// Passes a command to the engine from which a lease was requested.
    pub(super) fn command(&mut self, host: usize, lease: LeaseId, command: Command) {
        let set = self.hosts[host].engines.of_lease(lease);
        self.drive(host, set, |engine, now| engine.handle_command(now, command));
    }

    /// Passes an input to a host's engine, and carries out its outputs.
    pub(super) fn drive(&mut self, host: usize, set: EngineId, input: impl FnOnce(&mut Engine, Moment)) {
        let now = self.told_moment(host);
        let is_forked = self.is_mutated(SimMutation::ForkedRandom);
        let this = &mut self.hosts[host];
        let wall_us = this.wall_us(self.now);
        this.engines[set].handle_wall_clock(now, wall_us);
        if !is_forked {
            this.engines[set].handle_random(this.dice.bits());
        }
        input(&mut this.engines[set], now);
        while let Some(call) = self.hosts[host].engines[set].poll_call(now) {
            self.make_call(host, set, call);
        }
        while let Some(event) = self.hosts[host].engines[set].poll_event() {
            self.take_event(host, set, event);
        }
        self.set_timer(host);
    }

    /// The time to pass to an engine. Under one of the mutations, it stops for a while before leases end.
    fn told_moment(&mut self, host: usize) -> Moment {
        let mut now = self.moment(host);
        if self.is_mutated(SimMutation::VotesAfterDeadline) {
            let leases = self.hosts[host].leases.values();
            let ends = leases.filter_map(|lease| lease.notice_at());
            if let Some(end) = ends.filter(|end| now < end.plus_ms(2_000)).min() {
                now = now.min(end.minus_ns(NS_PER_MS));
            }
        }
        let told = &mut self.hosts[host].told;
        *told = now.max(*told);
        *told
    }

    /// When a host's timer for `moment` fires: slightly late.
    fn ring_at(&mut self, host: usize, moment: Moment) -> At {
        let late_ns = match self.hosts[host].dice.below(8) {
            0 => self.hosts[host].dice.below(TIMER_LATE_NS_MAX),
            _ => self.hosts[host].dice.below(NS_PER_MS / 5),
        };
        self.hosts[host].clock.at(moment).max(self.now).plus_ns(late_ns)
    }

    /// Sets the timer for the next timeout. Firing too early costs less than resetting it each time.
    fn set_timer(&mut self, host: usize) {
        let Some(mut wanted) = self.hosts[host].engines.poll_timeout() else {
            return;
        };
        match self.options.mutation {
            Some(SimMutation::NoticeAtTick) => {
                wanted = Moment::from_nanos(wanted.as_nanos().next_multiple_of(TICK_NS));
            }
            Some(SimMutation::VotesAfterDeadline) => wanted = wanted.max(self.moment(host).plus_ms(2)),
            Some(SimMutation::NoPoll) if self.only_waits(host) => return,
            _ => {}
        }
        if self.hosts[host].timer.is_some_and(|(set, _)| set <= wanted) {
            return;
        }
        let stamp = self.next_serial();
        let at = self.ring_at(host, wanted);
        // A timer that is late already must not become late a second time: the client's driver handles what is overdue
        // whenever it runs.
        let this = &self.hosts[host];
        let latest = this.timer.map(|(set, _)| this.clock.at(set).plus_ns(TIMER_LATE_NS_MAX));
        let at = latest.filter(|latest| *latest >= self.now).map_or(at, |latest| at.min(latest));
        self.hosts[host].timer = Some((wanted, stamp));
        self.queue.plan(at, Event::Timer { host, stamp });
    }

    pub(super) fn handle_timer(&mut self, host: usize, stamp: u64) {
        if self.hosts[host].timer.take_if(|(_, newest)| *newest == stamp).is_none() {
            return;
        }
        let now = self.moment(host);
        let engines = &self.hosts[host].engines;
        let due = Vec::from_iter(
            engines.ids().filter(|&set| engines[set].poll_timeout().is_some_and(|at| at <= now)),
        );
        if due.is_empty() {
            self.set_timer(host);
        }
        for set in due {
            self.drive(host, set, Engine::handle_timeout);
        }
    }

    /// Reports a change of a connection to the engine.
    pub(super) fn tell_connection(&mut self, host: usize, endpoint: usize, connection: Connection) {
        if let Some((set, id)) = self.hosts[host].engines.connected_to(endpoint) {
            self.drive(host, set, |engine, now| engine.handle_connection(now, id, connection));
        }
    }

    /// Passes a notification to the engine.
    pub(super) fn tell_notification(&mut self, host: usize, endpoint: usize, notification: Notification) {
        if let Some((set, id)) = self.hosts[host].engines.connected_to(endpoint) {
            self.drive(host, set, |engine, now| engine.handle_notification(now, id, notification));
        }
    }
}
