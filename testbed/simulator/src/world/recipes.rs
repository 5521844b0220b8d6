//! Callers that do what `and` and `holders` do: they arrive with seniority, ask for several names side by side, and cancel the
//! rest. Each name is asked for by a task of its own.
//!
//! The recipes pass the user's other terms on. Of those, only these plans have a minimum hold time.

use leasehold_proto::engine::LeaseTerms;

use super::World;
use crate::checker::Rule;
use crate::plan::{Plan, Recipes};
use crate::random::{Dice, Stream};
use crate::situation::Situation;
use crate::time::{At, NS_PER_MS};

/// The most names that one caller asks for.
const NAMES_MAX: usize = 3;

/// What the tasks of one caller have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Call {
    serial: u64,
    /// When the caller first asked.
    since: At,
    /// Whether it needs all names, like `and`, or any, like `holders`.
    needs_all: bool,
    hold_ns_min: u64,
}

pub(super) fn dice_of(plan: &Plan) -> Dice {
    Dice::new(plan.seed, Stream::Recipes, 1)
}

impl Call {
    pub(super) fn terms(self, now: At, terms: LeaseTerms) -> LeaseTerms {
        LeaseTerms { waited_ns: now.ns_since(self.since), hold_ns_min: self.hold_ns_min, ..terms }
    }
}

impl World<'_> {
    /// Lets a task ask for a name, and idle tasks of its host for further ones.
    pub(super) fn ask_like_recipe(&mut self, host: usize, task: usize) {
        let (serial, work, names) = (self.next_serial(), self.plan.work, self.names.len());
        let dice = &mut self.recipe_dice;
        let waited_ms = if dice.percent(50) { dice.spread(1, work.wait_ms) } else { 0 };
        let hold_ns_min = if dice.percent(15) { dice.tail(work.hold_us * 2_000) } else { 0 };
        let call =
            Call { serial, since: self.now.minus_ms(waited_ms), needs_all: dice.percent(70), hold_ns_min };
        // `and` has little patience while it holds another name.
        let wait_ms = if call.needs_all { dice.spread(1, 500) - 1 } else { work.wait_ms };
        let (first, count) = (dice.index(names), 1 + dice.index(NAMES_MAX.min(names)));
        let tasks = &self.hosts[host].tasks;
        let others = (0..tasks.len()).filter(|&other| other != task && tasks[other].is_idle());
        let team = Vec::from_iter([task].into_iter().chain(others).take(count));
        for (place, task) in team.into_iter().enumerate() {
            self.ask_for(host, task, call, (first + place) % names, wait_ms);
        }
    }

    fn ask_for(&mut self, host: usize, task: usize, call: Call, name: usize, wait_ms: u64) {
        let mut leases = self.hosts[host].leases.values();
        let overtakes = leases.any(|lease| {
            let is_junior = lease.task.and_then(|task| self.hosts[host].tasks[task].call);
            let is_junior = is_junior.is_some_and(|other| other.since > call.since);
            lease.name == name && lease.has_waited && lease.outcome.is_none() && is_junior
        });
        if overtakes && wait_ms > 0 {
            self.meet(Situation::WaiterOvertaken);
        }
        self.hosts[host].tasks[task].call = Some(call);
        self.begin_asking(host, task, name, wait_ms);
    }

    /// Cancels the caller's other requests, if the outcome of this one makes them useless.
    pub(super) fn cancel_rest(&mut self, host: usize, task: usize, is_granted: bool) {
        let tasks = &self.hosts[host].tasks;
        let Some(call) = tasks[task].call.filter(|call| call.needs_all != is_granted) else { return };
        let is_rest =
            |&other: &usize| other != task && tasks[other].call == Some(call) && tasks[other].is_asking();
        for other in Vec::from_iter((0..tasks.len()).filter(is_rest)) {
            self.wind_up(host, other);
        }
    }

    /// Lets a caller that needs all names wait for the one that was refused. Returns whether it does.
    pub(super) fn wait_for_refused(&mut self, host: usize, task: usize, name: usize) -> bool {
        self.cancel_rest(host, task, false);
        let call =
            self.hosts[host].tasks[task].call.filter(|call| call.needs_all && self.now < self.plan.length);
        let Some(call) = call else { return false };
        self.ask_for(host, task, Call { needs_all: false, ..call }, name, self.plan.work.wait_ms);
        true
    }

    /// Checks that without faults, no name goes a quarter of the TTL without a holder while a caller waits for it. Unlike
    /// [`Rule::Starved`], this does not ask whose locks the servers have.
    pub(super) fn judge_idleness(&mut self, name: usize) {
        if self.plan.recipes != Some(Recipes::Undisturbed) {
            return;
        }
        let leases =
            || self.hosts.iter().flat_map(|host| host.leases.values()).filter(|lease| lease.name == name);
        let waiting = leases().filter(|lease| lease.outcome.is_none()).map(|lease| lease.called);
        let Some(called) = waiting.min().filter(|_| leases().all(|lease| lease.granted.is_none())) else {
            return;
        };
        let since = called.max(self.busy[name].held_at);
        self.counts.idleness_judged += 1;
        if self.now.ns_since(since) > u64::from(self.plan.terms.ttl_ms_low) * NS_PER_MS / 4 {
            let what = format!(
                "name {name} has had a waiter but no holder since {since}, although nothing has failed"
            );
            self.checker.violation(Rule::Idle, self.now, what);
            self.busy[name].held_at = self.now;
        }
    }
}
