//! The module `leasehold._native`. It has no rule about leases, and uses only the crate's public items.
//!
//! **No thread of Rust enters Python, and only a thread that sleeps in `Pending::wait` releases the GIL.** So nothing crashes
//! at the interpreter's exit, and a fork, whose caller has the GIL, finds no call half done.
//!
//! * `client`, `hold`, `lease`, `leader`, `creation`: what Python calls. `errors`: its exceptions. `memory`: servers for tests.
//! * `access`: settings that the servers deny. `blocks`: a shutdown under running blocks.
//! * `pending`: a future that Python polls. `bell`: tells it when. `log`: the lines that it fetches. `log_turns`: who does.
//! * `process`: what a fork must leave alone.

mod access;
mod bell;
mod blocks;
mod client;
mod creation;
mod errors;
mod hold;
mod leader;
mod lease;
mod log;
mod log_turns;
mod memory;
mod pending;
mod process;

#[pyo3::pymodule(gil_used = true)]
mod _native {
    #[pymodule_export]
    use crate::{
        bell::Bell,
        client::Client,
        creation::create_set,
        hold::Hold,
        leader::{Leader, Step},
        lease::Lease,
        log::take_log,
        memory::Memory,
        pending::Pending,
    };

    #[pymodule_export]
    const HOLDERS_MAX: u16 = leasehold::internal::HOLDERS_MAX;
}
