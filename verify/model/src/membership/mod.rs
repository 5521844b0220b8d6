//! Which endpoints belong to a set, and how that changes. The model has up to five endpoints, clients with
//! different lists, operators that move a set, and endpoints that lose data or get old data back.
//!
//! The other models have one set with fixed members, and explore the order and loss of votes, so here a vote
//! is a single step. Whatever a client or an operator does about a set is one step per endpoint, in any
//! order, late or never.
//!
//! # Layout
//!
//! * [`state`]: records, commands and leases.
//! * [`endpoint`]: one endpoint.
//! * [`command`]: how sets start and move, and how members return.
//! * [`lease`]: clients that acquire leases.
//! * [`properties`]: what must hold.
//! * [`configurations`]: what to explore, and where each mutation must be found.

pub mod command;
pub mod configurations;
pub mod endpoint;
pub mod lease;
pub mod properties;
pub mod state;

use stateright::{Model, Property};

use crate::properties::Sometimes;
use crate::rules::ModelMutation;
use state::{
    CLIENTS, Command, Mask, MembershipEndpoint, MembershipState, MembershipStep, RETURNS, Record, SETS, bit,
    numbers,
};

/// How a set is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plan {
    /// Clients create it from endpoints without a set.
    First(Mask),
    /// An operator's command moves endpoints to it.
    Move(Mask),
}

/// The parameters of this model.
#[derive(Clone, Copy, Debug)]
pub struct Membership {
    /// The mutation, if any.
    pub mutation: Option<ModelMutation>,
    /// The members of set 1, which has started. Empty if all endpoints are new.
    pub living: Mask,
    /// How sets 2, 3 and so on are created.
    pub plans: &'static [Plan],
    /// The members of a final move, after which a lease must be granted again. Empty if clients must achieve
    /// this alone.
    pub last_target: Mask,
    /// The endpoints in each client's list.
    pub lists: [Mask; CLIENTS],
    /// The longest TTL of each set.
    pub ttls: [u8; SETS],
    /// Rounds per client, for an acquisition and its renewals.
    pub rounds: u8,
    /// The number of clients that may return endpoints to their set at the same time.
    pub returns: usize,
    /// The number of data losses, of restarts with the data on disk, and of endpoints declared new after a
    /// loss.
    pub faults: [u8; 3],
    /// An event that must occur.
    pub sometimes: Sometimes<Self, MembershipState>,
}

/// Indexes into `MembershipState::faults`.
const LOST: usize = 0;
const RESTARTED: usize = 1;
const DECLARED: usize = 2;

impl Membership {
    fn used(&self) -> Mask {
        let planned = (1..SETS).map(|set| self.members(set));
        planned.chain(self.lists).fold(0, |all, members| all | members)
    }

    fn set_steps(&self, state: &MembershipState, set: usize, steps: &mut Vec<MembershipStep>) {
        let Some(plan) = self.plan(set) else { return };
        match plan {
            Plan::First(members) => {
                steps.extend(numbers(members).map(|endpoint| MembershipStep::Accept { set, endpoint }));
            }
            Plan::Move(_) if state.commands[set].begun => {
                steps.extend(numbers(self.used()).map(|endpoint| MembershipStep::Move { set, endpoint }));
                steps.extend(numbers(self.used()).map(|endpoint| MembershipStep::Gone { set, endpoint }));
            }
            Plan::Move(_) => {
                steps.extend(self.visible(state).map(|from| MembershipStep::Begin { set, from }));
            }
        }
        steps.push(MembershipStep::Decide { set });
        steps.extend(numbers(self.members(set)).map(|endpoint| MembershipStep::Start { set, endpoint }));
    }

    /// Advances time by a tick.
    pub fn tick(&self, state: &mut MembershipState) {
        state.endpoints.iter_mut().for_each(MembershipEndpoint::tick);
        state.leases.iter_mut().for_each(|lease| self.tick_lease(lease));
        state.returns.iter_mut().for_each(|back| back.quarantine = back.quarantine.saturating_sub(1));
    }
}

