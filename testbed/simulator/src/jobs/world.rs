//! The servers, the processes' connections to them, and the event queue.

use std::collections::BTreeMap;

use leasehold_proto::engine::{Answer, Ask, CallId, Engine, EngineParams, Smoothing};
use leasehold_proto::job::carry::Item;
use leasehold_proto::membership::page::NoteKind;
use leasehold_proto::server::store::Store;
use leasehold_proto::trouble::Trouble;
use leasehold_proto::wire::BatchReply;
use leasehold_proto::wire::call::{CallError, Connection};
use leasehold_proto::{Action, ClientId, EndpointId, JoinRequest, LeaseName, Moment, Reply, Space};

use super::JobMutation;
use super::caller::Caller;
use super::checker::{Checker, JobOutcome};
use super::plan::{JobPlan, PlannedCall};
use crate::queue::Queue;
use crate::random::{Dice, Stream};
use crate::server::BEGIN_US;
use crate::time::{At, Clock, NS_PER_MS};

pub(super) const SERVERS: usize = 3;
/// The set's longest TTL.
pub(super) const TTL_MS_MAX: u32 = 3_000;

#[derive(Debug)]
pub(super) enum Event {
    /// A caller has connected.
    Call(PlannedCall),
    /// A caller's job ends.
    Finish {
        process: u64,
    },
    /// A caller sends its start again.
    Record {
        process: u64,
    },
    /// A caller's pause ends.
    Resume {
        process: u64,
    },
    Exit {
        process: u64,
    },
    Timer {
        process: u64,
    },
    /// A message arrives over this connection.
    Arrive {
        process: u64,
        server: usize,
        epoch: u64,
        message: Message,
    },
    Answer {
        process: u64,
        server: usize,
        call: CallId,
        answer: Box<Answer>,
    },
    /// The last start must be on every server that has been running since this time.
    CheckSpread {
        since: At,
    },
    /// The next chore is due.
    Chore,
    /// An operator's client looks whether all servers vote.
    Look {
        process: u64,
        until: At,
    },
    /// A paused `doctor` writes these items. Each has the end of its original.
    Carry {
        server: usize,
        items: Vec<(Item, At)>,
        read_at: At,
    },
}

#[derive(Debug)]
pub(super) enum Message {
    Call(CallId, Ask),
    Write { key: String, text: String, ttl_ms: u64 },
}

pub(super) struct Server {
    pub(super) store: Store,
    pub(super) clock: Clock,
    pub(super) snapshot: Option<Store>,
    /// Since when it has answered. `None` while it is stopped.
    pub(super) up_since: Option<At>,
    /// The number of its current connections.
    pub(super) epoch: u64,
}

impl Server {
    pub(super) fn time_us(&self, now: At) -> u64 {
        self.clock.read_ns(now) / 1_000
    }
}

pub(super) struct Process {
    pub(super) engine: Engine,
    /// `None` for an operator's client.
    pub(super) caller: Option<Caller>,
    /// When its last message arrives at each server, and that message's answer. A connection keeps their order.
    arrivals: [At; SERVERS],
    timer: At,
}

pub(super) struct World<'a> {
    pub(super) plan: &'a JobPlan,
    pub(super) mutation: Option<JobMutation>,
    pub(super) space: Space,
    pub(super) job: LeaseName,
    pub(super) now: At,
    pub(super) queue: Queue<Event>,
    pub(super) servers: [Server; SERVERS],
    pub(super) processes: BTreeMap<u64, Process>,
    pub(super) checker: Checker<'a>,
    /// How many chores have begun.
    pub(super) chores: usize,
    dice: Dice,
    serial: u64,
}

/// Simulates a plan.
#[must_use]
pub fn simulate(plan: &JobPlan, mutation: Option<JobMutation>) -> JobOutcome {
    let mut world = World::new(plan, mutation);
    // Its client creates the set.
    let founder = world.start_process(None);
    world.queue.plan(At::from_ms(5_000), Event::Exit { process: founder });
    world.queue.plan(At(0), Event::Chore);
    for &call in &plan.calls {
        let connected_ms = call.at_ms + call.connects_ms;
        world.queue.plan(At::from_ms(connected_ms), Event::Call(call));
    }
    let end = At::from_ms(plan.length_ms);
    while let Some((at, event)) = world.queue.pop().filter(|(at, _)| *at < end) {
        world.now = at.max(world.now);
        world.handle(event);
    }
    world.checker.finish()
}

