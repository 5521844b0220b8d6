//! Finds servers whose record is not that of their place. Each leaves its set, and then gets its place like an empty server.
//!
//! **A replica with an earlier record** has missed a move, or a new set after a loss of all data. It leaves that
//! set for one that lists its address, and in which a majority has started. That majority may consist of such
//! replicas too, and must not draw a member away from a set with other addresses. So it must name the replica's set
//! as replaced, be confirmed, or have the same addresses. Only the first of these moves a confirmed process, such
//! as an old primary that returns.

use crate::membership::Membership;
use crate::membership::join::{JoinReply, JoinRequest, Member, SetRecord};
use crate::quorum::EndpointId;

impl Membership {
    /// Detects a process whose record is that of an earlier set: a replica that lagged, or an old primary.
    ///
    /// The majority itself may consist of such replicas. It must not draw a member away from a set with other addresses,
    /// which would keep granting beside it. So it must name the process's set as replaced. For an unconfirmed process, it
    /// is enough that the majority is confirmed, or has the same addresses.
    pub(in crate::membership) fn outdated(
        &self,
        endpoint: EndpointId,
        reply: &JoinReply,
    ) -> Option<JoinRequest> {
        let (own, present) = (reply.record.as_ref()?, self.set.as_ref().filter(|set| set.failovers)?);
        // An ordinary set confirms no primary.
        let is_unconfirmed =
            !own.failovers || reply.roster.as_ref().is_none_or(|accepted| !accepted.is_confirmed);
        let may_be_behind = own.set != present.set && !own.from.contains(&present.set);
        if !(may_be_behind && reply.is_named) {
            return None;
        }
        let is_majority = |count: usize| count > present.members.len() / 2;
        let is_harmless =
            is_majority(self.undisputed().len() as usize) || own.failovers && own.has_addresses_of(present);
        let is_trusted = present.from.contains(&own.set) || is_unconfirmed && is_harmless;
        // Replies from before the process appeared may name a set that is gone.
        let may_leave = is_trusted
            && is_majority(self.started_since(self.known(endpoint).changed_at, present))
            && self.members_at(&self.addresses[endpoint.index()], present).next().is_some();
        may_leave.then_some(JoinRequest::Leave { process: reply.process })
    }

    /// Detects a server that has another member's data because it was that member's replica. It leaves, and
    /// then gets its own place back.
    pub(in crate::membership) fn misplaced(
        &self,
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
        let counts_it = |(_, other): (usize, &JoinReply)| {
            other.id != reply.id
                && other.roster.as_ref().is_some_and(|own| own.roster.entry_of(process).is_some())
        };
        let has_copy = !self.is_address_of(address, copied)
            && !is_home_taken
            && self.replies().any(is_original)
            && !self.replies().any(counts_it);
        has_copy.then_some(JoinRequest::Leave { process })
    }

    /// Forgets the last reply of a replaced server that is down. It cannot be told to leave, and would keep its place for ever.
    pub(super) fn forget_replaced(&mut self) {
        let Some(present) = &self.set else { return };
        for known in self.endpoints.iter_mut().filter(|known| known.is_down) {
            known.reply.take_if(|reply| {
                let own = reply.record.as_ref().filter(|own| own.set == present.set);
                own.is_some_and(|own| own.generation_of(reply.id) < present.generation_of(reply.id))
            });
        }
    }

    /// Detects a record that has missed the replacement of a member. The replaced member itself leaves at that news.
    pub(in crate::membership) fn missed_replacement(&self, reply: &JoinReply) -> Option<JoinRequest> {
        let (present, own) = (self.set.as_ref()?, reply.record.as_ref().filter(|_| reply.voter.is_some())?);
        let (member, generation) = present.replacement_beyond(own)?;
        Some(JoinRequest::Replace { set: present.set, member: member.clone(), generation })
    }
}
