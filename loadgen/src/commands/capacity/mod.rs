//! `loadgen capacity`: finds the highest rate that a lock sustains.
//!
//! - `search`: what the runs say about each rate, and which rate comes next. `answer`: the result, in words.
//! - `turns`: the search for several locks, with `--locks`.
//!
//! The search begins at `--rate`, at the scenario's rate, or at 250 a second. A run measures 10 s, unless
//! `--duration` or the scenario says otherwise. A p99 needs 1,000 grants, so runs at low rates take longer, up to
//! two minutes.
//!
//! | the answer says | meaning | status |
//! |---|---|---|
//! | sustains N | N passed, and a rate at most 5 % higher missed. | 0 |
//! | sustains at least N | N passed, and the next rate is undecided. A miss on a busy machine limits nothing. | 0 |
//! | sustains none of these rates | Even a 32nd of the first rate missed. | 0 |
//! | undecided | No rate passed, but the machine may be the cause. | 4 |
//! | without that bound, grants at least N | A higher rate was granted in full, with the p99 that follows. | |
//!
//! The names, a server or this machine count as full from 70 % of the time on.

mod answer;
mod search;
#[cfg(test)]
mod tests;
mod turns;

use std::fs;
use std::io::stdout;
use std::path::Path;
use std::time::{Duration, SystemTime};

use clap::Args;
use loadgen_engine::coordinator::{Watch, execute};
use loadgen_engine::locks::Driver;
use loadgen_engine::plan::Plan;
use loadgen_engine::scenario::{Profile, duration};
use loadgen_engine::system::process::Interrupts;
use loadgen_engine::system::was_interrupted;
use loadgen_record::text::Layout;
use loadgen_record::{Error, Exit, Run, compact_utc};
use loadgen_report::{Axis, Sweep, save_run};

use super::options::{CommonArgs, LockParser, OWN_RATES, exit_status};
use super::suite::distinct;
use super::sweep::is_stated;
use crate::commands::series::long_enough;
use search::{Outcome, Search};
use turns::Turns;

const RATE_FIRST: f64 = 250.0;
/// The length of one run, unless the command line or the scenario sets it.
const DURATION: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
#[command(after_help = concat!("\
Examples:
  loadgen capacity --scenario peak-load --max-p99 12ms
  loadgen capacity --lock rslock --skew hot:0.9 --rate 100
  loadgen capacity --locks leasehold,rslock,redis-plain --keys 100000 --rate 4000

The search overloads the servers on purpose, so give --endpoints only spare ones. Rates that are too high are no \
error.

'Sustains N' means that the rate N passed, and a rate at most 5 % higher failed. 'At least N' means that N \
passed, and the search could not find the limit so precisely. A rate passes if two of three runs at it \
pass. capacity.svg draws p99 against the rate.

", exit_status!()))]
pub(crate) struct CapacityArgs {
    /// The lock to drive
    #[arg(long, value_parser = LockParser, default_value = "leasehold")]
    pub(crate) lock: Driver,
    /// Several locks instead, by turns, so that a change in the host's speed meets all alike. Each takes about 20 runs
    #[arg(long, value_parser = LockParser, value_name = "LOCK", value_delimiter = ',', conflicts_with = "lock", hide_possible_values = true)]
    locks: Vec<Driver>,
    /// The 99th percentile of acquisitions must not be over this
    #[arg(long, value_name = "TIME", default_value = "12ms", value_parser = duration)]
    pub(crate) max_p99: Duration,
    #[command(flatten)]
    pub(crate) common: CommonArgs,
}

