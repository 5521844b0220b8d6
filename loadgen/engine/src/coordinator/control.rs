//! Coordinates a run: starts the workers, injects the faults, and records what the workers report.

use std::cell::RefCell;
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{SinkExt, StreamExt};
use loadgen_record::Error;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use crate::checker::HistoryWriter;
use crate::coordinator::faults::FaultInjector;
use crate::coordinator::faults::proxies::Links;
use crate::coordinator::metrics::Metrics;
use crate::coordinator::processes::Workers;
use crate::coordinator::progress::{ProgressDisplay, Watch};
use crate::coordinator::recorder::RunRecorder;
use crate::messages::{Frames, Order, Report, decode, encode, frames, receive, send};
use crate::plan::Plan;
use crate::servers::Servers;
use crate::system::Interrupted;
use crate::system::clock::{duration_ns, now_ns, time_until};
use crate::system::process::Interrupts;

/// The time between the order to begin and the first arrival.
const LEAD: Duration = Duration::from_millis(200);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// Added to the longest possible duration of the last acquisition.
const GRACE: Duration = Duration::from_secs(5);

/// Additional parameters if several machines share the run.
pub(crate) struct Share {
    /// When all machines begin, on this machine's clock.
    pub(crate) start_ns: u64,
    pub(crate) history: HistoryWriter,
}

impl Share {
    async fn wait(&self, interrupts: &mut Interrupts) -> Result<(), Error> {
        let tell_ns = self.start_ns.saturating_sub(duration_ns(LEAD));
        let late_ns = now_ns().saturating_sub(tell_ns);
        if late_ns > 0 {
            let late_ms = late_ns / 1_000_000;
            return Err(format!(
                "this shard was ready {late_ms} ms after its start; choose a later --start-at"
            )
            .into());
        }
        tokio::select! {
            () = sleep(time_until(tell_ns)) => Ok(()),
            () = interrupts.next() => Err(Interrupted.into()),
        }
    }
}

/// The workers of a run, with all nodes connected.
pub(crate) struct Connected {
    plan: Arc<Plan>,
    workers: Workers,
    connections: Vec<Frames>,
    /// Whether the senders are woken with a real-time priority.
    pub(crate) real_time: bool,
    /// What the nodes' programs say about their library and settings.
    pub(crate) program: Option<String>,
}

impl Connected {
    /// Starts the workers, and waits until their nodes are connected.
    pub(crate) async fn start(
        plan: &Arc<Plan>,
        servers: &Servers,
        interrupts: &mut Interrupts,
    ) -> Result<Self, Error> {
        let (workers, connections) = Workers::spawn(plan, servers.memory())?;
        let connections = connections.into_iter().map(frames).collect::<io::Result<Vec<_>>>()?;
        let mut connected =
            Self { plan: Arc::clone(plan), workers, connections, real_time: true, program: None };
        // Programs start by turns, and each has a limit of its own.
        let limit = CONNECT_TIMEOUT * plan.lock.program.map_or(1, |_| 1 + plan.load.nodes);
        tokio::select! {
            ready = timeout(limit, connected.assign()) => {
                ready.map_err(|_| format!("the nodes were not connected within {limit:?}"))??;
            }
            () = interrupts.next() => return Err(Interrupted.into()),
        }
        Ok(connected)
    }

    /// Assigns nodes to the workers, and waits for their answers.
    async fn assign(&mut self) -> Result<(), Error> {
        for (connection, worker) in self.connections.iter_mut().zip(&self.workers.all) {
            let (nodes, paused) = (worker.nodes.clone(), worker.paused);
            send(connection, &Order::Assign { plan: Box::new(Plan::clone(&self.plan)), nodes, paused })
                .await?;
        }
        let mut answers: FuturesUnordered<_> = self.connections.iter_mut().map(receive).collect();
        while let Some(answer) = answers.next().await {
            match answer? {
                Some(Report::Ready { real_time, program }) => {
                    self.real_time &= real_time;
                    self.program = program;
                }
                Some(Report::Failed(reason)) => {
                    return Err(format!("a node could not be connected: {reason}").into());
                }
                _ => return Err("a node could not be connected: its process ended".into()),
            }
        }
        Ok(())
    }

    /// Runs the plan, and returns its records.
    pub(crate) async fn coordinate(
        self,
        servers: &Servers,
        links: &Links,
        watch: (&Watch, Option<&Metrics>),
        interrupts: &mut Interrupts,
        share: Option<Share>,
    ) -> Result<RunRecorder, Error> {
        let Self { plan, workers, mut connections, .. } = self;
        let (start_ns, history) = match share {
            None => (now_ns() + duration_ns(LEAD), None),
            Some(share) => {
                share.wait(interrupts).await?;
                (share.start_ns, Some(share.history))
            }
        };
        for connection in &mut connections {
            send(connection, &Order::Begin { start_ns }).await?;
        }
        let recorder =
            RefCell::new(RunRecorder::new(Arc::clone(&plan), workers.all.len(), start_ns, history));
        let progress = ProgressDisplay::new(&plan, start_ns, watch.0, watch.1);
        let failure = watch::Sender::new(None);
        let coordinator = Coordinator { plan: Arc::clone(&plan), workers, start_ns, recorder, failure };
        Ok(coordinator.finish(connections, servers, links, progress, interrupts).await)
    }
}

