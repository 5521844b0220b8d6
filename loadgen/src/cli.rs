//! The command line.

use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};

use crate::plan::{LockKind, Shard};
use crate::report::comparison::Threshold;
use crate::scenario::{Arrivals, Profile, Skew, duration, rate, share};
use crate::shards::StartAt;

/// A macro, so that `concat!` can put it after examples.
macro_rules! exit_status {
    () => {
        "\
Exit status:
  0  passed
  1  wrong usage, or nothing could run
  2  too few acquisitions granted, or too slow
  3  not safe: two leases valid at once, or a stale write accepted
  4  invalid or incomplete: the figures may not be used"
    };
}

/// Drive distributed locks under load and faults, and check that they are safe
#[derive(Debug, Parser)]
#[command(name = "loadgen", version, after_help = exit_status!(), disable_help_subcommand = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Drive one lock, print a summary, and write a report
    Run(Box<RunArgs>),
    /// Show in a minute what paused processes cost with SET NX PX, and with leasehold
    Demo(DemoArgs),
    /// Drive several locks under the same load and faults, and compare them
    Suite(Box<SuiteArgs>),
    /// Find the highest request rate that a lock sustains within a latency limit
    Capacity(Box<CapacityArgs>),
    /// Draw the latency of several locks against the request rate
    Rates(Box<RatesArgs>),
    /// Compare runs
    Compare(CompareArgs),
    /// List the built-in scenarios, or print one
    Scenarios(ScenariosArgs),
    /// Write the HTML report of a run again
    Report(ReportArgs),
    /// Combine the shards of a run that several machines shared
    Merge(MergeArgs),
    /// Run leasehold in virtual time, with many clients, servers and faults drawn from seeds
    Simulate(SimulateArgs),
    /// Start and stop three local Redis servers
    #[command(subcommand)]
    Servers(ServersCommand),
    /// Runs nodes; started by `run`
    #[command(hide = true)]
    Worker,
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
        Self::try_parse_from(arguments)
    }
}

#[derive(Debug, Args)]
#[command(after_help = concat!("\
Examples:
  loadgen run                                        leasehold, 500 acquisitions per second for 30 s
  loadgen run --lock setnx --scenario gc-pause       SET NX PX, with holders paused for longer than the TTL
  loadgen run --rate 300 --hold 50ms --max-p99 12ms  fails if p99 is over 12 ms
  loadgen run --memory --duration 5s                 needs no server
  loadgen run --metrics 9100                         Prometheus metrics at 127.0.0.1:9100/metrics

", exit_status!()))]
pub(crate) struct RunArgs {
    /// The lock to drive
    #[arg(long, value_enum, default_value_t = LockKind::Quorum)]
    pub(crate) lock: LockKind,
    #[command(flatten)]
    pub(crate) common: CommonArgs,
    #[command(flatten)]
    pub(crate) sharing: SharingArgs,
    /// Fail if the 99th percentile of acquisitions is over this. An acquisition that is not granted counts as
    /// too slow
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) max_p99: Option<Duration>,
    /// Print run.json instead of the summary
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct DemoArgs {
    /// Length of the measured part for each lock
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration)]
    pub(crate) duration: Duration,
    /// Seed of all random choices
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(crate) seed: u64,
    /// Folder for results; each demo gets a folder in it
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub(crate) out: PathBuf,
    #[command(flatten)]
    pub(crate) watch: WatchArgs,
}

#[derive(Debug, Args)]
#[command(after_help = concat!("\
Examples:
  loadgen suite --scenario gc-pause                                  five locks, then leasehold with broken rules
  loadgen suite --scenario calm --locks quorum,redlock --repeats 5   five runs of each of two locks

With --endpoints the locks use those servers. leasehold with broken rules always runs on servers that loadgen starts.

The exit status is that of leasehold's runs. A broken rule that the checker does not find is status 4.

