//! Runs a scenario in the simulator. The load and the faults come from the same file as for real servers, and
//! the seed determines the rest. If the simulator does not support something, the error names the file, the
//! line and the key.

use std::time::Duration;

use leasehold_sim::plan::{
    self as sim, Direction, Extra, Fault, FaultKind, Plan, WORKLOAD_HOSTS_MAX, WORKLOAD_TASKS_MAX, Workload,
};
use leasehold_sim::time::At;
use leasehold_test_servers::{Data, Delay, LinkDirection, LinkFault};
use loadgen_engine::locks::REQUEST_TIMEOUT;
use loadgen_engine::scenario::{
    self, Arrivals, ClockChange, Hold, LogReader, PlannedFault, Profile, Scenario, planned,
};
use loadgen_engine::system::clock::duration_ns;
use loadgen_record::Skew;

/// The same as for real servers.
const ENDPOINTS: u32 = 3;

/// A scenario that the simulator supports.
pub(super) struct SimulatedScenario {
    scenario: Scenario,
    workload: Workload,
}

/// The simulator does not support something in the scenario.
#[derive(Debug, thiserror::Error)]
#[error("scenario {scenario}: {complaint}, or use `loadgen run`")]
pub(super) struct Unsupported {
    scenario: String,
    complaint: &'static str,
}

impl SimulatedScenario {
    pub(super) fn new(scenario: Scenario) -> Result<Self, Unsupported> {
        if let Some(complaint) = complaint(&scenario) {
            return Err(Unsupported { scenario: scenario.name, complaint });
        }
        let workload = workload(&scenario.load);
        Ok(Self { scenario, workload })
    }

    /// The plan of a seed.
    pub(super) fn draw(&self, seed: u64) -> Plan {
        let Scenario { load, faults, .. } = &self.scenario;
        let planned = planned(load, ENDPOINTS, faults, seed);
        self.workload.draw(seed, planned.iter().flat_map(simulated_faults).collect())
    }
}

fn complaint(scenario: &Scenario) -> Option<&'static str> {
    let load = &scenario.load;
    if load.nodes as usize > WORKLOAD_HOSTS_MAX {
        return Some("the simulator runs at most 64 nodes; change \"nodes\"");
    }
    if load.profile != Profile::Constant {
        return Some("the simulator's rate is constant; leave \"profile\" out");
    }
    if load.trace.is_some() || !matches!(load.hold, Hold::Constant(_)) {
        return Some("the simulator draws its own holds; give \"hold\" one time, and leave \"trace\" out");
    }
    if load.arrivals != Arrivals::Poisson {
        return Some("the simulator draws arrivals from the seed; leave \"arrivals\" out");
    }
    if matches!(load.skew, Skew::Zipf(_)) {
        return Some("the simulator knows only uniform and hot:SHARE; change \"skew\"");
    }
    if load.log != LogReader::None {
        return Some("simulated nodes log nothing; leave \"log\" out");
    }
    if load.kept > 0 {
        return Some("the simulator draws clients with many leases from the seed; leave \"kept\" out");
    }
    if load.pairs > 0.0 {
        return Some("simulated nodes take one name at a time; leave \"pairs\" out");
    }
    scenario.faults.iter().find_map(|fault| match fault.kind {
        scenario::FaultKind::Failover { .. } | scenario::FaultKind::Reshard => {
            Some("the simulator has failovers in seeds of its own; leave the failover and reshard faults out")
        }
        scenario::FaultKind::CopyEndpoint => {
            Some("the simulator copies data in seeds of its own; leave the copy-endpoint fault out")
        }
        scenario::FaultKind::Link(_, LinkFault::Throttle { .. }) => {
            Some("the simulator's messages have no size; leave the throttle fault out")
        }
        scenario::FaultKind::Link(_, LinkFault::LoseReply { share }) if share < 1.0 => {
            Some("the simulator loses all replies or none; set \"share\" to 1")
        }
        _ => None,
    })
}

/// The load for the simulator, in which each task acquires, holds and releases a lease, and then pauses. The
/// number of tasks and the length of the pauses give the required rate if nothing is delayed.
fn workload(load: &scenario::Load) -> Workload {
    let us = |time| duration_ns(time) / 1_000;
    // The time between two acquisitions of a node.
    let apart_us = us(Duration::from_secs_f64(f64::from(load.nodes) / load.rate_per_s)).max(1);
    let hold_us = us(load.hold.mean()).max(1);
    let (tasks, think_us) = if load.think.is_zero() {
        let tasks = (hold_us * 2 / apart_us + 2).min(WORKLOAD_TASKS_MAX as u64);
        (tasks, (tasks * apart_us).saturating_sub(hold_us).max(1_000))
    } else {
        (1, us(load.think))
    };
    let ttl_ms = u32::try_from(load.ttl.as_millis()).unwrap_or(u32::MAX);
    let timeout_ms = u32::try_from(REQUEST_TIMEOUT.as_millis()).unwrap_or(u32::MAX);
    Workload {
        hosts: load.nodes as usize,
        tasks: usize::try_from(tasks).unwrap_or(WORKLOAD_TASKS_MAX),
        endpoints: ENDPOINTS as usize,
        names: load.keys as usize,
        ttl_ms,
        request_timeout_ms: timeout_ms.min(ttl_ms * 2 / 5),
        think_us,
        hold_us,
        wait_ms: us(load.wait) / 1_000,
        hot_percent: match load.skew {
            Skew::Hot(share) => {
                (0..100).find(|percent| f64::from(*percent) + 0.5 > share * 100.0).unwrap_or(100)
            }
            Skew::Uniform | Skew::Zipf(_) => 0,
        },
        length: At(load.length_ns()),
    }
}

