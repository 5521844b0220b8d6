//! A set that is made for failovers: three members, each of which may be succeeded by a new process while the old
//! one keeps running. A lease needs the votes of two processes that have each other in their rosters.
//!
//! A new process has neither locks nor a roster, whatever its data was, so replicas may lag by any amount. Proposals
//! are arbitrary, and reach each process at any time or never. That covers every client, however old its replies are.
//! A process that is confirmed waits only as long as the others have named. A released client's longer wait is left out: the
//! process might as well not be asked for that long. A slot that moves away and back, and a fail-back, are a split in which the new process stops.

use stateright::{Model, Property};

use crate::properties::EXCLUSION;
use crate::rules::ModelMutation;

/// A new process votes.
pub const SUCCEEDED: &str = "a lease is granted with a new process";
/// The other members vote meanwhile.
pub const UNINTERRUPTED: &str = "a lease is granted while a new process waits";

const MEMBERS: usize = 3;
/// A member's first process has the member's index. Its successor's is larger by [`MEMBERS`].
const PROCESSES: usize = 2 * MEMBERS;
const PROPOSALS_MAX: usize = 4;

/// A member's process, and the epoch in which it entered the roster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Entry {
    process: u8,
    since: u8,
}

/// The processes that vote together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Roster {
    epoch: u8,
    entries: [Entry; MEMBERS],
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Proposal {
    roster: Roster,
    /// The processes that have ever accepted it, as bits.
    accepted: u8,
    /// Those that have named a time since, as bits.
    named: u8,
    /// Ticks until the latest of these times.
    wait: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Process {
    runs: bool,
    /// The proposal that it accepted last.
    proposal: Option<u8>,
    is_confirmed: bool,
    /// Ticks until it votes.
    quarantine: u8,
}

/// A client's round, which becomes its lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Round {
    /// Ticks until the lease ends. 0 if there is no round.
    left: u8,
    /// The processes that have the client's lock, as bits.
    votes: u8,
    /// The proposal under which the first of them voted, until the second one has.
    first: Option<u8>,
}

impl Round {
    const fn is_lease(self) -> bool {
        self.votes.count_ones() == 2
    }
}

/// The state of the model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct FailoversState {
    processes: [Process; PROCESSES],
    /// The members that have had a failover, as bits.
    succeeded: u8,
    proposals: [Option<Proposal>; PROPOSALS_MAX],
    rounds: [Round; 2],
}

impl FailoversState {
    fn proposals(&self) -> impl Iterator<Item = &Proposal> {
        self.proposals.iter().flatten()
    }

    fn roster(&self, proposal: Option<u8>) -> Option<Roster> {
        Some(self.proposals[usize::from(proposal?)]?.roster)
    }

    const fn is_split(&self, member: usize) -> bool {
        self.processes[member].runs && self.processes[member + MEMBERS].runs
    }
}

/// A step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "`next_state` says what each does")]
pub enum FailoversStep {
    Failover { member: usize, old_runs: bool },
    Stop { process: usize },
    Propose { roster: Roster, process: usize },
    Deliver { proposal: u8, process: usize },
    Confirm { process: usize },
    Vote { client: usize, process: usize },
    Tick,
}

/// The parameters of this model.
#[derive(Clone, Copy, Debug)]
pub struct Failovers {
    /// The mutation, if any.
    pub mutation: Option<ModelMutation>,
    /// The TTL of locks, which is also the length of a quarantine.
    pub ttl: u8,
    /// How many members may have a failover.
    pub failovers: u32,
    /// The number of rosters, including the first one. At most four.
    pub rosters: usize,
    /// Whether the first roster is confirmed at the start.
    pub is_established: bool,
}

impl Failovers {
    fn breaks(&self, mutation: ModelMutation) -> bool {
        self.mutation == Some(mutation)
    }

    /// Every roster for an epoch that ties with the latest one, or follows it.
    fn rosters(state: &FailoversState) -> Vec<Roster> {
        let latest = state.proposals().map(|proposal| proposal.roster.epoch).max().unwrap_or_default();
        let mut rosters = Vec::new();
        for epoch in latest.max(1)..=latest + 1 {
            let [first, second, third] = [0, 1, 2].map(|member| Self::entries(state, member, epoch));
            for &one in &first {
                for &two in &second {
                    rosters.extend(third.iter().map(|&three| Roster { epoch, entries: [one, two, three] }));
                }
            }
        }
        rosters.retain(|roster| state.proposals().all(|proposal| proposal.roster != *roster));
        rosters
    }

    /// The entries that a member may get: any earlier one, or a new one if it has none or has had a failover.
    fn entries(state: &FailoversState, member: usize, epoch: u8) -> Vec<Entry> {
        let mut entries: Vec<Entry> =
            state.proposals().map(|proposal| proposal.roster.entries[member]).collect();
        let new = |process| Entry { process: number(process), since: epoch };
        if state.succeeded & bit(member) != 0 {
            entries.extend([new(member), new(member + MEMBERS)]);
        } else if entries.is_empty() {
            entries.push(new(member));
        }
        entries.sort_unstable_by_key(|entry| (entry.process, entry.since));
        entries.dedup();
        entries
    }

