//! The options that several commands share.

use std::ffi::OsStr;
use std::io::{IsTerminal as _, stderr, stdout};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::{PossibleValue, StringValueParser, TypedValueParser};
use loadgen_engine::coordinator::Watch;
use loadgen_engine::locks::{self, Driver, Needs};
use loadgen_engine::plan::{Plan, limits};
use loadgen_engine::scenario::{
    Arrivals, BUILTIN, Choices, Columns, Condition, FaultKind, Hold, Load, Profile, Scenario, Selection,
    Times, duration, find, rate, share,
};
use loadgen_engine::servers::{Backend, Servers, Source, Topology, variable};
use loadgen_record::text::Layout;
use loadgen_record::{Error, Run, Skew};
use loadgen_report::Style;

/// A macro, so that `concat!` can put it after examples.
macro_rules! exit_status {
    () => {
        "\
Exit status:
  0  passed
  1  wrong usage, or nothing could run
  2  too few granted, too slow, or the faults could not show safety
  3  not safe: two holders at once, a stale write accepted, or work done twice
  4  undecided: incomplete, too short, or the machine may explain a miss"
    };
}
pub(crate) use exit_status;

const DEFAULT_SCENARIO: &str = "calm";
/// The heading of the options that are not about the load, the servers or the output.
const CONDITIONS: &str = "Conditions";

pub(super) const OWN_RATES: &str = "stages and traces have their own rates, so --rate, `rates` and `capacity` do not apply; a trace has --speed";

/// Reads the name of a lock, and lists the locks in `--help`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LockParser;

impl TypedValueParser for LockParser {
    type Value = Driver;

    fn parse_ref(
        &self,
        command: &clap::Command,
        option: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<Driver, clap::Error> {
        StringValueParser::new().try_map(|text| text.parse::<Driver>()).parse_ref(command, option, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(locks::choices().map(|(name, about)| PossibleValue::new(name).help(about))))
    }
}

/// The options of all commands that drive locks.
#[derive(Debug, Args)]
pub(crate) struct CommonArgs {
    #[command(flatten)]
    pub(crate) load: LoadArgs,
    /// Seed of all random choices. The same seed gives every lock the same arrivals, names and faults. Each repeat
    /// has the next seed
    #[arg(long, value_name = "N", default_value_t = 1, help_heading = CONDITIONS)]
    pub(crate) seed: u64,
    #[command(flatten)]
    pub(crate) servers: ServerArgs,
    /// Folder for results; each command gets a folder in it
    #[arg(long, value_name = "DIR", default_value = "results", help_heading = "Output")]
    pub(crate) out: PathBuf,
    #[command(flatten)]
    pub(crate) watch: WatchArgs,
}

/// The scenario, and values that replace the scenario's.
#[derive(Clone, Debug, Default, PartialEq, Args)]
#[command(next_help_heading = "Load (replaces the scenario's values, which replace the defaults)")]
pub(crate) struct LoadArgs {
    /// A scenario file, or a built-in name (see `loadgen scenarios`). The options of the load replace its values
    /// [default: calm]
    #[arg(long, value_name = "FILE|NAME", help_heading = None)]
    pub(crate) scenario: Option<String>,
    /// Number of nodes, each with its own client and connections
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub(crate) nodes: Option<u32>,
    /// Acquisitions per second over all nodes; for `capacity`, the first rate to try
    #[arg(long, value_name = "PER_S", value_parser = rate)]
    pub(crate) rate: Option<f64>,
    /// Change of the rate: constant, ramp:RATE, step:RATE,STEPS, spike:RATE,AT,LENGTH, or stages with
    /// their own lengths and rates, such as stages:10s@100,20s@100-800,10s@50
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
    /// Popularity of the names: uniform, zipf:S, or hot:10% for one name with that share
    #[arg(long, value_name = "LAW")]
    pub(crate) skew: Option<Skew>,
    /// How many leases each node takes when the run starts, and keeps until its end, beside its other acquisitions
    #[arg(long, value_name = "N")]
    pub(crate) kept: Option<u32>,
    /// How long each lease is held: a time, a range such as 1ms-9ms, or exp:5ms (exponential with that mean, at most ten times
    /// as long)
    #[arg(long, value_name = "TIME")]
    pub(crate) hold: Option<Hold>,
    /// TTL of the leases
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) ttl: Option<Duration>,
    /// How long an acquisition waits for a held lease
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) wait: Option<Duration>,
    /// Pause of a node after each release. The node then makes one acquisition at a time
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) think: Option<Duration>,
    /// Mean pause between two attempts of a lock that polls [default: 10ms]
    ///
    /// The locks that poll are rslock, redis-plain, setnx and postgres.
    #[arg(long, value_name = "TIME", value_parser = duration, help_heading = CONDITIONS)]
    pub(crate) poll: Option<Duration>,
    /// Add this to every round trip between a node and a server, as between zones; at most 400ms. The report gives
    /// the measured round trip
    ///
    /// The delay lowers a busy name's throughput, because each hand-over to the next waiter takes a round trip. To vary
    /// the delay, or to delay only some links, give a scenario a fault of the kind latency.
    #[arg(long, value_name = "TIME", value_parser = duration, help_heading = CONDITIONS)]
    pub(crate) latency: Option<Duration>,
    /// Processes that share the unpaused nodes, with up to two cores each; at most 128, and one for each node [default:
    /// by the rate and the cores]
    ///
    /// Under taskset, the servers that loadgen starts are confined to the same cores. Memory grows with --keys, not
    /// with a run's length.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=128), help_heading = CONDITIONS)]
    pub(crate) processes: Option<u8>,
    /// Spacing of the arrivals
    #[arg(long, value_enum)]
    pub(crate) arrivals: Option<Arrivals>,
    /// Fail if a smaller share of acquisitions is granted [default: the scenario's, usually 99%]
    #[arg(long, value_name = "SHARE", value_parser = share, help_heading = CONDITIONS)]
    pub(crate) min_granted: Option<f64>,
    #[command(flatten)]
    pub(crate) replay: ReplayArgs,
}

