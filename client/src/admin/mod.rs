//! Operators' commands for a set of endpoints. The command `leasehold` calls these functions; clients never
//! do.
//!
//! * [`status`]: shows who holds which lease. [`revoke`]: takes a lease away from its holder.
//! * [`diagnose`]: finds what keeps endpoints from voting, with remedies. [`members`]: shows which endpoints
//!   vote together.
//!
//! By default, clients create a set from new endpoints by themselves. They wait 31 s before the first lease, because the
//! endpoints may have forgotten votes. These functions rely on what an operator knows:
//!
//! * [`create_set`], [`create_sets`]: these are the clients' servers, and their set is nowhere else.
//! * [`declare_new`]: these servers have never voted, so there is no need to wait. [`force_new`]: the same, after a
//!   client has created their set.
//! * [`move_set`]: other endpoints replace these.
//! * [`set_failovers`], [`declare_new_for_failovers`]: replicas of these servers may be promoted.
//! * [`spread`], [`declare_new_sets`]: several sets in a large cluster share the names.
//! * [`forget`]: the other members of the set are gone for good.
//!
//! Never call them from a start-up script: it would repeat them after a move or a loss of data, when that is no
//! longer true.
//!
//! They log what an operator should know as warnings of `tracing`: what a change costs, and what a failure has left behind.

mod clocks;
mod creation;
mod declaration;
pub(crate) mod diagnosis;
mod finding;
mod first_set;
mod jobs;
mod keys;
mod leases;
mod memory;
mod moves;
mod neighbours;
pub(crate) mod operator;
mod revocation;
mod runs;
mod scan;
mod servers;
mod spread;
mod votes;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::advice::{Check, Remedy};
use leasehold_proto::membership::Membership;
use leasehold_proto::membership::join::JoinReply;
use leasehold_proto::membership::set_move::MoveError;
use leasehold_proto::{NameError, remedy};

pub use self::creation::{create_set, create_sets};
pub use self::declaration::{declare_new, declare_new_for_failovers, declare_new_sets, force_new};
pub use self::diagnosis::diagnose;
pub use self::finding::Finding;
pub use self::leases::{LeaseReport, LeaseStanding, Status, status};
pub use self::moves::{forget, move_set, set_failovers};
use self::operator::{Failure, Operator};
pub use self::revocation::revoke;
pub use self::runs::JobRun;
use self::servers::{Seen, Servers, Sets, addresses};
pub use self::spread::spread;
use crate::config::ClientBuilder;
use crate::endpoint::{AdminEndpoint, CallError};
use crate::error::{ConfigError, ConnectError, EndpointReasons};
pub use crate::system::identity::Holder;

/// The state of a server that a killed command or `lh_new` has left without a set.
const DECLARED: &str =
    "it is declared new, so it would grant at once, even in the place of a server with valid leases";

