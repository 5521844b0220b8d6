//! Revocation: an operator takes a lease away from its holder.

use futures::future::join_all;
use leasehold_proto::membership::join::{JoinReply, JoinRequest};
use leasehold_proto::wire::lock_record::{REVOCATION_MS, possible_holders};
use leasehold_proto::{LeaseName, OwnerId};

use super::leases::{member_count, records_at};
use super::servers::{Seen, Servers};
use super::{AdminError, LeaseReport, LeaseStanding};
use crate::config::ClientBuilder;
use crate::endpoint::CallError;
use crate::error::{EndpointReason, EndpointReasons, ReasonKind};

/// The longest reason, in characters.
const REASON_LEN_MAX: usize = 200;

const DISPUTED: &str = "it is no member, or has just restarted or taken over, so the holder may use another server in \
     its place; wait until it votes";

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
pub async fn revoke(builder: &ClientBuilder, name: &str, reason: &str) -> Result<LeaseReport, AdminError> {
    let name = LeaseName::from_text(name)?;
    let reason: String =
        reason.chars().map(|c| if c.is_control() { ' ' } else { c }).take(REASON_LEN_MAX).collect();
    let reason = if reason.trim().is_empty() { "no reason was given".to_owned() } else { reason };
    let sets = Servers::connect(builder)?.look_at_sets().await;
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
    match report.standing {
        LeaseStanding::NotALock => return Err(AdminError::NotALock { key: servers.space.lock_key(&name) }),
        // If endpoints may have forgotten locks, an unknown holder may keep its lease until its deadline.
        _ if owners.is_empty() => return Err(AdminError::NotHeld { name: name.to_string() }),
        _ => {}
    }
    for owner in owners {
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
    Ok(report)
}

impl Servers {
    /// Turns a reply into an error if the holder may reach another server in its place, such as the old primary after a failover.
    fn undisputed(&self, replies: Vec<Result<JoinReply, CallError>>) -> Vec<Result<JoinReply, CallError>> {
        let membership = self.membership_after(replies.iter().map(|reply| reply.as_ref().ok()));
        let undisputed = membership.undisputed(self.clock.now());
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
