//! Catching up: a confirmed process copies what the other members answer for, and then shortens its wait.

use super::state::{Lock, Owner, Page, Process, SuccessionState, bit, number};
use super::{Focus, Succession, SuccessionStep};
use crate::rules::ModelMutation;

impl Succession {
    pub(super) fn page_steps(&self, state: &SuccessionState, steps: &mut Vec<SuccessionStep>) {
        if state.page.is_some() {
            steps.push(SuccessionStep::WritePage);
        }
        for (target, this) in state.answering().filter(|(_, this)| this.is_behind && this.is_confirmed) {
            let done = this.copied | bit(this.member);
            let sources = state.answering().filter(|(_, other)| done & bit(other.member) == 0);
            steps.extend(sources.map(|(source, _)| SuccessionStep::ReadPage { target, source }));
        }
    }

    /// The source answers. The page replaces one that is still on its way.
    pub(super) fn read_page(&self, state: &mut SuccessionState, target: usize, source: usize) -> Option<()> {
        let this = &mut state.processes[source];
        let is_confirmed = this.is_confirmed || self.breaks(ModelMutation::UnconfirmedServesPages);
        if !is_confirmed || this.has_old_library || this.unmarked > 0 {
            return None;
        }
        if !self.old_clients.is_empty() && !self.breaks(ModelMutation::UnmarkedAfterPages) {
            this.served = self.ttl;
        }
        let is_copier = source >= self.members && self.breaks(ModelMutation::CopiesNotPassedOn);
        let grace = this.grace.map(|grace| Lock { token: 0, ..grace });
        let locks = [this.lock.filter(|lock| lock.is_sealed && !lock.is_key), grace];
        let rest = match self.mutation {
            Some(ModelMutation::MemoryWaitNotPassedOn) => this.firm_wait,
            Some(ModelMutation::FirmWaitNotPassedOn) => this.memory_wait,
            _ => this.quarantine(),
        };
        state.page = Some(Page {
            target: number(target),
            member: this.member,
            entries: this.entries,
            locks: if is_copier { [None; 2] } else { locks },
            sealed: this.sealed,
            rest,
            gone: this.gone,
            has_start: this.has_start && !this.has_gap && !self.breaks(ModelMutation::StartNotPassedOn),
            has_doubt: this.has_doubt && !self.breaks(ModelMutation::DoubtNotPassedOn)
                || this.has_gap && !self.breaks(ModelMutation::OldKeysVouchedFor),
        });
        if self.focus == Focus::Releases { Some(()) } else { self.write_page(state) }
    }

    pub(super) fn write_page(&self, state: &mut SuccessionState) -> Option<()> {
        let page = state.page.take()?;
        let this = &mut state.processes[usize::from(page.target)];
        let is_same = page.entries == this.entries || self.breaks(ModelMutation::PagesOfAnyRoster);
        if !(this.is_behind && this.is_confirmed && is_same) {
            return None;
        }
        if !self.old_clients.is_empty() && !self.breaks(ModelMutation::UnmarkedAfterCatchingUp) {
            this.served = self.ttl;
        }
        self.store_records(this, &page);
        this.inherited_wait = this.inherited_wait.max(page.rest);
        this.copied |= bit(page.member);
        let spare = usize::from(self.breaks(ModelMutation::OneSourceLeftOut));
        if this.copied.count_ones() as usize + 1 + spare == self.members {
            self.finish_catching_up(this);
        }
        Some(())
    }

    fn store_records(&self, this: &mut Process, page: &Page) {
        if !self.breaks(ModelMutation::TokensNotPassedOn) {
            this.counter = this.counter.max(page.sealed);
        }
        this.sealed = this.sealed.max(page.sealed);
        if let Some(lock) = this
            .lock
            .as_mut()
            .filter(|_| self.focus == Focus::Tokens && !self.breaks(ModelMutation::CopyUnsealed))
        {
            lock.is_sealed |= lock.token <= page.sealed;
        }
        for copy in page.locks {
            let is_released = this.has_seen_release && !self.breaks(ModelMutation::NoTombstone);
            if let Some(copy) = copy.filter(|copy| !(is_released && copy.owner == Owner::X)) {
                self.store_copy(this, copy);
            }
        }
        this.gone |= page.gone;
        this.has_start |= page.has_start;
        this.inherits_doubt |= page.has_doubt;
    }

    /// Stores a copy as the lock. If another owner has that, or its own has only the grace lock, it goes into the grace lock.
    fn store_copy(&self, this: &mut Process, copy: Lock) {
        let copy = Lock { is_sealed: !self.breaks(ModelMutation::CopyUnsealed), ..copy };
        let is_taken = this.lock.is_some_and(|lock| lock.owner != copy.owner);
        let is_graced = this.lock.is_none() && this.has_lock_of(copy.owner);
        let slot = if is_graced || is_taken { &mut this.grace } else { &mut this.lock };
        *slot = match *slot {
            _ if is_taken && self.breaks(ModelMutation::OneOwnerCopied) => return,
            Some(old) if old.owner == copy.owner => Some(Lock { left: old.left.max(copy.left), ..old }),
            Some(old) if !self.breaks(ModelMutation::ThirdOwnerDisplaces) => {
                Some(Lock { owner: Owner::Several, left: old.left.max(copy.left), ..old })
            }
            _ => Some(copy),
        };
    }

    pub(super) fn finish_catching_up(&self, this: &mut Process) {
        if this.inherited_wait < this.memory_wait {
            this.spared = this.spared.max(this.memory_wait);
            this.memory_wait = this.inherited_wait;
        }
        if self.breaks(ModelMutation::FirmWaitEnded) {
            this.firm_wait = 0;
        }
        this.has_doubt &= this.inherits_doubt;
        this.is_excused &= this.inherits_doubt;
        (this.is_behind, this.heard) = (false, self.others(this.member()));
        this.reset_cursors();
    }
}
