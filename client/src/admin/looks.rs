//! Looks at a set, and at the sets that it lists.

use std::sync::Arc;

use futures::future::join_all;
use leasehold_proto::LeaseName;
use leasehold_proto::membership::Membership;
use leasehold_proto::membership::directory::{SetList, set_of};
use leasehold_proto::membership::join::{JoinReply, JoinRequest};

use super::servers::{Seen, Servers, Sets, Timed};
use crate::endpoint::CallError;
use crate::system::clock;

impl Sets {
    /// The set that grants a name.
    pub(super) fn route(&self, name: &LeaseName) -> &Seen {
        set_of(name, &self.listed).unwrap_or(&self.root)
    }

    /// The sets that grant leases.
    pub(super) fn granting(&self) -> &[Seen] {
        if self.listed.is_empty() { std::slice::from_ref(&self.root) } else { &self.listed }
    }
}

impl Servers {
    /// Connects to each set that the endpoints with these replies list. Empty unless they are a directory.
    pub(super) fn listed<'a>(
        &self,
        replies: impl Iterator<Item = &'a Result<JoinReply, CallError>> + Clone,
    ) -> Vec<Self> {
        self.list_in(replies).map(|list| self.of_list(&list)).unwrap_or_default()
    }

    /// The list of sets that the endpoints with these replies have, if they are a directory.
    pub(super) fn list_in<'a>(
        &self,
        replies: impl Iterator<Item = &'a Result<JoinReply, CallError>> + Clone,
    ) -> Option<Arc<SetList>> {
        let membership = self.membership_after(replies.clone().map(|reply| reply.as_ref().ok()));
        // During a move, no set votes.
        let record = membership.set().or_else(|| replies.flatten().find_map(|reply| reply.record.as_ref()));
        record?.list.clone()
    }

    /// Looks at these endpoints, and then at each set that they list.
    pub(super) async fn look_at_sets(self) -> Sets {
        let root = self.look().await;
        Sets {
            listed: join_all(root.servers.listed(root.replies.iter()).into_iter().map(Self::look)).await,
            root,
        }
    }

    pub(super) async fn look(self) -> Seen {
        let looks =
            join_all(self.endpoints.iter().map(|endpoint| self.ask_timed(endpoint, &JoinRequest::Look)))
                .await;
        self.after_looks(looks)
    }

    /// What these looks tell, one at each endpoint.
    pub(super) fn after_looks(self, looks: Vec<Timed>) -> Seen {
        let mut membership = self.membership();
        membership.handle_wall_clock(self.clock.now(), clock::wall_us());
        for (id, (sent, reply, received)) in membership.quorum().ids().zip(&looks) {
            match reply {
                Ok(reply) => membership.handle_join(*sent, *received, id, JoinRequest::Look, reply.clone()),
                Err(_) => membership.handle_down(*received, id),
            }
        }
        Seen { replies: looks.into_iter().map(|(_, reply, _)| reply).collect(), membership, servers: self }
    }

    /// What that client knows after a look at each endpoint. `None` is no reply.
    pub(super) fn membership_after<'a>(
        &self,
        replies: impl Iterator<Item = Option<&'a JoinReply>>,
    ) -> Membership {
        let (mut membership, now) = (self.membership(), self.clock.now());
        for (id, reply) in membership.quorum().ids().zip(replies) {
            if let Some(reply) = reply {
                membership.handle_join(now, now, id, JoinRequest::Look, reply.clone());
            }
        }
        membership
    }
}
