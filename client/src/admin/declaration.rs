//! Declares servers new, and makes their first set. The rules are in [`leasehold_proto::membership::first_set`].

use futures::future::{join_all, try_join_all};
use leasehold_proto::membership::directory::SetList;
use leasehold_proto::membership::first_set::Goal;
use leasehold_proto::membership::join::{JoinRequest, SetId};

use super::operator::Effect;
use super::servers::Servers;
use super::{AdminError, Failure, Operator};
use crate::config::ClientBuilder;

/// Declares that these servers have never voted, and creates their set. Clients then get their first lease at
/// once instead of after a quarantine. The set has the same options as from [`create_set`](super::create_set).
///
/// Only use this in tests, for servers that are really new. If a set has lost its data, its leases may still be held.
///
/// A server that was promoted from a replica is never new. The set is made all the same, but waits 31 s, which is logged.
///
/// # Errors
/// [`AdminError`] unless every endpoint answers, none belongs to a set, and no running client has known a set there. The error
/// names any server that may remain declared.
pub async fn declare_new(builder: ClientBuilder) -> Result<(), AdminError> {
    Operator::LOG.declare_new(&builder).await.map(drop).map_err(Failure::logged)
}

impl Operator {
    /// See [`declare_new`]. Returns whether every set grants leases at once.
    pub async fn declare_new(self, builder: &ClientBuilder) -> Result<bool, Failure> {
        let (servers, sets) = (Servers::connect(builder)?, builder.sets);
        let mut command = servers.first_set(Goal::Declare, sets != 1);
        servers.drive(&mut command).await?;
        servers.check_never_spread(sets, self.tell).await?;
        let list = servers.choose_list(sets).await?;
        let listed: Vec<Servers> = list.iter().flat_map(|list| servers.of_list(list)).collect();
        try_join_all(listed.iter().map(async |set| set.drive(&mut set.first_set(Goal::Declare, true)).await))
            .await?;

        // First, or a running client would start them in quarantine. They have a random namespace, so nothing but this
        // directory can use their declarations.
        try_join_all(listed.iter().map(|set| set.tell_all(&JoinRequest::DeclareNew))).await?;
        command.handle_checked(servers.clock.now(), list);
        servers.drive(&mut command).await?;
        let created = try_join_all(listed.iter().map(|set| set.create_set(true))).await;
        created.map_err(|failure| Failure { effect: Some(Effect::HasSet), ..failure })?;

        let replies = join_all(listed.iter().chain([&servers]).map(Servers::find_wait)).await;
        let waits: Vec<String> = replies.into_iter().flatten().collect();
        waits.iter().for_each(|wait| (self.tell)(wait));
        Ok(waits.is_empty())
    }
}

impl Servers {
    /// The list of a new directory with this many sets. One set needs none.
    pub(super) async fn choose_list(&self, sets: usize) -> Result<Option<SetList>, AdminError> {
        let tags = if sets == 1 { Vec::new() } else { self.choose_sets(sets).await? };
        Ok(SetList::new(SetId::new(rand::random()), self.ttl_ms_max, tags))
    }

    /// Says how long this set waits although it was declared new, and why. All members share the longest quarantine.
    async fn find_wait(&self) -> Option<String> {
        let replies = self.ask_all(&JoinRequest::Look).await;
        if let [Err(error), others @ ..] = &replies[..]
            && others.iter().all(Result::is_err)
        {
            let error = self.failed(&self.endpoints[0], error);
            return Some(format!("it is not known whether the set grants leases at once: {error}"));
        }
        let waiting = self.endpoints.iter().zip(&replies).filter_map(|(endpoint, reply)| {
            let reply = reply.as_ref().ok()?;
            Some((endpoint.label(), reply.is_promoted, reply.quarantine.as_ref()?))
        });
        let (label, is_promoted, quarantine) =
            waiting.max_by_key(|(.., found)| (!found.is_precaution, found.left_ms))?;
        let cause = if is_promoted { "cannot be declared new" } else { "has voted before" };
        let left_s = quarantine.left_ms.div_ceil(1_000);
        Some(format!(
            "the set grants no lease for {left_s} s, because {label} {cause}: {}",
            quarantine.reason
        ))
    }
}
