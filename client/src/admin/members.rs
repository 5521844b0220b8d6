//! Shows which endpoints vote together.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::EndpointId;
use leasehold_proto::membership::join::JoinReply;
use leasehold_proto::membership::{Membership, MembershipError};

use super::servers::{Seen, Servers, Sets, addresses};
use super::{AdminError, DECLARED};
use crate::config::ClientBuilder;
use crate::endpoint::{AdminEndpoint, CallError};

/// An endpoint's state, as it reports it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct EndpointReport {
    /// Host and port, or the path of a socket.
    pub endpoint: String,
    /// Whether the endpoint answers. If not, nothing is known about its set.
    pub answers: bool,
    /// Whether it refuses this client's password, rights, certificate or database number.
    pub is_denied: bool,
    /// The members of the endpoint's set, by the addresses under which they joined. Empty if it belongs to no
    /// set.
    pub members: Vec<String>,
    /// Whether its set is made for failovers.
    pub failovers: bool,
    /// The longest TTL that its set grants. `None` if it belongs to no set.
    pub max_ttl: Option<Duration>,
    /// Whether the endpoint votes now.
    pub votes: bool,
    /// Why the endpoint does not vote, and for how long; or why it does not answer.
    pub reason: Option<String>,
    /// The problem and its remedy if the endpoints belong to separate sets, or only some belong to their set. It is the same
    /// in each endpoint's report.
    pub list_problem: Option<String>,
    /// If names are spread: the number of the endpoint's set, from 1. `None` for the URL's own members.
    pub set: Option<usize>,
}

impl fmt::Display for EndpointReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.votes { "votes" } else { "does not vote" };
        write!(f, "{}: {state}", self.endpoint)?;
        if let Some(reason) = &self.reason {
            write!(f, " ({reason})")?;
        }
        match self.members.as_slice() {
            [] if self.answers => f.write_str("; belongs to no set"),
            [] => Ok(()),
            members => write!(f, "; members: {}", members.join(", ")),
        }
    }
}

impl EndpointReport {
    fn new(
        id: EndpointId,
        endpoint: &Arc<dyn AdminEndpoint>,
        reply: &Result<JoinReply, CallError>,
        membership: &Membership,
    ) -> Self {
        let endpoint = endpoint.label().to_owned();
        let reply = match reply {
            Ok(reply) => reply,
            Err(error) => {
                // The list's problem has the remedy for a server that was removed.
                let reason = Some(if membership.is_removed(id) {
                    error.trouble().problem.to_string()
                } else {
                    error.worded(membership.reader())
                });
                return Self {
                    endpoint,
                    answers: false,
                    is_denied: error.trouble().kind.is_denial(),
                    members: Vec::new(),
                    failovers: false,
                    max_ttl: None,
                    votes: false,
                    reason,
                    list_problem: None,
                    set: None,
                };
            }
        };
        // Without a set, the end of a precaution changes nothing.
        let quarantine =
            reply.quarantine.as_ref().filter(|found| reply.record.is_some() || !found.is_precaution);
        let quarantine = quarantine
            .map(|found| format!("in quarantine for {} s: {}", found.left_ms.div_ceil(1_000), found.reason));
        let failovers = reply.record.as_ref().is_some_and(|record| record.failovers);
        let unconfirmed =
            reply.is_unconfirmed().then(|| "the other members do not count this process yet".to_owned());
        let obstacle = reply.obstacle(failovers).map(|trouble| membership.with_all_remedies(trouble));
        let reason =
            obstacle.map(|trouble| trouble.worded(membership.reader())).or(unconfirmed).or(quarantine);
        let votes = reply.voter.is_some() && reason.is_none();
        let declared = (reply.is_declared && reply.record.is_none()).then(|| DECLARED.to_owned());
        let reason =
            reason.into_iter().chain(declared).reduce(|reason, declared| format!("{reason}; {declared}"));
        let members = addresses(reply.record.as_ref());
        let max_ttl = reply.record.as_ref().map(|record| Duration::from_millis(record.lease_ttl_ms().into()));
        Self {
            endpoint,
            answers: true,
            is_denied: false,
            members,
            failovers,
            max_ttl,
            votes,
            reason,
            list_problem: None,
            set: None,
        }
    }
}

/// Asks each endpoint for its set, and whether it votes. The members of any listed sets follow.
///
/// # Errors
/// [`AdminError::Config`]. An endpoint that does not answer is part of the report, with the reason.
pub async fn members(builder: &ClientBuilder) -> Result<Vec<EndpointReport>, AdminError> {
    Ok(Servers::connect(builder)?.look_at_sets().await.reports())
}

impl Sets {
    pub(super) fn reports(&self) -> Vec<EndpointReport> {
        [&self.root].into_iter().chain(&self.listed).flat_map(Seen::reports).collect()
    }
}

impl Seen {
    /// Describes each endpoint by its reply to a look.
    pub(super) fn reports(&self) -> Vec<EndpointReport> {
        let Self { servers, replies, membership } = self;
        let list_problem = membership.list_trouble().map(|trouble| trouble.worded(&servers.reader));
        let report = |(id, (endpoint, reply))| {
            let mut report = EndpointReport {
                list_problem: list_problem.clone(),
                set: servers.number,
                ..EndpointReport::new(id, endpoint, reply, membership)
            };
            let roster_error = membership.roster_error(id);
            let error = match roster_error {
                // The end of their quarantine would change nothing.
                Some(MembershipError::MayBeCopies { .. }) => roster_error,
                _ if !report.votes => None,
                _ => membership
                    .clock_error(id)
                    .or_else(|| roster_error.filter(|error| matches!(error, MembershipError::Copy { .. }))),
            };
            if report.votes && membership.is_stranger(id) {
                report.votes = false;
                report.reason = Some("another set is listed too".to_owned());
            } else if let Some(error) = error {
                report.votes = false;
                report.reason = Some(error.trouble().worded(&servers.reader));
            }
            report
        };
        membership.quorum().ids().zip(servers.endpoints.iter().zip(replies)).map(report).collect()
    }
}

impl Servers {
    /// Checks that the endpoints with these replies have one set, or none.
    pub(super) fn check_list(&self, replies: &[JoinReply]) -> Result<(), AdminError> {
        let trouble = self.membership_after(replies.iter().map(Some)).list_trouble();
        trouble
            .map_or(Ok(()), |trouble| Err(AdminError::ListDiffers { problem: trouble.worded(&self.reader) }))
    }
}
