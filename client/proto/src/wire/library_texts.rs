//! Translates the texts of the function libraries into types. No other code may search them for words.
//!
//! Released libraries never change, and released clients match their texts, so later libraries keep those. A library cannot
//! know who asks, nor what the other servers say. So none of its commands reaches a reader as it is.

use crate::advice::{Action, Check, RedisCli};
use crate::membership::join::{Loss, Quarantine};
use crate::remedy;
use crate::trouble::{Kind, Trouble};

/// How every library begins its text for a server with a replica.
const REPLICA: &str = "it has a replica, which would vote a second time if it were promoted";

/// Translates `PROBLEM: REMEDY`. The problem may contain colons, the remedy may not.
#[must_use]
pub fn trouble(text: &str) -> Trouble {
    if text.starts_with(REPLICA) {
        let remedy = remedy![Action::DetachReplica, ". Otherwise, ", Action::AllowFailovers];
        return Trouble::new(REPLICA, remedy).of_kind(Kind::HasReplica);
    }
    let parts = text.rsplit_once(": ").filter(|(problem, remedy)| !problem.is_empty() && !remedy.is_empty());
    let Some((problem, words)) = parts else { return text.into() };
    let remedy = match words.strip_prefix("CONFIG SET ") {
        Some(setting) => Action::Configure(RedisCli::default(), setting.into()).into(),
        // Only a later library can say this.
        None if words.contains("`leasehold ") || words.contains("lh_new") => {
            remedy!["with the newest version of the command, run ", Check::Doctor]
        }
        None => remedy![words],
    };
    let kind = if text.starts_with("cluster mode is on") { Kind::ClusterNode } else { Kind::Other };
    Trouble::new(problem, remedy).of_kind(kind)
}

/// Translates the refusal of one operation, if it advises a command. The others stay as they are.
#[must_use]
pub fn advising_refusal(text: &str) -> Option<Trouble> {
    (text.starts_with(REPLICA) || text.contains("`leasehold ")).then(|| trouble(text))
}

impl Loss {
    /// Whether the endpoint was only empty when its set was made, as a new one is.
    #[must_use]
    pub fn is_new_set(&self) -> bool {
        self.reason.ends_with("has no record of earlier votes")
    }
}

impl Quarantine {
    /// Whether its reason is that the server has evicted keys.
    #[must_use]
    pub fn is_eviction(&self) -> bool {
        self.reason.starts_with("keys were evicted")
    }
}
