//! One run in virtual time: hosts with the client's engine, servers, the network between them, and the plan's
//! faults. It uses one thread and one event queue, and all random numbers come from the seed.

mod bad_limiters;
mod callers;
mod directory;
mod edge;
mod engines;
mod fairness;
mod faults;
mod first_sets;
mod flood;
mod full_disk;
mod host;
mod late;
mod lease;
mod liveness;
mod machine;
mod network;
mod night;
mod notifications;
mod operator;
mod quota;
mod recipes;
mod renewals;
mod requests;
mod revocation;
mod sets;
mod task;
mod terms;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::rc::Rc;

use host::Host;
use leasehold_proto::LeaseName;
use leasehold_proto::engine::{Answer, Ask, CallId, Command, LeaseId, Notification};
pub use requests::Second;

use crate::checker::{Checker, Counts, Violation};
use crate::mutation::SimMutation;
use crate::plan::{Assumptions, Plan};
use crate::queue::Queue;
use crate::random::{Dice, Stream};
use crate::server::{SNAPSHOT_MS, Server};
use crate::situation::Situation;
use crate::time::{At, NS_PER_MS};

/// An event. `endpoint` is the index of a server in the plan.
#[derive(Debug)]
enum Event {
    /// A timeout of a host's engine.
    Timer { host: usize, stamp: u64 },
    /// A task continues.
    Task { host: usize, task: usize, stamp: u64 },
    /// A task cancels its acquisition.
    Cancel { host: usize, task: usize, era: u64 },
    /// A host releases a lease that no task holds.
    Release { host: usize, lease: LeaseId },
    /// A request arrives at a server.
    Arrive(Box<Message>),
    /// A reply arrives at a host.
    Answer { host: usize, endpoint: usize, wire: u64, call: CallId, answer: Box<Answer> },
    /// The oldest call may time out.
    CallTimeout { host: usize, endpoint: usize },
    /// A host learns that a connection has broken.
    Broken { host: usize, endpoint: usize, stamp: u64 },
    /// A host has connected, or must try again.
    Linked { host: usize, endpoint: usize, stamp: u64 },
    /// A host has opened a connection beside a silent one, or must try again.
    Dialled { host: usize, endpoint: usize, stamp: u64 },
    /// A host's connection for notifications is open, or must be tried again.
    Subscribe { host: usize, endpoint: usize, number: u64 },
    /// A notification arrives at a host.
    Notify { host: usize, endpoint: usize, number: u64, notification: Box<Notification> },
    /// Check a name with waiters.
    CheckFairness { name: usize },
    /// Check that a server's new process votes.
    CheckVote { endpoint: usize },
    /// A fault begins or ends.
    Fault { place: usize, begins: bool },
    /// Servers copy their data.
    Snapshot,
    /// An operator's command continues, or an operator checks whether one is needed.
    Operator(operator::OperatorEvent),
    /// A command that makes a first set continues.
    FirstSet(first_sets::FirstSetEvent),
    /// Check that a lock is gone, unless there was a fault.
    Remains(Box<liveness::Remains>),
    /// The quiet phase continues.
    Calm(liveness::CalmStage),
    /// Somebody requests a lease.
    Request,
    /// The next caller of the stream asks.
    Caller,
    /// Another program has something to compute.
    Compute { process: usize },
    /// A process continues on its core.
    Run { process: usize },
}

impl Event {
    /// The host whose process handles the event, if it is one's.
    const fn host(&self) -> Option<usize> {
        match self {
            Self::Timer { host, .. }
            | Self::Task { host, .. }
            | Self::Cancel { host, .. }
            | Self::Release { host, .. }
            | Self::Answer { host, .. }
            | Self::CallTimeout { host, .. }
            | Self::Broken { host, .. }
            | Self::Dialled { host, .. }
            | Self::Subscribe { host, .. }
            | Self::Notify { host, .. }
            | Self::Linked { host, .. } => Some(*host),
            _ => None,
        }
    }
}

/// A request in flight.
#[derive(Clone, Debug)]
struct Message {
    host: usize,
    endpoint: usize,
    /// The connection it was sent over, and the process at its other end.
    wire: u64,
    process: u64,
    call: CallId,
    ask: Rc<Ask>,
    /// A duplicate made by the network. Nobody waits for its reply, and it survives the end of its
    /// connection.
    ghost: bool,
}

/// The options of a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Whether to record events as text.
    pub trace: bool,
    /// A mutation to apply.
    pub mutation: Option<SimMutation>,
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The counts.
    pub counts: Counts,
    /// The violations. If the plan breaks the assumptions, only of rules that must still hold.
    pub violations: Vec<Violation>,
    /// The rare situations that occurred.
    pub situations: BTreeSet<Situation>,
    /// The requests of each second, if the plan has a machine.
    pub seconds: Vec<Second>,
    /// The recorded events, if requested.
    pub trace: String,
}

/// The most events in one run. A run that exceeds this is a failure.
const EVENTS_MAX: u64 = 5_000_000;