", exit_status!()))]
pub(crate) struct SuiteArgs {
    /// The locks to compare
    #[arg(
        long,
        value_enum,
        value_name = "LOCK",
        value_delimiter = ',',
        default_values = ["quorum", "setnx", "lease", "redlock", "none"]
    )]
    pub(crate) locks: Vec<LockKind>,
    /// Runs of each lock. A claim about speed needs five
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) repeats: u32,
    /// Skip leasehold with broken rules, which shows that the checker finds them
    #[arg(long)]
    pub(crate) no_mutations: bool,
    #[command(flatten)]
    pub(crate) common: CommonArgs,
}

#[derive(Debug, Args)]
#[command(after_help = concat!("\
Examples:
  loadgen capacity --max-p99 12ms --duration 10s
  loadgen capacity --lock redlock --skew hot:0.9 --rate 100

", exit_status!()))]
pub(crate) struct CapacityArgs {
    /// The lock to drive
    #[arg(long, value_enum, default_value_t = LockKind::Quorum)]
    pub(crate) lock: LockKind,
    /// The 99th percentile of acquisitions must not be over this
    #[arg(long, value_name = "TIME", default_value = "12ms", value_parser = duration)]
    pub(crate) max_p99: Duration,
    #[command(flatten)]
    pub(crate) common: CommonArgs,
}

#[derive(Debug, Args)]
#[command(after_help = concat!("\
Examples:
  loadgen rates
  loadgen rates --locks quorum,setnx --rates 100,200,400,800,1600 --hold 10ms --keys 500

All locks use the same servers and take turns. Unless you set others, there are 5000 names, and a run measures 8 s.

