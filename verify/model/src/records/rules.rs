//! How long a process waits, and which set it joins. Each rule names the code that it stands for.

use super::Records;
use super::state::{Data, LONGEST, Mask, Process, RecordsState, RecordsStep, SERVERS, Server, Set, bit};
use crate::rules::ModelMutation;

impl Records {
    fn breaks(&self, mutation: ModelMutation) -> bool {
        self.mutation == Some(mutation)
    }

    pub(super) fn set(&self, number: u8) -> Set {
        self.sets[usize::from(number) - 1]
    }

    fn is_for_failovers(&self, set: u8) -> bool {
        set != 0 && self.set(set).failovers
    }

    pub(super) fn is_majority(&self, set: u8, servers: Mask) -> bool {
        let members = self.set(set).members;
        (members & servers).count_ones() * 2 > members.count_ones()
    }

    pub(super) fn fault(&self, state: &mut RecordsState, step: RecordsStep) {
        match step {
            RecordsStep::Restart { server } => {
                self.start(state, server, state.servers[server].primary.data(), false);
            }
            RecordsStep::GoBack { server } | RecordsStep::Split { server } => {
                if step == (RecordsStep::Split { server }) {
                    state.servers[server].old = Some(state.servers[server].primary);
                }
                self.start(state, server, state.servers[server].older, self.has_replicas);
            }
            RecordsStep::Lose { server } => {
                self.start(state, server, Data::default(), false);
                self.save_disk(state, server);
            }
            RecordsStep::LoseAll => {
                self.used().for_each(|server| self.fault(state, RecordsStep::Lose { server }));
            }
            RecordsStep::Forget { server } => self.forget(state, server),
            RecordsStep::MoveWithout { gone, ttl } => {
                for server in self.used().filter(|&server| gone & bit(server) != 0) {
                    state.servers[server] = Server::default();
                }
                self.move_set(state, ttl);
            }
            RecordsStep::MoveInterrupted { ttl } => {
                let members = self.set(state.latest + 1).members;
                state.primaries_mut(members).for_each(|process| self.doubt_record(process));
                Self::create(state, members, ttl, 0);
                for process in state.primaries_mut(members) {
                    *process = Process { is_pending: true, has_lock: false, ..*process };
                }
            }
            _ => unreachable!("{step:?} is no fault"),
        }
    }

    /// An operator's command cannot reach a replica whose link is down.
    fn save_disk(&self, state: &mut RecordsState, server: usize) {
        if !self.has_replicas {
            state.servers[server].save();
        }
    }

    /// `settle` in `settle.lua`, in a new process.
    fn start(&self, state: &mut RecordsState, server: usize, data: Data, is_promoted: bool) {
        let is_trusted = data.set != 0 && (!is_promoted || self.breaks(ModelMutation::PromotedTrustsRecord));
        let wait = match is_trusted {
            _ if data.is_pending => LONGEST,
            // It waits when it is confirmed.
            _ if self.is_for_failovers(data.set) => 0,
            true => state.ttls[usize::from(data.set)],
            false => LONGEST,
        };
        state.servers[server].primary = Process {
            set: data.set,
            is_pending: data.is_pending,
            quarantine: data.quarantine.max(wait),
            is_unknown: data.set == 0,
            ..Process::default()
        };
    }

    /// `doubt_record` in `join.lua`.
    fn doubt_record(&self, process: &mut Process) {
        let is_unconfirmed = self.is_for_failovers(process.set) && process.roster == 0;
        if is_unconfirmed && !self.breaks(ModelMutation::UnconfirmedRecordTrusted)
            || process.is_pending && !self.breaks(ModelMutation::PendingRecordTrusted)
        {
            process.wait(LONGEST);
        }
    }

    /// `forget` in `join.lua`, and in `admin/mod.rs`.
    fn forget(&self, state: &mut RecordsState, server: usize) {
        let process = &mut state.servers[server].primary;
        if process.set == 0 {
            return;
        }
        self.doubt_record(process);
        process.wait(state.ttls[usize::from(process.set)]);
        *process = Process { set: 0, is_pending: false, roster: 0, is_founder: false, ..*process };
        if !self.breaks(ModelMutation::ForgetNotSaved) {
            self.save_disk(state, server);
        }
    }

    /// Lets servers accept the next set, and start after a quarantine.
    fn create(state: &mut RecordsState, servers: Mask, ttl: u8, wait: u8) {
        state.latest += 1;
        let set = state.latest;
        state.ttls[usize::from(set)] = ttl;
        for process in state.primaries_mut(servers) {
            process.wait(wait);
            *process = Process { set, is_pending: false, roster: 0, is_founder: true, ..*process };
        }
    }

    /// `first_set` and `start` in `places.rs`. A set with other members would be a second set, which is an exception.
    pub(super) fn found(&self, state: &mut RecordsState, ttl: u8) -> Option<()> {
        let members = self.set(state.latest + 1).members;
        let is_possible = members == self.set(state.latest).members && members & !state.naming(0) == 0;
        is_possible.then(|| Self::create(state, members, ttl, state.longest_quarantine(members)))
    }

