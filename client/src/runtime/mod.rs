//! Drives `leasehold_proto::Engine`: carries its messages and sets its timers, and reports what it does.
//!
//! * `router`: a client's sets, which is only one unless that is a directory. Each has an engine. `common`: what they share.
//! * `driver`: the task that drives the engine. `inbox`: its queue of commands. `shutdown`: its part of a shutdown.
//!   `outage`: why it cannot renew.
//! * `set`, `shared_lease`: the state that all handles of a set, or of a lease, share. `registry`: all
//!   leases of a set. `run_record`: how the run of a scheduled job has ended.
//! * `watchdog`: notifies holders if a driver is blocked. `exit`: completes releases when the process exits.
//! * `reports`: passes events on to `metrics`, to the log and to the [`Observer`](crate::Observer)
//!   (`observer_queue`). `acquisition`: reports a caller's whole wait. `descriptions`: tells the endpoints who
//!   this client is. `forgetting`: warns of servers that are caches, or keep no data.
//!
//! The client's thread also acquires free locks, although the caller's task could. The caller's runtime may block
//! before it writes a request. An undo would find no lock, and the late request would then hold the lock for a
//! whole TTL. The task would also panic on a runtime without I/O, which `connect` accepts and tokio cannot detect.

pub(crate) mod acquisition;
pub(crate) mod common;
mod descriptions;
mod driver;
pub(crate) mod exit;
mod forgetting;
pub(crate) mod inbox;
pub(crate) mod metrics;
mod observer_queue;
mod outage;
mod registry;
mod reports;
pub(crate) mod router;
pub(crate) mod run_record;
pub(crate) mod set;
pub(crate) mod shared_lease;
mod shutdown;
mod watchdog;
