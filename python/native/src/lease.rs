//! A lease that only the end of its block releases.

use std::mem::{self, ManuallyDrop};
use std::sync::Mutex;
use std::time::Instant;

use leasehold::internal::{Process, set_failure};
use leasehold::{LeaseHandle, ReleaseError};
use pyo3::prelude::*;
use tokio::time::sleep_until;

use crate::blocks::{Stop, Stopped};
use crate::errors::Lost;
use crate::pending::Pending;
use crate::process::lock;

#[pyclass(frozen, module = "leasehold._native")]
pub(crate) struct Lease {
    handle: LeaseHandle,
    /// Once this is set, the block sees its lease as over, although the lock is still renewed.
    stop: Stop,
    state: Mutex<State>,
    process: Process,
}

#[derive(Default)]
enum State {
    /// No block has begun. If an exception prevents that, dropping this releases the lease.
    Granted(leasehold::Lease),
    /// The garbage collector cannot know whether the work goes on, so dropping this keeps the lease.
    InUse(ManuallyDrop<leasehold::Lease>),
    /// It is released, or its leader does that.
    #[default]
    NotOwned,
}

impl Lease {
    pub(crate) fn new(lease: leasehold::Lease, stop: Stop) -> Self {
        let handle = lease.handle();
        Self { state: Mutex::new(State::Granted(lease)), ..Self::of_term(handle, stop) }
    }

    /// The lease that a leader's step gets.
    pub(crate) fn of_term(handle: LeaseHandle, stop: Stop) -> Self {
        Self { handle, stop, state: Mutex::default(), process: Process::current() }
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

    fn take(&self) -> Option<leasehold::Lease> {
        match mem::take(&mut *lock(&self.state)) {
            State::Granted(lease) => Some(lease),
            State::InUse(lease) => Some(ManuallyDrop::into_inner(lease)),
            State::NotOwned => None,
        }
    }
}

#[pymethods]
impl Lease {
    /// From here on, only `release` ends the lease.
    fn begin(&self) {
        if let Some(lease) = self.take() {
            *lock(&self.state) = State::InUse(ManuallyDrop::new(lease));
        }
    }

    /// Cancelling the call does not stop the release. `None` in a fork, which leaves its parent's lease alone.
    /// `status` is the exit status of a scheduled job.
    fn release(&self, status: u8) -> Option<Pending> {
        let lease = if self.process.is_left() { None } else { self.take() }?;
        set_failure(&lease, status);
        Some(Pending::new(async {
            match lease.release().await {
                Ok(()) | Err(ReleaseError::Forked { .. }) => Ok(()),
                Err(error) => Err(Lost::new_err(error.to_string())),
            }
        }))
    }

    /// Ends with the reason when an `async with` must be cancelled.
    fn lost(&self) -> Pending {
        let lost = self.until_cancelled();
        Pending::new(async { Ok(lost.await) })
    }

    /// Ends with `true` when the lease is over, or with `false` after this time.
    fn is_lost_within(&self, limit_ms: u64) -> Pending {
        Pending::within(limit_ms, self.until_over(|stopped| stopped.at))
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
