//! What a diagnosis learns of one endpoint, and the findings that it makes of that.

use std::sync::Arc;

use leasehold_proto::advice::{Reader, RedisCli, Remedy};
use leasehold_proto::remedy;
use leasehold_proto::trouble::{Kind, Trouble};
use leasehold_proto::{JoinReply, Moment};

use crate::endpoint::{self, AdminEndpoint, CallError, ServerFacts};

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
    /// Why the trial lease or the server's report has told nothing, although the endpoint has answered a look.
    pub(super) doubt: Option<Trouble>,
    /// Whether the trial lease was refused for lack of memory.
    pub(super) is_out_of_memory: bool,
    /// The options for TLS that `redis-cli` needs.
    pub(super) redis_cli_tls: String,
    /// For whom its findings are worded.
    pub(super) reader: Arc<Reader>,
}

impl Checkup {
    /// Whether the trial lease is known to have met no refusal, and no failover to be in progress.
    pub(super) fn is_steady(&self) -> bool {
        let mut sentinels = self.facts.iter().flat_map(|facts| &facts.sentinels);
        self.refusal.is_none()
            && self.doubt.is_none()
            && !self.is_out_of_memory
            && sentinels.all(|trouble| trouble.kind != Kind::FailingOver)
    }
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
    pub(super) fn outage(set: String, effect: &str, otherwise: Remedy, reader: &Reader) -> Self {
        let finding = format!("no majority answers, so {effect}");
        let remedy = reader.word(&remedy!["start its servers. Or ", otherwise]);
        Self { endpoint: Some(set), is_fault: true, finding, remedy }
    }

    pub(super) fn fault(checkup: &Checkup, finding: impl Into<String>, remedy: impl Into<Remedy>) -> Self {
        let endpoint = Some(checkup.endpoint.label().to_owned());
        Self {
            endpoint,
            is_fault: true,
            finding: finding.into(),
            remedy: checkup.reader.word(&remedy.into()),
        }
    }

    pub(super) fn advice(checkup: &Checkup, finding: impl Into<String>, remedy: impl Into<Remedy>) -> Self {
        Self { is_fault: false, ..Self::fault(checkup, finding, remedy) }
    }

    pub(super) fn of(checkup: &Checkup, Trouble { problem, remedy, .. }: &Trouble) -> Self {
        let remedy = remedy.clone().unwrap_or_else(|| "look at its log".into());
        Self::fault(checkup, &**problem, remedy.at(&redis_cli(checkup, "")))
    }
}

/// The server behind an endpoint.
pub(super) fn server(checkup: &Checkup) -> String {
    checkup.endpoint.server().unwrap_or_else(|| checkup.endpoint.label().to_owned())
}

/// How `redis-cli` reaches the endpoint, with these further options.
pub(super) fn redis_cli(checkup: &Checkup, options: &str) -> RedisCli {
    endpoint::redis_cli(&[&checkup.redis_cli_tls, options].concat(), &server(checkup))
}