impl<'a> World<'a> {
    fn new(plan: &'a JobPlan, mutation: Option<JobMutation>) -> Self {
        let (mut dice, space) =
            (Dice::new(plan.seed, Stream::Jobs, 1), Space { namespace: "lh".to_owned(), database: 0 });
        let servers = std::array::from_fn(|index| {
            let begin_us = BEGIN_US + dice.below(50_000);
            let mut store = Store::new(index as u64);
            drop(store.join(&space, &JoinRequest::DeclareNew, begin_us));
            let clock = Clock::new(begin_us * 1_000, dice.pick(&[-10, 0, 10]));
            Server { store, clock, snapshot: None, up_since: Some(At(0)), epoch: 1 }
        });
        Self {
            plan,
            mutation,
            space,
            job: LeaseName::new("job").unwrap_or_else(|error| unreachable!("{error}")),
            now: At(0),
            queue: Queue::default(),
            servers,
            processes: BTreeMap::new(),
            checker: Checker::new(plan),
            chores: 0,
            dice,
            serial: SERVERS as u64,
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Call(call) => self.begin_call(call),
            Event::Finish { process } => self.end_attempt(process, false),
            Event::Record { process } => self.record_start(process),
            Event::Resume { process } => self.resume_call(process),
            Event::Exit { process } => drop(self.processes.remove(&process)),
            Event::Timer { process } => {
                if let Some(own) = self.processes.get_mut(&process).filter(|own| own.timer <= self.now) {
                    own.timer = At::NEVER;
                    self.drive(process, Engine::handle_timeout);
                }
            }
            Event::Arrive { process, server, epoch, message } => self.arrive(process, server, epoch, message),
            Event::Answer { process, server, call, answer } => {
                self.drive(process, |engine, now| engine.handle_answer(now, endpoint(server), call, *answer));
            }
            Event::CheckSpread { since } => self.check_spread(since),
            Event::Chore => self.begin_chore(),
            Event::Look { process, until } => self.look(process, until),
            Event::Carry { server, items, read_at } => self.write_copies(server, items, read_at),
        }
    }

    pub(super) const fn moment(&self) -> Moment {
        Moment::from_nanos(self.now.0)
    }

    /// A number that is unique in this run.
    pub(super) const fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    pub(super) fn is_mutated(&self, mutation: JobMutation) -> bool {
        self.mutation == Some(mutation)
    }

    pub(super) fn start_process(&mut self, caller: Option<Caller>) -> u64 {
        let process = self.next_serial();
        let params = EngineParams {
            endpoints: (0..SERVERS).map(|server| format!("redis{server}:6379").into()).collect(),
            ttl_ms_max: TTL_MS_MAX,
            failovers: false,
            request_timeout_ms: 500,
            connect_timeout_ms: 2_000,
            asks_all: false,
            smoothing: Smoothing::Full,
            client: ClientId::new(process),
            seed: self.dice.bits(),
        };
        let engine = Engine::new(self.moment(), self.wall_us(), params).creating(self.now == At(0));
        self.processes
            .insert(process, Process { engine, caller, arrivals: [At(0); SERVERS], timer: At::NEVER });
        (0..SERVERS).for_each(|server| self.tell_connection(process, server));
        process
    }

    const fn wall_us(&self) -> u64 {
        BEGIN_US + self.now.0 / 1_000
    }

    /// Breaks all connections to a server. If it is up, clients get new ones.
    pub(super) fn reconnect(&mut self, server: usize, is_up: bool) {
        self.servers[server].epoch += 1;
        for up_since in [None, Some(self.now)].into_iter().take(1 + usize::from(is_up)) {
            self.servers[server].up_since = up_since;
            for process in Vec::from_iter(self.processes.keys().copied()) {
                self.tell_connection(process, server);
            }
        }
    }

    fn tell_connection(&mut self, process: u64, server: usize) {
        let Server { up_since, epoch, .. } = self.servers[server];
        let connection =
            up_since.map_or_else(|| Connection::Down("refused".into()), |_| Connection::Up { epoch });
        self.drive(process, |engine, now| engine.handle_connection(now, endpoint(server), connection));
    }

