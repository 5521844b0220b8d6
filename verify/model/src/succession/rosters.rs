//! How a process enters: a client proposes a roster, the members accept it, and the client confirms that.

use std::cmp::Reverse;

use super::state::{Entries, Entry, NOBODY, Process, Proposal, SuccessionState, bit, number};
use super::{Focus, Succession, SuccessionStep, UNDISTURBED};
use crate::rules::ModelMutation;

impl Succession {
    pub(super) fn roster_steps(&self, state: &SuccessionState, steps: &mut Vec<SuccessionStep>) {
        for reached in self.reachable(state) {
            let all = || state.among(reached);
            let shared = |this: &Process| all().all(|(_, other)| other.own() == this.entries[other.member()]);
            if all().all(|(_, this)| this.own().process != NOBODY && shared(this)) {
                let unconfirmed = all().filter(|(_, this)| !self.is_confirmed_among(state, this, reached));
                steps.extend(unconfirmed.map(|(process, _)| SuccessionStep::Confirm { process, reached }));
                continue;
            }
            if state.rosters < self.rosters && (self.may_interrupt || state.proposal.is_none()) {
                steps.push(SuccessionStep::Propose { reached });
            }
            let latest = all().map(|(_, this)| this.epoch).max();
            for (source, from) in all().filter(|(_, this)| Some(this.epoch) == latest) {
                if all().all(|(process, this)| from.entries[this.member()].process == number(process)) {
                    let late = all().filter(|(_, this)| this.epoch < from.epoch);
                    for step in late.map(|(process, _)| SuccessionStep::Follow { process, source }) {
                        steps.extend((!steps.contains(&step)).then_some(step));
                    }
                }
            }
        }
        let awaited = state.proposal.map_or(0, |sent| sent.awaited);
        let asked = state.answering().filter(|(process, _)| awaited & bit(*process) != 0);
        steps.extend(asked.map(|(process, _)| SuccessionStep::Accept { process }));
    }

    /// The sets of processes with which a client may act, as bits. Each has at most one process of a member, and none that
    /// another has barred.
    fn reachable(&self, state: &SuccessionState) -> Vec<u8> {
        let able = state.answering().filter(|(_, this)| !this.has_old_library);
        let needed = if self.is_for_failovers {
            self.members
        } else if self.has_rivals() {
            let members = able.clone().fold(0, |members, (_, this)| members | bit(this.member));
            self.majority().max(members.count_ones() as usize)
        } else {
            self.majority()
        };
        let mut choices = vec![0_u8];
        for member in 0..self.members {
            let own = able.clone().filter(|(_, this)| this.member() == member);
            let bits = own.map(|(process, _)| bit(process)).chain([0]);
            choices = bits.flat_map(|bit| choices.iter().map(move |reached| reached | bit)).collect();
        }
        choices.retain(|&reached| {
            reached.count_ones() as usize >= needed
                && state.among(reached).all(|(_, this)| self.barred_by(this) & reached == 0)
        });
        choices
    }

    /// The processes that no roster may name beside this one, as bits.
    fn barred_by(&self, this: &Process) -> u8 {
        if self.breaks(ModelMutation::BarredProposed) { 0 } else { this.gone }
    }

    /// Whether the other process may have granted a lease with a rival, for which this one has not waited.
    pub(super) fn is_disputed_by(&self, this: &Process, other: &Process) -> bool {
        let named = other.entries[this.member()];
        // What a new process has from its record says nothing, until it votes by that.
        let is_new = other.epoch == 0
            && other.is_behind
            && (other.quarantine() > 0 || self.breaks(ModelMutation::VotingNewcomerIgnored));
        let names_rival = ![NOBODY, this.own().process].contains(&named.process)
            && !is_new
            && !self.breaks(ModelMutation::DisputeIgnored);
        let outlasts = other.outlasted[this.member()] > 0 && !self.breaks(ModelMutation::UnheardVotesIgnored);
        // A client of 0.2.0 may have brought a rival in since.
        let has_stayed = match self.mutation {
            Some(ModelMutation::HeardForGood) => true,
            Some(ModelMutation::HeardForAnyEntry) => named.process == this.own().process,
            _ => named == this.own(),
        };
        let is_heard = this.heard & bit(other.member) != 0 && has_stayed;
        other.member != this.member && !is_heard && (names_rival || outlasts)
    }

