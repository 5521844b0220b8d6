//! What a seed determines before its run: sizes, lease terms, work, network, and a list of faults that can be
//! shrunk.

mod bias;
mod caches;
mod creations;
mod crowds;
mod declarations;
mod draw;
mod elections;
mod failovers;
mod fault;
mod links;
mod machine;
mod members;
mod nights;
mod overloads;
mod print;
mod recipes;
mod records;
mod restarts;
mod setups;
mod spreads;
mod waiters;
mod workload;

pub use bias::Bias;
pub use crowds::Crowd;
pub use fault::{Data, Direction, Extra, Fault, FaultKind, KINDS, SetCommand};
pub(crate) use fault::{MESSAGE, QUARANTINE};
pub use links::Link;
pub use machine::Machine;
pub use overloads::{Cause, Overload};
pub(crate) use overloads::{JUDGED_S, MEASURED_S, OVERLOAD_FROM_S, RECOVERY_S};
pub use recipes::Recipes;
use serde::{Deserialize, Serialize};
pub use workload::{WORKLOAD_HOSTS_MAX, WORKLOAD_TASKS_MAX, Workload};

use crate::time::At;

/// Everything about a run that is not drawn during the run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    /// The seed of all random numbers.
    pub seed: u64,
    /// Whether the run keeps the assumptions of exclusion. If not, only fencing must work.
    pub assumptions: Assumptions,
    /// The usual number of endpoints in a set. There may be more servers.
    pub endpoints: usize,
    /// The hosts. Each is a process with its own client.
    pub hosts: Vec<HostPlan>,
    /// The endpoints' servers. At most 31, because sets of them are bits of a word.
    pub servers: Vec<ServerPlan>,
    /// How many of the last servers form sets of three that only a directory names.
    #[serde(default)]
    pub listed_servers: usize,
    /// The number of names to lock.
    pub names: usize,
    /// How long work and faults last. A quiet phase with final checks follows.
    pub length: At,
    /// Whether an operator declared the servers new. If not, they begin in quarantine.
    pub declared_new: bool,
    /// Whether no client creates a set. Any second set is then a violation.
    #[serde(default)]
    pub needs_operator: bool,
    /// The sets that exist before any host starts, each as bits of servers. All other servers are blank.
    #[serde(default)]
    pub sets: Vec<u32>,
    /// Whether the faults are so few and far apart that no lease may be lost.
    pub keeps_leases: bool,
    /// In a patch night, the name of the short leases. The servers are restarted in turn, and that must cost nothing.
    #[serde(default)]
    pub busy_name: Option<usize>,
    /// Whether the servers are under Sentinels, so that their sets are made for failovers.
    pub failovers: bool,
    /// The terms of the leases.
    pub terms: Terms,
    /// What holders do.
    pub work: Work,
    /// Leases that the first host keeps, in place of that work.
    pub crowds: Vec<Crowd>,
    /// The machine that all processes share. `None` gives each of them enough processor time.
    pub machine: Option<Machine>,
    /// The network without faults.
    pub network: NetworkPlan,
    /// The delays of single links, in the order in which they change.
    #[serde(default)]
    pub links: Vec<Link>,
    /// How many callers a second ask any host for a name of their own, beside that work.
    #[serde(default)]
    pub callers_per_s: u64,
    /// Whether tasks ask as `and` and `holders` do.
    #[serde(default)]
    pub recipes: Option<Recipes>,
    /// The faults.
    pub faults: Vec<Fault>,
}

/// Whether the assumptions of exclusion hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Assumptions {
    /// Clocks run within 1 % of each other, no server's clock steps forward, and no host's clock stops.
    Kept,
    /// Clocks may violate this. Fencing tokens must still work.
    Broken,
}

/// A process with a client.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct HostPlan {
    /// How many tasks request leases concurrently.
    pub tasks: usize,
    /// How much faster the host's clock runs, in millionths.
    pub rate_ppm: i64,
    /// How far the wall clock is off. It is used only to propose tokens.
    pub wall_offset_us: i64,
    /// The resolution of the wall clock. A coarse clock gives more equal proposals.
    pub wall_grain_us: u64,
    /// The endpoints in the client's list, as bits.
    pub endpoints: u32,
    /// Whether the process was forked from the first host's, or resumed from its snapshot. Both clients then
    /// start with the same state.
    pub is_twin: bool,
    /// Whether a caller that does not wait leaves it to each endpoint to correct its proposal. Endpoints then draw
    /// different tokens, which is otherwise too rare to test their advance.
    #[serde(default)]
    pub has_raw_clock: bool,
    /// Which names the host uses for servers.
    pub names: Names,
    /// The longest TTL of a set that the host creates, if it is less than that of the [`Terms`].
    pub ttl_ms_max: Option<u32>,
}

