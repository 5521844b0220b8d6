//! Aims faults at the leases of a run. A fault at a fixed time rarely meets a holder.
//!
//! The seed says beforehand who will ask for what, and a perfect queue says when each will hold it. The times depend on
//! no lock, so all locks get the same. Each plan is only as long as its faults need.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leasehold_test_servers::Data;
use loadgen_record::{Aim, Error};

use crate::arrivals::Schedule;
use crate::plan::{Arrival, Plan};
use crate::scenario::{Fault, FaultKind, Hold, Load, Profile, Stretch};
use crate::system::clock::duration_ns;

/// The parts of a load that are searched for a lease, in seconds. The shortest that has one is played.
const SEARCHED_S: [u64; 4] = [1, 3, 10, SEARCHED_S_MAX];
pub const SEARCHED_S_MAX: u64 = 30;
/// More arrivals would delay the start.
const ARRIVALS_MAX: usize = 500_000;
/// How long a crashed server stays away, as by default under systemd.
const DOWN: Duration = Duration::from_millis(100);
/// The time from a crash until a process of Redis grants again, with a margin for a busy machine.
pub const QUICK_RESTART: Duration = Duration::from_millis(400);
/// The least time for which a server stays down at the end.
const STAYS_DOWN: Duration = Duration::from_millis(1_500);
/// Timers and signals miss a shorter hold too often.
pub const PAUSABLE_HOLD: Duration = Duration::from_millis(10);
/// Some pauses miss on a busy machine. Each paused node is a process.
const PAUSES_MAX: usize = 8;
/// How much longer than the TTL a pause is, so that the next holder begins.
const PAUSE_BEYOND_TTL: Duration = Duration::from_millis(600);
/// A name that has been free for so long is granted at once by any lock.
const FREE_FOR: Duration = Duration::from_millis(50);
/// The TTL of [`paused_waiter`]. Half of it must count as a pause of the grants.
const WAITER_TTL: Duration = Duration::from_secs(2);

/// A lease as a perfect queue grants it. Times count from the start of the run.
#[derive(Clone, Copy)]
struct Lease {
    node: u32,
    due: Duration,
    from: Duration,
    hold: Duration,
    /// Whether it finds its name free.
    is_prompt: bool,
}

/// The leases of each name, in order.
fn leases(plan: &Plan) -> Result<BTreeMap<u32, Vec<Lease>>, Error> {
    let mut names = BTreeMap::<u32, Vec<Lease>>::new();
    for Arrival { due_ns, node, key, hold } in Schedule::new(plan)?.take(ARRIVALS_MAX) {
        let (of_name, due) = (names.entry(key).or_default(), Duration::from_nanos(due_ns));
        let free = of_name.last().map(|last| last.from + last.hold);
        let from = due.max(free.unwrap_or_default()) + plan.latency;
        let is_prompt = free.is_none_or(|free| free + FREE_FOR <= due);
        // One that gives up holds nothing.
        if from <= due + plan.latency + plan.load.wait {
            of_name.push(Lease { node, due, from, hold, is_prompt });
        }
    }
    Ok(names)
}

/// When each name is wanted, and by which node. That includes acquisitions which a holder would turn away.
fn demand(plan: &Plan) -> Result<BTreeMap<u32, Vec<(Duration, u32)>>, Error> {
    let mut names = BTreeMap::<_, Vec<_>>::new();
    for arrival in Schedule::new(plan)?.take(ARRIVALS_MAX) {
        names.entry(arrival.key).or_default().push((Duration::from_nanos(arrival.due_ns), arrival.node));
    }
    Ok(names)
}

/// A lease that is worth a fault, when that fault should begin, and the node that will want the name.
struct Target {
    lease: Lease,
    key: u32,
    at: Duration,
    rival: u32,
}

