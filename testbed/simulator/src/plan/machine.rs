//! A machine that all processes share.

use serde::{Deserialize, Serialize};

use super::Overload;

/// One machine for all hosts and servers of a plan. Each of their steps takes processor time, so queues grow
/// as on a real machine.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Machine {
    /// Processor cores.
    pub cores: usize,
    /// Processes of other programs, which are busy for most of each second.
    pub neighbours: usize,
    /// How many leases are requested per second, for each second after the first, in which hosts connect.
    /// Requests arrive whether or not earlier ones have been granted.
    pub rates: Vec<u64>,
    /// An overload from which the servers must recover. Only then do they have a quota of processor time.
    #[serde(default)]
    pub overload: Option<Overload>,
}
