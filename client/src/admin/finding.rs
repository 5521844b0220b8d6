//! What a diagnosis learns of one endpoint, and the findings that it makes of that.

use std::sync::Arc;

use leasehold_proto::trouble::{Remedy, Trouble};
use leasehold_proto::{JoinReply, Moment};

use crate::endpoint::{AdminEndpoint, CallError, ServerFacts, redis_cli_address};

/// One endpoint's reply.
pub(super) struct Checkup {
    pub(super) endpoint: Arc<dyn AdminEndpoint>,
    /// When the request was sent, and when the reply arrived.
    pub(super) sent: Moment,
    pub(super) received: Moment,
    pub(super) reply: Result<JoinReply, CallError>,
    /// What the server reports about itself. `None` if it did not answer, and for endpoints in memory.
    pub(super) facts: Option<ServerFacts>,
    /// Why this user cannot hold a lease on the endpoint, or none was tried, although the endpoint votes.
    pub(super) refusal: Option<Trouble>,
    /// Whether the trial lease was refused for lack of memory.
    pub(super) is_out_of_memory: bool,
    /// The options for TLS that `redis-cli` needs.
    pub(super) redis_cli_tls: String,
}

/// A problem with a set, or a risk.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// The endpoint, if the finding is about a single one.
    pub endpoint: Option<String>,
    /// Whether this must be fixed because an endpoint cannot vote or a name cannot be locked. Otherwise it is
    /// advice.
    pub is_fault: bool,
    /// What was found.
    pub finding: String,
    /// What to do.
    pub remedy: String,
}

impl Finding {
    /// In a cluster, the silent endpoints alone do not tell which names are affected, nor how to do without their primaries.
    pub(super) fn outage(set: String, effect: &str, otherwise: &str) -> Self {
        let (finding, remedy) =
            (format!("no majority answers, so {effect}"), format!("start its servers. Or {otherwise}"));
        Self { endpoint: Some(set), is_fault: true, finding, remedy }
    }

    pub(super) fn fault(checkup: &Checkup, finding: impl Into<String>, remedy: impl Into<String>) -> Self {
        let endpoint = Some(checkup.endpoint.label().to_owned());
        Self { endpoint, is_fault: true, finding: finding.into(), remedy: remedy.into() }
    }

    pub(super) fn advice(checkup: &Checkup, finding: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { is_fault: false, ..Self::fault(checkup, finding, remedy) }
    }

    pub(super) fn of(checkup: &Checkup, Trouble { problem, remedy, .. }: &Trouble) -> Self {
        let remedy = match remedy {
            Some(Remedy::Advice(advice)) => advice.to_string(),
            Some(Remedy::Command(command)) => configure(checkup, command),
            None => "look at its log".to_owned(),
        };
        Self::fault(checkup, &**problem, remedy)
    }
}

/// The server behind an endpoint.
pub(super) fn server(checkup: &Checkup) -> String {
    checkup.endpoint.server().unwrap_or_else(|| checkup.endpoint.label().to_owned())
}

/// A shell command that sends `command` to the endpoint.
pub(super) fn redis_cli(checkup: &Checkup, command: &str) -> String {
    format!("`redis-cli{} {} {command}`", checkup.redis_cli_tls, redis_cli_address(&server(checkup)))
}

/// Like [`redis_cli`], for a change that must survive a restart.
pub(super) fn configure(checkup: &Checkup, command: &str) -> String {
    let now = redis_cli(checkup, command);
    format!(
        "{now}, and change its configuration file too; a managed service has it among its settings instead"
    )
}