struct World<'a> {
    plan: &'a Plan,
    options: Options,
    names: Vec<LeaseName>,
    now: At,
    queue: Queue<Event>,
    hosts: Vec<Host>,
    servers: Vec<Server>,
    /// The network between each host and each endpoint.
    paths: Vec<Vec<network::Path>>,
    /// The active faults, by their index in the plan.
    active: Vec<usize>,
    /// The acquisitions and leases of each name.
    busy: Vec<Busy>,
    watches: Vec<fairness::Watch>,
    operator: operator::Operator,
    first_sets: first_sets::FirstSets,
    revocations: Vec<revocation::Revocation>,
    checker: Checker,
    counts: Counts,
    serial: u64,
    /// Whether messages are lost, duplicated and stalled as planned.
    noise: bool,
    /// When a server's clock was first wrong. Clients may notice much later.
    clocks_wrong_since: Option<At>,
    sets: sets::Sets,
    situations: BTreeSet<Situation>,
    /// All quarantines: the endpoint, the start and the end.
    quarantines: Vec<(usize, At, At)>,
    /// The processor cores, if the plan has a machine.
    cores: Option<machine::Cores>,
    requests: requests::Requests,
    callers: callers::Callers,
    recipe_dice: Dice,
    /// The hosts that have read a page since the last new process answered.
    carriers: BTreeSet<usize>,
    /// The requests that arrived at paused servers.
    inboxes: Vec<Vec<Message>>,
    /// The current request of the last stage, by its turn.
    probing: Option<usize>,
    /// How many such requests were postponed because a majority was in quarantine.
    probes_put_off: usize,
    trace: String,
    over: bool,
}

/// The acquisitions and leases of a name.
#[derive(Clone, Copy, Debug, Default)]
struct Busy {
    /// The number of pending acquisitions and held leases.
    count: u32,
    /// When the latest of them began, and when the last one ended.
    newest: At,
    quiet_since: At,
    /// When the name last had a holder.
    held_at: At,
    /// When somebody asked for it who was the first since it had a holder.
    wanted_since: At,
    /// The number of pending acquisitions.
    waiters: u32,
    /// When a proxy last delivered a request for the name that its client had given up, and that may take a lock.
    late_at: Option<At>,
}

/// Simulates a plan.
#[must_use]
pub fn simulate(plan: &Plan, options: Options) -> Outcome {
    let mut world = World::new(plan, options);
    world.begin();
    while world.step() {}
    world.finish()
}

impl<'a> World<'a> {
    fn new(plan: &'a Plan, options: Options) -> Self {
        let name =
            |place| LeaseName::new(&format!("name:{place}")).unwrap_or_else(|error| unreachable!("{error}"));
        let server = |(place, &server)| Server::new(server, place, plan.terms.ttl_ms_high, options.mutation);
        let path = |host: usize, endpoint: usize| {
            network::Path::new(Dice::new(plan.seed, Stream::Network, host * 16 + endpoint))
        };
        let hosts = plan.hosts.len();
        let servers = plan.servers.len();
        Self {
            plan,
            options,
            names: (0..plan.names).map(name).collect(),
            now: At(0),
            queue: Queue::default(),
            hosts: (0..hosts).map(|place| Host::new(plan, place)).collect(),
            servers: plan.servers.iter().enumerate().map(server).collect(),
            paths: (0..hosts).map(|host| (0..servers).map(|end| path(host, end)).collect()).collect(),
            active: Vec::new(),
            busy: vec![Busy::default(); plan.names],
            watches: vec![fairness::Watch::default(); plan.names],
            operator: operator::Operator::new(plan.seed),
            first_sets: first_sets::FirstSets::new(plan.seed),
            revocations: Vec::new(),
            checker: Checker::new(plan.names),
            counts: Counts::default(),
            serial: 0,
            noise: true,
            clocks_wrong_since: None,
            sets: sets::Sets::default(),
            situations: BTreeSet::new(),
            quarantines: Vec::new(),
            cores: plan.machine.as_ref().map(|machine| machine::Cores::new(plan, machine)),
            requests: requests::Requests::new(plan),
            callers: callers::Callers::new(plan),
            recipe_dice: recipes::dice_of(plan),
            carriers: BTreeSet::new(),
            inboxes: vec![Vec::new(); servers],
            probing: None,
            probes_put_off: 0,
            trace: String::new(),
            over: false,
        }
    }

    fn begin(&mut self) {
        if self.plan.declared_new {
            self.servers.iter_mut().for_each(|server| server.declare_new(At(0)));
        }
        self.plan.sets.iter().for_each(|&servers| self.make_set(servers));
        for first in (self.plan.named_servers()..self.servers.len()).step_by(3) {
            self.make_set(0b111 << first);
        }
        for (place, fault) in self.plan.faults.iter().enumerate() {
            self.queue.plan(fault.from, Event::Fault { place, begins: true });
            self.queue.plan(fault.until, Event::Fault { place, begins: false });
        }
        if self.plan.faults.iter().any(|fault| fault.kind.needs_older_data()) {
            self.queue.plan(At(0), Event::Snapshot);
        }
        self.queue.plan(At(0), Event::Operator(operator::OperatorEvent::Check));
        for host in 0..self.hosts.len() {
            self.start_host(host);
        }
        self.start_neighbours();
        self.start_requests();
        self.handle_caller();
        self.queue.plan(self.plan.length, Event::Calm(liveness::CalmStage::Begin));
    }

