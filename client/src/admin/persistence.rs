//! Says which servers may lose their set, because only a person gives them another.

use futures::future::join_all;
use leasehold_proto::advice::{Remedy, Setting};
use leasehold_proto::remedy;

use super::servers::Servers;
use crate::endpoint::{ServerFacts, eviction_policy, field};

pub(super) const NO_DATA: &str = "keeps no data on disk";
pub(super) const OUTAGE: &str = "nobody gets a lease until a person acts";

/// Why a restart may take the set away from a server, and what prevents that.
pub(super) fn find_risk(facts: &ServerFacts) -> Option<(&'static str, &'static str)> {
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

pub(super) fn or_auto_create(cure: &str) -> Remedy {
    remedy![
        format!("{cure}. If you cannot, give every client "),
        Setting::AutoCreate,
        ", with which a wrong list of servers makes a second set"
    ]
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
        Some(self.reader.word(&remedy![warning, or_auto_create(cure)]))
    }
}
