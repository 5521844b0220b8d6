//! Counts the instructions of one more grant, on a server and in the process that asks for it, and its messages. Unlike
//! times, they are the same on a busy machine. A grant finds its lock free, or has to wait for it.
//!
//! Each figure comes from two runs of the same length at different rates. The difference leaves out connecting,
//! idle work, and what is done a few times a second. Needs valgrind.
//!
//! ```console
//! $ cargo bench -p leasehold-bench --bench instructions
//! ```

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use clap::{Parser, ValueEnum};
use futures::future::try_join_all;
use leasehold::{Client, admin};
use leasehold_bench::contender::{Contender, Failure, Quorum, Rslock, TTL};
use leasehold_bench::machine::Machine;
use leasehold_bench::output;
use leasehold_bench::table::{Findings, Row};
use leasehold_test_servers::{Server, ServerOptions, ServerProgram};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

/// Counts the instructions of one more grant.
#[derive(Debug, Parser)]
struct Options {
    /// How long each run lasts.
    #[arg(long, default_value_t = 8, value_name = "SECONDS")]
    seconds: u64,
    /// Repeats.
    #[arg(long, default_value_t = 3, value_name = "COUNT")]
    repeats: u32,
    /// Folder for the table and the JSON. Default: `results/bench-<utc>` in the workspace.
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
    /// Acquire and release this lock, and print how many were granted. For the processes that this bench starts.
    #[arg(long, hide = true, requires_all = ["rate", "urls"])]
    drive: Option<Lock>,
    #[arg(long, hide = true)]
    rate: Option<u32>,
    #[arg(long, hide = true, value_delimiter = ',')]
    urls: Vec<String>,
    /// What cargo says to every bench.
    #[arg(long, hide = true)]
    bench: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Lock {
    Leasehold,
    /// leasehold, with several clients that want one name.
    Contended,
    Rslock,
}

/// Where instructions are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Server,
    Node,
}

/// Grants a second. Even at the lower rate, whatever a server does ten times a second happens as often.
const RATES: [u32; 2] = [25, 125];
/// The clients that take turns with one name.
const RIVALS: usize = 3;
/// How long a server may take to write its profile and end.
const END_TIMEOUT: Duration = Duration::from_secs(20);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    let options = Options::parse();
    let duration = Duration::from_secs(options.seconds);
    if let (Some(lock), Some(rate)) = (options.drive, options.rate) {
        let urls: [String; 3] = options.urls.try_into().map_err(|_| "three URLs are needed")?;
        println!("{}", drive(lock, &urls, rate, duration).await?);
        return Ok(());
    }
    let program = ServerProgram::find()?;
    let labels = ["leasehold", "rslock", "ratio", "leasehold, after a wait", "ratio to a free lock"];
    let mut rows = labels.map(|label| Row::new(label, 4));
    for repeat in 1..=options.repeats {
        let mut costs = [[0.0; 4]; 3];
        for (lock, costs) in [Lock::Leasehold, Lock::Rslock, Lock::Contended].into_iter().zip(&mut costs) {
            let [server, ..] = cost_of_grant(&program, lock, Side::Server, options.seconds).await?;
            // Servers under callgrind are slow, and get more requests for that.
            let [node, received, sent] = cost_of_grant(&program, lock, Side::Node, options.seconds).await?;
            *costs = [server, node, received, sent];
            eprintln!("{repeat}/{}: {lock:?}: {costs:.1?}", options.repeats);
        }
        let [free, theirs, waited] = costs;
        let ratio = |of: [f64; 4], to: [f64; 4]| std::array::from_fn(|column| of[column] / to[column]);
        for (row, values) in
            rows.iter_mut().zip([free, theirs, ratio(free, theirs), waited, ratio(waited, free)])
        {
            row.add(&values);
        }
    }
    let findings = Findings {
        started: output::now(),
        machine: Machine::look(&program),
        what: "instructions and messages to acquire and release one lock, counted by callgrind and INFO"
            .to_owned(),
        columns: vec![
            "one of three servers",
            "the process that asks",
            "reads by all servers",
            "writes by all servers",
        ],
        rows: rows.to_vec(),
    };
    findings.write(options.out.as_deref(), "instructions")
}

/// Acquires and releases one lock after the other at a steady rate. Returns how many were granted.
async fn drive(lock: Lock, urls: &[String; 3], rate: u32, duration: Duration) -> Result<u32, Failure> {
    match lock {
        Lock::Leasehold => go_round(&Quorum::connect(urls).await?, rate, duration).await,
        Lock::Contended => take_turns(urls, rate, duration).await,
        Lock::Rslock => go_round(&Rslock::new(urls)?, rate, duration).await,
    }
}

async fn go_round(lock: &impl Contender, rate: u32, duration: Duration) -> Result<u32, Failure> {
    let end = Instant::now() + duration;
    let mut ticks = interval(Duration::from_secs(1) / rate);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut granted = 0;
    while ticks.tick().await < end {
        let held = lock.acquire(&format!("cost:{}", granted % 500)).await?;
        lock.release(held).await?;
        granted += 1;
    }
    Ok(granted)
}

