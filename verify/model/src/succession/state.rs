//! The state of the processes and the clients. Every time is a number of remaining ticks.

use super::{Start, Succession};

pub(super) const MEMBERS_MAX: usize = 5;
pub(super) const PROCESSES_MAX: usize = 7;
/// In place of a process.
pub(super) const NOBODY: u8 = u8::MAX;

/// The owner of a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Owner {
    /// The first holder.
    X,
    /// The second holder.
    Y,
    /// A client whose attempt has failed.
    Contender,
    /// Another such client.
    SecondContender,
    /// Several owners, whose copies share a grace lock. It refuses each of them.
    Several,
}

/// A member's process, and the epoch in which it entered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Entry {
    pub process: u8,
    pub since: u8,
}

impl Default for Entry {
    fn default() -> Self {
        Self { process: NOBODY, since: 0 }
    }
}

pub(super) type Entries = [Entry; MEMBERS_MAX];

/// A process that clients of 0.2.0 will count when `left` is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Pending {
    pub next: u8,
    pub left: u8,
    /// The process that an objection brings back.
    pub previous: u8,
    /// The member's `outlasted` before the application, which an objection restores.
    pub outlasted: u8,
}

/// A lock, a grace lock, or a copy of either.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Lock {
    pub owner: Owner,
    pub left: u8,
    pub token: u8,
    /// Whether its token is at most the process's `sealed`. Most configurations have no tokens to compare.
    pub is_sealed: bool,
    /// Library 16 stores a lock as a key, which no page lists.
    pub is_key: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Process {
    pub runs: bool,
    pub member: u8,
    pub has_old_library: bool,

    pub epoch: u8,
    pub entries: Entries,
    pub is_confirmed: bool,
    /// The other members whose `outlasted` it has waited for, or whose pages it has copied, as bits.
    pub heard: u8,
    /// Whether its member had an earlier process, and no client has confirmed this one yet.
    pub is_successor: bool,
    /// The processes that it has barred, as bits.
    pub gone: u8,
    /// Until its own votes have ended.
    pub voted: u8,
    /// For each member, until this process's votes beside that member's earlier processes have ended.
    pub outlasted: [u8; MEMBERS_MAX],

    /// The wait that catching up may end, and the one that it must not.
    pub memory_wait: u8,
    pub firm_wait: u8,
    /// Whether it has yet to catch up.
    pub is_behind: bool,
    /// The members whose page it has, as bits.
    pub copied: u8,
    /// The longest quarantine of those members, and whether one of them has a doubt.
    pub inherited_wait: u8,
    pub inherits_doubt: bool,
    /// Until the memory wait would have ended, if catching up has shortened it.
    pub spared: u8,

    pub lock: Option<Lock>,
    pub grace: Option<Lock>,
    /// Whether X's release has run here. That is also X's tombstone.
    pub has_seen_release: bool,
    /// Its largest token, now and when its entries changed. 0 stands for every token that the clocks have passed.
    pub counter: u8,
    pub sealed: u8,

    /// Whether it has the record of X's start, and whether it says that it may have lost a record of that age.
    pub has_start: bool,
    pub has_doubt: bool,
    /// Whether it is a rival that was confirmed without a wait, and so without a doubt. Only the property reads this.
    pub is_excused: bool,
    /// Whether such a record may be only in its keys, because library 16 wrote it.
    pub has_gap: bool,

    pub pending: [Option<Pending>; MEMBERS_MAX],
    /// For each member, a TTL from the last application.
    pub applied: [u8; MEMBERS_MAX],
    /// A TTL from the last unmarked vote or the upgrade, and from the last page that it served or wrote.
    pub unmarked: u8,
    pub served: u8,
}

impl Process {
    pub(super) fn member(&self) -> usize {
        self.member.into()
    }

    pub(super) fn own(&self) -> Entry {
        self.entries[self.member()]
    }

    pub(super) fn quarantine(&self) -> u8 {
        self.memory_wait.max(self.firm_wait)
    }

    pub(super) fn has_lock_of(&self, owner: Owner) -> bool {
        [self.lock, self.grace].iter().flatten().any(|lock| lock.owner == owner)
    }

