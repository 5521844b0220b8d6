//! Checks that waiters get a free lock.

use leasehold_proto::wire::operation::{Action, Operation};

use super::callers::bound_ns;
use super::engines::ROOT;
use super::{Event, World};
use crate::checker::Rule;
use crate::situation::Situation;
use crate::time::{At, NS_PER_MS};

/// How often to check a name with waiters.
const CHECK_MS: u64 = 50;
/// The longest time between two polls by the first in the queue, and the increase for each place behind it.
const POLL_MS: u64 = 500;
/// See `POLL_MS`.
const POLL_MS_STEP: u64 = 25;
/// The additional time per place on a machine with late timers.
const PLACE_MS: u64 = 200;
/// How long a waiter with a single notification waits for others.
const LONE_WAKE_MS: u64 = 100;
/// How long a slow link may have held up a name that is free: longer than the bound on any link.
const LINK_MEMORY_MS: u64 = 3_000;

/// How long a name has been free while somebody waited for it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Watch {
    /// Whether regular checks are scheduled.
    is_watched: bool,
    free_since: Option<At>,
    grants: usize,
}

impl World<'_> {
    /// Checks a name regularly while somebody is waiting for it.
    pub(super) fn watch(&mut self, name: usize) {
        if !self.watches[name].is_watched {
            self.watches[name] = Watch { is_watched: true, ..Watch::default() };
            self.queue.plan(self.now.plus_ms(CHECK_MS), Event::CheckFairness { name });
        }
    }

    pub(super) fn check_fairness(&mut self, name: usize) {
        if self.busy[name].waiters == 0 {
            self.watches[name].is_watched = false;
            return;
        }
        self.queue.plan(self.now.plus_ms(CHECK_MS), Event::CheckFairness { name });
        self.judge_idleness(name);
        self.judge_busy_name(name);
        let grants = self.checker.grants_of(name);
        let Some(waits_since) = self.waiting_and_free(name).filter(|_| grants == self.watches[name].grants)
        else {
            self.watches[name] = Watch { is_watched: true, free_since: None, grants };
            return;
        };
        let since = *self.watches[name].free_since.get_or_insert(self.now);
        let waited = self.now.ns_since(since.max(waits_since));
        self.counts.starved_us_max = self.counts.starved_us_max.max(waited / 1_000);
        self.counts.queues_judged += 1;
        if self.is_tied(name) {
            self.meet(Situation::WaitersTie);
        }
        let bound_ms = self.waiting_bound_ms(name);
        if waited > bound_ms * NS_PER_MS {
            let what = format!(
                "name {name} has been free since {since} and a majority is healthy, but no waiter got it within {bound_ms} ms"
            );
            self.checker.violation(Rule::Starved, self.now, what);
            self.watches[name].free_since = None;
        }
    }

    /// Since when a healthy caller has been waiting for a name that nobody holds and a majority could grant.
    /// `None` if there is no such caller.
    fn waiting_and_free(&self, name: usize) -> Option<At> {
        let calm_since = self.now.minus_ms(u64::from(self.plan.terms.request_timeout_ms) * 5 + 1_000);
        // An unhealthy caller may be the first in a queue, and there is no promise how often that happens.
        let all_well = (0..self.hosts.len())
            .all(|host| self.was_well(host, calm_since) && !self.is_deaf(host) && !self.has_list(host));
        let is_blocked = self.was_taken_late(name, self.now.minus_ms(self.plan.terms.ttl_ms_max.into()));
        if !all_well || is_blocked || !self.answers_in_time() || self.clocks_wrong_since.is_some() {
            return None;
        }
        let can_grant = |endpoint: &usize| {
            self.endpoint_was_well(*endpoint, calm_since)
                && self.voted_since(*endpoint, calm_since)
                && (0..self.hosts.len()).all(|host| self.is_member(host, *endpoint))
                && self.nobody_holds(*endpoint, name, calm_since)
        };
        let grantors = (0..self.plan.named_servers()).filter(can_grant).count();
        let majority = self.majority(0) as usize;
        (grantors >= majority).then(|| self.waits_since(name, calm_since)).flatten()
    }

    /// Records a request that may take a lock, or that releases one.
    pub(super) fn note_asked(&mut self, host: usize, endpoint: usize, operation: &Operation) {
        let (asked, lock) = (&mut self.hosts[host].asked, (operation.owner, endpoint));
        if operation.action.may_take_lock() {
            asked.insert(lock, None);
        } else if operation.action == Action::Release
            && let Some(released_at) = asked.get_mut(&lock)
        {
            released_at.get_or_insert(self.now);
        }
    }

    /// Whether a name is free, or locked only by a process that waits for it. A lock whose release was sent before
    /// `calm_since` is a leftover: [`Rule::Litter`] judges whether a fault excuses it.
    fn nobody_holds(&self, endpoint: usize, name: usize, calm_since: At) -> bool {
        let server = &self.servers[endpoint];
        if server.is_free(&self.names[name], self.now) {
            return true;
        }
        let Some(lock) = server.lock(&self.names[name], self.now) else {
            return false;
        };
        let is_won = |lease: &super::lease::Lease| match &lease.outcome {
            Some(Ok(fence)) => lease.name == name && lock.fence == *fence,
            _ => false,
        };
        if self.hosts.iter().any(|host| host.leases.values().any(is_won)) {
            return false;
        }
        let is_asking = |host: &super::host::Host| {
            let waits = host.leases.values().any(|lease| lease.name == name && lease.outcome.is_none());
            let asked = host.asked.get(&(lock.owner, endpoint));
            waits && asked.is_some_and(|released_at| released_at.is_none_or(|at| at >= calm_since))
        };
        self.hosts.iter().any(is_asking)
    }

    /// Whether every endpoint has a lock for a name that nobody holds, and no client has a majority of them.
    fn is_tied(&self, name: usize) -> bool {
        let lock = |endpoint: usize| self.servers[endpoint].lock(&self.names[name], self.now);
        let Some(locks) = (0..self.plan.endpoints).map(lock).collect::<Option<Vec<_>>>() else {
            return false;
        };
        self.hosts.iter().all(|host| {
            let own = locks.iter().filter(|lock| lock.owner.client() == host.client).count();
            own < host.engines[ROOT].quorum().majority() as usize
        })
    }

    /// How long it may take until a waiter gets a free lock. If notifications can be lost, each place ahead
    /// in the queue may cost a poll.
    fn waiting_bound_ms(&self, name: usize) -> u64 {
        if self.plan.callers_per_s > 0 {
            // No notification is lost in these plans. The first waiter may have the slowest link, and may have to ask a
            // second time after a tie.
            let time = self.now.minus_ms(LINK_MEMORY_MS)..self.now;
            let paths =
                (0..self.hosts.len()).flat_map(|host| (0..self.servers.len()).map(move |to| (host, to)));
            let round_trips_ns = paths.map(|(host, endpoint)| self.plan.round_trip_ns(host, endpoint, &time));
            return 2 * bound_ns(round_trips_ns.max().unwrap_or(0)) / NS_PER_MS;
        }
        let places = u64::from(self.busy[name].waiters) + self.hosts.len() as u64;
        let poll_ms = POLL_MS + POLL_MS_STEP * places;
        let round_ms = self.plan.network.delay_us_max() * 8 / 1_000 + 10;
        (PLACE_MS + poll_ms + LONE_WAKE_MS + round_ms) * (places + 1)
    }

    /// Since when the longest-waiting caller on a healthy host has been waiting for a name.
    fn waits_since(&self, name: usize, well_since: At) -> Option<At> {
        let hosts = (0..self.hosts.len()).filter(|&host| self.was_well(host, well_since));
        let leases = hosts.flat_map(|host| self.hosts[host].leases.values());
        let waiting =
            leases.filter(|lease| lease.name == name && lease.outcome.is_none() && lease.has_waited);
        waiting.map(|lease| lease.called).min()
    }
}
