//! The command `leasehold`, for operators and scripts. Each subcommand has its own file.

mod doctor;
mod elect;
mod endpoints;
mod exit;
mod holder;
#[cfg(target_os = "linux")]
mod init;
mod job;
mod members;
mod other_lease;
mod revoke;
mod run;
mod status;
mod textfile;
mod votes;

use std::convert::Infallible;
use std::error::Error;
use std::process::ExitCode;
use std::sync::Arc;

use clap::{CommandFactory as _, Parser};
use clap_complete::Shell;
use leasehold::internal::terminal::{log, print, shortened};
use nix::libc::SIGCHLD;

/// Distributed leases over independent Redis servers
#[derive(Debug, Parser)]
#[command(name = "leasehold", version, arg_required_else_help = true)]
enum Command {
    /// Run a command while holding a lease: one process at a time, across all machines
    Run(run::RunArgs),
    /// Keep one instance of a command running, on one of several machines
    Elect(elect::ElectArgs),
    /// Show who holds which lease, and which endpoints vote; exits with 1 unless a majority votes
    Status(status::StatusArgs),
    /// Take a lease away from its holder, who can no longer renew it
    ///
    /// The next holder gets the lease when the old one has confirmed the end, or when its TTL has passed;
    /// never earlier. Exits with 1 if nobody holds the lease.
    ///
    /// While a server is lost, a waiter can look like the holder. The command then names both, and revokes both.
    Revoke(revoke::RevokeArgs),
    /// Find problems with the endpoints, and their remedies; exits with 1 if something must be fixed
    ///
    /// Like any client, this command also loads the function library, or replaces an older one, and restores members that
    /// have restarted or lost their data. It takes one trial lease on each endpoint. It never creates a set.
    ///
    /// It also copies the records of scheduled jobs to members that lack them.
    Doctor(doctor::DoctorArgs),
    /// Show or change which endpoints vote together
    #[command(subcommand)]
    Members(members::MembersCommand),
    /// Print a script with which a shell completes this command's arguments
    ///
    /// For bash: leasehold completions bash >/etc/bash_completion.d/leasehold
    Completions {
        /// The shell
        shell: Shell,
    },
    /// Stop a command before its lease ends; `run` starts this automatically
    #[command(hide = true)]
    Watchdog,
}

fn main() -> ExitCode {
    // If a launcher ignores SIGCHLD, nobody learns how a command ends. Children do not inherit this handler.
    let _ = signal_hook::flag::register(SIGCHLD, Arc::default());
    #[cfg(target_os = "linux")]
    if std::process::id() == 1
        && let Some(status) = init::run()
    {
        return status.into();
    }
    let status = match parse() {
        Command::Run(args) => block_on(async { Ok::<_, Infallible>(run::run(args).await) }),
        Command::Elect(args) => block_on(async { Ok::<_, Infallible>(elect::run(args).await) }),
        Command::Watchdog => return job::watchdog::run(),
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Command::command(), "leasehold", &mut script);
            print(String::from_utf8_lossy(&script).trim_end());
            return ExitCode::SUCCESS;
        }
        Command::Status(args) => block_on(status::run(args)),
        Command::Revoke(args) => block_on(revoke::run(args)),
        Command::Doctor(args) => block_on(doctor::run(args)),
        Command::Members(command) => block_on(members::run(command)),
    };
    status.unwrap_or_else(|error| {
        log!("{}", endpoints::word_error(&*error));
        ExitCode::FAILURE
    })
}

/// Parses the arguments. An error in those of `run` or `elect` must not look like an exit status of the
/// command that they run.
fn parse() -> Command {
    Command::try_parse().unwrap_or_else(|error| {
        let error = Command::try_parse_from(std::env::args_os().map(shortened)).err().unwrap_or(error);
        let runs_another = std::env::args_os().nth(1).is_some_and(|name| name == "run" || name == "elect");
        if runs_another && error.use_stderr() {
            // If the error cannot be printed, the status still reports it.
            let _ = error.print();
            std::process::exit(exit::FAILED.into());
        }
        error.exit()
    })
}

/// Runs a command on a new runtime.
fn block_on<E: Into<Box<dyn Error>>>(
    command: impl Future<Output = Result<ExitCode, E>>,
) -> Result<ExitCode, Box<dyn Error>> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(command).map_err(Into::into)
}
