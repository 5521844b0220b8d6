//! The command line: one file for each subcommand, with its options. `options` has those that several share,
//! `series` makes several runs, and `sweep` has what `rates` and `contention` share. `help` arranges the help.

mod adapter;
mod capacity;
mod compare;
mod contention;
mod demo;
mod help;
mod merge;
mod options;
mod rates;
mod report;
mod run;
mod scenarios;
mod series;
mod servers;
mod simulate;
mod suite;
mod sweep;

use std::ffi::OsString;
use std::num::NonZero;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use loadgen_record::{Error, Exit};

use options::exit_status;

/// Drive distributed locks under load and faults, and check that they are safe
#[derive(Debug, Parser)]
#[command(name = "loadgen", version, after_help = exit_status!(), disable_help_subcommand = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show what you gain and pay against plain Redis, also for your load
    Demo(Box<demo::DemoArgs>),
    /// Drive one lock, print a summary, and write a report
    Run(Box<run::RunArgs>),
    /// Compare runs, or HdrHistogram files
    Compare(compare::CompareArgs),
    /// Compare several locks under the same load and faults
    Suite(Box<suite::SuiteArgs>),
    /// Find the highest rate that a lock sustains within a latency limit
    Capacity(Box<capacity::CapacityArgs>),
    /// List the built-in scenarios, or print one
    Scenarios(scenarios::ScenariosArgs),
    /// Write the HTML report of a run again, or show an HdrHistogram file
    Report(report::ReportArgs),
    /// Start and stop three local Redis servers
    #[command(subcommand)]
    Servers(servers::ServersCommand),
    /// Write out adapters for your own lock, or offer a built-in one
    Adapter(adapter::AdapterArgs),
    /// Combine the shards of a run that several machines shared
    Merge(merge::MergeArgs),
    /// Draw the latency of several locks against the request rate
    Rates(Box<rates::RatesArgs>),
    /// Draw the latency and retries of several locks against contention
    Contention(Box<contention::ContentionArgs>),
    /// Run leasehold in virtual time, with faults drawn from seeds
    Simulate(simulate::SimulateArgs),
    /// Runs nodes; started by `run`
    #[command(hide = true)]
    Worker { threads: NonZero<usize> },
}

impl Cli {
    /// Reads the arguments. In `compare`, `--` separates two groups of runs, and options may follow it.
    pub(crate) fn read(arguments: impl IntoIterator<Item = OsString>) -> Result<Self, clap::Error> {
        let mut arguments: Vec<OsString> = arguments.into_iter().collect();
        if arguments.get(1).is_some_and(|command| command == "compare") {
            arguments
                .iter_mut()
                .filter(|argument| *argument == "--")
                .for_each(|separator| *separator = "--against".into());
        }
        let parse =
            |arguments: Vec<OsString>| help::arranged(Self::command()).try_get_matches_from(arguments);
        let short = arguments.iter().cloned().map(leasehold::internal::terminal::shortened).collect();
        Self::from_arg_matches(&parse(arguments).map_err(|error| parse(short).err().unwrap_or(error))?)
    }
}

impl Command {
    pub(crate) fn execute(&self) -> Result<Exit, Error> {
        match self {
            Self::Run(args) => run::run(args),
            Self::Demo(args) => demo::run(args),
            Self::Suite(args) => suite::run(args),
            Self::Capacity(args) => capacity::run(args),
            Self::Rates(args) => rates::run(args),
            Self::Contention(args) => contention::run(args),
            Self::Merge(args) => merge::run(args),
            Self::Compare(args) => compare::run(args),
            Self::Simulate(args) => simulate::run(args),
            Self::Servers(command) => servers::run(command),
            Self::Scenarios(args) => scenarios::run(args),
            Self::Report(args) => report::run(args),
            Self::Adapter(args) => adapter::run(args),
            Self::Worker { threads } => Ok(loadgen_engine::worker::main(*threads).map(|()| Exit::Fine)?),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        Cli::read(line.split_whitespace().map(OsString::from))
    }

    #[test]
    fn the_command_line_is_consistent() {
        help::arranged(Cli::command()).debug_assert();
    }

    #[test]
    fn the_kubernetes_job_uses_options_that_exist() {
        let job = include_str!("../../../deploy/loadgen-job.yaml");
        let (_, command) = job.split_once("exec loadgen ").expect("it runs loadgen");
        let (command, _) = command.split_once("          resources:").expect("and then has resources");
        let command = command.replace("$((JOB_COMPLETION_INDEX + 1))", "2");
        let command = command.replace("START_AT", "2026-11-25T12:00:00Z").replace('"', "");
        let cli = parse(&format!("loadgen {command}")).unwrap();
        let Command::Run(run) = cli.command else { panic!("another command") };
        let shard = run.sharing.shard.unwrap();
        assert!(job.contains(&format!("completions: {0}\n  parallelism: {0}\n", shard.of)), "{shard}");
    }

    #[test]
    fn a_shard_needs_a_start_and_endpoints() {
        assert!(parse("loadgen run --shard 1/2").is_err());
        assert!(parse("loadgen run --shard 1/2 --start-at 1795608000").is_err());
        assert!(parse("loadgen run --start-at 1795608000 --endpoints redis://a").is_err());
        assert!(parse("loadgen run --shard 1/2 --start-at 1795608000 --endpoints redis://a").is_ok());
    }

    #[test]
    fn options_may_follow_the_second_group_of_a_comparison() {
        let cli = parse("loadgen compare a b -- c d --html both.html --fail-if granted<99%").unwrap();
        let Command::Compare(args) = cli.command else { panic!("another command") };
        assert_eq!((args.runs.len(), args.against.len(), args.fail_if.len()), (2, 2, 1));
        assert_eq!(args.html, Some(PathBuf::from("both.html")));
    }
}
