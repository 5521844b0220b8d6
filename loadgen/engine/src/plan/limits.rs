//! Refuses a plan that cannot run, and explains why.

use std::time::Duration;

use leasehold::internal::durations::exactly;
use loadgen_record::text::rate;
use loadgen_record::{Error, Shard};

use crate::locks::Needs;
use crate::plan::Plan;
use crate::scenario::{Fault, FaultKind, Load, Scenario, Stretch, dropped};
use crate::servers::{Backend, ENDPOINTS, Source, Topology, is_looked_up};
use crate::system::process::allow_open_files;

const TTL_MIN: Duration = Duration::from_millis(50);
const TTL_MAX: Duration = Duration::from_secs(30);
/// Histograms end at one minute.
const HOLD_MAX: Duration = Duration::from_secs(30);
/// The timers have no finer steps.
const POLL_MIN: Duration = Duration::from_millis(1);
/// More than between any two regions. A login takes several round trips, and the peers give it two seconds.
const LATENCY_MAX: Duration = Duration::from_millis(400);
const DURATION_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// The most leases that all nodes keep together, and for how long. The checker stores all other grants until they end.
const KEPT_MAX: u64 = 1_000_000;
const KEPT_FOR_MAX: Duration = Duration::from_secs(15 * 60);
/// How often all faults together may happen, on servers and in the simulator, which keeps more for each.
const REPEATS_MAX: u64 = 1_000_000;
const SIMULATED_REPEATS_MAX: u64 = 100_000;
/// Each paused node needs its own process.
const PAUSED_NODES_MAX: usize = 64;
/// Files that a process opens apart from its connections to endpoints.
const OTHER_FILES: u64 = 200;

/// Limits the plan to the nodes of one machine.
pub fn share(plan: &mut Plan, shard: Shard, endpoints: &[String]) -> Result<(), Error> {
    if endpoints.iter().any(|url| is_looked_up(url)) {
        return Err(
            "--shard needs plain addresses, because all machines must read the same server's clock".into()
        );
    }
    let nodes = plan.load.nodes;
    if shard.of > nodes {
        return Err(format!("{0} shards need at least {0} nodes, and there are {nodes}", shard.of).into());
    }
    if plan.lock.backend != Backend::Redis {
        return Err(format!("--shard needs Redis servers, and the lock {} uses none", plan.lock.title).into());
    }
    plan.shard = shard;
    Ok(())
}

/// Checks that the plan can run on these servers.
pub fn check(plan: &Plan, servers: &Source) -> Result<(), Error> {
    check_load(&plan.load)?;
    check_repeats(&plan.load, &plan.faults, REPEATS_MAX)?;
    if let Some(hold) = plan.drawn_hold() {
        within("hold", hold.mean(), Duration::ZERO, HOLD_MAX)?;
    }
    within("poll", plan.poll, POLL_MIN, HOLD_MAX)?;
    within("latency", plan.latency, Duration::ZERO, LATENCY_MAX)?;
    let (pauses, nodes) = (plan.paused_nodes().len(), plan.load.nodes);
    if pauses > 0 && (pauses >= nodes as usize || pauses > PAUSED_NODES_MAX) {
        return Err(format!(
            "the faults pause {pauses} of {nodes} nodes; at least one must keep running, and at most {PAUSED_NODES_MAX} can be paused. Use more --nodes, or save `loadgen scenarios NAME` as a file and change its faults"
        )
        .into());
    }
    check_faults(plan, servers)?;
    if *servers == Source::Memory && !plan.lock.runs_in_memory {
        return Err(format!(
            "the lock {} needs servers; omit --memory, or use leasehold, redis-plain or setnx",
            plan.lock.title
        )
        .into());
    }
    let endpoints = match servers {
        Source::Given(urls) => u32::try_from(urls.len()).unwrap_or(u32::MAX),
        Source::Own(_) | Source::Memory => ENDPOINTS,
    };
    if *servers != Source::Memory && plan.lock.needs != Needs::Nothing {
        // A node has a connection for commands and one for notifications, and a fault proxy has two ends.
        let has_proxies = !plan.latency.is_zero() || plan.faults.iter().any(|fault| fault.kind.is_of_links());
        let to_each = if has_proxies { 4 } else { 2 };
        // A stable address or a relay has two more, and clients ask a cluster or a Sentinel where to connect.
        let to_each = if plan.topology.has_replicas() { 3 * to_each } else { to_each };
        let pipes = if plan.lock.program.is_some() { 3 } else { 0 };
        allow_open_files(u64::from(nodes) * (u64::from(endpoints) * to_each + pipes) + OTHER_FILES)?;
    }
    // A part of a trace is the user's choice, and the run says how many rows it has.
    plan.load_cut_off().filter(|_| plan.trace.is_none()).inspect(|what| log!("warning: {what}"));
    let dropped = dropped(&plan.load, endpoints, &plan.faults, plan.seed);
    if dropped > 0 {
        log!(
            "warning: {dropped} of the scenario's faults never happen; run longer, or with more nodes or endpoints"
        );
    }
    Ok(())
}

/// Checks the limits of a scenario that need no servers, for `loadgen simulate`.
pub fn check_simulated(scenario: &Scenario) -> Result<(), Error> {
    check_load(&scenario.load)?;
    within("hold", scenario.load.hold.mean(), Duration::ZERO, HOLD_MAX)?;
    check_repeats(&scenario.load, &scenario.faults, SIMULATED_REPEATS_MAX)
}

