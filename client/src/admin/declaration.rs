//! Declares servers new, and makes their first set.
//!
//! A declared server without a set would grant at once wherever it is used later. So these commands check everything before
//! they declare, and withdraw each declaration that has not led to a set.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use leasehold_proto::Quorum;
use leasehold_proto::membership::NextStep;
use leasehold_proto::membership::address::is_same;
use leasehold_proto::membership::directory::SetList;
use leasehold_proto::membership::join::{JoinReply, JoinRequest, Member, SetId};

use super::operator::Effect;
use super::servers::{Servers, addresses};
use super::{AdminError, Failure, Operator};
use crate::config::ClientBuilder;
use crate::endpoint::{AdminEndpoint, CallError};
use crate::error::{ConfigError, ConnectError, EndpointReason, EndpointReasons};

/// Declares that these servers have never voted, and creates their set. Clients then get their first lease at
/// once instead of after a quarantine.
///
/// Only use this for servers that are really new. If a set has lost its data, its leases may still be held.
///
/// A server that was promoted from a replica is never new. The set is made all the same, but waits 31 s, which is logged.
///
/// # Errors
/// [`AdminError`] unless every endpoint answers and none belongs to a set. The error names any server that may remain declared.
pub async fn declare_new(builder: ClientBuilder) -> Result<(), AdminError> {
    declare_new_sets(builder, 1).await
}

/// Like [`declare_new`], but the set is [made for failovers](super::set_failovers).
///
/// # Errors
/// [`AdminError`] unless every endpoint answers and none belongs to a set.
pub async fn declare_new_for_failovers(builder: ClientBuilder) -> Result<(), AdminError> {
    Operator::LOG.declare_new(builder, true, 1).await.map(drop).map_err(Failure::logged)
}

/// Like [`declare_new`], but [spreads](super::spread()) the names over this many sets from the start.
///
/// # Errors
/// [`AdminError`], as from both.
pub async fn declare_new_sets(builder: ClientBuilder, sets: usize) -> Result<(), AdminError> {
    Operator::LOG.declare_new(builder, false, sets).await.map(drop).map_err(Failure::logged)
}

/// Like [`declare_new`], but also for servers on which a client has already created a set that is waiting for its
/// first quarantine to end. Returns the set's longest TTL, which that client has chosen.
///
/// Servers that all lost their data look the same. Their leases may still be held, and would be granted again.
///
/// # Errors
/// [`AdminError`] unless every endpoint answers, none was promoted, and none has a trace of an earlier vote or set.
pub async fn force_new(builder: ClientBuilder) -> Result<Duration, AdminError> {
    Operator::LOG.force_new(builder).await.map_err(Failure::logged)
}

impl Operator {
    /// [`declare_new`] and its variants. Returns whether every set grants leases at once.
    pub async fn declare_new(
        self,
        builder: ClientBuilder,
        failovers: bool,
        sets: usize,
    ) -> Result<bool, Failure> {
        let servers = Servers::connect(&builder)?;
        servers.check_blank().await?;
        servers.check_never_spread(sets).await?;
        let tags = if sets == 1 { Vec::new() } else { servers.choose_sets(sets).await? };
        let list = SetList::new(SetId::new(rand::random()), servers.ttl_ms_max, tags);
        let listed: Vec<Servers> = list.iter().flat_map(|list| servers.of_list(list)).collect();
        let failovers = failovers || list.is_some();
        try_join_all(listed.iter().chain([&servers]).map(|set| set.check_fit(failovers))).await?;

        let made = async {
            if failovers {
                // First, or a running client would start the set in quarantine.
                try_join_all(
                    listed.iter().chain([&servers]).map(|set| set.tell_all(&JoinRequest::DeclareNew)),
                )
                .await?;
                servers.begin_set_for_failovers(list.clone()).await?;
            }
            servers.start_new(builder).await?;
            if !failovers {
                return Ok(());
            }
            // A client may have been faster, and made an ordinary set.
            let replies = servers.tell_all(&JoinRequest::Look).await?;
            let mut records = replies.iter().filter_map(|reply| reply.record.as_ref());
            if records.any(|record| !record.failovers || record.list.as_deref() != list.as_ref()) {
                return servers.check_blank().await;
            }
            Ok(())
        };
        // The listed sets have a random namespace, so nothing but this directory can use their declarations.
        servers.withdraw_after(made.await).await?;

        let replies = join_all(listed.iter().chain([&servers]).map(Servers::find_wait)).await;
        let waits: Vec<String> = replies.into_iter().flatten().collect();
        waits.iter().for_each(|wait| (self.tell)(wait));
        Ok(waits.is_empty())
    }