/// A run in progress.
struct Coordinator {
    plan: Arc<Plan>,
    workers: Workers,
    start_ns: u64,
    recorder: RefCell<RunRecorder>,
    /// Why the first program has failed. That ends the run.
    failure: watch::Sender<Option<String>>,
}

impl Coordinator {
    async fn finish(
        self,
        connections: Vec<Frames>,
        servers: &Servers,
        links: &Links,
        progress: ProgressDisplay<'_>,
        interrupts: &mut Interrupts,
    ) -> RunRecorder {
        let (orders, readers): (Vec<_>, FuturesUnordered<_>) = connections
            .into_iter()
            .enumerate()
            .map(|(worker, link)| {
                let (order, orders) = mpsc::channel(1);
                (order, self.listen(worker, link, orders))
            })
            .unzip();
        let injector = FaultInjector {
            plan: &self.plan,
            workers: &self.workers,
            servers,
            links,
            start_ns: self.start_ns,
            recorder: &self.recorder,
            stopped: RefCell::default(),
            down: RefCell::default(),
        };
        self.wait(readers, &orders, &injector, progress, interrupts).await;
        drop(orders);
        drop(self.workers);
        let mut recorder = self.recorder.into_inner();
        if let Some(reason) = self.failure.send_replace(None) {
            log!("loadgen: {reason}");
            recorder.interrupt();
            // The last words may name private files, so the results have only the first line.
            recorder.trouble(reason.lines().next().unwrap_or_default().to_owned());
        }
        recorder
    }

    /// Waits until all workers have finished.
    async fn wait(
        &self,
        mut readers: FuturesUnordered<impl Future<Output = ()>>,
        orders: &[mpsc::Sender<Order>],
        injector: &FaultInjector<'_>,
        progress: ProgressDisplay<'_>,
        interrupts: &mut Interrupts,
    ) {
        let finished = async { while readers.next().await.is_some() {} };
        let patience = Duration::from_nanos(self.plan.load.length_ns()) + LEAD + self.last_one();
        let mut finished = std::pin::pin!(finished);
        // The run continues after the last fault, and without a progress display.
        let meanwhile = async {
            futures::join!(injector.run(), progress.show(&self.recorder));
            pending().await
        };
        let mut failure = self.failure.subscribe();
        let interrupted = tokio::select! {
            () = &mut finished => {
                injector.end_all();
                return;
            }
            interrupted = meanwhile => interrupted,
            () = sleep(patience) => false,
            () = interrupts.next() => true,
            _ = failure.changed() => true,
        };
        // Remove the progress display before the next line is printed.
        drop(progress);
        injector.end_all();
        if interrupted {
            self.recorder.borrow_mut().interrupt();
            if failure.borrow().is_none() {
                log!("interrupted: writing what was measured; press ctrl-C again to stop waiting");
            }
            for order in orders {
                // A worker that has ended needs no order.
                order.try_send(Order::Stop).unwrap_or_default();
            }
        }
        tokio::select! {
            () = &mut finished => {}
            () = interrupts.next() => {}
            () = sleep(self.last_one()) => {
                self.recorder.borrow_mut().trouble("some workers did not finish in time, and were killed".to_owned());
            }
        }
    }

    /// The longest time from an arrival to its release, plus time for the report.
    fn last_one(&self) -> Duration {
        match self.plan.lock.program {
            // The worker notices first that a program hangs, and knows its last words.
            Some(_) => self.plan.patience() + GRACE,
            None => self.plan.load.wait + self.plan.longest_hold() + GRACE,
        }
    }

    /// Handles the reports of a worker until it ends.
    async fn listen(&self, worker: usize, link: Frames, orders: mpsc::Receiver<Order>) {
        let outcome = self.read_reports(worker, link, orders).await;
        let nodes = self.workers.all.get(worker).map_or(&[][..], |worker| &worker.nodes);
        let mut recorder = self.recorder.borrow_mut();
        recorder.left(worker);
        match outcome {
            Ok(true) => {}
            Ok(false) => recorder.trouble(format!("the worker of nodes {nodes:?} ended before the run did")),
            Err(error) => {
                recorder.trouble(format!("the link to the worker of nodes {nodes:?} broke: {error}"));
            }
        }
    }

    /// Handles reports. Returns whether the worker sent its last one.
    async fn read_reports(
        &self,
        worker: usize,
        link: Frames,
        mut orders: mpsc::Receiver<Order>,
    ) -> io::Result<bool> {
        let (mut sink, mut reports) = link.split();
        let mut done = false;
        loop {
            tokio::select! {
                frame = reports.next() => {
                    let Some(frame) = frame else { return Ok(done) };
                    for report in decode::<Vec<Report>>(&frame?)? {
                        done |= matches!(report, Report::Done(_));
                        match report {
                            Report::Failed(_) if self.failure.borrow().is_some() => {}
                            Report::Failed(reason) => drop(self.failure.send_replace(Some(reason))),
                            report => self.recorder.borrow_mut().take(worker, report)?,
                        }
                    }
                }
                Some(order) = orders.recv() => sink.send(encode(&order)?).await?,
            }
        }
    }
}
