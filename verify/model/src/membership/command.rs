//! How sets start, how endpoints move to a new set, and how an endpoint without data returns to its set.

use super::state::{ENDPOINTS, Mask, MembershipState, Record, Return, SETS, bit, numbers};
use super::{Membership, Plan};
use crate::rules::ModelMutation;

fn number(set: usize) -> u8 {
    u8::try_from(set).unwrap_or(u8::MAX)
}

impl Membership {
    /// Accepts a first set. Members accept in order, so that two clients never wait for each other.
    pub fn accept(&self, state: &mut MembershipState, set: usize, endpoint: usize) -> Option<()> {
        let command = &mut state.commands[set];
        let before = self.members(set) & (bit(endpoint) - 1);
        let in_order = command.decided
            || command.counted & before == before
            || self.breaks(ModelMutation::AcceptInAnyOrder);
        let late = command.decided && !self.breaks(ModelMutation::LateRequest);
        if !in_order || late || !state.endpoints[endpoint].accept(number(set)) {
            return None;
        }
        if !command.decided {
            command.counted |= bit(endpoint);
        }
        Some(())
    }

    /// Begins an operator's command that has seen these sets.
    pub fn begin(&self, state: &mut MembershipState, set: usize, seen: Mask) {
        let mut from = seen;
        // A set that never started has not replaced the sets before it.
        for earlier in numbers(seen) {
            if !state.has_started(earlier)
                && ![ModelMutation::UnstartedSetAlone, ModelMutation::OneSetPerMove]
                    .into_iter()
                    .any(|one| self.breaks(one))
            {
                from |= state.commands[earlier].from;
            }
        }
        let command = &mut state.commands[set];
        command.begun = true;
        command.from = from;
    }

    /// Every combination of sets that an operator may see.
    pub fn visible(&self, state: &MembershipState) -> impl Iterator<Item = Mask> + use<> {
        let present: Mask = (1..SETS).filter(|&set| state.belong_to(set) != 0).map(bit).sum();
        let one = self.breaks(ModelMutation::OneSetPerMove);
        (1..=present).filter(move |seen| seen & !present == 0 && (!one || seen.count_ones() == 1))
    }

    /// Moves an endpoint from an earlier set, or without a set, to the new one.
    pub fn move_to(&self, state: &mut MembershipState, set: usize, endpoint: usize) -> Option<()> {
        let command = state.commands[set];
        let target = &mut state.endpoints[endpoint];
        let current = usize::from(target.record.set);
        let may_move = current == 0 || command.from & bit(current) != 0;
        // A late request contains a witness that an endpoint without data no longer has.
        let late = command.decided && current == 0 && !self.breaks(ModelMutation::LateRequest);
        if !command.begun || late || (!may_move && current != set) {
            return None;
        }
        if may_move {
            target.move_to(self, number(set));
            self.forget(state, endpoint, set);
        }
        if !command.decided {
            state.commands[set].counted |= bit(endpoint);
        }
        Some(())
    }

    /// The operator declares an endpoint gone for good. It is switched off, and its data is deleted before it
    /// is used again.
    pub fn gone(&self, state: &mut MembershipState, set: usize, endpoint: usize) -> Option<()> {
        let command = state.commands[set];
        let needed = numbers(command.from).any(|earlier| self.members(earlier) & bit(endpoint) != 0);
        if !command.begun
            || command.decided
            || !needed
            || (self.members(set) | command.counted) & bit(endpoint) != 0
        {
            return None;
        }
        self.restart(state, endpoint, Record::default());
        // It stays off until the command ends, so nobody sees it without data. A later loss of data switches
        // it on again.
        state.endpoints[endpoint].record.set = number(set);
        state.commands[set].counted |= bit(endpoint);
        Some(())
    }

    /// Forgets what a command knew of an endpoint. Its second check would find that the endpoint has left the
    /// set, or has a new witness.
    fn forget(&self, state: &mut MembershipState, endpoint: usize, but: usize) {
        if self.breaks(ModelMutation::NoSecondLook) {
            return;
        }
        for (_, command) in state.commands.iter_mut().enumerate().filter(|(set, _)| *set != but) {
            command.counted &= !bit(endpoint);
        }
    }