/// The names that a host's list has for servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Names {
    /// The usual names.
    Usual,
    /// Different names for the same servers.
    Other,
    /// The usual names, but the first endpoint's name leads to the first additional server.
    Redirected,
}

/// A server.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ServerPlan {
    /// How much faster the server's clock runs, in millionths.
    pub rate_ppm: i64,
    /// How far the server's clock is off.
    pub offset_us: i64,
}

/// The terms of the leases.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Terms {
    /// The TTL of each round is drawn from this range, like a varying adaptive TTL. Both are equal for a
    /// fixed TTL.
    pub ttl_ms_low: u32,
    /// See `ttl_ms_low`.
    pub ttl_ms_high: u32,
    /// The longest TTL that any set of the run allows. Grace locks use it.
    pub ttl_ms_max: u32,
    /// How long to wait for a reply.
    pub request_timeout_ms: u32,
}

impl Terms {
    /// The longest time for two renewals: each begins after 0.6 of the TTL at the latest, on a clock that may be slow.
    #[must_use]
    pub const fn two_renewals_ms(&self) -> u64 {
        self.ttl_ms_high as u64 * 122 / 100
    }
}

/// What holders do, as means and percentages.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Work {
    /// The time between two leases.
    pub think_us: u64,
    /// The time that a lease is held.
    pub hold_us: u64,
    /// How long to wait for a lease.
    pub wait_ms: u64,
    /// Acquisitions that do not wait, and make a single attempt.
    pub single_percent: u32,
    /// Acquisitions that are cancelled.
    pub cancel_percent: u32,
    /// Leases that are dropped instead of released.
    pub drop_percent: u32,
    /// Leases that are validated before they are used.
    pub validate_percent: u32,
    /// Leases that are held for several TTLs.
    pub long_percent: u32,
    /// Leases that are only renewed manually.
    pub manual_percent: u32,
    /// Leases that are renewed only after a heartbeat.
    pub on_work_percent: u32,
    /// Leases with a maximum hold time.
    pub bounded_percent: u32,
    /// Requests for the first name, or for a patch night's busy one. The others are evenly distributed.
    pub hot_percent: u32,
}

/// The network without faults. Delays are one way.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct NetworkPlan {
    /// The shortest delay.
    pub delay_us_min: u64,
    /// The mean of the additional delay. Most are shorter, some several times as long.
    pub delay_us_tail: u64,
    /// The longest delay that one of the plan's links adds.
    #[serde(default)]
    pub link_us_max: u64,
    /// Requests that are lost, per million.
    pub lose_request_ppm: u32,
    /// Replies that are lost, per million. Their requests still run.
    pub lose_reply_ppm: u32,
    /// Requests that run a second time later, per million.
    pub duplicate_ppm: u32,
    /// Connections that stall with a command in them, per million requests. The command runs later.
    pub stall_ppm: u32,
    /// Connections that break, per million requests.
    pub break_ppm: u32,
    /// How long reconnecting takes.
    pub reconnect_ms: u64,
    /// Whether a proxy takes the requests, and still delivers them after their client has reset its connection.
    pub has_proxy: bool,
}

impl NetworkPlan {
    /// The longest delay without faults.
    #[must_use]
    pub const fn delay_us_max(&self) -> u64 {
        self.delay_us_min + 6 * self.delay_us_tail + self.link_us_max
    }

    /// The same network, without lost, duplicated, stalled or late messages.
    #[must_use]
    pub const fn without_noise(mut self) -> Self {
        self.lose_request_ppm = 0;
        self.lose_reply_ppm = 0;
        self.duplicate_ppm = 0;
        self.stall_ppm = 0;
        self.break_ppm = 0;
        self.has_proxy = false;
        self
    }
}

/// The first `count` endpoints, as bits.
#[must_use]
pub const fn first_endpoints(count: usize) -> u32 {
    (1 << count) - 1
}

impl Plan {
    /// How many of the first servers may be in a host's list.
    #[must_use]
    pub const fn named_servers(&self) -> usize {
        self.servers.len() - self.listed_servers
    }

    /// Ends the work and all faults at this moment. Removes faults that would begin later.
    pub fn end_at(&mut self, length: At) {
        self.length = length;
        self.faults.retain(|fault| fault.from < length);
        for fault in &mut self.faults {
            fault.until = fault.until.min(length);
        }
    }

    /// Removes the last host, and the faults that affect only this host.
    pub fn drop_last_host(&mut self) {
        self.hosts.pop();
        let hosts = self.hosts.len();
        let endpoints = self.servers.len();
        self.faults.retain(|fault| fault.kind.fits(hosts, endpoints));
    }
}
