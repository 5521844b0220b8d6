//! Tests how the engine deals with endpoints that are down or hang while others answer.

mod dials;
mod hand_overs;
mod permits;
mod small_sets;

use std::sync::Arc;

use leasehold_proto::engine::{
    Answer, Ask, Call, Command, Engine, EngineParams, Event, LeaseId, LeaseTerms, Refusal, Smoothing,
};
use leasehold_proto::membership::join::{JoinReply, Member, MemberId, Quarantine, SetId, SetRecord};
use leasehold_proto::round_times::Ttl;
use leasehold_proto::trouble::Trouble;
use leasehold_proto::wire::BatchReply;
use leasehold_proto::wire::call::{CallError, Connection};
use leasehold_proto::{
    Action, AttemptFailure, ClientId, EndpointId, FencingToken, LeaseEvent, LeaseName, Moment, Operation,
    Renewal, Reply,
};

use crate::support::{T0, id};

const LEASE: LeaseId = LeaseId(1);
const TTL_MS: u32 = 10_000;
const REQUEST_TIMEOUT_MS: u32 = 500;
const QUARANTINE_MS: u64 = 30_000;

/// An engine and three endpoints, which answer at once unless they hang.
struct World {
    engine: Engine,
    /// The members of each endpoint's set, numbered from 1. None if it is blank.
    sets: [Vec<u64>; 3],
    /// Changes each endpoint's record.
    record: fn(SetRecord) -> SetRecord,
    now: Moment,
    /// How much longer than 0.1 ms each answer takes.
    delay_ms: u64,
    hung: Vec<EndpointId>,
    quarantined: Option<EndpointId>,
    /// The endpoint on which another owner has left a lock on every name.
    littered: Option<EndpointId>,
    /// The endpoint that refuses every operation.
    full: Option<EndpointId>,
    /// What each endpoint has run.
    run: Vec<(EndpointId, Operation)>,
    events: Vec<Event>,
}

impl World {
    /// A client of a set of three.
    fn connected() -> Self {
        Self::connected_with(REQUEST_TIMEOUT_MS)
    }

    fn connected_with(request_timeout_ms: u32) -> Self {
        let mut world = Self::new(3, request_timeout_ms);
        (0..3).for_each(|index| world.connect(id(index), Connection::Up { epoch: 1 }));
        assert_eq!(world.engine.is_connected(), Some(true));
        world
    }

    /// A client that lists three endpoints of a set with this many members.
    fn new(members: u64, request_timeout_ms: u32) -> Self {
        Self::with_ttl(members, request_timeout_ms, 30_000)
    }

    fn with_ttl(members: u64, request_timeout_ms: u32, ttl_ms_max: u32) -> Self {
        let params = EngineParams {
            endpoints: ["redis1", "redis2", "redis3"].map(Arc::from).to_vec(),
            ttl_ms_max,
            request_timeout_ms,
            failovers: false,
            connect_timeout_ms: 2_000,
            asks_all: false,
            smoothing: Smoothing::Full,
            client: ClientId::new(7),
            seed: 1,
        };
        let engine = Engine::new(T0, T0.as_nanos() / 1_000, params);
        let (hung, quarantined, run, events) = (Vec::new(), None, Vec::new(), Vec::new());
        Self {
            engine,
            sets: [(); 3].map(|()| (1..=members).collect()),
            record: |record| record,
            now: T0,
            delay_ms: 0,
            hung,
            quarantined,
            littered: None,
            full: None,
            run,
            events,
        }
    }

    fn connect(&mut self, endpoint: EndpointId, connection: Connection) {
        self.engine.handle_connection(self.now, endpoint, connection);
        self.serve();
    }

    fn command(&mut self, command: Command) {
        self.engine.handle_command(self.now, command);
        self.serve();
    }

    /// Fires the engine's timers until this much time has passed, or `event` has occurred.
    fn pass_ms(&mut self, ms: u64, event: impl Fn(&Event) -> bool) {
        let end = self.now.plus_ms(ms);
        while !self.events.iter().any(&event) {
            let Some(at) = self.engine.poll_timeout().filter(|&at| at <= end) else {
                self.now = end;
                return;
            };
            self.now = self.now.max(at).plus_ns(1);
            self.engine.handle_timeout(self.now);
            self.serve();
        }
    }

