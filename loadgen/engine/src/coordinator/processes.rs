//! The workers of a run: a few processes that share the nodes that are never paused, and one for each node that
//! faults pause.
//!
//! If the endpoints are in memory, workers are threads, and a [`Gate`] simulates their pauses.

use std::io;
use std::num::NonZero;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::thread::JoinHandle;

use leasehold::memory::MemoryEndpoints;
use leasehold_test_servers::Process;
use loadgen_record::Harness;

use crate::plan::Plan;
use crate::worker;
use crate::worker::gate::Gate;

/// The threads of a worker, with the lock's own, so that every lock gets the same cores. One may be busy with an
/// acquisition for most of a millisecond, and the other then sends what is due.
const THREADS: usize = 2;
/// The cores that are left to the coordinator and the servers.
const SPARE_CORES: usize = 2;
/// The arrivals per second for which one process is enough. All of its leasehold clients share one thread.
const ONE_PROCESS_PER_S: f64 = 4_000.0;
/// The arrivals per second for which one thread is enough, if it runs nothing but the nodes.
const ONE_THREAD_PER_S: f64 = 50_000.0;

/// One worker.
pub(crate) struct Worker {
    /// The nodes that it runs.
    pub(crate) nodes: Vec<u32>,
    /// Whether faults pause the worker.
    pub(crate) paused: bool,
    body: Body,
}

enum Body {
    /// The leader of a process group, which includes its nodes' programs. It ends when `_lifeline` is closed.
    Process {
        child: Process,
        _lifeline: UnixStream,
    },
    Thread {
        gate: Arc<Gate>,
        thread: Option<JoinHandle<io::Result<()>>>,
    },
}

/// All workers, those that are never paused first. Dropping this ends them.
pub(crate) struct Workers {
    pub(crate) all: Vec<Worker>,
}

impl Workers {
    /// Starts the workers for a plan: processes, or threads that share the endpoints in memory.
    pub(crate) fn spawn(
        plan: &Plan,
        memory: Option<&MemoryEndpoints>,
    ) -> io::Result<(Self, Vec<UnixStream>)> {
        let alone = plan.paused_nodes();
        let others: Vec<u32> = plan.nodes().into_iter().filter(|node| !alone.contains(node)).collect();
        let processes = if memory.is_some() { 1 } else { processes(plan, cores()) };
        let shares = (0..processes.min(others.len()))
            .map(|first| others[first..].iter().copied().step_by(processes).collect());
        let parts = shares.map(|nodes| (nodes, false)).chain(alone.iter().map(|&node| (vec![node], true)));
        let (mut workers, mut links) = (Self { all: Vec::new() }, Vec::new());
        for (nodes, paused) in parts {
            let (ours, theirs) = UnixStream::pair()?;
            let body = match memory {
                None => start_process(theirs, threads(plan, processes))?,
                Some(memory) => start_thread(theirs, memory.clone())?,
            };
            workers.all.push(Worker { nodes, paused, body });
            links.push(ours);
        }
        Ok((workers, links))
    }
}

impl Worker {
    /// Pauses the worker.
    pub(crate) fn pause(&self) -> io::Result<()> {
        match &self.body {
            Body::Process { child, .. } => unless_ended(child.pause()),
            Body::Thread { gate, .. } => {
                gate.close();
                Ok(())
            }
        }
    }

    /// Resumes a paused worker.
    pub(crate) fn resume(&self) -> io::Result<()> {
        match &self.body {
            Body::Process { child, .. } => unless_ended(child.resume()),
            Body::Thread { gate, .. } => {
                gate.open();
                Ok(())
            }
        }
    }

    /// Waits for a worker whose connection has closed, and ends it if necessary.
    fn end(&mut self) -> io::Result<()> {
        match &mut self.body {
            // The worker has sent its last report.
            Body::Process { child, .. } => child.kill().map(drop),
            Body::Thread { gate, thread } => {
                gate.open();
                match thread.take().map(JoinHandle::join) {
                    Some(Ok(outcome)) => outcome,
                    Some(Err(_)) => Err(io::Error::other("a worker thread panicked")),
                    None => Ok(()),
                }
            }
        }
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        for worker in &mut self.all {
            if let Err(error) = worker.end() {
                log!("loadgen: the worker of nodes {:?}: {error}", worker.nodes);
            }
        }
    }
}

