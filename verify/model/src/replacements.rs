//! Two of three addresses lead new connections to empty servers at once, while the old servers keep their connections. One client
//! stays connected, and the other connects afterwards. No client creates a set.
//!
//! Members check each other's processes only in pairs. So each old server is given the best case: it never votes together with a new
//! server while that one's predecessor runs. [`succession`](crate::succession) explores that rule. Nothing checks the new pair.

use stateright::{Model, Property};

use crate::properties::EXCLUSION;
use crate::rules::ModelMutation;

/// The way out works.
pub const MOVED: &str = "the new servers grant a lease after an operator's move";

const SURVIVOR: usize = 0;
/// The servers of the connected client, and those to which the addresses lead in the end.
const OLD: [usize; 3] = [SURVIVOR, 1, 2];
const NEW: [usize; 3] = [SURVIVOR, 3, 4];
/// The set that a move makes. The first set is 1, and an empty server has 0.
const MOVED_SET: u8 = 2;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Server {
    set: u8,
    is_off: bool,
    /// Ticks until it votes.
    quarantine: u8,
    /// The client that has the lock, and the remaining ticks.
    lock: Option<(usize, u8)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Caller {
    /// The first vote of the current round: its server, its set, and the ticks until a lease from it would end.
    vote: Option<(usize, u8, u8)>,
    /// Ticks until its lease ends.
    lease: u8,
}

/// The state of the model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ReplacementsState {
    servers: [Server; 5],
    /// Whether each address leads to its new server.
    is_repointed: [bool; 3],
    /// The first one stays connected to the old servers.
    callers: [Caller; 2],
}

/// A step. `address` is an index into a client's list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "`next_state` says what each does")]
pub enum ReplacementsStep {
    Repoint,
    Restore { address: usize },
    SwitchOff { address: usize },
    Move,
    Ask { client: usize, address: usize },
    Tick,
}

/// The parameters of this model.
#[derive(Clone, Copy, Debug)]
pub struct Replacements {
    /// The mutation, if any.
    pub mutation: Option<ModelMutation>,
    /// The TTL of locks, and the length of a quarantine.
    pub ttl: u8,
}

impl ReplacementsState {
    /// The servers that a new connection leads to.
    fn named(&self) -> [usize; 3] {
        [0, 1, 2].map(|address| if self.is_repointed[address] { NEW[address] } else { OLD[address] })
    }

    /// How many of those answer, and have a set.
    fn intact(&self) -> usize {
        self.named().into_iter().filter(|&at| self.servers[at].set != 0 && !self.servers[at].is_off).count()
    }

    /// Whether two servers count each other's processes.
    fn are_peers(&self, one: usize, other: usize) -> bool {
        let predecessor_runs = |server| (1..3).any(|at| NEW[at] == server && !self.servers[OLD[at]].is_off);
        let is_outdated = self.servers[one].set != MOVED_SET;
        !(is_outdated && OLD.contains(&one.min(other)) && predecessor_runs(one.max(other)))
    }
}

impl Replacements {
    fn breaks(self, mutation: ModelMutation) -> bool {
        self.mutation == Some(mutation)
    }

    fn repoint(self, state: &mut ReplacementsState) {
        state.is_repointed[2] = state.is_repointed[1] || !self.breaks(ModelMutation::RepointedInTurn);
        state.is_repointed[1] = true;
    }

    /// A new client gives an empty server its member's record.
    fn restore(self, state: &mut ReplacementsState, address: usize) -> Option<()> {
        let needed = if self.breaks(ModelMutation::MinorityRestores) { 1 } else { 2 };
        let at = state.named()[address];
        (state.servers[at].set == 0 && state.intact() >= needed).then(|| {
            state.servers[at] =
                Server { set: state.servers[SURVIVOR].set, quarantine: self.ttl, ..Server::default() };
        })
    }

    /// An operator moves the set onto its own list, and names the old servers as gone once they are off.
    fn move_set(self, state: &mut ReplacementsState) -> Option<()> {
        let are_gone = OLD[1..].iter().all(|&at| state.servers[at].is_off);
        let may_move = state.intact() == 1 && (are_gone || self.breaks(ModelMutation::EmptyMajorityMoved));
        (may_move && state.named() == NEW).then(|| {
            for at in NEW {
                state.servers[at] = Server { set: MOVED_SET, quarantine: self.ttl, ..state.servers[at] };
            }
        })
    }

    /// A client asks for a vote. Two votes of one set are a lease, which counts from the first.
    fn ask(self, state: &mut ReplacementsState, client: usize, address: usize) -> Option<()> {
        let at = if client == 0 { OLD[address] } else { state.named()[address] };
        let Server { set, is_off, quarantine, lock } = state.servers[at];
        if set == 0 || is_off || quarantine > 0 || lock.is_some_and(|(holder, _)| holder != client) {
            return None;
        }
        state.servers[at].lock = Some((client, self.ttl));
        let is_same_member = |first| first == OLD[address] || first == NEW[address];
        let Caller { vote, lease } = state.callers[client];
        state.callers[client] = match vote {
            Some((first, its_set, left))
                if !is_same_member(first) && its_set == set && state.are_peers(first, at) =>
            {
                Caller { vote: None, lease: lease.max(left) }
            }
            _ => Caller { vote: Some((at, set, self.ttl)), lease },
        };
        Some(())
    }

    fn tick(state: &mut ReplacementsState) {
        for server in &mut state.servers {
            server.quarantine = server.quarantine.saturating_sub(1);
            server.lock = server.lock.map(|(holder, left)| (holder, left - 1)).filter(|lock| lock.1 > 0);
        }
        for caller in &mut state.callers {
            caller.lease = caller.lease.saturating_sub(1);
            caller.vote = caller.vote.map(|(at, set, left)| (at, set, left - 1)).filter(|vote| vote.2 > 0);
        }
    }
}

impl Model for Replacements {
    type State = ReplacementsState;
    type Action = ReplacementsStep;

    fn init_states(&self) -> Vec<ReplacementsState> {
        let mut state = ReplacementsState::default();
        OLD.into_iter().for_each(|at| state.servers[at].set = 1);
        vec![state]
    }

    fn actions(&self, _: &ReplacementsState, steps: &mut Vec<ReplacementsStep>) {
        use ReplacementsStep::{Ask, Move, Repoint, Restore, SwitchOff, Tick};
        steps.extend([Tick, Repoint, Move]);
        steps.extend((1..3).flat_map(|address| [Restore { address }, SwitchOff { address }]));
        steps.extend((0..3).flat_map(|address| [0, 1].map(|client| Ask { client, address })));
    }

    fn next_state(&self, state: &ReplacementsState, step: ReplacementsStep) -> Option<ReplacementsState> {
        let mut next = *state;
        match step {
            ReplacementsStep::Repoint => self.repoint(&mut next),
            ReplacementsStep::Restore { address } => self.restore(&mut next, address)?,
            ReplacementsStep::SwitchOff { address } => next.servers[OLD[address]].is_off = true,
            ReplacementsStep::Move => self.move_set(&mut next)?,
            ReplacementsStep::Ask { client, address } => self.ask(&mut next, client, address)?,
            ReplacementsStep::Tick => Self::tick(&mut next),
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(EXCLUSION, |_, state: &ReplacementsState| {
                state.callers.iter().any(|caller| caller.lease == 0)
            }),
            Property::sometimes(MOVED, |_, state: &ReplacementsState| {
                let survivor = state.servers[SURVIVOR];
                survivor.set == MOVED_SET && survivor.quarantine == 0 && state.callers[1].lease > 0
            }),
        ]
    }
}