    /// Passes an input to a process's engine, and carries out its outputs.
    pub(super) fn drive(&mut self, process: u64, input: impl FnOnce(&mut Engine, Moment)) {
        let (now, wall_us) = (self.moment(), self.wall_us());
        let Some(own) = self.processes.get_mut(&process) else { return };
        own.engine.handle_wall_clock(now, wall_us);
        own.engine.handle_random(self.dice.bits());
        input(&mut own.engine, now);
        let calls = Vec::from_iter(std::iter::from_fn(|| own.engine.poll_call(now)));
        let events = Vec::from_iter(std::iter::from_fn(|| own.engine.poll_event()));
        if let Some(at) = own.engine.poll_timeout().map(|at| At(at.as_nanos())).filter(|&at| at < own.timer) {
            own.timer = at.max(self.now.plus_ns(1));
            self.queue.plan(own.timer, Event::Timer { process });
        }
        let dies = own.caller.as_ref().is_some_and(|caller| caller.planned.dies);
        for call in calls {
            let is_last = dies && records_start(&call.ask);
            self.send(process, call.endpoint.index(), Message::Call(call.id, call.ask));
            if is_last {
                self.processes.remove(&process);
            }
        }
        events.into_iter().for_each(|event| self.tell_caller(process, event));
    }

    pub(super) fn send(&mut self, process: u64, server: usize, message: Message) {
        let Some(own) = self.processes.get_mut(&process) else { return };
        let link_ms = own.caller.as_ref().map_or(PlannedCall::LINK_MS, |caller| caller.planned.link_ms);
        let at = self.now.plus_ns(self.dice.spread(100_000, link_ms * NS_PER_MS)).max(own.arrivals[server]);
        own.arrivals[server] = at;
        self.queue.plan(at, Event::Arrive { process, server, epoch: self.servers[server].epoch, message });
    }

    fn arrive(&mut self, process: u64, index: usize, epoch: u64, message: Message) {
        let server = &mut self.servers[index];
        let (time_us, is_open) =
            (server.time_us(self.now), server.epoch == epoch && server.up_since.is_some());
        let (store, space) = (&mut server.store, &self.space);
        let (call, ask) = match message {
            Message::Call(call, ask) => (call, ask),
            Message::Write { key, text, ttl_ms } => {
                return drop(is_open.then(|| store.write(space, &key, &text, ttl_ms, time_us)));
            }
        };
        let lost = || CallError::Unknown(Trouble::unanswered());
        let answer = match ask {
            Ask::Join(request) => {
                let request = mutated(
                    if self.plan.has_pages { self.mutation } else { Some(JobMutation::NoPages) },
                    request,
                );
                if let JoinRequest::WritePage(carried) = &request
                    && is_open
                {
                    carried
                        .page
                        .notes
                        .iter()
                        .for_each(|note| self.checker.caught_up(self.now, &note.text, index));
                }
                Answer::Join(
                    is_open.then(|| store.join(space, &request, time_us).ok()).flatten().ok_or_else(lost),
                )
            }
            Ask::Run { voter, operations } => {
                let reply = is_open.then(|| store.run(space, &voter, &operations, time_us).ok()).flatten();
                if let Some(BatchReply::Done { replies, .. }) = &reply {
                    // A server in quarantine stores a start too. Nobody can tell that from a confirmed one.
                    for (operation, reply) in operations.iter().zip(replies) {
                        if matches!(
                            (operation.action, reply),
                            (Action::RecordStart { .. }, Reply::Granted { .. } | Reply::Quarantined { .. })
                        ) {
                            self.checker.recorded(self.now, operation.owner.to_string(), index);
                        }
                    }
                }
                Answer::Run(reply.ok_or_else(lost))
            }
        };
        self.queue.plan(
            self.now.plus_ms(1),
            Event::Answer { process, server: index, call, answer: Box::new(answer) },
        );
    }
}

/// A request after a mutation of catching up.
fn mutated(mutation: Option<JobMutation>, mut request: JoinRequest) -> JoinRequest {
    match (mutation, &mut request) {
        (Some(JobMutation::StartsNotPassedOn), JoinRequest::WritePage(carried)) => {
            carried.page.notes.retain(|note| note.kind != NoteKind::Start);
        }
        (Some(JobMutation::DoubtNotPassedOn), JoinRequest::WritePage(carried)) => {
            carried.page.complete_ms = i64::MAX;
        }
        (Some(JobMutation::NoPages), JoinRequest::ReadPage { .. }) => return JoinRequest::Look,
        _ => {}
    }
    request
}

fn records_start(ask: &Ask) -> bool {
    let Ask::Run { operations, .. } = ask else { return false };
    operations.iter().any(|operation| matches!(operation.action, Action::RecordStart { .. }))
}

fn endpoint(server: usize) -> EndpointId {
    EndpointId::from_index(server).unwrap_or_else(|| unreachable!("three servers"))
}