    /// Changes an entry, and seals. Every lease that was granted with a process that it has given up now has a sealed lock,
    /// whose token no longer changes.
    pub(super) fn set_entry(&mut self, member: usize, entry: Entry) {
        let earlier = std::mem::replace(&mut self.entries[member], entry).process;
        if self.has_old_library {
            return;
        }
        if ![NOBODY, entry.process].contains(&earlier) {
            self.outlasted[member] = self.outlasted[member].max(self.voted);
        }
        self.sealed = self.counter;
        self.lock.iter_mut().for_each(|lock| lock.is_sealed = true);
        self.reset_cursors();
    }

    pub(super) fn reset_cursors(&mut self) {
        (self.copied, self.inherited_wait, self.inherits_doubt) = (0, 0, false);
    }

    fn tick(&mut self) {
        let timers = [
            &mut self.voted,
            &mut self.memory_wait,
            &mut self.firm_wait,
            &mut self.inherited_wait,
            &mut self.spared,
            &mut self.unmarked,
            &mut self.served,
        ];
        timers.into_iter().chain(&mut self.outlasted).chain(&mut self.applied).for_each(count_down);
        age(&mut self.lock);
        age(&mut self.grace);
        (self.counter, self.sealed) = (0, 0);
        for member in 0..MEMBERS_MAX {
            if let Some(pending) = &mut self.pending[member] {
                count_down(&mut pending.left);
                count_down(&mut pending.outlasted);
            }
            self.take_over_if_due(member);
        }
    }
}

/// A roster on its way to the processes that its client reaches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Proposal {
    pub epoch: u8,
    /// For an entry that is [`NOBODY`], each process keeps the one that it has.
    pub entries: Entries,
    /// The processes that may still accept it, as bits.
    pub awaited: u8,
}

/// What a source has answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Page {
    pub target: u8,
    pub member: u8,
    pub entries: Entries,
    pub locks: [Option<Lock>; 2],
    pub sealed: u8,
    pub rest: u8,
    pub gone: u8,
    pub has_start: bool,
    pub has_doubt: bool,
}

/// A yes in an open round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Vote {
    pub member: u8,
    /// The voter's entries, as this client's version reads them.
    pub entries: Entries,
    pub token: u8,
    /// Whether the voter has X's start or a doubt, or is excused.
    pub warns: bool,
    /// Whether a client of 0.2.0 has stopped checking the voter, because it is gone.
    pub has_departed: bool,
    pub is_new: bool,
    pub is_early: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Round {
    /// Until a lease from this round would end. 0 if there is no round.
    pub left: u8,
    /// In the order of the members.
    pub votes: [Option<Vote>; MEMBERS_MAX / 2 + 1],
    /// The processes that the client does not count in this round, as bits.
    pub disputed: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Phase {
    #[default]
    Idle,
    /// X has no lease yet, but a process has stored its job's start.
    Storing,
    /// X has a majority, of which some must still store its token.
    Raising,
    /// X has been granted. Its lease may have ended.
    Granted,
}

/// A client in the queue of a process, and the entries that it saw there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Waiter {
    pub client: Owner,
    pub process: u8,
    pub entries: Entries,
}

/// The facts of Y's grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Grant {
    pub overlaps: bool,
    pub has_stale_token: bool,
    pub repeats_job: bool,
    pub has_new_process: bool,
    pub is_early: bool,
}

/// The state of the model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct SuccessionState {
    pub(super) processes: [Process; PROCESSES_MAX],
    /// The latest proposal. An earlier one reaches nobody from then on.
    pub(super) proposal: Option<Proposal>,
    pub(super) page: Option<Page>,
    pub(super) waiter: Option<Waiter>,
    /// Of X and Y.
    pub(super) rounds: [Round; 2],
    /// X's phase, lease and token.
    pub(super) phase: Phase,
    pub(super) lease: u8,
    pub(super) token: u8,
    pub(super) grant: Option<Grant>,
    pub(super) silent: Option<u8>,
    /// Whether a client of 0.2.0 has introduced a new process, which bars nobody.
    pub(super) has_applicant: bool,
    /// Whether a proposal has left a member out. Only a property reads this.
    pub(super) has_left_out: bool,
    /// How much of each bound is used.
    pub(super) replaced: u8,
    pub(super) rosters: u8,
    pub(super) silences: u8,
    pub(super) jumps: u8,
    pub(super) holds: u8,
    pub(super) introductions: u8,
}

