//! Says which servers may lose their set, because only a person gives them another.

use futures::future::join_all;
use leasehold_proto::advice::{Action, RedisCli, Remedy, Setting};
use leasehold_proto::remedy;

use super::servers::Servers;
use crate::endpoint::{ServerFacts, eviction_policy, field, redis_cli};

pub(super) const NO_DATA: &str = "keeps no data on disk";
pub(super) const OUTAGE: &str = "nobody gets a lease until a person acts";

/// Why a restart may take the set away from a server, and what prevents that.
pub(super) fn find_risk(facts: &ServerFacts, server: RedisCli) -> Option<(&'static str, Remedy)> {
    let save = Action::StartAppending(server).into();
    match facts.save.as_deref().filter(|_| field(&facts.info, "aof_enabled") == Some("0")) {
        Some("") => Some((NO_DATA, save)),
        None if field(&facts.info, "aof_enabled") != Some("1") => {
            Some(("has no append-only file, and does not tell whether it writes snapshots", save))
        }
        _ => eviction_policy(&facts.info).map(|_| {
            ("may evict its record before a restart", "give the locks a server of their own".into())
        }),
    }
}

pub(super) fn or_auto_create(cure: Remedy) -> Remedy {
    remedy![
        cure,
        ". If you cannot, give every client ",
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
        let facts = join_all(self.endpoints.iter().map(|endpoint| endpoint.facts(self.timeout_ms))).await;
        let risks = self.endpoints.iter().zip(facts).enumerate().filter_map(|(place, (endpoint, facts))| {
            let tls = self.redis_cli_tls.get(place).map_or("", String::as_str);
            let server = endpoint.server().unwrap_or_else(|| endpoint.label().to_owned());
            let risk = match facts {
                Ok(facts) => find_risk(&facts?, redis_cli(tls, &server))?,
                Err(_) => ("has not said whether it keeps its data", "check that it does".into()),
            };
            Some((endpoint.label(), risk))
        });
        let risks = Vec::from_iter(risks);
        let (label, (risk, cure)) = risks.first().filter(|_| risks.len() > self.endpoints.len() / 2)?;
        let warning = format!("warning: the servers may lose this set, and then {OUTAGE}. {label} {risk}: ");
        Some(self.reader.word(&remedy![warning, or_auto_create(cure.clone())]))
    }
}