", exit_status!()))]
pub(crate) struct RatesArgs {
    /// Acquisitions per second over all nodes
    #[arg(long, value_name = "PER_S", value_delimiter = ',', value_parser = rate, default_values_t = [250.0, 500.0, 1000.0, 2000.0, 4000.0, 8000.0])]
    pub(crate) rates: Vec<f64>,
    /// The locks to compare
    #[arg(long, value_enum, value_name = "LOCK", value_delimiter = ',', default_values = ["quorum", "redlock", "setnx"])]
    pub(crate) locks: Vec<LockKind>,
    /// Runs of each lock at each rate
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) repeats: u32,
    #[command(flatten)]
    pub(crate) common: CommonArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  loadgen compare before/run after/run
  loadgen compare before/* -- after/* --fail-if 'p99 > +10%' --fail-if 'granted < 99%'
  loadgen compare results/*-gc-pause-* --html locks.html     one group for each lock

A difference that is smaller than the spread of the runs is noise, and fails nothing. Status 4 means that a rule about a \
measured figure found no valid run.

Figures: granted exclusion_violations stale_holder_overlaps stale_writes stale_writes_accepted done_twice contention p50 p90 \
p99 p999 rate retries handoff_p50 client_cpu server_cpu
")]
pub(crate) struct CompareArgs {
    /// Folders of runs
    #[arg(required = true, value_name = "RUN")]
    pub(crate) runs: Vec<PathBuf>,
    /// Folders of runs to compare them with; `--` alone means the same
    #[arg(long, value_name = "RUN", num_args = 1..)]
    pub(crate) against: Vec<PathBuf>,
    /// Write a page with charts into this file
    #[arg(long, value_name = "FILE")]
    pub(crate) html: Option<PathBuf>,
    /// Print JSON instead of the table
    #[arg(long)]
    pub(crate) json: bool,
    /// Print comma-separated values instead of the table
    #[arg(long, conflicts_with = "json")]
    pub(crate) csv: bool,
    /// Exit with 2 if this is true of any group but the first, which is the baseline. 'p99 > +10%' compares with the
    /// baseline, 'p99 > 12ms' with a value
    #[arg(long, value_name = "RULE")]
    pub(crate) fail_if: Vec<Threshold>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  loadgen scenarios
  loadgen scenarios gc-pause > mine.toml       a scenario to start from; then: loadgen run --scenario mine.toml")]
pub(crate) struct ScenariosArgs {
    /// Print this scenario's file
    pub(crate) name: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct ReportArgs {
    /// Folders of runs; each gets a new report.html
    #[arg(required = true, value_name = "RUN")]
    pub(crate) runs: Vec<PathBuf>,
}

#[derive(Debug, Args)]
#[command(after_help = concat!("\
Example, on two machines and then on either:
  loadgen run --shard 1/2 --start-at 2026-11-25T12:00:00Z --endpoints URL,URL,URL --out a
  loadgen run --shard 2/2 --start-at 2026-11-25T12:00:00Z --endpoints URL,URL,URL --out b
  loadgen merge a/* b/*

", exit_status!()))]
pub(crate) struct MergeArgs {
    /// Folders of all shards
    #[arg(required = true, value_name = "SHARD")]
    pub(crate) shards: Vec<PathBuf>,
    /// Folder for results
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub(crate) out: PathBuf,
}

#[derive(Debug, Args)]
#[command(after_help = concat!("\
Examples:
  loadgen simulate --seeds 10000
  loadgen simulate --only 1000042 --trace         one seed, with every event
  loadgen simulate --scenario restart-amnesia     the same file as `loadgen run`
  loadgen simulate --mutations                    breaks each rule; the checker must find them all
  loadgen simulate --mutations NoDrift --only 1000000 --trace

", exit_status!()))]
pub(crate) struct SimulateArgs {
    /// Take load and faults from a scenario: a file, or a built-in name
    #[arg(long, value_name = "FILE|NAME", conflicts_with = "mutations")]
    pub(crate) scenario: Option<String>,
    /// Number of seeds [default: 1000, or 10 of a scenario]
    #[arg(long, value_name = "N")]
    pub(crate) seeds: Option<u64>,
    /// Run new seeds for this many minutes
    #[arg(long, value_name = "M", value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub(crate) minutes: Option<u64>,
    /// The first seed
    #[arg(long, value_name = "S", default_value_t = 1_000_000)]
    pub(crate) seed: u64,
    /// Run only this seed, and print its plan
    #[arg(long, value_name = "S", conflicts_with_all = ["seeds", "minutes"])]
    pub(crate) only: Option<u64>,
    /// Print every event
    #[arg(long, requires = "only")]
    pub(crate) trace: bool,
    /// Break each rule, or those named, and count the seeds until the checker finds it
    #[arg(long, value_name = "RULE", num_args = 0.., conflicts_with = "minutes")]
    pub(crate) mutations: Option<Vec<String>>,
    /// Number of seeds to run in parallel [default: the number of cores]
    #[arg(long, value_name = "N")]
    pub(crate) threads: Option<usize>,
}

#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  loadgen servers up --port 7001
  loadgen servers down")]
pub(crate) enum ServersCommand {
    /// Start three servers in the background, and print their URLs
    Up {
        /// The first of three ports [default: free ports]
        #[arg(long, value_name = "PORT")]
        port: Option<u16>,
    },
    /// Stop the servers
    Down,
    /// Print the URLs of the running servers
    Status,
    /// The background process that owns the servers; started by `up`
    #[command(hide = true)]
    Own {
        #[arg(long)]
        port: Option<u16>,
    },
}

/// The options of all commands that drive locks.
#[derive(Debug, Args)]
pub(crate) struct CommonArgs {
    #[command(flatten)]
    pub(crate) load: LoadArgs,
    /// Seed of all random choices. The same seed gives every lock the same arrivals, names and faults. Each repeat
    /// has the next seed
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(crate) seed: u64,
    #[command(flatten)]
    pub(crate) servers: ServerArgs,
    /// Folder for results; each command gets a folder in it
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub(crate) out: PathBuf,
    #[command(flatten)]
    pub(crate) watch: WatchArgs,
}

/// The scenario, and values that replace the scenario's.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Load (replaces the scenario's values)")]
pub(crate) struct LoadArgs {
    /// A scenario file, or a built-in name (see `loadgen scenarios`) [default: calm]
    #[arg(long, value_name = "FILE|NAME", help_heading = None)]
    pub(crate) scenario: Option<String>,
    /// Number of nodes, each with its own client and connections
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub(crate) nodes: Option<u32>,
    /// Acquisitions per second over all nodes; for `capacity`, the first rate to try
    #[arg(long, value_name = "PER_S", value_parser = rate)]
    pub(crate) rate: Option<f64>,
    /// Change of the rate: constant, ramp:RATE, step:RATE,STEPS, spike:RATE,AT,LENGTH
    #[arg(long, value_name = "SHAPE")]
    pub(crate) profile: Option<Profile>,
    /// Length of the measured part
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) duration: Option<Duration>,
    /// Load before the measured part
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) warm_up: Option<Duration>,
    /// Load after the measured part
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) cool_down: Option<Duration>,
    /// Number of names to lock
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(crate) keys: Option<u32>,
    /// Popularity of the names: uniform, zipf:S, or hot:SHARE for one popular name
    #[arg(long, value_name = "LAW")]
    pub(crate) skew: Option<Skew>,
    /// How long each lease is held
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) hold: Option<Duration>,
    /// TTL of the leases
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) ttl: Option<Duration>,
    /// How long an acquisition waits for a held lease
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) wait: Option<Duration>,
    /// Pause of a node after each release. The node then makes one acquisition at a time
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) think: Option<Duration>,
    /// Spacing of the arrivals
    #[arg(long, value_enum)]
    pub(crate) arrivals: Option<Arrivals>,
    /// Fail if a smaller share of acquisitions is granted [default: the scenario's, usually 99%]
    #[arg(long, value_name = "SHARE", value_parser = share, help_heading = None)]
    pub(crate) min_granted: Option<f64>,
}

#[derive(Clone, Debug, Args)]
#[group(multiple = false)]
pub(crate) struct ServerArgs {
    /// Use running servers instead of starting some: redis://USER:PASSWORD@HOST:PORT (TLS: rediss://), one
    /// postgres://USER@HOST/DATABASE, or etcd members as http://HOST:PORT. setnx and lease use only the
    /// first. LEASEHOLD_ENDPOINTS is ignored: it may name production
    #[arg(long, value_name = "URL", value_delimiter = ',')]
    pub(crate) endpoints: Vec<String>,
    /// Keep the endpoints in memory, without any server
    #[arg(long)]
    pub(crate) memory: bool,
}

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct WatchArgs {
    /// Show no progress
    #[arg(long, short)]
    pub(crate) quiet: bool,
    /// Serve Prometheus metrics at /metrics during the run. A port alone listens on 127.0.0.1; 0 takes a free
    /// port
    #[arg(long, value_name = "[ADDRESS:]PORT", value_parser = metrics_address)]
    pub(crate) metrics: Option<SocketAddr>,
}

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct SharingArgs {
    /// Share the run with other machines: 2/4 runs the second quarter of the nodes. `loadgen merge` combines
    /// the shards
    #[arg(long, value_name = "N/OF", requires_all = ["start_at", "endpoints"])]
    pub(crate) shard: Option<Shard>,
    /// Time at which all shards start, by the endpoints' clocks: RFC 3339, or seconds since 1970
    #[arg(long, value_name = "TIME", requires = "shard")]
    pub(crate) start_at: Option<StartAt>,
}

fn metrics_address(text: &str) -> Result<SocketAddr, String> {
    let port = text.parse().map(|port: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    let address = port.or_else(|_| text.parse());
    address.map_err(|_| "expected a port such as 9100, or an address such as 127.0.0.1:9100".to_owned())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        Cli::read(line.split_whitespace().map(OsString::from))
    }

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn the_kubernetes_job_uses_options_that_exist() {
        let job = include_str!("../../deploy/loadgen-job.yaml");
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

    #[test]
    fn metrics_are_served_to_this_machine_alone_unless_another_address_is_named() {
        let address = |text| metrics_address(text).map(|address| address.to_string());
        assert_eq!(address("9100").as_deref(), Ok("127.0.0.1:9100"));
        assert_eq!(address("0.0.0.0:9100").as_deref(), Ok("0.0.0.0:9100"));
        assert_eq!(address("[::1]:0").as_deref(), Ok("[::1]:0"));
        assert!(address("here").is_err() && address(":9100").is_err() && address("70000").is_err());
    }
}
