//! Decides whether an operator may give one member's place to an empty server at another address, and whom to tell.
//!
//! Every other member must take the news. The new server then gets its place like any server that has lost its data.

use std::sync::Arc;

use super::address::SLOT;
use super::join::{JoinReply, JoinRequest, Member, SetRecord};
use super::{Membership, MembershipError, addresses, is_in};
use crate::advice::{Action, Check, Remedy};
use crate::quorum::EndpointId;
use crate::remedy;
use crate::trouble::{Kind, Trouble};

const MOVE: &str =
    "move the set, which ends all leases (\"Replace, add or remove endpoints\" in docs/maintain.md)";

/// A replacement that may go ahead, or has begun.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    /// The set's record after the replacement.
    pub record: SetRecord,
    /// The member, at its new address.
    pub member: Member,
    /// The endpoints of the other members.
    pub survivors: Vec<EndpointId>,
    /// Whether an earlier command has told a member already.
    pub has_begun: bool,
}

impl Replacement {
    /// What to tell a server that has given this reply. `None` if it knows, or is not in this set.
    #[must_use]
    pub fn request_for(&self, reply: &JoinReply) -> Option<JoinRequest> {
        let generation = self.record.generation_of(self.member.id);
        let mut own = reply.record.clone().filter(|own| own.set == self.record.set)?;
        let member = self.member.clone();
        own.replace(&member, generation).then_some(JoinRequest::Replace { set: own.set, member, generation })
    }

    /// Whether the server with this reply has the replacement in its record.
    #[must_use]
    pub fn is_known_to(&self, reply: &JoinReply) -> bool {
        is_in(reply, self.record.set) && self.request_for(reply).is_none()
    }
}

/// Why a member cannot be replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The address that this is about.
    pub address: Arc<str>,
    /// The problem, and the way out.
    pub trouble: Trouble,
}

fn refusal(address: &str, problem: impl Into<Arc<str>>, advice: impl Into<Remedy>) -> Refusal {
    Refusal { address: address.into(), trouble: Trouble::new(problem, advice) }
}

fn silence(address: &str, problem: impl Into<Arc<str>>, advice: &str) -> Refusal {
    Refusal { address: address.into(), trouble: Trouble::new(problem, advice).of_kind(Kind::Unanswered) }
}

fn not_empty(address: &str, record: &SetRecord) -> Refusal {
    let problem = format!("it is not empty: it has data of the set of {}", addresses(&record.members));
    refusal(
        address,
        problem,
        remedy!["name an empty server. Or, only if no client uses this one, ", Action::Retire],
    )
}

impl Membership {
    /// Plans to give the place of the member at the address `old` to this endpoint.
    ///
    /// # Errors
    /// If the set cannot have a member replaced, another member is missing, or the new server is not empty or not fit.
    pub fn plan_replacement(&self, old: &str, new: EndpointId) -> Result<Replacement, Refusal> {
        let address = &self.addresses[new.index()];
        // First, because a set of its own could pass for the one that is meant.
        if let Some(own) = self.reply(new).and_then(|reply| reply.record.as_ref())
            && self.records().any(|(_, other)| other.set != own.set)
            && self.records().all(|(place, other)| place == new.index() || other.set != own.set)
        {
            return Err(not_empty(address, own));
        }
        let Some(set) = &self.set else {
            let advice = remedy![
                "list the set's present servers in --endpoints; ",
                Check::Doctor,
                " says what they lack"
            ];
            return Err(refusal(old, "no listed server that answers votes in a set", advice));
        };
        if set.is_in_cluster() || address.starts_with(SLOT) {
            let advice = remedy![
                "let the cluster promote a replica, or move the slot, which ends no lease (\"Move slots\" in docs/cluster.md). Or, ",
                Action::ReassignLostSlots,
                format!(". To enter or leave a cluster, {MOVE}")
            ];
            return Err(refusal(old, "a member in a cluster is a hash slot, which has no address", advice));
        }
        if set.members.len() == 1 {
            let problem = "its set has only one member, so no other can pass the leases on";
            return Err(refusal(old, problem, MOVE));
        }
        if let Some(trouble) = self.has_rival().then(|| self.list_trouble()).flatten() {
            return Err(Refusal { address: old.into(), trouble });
        }
        let at = |address: &str| self.members_at(address, set).next();
        let (id, has_begun) = match (at(old), at(address)) {
            (Some(leaving), None) => (leaving.id, false),
            (Some(leaving), Some(present)) if leaving.id == present.id => (present.id, true),
            (None, Some(present)) if set.generation_of(present.id) > 0 => (present.id, true),
            (Some(_), Some(_)) => {
                return Err(refusal(address, "it is another member of this set", "name an empty server"));
            }
            (None, _) => {
                let advice = format!("name one of {}", addresses(&set.members));
                return Err(refusal(old, "it is no member of this set", advice));
            }
        };
        let mut record = set.clone();
        if !has_begun {
            record.replace(&Member { id, address: Arc::clone(address) }, set.generation_of(id) + 1);
        }
        let (mut survivors, mut member) = (Vec::new(), Member { id, address: Arc::clone(address) });
        for one in &record.members {
            if one.id == id {
                member.clone_from(one);
            } else {
                survivors.push(self.survivor(set, one, new)?);
            }
        }
        self.check_newcomer(new, |reply| has_begun && reply.id == id && is_in(reply, set.set))?;
        Ok(Replacement { record, member, survivors, has_begun })
    }