/// The leases whose fault begins within `searched`, the surest first. For a lease, `aim` gives the start of the fault,
/// and the first and the last time at which a rival may be due.
fn targets(
    plan: &Plan,
    searched: Duration,
    aim: impl Fn(&Lease) -> Option<[Duration; 3]>,
) -> Result<Vec<Target>, Error> {
    let (demand, mut found) = (demand(plan)?, Vec::new());
    for (key, of_name) in leases(plan)? {
        let wanted = demand.get(&key).map_or(&[][..], Vec::as_slice);
        found.extend(of_name.into_iter().filter_map(|lease| {
            let is_searched =
                |[at, ..]: &[Duration; 3]| at.checked_sub(plan.load.warm_up).is_some_and(|at| at < searched);
            let [at, first, last] = aim(&lease).filter(is_searched)?;
            let later = &wanted[wanted.partition_point(|(due, _)| *due < first || *due <= lease.due)..];
            let (_, rival) =
                later.iter().take_while(|(due, _)| *due <= last).find(|(_, node)| *node != lease.node)?;
            Some(Target { lease, key, at, rival: *rival })
        }));
    }
    found.sort_by_key(|target| std::cmp::Reverse((target.lease.is_prompt, target.lease.hold)));
    Ok(found)
}

/// The plan of the shortest search that finds targets, with those. `after` is how long a run goes on after its search.
fn search(
    load: &Plan,
    after: Duration,
    aim: impl Fn(&Lease) -> Option<[Duration; 3]>,
) -> Result<Option<(Plan, Vec<Target>)>, Error> {
    for searched in SEARCHED_S.map(Duration::from_secs) {
        // A ramp depends on the length of its run, so each length has arrivals of its own.
        let plan = lasting(load, searched + after, Aim::Load);
        let found = targets(&plan, searched, &aim)?;
        if !found.is_empty() {
            return Ok(Some((plan, found)));
        }
    }
    Ok(None)
}

/// The load without faults, for at least this time. Charts have whole seconds.
fn lasting(load: &Plan, length: Duration, aim: Aim) -> Plan {
    let mut plan = Plan { faults: Vec::new(), repeats_trace: true, aim: Some(aim), ..load.clone() };
    plan.load.duration = Duration::from_secs(duration_ns(length).div_ceil(1_000_000_000));
    plan
}

/// Adds an acquisition of a name that the load does not have. `due` counts from the start of the measured part.
fn add(plan: &mut Plan, node: u32, due: Duration, hold: Duration) {
    let (due_ns, key) = (duration_ns(plan.load.warm_up + due), plan.load.kept_keys().end);
    plan.added.push(Arrival { due_ns, node, key, hold });
}

/// The first server crashes under a lease that outlasts its restart, and that another node wants. It comes back empty.
/// Later, it crashes again, and stays down.
///
/// `restart` is the time after which the servers grant again. If the load has no such lease, this adds one with a rival.
/// The load needs two nodes.
pub fn crash(load: &Plan, restart: Duration) -> Result<Plan, Error> {
    let Load { ttl, wait, .. } = load.load;
    let aim = |lease: &Lease| {
        // A lock that does not renew is over after its TTL.
        let (at, end) = (lease.from + FREE_FOR, lease.from + lease.hold.min(ttl));
        let back = at + restart;
        (back <= end)
            .then(|| [back.saturating_sub(wait), end.saturating_sub(FREE_FOR)])
            .map(|[first, last]| [at, first, last])
    };
    // The rival may come at any time of the hold, but one that comes later than this would make the run long.
    let lead = restart * 3;
    let soon =
        |lease: &Lease| aim(lease).map(|[at, first, last]| [at, first, last.min(at + lead - FREE_FOR)]);
    let (mut plan, at, down) = if let Some((plan, found)) = search(load, lead + STAYS_DOWN, soon)? {
        let at = found[0].at - plan.load.warm_up;
        (plan, at, DOWN)
    } else {
        let at = QUICK_RESTART + load.latency;
        let mut plan = lasting(load, at + lead + STAYS_DOWN, Aim::AddedLease);
        let hold = at + lead;
        plan.load.ttl = ttl.max(hold + FREE_FOR);
        add(&mut plan, 0, Duration::ZERO, hold);
        add(&mut plan, 1, hold - restart / 2, PAUSABLE_HOLD);
        // Now none of the load's own leases outlasts the restart by luck, so all that happens is the added one's doing.
        (plan, at, QUICK_RESTART + FREE_FOR)
    };
    plan.faults = vec![
        Fault::once(FaultKind::KillEndpoint(Some(Data::Discard)), 0, at, Some(down)),
        Fault::once(FaultKind::KillEndpoint(None), 0, at + lead, None),
    ];
    Ok(plan)
}

