//! The part of a diagnosis that is about whether each endpoint votes.

use leasehold_proto::advice::{Check, Setting, join_urls};
use leasehold_proto::membership::address::is_same;
use leasehold_proto::membership::join::{JoinReply, JoinRequest, Member};
use leasehold_proto::membership::{Membership, MembershipError, NextStep};
use leasehold_proto::remedy;
use leasehold_proto::trouble::Trouble;

use super::finding::{Checkup, Finding};
use super::servers::Servers;
use crate::config::ClientBuilder;
use crate::system::clock;

/// Checks whether each endpoint votes, by the same rules as a client.
pub(super) async fn check_votes(
    checkups: &[Checkup],
    mut membership: Membership,
    builder: &ClientBuilder,
) -> Vec<Finding> {
    let ids: Vec<_> = membership.quorum().ids().collect();
    let begun = checkups.iter().map(|checkup| checkup.sent).min().unwrap_or_default();
    for (&id, checkup) in ids.iter().zip(checkups) {
        if let Ok(reply) = &checkup.reply {
            // A client would ask the others again after it has found a server empty. Nothing is restored here, so one look will do.
            if reply.record.is_none() {
                membership.handle_join(begun, begun, id, JoinRequest::Look, reply.clone());
            }
            membership.handle_wall_clock(checkup.received, clock::wall_us());
            membership.handle_join(checkup.sent, checkup.received, id, JoinRequest::Look, reply.clone());
        } else {
            membership.handle_down(checkup.received, id);
        }
    }
    let unfinished = find_unfinished_move(&membership, builder).await;
    let mut findings: Vec<Finding> = find_unlisted(checkups, &membership).into_iter().collect();
    for (&id, checkup) in ids.iter().zip(checkups) {
        if let Some(outdated) = membership.outdated_list().filter(|_| membership.is_removed(id)) {
            findings.push(Finding::of(checkup, &outdated));
            continue;
        }
        let reply = match &checkup.reply {
            Ok(reply) => reply,
            Err(error) => {
                findings.push(Finding::of(checkup, &membership.offer_replacement(id, error.trouble())));
                continue;
            }
        };
        if let Some(trouble) = unfinished.as_ref().filter(|_| reply.voter.is_none()) {
            findings.push(Finding::of(checkup, trouble));
            continue;
        }
        match membership.next_step(checkup.received, id) {
            // Report only this: the remedy also ends the quarantine.
            NextStep::Join(JoinRequest::Accept { .. })
            | NextStep::Blocked(_, MembershipError::FirstSet { .. })
                if reply.record.is_none() =>
            {
                let check =
                    remedy!["check ", Setting::Namespace, ", the database, and that all servers are listed"];
                findings.push(if reply.is_declared {
                    let finding =
                        "it belongs to no set yet, which is expected until the first client connects";
                    Finding::fault(
                        checkup,
                        finding,
                        remedy!["that client makes the set. If one has connected, ", check],
                    )
                } else {
                    let wait = ". The first client makes the set, which then waits 31 s";
                    Finding::fault(checkup, "it belongs to no set yet", check + wait)
                });
                continue;
            }
            // `check_twins` reports this, because it can tell a copy from one server with two addresses.
            NextStep::Blocked(_, MembershipError::DuplicateServer { .. }) => {}
            // A client gives a new roster a moment. This command has already tried to bring it about.
            NextStep::Blocked(_, MembershipError::Unknown) => {
                let error = membership.roster_error(id).unwrap_or(MembershipError::Unknown);
                findings.push(Finding::of(checkup, &membership.remedy(&error)));
            }
            // Only this remedy helps, however long the endpoint's quarantine lasts.
            NextStep::Blocked(_, error)
                if error.is_about_list()
                    || matches!(
                        error,
                        MembershipError::NoSet { .. }
                            | MembershipError::MajorityEmpty { .. }
                            | MembershipError::MayBeCopies { .. }
                            | MembershipError::OtherDatabase { .. }
                    ) =>
            {
                findings.push(Finding::of(checkup, &membership.remedy(&error)));
                continue;
            }
            NextStep::Blocked(_, error) => findings.push(Finding::of(checkup, &membership.remedy(&error))),
            NextStep::Join(_) if reply.voter.is_none() => {
                findings.push(Finding::fault(
                    checkup,
                    "it has no place in its set, as after a loss of its data",
                    remedy!["wait: the next client gives it one, and so does ", Check::Doctor],
                ));
                continue;
            }
            NextStep::Join(_) | NextStep::Votes(_) => {
                findings.extend(
                    membership.roster_error(id).map(|error| Finding::of(checkup, &membership.remedy(&error))),
                );
            }
        }
        if let Some(quarantine) = &reply.quarantine {
            let left_s = quarantine.left_ms.div_ceil(1_000);
            findings.push(Finding::fault(
                checkup,
                format!("it does not vote for {left_s} s: {}", quarantine.reason),
                remedy!["wait: ", Check::Wait, " returns when all endpoints vote"],
            ));
        }
    }
    findings
}

/// Finds members of the set that are missing from the list of endpoints.
fn find_unlisted(checkups: &[Checkup], membership: &Membership) -> Option<Finding> {
    let members = &membership.set()?.members;
    // An endpoint that does not answer may be a member at another address.
    if members.len() <= checkups.len() {
        return None;
    }
    if let Some(Trouble { problem, remedy, .. }) = membership.outdated_list() {
        let remedy = membership.reader().word(&remedy.unwrap_or_default());
        return Some(Finding { endpoint: None, is_fault: false, finding: problem.to_string(), remedy });
    }
    let is_listed = |member: &&Member| {
        let is_it = |checkup: &Checkup| {
            checkup.reply.as_ref().is_ok_and(|reply| reply.id == member.id)
                || is_same(&member.address, checkup.endpoint.label())
        };
        checkups.iter().any(is_it)
    };
    let missing: Vec<&str> =
        members.iter().filter(|member| !is_listed(member)).map(|member| &*member.address).collect();
    Some(Finding {
        endpoint: None,
        is_fault: false,
        finding: format!("{} of the set's {} members are listed", checkups.len(), members.len()),
        remedy: format!("add to the list, so that leases outlive the loss of others: {}", missing.join(", ")),
    })
}

/// Finds a move that has not ended. If it has left all listed endpoints out, this asks its members.
async fn find_unfinished_move(membership: &Membership, builder: &ClientBuilder) -> Option<Trouble> {
    if let Some(set) = membership.unfinished_move() {
        return Some(membership.finishing(set));
    }
    let set = membership.move_beyond_list()?;
    let urls = join_urls(&membership.urls_of(set));
    let members = Servers::connect(&builder.beside(urls.split(','))).ok()?;
    let replies = members.tell_all(&JoinRequest::Look).await.ok()?;
    // A server that is empty under another id may have been wiped after a later move.
    let is_waiting = |reply: &JoinReply| {
        set.has_member(reply.id)
            && reply
                .record
                .as_ref()
                .is_none_or(|own| own.set == set.set && reply.voter.is_none() || set.from.contains(&own.set))
    };
    replies.iter().all(is_waiting).then(|| membership.finishing(set))
}
