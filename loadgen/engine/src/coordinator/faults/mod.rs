//! Injects the faults of a plan into nodes, servers and links.
//!
//! - `proxies`: a fault proxy on each link. `relay`: keeps nodes behind them. `round_trip`: measures a delayed link.
//! - `cache`: fills servers, so that they evict keys.

pub(super) mod cache;
pub(super) mod proxies;
mod relay;
pub(super) mod round_trip;

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::future::pending;
use std::io;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use leasehold_test_servers::{Data, LinkFaultId, Proxy, Server};
use tokio::time::sleep;

use crate::coordinator::faults::proxies::Links;
use crate::coordinator::processes::{Worker, Workers};
use crate::coordinator::recorder::{RunRecorder, watch_servers};
use crate::plan::Plan;
use crate::scenario::{FaultKind, PlannedFault};
use crate::servers::{Cluster, Servers};
use crate::system::clock::{now_ns, time_until};
use crate::system::process;

pub(crate) struct FaultInjector<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) workers: &'a Workers,
    pub(crate) servers: &'a Servers,
    pub(crate) links: &'a Links,
    pub(crate) start_ns: u64,
    pub(crate) recorder: &'a RefCell<RunRecorder>,
    /// The paused nodes, and how many faults currently pause each.
    pub(crate) stopped: RefCell<HashMap<u32, u32>>,
    /// Endpoints that are paused, dead, or changing their server.
    pub(crate) down: RefCell<HashSet<u32>>,
}

