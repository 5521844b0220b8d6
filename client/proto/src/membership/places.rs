//! Knows members by their addresses, and gives an endpoint its place: in a first set, or in its own set after a loss
//! of data.

use std::sync::Arc;

use super::address::is_same;
use super::join::{JoinReply, JoinRequest, Member, MemberId, Peer, SetId, SetRecord};
use super::{Membership, MembershipError, addresses, is_in};
use crate::quorum::EndpointId;
use crate::time::{Moment, NS_PER_MS};
use crate::validity::VOTE_MS_MAX;

impl Membership {
    /// Whether the member is known at this address, from the record or because clients reached it there.
    pub(super) fn is_address_of(&self, address: &str, member: &Member) -> bool {
        let reached =
            |peer: &Peer| peer.id == member.id && peer.addresses.iter().any(|known| is_same(known, address));
        is_same(address, &member.address)
            || self
                .replies()
                .any(|(_, reply)| reply.peers.iter().any(reached) && self.is_current(reply, member))
    }

    /// Whether a reply knows of this member's latest replacement. The data and the addresses of a replaced server lead to no member.
    pub(super) fn is_current(&self, reply: &JoinReply, member: &Member) -> bool {
        let generation =
            |record: Option<&SetRecord>| record.map_or(0, |record| record.generation_of(member.id));
        generation(reply.record.as_ref()) >= generation(self.set.as_ref())
    }

