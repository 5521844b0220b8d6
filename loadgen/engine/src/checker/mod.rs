//! Checks the history of a run: leases that were valid at the same time, stale writes, and fencing tokens out
//! of order.
//!
//! The checker reads no clock and no socket. All times are in nanoseconds on the machine-wide monotonic
//! clock, which no fault affects. The *user* of a lock records them, because a client's own timestamps would
//! hide its bugs.
//!
//! - `history`: the events, and their file.
//! - `overlap`, `tokens`, `resource`: check exclusion, the order of tokens, and writes.
//! - `contention`: waiting, fairness and hand-overs. `pauses`: when nothing was granted.

mod contention;
mod history;
mod overlap;
mod pauses;
mod resource;
#[cfg(test)]
mod tests;
mod tokens;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashMap};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use hdrhistogram::Histogram;
use loadgen_record::{
    Contention, GrantPause, GrantRecord, Latency, NameCounts, ReleaseOutcome, new_histogram,
};

use contention::{Handover, Occupancy, Shares};
use loadgen_record::{Count, Safety, Undecided, Violation, ViolationKind, Violations};

pub use history::{Event, HistoryReader, Machines};
pub(crate) use history::{FailedAcquisition, HistoryWriter, Watermarks, grant_id};
use overlap::{OpenRanges, OverlapTally};
use pauses::Pauses;
use resource::{Resource, Write};
use tokens::{TokenFault, TokenOrder};

/// How many names the results list.
const NAMES_SHOWN: usize = 5;
const PAUSES_LISTED: usize = 100;
/// How many unchecked grants a preview looks at. More would take a core from the lock.
const PREVIEWED_MAX: usize = 5_000;

/// Checks events as they arrive. At each [`Event::Horizon`], it checks everything up to then in chronological
/// order, and forgets what no longer matters.
#[derive(Debug)]
pub struct Checker {
    machines: Machines,
    /// Grants to be checked, keyed by `(granted_ns, grant_id)`.
    pending: BTreeMap<(u64, u64), GrantRecord>,
    /// Failed acquisitions to be checked, as `(end_ns, key, call_ns)`, the earliest end first.
    failures: BinaryHeap<Reverse<(u64, u32, u64)>>,
    /// Writes to be checked, keyed by `(at_ns, grant_id, number)`.
    writes: BTreeMap<(u64, u64, usize), Write>,
    /// Checked grants that a pending write may conflict with.
    remembered: BTreeMap<(u64, u64), GrantRecord>,
    horizon_ns: u64,
    /// Boxed, because a table of whole names would take a core for milliseconds whenever it grows.
    names: HashMap<u32, Box<Name>>,
    resource: Resource,
    faults: FaultWindows,
    shares: Shares,
    pauses: Pauses,
    valid: OverlapTally,
    acting: OverlapTally,
    tally: Tally,
    late_act_ns: Histogram<u64>,
    violations: Violations,
}

/// What the checker remembers of a name.
#[derive(Debug, Default)]
struct Name {
    valid: OpenRanges,
    acting: OpenRanges,
    tokens: TokenOrder,
    /// The tokens of each machine, whose times are exact. Empty if there is only one machine.
    own_tokens: BTreeMap<u32, TokenOrder>,
    handover: Handover,
    occupancy: Occupancy,
    counts: NameCounts,
}

impl Name {
    fn check_token(
        &mut self,
        grant: &Arc<GrantRecord>,
        machines: Machines,
        low_ns: u64,
    ) -> Option<TokenFault> {
        self.tokens.forget(low_ns.saturating_sub(machines.margin_max_ns()));
        let among_all = self.tokens.check(grant, machines.margin_max_ns());
        if machines.is_one() {
            return among_all;
        }
        let own = self.own_tokens.entry(machines.running(grant.node)).or_default();
        own.forget(low_ns);
        own.check(grant, 0).or(among_all)
    }
}

#[derive(Debug, Default)]
struct Tally {
    grants: u64,
    failures: u64,
    met_a_holder: u64,
    unknown_failures: u64,
    exposed: u64,
    expired_at_grant: u64,
    with_token: u64,
    regressions: u64,
    duplicates: u64,
    releases: u64,
    unknown_releases: u64,
    foreign_releases: u64,
}

