//! `loadgen demo`: shows what paused processes and a hot name cost with Redis's plain lock, and with leasehold.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Args;
use loadgen_engine::coordinator::Watch;
use loadgen_engine::locks::{Driver, LEASEHOLD, REDIS_PLAIN, SETNX};
use loadgen_engine::plan::Plan;
use loadgen_engine::scenario::{Hold, duration};
use loadgen_engine::system::process::Interrupts;
use loadgen_engine::system::was_interrupted;
use loadgen_record::text::{DOUBT, Layout, NOTHING, counted, decimal, length, ms, percent, whole, wrapped};
use loadgen_record::{DEMO_PAGE, Error, Exit, Run, SECOND_ACT, Skew, compact_utc};
use loadgen_report::comparison::Group;
use loadgen_report::table::Table;
use loadgen_report::{Act, doubt_about_times, percentile_cell, write_demo};

use super::options::{LoadArgs, ServerArgs, WatchArgs};
use crate::commands::series::{run_all, turn_of};

/// The amount that each holder books.
const PAYMENT_CENTS: u64 = 50_00;
/// The longest measured part of the second act. A p99 needs seven seconds.
const HOT_NAME_LENGTH: Duration = Duration::from_secs(10);
/// The share of the requests that want the hot name.
const HOT_SHARE: f64 = 0.4;

#[derive(Debug, Args)]
pub(crate) struct DemoArgs {
    /// Length of the measured part for each lock. On the hot name, it is at most 10s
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
    let watch = args.watch.start(&ServerArgs::default())?;
    let folder = args.out.join(format!("{}-demo-{}", compact_utc(SystemTime::now()), args.seed));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut stage = Stage { watch, interrupts: Interrupts::new()?, seed: args.seed };
        let interrupted = || {
            log!("interrupted before the end; what was measured is in\n{}", folder.display());
            Ok(Exit::Undecided)
        };
        let Some(first) = stage.play(&PAUSES, args.duration, &folder).await? else { return interrupted() };
        let (length, below) = (args.duration.min(HOT_NAME_LENGTH), folder.join(SECOND_ACT));
        let Some(second) = stage.play(&HOT_NAME, length, &below).await? else { return interrupted() };
        if let Some(doubt) = doubt_about_times(&Vec::from_iter(&second.runs)) {
            say!("{}", wrapped(&doubt, 0));
        }
        let (pauses, hot_name, page) = (first.act(), second.act(), folder.join(DEMO_PAGE));
        write_demo(&pauses, &hot_name, &page)?;
        say!("{}{}", wrapped(&pauses.conclusion, 0), wrapped(&hot_name.conclusion, 0));
        say!("For a browser:\n{}", page.display());
        // A busy machine affects latencies, but not whether leasehold is safe.
        let is_safe =
            [&first, &second].iter().all(|played| Exit::of(played.run_of(LEASEHOLD)) != Exit::Unsafe);
        Ok(if is_safe { Exit::Fine } else { Exit::Unsafe })
    })
}

/// What an act runs, and what it says.
struct Script {
    title: &'static str,
    /// In the order of the table's columns. They include the baseline and leasehold.
    locks: &'static [Driver],
    load: fn() -> LoadArgs,
    story: fn(&Plan) -> Vec<String>,
    /// The head of the table's first column.
    corner: &'static str,
    rows: &'static [Row],
    conclusion: fn(&Played) -> String,
}

