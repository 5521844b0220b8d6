//! Revocation: an operator takes a lease away from its holder.

use std::time::Duration;

use futures::future::join_all;
use leasehold_proto::membership::join::{JoinReply, JoinRequest};
use leasehold_proto::wire::lock_record::{LockRecord, REVOCATION_MS, possible_holders};
use leasehold_proto::{LeaseName, OwnerId};
use tokio::time::{Instant, sleep};

use super::leases::{member_count, records_at};
use super::lookout::Lookout;
use super::servers::{Seen, Servers};
use super::{AdminError, LeaseReport};
use crate::config::ClientBuilder;
use crate::endpoint::CallError;
use crate::error::{EndpointReason, EndpointReasons, ReasonKind};

/// The longest reason, in characters.
const REASON_LEN_MAX: usize = 200;

/// How often to check whether a revoked lease is over.
const LOOK_EVERY: Duration = Duration::from_millis(250);

const DISPUTED: &str = "it is no member, or has just restarted or taken over, so the holder may use another server in \
     its place; wait until it votes";

/// A lease that can no longer be renewed.
#[derive(Clone, Debug)]
pub struct Revoked {
    /// The lease as it was.
    pub lease: LeaseReport,
    name: LeaseName,
    /// Each that may hold it. `None` if a majority could not tell, so that the holder may be an owner that nobody has shown.
    owners: Option<Vec<OwnerId>>,
}

/// [`Lookout::revoke`], over connections of its own.
///
/// # Errors
/// [`AdminError::Config`], and those of that method.
pub async fn revoke(builder: &ClientBuilder, name: &str, reason: &str) -> Result<LeaseReport, AdminError> {
    Ok(Lookout::connect(builder)?.revoke(name, reason).await?.lease)
}

impl Lookout {
    /// Forbids the current holder of the lease `name` to renew it.
    ///
    /// The holder learns of the revocation at its next renewal, and loses the lease with
    /// [`LossReason::Revoked`](crate::LossReason::Revoked). A holder that cannot be reached loses it when the TTL
    /// has passed. Nobody else gets the lease before that. Returns the lease as it was;
    /// [`left`](LeaseReport::left) is the longest time this may take.
    ///
    /// Later holders are not affected. Running the command again is safe.
    ///
    /// # Errors
    /// [`AdminError::NotHeld`] if nobody is known to hold the lease. [`AdminError::NoMajority`] if too few
    /// members recorded the revocation; the holder may then keep the lease. A new primary counts only once the other members
    /// have accepted it.
    pub async fn revoke(&mut self, name: &str, reason: &str) -> Result<Revoked, AdminError> {
        let name = LeaseName::from_text(name)?;
        let reason: String =
            reason.chars().map(|c| if c.is_control() { ' ' } else { c }).take(REASON_LEN_MAX).collect();
        let reason = if reason.trim().is_empty() { "no reason was given".to_owned() } else { reason };
        let sets = self.look().await;
        let Seen { servers, replies, .. } = sets.route(&name);
        let members = member_count(replies);
        let majority = members / 2 + 1;
        let shown = servers.show(replies, std::slice::from_ref(&name)).await;
        servers.check_majority(majority, &shown)?;
        let records = records_at(0, replies, &shown);
        let mut report = LeaseReport::new(&name, &records, members);
        // If an endpoint does not answer, there may be two possible holders. At most one holds the lease, and the
        // other's attempt is about to fail.
        let owners: Vec<OwnerId> =
            possible_holders(&records, majority).into_iter().map(|(owner, _)| owner).collect();
        // If endpoints may have forgotten locks, an unknown holder may keep its lease until its deadline.
        if owners.is_empty() {
            return Err(AdminError::NotHeld { name: name.to_string() });
        }
        for &owner in &owners {
            let key = servers.space.revoked_key(owner);
            let calls = servers.endpoints.iter().zip(replies).map(async |(endpoint, reply)| {
                reply.as_ref().map_err(Clone::clone)?;
                endpoint.write(key.clone(), reason.clone(), REVOCATION_MS, servers.timeout_ms).await?;
                // The first look may have reached the server that this one has replaced since.
                servers.ask(endpoint, &JoinRequest::Look).await
            });
            let noted = join_all(calls).await;
            servers.check_majority(majority, &noted)?;
            servers.check_majority(majority, &servers.undisputed(noted))?;
        }
        report.revocation = Some(reason);
        let is_known = records.iter().filter(|record| record.is_none()).count() < majority;
        Ok(Revoked { lease: report, name, owners: is_known.then_some(owners) })
    }

    /// Waits until a revoked lease is proved to be over. Returns `false` if that has not happened within the longest time that it
    /// may last.
    ///
    /// While a lease is valid, each majority has an endpoint that has its lock, or is in quarantine. A later token proves nothing,
    /// because a waiter may get one from a single endpoint.
    pub async fn await_end(&mut self, revoked: &Revoked) -> bool {
        let (name, until) = (&revoked.name, Instant::now() + Duration::from_millis(REVOCATION_MS));
        let mut sets = self.look().await;
        while Instant::now() < until {
            let set = sets.route(name);
            let shown = set.servers.show(&set.replies, std::slice::from_ref(name)).await;
            // Afterwards, so that this shows any loss of data before the read.
            sets = self.look().await;
            let set = sets.route(name);
            let is_free = |owner: Option<OwnerId>| {
                let records = set.reports().into_iter().zip(&shown).filter(|(report, _)| report.votes);
                let records = records.filter_map(|(_, records)| records.as_ref().ok()?.first());
                records.filter(|record| !blocks_for(record, owner)).count() > member_count(&set.replies) / 2
            };
            if revoked
                .owners
                .as_ref()
                .map_or_else(|| is_free(None), |owners| owners.iter().all(|&owner| is_free(Some(owner))))
            {
                return true;
            }
            sleep(LOOK_EVERY).await;
        }
        false
    }
}

/// Whether a record has a lock or a grace lock of this owner. `None` stands for any.
fn blocks_for(record: &LockRecord, owner: Option<OwnerId>) -> bool {
    let Some(owner) = owner else { return record.exists() };
    record.lock.is_some_and(|lock| lock.owner == owner) || record.grace.is_some_and(|(its, _)| its == owner)
}

impl Servers {
    /// Turns a reply into an error if the holder may reach another server in its place, such as the old primary after a failover.
    fn undisputed(&self, replies: Vec<Result<JoinReply, CallError>>) -> Vec<Result<JoinReply, CallError>> {
        let membership = self.membership_after(replies.iter().map(|reply| reply.as_ref().ok()));
        let undisputed = membership.undisputed();
        let check = |(id, reply): (_, Result<_, _>)| match reply {
            Ok(_) if !undisputed.contains(id) => Err(CallError::Refused(DISPUTED.into())),
            reply => reply,
        };
        membership.quorum().ids().zip(replies).map(check).collect()
    }

    /// Checks that a majority succeeded.
    fn check_majority<T>(
        &self,
        majority: usize,
        outcomes: &[Result<T, CallError>],
    ) -> Result<(), AdminError> {
        if outcomes.iter().filter(|outcome| outcome.is_ok()).count() >= majority {
            return Ok(());
        }
        let failed = self.endpoints.iter().zip(outcomes).filter_map(|(endpoint, outcome)| {
            let error = outcome.as_ref().err()?;
            Some(EndpointReason::new(endpoint.label(), (ReasonKind::of_error(error), error.to_string())))
        });
        Err(AdminError::NoMajority { endpoints: EndpointReasons(failed.collect()) })
    }
}
