//! The rules for scheduled jobs.

use std::collections::HashMap;

use super::intervals::{Asked, Intervals};
use super::plan::{INTERVAL_MS_MAX, JobPlan};
use crate::time::{At, NS_PER_MS};

/// How much longer than its original a copy may seem to last, because the servers' clocks drift.
const DRIFT_MS: u64 = 2_000;

/// A broken rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobRule {
    /// After maintenance, a caller was told that the last start is unknown, although the servers could know it.
    Forgotten,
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
    /// In a patch night, a call gave up after it had sent its start. So the job may be refused although it has not run.
    Skipped,
}

/// The result of a run.
#[derive(Clone, Debug, Default)]
pub struct JobOutcome {
    /// Each violation, and when it occurred.
    pub violations: Vec<(JobRule, At)>,
    /// How often the job started.
    pub starts: u64,
    /// How many calls were refused.
    pub refusals: u64,
    /// How many callers were told that its last start is unknown.
    pub unknown: u64,
    /// How many records an operator copied.
    pub copies: u64,
}

#[derive(Debug)]
pub(super) struct Checker<'a> {
    plan: &'a JobPlan,
    outcome: JobOutcome,
    /// The servers that have recorded each owner's start, as bits.
    recorded: HashMap<String, u8>,
    confirmed_at: Option<At>,
    pub(super) intervals: Intervals,
}

impl<'a> Checker<'a> {
    pub(super) fn new(plan: &'a JobPlan) -> Self {
        Self {
            plan,
            outcome: JobOutcome::default(),
            recorded: HashMap::new(),
            confirmed_at: None,
            intervals: Intervals::default(),
        }
    }

    pub(super) fn demand(&mut self, holds: bool, rule: JobRule, now: At) {
        self.outcome.violations.extend((!holds).then_some((rule, now)));
    }

    pub(super) fn started(&mut self, now: At, call: Asked, was_unknown: bool) {
        self.outcome.starts += 1;
        let is_allowed = self.intervals.confirms(now, call);
        self.demand(is_allowed || was_unknown && !self.plan.skips_unknown, JobRule::TooSoon, now);
    }

    pub(super) fn refused(&mut self, now: At, call: Asked) {
        self.outcome.refusals += 1;
        self.demand(self.intervals.explains_refusal(call), JobRule::Refused, now);
    }

    /// Notes that a caller was told of doubt, after it has connected for `connects_ms`. `quarantine_ends` has the end of each
    /// running server's last quarantine.
    pub(super) fn doubted(&mut self, now: At, call: Asked, connects_ms: u64, quarantine_ends: &[At]) {
        self.outcome.unknown += 1;
        let from = call.begun.minus_ms(call.interval_ms + DRIFT_MS);
        let could_know = connects_ms + call.interval_ms / 50 + DRIFT_MS < call.interval_ms
            && (self.plan.is_patch_night || quarantine_ends.iter().filter(|&&end| end <= from).count() >= 2);
        let could_know = could_know || self.intervals.has_recent_start(now, call);
        self.demand(!(self.plan.is_maintenance && could_know), JobRule::Forgotten, now);
    }

    pub(super) fn recorded(&mut self, now: At, owner: String, server: usize) {
        let servers = self.recorded.entry(owner).or_default();
        *servers |= 1 << server;
        if servers.count_ones() >= 2 {
            self.confirmed_at = Some(now);
        }
    }

    /// Notes a text in a page for a server. A new process must take over an unconfirmed start too, because its predecessor may have
    /// confirmed it.
    pub(super) fn caught_up(&mut self, now: At, text: &str, server: usize) {
        if let Some(owner) = text.split(' ').next().filter(|&owner| self.recorded.contains_key(owner)) {
            self.recorded(now, owner.to_owned(), server);
        }
    }

    /// Notes that somebody sends a start to a server without its lock.
    pub(super) fn spreads(&mut self, now: At) {
        let is_recent = |at| now.ns_since(at) / NS_PER_MS < u64::from(INTERVAL_MS_MAX) + DRIFT_MS;
        self.demand(self.confirmed_at.is_some_and(is_recent), JobRule::Unconfirmed, now);
    }

    pub(super) fn copied(&mut self, now: At, end: At, original_end: At) {
        self.outcome.copies += 1;
        self.demand(end <= original_end.plus_ms(DRIFT_MS), JobRule::Prolonged, now);
    }

    pub(super) fn finish(self) -> JobOutcome {
        self.outcome
    }
}