/// Each occurrence of a fault is planned before the run.
fn check_repeats(load: &Load, faults: &[Fault], repeats_max: u64) -> Result<(), Error> {
    let repeats = faults.iter().map(|fault| fault.repeats(load)).fold(0, u64::saturating_add);
    if repeats <= repeats_max {
        return Ok(());
    }
    Err(format!(
        "the faults would happen {repeats} times, and the limit is {repeats_max}; lengthen \"every\", set \"count\", or shorten the run"
    )
    .into())
}

fn check_load(load: &Load) -> Result<(), Error> {
    let hour = Duration::from_secs(60 * 60);
    within("ttl", load.ttl, TTL_MIN, TTL_MAX)?;
    within("wait", load.wait, Duration::ZERO, HOLD_MAX)?;
    within("think", load.think, Duration::ZERO, HOLD_MAX)?;
    within("duration", load.duration, Duration::from_secs(1), DURATION_MAX)?;
    within("warm-up", load.warm_up, Duration::ZERO, hour)?;
    within("cool-down", load.cool_down, Duration::ZERO, hour)?;
    if load.rate_per_s <= 0.0 {
        return Err("every stage of the run has the rate 0".into());
    }
    check_kept(load)?;
    check_think(load)
}

fn check_kept(load: &Load) -> Result<(), Error> {
    let kept = u64::from(load.kept) * u64::from(load.nodes);
    if kept > KEPT_MAX {
        return Err(
            format!("the nodes would keep {kept} leases, and the limit is {KEPT_MAX}; lower --kept").into()
        );
    }
    if kept > 0 && Duration::from_nanos(load.length_ns()) > KEPT_FOR_MAX {
        let minutes = KEPT_FOR_MAX.as_secs() / 60;
        return Err(
            format!("a run with kept leases lasts {minutes} minutes at most; shorten --duration").into()
        );
    }
    Ok(())
}

/// A node that pauses after each release makes one acquisition at a time, so it cannot keep up with any rate.
fn check_think(load: &Load) -> Result<(), Error> {
    let stretches = load.stretches();
    let arrivals: f64 = stretches.iter().map(Stretch::arrivals).sum();
    let length_s: f64 = stretches.iter().map(|part| part.length_s).sum();
    let (rate_per_s, pause) = (arrivals / length_s, load.think + load.hold.mean());
    let most_per_s = f64::from(load.nodes) / pause.as_secs_f64();
    // What comes due during a pause may be sent later.
    if load.think.is_zero() || arrivals <= most_per_s * (length_s + load.wait.as_secs_f64()) {
        return Ok(());
    }
    let (think, hold, nodes) = (load.think, load.hold.mean(), load.nodes);
    let [most, asked] = [most_per_s, rate_per_s].map(rate);
    Err(format!(
        "with --think {think:?} and --hold {hold:?}, {nodes} nodes can make {most} acquisitions a second, and \
         {asked} are asked for; lower the rate, shorten --think, or use more --nodes"
    )
    .into())
}

fn check_faults(plan: &Plan, servers: &Source) -> Result<(), Error> {
    for Fault { kind, .. } in &plan.faults {
        let fault = kind.name();
        match kind {
            FaultKind::PauseNode => {}
            FaultKind::Clock(_) => {
                return Err(
                    "loadgen cannot change the clock of a server; `loadgen simulate --scenario` can".into()
                );
            }
            _ if *servers == Source::Memory => {
                return Err(format!(
                    "the fault {fault} needs servers; omit --memory. In memory, only nodes can be paused"
                )
                .into());
            }
            FaultKind::Link(..) => {}
            _ if matches!(servers, Source::Given(_)) => {
                return Err(format!(
                    "the fault {fault} needs servers that loadgen starts; omit --endpoints and --shard (--servers compose starts containers), or choose a scenario without it, such as calm"
                )
                .into());
            }
            _ => check_topology(*kind, plan.topology)?,
        }
    }
    Ok(())
}

fn check_topology(fault: FaultKind, topology: Topology) -> Result<(), Error> {
    let needed: &[Topology] = match fault {
        FaultKind::CopyEndpoint => &[Topology::Single],
        // A Sentinel and a cluster tell the old primary or its clients at once.
        FaultKind::Failover { splits: true, .. } => &[Topology::Replicas],
        FaultKind::Failover { .. } if topology.has_replicas() => return Ok(()),
        FaultKind::Failover { .. } => &[Topology::Replicas, Topology::Sentinel, Topology::Cluster],
        FaultKind::FillCache => {
            &[Topology::Single, Topology::Compose, Topology::Replicas, Topology::Sentinel]
        }
        FaultKind::Reshard => &[Topology::Cluster],
        _ => return Ok(()),
    };
    if !needed.contains(&topology) {
        let with = if fault.is_of_links() { " with \"nodes\"" } else { "" };
        let needed = needed.iter().map(|topology| topology.name()).collect::<Vec<_>>().join(" or ");
        return Err(format!("the fault {}{with} needs --servers {needed}", fault.name()).into());
    }
    Ok(())
}

fn within(option: &'static str, value: Duration, min: Duration, max: Duration) -> Result<(), Error> {
    if (min..=max).contains(&value) {
        return Ok(());
    }
    let [value, min, max] = [value, min, max].map(exactly);
    Err(format!("{option} is {value}; it must be {min} to {max}").into())
}
