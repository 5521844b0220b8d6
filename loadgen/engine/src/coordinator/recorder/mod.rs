//! Records a run, with the workers' reports and the faults: as a history for the checker, as histograms, and
//! as counts.
//!
//! - `outages`: how long each server did not answer or vote. `heartbeat`: asks the servers.

mod heartbeat;
mod outages;

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use loadgen_record::{
    CodecError, FailureCause, Failures, FaultLine, GrantRecord, OutageKind, RenewalTimes, Safety, Server,
    Timeline,
};
use tempfile::TempPath;

use crate::checker::{Checker, Event, HistoryWriter, Machines, Watermarks};
use crate::locks::{Cause, Failure, Needs, NotGranted};
use crate::messages::{Report, WorkerProgress, WorkerUsage};
use crate::plan::Plan;
use crate::probe::Counts;
use crate::scenario::PlannedFault;
use crate::servers::{ENDPOINTS, without_password};
use crate::system::clock::now_ns;
pub(crate) use heartbeat::watch_servers;
use outages::OutageLog;

/// The most columns for counting failures over time.
const COLUMNS_MAX: u64 = 60;
/// The most distinct causes to count. Further ones are ignored.
const CAUSES_MAX: usize = 200;
/// The most steps in which the checker would reach the present.
const STEPS_BEHIND_MAX: u64 = 8;

/// The records of a run. `results` sums them up.
pub(crate) struct RunRecorder {
    pub(super) plan: Arc<Plan>,
    pub(super) start_ns: u64,
    /// The measured part, on the machine-wide clock. An interruption ends it.
    pub(super) measured_ns: Range<u64>,
    pub(super) interrupted: bool,
    pub(super) checker: Checker,
    watermarks: Watermarks,
    /// The last horizon that the checker got.
    horizon_ns: u64,
    /// Only kept if several machines share the run.
    history: Option<HistoryWriter>,
    faults: Vec<ActualFault>,
    /// The numbers of those that restart one of the lock's servers.
    restarts: Vec<usize>,
    /// Whether a lease on a name of the load was held from before one of those until after it.
    pub(super) held_across_restart: bool,
    /// One for each server that the lock uses.
    outages: Vec<OutageLog>,
    pub(crate) timeline: Timeline,
    pub(super) renewals: RenewalTimes,
    /// The last report of each worker.
    workers: BTreeMap<usize, WorkerProgress>,
    /// Acquisitions of the measured part that were granted, even if later.
    pub(crate) granted: u64,
    /// Grants during the measured part, also to earlier acquisitions.
    pub(super) granted_in_time: u64,
    /// Failed acquisitions of the measured part, over time.
    failed: BTreeMap<Failure, Vec<u64>>,
    causes: BTreeMap<(Failure, Cause), u64>,
    pub(super) usage: Vec<WorkerUsage>,
    /// The processor time of servers that faults have ended. The system forgets it with the process.
    pub(super) ended_servers_cpu_s: f64,
    /// The reasons why the run is incomplete.
    pub(super) troubles: Vec<String>,
}

/// A fault that has begun. Times count from the start of the run.
struct ActualFault {
    planned: PlannedFault,
    began_ns: u64,
    /// `None` while the fault lasts.
    ended_ns: Option<u64>,
    /// Why the fault did not occur as planned.
    remark: Option<String>,
}

impl RunRecorder {
    pub(crate) fn new(
        plan: Arc<Plan>,
        workers: usize,
        start_ns: u64,
        history: Option<HistoryWriter>,
    ) -> Self {
        let mut watermarks = Watermarks::default();
        (0..workers).for_each(|worker| watermarks.report(worker, start_ns));
        let (from_ns, to_ns) = plan.load.measured_ns();
        let urls = match plan.endpoints.as_slice() {
            [] => vec![String::new(); ENDPOINTS as usize],
            urls => urls.iter().map(|url| without_password(url)).collect(),
        };
        let used = match plan.lock.needs {
            Needs::Nothing => 0,
            Needs::First => 1,
            Needs::Majority => urls.len(),
        };
        Self {
            outages: urls.into_iter().take(used).map(OutageLog::new).collect(),
            plan,
            start_ns,
            measured_ns: start_ns + from_ns..start_ns + to_ns,
            interrupted: false,
            checker: Checker::new(Machines::ONE),
            watermarks,
            horizon_ns: start_ns,
            history,
            faults: Vec::new(),
            restarts: Vec::new(),
            held_across_restart: false,
            timeline: Timeline::default(),
            renewals: RenewalTimes::default(),
            workers: BTreeMap::new(),
            granted: 0,
            granted_in_time: 0,
            failed: BTreeMap::new(),
            causes: BTreeMap::new(),
            usage: Vec::new(),
            ended_servers_cpu_s: 0.0,
            troubles: Vec::new(),
        }
    }

