//! Keeps two servers with the same member's data from both voting. This happens with a copied data folder, or
//! when an upgraded server starts before the old one has stopped.
//!
//! Each run of a server is a process with its own id. Clients introduce the processes that they reach to the
//! other members. They count two members' votes together only if each knows the other's process. If two
//! processes apply for one place, the one that clients already reach keeps it: those clients object when they
//! learn of the other. The new process waits until all locks granted with the old one are over.
//!
//! * A new process replaces the old one when every lease granted with the old one has expired. After a restart,
//!   those leases expire within the quarantine.
//! * A client that still reaches the old process objects, and blocks the change. So an upgraded server waits until
//!   the old one has stopped.
//! * A new process at an unknown address may be a copy. It takes over only while all other members answer.

use std::sync::Arc;

use crate::membership::address::is_same;
use crate::membership::join::{
    Introduction, JoinReply, JoinRequest, Member, MemberId, Peer, ProcessId, SetRecord,
};
use crate::membership::{KnownEndpoint, Membership, MembershipError, Next, is_in};
use crate::quorum::{EndpointId, EndpointSet};
use crate::time::{Moment, NS_PER_MS};

/// How far apart the replies of one round may be.
const ROUND_MS: u64 = 1_000;

/// How long to put a process that does not count into quarantine. The request is repeated before this ends.
const HOLD_MS: u64 = 8_000;

/// What an endpoint knows of another member.
struct MemberProcess {
    /// The process that counts as this member.
    process: ProcessId,
    /// The process that will replace it, and when.
    next: Option<(ProcessId, Moment)>,
}

impl MemberProcess {
    fn of(known: &KnownEndpoint, now: Moment, peer: &Peer) -> Self {
        // Allow for a slow clock on the endpoint.
        let at = |left_ms: u64| known.answered_at.plus_ms(left_ms + left_ms.div_ceil(100));
        match peer.next.map(|(next, left_ms)| (next, at(left_ms))) {
            Some((next, at)) if at <= now => Self { process: next, next: None },
            next => Self { process: peer.process, next },
        }
    }
}

impl Membership {
    /// What to ask a member, or its voter text.
    pub(super) fn next_by_peers(
        &self,
        now: Moment,
        endpoint: EndpointId,
        reply: &JoinReply,
        record: &SetRecord,
        voter: &Arc<str>,
    ) -> Result<Next, MembershipError> {
        // Introduce the others even to an endpoint that does not vote itself, because all servers may have restarted.
        let request = self.introductions(now, endpoint, reply, record);
        let is_due = |request: &JoinRequest| self.asked_until(now, endpoint, request).is_none();
        if let Some(request) = request.filter(is_due) {
            return Ok(Next::Join(request));
        }
        Ok(match self.check_process(now, endpoint, reply, record)? {
            None => Next::Votes(Arc::clone(voter)),
            Some(JoinRequest::Look) => Next::Confirm,
            Some(request) => Next::Join(request),
        })
    }

    /// The other members of the set that answer, and what each knows of member `id`.
    fn witnesses(
        &self,
        now: Moment,
        endpoint: EndpointId,
        id: MemberId,
        record: &SetRecord,
    ) -> impl Iterator<Item = (&KnownEndpoint, MemberProcess)> {
        let set = record.set;
        self.endpoints.iter().enumerate().filter_map(move |(place, known)| {
            let reply = known.reply.as_ref().filter(|reply| reply.id != id && is_in(reply, set))?;
            let peer = reply.peers.iter().find(|peer| peer.id == id)?;
            (place != endpoint.index()).then(|| (known, MemberProcess::of(known, now, peer)))
        })
    }

