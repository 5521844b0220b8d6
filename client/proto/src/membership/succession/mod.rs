//! Decides which process votes as a member, when several have had its place: after a restart, a failover, a replacement, or
//! when its data was copied. Each process has a [roster](super::roster).
//!
//! * `agreement`: whose votes count together. `proposals`: brings a new process into the rosters. `strays`: servers whose
//!   record is not that of their place. `addresses`: copies at other addresses, and old servers whose names lead elsewhere.
//!
//! Exclusion needs three things of a client. It counts votes together only if their processes agree on each other's
//! entries. It confirms a process only after it has seen the other members accept it. And it shortens that process's wait
//! only to a time that they have named since. What it proposes, and when, decides only how soon the process votes.
//!
//! # Rules
//!
//! Without any one of these, the model finds two valid leases.
//!
//! * Two votes count together only if each process has the other in its roster.
//! * A new process votes only after the other members have accepted a roster that names it, and it has then waited for its
//!   predecessors' leases, or [caught up](super::page). The processes that created the set have no predecessors.
//! * A member that was silent meanwhile may have granted leases with a predecessor. Once it answers, the new process counts
//!   only after it has been told to wait for those too.
//! * Rosters are numbered, and a process accepts only later ones. A member never accepts a process that it has
//!   rejected, unless that process enters anew and waits again.
//! * At most one member has two running processes at a time. This is an assumption: no rule can enforce it.
//!
//! Rosters live only in memory. In the data, a lagging replica would bring back a process that the members have
//! rejected.
//!
//! # The two kinds of sets
//!
//! | | ordinary | for failovers |
//! |---|---|---|
//! | who must accept a new process | a majority, so that the set recovers while a member is dead; all, if its address is unknown | all, because an old primary often keeps running |
//! | its wait begins | when its restart is noticed | when it is confirmed |
//! | and lasts at least | for the set's TTL after each other member's last vote before that accepted it | until the others' locks and quarantines have ended, and for 5 s |
//! | a process that was given up for another | is barred until it restarts | may enter anew, as after a fail-back |
//!
//! In a set for failovers, only a confirmed process reports when its votes end, because an unconfirmed one's predecessor may still
//! vote. Without that time from every member, the new process waits 31 s, whatever TTL its record names. A reported time depends on the
//! reporting member's clock. If that clock has jumped forward, and clients notice only later, the new process may vote too early.

mod addresses;
mod agreement;
mod proposals;
mod strays;

use std::sync::Arc;

pub(super) use self::addresses::Redial;
use self::agreement::Agreement;
use self::proposals::Progress;
use super::join::{JoinReply, Member, SetRecord};
use super::{Membership, MembershipError, Next, is_in};
use crate::quorum::{EndpointId, EndpointSet};
use crate::time::Moment;

/// How long a change of the roster may take before it is a problem. It needs a few round trips to each member.
const CHANGE_MS: u64 = 2_000;

/// What a client has concluded from the rosters in the latest replies.
#[derive(Clone, Debug, Default)]
pub(super) struct Succession {
    agreement: Agreement,
    progress: Progress,
    /// Since when some member that answers does not agree with the others.
    incomplete_since: Option<Moment>,
}

impl Membership {
    /// Draws conclusions after an endpoint's reply has arrived, or was forgotten.
    pub(super) fn follow_succession(&mut self, now: Moment, endpoint: EndpointId) {
        self.forget_replaced();
        let Some(record) = &self.set else { return };
        let group = self.largest_group(record);
        self.follow_given_up(&group);
        let Some(record) = &self.set else { return };
        let progress = self.progress(&self.succession.progress, now, record, &group);
        let is_incomplete = self.present(record).count() > group.len();
        let Succession { agreement, incomplete_since, .. } = &mut self.succession;
        agreement.follow(now, endpoint, &group);
        *incomplete_since = incomplete_since.or(Some(now)).filter(|_| is_incomplete);
        self.succession.progress = progress;
    }

    /// What to ask a member of the set whose votes count, or its voter text.
    pub(super) fn next_of_member(
        &self,
        now: Moment,
        endpoint: EndpointId,
        reply: &JoinReply,
        voter: &Arc<str>,
    ) -> Result<Next, MembershipError> {
        let Succession { agreement, progress, incomplete_since } = &self.succession;
        if progress.awaits_look(self.known(endpoint).asked_at) {
            return Ok(Next::Confirm);
        }
        let request = progress.request_for(reply).or_else(|| self.unknown_address(endpoint, reply));
        if let Some(request) = request.filter(|request| self.asked_until(now, endpoint, request).is_none()) {
            return Ok(Next::Join(request));
        }
        match self.roster_error(endpoint) {
            Some(
                MembershipError::Unconfirmed { .. }
                | MembershipError::UnknownAddress { .. }
                | MembershipError::TwoRecords,
            ) if incomplete_since.is_some_and(|since| now < since.plus_ms(CHANGE_MS)) => {
                Err(MembershipError::Unknown)
            }
            Some(error) => Err(error),
            None if agreement.voting.contains(endpoint) => Ok(Next::Votes(Arc::clone(voter))),
            None => Ok(Next::Confirm),
        }
    }

    /// The endpoints whose votes in a pending round may be those of a process that the endpoint does not count, whose reply
    /// to a request to join was handled last. Each is reported once.
    #[must_use]
    pub const fn contradicted(&self) -> EndpointSet {
        self.succession.agreement.contradicted
    }

    /// The members whose processes count each other, one endpoint for each. If they are a majority, every round that
    /// succeeds has a vote of one of these processes, or of a successor that has caught up from them or waited. Any other
    /// endpoint may be a second server of its member, which some clients do not reach.
    #[must_use]
    pub const fn undisputed(&self) -> EndpointSet {
        self.succession.agreement.agreeing
    }

    /// The error if the other members do not count this endpoint's process.
    #[must_use]
    pub fn roster_error(&self, endpoint: EndpointId) -> Option<MembershipError> {
        let record = self.set.as_ref().filter(|_| !self.undisputed().contains(endpoint))?;
        let own = self.reply(endpoint).and_then(|reply| Some((reply, record.place_of(reply.id)?)));
        if let Some((reply, place)) = own.filter(|(reply, _)| is_in(reply, record.set)) {
            let original = Arc::clone(&record.members[place].address);
            if self.is_barred(reply.process) {
                return Some(MembershipError::Copy { original });
            }
            if self.is_among_copies(endpoint, record) {
                return Some(self.copies_error(original, record));
            }
            if !record.failovers && !self.is_at_home(endpoint) && self.succession.progress.missing().is_some()
            {
                return Some(MembershipError::UnknownAddress { original });
            }
        }
        Some(self.unconfirmed(record))
    }

    fn unconfirmed(&self, record: &SetRecord) -> MembershipError {
        let missing = self.succession.progress.missing().and_then(|member| record.members.get(member));
        let has_other_record = |member: &Member| {
            self.replies().any(|(place, reply)| {
                let is_other = reply.voter.is_some() && !is_in(reply, record.set);
                is_other && self.is_address_of(&self.addresses[place], member)
            })
        };
        match missing {
            Some(member) if record.failovers && has_other_record(member) => MembershipError::TwoRecords,
            _ => MembershipError::Unconfirmed { missing: missing.map(|member| Arc::clone(&member.address)) },
        }
    }
}
