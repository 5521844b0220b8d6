//! Shrinks a plan: removes faults, hosts, noise and time for as long as a violation or a situation still occurs.

use crate::checker::Rule;
use crate::plan::Plan;
use crate::time::At;
use crate::world::{Options, Outcome, simulate};

/// The most runs for one plan.
const RUNS_MAX: u32 = 400;

/// Removes whatever a plan does not need to violate `rule`.
#[must_use]
pub fn shrink(plan: &Plan, rule: Rule, options: Options) -> Plan {
    shrink_while(plan, options, &|outcome| outcome.violations.iter().any(|violation| violation.rule == rule))
}

/// Removes whatever a plan does not need for such an outcome.
pub(crate) fn shrink_while(plan: &Plan, options: Options, is_wanted: &dyn Fn(&Outcome) -> bool) -> Plan {
    let mut search = Search { is_wanted, options: Options { trace: false, ..options }, runs: 0 };
    let mut least = plan.clone();
    loop {
        let before = size(&least);
        search.cut_time(&mut least);
        search.drop_faults(&mut least);
        search.drop_hosts(&mut least);
        search.drop_noise(&mut least);
        if size(&least) == before || search.runs >= RUNS_MAX {
            return least;
        }
    }
}

struct Search<'a> {
    is_wanted: &'a dyn Fn(&Outcome) -> bool,
    options: Options,
    runs: u32,
}

impl Search<'_> {
    fn still_occurs(&mut self, plan: &Plan) -> bool {
        if self.runs >= RUNS_MAX {
            return false;
        }
        self.runs += 1;
        (self.is_wanted)(&simulate(plan, self.options))
    }

    fn try_it(&mut self, least: &mut Plan, change: impl FnOnce(&mut Plan)) -> bool {
        let mut candidate = least.clone();
        change(&mut candidate);
        let occurs = self.still_occurs(&candidate);
        if occurs {
            *least = candidate;
        }
        occurs
    }

    /// Shortens the run to half or three quarters, repeatedly.
    fn cut_time(&mut self, least: &mut Plan) {
        while self.try_it(least, |plan| plan.end_at(At(plan.length.0 / 2)))
            || self.try_it(least, |plan| plan.end_at(At(plan.length.0 / 4 * 3)))
        {}
    }

    /// Removes half of the faults, then quarters, down to single faults.
    fn drop_faults(&mut self, least: &mut Plan) {
        let mut chunk = least.faults.len().div_ceil(2);
        while chunk > 0 {
            let mut from = 0;
            while from < least.faults.len() {
                let to = (from + chunk).min(least.faults.len());
                if !self.try_it(least, |plan| drop(plan.faults.drain(from..to))) {
                    from = to;
                }
            }
            chunk = if chunk == 1 { 0 } else { chunk.div_ceil(2) };
        }
    }

    /// Removes the last hosts, and tasks of the others.
    fn drop_hosts(&mut self, least: &mut Plan) {
        while least.hosts.len() > 1 && self.try_it(least, Plan::drop_last_host) {}
        for host in 0..least.hosts.len() {
            while least.hosts[host].tasks > 1 && self.try_it(least, |plan| plan.hosts[host].tasks -= 1) {}
        }
    }

    fn drop_noise(&mut self, least: &mut Plan) {
        let changes: [fn(&mut Plan); 6] = [
            |plan| plan.network.lose_request_ppm = 0,
            |plan| plan.network.lose_reply_ppm = 0,
            |plan| plan.network.duplicate_ppm = 0,
            |plan| plan.network.stall_ppm = 0,
            |plan| plan.network.break_ppm = 0,
            |plan| plan.work.cancel_percent = 0,
        ];
        for change in changes {
            self.try_it(least, change);
        }
    }
}

/// The size of a plan, which shrinking reduces.
fn size(plan: &Plan) -> (usize, usize, u64) {
    let tasks = plan.hosts.iter().map(|host| host.tasks).sum();
    (plan.faults.len(), tasks, plan.length.0)
}
