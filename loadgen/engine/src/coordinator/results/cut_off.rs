//! The acquisitions that planned faults keep from the servers, so that no machine could grant them.

use std::collections::BTreeSet;

use leasehold_test_servers::LinkFault;

use crate::arrivals::Schedule;
use crate::locks::Needs;
use crate::plan::{Arrival, Plan};
use crate::scenario::{FaultKind, PlannedFault};
use crate::servers::ENDPOINTS;
use crate::system::clock::duration_ns;

/// The share of the measured arrivals whose node reaches no majority of the lock's servers during their whole wait.
/// `None` if there are none.
pub(super) fn share(plan: &Plan) -> Option<f64> {
    let used = match plan.lock.needs {
        Needs::Nothing => return None,
        Needs::First => 1,
        Needs::Majority if plan.endpoints.is_empty() => ENDPOINTS as usize,
        Needs::Majority => plan.endpoints.len(),
    };
    let mut later = plan.planned_for_all().into_iter().filter(silences).peekable();
    later.peek()?;
    let (mut active, mut due, mut cut_off) = (Vec::new(), 0.0, 0.0);
    for Arrival { due_ns, node, .. } in Schedule::new(plan).ok()?.filter(|one| plan.load.measures(one.due_ns))
    {
        active.extend(std::iter::from_fn(|| later.next_if(|fault| fault.start_ns <= due_ns)));
        let gives_up_ns = due_ns.saturating_add(duration_ns(plan.load.wait));
        active.retain(|fault| fault.end_ns > gives_up_ns || fault.kind == FaultKind::KillEndpoint(None));
        let own = active.iter().filter(|fault| fault.nodes.is_empty() || fault.nodes.contains(&node));
        let silent: BTreeSet<_> =
            own.flat_map(|fault| &fault.endpoints).filter(|at| (**at as usize) < used).collect();
        due += 1.0;
        cut_off += f64::from(silent.len() * 2 >= used);
    }
    (cut_off > 0.0).then(|| cut_off / due)
}

const fn silences(fault: &PlannedFault) -> bool {
    matches!(
        fault.kind,
        FaultKind::KillEndpoint(_)
            | FaultKind::StopEndpoint
            | FaultKind::PauseEndpoint
            | FaultKind::Link(_, LinkFault::Partition | LinkFault::Stall)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::locks::{LEASEHOLD, REDIS_PLAIN};
    use crate::scenario::Scenario;

    #[test]
    fn a_fault_cuts_off_those_who_reach_no_majority_until_they_give_up() {
        for (fault, expected) in [
            (r#"kind = "kill-endpoint", endpoints = [0], start = "70%""#, [30, 0]),
            (r#"kind = "pause-endpoint", endpoints = [1, 2], length = "6s""#, [0, 40]),
            (r#"kind = "partition", nodes = "50%", length = "6s""#, [20, 20]),
            (r#"kind = "partition", length = "1s""#, [0, 0]),
            (r#"kind = "latency", delay = "1ms", length = "9s""#, [0, 0]),
        ] {
            let text = format!(
                "load = {{ rate = 2000, wait = \"2s\", duration = \"10s\" }}\nfault = [{{ {fault} }}]"
            );
            let found = [REDIS_PLAIN, LEASEHOLD]
                .map(|lock| share(&Plan::of(Scenario::parse("a", "a", &text).unwrap(), lock, 1)));
            for (found, percent) in found.into_iter().zip(expected) {
                assert!(
                    (found.unwrap_or(0.0) * 100.0 - f64::from(percent)).abs() < 2.0,
                    "{fault}: {found:?}"
                );
            }
        }
    }
}