#[derive(Clone, Debug, Default, PartialEq, Args)]
#[command(next_help_heading = "Replay of a log")]
pub(crate) struct ReplayArgs {
    /// Replay a CSV file, JSON lines, a web server's access log or another log, perhaps in gzip. --hold replaces its holds
    ///
    /// Each row goes to a random node, and there is no warm-up. Rows may come in any order, and - reads standard input.
    /// A row's time counts as the start of its hold. Caddy and nginx log the end of a request, which distorts the
    /// replay if the holds differ widely in length.
    ///
    /// loadgen skips and counts rows without a time or a name, and rows whose hold is -1, n/a, null, a dash or empty. But in a
    /// table, an empty name is an error, because it suggests that the wrong column was selected.
    ///
    /// A time may have an offset such as +03, or the zone UTC or GMT. loadgen does not guess a missing date, year or
    /// offset. Times without a date all count as one day, and dates without a year as one leap year. A two-digit year
    /// must come after the day, except in the form 261230 140509. loadgen warns if the times suggest another reading,
    /// but cannot notice several days whose times of day keep rising.
    ///
    /// A log is UTF-8, or UTF-16 with a byte-order mark. Its first 256 KiB decide about its format. The replayed part
    /// may have up to 100 million rows and 5 million names. A hold may last up to 15 minutes, and the replay up to 24
    /// hours. On the servers and in reports, a number replaces each name, such as txn:0.
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,
    /// Read any other format with a regular expression whose named groups are the columns, such as
    /// '^(?<time>\S+) locked (?<name>\S+) for (?<hold_ms>\d+)'. Lines that do not match are skipped and counted
    ///
    /// If the holds have several units, give each its own group, such as hold_ms and hold_us. If loadgen does not
    /// recognize your times, capture the date in a group called date. --columns and --where can select any group by its
    /// name.
    ///
    /// The syntax is that of the crate regex-lite, which has no look-around and no back-references. \w, \d and \s know
    /// only ASCII, so use \S+ for names.
    #[arg(long, value_name = "REGEX", allow_hyphen_values = true)]
    pattern: Option<String>,
    /// Its columns, by title, number or dotted field, such as time=1+2,name=request.uri:path,hold=took:ms. :path takes
    /// the path of a URL, without its query [default: by their titles]
    ///
    /// Numbers start at 1, and + joins two columns. Dates, times of day and Unix times need no unit. Spaces within
    /// quotes or square brackets separate no columns. In a web server's log, any fields after those of the combined
    /// format are columns 10 and up. In the output of MONITOR, the first key of a Lua script is column 6.
    #[arg(long, value_name = "LIST")]
    columns: Option<Columns>,
    /// Replay only the rows with this value in a column, such as 1=REQUEST, or those without it: status!=404. Repeat it
    /// for other columns, or to allow several values
    ///
    /// Values are case-sensitive, except in Redis commands. To replay the requests in k6's output, use --where
    /// metric_name=http_req_duration --columns hold=metric_value:ms. In a scenario, where is one condition or a list.
    #[arg(long = "where", value_name = "COLUMN=VALUE")]
    conditions: Vec<Condition>,
    /// Begin at this time of the log, such as 14:05, or so long after its first row, such as 90m. --duration ends the
    /// replay
    ///
    /// The time is in the log's time zone. --duration is the length of the replay, so at speed 2, one minute covers two
    /// minutes of the log.
    #[arg(long, value_name = "TIME")]
    from: Option<String>,
    /// Replay so many times faster. Holds keep their length, so this multiplies the load [default: 1]
    #[arg(long, value_name = "FACTOR", value_parser = factor)]
    speed: Option<f64>,
    /// When rows are due if all times are whole seconds [default: spread for dates, times of day and Unix times]
    #[arg(long, value_enum, value_name = "HOW")]
    times: Option<Times>,
}

