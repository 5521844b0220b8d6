//! Where and on what terms a run took place, and what it used.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The machine and the program that made a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Environment {
    /// The commit from which this program was built, if known.
    pub commit: Option<String>,
    /// Whether the sources had uncommitted changes.
    pub dirty: Option<bool>,
    /// The compiler that built this program.
    pub compiler: String,
    /// The build profile: `release`, `demo` or `debug`.
    pub profile: String,
    /// The processor's name, if the system reports it.
    pub cpu: Option<String>,
    /// The number of processors that this program may use.
    pub cores: u32,
    /// The kernel and its release.
    pub kernel: String,
    /// Whether senders were woken with a real-time priority. Missing in older runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub real_time: Option<bool>,
    /// `None` if the endpoints were in memory.
    pub server: Option<ServerInfo>,
}

/// The terms on which the nodes ran their lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Harness {
    /// How many processes shared the nodes that were never paused. Their number changes no arrival. Each keeps up to two
    /// cores busy. A node that a fault pauses has a further process, and `--memory` always runs in one.
    #[serde(default = "one_process")]
    pub processes: usize,
    /// Those of each worker, without the lock's own.
    pub threads: usize,
    pub timerfd: bool,
    /// Whether arrivals waited for a core instead of interrupting other work: on Linux, above 1,000 a second.
    pub sched_batch: bool,
    /// The most attempts that a node had in flight, if loadgen limited them.
    pub attempts_max: Option<usize>,
}

/// Runs before 0.1.7 had no more.
const fn one_process() -> usize {
    1
}

/// The servers of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerInfo {
    /// The server and its version, such as `redis 7.0.15`.
    pub version: String,
    /// The image, if this program started containers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// The settings that affect the results.
    pub settings: BTreeMap<String, String>,
}

/// The resources that the run used.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Usage {
    /// Processor time of the nodes and the coordinator.
    pub client_cpu_s: f64,
    /// Processor time of the servers, if this program started them, or if they tell it.
    pub server_cpu_s: Option<f64>,
    /// The most that one of them used. Missing in older runs, and if a server ended or began during the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub busiest_server_cpu_s: Option<f64>,
    /// In a cluster, how many functions each primary ran, by host and port. Missing in older runs, and if primaries changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary_calls: Option<BTreeMap<String, u64>>,
    /// Processor time of Docker's engine and proxies, if the servers are behind them on this machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub docker_cpu_s: Option<f64>,
    /// Processor time of other processes during the run, if the system reports it.
    pub other_cpu_s: Option<f64>,
    /// The share of this program's processors that those took, if known. Missing in older runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub others_share: Option<f64>,
    /// The share of the time for which a hypervisor kept those processors waiting, if known. Missing in older runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub steal_share: Option<f64>,
    /// The share of the time for which anybody used this program's processors, if known. Missing in older runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine_share: Option<f64>,
    /// The most memory that the nodes used, summed over their processes.
    pub client_rss_mib: f64,
    /// What the nodes sent to each endpoint, if it went through fault proxies. Missing in older runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_bytes: Option<Vec<u64>>,
}
