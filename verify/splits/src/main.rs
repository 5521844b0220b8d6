//! Splits the network of real servers with replicas, and judges the leases of their clients. See README.md.
//!
//! * `plan`: draws the rounds. `run`: plays them.
//! * `servers`: the cluster, the Sentinels or the stable addresses. `clients`: the worker processes.
//! * `history`: the checker.
//!
//! `worker.rs` is a program of its own.

mod clients;
mod history;
mod plan;
mod run;
mod servers;

use std::env;
use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use clap::Parser;

use history::Violation;
use plan::Fault;
use run::Run;
use servers::Kind;

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

const BROKEN: u8 = 1;
const UNDECIDED: u8 = 2;

/// Split the network of real servers with replicas, and judge the leases of their clients
///
/// Exits with 1 if a promise was broken, and with 2 if the run has shown nothing or could not be played.
#[derive(Debug, Parser)]
struct Args {
    /// How clients find the primaries
    servers: Kind,
    /// Determines the faults, but not how servers and clients interleave [default: a random one]
    #[arg(long)]
    seed: Option<u64>,
    /// How many faults to play, one after the other. Each takes about 20 s
    #[arg(long, default_value_t = 12)]
    rounds: usize,
    /// The faults to draw from
    #[arg(long, value_delimiter = ',', default_value = "planned,kill,stop,restart,split,clients")]
    faults: Vec<Fault>,
    /// A program for the clients. Several take turns, and the first creates the set [default: splits-worker]
    #[arg(long = "worker", value_name = "PROGRAM")]
    workers: Vec<PathBuf>,
}

fn main() -> ExitCode {
    match play(Args::parse()) {
        Ok(()) => {
            println!("PASSED");
            ExitCode::SUCCESS
        }
        Err(error) if error.is::<Violation>() => {
            println!("FAILED: {error}");
            ExitCode::from(BROKEN)
        }
        Err(error) => {
            println!("UNDECIDED: {error}");
            ExitCode::from(UNDECIDED)
        }
    }
}

fn play(mut args: Args) -> Outcome {
    let seed = args.seed.unwrap_or_else(|| rand::random::<u32>().into());
    let line = env::args().chain(args.seed.is_none().then(|| format!("--seed {seed}")));
    println!("to repeat: {}", line.collect::<Vec<_>>().join(" "));
    if args.workers.is_empty() {
        args.workers.push(env::current_exe()?.with_file_name("splits-worker"));
    }
    let logs = tempfile::Builder::new().prefix("leasehold-splits-").tempdir()?;
    let begun = Instant::now();
    let mut run = Run::start(args.servers, &args.workers, logs.path())?;
    let played = run.play(&plan::draw(seed, &args.faults, args.rounds));
    let reported = run.clients.catch_up();

    let (counts, history) = (&run.counts, &run.clients.history);
    println!(
        "{} rounds in {} s: {} failovers, {} after a kill, stop or split; old primaries ran {} calls in splits",
        counts.rounds,
        begun.elapsed().as_secs(),
        counts.failovers,
        counts.unplanned,
        counts.stale_calls
    );
    println!(
        "{} grants: {} met a holder, {} were handed over, {} were lost; idle clients woke {} times after a failover",
        history.grants(),
        history.meetings(),
        history.hand_overs(),
        history.losses(),
        counts.wakings
    );
    // Two holders matter most, also in a run that ended for another reason.
    let verdict =
        history.judge().map_err(Into::into).and(played).and(reported).and_then(|()| check_evidence(&run));
    if verdict.is_err() {
        let folder = logs.keep();
        println!("logs: {}", folder.display());
        run.save_logs(&folder).unwrap_or_else(|error| println!("some are missing: {error}"));
    }
    verdict
}

/// Fails if the run could not have found two holders.
fn check_evidence(run: &Run) -> Outcome {
    let history = &run.clients.history;
    let needed = [
        (run.counts.failovers, "no failover happened"),
        (history.meetings(), "no grant met a holder"),
        (history.hand_overs(), "no lock was handed over"),
    ];
    match needed.iter().find(|(count, _)| *count == 0) {
        Some((_, lack)) => Err(format!("the run has shown nothing: {lack}").into()),
        None => Ok(()),
    }
}