    /// What to ask a voting member first, because the others know a different process in its place.
    fn check_process(
        &self,
        now: Moment,
        endpoint: EndpointId,
        reply: &JoinReply,
        record: &SetRecord,
    ) -> Result<Option<JoinRequest>, MembershipError> {
        let (process, known) = (reply.process, self.known(endpoint));
        let is_replaced = self.is_copy(now, endpoint);
        let is_being_introduced = |witness| self.is_being_introduced(now, witness, reply.id, record);
        if is_replaced && self.is_at_home(endpoint) && self.quorum().ids().any(is_being_introduced) {
            return Err(MembershipError::Unknown);
        }
        let mut wanted_until = Moment::default();
        for (witness, member) in self.witnesses(now, endpoint, reply.id, record) {
            match member {
                // Another client reached a different process. Check whether this one still answers.
                MemberProcess { process: counted, next: Some(_) } if counted == process => {
                    if known.asked_at < witness.answered_at {
                        return Ok(Some(JoinRequest::Look));
                    }
                    // Wait until the witness has learned that.
                    return Err(MembershipError::Unknown);
                }
                // A witness that does not vote until then cannot vote together with this process before. It may have
                // restarted with old data, and know only processes that are gone.
                MemberProcess { next: Some((next, at)), .. }
                    if next == process && witness.held_until < at =>
                {
                    wanted_until = wanted_until.max(at);
                }
                MemberProcess { .. } => {}
            }
        }
        if is_replaced && known.held_until < now.plus_ms(HOLD_MS / 2) {
            // The quarantine tells operators and scripts that wait for the server why it is not ready.
            wanted_until = wanted_until.max(now.plus_ms(HOLD_MS));
        }
        let is_wanted = now < wanted_until && known.held_until < wanted_until;
        // For a short time, it is enough that this client waits.
        if is_wanted && wanted_until > now.plus_ms(ROUND_MS) && self.can_spare(now, endpoint, record) {
            let left_ms = wanted_until.ns_since(now).div_ceil(NS_PER_MS);
            let quarantine_ms = u32::try_from(left_ms).unwrap_or(u32::MAX);
            return Ok(Some(JoinRequest::Hold { process, quarantine_ms }));
        }
        match self.copy_error(now, endpoint) {
            Some(error) => Err(error),
            None if is_wanted => Err(MembershipError::Unknown),
            None => Ok(None),
        }
    }

    /// The error if another member counts a different process in place of this one.
    #[must_use]
    pub fn copy_error(&self, now: Moment, endpoint: EndpointId) -> Option<MembershipError> {
        self.rival_error(now, endpoint).filter(|_| self.is_copy(now, endpoint))
    }

    /// The same, also while one process is about to replace the other. A client of the old server may prevent that for ever.
    #[must_use]
    pub fn rival_error(&self, now: Moment, endpoint: EndpointId) -> Option<MembershipError> {
        let reply = self.reply(endpoint)?;
        let (process, record) = (reply.process, reply.record.as_ref()?);
        self.witnesses(now, endpoint, reply.id, record).find(|(_, member)| member.process != process)?;
        let own = record.members.iter().find(|member| member.id == reply.id);
        let original = own.map_or_else(|| "-".into(), |own| Arc::clone(&own.address));
        Some(if self.is_at_home(endpoint) || self.all_answer(record) {
            MembershipError::Copy { original }
        } else {
            MembershipError::UnknownAddress { original }
        })
    }

    /// Whether a majority votes without this endpoint, and without others that the witnesses do not know yet. If not,
    /// a quarantine would stop clients that have worked with these processes all along. Only this client waits then.
    fn can_spare(&self, now: Moment, endpoint: EndpointId, record: &SetRecord) -> bool {
        let is_known = |id: EndpointId, reply: &JoinReply| {
            self.witnesses(now, id, reply.id, record)
                .all(|(_, member)| member.next.is_none_or(|(next, _)| reply.process != next))
        };
        let votes = |id: &EndpointId| {
            let known = self.known(*id);
            let reply =
                known.reply.as_ref().filter(|reply| reply.voter.is_some() && is_in(reply, record.set));
            *id != endpoint && known.held_until <= now && reply.is_some_and(|reply| is_known(*id, reply))
        };
        self.quorum().ids().filter(votes).count() > record.members.len() / 2
    }

    /// Whether another member counts a different process in place of this one.
    pub(in crate::membership) fn is_copy(&self, now: Moment, endpoint: EndpointId) -> bool {
        let reply = self.reply(endpoint);
        let Some((id, process, record)) =
            reply.and_then(|reply| Some((reply.id, reply.process, reply.record.as_ref()?)))
        else {
            return false;
        };
        self.witnesses(now, endpoint, id, record).any(|(_, member)| {
            member.process != process && member.next.is_none_or(|(next, _)| next != process)
        })
    }

    /// The processes of other members that this endpoint must know before its votes count together with
    /// theirs.
    fn introductions(
        &self,
        now: Moment,
        endpoint: EndpointId,
        reply: &JoinReply,
        record: &SetRecord,
    ) -> Option<JoinRequest> {
        let known = self.known(endpoint);
        let all_answer = self.all_answer(record);
        let introduce = |(place, other): (usize, &JoinReply)| {
            let member =
                record.members.iter().find(|member| member.id == other.id && member.id != reply.id)?;
            let process = (other.voter.is_some() && is_in(other, record.set)).then_some(other.process)?;
            let address = &self.addresses[place];
            let peer = reply.peers.iter().find(|peer| peer.id == other.id);
            let is_written = is_same(address, &member.address)
                || peer.is_some_and(|peer| peer.addresses.iter().any(|known| is_same(known, address)));
            // An endpoint records an address only with the process that it counts as the member.
            let address = Some(Arc::clone(address)).filter(|_| !is_written);
            let is_new_address = address.is_some();
            let introduction = |address| Some(Introduction { id: other.id, process, address });
            // While a member is missing, a server at an unknown address may be a copy.
            let may_apply = || {
                EndpointId::from_index(place).is_some_and(|other_endpoint| {
                    (all_answer || self.is_at_home(other_endpoint))
                        && self.misplaced(now, other_endpoint, other, record).is_none()
                })
            };
            match peer.map(|peer| MemberProcess::of(known, now, peer)) {
                None => introduction(address).filter(|_| may_apply()),
                Some(MemberProcess { process: counted, next }) if counted == process => {
                    let answers = self.endpoints[place].asked_at >= known.answered_at;
                    introduction(address).filter(|_| next.is_some() && answers || is_new_address)
                }
                Some(MemberProcess { next: Some((next, _)), .. }) if next == process => None,
                // The process may be gone. It would displace its successor for a whole TTL, so ask it first.
                Some(_) if self.endpoints[place].asked_at < known.changed_at => None,
                Some(_) => introduction(None).filter(|_| may_apply() && !self.has_twin(place, other)),
            }
        };
        let processes: Vec<Introduction> = self.replies().filter_map(introduce).collect();
        (!processes.is_empty()).then_some(JoinRequest::Introduce { set: record.set, processes })
    }