    /// Answers all calls.
    fn serve(&mut self) {
        while let Some(call) = self.engine.poll_call(self.now) {
            self.answer(call);
        }
        self.events.extend(std::iter::from_fn(|| self.engine.poll_event()));
    }

    /// Answers a call, unless its endpoint hangs. Requests to raise a token are lost.
    fn answer(&mut self, Call { id: call, endpoint, ask, .. }: Call) {
        let raises = |operation: &Operation| matches!(operation.action, Action::AdvanceToken { .. });
        let is_lost = matches!(&ask, Ask::Run { operations, .. } if operations.iter().any(raises));
        if is_lost || self.hung.contains(&endpoint) {
            return;
        }
        self.now = self.now.plus_ns(100_000).plus_ms(self.delay_ms);
        let answer = match ask {
            Ask::Join(_) => Answer::Join(Ok(self.member(endpoint))),
            Ask::Run { operations, .. } => {
                let is_littered = self.littered == Some(endpoint);
                let reply = |operation| match self.full == Some(endpoint) {
                    true => Reply::Refused("its disk is full".into()),
                    false => reply(endpoint, operation, is_littered),
                };
                let replies = operations.iter().map(reply).collect();
                self.run.extend(operations.into_iter().map(|operation| (endpoint, operation)));
                let server_time_us = Some(self.now.as_nanos() / 1_000);
                Answer::Run(Ok(BatchReply::Done { server_time_us, replies }))
            }
        };
        self.engine.handle_answer(self.now, endpoint, call, answer);
    }

    fn member(&self, endpoint: EndpointId) -> JoinReply {
        let member = |id| Member { id: MemberId::new(id), address: format!("redis{id}").into() };
        let set = &self.sets[endpoint.index()];
        let members = set.iter().copied().map(member).collect();
        let record =
            set.first().map(|&first| SetRecord::first(SetId::new(first), 30_000, members)).map(self.record);
        crate::support::in_roster(JoinReply {
            server_time_us: self.now.as_nanos() / 1_000,
            voter: record.is_some().then(|| "voter".into()),
            record,
            home: vec![member(endpoint.index() as u64 + 1).address],
            quarantine: (self.quarantined == Some(endpoint)).then(|| Quarantine {
                left_ms: QUARANTINE_MS,
                reason: "it lost its data".into(),
                is_precaution: false,
            }),
            ..JoinReply::blank(MemberId::new(endpoint.index() as u64 + 1))
        })
    }

    fn has_released(&self, endpoint: EndpointId) -> bool {
        self.run.iter().any(|(by, operation)| *by == endpoint && operation.action == Action::Release)
    }

    /// The endpoints that granted the lock.
    fn voters(&self) -> Vec<EndpointId> {
        let takes = |operation: &Operation| {
            matches!(operation.action, Action::Acquire { .. } | Action::AcquireOrWait { .. })
        };
        self.run.iter().filter(|(_, operation)| takes(operation)).map(|&(endpoint, _)| endpoint).collect()
    }
}

fn reply(endpoint: EndpointId, operation: &Operation, is_littered: bool) -> Reply {
    match operation.action {
        Action::Release => Reply::Released,
        _ if is_littered || operation.name.as_str() == "held" => Reply::Held { left_ms: 1_000 },
        Action::AcquireOrWait { .. } if operation.name.as_str() == "queued" => {
            Reply::Waiting { left_ms: 1_000, ahead: 0, is_far: false }
        }
        _ if operation.name.as_str() == "uneven" => {
            Reply::Granted { fence: FencingToken::new(9 + endpoint.index() as u64) }
        }
        _ => Reply::Granted { fence: FencingToken::new(9) },
    }
}

/// Asks for a lease without waiting.
fn acquire() -> Command {
    acquire_to_keep(0)
}

/// Asks for a lease that is kept for at least this time.
fn acquire_to_keep(ms: u64) -> Command {
    Command::Acquire(LEASE, Box::new(LeaseTerms { hold_ns_min: ms * 1_000_000, ..terms("job", 0) }))
}

