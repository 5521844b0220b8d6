//! A steady stream of callers, each for a name of its own, and the rule for their progress: while a majority is admitted
//! and answers, a free name is granted within four of that majority's round trips plus 0.25 s.
//!
//! A caller that does not wait is refused if the replies take much longer than the client expects. So its refusal counts
//! once the client has had ten grants since the network changed, or it admitted an endpoint.

use std::collections::{BTreeMap, VecDeque};

use leasehold_proto::LeaseName;
use leasehold_proto::engine::{Command, LeaseId, Refusal};

use super::flood::single_use;
use super::night::DELAY_MS_MAX;
use super::{Event, World};
use crate::checker::Rule;
use crate::mutation::SimMutation;
use crate::plan::Plan;
use crate::random::{Dice, Stream};
use crate::time::{At, NS_PER_MS};

const ROUND_TRIPS: u64 = 4;
const SLACK_MS: u64 = 250;
/// Longer than the bound on the slowest link.
const WAIT_MS: u64 = 2_000;
/// How long after its fault an endpoint counts as answering: a timeout, and the reply to the next probe.
const SETTLE_MS: u64 = 1_000;
const GRANTS_TO_LEARN: usize = 10;

/// The callers of a run.
pub(super) struct Callers {
    dice: Dice,
    pending: BTreeMap<LeaseId, Caller>,
    /// For each host, when its callers asked that have got their lease.
    granted: Vec<Vec<At>>,
    /// For the mutation `OneAttemptWhenSlow`: the shortest and the last wait, and the callers that have not asked yet.
    waits_ns: Option<(u64, u64)>,
    held_back: VecDeque<LeaseId>,
}

struct Caller {
    host: usize,
    name: LeaseName,
    called: At,
    wait_ms: u64,
    /// Whether an endpoint was asked to advance its token.
    is_raised: bool,
}

impl Callers {
    pub(super) fn new(plan: &Plan) -> Self {
        Self {
            dice: Dice::new(plan.seed, Stream::Callers, 0),
            pending: BTreeMap::new(),
            granted: vec![Vec::new(); plan.hosts.len()],
            waits_ns: None,
            held_back: VecDeque::new(),
        }
    }

    pub(super) fn note_raise(&mut self, name: &LeaseName) {
        self.pending.values_mut().for_each(|caller| caller.is_raised |= caller.name == *name);
    }
}

/// How long a free name may stay without a holder, if replies take this long.
pub(super) const fn bound_ns(round_trip_ns: u64) -> u64 {
    ROUND_TRIPS * round_trip_ns + SLACK_MS * NS_PER_MS
}

