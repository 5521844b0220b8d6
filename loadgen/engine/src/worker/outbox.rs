//! Sends the reports of a worker. Many tasks report, and one task writes.

use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::SinkExt;
use futures::stream::SplitSink;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_util::bytes::Bytes;

use crate::messages::{Frames, Report, encode};
use crate::system::clock::now_ns;
use crate::system::locked;

/// The most reports that wait to be sent.
const REPORTS_MAX: usize = 16_384;
/// Reports are sent in batches, because each wake-up of the coordinator takes processor time away from the
/// load.
const POST_EVERY: Duration = Duration::from_millis(20);
/// The most reports in a frame.
const FRAME_LEN_MAX: usize = 256;
/// The checker may continue after so many acquisitions. If it checked a whole second of a high rate at once, it would
/// keep a core from the lock for long enough to show in p99.
const HORIZON_EVERY: u64 = 128;

#[derive(Debug, thiserror::Error)]
#[error("the coordinator has gone")]
pub(crate) struct Gone;

/// The queue for the reports of a worker's nodes.
pub(crate) struct Outbox {
    reports: mpsc::Sender<Report>,
    /// Unreported acquisitions by call time, and whether each is still waiting for the lock.
    calls: Mutex<BTreeMap<(u64, u64), bool>>,
    next_call: AtomicU64,
}

/// An acquisition in progress. The checker waits for its report until this is dropped.
pub(crate) struct Call<'a> {
    outbox: &'a Outbox,
    id: (u64, u64),
}

impl Call<'_> {
    /// The time of the call.
    pub(crate) fn ns(&self) -> u64 {
        self.id.0
    }

    /// Records that the lock has replied.
    pub(crate) fn answered(&self) {
        if let Some(waits) = locked(&self.outbox.calls).get_mut(&self.id) {
            *waits = false;
        }
    }

    /// Sends the last report about this acquisition.
    pub(crate) async fn end(self, report: Report) -> Result<(), Gone> {
        self.outbox.report(report).await?;
        if self.id.1.is_multiple_of(HORIZON_EVERY) { self.outbox.report_horizon().await } else { Ok(()) }
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        locked(&self.outbox.calls).remove(&self.id);
    }
}

impl Outbox {
    pub(crate) fn new() -> (Self, mpsc::Receiver<Report>) {
        let (reports, queue) = mpsc::channel(REPORTS_MAX);
        let outbox = Self { reports, calls: Mutex::default(), next_call: AtomicU64::new(0) };
        (outbox, queue)
    }

    pub(crate) async fn report(&self, report: Report) -> Result<(), Gone> {
        self.reports.send(report).await.map_err(|_| Gone)
    }

    /// Lets the checker continue. This takes the same queue as the calls' reports, so that it overtakes none.
    pub(crate) async fn report_horizon(&self) -> Result<(), Gone> {
        self.report(Report::Horizon(self.low_ns())).await
    }

    /// Begins an acquisition.
    pub(crate) fn call(&self) -> Call<'_> {
        let mut calls = locked(&self.calls);
        // Read the clock under the mutex: `low_ns` must not be read between this and the insertion.
        let call_ns = now_ns();
        let id = (call_ns, self.next_call.fetch_add(1, Ordering::Relaxed));
        calls.insert(id, true);
        Call { outbox: self, id }
    }

    /// All calls that remain to be reported were made at or after this time.
    fn low_ns(&self) -> u64 {
        locked(&self.calls).first_key_value().map_or_else(now_ns, |(call, _)| call.0)
    }

    /// The number of acquisitions without a result, and of held leases.
    pub(crate) fn waiting_and_held(&self) -> (u64, u64) {
        let calls = locked(&self.calls);
        let waiting = calls.values().filter(|waits| **waits).count();
        (waiting as u64, (calls.len() - waiting) as u64)
    }
}

/// Sends reports until the queue is closed.
pub(crate) async fn post(
    mut queue: mpsc::Receiver<Report>,
    mut stream: SplitSink<Frames, Bytes>,
) -> io::Result<()> {
    let mut reports = Vec::new();
    while queue.recv_many(&mut reports, REPORTS_MAX).await > 0 {
        for frame in reports.chunks(FRAME_LEN_MAX) {
            stream.feed(encode(&frame)?).await?;
        }
        reports.clear();
        stream.flush().await?;
        if !queue.is_closed() {
            sleep(POST_EVERY).await;
        }
    }
    stream.close().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_low_mark_waits_for_the_oldest_call() {
        let (outbox, _queue) = Outbox::new();
        let before_ns = now_ns();
        assert!(outbox.low_ns() >= before_ns, "nothing under way");
        let (first, second) = (outbox.call(), outbox.call());
        first.answered();
        assert_eq!(outbox.low_ns(), first.ns(), "answered is not yet reported");
        assert_eq!(outbox.waiting_and_held(), (1, 1));
        let second_ns = second.ns();
        drop(first);
        assert_eq!(outbox.low_ns(), second_ns);
        drop(second);
        assert!(outbox.low_ns() > second_ns);
    }
}