    fn is_confirmed_among(&self, state: &SuccessionState, this: &Process, reached: u8) -> bool {
        this.is_confirmed && !state.among(reached).any(|(_, other)| self.is_disputed_by(this, other))
    }

    /// The processes that keep their entries, as bits: the largest group of confirmed ones that agree with each other.
    fn kept(&self, state: &SuccessionState, reached: u8) -> u8 {
        let confirmed =
            state.among(reached).filter(|(_, this)| self.is_confirmed_among(state, this, reached));
        let confirmed: u8 = confirmed.map(|(process, _)| bit(process)).sum();
        let of = |group| state.among(group).map(|(_, this)| this);
        let agrees = |&group: &u8| {
            of(group).all(|one| of(group).all(|other| one.entries[other.member()] == other.own()))
        };
        // A process with the entry that it started with may be a standby, unless a majority has it.
        let is_majority = |group: u8| group.count_ones() as usize >= self.majority();
        let is_vouched = |&group: &u8| is_majority(group) || of(group).all(|this| this.own().since > 0);
        let rank = |&group: &u8| {
            let disputes = |own: &Process| {
                let named = of(reached).map(|other| other.entries[own.member()].process);
                named.filter(|named| ![NOBODY, own.own().process].contains(named)).count()
            };
            (Reverse(group.count_ones()), of(group).map(disputes).sum::<usize>(), !is_vouched(&group))
        };
        let groups = (1..=confirmed).filter(|group| group & !confirmed == 0).filter(agrees);
        let largest = groups.min_by_key(rank).filter(is_vouched);
        largest.filter(|_| !self.breaks(ModelMutation::GroupEnters)).unwrap_or_default()
    }

    /// A client names the processes that it reaches. Those of the largest group keep their entries, and all others enter.
    pub(super) fn propose(&self, state: &mut SuccessionState, reached: u8) -> Option<()> {
        let epoch = state.among(reached).map(|(_, this)| this.epoch).max()? + 1;
        let kept = self.kept(state, reached);
        let barred = state.among(reached).fold(0, |barred, (_, this)| barred | self.barred_by(this));
        // Those that enter learn a silent member's entry from the others.
        let mut entries: Entries = std::array::from_fn(|member| {
            let mut known = state.among(kept).map(|(_, this)| this.entries[member]);
            let common = known.next().filter(|first| known.all(|other| other == *first));
            common.filter(|entry| barred & bit(entry.process) == 0).unwrap_or_default()
        });
        for (process, this) in state.among(reached & !kept) {
            entries[this.member()] = Entry { process: number(process), since: epoch };
        }
        state.proposal = Some(Proposal { epoch, entries, awaited: reached });
        state.rosters += 1;
        state.has_left_out |=
            self.expected.contains(&UNDISTURBED) && (reached.count_ones() as usize) < self.members;
        Some(())
    }

    pub(super) fn accept(&self, state: &mut SuccessionState, process: usize) -> Option<()> {
        let sent = state.proposal.as_mut()?;
        sent.awaited &= !bit(process);
        let Proposal { epoch, entries, .. } = *sent;
        self.take_roster(&mut state.processes[process], epoch, &entries)
    }

    /// A client passes the latest roster on to a process that has missed it.
    pub(super) fn follow(&self, state: &mut SuccessionState, process: usize, source: usize) -> Option<()> {
        let Process { epoch, entries, .. } = state.processes[source];
        self.take_roster(&mut state.processes[process], epoch, &entries)
    }

