//! The blocks that run under one client's leases, and what a shutdown does to them.
//!
//! Python cannot stop a block. So a shutdown only tells blocks to stop, and the crate renews each lock until its block ends.

use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use leasehold::{Client, LeaseHandle};
use tokio::sync::SetOnce;
use tokio::time::timeout;

use crate::process::lock;

/// How long a shutdown waits beyond its `drain` for releases that are on their way.
const RELEASES_MAX: Duration = Duration::from_secs(2);

/// A thread or a greenlet, by `threading.get_ident()`.
pub(crate) type Thread = u64;

/// Set when a shutdown tells the blocks to stop.
pub(crate) type Stop = Arc<SetOnce<Stopped>>;

pub(crate) struct Stopped {
    pub(crate) at: Instant,
    /// When an `async with` is cancelled. That is later if the shutdown ran on its event loop, and could not wait for it.
    pub(crate) drain_ends: Instant,
}

#[derive(Default)]
pub(crate) struct Blocks {
    /// The leases that may still be held.
    leases: Mutex<Vec<(Thread, LeaseHandle)>>,
    stop: Stop,
}

impl Blocks {
    pub(crate) fn add(&self, thread: Thread, lease: LeaseHandle) -> Stop {
        let mut leases = lock(&self.leases);
        // Only when the list would grow, so that many held leases cost no more each.
        if leases.len() == leases.capacity() {
            leases.retain(|(_, lease)| lease.is_valid());
            let len = leases.len();
            leases.reserve(len);
        }
        leases.push((thread, lease));
        Arc::clone(&self.stop)
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stop.initialized()
    }

    fn held(&self) -> Vec<(Thread, LeaseHandle)> {
        lock(&self.leases).iter().filter(|(_, lease)| lease.is_valid()).cloned().collect()
    }

    /// Refuses new leases, and waits up to `drain` for the blocks of other threads than the `caller`. Returns the names
    /// that are still held. `disconnect` runs when the last of them is released.
    pub(crate) async fn shut_down(
        &self,
        client: Client,
        caller: Thread,
        drain: Duration,
        disconnect: impl FnOnce(&Client) + Send + 'static,
    ) -> Vec<String> {
        let drain_ends = Instant::now() + drain;
        let mut ending = Box::pin(async move {
            client.shutdown(Duration::MAX).await;
            disconnect(&client);
        });
        // The first poll closes the client, which must not be left to another thread.
        if ending.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready() {
            return Vec::new();
        }
        let mut ending = tokio::spawn(ending);
        let (own, others): (Vec<_>, Vec<_>) =
            self.held().into_iter().partition(|(thread, _)| *thread == caller);
        let drained = async {
            for (_, lease) in others {
                lease.lost().await;
            }
            // The caller's own block cannot go on meanwhile, as when a signal handler has interrupted it.
            if own.is_empty() {
                drop((&mut ending).await);
            }
        };
        let _ = timeout(drain, drained).await;
        // An earlier shutdown may have set it.
        let _ = self.stop.set(Stopped { at: Instant::now(), drain_ends });
        let held = self.held();
        if held.is_empty() && !ending.is_finished() {
            drop(timeout(RELEASES_MAX, ending).await);
        }
        held.iter().flat_map(|(_, lease)| lease.each_name()).map(|each| each.name().to_owned()).collect()
    }
}