impl SuccessionState {
    pub(super) fn new(model: &Succession) -> Self {
        let mut state = Self::default();
        let epoch = u8::from(model.is_for_failovers);
        let lock = |owner| Some(Lock { owner, left: model.ttl, token: 0, is_sealed: false, is_key: false });
        for (member, this) in state.processes[..model.members].iter_mut().enumerate() {
            *this = Process {
                runs: true,
                member: number(member),
                has_old_library: model.old_libraries.contains(&member),
                epoch,
                entries: first_entries(model.members, epoch),
                is_confirmed: true,
                heard: if model.is_for_failovers || model.start == Start::CaughtUp {
                    model.others(member)
                } else {
                    0
                },
                ..Process::default()
            };
            let is_last = member + 1 == model.members;
            match model.start {
                Start::Held if member < model.majority() => {
                    (this.lock, this.voted) = (lock(Owner::X), model.ttl);
                }
                Start::OneBehind if is_last => this.is_behind = true,
                Start::Moved => this.firm_wait = model.ttl,
                Start::OneDead if is_last => *this = Process::default(),
                _ => {}
            }
            if let Some(&owner) = model.contenders.get(model.members - 1 - member) {
                (this.lock, this.voted) = (lock(owner), model.ttl);
            }
        }
        if !model.tracks_votes() {
            state.processes.iter_mut().for_each(|this| this.voted = 0);
        }
        if matches!(model.start, Start::Held | Start::Moved) {
            (state.phase, state.lease) = (Phase::Granted, model.ttl);
        }
        state
    }

    pub(super) fn running(&self) -> impl Iterator<Item = (usize, &Process)> + Clone {
        self.processes.iter().enumerate().filter(|(_, this)| this.runs)
    }

    /// The running processes with these bits.
    pub(super) fn among(&self, bits: u8) -> impl Iterator<Item = (usize, &Process)> + Clone {
        self.running().filter(move |(process, _)| bits & bit(*process) != 0)
    }

    /// The processes that answer every client but X, which may reach a silent member too.
    pub(super) fn answering(&self) -> impl Iterator<Item = (usize, &Process)> + Clone {
        self.running().filter(|(_, this)| self.silent != Some(this.member))
    }

    /// Drops what no later step can read, so that equal states meet.
    pub(super) fn forget_the_irrelevant(&mut self) {
        let running: u8 = self.running().map(|(process, _)| bit(process)).sum();
        self.processes.iter_mut().for_each(|this| this.gone &= running);
        if let Some(sent) = self.proposal {
            let late = self.among(sent.awaited).filter(|(_, this)| this.epoch < sent.epoch);
            let awaited = late.map(|(process, _)| bit(process)).sum();
            self.proposal = (awaited != 0).then_some(Proposal { awaited, ..sent });
        }
    }

    pub(super) fn tick(&mut self) {
        self.processes.iter_mut().for_each(Process::tick);
        if let Some(page) = &mut self.page {
            page.locks.iter_mut().for_each(age);
            count_down(&mut page.rest);
        }
        for round in &mut self.rounds {
            *round = if round.left > 1 { Round { left: round.left - 1, ..*round } } else { Round::default() };
        }
        count_down(&mut self.lease);
        self.token = 0;
        if self.phase == Phase::Raising {
            self.phase = Phase::Idle;
        }
    }
}

/// The entries of the members' first processes.
pub(super) fn first_entries(members: usize, since: u8) -> Entries {
    std::array::from_fn(
        |at| if at < members { Entry { process: number(at), since } } else { Entry::default() },
    )
}

fn count_down(left: &mut u8) {
    *left = left.saturating_sub(1);
}

fn age(lock: &mut Option<Lock>) {
    *lock = lock.filter(|lock| lock.left > 1).map(|lock| Lock { left: lock.left - 1, ..lock });
}

/// The bit of a process or a member. [`NOBODY`] has none.
pub(super) fn bit(index: impl Into<usize>) -> u8 {
    1_u8.checked_shl(number(index.into()).into()).unwrap_or_default()
}

pub(super) fn number(index: usize) -> u8 {
    u8::try_from(index).unwrap_or(u8::MAX)
}
