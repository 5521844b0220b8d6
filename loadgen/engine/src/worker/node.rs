//! One node: acquires, holds and releases a lease for each of its arrivals, and those that it keeps throughout.

use std::sync::{Arc, Mutex};

use loadgen_record::{GrantRecord, Phase};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::checker::{Event, FailedAcquisition, grant_id};
use crate::locks::{Client, Failure, Holding, Job};
use crate::messages::Report;
use crate::plan::{Arrival, Plan};
use crate::probe::Probe;
use crate::scenario::Load;
use crate::system::clock::{duration_ns, now_ns, sleep_until, time_until};
use crate::system::locked;
use crate::worker::backlog::{Admission, Backlog, Turn};
use crate::worker::outbox::{Call, Gone, Outbox};

/// The due time of what counts as no acquisition of the load. It lies outside the measured part of any run.
const UNMEASURED_NS: u64 = u64::MAX;

pub(crate) struct Node {
    pub(crate) id: u32,
    pub(crate) plan: Arc<Plan>,
    pub(crate) start_ns: u64,
    /// Whether faults pause this node.
    pub(crate) paused: bool,
    pub(crate) lock: Arc<dyn Client>,
    pub(crate) probe: Probe,
    pub(crate) outbox: Arc<Outbox>,
    pub(crate) backlog: Mutex<Backlog>,
}

impl Node {
    /// Starts a task for each lease that the node keeps throughout, or until it is stopped.
    pub(crate) fn start(self: &Arc<Self>, tasks: &TaskTracker, stop: &CancellationToken) {
        for number in 0..self.plan.load.kept {
            let (node, stop) = (Arc::clone(self), stop.child_token());
            tasks.spawn(async move { node.keep(number, stop).await.unwrap_or_default() });
        }
    }

    /// Serves an arrival that is due, in a task of its own, or as soon as one of the node's tasks is free.
    pub(crate) fn offer(self: &Arc<Self>, arrival: Arrival, tasks: &TaskTracker) {
        let admission = locked(&self.backlog).admit(arrival);
        match admission {
            Admission::Now(first) => drop(tasks.spawn(Arc::clone(self).serve_from(first))),
            Admission::Queued => {}
            Admission::NoRoom => self.probe.not_sent(self.start_ns.saturating_add(arrival.due_ns)),
        }
    }

    /// Serves this arrival, and then those that are queued.
    async fn serve_from(self: Arc<Self>, first: Turn) {
        let (think, mut next) = (self.plan.load.think, Some(first));
        while let Some(Turn { arrival, number }) = next {
            // Arrivals that are due while a node pauses must wait, and do not count as late.
            let ready_ns = if think.is_zero() { 0 } else { now_ns() };
            // An arrival may take two names.
            let grant_id = grant_id(self.id, self.plan.load.kept + 2 * number);
            // If the coordinator has gone, the worker is about to end.
            self.serve(arrival, grant_id, ready_ns).await.unwrap_or_default();
            if !think.is_zero() {
                sleep_until(now_ns().saturating_add(duration_ns(think))).await;
            }
            next = locked(&self.backlog).finish();
        }
    }

    /// Takes one of the node's kept leases when the run starts, and holds it until the run ends or is stopped.
    async fn keep(&self, number: u32, stop: CancellationToken) -> Result<(), Gone> {
        let Load { keys, kept, wait, .. } = self.plan.load;
        let key = keys + self.id * kept + number;
        sleep_until(self.start_ns).await;
        let hold = time_until(self.start_ns + self.plan.load.length_ns());
        let job = Job {
            name: self.plan.name(key),
            second_name: None,
            wait,
            hold,
            may_be_paused: self.paused,
            stop: Some(stop),
        };
        self.work(&job, self.outbox.call(), key, None, grant_id(self.id, number), UNMEASURED_NS).await
    }

    /// Serves an arrival. `ready_ns` is the earliest time at which the node could serve it.
    async fn serve(&self, arrival: Arrival, grant_id: u64, ready_ns: u64) -> Result<(), Gone> {
        let due_ns = self.start_ns.saturating_add(arrival.due_ns);
        let call = self.outbox.call();
        self.probe.sent(due_ns, call.ns(), ready_ns);
        let Load { keys, pairs, wait, .. } = self.plan.load;
        let second = Some((arrival.key + 1) % keys);
        // Spreads the pairs evenly over a node's arrivals.
        let is_pair =
            u32::try_from(grant_id / 2 * 37 % 100).is_ok_and(|turn| f64::from(turn) < pairs * 100.0);
        let second = second.filter(|&key| is_pair && key != arrival.key && self.plan.lock.takes_pairs);
        let name = |key| self.plan.name(key);
        let job = Job {
            name: name(arrival.key),
            second_name: second.map(name),
            wait,
            hold: arrival.hold,
            may_be_paused: self.paused,
            stop: None,
        };
        self.work(&job, call, arrival.key, second, grant_id, due_ns).await
    }

    /// Does a job on one key or two, and reports it.
    async fn work(
        &self,
        job: &Job,
        call: Call<'_>,
        key: u32,
        second: Option<u32>,
        grant_id: u64,
        due_ns: u64,
    ) -> Result<(), Gone> {
        let granted = |granted_ns: u64| {
            call.answered();
            self.probe.granted(due_ns, granted_ns);
        };
        let (node, call_ns) = (self.id, call.ns());
        let holding = match self.lock.serve(job, &granted).await {
            Ok(holding) => holding,
            Err(refusal) => {
                call.answered();
                let unknown = refusal.failure == Failure::Unknown;
                let event =
                    Event::Failure(FailedAcquisition { node, key, call_ns, end_ns: now_ns(), unknown });
                return call.end(Report::Ended { event, due_ns, refusal: Some(refusal) }).await;
            }
        };
        self.probe.ended(self.plan.load.kept_keys().contains(&key), holding.is_lost());
        let Holding { granted_ns, release_ns, released_ns, writes_ns, .. } = holding;
        self.probe.record_for(due_ns, Phase::Hold, release_ns.saturating_sub(granted_ns));
        self.probe.record_for(due_ns, Phase::Release, released_ns.saturating_sub(release_ns));
        let record = GrantRecord {
            grant_id,
            node,
            key,
            token: holding.token,
            call_ns,
            granted_ns,
            valid_until_ns: holding.valid_until_ns,
            told_lost_ns: holding.lost_ns,
            release_call_ns: Some(release_ns),
            release_done_ns: Some(released_ns),
            last_act_ns: writes_ns.last().copied().unwrap_or(granted_ns),
            release: holding.release,
        };
        if let Some((key, token)) = second.zip(holding.second_token) {
            let record = GrantRecord { grant_id: grant_id + 1, key, token: Some(token), ..record };
            let event = Event::Grant { record, writes_ns: writes_ns.clone() };
            self.outbox.report(Report::Ended { event, due_ns: UNMEASURED_NS, refusal: None }).await?;
        }
        let event = Event::Grant { record, writes_ns };
        call.end(Report::Ended { event, due_ns, refusal: None }).await
    }
}