pub(crate) fn run(args: &CapacityArgs) -> Result<Exit, Error> {
    let CommonArgs { load, seed, servers, out, watch } = &args.common;
    loadgen_record::check_writable(out)?;
    let mut scenario = load.scenario(watch)?;
    if matches!(scenario.load.profile, Profile::Stages(_)) {
        return Err(OWN_RATES.into());
    }
    // The search begins with loads that are too light to show safety.
    scenario.speed_only = true;
    if !is_stated(load, &scenario, "rate") {
        scenario.load.rate_per_s = RATE_FIRST;
    }
    // A scenario's own length stays, because its faults are timed for it.
    let length = (load.duration.is_some() || !is_stated(load, &scenario, "duration"))
        .then(|| load.duration.unwrap_or(DURATION));
    let locks = if args.locks.is_empty() { vec![args.lock] } else { distinct(&args.locks)? };
    let plans = locks.iter().map(|lock| load.plan_of(scenario.clone(), servers, *lock, *seed));
    let plans = plans.collect::<Result<Vec<Plan>, _>>()?;
    let name = if args.locks.is_empty() { args.lock.to_string() } else { "turns".to_owned() };
    let folder = out.join(format!("{}-capacity-{name}-{seed}", compact_utc(SystemTime::now())));
    fs::create_dir_all(&folder)?;
    let watch = watch.start(servers)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut runs = Vec::new();
    let outcome = runtime.block_on(measure(args, &plans, length, &folder, &watch, &mut runs));
    if runs.is_empty() {
        // If the folder holds a part of a run, it stays.
        fs::remove_dir(&folder).unwrap_or_default();
        return outcome.map(|()| Exit::Usage);
    }
    let (layouts, sweep) = ([Layout::of(&stdout()), Layout::File], Sweep::new(Axis::Rate, &runs));
    let ([shown, saved], svg, has_answer) = if args.locks.is_empty() {
        let search = Search::of(&runs);
        (
            layouts.map(|layout| answer::text(&search, layout)),
            sweep.svg_under(&answer::capacity(&search)),
            search.has_answer(),
        )
    } else {
        let turns = Turns::of(&runs, locks.len());
        (layouts.map(|layout| turns.text(layout)), sweep.svg(), turns.has_answer())
    };
    say!("{shown}");
    let chart = folder.join("capacity.svg");
    fs::write(folder.join("capacity.txt"), saved)?;
    fs::write(&chart, svg)?;
    log!("results: {}\nchart:   {}", folder.display(), chart.display());
    // The search is expected to find rates that are too high, so they are not an error.
    let is_undecided = was_interrupted(outcome)? || !has_answer;
    Ok(Exit::about_safety(&runs).unwrap_or(if is_undecided { Exit::Undecided } else { Exit::Fine }))
}

/// Runs last `length`, or longer if a p99 needs it. Without one, they keep the plan's.
async fn measure(
    args: &CapacityArgs,
    plans: &[Plan],
    length: Option<Duration>,
    folder: &Path,
    watch: &Watch,
    runs: &mut Vec<Run>,
) -> Result<(), Error> {
    let mut interrupts = Interrupts::new()?;
    let (mut next, mut repeat) =
        (plans.iter().map(|plan| plan.load.rate_per_s).enumerate().collect::<Vec<_>>(), 0);
    while !next.is_empty() {
        for (lock, rate_per_s) in next {
            let mut plan = plans[lock].clone();
            plan.seed = plan.seed.wrapping_add(repeat as u64);
            plan.load.rate_per_s = rate_per_s;
            plan.load.duration = length.map_or(plan.load.duration, |length| long_enough(length, rate_per_s));
            let servers = args.common.servers.start(&plan)?;
            let mut record = execute(&plan, &servers, Some(args.max_p99), watch, &mut interrupts).await?;
            save_run(&mut record, folder)?;
            watch.tell(format_args!("{rate_per_s}/s: {}\n", answer::of_run(&record.run)));
            let outcome = Outcome::of(&record.run);
            runs.push(record.run);
            if matches!(outcome, Outcome::Interrupted | Outcome::TooFew) {
                return Ok(());
            }
        }
        (next, repeat) = if args.locks.is_empty() {
            let rate_per_s = Search::of(runs).next_rate();
            let repeats = runs.iter().filter(|run| Some(run.parameters.rate_per_s) == rate_per_s);
            (rate_per_s.into_iter().enumerate().collect(), repeats.count())
        } else {
            (Turns::of(runs, plans.len()).next_turn(), repeat + 1)
        };
    }
    Ok(())
}
