//! Callers that request leases at the rates of a machine's plan, however busy the machine is, and the rule that the
//! servers recover from an overload.

use std::ops::Range;

use super::task::Task;
use super::{Event, World};
use crate::checker::Rule;
use crate::plan::{JUDGED_S, MEASURED_S, OVERLOAD_FROM_S, Plan, RECOVERY_S};
use crate::random::{Dice, Stream};
use crate::time::{At, NS_PER_MS};

const SECOND_NS: u64 = 1_000 * NS_PER_MS;
/// By how much the mean wait may grow by chance, as when a server has used up its quota for one period.
const WAIT_SLACK_MS: u64 = 50;

/// The requests made in one second, and their outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Second {
    /// Requests made.
    pub asked: u64,
    /// Leases granted for these requests, whenever that happened.
    pub granted: u64,
    /// The longest wait for a grant.
    pub wait_ms_max: u64,
    /// The sum of those waits.
    pub wait_ms_sum: u64,
    /// Leases that were lost in this second.
    pub lost: u64,
}

/// The requests of a run.
pub(super) struct Requests {
    dice: Dice,
    /// The outcome, for each second with a rate.
    pub(super) seconds: Vec<Second>,
}

impl Requests {
    pub(super) fn new(plan: &Plan) -> Self {
        let seconds = plan.machine.as_ref().map_or(0, |machine| machine.rates.len());
        Self { dice: Dice::new(plan.seed, Stream::Request, 0), seconds: vec![Second::default(); seconds] }
    }

    /// The sums of these seconds of the run.
    fn sum(&self, seconds: Range<u64>) -> Second {
        let seconds = seconds.filter_map(|s| self.seconds.get(second_of(At(s * SECOND_NS))));
        seconds.fold(Second::default(), |sum, one| Second {
            asked: sum.asked + one.asked,
            granted: sum.granted + one.granted,
            wait_ms_max: sum.wait_ms_max.max(one.wait_ms_max),
            wait_ms_sum: sum.wait_ms_sum + one.wait_ms_sum,
            lost: sum.lost + one.lost,
        })
    }
}

impl World<'_> {
    pub(super) fn start_requests(&mut self) {
        if self.plan.machine.is_some() {
            self.queue.plan(At(SECOND_NS), Event::Request);
        }
    }

    /// Gives a request to an idle task of any host. The next one follows after a random time.
    pub(super) fn handle_request(&mut self) {
        let plan = self.plan;
        let second = second_of(self.now);
        let rates = plan.machine.as_ref().map_or(&[][..], |machine| &machine.rates);
        let Some(&rate) = rates.get(second) else { return };
        self.requests.seconds[second].asked += 1;
        let host = self.requests.dice.index(self.hosts.len());
        let task = self.idle_task(host);
        self.hosts[host].tasks[task].requested = Some(self.now);
        self.plan_task(host, task, 0);
        let after_ns = self.requests.dice.tail(SECOND_NS / rate.max(1));
        self.queue.plan(self.now.plus_ns(after_ns), Event::Request);
    }

    fn idle_task(&mut self, host: usize) -> usize {
        let tasks = &mut self.hosts[host].tasks;
        tasks.iter().position(Task::is_idle).unwrap_or_else(|| {
            let place = tasks.len();
            tasks.push(Task::new(Dice::new(self.plan.seed, Stream::Request, (host + 1) << 20 | place)));
            place
        })
    }

    /// Records that a task has got the lease that was requested from it.
    pub(super) fn note_granted(&mut self, host: usize, task: usize) {
        let Some(requested) = self.hosts[host].tasks[task].requested else { return };
        let wait_ms = self.now.ns_since(requested) / NS_PER_MS;
        let second = &mut self.requests.seconds[second_of(requested)];
        second.granted += 1;
        second.wait_ms_max = second.wait_ms_max.max(wait_ms);
        second.wait_ms_sum += wait_ms;
    }

    pub(super) fn note_lost(&mut self) {
        if let Some(second) = self.requests.seconds.get_mut(second_of(self.now)) {
            second.lost += 1;
        }
    }

    /// Checks that the load is carried again after an overload: no lease is lost, and nearly all requests are granted.
    /// They wait as long as before it, or the backlog, which is served in order, is down to a quarter of their wait.
    pub(super) fn judge_recovery(&mut self) {
        let Some(overload) = self.plan.overload() else { return };
        let from_s = overload.until_s() + RECOVERY_S;
        let before = self.requests.sum(MEASURED_S.start..OVERLOAD_FROM_S - 1);
        let after = self.requests.sum(from_s..from_s + JUDGED_S);
        let mean_ms = |sum: Second| sum.wait_ms_sum / sum.granted.max(1);
        let usual_ms = 3 * mean_ms(before) + self.plan.work.hold_us / 1_000 + WAIT_SLACK_MS;
        let is_carried = after.granted * 100 >= after.asked * 99
            && after.lost == 0
            && mean_ms(after) <= usual_ms.max(self.plan.work.wait_ms / 4);
        if !is_carried {
            let what = format!(
                "{RECOVERY_S} s after the overload, the load was not carried: {after:?}, and before it {before:?}"
            );
            self.checker.violation(Rule::NoRecovery, At::from_ms(from_s * 1_000), what);
        }
    }
}

/// The index of the second in which a request was made. There are none in the first one.
fn second_of(at: At) -> usize {
    usize::try_from(at.0 / SECOND_NS).unwrap_or(usize::MAX).saturating_sub(1)
}