fn terms(name: &str, wait_ms: u64) -> LeaseTerms {
    LeaseTerms {
        name: LeaseName::new(name).unwrap(),
        ttl: Ttl::Fixed { ms: TTL_MS },
        wait_ns: wait_ms * 1_000_000,
        waited_ns: 0,
        renewal: Renewal::Manual,
        hold_ns_min: 0,
        hold_ns_max: None,
        outlives_revocation: false,
    }
}

#[test]
fn a_single_attempt_outlasts_a_stall_of_a_fifth_of_the_request_timeout() {
    for (timeout_ms, stall_ms) in [(200, 100), (500, 100), (4_000, 800)] {
        let mut world = World::connected_with(timeout_ms);
        world.hung = vec![id(0), id(1)];
        let began = world.now;
        world.command(acquire());
        world.pass_ms(9_000, |event| matches!(event, Event::NotGranted { .. }));
        assert_eq!(world.now.ns_since(began) / 1_000_000, stall_ms);
    }
}

#[test]
fn a_long_request_timeout_does_not_delay_asking_the_third_endpoint() {
    for hung in 0..3 {
        let mut world = World::connected_with(4_000);
        // One slow attempt makes the client patient.
        world.engine.handle_command(world.now, Command::Acquire(LeaseId(9), Box::new(terms("held", 0))));
        world.now = world.now.plus_ms(200);
        world.serve();
        world.hung.push(id(hung));
        world.command(acquire());
        world.pass_ms(51, |_| false);
        assert!(world.events.iter().any(|event| matches!(event, Event::Granted { .. })), "{hung} hangs");
    }
}

/// The client waits longer for the first endpoints once one of them has said "held".
#[test]
fn a_caller_that_does_not_wait_hears_the_third_endpoint_if_one_has_another_lock_and_one_hangs() {
    for (littered, hung) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)] {
        let mut world = World::connected();
        // One slow attempt makes the client patient.
        world.engine.handle_command(world.now, Command::Acquire(LeaseId(9), Box::new(terms("held", 0))));
        world.now = world.now.plus_ms(20);
        world.serve();
        world.events.clear();
        world.littered = Some(id(littered));
        world.hung.push(id(hung));
        world.command(acquire());
        world.pass_ms(10_000, |event| matches!(event, Event::NotGranted { .. }));
        let failure = world.events.iter().find_map(|event| match event {
            Event::NotGranted { refusal: Refusal::Attempt { failure, .. }, .. } => Some(*failure),
            _ => None,
        });
        assert_eq!(failure, Some(AttemptFailure::Held { left_ms: 1_000 }), "{:?}", world.events);
    }
}

#[test]
fn an_attempt_that_waits_for_one_endpoint_to_raise_its_token_holds_nobody_back() {
    let mut world = World::connected();
    // One slow attempt leaves room for one at a time.
    world.engine.handle_command(world.now, Command::Acquire(LeaseId(9), Box::new(terms("held", 0))));
    world.now = world.now.plus_ms(90);
    world.serve();
    world.command(Command::Acquire(LeaseId(8), Box::new(terms("uneven", 0))));
    world.command(acquire());
    let is_granted = |event: &Event| matches!(event, Event::Granted { lease: LEASE, .. });
    world.pass_ms(60, is_granted);
    assert!(world.events.iter().any(is_granted), "{:?}", world.events);
}

#[test]
fn callers_of_one_name_keep_their_order_during_an_overload() {
    let mut world = World::connected();
    // One slow attempt leaves room for one at a time.
    world.engine.handle_command(world.now, Command::Acquire(LeaseId(9), Box::new(terms("held", 1))));
    world.now = world.now.plus_ms(90);
    world.serve();
    for number in 1..=6 {
        world
            .engine
            .handle_command(world.now, Command::Acquire(LeaseId(number), Box::new(terms("job", 9_000))));
    }
    world.serve();
    world.pass_ms(2_000, |_| false);
    let granted = world.events.iter().filter_map(|event| match event {
        Event::Granted { lease, .. } => Some(lease.0),
        _ => None,
    });
    assert_eq!(granted.collect::<Vec<_>>(), [1, 2, 3, 4, 5, 6]);
}

