//! Servers whose record is out of date. Sets follow each other with different longest TTLs, after a move or a loss of all
//! data, and a disk or a replica may miss any of them.
//!
//! This part explores how long a process waits, and which set it joins. `membership` and `failovers` explore the steps of
//! a move and of a change of the roster, so each of those is a single step here. One lease is watched at a time.
//!
//! # Layout
//!
//! * `state`: sets, servers and steps.
//! * `rules`: what servers and clients do, each rule beside the name of its code.
//! * [`configurations`]: what to explore, and where each mutation must be found.

pub mod configurations;
mod rules;
mod state;

use stateright::{Model, Property};

use self::state::{LONGEST, Mask, SERVERS, Server, bit};
pub use self::state::{RecordsState, RecordsStep, Set};
use crate::properties::{EXCLUSION, PROGRESS};
use crate::rules::ModelMutation;

/// A disk or a replica has missed a change.
const MISSED: &str = "the last set grants a lease while a server's older data does not name it";

/// The parameters of this model.
#[derive(Clone, Copy, Debug)]
pub struct Records {
    /// The mutation, if any.
    pub mutation: Option<ModelMutation>,
    /// The sets, in the order of their creation. The first one exists at the start. Each gets any TTL.
    pub sets: &'static [Set],
    /// Whether a server's older data is on a replica. If not, it is on its disk.
    pub has_replicas: bool,
    /// Whether an old primary may keep running, for one member at a time.
    pub splits: bool,
    /// Whether servers lose their data, or are told to forget their set.
    pub loses_data: bool,
    /// Whether moves are interrupted, or leave out servers that are gone.
    pub moves_badly: bool,
    /// The number of faults. A loss of all data counts as one.
    pub faults: u8,
}

impl Records {
    /// The servers that belong to any set.
    fn used(&self) -> impl Iterator<Item = usize> + use<> {
        let all = self.sets.iter().fold(0, |all, set| all | set.members);
        (0..SERVERS).filter(move |&server| all & bit(server) != 0)
    }

    /// The servers that have faults. One that joins a later set has no earlier record.
    fn first_members(&self) -> impl Iterator<Item = usize> + use<> {
        let members = self.sets[0].members;
        (0..SERVERS).filter(move |&server| members & bit(server) != 0)
    }

    fn fault_steps(&self, state: &RecordsState, steps: &mut Vec<RecordsStep>) {
        let may_split = self.splits && state.servers.iter().all(|server| server.old.is_none());
        for server in self.first_members() {
            steps.extend([RecordsStep::Restart { server }, RecordsStep::GoBack { server }]);
            steps.extend(may_split.then_some(RecordsStep::Split { server }));
            if self.loses_data {
                steps.extend([RecordsStep::Lose { server }, RecordsStep::Forget { server }]);
            }
        }
        steps.extend(self.loses_data.then_some(RecordsStep::LoseAll));
        if self.moves_badly && usize::from(state.latest) < self.sets.len() {
            for ttl in 1..=LONGEST {
                steps.push(RecordsStep::MoveInterrupted { ttl });
                steps.extend((1..=self.sets[0].members).map(|gone| RecordsStep::MoveWithout { gone, ttl }));
            }
        }
    }

    /// The groups of processes that may grant a lease together. Each is a majority of one set, and may include the old
    /// primary of a member in place of the new one.
    fn majorities(&self, state: &RecordsState) -> impl Iterator<Item = (Mask, bool)> {
        let groups = (1..bit(SERVERS)).flat_map(|voters| [(voters, false), (voters, true)]);
        groups.filter(|&(voters, with_old)| {
            let has_old = |server: usize| voters & bit(server) != 0 && state.servers[server].old.is_some();
            let processes = || state.processes(voters, with_old);
            let Some(first) = processes().next().filter(|first| first.set != 0) else { return false };
            let set = self.set(first.set);
            voters & !set.members == 0
                && voters.count_ones() == set.members.count_ones() / 2 + 1
                && (!with_old || (0..SERVERS).any(has_old))
                && (!set.failovers || first.roster != 0)
                && processes().all(|one| {
                    let votes = !one.is_pending && one.quarantine == 0;
                    (one.set, one.roster) == (first.set, first.roster) && votes && !one.has_lock
                })
        })
    }

    fn grant(state: &mut RecordsState, voters: Mask, with_old: bool) {
        for (_, server) in state.servers.iter_mut().enumerate().filter(|(at, _)| voters & bit(*at) != 0) {
            let Server { primary, old, .. } = server;
            let process = old.as_mut().filter(|_| with_old).unwrap_or(primary);
            process.has_lock = true;
            state.lease = state.ttls[usize::from(process.set)];
        }
    }

