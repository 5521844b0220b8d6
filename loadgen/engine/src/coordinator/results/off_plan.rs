//! Finds faults that could not have exposed a lock, although leases were held during them.

use leasehold_test_servers::LinkFault;
use loadgen_record::FaultLine;
use loadgen_record::text::time;

use crate::locks::Needs;
use crate::plan::Plan;
use crate::scenario::{FaultKind, STAYS_DOWN};

/// How much of the planned time between a restart and the end of a hold must be left. A rival needs some to reconnect.
const SHARE_LEFT_MIN: f64 = 0.25;

/// The reason, and what would test the lock. `is_spanned` tells whether a lease was held across a restart.
pub(super) fn off_plan(plan: &Plan, faults: &[FaultLine], is_spanned: bool) -> Option<String> {
    unfinished_stops(plan, faults)
        .or_else(|| slow_restarts(plan, faults, is_spanned))
        .or_else(|| short_pauses(plan, faults))
}

/// Each stop waits for the one before, so slow restarts can push the last ones out of the run. Stops that repeat until the
/// end always fall behind, so for those it suffices that each server had a turn.
fn unfinished_stops(plan: &Plan, faults: &[FaultLine]) -> Option<String> {
    let all = plan.planned_faults();
    let planned = all.iter().filter(|fault| fault.kind == FaultKind::StopEndpoint);
    let begun = faults.iter().filter(|fault| fault.fault == FaultKind::StopEndpoint.name());
    let is_missed = planned.clone().any(|stop| begun.clone().all(|line| line.target != stop.target()));
    let (begun, planned) = (begun.count(), planned.count());
    let repeats =
        plan.faults.iter().any(|spec| spec.kind == FaultKind::StopEndpoint && spec.when.count.is_none());
    (is_missed || begun < planned && !repeats)
        .then(|| format!("the load ended after {begun} of {planned} restarts. Use a longer --duration"))
}

/// A restart exposes a lock only if a lease outlasts it, and somebody asks for that name afterwards. The shortest ones
/// are planned for that.
fn slow_restarts(plan: &Plan, faults: &[FaultLine], is_spanned: bool) -> Option<String> {
    let hold_ms = plan.longest_hold().as_secs_f64() * 1e3;
    let end_ms = (plan.load.duration + plan.load.cool_down).as_secs_f64() * 1e3;
    let is_used = |fault: &&FaultLine| plan.lock.needs != Needs::First || fault.target == "endpoint 0";
    let restarts = of_kind(faults, "kill-endpoint")
        .chain(of_kind(faults, "stop-endpoint"))
        .filter(is_used)
        .filter(|fault| fault.planned_end_ms < end_ms && fault.detail != STAYS_DOWN);
    let shortest_ms = restarts.clone().map(planned_ms).reduce(f64::min)?;
    let is_planned_for_holds = shortest_ms < hold_ms;
    if !is_planned_for_holds && has_other_tests(plan) {
        return None;
    }
    let in_time = restarts.filter(|fault| {
        planned_ms(fault) == shortest_ms && fault.actual_end_ms.is_some_and(|ms| ms < end_ms)
    });
    let Some(took_ms) = in_time.map(actual_ms).reduce(f64::min) else {
        return Some("the load ended before a killed server was back. Use a longer --duration".to_owned());
    };
    let is_late = is_planned_for_holds && hold_ms - took_ms < (hold_ms - shortest_ms) * SHARE_LEFT_MIN;
    (is_late || !(is_spanned || has_other_tests(plan))).then(|| {
        let [took, planned] = [took_ms, shortest_ms].map(|ms| time(ms * 1e6));
        let why = if is_spanned {
            format!("a restart took {took} instead of {planned}, which left a second holder too little time")
        } else {
            format!("no lease was held across a restart, which took {took}")
        };
        format!("{why}. Only a lease that outlasts a restart tests the lock")
    })
}

/// Whether other faults may expose a lock, so that its restarts may be there only as outages.
fn has_other_tests(plan: &Plan) -> bool {
    plan.faults.iter().any(|fault| {
        !matches!(
            fault.kind,
            FaultKind::KillEndpoint(_)
                | FaultKind::StopEndpoint
                | FaultKind::Link(_, LinkFault::Latency(_) | LinkFault::Throttle { .. })
        )
    })
}

/// A pause exposes a lock only if it outlasts the TTL. One that begins late still ends on time.
fn short_pauses(plan: &Plan, faults: &[FaultLine]) -> Option<String> {
    let ttl_ms = plan.load.ttl.as_secs_f64() * 1e3;
    let pauses = of_kind(faults, "pause-node").filter(|fault| planned_ms(fault) > ttl_ms);
    let took_ms = pauses.map(actual_ms).reduce(f64::max).filter(|ms| *ms <= ttl_ms)?;
    Some(format!(
        "no pause outlasted the TTL as planned; the longest took {:.1} s. Use a shorter --ttl",
        took_ms / 1e3
    ))
}