    /// `propose` in `server/roster.lua`.
    fn deliver(&self, state: &mut FailoversState, proposal: u8, process: usize) -> Option<()> {
        let new = state.roster(Some(proposal))?;
        let old = state.roster(state.processes[process].proposal);
        let own = new.entries[process % MEMBERS];
        let epoch = old.map_or(0, |old| old.epoch);
        let is_unseen = new.epoch > 1 && state.proposals[usize::from(proposal)]?.accepted & bit(process) == 0;
        let is_later = new.epoch > epoch || is_unseen && self.breaks(ModelMutation::EpochsUnordered);
        let is_new = |entry: Entry| entry.since == new.epoch;
        let is_allowed = |member: usize| {
            is_new(new.entries[member]) || old.is_some_and(|old| old.entries[member] == new.entries[member])
        };
        let keeps_word =
            is_new(own) || (0..MEMBERS).all(is_allowed) || self.breaks(ModelMutation::GivenUpReturns);
        let this = &mut state.processes[process];
        if !(this.runs && usize::from(own.process) == process && is_later && keeps_word) {
            return None;
        }
        this.proposal = Some(proposal);
        this.is_confirmed &= !is_new(own) || self.breaks(ModelMutation::NewEntryConfirmed);
        state.proposals[usize::from(proposal)].as_mut()?.accepted |= bit(process);
        if !self.breaks(ModelMutation::TimeNamedEarly) {
            self.name_time(state, proposal, process);
        }
        Some(())
    }

    /// `votes_left_ms` in `server/roster.lua`. The earliest reply counts, and the shortest locks that cover the votes.
    fn name_time(&self, state: &mut FailoversState, proposal: u8, process: usize) -> Option<()> {
        let this = state.processes[process];
        if !(this.is_confirmed || self.breaks(ModelMutation::UnconfirmedNamesTime)) {
            return None;
        }
        let own = state.rounds.iter().filter(|round| round.votes & bit(process) != 0);
        let locks = own.map(|round| round.left).max().filter(|_| !self.breaks(ModelMutation::LocksUnnamed));
        let quarantine = if self.breaks(ModelMutation::QuarantineUnnamed) { 0 } else { this.quarantine };
        let proposal = state.proposals[usize::from(proposal)].as_mut()?;
        proposal.named |= bit(process);
        proposal.wait = proposal.wait.max(quarantine).max(locks.unwrap_or_default());
        Some(())
    }

    /// A client has seen every process of a roster accept it, and tells one of them.
    fn confirm(&self, state: &mut FailoversState, process: usize) -> Option<()> {
        let this = &mut state.processes[process];
        let proposal = state.proposals[usize::from(this.proposal?)]?;
        let needed = if self.breaks(ModelMutation::MajorityConfirms) { 2 } else { 3 };
        if this.is_confirmed || proposal.accepted.count_ones() < needed {
            return None;
        }
        this.is_confirmed = true;
        let is_founder = process < MEMBERS || self.breaks(ModelMutation::AnyProcessFounds);
        if !(is_founder && proposal.roster.epoch == 1 || self.breaks(ModelMutation::ConfirmedVotesAtOnce)) {
            let others = (proposal.named & !bit(process)).count_ones();
            let needed = if self.breaks(ModelMutation::OneTimeSuffices) { 1 } else { 2 };
            this.quarantine = this.quarantine.max(if others >= needed { proposal.wait } else { self.ttl });
        }
        let own = this.proposal?;
        self.name_time(state, own, process)
    }

    fn vote(&self, state: &mut FailoversState, client: usize, process: usize) -> Option<()> {
        let this = state.processes[process];
        let (round, roster) = (state.rounds[client], state.roster(this.proposal)?);
        let is_free = state.rounds.iter().all(|round| round.votes & bit(process) == 0);
        let may_vote = this.is_confirmed || self.breaks(ModelMutation::UnconfirmedVotes);
        if !(may_vote && this.quarantine == 0 && is_free) || round.is_lease() {
            return None;
        }
        let Some(earlier) = state.roster(round.first) else {
            state.rounds[client] = Round { left: self.ttl, votes: bit(process), first: this.proposal };
            return Some(());
        };
        let members = [round.votes.trailing_zeros() as usize % MEMBERS, process % MEMBERS];
        let is_known = members.map(|member| earlier.entries[member] == roster.entries[member]);
        let agree = is_known == [true; 2] || is_known[0] && self.breaks(ModelMutation::OneRosterDecides);
        (agree && members[0] != members[1]).then(|| {
            state.rounds[client] = Round { left: round.left, votes: round.votes | bit(process), first: None };
        })
    }