/// Lets several clients want one name all the time, and pass it on at a steady rate.
async fn take_turns(urls: &[String; 3], rate: u32, duration: Duration) -> Result<u32, Failure> {
    let end = Instant::now() + duration;
    let rival = async |_| {
        let client = Client::builder().endpoints(urls.clone()).ttl(TTL).connect().await?;
        let mut granted = 0;
        while Instant::now() < end {
            let lease = client.lease("cost").acquire().await?;
            sleep(Duration::from_secs(1) / rate).await;
            lease.release().await?;
            granted += 1;
        }
        Ok::<u32, Failure>(granted)
    };
    Ok(try_join_all((0..RIVALS).map(rival)).await?.into_iter().sum())
}

/// The instructions on one side, and the servers' reads and writes of sockets, for one more grant.
async fn cost_of_grant(
    program: &ServerProgram,
    lock: Lock,
    side: Side,
    seconds: u64,
) -> Result<[f64; 3], Failure> {
    let [slow, fast] = RATES;
    let (few, base) = count(program, lock, side, slow, seconds).await?;
    let (many, total) = count(program, lock, side, fast, seconds).await?;
    Ok(std::array::from_fn(|figure| (total[figure] - base[figure]) / (many - few)))
}

/// Runs the lock at a rate. Returns the number of grants, and the totals for [`cost_of_grant`]. Instructions are those of
/// the process that asks, or of one server on average. All servers are counted, because a lock may prefer the faster ones.
async fn count(
    program: &ServerProgram,
    lock: Lock,
    side: Side,
    rate: u32,
    seconds: u64,
) -> Result<(f64, [f64; 3]), Failure> {
    let dir = tempfile::tempdir()?;
    let profiles = ["0", "1", "2"].map(|name| dir.path().join(name).join("profile"));
    let start = |profile: &PathBuf| -> Result<Server, Failure> {
        let program = match side {
            Side::Server => under_callgrind(program, profile)?,
            Side::Node => program.clone(),
        };
        Ok(Server::start(ServerOptions { program: Some(program), ..ServerOptions::default() })?)
    };
    let mut servers = [start(&profiles[0])?, start(&profiles[1])?, start(&profiles[2])?];
    let urls = servers.each_ref().map(Server::url);
    admin::declare_new(Client::builder().endpoints(urls.clone())).await?;

    let this = std::env::current_exe()?;
    let mut command = match side {
        Side::Server => Command::new(this),
        Side::Node => {
            let mut command = callgrind(&dir.path().join("node"));
            command.arg(this);
            command
        }
    };
    let name = lock.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default();
    command.args(["--drive", &name, "--rate", &rate.to_string(), "--seconds", &seconds.to_string()]);
    let output = command.args(["--urls", &urls.join(",")]).stderr(Stdio::inherit()).output()?;
    let granted = String::from_utf8_lossy(&output.stdout).trim().parse::<u32>();
    let granted = granted.map_err(|_| format!("{lock:?} at {rate} a second ended with {}", output.status))?;

    let reads = statistic(&servers, "total_reads_processed")?;
    let writes = statistic(&servers, "total_writes_processed")?;
    if side == Side::Node {
        return Ok((granted.into(), [total(&dir.path().join("node"))?, reads, writes]));
    }
    let mut instructions = 0.0;
    for (server, profile) in servers.iter_mut().zip(&profiles) {
        // The server writes its profile when it ends by itself, and then it does not answer.
        drop(server.command(&["SHUTDOWN", "NOSAVE"]));
        let ended = async {
            while server.is_running()? {
                sleep(Duration::from_millis(20)).await;
            }
            Ok::<_, Failure>(())
        };
        timeout(END_TIMEOUT, ended).await??;
        instructions += total(profile)? / 3.0;
    }
    Ok((granted.into(), [instructions, reads, writes]))
}

fn callgrind(profile: &Path) -> Command {
    let mut command = Command::new("valgrind");
    command.args(["--tool=callgrind", "-q"]).arg(format!("--callgrind-out-file={}", profile.display()));
    command
}

/// A server program that runs the given one under callgrind. It is written next to the profile.
///
/// Callgrind follows an `exec`, because a server that `scripts/with-tools` has unpacked is started by a script.
fn under_callgrind(program: &ServerProgram, profile: &Path) -> Result<ServerProgram, Failure> {
    let path = profile.with_file_name("server");
    fs::create_dir_all(path.with_file_name(""))?;
    let (server, profile) = (program.path().display(), profile.display());
    let text = format!(
        "#!/bin/sh\n[ \"$1\" = --version ] && exec '{server}' --version\n\
         exec valgrind --tool=callgrind -q --trace-children=yes --callgrind-out-file='{profile}' '{server}' \"$@\"\n"
    );
    fs::write(&path, text)?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755))?;
    Ok(ServerProgram::at(path)?)
}

/// The number of instructions in a profile.
fn total(profile: &Path) -> Result<f64, Failure> {
    let text = fs::read_to_string(profile)
        .map_err(|error| format!("callgrind wrote no profile ({error}); is valgrind installed?"))?;
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("totals: ").or_else(|| line.strip_prefix("summary: ")));
    Ok(line.ok_or("the profile has no total")?.trim().parse()?)
}

/// The sum of a field of `INFO stats` over all servers.
fn statistic(servers: &[Server], field: &str) -> Result<f64, Failure> {
    let read = |server: &Server| -> Result<f64, Failure> {
        let info = server.command(&["INFO", "stats"])?.to_string();
        let value = info.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        Ok(value.ok_or_else(|| format!("INFO has no field {field}"))?.trim().parse()?)
    };
    servers.iter().map(read).sum()
}
