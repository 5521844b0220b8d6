//! The records of endpoints, the pending work of operators and clients, and the leases of clients.

use super::{Membership, Plan};
use crate::rules::ModelMutation;

/// The most endpoints.
pub const ENDPOINTS: usize = 5;
/// The most sets. Number 0 means "no set", and only the check of progress uses the last one.
pub const SETS: usize = 6;
/// The number of clients that acquire the lease.
pub const CLIENTS: usize = 2;
/// The number of clients that return endpoints without data to their set.
pub const RETURNS: usize = 2;

/// A set of endpoints, sets or members, with one bit each.
pub type Mask = u8;

/// The bit for this number.
#[must_use]
pub const fn bit(number: usize) -> Mask {
    1 << number
}

/// The numbers whose bits are set.
pub fn numbers(mask: Mask) -> impl Iterator<Item = usize> {
    (0..8).filter(move |&number| mask & bit(number) != 0)
}

/// The set of an endpoint. Its number determines its members and longest TTL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Record {
    /// The number of the set. 0 if the endpoint has none.
    pub set: u8,
    /// Whether the endpoint may vote.
    pub started: bool,
}

/// An endpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct MembershipEndpoint {
    /// The record, in the data and in memory.
    pub record: Record,
    /// The record that a restart reads from disk.
    pub disk: Record,
    /// Ticks until the endpoint votes again.
    pub quarantine: u8,
    /// Whether a person declared the endpoint new, which ends the quarantine.
    pub declared_new: bool,
    /// The holder of the lock, and the ticks until it expires.
    pub lock: Option<(u8, u8)>,
}

/// A command of an operator or a client that starts a set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Command {
    /// Whether the command has begun.
    pub begun: bool,
    /// The sets from which the command moves endpoints.
    pub from: Mask,
    /// The endpoints that belong to the new set, as far as the command knows.
    pub counted: Mask,
    /// Whether the command may start the set.
    pub decided: bool,
}

/// A client that returns an endpoint to its set after a loss of data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Return {
    /// The endpoint that was seen without data.
    pub endpoint: Option<u8>,
    /// The set to which it belonged. 0 until a member has been seen.
    pub set: u8,
    /// Members seen voting in this set since then.
    pub members: Mask,
    /// Endpoints seen without data since then.
    pub blank: Mask,
    /// Ticks until the last quarantine of those members ends.
    pub quarantine: u8,
}

/// A client that acquires the lease, renews it, and holds it until it expires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Lease {
    /// The set whose votes count.
    pub set: u8,
    /// The members that voted in this round.
    pub votes: Mask,
    /// Ticks until the deadline that this round would give. 0 if there is no round.
    pub round: u8,
    /// The number of rounds begun.
    pub rounds: u8,
    /// Ticks until the lease expires.
    pub left: u8,
}

/// The state of the model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct MembershipState {
    /// The endpoints.
    pub endpoints: [MembershipEndpoint; ENDPOINTS],
    /// The commands, one per set.
    pub commands: [Command; SETS],
    /// Endpoints that clients are returning to their set.
    pub returns: [Return; RETURNS],
    /// The clients.
    pub leases: [Lease; CLIENTS],
    /// The number of faults so far: data losses, restarts with the data on disk, and endpoints wrongly
    /// declared new.
    pub faults: [u8; 3],
}

/// A step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "`next_state` says what each does")]
pub enum MembershipStep {
    Accept { set: usize, endpoint: usize },
    Begin { set: usize, from: Mask },
    Move { set: usize, endpoint: usize },
    Gone { set: usize, endpoint: usize },
    Decide { set: usize },
    Start { set: usize, endpoint: usize },
    SeeBlank { place: usize, endpoint: usize },
    SeeMember { place: usize, endpoint: usize },
    Return { place: usize },
    Vote { client: usize, endpoint: usize },
    Tick,
    LoseData { endpoint: usize },
    Restart { endpoint: usize, saved: bool },
    DeclareNew { endpoint: usize },
}

impl MembershipState {
    /// The endpoints that belong to this set.
    #[must_use]
    pub fn belong_to(&self, set: usize) -> Mask {
        let belongs = |&number: &usize| usize::from(self.endpoints[number].record.set) == set;
        (0..ENDPOINTS).filter(belongs).map(bit).sum()
    }

    /// Whether an endpoint shows that this set has started.
    #[must_use]
    pub fn has_started(&self, set: usize) -> bool {
        self.endpoints
            .iter()
            .any(|endpoint| endpoint.record.started && usize::from(endpoint.record.set) == set)
    }
}

impl Membership {
    /// Whether this mutation is active.
    #[must_use]
    pub fn breaks(&self, mutation: ModelMutation) -> bool {
        self.mutation == Some(mutation)
    }

    /// The members of a set.
    #[must_use]
    pub fn members(&self, set: usize) -> Mask {
        match self.plan(set) {
            Some(Plan::First(members) | Plan::Move(members)) => members,
            None => 0,
        }
    }

    /// How a set is created.
    #[must_use]
    pub fn plan(&self, set: usize) -> Option<Plan> {
        match set {
            0 => None,
            1 => Some(Plan::First(self.living)),
            _ if set == SETS - 1 => Some(Plan::Move(self.last_target)),
            _ => self.plans.get(set - 2).copied(),
        }
    }

    /// Whether these endpoints are a majority of the set's members. Two servers at one address count as one
    /// member.
    #[must_use]
    pub fn majority(&self, set: usize, endpoints: Mask) -> bool {
        let members = self.members(set);
        let present =
            numbers(endpoints).map(|endpoint| bit(self.member(endpoint))).fold(0, |all, one| all | one);
        (members & present).count_ones() * 2 > members.count_ones()
    }

    /// The member that clients believe this endpoint to be, according to its address.
    #[must_use]
    pub fn member(&self, endpoint: usize) -> usize {
        // Under this mutation, the address of endpoint 2 also leads to endpoint 3.
        if endpoint == 3 && self.breaks(ModelMutation::TwoServersAtOneAddress) { 2 } else { endpoint }
    }

    /// The longest TTL of any set.
    #[must_use]
    pub fn longest_ttl(&self) -> u8 {
        self.ttls.iter().copied().max().unwrap_or(0)
    }
}
