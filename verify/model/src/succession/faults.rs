//! New processes, silent members and wrong clocks.

use super::state::{Entry, Phase, Process, SuccessionState, bit, first_entries, number};
use super::{Change, Focus, Succession, SuccessionStep};
use crate::rules::ModelMutation;

impl Succession {
    pub(super) fn fault_steps(&self, state: &SuccessionState, steps: &mut Vec<SuccessionStep>) {
        let is_turn = !self.is_in_turn || state.running().all(|(_, this)| !this.is_behind);
        if let Some(&member) = self.replaced.get(usize::from(state.replaced)).filter(|_| is_turn) {
            steps.extend(self.changes.iter().map(|&change| SuccessionStep::Replace { member, change }));
        }
        if state.silent.is_some() {
            steps.push(SuccessionStep::Silence { member: None });
        } else if state.silences < self.silences {
            steps.extend((0..number(self.members)).map(|at| SuccessionStep::Silence { member: Some(at) }));
        }
        if state.jumps < self.jumps {
            steps.extend(state.running().map(|(process, _)| SuccessionStep::ClockJumps { process }));
        }
    }

    /// Two old processes at once are an exception to the promise, unless every member has given each of them up.
    pub(super) fn keep_turns(&self, state: &SuccessionState, steps: &mut Vec<SuccessionStep>) {
        let is_behind = state.processes[self.members..].iter().any(|this| this.is_behind);
        let replaced = &self.replaced[..usize::from(state.replaced)];
        if self.is_in_turn && self.has_rivals() && (is_behind || replaced != self.replaced) {
            steps.retain(|step| match *step {
                SuccessionStep::Propose { reached } | SuccessionStep::Confirm { reached, .. } => {
                    replaced.iter().all(|&old| reached & bit(old) == 0)
                }
                SuccessionStep::Silence { .. } | SuccessionStep::Introduce { .. } => false,
                _ => true,
            });
        }
    }

    /// Starts a new process for the member. It has no locks, because old data could only refuse more.
    pub(super) fn replace(&self, state: &mut SuccessionState, member: usize, change: Change) {
        let process = self.members + usize::from(state.replaced);
        let old = state.running().filter(|(_, this)| this.member() == member).last().map(|(at, _)| at);
        let old = old.expect("no configuration replaces a dead member");
        let mut new = Process {
            runs: true,
            member: number(member),
            is_behind: true,
            is_successor: true,
            ..Process::default()
        };
        if !self.is_for_failovers {
            match change {
                Change::Blank => {}
                Change::Standby => new.entries = first_entries(self.members, 0),
                Change::Restart | Change::Survivor => new.entries = state.processes[old].record(),
            }
            new.entries[member] = Entry { process: number(process), since: 0 };
            new.is_confirmed = true;
            if change != Change::Standby && !self.breaks(ModelMutation::NoMemoryWait) {
                new.memory_wait = self.ttl;
                new.has_doubt = self.may_have_started(state);
            }
        }
        if self.members == 1 && self.breaks(ModelMutation::OnlyServerCatchesUp) {
            self.finish_catching_up(&mut new);
        }
        // Beside a standby or another old process, an unchecked vote gives two holders in 0.2.0 too.
        if change != Change::Standby && state.running().count() <= self.members {
            self.depart(state, old);
        }
        if change != Change::Survivor {
            state.processes[old] = Process::default();
            state.page = state.page.filter(|page| usize::from(page.target) != old);
            state.waiter = state.waiter.filter(|waiter| usize::from(waiter.process) != old);
        }
        state.processes[process] = new;
        state.replaced += 1;
    }

    /// Whether a doubt that begins now covers X's start.
    pub(super) fn may_have_started(&self, state: &SuccessionState) -> bool {
        self.focus == Focus::Jobs && state.phase != Phase::Idle
    }

    pub(super) fn silence(state: &mut SuccessionState, member: Option<u8>) {
        state.silent = member;
        state.silences += u8::from(member.is_some());
    }

    /// Everything on the server expires, and a client notices that before the next vote.
    pub(super) fn jump(&self, state: &mut SuccessionState, process: usize) {
        let this = &mut state.processes[process];
        (this.lock, this.grace) = (None, None);
        (this.voted, this.outlasted, this.memory_wait, this.inherited_wait) = Default::default();
        this.firm_wait = self.ttl;
        state.jumps += 1;
    }
}