/// Nodes pause for longer than the TTL, each while it holds a name that another node will want once the lease has
/// expired. If the load has no such lease, this adds one with a rival. The load needs two nodes.
pub fn paused_holders(load: &Plan) -> Result<Plan, Error> {
    let Load { nodes, ttl, wait, .. } = load.load;
    let length = ttl + PAUSE_BEYOND_TTL;
    let aim = |lease: &Lease| {
        // In the second half of its work, a holder no longer stops for a loss. Only a token refuses its write then.
        let at = lease.from + lease.hold.min(ttl) * 3 / 5;
        let rivals = [(at + ttl).saturating_sub(wait / 2), at + ttl + PAUSE_BEYOND_TTL / 2];
        (lease.hold >= PAUSABLE_HOLD).then_some([at, rivals[0], rivals[1]])
    };
    let pause = |node, at| Fault::once(FaultKind::PauseNode, node, at, Some(length));
    let Some((mut plan, found)) = search(load, length, aim)? else {
        let hold = QUICK_RESTART.min(ttl / 2);
        let at = hold * 3 / 5 + load.latency;
        let mut plan = lasting(load, at + length, Aim::AddedLease);
        add(&mut plan, 0, Duration::ZERO, hold);
        add(&mut plan, 1, at + ttl + FREE_FOR, PAUSABLE_HOLD);
        plan.faults = vec![pause(0, at)];
        return Ok(plan);
    };
    let (mut keys, mut paused, mut rivals) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for Target { lease, key, at, rival } in found {
        // A paused node is no rival, and a name has one holder.
        let is_taken =
            [lease.node, rival].iter().any(|node| paused.contains(node)) || rivals.contains(&lease.node);
        if !is_taken && paused.len() < (nodes as usize / 2).min(PAUSES_MAX) && keys.insert(key) {
            paused.insert(lease.node);
            rivals.insert(rival);
            plan.faults.push(pause(lease.node, at - plan.load.warm_up));
        }
    }
    Ok(plan)
}

