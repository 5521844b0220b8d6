//! Operators. They move the set or spread its names, die at any step, and run the command again. They also
//! repair a set that clients cannot, as the client's errors tell them to.

use std::collections::BTreeMap;
use std::sync::Arc;

use leasehold_proto::engine::{Answer, Ask, SessionState};
use leasehold_proto::membership::MembershipError;
use leasehold_proto::membership::first_set::Goal;
use leasehold_proto::membership::set_move::{MoveError, SetMove, Step};
use leasehold_proto::{JoinReply, JoinRequest, Member, SetId};

use super::engines::ROOT;
use super::host::{Host, address};
use super::{Event, World};
use crate::mutation::SimMutation;
use crate::plan::{Names, SetCommand, first_endpoints};
use crate::random::{Dice, Stream};
use crate::situation::Situation;
use crate::time::At;

/// How often to check whether an operator is needed.
const CHECK_MS: u64 = 1_000;
/// How long to leave a set alone before an operator acts.
const OPERATOR_DELAY_MS: u64 = 4_000;
/// How many times a failed command is repeated.
const TRIES_MAX: u32 = 5;

/// The set that a command makes. Servers are bits.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target {
    members: u32,
    /// The members of the sets that it lists.
    sets: u32,
    /// The old members that the operator says are gone.
    gone: u32,
}

impl Target {
    pub(super) const fn set(members: u32) -> Self {
        Self { members, sets: 0, gone: 0 }
    }

    pub(super) const fn directory(sets: u32) -> Self {
        Self { members: first_endpoints(3), sets, gone: 0 }
    }
}

/// An event for an operator.
#[derive(Debug)]
pub(super) enum OperatorEvent {
    /// Check whether an operator is needed.
    Check,
    /// A command's request arrives at a server.
    Arrive { run: u64, step: u64, endpoint: usize, request: JoinRequest },
    /// A command's wait for replies ends.
    GoOn { run: u64 },
    /// A revocation arrives at a server.
    Mark { revocation: usize, endpoint: usize },
    /// Repeat a command.
    Repeat { target: Target, tries: u32 },
}

/// A remedy that a client's error names although a set votes. Servers are bits.
#[derive(Clone, Copy)]
enum Advice {
    /// Run `doctor --wait` with the names that the set knows, because the client takes these servers for copies.
    WaitUnderKnownNames(u32),
    /// Repeat the move to these members.
    RepeatMove(u32),
}

/// The move that an operator has begun last.
#[derive(Clone, Copy)]
pub(super) struct LastMove {
    pub(super) members: u32,
    pub(super) is_done: bool,
}

pub(super) struct Operator {
    dice: Dice,
    /// Running commands, by number.
    runs: BTreeMap<u64, Run>,
    /// Since when the set has needed an operator, although every server is healthy.
    stuck_since: Option<At>,
    /// When an operator last asked a server for a change.
    pub(super) changed_at: At,
    pub(super) last_move: Option<LastMove>,
}

struct Run {
    command: SetMove,
    target: Target,
    /// The command dies after this many steps.
    steps_left: u32,
    tries: u32,
    step: u64,
    replies: Vec<Option<JoinReply>>,
}

impl Operator {
    pub(super) fn new(seed: u64) -> Self {
        let dice = Dice::new(seed, Stream::Operator, 0);
        Self { dice, runs: BTreeMap::new(), stuck_since: None, changed_at: At(0), last_move: None }
    }

    /// A random message delay with the mean `most_us`.
    pub(super) fn delay_us(&mut self, most_us: u64) -> u64 {
        self.dice.between(0, most_us * 2)
    }
}

