//! The module `leasehold._native`. It has no rule about leases, and uses only the crate's public items.
//!
//! **No thread of Rust enters Python, and no call releases the GIL.** So nothing crashes at the interpreter's exit, and a
//! fork, whose caller has the GIL, finds no call half done.
//!
//! * `client`, `lease`, `creation`: what Python calls. `errors`: its exceptions. `memory`: servers for tests.
//! * `access`: settings that the servers deny. `blocks`: a shutdown under running blocks.
//! * `pending`: a future that Python polls. `log`: the lines that it fetches. `process`: what a fork must leave alone.

mod access;
mod blocks;
mod client;
mod creation;
mod errors;
mod lease;
mod log;
mod memory;
mod pending;
mod process;

#[pyo3::pymodule(gil_used = true)]
mod _native {
    #[pymodule_export]
    use crate::{
        client::Client,
        creation::create_set,
        lease::Lease,
        log::take_log,
        memory::Memory,
        pending::{Bell, Pending},
    };
}