impl Model for Membership {
    type State = MembershipState;
    type Action = MembershipStep;

    fn init_states(&self) -> Vec<MembershipState> {
        let mut state = MembershipState::default();
        for endpoint in numbers(self.living) {
            let record = Record { set: 1, started: true };
            state.endpoints[endpoint].record = record;
            state.endpoints[endpoint].disk = record;
        }
        if self.living != 0 {
            state.commands[1] = Command { decided: true, ..Command::default() };
        }
        vec![state]
    }

    fn actions(&self, state: &MembershipState, steps: &mut Vec<MembershipStep>) {
        let first = if self.living == 0 { 2 } else { 1 };
        (first..SETS - 1).for_each(|set| self.set_steps(state, set, steps));
        for endpoint in numbers(self.used()) {
            for place in 0..self.returns.min(RETURNS) {
                steps.extend([
                    MembershipStep::SeeBlank { place, endpoint },
                    MembershipStep::SeeMember { place, endpoint },
                ]);
            }
            let reached = (0..CLIENTS).filter(|&client| self.lists[client] & bit(endpoint) != 0);
            steps.extend(reached.map(|client| MembershipStep::Vote { client, endpoint }));
            if state.faults[LOST] < self.faults[LOST] {
                steps.push(MembershipStep::LoseData { endpoint });
            }
            if state.faults[RESTARTED] < self.faults[RESTARTED] {
                steps.extend([false, true].map(|saved| MembershipStep::Restart { endpoint, saved }));
            }
            if state.faults[DECLARED] < self.faults[DECLARED] {
                steps.push(MembershipStep::DeclareNew { endpoint });
            }
        }
        steps.extend((0..self.returns).map(|place| MembershipStep::Return { place }));
        steps.push(MembershipStep::Tick);
    }

    fn next_state(&self, state: &MembershipState, step: MembershipStep) -> Option<MembershipState> {
        let mut next = *state;
        match step {
            MembershipStep::Accept { set, endpoint } => self.accept(&mut next, set, endpoint)?,
            MembershipStep::Begin { set, from } => self.begin(&mut next, set, from),
            MembershipStep::Move { set, endpoint } => self.move_to(&mut next, set, endpoint)?,
            MembershipStep::Gone { set, endpoint } => self.gone(&mut next, set, endpoint)?,
            MembershipStep::Decide { set } => self.decide(&mut next, set)?,
            MembershipStep::Start { set, endpoint } => self.start(&mut next, set, endpoint)?,
            MembershipStep::SeeBlank { place, endpoint } => self.see_blank(&mut next, place, endpoint)?,
            MembershipStep::SeeMember { place, endpoint } => self.see_member(&mut next, place, endpoint)?,
            MembershipStep::Return { place } => self.give_back(&mut next, place)?,
            MembershipStep::Vote { client, endpoint } => self.vote(&mut next, client, endpoint)?,
            MembershipStep::Tick => self.tick(&mut next),
            MembershipStep::LoseData { endpoint } => {
                self.restart(&mut next, endpoint, Record::default());
                next.faults[LOST] += 1;
            }
            MembershipStep::Restart { endpoint, saved } => {
                let MembershipEndpoint { record, disk, .. } = state.endpoints[endpoint];
                self.restart(&mut next, endpoint, if saved { record } else { disk });
                next.faults[RESTARTED] += 1;
            }
            MembershipStep::DeclareNew { endpoint } => {
                let target = &mut next.endpoints[endpoint];
                if target.record.set != 0 || target.quarantine == 0 {
                    return None;
                }
                target.declared_new = true;
                next.faults[DECLARED] += 1;
            }
        }
        (next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(crate::properties::EXCLUSION, properties::exclusion),
            Property::always(crate::properties::PROGRESS, properties::progress),
            Property::sometimes(self.sometimes.name, self.sometimes.seen),
        ]
    }
}