    /// Handles the next event. Returns whether the run goes on.
    fn step(&mut self) -> bool {
        let Some((at, event)) = self.queue.pop() else { return false };
        self.now = at.max(self.now);
        self.counts.events += 1;
        if let Some(event) = self.wait_for_core(event) {
            self.handle(event);
        }
        !self.over && self.counts.events <= EVENTS_MAX
    }

    fn handle(&mut self, event: Event) {
        let Some(event) = self.defer_if_asleep(event) else {
            return;
        };
        match event {
            Event::Timer { host, stamp } => self.handle_timer(host, stamp),
            Event::Task { host, task, stamp } => self.handle_task(host, task, stamp),
            Event::Cancel { host, task, era } => self.handle_cancel(host, task, era),
            Event::Release { host, lease } => {
                self.command(host, lease, Command::Release(lease));
            }
            Event::Arrive(message) => self.handle_arrival(*message),
            Event::Answer { host, endpoint, wire, call, answer } => {
                self.handle_answer(host, endpoint, wire, call, *answer);
            }
            Event::CallTimeout { host, endpoint } => self.handle_call_timeout(host, endpoint),
            Event::Broken { host, endpoint, stamp } => self.handle_broken(host, endpoint, stamp),
            Event::Linked { host, endpoint, stamp } => self.handle_linked(host, endpoint, stamp),
            Event::Dialled { host, endpoint, stamp } => self.handle_dialled(host, endpoint, stamp),
            Event::Subscribe { host, endpoint, number } => self.handle_subscribe(host, endpoint, number),
            Event::Notify { host, endpoint, number, notification } => {
                self.handle_notification(host, endpoint, number, *notification);
            }
            Event::CheckFairness { name } => self.check_fairness(name),
            Event::CheckVote { endpoint } => self.check_vote(endpoint),
            Event::Fault { place, begins } => self.handle_fault(place, begins),
            Event::Snapshot => self.handle_snapshot(),
            Event::Operator(work) => self.handle_operator(work),
            Event::FirstSet(event) => self.handle_first_set(event),
            Event::Remains(remains) => self.handle_remains(&remains),
            Event::Calm(stage) => self.handle_calm(stage),
            Event::Request => self.handle_request(),
            Event::Caller => self.handle_caller(),
            Event::Compute { process } => self.handle_compute(process),
            Event::Run { process } => self.handle_run(process),
        }
    }

    fn handle_snapshot(&mut self) {
        for server in self.servers.iter_mut().filter(|server| server.down == 0) {
            server.snapshot(self.now);
        }
        if self.now < self.plan.length {
            self.queue.plan(self.now.plus_ms(SNAPSHOT_MS), Event::Snapshot);
        }
    }

    fn finish(mut self) -> Outcome {
        if self.counts.events > EVENTS_MAX {
            let what = format!("the run had not come to its end after {EVENTS_MAX} events");
            self.checker.violation(crate::checker::Rule::NoProgress, self.now, what);
        }
        self.judge_recovery();
        let quarantines: Vec<_> = self.quarantines.iter().map(|&(_, from, until)| (from, until)).collect();
        let (mut counts, mut violations) = self.checker.finish(self.now, &self.plan.faults, &quarantines);
        self.counts.virtual_ms = self.now.0 / NS_PER_MS;
        counts += &self.counts;
        counts.crowd_runs = u64::from(!self.plan.crowds.is_empty() && self.plan.sets.is_empty());
        if self.plan.failovers {
            counts.failover_runs = 1;
            counts.failover_grants = counts.grants;
        }
        counts.judged_for_fencing = counts.grants;
        if let Some(second) = self.sets.second {
            counts.second_set_runs = 1;
            counts.judged_for_fencing = second.grants_before;
            violations.retain(|violation| violation.at < second.at || !violation.rule.needs_one_set());
        }
        match self.plan.assumptions {
            Assumptions::Kept => counts.judged_for_exclusion = counts.judged_for_fencing,
            Assumptions::Broken => violations.retain(|violation| !violation.rule.needs_assumptions()),
        }
        let Self { situations, requests, trace, .. } = self;
        Outcome { counts, violations, situations, seconds: requests.seconds, trace }
    }

    /// Records that a rare situation occurs.
    fn meet(&mut self, situation: Situation) {
        self.situations.insert(situation);
    }

    /// A number that is unique in this run.
    const fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    fn is_mutated(&self, mutation: SimMutation) -> bool {
        self.options.mutation == Some(mutation)
    }

    /// Records an event as text, if requested.
    fn note(&mut self, what: impl FnOnce(&Self) -> String) {
        if self.options.trace {
            let line = format!("{} {}\n", self.now, what(self));
            self.trace.push_str(&line);
        }
    }
}