/// An event from before the horizon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "an event of node {node} at {call_ns} ns came after the checker had judged up to {horizon_ns} ns; the findings are incomplete"
)]
pub struct LateEvent {
    pub(crate) node: u32,
    pub(crate) call_ns: u64,
    pub(crate) horizon_ns: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Findings {
    pub safety: Safety,
    pub violations: Violations,
    pub contention: Contention,
    /// When nothing was granted although a free name was wanted, and whether a grant followed.
    pauses_ns: Vec<(Range<u64>, bool)>,
}

impl Findings {
    /// The longest pauses that reach into a measured part of this start and length, in order.
    pub fn grant_pauses(&self, started_ns: u64, length_ms: u64) -> Vec<GrantPause> {
        let pauses = self.pauses_ns.iter().map(|(pause_ns, is_over)| {
            let [start_ms, end_ms] =
                [pause_ns.start, pause_ns.end].map(|ns| ns.saturating_sub(started_ns) / 1_000_000);
            GrantPause { start_ms, end_ms, is_over: *is_over }
        });
        let mut pauses: Vec<_> =
            pauses.filter(|pause| pause.end_ms > 0 && pause.start_ms < length_ms).collect();
        pauses.sort_by_key(|pause| Reverse(pause.length_ms()));
        pauses.truncate(PAUSES_LISTED);
        pauses.sort_by_key(|pause| pause.start_ms);
        pauses
    }
}

impl Checker {
    pub fn new(machines: Machines) -> Self {
        Self {
            machines,
            pending: BTreeMap::new(),
            failures: BinaryHeap::new(),
            writes: BTreeMap::new(),
            remembered: BTreeMap::new(),
            horizon_ns: 0,
            names: HashMap::new(),
            resource: Resource::new(machines),
            faults: FaultWindows::default(),
            shares: Shares::new(),
            pauses: Pauses::new(),
            valid: OverlapTally::default(),
            acting: OverlapTally::default(),
            tally: Tally::default(),
            late_act_ns: new_histogram(),
            violations: Violations::default(),
        }
    }

    /// Adds the next event of a history.
    pub fn take(&mut self, event: Event) -> Result<(), LateEvent> {
        match event {
            Event::Grant { record, writes_ns } => return self.grant(record, &writes_ns),
            Event::Failure(failure) => return self.failure(&failure),
            Event::FaultBegan { fault, nodes, at_ns } => self.faults.begin(fault, nodes, at_ns),
            Event::FaultEnded { fault, at_ns } => self.faults.end(fault, at_ns),
            Event::Horizon(horizon_ns) => self.advance(horizon_ns),
            Event::End => {}
        }
        Ok(())
    }

    fn grant(&mut self, grant: GrantRecord, writes_ns: &[u64]) -> Result<(), LateEvent> {
        self.in_time(grant.node, grant.call_ns)?;
        let GrantRecord { key, grant_id, granted_ns, token, .. } = grant;
        for (number, &at_ns) in writes_ns.iter().enumerate() {
            // The first write begins the work. A holder that stops before the second one has done none.
            let ends_work_since_ns = writes_ns.first().copied().filter(|_| number > 0);
            let write = Write { key, grant_id, granted_ns, token, ends_work_since_ns };
            self.writes.insert((at_ns, grant_id, number), write);
        }
        self.shares.add(grant.node, true);
        self.pending.insert((granted_ns, grant_id), grant);
        Ok(())
    }

    fn failure(&mut self, failure: &FailedAcquisition) -> Result<(), LateEvent> {
        self.in_time(failure.node, failure.call_ns)?;
        self.shares.add(failure.node, false);
        self.failures.push(Reverse((failure.end_ns, failure.key, failure.call_ns)));
        self.tally.failures += 1;
        self.tally.unknown_failures += u64::from(failure.unknown);
        Ok(())
    }

    fn in_time(&self, node: u32, call_ns: u64) -> Result<(), LateEvent> {
        let horizon_ns = self.horizon_ns;
        if call_ns < horizon_ns { Err(LateEvent { node, call_ns, horizon_ns }) } else { Ok(()) }
    }

    fn advance(&mut self, horizon_ns: u64) {
        self.horizon_ns = self.horizon_ns.max(horizon_ns);
        let low_ns = self.pending.values().map(|grant| grant.call_ns).fold(self.horizon_ns, u64::min);
        let later = self.pending.split_off(&(self.horizon_ns, 0));
        for grant in std::mem::replace(&mut self.pending, later).into_values() {
            self.judge_failures(grant.granted_ns);
            self.judge(grant, low_ns);
        }
        self.judge_failures(self.horizon_ns);
        let writes_later = self.writes.split_off(&(self.horizon_ns, 0, 0));
        for ((at_ns, ..), write) in std::mem::replace(&mut self.writes, writes_later) {
            self.judge_write(&write, at_ns);
        }
        // A grant that supersedes a writer is later than the writer's own grant.
        let oldest = self.writes.values().map(|write| (write.granted_ns, 0)).min();
        self.remembered = oldest.map_or_else(BTreeMap::new, |oldest| self.remembered.split_off(&oldest));
        self.faults.forget(self.horizon_ns);
    }

