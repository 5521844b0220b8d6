//! Passes reports to the user's observer, which runs separately from everything that leases depend on.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::observer::{AcquisitionReport, AttemptReport, LossReport, Observer, RenewalReport};
use crate::system::clock::Clock;
use crate::system::fork::between_forks;

/// The most reports that wait for a slow observer. Further ones are dropped.
const REPORTS_LEN_MAX: usize = 65_536;
/// Reports are collected in rounds of this length. Otherwise each one would wake the observer's thread.
const ROUND_NS: u64 = 10_000_000;
/// After so many rounds without a report, the next report wakes the thread.
const EMPTY_ROUNDS_MAX: u32 = 4;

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
    pub(crate) fn start(observer: Option<Arc<dyn Observer>>, clock: &Clock, callbacks: &Handle) -> Self {
        Self(observer.map(|observer| {
            let (reports, receiver) = mpsc::channel(REPORTS_LEN_MAX);
            callbacks.spawn(call(observer, clock.clone(), receiver));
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

async fn call(observer: Arc<dyn Observer>, clock: Clock, mut reports: mpsc::Receiver<Report>) {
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
        for _ in 0..EMPTY_ROUNDS_MAX {
            if !reports.is_empty() {
                break;
            }
            // All clients have their rounds at the same moments, so that they share the thread's wake-ups.
            sleep(Duration::from_nanos(ROUND_NS - clock.now().as_nanos() % ROUND_NS)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep_until};

    use super::*;
    use crate::LossReason;

    struct Times(mpsc::UnboundedSender<Instant>);

    impl Observer for Times {
        fn on_loss(&self, _: &LossReport) {
            self.0.send(Instant::now()).unwrap();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn reports_wait_for_the_next_round_unless_they_are_rare() {
        let ((times, mut called), start) = (mpsc::unbounded_channel(), Instant::now());
        let queue = ObserverQueue::start(Some(Arc::new(Times(times))), &Clock::timers(0), &Handle::current());
        let loss =
            LossReport { name: String::new(), reason: LossReason::Expired, after_deadline: Duration::ZERO };
        for (sent_ms, called_ms) in [(3, 3), (5, 10), (45, 50), (95, 95)] {
            sleep_until(start + Duration::from_millis(sent_ms)).await;
            queue.send(|| Report::Loss(loss.clone()));
            assert_eq!(called.recv().await.unwrap() - start, Duration::from_millis(called_ms));
        }
    }
}
