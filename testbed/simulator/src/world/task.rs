//! Tasks: they request leases, work under them, and release them, or fail to.

use leasehold_proto::Renewal;
use leasehold_proto::engine::{Command, LeaseId, LeaseTerms, Refusal, ValidationId};
use leasehold_proto::round_times::Ttl;

use super::lease::Lease;
use super::night::DELAY_MS_MAX;
use super::recipes::Call;
use super::{Event, World};
use crate::checker::{End, GrantId};
use crate::mutation::SimMutation;
use crate::plan::Cause;
use crate::random::Dice;
use crate::time::{At, NS_PER_MS};

pub(super) struct Task {
    dice: Dice,
    stage: Stage,
    /// Identifies the latest event for this task.
    stamp: u64,
    /// The number of acquisitions so far.
    era: u64,
    /// When the current lease was requested, if a machine's callers determine that.
    pub(super) requested: Option<At>,
    /// When the current acquisition gives up.
    give_up: At,
    /// Whether the task only checks that it gets the lease.
    pub(super) is_probe: bool,
    /// The caller for which the task asks, if that acts like a recipe.
    pub(super) call: Option<Call>,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// Waiting before the next lease.
    Rest,
    /// Acquiring a lease.
    Ask { lease: LeaseId },
    /// Working under a lease.
    Work { lease: LeaseId, grant: GrantId, until: At },
    /// Validating its lease before it continues.
    Check { validation: ValidationId, lease: LeaseId, grant: GrantId, until: At },
    /// Waiting for its release to be confirmed.
    Release,
}

impl Stage {
    const fn lease(self) -> Option<LeaseId> {
        match self {
            Self::Ask { lease } | Self::Work { lease, .. } | Self::Check { lease, .. } => Some(lease),
            Self::Rest | Self::Release => None,
        }
    }
}

/// The outcome of an acquisition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AcquireOutcome {
    Granted,
    Refused(Option<Refusal>),
}

impl Task {
    pub(super) const fn new(dice: Dice) -> Self {
        Self {
            dice,
            stage: Stage::Rest,
            stamp: 0,
            era: 0,
            requested: None,
            give_up: At(0),
            is_probe: false,
            call: None,
        }
    }

    pub(super) const fn is_idle(&self) -> bool {
        matches!(self.stage, Stage::Rest) && self.requested.is_none()
    }

    pub(super) const fn is_asking(&self) -> bool {
        matches!(self.stage, Stage::Ask { .. })
    }
}