/// The simulator's faults for one occurrence of a fault.
fn simulated_faults(planned: &PlannedFault) -> Vec<Fault> {
    let (from, until) = (At(planned.start_ns), At(planned.end_ns));
    let numbers = |members: &[u32]| members.iter().map(|&member| member as usize).collect::<Vec<_>>();
    let (hosts, endpoints) = (numbers(&planned.nodes), numbers(&planned.endpoints));
    let kinds: Vec<FaultKind> = match planned.kind {
        scenario::FaultKind::PauseNode => {
            hosts.into_iter().map(|host| FaultKind::PauseHost { host }).collect()
        }
        scenario::FaultKind::Link(direction, fault) => {
            let links = SimulatedLinks { hosts, endpoints, direction: simulated(direction) };
            links.faults(fault, from < until)
        }
        scenario::FaultKind::FillCache => {
            // A cache that loses all its keys every second.
            let times = || (from.0..until.0).step_by(1_000_000_000).map(At);
            let evict = |endpoint, at| Fault {
                kind: FaultKind::Evict { endpoint, keys: u64::MAX },
                from: at,
                until: at,
            };
            return endpoints
                .into_iter()
                .flat_map(|endpoint| times().map(move |at| evict(endpoint, at)))
                .collect();
        }
        kind => endpoints.into_iter().filter_map(|endpoint| of_endpoint(kind, endpoint)).collect(),
    };
    let fault = |kind| {
        // A connection breaks at a single moment.
        let at_once = matches!(kind, FaultKind::Break { .. });
        Fault { kind, from, until: if at_once { from } else { until } }
    };
    kinds.into_iter().map(fault).collect()
}

fn of_endpoint(kind: scenario::FaultKind, endpoint: usize) -> Option<FaultKind> {
    Some(match kind {
        scenario::FaultKind::PauseEndpoint => FaultKind::HangServer { endpoint },
        scenario::FaultKind::KillEndpoint(Some(Data::Keep) | None) | scenario::FaultKind::StopEndpoint => {
            FaultKind::CrashServer { endpoint, data: sim::Data::Kept }
        }
        scenario::FaultKind::KillEndpoint(Some(Data::Discard)) => {
            FaultKind::CrashServer { endpoint, data: sim::Data::Lost }
        }
        scenario::FaultKind::Flush => FaultKind::Flush { endpoint },
        scenario::FaultKind::Clock(change) => clock(endpoint, change),
        scenario::FaultKind::PauseNode
        | scenario::FaultKind::FillCache
        | scenario::FaultKind::CopyEndpoint
        | scenario::FaultKind::Failover { .. }
        | scenario::FaultKind::Reshard
        | scenario::FaultKind::Link(..) => return None,
    })
}

fn clock(endpoint: usize, change: ClockChange) -> FaultKind {
    match change {
        ClockChange::Rate(rate) => {
            let millionths = Duration::from_secs_f64(rate).as_micros();
            let rate_ppm = i64::try_from(millionths).unwrap_or(i64::MAX).saturating_sub(1_000_000);
            FaultKind::RunOff { endpoint, rate_ppm }
        }
        ClockChange::JumpMs(ms @ 0..) => FaultKind::StepForward { endpoint, ms: ms.unsigned_abs() },
        ClockChange::JumpMs(ms) => FaultKind::StepBack { endpoint, ms: ms.unsigned_abs() },
    }
}

const fn simulated(direction: LinkDirection) -> Direction {
    match direction {
        LinkDirection::Both => Direction::Both,
        LinkDirection::ToEndpoint => Direction::Requests,
        LinkDirection::ToNode => Direction::Replies,
    }
}

/// The links between these nodes and endpoints.
struct SimulatedLinks {
    hosts: Vec<usize>,
    endpoints: Vec<usize>,
    direction: Direction,
}

