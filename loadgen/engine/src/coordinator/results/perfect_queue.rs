//! The limit of any fair lock: a queue that serves a run's arrivals first come, first served, and hands over in no
//! time, or in one round trip if the links are delayed.

use std::time::Duration;

use loadgen_record::{Interval, Phase, Timeline, new_histogram};

use crate::arrivals::Schedule;
use crate::locks::Needs;
use crate::plan::{Arrival, Plan};
use crate::system::clock::duration_ns;

/// The waits of this machine's measured arrivals in a perfect queue, by the second in which each was due.
///
/// `None` if the plan has faults, pairs or think time, which such a queue does not model, or if the queue would
/// refuse an arrival.
pub(super) fn perfect_queue(
    plan: &Plan,
    hand_over: Duration,
    arrivals: impl Iterator<Item = Arrival>,
) -> Option<Timeline> {
    let load = &plan.load;
    if !plan.planned_for_all().is_empty()
        || (plan.lock.takes_pairs && load.pairs > 0.0)
        || !load.think.is_zero()
    {
        return None;
    }
    let (from_ns, to_ns) = load.measured_ns();
    let mut free_at_ns = vec![0; load.keys as usize];
    let (mut timeline, mut waits, mut second) = (Timeline::default(), new_histogram(), 0);
    for Arrival { due_ns, node, key, hold } in arrivals.take_while(|arrival| arrival.due_ns < to_ns) {
        let free_at_ns = free_at_ns.get_mut(key as usize)?;
        let granted_ns = due_ns.max(*free_at_ns);
        *free_at_ns = granted_ns + duration_ns(hold + hand_over);
        if granted_ns - due_ns > duration_ns(load.wait) {
            return None;
        }
        if due_ns < from_ns || !plan.shard.owns(node) {
            continue;
        }
        let due_s = u32::try_from((due_ns - from_ns) / 1_000_000_000).ok()?;
        if due_s != second {
            timeline.add(Interval::new(second, Phase::Acquire, &waits).ok()?).ok()?;
            waits.reset();
            second = due_s;
        }
        waits.saturating_record(granted_ns - due_ns);
    }
    timeline.add(Interval::new(second, Phase::Acquire, &waits).ok()?).ok()?;
    Some(timeline)
}

/// The share of the measured arrivals that a perfect queue grants, if that is less than the plan demands. It looks at
/// `arrivals_max` of them, and takes any others as granted.
pub(crate) fn grantable(plan: &Plan, arrivals_max: usize) -> Option<f64> {
    let load = &plan.load;
    if plan.lock.needs == Needs::Nothing || !load.think.is_zero() {
        return None;
    }
    let (mut arrivals, mut free_at_ns) = (Schedule::new(plan).ok()?, vec![0; load.keys as usize]);
    let (mut due, mut refused) = (0.0, 0.0);
    for Arrival { due_ns, key, hold, .. } in arrivals.by_ref().take(arrivals_max) {
        let free_at_ns = free_at_ns.get_mut(key as usize)?;
        let (granted_ns, weight) = (due_ns.max(*free_at_ns), f64::from(load.measures(due_ns)));
        due += weight;
        if granted_ns - due_ns > duration_ns(load.wait) {
            refused += weight;
        } else {
            *free_at_ns = granted_ns + duration_ns(hold);
        }
    }
    if arrivals.next().is_some() {
        due = f64::max(due, load.mean_per_s() * load.duration.as_secs_f64());
    }
    Some((due - refused) / due).filter(|share| *share < load.min_granted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::locks::LEASEHOLD;
    use crate::scenario::Scenario;

    fn plan(text: &str) -> Plan {
        Plan::of(Scenario::parse("test", "test", text).unwrap(), LEASEHOLD, 1)
    }

    #[test]
    fn each_name_serves_its_arrivals_in_turn() {
        let plan = plan(r#"load = { keys = 2, hold = "10ms", warm_up = "5ms", duration = "1s" }"#);
        let arrivals = [(0, 0), (6, 0), (7, 0), (8, 1), (31, 0), (1_005, 0)];
        let arrivals = arrivals.map(|(due_ms, key): (u64, u32)| Arrival {
            due_ns: due_ms * 1_000_000,
            node: 0,
            key,
            hold: plan.load.hold.mean(),
        });
        let waits = perfect_queue(&plan, Duration::ZERO, arrivals.into_iter()).unwrap().total(Phase::Acquire);
        let waits_ms = [0.25, 0.5, 0.75, 1.0].map(|quantile| waits.value_at_quantile(quantile) / 1_000_000);
        assert_eq!(
            (waits.len(), waits_ms),
            (4, [0, 0, 4, 13]),
            "the first holds its name, and is not measured"
        );
    }

    #[test]
    fn each_hand_over_adds_its_time_for_all_who_wait() {
        let plan = plan(r#"load = { keys = 1, hold = "10ms", warm_up = "0s", duration = "1s" }"#);
        let arrivals = [0, 1, 2, 100].map(|due_ms| Arrival {
            due_ns: due_ms * 1_000_000,
            node: 0,
            key: 0,
            hold: plan.load.hold.mean(),
        });
        let queue = perfect_queue(&plan, Duration::from_millis(2), arrivals.into_iter());
        let waits = queue.unwrap().total(Phase::Acquire);
        let waits_ms = [0.25, 0.5, 0.75, 1.0].map(|quantile| waits.value_at_quantile(quantile) / 1_000_000);
        assert_eq!(waits_ms, [0, 0, 11, 22]);
    }

    #[test]
    fn the_mean_wait_is_that_of_queueing_theory() {
        let plan = plan(r#"load = { keys = 1, rate = 250, hold = "2ms", duration = "200s" }"#);
        let waits = perfect_queue(&plan, Duration::ZERO, Schedule::new(&plan).unwrap())
            .unwrap()
            .total(Phase::Acquire);
        // Pollaczek and Khinchine, for constant holds: busy / (2 x (1 - busy)) holds.
        assert!((waits.mean() / 1e6 - 1.0).abs() < 0.05, "{} ns", waits.mean());
    }

    #[test]
    fn a_name_that_is_wanted_for_twice_the_time_is_granted_to_half() {
        let plan = |hold| {
            plan(&format!(r#"load = {{ keys = 1, rate = 100, hold = "{hold}", arrivals = "constant" }}"#))
        };
        assert!((grantable(&plan("20ms"), usize::MAX).unwrap() - 0.5).abs() < 0.01);
        assert!((grantable(&plan("20ms"), 1_700).unwrap() - 0.75).abs() < 0.01, "half were looked at");
        assert_eq!(grantable(&plan("9ms"), usize::MAX), None);
    }

    #[test]
    fn a_load_that_the_queue_does_not_model_has_none() {
        for text in [
            r#"load = { pairs = "10%" }"#,
            r#"load = { think = "1ms" }"#,
            r#"load = { keys = 1, hold = "5ms" }"#,
            r#"fault = [{ kind = "reset" }]"#,
        ] {
            let plan = plan(text);
            assert!(perfect_queue(&plan, Duration::ZERO, Schedule::new(&plan).unwrap()).is_none(), "{text}");
        }
    }
}
