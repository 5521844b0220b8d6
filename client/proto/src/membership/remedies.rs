//! Chooses the remedy for an endpoint's problem, by what all endpoints have said.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::address::{SERVICE, SLOT};
use super::join::{JoinReply, Member, OTHER_SETS_MAX, SetRecord};
use super::set_move::replaced_majorities;
use super::{Membership, MembershipError, address, addresses};
use crate::advice::{Action, Remedy, Setting};
use crate::quorum::EndpointId;
use crate::trouble::{Kind, Trouble};
use crate::validity::TTL_MS_MAX;
use crate::{Space, remedy};

const REPEAT: &str = "if no move is running, repeat the interrupted command, or ";

impl Membership {
    /// Why an endpoint was in quarantine when it last answered, with any remedy.
    #[must_use]
    pub fn quarantine_reason(&self, endpoint: EndpointId) -> Option<String> {
        let reply = self.reply(endpoint)?;
        let quarantine = reply.quarantine.as_ref()?;
        // It would take over another member's quarantine with that one's locks.
        let is_alone = self.replies().filter(|(_, other)| other.quarantine.is_some()).count() == 1;
        let remedy = if quarantine.is_eviction() {
            remedy!["; ", Action::StopEvicting]
        } else if reply.lack.is_some() && is_alone {
            remedy!["; it votes sooner once it has copied the locks of all other members"]
        } else {
            remedy![]
        };
        Some(self.reader.word(&remedy![Arc::clone(&quarantine.reason), remedy]))
    }

    /// What keeps an endpoint from voting until somebody changes it.
    pub(super) fn obstacle(&self, endpoint: EndpointId, reply: &JoinReply) -> Option<Trouble> {
        let record = reply.record.as_ref().or_else(|| self.set_of_others(endpoint));
        let failovers = record.map_or(self.creates_for_failovers, |record| record.failovers);
        if !failovers && address::is_found(&self.addresses[endpoint.index()]) {
            let problem =
                "its set is not made for failovers, which a cluster or a Sentinel may begin at any time";
            return Some(Trouble::new(problem, self.allow_failovers()));
        }
        reply.obstacle(failovers).map(|trouble| self.with_all_remedies(trouble))
    }

    /// Adds the remedies that depend on the other servers to a server's own.
    #[must_use]
    pub fn with_all_remedies(&self, trouble: Trouble) -> Trouble {
        match trouble.kind {
            Kind::HasReplica => {
                trouble.with_advice(remedy![Action::DetachReplica, ". Otherwise, ", self.allow_failovers()])
            }
            _ => trouble,
        }
    }

    /// The ways to a set for failovers. A client's consent changes no set that exists.
    fn allow_failovers(&self) -> Remedy {
        let create = Action::CreateSet { failovers: true };
        match self.records().next() {
            Some(_) => Action::AllowFailovers.into(),
            None if self.reader.creates_sets => {
                remedy![create, ". A client with ", Setting::Failovers, " makes such a set too"]
            }
            None => create.into(),
        }
    }

    /// A few sets in other namespaces and databases, in words, as endpoints without a set name them. Empty if they name none.
    #[must_use]
    pub fn other_sets(&self) -> String {
        let spaces = self.replies().flat_map(|(_, reply)| &reply.other_sets);
        let is_cluster = self.addresses[0].starts_with(SLOT);
        let spaces =
            spaces.filter_map(|space| if is_cluster { space.without_tag() } else { Some(space.clone()) });
        Vec::from_iter(BTreeSet::from_iter(spaces).iter().take(OTHER_SETS_MAX).map(Space::in_words))
            .join(", ")
    }

    /// The error if no endpoint that answers has a set.
    pub(super) fn no_set(&self) -> MembershipError {
        let failovers = self.creates_for_failovers
            || self.replies().any(|(_, reply)| reply.trouble.is_some())
            || self.addresses.iter().any(|address| address::is_found(address));
        // A silent endpoint may have the set.
        let create = self.has_heard_all().then_some(Action::CreateSet { failovers });
        MembershipError::NoSet { others: self.other_sets().into(), create }
    }

    /// An error with the command that ends it, for `leasehold doctor`. A client's own errors leave those commands to it, because
    /// most of these states pass by themselves.
    #[must_use]
    pub fn remedy(&self, error: &MembershipError) -> Trouble {
        use MembershipError::{MajorityLost, NeverStarted, PlaceTaken, TwoRecords, Unconfirmed, Unfinished};

        let trouble = self.explain(error).trouble();
        let is_cluster = self.addresses[0].starts_with(SLOT);
        let advice = match error {
            Unconfirmed { missing: Some(missing) } if self.listed_in.is_some() => {
                remedy![format!("start the primary of {missing}, or "), self.move_command()]
            }
            // Only the silent member can tell whether it has a later set.
            MajorityLost { .. } if !self.has_heard_all() && self.listed_in.is_none() => return trouble,
            PlaceTaken { place } if !is_cluster => Action::Forget(self.url(place - 1)).into(),
            Unfinished { .. } => match self.unfinished_move() {
                Some(set) => return self.finishing(set),
                None => remedy![REPEAT, self.move_command()],
            },
            MajorityLost { .. } | NeverStarted { .. } | PlaceTaken { .. } | TwoRecords => {
                remedy!["if this lasts, ", self.move_command()]
            }
            _ => return trouble,
        };
        trouble.with_advice(advice)
    }