#[derive(Clone, Debug, Default, Args)]
#[group(multiple = false)]
#[command(next_help_heading = "Servers")]
pub(crate) struct ServerArgs {
    /// Use running servers instead of starting some: redis://USER:PASSWORD@HOST:PORT (TLS: rediss://), the URLs of a cluster or of Sentinels, one
    /// postgres://USER@HOST/DATABASE, or etcd members as http://HOST:PORT. Separate them by commas.
    /// LEASEHOLD_USER, LEASEHOLD_PASSWORD and LEASEHOLD_NAMESPACE apply to them. LEASEHOLD_ENDPOINTS is ignored: it may
    /// name production
    ///
    /// Of the variables for TLS, rslock uses only LEASEHOLD_TLS_CA. With the URLs of a cluster or of Sentinels, you
    /// cannot use rslock, network faults, --latency or --shard.
    #[arg(long, value_name = "URL")]
    pub(crate) endpoints: Vec<String>,
    /// The Redis servers to start [default: the simplest that can have the scenario's faults]
    ///
    /// loadgen triggers each failover itself, so a run does not measure how long servers take to notice a failure.
    /// Network faults affect only the nodes' traffic, not replication. In cluster-6 and cluster-12, faults hit only the
    /// set that lists the other sets.
    ///
    /// For compose, LEASEHOLD_IMAGE may also be in the file .env, and its default is redis:8. Your other Compose
    /// settings are ignored. If loadgen is killed, the next such run removes its containers.
    #[arg(long, value_enum, value_name = "KIND")]
    pub(crate) servers: Option<Topology>,
    /// Keep the endpoints in memory, without any server
    #[arg(long, conflicts_with_all = ["latency", "processes"])]
    pub(crate) memory: bool,
}