#[test]
fn a_majority_is_asked_first() {
    let mut world = World::connected();
    world.command(acquire());
    assert!(matches!(world.events.last(), Some(Event::Granted { lease: LEASE, .. })), "{:?}", world.events);
    assert_eq!(world.voters().len(), 2);
}

#[test]
fn the_nearest_majority_is_asked_first_if_all_three_differ() {
    let mut world = World::new(3, REQUEST_TIMEOUT_MS);
    for (index, delay_ms) in [(0, 0), (1, 10), (2, 20)] {
        world.delay_ms = delay_ms;
        world.connect(id(index), Connection::Up { epoch: 1 });
    }
    for number in 0..20 {
        let terms = Box::new(terms(&format!("job:{number}"), 0));
        world.engine.handle_command(world.now, Command::Acquire(LeaseId(number), terms));
    }
    let asked: Vec<_> =
        std::iter::from_fn(|| world.engine.poll_call(world.now)).map(|call| call.endpoint).collect();
    assert_eq!(asked, [id(0), id(1)]);
}

#[test]
fn a_burst_begins_with_two_batches_of_attempts() {
    let mut world = World::connected();
    for number in 0..1_000 {
        let terms = Box::new(terms(&format!("job:{number}"), 1_000));
        world.engine.handle_command(world.now, Command::Acquire(LeaseId(number), terms));
    }
    let calls: Vec<_> = std::iter::from_fn(|| world.engine.poll_call(world.now)).collect();
    let len = |call: &Call| if let Ask::Run { operations, .. } = &call.ask { operations.len() } else { 0 };
    assert!(calls.iter().map(len).sum::<usize>() <= 2 * 128);
    calls.into_iter().for_each(|call| world.answer(call));
    world.serve();
    assert_eq!(world.events.iter().filter(|event| matches!(event, Event::Granted { .. })).count(), 1_000);
}

#[test]
fn a_caller_gets_its_share_while_renewals_are_behind() {
    let mut world = World::connected();
    for number in 2..2_002 {
        let terms = LeaseTerms { renewal: Renewal::Auto, ..terms(&format!("job:{number}"), 0) };
        world.command(Command::Acquire(LeaseId(number), Box::new(terms)));
    }
    world.pass_ms(2_000, |_| false);
    // After this pause, all renewals are overdue at once.
    world.now = world.now.plus_ms(4_500);
    world.engine.handle_timeout(world.now);
    world.events.clear();
    world.engine.handle_command(world.now, acquire());
    // All links work at the same pace, so that none has room before the others.
    for _ in 0..100 {
        let calls: Vec<_> = std::iter::from_fn(|| world.engine.poll_call(world.now)).collect();
        calls.into_iter().for_each(|call| world.answer(call));
    }
    world.serve();
    let is_renewal = |event: &&Event| matches!(event, Event::Lease(_, LeaseEvent::Renewed { .. }));
    let before = world.events.iter().take_while(|event| !matches!(event, Event::Granted { .. }));
    assert!(before.filter(is_renewal).count() < 200);
    assert_eq!(world.events.iter().filter(is_renewal).count(), 2_000);
}

#[test]
fn an_endpoint_that_was_slow_once_is_asked_first_again() {
    let mut world = World::new(3, REQUEST_TIMEOUT_MS);
    for (index, delay_ms) in [(2, 0), (1, 0), (0, 30)] {
        world.delay_ms = delay_ms;
        world.connect(id(index), Connection::Up { epoch: 1 });
    }
    world.delay_ms = 0;
    let is_asked = [0, 1].map(|turn| {
        for number in 20 * turn..20 * (turn + 1) {
            world.command(Command::Acquire(LeaseId(number), Box::new(terms(&format!("job:{number}"), 0))));
            world.command(Command::Release(LeaseId(number)));
        }
        world.pass_ms(250, |_| false);
        world.voters().contains(&id(0))
    });
    assert_eq!(is_asked, [false, true]);
}