impl SimulatedLinks {
    fn faults(&self, fault: LinkFault, lasts: bool) -> Vec<FaultKind> {
        let Self { direction, .. } = *self;
        match fault {
            // Pending data arrives when the fault ends, as with TCP.
            LinkFault::Partition => vec![self.partition(direction, false)],
            LinkFault::LoseReply { .. } => vec![self.partition(Direction::Replies, true)],
            LinkFault::Latency(delay) => {
                let us = |time| duration_ns(time) / 1_000;
                let extra = match delay {
                    Delay::Constant(time) => Extra::Constant { us: us(time) },
                    Delay::Uniform(least, most) => Extra::Uniform { us_min: us(least), us_max: us(most) },
                    Delay::Exponential(mean) => Extra::Exponential { us_mean: us(mean) },
                    // Scenario files cannot contain this.
                    Delay::Sometimes(share, delay) => Extra::Constant { us: us(delay.mul_f64(share)) },
                };
                let hosts = bits(&self.hosts);
                let slow = |&endpoint| FaultKind::Slow { hosts, endpoint, direction, extra };
                self.endpoints.iter().map(slow).collect()
            }
            // Existing connections are dead without notice; new ones work.
            LinkFault::HalfOpen => {
                self.each(|host, endpoint| FaultKind::Break { host, endpoint, silent: true })
            }
            LinkFault::Reset => {
                let mut kinds =
                    self.each(|host, endpoint| FaultKind::Break { host, endpoint, silent: false });
                // New connections are also reset until the fault ends.
                kinds.extend(lasts.then(|| self.partition(Direction::Both, true)));
                kinds
            }
            LinkFault::Stall => {
                let mut kinds = Vec::new();
                if direction != Direction::Replies {
                    kinds = self.each(|host, endpoint| FaultKind::Stall { host, endpoint });
                }
                if direction != Direction::Requests {
                    kinds.push(self.partition(Direction::Replies, false));
                }
                kinds
            }
            // Rejected earlier.
            LinkFault::Throttle { .. } => Vec::new(),
        }
    }

    fn partition(&self, direction: Direction, lose: bool) -> FaultKind {
        let endpoints = u32::try_from(bits(&self.endpoints)).unwrap_or(u32::MAX);
        FaultKind::Partition { hosts: bits(&self.hosts), endpoints, direction, lose }
    }

    fn each(&self, kind: impl Fn(usize, usize) -> FaultKind) -> Vec<FaultKind> {
        let pairs = self.hosts.iter().flat_map(|&host| self.endpoints.iter().map(move |&on| (host, on)));
        pairs.map(|(host, endpoint)| kind(host, endpoint)).collect()
    }
}

/// A set as bits. There are at most 64 nodes.
fn bits(members: &[usize]) -> u64 {
    members.iter().filter(|&&member| member < 64).fold(0, |set, member| set | 1 << member)
}

#[cfg(test)]
mod tests {
    use leasehold_sim::swarm::Swarm;
    use loadgen_engine::scenario::BUILTIN;

    use super::*;

    #[test]
    fn what_has_no_counterpart_is_refused_by_its_key() {
        for (text, key) in [
            ("[load]\nskew = \"zipf:1.0\"\n", "skew"),
            ("[load]\nprofile = \"ramp:50\"\n", "profile"),
            ("[load]\nnodes = 65\n", "nodes"),
            ("[load]\npairs = \"20%\"\n", "pairs"),
            ("[[fault]]\nkind = \"throttle\"\nlength = \"1s\"\nbytes_per_s = 10\n", "throttle"),
            ("[[fault]]\nkind = \"lose-reply\"\nlength = \"1s\"\nshare = 0.5\n", "share"),
        ] {
            let scenario = Scenario::parse("test", "test.toml", text).unwrap();
            let error =
                SimulatedScenario::new(scenario).err().map(|error| error.to_string()).unwrap_or_default();
            assert!(error.starts_with("scenario test: ") && error.contains(key), "{text:?}: {error}");
        }
    }

    #[test]
    #[ignore = "trial: make trials"]
    fn every_scenario_that_ships_breaks_nothing_in_virtual_time() {
        for builtin in BUILTIN.iter().filter(|builtin| {
            !builtin.name.starts_with("chaos")
                && !["failover", "maintenance", "deployment"].contains(&builtin.name)
        }) {
            let mut scenario = builtin.scenario().unwrap();
            // Use a tenth of the load, because the faults already take most of the test's time.
            scenario.load.rate_per_s /= 10.0;
            // Without faults, one second is like the next, and a build without optimisation needs 1 ms for each lease.
            if scenario.faults.is_empty() {
                let enough = Duration::from_secs_f64(5_000.0 / scenario.load.rate_per_s);
                scenario.load.duration = scenario.load.duration.min(enough);
            }
            let simulated = SimulatedScenario::new(scenario).unwrap_or_else(|error| panic!("{error}"));
            let report = Swarm {
                first: 1,
                seeds: 2,
                time: None,
                threads: 2,
                draw: &|seed| simulated.draw(seed),
                mutation: None,
                until_found: false,
            }
            .play();
            assert_eq!(report.failed, 0, "{}: {:#?}", builtin.name, report.failures);
            assert!(report.counts.grants > 50, "{} grants nothing: {:?}", builtin.name, report.counts);
            let faults = simulated.scenario.faults.len();
            assert!(faults == 0 || report.counts.exposed_any > 0, "{}: {:?}", builtin.name, report.counts);
        }
    }
}