    /// The endpoint of a member that stays.
    fn survivor(&self, set: &SetRecord, member: &Member, new: EndpointId) -> Result<EndpointId, Refusal> {
        let is_it = |&endpoint: &EndpointId| {
            let is_member =
                |reply: &JoinReply| reply.id == member.id && reply.voter.is_some() && is_in(reply, set.set);
            let is_copy = matches!(self.roster_error(endpoint), Some(MembershipError::Copy { .. }));
            endpoint != new && self.reply(endpoint).is_some_and(is_member) && !is_copy
        };
        let found = self.quorum().ids().filter(is_it).min_by_key(|&one| !self.undisputed().contains(one));
        if let Some(endpoint) = found {
            return self.check_fitness(endpoint).map(|()| endpoint);
        }
        let listed = self.addresses.iter().position(|address| self.is_address_of(address, member));
        let need = "a replacement needs every other member, and this one";
        Err(match listed.map(|place| &self.endpoints[place].reply) {
            None => refusal(&member.address, format!("{need} is not listed"), "add it to --endpoints"),
            Some(None) => silence(
                &member.address,
                format!("{need} does not answer"),
                "start it. If it is gone for good too, see \"If an old server never answers again\" in docs/maintain.md",
            ),
            Some(Some(_)) => refusal(
                &member.address,
                format!("{need} has no place in the set at present"),
                remedy![Check::Doctor, " restores it, or says what to do"],
            ),
        })
    }

    /// `has_place` tells whether its data is from an earlier run of the command.
    fn check_newcomer(&self, new: EndpointId, has_place: impl Fn(&JoinReply) -> bool) -> Result<(), Refusal> {
        let address = &self.addresses[new.index()];
        let Some(reply) = self.reply(new) else {
            return Err(silence(address, "the new server does not answer", "start it, or correct its URL"));
        };
        if let Some(record) = reply.record.as_ref().filter(|_| !has_place(reply)) {
            return Err(not_empty(address, record));
        }
        if !reply.is_named {
            return Err(Refusal {
                address: Arc::clone(address),
                trouble: MembershipError::Unnamed.trouble(),
            });
        }
        self.check_fitness(new)
    }

    /// Checks that an endpoint which has answered can take part.
    fn check_fitness(&self, endpoint: EndpointId) -> Result<(), Refusal> {
        let trouble = self.reply(endpoint).and_then(|reply| {
            let clock = || self.clock_error(endpoint).map(|error| error.trouble());
            self.obstacle(endpoint, reply).or_else(clock)
        });
        let address = Arc::clone(&self.addresses[endpoint.index()]);
        trouble.map_or(Ok(()), |trouble| Err(Refusal { address, trouble }))
    }

    /// Adds to an endpoint's silence how to do without its server, if it is the only member that does not vote.
    #[must_use]
    pub fn offer_replacement(&self, endpoint: EndpointId, silence: Trouble) -> Trouble {
        let is_dead = matches!(silence.kind, Kind::Unanswered | Kind::Absent | Kind::UnknownHost);
        let is_alone = |set: &&SetRecord| set.members.len() == self.undisputed().len() as usize + 1;
        let set = self.set.as_ref().filter(|set| is_dead && !set.is_in_cluster()).filter(is_alone);
        let member = set.and_then(|set| self.members_at(&self.addresses[endpoint.index()], set).next());
        let (Some(member), Some(remedy)) = (member, silence.remedy.clone()) else { return silence };
        let replace = Action::Replace { old: Arc::clone(&member.address), new: "NEW_URL".to_owned() };
        silence.with_advice(remedy![
            remedy,
            ". If it is gone for good, keep it off, start an empty server with the same users and configuration at NEW_URL, and ",
            replace
        ])
    }

    /// The command that makes the listed endpoints the members without a move, if the list has one server in place of another.
    #[must_use]
    pub fn replace_command(&self) -> Option<Action> {
        let set = self.set.as_ref().filter(|set| set.members.len() == self.addresses.len())?;
        let (old, new) = (self.unlisted(set).next()?, self.outsiders(set).next()?);
        self.plan_replacement(&old.address, new).ok()?;
        Some(Action::Replace { old: Arc::clone(&old.address), new: self.url(new.index()) })
    }
}
