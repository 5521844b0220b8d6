//! Makes a run, and returns its record. No promise of stability.
//!
//! 1. `scenario` reads the load and the faults. `plan` fixes them for one lock and one seed. `aim` can time the
//!    faults by the arrivals instead.
//! 2. `servers` starts or reaches the servers.
//! 3. The `coordinator` starts worker processes, and sends them the plan in `messages`.
//! 4. Each `worker` draws the `arrivals`, and its nodes take one of the `locks`. The `probe` times them.
//! 5. The coordinator injects the faults, passes each grant to the `checker`, and sums up.
//!
//! `shards` has the clocks of machines that share a run, and `system` this machine's clock, processes and output.
//! Modules import in one direction, which `tests/loadgen/modules.rs` checks.

#![allow(missing_docs, missing_debug_implementations, reason = "only loadgen uses this crate")]
// They panic if the output is closed. Use `say!` and `log!`.
#![warn(clippy::print_stderr, clippy::print_stdout)]
// Some builds have features disabled, and do not use all code.
#![cfg_attr(not(all(feature = "metrics", feature = "peers")), allow(dead_code, unused_imports))]

// First, because it defines macros.
#[macro_use]
pub mod system;

pub mod aim;
mod arrivals;
pub mod checker;
pub mod coordinator;
pub mod locks;
mod messages;
pub mod plan;
mod probe;
pub mod scenario;
pub mod servers;
pub mod shards;
pub mod worker;
