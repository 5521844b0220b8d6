//! Decides which process votes as a member, when several servers have had its data. The kind of set selects the rule.
//!
//! | rule | set | a new process votes when | why not the other rule |
//! |---|---|---|---|
//! | `peers` | ordinary | each member that is asked has given up the old one | rosters replace no member while another is down |
//! | `rosters` | for failovers | all members have accepted a roster that names it | with peers, two members may keep different primaries of the third |

mod peers;
mod rosters;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::rosters::Rosters;
use super::join::{JoinReply, JoinRequest, SetRecord};
use super::{Membership, MembershipError, Next, is_in};
use crate::quorum::{EndpointId, EndpointSet};
use crate::time::Moment;

/// The rule of the set whose votes count, and what the client has concluded by it.
#[derive(Clone, Debug, Default)]
pub(super) enum Succession {
    /// The latest replies hold all that this rule needs.
    #[default]
    Peers,
    Rosters(Rosters),
}

impl Succession {
    /// Whether the other members count this endpoint's process, so that no Sentinel needs to name it.
    pub(super) const fn vouches_for(&self, endpoint: EndpointId) -> bool {
        match self {
            Self::Peers => false,
            Self::Rosters(rosters) => rosters.agreeing.contains(endpoint),
        }
    }
}

impl Membership {
    /// Draws conclusions after an endpoint's reply has arrived, or was forgotten.
    pub(super) fn follow_succession(&mut self, now: Moment, endpoint: EndpointId) {
        let mut rosters = match std::mem::take(&mut self.succession) {
            Succession::Peers => Rosters::default(),
            Succession::Rosters(rosters) => rosters,
        };
        if let Some(record) = self.set.as_ref().filter(|set| set.failovers) {
            self.follow_rosters(&mut rosters, now, endpoint, record);
            self.succession = Succession::Rosters(rosters);
        }
    }

    /// What to ask a member of the set whose votes count, or its voter text.
    pub(super) fn next_of_member(
        &self,
        now: Moment,
        endpoint: EndpointId,
        reply: &JoinReply,
        record: &SetRecord,
        voter: &Arc<str>,
    ) -> Result<Next, MembershipError> {
        match &self.succession {
            Succession::Peers => self.next_by_peers(now, endpoint, reply, record, voter),
            Succession::Rosters(rosters) => self.next_by_rosters(rosters, now, endpoint, reply, voter),
        }
    }

    /// The request that makes a promoted replica leave an earlier set, so that it gets its place in the present one.
    pub(super) fn outdated(&self, endpoint: EndpointId, reply: &JoinReply) -> Option<JoinRequest> {
        match &self.succession {
            Succession::Peers => None,
            Succession::Rosters(rosters) => self.outdated_by_rosters(rosters, endpoint, reply),
        }
    }

    /// The endpoints whose votes in a pending round may be those of a process that this endpoint does not count. Call
    /// this after each of its replies to a [`JoinRequest`].
    #[must_use]
    pub fn contradicted_by(&self, now: Moment, endpoint: EndpointId) -> EndpointSet {
        match &self.succession {
            Succession::Peers => self.contradicted_by_peers(now, endpoint),
            Succession::Rosters(rosters) => rosters.contradicted,
        }
    }

    /// The members whose processes count each other, one endpoint for each. If they are a majority, every round that
    /// succeeds has a vote of one of these processes, until a successor's quarantine has ended. Any other endpoint may be a
    /// second server of its member, which some clients do not reach.
    #[must_use]
    pub fn undisputed(&self, now: Moment) -> EndpointSet {
        if let Succession::Rosters(rosters) = &self.succession {
            return rosters.agreeing;
        }
        let member_of = |endpoint| {
            let (reply, set) = (self.reply(endpoint)?, self.set.as_ref()?);
            let votes = is_in(reply, set.set) && reply.voter.is_some();
            (votes && self.rival_error(now, endpoint).is_none()).then_some((reply.id, endpoint))
        };
        self.quorum().ids().filter_map(member_of).collect::<BTreeMap<_, _>>().into_values().collect()
    }

    /// The error if the other members of a set for failovers do not count this endpoint's process.
    #[must_use]
    pub fn roster_error(&self, endpoint: EndpointId) -> Option<MembershipError> {
        match &self.succession {
            Succession::Peers => None,
            Succession::Rosters(rosters) => self.error_by_rosters(rosters, endpoint),
        }
    }
}