#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Output")]
pub(crate) struct WatchArgs {
    /// Show no progress
    #[arg(long, short)]
    pub(crate) quiet: bool,
    /// Serve Prometheus metrics at /metrics during the run. A port alone listens on 127.0.0.1; 0 takes a free
    /// port
    ///
    /// Prometheus may miss a run that is shorter than its scrape interval.
    #[arg(long, value_name = "[ADDRESS:]PORT", value_parser = metrics_address)]
    pub(crate) metrics: Option<SocketAddr>,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct SummaryArgs {
    /// Print all figures, and not only the main ones and what went wrong
    #[arg(long, short, help_heading = "Output")]
    pub(crate) verbose: bool,
}

impl SummaryArgs {
    pub(crate) fn print(&self, run: &Run) {
        let is_plain = variable("NO_COLOR").is_some() || variable("TERM").is_some_and(|term| term == "dumb");
        say!(
            "{}",
            Style { verbose: self.verbose, coloured: stdout().is_terminal() && !is_plain }.summary(run)
        );
    }
}

impl LoadArgs {
    /// The scenario that the command line names, with its profile or its trace.
    pub(crate) fn scenario(&self, watch: &WatchArgs) -> Result<Scenario, Error> {
        let mut scenario = find(self.scenario.as_deref().unwrap_or(DEFAULT_SCENARIO))?;
        let ReplayArgs { trace, pattern, columns, conditions, from, speed, times } = self.replay.clone();
        // A file's length and hold were chosen for that file's own stages or trace.
        let has_length = scenario.states("duration") && self.profile.is_none() && trace.is_none();
        let has_hold = scenario.states("hold") && scenario.states("trace");
        let load = &mut scenario.load;
        load.profile = self.profile.as_ref().unwrap_or(&load.profile).clone();
        load.trace = trace.or_else(|| load.trace.take());
        load.pattern = pattern.or_else(|| load.pattern.take());
        load.columns = columns.unwrap_or_else(|| load.columns.clone());
        if !conditions.is_empty() {
            load.selection = Selection(conditions);
        }
        load.from = from.or_else(|| load.from.take());
        load.speed = speed.unwrap_or(load.speed);
        load.times = times.or(load.times);
        let is_drawn = self.keys.is_some() || self.skew.is_some() || self.arrivals.is_some();
        if load.trace.is_some() && (is_drawn || self.profile.is_some()) {
            return Err(
                "a trace has its own times and names; omit --keys, --skew, --profile and --arrivals".into()
            );
        }
        let duration = self.duration.or_else(|| has_length.then_some(load.duration));
        let choices = Choices {
            length: duration.map(|duration| duration + self.cool_down.unwrap_or_default()),
            hold: self.hold.or_else(|| has_hold.then_some(load.hold)),
            replaces_holds: self.hold.is_some(),
            quiet: watch.quiet,
        };
        // It is no progress, so --quiet keeps it: a misread log makes the whole run worthless.
        for sentence in scenario.read_trace(choices)? {
            log!("{}", Layout::of(&stderr()).line(&sentence));
        }
        if scenario.trace.is_some() && self.scenario.is_none() {
            "trace".clone_into(&mut scenario.name);
        }
        if matches!(scenario.load.profile, Profile::Stages(_)) && !has_length {
            scenario.load.duration = scenario.load.profile.end().unwrap_or_default();
        }
        Ok(scenario)
    }

    /// The scenario, with the changes from the command line. The endpoints are not known yet.
    pub(crate) fn plan_of(
        &self,
        scenario: Scenario,
        servers: &ServerArgs,
        lock: Driver,
        seed: u64,
    ) -> Result<Plan, Error> {
        let mut plan = Plan::of(scenario, lock, seed);
        plan.load = self.over(plan.load);
        if matches!(plan.load.profile, Profile::Stages(_)) {
            if self.rate.is_some() {
                return Err(OWN_RATES.into());
            }
            plan.load.rate_per_s = plan.load.mean_per_s();
        }
        plan.processes = self.processes;
        plan.poll = self.poll.unwrap_or(plan.poll);
        plan.latency = self.latency.unwrap_or(plan.latency);
        plan.topology = servers.servers.unwrap_or(plan.topology);
        let source = servers.source(&plan)?;
        if matches!(source, Source::Given(_)) {
            plan.keep_apart(variable("LEASEHOLD_NAMESPACE"));
        }
        limits::check(&plan, &source)?;
        Ok(plan)
    }

