//! A worker runs some of a run's nodes, in a separate process, or in a thread if the endpoints are in memory.
//!
//! - `pacer`: releases arrivals. `backlog`: queues a node's arrivals. `node`: acquires leases. `outbox`: sends reports.
//! - `gate`: pauses a worker that is a thread. `log`: a log that fails.

mod backlog;
pub(crate) mod gate;
mod log;
mod node;
mod outbox;
pub(crate) mod pacer;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::num::NonZero;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use futures::stream::{FuturesUnordered, SplitStream};
use futures::{FutureExt, StreamExt};
use leasehold::memory::MemoryEndpoints;
use rustix::process::{Signal, getpid, kill_process_group};
use tokio::runtime;
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior, interval, interval_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::arrivals::Schedule;
use crate::locks::{Cause, Client, Setup};
use crate::messages::{Frames, Order, Report, WorkerProgress, WorkerUsage, decode, frames, receive, send};
use crate::plan::{Arrival, Plan};
use crate::probe::Probe;
use crate::system::clock::{cpu_ns, duration_ns, now_ns, sleep_on_this_runtime, sleep_until, time_until};
use crate::system::process::{raise_priority, rss_kib_max, usage_of_group};
use crate::worker::backlog::Backlog;
use crate::worker::gate::Gate;
use crate::worker::node::Node;
use crate::worker::outbox::{Outbox, post};
use crate::worker::pacer::release;

/// How often a worker reports its measurements.
const REPORT_EVERY: Duration = Duration::from_secs(1);
const REPORT_TIMES: u32 = 16;
/// How often a worker looks which endpoints vote. A server that catches up votes again after about 100 ms.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The process that `loadgen run` starts. Its standard input is the link to the coordinator.
pub fn main(threads: NonZero<usize>) -> io::Result<()> {
    end_with_coordinator()?;
    let link = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    // This thread, which reports, runs before all others. The nodes themselves have the normal
    // priority, as users' code does, or a client with threads of its own would be at a disadvantage.
    let real_time = raise_priority();
    let runtime = runtime::Builder::new_multi_thread().worker_threads(threads.get()).enable_all().build()?;
    let outcome = runtime.block_on(async {
        sleep_on_this_runtime();
        follow_orders(frames(link)?, None, real_time).await
    });
    if let Err(error) = outcome {
        // Nobody may be left to read this, and `log!` would then panic.
        drop(writeln!(io::stderr(), "loadgen: a worker, started by `loadgen run`: {error}"));
    }
    // The coordinator may have gone. An ordinary exit could then come before `end_with_coordinator` acts, and would
    // leave the programs running. Nobody reads a worker's exit status.
    Ok(kill_process_group(getpid(), Signal::KILL)?)
}

/// Kills this process and its programs when the coordinator has gone, however that ended. Standard output is a
/// socket whose other end only the coordinator has.
fn end_with_coordinator() -> io::Result<()> {
    // This replaces SIGKILL, which would spare the programs. A paused worker must run to notice the end.
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(Signal::CONT))?;
    let mut coordinator = UnixStream::from(io::stdout().as_fd().try_clone_to_owned()?);
    // This fails unless it is a socket.
    coordinator.peer_addr()?;
    thread::Builder::new().name("coordinator".to_owned()).spawn(move || {
        drop(io::copy(&mut coordinator, &mut io::sink()));
        kill_process_group(getpid(), Signal::KILL)
    })?;
    Ok(())
}

/// Runs a worker as a thread, until the run is over or the coordinator has ended. The runtime has no other
/// threads, because the gate must be able to stop all of its work.
pub(crate) fn work(link: UnixStream, memory: &MemoryEndpoints, gate: Arc<Gate>) -> io::Result<()> {
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let outcome = runtime.block_on(async {
        tokio::spawn(async move { gate.block_thread().await });
        follow_orders(frames(link)?, Some(memory), false).await
    });
    runtime.shutdown_background();
    outcome
}