fn of_kind<'a>(faults: &'a [FaultLine], kind: &'a str) -> impl Iterator<Item = &'a FaultLine> + Clone {
    faults.iter().filter(move |fault| fault.fault == kind && !fault.detail.contains("left out"))
}

fn planned_ms(fault: &FaultLine) -> f64 {
    (fault.planned_end_ms - fault.planned_start_ms).round()
}

fn actual_ms(fault: &FaultLine) -> f64 {
    fault.actual_end_ms.unwrap_or(f64::INFINITY) - fault.actual_start_ms
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::locks::LEASEHOLD;
    use crate::scenario::{Hold, find};

    /// What is said if each fault lasts so much longer than planned.
    fn longer_by(plan: &Plan, delay_ms: f64) -> Option<String> {
        off_plan(plan, &lines(plan, delay_ms), true)
    }

    fn lines(plan: &Plan, delay_ms: f64) -> Vec<FaultLine> {
        let ms = |at_ns: u64| (at_ns - plan.load.measured_ns().0) as f64 / 1e6;
        let lines = plan.planned_for_all().into_iter().map(|fault| FaultLine {
            fault: fault.kind.name().to_owned(),
            target: fault.target(),
            detail: fault.kind.detail(),
            simulated: false,
            planned_start_ms: ms(fault.start_ns),
            planned_end_ms: ms(fault.end_ns),
            actual_start_ms: ms(fault.start_ns),
            actual_end_ms: Some(ms(fault.end_ns) + delay_ms),
        });
        lines.collect()
    }

    #[test]
    fn restarts_that_no_lease_spans_show_nothing_unless_other_faults_test_the_lock() {
        let unspanned = |plan: &Plan| off_plan(plan, &lines(plan, 0.0), false);
        let mut plan = Plan::of(find("server-crash").unwrap(), LEASEHOLD, 1);
        for hold in ["5ms", "exp:20ms"] {
            plan.load.hold = hold.parse().unwrap();
            assert!(unspanned(&plan).unwrap().starts_with("no lease was held across a restart"), "{hold}");
        }
        assert_eq!(unspanned(&Plan::of(find("az-failure").unwrap(), LEASEHOLD, 1)), None);
    }

    #[test]
    fn a_restart_that_leaves_a_second_holder_no_time_shows_nothing() {
        for lock in [LEASEHOLD, "setnx".parse().unwrap()] {
            let mut plan = Plan::of(find("restart-amnesia").unwrap(), lock, 1);
            assert_eq!(longer_by(&plan, 900.0), None);
            assert!(
                longer_by(&plan, 2_900.0).unwrap().starts_with("a restart took 3 s instead of 100 ms, which")
            );
            plan.load.hold = Hold::Constant(Duration::from_secs(6));
            assert_eq!(longer_by(&plan, 4_000.0), None);
            plan.load.duration = Duration::from_secs(7);
            assert!(longer_by(&plan, 4_000.0).unwrap().ends_with("--duration"));
        }
    }

    #[test]
    fn the_holds_of_a_crash_outlast_a_containers_restart_and_a_server_that_stays_down_is_not_late() {
        let mut plan = Plan::of(find("server-crash").unwrap(), LEASEHOLD, 1);
        assert_eq!(longer_by(&plan, 2_500.0), None);
        assert!(longer_by(&plan, 4_000.0).is_some());
        plan.faults.remove(0);
        plan.load.duration = Duration::from_secs(5);
        assert_eq!(longer_by(&plan, 9_000.0), None);
    }

    #[test]
    fn a_patch_night_that_the_run_cuts_short_shows_nothing() {
        let plan = Plan::of(find("patch-night").unwrap(), LEASEHOLD, 1);
        assert_eq!(longer_by(&plan, 100.0), None);
        assert!(off_plan(&plan, &lines(&plan, 0.0)[..2], true).unwrap().contains("after 2 of 3 restarts"));
    }

    #[test]
    fn only_restarts_without_a_count_may_be_cut_short() {
        let mut plan = Plan::of(find("patch-night").unwrap(), LEASEHOLD, 1);
        plan.faults[0].when.count = None;
        let lines = lines(&plan, 0.0);
        assert_eq!((lines.len(), off_plan(&plan, &lines[..4], true)), (5, None));
        plan.faults[0].when.count = Some(5);
        assert!(off_plan(&plan, &lines[..4], true).unwrap().contains("after 4 of 5 restarts"));
    }

    #[test]
    fn pauses_that_end_within_the_ttl_show_nothing() {
        let plan = Plan::of(find("gc-pause").unwrap(), LEASEHOLD, 1);
        let pause = &plan.planned_for_all()[0];
        assert_eq!(longer_by(&plan, 0.0), None);
        let almost_all_ms = (pause.end_ns - pause.start_ns) as f64 / 1e6 - 100.0;
        assert!(longer_by(&plan, -almost_all_ms).unwrap().contains("the longest took 0.1 s"));
    }
}