    fn over(&self, scenario: Load) -> Load {
        Load {
            nodes: self.nodes.unwrap_or(scenario.nodes),
            rate_per_s: self.rate.unwrap_or(scenario.rate_per_s),
            arrivals: self.arrivals.unwrap_or(scenario.arrivals),
            keys: self.keys.unwrap_or(scenario.keys),
            skew: self.skew.unwrap_or(scenario.skew),
            kept: self.kept.unwrap_or(scenario.kept),
            hold: self.hold.unwrap_or(scenario.hold),
            ttl: self.ttl.unwrap_or(scenario.ttl),
            wait: self.wait.unwrap_or(scenario.wait),
            think: self.think.unwrap_or(scenario.think),
            warm_up: self.warm_up.unwrap_or(scenario.warm_up),
            duration: self.duration.unwrap_or(scenario.duration),
            cool_down: self.cool_down.unwrap_or(scenario.cool_down),
            min_granted: self.min_granted.unwrap_or(scenario.min_granted),
            ..scenario
        }
    }
}

impl ServerArgs {
    /// Starts the servers for a plan, unless they run already.
    pub(crate) fn start(&self, plan: &Plan) -> Result<Servers, Error> {
        let is_plain = self.servers.is_none()
            && plan.lock.backend == Backend::Redis
            && plan.faults.iter().all(|fault| fault.kind != FaultKind::CopyEndpoint);
        match self.source(plan)? {
            Source::Own(_) if plan.lock.needs == Needs::Nothing => Ok(Servers::None),
            Source::Own(Topology::Single) if is_plain => Servers::open_plain(plan.persistence()),
            source => Servers::open(plan.lock.backend, source, plan.persistence()),
        }
    }

    fn source(&self, plan: &Plan) -> Result<Source, Error> {
        Ok(match self.endpoints.as_slice() {
            [] if self.memory => Source::Memory,
            [] => Source::Own(plan.topology),
            lists => Source::Given(plan.lock.backend.urls(lists)?),
        })
    }
}

impl WatchArgs {
    /// Begins to show progress and to serve metrics.
    pub(crate) fn start(&self, servers: &ServerArgs) -> Result<Watch, Error> {
        let watch = Watch::listen(self.quiet, self.metrics)?;
        if variable("LEASEHOLD_ENDPOINTS").is_some() && servers.endpoints.is_empty() && !servers.memory {
            watch.tell(format_args!(
                "LEASEHOLD_ENDPOINTS is ignored, because it may name production servers; use --endpoints to put running servers under load"
            ));
        }
        Ok(watch)
    }
}

/// Adds its default to the help of an option that replaces a key of the scenario.
pub(super) fn with_default(option: clap::Arg) -> clap::Arg {
    match (default_of(&option), option.get_help().map(ToString::to_string)) {
        (Some(value), Some(help)) if !help.contains("[default") => {
            option.help(format!("{help} [default: {value}]"))
        }
        _ => option,
    }
}

/// The default scenario's value for the key that this option replaces.
pub(super) fn default_of(option: &clap::Arg) -> Option<&'static str> {
    let calm = BUILTIN.iter().filter(|builtin| builtin.name == DEFAULT_SCENARIO);
    let mut keys = calm.flat_map(|builtin| builtin.text.lines()).filter_map(|line| line.split_once(" = "));
    keys.find(|(key, _)| option.get_id() == key).map(|(_, value)| value.trim_matches('"'))
}

fn factor(text: &str) -> Result<f64, &'static str> {
    text.trim_end_matches('x').parse().map_err(|_| "expected a number such as 2 or 0.5")
}

fn metrics_address(text: &str) -> Result<SocketAddr, String> {
    let port = text.parse().map(|port: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    let address = port.or_else(|_| text.parse());
    address.map_err(|_| "expected a port such as 9100, or an address such as 127.0.0.1:9100".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_served_to_this_machine_alone_unless_another_address_is_named() {
        let address = |text| metrics_address(text).map(|address| address.to_string());
        assert_eq!(address("9100").as_deref(), Ok("127.0.0.1:9100"));
        assert_eq!(address("0.0.0.0:9100").as_deref(), Ok("0.0.0.0:9100"));
        assert_eq!(address("[::1]:0").as_deref(), Ok("[::1]:0"));
        assert!(address("here").is_err() && address(":9100").is_err() && address("70000").is_err());
    }
}
