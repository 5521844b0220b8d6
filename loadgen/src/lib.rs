//! Drives distributed locks at a steady rate, injects faults, and checks that the locks are safe.
//!
//! A module imports only from the lines below its own. `tests/loadgen/modules.rs` checks this.
//!
//! - `commands`: one file for each subcommand, with its options.
//! - `run`: one run, from its plan to its results.
//! - `report`: reads and shows what a run wrote.
//! - `locks`: one file for each lock. `shards`: the clocks of several machines that share a run.
//! - `servers`: starts, breaks and reaches servers. `checker`: finds violations in the history of a run.
//! - `measure`: histograms. `scenario`: load and faults.
//! - `system`: the clock, processes, output and errors.

// Some builds have features disabled, and do not use all code.
#![cfg_attr(
    not(all(feature = "metrics", feature = "peers", feature = "simulate")),
    allow(dead_code, unused_imports)
)]

// First, because it defines macros.
#[macro_use]
mod system;

mod checker;
mod commands;
mod locks;
mod measure;
mod report;
mod run;
mod scenario;
mod servers;
mod shards;

use std::ffi::OsString;
use std::process::ExitCode;

use commands::Cli;
use report::Exit;
use system::Interrupted;
use system::output::{note_output, output_error};

/// Runs the command line `arguments`, whose first is the name of the program. No promise of stability.
pub fn execute(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let exit = match Cli::read(arguments) {
        Ok(cli) => cli.command.execute().unwrap_or_else(|error| {
            eprintln!("loadgen: {error}");
            if error.is::<Interrupted>() { Exit::Undecided } else { Exit::Usage }
        }),
        Err(error) => {
            note_output(error.print());
            if error.use_stderr() { Exit::Usage } else { Exit::Fine }
        }
    };
    if let Some(error) = output_error() {
        eprintln!("loadgen: cannot write to standard output: {error}");
        return Exit::Usage.into();
    }
    exit.into()
}
