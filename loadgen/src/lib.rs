//! Drives distributed locks at a steady rate, injects faults, and checks that the locks are safe.
//!
//! This crate has the `commands`. Each has `engine/` make runs, which are kept as a `record/`, and has `report/` show
//! them. The engine and the reports know only the record, and not each other.

// They panic if the output is closed. Use `say!` and `log!`.
#![warn(clippy::print_stderr, clippy::print_stdout)]

#[macro_use]
extern crate loadgen_engine;

mod commands;

use std::ffi::OsString;
use std::process::ExitCode;

use commands::Cli;
use leasehold::internal::terminal::without_long_words;
use loadgen_engine::system::Interrupted;
use loadgen_engine::system::output::{note_output, output_error};
use loadgen_record::Exit;

/// Runs the command line `arguments`, whose first is the name of the program. No promise of stability.
pub fn execute(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let exit = match Cli::read(arguments) {
        Ok(cli) => cli.command.execute().unwrap_or_else(|error| {
            log!("loadgen: {}", without_long_words(&error.to_string()));
            if error.is::<Interrupted>() { Exit::Undecided } else { Exit::Usage }
        }),
        Err(error) => {
            note_output(error.print());
            if error.use_stderr() { Exit::Usage } else { Exit::Fine }
        }
    };
    if let Some(error) = output_error() {
        log!("loadgen: cannot write to standard output: {error}");
        return Exit::Usage.into();
    }
    exit.into()
}