impl World<'_> {
    /// Runs the command that moves the set, or spreads its names.
    pub(super) fn move_set(&mut self, target: Target, steps: u32, tries: u32) {
        let Target { members, sets, gone } = target;
        let gone = self.servers_in(gone).map(|server| Arc::from(address(self.plan, server))).collect();
        let set = SetId::new(self.operator.dice.bits());
        let listed = (0..self.plan.named_servers())
            .map(|server| (Arc::from(address(self.plan, server)), members & (1 << server) != 0));
        let Ok(command) = SetMove::new(set, self.plan.terms.ttl_ms_max, listed.collect(), gone) else {
            return;
        };
        let tags = Vec::from_iter((0..u32::BITS).filter(|server| sets & (1 << server) != 0));
        let doubts_empty = self.plan.needs_operator && !self.is_mutated(SimMutation::EmptyMajorityMoved);
        let command = command.with_sets(tags.as_chunks().0.to_vec()).doubting_empty(doubts_empty);
        let run = self.next_serial();
        self.note(|_| format!("operator: command {run} moves to endpoints {members:b}"));
        self.operator.last_move = Some(LastMove { members, is_done: false });
        let replies = Vec::new();
        self.operator.runs.insert(run, Run { command, target, steps_left: steps, tries, step: 0, replies });
        self.make_step(run);
    }

    /// Tells the other members that a spare has a member's place. Clients must tell the old server, if it still runs.
    pub(super) fn replace_member(&mut self, endpoint: usize, spare: usize) {
        let Some(record) = self.voting_set().cloned() else { return };
        let old = address(self.plan, endpoint);
        let Some(id) = record.members.iter().find(|member| *member.address == old).map(|member| member.id)
        else {
            return;
        };
        let member = Member { id, address: address(self.plan, spare).into() };
        let request =
            JoinRequest::Replace { set: record.set, member, generation: record.generation_of(id) + 1 };
        for other in (0..self.plan.endpoints).filter(|&other| other != endpoint) {
            self.ask_server(other, request.clone());
            self.servers[other].save(self.now);
        }
    }

    pub(super) fn handle_operator(&mut self, event: OperatorEvent) {
        match event {
            OperatorEvent::Check => self.look_for_trouble(),
            OperatorEvent::Arrive { run, step, endpoint, request } => {
                self.carry_out(run, step, endpoint, request);
            }
            OperatorEvent::GoOn { run } => self.go_on_with(run),
            OperatorEvent::Mark { revocation, endpoint } => self.mark_revoked(revocation, endpoint),
            OperatorEvent::Repeat { target, tries } => self.move_set(target, u32::MAX, tries),
        }
    }

    /// Performs the next step of a command.
    fn make_step(&mut self, number: u64) {
        let step = self.next_serial();
        let now = self.now;
        let delay_us = self.plan.network.delay_us_max();
        let until = now.plus_ns(delay_us * 3_000 + 1_000_000);
        let operator = &mut self.operator;
        let Some(run) = operator.runs.get_mut(&number) else { return };
        if run.steps_left == 0 {
            operator.runs.remove(&number);
            self.note(|_| format!("operator: command {number} dies"));
            return;
        }
        run.steps_left -= 1;
        run.step = step;
        run.replies = vec![None; self.servers.len()];
        match run.command.poll_step() {
            Step::Ask(calls) => {
                for (endpoint, request) in calls {
                    // Some requests are lost, or arrive when nobody is waiting any more.
                    let late_us = match operator.dice.below(40) {
                        0 => continue,
                        1 => operator.dice.spread(delay_us * 3, 20_000_000),
                        _ => operator.dice.between(0, delay_us * 2),
                    };
                    let event = OperatorEvent::Arrive { run: number, step, endpoint, request };
                    self.queue.plan(now.plus_ns(late_us * 1_000), Event::Operator(event));
                }
                self.queue.plan(until, Event::Operator(OperatorEvent::GoOn { run: number }));
            }
            Step::Save(endpoints) => {
                if endpoints.iter().all(|&endpoint| self.servers[endpoint].is_well()) {
                    endpoints.iter().for_each(|&endpoint| self.servers[endpoint].save(now));
                    run.command.handle_saved();
                    self.make_step(number);
                } else {
                    self.give_up_command(number, "an endpoint does not save its data");
                }
            }
            Step::Done(record) => {
                operator.last_move = Some(LastMove { members: run.target.members, is_done: true });
                operator.runs.remove(&number);
                self.note(|_| format!("operator: command {number} is done: set {}", record.set));
            }
        }
    }

    /// Handles a command's request on a server.
    fn carry_out(&mut self, run: u64, step: u64, endpoint: usize, request: JoinRequest) {
        if !self.servers[endpoint].is_well() {
            return;
        }
        let answer = self.ask_server(endpoint, request);
        if let Some(run) = self.operator.runs.get_mut(&run).filter(|run| run.step == step)
            && let Answer::Join(Ok(reply)) = answer
        {
            run.replies[endpoint] = Some(reply);
        }
    }

    pub(super) fn ask_server(&mut self, endpoint: usize, request: JoinRequest) -> Answer {
        if request != JoinRequest::Look {
            self.operator.changed_at = self.now;
            self.disturb_all(self.now);
        }
        let ask = Ask::Join(request);
        let answer = self.servers[endpoint].execute(self.now, &ask);
        self.note_quarantine(endpoint, &answer);
        self.note_set(endpoint);
        self.note(|_| format!("  server {endpoint} carries out an operator's {ask:?}: {answer:?}"));
        answer
    }

    fn go_on_with(&mut self, number: u64) {
        let Some(run) = self.operator.runs.get_mut(&number) else { return };
        let replies = std::mem::take(&mut run.replies);
        let outcome = run.command.handle_replies(replies);
        // No two steps have the same number, so no command has used this id.
        match outcome.or_else(|error| run.command.start_over(error, SetId::new(run.step))) {
            Ok(()) => self.make_step(number),
            Err(error) => {
                // As the error says, the operator names only members whose old servers are off.
                if let MoveError::Replaced { endpoints } = &error {
                    let is_named = |server| endpoints.contains(&address(self.plan, server).into());
                    let off =
                        (0..self.servers.len()).filter(|&at| is_named(at) && !self.servers[at].has_old());
                    run.target.gone = off.fold(0, |bits, server| bits | 1 << server);
                }
                self.give_up_command(number, &error.to_string());
            }
        }
    }

    /// Ends a failed command, and schedules its repetition.
    fn give_up_command(&mut self, number: u64, why: &str) {
        self.note(|_| format!("operator: command {number} fails: {why}"));
        if let Some(Run { target, tries, .. }) = self.operator.runs.remove(&number)
            && tries < TRIES_MAX
        {
            let event = OperatorEvent::Repeat { target, tries: tries + 1 };
            self.queue.plan(self.now.plus_ms(CHECK_MS), Event::Operator(event));
        }
    }

    /// Checks for a set that lost its majority. Its members must then forget it, so that clients or an
    /// operator can create another. A set whose members name different sets may need a move.
    fn look_for_trouble(&mut self) {
        if !self.over {
            self.queue.plan(self.now.plus_ms(CHECK_MS), Event::Operator(OperatorEvent::Check));
        }
        self.servers.iter_mut().for_each(|server| server.slew(self.now));
        let is_lost = self.voting_set().is_none();
        let undecidable = self
            .undecidable_records()
            .or_else(|| self.is_union_interrupted().then_some(Situation::UnionInterrupted));
        let is_idle = self.operator.runs.is_empty() && !self.first_sets.is_running();
        let is_calm = is_idle && self.servers.iter().all(crate::server::Server::is_well);
        let advice = self.open_advice().filter(|_| !is_lost && undecidable.is_none());
        let is_stuck = is_calm && (is_lost || undecidable.is_some() || advice.is_some());
        let since = self.operator.stuck_since.take().filter(|_| is_stuck);
        self.operator.stuck_since = is_stuck.then(|| since.unwrap_or(self.now));
        if since.is_none_or(|since| self.now < since.plus_ms(OPERATOR_DELAY_MS)) {
            return;
        }
        self.operator.stuck_since = None;
        match advice {
            Some(Advice::WaitUnderKnownNames(list)) => return self.begin_command(Goal::Join, list, u32::MAX),
            Some(Advice::RepeatMove(members)) => return self.move_set(Target::set(members), u32::MAX, 0),
            None => {}
        }
        if self.plan.needs_operator {
            return self.follow_runbook();
        }
        match undecidable {
            Some(situation) => self.meet(situation),
            None => self.forget_sets(),
        }
        if !is_lost || self.operator.dice.percent(50) {
            self.move_set(Target::set(self.plan.hosts[0].endpoints), u32::MAX, 0);
        }
    }

    /// What a client's error asks an operator to do. Nobody does it before the faults are over, so that they meet such states.
    fn open_advice(&self) -> Option<Advice> {
        let advice_of = |host: &Host, state| match state {
            SessionState::Blocked(MembershipError::MayBeCopies { .. }) if host.plan.names == Names::Other => {
                Some(Advice::WaitUnderKnownNames(host.plan.endpoints))
            }
            SessionState::Blocked(MembershipError::Unfinished { members }) => {
                let is_named = |&server: &usize| members.contains(&address(self.plan, server));
                let named = (0..self.plan.named_servers()).filter(is_named);
                Some(Advice::RepeatMove(named.fold(0, |bits, server| bits | 1 << server)))
            }
            _ => None,
        };
        self.hosts.iter().filter(|_| self.now >= self.plan.length).find_map(|host| {
            let engine = &host.engines[ROOT];
            engine.quorum().ids().find_map(|endpoint| advice_of(host, engine.session(endpoint)))
        })
    }

    /// Creates a set if the current servers are empty. Otherwise moves it, as `doctor` says.
    fn follow_runbook(&mut self) {
        let first = LastMove { members: self.plan.hosts[0].endpoints, is_done: true };
        let LastMove { members, is_done } = self.operator.last_move.unwrap_or(first);
        let is_empty =
            |server: usize| members & (1 << server) == 0 || self.servers[server].membership().is_none();
        if is_done && (0..self.servers.len()).all(is_empty) {
            self.begin_first_set(SetCommand::Create, members, u32::MAX);
        } else {
            self.move_set(Target::set(members), u32::MAX, 0);
        }
    }

    fn forget_sets(&mut self) {
        for endpoint in 0..self.plan.named_servers() {
            if self.servers[endpoint].membership().is_some() {
                self.meet(Situation::SetForgotten);
                self.ask_server(endpoint, JoinRequest::Forget);
                self.servers[endpoint].save(self.now);
            }
            // The operator vouches that the set's data will not return.
            self.servers[endpoint].flush_other_data();
        }
    }
}