async fn follow_orders(
    mut link: Frames,
    memory: Option<&MemoryEndpoints>,
    real_time: bool,
) -> io::Result<()> {
    let Some(Order::Assign { plan, nodes, paused }) = receive(&mut link).await? else {
        return Err(unexpected("an assignment"));
    };
    let plan = Arc::new(*plan);
    if memory.is_none() {
        log::install(plan.load.log);
    }
    let probe = Probe::new(paused);
    let connecting = nodes.iter().map(|&node| {
        let setup = plan.setup(node, plan.endpoints_of(node), probe.clone());
        let setup = Setup { memory: memory.cloned(), ..setup };
        async move { (setup.lock.connect)(&setup).await.map(|lock| (node, lock)) }
    });
    let locks = match try_join_all(connecting).await {
        Ok(locks) => locks,
        Err(error) => return send(&mut link, &Report::Failed(error.to_string())).await,
    };
    let program = locks.first().and_then(|(_, lock)| lock.about()).map(str::to_owned);
    let used_before = Used::now(&plan);
    send(&mut link, &Report::Ready { real_time, program }).await?;
    match receive(&mut link).await? {
        Some(Order::Begin { start_ns }) => {
            let number = nodes.first().copied().unwrap_or(0);
            WorkerRun { number, paused, plan, start_ns, probe, locks }.run(link, used_before).await
        }
        Some(Order::Stop) | None => Ok(()),
        Some(Order::Assign { .. }) => Err(unexpected("the beginning")),
    }
}

/// A worker's part of a run in progress.
struct WorkerRun {
    /// The first node of this worker.
    number: u32,
    /// Whether faults pause this worker.
    paused: bool,
    plan: Arc<Plan>,
    start_ns: u64,
    probe: Probe,
    locks: Vec<(u32, Arc<dyn Client>)>,
}

/// What this process and its programs have used so far.
struct Used(WorkerUsage);

impl Used {
    fn now(plan: &Plan) -> Self {
        let (programs_s, programs_kib) =
            if plan.lock.program.is_some() { usage_of_group() } else { (0.0, 0) };
        let cpu_ns = cpu_ns() + duration_ns(Duration::from_secs_f64(programs_s));
        Self(WorkerUsage { cpu_ns, rss_kib: rss_kib_max().unwrap_or(0) + programs_kib })
    }

    fn since(self, Self(before): Self) -> WorkerUsage {
        WorkerUsage { cpu_ns: self.0.cpu_ns.saturating_sub(before.cpu_ns), ..self.0 }
    }
}

impl WorkerRun {
    async fn run(self, link: Frames, used_before: Used) -> io::Result<()> {
        let (measured_from, measured_to) = self.plan.load.measured_ns();
        self.probe.measure(self.start_ns + measured_from..self.start_ns + measured_to);
        let (sink, orders) = link.split();
        let (outbox, queue) = Outbox::new();
        let outbox = Arc::new(outbox);
        let posting = tokio::spawn(post(queue, sink));

        let tasks = TaskTracker::new();
        let pacing = self.start(&outbox, &tasks)?;
        tasks.close();
        let Some(not_voting) = self.wait(&tasks, orders, &outbox, &pacing).await? else { return Ok(()) };
        // The system forgets what a program has used when it ends.
        let usage = Used::now(&self.plan).since(used_before);
        join_all(self.locks.iter().map(|(_, lock)| lock.close())).await;
        // A program may have failed with its last request.
        if let Some(reason) = self.locks.iter().find_map(|(_, lock)| lock.failed().now_or_never()) {
            outbox.report(Report::Failed(reason)).await.map_err(io::Error::other)?;
        }
        self.report(&outbox, not_voting).await?;
        outbox.report(Report::Done(usage)).await.map_err(io::Error::other)?;
        drop(outbox);
        posting.await?
    }