#[test]
fn an_endpoint_is_not_asked_first_before_its_quarantine_ends() {
    for index in 0..3 {
        let mut world = World::new(3, REQUEST_TIMEOUT_MS);
        world.quarantined = Some(id(index));
        (0..3).for_each(|index| world.connect(id(index), Connection::Up { epoch: 1 }));
        world.command(acquire());
        assert!(!world.voters().contains(&id(index)), "{:?}", world.run);
        assert!(matches!(world.events.last(), Some(Event::Granted { .. })), "{:?}", world.events);
    }
}

/// The endpoint that is down is no sign that the others are merely busy.
#[test]
fn a_caller_that_does_not_wait_is_refused_soon_if_one_endpoint_is_down_and_another_hangs() {
    for (down, hung) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)] {
        let mut world = World::connected();
        world.connect(id(down), Connection::Down("connection refused".into()));
        world.hung.push(id(hung));
        let asked = world.now;
        world.command(acquire());
        let is_refused = |event: &Event| matches!(event, Event::NotGranted { .. });
        world.pass_ms(10_000, is_refused);
        let Some(Event::NotGranted { refusal: Refusal::Attempt { failure, .. }, .. }) =
            world.events.iter().find(|event| is_refused(event))
        else {
            panic!("{:?}", world.events);
        };
        assert_eq!(*failure, AttemptFailure::NoQuorum);
        let took_ms = world.now.ns_since(asked) / 1_000_000;
        assert!(took_ms < u64::from(REQUEST_TIMEOUT_MS), "{down} is down, {hung} hangs: {took_ms} ms");
    }
}

/// The endpoint may have a grace lock, which outlasts the lease's TTL.
#[test]
fn a_release_waits_for_an_endpoint_that_is_down_for_longer_than_the_ttl() {
    let mut world = World::connected();
    world.command(acquire());
    let away = world.voters()[0];
    world.connect(away, Connection::Down("connection refused".into()));
    world.command(Command::Release(LEASE));
    world.pass_ms(u64::from(TTL_MS) * 2, |_| false);
    assert!(!world.has_released(away));
    world.connect(away, Connection::Up { epoch: 2 });
    assert!(world.has_released(away), "{:?}", world.run);
}

/// An overloaded endpoint runs each of them, only late.
#[test]
fn an_unanswered_release_is_repeated_once_and_only_when_its_endpoint_answers_again() {
    let mut world = World::connected();
    world.command(acquire());
    let slow = world.voters()[0];
    world.engine.handle_command(world.now, Command::Release(LEASE));
    let mut sent_in = Vec::new();
    for turn in 0..12 {
        while let Some(call) = world.engine.poll_call(world.now) {
            let is_release = matches!(&call.ask, Ask::Run { operations, .. } if !operations.is_empty());
            if call.endpoint != slow || turn >= 5 && !is_release {
                world.answer(call);
                continue;
            }
            sent_in.extend(is_release.then_some(turn));
            let silence = Answer::Run(Err(CallError::Unknown(Trouble::unanswered())));
            world.engine.handle_answer(world.now.plus_ms(1), slow, call.id, silence);
            world.now = world.now.plus_ms(1);
        }
        world.now = world.now.plus_ms(REQUEST_TIMEOUT_MS.into());
        world.engine.handle_timeout(world.now);
    }
    assert_eq!(sent_in, [0, 5]);
}

/// A majority of the client's list may be less than one of the set, which is not known when the attempt begins.
#[test]
fn a_client_that_lists_three_of_five_members_needs_all_three() {
    for hung in 0..3 {
        let mut world = World::new(5, REQUEST_TIMEOUT_MS);
        world.command(acquire());
        world.hung.push(id(hung));
        (0..3).for_each(|index| world.connect(id(index), Connection::Up { epoch: 1 }));
        world.pass_ms(10_000, |_| false);
        assert!(
            !world.events.iter().any(|event| matches!(event, Event::Granted { .. })),
            "{:?}",
            world.events
        );
    }
}

#[test]
fn a_lease_is_kept_for_its_minimum_time_whatever_its_renewal() {
    let keep_ms = u64::from(TTL_MS) * 3;
    let mut world = World::connected();
    world.command(acquire_to_keep(keep_ms));
    world.command(Command::Release(LEASE));
    let is_over = |event: &Event| {
        matches!(event, Event::Lease(_, LeaseEvent::Released { .. } | LeaseEvent::Lost { .. }))
    };
    world.pass_ms(keep_ms - 1_000, is_over);
    assert!(!world.events.iter().any(is_over), "{:?}", world.events);
    world.pass_ms(2_000, is_over);
    assert!(
        matches!(world.events.last(), Some(Event::Lease(_, LeaseEvent::Released { confirmed: true }))),
        "{:?}",
        world.events
    );
}

