//! `loadgen demo`: answers whether to switch from another lock to leasehold.
//!
//! - `plans`: the load and the faults of each act. `acts`: what each says.
//! - `balance`: what a user gains and pays, as a table and as three sentences.

mod acts;
mod balance;
mod plans;
#[cfg(test)]
mod tests;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Args;
use loadgen_engine::coordinator::Watch;
use loadgen_engine::locks::{Driver, LEASEHOLD};
use loadgen_engine::plan::Plan;
use loadgen_engine::system::process::Interrupts;
use loadgen_engine::system::was_interrupted;
use loadgen_record::text::{Layout, counted, wrapped};
use loadgen_record::{DEMO_PAGE, Error, Exit, Run, demo_folder};
use loadgen_report::comparison::Group;
use loadgen_report::{Demo, Section, conditions, write_demo};

use super::options::{LoadArgs, LockParser, ServerArgs, WatchArgs, with_default};
use crate::commands::series::{run_all, turn_of};
use acts::Act;
use balance::Balance;

/// About what a run takes beyond its load: servers and nodes start, and the last holders finish.
const OVERHEAD_S: f64 = 1.0;

#[derive(Debug, Args)]
#[command(mut_arg("duration", |option| option.help("Length of each run without faults [default: what a p99 needs, 2s to 15s]")))]
#[command(mut_args = with_default, after_help = "\
Examples:
  loadgen demo                                                     built-in loads, in under two minutes
  loadgen demo --rate 200 --keys 1000 --skew hot:10% --hold 30ms   your own load
  loadgen demo --trace access.log.gz --hold 20ms --from 14:05      your own traffic
  loadgen demo --lock 'mine=exec:python3 mine.py'                  your own lock in place of plain Redis

Any option of the load except --duration replaces the built-in loads. An act with faults takes as long as its faults \
need, and repeats a trace that is shorter.

`loadgen compare` on the demo's folder compares the runs with paused holders. The other runs are in its \
folders server-crash, patch-night, paused-waiter and calm.

The exit status is 3 if leasehold was not safe, and 4 if the demo was interrupted.")]
pub(crate) struct DemoArgs {
    /// The lock that you would switch from
    #[arg(long, value_parser = LockParser, default_value = "redis-plain")]
    pub(crate) lock: Driver,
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
    if args.lock == LEASEHOLD {
        return Err(
            "the demo compares leasehold with another lock; give --lock that one, such as rslock".into()
        );
    }
    loadgen_record::check_writable(&args.out)?;
    // A wrong option must not end the demo after its first act.
    let plans = plans::of(args)?;
    let watch = args.watch.start(&ServerArgs::default())?;
    say!("{}", wrapped(&announcement(&plans, args.lock), 0));
    let folder = args.out.join(demo_folder(SystemTime::now(), args.seed));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut interrupts = runtime.block_on(async { Interrupts::new() })?;
    let mut all = Vec::new();
    for (act, plan) in Act::ALL.into_iter().zip(&plans) {
        let Some(played) = runtime.block_on(play(act, plan, args.lock, &folder, &watch, &mut interrupts))?
        else {
            log!("interrupted before the end; what was measured is in\n{}", folder.display());
            return Ok(Exit::Undecided);
        };
        all.push(played);
    }
    let runs = Act::ALL.map(|act| &all[act as usize].runs[..]);
    let balance = Balance::of(args.lock, runs);
    let [patch_night, calm] = [Act::PatchNight, Act::Calm].map(|act| &runs[act as usize][..2]);
    let demo = Demo {
        title: format!("Should we switch from {} to leasehold?", args.lock.title),
        answer: balance.sentences(),
        conditions: conditions(&patch_night[1], calm),
        balance: balance.table(Layout::File),
        notes: balance.notes.clone(),
        sections: all.iter().map(Played::section).collect(),
    };
    let page = folder.join(DEMO_PAGE);
    let conditions: String =
        demo.conditions.iter().map(|(name, text)| wrapped(&format!("{name}: {text}"), 2)).collect();
    let table = balance.table(Layout::Terminal).laid_out(Layout::Terminal);
    say!("{conditions}\n{table}\n{}", wrapped(&demo.notes.join(" "), 0));
    // A full disk must not lose the answer.
    let written = write_demo(&demo, &page).inspect(|()| say!("For a browser:\n{}\n", page.display()));
    say!("{}", demo.answer.iter().map(|sentence| wrapped(sentence, 2)).collect::<String>().trim_end());
    written?;
    let mut ours = runs.into_iter().flatten().filter(|run| run.lock == LEASEHOLD.id);
    Ok(if ours.any(|run| Exit::of(run) == Exit::Unsafe) { Exit::Unsafe } else { Exit::Fine })
}

/// Says what is compared, and how long that takes.
fn announcement(plans: &[Plan], rival: Driver) -> String {
    let runs = Act::ALL.map(|act| 2 * act.turns(rival));
    let run_s = plans.iter().map(|plan| plan.load.length_ns() as f64 / 1e9 + OVERHEAD_S);
    let minutes = run_s.zip(runs).map(|(run_s, runs)| run_s * f64::from(runs)).sum::<f64>() / 60.0;
    let runs = counted(runs.into_iter().map(u64::from).sum(), "run");
    format!("{} against leasehold, in five acts: {runs}, which take about {minutes:.1} minutes.", rival.title)
}

/// Prints the act, and runs both locks by turns. `None` if it was interrupted.
async fn play(
    act: Act,
    plan: &Plan,
    rival: Driver,
    demo: &Path,
    watch: &Watch,
    interrupts: &mut Interrupts,
) -> Result<Option<Played>, Error> {
    let (story, folder) =
        (act.story(plan, rival), act.folder().map_or_else(|| demo.to_owned(), |own| demo.join(own)));
    say!("{}\n{}", act.title(), wrapped(&story, 0));
    fs::create_dir_all(&folder)?;
    let turns: Vec<Plan> =
        (0..act.turns(rival)).flat_map(|turn| turn_of(plan, &[rival, LEASEHOLD], turn)).collect();
    let (count, start) = (turns.len(), |plan: &Plan| ServerArgs::default().start(plan));
    let (runs, folders, outcome) = run_all(turns, start, 1, &folder, watch, interrupts).await;
    was_interrupted(outcome)?;
    watch.tell(format_args!(""));
    let is_complete = runs.len() == count && runs.iter().all(|run| run.complete);
    Ok(is_complete.then_some(Played { act, story, runs, folders }))
}

/// An act that both locks have completed. The first run is that of the other lock, and the second that of leasehold.
struct Played {
    act: Act,
    story: String,
    runs: Vec<Run>,
    folders: Vec<PathBuf>,
}

impl Played {
    fn section(&self) -> Section<'_> {
        Section {
            title: self.act.title(),
            story: self.story.clone(),
            chart: self.act.chart(),
            groups: Group::by_lock(&self.runs),
            folders: &self.folders,
        }
    }
}
