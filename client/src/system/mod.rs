//! What the client needs of its machine and its process.
//!
//! * `clock`, `random`, `sync`: time, random numbers, and locks.
//! * `threads`: the threads that clients run on, apart from users' code. `log_thread`: passes their log lines on.
//! * `fork`: keeps a fork apart from its parent.
//! * `identity`: the host and process that `leasehold status` shows.

pub(crate) mod clock;
pub(crate) mod fork;
pub(crate) mod identity;
pub(crate) mod log_thread;
pub(crate) mod random;
pub(crate) mod sync;
pub(crate) mod threads;
