//! Splits the network of real servers with replicas, and judges the leases of their clients.
//!
//! `splits` starts three or six primaries with a replica each, and nine clients. It then plays faults that a seed
//! determines, and judges the clients' leases. It needs Linux and `cc`, but no privileges. All traffic stays on
//! loopback.
//!
//! ```text
//! make splits                                     # 12 faults on each kind of servers, about 4 minutes each
//! make splits SERVERS=cluster ROUNDS=90 SEED=7    # about half an hour
//! make splits SERVERS=sets ROUNDS=16              # two sets and their directory, about ten minutes
//! make splits CLIENTS="this 20041aed"             # released clients among new ones; needs git history
//! cargo test -p leasehold-splits                  # the short form, which is part of `make trials`
//! ```
//!
//! A run prints the line that repeats it. The seed determines the faults, but not how processes interleave, so a
//! failure may need several tries.
//!
//! | exit code | meaning |
//! |---|---|
//! | 0 | passed |
//! | 1 | a promise was broken |
//! | 2 | the run could not be played, or has shown nothing: no failover happened, no grant met a holder, or no lock was handed over |
//!
//! A run that does not pass names a folder with its faults, its leases and the logs of all processes.
//!
//! # What is played
//!
//! | servers | a primary that is silent for 2 s is replaced by |
//! |---|---|
//! | `cluster`, `sets` | the other nodes |
//! | `sentinel` | two of three Sentinels |
//! | `stable` | this program, as a provider would. An address changes only for new connections, and not for clients beside the old primary |
//!
//! `splits --help` lists the faults: planned failovers, kills, stops, restarts, splits, and clients that are cut
//! off or hang. Four clients compete for four names, and two hold leases for up to a minute. Three wait once, and
//! then stay idle across failovers until they are woken. Each is a process of `src/worker.rs`, which uses only the
//! public interface.
//!
//! A fault ends before the next begins, though its quarantine may not. So only one member has two running primaries
//! at a time, as the promise requires, and the checker knows no exception. `--faults split-two` breaks that
//! condition on purpose, and must give two holders.
//!
//! # What is judged
//!
//! * No two leases on one name are valid at once, by their holders' clocks. A later lease has a larger token.
//! * Within a minute after the servers have settled, all three members vote for every active client. A client that
//!   wakes gets every contended name.
//! * One TTL and a second after all work has ended, every name is granted without waiting.
//!
//! # Limits
//!
//! * Each pair of processes has its own proxy, to which a preloaded library leads them
//!   (`testbed/servers/src/network.rs`). A cut holds data back until it heals, as TCP does. Unlike with dropped
//!   packets, `connect` succeeds during a cut, and a reset gets through.
//! * An overloaded machine can cause a second failover during a split, which is beyond the promise. Check the logs
//!   for that if a split gives two holders.
//! * Sets of one, moving slots, changing addresses, access lists and TLS are not played.
//!
//! # Layout
//!
//! * `plan`: draws the rounds. `run`: plays them.
//! * `servers`: the cluster, the Sentinels or the stable addresses. `clients`: the worker processes.
//! * `history`: the checker.
//!
//! `worker.rs` is a program of its own.

mod clients;
mod plan;
mod run;
mod servers;

use std::env;
use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use clap::Parser;
use leasehold_splits::history::Violation;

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
    /// The faults to draw from [default: all that fit the servers, except split-two]
    #[arg(long, value_delimiter = ',')]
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
    if args.faults.is_empty() {
        args.faults = Fault::usual(args.servers.sets());
    }
    let logs = tempfile::Builder::new().prefix("leasehold-splits-").tempdir()?;
    let begun = Instant::now();
    let mut run = Run::start(args.servers, &args.workers, logs.path())?;
    let played = run.play(&plan::draw(seed, &args.faults, args.rounds, args.servers.sets()));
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
