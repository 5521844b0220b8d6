//! A machine that asks for the job, as `leasehold run --wait 1m` does with `--min-interval`.

use leasehold_proto::engine::{Command, Event as Told, LeaseId, LeaseTerms, ValidationId};
use leasehold_proto::job::interval::{IntervalCall, IntervalStart};
use leasehold_proto::job::records::probe_of;
use leasehold_proto::job::steps::{Answers, Outcome, Query, Reading, Step, Write};
use leasehold_proto::round_times::Ttl;
use leasehold_proto::server::store::Value;
use leasehold_proto::{FencingToken, Moment, Renewal, Reply};

use super::JobMutation;
use super::checker::JobRule;
use super::intervals::Asked;
use super::plan::PlannedCall;
use super::world::{Event, Message, SERVERS, TTL_MS_MAX, World};
use crate::time::At;

const WAIT_MS: u64 = 60_000;
const RETRY_MS: u64 = 500;
/// The pause before a start is sent again, as in the client.
const RECORD_RETRY_MS: u64 = 100;
/// The validations of one read: the last start, and the doubts. Their ids follow each other.
const QUESTIONS: u64 = 2;

pub(super) struct Caller {
    pub(super) planned: PlannedCall,
    /// When it had connected, and when it sent its last read.
    connected: At,
    read: At,
    machine: IntervalStart,
    lease: Option<LeaseId>,
    token: FencingToken,
    /// The first deadline of its lease. Until then, it repeats a start that is not confirmed.
    deadline: Moment,
    start_ttl_ms: u32,
    /// The id of the current read's first validation, how many are missing, and the answers so far.
    first_question: u64,
    awaited: u64,
    reading: Reading,
}