    /// Decides that a set may start. For a first set, all members must have accepted it. For a later one, all
    /// endpoints of each earlier set must also have left.
    pub fn decide(&self, state: &mut MembershipState, set: usize) -> Option<()> {
        let command = state.commands[set];
        let members = self.members(set);
        let moved = |&earlier: &usize| {
            // Nobody votes in a set that never started. Without a majority, it can never start.
            let most = !state.has_started(earlier) || self.breaks(ModelMutation::MajorityMoves);
            let all = self.members(earlier) & !command.counted == 0;
            if most { self.majority(earlier, command.counted) } else { all }
        };
        let accepted = match self.plan(set)? {
            Plan::First(_) if self.breaks(ModelMutation::FirstSetByMajority) => {
                self.majority(set, command.counted)
            }
            Plan::First(_) => command.counted & members == members,
            Plan::Move(_) => {
                let ended = match self.mutation {
                    Some(ModelMutation::ClientsFinishMoves) => true,
                    Some(ModelMutation::MajorityOfOneSet) => {
                        numbers(command.from).any(|earlier| moved(&earlier))
                    }
                    _ => numbers(command.from).all(|earlier| moved(&earlier)),
                };
                command.begun && command.counted & members == members && ended
            }
        };
        if command.decided || !accepted {
            return None;
        }
        if let Plan::First(_) = self.plan(set)? {
            self.share_quarantine(state, members);
        }
        if !self.breaks(ModelMutation::MoveNotSaved) {
            for endpoint in numbers(command.counted) {
                state.endpoints[endpoint].disk = state.endpoints[endpoint].record;
            }
        }
        let command = &mut state.commands[set];
        command.decided = true;
        command.counted = 0;
        Some(())
    }

    /// Lets all members wait for the longest quarantine. One member's forgotten vote may have been for a
    /// lease that the others would grant again.
    fn share_quarantine(&self, state: &mut MembershipState, members: Mask) {
        let waits = |endpoint: usize| state.endpoints[endpoint].waits();
        let longest = numbers(members).map(waits).max().unwrap_or(0);
        if self.breaks(ModelMutation::QuarantineOfEachMember) {
            return;
        }
        for endpoint in numbers(members) {
            state.endpoints[endpoint].wait(longest);
        }
    }

    /// Starts a member. Any client that knows that the set may start can do this.
    pub fn start(&self, state: &mut MembershipState, set: usize, endpoint: usize) -> Option<()> {
        let target = &mut state.endpoints[endpoint];
        let waits = usize::from(target.record.set) == set && !target.record.started;
        if !state.commands[set].decided || !waits || self.members(set) & bit(endpoint) == 0 {
            return None;
        }
        let quarantine = match self.plan(set)? {
            Plan::First(_) => 0,
            Plan::Move(_) if self.breaks(ModelMutation::QuarantineFromMove) => 0,
            Plan::Move(_) if self.breaks(ModelMutation::QuarantineOfNewTtl) => self.ttls[set],
            Plan::Move(_) => self.longest_ttl(),
        };
        target.start(quarantine);
        Some(())
    }

    /// A client sees an endpoint without data.
    pub fn see_blank(&self, state: &mut MembershipState, place: usize, endpoint: usize) -> Option<()> {
        if state.endpoints[endpoint].record.set != 0 {
            return None;
        }
        state.returns[place] = Return { endpoint: Some(number(endpoint)), ..Return::default() };
        Some(())
    }

    /// The client sees another endpoint. It is a member of the set to which the address of the first one
    /// belongs, or has no data either.
    pub fn see_member(&self, state: &mut MembershipState, place: usize, endpoint: usize) -> Option<()> {
        let record = state.endpoints[endpoint].record;
        let member = self.member(usize::from(state.returns[place].endpoint?));
        if record.set == 0 {
            let both = bit(member) | bit(endpoint);
            let matters = (1..SETS).any(|set| self.members(set) & both == both && state.has_started(set));
            state.returns[place].blank |= if matters { bit(endpoint) } else { 0 };
            return Some(());
        }
        let back = &mut state.returns[place];
        let listed = self.members(usize::from(record.set)) & bit(member) != 0;
        if !record.started || !listed || (back.set != 0 && back.set != record.set) {
            return None;
        }
        back.set = record.set;
        back.members |= bit(endpoint);
        back.quarantine = back.quarantine.max(state.endpoints[endpoint].waits());
        Some(())
    }

    /// Returns the endpoint to its set, if a majority votes in that set, or if each other member votes or has
    /// no data.
    pub fn give_back(&self, state: &mut MembershipState, place: usize) -> Option<()> {
        let Return { endpoint, set, members, blank, quarantine } = state.returns[place];
        let endpoint = usize::from(endpoint?);
        let all = members | blank | bit(self.member(endpoint));
        let has_majority = self.majority(usize::from(set), members);
        let known = has_majority || self.members(usize::from(set)) & !all == 0;
        if set == 0 || !(known || self.breaks(ModelMutation::ReturnByOneMember)) {
            return None;
        }
        state.endpoints[endpoint].give_back(self, set, has_majority.then_some(quarantine));
        state.returns[place] = Return::default();
        Some(())
    }

    /// Restarts the endpoint's process with this record on its disk.
    pub fn restart(&self, state: &mut MembershipState, endpoint: usize, disk: Record) {
        state.endpoints[endpoint].disk = disk;
        state.endpoints[endpoint].restart(self);
        self.forget(state, endpoint, ENDPOINTS);
        // A pending request contains the witness of the endpoint as it was seen.
        if !self.breaks(ModelMutation::LateRequest) {
            let same = |back: &&mut Return| back.endpoint == Some(number(endpoint));
            state.returns.iter_mut().filter(same).for_each(|back| *back = Return::default());
        }
    }
}
