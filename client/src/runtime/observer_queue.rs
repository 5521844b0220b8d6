//! Passes reports to the user's observer, which runs separately from everything that leases depend on.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::observer::{AcquisitionReport, AttemptReport, LossReport, Observer, RenewalReport};
use crate::system::fork::between_forks;

/// The most reports that wait for a slow observer. Further ones are dropped.
const REPORTS_LEN_MAX: usize = 65_536;
/// How long reports are collected before the observer gets them. Otherwise each one would wake its thread.
const COLLECT: Duration = Duration::from_millis(10);

/// A report to the observer.
pub(crate) enum Report {
    Acquisition(AcquisitionReport),
    Attempt(AttemptReport),
    Renewal(RenewalReport),
    Loss(LossReport),
}

/// The way to a client's observer. `None` if it has none.
#[derive(Clone)]
pub(crate) struct ObserverQueue(Option<Arc<Queue>>);

struct Queue {
    reports: mpsc::Sender<Report>,
    /// Whether the last report was dropped.
    is_behind: AtomicBool,
}

impl ObserverQueue {
    /// Starts the task that calls the observer.
    pub(crate) fn start(observer: Option<Arc<dyn Observer>>, callbacks: &Handle) -> Self {
        Self(observer.map(|observer| {
            let (reports, receiver) = mpsc::channel(REPORTS_LEN_MAX);
            callbacks.spawn(call(observer, receiver));
            Arc::new(Queue { reports, is_behind: AtomicBool::new(false) })
        }))
    }

    /// Sends a report to the observer, if there is one, without waiting.
    pub(crate) fn send(&self, report: impl FnOnce() -> Report) {
        let Some(queue) = &self.0 else { return };
        let is_behind = queue.reports.try_send(report()).is_err();
        if !queue.is_behind.swap(is_behind, Ordering::Relaxed) && is_behind {
            tracing::warn!("the observer is too slow: dropping reports");
        }
    }
}

async fn call(observer: Arc<dyn Observer>, mut reports: mpsc::Receiver<Report>) {
    while let Some(report) = reports.recv().await {
        let call = AssertUnwindSafe(|| match &report {
            Report::Acquisition(report) => observer.on_acquisition(report),
            Report::Attempt(report) => observer.on_attempt(report),
            Report::Renewal(report) => observer.on_renewal(report),
            Report::Loss(report) => observer.on_loss(report),
        });
        between_forks(|| {
            if catch_unwind(call).is_err() {
                tracing::error!("the observer panicked; it still gets later reports");
            }
        });
        if reports.is_empty() {
            sleep(COLLECT).await;
        }
    }
}
