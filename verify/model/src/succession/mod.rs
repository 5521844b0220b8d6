//! How a new process takes a member's place, and catches up so that it need not wait.
//!
//! There is one name. Client X gets the first lease, and may renew or release it. Client Y tries to get the second. The
//! first violation is always a second grant, so Y never renews, and its grant ends a history. Proposing, confirming and
//! copying belong to no client: each step may happen at any time or never, which covers clients that pause or compete.
//!
//! A *rival* is an old process that keeps running, or a standby whose quarantine ended long ago. An ordinary set promises
//! nothing for a rival beside a silent member. So in such configurations, silence is part of the state, and Y asks only
//! while nobody is silent. For new clients, a member with library 16 is silent too. In the other ordinary configurations,
//! each step may treat any minority as silent.
//!
//! X may be cut off with an old process. But it heeds all members once a client of 0.2.0 has introduced a new process: the
//! old one can then return, and beside a member that X does not hear, that gives two holders in 0.2.0 too.
//! With [`Succession::is_cut_off`], X never heeds them, and Y asks only after X's grant, which is safe in 0.2.0.
//!
//! * [`state`]: processes, rosters, locks and clients, and how time passes.
//! * `rosters`: proposing, accepting and confirming.
//! * `pages`: catching up.
//! * `votes`: rounds, tokens, hand-overs and releases.
//! * `peers`: what clients of 0.2.0 see and do, and the upgrade from library 16.
//! * `faults`: new processes, silence and wrong clocks.
//! * [`configurations`]: what to explore, and where each mutation must be found.

pub mod configurations;
mod faults;
mod pages;
mod peers;
mod rosters;
pub mod state;
mod votes;

use stateright::{Model, Property};

use self::state::{Grant, Owner, Phase, SuccessionState, bit};
use crate::properties::{EXCLUSION, ORDER};
use crate::rules::ModelMutation;

/// The next holder does not repeat a job, unless it asks a rival that was confirmed without a wait and has not caught up.
pub const START_KNOWN: &str = "a job's start is known or in doubt";
/// A page does not undo a release.
pub const STAYS_RELEASED: &str = "a released lease's copy does not stay";
/// One new process makes no other member wait. Another member enters again only if a proposal leaves a member out.
pub const UNDISTURBED: &str = "only a new process waits";
/// A new process votes, with or without a wait.
pub const SUCCEEDED: &str = "a lease is granted with a new process";
/// Catching up saves a wait.
pub const GRANTED_EARLY: &str = "a lease is granted with a new process without a wait";
/// A restart ends no lease.
pub const RENEWED_EARLY: &str = "a lease is renewed with a new process without a wait";
/// Catching up ends the doubt about jobs.
pub const UNDOUBTED: &str = "a new process knows a job's start, and has no doubt";

/// What a configuration follows besides leases. All of it together would be too many states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Focus {
    /// Only acquiring, and renewing if the TTL is longer than one tick.
    Leases,
    /// Tokens, releases, and a waiter that asks again. The TTL must be one tick, which outlasts all tokens.
    Tokens,
    /// Each of X's votes also stores a job's start, which never expires.
    Jobs,
    /// Either client may wait at a process, which then hands the lock over.
    HandOvers,
    /// X releases, and reading a page and writing it are separate steps.
    Releases,
}

/// The history before the initial state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// Nobody has a lock.
    Idle,
    /// Nobody has a lock, and every process has caught up long ago.
    CaughtUp,
    /// Nobody has a lock. The last member votes, but its process has never caught up.
    OneBehind,
    /// X holds its lease by the first majority of members.
    Held,
    /// X holds a lease of an earlier set, for which every member waits.
    Moved,
    /// The last member is dead.
    OneDead,
}

/// What may be true of a new process or its predecessor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The old process has stopped, and the new one has its record.
    Restart,
    /// The old process has stopped, and the new one has no data.
    Blank,
    /// The old process keeps running.
    Survivor,
    /// The old process has stopped. The new one has an old record, and its quarantine is over.
    Standby,
}

