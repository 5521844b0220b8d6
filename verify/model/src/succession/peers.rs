//! Clients of 0.2.0 in an ordinary set, and the upgrade from library 16.
//!
//! Those clients know no epochs. They introduce a process, which counts a TTL after the member's last vote unless
//! somebody objects. Their batches are *unmarked*, and they may count a departed process's vote with any later one.

use super::state::{Entries, Entry, NOBODY, Owner, Pending, Process, SuccessionState, bit, number};
use super::{Succession, SuccessionStep};
use crate::rules::ModelMutation;

impl Process {
    /// The processes that clients of 0.2.0 count beside this one.
    pub(super) fn peers(&self) -> Entries {
        let counted = |at: usize| if self.pending[at].is_some() { NOBODY } else { self.entries[at].process };
        std::array::from_fn(|at| Entry { process: counted(at), since: 0 })
    }

    /// The process that an application displaces, and that an objection brings back.
    pub(super) fn peer(&self, member: usize) -> u8 {
        self.pending[member].map_or(self.entries[member].process, |pending| pending.previous)
    }

    /// The entries that a successor reads from the data, which already name a pending process.
    pub(super) fn record(&self) -> Entries {
        let stored = |at: usize| self.pending[at].map_or(self.entries[at].process, |pending| pending.next);
        std::array::from_fn(|at| Entry { process: stored(at), since: 0 })
    }

    pub(super) fn take_over_if_due(&mut self, member: usize) {
        let Some(Pending { next, .. }) = self.pending[member].take_if(|pending| pending.left == 0) else {
            return;
        };
        if self.entries[member].process == NOBODY {
            self.set_peer(member, next);
        }
    }

    fn set_peer(&mut self, member: usize, process: u8) {
        self.set_entry(member, Entry { process, since: 0 });
    }
}

impl Succession {
    pub(super) fn peer_steps(&self, state: &SuccessionState, steps: &mut Vec<SuccessionStep>) {
        for (witness, this) in state.answering() {
            steps.extend(this.has_old_library.then_some(SuccessionStep::Upgrade { process: witness }));
            if state.holds < self.holds && this.heard != self.others(this.member()) {
                steps.push(SuccessionStep::Hold { process: witness });
            }
            if state.introductions < self.introductions {
                let others = state.answering().filter(|(_, other)| other.member != this.member);
                steps.extend(others.map(|(process, _)| SuccessionStep::Introduce { witness, process }));
            }
        }
    }

    pub(super) fn entries_seen(&self, this: &Process, client: Owner) -> Entries {
        if self.old_clients.contains(&client) { this.peers() } else { this.entries }
    }

    /// A quarantine that may end before the process's own votes.
    pub(super) fn hold(&self, state: &mut SuccessionState, process: usize) {
        let this = &mut state.processes[process];
        this.memory_wait = this.memory_wait.max(1);
        if self.breaks(ModelMutation::QuarantineHidesVotes) {
            this.voted = 0;
        }
        state.holds += 1;
    }

    /// Clients of 0.2.0 stop checking the votes that a process has cast before its successor started.
    pub(super) fn depart(&self, state: &mut SuccessionState, process: usize) {
        for &client in self.old_clients {
            for vote in state.rounds[client as usize].votes.iter_mut().flatten() {
                if vote.entries[usize::from(vote.member)].process == number(process) {
                    (vote.has_departed, vote.entries) = (true, Entries::default());
                }
            }
        }
    }

    /// An application, or an objection if the process is the one that still counts.
    pub(super) fn introduce(
        &self,
        state: &mut SuccessionState,
        witness: usize,
        process: usize,
    ) -> Option<()> {
        let (member, process) = (state.processes[process].member(), number(process));
        let this = &mut state.processes[witness];
        if this.gone & bit(process) != 0 && !self.breaks(ModelMutation::BarredIntroduced) {
            return None;
        }
        let pending = this.pending[member];
        let counted = this.peer(member);
        match pending {
            Some(Pending { next, .. }) if next == process => return None,
            None if counted == process => return None,
            None if counted == NOBODY => this.set_peer(member, process),
            Some(Pending { outlasted, .. }) if counted == process => {
                this.pending[member] = None;
                this.set_peer(member, process);
                if !self.breaks(ModelMutation::ObjectionLeavesWait) {
                    this.outlasted[member] = outlasted;
                }
            }
            _ => {
                let wait = this.voted.max(this.applied[member]);
                let wait = if self.breaks(ModelMutation::SucceedsAtOnce) { 0 } else { wait };
                let inherited = pending.filter(|_| this.entries[member].process == NOBODY);
                let before = this.outlasted[member];
                let fresh = Pending { next: process, left: wait, previous: counted, outlasted: before };
                this.pending[member] = Some(Pending { next: process, ..inherited.unwrap_or(fresh) });
                this.applied[member] = self.ttl;
                this.set_peer(member, NOBODY);
                if self.breaks(ModelMutation::ApplicationUntimed) {
                    this.outlasted[member] = before;
                }
                this.take_over_if_due(member);
            }
        }
        state.introductions += 1;
        state.has_applicant |= self.has_rivals() && usize::from(process) >= self.members;
        Some(())
    }

    /// A roster has changed the member's entry. Clients of 0.2.0 see its process as pending, with nobody to object for.
    pub(super) fn show_successor(&self, this: &mut Process, member: usize, counted: u8) {
        let (next, pending) = (this.entries[member].process, this.pending[member].take());
        if self.old_clients.is_empty() || counted == next || counted == NOBODY && pending.is_none() {
            return;
        }
        // They know no epochs, so only the timer keeps them from counting a returning process's earlier vote.
        let timer = match pending.filter(|pending| pending.next == next) {
            Some(_) if self.breaks(ModelMutation::RosterDropsTimer) => 0,
            Some(pending) => pending.left,
            None if self.breaks(ModelMutation::RosterReturnsAtOnce) => 0,
            None => this.applied[member],
        };
        let left = timer.max(this.outlasted[member]);
        this.applied[member] = self.ttl;
        this.pending[member] = (left > 0).then_some(Pending { next, left, previous: NOBODY, outlasted: 0 });
    }

    /// Library 17 replaces library 16, whose locks and jobs' records are only keys.
    pub(super) fn upgrade(&self, state: &mut SuccessionState, process: usize) {
        let has_gap = self.may_have_started(state);
        let this = &mut state.processes[process];
        (this.has_old_library, this.has_gap) = (false, has_gap);
        this.unmarked = if self.breaks(ModelMutation::PagesAfterUpgrade) { 0 } else { self.ttl };
        if !self.breaks(ModelMutation::UpgradeDropsTimer) {
            this.outlasted = this.pending.map(|pending| pending.map_or(0, |pending| pending.left));
        }
        if self.breaks(ModelMutation::UpgradeForgetsVotes) {
            this.voted = 0;
        }
    }
}
