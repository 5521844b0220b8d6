//! How a process enters: a client proposes a roster, the members accept it, and the client confirms that.

use super::state::{Entries, Entry, NOBODY, Process, Proposal, SuccessionState, bit, number};
use super::{Focus, Succession, SuccessionStep};
use crate::rules::ModelMutation;

impl Succession {
    pub(super) fn roster_steps(&self, state: &SuccessionState, steps: &mut Vec<SuccessionStep>) {
        if state.rosters < self.rosters && (self.may_interrupt || state.proposal.is_none()) {
            // A client reaches at most one process of each member.
            let mut choices = vec![0_u8];
            for member in 0..self.members {
                let own =
                    state.answering().filter(|(_, this)| this.member() == member && !this.has_old_library);
                let bits = own.map(|(process, _)| bit(process)).chain([0]);
                choices = bits.flat_map(|bit| choices.iter().map(move |reached| reached | bit)).collect();
            }
            choices.retain(|reached| reached.count_ones() as usize >= self.needed(state));
            steps.extend(choices.into_iter().map(|reached| SuccessionStep::Propose { reached }));
        }
        for (process, this) in state.answering() {
            if state.proposal.is_some_and(|sent| sent.awaited & bit(process) != 0) {
                steps.push(SuccessionStep::Accept { process });
            }
            if !this.is_confirmed && this.epoch > 0 {
                steps.extend(
                    state.answering().map(|(witness, _)| SuccessionStep::Confirm { process, witness }),
                );
            }
        }
    }

    /// How many members a client must reach to propose.
    fn needed(&self, state: &SuccessionState) -> usize {
        if self.is_for_failovers {
            self.members
        } else if self.has_rivals() {
            let able = state.answering().filter(|(_, this)| !this.has_old_library);
            let members = able.fold(0, |members, (_, this)| members | bit(this.member));
            self.majority().max(members.count_ones() as usize)
        } else {
            self.majority()
        }
    }

    /// A client names the processes that it reaches. Each enters if one of them would refuse its present entry, or if its
    /// confirmation awaits a silent member.
    pub(super) fn propose(&self, state: &mut SuccessionState, reached: u8) -> Option<()> {
        let reached_ones = state.running().filter(|(process, _)| reached & bit(*process) != 0);
        let latest = reached_ones.clone().map(|(_, this)| this.epoch).max()?;
        let members: u8 = reached_ones.clone().map(|(_, this)| bit(this.member)).sum();
        // The low bits say who is named, so that two proposals with one entry await the same members.
        let low = if self.breaks(ModelMutation::EpochOmitsMembers) { 0 } else { members };
        let epoch = ((latest >> self.members) + 1) << self.members | low;
        // A process that nobody knows yet enters. If its own ignorance made the others enter, they would inherit its wait.
        let is_newcomer = |this: &Process| {
            let knows = |(_, other): (usize, &Process)| {
                other.member != this.member && other.entries[this.member()] == this.own()
            };
            this.own().process == NOBODY
                || this.is_behind && this.own().since == 0 && !reached_ones.clone().any(knows)
        };
        let is_heeded = self.breaks(ModelMutation::NewcomerHeeded);
        let mut entries = Entries::default();
        for (process, this) in reached_ones.clone() {
            let (member, own) = (this.member(), this.own());
            let keeps = |(_, other): (usize, &Process)| {
                self.may_keep(other, member, own, is_newcomer(other) && !is_heeded)
            };
            let is_kept =
                !is_newcomer(this) && this.awaited & !members == 0 && reached_ones.clone().all(keeps);
            entries[member] = if is_kept { own } else { Entry { process: number(process), since: epoch } };
        }
        let differs = |this: &Process| named(&entries).any(|(member, entry)| this.entries[member] != entry);
        if !reached_ones.map(|(_, this)| this).any(differs) {
            return None;
        }
        state.proposal = Some(Proposal { epoch, entries, awaited: reached });
        state.rosters += 1;
        Some(())
    }

