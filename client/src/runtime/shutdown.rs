//! The driver's part of a shutdown: who waits for it, and what becomes of the leases that outlast it.

use std::collections::BTreeSet;

use leasehold_proto::engine::{Command, Engine, LeaseId};
use leasehold_proto::{LossReason, Moment};
use tokio::sync::oneshot;

use crate::runtime::registry::Registry;
use crate::runtime::shared_lease::Tenure;

#[derive(Default)]
pub(super) struct Shutdown {
    /// Callers waiting for the last holder to finish.
    pub(super) drained: Vec<oneshot::Sender<()>>,
    /// Callers waiting for the last releases.
    pub(super) idle: Vec<oneshot::Sender<()>>,
    /// The engine's leases that are left to expire. Nobody waits for them.
    pub(super) abandoned: BTreeSet<LeaseId>,
}

impl Shutdown {
    /// Tells the callers whose wait is over.
    pub(super) fn poll(&mut self, engine: &Engine, leases: &Registry) {
        let tell = |caller: oneshot::Sender<()>| _ = caller.send(());
        if !self.drained.is_empty() && engine.held_count() == self.abandoned.len() {
            self.drained.drain(..).for_each(tell);
        }
        // A release that waits for a new connection is not in flight, so the leases are asked too.
        let is_kept = |id| engine.lease(id).is_none_or(|held| held.loss().is_none());
        let only_keeps = || {
            engine.held_count() > 0
                && !engine.is_releasing()
                && leases.all().iter().all(|lease| is_kept(lease.id))
        };
        if !self.idle.is_empty() && (engine.is_idle() || only_keeps()) {
            self.idle.drain(..).for_each(tell);
        }
    }
}

/// Ends each lease for its holder, and returns their names. The work may go on, so the locks are renewed until their owners let go.
pub(super) fn cut_off(now: Moment, engine: &mut Engine, leases: &Registry) -> Vec<String> {
    let mut names = Vec::new();
    for lease in leases.all() {
        if engine.lease(lease.id).is_none_or(|held| held.loss().is_some()) {
            continue;
        }
        // Before the end, because work that sees it is dropped at once.
        if lease.tenure() == Tenure::Owned {
            names.push(lease.name.to_string());
        }
        // In this order, an owner that lets go meanwhile either sees the end, or is seen here.
        lease.end(now, LossReason::Released);
        if lease.tenure() == Tenure::LetGo {
            // Only its minimum hold time has kept it.
            engine.handle_command(now, Command::Cancel(lease.id));
        }
    }
    names
}

pub(super) fn log_undrained(names: &[String]) {
    if let Some(example) = names.first() {
        tracing::warn!(
            count = names.len(),
            example,
            "the shutdown ends leases that are still held after its drain; their names stay blocked while their work may go on"
        );
    }
}
