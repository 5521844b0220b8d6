//! Says which servers may lose their set, because only a person gives them another.

use futures::future::join_all;
use leasehold_proto::advice::{Remedy, Setting};
use leasehold_proto::remedy;

use super::finding::{Checkup, Finding};
use super::servers::Servers;
use crate::endpoint::{ServerFacts, eviction_policy, field};

const NO_DATA: &str = "keeps no data on disk";
const OUTAGE: &str = "nobody gets a lease until a person acts";

/// Why a restart may take the set away from a server, and what prevents that.
fn find_risk(facts: &ServerFacts) -> Option<(&'static str, &'static str)> {
    const SAVE: &str = "set `appendonly yes` in its configuration file";
    match facts.save.as_deref().filter(|_| field(&facts.info, "aof_enabled") == Some("0")) {
        Some("") => Some((NO_DATA, SAVE)),
        None if field(&facts.info, "aof_enabled") != Some("1") => {
            Some(("has no append-only file, and does not tell whether it writes snapshots", SAVE))
        }
        _ => eviction_policy(&facts.info)
            .map(|_| ("may evict its record before a restart", "give the locks a server of their own")),
    }
}

fn remedy(cure: &str) -> Remedy {
    remedy![
        format!("{cure}. If you cannot, give every client "),
        Setting::AutoCreate,
        ", with which a wrong list of servers makes a second set"
    ]
}

/// What a diagnosis says of one server.
pub(super) fn check_persistence(checkup: &Checkup, facts: &ServerFacts) -> Option<Finding> {
    let (risk, cure) = find_risk(facts)?;
    if !checkup.reader.creates_sets {
        let finding = format!("it {risk}, so it may lose its set. If most servers do, {OUTAGE}");
        return Some(Finding::advice(checkup, finding, remedy(cure)));
    }
    let is_alone = field(&facts.info, "connected_slaves").is_none_or(|count| count == "0");
    let remedy = format!("{cure}: without data, nothing is granted for 31 s after a restart of all servers");
    (risk == NO_DATA && is_alone).then(|| Finding::advice(checkup, format!("it {risk}"), remedy))
}

impl Servers {
    /// A warning for whoever has created a set, if most servers may lose it.
    pub(super) async fn warn_of_loss(&self) -> Option<String> {
        if self.reader.creates_sets {
            return None;
        }
        let risk = |facts: Result<Option<ServerFacts>, _>| match facts {
            Ok(facts) => find_risk(&facts?),
            Err(_) => Some(("has not said whether it keeps its data", "check that it does")),
        };
        let facts = join_all(self.endpoints.iter().map(|endpoint| endpoint.facts(self.timeout_ms))).await;
        let risks = self
            .endpoints
            .iter()
            .zip(facts)
            .filter_map(|(endpoint, facts)| Some((endpoint.label(), risk(facts)?)));
        let risks = Vec::from_iter(risks);
        let (label, (risk, cure)) = risks.first().filter(|_| risks.len() > self.endpoints.len() / 2)?;
        let warning = format!("warning: the servers may lose this set, and then {OUTAGE}. {label} {risk}: ");
        Some(self.reader.word(&remedy![warning, remedy(cure)]))
    }
}
