//! The rules for scheduled jobs. The checker knows for which tick each call was made, which no caller can tell.

use std::collections::{BTreeMap, HashMap};

use leasehold_proto::OwnerId;

use super::intervals::{Asked, Intervals};
use super::plan::{JobPlan, PlannedCall, TICKS};
use crate::time::{At, NS_PER_MS};

/// How much longer than its original a copy may seem to last, because the servers' clocks drift.
const DRIFT_MS: u64 = 2_000;

/// A broken rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobRule {
    /// The job started twice for one tick, and the second caller was not told that the last start is unknown.
    Repeated,
    /// After maintenance, a caller was told that the last start is unknown, although the servers could know it.
    Forgotten,
    /// After maintenance, a due job did not start, and nobody was told.
    Missed,
    /// A start did not reach a server that was running.
    NotSpread,
    /// A start was copied that no majority has recorded.
    Unconfirmed,
    /// A copy lasts longer than its original.
    Prolonged,
    /// The job started within the interval of another start, or while the caller waited. The caller was not told of doubt.
    TooSoon,
    /// A call was refused, although the job had not started within its interval.
    Refused,
}

/// The result of a run.
#[derive(Clone, Debug, Default)]
pub struct JobOutcome {
    /// Each violation, and when it occurred.
    pub violations: Vec<(JobRule, At)>,
    /// How often the job started.
    pub starts: u64,
    /// How many calls with an interval were refused.
    pub refusals: u64,
    /// How many callers were told that its last start is unknown.
    pub unknown: u64,
    /// How many records an operator copied.
    pub copies: u64,
}

/// The first start for a tick.
#[derive(Clone, Copy, Debug)]
struct Start {
    call: PlannedCall,
    was_unknown: bool,
}

#[derive(Debug)]
pub(super) struct Checker<'a> {
    plan: &'a JobPlan,
    outcome: JobOutcome,
    starts: BTreeMap<u64, Start>,
    /// The ticks for which a caller was told of doubt.
    doubted: Vec<u64>,
    /// The servers that have recorded each owner's start, as bits.
    recorded: HashMap<OwnerId, u8>,
    confirmed_at: Option<At>,
    pub(super) intervals: Intervals,
}

impl<'a> Checker<'a> {
    pub(super) fn new(plan: &'a JobPlan) -> Self {
        let (starts, recorded) = (BTreeMap::new(), HashMap::new());
        Self {
            plan,
            outcome: JobOutcome::default(),
            starts,
            doubted: Vec::new(),
            recorded,
            confirmed_at: None,
            intervals: Intervals::default(),
        }
    }

    pub(super) fn demand(&mut self, holds: bool, rule: JobRule, now: At) {
        self.outcome.violations.extend((!holds).then_some((rule, now)));
    }

    pub(super) fn started(&mut self, now: At, call: PlannedCall, was_unknown: bool) {
        self.outcome.starts += 1;
        let is_told = was_unknown && !self.plan.skips_unknown;
        self.demand(is_told || !self.starts.contains_key(&call.tick), JobRule::Repeated, now);
        self.starts.entry(call.tick).or_insert(Start { call, was_unknown });
    }

    /// Notes that a caller was told of doubt. `quarantine_ends` has the end of each running server's last quarantine.
    pub(super) fn doubted(&mut self, now: At, call: PlannedCall, quarantine_ends: &[At]) {
        self.outcome.unknown += 1;
        self.doubted.push(call.tick);
        let could_know = self.starts.contains_key(&call.tick)
            || self.startable_from(call.tick).is_some_and(|from| {
                // The client rounds towards doubt, for drift and for its request's delay.
                let from = from.minus_ms(u64::from(self.plan.period_ms) / 50 + 2_000);
                quarantine_ends.iter().filter(|&&end| end < from).count() >= 2
            });
        self.demand(!(self.plan.is_maintenance && could_know), JobRule::Forgotten, now);
    }

    /// Like [`started`](Self::started), in a plan without ticks.
    pub(super) fn started_with_interval(&mut self, now: At, call: Asked, was_unknown: bool) {
        self.outcome.starts += 1;
        let is_allowed = self.intervals.confirms(now, call);
        self.demand(is_allowed || was_unknown && !self.plan.skips_unknown, JobRule::TooSoon, now);
    }

    pub(super) fn refused_with_interval(&mut self, now: At, call: Asked) {
        self.outcome.refusals += 1;
        self.demand(self.intervals.explains_refusal(call), JobRule::Refused, now);
    }

    /// Like [`doubted`](Self::doubted), in a plan without ticks. The caller has connected for `connects_ms`.
    pub(super) fn doubted_with_interval(
        &mut self,
        now: At,
        call: Asked,
        connects_ms: u64,
        quarantine_ends: &[At],
    ) {
        self.outcome.unknown += 1;
        let from = call.begun.minus_ms(call.interval_ms + DRIFT_MS);
        let could_know = connects_ms + call.interval_ms / 50 + DRIFT_MS < call.interval_ms
            && quarantine_ends.iter().filter(|&&end| end <= from).count() >= 2;
        self.demand(!(self.plan.is_maintenance && could_know), JobRule::Forgotten, now);
    }

    /// From when the job could start for this tick, if it has started punctually for the last one.
    fn startable_from(&self, tick: u64) -> Option<At> {
        let last = self.starts.get(&(tick - 1)).filter(|last| last.call.late_ms <= 2_000)?;
        let may_be_first =
            last.call.is_released || last.was_unknown || !self.starts.contains_key(&tick.saturating_sub(2));
        let tenths = 10 * (tick - 1) + if may_be_first { 5 } else { 9 };
        Some(At::from_ms(u64::from(self.plan.period_ms) * tenths / 10))
    }

    pub(super) fn recorded(&mut self, now: At, owner: OwnerId, server: usize) {
        let servers = self.recorded.entry(owner).or_default();
        *servers |= 1 << server;
        if servers.count_ones() >= 2 {
            self.confirmed_at = Some(now);
        }
    }

    /// Notes that somebody sends a start to a server without its lock.
    pub(super) fn spreads(&mut self, now: At) {
        let is_recent = |at| now.ns_since(at) / NS_PER_MS < self.plan.period_ms.into();
        self.demand(self.confirmed_at.is_some_and(is_recent), JobRule::Unconfirmed, now);
    }

    pub(super) fn copied(&mut self, now: At, end: At, original_end: At) {
        self.outcome.copies += 1;
        self.demand(end <= original_end.plus_ms(DRIFT_MS), JobRule::Prolonged, now);
    }

    pub(super) fn finish(mut self, now: At) -> JobOutcome {
        for tick in (1..=TICKS).filter(|_| self.plan.is_maintenance && self.plan.has_ticks) {
            let is_due = tick == 1 || self.startable_from(tick).is_some();
            let is_served = self.starts.contains_key(&tick) || self.doubted.contains(&tick);
            self.demand(is_served || !is_due, JobRule::Missed, now);
        }
        self.outcome
    }
}