    /// See [`force_new`].
    pub async fn force_new(self, builder: ClientBuilder) -> Result<Duration, Failure> {
        let servers = Servers::connect(&builder)?;
        let mut ttl_ms = servers.ttl_ms_max;
        let replies = servers.tell_all(&JoinRequest::Look).await?;
        servers.check_list(&replies)?;
        servers.check_never_spread(1).await?;
        for (endpoint, reply) in servers.endpoints.iter().zip(replies) {
            if let Some(trace) = servers
                .find_trace(endpoint, &reply)
                .await
                .map_err(|error| servers.failed(endpoint, &error))?
            {
                return Err(AdminError::HasVoted { endpoint: endpoint.label().to_owned(), trace }.into());
            }
            ttl_ms = reply.record.map_or(ttl_ms, |record| record.ttl_ms);
        }
        servers.check_fit(false).await?;

        let made = async {
            servers.start_new(builder).await?;
            // The endpoints have the last word: one may know of a loss of data that its reply did not show.
            for (endpoint, reply) in
                servers.endpoints.iter().zip(servers.tell_all(&JoinRequest::DeclareNew).await?)
            {
                if let Some(quarantine) = reply.quarantine {
                    let reason =
                        format!("it stays in quarantine for {} s", quarantine.left_ms.div_ceil(1_000));
                    return Err(AdminError::Endpoint { endpoint: endpoint.label().to_owned(), reason });
                }
            }
            Ok(())
        };
        servers.withdraw_after(made.await).await?;
        Ok(Duration::from_millis(ttl_ms.into()))
    }
}

impl Servers {
    /// Checks that every endpoint answers and belongs to no set, and that a set can have so many members.
    async fn check_blank(&self) -> Result<(), AdminError> {
        for (endpoint, reply) in self.endpoints.iter().zip(self.tell_all(&JoinRequest::Look).await?) {
            if reply.record.is_some() {
                let members = addresses(reply.record.as_ref()).join(", ");
                return Err(AdminError::NotNew { endpoint: endpoint.label().to_owned(), members });
            }
        }
        Quorum::new(self.endpoints.len()).map_err(ConfigError::from)?;
        Ok(())
    }

    /// Checks by a client's rules that nothing keeps an endpoint out of the set: a replica, a wrong clock, or a second address.
    async fn check_fit(&self, failovers: bool) -> Result<(), AdminError> {
        let mut membership = self.membership().for_failovers(failovers);
        let now = self.look_into(&mut membership).await?;
        let mut unfit = Vec::new();
        for (id, endpoint) in membership.quorum().ids().zip(&self.endpoints) {
            if let Some(trouble) =
                membership.reply(id).and_then(|reply| reply.obstacle(true)).filter(|_| failovers)
            {
                return Err(self.failed(endpoint, &CallError::Unfit(trouble)));
            }
            if let NextStep::Blocked(_, error) = membership.next_step(now, id)
                && !error.is_passing()
            {
                let reason = membership.explain(&error).to_string();
                unfit.push(EndpointReason { endpoint: endpoint.label().to_owned(), reason });
            }
        }
        if unfit.is_empty() {
            return Ok(());
        }
        Err(ConnectError::NoQuorum { after: Duration::ZERO, endpoints: EndpointReasons(unfit) }.into())
    }