impl World<'_> {
    pub(super) fn begin_call(&mut self, planned: PlannedCall) {
        let mut machine = self.rule_for(planned);
        machine.begin(self.moment(), false);
        let (connected, read, reading) = (self.now, self.now, Reading::default());
        let caller = Caller {
            planned,
            connected,
            read,
            machine,
            lease: None,
            token: FencingToken::new(0),
            deadline: Moment::default(),
            start_ttl_ms: 0,
            first_question: 0,
            awaited: 0,
            reading,
        };
        let process = self.start_process(Some(caller));
        self.step(process);
    }

    fn rule_for(&self, PlannedCall { interval_ms, connects_ms, .. }: PlannedCall) -> IntervalStart {
        let connects_ms = if self.is_mutated(JobMutation::ConnectingIgnored) { 0 } else { connects_ms };
        let cut_ms = if self.is_mutated(JobMutation::IntervalCut) { interval_ms / 10 } else { 0 };
        let (begun, skips_unknown) =
            (Moment::from_nanos(self.now.minus_ms(connects_ms).0), self.plan.skips_unknown);
        IntervalStart::new(IntervalCall { interval_ms: interval_ms - cut_ms, skips_unknown, begun })
    }

    /// What the checker needs of a call.
    fn asked(&self, process: u64) -> Option<Asked> {
        let Caller { planned, connected, read, .. } = *self.processes.get(&process)?.caller.as_ref()?;
        let interval_ms = planned.interval_ms.into();
        Some(Asked { process, interval_ms, begun: connected.minus_ms(planned.connects_ms), read })
    }

    fn caller(&mut self, process: u64) -> Option<&mut Caller> {
        self.processes.get_mut(&process)?.caller.as_mut()
    }

    fn command(&mut self, process: u64, command: Command) {
        self.drive(process, |engine, now| engine.handle_command(now, command));
    }

    pub(super) fn resume_call(&mut self, process: u64) {
        let (at, now) = (self.now, self.moment());
        let Some(caller) = self.caller(process) else { return };
        if at > caller.connected.plus_ms(WAIT_MS) {
            return drop(self.processes.remove(&process));
        }
        caller.machine.begin(now, false);
        self.step(process);
    }

    /// Releases the lease, and then tries again or exits.
    pub(super) fn end_attempt(&mut self, process: u64, tries_again: bool) {
        if let Some(lease) = self.caller(process).and_then(|caller| caller.lease.take()) {
            self.command(process, Command::Cancel(lease));
        }
        let next = if tries_again { Event::Resume { process } } else { Event::Exit { process } };
        self.queue.plan(self.now.plus_ms(RETRY_MS), next);
    }

    fn step(&mut self, process: u64) {
        let Some(caller) = self.caller(process) else { return };
        let planned = caller.planned;
        match caller.machine.poll_step() {
            None => {}
            Some(Step::Read(query)) => self.read(process, query),
            Some(Step::Record { ttl_ms }) => {
                caller.start_ttl_ms = ttl_ms;
                if self.is_mutated(JobMutation::SpreadUnconfirmed) {
                    let write = Write { text: String::new(), ttl_ms: ttl_ms.into(), endpoint: None };
                    self.write(process, write);
                }
                self.record_start(process);
            }
            Some(Step::Write(write)) => {
                if !self.is_mutated(JobMutation::NotSpread) {
                    self.write(process, write);
                }
                self.step(process);
            }
            Some(Step::Done(outcome)) => self.end(process, planned, &outcome),
        }
    }

    pub(super) fn record_start(&mut self, process: u64) {
        let Some(call) = self.asked(process) else { return };
        let Some(&mut Caller { lease: Some(lease), start_ttl_ms, .. }) = self.caller(process) else { return };
        self.checker.intervals.sends_start(self.now, call, start_ttl_ms);
        let id = ValidationId(self.next_serial());
        self.command(process, Command::RecordStart(lease, id, start_ttl_ms));
    }

    fn end(&mut self, process: u64, planned: PlannedCall, outcome: &Outcome) {
        let Some(call) = self.asked(process) else { return };
        if matches!(outcome, Outcome::Unknown | Outcome::Started { was_unknown: true }) {
            let running = self.servers.iter().filter(|server| server.up_since.is_some());
            let ends = Vec::from_iter(running.map(|server| {
                let until_us = server.store.quarantined_until_us(&self.space);
                self.now.minus_ms(server.time_us(self.now).saturating_sub(until_us) / 1_000)
            }));
            self.checker.doubted(self.now, call, planned.connects_ms, &ends);
        }
        match outcome {
            &Outcome::Started { was_unknown } => self.checker.started(self.now, call, was_unknown),
            Outcome::AlreadyStarted { .. } => {
                self.checker.refused(self.now, call);
                if self.is_mutated(JobMutation::RefusalMovesStart) {
                    let (text, ttl_ms) = ("refused".to_owned(), call.interval_ms);
                    self.write(process, Write { text, ttl_ms, endpoint: None });
                }
            }
            _ => {}
        }
        let has_started = matches!(outcome, Outcome::Started { .. });
        if has_started && self.plan.is_maintenance {
            self.queue.plan(self.now.plus_ms(5 * planned.link_ms), Event::CheckSpread { since: self.now });
        }
        match outcome {
            Outcome::MayStart => self.acquire(process),
            _ if has_started && planned.runs_ms > 0 => {
                self.queue.plan(self.now.plus_ms(planned.runs_ms), Event::Finish { process });
            }
            _ => self.end_attempt(process, matches!(outcome, Outcome::NoQuorum { .. })),
        }
    }

    pub(super) fn check_spread(&mut self, since: At) {
        let key = self.space.started_key(&self.job);
        for server in self.servers.iter().filter(|server| server.up_since.is_some_and(|up| up < since)) {
            let time_us = server.time_us(self.now);
            let has_it = server.store.get(&key, time_us).is_some()
                || server.store.list(&self.space, time_us).contains(&key);
            self.checker.demand(has_it, JobRule::NotSpread, self.now);
        }
    }

    fn acquire(&mut self, process: u64) {
        let terms = LeaseTerms {
            name: self.job.clone(),
            ttl: Ttl::Fixed { ms: if self.plan.is_patch_night { TTL_MS_MAX } else { 2_000 } },
            wait_ns: 1_000_000_000,
            waited_ns: 0,
            renewal: Renewal::Auto,
            hold_ns_min: 0,
            hold_ns_max: None,
            outlives_revocation: false,
        };
        let lease = LeaseId(self.next_serial());
        self.command(process, Command::Acquire(lease, Box::new(terms)));
    }

    fn write(&mut self, process: u64, Write { text, ttl_ms, endpoint }: Write) {
        self.checker.spreads(self.now);
        let key = self.space.started_key(&self.job);
        for server in (0..SERVERS).filter(|&server| endpoint.is_none_or(|only| only == server)) {
            self.send(process, server, Message::Write { key: key.clone(), text: text.clone(), ttl_ms });
        }
    }

    fn read(&mut self, process: u64, Query { mut window_ms, needs_doubts }: Query) {
        if self.is_mutated(JobMutation::AlwaysInDoubt) {
            window_ms *= 2;
        }
        if self.is_mutated(JobMutation::DoubtCut) {
            window_ms /= 2;
        }
        let (first, now) = (self.next_serial() * QUESTIONS + (1 << 32), self.now);
        let Some(caller) = self.caller(process) else { return };
        caller.read = now;
        (caller.first_question, caller.awaited) = (first, QUESTIONS - u64::from(!needs_doubts));
        caller.reading = Reading { majority: SERVERS / 2 + 1, ..Reading::default() };
        self.command(process, Command::LastStart(self.job.clone(), ValidationId(first), window_ms));
        if needs_doubts {
            let id = ValidationId(first + QUESTIONS - 1);
            self.command(process, Command::Doubts(probe_of(&self.job), id, window_ms));
        }
    }

    /// Passes an event of a process's engine to its caller.
    pub(super) fn tell_caller(&mut self, process: u64, event: Told) {
        let now = self.moment();
        let Some(caller) = self.caller(process) else { return };
        match event {
            Told::Granted { lease, fence, status, .. } => {
                (caller.lease, caller.token, caller.deadline) = (Some(lease), fence, status.deadline);
                caller.machine.begin(now, true);
                self.step(process);
            }
            Told::Validated { validation, outcome } if caller.awaited > 0 => {
                let question = validation.0 - caller.first_question;
                self.take_answers(process, question, Answers::new(outcome));
            }
            Told::Validated { outcome: Ok(()), .. } => {
                caller.machine.handle_recorded(caller.token);
                self.step(process);
            }
            Told::Validated { .. } if now < caller.deadline => {
                self.queue.plan(self.now.plus_ms(RECORD_RETRY_MS), Event::Record { process });
            }
            // A start that may count ends the call.
            Told::Validated { .. } => {
                self.checker.demand(!self.plan.is_patch_night, JobRule::Skipped, self.now);
                self.end_attempt(process, false);
            }
            Told::NotGranted { .. } => self.end_attempt(process, true),
            _ => {}
        }
    }

    fn take_answers(&mut self, process: u64, question: u64, mut answers: Answers) {
        let is_start = question == 0;
        if self.is_mutated(JobMutation::AgeIgnored) {
            answers.texts = vec![Some("1".to_owned()); SERVERS];
        } else if is_start {
            answers.texts = self.texts();
        } else if self.is_mutated(JobMutation::OneRecordSuffices) {
            answers.replies = vec![Some(Reply::Granted { fence: FencingToken::new(0) }); SERVERS];
        }
        let now = self.moment();
        let Some(caller) = self.caller(process) else { return };
        if is_start {
            caller.reading.start = answers;
        } else {
            caller.reading.doubts = answers.replies;
        }
        caller.awaited -= 1;
        if caller.awaited == 0 {
            caller.machine.handle_reading(now, &caller.reading);
            self.step(process);
        }
    }

    fn texts(&self) -> Vec<Option<String>> {
        let key = self.space.started_key(&self.job);
        let texts =
            self.servers.iter().map(|server| match server.store.get(&key, server.time_us(self.now)) {
                Some((Value::Text(text), _)) => Some(text.clone()),
                _ => None,
            });
        texts.collect()
    }
}