#[test]
fn a_lease_that_its_caller_never_took_is_not_kept() {
    let mut world = World::connected();
    world.command(acquire_to_keep(60_000));
    world.command(Command::Cancel(LEASE));
    assert!(world.voters().into_iter().all(|endpoint| world.has_released(endpoint)), "{:?}", world.run);
}

/// A call over a broken connection may end only with its timeout, which a short lease does not outlast.
#[test]
fn calls_over_a_broken_connection_hold_back_none_over_the_next() {
    let mut world = World::connected();
    world.command(acquire());
    let broken = world.voters()[0];
    world.hung.push(broken);
    world.command(Command::Renew(LEASE));
    world.connect(broken, Connection::Down("reset".into()));
    world.hung.clear();
    world.connect(broken, Connection::Up { epoch: 2 });
    world.command(Command::Release(LEASE));
    assert!(world.has_released(broken), "{:?}", world.run);
}

#[test]
fn an_endpoint_that_refuses_costs_no_second_round_trip_and_is_relied_on_again_when_it_grants() {
    let mut world = World::connected();
    world.command(acquire());
    world.full = Some(world.voters()[0]);
    // How many endpoints are asked before any has replied.
    let asked_at_once = |world: &mut World, number| {
        world.engine.handle_command(world.now, Command::Acquire(LeaseId(number), Box::new(terms("job", 0))));
        let calls: Vec<Call> = std::iter::from_fn(|| world.engine.poll_call(world.now)).collect();
        let count = calls.len();
        calls.into_iter().for_each(|call| world.answer(call));
        world.serve();
        count
    };
    assert_eq!([2, 3, 4].map(|number| asked_at_once(&mut world, number)), [2, 3, 3]);
    world.full = None;
    assert_eq!([5, 6].map(|number| asked_at_once(&mut world, number)), [3, 2]);
}

#[test]
fn a_refused_release_is_repeated_with_pauses_until_it_runs() {
    let mut world = World::connected();
    world.command(acquire());
    world.full = Some(world.voters()[0]);
    world.command(Command::Release(LEASE));
    world.run.clear();
    world.pass_ms(1_050, |_| false);
    assert_eq!(world.run.len(), 10, "{:?}", world.run);
    world.full = None;
    world.pass_ms(1_000, |_| false);
    assert_eq!(world.run.len(), 11, "{:?}", world.run);
}

#[test]
fn no_caller_is_refused_from_an_old_answer_to_another() {
    let mut world = World::connected();
    world.command(Command::Acquire(LeaseId(9), Box::new(terms("held", 5_000))));
    // The first caller's next attempt stays open, so nobody knows whether the name is still held.
    world.hung = vec![id(0), id(1), id(2)];
    world.command(Command::Acquire(LEASE, Box::new(terms("held", 300))));
    world.pass_ms(900, |_| false);
    let failure = world.events.iter().find_map(|event| match event {
        Event::NotGranted { lease: LEASE, refusal: Refusal::Attempt { failure, .. } } => Some(*failure),
        _ => None,
    });
    assert_eq!(failure, Some(AttemptFailure::NoQuorum), "{:?}", world.events);
}

#[test]
fn a_waiter_asks_seldom_during_an_outage_and_at_once_after_it() {
    let mut world = World::connected();
    (0..2).for_each(|index| world.connect(id(index), Connection::Down("connection refused".into())));
    world.command(Command::Acquire(LEASE, Box::new(terms("job", 9_000))));
    world.pass_ms(2_000, |_| false);
    assert!(world.events.iter().filter(|event| matches!(event, Event::Attempted(_))).count() <= 5);
    world.connect(id(0), Connection::Up { epoch: 2 });
    world.pass_ms(1, |_| false);
    assert!(world.events.iter().any(|event| matches!(event, Event::Granted { .. })), "{:?}", world.events);
}
