//! What the client needs of its machine and its process.
//!
//! * `clock`, `random`, `sync`: time, random numbers, and locks.
//! * `threads`: the threads that clients run on, apart from users' code. `log_thread`: passes their log lines on.
//! * `fork`: keeps a fork apart from its parent.
//! * `identity`: the host and process that `leasehold status` shows.
//! * `os`: the calls that differ between Unix and Windows.

pub(crate) mod clock;
pub(crate) mod fork;
pub(crate) mod identity;
pub(crate) mod log_thread;
#[cfg_attr(unix, path = "os/unix.rs")]
#[cfg_attr(windows, path = "os/windows.rs")]
mod os;
pub(crate) mod random;
pub(crate) mod sync;
pub(crate) mod threads;
