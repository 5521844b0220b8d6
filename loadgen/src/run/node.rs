//! One node: acquires, holds and releases a lease for each of its arrivals, and those that it keeps throughout.

use std::sync::Arc;

use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::checker::{Event, FailedAcquisition, GrantRecord, grant_id};
use crate::locks::{Client, Failure, Holding, Job};
use crate::measure::{Phase, Probe};
use crate::run::Plan;
use crate::run::link::Report;
use crate::run::outbox::{Call, Gone, Outbox};
use crate::run::schedule::Arrival;
use crate::scenario::Load;
use crate::system::clock::{duration_ns, now_ns, sleep_until, time_until};

/// The most concurrent acquisitions of a node. Further arrivals are queued, and count as sent late.
const UNDER_WAY_MAX: usize = 1_024;
/// The most queued arrivals. Further ones are counted, but not sent.
pub(crate) const QUEUE_MAX: usize = 4_096;

/// The due time of what counts as no acquisition of the load. It lies outside the measured part of any run.
const UNMEASURED_NS: u64 = u64::MAX;

pub(crate) struct Node {
    pub(crate) id: u32,
    pub(crate) plan: Arc<Plan>,
    pub(crate) start_ns: u64,
    pub(crate) lock: Arc<dyn Client>,
    pub(crate) probe: Probe,
    pub(crate) outbox: Arc<Outbox>,
}

impl Node {
    /// Serves arrivals until there are no more, and returns when the last lease has ended.
    pub(crate) async fn run(self, mut arrivals: mpsc::Receiver<Arrival>) {
        let node = Arc::new(self);
        let think = node.plan.load.think;
        // A node that pauses after each release makes one acquisition at a time.
        let slots = Arc::new(Semaphore::new(if think.is_zero() { UNDER_WAY_MAX } else { 1 }));
        let mut under_way = JoinSet::new();
        let (mut grants, stop) = (node.plan.load.kept, CancellationToken::new());
        for number in 0..grants {
            let (node, stop) = (Arc::clone(&node), stop.child_token());
            under_way.spawn(async move { node.keep(number, stop).await.unwrap_or_default() });
        }
        while let Some(arrival) = arrivals.recv().await {
            let Ok(slot) = Arc::clone(&slots).acquire_owned().await else { return };
            // Arrivals that are due while a node pauses must wait, and do not count as late.
            let ready_ns = if think.is_zero() { 0 } else { now_ns() };
            let (node, grant_id) = (Arc::clone(&node), grant_id(node.id, grants));
            // An arrival may take two names.
            grants += 2;
            under_way.spawn(async move {
                // If the coordinator has gone, the worker is about to end.
                node.serve(arrival, grant_id, ready_ns).await.unwrap_or_default();
                if !think.is_zero() {
                    sleep_until(now_ns().saturating_add(duration_ns(think))).await;
                }
                drop(slot);
            });
            while under_way.try_join_next().is_some() {}
        }
        stop.cancel();
        while under_way.join_next().await.is_some() {}
    }

    /// Takes one of the node's kept leases when the run starts, and holds it until the run ends or is stopped.
    async fn keep(&self, number: u32, stop: CancellationToken) -> Result<(), Gone> {
        let Load { keys, kept, wait, .. } = self.plan.load;
        let key = keys + self.id * kept + number;
        sleep_until(self.start_ns).await;
        let hold = time_until(self.start_ns + self.plan.load.length_ns());
        let job = Job { name: self.plan.name(key), second_name: None, wait, hold, stop: Some(stop) };
        self.work(&job, self.outbox.call(), key, None, grant_id(self.id, number), UNMEASURED_NS).await
    }

    /// Serves an arrival. `ready_ns` is the earliest time at which the node could serve it.
    async fn serve(&self, arrival: Arrival, grant_id: u64, ready_ns: u64) -> Result<(), Gone> {
        let due_ns = self.start_ns.saturating_add(arrival.due_ns);
        let call = self.outbox.call();
        self.probe.sent(due_ns, call.ns(), ready_ns);
        let Load { keys, pairs, wait, hold, .. } = self.plan.load;
        let second = Some((arrival.key + 1) % keys);
        // Spreads the pairs evenly over a node's arrivals.
        let is_pair =
            u32::try_from(grant_id / 2 * 37 % 100).is_ok_and(|turn| f64::from(turn) < pairs * 100.0);
        let second = second.filter(|&key| is_pair && key != arrival.key && self.plan.lock.takes_pairs);
        let name = |key| self.plan.name(key);
        let job = Job { name: name(arrival.key), second_name: second.map(name), wait, hold, stop: None };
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
        self.probe.ended(key >= self.plan.load.keys, holding.is_lost());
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
