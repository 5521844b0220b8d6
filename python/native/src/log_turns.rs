//! Wakes one of the calls that wait, once a second, so that its caller fetches the log.
//!
//! If each caller had a timer, thousands of threads would fight for the GIL, and those that hold a lease would hardly run.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Waker;
use std::time::Duration;

use leasehold::internal::PerProcess;
use tokio::time::sleep;

use crate::process::lock;

/// How long a log line may wait while a caller does.
const TURN_EVERY: Duration = Duration::from_secs(1);

static WAITING: PerProcess<Mutex<Waiting>> = PerProcess::new();
static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);

#[derive(Default)]
struct Waiting {
    calls: BTreeMap<u64, Waker>,
    has_timer: bool,
}

/// A call's entry among those that may be woken. Dropping it removes the entry.
pub(crate) struct LogTurn(u64);

impl LogTurn {
    pub(crate) fn new() -> Self {
        Self(NEXT_NUMBER.fetch_add(1, Ordering::Relaxed))
    }

    /// Offers this call for one turn. So a caller that polls no more, as on a blocked event loop, gets no second one.
    /// It needs a runtime.
    pub(crate) fn offer(&self, waker: &Waker) {
        let mut waiting = lock(WAITING.get());
        waiting.calls.insert(self.0, waker.clone());
        if !waiting.has_timer {
            waiting.has_timer = true;
            tokio::spawn(give_turns());
        }
    }
}

impl Drop for LogTurn {
    fn drop(&mut self) {
        lock(WAITING.get()).calls.remove(&self.0);
    }
}

/// Ends when no call waits.
async fn give_turns() {
    loop {
        sleep(TURN_EVERY).await;
        let mut waiting = lock(WAITING.get());
        let Some((_, newest)) = waiting.calls.pop_last() else {
            waiting.has_timer = false;
            return;
        };
        drop(waiting);
        newest.wake();
    }
}