    /// The error of an endpoint that may be a copy of `original`, with the move that records the listed addresses.
    pub(super) fn copies_error(&self, original: Arc<str>, record: &SetRecord) -> MembershipError {
        let has_moved = |member: &&Member| member.address == original || !self.lists(member);
        let old = record.members.iter().filter(has_moved).map(|member| Arc::clone(&member.address));
        let listed = Vec::from_iter((0..self.addresses.len()).map(|place| self.url(place)));
        let action = Action::Readdress { old: old.collect(), to: listed, ttl_ms: record.lease_ttl_ms() };
        MembershipError::MayBeCopies { original, remedy: action.into() }
    }

    /// The command that makes one new set of the listed endpoints.
    pub(super) fn move_command(&self) -> Remedy {
        // A set has an odd number of members.
        let is_even = self.addresses.len().is_multiple_of(2);
        let new: Vec<String> =
            (0..self.addresses.len() - usize::from(is_even)).map(|place| self.url(place)).collect();
        let longest = self.records().map(|(_, record)| record).max_by_key(|record| record.lease_ttl_ms());
        let even =
            if is_even { "; it leaves the last endpoint out, because a set needs an odd number" } else { "" };
        remedy![self.move_to(new, longest), even]
    }

    /// Says that the move to this set has not ended, with the command that does what it was to do.
    #[must_use]
    pub fn finishing(&self, set: &SetRecord) -> Trouble {
        let trouble = MembershipError::Unfinished { members: addresses(&set.members) }.trouble();
        trouble.with_advice(remedy![REPEAT, self.move_to(self.urls_of(set), Some(set))])
    }

    /// The URL of each member of a set of which an endpoint has the record.
    #[must_use]
    pub fn urls_of(&self, set: &SetRecord) -> Vec<String> {
        let place = self.records().find(|(_, record)| record.set == set.set).map_or(0, |(place, _)| place);
        set.members.iter().map(|member| self.url_of(member, place)).collect()
    }

    /// The command that moves all sets to these URLs. The new set gets the longest TTL and the number of sets of `model`.
    fn move_to(&self, new: Vec<String>, model: Option<&SetRecord>) -> Action {
        let ttl_ms = model.map_or(TTL_MS_MAX, SetRecord::lease_ttl_ms);
        let mut old: Vec<String> = (0..self.addresses.len()).map(|place| self.url(place)).collect();
        if !self.addresses[0].starts_with(SLOT) {
            // A move needs every old member.
            for (place, set) in self.records() {
                for url in self.unlisted(set).map(|member| self.url_of(member, place)) {
                    if !old.contains(&url) {
                        old.push(url);
                    }
                }
            }
        } else if new.iter().all(|url| old.contains(url)) {
            // Unlike a move, a spread works where BGSAVE is restricted.
            // In a listed set, any other command would act on the directory.
            let list = self.listed_in.as_ref().or_else(|| model?.list.as_deref());
            return Action::Spread {
                sets: list.map_or(1, |list| list.sets().len()),
                ttl_ms: list.map_or(ttl_ms, |list| list.ttl_ms()),
            };
        }
        Action::Move { from: old, to: new, gone: self.empty_majorities(), ttl_ms }
    }

    /// The members that a move must be told are gone, because other servers answer for most of their set.
    fn empty_majorities(&self) -> Vec<Arc<str>> {
        let sets = self.records().map(|(_, set)| set).filter(|set| self.needs_operator_for(set));
        let is_at = |place: usize, member: &Member| self.is_address_of(&self.addresses[place], member);
        replaced_majorities(sets, &Vec::from_iter(self.replies()), is_at)
    }

    /// The record of each endpoint that has one, with the endpoint's index.
    pub(super) fn records(&self) -> impl Iterator<Item = (usize, &SetRecord)> {
        self.replies().filter_map(|(place, reply)| Some((place, reply.record.as_ref()?)))
    }

    pub(super) fn url(&self, place: usize) -> String {
        self.reader.urls.get(place).map_or(&*self.addresses[place], String::as_str).to_owned()
    }

    /// A member's URL. If it is not listed, it is probably reached like the endpoint at `place`.
    fn url_of(&self, member: &Member, place: usize) -> String {
        let is_member = |(place, reply): &(usize, &JoinReply)| {
            reply.id == member.id && self.is_current(reply, member)
                || address::is_same(&self.addresses[*place], &member.address)
        };
        if let Some((place, _)) = self.replies().find(is_member) {
            return self.url(place);
        }
        self.url_like(&member.address, place)
    }

    /// The URL of the server at this address, if it is reached like this endpoint.
    #[must_use]
    pub fn url_at(&self, address: &str, like: EndpointId) -> String {
        self.url_like(address, like.index())
    }

    fn url_like(&self, address: &str, place: usize) -> String {
        let in_url = |address: &str| address.replace(SLOT, "slot=").replace(SERVICE, "sentinelServiceName=");
        self.url(place).replacen(&in_url(&self.addresses[place]), &in_url(address), 1)
    }
}