    /// Whether a process accepts an entry whose owner will not wait again.
    fn may_keep(&self, this: &Process, member: usize, entry: Entry, is_entering: bool) -> bool {
        let current = this.entries[member];
        if current == entry || self.is_for_failovers {
            return current == entry || is_entering;
        }
        if entry.since == 0 && !is_entering {
            return false;
        }
        // The confirmation has not covered this process's votes beside another process, so none of them may be left.
        let is_busy = this.voted > 0 && ![NOBODY, entry.process].contains(&current.process);
        (!is_busy || self.breaks(ModelMutation::BusyMemberKeepsEntry))
            && (this.outlasted == 0 || self.breaks(ModelMutation::OutlastingMemberKeepsEntry))
    }

    pub(super) fn accept(&self, state: &mut SuccessionState, process: usize) -> Option<()> {
        let sent = state.proposal.as_mut()?;
        sent.awaited &= !bit(process);
        let Proposal { epoch, entries, .. } = *sent;
        let this = &mut state.processes[process];
        let is_entering = entries[this.member()].since == epoch;
        let is_allowed = |(member, entry): (usize, Entry)| {
            let is_barred =
                this.gone & bit(entry.process) != 0 && !self.breaks(ModelMutation::BarredProposed);
            !is_barred && (entry.since == epoch || self.may_keep(this, member, entry, is_entering))
        };
        let is_own = is_entering || entries[this.member()] == this.own();
        if !(epoch > this.epoch && is_own && named(&entries).all(is_allowed)) {
            return None;
        }
        let before = this.entries;
        for (member, entry) in named(&entries) {
            let old = std::mem::replace(&mut this.entries[member], entry).process;
            if old != entry.process && !self.is_for_failovers {
                if old != NOBODY {
                    this.gone |= bit(old);
                    this.outlasted = this.outlasted.max(this.voted);
                }
                self.show_successor(this, member, old);
            }
        }
        this.epoch = epoch;
        if is_entering {
            this.awaited = named(&entries).map(|(member, _)| bit(member)).sum::<u8>() & !bit(this.member);
            (this.is_confirmed, this.is_behind) = (false, true);
        }
        if this.entries != before {
            this.seal();
            if !self.breaks(ModelMutation::CursorsKept) {
                this.reset_cursors();
            }
        }
        Some(())
    }

    /// A client sees that the witness has the process's entry. It confirms the process once it has seen that of every member
    /// that the proposal named. Any of them could otherwise accept the proposal later, and nobody would wait for its votes.
    pub(super) fn confirm(&self, state: &mut SuccessionState, process: usize, witness: usize) -> Option<()> {
        let (other, may_have_started) = (state.processes[witness], self.may_have_started(state));
        let is_excused = self.breaks(ModelMutation::NamedMemberSkipped);
        let excused = state.silent.filter(|_| is_excused).map_or(0, bit);
        let this = &mut state.processes[process];
        if other.entries[this.member()] != this.own() || this.awaited & bit(other.member) == 0 {
            return None;
        }
        this.memory_wait = this.memory_wait.max(self.time_named_by(&other));
        this.awaited &= !(bit(other.member) | excused);
        if this.awaited == 0 {
            this.is_confirmed = true;
            this.has_doubt |= may_have_started && !self.breaks(ModelMutation::ConfirmedWithoutDoubt);
        }
        Some(())
    }

    /// How long a lease may last that has the votes of this process's member and of a process that it has given up.
    fn time_named_by(&self, this: &Process) -> u8 {
        if !self.is_for_failovers {
            let outlasted = if self.breaks(ModelMutation::OutlastedIgnored) { 0 } else { this.outlasted };
            let quarantine =
                if self.breaks(ModelMutation::WitnessWaitIgnored) { 0 } else { this.quarantine() };
            return outlasted.max(quarantine);
        }
        // The shortest quarantine lets the clocks pass all tokens.
        if !this.is_confirmed || self.focus == Focus::Tokens {
            return self.ttl;
        }
        [this.lock, this.grace].iter().flatten().map(|lock| lock.left).fold(this.quarantine(), u8::max)
    }
}

fn named(entries: &Entries) -> impl Iterator<Item = (usize, Entry)> {
    entries.iter().copied().enumerate().filter(|(_, entry)| entry.process != NOBODY)
}
