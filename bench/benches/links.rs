//! Measures acquiring and releasing leases over slow links. leasehold and `rslock` take turns in one process.
//!
//! ```console
//! $ cargo bench -p leasehold-bench --bench links -- --round-trips-us 2000 --tasks 10
//! ```

use std::io::{BufRead as _, BufReader, Write as _, stdin, stdout};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use clap::Parser;
use leasehold_bench::contender::Failure;
use leasehold_bench::fixture::Fixture;
use leasehold_bench::sample::{COLUMNS, Load, Pair};
use leasehold_test_servers::{Delay, LinkDirection, LinkFault, Proxy};

/// Measures acquire and release of free locks over slow links.
#[derive(Debug, Parser)]
struct Options {
    /// How long each sample lasts.
    #[arg(long, default_value_t = 1.5, value_name = "SECONDS")]
    seconds: f64,
    /// Samples of each contender under each load, after one that is not counted.
    #[arg(long, default_value_t = 5, value_name = "COUNT")]
    repeats: u32,
    /// Loads: how many tasks go round at once, each on a name of its own.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 10, 400], value_name = "COUNTS")]
    tasks: Vec<u32>,
    /// How much longer the links make a round trip, in microseconds.
    #[arg(long, value_delimiter = ',', default_values_t = [500, 2_000, 20_000], value_name = "US")]
    round_trips_us: Vec<u64>,
    /// So many of a hundred answers are late by three round trips, on each link for itself.
    #[arg(long, value_delimiter = ',', default_values_t = [0.0, 2.0], value_name = "PERCENT")]
    late: Vec<f64>,
    /// Folder for the table and the JSON. Default: `results/bench-<utc>` in the workspace.
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
    /// Run the links to the servers on these ports. For the process that this bench starts.
    #[arg(long, hide = true, value_delimiter = ',')]
    serve: Vec<u16>,
    /// What cargo says to every bench.
    #[arg(long, hide = true)]
    bench: bool,
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let options = Options::parse();
    if !options.serve.is_empty() {
        return serve(&options.serve);
    }
    let fixture = Fixture::open().await?;
    let mut links = Links::start(&fixture)?;
    let urls: Vec<String> = links.hear()?.split(',').map(str::to_owned).collect();
    let urls = urls.try_into().map_err(|_| "three links are needed")?;
    let duration = Duration::try_from_secs_f64(options.seconds)?;
    let mut rows = Vec::new();
    for &round_trip_us in &options.round_trips_us {
        for &late in &options.late {
            writeln!(links.orders, "{round_trip_us} {late}")?;
            links.hear()?;
            // A client sizes its pipeline by the fastest round trip of the last minute, so each link needs a new one.
            let pair = Pair::connect(&urls).await?;
            for &tasks in &options.tasks {
                let label = format!("{round_trip_us} us, {late} % late, {tasks} tasks");
                let load = Load { tasks, duration };
                rows.extend(pair.measure(&label, load, options.repeats, &fixture.servers).await?);
            }
        }
    }
    let what = format!(
        "acquire+release of free locks over three links, each with a delay of its own, {} s a sample",
        options.seconds
    );
    fixture.findings(what, &COLUMNS, rows).write(options.out.as_deref(), "links")
}

/// The process that runs the links. As threads of the measured process, they would slow it down. It ends when this
/// value is dropped, which closes its standard input.
struct Links {
    process: Child,
    orders: ChildStdin,
    answers: BufReader<ChildStdout>,
}

impl Links {
    fn start(fixture: &Fixture) -> Result<Self, Failure> {
        let ports = fixture.servers.servers().each_ref().map(|server| server.port().to_string()).join(",");
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--serve", &ports]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn()?;
        let (orders, answers) =
            process.stdin.take().zip(process.stdout.take()).ok_or("no pipe to the links")?;
        Ok(Self { process, orders, answers: BufReader::new(answers) })
    }

    fn hear(&mut self) -> Result<String, Failure> {
        let mut line = String::new();
        match self.answers.read_line(&mut line)? {
            0 => Err(format!("the links ended: {}", self.process.wait()?).into()),
            _ => Ok(line.trim_end().to_owned()),
        }
    }
}

/// Runs a link to each port. Each line of standard input sets the round trip in microseconds, and how many of a
/// hundred answers are late.
fn serve(ports: &[u16]) -> Result<(), Failure> {
    let links = ports.iter().map(|&port| Proxy::start(port)).collect::<Result<Vec<_>, _>>()?;
    println!("{}", links.iter().map(Proxy::url).collect::<Vec<_>>().join(","));
    for line in stdin().lines() {
        let line = line?;
        let (round_trip_us, late) = line.split_once(' ').ok_or("expected a round trip and a share")?;
        let (round_trip, late) = (Duration::from_micros(round_trip_us.parse()?), late.parse::<f64>()?);
        for link in &links {
            link.end_all();
            link.begin(LinkDirection::Both, LinkFault::Latency(Delay::Constant(round_trip / 2)));
            let delay = Delay::Sometimes(late / 100.0, round_trip * 3);
            link.begin(LinkDirection::ToNode, LinkFault::Latency(delay));
        }
        println!("set");
        stdout().flush()?;
    }
    Ok(())
}
