//! `loadgen demo`: compares Redis's plain lock with leasehold, in one act for each reason to choose leasehold.
//!
//! - `acts`: the load of each act, and what it says. `balance`: the last table, with what a user gains and pays.

mod acts;
mod balance;
#[cfg(test)]
mod tests;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Args;
use loadgen_engine::coordinator::Watch;
use loadgen_engine::locks::{Driver, LEASEHOLD, REDIS_PLAIN};
use loadgen_engine::plan::Plan;
use loadgen_engine::scenario::duration;
use loadgen_engine::system::process::Interrupts;
use loadgen_engine::system::was_interrupted;
use loadgen_record::text::{Layout, wrapped};
use loadgen_record::{DEMO_PAGE, Error, Exit, Run, demo_folder};
use loadgen_report::comparison::Group;
use loadgen_report::{Act, Demo, doubt_about_times, write_demo};

use super::options::{ServerArgs, WatchArgs};
use crate::commands::series::{run_all, turn_of};
use acts::{ACTS, Script};
use balance::{OTHER_WAYS, balance};

/// The locks of every act, in the order of the tables' columns.
const LOCKS: [Driver; 2] = [REDIS_PLAIN, LEASEHOLD];

/// The runs of an act, one for each of [`LOCKS`].
type Runs = [Run; 2];

#[derive(Debug, Args)]
pub(crate) struct DemoArgs {
    /// Length of the measured part for each lock. The lost server takes two thirds of it, or at least 20s on Docker.
    /// The busy name takes at most 10s
    #[arg(long, value_name = "TIME", default_value = "12s", value_parser = duration)]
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

pub(crate) fn run(args: &DemoArgs) -> Result<Exit, Error> {
    loadgen_record::check_writable(&args.out)?;
    // A wrong --duration must not end the demo after its first act.
    let plans = ACTS.iter().map(|script| plan_of(script, args)).collect::<Result<Vec<Plan>, _>>()?;
    let watch = args.watch.start(&ServerArgs::default())?;
    let folder = args.out.join(demo_folder(SystemTime::now(), args.seed));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut interrupts = runtime.block_on(async { Interrupts::new() })?;
    let mut all = Vec::new();
    for (script, plan) in ACTS.iter().zip(&plans) {
        let Some(played) = runtime.block_on(play(script, plan, &folder, &watch, &mut interrupts))? else {
            log!("interrupted before the end; what was measured is in\n{}", folder.display());
            return Ok(Exit::Undecided);
        };
        all.push(played);
    }
    let [crash, pauses, busy] = [0, 1, 2].map(|at| &all[at].runs);
    let demo = Demo {
        balance: balance(crash, pauses, busy),
        doubt: doubt_about_times(&Vec::from_iter(busy)),
        other_ways: &OTHER_WAYS,
        acts: all.iter().map(Played::act).collect(),
    };
    let notes = demo.doubt.iter().cloned().chain([OTHER_WAYS.join(" ")]).map(|note| wrapped(&note, 0));
    say!("{}{}", demo.balance.laid_out(Layout::Terminal), notes.collect::<String>());
    let page = folder.join(DEMO_PAGE);
    write_demo(&demo, &page)?;
    say!("For a browser:\n{}", page.display());
    // A busy machine affects latencies, but not whether leasehold is safe.
    let is_safe = all.iter().all(|Played { runs: [_, ours], .. }| Exit::of(ours) != Exit::Unsafe);
    Ok(if is_safe { Exit::Fine } else { Exit::Unsafe })
}

fn plan_of(script: &Script, args: &DemoArgs) -> Result<Plan, Error> {
    let load = (script.load)(args.duration);
    load.plan_of(load.scenario(&WatchArgs::default())?, &ServerArgs::default(), LEASEHOLD, args.seed)
}

/// Runs both locks, and prints the act. `None` if it was interrupted.
async fn play(
    script: &'static Script,
    plan: &Plan,
    demo: &Path,
    watch: &Watch,
    interrupts: &mut Interrupts,
) -> Result<Option<Played>, Error> {
    let (story, folder) =
        ((script.story)(plan), script.folder.map_or_else(|| demo.to_owned(), |own| demo.join(own)));
    say!("{}\n", script.title);
    story.iter().for_each(|paragraph| say!("{}", wrapped(paragraph, 0)));
    fs::create_dir_all(&folder)?;
    let (turn, start) = (turn_of(plan, &LOCKS, 0), |plan: &Plan| ServerArgs::default().start(plan));
    let (runs, folders, outcome) = run_all(turn, start, 1, &folder, watch, interrupts).await;
    was_interrupted(outcome)?;
    let Some(runs) = Runs::try_from(runs).ok().filter(|runs| runs.iter().all(|run| run.complete)) else {
        return Ok(None);
    };
    say!("\n{}{}", script.table(&runs).laid_out(Layout::Terminal), wrapped(&script.conclusion(&runs), 0));
    Ok(Some(Played { script, story, runs, folders }))
}

/// An act that both locks have completed.
struct Played {
    script: &'static Script,
    story: Vec<String>,
    runs: Runs,
    folders: Vec<PathBuf>,
}

impl Played {
    fn act(&self) -> Act<'_> {
        Act {
            title: self.script.title,
            story: self.story.clone(),
            table: self.script.table(&self.runs),
            conclusion: self.script.conclusion(&self.runs),
            chart: self.script.chart,
            groups: Group::by_lock(&self.runs),
            folders: &self.folders,
        }
    }
}