/// How to end a fault.
enum Undo<'a> {
    Node(u32),
    Endpoint(u32),
    /// Restart this endpoint with this data. Without any, the fault lasts as long as the run.
    Restart(u32, Option<Data>),
    Links(Vec<(&'a Proxy, LinkFaultId)>),
    /// Redirect these proxies to the original server at this port, and stop its copy.
    Copy(Vec<&'a Proxy>, u16, Box<Server>),
    /// Restart this endpoint's old primary as a replica, and lead these proxies back to its address.
    Failover(u32, Vec<&'a Proxy>),
    /// The fault ended at once.
    Nothing,
}

/// Why a fault did not occur.
enum FailedFault {
    /// Another fault affects the target.
    LeftOut(String),
    Failed(io::Error),
}

impl From<io::Error> for FailedFault {
    fn from(error: io::Error) -> Self {
        Self::Failed(error)
    }
}

impl FaultInjector<'_> {
    /// Injects all faults at their times, and records the outages of servers, planned or not, until this is dropped.
    pub(crate) async fn run(&self) {
        let (stops, others): (Vec<_>, Vec<_>) = self
            .plan
            .planned_faults()
            .into_iter()
            .partition(|planned| planned.kind == FaultKind::StopEndpoint);
        let mut others: FuturesUnordered<_> = others.iter().map(|planned| self.one(planned, 0)).collect();
        let injecting = async { while others.next().await.is_some() {} };
        futures::join!(injecting, self.stop_in_turn(&stops), watch_servers(self.plan, self.recorder));
    }

    /// Like an operator, this waits until a server answers, and then for the planned time until the next stop.
    async fn stop_in_turn(&self, mut stops: &[PlannedFault]) {
        let mut late_ns = 0;
        while let [first, ..] = stops {
            // Stops that overlap in the plan do not wait for each other.
            let (mut count, mut end_ns) = (1, first.end_ns);
            while let Some(next) = stops.get(count).filter(|next| next.start_ns < end_ns) {
                (count, end_ns) = (count + 1, end_ns.max(next.end_ns));
            }
            let (together, later) = stops.split_at(count);
            join_all(together.iter().map(|planned| self.one(planned, late_ns))).await;
            (stops, late_ns) = (later, now_ns().saturating_sub(self.start_ns.saturating_add(end_ns)));
        }
    }

    /// Ends all current faults, because the run is over.
    pub(crate) fn end_all(&self) {
        for (node, _) in self.stopped.borrow_mut().drain() {
            if let Some(worker) = self.alone(node) {
                // A worker that has ended cannot be resumed, and need not be.
                worker.resume().unwrap_or_default();
            }
        }
        for endpoint in self.down.borrow_mut().drain() {
            // A dead endpoint stays dead, because the run is over.
            self.servers.resume(endpoint).unwrap_or_default();
        }
        self.links.end_all();
        self.recorder.borrow_mut().all_faults_ended();
    }

    /// Injects a fault, `late_ns` after its planned time.
    async fn one(&self, planned: &PlannedFault, late_ns: u64) {
        sleep(time_until(self.start_ns.saturating_add(planned.start_ns).saturating_add(late_ns))).await;
        // Record the fault before it begins and after it ends, so that the record covers all of it.
        let number = self.recorder.borrow_mut().fault_began(planned);
        let begun = self.begin(planned).await;
        let silenced = match begun {
            Ok(Undo::Endpoint(endpoint) | Undo::Restart(endpoint, _)) => Some(endpoint),
            _ => None,
        };
        let changed_ns = || self.servers.own().ok()?.changed_ns(silenced?);
        let ended = match begun {
            Ok(undo) => {
                // A kill may have waited for the restart of another server.
                let killed_ns = matches!(undo, Undo::Restart(..)).then(now_ns);
                self.recorder.borrow_mut().fault_observed(number, changed_ns().or(killed_ns), None);
                let end_ns = match planned.kind {
                    // A clean stop takes its time.
                    FaultKind::StopEndpoint => now_ns().saturating_add(planned.end_ns - planned.start_ns),
                    _ => self.start_ns.saturating_add(planned.end_ns),
                };
                sleep(time_until(end_ns)).await;
                self.end(undo).await.map_err(FailedFault::Failed)
            }
            Err(failed) => Err(failed),
        };
        let mut recorder = self.recorder.borrow_mut();
        recorder.fault_ended(number);
        match ended {
            Ok(()) => recorder.fault_observed(number, None, changed_ns()),
            Err(FailedFault::LeftOut(because)) => recorder.remark(number, format!("left out: {because}")),
            Err(FailedFault::Failed(error)) => {
                let (fault, target) = (planned.kind.name(), planned.target());
                recorder.trouble(format!("{fault} of {target} failed: {error}"));
                recorder.remark(number, format!("failed: {error}"));
            }
        }
    }

    async fn begin(&self, fault: &PlannedFault) -> Result<Undo<'_>, FailedFault> {
        if let FaultKind::Link(direction, link_fault) = fault.kind {
            let proxies = self.links.between(&fault.nodes, &fault.endpoints);
            return Ok(Undo::Links(
                proxies.map(|proxy| (proxy, proxy.begin(direction, link_fault))).collect(),
            ));
        }
        if fault.kind == FaultKind::CopyEndpoint {
            return self.copy(fault).await;
        }
        if let FaultKind::Failover { lag, splits } = fault.kind {
            return self.fail_over(fault, lag, splits).await;
        }
        let target = fault.nodes.iter().chain(&fault.endpoints).next();
        let target = *target.ok_or_else(|| io::Error::other("it has no target"))?;
        match fault.kind {
            FaultKind::PauseNode => {
                let worker =
                    self.alone(target).ok_or_else(|| io::Error::other("it has no process of its own"))?;
                let stopped = {
                    let mut stopped = self.stopped.borrow_mut();
                    let count = stopped.entry(target).or_default();
                    *count += 1;
                    *count
                };
                if stopped == 1 {
                    worker.pause()?;
                }
                Ok(Undo::Node(target))
            }
            FaultKind::PauseEndpoint => {
                self.take_down(target)?;
                self.servers.slowly(move |cluster| cluster.pause(target)).await?;
                Ok(Undo::Endpoint(target))
            }
            FaultKind::KillEndpoint(_) | FaultKind::StopEndpoint => {
                self.take_down(target)?;
                let used_s = self.servers.slowly(move |cluster| Ok(cluster.cpu_s(target))).await?;
                let kind = fault.kind;
                let end = move |cluster: &dyn Cluster| match kind {
                    FaultKind::KillEndpoint(data) => cluster.kill(target, data.unwrap_or(Data::Keep)),
                    _ => cluster.stop(target),
                };
                self.servers.slowly(end).await?;
                self.server_ended(used_s);
                Ok(Undo::Restart(target, kind.restart()))
            }
            FaultKind::Flush => {
                if self.down.borrow().contains(&target) {
                    return Err(is_down(target));
                }
                self.servers.flush(target).await?;
                Ok(Undo::Nothing)
            }
            FaultKind::FillCache => {
                self.fill(target, self.start_ns.saturating_add(fault.end_ns)).await?;
                Ok(Undo::Nothing)
            }
            FaultKind::Reshard => {
                self.take_down(target)?;
                let moved = self.servers.slowly(move |cluster| cluster.reshard(target)).await;
                self.down.borrow_mut().remove(&target);
                Ok(moved.map(|()| Undo::Nothing)?)
            }
            FaultKind::Clock(_)
            | FaultKind::CopyEndpoint
            | FaultKind::Failover { .. }
            | FaultKind::Link(..) => Err(io::Error::from(io::ErrorKind::Unsupported).into()),
        }
    }

    async fn copy(&self, fault: &PlannedFault) -> Result<Undo<'_>, FailedFault> {
        let endpoint = *fault.endpoints.first().ok_or_else(|| io::Error::other("it has no target"))?;
        if self.down.borrow().contains(&endpoint) {
            return Err(is_down(endpoint));
        }
        let (port, copy) = (self.servers.port(endpoint)?, self.servers.copy(endpoint).await?);
        let proxies: Vec<&Proxy> = self.links.between(&fault.nodes, &fault.endpoints).collect();
        redirect(&proxies, copy.port());
        Ok(Undo::Copy(proxies, port, Box::new(copy)))
    }

    /// If the failover `splits` the nodes, the fault's nodes keep reaching the old primary.
    async fn fail_over(
        &self,
        fault: &PlannedFault,
        lag: Duration,
        splits: bool,
    ) -> Result<Undo<'_>, FailedFault> {
        let endpoint = *fault.endpoints.first().ok_or_else(|| io::Error::other("it has no target"))?;
        self.take_down(endpoint)?;
        let proxies: Vec<&Proxy> = self.links.between(&fault.nodes, &fault.endpoints).collect();
        if let Some(&primary) = self.servers.own()?.ports(endpoint).first() {
            redirect(&proxies, primary);
        }
        self.server_ended(self.servers.cpu_s_of(endpoint));
        self.servers.slowly(move |cluster| cluster.fail_over(endpoint, lag, splits)).await?;
        Ok(Undo::Failover(endpoint, proxies))
    }

    async fn end(&self, undo: Undo<'_>) -> io::Result<()> {
        match undo {
            Undo::Nothing => Ok(()),
            Undo::Copy(proxies, port, copy) => {
                redirect(&proxies, port);
                self.server_ended(process::cpu_s(copy.pid()));
                Ok(())
            }
            Undo::Failover(endpoint, proxies) => {
                redirect(&proxies, self.servers.port(endpoint)?);
                let outcome = self.servers.slowly(move |cluster| cluster.rejoin(endpoint)).await;
                self.down.borrow_mut().remove(&endpoint);
                outcome
            }
            Undo::Links(faults) => {
                faults.into_iter().for_each(|(proxy, fault)| proxy.end(fault));
                Ok(())
            }
            Undo::Node(node) => {
                let left = self.stopped.borrow_mut().get_mut(&node).map_or(0, |count| {
                    *count = count.saturating_sub(1);
                    *count
                });
                if left > 0 {
                    return Ok(());
                }
                self.stopped.borrow_mut().remove(&node);
                self.alone(node).map_or(Ok(()), Worker::resume)
            }
            Undo::Endpoint(endpoint) => {
                let outcome = self.servers.slowly(move |cluster| cluster.resume(endpoint)).await;
                self.down.borrow_mut().remove(&endpoint);
                outcome
            }
            Undo::Restart(_, None) => pending().await,
            Undo::Restart(endpoint, Some(data)) => {
                let outcome = self.servers.restart(endpoint, data).await;
                self.down.borrow_mut().remove(&endpoint);
                outcome
            }
        }
    }

    fn server_ended(&self, used_s: Option<f64>) {
        self.recorder.borrow_mut().ended_servers_cpu_s += used_s.unwrap_or(0.0);
    }

    /// Marks an endpoint as down. Only one fault at a time may do this.
    fn take_down(&self, endpoint: u32) -> Result<(), FailedFault> {
        if self.down.borrow_mut().insert(endpoint) { Ok(()) } else { Err(is_down(endpoint)) }
    }

    fn alone(&self, node: u32) -> Option<&Worker> {
        self.workers.all.iter().find(|worker| worker.paused && worker.nodes == [node])
    }
}

/// Redirects these proxies to the server at this port. All clients must reconnect.
fn redirect(proxies: &[&Proxy], port: u16) {
    for proxy in proxies {
        proxy.set_target(port);
        proxy.close_connections();
    }
}

fn is_down(endpoint: u32) -> FailedFault {
    FailedFault::LeftOut(format!("endpoint {endpoint} was already down"))
}