    /// `SetMove`, with the address of every server.
    pub(super) fn move_set(&self, state: &mut RecordsState, ttl: u8) {
        let (earlier, members) = (self.set(state.latest).members, self.set(state.latest + 1).members);
        let servers = earlier | members;
        let is_known = (1..=state.latest).any(|set| self.is_majority(set, state.naming(set)));
        let mut wait = if is_known || self.breaks(ModelMutation::MoveTrustsMinority) { ttl } else { LONGEST };
        let mut from = 0;
        let ttls = state.ttls;
        for process in state.primaries_mut(servers) {
            self.doubt_record(process);
            wait = wait.max(process.quarantine).max(ttls[usize::from(process.set)]);
            from |= bit(process.set.into()) & !bit(0);
        }
        Self::create(state, servers, ttl, wait);
        state.from[usize::from(state.latest)] = from;
        for server in self.used() {
            self.save_disk(state, server);
            // The exception of two sets: the replaced servers return, and a member that stayed has missed the move too.
            if earlier != members && earlier & members & bit(server) != 0 {
                state.servers[server].save();
            }
        }
    }

    /// `place_in` in `places.rs`, and `return` in `join.lua`.
    pub(super) fn give_back(
        &self,
        state: &mut RecordsState,
        server: usize,
        set: u8,
        names_time: bool,
    ) -> Option<()> {
        let members = self.set(set).members;
        let (intact, blank) = (state.naming(set) & members, state.naming(0) & members);
        let has_majority = self.is_majority(set, intact);
        if blank & bit(server) == 0 || intact == 0 || !(has_majority || intact | blank == members) {
            return None;
        }
        let is_named = names_time && (has_majority || self.breaks(ModelMutation::MinorityNamesTime));
        let time = match self.mutation {
            Some(ModelMutation::ReturnIgnoresQuarantines) => (state.from[usize::from(set)] == 0).then_some(0),
            Some(ModelMutation::ReturnWithoutTimeShortens) if !names_time => Some(0),
            _ => is_named.then(|| state.longest_quarantine(intact)),
        };
        let process = &mut state.servers[server].primary;
        if process.is_unknown && time.is_some() {
            process.quarantine = 0;
        }
        if !self.is_for_failovers(set) {
            process.wait(state.ttls[usize::from(set)].max(time.unwrap_or(0)));
        }
        *process = Process { set, is_unknown: false, ..*process };
        Some(())
    }

    /// `outdated_by_rosters` in `rosters.rs`, and `leave` in `join.lua`.
    pub(super) fn leave(&self, state: &mut RecordsState, server: usize, present: u8) -> Option<()> {
        let process = state.servers[server].primary;
        let replaces = |set: u8, other: u8| state.from[usize::from(set)] & bit(other.into()) != 0;
        let may_be_behind = ![0, present].contains(&process.set)
            && !replaces(process.set, present)
            && self.is_for_failovers(present)
            && self.set(present).members & bit(server) != 0;
        if !may_be_behind || !self.is_majority(present, state.naming(present)) {
            return None;
        }
        let agreeing = |roster| state.servers_where(|one| one.set == present && one.roster == roster);
        let is_confirmed = (1..=2).any(|roster| self.is_majority(present, agreeing(roster)));
        let is_harmless = is_confirmed || self.set(process.set) == self.set(present);
        let follows = match self.mutation {
            Some(ModelMutation::FollowsAnyMajority) if process.roster == 0 => true,
            Some(ModelMutation::FollowsOnlyConfirmed) if !is_confirmed => false,
            Some(ModelMutation::FollowsOnlyMoves) if state.from[usize::from(present)] == 0 => false,
            _ => replaces(present, process.set) || process.roster == 0 && is_harmless,
        };
        follows.then(|| {
            let process = &mut state.servers[server].primary;
            self.doubt_record(process);
            process.wait(state.ttls[usize::from(process.set)]);
            *process = Process { set: 0, is_pending: false, roster: 0, is_founder: false, ..*process };
        })
    }

    /// `progress` and `wait_ms` in `rosters.rs`, and `confirm` in `roster.lua`.
    pub(super) fn change_roster(&self, state: &mut RecordsState, set: u8, kept: Option<usize>) -> Option<()> {
        let members = self.set(set).members;
        if !self.is_for_failovers(set) || members & !state.naming(set) != 0 {
            return None;
        }
        let kept = kept.map(|server| state.servers[server].primary.roster).filter(|&roster| roster != 0);
        let is_first = state.processes(members, false).all(|process| process.roster == 0);
        let confirmed = members
            & state.servers_where(|process| Some(process.roster) == kept || is_first && process.is_founder);
        let votes_left =
            |process: Process| process.quarantine.max(if process.has_lock { state.lease } else { 0 });
        let named = state.processes(confirmed, false).map(votes_left).max();
        let is_enough =
            (members & !confirmed).count_ones() == 1 || self.breaks(ModelMutation::OneTimeSuffices);
        let ttl = state.ttls[usize::from(set)];
        let wait = match named.filter(|_| is_enough) {
            Some(named) if self.breaks(ModelMutation::NamedTimeCapped) => named.min(ttl),
            Some(named) => named,
            None if self.breaks(ModelMutation::SuccessorTrustsRecord) => ttl,
            None => LONGEST,
        };
        state.primaries_mut(members & !confirmed).for_each(|process| process.wait(wait));
        // The members give up an old primary.
        let is_taken =
            (0..SERVERS).any(|server| state.servers[server].old.is_some_and(|old| old.roster == 1));
        for process in state.primaries_mut(members) {
            *process = Process { roster: 1 + u8::from(is_taken), is_founder: false, ..*process };
        }
        Some(())
    }
}
