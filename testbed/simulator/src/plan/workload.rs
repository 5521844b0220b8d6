//! Plans whose load and faults come from a scenario file. The seed determines the rest: clocks, message
//! delays, and when each host requests which name.

use super::draw::{SINGLE_PERCENT, draw_host, draw_server};
use super::{Assumptions, Fault, NetworkPlan, Plan, Terms, Work};
use crate::random::{Dice, Stream};
use crate::time::At;

/// The most hosts in a workload, because sets of them are bits of a word.
pub const WORKLOAD_HOSTS_MAX: usize = 64;
/// The most tasks of a host.
pub const WORKLOAD_TASKS_MAX: usize = 32;

/// The load of a scenario.
#[derive(Clone, Copy, Debug)]
pub struct Workload {
    /// The number of hosts, each with a client. At most 64.
    pub hosts: usize,
    /// The number of tasks per host that request leases. At most 32.
    pub tasks: usize,
    /// The number of endpoints.
    pub endpoints: usize,
    /// The number of names to lock.
    pub names: usize,
    /// The TTL of every lease.
    pub ttl_ms: u32,
    /// How long to wait for a reply.
    pub request_timeout_ms: u32,
    /// The mean time between two leases of a task.
    pub think_us: u64,
    /// The mean time that a lease is held.
    pub hold_us: u64,
    /// How long an acquisition may wait.
    pub wait_ms: u64,
    /// The percentage of requests for the first name.
    pub hot_percent: u32,
    /// How long the work lasts.
    pub length: At,
}

impl Workload {
    /// The plan of a seed with these faults.
    #[must_use]
    pub fn draw(&self, seed: u64, faults: Vec<Fault>) -> Plan {
        let mut dice = Dice::new(seed, Stream::Workload, 0);
        let delay_us_min = dice.spread(30, 400);
        let network = NetworkPlan {
            delay_us_min,
            delay_us_tail: dice.spread(10, delay_us_min),
            link_us_max: 0,
            lose_request_ppm: 0,
            lose_reply_ppm: 0,
            duplicate_ppm: 0,
            stall_ppm: 0,
            break_ppm: 0,
            reconnect_ms: dice.spread(2, 100),
            has_proxy: false,
        };
        let beyond = faults.iter().any(|fault| fault.kind.is_beyond());
        let mut host = || {
            let mut host = draw_host(&mut dice, false, self.endpoints);
            host.tasks = self.tasks.min(WORKLOAD_TASKS_MAX);
            host
        };
        let hosts = (0..self.hosts.min(WORKLOAD_HOSTS_MAX)).map(|_| host()).collect();
        Plan {
            seed,
            assumptions: if beyond { Assumptions::Broken } else { Assumptions::Kept },
            endpoints: self.endpoints,
            hosts,
            servers: (0..self.endpoints).map(|_| draw_server(&mut dice)).collect(),
            names: self.names,
            length: self.length,
            declared_new: true,
            needs_operator: false,
            sets: Vec::new(),
            listed_servers: 0,
            keeps_leases: false,
            busy_name: None,
            failovers: false,
            terms: Terms {
                ttl_ms_low: self.ttl_ms,
                ttl_ms_high: self.ttl_ms,
                ttl_ms_max: 30_000,
                request_timeout_ms: self.request_timeout_ms,
            },
            work: Work {
                think_us: self.think_us,
                hold_us: self.hold_us,
                wait_ms: self.wait_ms,
                single_percent: SINGLE_PERCENT,
                cancel_percent: 0,
                drop_percent: 0,
                validate_percent: 0,
                long_percent: 0,
                manual_percent: 0,
                on_work_percent: 0,
                bounded_percent: 0,
                hot_percent: self.hot_percent,
            },
            crowds: Vec::new(),
            machine: None,
            network,
            links: Vec::new(),
            callers_per_s: 0,
            recipes: None,
            faults,
        }
    }
}
