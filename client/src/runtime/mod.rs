//! Drives `leasehold_proto::Engine`: carries its messages and sets its timers, and reports what it does.
//!
//! * `driver`: the task that drives the engine. `inbox`: its queue of commands.
//! * `inner`, `shared_lease`: the state that all handles of a client, or of a lease, share. `registry`: all
//!   leases of a client.
//! * `threads`: the threads that drivers run on, apart from users' code. `watchdog`: notifies holders if a
//!   driver is blocked. `fork`: keeps a fork apart from its parent. `exit`: completes releases when the process exits.
//! * `reports`: passes events on to `metrics`, to the log (`log_thread`) and to the
//!   [`Observer`](crate::Observer) (`observer_queue`). `acquisition`: reports a caller's whole wait.
//!   `identity`: the host and process that `leasehold status` shows.
//! * `clock`, `random`, `sync`: time, random numbers, and locks.

pub(crate) mod acquisition;
pub(crate) mod clock;
mod driver;
mod exit;
pub(crate) mod fork;
pub(crate) mod identity;
pub(crate) mod inbox;
pub(crate) mod inner;
pub(crate) mod log_thread;
pub(crate) mod metrics;
mod observer_queue;
pub(crate) mod random;
mod registry;
mod reports;
pub(crate) mod shared_lease;
pub(crate) mod sync;
pub(crate) mod threads;
mod watchdog;