    fn fail_over(&self, state: &mut FailoversState, member: usize, old_runs: bool) -> Option<()> {
        // The exception to the promise: a majority of members has two primaries at once.
        let may_split =
            self.breaks(ModelMutation::MajoritySplit) || !(0..MEMBERS).any(|other| state.is_split(other));
        if old_runs && !may_split {
            return None;
        }
        state.succeeded |= bit(member);
        if !old_runs {
            state.processes[member] = Process::default();
        }
        state.processes[member + MEMBERS] = Process { runs: true, ..Process::default() };
        Some(())
    }

    fn tick(state: &mut FailoversState) {
        for process in &mut state.processes {
            process.quarantine = process.quarantine.saturating_sub(1);
        }
        for proposal in state.proposals.iter_mut().flatten() {
            proposal.wait = proposal.wait.saturating_sub(1);
        }
        for round in &mut state.rounds {
            *round = if round.left > 1 { Round { left: round.left - 1, ..*round } } else { Round::default() };
        }
    }
}

const fn bit(index: usize) -> u8 {
    1 << index
}

fn number(index: usize) -> u8 {
    u8::try_from(index).unwrap_or(u8::MAX)
}

impl Model for Failovers {
    type State = FailoversState;
    type Action = FailoversStep;

    fn init_states(&self) -> Vec<FailoversState> {
        let mut state = FailoversState::default();
        let proposal = self.is_established.then_some(0);
        state.processes[..MEMBERS].fill(Process {
            runs: true,
            proposal,
            is_confirmed: self.is_established,
            quarantine: 0,
        });
        let roster = Roster { epoch: 1, entries: [0, 1, 2].map(|process| Entry { process, since: 1 }) };
        state.proposals[0] = proposal.map(|_| Proposal { roster, accepted: 0b111, ..Proposal::default() });
        vec![state]
    }

    fn actions(&self, state: &FailoversState, steps: &mut Vec<FailoversStep>) {
        steps.push(FailoversStep::Tick);
        // Members are alike, so they fail in one order.
        let member = state.succeeded.count_ones();
        if member < self.failovers {
            steps.extend(
                [false, true].map(|old_runs| FailoversStep::Failover { member: member as usize, old_runs }),
            );
        }
        let proposed = state.proposals().count();
        let rosters = if proposed < self.rosters { Self::rosters(state) } else { Vec::new() };
        for process in (0..PROCESSES).filter(|&process| state.processes[process].runs) {
            steps.extend(state.is_split(process % MEMBERS).then_some(FailoversStep::Stop { process }));
            steps.extend(rosters.iter().map(|&roster| FailoversStep::Propose { roster, process }));
            steps.extend((0..number(proposed)).map(|proposal| FailoversStep::Deliver { proposal, process }));
            steps.push(FailoversStep::Confirm { process });
            steps.extend([0, 1].map(|client| FailoversStep::Vote { client, process }));
        }
    }

    fn next_state(&self, state: &FailoversState, step: FailoversStep) -> Option<FailoversState> {
        let mut next = *state;
        match step {
            FailoversStep::Failover { member, old_runs } => self.fail_over(&mut next, member, old_runs)?,
            FailoversStep::Stop { process } => next.processes[process] = Process::default(),
            // A proposal matters only from when a process accepts it.
            FailoversStep::Propose { roster, process } => {
                let proposal = state.proposals().count();
                next.proposals[proposal] = Some(Proposal { roster, ..Proposal::default() });
                if self.breaks(ModelMutation::TimeNamedEarly) {
                    for entry in roster.entries {
                        self.name_time(&mut next, number(proposal), entry.process.into());
                    }
                }
                self.deliver(&mut next, number(proposal), process)?;
            }
            FailoversStep::Deliver { proposal, process } => self.deliver(&mut next, proposal, process)?,
            FailoversStep::Confirm { process } => self.confirm(&mut next, process)?,
            FailoversStep::Vote { client, process } => self.vote(&mut next, client, process)?,
            FailoversStep::Tick => Self::tick(&mut next),
        }
        // Clients are alike.
        next.rounds.sort_unstable_by_key(|round| round.votes);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(EXCLUSION, |_, state: &FailoversState| {
                !state.rounds.iter().all(|round| round.is_lease())
            }),
            Property::sometimes(SUCCEEDED, |_, state: &FailoversState| {
                state.rounds.iter().any(|round| round.is_lease() && round.votes >= bit(MEMBERS))
            }),
            Property::sometimes(UNINTERRUPTED, |model: &Self, state: &FailoversState| {
                let waits = |process: &Process| process.is_confirmed && process.quarantine > 0;
                let is_new = |round: &Round| round.is_lease() && round.left == model.ttl;
                state.rounds.iter().any(is_new) && state.processes.iter().any(waits)
            }),
        ]
    }
}
