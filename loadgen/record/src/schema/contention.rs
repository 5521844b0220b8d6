//! The contention that the checker has measured.

use serde::{Deserialize, Serialize};

use crate::{Count, Latency};

/// How the nodes affected each other.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Contention {
    /// Acquisitions during which another client held the lease, out of all, including warm-up and cool-down.
    /// Defined in the same way for every lock. Missing in older runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub met_a_holder: Option<Count>,
    /// Attempts after the first one, per grant. `None` if nothing was granted. Locks with a queue need few,
    /// polling locks many.
    pub retries_per_grant: Option<f64>,
    /// Jain's index over the share of each node's requests that was granted. 1 is fair. `None` if there were
    /// no requests.
    pub jain_fairness: Option<f64>,
    /// From the call of a release until the next grant of the name, if somebody was waiting.
    pub handoff_us: Latency,
    /// The names with the most refusals, and then the most contention. Missing in older runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<NameCounts>,
}

/// The acquisitions of one name, including warm-up and cool-down.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameCounts {
    pub name: String,
    pub acquisitions: u64,
    pub not_granted: u64,
    pub met_a_holder: u64,
}

impl NameCounts {
    /// The number in a name such as `txn:7`.
    pub fn key(&self) -> Option<u32> {
        self.name.strip_prefix("txn:")?.parse().ok()
    }

    pub fn add(&mut self, granted: bool, met_a_holder: bool) {
        self.acquisitions += 1;
        self.not_granted += u64::from(!granted);
        self.met_a_holder += u64::from(met_a_holder);
    }

    /// Whether nobody got it, although no node of the run held it.
    pub fn is_forgotten(&self) -> bool {
        self.not_granted == self.acquisitions && self.met_a_holder == 0
    }
}

impl Contention {
    /// Adds the retries, which the checker does not see.
    pub fn with_retries(self, attempts: u64, acquisitions: u64, granted: u64) -> Self {
        let retries = attempts.saturating_sub(acquisitions) as f64;
        // Programs report no attempts.
        let is_known = granted > 0 && attempts > 0;
        Self { retries_per_grant: is_known.then(|| retries / granted as f64), ..self }
    }
}