    #[cfg(test)]
    pub(crate) fn retained(&self) -> usize {
        let names = self.names.values();
        let in_names =
            names.map(|name| name.valid.retained() + name.acting.retained() + name.tokens.retained());
        let of_writes = self.writes.len() + self.remembered.len();
        self.pending.len() + self.failures.len() + of_writes + in_names.sum::<usize>()
    }

    /// Checks the rest of the history.
    pub fn finish(mut self) -> Findings {
        self.advance(u64::MAX);
        self.violations.violations.sort_by_key(|found| (found.at_ns, found.kind, found.grant_id));
        let met_a_holder = Count::new(self.tally.met_a_holder, self.tally.grants + self.tally.failures);
        Findings {
            safety: self.safety(),
            contention: self.shares.contention(met_a_holder, self.names_in_demand()),
            violations: self.violations,
            pauses_ns: self.pauses.finish(),
        }
    }

    fn names_in_demand(&self) -> Vec<NameCounts> {
        let mut names: Vec<(&u32, &Name)> = self.names.iter().map(|(key, name)| (key, &**name)).collect();
        names.retain(|(_, name)| name.counts.not_granted + name.counts.met_a_holder > 0);
        names.sort_unstable_by_key(|(key, Name { counts, .. })| {
            (Reverse((counts.not_granted, counts.met_a_holder, counts.acquisitions)), **key)
        });
        let named =
            |(key, name): (&u32, &Name)| NameCounts { name: format!("txn:{key}"), ..name.counts.clone() };
        names.into_iter().take(NAMES_SHOWN).map(named).collect()
    }

    /// Checks the failures that ended before `until_ns`. All grants up to then have been checked.
    fn judge_failures(&mut self, until_ns: u64) {
        while let Some(&Reverse((end_ns, key, call_ns))) = self.failures.peek()
            && end_ns < until_ns
        {
            self.failures.pop();
            let name = self.names.entry(key).or_default();
            let met = name.occupancy.met_since(call_ns);
            self.pauses.wait(key, call_ns..end_ns, name.occupancy.held_until_ns);
            name.counts.add(false, met);
            self.tally.met_a_holder += u64::from(met);
        }
    }

    fn judge_write(&mut self, write: &Write, at_ns: u64) {
        let verdict = self.resource.write(write, at_ns);
        let Some((granted_ns, other_grant_id)) = verdict.superseded_by else { return };
        let kind = if verdict.accepted {
            ViolationKind::StaleWriteAccepted
        } else {
            ViolationKind::StaleWriteRefused
        };
        let (key, grant_id, other_grant_id) = (write.key, write.grant_id, Some(other_grant_id));
        let violation = Violation { kind, key, at_ns, length_ns: None, grant_id, other_grant_id };
        let both = [(write.granted_ns, grant_id), (granted_ns, other_grant_id.unwrap_or(0))];
        let grants: Vec<&GrantRecord> = both.iter().filter_map(|key| self.remembered.get(key)).collect();
        self.violations.add(violation, &grants);
    }

    /// No grant that remains to be checked was called before `low_ns`.
    fn judge(&mut self, grant: GrantRecord, low_ns: u64) {
        self.count(&grant);
        self.remembered.insert((grant.granted_ns, grant.grant_id), grant);
        let grant = Arc::new(grant);
        let name = self.names.entry(grant.key).or_default();
        self.pauses.grant(grant.key, grant.call_ns..grant.granted_ns, name.occupancy.held_until_ns);
        let met = name.occupancy.grant(&grant);
        name.counts.add(true, met);
        self.tally.met_a_holder += u64::from(met);
        if let Some(length_ns) = name.handover.next(&grant) {
            self.shares.add_handoff(length_ns);
        }
        let between = |kind, at_ns, length_ns, other: Option<&GrantRecord>| Violation {
            kind,
            key: grant.key,
            at_ns,
            length_ns,
            grant_id: grant.grant_id,
            other_grant_id: other.map(|other| other.grant_id),
        };
        let sweeps = [
            (&mut name.valid, &mut self.valid, grant.valid_range(), ViolationKind::ExclusionViolation),
            (&mut name.acting, &mut self.acting, grant.acting_range(), ViolationKind::StaleHolderOverlap),
        ];
        for (open, tally, range, kind) in sweeps {
            let found = open.add(&grant, range, self.machines);
            tally.add(&found);
            if let Some(overlap) = found.longest {
                let violation =
                    between(kind, grant.granted_ns, Some(overlap.length_ns), Some(&overlap.other));
                self.violations.add(violation, &[&grant, &overlap.other]);
            }
        }
        if let Some(fault) = name.check_token(&grant, self.machines, low_ns) {
            let (kind, count, other) = match fault {
                TokenFault::Regression(other) => {
                    (ViolationKind::TokenRegression, &mut self.tally.regressions, other)
                }
                TokenFault::Duplicate(other) => {
                    (ViolationKind::TokenDuplicate, &mut self.tally.duplicates, other)
                }
            };
            *count += 1;
            self.violations.add(between(kind, grant.granted_ns, None, Some(&other)), &[&grant, &other]);
        }
        if let Some(at_ns) = grant.release_call_ns.filter(|_| grant.release == ReleaseOutcome::Foreign) {
            self.violations.add(between(ViolationKind::ForeignRelease, at_ns, None, None), &[&grant]);
        }
    }

