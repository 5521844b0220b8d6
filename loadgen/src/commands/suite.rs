//! `loadgen suite`: runs several locks under the same load and faults, and leasehold with mutations.

use std::fs;
use std::io::stdout;
use std::time::SystemTime;

use clap::Args;
use leasehold_test_servers::ServerProgram;
use loadgen_engine::coordinator::{Watch, execute};
use loadgen_engine::locks::{Driver, Mutation};
use loadgen_engine::plan::Plan;
use loadgen_engine::scenario::Scenario;
use loadgen_engine::system::process::Interrupts;
use loadgen_engine::system::was_interrupted;
use loadgen_record::text::Layout;
use loadgen_record::{Error, Exit, Run, compact_utc, is_peer};
use loadgen_report::comparison::{Group, brief, compare, opening};
use loadgen_report::{write_charts, write_comparison};

use super::options::{CommonArgs, LockParser, ServerArgs, SummaryArgs, exit_status, with_default};
use crate::commands::series::{in_turn, run_all};

const DEFAULT_LOCKS: [&str; 6] = ["leasehold", "redis-plain", "setnx", "lease", "rslock", "none"];

/// Pauses that are longer than the TTL, which reveal most mutations.
const PAUSES: &str = r#"
[load]
nodes = 12
rate = 100
keys = 4
hold = "30ms"
ttl = "500ms"
wait = "1s"
warm_up = "200ms"
duration = "5s"
cool_down = "300ms"

[[fault]]
kind = "pause-node"
nodes = "0-9"
every = "1500ms"
length = "900ms"
pick = "spread"
"#;

/// Two endpoints lose their data while a lease is held. This exposes the mutation that skips quarantines.
const LOST_DATA: &str = r#"
[load]
nodes = 12
rate = 20
keys = 8
hold = "700ms"
ttl = "2s"
wait = "1s"
warm_up = "200ms"
duration = "5s"
cool_down = "300ms"

[[fault]]
kind = "kill-endpoint"
endpoints = [1, 2]
data = "discard"
start = "1s"
every = "1200ms"
length = "50ms"
"#;

#[derive(Debug, Args)]
#[command(mut_args = with_default, after_help = concat!("\
Examples:
  loadgen suite --scenario gc-pause                                    six locks, then leasehold with broken rules
  loadgen suite --scenario calm --locks leasehold,rslock --repeats 5   five runs of each of two locks
  loadgen suite --scenario deployment --locks leasehold-no-smoothing,leasehold-no-bucket,leasehold
                                                                       what the limiter of renewals does for you

With --endpoints the locks use those servers. leasehold with broken rules always runs on servers that loadgen starts.

The exit status is the worst of the runs of leasehold and of your programs: 3 if one of them is not safe. The other \
built-in locks may be unsafe or slow. Any lock that grants nothing is status 2. A broken rule that the checker does not \
find is status 4.

", exit_status!()))]
pub(crate) struct SuiteArgs {
    /// Run only these locks [default: leasehold, redis-plain, setnx, lease, rslock, none, and then leasehold with
    /// broken rules]
    #[arg(long, value_parser = LockParser, value_name = "LOCK", value_delimiter = ',')]
    locks: Vec<Driver>,
    /// Runs of each lock. A claim about speed needs five
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100))]
    repeats: u32,
    /// Without --locks: skip leasehold with broken rules, which shows that the checker finds them
    #[arg(long)]
    no_mutations: bool,
    #[command(flatten)]
    common: CommonArgs,
    #[command(flatten)]
    summary: SummaryArgs,
}