    /// Declares the servers new, and creates their set unless they have one.
    async fn start_new(&self, mut builder: ClientBuilder) -> Result<(), AdminError> {
        self.tell_all(&JoinRequest::DeclareNew).await?;
        builder.is_quiet = true;
        let client = builder.connect().await?;
        // The set is made. The next client admits any endpoint that is late.
        let within = Duration::from_millis(self.timeout_ms.into());
        drop(client.wait_until_all_vote(within).await);
        Ok(())
    }

    /// Withdraws the declaration of each endpoint that is no member of a started set, and adds that to the command's outcome.
    /// After a success too, because somebody with a shorter list may have been faster.
    async fn withdraw_after(&self, outcome: Result<(), AdminError>) -> Result<(), Failure> {
        let replies = self.ask_all(&JoinRequest::Look).await;
        let started = replies.iter().flatten().filter(|reply| reply.voter.is_some());
        let members: Vec<&Member> =
            started.flat_map(|reply| &reply.record).flat_map(|set| &set.members).collect();
        let withdraw = async |(endpoint, reply): (&Arc<dyn AdminEndpoint>, &Result<JoinReply, CallError>)| {
            let is_it = |member: &&Member| match reply {
                Ok(reply) => reply.id == member.id,
                Err(_) => is_same(&member.address, endpoint.label()),
            };
            let is_settled =
                members.iter().any(is_it) || self.ask(endpoint, &JoinRequest::Withdraw).await.is_ok();
            (!is_settled).then(|| endpoint.label().to_owned())
        };
        let declared = join_all(self.endpoints.iter().zip(&replies).map(withdraw)).await;
        let declared: Vec<String> = declared.into_iter().flatten().collect();
        let error = match outcome {
            Ok(()) if declared.is_empty() => return Ok(()),
            Err(error) if declared.is_empty() => error,
            outcome => {
                let cause =
                    outcome.err().map(|error| format!(". The command failed for this reason: {error}"));
                let reason = format!(
                    "it may remain declared new, and would then grant at once in another server's place, so restart it before \
                     any other use{}",
                    cause.unwrap_or_default()
                );
                AdminError::Endpoint { endpoint: declared.join(", "), reason }
            }
        };
        Err(Failure { error, effect: Some(if members.is_empty() { Effect::NoSet } else { Effect::HasSet }) })
    }

    /// Says how long this set waits although it was declared new, and why. All members share the longest quarantine.
    async fn find_wait(&self) -> Option<String> {
        let replies = self.ask_all(&JoinRequest::Look).await;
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

    /// Describes a trace of an earlier vote or set on an endpoint, if it has one.
    async fn find_trace(
        &self,
        endpoint: &Arc<dyn AdminEndpoint>,
        reply: &JoinReply,
    ) -> Result<Option<String>, CallError> {
        if let Some(quarantine) = reply.quarantine.as_ref().filter(|quarantine| !quarantine.is_precaution) {
            return Ok(Some(quarantine.reason.to_string()));
        }
        if reply.is_promoted {
            return Ok(Some("it was promoted from a replica".to_owned()));
        }
        if reply.record.as_ref().is_some_and(|record| !record.from.is_empty()) {
            return Ok(Some("its set took the place of another".to_owned()));
        }
        let space = &self.space;
        let prefixes =
            [space.fence_prefix(), space.lock_prefix(), space.grace_prefix(), space.started_prefix()];
        Ok(match self.names_on(endpoint, &prefixes, 0).await? {
            (names, _) if !names.is_empty() => Some("it has tokens or locks of earlier leases".to_owned()),
            // A cache evicts the keys that would tell.
            _ if reply.has_voted => Some("it has been voting since it started".to_owned()),
            (_, true) if !endpoint.can_copy() => {
                Some("it has too many keys to rule out earlier leases".to_owned())
            }
            _ => None,
        })
    }
}