    /// Unless the process itself enters, it accepts only entries that are new or unchanged. Only a proposal from an
    /// outdated view breaks that rule, so [`crate::failovers`] has its mutation.
    fn take_roster(&self, this: &mut Process, epoch: u8, entries: &Entries) -> Option<()> {
        let before = *this;
        let is_entering = entries[this.member()].since == epoch;
        let changes = entries.iter().copied().enumerate();
        let changes =
            changes.filter(|&(member, entry)| entry.process != NOBODY && entry != before.entries[member]);
        let is_allowed = |(_, entry): (usize, Entry)| {
            (is_entering || entry.since == epoch) && self.barred_by(&before) & bit(entry.process) == 0
        };
        if epoch <= this.epoch || !changes.clone().all(is_allowed) {
            return None;
        }
        this.epoch = epoch;
        if is_entering {
            this.is_confirmed = false;
            if !self.breaks(ModelMutation::HeardKept) {
                this.heard = 0;
            }
        }
        for (member, entry) in changes {
            // What a new process has may come from an old record.
            if !(self.is_for_failovers || is_entering && this.is_successor) {
                let earlier = bit(before.entries[member].process) | bit(before.peer(member));
                this.gone |= earlier & !bit(entry.process);
            }
            this.set_entry(member, entry);
            if member != this.member() {
                self.show_successor(this, member, before.peer(member));
            }
        }
        if self.breaks(ModelMutation::CursorsKept) {
            (this.copied, this.inherited_wait) = (before.copied, before.inherited_wait);
        }
        Some(())
    }

    /// A client has seen that these processes have each other's entries, and tells one of them how long to wait. It does so
    /// again if a member that was silent names a wait.
    pub(super) fn confirm(&self, state: &mut SuccessionState, process: usize, reached: u8) {
        let others = || state.among(reached & !bit(process)).map(|(_, other)| other);
        let member = state.processes[process].member();
        let wait = others().map(|other| self.time_named_by(other, member)).max().unwrap_or_default();
        let rest = others().map(Process::quarantine).max().unwrap_or_default();
        let heard: u8 = others().map(|other| bit(other.member)).sum();
        let may_have_started = self.may_have_started(state);
        let this = &mut state.processes[process];
        let is_ignored = this.is_confirmed && self.breaks(ModelMutation::FurtherWaitIgnored);
        if (wait > 0 || self.is_for_failovers) && !is_ignored {
            this.memory_wait = this.memory_wait.max(wait);
            this.has_doubt |= may_have_started && !self.breaks(ModelMutation::ConfirmedWithoutDoubt);
            this.is_behind = true;
        } else if this.is_successor && self.has_rivals() && !self.breaks(ModelMutation::RivalAfterIdleTtl) {
            this.is_excused |= may_have_started;
        }
        let inherits = this.is_successor || self.breaks(ModelMutation::WaitAlwaysInherited);
        if inherits && !self.breaks(ModelMutation::WitnessWaitIgnored) {
            this.memory_wait = this.memory_wait.max(rest);
        }
        (this.is_confirmed, this.is_successor) = (true, false);
        this.heard |= if self.tracks_votes() { heard } else { self.others(member) };
        if !self.breaks(ModelMutation::CursorsKept) {
            this.reset_cursors();
        }
    }

    /// How long a lease may last that has the votes of this process's member and of an earlier process of `member`.
    fn time_named_by(&self, this: &Process, member: usize) -> u8 {
        if !self.is_for_failovers {
            return if self.breaks(ModelMutation::OutlastedIgnored) { 0 } else { this.outlasted[member] };
        }
        // The shortest quarantine lets the clocks pass all tokens.
        if !this.is_confirmed || self.focus == Focus::Tokens {
            return self.ttl;
        }
        [this.lock, this.grace].iter().flatten().map(|lock| lock.left).fold(this.quarantine(), u8::max)
    }
}