pub(super) fn run(args: &SuiteArgs) -> Result<Exit, Error> {
    let CommonArgs { load, seed, servers, out, watch } = &args.common;
    loadgen_record::check_writable(out)?;
    let locks = if args.locks.is_empty() {
        DEFAULT_LOCKS.iter().map(|name| name.parse()).collect::<Result<_, _>>()?
    } else {
        distinct(&args.locks)?
    };
    let scenario = load.scenario(watch)?;
    let plans = locks.iter().map(|lock| load.plan_of(scenario.clone(), servers, *lock, *seed));
    let plans = plans.collect::<Result<Vec<Plan>, _>>()?;
    let watch = watch.start(servers)?;
    let folder = out.join(format!("{}-suite-{}-{seed}", compact_utc(SystemTime::now()), scenario.name));
    fs::create_dir_all(&folder)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut interrupts = runtime.block_on(async { Interrupts::new() })?;
    let turns = (0..args.repeats).flat_map(|turn| in_turn(&plans, turn));
    let start = |plan: &Plan| servers.start(plan);
    let (runs, folders, mut outcome) =
        runtime.block_on(run_all(turns, start, 1, &folder, &watch, &mut interrupts));
    if runs.is_empty() {
        // If the folder holds a part of a run, it stays.
        fs::remove_dir(&folder).unwrap_or_default();
        return outcome.map(|()| Exit::Usage);
    }
    let complete = outcome.is_ok() && runs.iter().all(|run| run.complete);
    let mut mutated = Vec::new();
    if args.locks.is_empty() && !args.no_mutations && !servers.memory && complete && can_start() {
        outcome = runtime.block_on(run_mutations(*seed, &watch, &mut interrupts, &mut mutated));
    }
    let groups = Group::by_lock(&runs);
    let workload = runs.first().map_or_else(String::new, loadgen_report::workload);
    let in_full = |layout: Layout| {
        let (top, first) =
            (layout.lines(opening(&groups)), layout.line(&format!("The first run: {workload}")));
        format!(
            "{top}\n{}\n{first}\n\n{}",
            compare(&groups, layout),
            layout.lines(mutation_summary(&mutated, true))
        )
    };
    let layout = Layout::of(&stdout());
    let in_brief = || brief(&groups, &[], layout) + &layout.lines(mutation_summary(&mutated, false));
    say!("{}", if args.summary.verbose { in_full(layout) } else { in_brief() }.trim_end());
    fs::write(folder.join("suite.txt"), in_full(Layout::File))?;
    let page = folder.join("suite.html");
    write_comparison(&folders, &groups, &page)?;
    log!("results: {}\nreport:  {}", folder.display(), page.display());
    for chart in write_charts(&folders, &groups, &folder)? {
        log!("chart:   {}", chart.display());
    }
    let interrupted = was_interrupted(outcome)?.then_some(Exit::Undecided);
    let missed = mutated.iter().any(|(_, found)| found.is_empty()).then_some(Exit::Undecided);
    let exits = runs.iter().map(exit_of);
    Ok(exits.chain(missed).chain(interrupted).max().unwrap_or(Exit::Fine))
}

/// Each of these locks once. Fails if two programs have the same label, because their runs would be mixed.
pub(super) fn distinct(locks: &[Driver]) -> Result<Vec<Driver>, Error> {
    let mut distinct: Vec<Driver> = Vec::new();
    for lock in locks {
        match distinct.iter().find(|known| *known == lock) {
            None => distinct.push(*lock),
            Some(known) if known.program == lock.program => {}
            Some(_) => {
                return Err(
                    format!("two locks are called {lock}; label each program: LABEL=exec:PROGRAM").into()
                );
            }
        }
    }
    Ok(distinct)
}

/// What a run means for the suite. The locks that are there for comparison may be unsafe or slow, but must have run.
fn exit_of(run: &Run) -> Exit {
    if !is_peer(&run.lock) {
        Exit::of(run)
    } else if !run.complete {
        Exit::Undecided
    } else if run.granted == 0 {
        Exit::Missed
    } else {
        Exit::Fine
    }
}

/// Whether mutations can run. They never use servers given by the user, and containers restart too slowly
/// for their scenarios.
fn can_start() -> bool {
    let can_start = ServerProgram::find().is_ok();
    if !can_start {
        log!("skipping leasehold with broken rules: no redis-server is installed");
    }
    can_start
}

/// Runs leasehold with each mutation. Adds what the checker found to `all`.
async fn run_mutations(
    seed: u64,
    watch: &Watch,
    interrupts: &mut Interrupts,
    all: &mut Vec<(Mutation, Vec<String>)>,
) -> Result<(), Error> {
    let servers = ServerArgs::default();
    for mutation in Mutation::ALL {
        let text = if mutation == Mutation::QuarantineOff { LOST_DATA } else { PAUSES };
        let scenario = Scenario::parse("mutation", "mutation", text)?;
        let plan = Plan::of(scenario, mutation.driver(), seed);
        let servers = servers.start(&plan)?;
        let run = execute(&plan, &servers, None, watch, interrupts).await?.run;
        all.push((mutation, run.safety.unsafe_because()));
        if !run.complete {
            break;
        }
    }
    Ok(())
}

/// Unless it is `verbose`, it lists only the mutations that the checker missed.
fn mutation_summary(mutated: &[(Mutation, Vec<String>)], verbose: bool) -> Vec<String> {
    let found = mutated.iter().filter(|(_, found)| !found.is_empty()).count();
    let head = format!("leasehold with a broken rule: the checker found {found} of {}", mutated.len());
    let lines = mutated.iter().filter(|(_, found)| verbose || found.is_empty()).map(|(mutation, found)| {
        let found = if found.is_empty() { "NOT FOUND".to_owned() } else { found.join("; ") };
        format!("  {:<26} {found}", mutation.name())
    });
    (!mutated.is_empty()).then_some(head).into_iter().chain(lines).collect()
}