/// A step. Processes are numbered in the order of their start, so a member's first one has the member's number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "`next_state` names the function that says what each does")]
pub enum SuccessionStep {
    Replace { member: usize, change: Change },
    Silence { member: Option<u8> },
    ClockJumps { process: usize },
    Propose { reached: u8 },
    Accept { process: usize },
    Follow { process: usize, source: usize },
    Confirm { process: usize, reached: u8 },
    ReadPage { target: usize, source: usize },
    WritePage,
    Vote { client: Owner, process: usize, begins: bool, is_high: bool },
    Raise { process: usize },
    Enqueue { client: Owner, process: usize },
    HandOver { begins: bool },
    Release { owner: Owner, process: usize },
    Introduce { witness: usize, process: usize },
    Hold { process: usize },
    Upgrade { process: usize },
    Tick,
}

/// The parameters of this model.
#[derive(Clone, Copy, Debug)]
pub struct Succession {
    /// The mutation, if any.
    pub mutation: Option<ModelMutation>,
    /// The number of members: one, three or five.
    pub members: usize,
    /// Whether the set is made for failovers.
    pub is_for_failovers: bool,
    /// The TTL of locks, which is also the length of a quarantine.
    pub ttl: u8,
    /// The history before the initial state.
    pub start: Start,
    /// What it follows besides leases.
    pub focus: Focus,
    /// The members that get a new process, in this order.
    pub replaced: &'static [usize],
    /// How each of them may get it.
    pub changes: &'static [Change],
    /// Whether a member gets a new process only once the previous new process has caught up. Beside rivals,
    /// nobody is silent, introduces a process or proposes an old one before the last new process has caught up.
    pub is_in_turn: bool,
    /// The number of proposals.
    pub rosters: u8,
    /// Whether a proposal may follow one that has not yet reached all of its processes.
    pub may_interrupt: bool,
    /// The owners of the last members' initial locks, who only release them.
    pub contenders: &'static [Owner],
    /// How many times a member may fall silent beside a rival.
    pub silences: u8,
    /// How many times a server's clock may jump.
    pub jumps: u8,
    /// The clients that are of version 0.2.0.
    pub old_clients: &'static [Owner],
    /// How many of their `introduce` requests may change something.
    pub introductions: u8,
    /// How many times they may put a process into a quarantine of one tick.
    pub holds: u8,
    /// Whether X heeds only the members that vote for it. Y then asks only after X's grant.
    pub is_cut_off: bool,
    /// The members that initially have library 16.
    pub old_libraries: &'static [usize],
    /// The properties of progress that it has.
    pub expected: &'static [&'static str],
}

impl Succession {
    fn breaks(&self, mutation: ModelMutation) -> bool {
        self.mutation == Some(mutation)
    }

    const fn majority(&self) -> usize {
        self.members / 2 + 1
    }

    /// Whether processes note their last vote, and so name waits for it. Exclusion needs those only beside a rival or a client
    /// of 0.2.0. With several restarts they would be too many states, so exclusion must hold without them there.
    fn tracks_votes(&self) -> bool {
        !self.is_for_failovers
            && (self.has_rivals() || !self.old_clients.is_empty() || self.replaced.len() == 1)
    }

    /// The other members, as bits.
    fn others(&self, member: usize) -> u8 {
        (bit(self.members) - 1) & !bit(member)
    }

    /// Whether this is an ordinary set in which a new process may have a rival, or be one.
    fn has_rivals(&self) -> bool {
        let is_rival = |change: &Change| matches!(change, Change::Survivor | Change::Standby);
        !self.is_for_failovers && self.changes.iter().any(is_rival)
    }
}

fn grant_is(state: &SuccessionState, test: fn(Grant) -> bool) -> bool {
    state.grant.is_some_and(test)
}