    /// Handles a worker's report.
    pub(crate) fn take(&mut self, worker: usize, report: Report) -> io::Result<()> {
        match report {
            Report::Ended { event, due_ns, refusal } => {
                let due_ns = due_ns.saturating_sub(self.start_ns);
                if self.plan.load.measures(due_ns) {
                    match refusal {
                        None => self.granted += 1,
                        Some(refusal) => self.refused(due_ns, refusal),
                    }
                }
                if let Event::Grant { record, .. } = &event {
                    self.granted_in_time += u64::from(self.measured_ns.contains(&record.granted_ns));
                    self.held_across_restart = self.held_across_restart || self.spans_restart(record);
                }
                self.note(event);
            }
            Report::Progress(mut progress) => {
                let intervals = std::mem::take(&mut progress.intervals).into_iter();
                let added = intervals.map(|interval| self.timeline.add(interval));
                added.collect::<Result<(), CodecError>>().map_err(io::Error::other)?;
                self.renewals.add(std::mem::take(&mut progress.renewals));
                // Several workers would report one outage, each with its own times.
                for (at_ns, causes) in progress.not_voting.drain(..).filter(|_| worker == 0) {
                    self.votes_changed(&causes, at_ns);
                }
                self.workers.insert(worker, *progress);
            }
            Report::Horizon(low_ns) => {
                self.watermarks.report(worker, low_ns);
                self.advance();
            }
            Report::Done(usage) => self.usage.push(usage),
            Report::Ready { .. } | Report::Failed(_) => {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    "a worker sent a greeting during the run",
                ));
            }
        }
        Ok(())
    }

    fn spans_restart(&self, grant: &GrantRecord) -> bool {
        let [from_ns, to_ns] =
            [grant.granted_ns, *grant.hold().end()].map(|ns| ns.saturating_sub(self.start_ns));
        let restarts = self.restarts.iter().rev().map(|number| &self.faults[*number]);
        let mut since = restarts.take_while(|restart| restart.began_ns >= from_ns);
        // Nobody else asks for the name of a kept lease.
        !self.plan.load.kept_keys().contains(&grant.key)
            && since.any(|restart| restart.ended_ns.is_some_and(|ns| ns <= to_ns))
    }

    /// Records whether a server answered, or why not.
    fn answered(&mut self, endpoint: usize, answer: Result<(), String>, at_ns: u64) {
        if let Some(log) = self.outages.get_mut(endpoint) {
            log.note(OutageKind::NoAnswer, answer.err(), at_ns, &self.measured_ns);
        }
    }

    /// Records that these endpoints do not vote, and that all others do or cannot be reached.
    fn votes_changed(&mut self, not_voting: &[Cause], at_ns: u64) {
        for (endpoint, log) in (0..).zip(&mut self.outages) {
            let cause = not_voting.iter().find(|cause| cause.endpoint == endpoint);
            log.note(OutageKind::NoVote, cause.map(|cause| cause.reason.clone()), at_ns, &self.measured_ns);
        }
    }

    /// The servers that the lock used, with their outages. Call this once, after the run.
    pub(super) fn take_servers(&mut self) -> Vec<Server> {
        self.outages.drain(..).map(|log| log.finish(&self.measured_ns)).collect()
    }

    /// Ends the measured part now.
    pub(crate) fn interrupt(&mut self) {
        self.interrupted = true;
        self.measured_ns.end = now_ns().clamp(self.measured_ns.start, self.measured_ns.end);
    }

    /// Handles a worker that has ended, or whose connection has broken.
    pub(crate) fn left(&mut self, worker: usize) {
        if let Some(progress) = self.workers.get_mut(&worker) {
            progress.waiting = 0;
            progress.held = 0;
        }
        self.watermarks.finish(worker);
        self.advance();
    }

    /// Records a reason why the run is incomplete.
    pub(crate) fn trouble(&mut self, trouble: String) {
        self.troubles.push(trouble);
    }

    /// Records the start of a fault, and returns its number.
    pub(crate) fn fault_began(&mut self, planned: &PlannedFault) -> usize {
        let (number, at_ns) = (self.faults.len(), now_ns());
        // A fault of a server affects all nodes of this machine.
        let nodes = match planned.nodes.as_slice() {
            [] => self.history.as_ref().map(|_| self.plan.nodes()),
            nodes => Some(nodes.to_vec()),
        };
        let began_ns = at_ns.saturating_sub(self.start_ns);
        let is_used = planned.endpoints.iter().any(|endpoint| (*endpoint as usize) < self.outages.len());
        if is_used && planned.kind.restart().is_some() {
            self.restarts.push(number);
        }
        self.faults.push(ActualFault { planned: planned.clone(), began_ns, ended_ns: None, remark: None });
        self.note(Event::FaultBegan { fault: number as u64, nodes, at_ns });
        number
    }

    pub(crate) fn fault_ended(&mut self, number: usize) {
        let at_ns = now_ns();
        let Some(fault) = self.faults.get_mut(number).filter(|fault| fault.ended_ns.is_none()) else {
            return;
        };
        fault.ended_ns = Some(at_ns.saturating_sub(self.start_ns));
        self.note(Event::FaultEnded { fault: number as u64, at_ns });
    }

    /// Corrects the start or the end of a fault to when its effect was seen.
    pub(crate) fn fault_observed(&mut self, number: usize, began_ns: Option<u64>, ended_ns: Option<u64>) {
        let Some(fault) = self.faults.get_mut(number) else { return };
        let since_start = |at_ns: u64| at_ns.saturating_sub(self.start_ns);
        fault.began_ns = began_ns.map_or(fault.began_ns, since_start);
        fault.ended_ns = ended_ns.map(since_start).or(fault.ended_ns);
    }

    pub(crate) fn all_faults_ended(&mut self) {
        (0..self.faults.len()).for_each(|number| self.fault_ended(number));
    }

    /// Records that a fault did not occur as planned.
    pub(crate) fn remark(&mut self, number: usize, remark: String) {
        if let Some(fault) = self.faults.get_mut(number) {
            fault.remark = Some(remark);
        }
    }

    /// The targets of each active fault: `("pause-node", ["node 3", "node 7"])`.
    pub(crate) fn faults_active(&self) -> BTreeMap<&'static str, Vec<String>> {
        let mut active = BTreeMap::<_, Vec<String>>::new();
        for fault in self.faults.iter().filter(|fault| fault.ended_ns.is_none()) {
            active.entry(fault.planned.kind.name()).or_default().push(fault.planned.target());
        }
        active
    }

    /// The endpoints that do not answer or vote at present.
    pub(crate) fn outages_now(&self) -> impl Iterator<Item = (usize, OutageKind)> {
        self.outages.iter().enumerate().filter_map(|(endpoint, log)| Some((endpoint, log.current()?)))
    }

    /// How far the checker is behind. It waits for each acquisition until that has failed or been released.
    pub(crate) fn unchecked_ns(&self) -> u64 {
        now_ns().saturating_sub(self.horizon_ns)
    }

    /// The findings so far.
    pub(crate) fn safety(&self) -> Safety {
        self.checker.safety()
    }

    /// The number of failed acquisitions, by reason.
    pub(crate) fn failed(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.failed.iter().map(|(failure, over_time)| (failure.name(), over_time.iter().sum()))
    }

    /// A sum over all workers.
    pub(crate) fn sum(&self, of: fn(&WorkerProgress) -> u64) -> u64 {
        self.workers.values().map(of).sum()
    }

    /// When the latest counts of a worker were taken.
    pub(crate) fn reported_ns(&self) -> u64 {
        self.workers.values().map(|worker| worker.at_ns).fold(self.start_ns, u64::max)
    }

    /// The counts of all workers.
    pub(crate) fn counts(&self) -> Counts {
        Counts {
            sent: self.sum(|worker| worker.counts.sent),
            not_sent: self.sum(|worker| worker.counts.not_sent),
            grants: self.sum(|worker| worker.counts.grants),
            renewals: self.sum(|worker| worker.counts.renewals),
            renewed: self.sum(|worker| worker.counts.renewed),
            renewed_by_grace: self.sum(|worker| worker.counts.renewed_by_grace),
            unconfirmed_releases: self.sum(|worker| worker.counts.unconfirmed_releases),
            ended: self.sum(|worker| worker.counts.ended),
            lost: self.sum(|worker| worker.counts.lost),
            kept: self.sum(|worker| worker.counts.kept),
            kept_lost: self.sum(|worker| worker.counts.kept_lost),
        }
    }

    /// Completes the history, after all workers have ended or been given up.
    pub(crate) fn finish_history(&mut self) -> Option<TempPath> {
        self.history
            .take()?
            .finish()
            .map_err(|error| self.trouble(format!("the history could not be written: {error}")))
            .ok()
    }

    /// Adds an event to the history and the checker.
    fn note(&mut self, event: Event) {
        if let Some(history) = &mut self.history {
            history.write(&event);
        }
        if let Err(late) = self.checker.take(event) {
            self.troubles.push(late.to_string());
        }
    }

    /// Counts a failed acquisition of the measured part. `due_ns` counts from the start of the run.
    fn refused(&mut self, due_ns: u64, NotGranted { failure, causes }: NotGranted) {
        let second = (due_ns - self.plan.load.measured_ns().0) / 1_000_000_000;
        let column_s = u64::from(self.column_s());
        let columns = vec![0; to_usize(self.plan.load.duration.as_secs().div_ceil(column_s).max(1))];
        let over_time = self.failed.entry(failure).or_insert(columns);
        let last = over_time.len() - 1;
        over_time[to_usize(second / column_s).min(last)] += 1;
        for cause in causes {
            let key = (failure, cause);
            if self.causes.len() < CAUSES_MAX || self.causes.contains_key(&key) {
                *self.causes.entry(key).or_default() += 1;
            }
        }
    }

    /// Each step of the checker looks at all that it has to keep. So the further it is behind, the longer are its steps.
    fn advance(&mut self) {
        let Some(horizon_ns) = self.watermarks.horizon_ns() else { return };
        if horizon_ns.saturating_sub(self.horizon_ns) > now_ns().saturating_sub(horizon_ns) / STEPS_BEHIND_MAX
        {
            self.horizon_ns = horizon_ns;
            self.note(Event::Horizon(horizon_ns));
        }
    }

    /// The length of a column for counting failures.
    fn column_s(&self) -> u32 {
        let column_s = self.plan.load.duration.as_secs().div_ceil(COLUMNS_MAX).max(1);
        u32::try_from(column_s).unwrap_or(u32::MAX)
    }

    /// The failures over time, and their causes.
    pub(crate) fn failures(&self) -> Failures {
        let cause = |((failure, cause), count): (&(Failure, Cause), &u64)| FailureCause {
            reason: failure.name().to_owned(),
            endpoint: cause.endpoint,
            cause: cause.reason.clone(),
            count: *count,
        };
        let mut causes: Vec<FailureCause> = self.causes.iter().map(cause).collect();
        causes.sort_by_key(|cause| std::cmp::Reverse(cause.count));
        let over_time = self.failed.iter();
        let over_time = over_time.map(|(failure, counts)| (failure.name().to_owned(), counts.clone()));
        Failures { column_s: self.column_s(), over_time: over_time.collect(), causes }
    }

    /// The lines of `faults.jsonl`. Their times count from the start of the measured part. `simulated` tells
    /// whether faults only paused threads.
    pub(crate) fn fault_lines(&self, simulated: bool) -> Vec<FaultLine> {
        let from_measured = |at_ns: u64| (at_ns as f64 - self.plan.load.measured_ns().0 as f64) / 1e6;
        let line = |ActualFault { planned, began_ns, ended_ns, remark }: &ActualFault| {
            let details = [Some(planned.kind.detail()).filter(|detail| !detail.is_empty()), remark.clone()];
            FaultLine {
                fault: planned.kind.name().to_owned(),
                target: planned.target(),
                detail: details.into_iter().flatten().collect::<Vec<_>>().join("; "),
                simulated,
                planned_start_ms: from_measured(planned.start_ns),
                planned_end_ms: from_measured(planned.end_ns),
                actual_start_ms: from_measured(*began_ns),
                actual_end_ms: ended_ns.map(from_measured),
            }
        };
        self.faults.iter().map(line).collect()
    }
}

fn to_usize(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}
