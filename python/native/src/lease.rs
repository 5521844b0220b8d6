//! What the work under a lease can ask. A `Hold` or a leader owns the lease.

use std::time::Instant;

use leasehold::LeaseHandle;
use pyo3::prelude::*;
use tokio::time::sleep_until;

use crate::blocks::{Stop, Stopped};
use crate::pending::Pending;

#[pyclass(frozen, module = "leasehold._native")]
pub(crate) struct Lease {
    handle: LeaseHandle,
    /// Once this is set, the block sees its lease as over, although the lock is still renewed.
    stop: Stop,
}

impl Lease {
    pub(crate) fn new(handle: LeaseHandle, stop: Stop) -> Self {
        Self { handle, stop }
    }

    /// Ends with the reason when a task of asyncio must stop its work under the lease.
    pub(crate) fn until_cancelled(&self) -> impl Future<Output = String> + use<> {
        self.until_over(|stopped| stopped.drain_ends)
    }

    /// Ends with the reason when the lease is over, or at this `moment` of a shutdown.
    fn until_over(&self, moment: fn(&Stopped) -> Instant) -> impl Future<Output = String> + use<> {
        let (handle, stop) = (self.handle.clone(), self.stop.clone());
        async move {
            let stopped = async {
                let at = moment(stop.wait().await);
                if at > Instant::now() {
                    sleep_until(at.into()).await;
                }
            };
            tokio::select! {
                biased;
                _ = handle.lost() => handle.explain_loss().unwrap_or_default(),
                () = stopped => "the client was shut down".to_owned(),
            }
        }
    }
}

#[pymethods]
impl Lease {
    /// Ends with `true` when the lease is over, or with `false` after this time.
    fn is_lost_within(&self, limit_ms: u64) -> Pending {
        Pending::within(limit_ms, self.until_over(|stopped| stopped.at))
    }

    /// Ends with `true` at a shutdown, a leader's stop or the end of the lease, or with `false` after this time.
    fn is_shutting_down_within(&self, limit_ms: u64) -> Pending {
        Pending::within(limit_ms, self.handle.shutting_down())
    }

    fn name(&self) -> &str {
        self.handle.name()
    }

    fn tokens(&self) -> Vec<(String, u64)> {
        self.handle.each_name().map(|each| (each.name().to_owned(), each.fencing_token().get())).collect()
    }

    fn is_valid(&self) -> bool {
        self.handle.is_valid() && !self.stop.initialized()
    }

    fn is_shutting_down(&self) -> bool {
        self.handle.is_shutting_down()
    }

    fn remaining_s(&self) -> f64 {
        if self.stop.initialized() { 0.0 } else { self.handle.remaining().as_secs_f64() }
    }

    /// The seconds from now to `valid_until`. They are negative if that has passed.
    fn ends_in_s(&self) -> f64 {
        let (end, now) = (self.handle.valid_until(), Instant::now());
        let end = self.stop.get().map_or(end, |stopped| stopped.at.min(end));
        end.duration_since(now).as_secs_f64() - now.duration_since(end).as_secs_f64()
    }

    fn heartbeat(&self) {
        self.handle.heartbeat();
    }
}
