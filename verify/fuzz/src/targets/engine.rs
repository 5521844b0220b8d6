//! The client's engine, with any replies at any time. A few bytes determine each of its inputs.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use leasehold_proto::engine::{
    Answer, Ask, Call, Command, Engine, EngineParams, Event, LeaseId, LeaseTerms, Smoothing,
};
use leasehold_proto::membership::join::{JoinReply, Member, MemberId, Quarantine, SetId, SetRecord};
use leasehold_proto::quorum::EndpointId;
use leasehold_proto::round_times::Ttl;
use leasehold_proto::wire::BatchReply;
use leasehold_proto::wire::call::{CallError, Connection};
use leasehold_proto::{ClientId, FencingToken, LeaseName, Moment, Renewal, Reply};

const INPUTS_MAX: usize = 400;
/// A closed engine whose calls all fail must be idle after this many timeouts.
const TIMEOUTS_MAX: usize = 10_000;

pub(super) fn run(bytes: &[u8]) {
    let mut script = Script { bytes: bytes.iter(), now: Moment::from_nanos(1_000_000_000_000) };
    let endpoints = ["a", "b", "c"].map(Arc::from).to_vec();
    let ttl_ms_max = 30_000;
    let request_timeout_ms = 500;
    let client = ClientId::new(7);
    let params = EngineParams {
        endpoints,
        ttl_ms_max,
        request_timeout_ms,
        failovers: false,
        connect_timeout_ms: 2_000,
        asks_all: false,
        smoothing: Smoothing::Full,
        client,
        seed: 1,
    };
    let mut world = World {
        engine: Engine::new(script.now, 1_700_000_000_000_000, params),
        calls: VecDeque::new(),
        asked: BTreeSet::new(),
        leases: 0,
    };
    for _ in 0..INPUTS_MAX {
        let Some(byte) = script.byte() else { break };
        world.input(byte, &mut script);
        world.drain(script.now);
    }
    world.end(script.now);
}

struct World {
    engine: Engine,
    calls: VecDeque<Call>,
    /// Acquisitions without an outcome.
    asked: BTreeSet<LeaseId>,
    leases: u64,
}

impl World {
    fn input(&mut self, byte: u8, script: &mut Script<'_>) {
        let endpoint = EndpointId::from_index(usize::from(byte) % 3).expect("three endpoints");
        match byte / 3 % 8 {
            0 => {
                let connection = match script.small() {
                    0..=9 => Connection::Down("down".into()),
                    epoch => Connection::Up { epoch: u64::from(epoch / 64) + 1 },
                };
                self.engine.handle_connection(script.now, endpoint, connection);
            }
            1 => {
                script.pass();
                self.engine.handle_timeout(script.now);
            }
            2 => {
                self.leases += 1;
                let id = LeaseId(self.leases);
                self.asked.insert(id);
                self.engine.handle_command(script.now, Command::Acquire(id, Box::new(script.terms())));
            }
            3 => {
                let id = LeaseId(u64::from(script.small()) % (self.leases + 1));
                let command = match script.small() % 6 {
                    0 => Command::Release(id),
                    1 => Command::Renew(id),
                    2 => Command::Heartbeat(id),
                    3 => Command::Abandon(id),
                    4 => Command::Expire(id),
                    _ => {
                        self.asked.remove(&id);
                        Command::Cancel(id)
                    }
                };
                self.engine.handle_command(script.now, command);
            }
            _ => {
                if let Some(call) = self.calls.pop_front() {
                    script.pass();
                    let answer = script.answer(&call);
                    self.engine.handle_answer(script.now, call.endpoint, call.id, answer);
                }
            }
        }
    }

    fn drain(&mut self, now: Moment) {
        while let Some(call) = self.engine.poll_call(now) {
            self.calls.push_back(call);
        }
        while let Some(event) = self.engine.poll_event() {
            if let Event::Granted { lease, .. } | Event::NotGranted { lease, .. } = event {
                assert!(self.asked.remove(&lease), "lease {lease:?} has an outcome, but nobody waits for it");
            }
        }
    }

