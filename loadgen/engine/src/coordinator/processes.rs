//! The workers of a run: one process for all nodes that are never paused, and one for each node that faults
//! pause.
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

/// The fewest threads of a worker whose lock runs on them. One may be busy with an acquisition for most of a
/// millisecond, and another one then sends what is due.
const THREADS_MIN: usize = 2;
/// The most threads of a worker. More would only wake each other.
const THREADS_MAX: usize = 4;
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

/// All workers. Dropping this ends them.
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
        let parts = alone.iter().map(|&node| (vec![node], true));
        let parts = parts.chain((!others.is_empty()).then_some((others, false)));
        let (mut workers, mut links) = (Self { all: Vec::new() }, Vec::new());
        for (nodes, paused) in parts {
            let (ours, theirs) = UnixStream::pair()?;
            let body = match memory {
                None => start_process(theirs, threads(plan))?,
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
    let is_fast = plan.load.stretches().iter().any(|part| {
        let share = plan.nodes().len() as f64 / f64::from(plan.load.nodes);
        worker::pacer::spacing_ns(share * part.from_per_s.max(part.to_per_s)) > 0
    });
    Harness {
        threads: threads(plan),
        timerfd,
        sched_batch: timerfd && is_fast,
        attempts_max: plan.attempts_max(),
    }
}

fn threads(plan: &Plan) -> usize {
    if !plan.lock.needs_runtime && plan.load.rate_per_s <= ONE_THREAD_PER_S {
        return 1;
    }
    std::thread::available_parallelism().map_or(THREADS_MIN, NonZero::get).clamp(THREADS_MIN, THREADS_MAX)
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