impl Model for Succession {
    type State = SuccessionState;
    type Action = SuccessionStep;

    fn init_states(&self) -> Vec<SuccessionState> {
        vec![SuccessionState::new(self)]
    }

    fn actions(&self, state: &SuccessionState, steps: &mut Vec<SuccessionStep>) {
        if state.grant.is_some() {
            return;
        }
        steps.push(SuccessionStep::Tick);
        self.fault_steps(state, steps);
        self.roster_steps(state, steps);
        self.page_steps(state, steps);
        self.vote_steps(state, steps);
        self.peer_steps(state, steps);
        self.keep_turns(state, steps);
    }

    fn next_state(&self, state: &SuccessionState, step: SuccessionStep) -> Option<SuccessionState> {
        use SuccessionStep as S;
        let mut changed = *state;
        let next = &mut changed;
        match step {
            S::Replace { member, change } => self.replace(next, member, change),
            S::Silence { member } => Self::silence(next, member),
            S::ClockJumps { process } => self.jump(next, process),
            S::Propose { reached } => self.propose(next, reached)?,
            S::Accept { process } => self.accept(next, process)?,
            S::Follow { process, source } => self.follow(next, process, source)?,
            S::Confirm { process, reached } => self.confirm(next, process, reached),
            S::ReadPage { target, source } => self.read_page(next, target, source)?,
            S::WritePage => self.write_page(next)?,
            S::Vote { client, process, begins, is_high } => {
                self.vote(next, client, process, begins, is_high)?;
            }
            S::Raise { process } => self.raise(next, process)?,
            S::Enqueue { client, process } => Self::enqueue(next, client, process),
            S::HandOver { begins } => self.hand_over(next, begins)?,
            S::Release { owner, process } => Self::release(next, owner, process)?,
            S::Introduce { witness, process } => self.introduce(next, witness, process)?,
            S::Hold { process } => self.hold(next, process),
            S::Upgrade { process } => self.upgrade(next, process),
            S::Tick => next.tick(),
        }
        changed.forget_the_irrelevant();
        // Exclusion cannot fail after X's lease. A history goes on only for other properties, or for Y to be granted at all.
        let goes_on = matches!(self.focus, Focus::Tokens | Focus::Jobs | Focus::Releases)
            || self.is_cut_off
            || self.start != Start::Idle && self.ttl == 1;
        let is_over = changed.phase == Phase::Granted && changed.lease == 0 && !goes_on;
        (changed != *state && !is_over).then_some(changed)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let optional = [
            Property::always(UNDISTURBED, |model: &Self, state: &SuccessionState| {
                state.running().all(|(process, this)| {
                    process >= model.members
                        || (this.is_confirmed || state.has_left_out) && this.quarantine() == 0
                })
            }),
            Property::sometimes(SUCCEEDED, |_, state| grant_is(state, |grant| grant.has_new_process)),
            Property::sometimes(GRANTED_EARLY, |_, state| grant_is(state, |grant| grant.is_early)),
            Property::sometimes(RENEWED_EARLY, Self::can_renew_early),
            Property::sometimes(UNDOUBTED, |_, state: &SuccessionState| {
                state.processes.iter().any(|this| this.spared > 0 && this.has_start && !this.has_doubt)
            }),
        ];
        let mut properties = vec![
            Property::always(EXCLUSION, |_, state| !grant_is(state, |grant| grant.overlaps)),
            Property::always(ORDER, |_, state| !grant_is(state, |grant| grant.has_stale_token)),
            Property::always(START_KNOWN, |_, state| !grant_is(state, |grant| grant.repeats_job)),
            Property::always(STAYS_RELEASED, |_, state: &SuccessionState| {
                state.processes.iter().all(|this| !(this.has_seen_release && this.has_lock_of(Owner::X)))
            }),
        ];
        properties.extend(optional.into_iter().filter(|property| self.expected.contains(&property.name)));
        properties
    }
}