/// Why an operator's command failed. If a variant says that nothing was written, that holds for every
/// endpoint.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum AdminError {
    /// A setting is invalid. Nothing has been written.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// An endpoint did not answer, refused the command, or does not fit its arguments. So a retry may fail in the same way.
    #[error("endpoint {endpoint}: {reason}")]
    Endpoint {
        /// The endpoint's label.
        endpoint: String,
        /// What went wrong.
        reason: String,
    },
    /// An endpoint belongs to a set. Nothing has been written. If a client has just created it on new servers, see
    /// [`force_new`].
    #[error("endpoint {endpoint} is not new: it belongs to the set of {members}")]
    NotNew {
        /// The endpoint's label.
        endpoint: String,
        /// The members of its set.
        members: String,
    },
    /// An endpoint has a trace of an earlier vote or set. Nothing has been written.
    #[error("{}", self.message())]
    HasVoted {
        /// The endpoint's label.
        endpoint: String,
        /// What was found.
        trace: String,
    },
    /// The lease's name is invalid.
    #[error(transparent)]
    Name(#[from] NameError),
    /// The lock's key holds something that leasehold did not write.
    #[error("{}", self.message())]
    NotALock {
        /// The key.
        key: String,
    },
    /// Nobody holds a lease on the name.
    #[error("nobody is known to hold a lease on {name:?}")]
    NotHeld {
        /// The lease's name.
        name: String,
    },
    /// Too few endpoints recorded a revocation. It remains on those that did. Running the command again is
    /// safe.
    #[error("{}", self.message())]
    NoMajority {
        /// Each endpoint that failed, and why.
        endpoints: EndpointReasons,
    },
    /// The endpoints did not move to the new set. Run the command again to continue.
    #[error(transparent)]
    Move(#[from] MoveError),
    /// The endpoints cannot form a set, or have not in time. No endpoint without a set remains declared new.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The endpoints belong to separate sets, or only some belong to their set. Nothing has been written.
    #[error("{problem}")]
    ListDiffers {
        /// The sets, and the command that makes one set of the endpoints.
        problem: String,
    },
    /// The endpoints have a set that was made with other options. Nothing has been written.
    #[error("{problem}")]
    OptionsDiffer {
        /// The set's options, and the command that changes them.
        problem: String,
    },
    /// The endpoints cannot have that many sets, or have several already. Nothing has been written.
    #[error("{problem}")]
    Sets {
        /// The reason, and what to do.
        problem: String,
    },
}

leasehold_proto::debug_as_display!(AdminError);

impl AdminError {
    /// The message, which a reader may word otherwise than `Display`.
    pub(crate) fn message(&self) -> Remedy {
        match self {
            Self::HasVoted { endpoint, trace } => remedy![
                format!("endpoint {endpoint} is not new: {trace}. Use it as it is: "),
                Check::Wait,
                " waits for any quarantine"
            ],
            Self::NotALock { key } => remedy![
                format!("key {key} holds something that is not a lease; "),
                Check::Doctor,
                " says how to move it away"
            ],
            Self::NoMajority { endpoints } => remedy![
                format!(
                    "the holder may keep the lease, because too few endpoints took note: {endpoints}. See "
                ),
                Check::Doctor
            ],
            _ => self.to_string().into(),
        }
    }
}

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
    /// If names are [`spread`]: the number of the endpoint's set, from 1. `None` for the URL's own members.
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
        endpoint: &Arc<dyn AdminEndpoint>,
        reply: &Result<JoinReply, CallError>,
        membership: &Membership,
    ) -> Self {
        let endpoint = endpoint.label().to_owned();
        let reply = match reply {
            Ok(reply) => reply,
            Err(error) => {
                let reason = Some(error.worded(membership.reader()));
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
        let is_unconfirmed = failovers && reply.roster.as_ref().is_none_or(|roster| !roster.is_confirmed);
        let unconfirmed =
            is_unconfirmed.then(|| "the other members do not count this process yet".to_owned());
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

/// Asks each endpoint for its set, and whether it votes. The members of any [listed](spread) sets follow.
///
/// # Errors
/// [`AdminError::Config`]. An endpoint that does not answer is part of the report, with the reason.
pub async fn members(builder: &ClientBuilder) -> Result<Vec<EndpointReport>, AdminError> {
    Ok(Servers::connect(builder)?.look_at_sets().await.reports())
}

impl Sets {
    fn reports(&self) -> Vec<EndpointReport> {
        [&self.root].into_iter().chain(&self.listed).flat_map(Seen::reports).collect()
    }
}

impl Seen {
    /// Describes each endpoint by its reply to a look.
    fn reports(&self) -> Vec<EndpointReport> {
        let Self { servers, replies, membership } = self;
        let list_problem = membership.list_trouble().map(|trouble| trouble.worded(&servers.reader));
        let report = |(id, (endpoint, reply))| {
            let mut report = EndpointReport {
                list_problem: list_problem.clone(),
                set: servers.number,
                ..EndpointReport::new(endpoint, reply, membership)
            };
            let advice = if report.members.is_empty() { remedy![] } else { membership.advice_if_new(id) };
            report.reason = report.reason.map(|reason| reason + &servers.reader.word(&advice));
            if report.votes && membership.is_stranger(id) {
                report.votes = false;
                report.reason = Some("another set is listed too".to_owned());
            } else if let Some(error) = report.votes.then(|| membership.clock_error(id)).flatten() {
                report.votes = false;
                report.reason = Some(error.to_string());
            }
            report
        };
        membership.quorum().ids().zip(servers.endpoints.iter().zip(replies)).map(report).collect()
    }
}

impl Servers {
    /// Checks that the endpoints with these replies have one set, or none.
    fn check_list(&self, replies: &[JoinReply]) -> Result<(), AdminError> {
        let trouble = self.membership_after(replies.iter().map(Some)).list_trouble();
        trouble
            .map_or(Ok(()), |trouble| Err(AdminError::ListDiffers { problem: trouble.worded(&self.reader) }))
    }
}
