//! Simulates leases in virtual time: many hosts, endpoints and networks, their faults, and a checker that
//! sees everything.
//!
//! The simulator does not model the client. Each host runs the client's own
//! [`Engine`](leasehold_proto::Engine), as a production process does. Servers run the in-memory store,
//! which a differential test compares with the function library. Sockets, tasks and timers are events in one
//! queue, and the seed determines all of them.
//!
//! # Layout
//!
//! * [`plan`]: what a seed determines before its run, including a list of faults that can be shrunk. Its
//!   `bias` concentrates on rare histories. Its `machine` limits the processor time.
//! * [`world`]: one run of hosts, servers, network, operators and faults, event by event.
//! * [`checker`]: independent records, and the rules that must hold.
//! * [`mutation`]: deliberately broken rules that the checker must find. [`detection`]: how many seeds each
//!   one needs.
//! * [`swarm`]: runs many seeds in parallel. [`shrink`]: reduces a failing plan.
//! * [`situation`]: rare situations, and the saved plans in which they occur.
//! * [`time`], [`random`], [`queue`]: clocks, random numbers, and the event queue.

pub mod checker;
pub mod detection;
pub mod mutation;
pub mod plan;
pub mod queue;
pub mod random;
mod server;
pub mod shrink;
pub mod situation;
pub mod swarm;
pub mod time;
pub mod world;

use std::sync::{Mutex, MutexGuard, PoisonError};

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