    /// The member at this address. If several were reached there, for example at each machine's own `localhost`, only
    /// the record tells.
    pub(super) fn members_at<'a>(
        &self,
        address: &str,
        record: &'a SetRecord,
    ) -> impl Iterator<Item = &'a Member> + use<'a> {
        let reached: Vec<&Member> =
            record.members.iter().filter(|member| self.is_address_of(address, member)).collect();
        let is_clear = reached.len() <= 1;
        let recorded: Vec<&Member> =
            reached.into_iter().filter(|member| is_clear || is_same(address, &member.address)).collect();
        recorded.into_iter()
    }

    /// Whether the client's list contains the member.
    pub(super) fn lists(&self, member: &Member) -> bool {
        self.addresses.iter().any(|address| self.is_address_of(address, member))
    }

    /// Whether an endpoint answers at a known address of its member. If not, the server has moved, or is a
    /// copy.
    #[must_use]
    pub fn is_at_home(&self, endpoint: EndpointId) -> bool {
        let Some((reply, record)) =
            self.reply(endpoint).and_then(|reply| Some((reply, reply.record.as_ref()?)))
        else {
            return true;
        };
        let address = &self.addresses[endpoint.index()];
        let own = record.members.iter().find(|member| member.id == reply.id);
        own.is_none_or(|own| self.is_address_of(address, own))
            || reply.home.iter().any(|known| is_same(known, address))
    }

    /// How to start a set that the endpoint has accepted. If any member has started, this one may too. A
    /// first set starts once every member has accepted it. Any other set is started only by the operator's
    /// command, which checks that the old set can no longer vote.
    pub(super) fn start(&self, now: Moment, record: &SetRecord) -> Result<JoinRequest, MembershipError> {
        // Use the longest quarantine of all members: any of them could grant a lock again that one has
        // forgotten.
        let quarantine_ms = if record.from.is_empty() {
            u32::try_from(self.longest_quarantine_ms(now, record)).unwrap_or(VOTE_MS_MAX)
        } else {
            VOTE_MS_MAX
        };
        if self.started(record) > 0 {
            return Ok(JoinRequest::Start { set: record.set, quarantine_ms });
        }
        let accepted = |member: &Member| {
            self.replies().any(|(_, reply)| reply.id == member.id && is_in(reply, record.set))
        };
        let missing = record.members.iter().find(|member| !accepted(member));
        if record.from.is_empty() && missing.is_none() {
            // Of two sets that are created at once, at least one sees the other now.
            self.check_database()?;
            return Ok(JoinRequest::Start { set: record.set, quarantine_ms });
        }
        let is_lost = |member: &Member| !accepted(member) && self.is_replaced(member);
        if record.from.is_empty() && record.members.iter().any(is_lost) {
            return Ok(JoinRequest::Abandon { set: record.set });
        }
        let place = missing
            .and_then(|member| self.addresses.iter().position(|address| self.is_address_of(address, member)));
        Err(match place {
            Some(place) if record.from.is_empty() => MembershipError::FirstSet { missing: place + 1 },
            _ => MembershipError::Unfinished { members: addresses(&record.members) },
        })
    }

    /// The longest quarantine that is left on the endpoints with this record.
    fn longest_quarantine_ms(&self, now: Moment, record: &SetRecord) -> u64 {
        let members = self.replies().filter(|(_, reply)| is_in(reply, record.set));
        let longest = members.map(|(place, _)| self.endpoints[place].quarantined_until.ns_since(now)).max();
        longest.unwrap_or_default().div_ceil(NS_PER_MS)
    }

    /// Whether another endpoint answers at this member's address. The member has then lost its data, and
    /// never gets this id back.
    fn is_replaced(&self, member: &Member) -> bool {
        let mut replies = self.replies();
        replies
            .any(|(place, reply)| reply.id != member.id && self.is_address_of(&self.addresses[place], member))
    }

    /// The set of the other endpoints. If they have several, the one that votes.
    pub(super) fn set_of_others(&self, endpoint: EndpointId) -> Option<&SetRecord> {
        let others = || {
            let other = |(place, _): &(usize, &JoinReply)| *place != endpoint.index();
            self.replies().filter(other).filter_map(|(_, reply)| reply.record.as_ref())
        };
        // Any one record may have missed the replacement of a member.
        self.set
            .as_ref()
            .filter(|set| others().any(|record| record.set == set.set))
            .or_else(|| others().next())
    }

    /// Finds the place of an endpoint without a set, when others have one. It has not accepted a first set
    /// yet, or it lost its data.
    pub(super) fn place_in(
        &self,
        now: Moment,
        endpoint: EndpointId,
        id: MemberId,
        record: &SetRecord,
    ) -> Result<JoinRequest, MembershipError> {
        if record.members.iter().any(|member| member.id == id) {
            return self.accept(id, record.clone());
        }
        let address = &self.addresses[endpoint.index()];
        let twin = |member: &Member| self.replies().find(|(_, reply)| reply.id == member.id);
        let mut lost = self.members_at(address, record).peekable();
        let first = lost.peek().copied();
        let Some(member) = lost.find(|member| twin(member).is_none()) else {
            return Err(match first.and_then(twin) {
                Some((place, _)) => MembershipError::PlaceTaken { place: place + 1 },
                None => MembershipError::NotAMember { members: addresses(&record.members) },
            });
        };
        // A minority may be left over from a move to another set, unless all members are present and agree.
        // Replies from before the loss of data do not count.
        let blank_since = self.known(endpoint).blank_since.unwrap_or_default();
        let intact = self.started_since(blank_since, record);
        let is_elsewhere =
            |other: &Member| other.id != member.id && !self.is_here_or_blank(blank_since, record, other);
        if intact == 0 && record.from.is_empty() && self.started(record) == 0 {
            return Err(MembershipError::NeverStarted { members: addresses(&record.members) });
        }
        let has_majority = intact > record.members.len() / 2;
        if !has_majority && self.started(record) > intact {
            return Err(MembershipError::Unknown); // the others have not been asked again yet
        }
        if !has_majority && !record.members.iter().all(|other| self.lists(other)) {
            return Err(MembershipError::Unlisted { members: addresses(&record.members) });
        }
        if intact == 0 || !has_majority && record.members.iter().any(is_elsewhere) {
            return Err(MembershipError::MajorityLost { intact, members: record.members.len() });
        }
        if !has_majority && self.needs_operator_for(record) {
            let (members, remedy) = (record.members.len(), self.move_command());
            return Err(MembershipError::MajorityEmpty { intact, members, remedy });
        }
        // The set may still wait for the leases of an earlier one. A minority may have missed a later one.
        let wait_ms = has_majority.then(|| self.longest_quarantine_ms(now, record));
        Ok(JoinRequest::Return { now: id, id: member.id, record: record.clone(), wait_ms })
    }

    /// Whether only an operator may replace most members of this set. A cluster gives each slot to one primary by itself.
    pub(super) fn needs_operator_for(&self, record: &SetRecord) -> bool {
        self.needs_operator && !record.is_in_cluster() && self.listed_in.is_none()
    }

    /// Whether this member reports that it votes in the set, or that it lost its data too. Only replies to
    /// requests sent at or after `since` count.
    fn is_here_or_blank(&self, since: Moment, record: &SetRecord, member: &Member) -> bool {
        self.addresses.iter().zip(&self.endpoints).any(|(address, known)| {
            let Some(reply) = known.reply.as_ref().filter(|_| known.asked_at >= since) else { return false };
            let votes = reply.id == member.id && reply.voter.is_some() && is_in(reply, record.set);
            let is_place = || self.members_at(address, record).any(|here| here.id == member.id);
            votes || reply.record.is_none() && is_place()
        })
    }

    /// Creates a first set from all endpoints of the list, because none of them has a set.
    pub(super) fn first_set(
        &self,
        endpoint: EndpointId,
        id: MemberId,
    ) -> Result<JoinRequest, MembershipError> {
        let (endpoints, failovers) = (self.addresses.len(), self.creates_for_failovers);
        if endpoints.is_multiple_of(2) {
            return Err(MembershipError::Even { endpoints });
        }
        let mut members: Vec<Member> = Vec::with_capacity(endpoints);
        for (place, (address, known)) in self.addresses.iter().zip(&self.endpoints).enumerate() {
            let is_fit = |reply: &&JoinReply| reply.is_named && reply.obstacle(failovers).is_none();
            let Some(reply) = known.reply.as_ref().filter(is_fit) else {
                return Err(MembershipError::FirstSet { missing: place + 1 });
            };
            if let Some(twin) = members.iter().position(|member| member.id == reply.id) {
                if ![place, twin].contains(&endpoint.index()) {
                    return Err(MembershipError::FirstSet { missing: place + 1 });
                }
                let place = if place == endpoint.index() { twin } else { place } + 1;
                return Err(MembershipError::DuplicateServer { place });
            }
            members.push(Member { id: reply.id, address: Arc::clone(address) });
        }
        if let Some(last) = self.sightings.beyond_list() {
            return Err(MembershipError::OutdatedList { members: addresses(&last.members) });
        }
        self.check_database()?;
        let record =
            SetRecord { failovers, ..SetRecord::first(SetId::of(&members), self.ttl_ms_max, members) };
        self.accept(id, record.with_list(self.creates_list.clone()))
    }

    /// Refuses a first set beside one of the same namespace, because its URLs probably lack their database number.
    fn check_database(&self) -> Result<(), MembershipError> {
        let is_wanted =
            self.reader.names_database || self.declares || self.replies().all(|(_, reply)| reply.is_declared);
        let other = self.replies().find_map(|(_, reply)| reply.other_database).filter(|_| !is_wanted);
        other.map_or(Ok(()), |database| Err(MembershipError::OtherDatabase { database }))
    }

    /// Accepts a first set. Members accept in the order of their ids. Otherwise, clients with different lists
    /// could each win one endpoint and wait for the other.
    fn accept(&self, id: MemberId, record: SetRecord) -> Result<JoinRequest, MembershipError> {
        let has_accepted = |member: &Member| {
            self.replies().any(|(_, reply)| reply.id == member.id && is_in(reply, record.set))
        };
        match record.members.iter().find(|member| member.id < id && !has_accepted(member)) {
            None => Ok(JoinRequest::Accept { id, record }),
            Some(first) => {
                let place = self.addresses.iter().position(|address| self.is_address_of(address, first));
                Err(MembershipError::FirstSet { missing: place.unwrap_or_default() + 1 })
            }
        }
    }
}