impl World<'_> {
    /// Schedules the next step of a task.
    pub(super) fn plan_task(&mut self, host: usize, task: usize, after_ns: u64) {
        let stamp = self.next_serial();
        self.hosts[host].tasks[task].stamp = stamp;
        self.queue.plan(self.now.plus_ns(after_ns), Event::Task { host, task, stamp });
    }

    /// Wakes the task that is waiting for news about a lease.
    pub(super) fn wake_task_of(&mut self, host: usize, id: LeaseId) {
        if let Some(task) = self.hosts[host].leases.get(&id).and_then(|lease| lease.task) {
            let after_ns = self.hosts[host].dice.below(100_000);
            self.plan_task(host, task, after_ns);
        }
    }

    /// Lets a task wait before its next lease. On a machine, it waits for the next request.
    pub(super) fn rest(&mut self, host: usize, task: usize) {
        let think_us = self.plan.work.think_us;
        let is_first_of_crowd = self.now == At(0) && self.plan.crowd_of(host, task).is_some();
        let this = &mut self.hosts[host].tasks[task];
        this.stage = Stage::Rest;
        this.requested = None;
        this.call = None;
        if self.now < self.plan.length && self.plan.machine.is_none() {
            let after_ns = if is_first_of_crowd { 0 } else { this.dice.tail(think_us * 1_000) };
            self.plan_task(host, task, after_ns);
        }
    }

    /// Stops a task whose process has died.
    pub(super) fn stop_task(&mut self, host: usize, task: usize) {
        let stamp = self.next_serial();
        let this = &mut self.hosts[host].tasks[task];
        this.stage = Stage::Rest;
        this.stamp = stamp;
        this.requested = None;
        this.call = None;
        this.is_probe = false;
        this.era += 1;
    }

    /// Ends a task's work: releases its lease, or cancels its acquisition.
    pub(super) fn wind_up(&mut self, host: usize, task: usize) {
        match self.hosts[host].tasks[task].stage {
            Stage::Rest => self.rest(host, task),
            Stage::Ask { lease } => self.drop_acquisition(host, task, lease),
            Stage::Work { lease, grant, .. } | Stage::Check { lease, grant, .. } => {
                self.finish_work(host, task, lease, grant);
            }
            Stage::Release => {}
        }
    }

    pub(super) fn handle_task(&mut self, host: usize, task: usize, stamp: u64) {
        if self.hosts[host].tasks[task].stamp != stamp {
            return;
        }
        match self.hosts[host].tasks[task].stage {
            Stage::Rest => self.ask(host, task),
            Stage::Ask { lease } => self.look_at_outcome(host, task, lease),
            Stage::Work { lease, grant, until } => self.work(host, task, lease, grant, until),
            Stage::Check { lease, grant, until, .. } => self.go_on(host, task, lease, grant, until),
            Stage::Release => self.rest(host, task),
        }
    }

    /// Cancels a pending acquisition.
    pub(super) fn handle_cancel(&mut self, host: usize, task: usize, era: u64) {
        let this = &self.hosts[host].tasks[task];
        if let Stage::Ask { lease } = this.stage
            && this.era == era
        {
            self.note(|_| format!("host {host} task {task}: its future is dropped"));
            self.drop_acquisition(host, task, lease);
        }
    }

    fn drop_acquisition(&mut self, host: usize, task: usize, id: LeaseId) {
        self.command(host, id, Command::Cancel(id));
        self.forget_lease(host, id);
        self.rest(host, task);
    }

    fn ask(&mut self, host: usize, task: usize) {
        if self.now >= self.plan.length {
            return;
        }
        let work = self.plan.work;
        if self.plan.crowd_of(host, task).is_some() {
            self.begin_asking(host, task, task, work.wait_ms);
            return;
        }
        if self.plan.recipes.is_some() {
            return self.ask_like_recipe(host, task);
        }
        let names = self.names.len();
        let dice = &mut self.hosts[host].tasks[task].dice;
        let name =
            if dice.percent(work.hot_percent) { self.plan.busy_name.unwrap_or(0) } else { dice.index(names) };
        let cancel_after_ns =
            dice.percent(work.cancel_percent).then(|| dice.spread(1_000, work.wait_ms * NS_PER_MS));
        let wait_ms = if dice.percent(work.single_percent) { 0 } else { work.wait_ms };
        self.begin_asking(host, task, name, wait_ms);
        if let Some(after_ns) = cancel_after_ns {
            let era = self.hosts[host].tasks[task].era;
            self.queue.plan(self.now.plus_ns(after_ns), Event::Cancel { host, task, era });
        }
    }

    pub(super) fn begin_asking(&mut self, host: usize, task: usize, name: usize, wait_ms: u64) {
        self.hosts[host].tasks[task].era += 1;
        self.hosts[host].tasks[task].give_up = self.now.plus_ms(wait_ms);
        self.acquire(host, task, name, wait_ms * NS_PER_MS);
    }

    fn acquire(&mut self, host: usize, task: usize, name: usize, wait_ns: u64) {
        let due = self.must_grant(host, name, wait_ns);
        let mut terms = self.draw_terms(host, task, name, wait_ns);
        if let Some(call) = self.hosts[host].tasks[task].call {
            terms = call.terms(self.now, terms);
        }
        let renews = terms.renewal != Renewal::Manual && terms.hold_ns_max.is_none();
        let renewal = renews.then_some(terms.renewal);
        if self.is_mutated(SimMutation::RenewalForgotten) {
            terms.renewal = Renewal::Manual;
        }
        let id = LeaseId(self.next_serial());
        let lease = Lease::new(task, name, self.now, due, renewal);
        self.hosts[host].leases.insert(id, lease);
        self.hosts[host].engines.route(id, &terms.name);
        self.hosts[host].tasks[task].stage = Stage::Ask { lease: id };
        let busy = &mut self.busy[name];
        if busy.wanted_since <= busy.held_at
            || busy.count == 0 && self.now > busy.quiet_since.plus_ms(DELAY_MS_MAX)
        {
            busy.wanted_since = self.now;
        }
        busy.count += 1;
        busy.waiters += 1;
        busy.newest = self.now;
        self.watch(name);
        self.note(|_| {
            format!(
                "host {host} task {task}: asks for name {name}, lease {}: {:?}, {wait_ns} ns",
                id.0, terms.ttl
            )
        });
        self.command(host, id, Command::Acquire(id, Box::new(terms)));
    }

    fn draw_terms(&mut self, host: usize, task: usize, name: usize, wait_ns: u64) -> LeaseTerms {
        let work = self.plan.work;
        let ttls = self.plan.terms;
        let low = ttls.ttl_ms_low;
        let high = self.servable_ttl_ms();
        let name = self.names[name].clone();
        let this = &mut self.hosts[host].tasks[task];
        let ttl = if low == high {
            Ttl::Fixed { ms: low }
        } else if this.dice.percent(50) {
            Ttl::Adaptive { ms_min: low, ms_max: high }
        } else {
            Ttl::Fixed { ms: u32::try_from(this.dice.between(low.into(), high.into())).unwrap_or(high) }
        };
        let plain = LeaseTerms {
            name,
            ttl,
            wait_ns,
            waited_ns: 0,
            renewal: Renewal::Auto,
            hold_ns_min: 0,
            hold_ns_max: None,
            outlives_revocation: false,
        };
        if this.is_probe {
            return plain;
        }
        if let Some(crowd) = self.plan.crowd_of(host, task) {
            let renewal = if crowd.beat_ms.is_some() { Renewal::OnHeartbeat } else { Renewal::Auto };
            return LeaseTerms { ttl: Ttl::Fixed { ms: crowd.ttl_ms }, renewal, ..plain };
        }
        let renewal = if this.dice.percent(work.manual_percent) {
            Renewal::Manual
        } else if this.dice.percent(work.on_work_percent) {
            Renewal::OnHeartbeat
        } else {
            Renewal::Auto
        };
        let ttl_ms = u64::from(low).max(2);
        let hold_ms_max = this.dice.percent(work.bounded_percent).then(|| this.dice.spread(1, ttl_ms * 3));
        let hold_ns_max = hold_ms_max.map(|ms| ms * NS_PER_MS);
        LeaseTerms { renewal, hold_ns_max, outlives_revocation: task % 2 == 1, ..plain }
    }

    fn look_at_outcome(&mut self, host: usize, task: usize, id: LeaseId) {
        let Some(lease) = self.hosts[host].leases.get(&id) else { return };
        let name = lease.name;
        match lease.outcome.clone() {
            None => {}
            Some(Err(Refusal::OtherSet)) => {
                self.forget_lease(host, id);
                self.acquire(host, task, name, self.hosts[host].tasks[task].give_up.ns_since(self.now));
            }
            Some(Err(refusal)) => {
                self.forget_lease(host, id);
                if !self.wait_for_refused(host, task, name) {
                    self.end_asking(host, task, AcquireOutcome::Refused(Some(refusal)));
                }
            }
            Some(Ok(_)) if !self.is_mutated(SimMutation::NoHandOutCheck) && self.is_over(host, id) => {
                // The lease was over before its caller could run. Ask again.
                self.forget_lease(host, id);
                let left_ns = self.hosts[host].tasks[task].give_up.ns_since(self.now);
                if left_ns == 0 {
                    self.end_asking(host, task, AcquireOutcome::Refused(None));
                } else {
                    self.acquire(host, task, name, left_ns);
                }
            }
            Some(Ok(_)) => self.take(host, task, id),
        }
    }

    fn end_asking(&mut self, host: usize, task: usize, asked: AcquireOutcome) {
        if self.hosts[host].tasks[task].is_probe {
            self.probed(host, task, &asked);
        } else {
            self.rest(host, task);
        }
    }

    /// Takes a granted lease.
    fn take(&mut self, host: usize, task: usize, id: LeaseId) {
        let Some(grant) = self.hand_out(host, id) else { return };
        self.note_granted(host, task);
        self.cancel_rest(host, task, true);
        let work = self.plan.work;
        let ttl_ms = u64::from(self.plan.terms.ttl_ms_high);
        let this = &mut self.hosts[host].tasks[task];
        let hold_ns = if this.is_probe {
            NS_PER_MS
        } else if self.plan.crowd_of(host, task).is_some() {
            self.plan.length.ns_since(self.now)
        } else if this.dice.percent(work.long_percent) {
            this.dice.between(1, ttl_ms * 5 / 2) * NS_PER_MS
        } else {
            let is_long =
                self.plan.overload().is_some_and(|one| one.is_caused_by(Cause::LongHolds, self.now));
            this.dice.tail(work.hold_us * if is_long { 10_000 } else { 1_000 })
        };
        let until = self.now.plus_ns(hold_ns);
        if this.dice.percent(work.validate_percent) {
            let validation = ValidationId(self.next_serial());
            self.hosts[host].tasks[task].stage = Stage::Check { validation, lease: id, grant, until };
            self.command(host, id, Command::Validate(id, validation));
            return;
        }
        self.checker.writes(grant, self.now);
        self.go_on(host, task, id, grant, until);
    }

    /// Wakes the task whose validation has ended.
    pub(super) fn take_validation(&mut self, host: usize, validation: ValidationId) {
        let waits = |stage| matches!(stage, Stage::Check { validation: own, .. } if own == validation);
        let task = self.hosts[host].tasks.iter().position(|task| waits(task.stage));
        if let Some(lease) = task.and_then(|task| self.hosts[host].tasks[task].stage.lease()) {
            self.wake_task_of(host, lease);
        }
    }

    /// Continues the work until the next write.
    fn go_on(&mut self, host: usize, task: usize, lease: LeaseId, grant: GrantId, until: At) {
        let this = &mut self.hosts[host].tasks[task];
        this.stage = Stage::Work { lease, grant, until };
        let left_ns = until.ns_since(self.now);
        let beat_ms = self.plan.crowd_of(host, task).map(|crowd| crowd.beat_ms);
        let after_ns = match beat_ms {
            Some(Some(ms)) => left_ns.min(ms * NS_PER_MS - self.now.0 % (ms * NS_PER_MS)),
            None if !this.dice.percent(50) => this.dice.between(0, left_ns),
            _ => left_ns,
        };
        self.plan_task(host, task, after_ns);
    }

    fn work(&mut self, host: usize, task: usize, id: LeaseId, grant: GrantId, until: At) {
        if self.is_over(host, id) {
            self.checker.acts_no_more(grant);
            self.forget_lease(host, id);
            self.end_asking(host, task, AcquireOutcome::Granted);
            return;
        }
        self.checker.writes(grant, self.now);
        if self.now >= until {
            self.finish_work(host, task, id, grant);
            return;
        }
        let by_hand =
            self.plan.crowd_of(host, task).is_none() && self.hosts[host].tasks[task].dice.percent(30);
        if let Some(term) = self.hosts[host].leases.get_mut(&id).and_then(|lease| lease.term.as_mut()) {
            term.beat_at.get_or_insert(self.now);
        }
        self.drive(host, self.hosts[host].engines.of_lease(id), |engine, now| {
            if by_hand {
                engine.handle_command(now, Command::Renew(id));
            }
            engine.handle_command(now, Command::Heartbeat(id));
        });
        self.go_on(host, task, id, grant, until);
    }

    /// Releases the lease, drops it, or lets it expire.
    fn finish_work(&mut self, host: usize, task: usize, id: LeaseId, grant: GrantId) {
        let drop_percent = self.plan.work.drop_percent;
        let this = &mut self.hosts[host].tasks[task];
        let is_dropped = !this.is_probe && this.dice.percent(drop_percent);
        let is_abandoned = is_dropped && this.dice.percent(10);
        this.stage = Stage::Release;
        self.checker.acts_no_more(grant);
        if !self.is_over(host, id) {
            self.checker.ended(grant, self.now, End::Released);
            if let Some(lease) = self.hosts[host].leases.get_mut(&id) {
                lease.is_given_up = true;
                if is_dropped {
                    lease.task = None;
                }
            }
            self.note(|_| format!("host {host}: grant {} is released", grant.0));
            let command = if is_abandoned { Command::Abandon(id) } else { Command::Release(id) };
            self.command(host, id, command);
        } else {
            self.forget_lease(host, id);
            self.plan_task(host, task, 0);
        }
        if self.hosts[host].tasks[task].is_probe {
            if let Some(lease) = self.hosts[host].leases.get_mut(&id) {
                lease.task = None;
            }
            self.probed(host, task, &AcquireOutcome::Granted);
        } else if is_dropped {
            self.rest(host, task);
        }
    }

    /// Whether a host holds no lease, but is waiting for one.
    pub(super) fn only_waits(&self, host: usize) -> bool {
        let leases = &self.hosts[host].leases;
        !leases.is_empty() && leases.values().all(|lease| lease.has_waited && lease.outcome.is_none())
    }
}