/// A row's name, and its cell for a run.
type Row = (&'static str, fn(&Run) -> String);

const GRANTED: Row =
    ("acquisitions granted", |run| format!("{} of {}", whole(run.granted), whole(run.attempted)));
const DOUBLE: Row = ("double acquisitions", |run| whole(run.safety.exclusion_violations.count));

/// It shows no times: its p99 is that of the pauses.
const PAUSES: Script = Script {
    title: "1. Paused processes",
    locks: &[SETNX, REDIS_PLAIN, LEASEHOLD],
    load: || LoadArgs { scenario: Some("gc-pause".to_owned()), ..LoadArgs::default() },
    story: story_of_pauses,
    corner: "same load and pauses",
    rows: &[
        GRANTED,
        DOUBLE,
        ("late writes refused", |run| whole(run.safety.refused_writes())),
        ("payments booked twice", |run| {
            // A lock with tokens relies on the check, even if chance brought no late write.
            let by_token = if run.safety.token_regressions.is_some() { " (token check)" } else { "" };
            whole(booked_twice(run)) + by_token
        }),
        ("what that cost", |run| money(booked_twice(run) * PAYMENT_CENTS)),
    ],
    conclusion: |played| {
        let [plain, ours] = [REDIS_PLAIN, LEASEHOLD].map(|lock| played.run_of(lock));
        let because = match ours.safety.refused_writes() {
            0 => ". It had no late write this time, which only the ledger's check of tokens would stop"
                .to_owned(),
            late => {
                format!(", because the ledger checked tokens and refused {}", counted(late, "late write"))
            }
        };
        format!(
            "With plain Redis, customers paid {} twice, which cost {}. With leasehold: {}{because}.",
            counted(booked_twice(plain), "payment"),
            money(booked_twice(plain) * PAYMENT_CENTS),
            whole(booked_twice(ours)),
        )
    },
};

const HOT_NAME: Script = Script {
    title: "2. One hot name",
    locks: &[REDIS_PLAIN, LEASEHOLD],
    // With the scenario's own holds of 2 ms, a busy laptop needs as long for a hand-over, and no lock keeps up.
    load: || LoadArgs {
        scenario: Some("hot-key".to_owned()),
        rate: Some(150.0),
        skew: Some(Skew::Hot(HOT_SHARE)),
        hold: Some(Hold::Constant(Duration::from_millis(8))),
        ..LoadArgs::default()
    },
    story: story_of_hot_name,
    corner: "same requests, no faults",
    rows: &[
        GRANTED,
        ("contention: met a holder", |run| {
            percent(run.contention.met_a_holder.as_ref().and_then(|met| met.rate))
        }),
        ("retries per grant", retries),
        ("p50 of an acquisition, in ms", |run| percentile_cell(run, 0.5)),
        ("p99 of an acquisition, in ms", |run| percentile_cell(run, 0.99)),
        ("p99 of a perfect queue, in ms", |run| {
            ms(run.latency_us.perfect_queue.as_ref().and_then(|queue| queue.p99))
        }),
        DOUBLE,
    ],
    conclusion: |played| {
        let [plain, ours] = [REDIS_PLAIN, LEASEHOLD].map(|lock| {
            let run = played.run_of(lock);
            let doubt = if run.may_be_off_at(0.99) { DOUBT.to_string() } else { String::new() };
            let p99 = run.acquire_us(0.99).filter(|us| us.is_finite());
            let p99 = p99.map(|us| format!(", and a p99 of {} ms{doubt}", ms(Some(us))));
            format!("{} retries per grant{}", retries(run), p99.unwrap_or_default())
        });
        format!("On a hot name, plain Redis had {plain}. leasehold had {ours}.")
    },
};

/// What the acts share.
struct Stage {
    watch: Watch,
    interrupts: Interrupts,
    seed: u64,
}

impl Stage {
    /// Runs its locks, and prints the act. `None` if it was interrupted.
    async fn play(
        &mut self,
        script: &'static Script,
        length: Duration,
        folder: &Path,
    ) -> Result<Option<Played>, Error> {
        let (load, servers) = (LoadArgs { duration: Some(length), ..(script.load)() }, ServerArgs::default());
        let plan = load.plan_of(load.scenario(&WatchArgs::default())?, &servers, LEASEHOLD, self.seed)?;
        let story = (script.story)(&plan);
        say!("{}\n", script.title);
        story.iter().for_each(|paragraph| say!("{}", wrapped(paragraph, 0)));
        fs::create_dir_all(folder)?;
        let (turn, start) = (turn_of(&plan, script.locks, 0), |plan: &Plan| servers.start(plan));
        let (runs, folders, outcome) =
            run_all(turn, start, 1, folder, &self.watch, &mut self.interrupts).await;
        was_interrupted(outcome)?;
        let is_complete = runs.len() == script.locks.len() && runs.iter().all(|run| run.complete);
        let played = is_complete.then_some(Played { script, story, runs, folders });
        Ok(played.inspect(|played| say!("\n{}", played.table().laid_out(Layout::Terminal))))
    }
}

/// An act that all its locks have completed.
struct Played {
    script: &'static Script,
    story: Vec<String>,
    /// One for each of its locks, in their order.
    runs: Vec<Run>,
    folders: Vec<PathBuf>,
}

impl Played {
    fn run_of(&self, lock: Driver) -> &Run {
        &self.runs[self.script.locks.iter().take_while(|other| **other != lock).count()]
    }

    fn table(&self) -> Table {
        let titles = self.script.locks.iter().map(|lock| lock.title);
        let mut table = Table::new([self.script.corner].into_iter().chain(titles));
        for (name, cell) in self.script.rows {
            table.row([(*name).to_owned()].into_iter().chain(self.runs.iter().map(cell)));
        }
        table
    }

    fn act(&self) -> Act<'_> {
        Act {
            title: self.script.title,
            story: self.story.clone(),
            table: self.table(),
            conclusion: (self.script.conclusion)(self),
            groups: Group::by_lock(&self.runs),
            folders: &self.folders,
        }
    }
}

fn story_of_pauses(plan: &Plan) -> Vec<String> {
    let pause_ns = plan.planned_for_all().first().map_or(0, |pause| pause.end_ns - pause.start_ns);
    let load = format!(
        "{} nodes want leases on {} accounts, {} times a second. {} of them are paused again and again for {}, longer \
         than their lease of {}, as by a garbage collector. Each holder books one payment of {} on its account.",
        plan.load.nodes,
        plan.load.keys,
        plan.load.rate_per_s,
        plan.paused_nodes().len(),
        shown(Duration::from_nanos(pause_ns)),
        shown(plan.load.ttl),
        money(PAYMENT_CENTS),
    );
    let locks = "Plain Redis is the lock of Redis's documentation: SET NX PX, and a release that compares the owner. \
        Many services release with a bare DEL instead.";
    let ledger = "The ledger refuses a fencing token that is smaller than one it has seen. Only leasehold gives tokens. \
        Without that check in the ledger no lock is enough: a paused process books when it wakes.";
    vec![load, locks.to_owned(), ledger.to_owned()]
}

fn story_of_hot_name(plan: &Plan) -> Vec<String> {
    vec![format!(
        "{} nodes want {} leases a second, {:.0} % of them on one account, and hold each for {}. Plain Redis asks one \
         server again every {} on average. leasehold waits in a queue on three. A perfect queue hands over in no time, \
         so its p99 is what the load alone causes.",
        plan.load.nodes,
        plan.load.rate_per_s,
        HOT_SHARE * 100.0,
        shown(plan.load.hold.mean()),
        shown(plan.poll),
    )]
}

fn retries(run: &Run) -> String {
    run.contention.retries_per_grant.map_or_else(|| NOTHING.to_owned(), decimal)
}

fn booked_twice(run: &Run) -> u64 {
    run.safety.done_twice.as_ref().map_or(0, |twice| twice.count)
}

fn money(cents: u64) -> String {
    format!("{}.{:02}", whole(cents / 100), cents % 100)
}

fn shown(time: Duration) -> String {
    length(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}
