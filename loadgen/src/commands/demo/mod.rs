//! `loadgen demo`: compares Redis's plain lock with leasehold, in one act for each reason to choose leasehold.
//!
//! - `acts`: the load of each act, and what it says. `own`: the acts for a user's own load.
//! - `balance`: the last table, with what a user gains and pays.

mod acts;
mod balance;
mod own;
#[cfg(test)]
mod tests;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Args;
use loadgen_engine::coordinator::Watch;
use loadgen_engine::locks::{Driver, LEASEHOLD, REDIS_PLAIN};
use loadgen_engine::plan::Plan;
use loadgen_engine::system::process::Interrupts;
use loadgen_engine::system::was_interrupted;
use loadgen_record::text::{Layout, wrapped};
use loadgen_record::{DEMO_PAGE, Error, Exit, Run, demo_folder};
use loadgen_report::comparison::Group;
use loadgen_report::{Act, Demo, brief_load, debug_build, doubt_about_times, write_demo};

use super::options::{LoadArgs, ServerArgs, WatchArgs, with_default};
use crate::commands::series::{run_all, turn_of};
use acts::Script;
use balance::{OTHER_WAYS, balance};

/// The locks of every act, in the order of the tables' columns.
const LOCKS: [Driver; 2] = [REDIS_PLAIN, LEASEHOLD];

/// The runs of an act, one for each of [`LOCKS`].
type Runs = [Run; 2];

/// The length of a run's measured part, unless the user or the load sets it.
const DURATION: Duration = Duration::from_secs(12);

#[derive(Debug, Args)]
#[command(mut_arg("duration", |option| option.help("Length of each run's measured part [default: 12s]")))]
#[command(mut_args = with_default, after_help = "\
Examples:
  loadgen demo                                                     three built-in loads, in 80 s
  loadgen demo --rate 200 --keys 1000 --skew hot:10% --hold 30ms   your own load
  loadgen demo --trace access.log.gz --hold 20ms --duration 30s    your own traffic

Any option of the load except --duration replaces the built-in loads. Your load then runs six times: on plain Redis and \
on leasehold, with a lost server, with paused holders, and calm. Without --duration, a trace runs to its end, and other \
loads run for longer than 12 s where a pause or a p99 needs it.

Of the built-in loads, the lost server takes two thirds of --duration, or at least 20s on Docker. The busy name takes at \
most 10s.

`loadgen compare` on the demo's folder compares the runs with paused holders. The other runs are in its \
folders server-crash, and hot-name or calm.

The exit status is 3 if leasehold was not safe, and 4 if the demo was interrupted.")]
pub(crate) struct DemoArgs {
    /// Seed of all random choices
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(crate) seed: u64,
    /// Folder for results; each demo gets a folder in it
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub(crate) out: PathBuf,
    #[command(flatten)]
    pub(crate) watch: WatchArgs,
    #[command(flatten)]
    pub(crate) load: LoadArgs,
}

pub(crate) fn run(args: &DemoArgs) -> Result<Exit, Error> {
    loadgen_record::check_writable(&args.out)?;
    // A wrong --duration must not end the demo after its first act.
    let is_own = LoadArgs { duration: None, ..args.load.clone() } != LoadArgs::default();
    let (scripts, plans) =
        if is_own { (&own::ACTS, own::plans(args)?) } else { (&acts::ACTS, built_in_plans(args)?) };
    let watch = args.watch.start(&ServerArgs::default())?;
    if is_own {
        let length_s =
            plans.iter().map(|plan| plan.load.length_ns() as f64 / 1e9).sum::<f64>() * LOCKS.len() as f64;
        watch.tell(format_args!(
            "6 runs, which take at least {:.1} minutes; --duration shortens them",
            length_s / 60.0
        ));
    }
    let folder = args.out.join(demo_folder(SystemTime::now(), args.seed));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut interrupts = runtime.block_on(async { Interrupts::new() })?;
    let mut all = Vec::new();
    for (script, plan) in scripts.iter().zip(&plans) {
        let Some(played) = runtime.block_on(play(script, plan, &folder, &watch, &mut interrupts))? else {
            log!("interrupted before the end; what was measured is in\n{}", folder.display());
            return Ok(Exit::Undecided);
        };
        all.push(played);
    }
    let [crash, pauses, calm] = [0, 1, 2].map(|at| &all[at].runs);
    let own_notes =
        is_own.then(|| [own::notes(crash, pauses, calm), Vec::from_iter(debug_build(&calm[0]))].concat());
    let demo = Demo {
        load: is_own.then(|| format!("load: {}", brief_load(&calm[0]))),
        balance: balance(crash, pauses, calm, is_own),
        notes: own_notes.into_iter().flatten().chain(doubt_about_times(&Vec::from_iter(calm))).collect(),
        other_ways: &OTHER_WAYS,
        acts: all.iter().map(Played::act).collect(),
    };
    let load = demo.load.as_deref().map(|load| wrapped(load, 2)).unwrap_or_default();
    let notes = demo.notes.iter().cloned().chain([OTHER_WAYS.join(" ")]).map(|note| wrapped(&note, 0));
    say!("{load}{}{}", demo.balance.laid_out(Layout::Terminal), notes.collect::<String>());
    let page = folder.join(DEMO_PAGE);
    write_demo(&demo, &page)?;
    say!("For a browser:\n{}", page.display());
    // A busy machine affects latencies, but not whether leasehold is safe.
    let is_safe = all.iter().all(|Played { runs: [_, ours], .. }| Exit::of(ours) != Exit::Unsafe);
    Ok(if is_safe { Exit::Fine } else { Exit::Unsafe })
}

fn built_in_plans(args: &DemoArgs) -> Result<Vec<Plan>, Error> {
    let plan = |load: &LoadArgs| {
        load.plan_of(load.scenario(&WatchArgs::default())?, &ServerArgs::default(), LEASEHOLD, args.seed)
    };
    acts::loads(args.load.duration.unwrap_or(DURATION)).iter().map(plan).collect()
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
    say!("\n{}{}", script.table(&runs).laid_out(Layout::Terminal), wrapped(&(script.conclusion)(&runs), 0));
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
            conclusion: (self.script.conclusion)(&self.runs),
            chart: self.script.chart,
            groups: Group::by_lock(&self.runs),
            folders: &self.folders,
        }
    }
}