    /// Starts the nodes, and the task that releases their arrivals. The kept leases end with that task.
    fn start(&self, outbox: &Arc<Outbox>, tasks: &TaskTracker) -> io::Result<JoinHandle<()>> {
        let schedule = Schedule::new(&self.plan).map_err(io::Error::other)?;
        let (start_ns, plan, stop) = (self.start_ns, Arc::clone(&self.plan), CancellationToken::new());
        let mut nodes = BTreeMap::new();
        for (id, lock) in self.locks.iter().cloned() {
            let node = Arc::new(Node {
                id,
                plan: Arc::clone(&plan),
                start_ns,
                paused: self.paused,
                lock,
                probe: self.probe.clone(),
                outbox: Arc::clone(outbox),
                backlog: Backlog::new(plan.load.think).into(),
            });
            node.start(tasks, &stop);
            nodes.insert(id, node);
        }
        let kept_until_ns = if plan.load.kept > 0 { start_ns + plan.load.length_ns() } else { 0 };
        let (stop, serving) = (stop.drop_guard(), tasks.clone());
        Ok(tasks.spawn(async move {
            let own = schedule.filter(|arrival| nodes.contains_key(&arrival.node));
            let offer = |arrival: Arrival| nodes[&arrival.node].offer(arrival, &serving);
            release(own, start_ns, |due_ns| plan.offered_per_s(due_ns), offer).await;
            sleep_until(kept_until_ns).await;
            drop(stop);
        }))
    }

    /// Sends reports and handles orders until the last task has finished. Returns the unreported changes in
    /// which endpoints vote, or `None` if the coordinator ended first.
    async fn wait(
        &self,
        tasks: &TaskTracker,
        mut orders: SplitStream<Frames>,
        outbox: &Outbox,
        pacing: &JoinHandle<()>,
    ) -> io::Result<Option<Vec<(u64, Vec<Cause>)>>> {
        // Let workers report at different times, so that they do not disturb each other.
        let offset = REPORT_EVERY / REPORT_TIMES * (self.number % REPORT_TIMES);
        let first = Instant::now() + time_until(self.start_ns) + REPORT_EVERY + offset;
        let mut ticks = interval_at(first, REPORT_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut looks = interval(LOOK_EVERY);
        looks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let (mut not_voting, mut changes) = (Vec::new(), Vec::new());
        let mut failures: FuturesUnordered<_> = self.locks.iter().map(|(_, lock)| lock.failed()).collect();
        loop {
            tokio::select! {
                order = orders.next() => match order.transpose()? {
                    Some(frame) => match decode(&frame)? {
                        Order::Stop => pacing.abort(),
                        _ => return Err(unexpected("nothing but the end")),
                    },
                    None => return Ok(None),
                },
                Some(reason) = failures.next() => outbox.report(Report::Failed(reason)).await.map_err(io::Error::other)?,
                _ = ticks.tick() => self.report(outbox, std::mem::take(&mut changes)).await?,
                _ = looks.tick(), if !self.paused => {
                    let now = self.locks.first().map(|(_, lock)| lock.not_voting()).unwrap_or_default();
                    if now != not_voting {
                        not_voting.clone_from(&now);
                        changes.push((now_ns(), now));
                    }
                }
                () = tasks.wait() => return Ok(Some(changes)),
            }
        }
    }

    async fn report(&self, outbox: &Outbox, not_voting: Vec<(u64, Vec<Cause>)>) -> io::Result<()> {
        outbox.report_horizon().await.map_err(io::Error::other)?;
        let (waiting, held) = outbox.waiting_and_held();
        let (intervals, counts) = self.probe.take().map_err(io::Error::other)?;
        let delays = self.probe.delays();
        let renewals = self.probe.take_renewals();
        let progress = WorkerProgress {
            at_ns: now_ns(),
            intervals,
            renewals,
            counts,
            delays,
            waiting,
            held,
            not_voting,
        };
        outbox.report(Report::Progress(Box::new(progress))).await.map_err(io::Error::other)
    }
}

fn unexpected(expected: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("expected {expected} from the coordinator"))
}