/// A node pauses while it waits for a name, as the first in line. The holder then releases the name, and others want it.
///
/// That is one name with a short TTL, in place of the load, so that several runs take little time.
pub fn paused_waiter(load: &Plan) -> Plan {
    let ms = Duration::from_millis;
    let one_name = Load {
        nodes: 3,
        rate_per_s: 10.0,
        // Nothing is drawn, because each further waiter of the paused node would block the name again.
        profile: Profile::Stages(vec![Stretch::flat(2.0, 0.0)]),
        keys: 1,
        hold: Hold::Constant(ms(1)),
        ttl: WAITER_TTL,
        wait: WAITER_TTL * 2,
        warm_up: Duration::ZERO,
        duration: ms(1_800),
        cool_down: Duration::ZERO,
        ..Load::default()
    };
    let arrival = |due, node, hold| Arrival { due_ns: duration_ns(due), node, key: 0, hold };
    let others = (4..18).map(|tenth| arrival(ms(100 * tenth), 2, ms(1)));
    Plan {
        load: one_name,
        trace: None,
        latency: Duration::ZERO,
        added: [arrival(ms(0), 1, ms(500)), arrival(ms(150), 0, ms(1))].into_iter().chain(others).collect(),
        aim: Some(Aim::AddedLease),
        faults: vec![Fault::once(FaultKind::PauseNode, 0, ms(300), None)],
        ..load.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::locks::{LEASEHOLD, REDIS_PLAIN};
    use crate::scenario::{PlannedFault, Scenario};

    const SHORT_HOLDS: &str = r#"rate = 150, keys = 2000, skew = "zipf:0.9", hold = "20ms-80ms""#;
    const LONG_HOLDS: &str = r#"rate = 5, keys = 30, hold = "1s", profile = "ramp:20""#;

    fn plan(load: &str, seed: u64) -> Plan {
        Plan::of(Scenario::parse("a", "a", &format!("load = {{ {load} }}")).unwrap(), LEASEHOLD, seed)
    }

    /// The leases that a perfect queue has out when the fault begins, with their names and ends in nanoseconds.
    fn held(plan: &Plan, fault: &PlannedFault) -> Vec<(u32, Lease, u64)> {
        let all = leases(plan)
            .unwrap()
            .into_iter()
            .flat_map(|(key, all)| all.into_iter().map(move |lease| (key, lease)));
        let all = all.map(|(key, lease)| (key, lease, duration_ns(lease.from + lease.hold)));
        all.filter(|(_, lease, end_ns)| (duration_ns(lease.from)..*end_ns).contains(&fault.start_ns))
            .collect()
    }

    #[test]
    fn each_pause_meets_a_holder_whose_name_a_running_node_wants_after_the_ttl() {
        let loads = [
            (SHORT_HOLDS, Aim::Load),
            (LONG_HOLDS, Aim::Load),
            (r#"hold = "2ms", nodes = 2"#, Aim::AddedLease),
        ];
        for ((load, aim), seed) in loads.into_iter().flat_map(|load| (1..=10).map(move |seed| (load, seed))) {
            let plan = paused_holders(&plan(load, seed)).unwrap();
            let (faults, paused) = (plan.planned_for_all(), plan.paused_nodes());
            assert!(plan.aim == Some(aim) && !faults.is_empty(), "{load}, {seed}");
            assert_eq!(faults, Plan { lock: REDIS_PLAIN, ..plan.clone() }.planned_for_all());
            for fault in &faults {
                let expired_ns = fault.start_ns + duration_ns(plan.load.ttl);
                let is_wanted = |key: u32| {
                    Schedule::new(&plan)
                        .unwrap()
                        .filter(|other| other.key == key && !paused.contains(&other.node))
                        .any(|other| {
                            other.due_ns + duration_ns(plan.load.wait) > expired_ns
                                && other.due_ns < fault.end_ns
                        })
                };
                let is_met = held(&plan, fault)
                    .iter()
                    .any(|(key, lease, _)| fault.nodes == [lease.node] && is_wanted(*key));
                assert!(is_met && fault.end_ns > expired_ns, "{load}, {seed}: {fault:?}");
            }
        }
    }

    #[test]
    fn a_crash_meets_a_wanted_lease_that_outlasts_the_restart() {
        let loads = [
            (SHORT_HOLDS, Aim::AddedLease),
            (LONG_HOLDS, Aim::Load),
            (r#"hold = "9s", ttl = "100ms", rate = 9"#, Aim::AddedLease),
        ];
        for ((load, aim), seed) in loads.into_iter().flat_map(|load| (1..=10).map(move |seed| (load, seed))) {
            let plan = crash(&plan(load, seed), QUICK_RESTART).unwrap();
            let [restart, last] = &plan.planned_for_all()[..] else { panic!("{load}, {seed}") };
            assert_eq!(plan.aim, Some(aim), "{load}, {seed}");
            assert!(last.end_ns - last.start_ns >= duration_ns(STAYS_DOWN));
            let is_met = held(&plan, restart).iter().any(|(key, lease, end_ns)| {
                let end_ns = duration_ns(lease.from + plan.load.ttl).min(*end_ns).min(last.start_ns);
                let mut rivals = Schedule::new(&plan)
                    .unwrap()
                    .filter(|other| other.key == *key && other.node != lease.node);
                end_ns > restart.end_ns
                    && rivals.any(|other| (duration_ns(lease.due)..end_ns).contains(&other.due_ns))
            });
            assert!(is_met, "{load}, {seed}");
        }
    }

    #[test]
    fn an_added_lease_moves_no_arrival_of_the_load_and_has_a_name_of_its_own() {
        let aimed = crash(&plan(&format!("{SHORT_HOLDS}, kept = 3"), 1), QUICK_RESTART).unwrap();
        let all: Vec<Arrival> = Schedule::new(&aimed).unwrap().collect();
        assert!(all.is_sorted_by_key(|arrival| arrival.due_ns));
        let (added, own): (Vec<_>, Vec<_>) = all.into_iter().partition(|arrival| arrival.key == 2_120);
        assert_eq!(added, aimed.added);
        assert!(Schedule::new(&Plan { added: Vec::new(), ..aimed }).unwrap().eq(own));
    }
}