    /// Whether grants resume without an operator, if a majority of servers names the latest set. That is promised if the
    /// set has the addresses and the kind of all earlier ones, and no address leads to an old primary of a lost set.
    fn recovers(&self, state: &RecordsState) -> bool {
        let latest = self.set(state.latest);
        let known = state.from[usize::from(state.latest)] | bit(state.latest.into());
        let old_primaries =
            state.servers_where(|process| process.roster != 0 && known & bit(process.set.into()) == 0);
        let is_promised =
            self.sets.iter().all(|set| *set == latest) && old_primaries == 0 && !self.moves_badly;
        if !is_promised || !self.is_majority(state.latest, state.naming(state.latest)) {
            return true;
        }
        let mut calm = *state;
        for server in self.used() {
            calm.servers[server].old = None;
            self.leave(&mut calm, server, state.latest);
            self.give_back(&mut calm, server, state.latest, true);
        }
        self.change_roster(&mut calm, state.latest, None);
        (0..LONGEST).for_each(|_| calm.tick());
        self.majorities(&calm).next().is_some()
    }
}

impl Model for Records {
    type State = RecordsState;
    type Action = RecordsStep;

    fn init_states(&self) -> Vec<RecordsState> {
        (1..=LONGEST).map(|ttl| RecordsState::first(self.sets[0], ttl)).collect()
    }

    fn actions(&self, state: &RecordsState, steps: &mut Vec<RecordsStep>) {
        steps.push(RecordsStep::Tick);
        if state.lease == 0 {
            let grant = |(voters, with_old)| RecordsStep::Grant { voters, with_old };
            steps.extend(self.majorities(state).map(grant));
        }
        if state.faults < self.faults {
            self.fault_steps(state, steps);
        }
        if usize::from(state.latest) < self.sets.len() {
            for ttl in 1..=LONGEST {
                steps.extend([RecordsStep::Found { ttl }, RecordsStep::Move { ttl }]);
            }
        }
        for server in self.first_members() {
            steps.extend([RecordsStep::Save { server }, RecordsStep::ReachOther { server }]);
        }
        for set in 1..=state.latest {
            steps.push(RecordsStep::ChangeRoster { set, kept: None });
            for server in self.used() {
                steps.push(RecordsStep::ChangeRoster { set, kept: Some(server) });
                steps.push(RecordsStep::Leave { server, set });
                steps.extend([false, true].map(|names_time| RecordsStep::Return { server, set, names_time }));
            }
        }
    }

    fn next_state(&self, state: &RecordsState, step: RecordsStep) -> Option<RecordsState> {
        let mut next = *state;
        match step {
            RecordsStep::Tick => next.tick(),
            RecordsStep::Grant { voters, with_old } => Self::grant(&mut next, voters, with_old),
            RecordsStep::Save { server } => next.servers[server].save(),
            RecordsStep::ReachOther { server } => {
                let Server { primary, old, .. } = &mut next.servers[server];
                std::mem::swap(primary, old.as_mut()?);
            }
            RecordsStep::Found { ttl } => self.found(&mut next, ttl)?,
            RecordsStep::Move { ttl } => self.move_set(&mut next, ttl),
            RecordsStep::Return { server, set, names_time } => {
                self.give_back(&mut next, server, set, names_time)?;
            }
            RecordsStep::Leave { server, set } => self.leave(&mut next, server, set)?,
            RecordsStep::ChangeRoster { set, kept } => self.change_roster(&mut next, set, kept)?,
            fault => {
                self.fault(&mut next, fault);
                next.faults += 1;
            }
        }
        // Members are alike if all sets have the same ones.
        if self.sets.iter().all(|set| set.members == self.sets[0].members) {
            next.servers[..self.used().count()].sort_unstable();
        }
        (next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(EXCLUSION, |model: &Self, state: &RecordsState| {
                state.lease == 0 || model.majorities(state).next().is_none()
            }),
            Property::always(PROGRESS, Self::recovers),
            Property::sometimes(MISSED, |model: &Self, state: &RecordsState| {
                let last = |server: &Server| usize::from(server.primary.set) == model.sets.len();
                let is_behind = |server: &Server| server.older.set != server.primary.set;
                let any = |is: &dyn Fn(&Server) -> bool| state.servers.iter().any(is);
                any(&|server| last(server) && server.primary.has_lock) && any(&is_behind)
            }),
        ]
    }
}
