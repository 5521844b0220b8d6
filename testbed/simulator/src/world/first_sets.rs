//! Operators who make a first set or wait for its members, with the client's own [`FirstSet`]. They die at any step.

use std::collections::BTreeMap;
use std::sync::Arc;

use leasehold_proto::engine::Answer as Reply;
use leasehold_proto::membership::Membership;
use leasehold_proto::membership::first_set::{Answer, FirstSet, Goal, Step};
use leasehold_proto::trouble::Trouble;
use leasehold_proto::wire::call::CallError;
use leasehold_proto::{JoinRequest, Moment};

use super::host::address;
use super::operator::LastMove;
use super::{Event, World};
use crate::plan::{Data, SetCommand};
use crate::random::{Dice, Stream};
use crate::server::BEGIN_US;
use crate::time::At;

/// How long a command waits for endpoints that do not join.
const PATIENCE_MS: u32 = 5_000;

#[derive(Debug)]
pub(super) enum FirstSetEvent {
    /// A request arrives at this process of a server. It is the call with this index in its step.
    Arrive { run: u64, call: usize, server: usize, process: u64, request: JoinRequest },
    /// A command's wait ends.
    GoOn { run: u64 },
}

pub(super) struct FirstSets {
    dice: Dice,
    /// Running commands, by number.
    runs: BTreeMap<u64, Run>,
    /// The servers that a command may have left declared or in a set, as bits.
    used: u32,
}

struct Run {
    command: FirstSet,
    /// The servers in the command's list.
    list: Vec<usize>,
    /// The command dies after this many steps.
    steps_left: u32,
    /// The calls of the current step. Each has failed until its reply arrives.
    answers: Vec<Answer>,
}

impl FirstSets {
    pub(super) fn new(seed: u64) -> Self {
        Self { dice: Dice::new(seed, Stream::FirstSets, 0), runs: BTreeMap::new(), used: 0 }
    }

    pub(super) fn is_running(&self) -> bool {
        !self.runs.is_empty()
    }
}

impl World<'_> {
    pub(super) fn begin_first_set(&mut self, command: SetCommand, members: u32, steps: u32) {
        let members = match (command, self.operator.last_move) {
            (SetCommand::Create, Some(LastMove { is_done: false, .. })) => return,
            (SetCommand::Create, Some(last)) => last.members,
            _ => members,
        };
        let goal = match command {
            SetCommand::Create => Goal::Create { sets: 1 },
            SetCommand::New => Goal::Declare,
        };
        self.begin_command(goal, members, steps);
    }

    /// Runs a command for these servers, given as bits, under their usual names. It dies after `steps`.
    pub(super) fn begin_command(&mut self, goal: Goal, members: u32, steps: u32) {
        let list = Vec::from_iter((0..self.servers.len()).filter(|server| members & (1 << server) != 0));
        let addresses = list.iter().map(|&server| Arc::from(address(self.plan, server))).collect();
        let membership =
            Membership::new(addresses, self.plan.terms.ttl_ms_max).for_failovers(self.plan.failovers);
        let run = self.next_serial();
        self.note(|_| format!("operator: command {run} is {goal:?} for endpoints {members:b}"));
        let command = FirstSet::new(goal, membership, PATIENCE_MS);
        self.first_sets.used |= members;
        self.first_sets.runs.insert(run, Run { command, list, steps_left: steps, answers: Vec::new() });
        self.step_first_set(run);
    }

    pub(super) fn handle_first_set(&mut self, event: FirstSetEvent) {
        match event {
            FirstSetEvent::Arrive { run, call, server, process, request } => {
                if !self.servers[server].is_well() || self.servers[server].process != process {
                    return;
                }
                let Reply::Join(reply) = self.ask_server(server, request) else { return };
                let is_lost = self.first_sets.dice.below(12) == 0;
                if let Some(run) = self.first_sets.runs.get_mut(&run).filter(|_| !is_lost) {
                    run.answers[call].reply = reply;
                }
            }
            FirstSetEvent::GoOn { run: number } => {
                let (now, wall_us) = (Moment::from_nanos(self.now.0), BEGIN_US + self.now.0 / 1_000);
                let Some(run) = self.first_sets.runs.get_mut(&number) else { return };
                if !run.answers.is_empty() {
                    run.command.handle_answers(now, wall_us, std::mem::take(&mut run.answers));
                }
                self.step_first_set(number);
            }
        }
    }

    fn step_first_set(&mut self, number: u64) {
        let (now, delay_ns) = (Moment::from_nanos(self.now.0), self.plan.network.delay_us_max() * 1_000);
        let FirstSets { dice, runs, used } = &mut self.first_sets;
        let Some(run) = runs.get_mut(&number) else { return };
        let Some(steps_left) = run.steps_left.checked_sub(1) else {
            runs.remove(&number);
            return self.note(|_| format!("operator: command {number} dies"));
        };
        run.steps_left = steps_left;
        let until = match run.command.poll_step(now) {
            Step::Ask(calls) => {
                let received = now.plus_ns(2 * delay_ns + 1);
                for (call, (endpoint, request)) in calls.into_iter().enumerate() {
                    let server = run.list[endpoint.index()];
                    let process = self.servers[server].process;
                    // A connection keeps the order of requests, so one that is not lost arrives before the next.
                    if dice.below(40) != 0 {
                        let event = FirstSetEvent::Arrive {
                            run: number,
                            call,
                            server,
                            process,
                            request: request.clone(),
                        };
                        self.queue
                            .plan(self.now.plus_ns(dice.between(0, 2 * delay_ns)), Event::FirstSet(event));
                    }
                    let reply = Err(CallError::Unknown(Trouble::unanswered()));
                    run.answers.push(Answer { endpoint, request, sent: now, received, reply });
                }
                received
            }
            Step::Check => {
                run.command.handle_checked(now, None);
                now
            }
            Step::Wait(until) => until,
            Step::Done(outcome) => {
                if outcome
                    .as_ref()
                    .is_err_and(|failure| failure.declared.is_empty() && failure.has_set != Some(true))
                {
                    run.list.iter().for_each(|server| *used &= !(1 << server));
                }
                runs.remove(&number);
                return self.note(|_| format!("operator: command {number} ends: {outcome:?}"));
            }
        };
        self.queue.plan(At(until.as_nanos()), Event::FirstSet(FirstSetEvent::GoOn { run: number }));
    }

    /// Gives an endpoint's address to a spare. What runs at the spare's address afterwards is empty.
    pub(super) fn take_over(&mut self, endpoint: usize, spare: usize) {
        let Ok([server, other]) = self.servers.get_disjoint_mut([endpoint, spare]) else { return };
        if self.first_sets.used & (1 << spare) != 0 {
            other.start(self.now, Data::Lost);
        }
        server.give_way(other, self.now);
    }
}