    /// Whether every member of the set answers.
    fn all_answer(&self, record: &SetRecord) -> bool {
        let answers = |member: &Member| {
            self.replies().any(|(_, other)| other.id == member.id && is_in(other, record.set))
        };
        record.members.iter().all(answers)
    }

    /// Whether another endpoint in the list answers as the same member, at that member's address.
    fn has_twin(&self, place: usize, reply: &JoinReply) -> bool {
        let is_twin = |(other_place, other): (usize, &JoinReply)| {
            let is_home = EndpointId::from_index(other_place).is_some_and(|other| self.is_at_home(other));
            other_place != place && other.id == reply.id && other.process != reply.process && is_home
        };
        self.replies().any(is_twin)
    }

    /// Whether this process is about to be introduced to `witness`, which may accept it.
    fn is_being_introduced(
        &self,
        now: Moment,
        witness: EndpointId,
        id: MemberId,
        record: &SetRecord,
    ) -> bool {
        let Some(reply) = self.reply(witness) else { return false };
        if self.duplicate_of(now, witness, reply.id).or_else(|| self.clock_error(witness)).is_some() {
            return false;
        }
        let request = self.introductions(now, witness, reply, record);
        let request = request.filter(|request| self.asked_until(now, witness, request).is_none());
        matches!(request, Some(JoinRequest::Introduce { processes, .. }) if processes.iter().any(|process| process.id == id))
    }

    /// Detects a server that has another member's data because it was that member's replica. It leaves, and
    /// then gets its own place back.
    pub(in crate::membership) fn misplaced(
        &self,
        now: Moment,
        endpoint: EndpointId,
        reply: &JoinReply,
        record: &SetRecord,
    ) -> Option<JoinRequest> {
        let process = reply.process;
        let address = &self.addresses[endpoint.index()];
        let (copied, others): (Vec<&Member>, Vec<&Member>) =
            record.members.iter().partition(|member| member.id == reply.id);
        let copied = copied.first()?;
        let home = others.into_iter().find(|member| self.is_address_of(address, member))?;
        let is_home_taken = self.replies().any(|(_, other)| other.id == home.id);
        // The original answers at its own address, even if it has lost its data.
        let is_original = |(place, other): (usize, &JoinReply)| {
            let is_other = other.id == copied.id && other.process != reply.process || other.record.is_none();
            place != endpoint.index() && is_other && self.is_address_of(&self.addresses[place], copied)
        };
        let mut witnesses = self.witnesses(now, endpoint, reply.id, record);
        let has_copy = !self.is_address_of(address, copied)
            && !is_home_taken
            && self.replies().any(is_original)
            && !witnesses.any(|(_, member)| member.process == process);
        has_copy.then_some(JoinRequest::Leave { process })
    }

    /// The endpoints whose votes in a pending round may be those of a process that this endpoint does not
    /// count.
    pub(super) fn contradicted_by_peers(&self, now: Moment, endpoint: EndpointId) -> EndpointSet {
        let known = self.known(endpoint);
        let Some(reply) = &known.reply else { return EndpointSet::EMPTY };
        let contradicted = self.voters.iter().filter(|voter| {
            let peer = reply.peers.iter().find(|peer| peer.id == voter.id);
            let Some(member) = peer.map(|peer| MemberProcess::of(known, now, peer)) else { return false };
            let is_recent = voter.departure.is_none_or(|at| now < at.plus_ms(ROUND_MS));
            match member.next {
                None => is_recent && member.process != voter.process,
                // The replacement does not count yet.
                Some((next, _)) => voter.departure.is_none() && next != voter.process,
            }
        });
        contradicted.map(|voter| voter.endpoint).collect()
    }
}