impl World<'_> {
    /// Lets a caller ask, and schedules the next one.
    pub(super) fn handle_caller(&mut self) {
        if self.plan.callers_per_s == 0 || self.now >= self.plan.length {
            return;
        }
        let id = LeaseId(self.next_serial());
        let dice = &mut self.callers.dice;
        let after_ns = dice.tail(1_000 * NS_PER_MS / self.plan.callers_per_s);
        self.queue.plan(self.now.plus_ns(after_ns), Event::Caller);
        let wait_ms = if dice.percent(self.plan.work.single_percent) { 0 } else { WAIT_MS };
        let (host, name) = (dice.index(self.hosts.len()), single_use(self.plan, id, 0).name);
        if !self.hosts[host].runs() {
            return;
        }
        self.callers.pending.insert(id, Caller { host, name, called: self.now, wait_ms, is_raised: false });
        self.callers.held_back.push_back(id);
        self.let_callers_ask();
    }

    fn let_callers_ask(&mut self) {
        let is_slow = |(least_ns, last_ns)| last_ns > 4 * least_ns + 50 * NS_PER_MS;
        let is_limited =
            self.is_mutated(SimMutation::OneAttemptWhenSlow) && self.callers.waits_ns.is_some_and(is_slow);
        while (!is_limited || self.callers.held_back.len() == self.callers.pending.len())
            && let Some(id) = self.callers.held_back.pop_front()
        {
            let Caller { host, wait_ms, .. } = self.callers.pending[&id];
            let terms = Box::new(single_use(self.plan, id, wait_ms * NS_PER_MS));
            self.command(host, id, Command::Acquire(id, terms));
        }
    }

    /// Judges the outcome of an acquisition, if it is such a caller's. A lease is released at once.
    pub(super) fn end_caller(&mut self, lease: LeaseId, refusal: Option<&Refusal>) {
        let Some(caller) = self.callers.pending.remove(&lease) else { return };
        let Caller { host, called, wait_ms, .. } = caller;
        let took_ns = self.now.ns_since(called);
        if refusal.is_none() {
            self.queue.plan(self.now, Event::Release { host, lease });
            self.callers.granted[host].push(called);
            let least_ns = self.callers.waits_ns.map_or(took_ns, |(least_ns, _)| least_ns.min(took_ns));
            self.callers.waits_ns = Some((least_ns, took_ns));
        }
        if self.is_patch_night() {
            return self.judge_night_caller(lease, &caller, refusal);
        }
        let Some(round_trip_ns) = self.majority_round_trip_ns(&caller) else { return };
        self.counts.callers_judged += 1;
        let is_refused = refusal.is_some() && (wait_ms > 0 || self.knows_network(&caller));
        if is_refused || took_ns > bound_ns(round_trip_ns) {
            let what = format!(
                "lease {} of host {host} was free at {called}, and a majority answered within {} us: after {} us, {}",
                lease.0,
                round_trip_ns / 1_000,
                took_ns / 1_000,
                refusal.map_or_else(|| "granted".to_owned(), |refusal| format!("{refusal:?}")),
            );
            self.checker.violation(Rule::NoProgress, self.now, what);
        }
    }

    /// In a patch night, no fault of a server is an excuse.
    fn judge_night_caller(&mut self, lease: LeaseId, caller: &Caller, refusal: Option<&Refusal>) {
        let Caller { host, called, .. } = *caller;
        if !self.was_well(host, called.minus_ms(SETTLE_MS)) {
            return;
        }
        self.counts.callers_judged += 1;
        if refusal.is_some() || self.now > called.plus_ms(DELAY_MS_MAX) {
            let what = format!(
                "lease {} of host {host} was free at {called}, in a patch night: {refusal:?}",
                lease.0
            );
            self.checker.violation(Rule::NoProgress, self.now, what);
        }
    }

    /// The longest round trip of the fastest majority that was admitted and answered while the caller waited.
    fn majority_round_trip_ns(&self, caller: &Caller) -> Option<u64> {
        let Caller { host, called, .. } = *caller;
        let since = called.minus_ms(SETTLE_MS);
        let answers = |&&endpoint: &&usize| {
            self.path_was_well(host, endpoint, since)
                && self.paths[host][endpoint].admitted_at < called
                && self.voted_since(endpoint, since)
                && self.is_member(host, endpoint)
        };
        // A message cannot overtake one that was sent while the link was slower.
        let time = called.minus_ms(self.plan.network.delay_us_max() * 2 / 1_000)..self.now;
        let list = &self.hosts[host].list;
        let mut round_trips_ns: Vec<u64> = list
            .iter()
            .filter(answers)
            .map(|&endpoint| self.plan.round_trip_ns(host, endpoint, &time))
            .collect();
        round_trips_ns.sort_unstable();
        // Only a voter can advance its token, and it may be the endpoint that has just failed.
        let has_failed = |fault: &crate::plan::Fault| (time.start..=time.end).contains(&fault.from);
        let is_excused = caller.is_raised && self.plan.faults.iter().any(has_failed);
        round_trips_ns.get(self.majority(host) as usize - 1).copied().filter(|_| !is_excused)
    }

    /// Whether the caller's client has had time to learn how long replies take.
    fn knows_network(&self, caller: &Caller) -> bool {
        let changes = self.plan.links.iter().map(|link| link.from);
        let changes = changes.chain(self.plan.faults.iter().map(|fault| fault.from));
        let changes = changes.chain(self.paths[caller.host].iter().map(|path| path.admitted_at));
        let changed = changes.filter(|&at| at <= self.now).max().unwrap_or_default();
        let since = self.callers.granted[caller.host].iter().rev().take_while(|&&called| called > changed);
        since.take(GRANTS_TO_LEARN).count() == GRANTS_TO_LEARN
    }
}