/// A worker ends after its last arrival, which may be before its last pause. The coordinator reports one that has crashed.
fn unless_ended(signalled: io::Result<()>) -> io::Result<()> {
    signalled.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// What the worker processes of this plan ask the system for.
pub(super) fn harness(plan: &Plan) -> Harness {
    let timerfd = cfg!(target_os = "linux");
    let (is_fast, processes) = (worker::pacer::spacing_ns(peak_per_s(plan)) > 0, processes(plan, cores()));
    Harness {
        processes,
        threads: threads(plan, processes),
        timerfd,
        sched_batch: timerfd && is_fast,
        attempts_max: plan.attempts_max(),
    }
}

/// The most arrivals per second on this machine.
fn peak_per_s(plan: &Plan) -> f64 {
    let rates = plan.load.stretches().into_iter().map(|part| part.from_per_s.max(part.to_per_s));
    rates.fold(0.0, f64::max) * plan.nodes().len() as f64 / f64::from(plan.load.nodes)
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, NonZero::get)
}

/// How many processes share the nodes that are never paused. It does not depend on the lock.
fn processes(plan: &Plan, cores: usize) -> usize {
    let most = cores.saturating_sub(SPARE_CORES) / THREADS;
    let peak_per_s = peak_per_s(plan);
    let enough = (1..most).find(|&count| count as f64 * ONE_PROCESS_PER_S >= peak_per_s).unwrap_or(most);
    let nodes = plan.nodes().len() - plan.paused_nodes().len();
    plan.processes.map_or(enough, usize::from).min(nodes).max(1)
}

/// The threads of each worker, without the lock's own.
fn threads(plan: &Plan, processes: usize) -> usize {
    let is_one_enough =
        !plan.lock.needs_runtime && plan.load.rate_per_s <= ONE_THREAD_PER_S * processes as f64;
    if is_one_enough { 1 } else { THREADS }
}

fn start_process(link: UnixStream, threads: usize) -> io::Result<Body> {
    let (lifeline, theirs) = UnixStream::pair()?;
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["worker", &threads.to_string()]);
    command.stdin(Stdio::from(OwnedFd::from(link))).stdout(Stdio::from(OwnedFd::from(theirs)));
    let child = Process::start(command)?;
    Ok(Body::Process { child, _lifeline: lifeline })
}

fn start_thread(link: UnixStream, memory: MemoryEndpoints) -> io::Result<Body> {
    let gate = Arc::new(Gate::default());
    let inner = Arc::clone(&gate);
    let thread = std::thread::Builder::new()
        .name("worker".to_owned())
        .spawn(move || worker::work(link, &memory, inner))?;
    Ok(Body::Thread { gate, thread: Some(thread) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::locks::{LEASEHOLD, NONE};
    use crate::scenario::Scenario;

    #[test]
    fn processes_follow_the_peak_rate_the_cores_and_the_nodes_for_any_lock() {
        let cases = [
            ("rate = 500", [1, 1, 1, 1]),
            ("rate = 12000", [1, 1, 3, 3]),
            ("rate = 41000", [1, 1, 3, 7]),
            ("rate = 41000, nodes = 2", [1, 1, 2, 2]),
            (r#"rate = 500, profile = "spike:16000,1s,1s""#, [1, 1, 3, 4]),
        ];
        for (load, expected) in cases {
            for lock in [LEASEHOLD, NONE] {
                let plan =
                    Plan::of(Scenario::parse("a", "a", &format!("load = {{ {load} }}")).unwrap(), lock, 1);
                assert_eq!([1, 2, 8, 16].map(|cores| processes(&plan, cores)), expected, "{load}");
            }
        }
    }
}