    /// Checks that every caller gets an outcome, and that the engine becomes idle.
    fn end(&mut self, mut now: Moment) {
        self.engine.handle_command(now, Command::Close);
        for lease in 0..=self.leases {
            self.engine.handle_command(now, Command::Cancel(LeaseId(lease)));
        }
        for _ in 0..TIMEOUTS_MAX {
            self.drain(now);
            while let Some(call) = self.calls.pop_front() {
                let gone = || CallError::Unknown("closed".into());
                let answer = match call.ask {
                    Ask::Join(_) => Answer::Join(Err(gone())),
                    Ask::Run { .. } => Answer::Run(Err(gone())),
                };
                self.engine.handle_answer(now, call.endpoint, call.id, answer);
            }
            self.drain(now);
            if self.engine.is_idle() {
                assert!(self.asked.is_empty(), "{:?} got no outcome", self.asked);
                return;
            }
            now = self.engine.poll_timeout().map_or(now, |at| at.max(now)).plus_ms(1);
            self.engine.handle_timeout(now);
        }
        panic!("the engine does not become idle");
    }
}

struct Script<'a> {
    bytes: std::slice::Iter<'a, u8>,
    now: Moment,
}

impl Script<'_> {
    fn byte(&mut self) -> Option<u8> {
        self.bytes.next().copied()
    }

    fn small(&mut self) -> u8 {
        self.byte().unwrap_or_default()
    }

    /// Advances the time by up to ten seconds.
    fn pass(&mut self) {
        let ms = u64::from(self.small());
        self.now = self.now.plus_ms(if ms < 128 { ms } else { (ms - 127) * 80 });
    }

    fn terms(&mut self) -> LeaseTerms {
        let byte = self.small();
        let name = if byte & 1 == 0 { "one" } else { "two" };
        LeaseTerms {
            name: LeaseName::new(name).expect("a good name"),
            ttl: Ttl::Fixed { ms: 100 + u32::from(byte) * 100 },
            wait_ns: u64::from(byte & 6) * 1_000_000_000,
            waited_ns: 0,
            renewal: Renewal::default(),
            hold_ns_min: 0,
            hold_ns_max: (byte > 200).then_some(5_000_000_000),
            outlives_revocation: byte & 8 != 0,
        }
    }

    /// The reading of the endpoint's clock: roughly correct, or anything.
    fn time_us(&mut self) -> u64 {
        let true_us = self.now.as_nanos() / 1_000;
        match self.small() {
            byte @ 0..=127 => true_us + u64::from(byte) * 1_000,
            byte @ 128..=191 => true_us + u64::from(byte) * 100_000,
            byte => u64::from(byte) << 48,
        }
    }

    fn answer(&mut self, call: &Call) -> Answer {
        let error = match self.small() {
            0..=9 => Some(CallError::NoLibrary),
            10..=19 => Some(CallError::Refused("OOM".into())),
            20..=29 => Some(CallError::Unknown("no answer in time".into())),
            _ => None,
        };
        match (&call.ask, error) {
            (Ask::Join(_), Some(error)) => Answer::Join(Err(error)),
            (Ask::Run { .. }, Some(error)) => Answer::Run(Err(error)),
            (Ask::Join(_), None) => Answer::Join(Ok(self.state())),
            (Ask::Run { .. }, None) if self.small() < 16 => {
                Answer::Run(Ok(BatchReply::NotAdmitted("its data was deleted".into())))
            }
            (Ask::Run { operations, .. }, None) => {
                let server_time_us = (self.small() < 192).then(|| self.time_us());
                let replies = operations.iter().map(|_| self.reply()).collect();
                Answer::Run(Ok(BatchReply::Done { server_time_us, replies }))
            }
        }
    }

    fn state(&mut self) -> JoinReply {
        let byte = self.small();
        let member = |(id, address): (u64, &str)| Member { id: MemberId::new(id), address: address.into() };
        let members = [(1, "a"), (2, "b"), (3, "c")].map(member).to_vec();
        let record = SetRecord::first(SetId::new(u64::from(byte & 1)), 30_000, members);
        let reason = Arc::from("it restarted");
        JoinReply {
            server_time_us: self.time_us(),
            voter: (byte & 4 == 0).then(|| "voter".into()),
            record: (byte & 8 == 0).then_some(record),
            quarantine: (byte & 16 != 0).then_some(Quarantine {
                left_ms: u64::from(byte) * 100,
                reason,
                is_precaution: false,
            }),
            ..JoinReply::blank(MemberId::new(u64::from(byte >> 5) + 1))
        }
    }

    fn reply(&mut self) -> Reply {
        match self.small() % 6 {
            0 => Reply::Held { left_ms: u64::from(self.small()) },
            1 => Reply::Quarantined { left_ms: u64::from(self.small()) << (self.small() % 32) },
            2 => Reply::Missing,
            3 => Reply::Released,
            _ => Reply::Granted { fence: FencingToken::new(u64::from(self.small())) },
        }
    }
}
