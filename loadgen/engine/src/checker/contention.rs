//! Measures contention: acquisitions that found the lock held, hand-over times, and fairness between nodes.

use std::collections::BTreeMap;

use hdrhistogram::Histogram;
use loadgen_record::{Contention, Count, GrantRecord, Latency, NameCounts, new_histogram};

/// Measures hand-overs of one name, from the call of a release to the next grant.
#[derive(Debug, Default)]
pub(crate) struct Handover {
    release_call_ns: Option<u64>,
}

impl Handover {
    /// Adds the name's next grant. Returns the length of the hand-over if the grant was already waiting when
    /// the previous lease was released.
    pub(crate) fn next(&mut self, grant: &GrantRecord) -> Option<u64> {
        let released_ns = std::mem::replace(&mut self.release_call_ns, grant.release_call_ns)?;
        let was_waiting = grant.call_ns < released_ns && released_ns <= grant.granted_ns;
        was_waiting.then(|| grant.granted_ns - released_ns)
    }
}

/// When a name was held.
///
/// An acquisition met a holder if another lease was valid at any time between its call and its result. This
/// definition does not depend on how a lock waits.
#[derive(Debug, Default)]
pub(crate) struct Occupancy {
    /// The latest end of all leases granted so far.
    pub(super) held_until_ns: u64,
}

impl Occupancy {
    /// Adds the name's next grant. Returns whether it met a holder. Grants and failures must be added in the
    /// order of their results.
    pub(crate) fn grant(&mut self, grant: &GrantRecord) -> bool {
        let met = self.met_since(grant.call_ns);
        let valid = grant.valid_range();
        if !valid.is_empty() {
            self.held_until_ns = self.held_until_ns.max(valid.end);
        }
        met
    }

    /// Whether an acquisition called at `call_ns`, whose result is later than all grants so far, met a
    /// holder.
    pub(crate) fn met_since(&self, call_ns: u64) -> bool {
        self.held_until_ns > call_ns
    }
}

/// What each node requested and got.
#[derive(Debug)]
pub(crate) struct Shares {
    /// For each node: the acquisitions requested, and those granted.
    nodes: BTreeMap<u32, (u64, u64)>,
    handoff_ns: Histogram<u64>,
}

impl Shares {
    pub(crate) fn new() -> Self {
        Self { nodes: BTreeMap::new(), handoff_ns: new_histogram() }
    }

    /// Adds an acquisition by a node.
    pub(crate) fn add(&mut self, node: u32, granted: bool) {
        let (asked, won) = self.nodes.entry(node).or_default();
        *asked += 1;
        *won += u64::from(granted);
    }

    /// Adds a hand-over.
    pub(crate) fn add_handoff(&mut self, length_ns: u64) {
        self.handoff_ns.saturating_record(length_ns);
    }

    pub(crate) fn contention(&self, met_a_holder: Count, names: Vec<NameCounts>) -> Contention {
        Contention {
            met_a_holder: Some(met_a_holder),
            retries_per_grant: None,
            jain_fairness: self.jain_fairness(),
            handoff_us: Latency::of(&self.handoff_ns),
            names,
        }
    }

    /// Jain's index, `(sum x)^2 / (n x sum x^2)`, where x is the share of a node's requests that was granted.
    /// It is 1 if all nodes fare alike, and `1/n` if one gets everything. `None` if nobody got anything.
    fn jain_fairness(&self) -> Option<f64> {
        let shares = || self.nodes.values().map(|&(asked, granted)| granted as f64 / asked as f64);
        let sum: f64 = shares().sum();
        let sum_of_squares: f64 = shares().map(|share| share * share).sum();
        (sum_of_squares > 0.0).then(|| sum * sum / (self.nodes.len() as f64 * sum_of_squares))
    }
}