    fn count(&mut self, grant: &GrantRecord) {
        let tally = &mut self.tally;
        tally.grants += 1;
        tally.exposed += u64::from(self.faults.met(grant.node, &grant.hold()));
        tally.expired_at_grant +=
            u64::from(grant.valid_until_ns.is_some_and(|until_ns| until_ns <= grant.granted_ns));
        tally.with_token += u64::from(grant.token.is_some());
        tally.releases += u64::from(grant.release != ReleaseOutcome::NotCalled);
        tally.unknown_releases += u64::from(grant.release == ReleaseOutcome::Unknown);
        tally.foreign_releases += u64::from(grant.release == ReleaseOutcome::Foreign);
        if let Some(late_ns) = grant.acted_late_ns() {
            self.late_act_ns.saturating_record(late_ns);
        }
    }

    /// The double acquisitions among the grants that have ended, and wait to be checked. The check finds at least as many.
    pub(crate) fn unchecked_doubles(&self) -> u64 {
        let (mut names, mut doubles) = (HashMap::new(), 0);
        for grant in self.pending.values().take(PREVIEWED_MAX) {
            let checked = || self.names.get(&grant.key).map(|name| name.valid.clone()).unwrap_or_default();
            let open: &mut OpenRanges = names.entry(grant.key).or_insert_with(checked);
            doubles +=
                u64::from(open.add(&Arc::new(*grant), grant.valid_range(), self.machines).longest.is_some());
        }
        doubles
    }

    /// The findings so far.
    pub fn safety(&self) -> Safety {
        let tally = &self.tally;
        let writes = self.resource.tally();
        let tokens = |count: u64| (tally.with_token > 0).then(|| Count::new(count, tally.with_token));
        Safety {
            exposure: Count::new(tally.exposed, tally.grants),
            expired_at_grant: Some(Count::new(tally.expired_at_grant, tally.grants)),
            exclusion_violations: self.valid.of(tally.grants),
            stale_holder_overlaps: self.acting.of(tally.grants),
            stale_writes: Count::new(writes.stale, writes.writes),
            stale_writes_accepted: Count::new(writes.stale_accepted, writes.writes),
            done_twice: Some(Count::new(writes.done_again, writes.done)),
            token_regressions: tokens(tally.regressions),
            token_duplicates: tokens(tally.duplicates),
            late_act_us: Latency::of(&self.late_act_ns),
            unknown_outcomes: Count::new(
                tally.unknown_failures + tally.unknown_releases,
                tally.grants + tally.failures + tally.releases,
            ),
            foreign_releases: Count::new(tally.foreign_releases, tally.releases),
            undecided: (!self.machines.is_one()).then(|| Undecided {
                margin_us: self.machines.margin_max_ns() as f64 / 1e3,
                exclusion_violations: self.valid.undecided(tally.grants),
                stale_holder_overlaps: self.acting.undecided(tally.grants),
            }),
        }
    }
}

/// When each fault was active.
#[derive(Debug, Default)]
struct FaultWindows {
    windows: BTreeMap<u64, Window>,
}

#[derive(Debug)]
struct Window {
    /// The nodes that the fault affects. `None` if it affects all.
    nodes: Option<Vec<u32>>,
    began_ns: u64,
    ended_ns: Option<u64>,
}

impl FaultWindows {
    /// Records a fault. `nodes` are the nodes that it affects; `None` means all.
    fn begin(&mut self, fault: u64, nodes: Option<Vec<u32>>, began_ns: u64) {
        self.windows.insert(fault, Window { nodes, began_ns, ended_ns: None });
    }

    fn end(&mut self, fault: u64, at_ns: u64) {
        if let Some(window) = self.windows.get_mut(&fault) {
            window.ended_ns = Some(at_ns);
        }
    }

    /// Whether a fault was active while `node` held a lease.
    fn met(&self, node: u32, hold: &RangeInclusive<u64>) -> bool {
        self.windows.values().any(|window| {
            window.nodes.as_ref().is_none_or(|nodes| nodes.contains(&node))
                && window.began_ns <= *hold.end()
                && window.ended_ns.is_none_or(|ended_ns| ended_ns >= *hold.start())
        })
    }

    /// Drops faults that ended before all leases that remain to be checked.
    fn forget(&mut self, before_ns: u64) {
        self.windows.retain(|_, window| window.ended_ns.is_none_or(|ended_ns| ended_ns >= before_ns));
    }
}
