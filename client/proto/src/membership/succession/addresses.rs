//! What its address says about a process. A copy of a server's data looks like that server after a restart, and an old server
//! keeps its connections when its name leads elsewhere. Either could form a second set with others of its kind.
//!
//! * **A new process at an unknown address enters only beside all other members,** of which none may be such a process too.
//!   So it never enters a set of one. Members learn further addresses only while a majority agrees.
//! * **A client dials again before it proposes a process that another member has given up.** So it follows a name that has changed.

use std::sync::Arc;

use super::agreement::Confirmed;
use crate::membership::Membership;
use crate::membership::address::{is_found, is_same};
use crate::membership::join::{JoinReply, JoinRequest, ProcessId, SetRecord};
use crate::quorum::EndpointId;
use crate::time::Moment;

/// Whether an endpoint's address may lead to another server than its connection does.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::membership) struct Redial {
    /// The last process that was found to be given up, and the latest epoch of the rosters without it.
    given_up: Option<(ProcessId, u32)>,
    /// Whether the connection is older than that news.
    is_wanted: bool,
}

impl Membership {
    /// Whether an endpoint runs a process that has never had its member's place, at an address that its record does not know.
    #[must_use]
    pub fn may_be_copy(&self, endpoint: EndpointId) -> bool {
        let has_entered = |reply: &JoinReply| {
            let confirmed = reply.roster.as_ref().filter(|own| own.is_confirmed);
            confirmed.and_then(|own| own.roster.entry_of(reply.process)).is_some_and(|own| own.since > 0)
        };
        // A record that has learned no address cannot tell which spellings are in use.
        let is_new = |reply: &JoinReply| !(reply.has_counted || reply.home.is_empty() || has_entered(reply));
        self.reply(endpoint).is_some_and(is_new)
            && !is_found(&self.addresses[endpoint.index()])
            && !self.is_at_home(endpoint)
    }

    /// Whether only an operator can give this endpoint its place, because no other member can vouch for it.
    pub(super) fn is_among_copies(&self, endpoint: EndpointId, record: &SetRecord) -> bool {
        let id = self.reply(endpoint).map(|reply| reply.id);
        let mut others = self.present(record).filter(|other| Some(other.reply.id) != id);
        self.may_be_copy(endpoint)
            && (record.members.len() == 1 || others.any(|other| self.may_be_copy(other.endpoint)))
    }

    /// The request that tells a member how this client reaches it, or another one. A server that loses its data is known only
    /// by the address that the others have.
    pub(super) fn unknown_address(&self, endpoint: EndpointId, reply: &JoinReply) -> Option<JoinRequest> {
        let record = reply.record.as_ref().filter(|_| self.undisputed().contains(endpoint))?;
        let locate = |one: EndpointId| {
            let JoinReply { id, process, .. } = *self.reply(one)?;
            Some(JoinRequest::Locate { id, process, address: Arc::clone(&self.addresses[one.index()]) })
        };
        let is_unknown = |&other: &EndpointId| {
            let Some(id) = self.reply(other).map(|theirs| theirs.id) else { return false };
            let learned = reply.peers.iter().filter(|peer| peer.id == id).flat_map(|peer| &peer.addresses);
            let recorded = record.place_of(id).map(|at| &record.members[at].address);
            recorded.is_some()
                && !learned.chain(recorded).any(|known| is_same(known, &self.addresses[other.index()]))
        };
        let peer =
            self.undisputed().iter().filter(|&other| other != endpoint && !record.failovers).find(is_unknown);
        let is_vouched = self.undisputed().len() as usize > record.members.len() / 2;
        let is_news = reply.home.is_empty() || !self.is_at_home(endpoint);
        peer.or_else(|| (is_vouched && is_news).then_some(endpoint)).and_then(locate)
    }

    /// Notes the processes outside this group that have been given up. Each later roster is a reason to dial once more, because
    /// the last dial may have got an outdated answer from the name service.
    pub(super) fn follow_given_up(&mut self, group: &[Confirmed]) {
        let Some(record) = self.set.as_ref().filter(|_| self.redials) else { return };
        let news = |endpoint: EndpointId| {
            let reply =
                self.reply(endpoint).filter(|reply| reply.has_counted || self.is_barred(reply.process))?;
            let member = record.place_of(reply.id)?;
            let against = self.present(record).filter(|other| {
                other.member != member
                    && (other.disputes(member, reply.process) || other.reply.barred.contains(&reply.process))
            });
            Some((reply.process, against.filter_map(|other| Some(other.roster()?.epoch)).max()?))
        };
        let all = Vec::from_iter(self.quorum().ids().map(|endpoint| (endpoint, news(endpoint))));
        for (endpoint, news) in all {
            let redial = &mut self.endpoints[endpoint.index()].redial;
            let is_later = |&(process, epoch): &(ProcessId, u32)| {
                redial.given_up.is_none_or(|(last, last_epoch)| last != process || last_epoch < epoch)
            };
            if group.iter().any(|kept| kept.endpoint == endpoint) {
                redial.is_wanted = false;
            } else if let Some(news) = news.filter(is_later) {
                *redial = Redial { given_up: Some(news), is_wanted: true };
            }
        }
    }

    /// Whether the endpoint's connection must be replaced, because another member has given up its process.
    #[must_use]
    pub fn wants_redial(&self, endpoint: EndpointId) -> bool {
        self.known(endpoint).redial.is_wanted
    }

    /// Handles a new connection. The address may lead to another server now.
    pub fn handle_dial(&mut self, now: Moment, endpoint: EndpointId) {
        self.endpoints[endpoint.index()].redial.is_wanted = false;
        self.forget(now, endpoint);
    }
}
