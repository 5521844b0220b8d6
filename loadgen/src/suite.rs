//! `loadgen suite`: runs several locks under the same load and faults, and leasehold with mutations.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use leasehold_test_servers::ServerProgram;

use crate::cli::{CommonArgs, ServerArgs, SuiteArgs};
use crate::plan::{LockKind, LockMutation, Plan};
use crate::process::Interrupts;
use crate::report::comparison::{Group, compare};
use crate::report::{self, Exit, Run, compact_utc, save_run, write_comparison};
use crate::run::execute;
use crate::run::progress::Watch;
use crate::run::settings;
use crate::scenario::Scenario;
use crate::servers::Servers;
use crate::{Error, was_interrupted};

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
nodes = "0-3"
every = "1500ms"
length = "900ms"
pick = "spread"
"#;

/// Two endpoints lose their data while a lease is held, which reveals the mutation without a quarantine.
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

pub(crate) fn run(args: &SuiteArgs) -> Result<Exit, Error> {
    let CommonArgs { load, seed, servers, out, watch } = &args.common;
    report::check_writable(out)?;
    let mut locks = args.locks.clone();
    locks.dedup();
    let mut plan = None;
    for &lock in &locks {
        plan = Some(settings::plan(load, servers, lock, *seed)?);
    }
    let Some(plan) = plan else { return Ok(Exit::Usage) };
    let watch = Watch::new(watch)?;
    settings::tell_ignored(servers, &watch);
    let folder = out.join(format!("{}-suite-{}-{seed}", compact_utc(SystemTime::now()), plan.scenario));
    fs::create_dir_all(&folder)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut interrupts = runtime.block_on(async { Interrupts::new() })?;
    let turns = (0..args.repeats).flat_map(|turn| turn_of(&plan, &locks, turn));
    let start = |lock| Servers::start(lock, servers);
    let (runs, folders, mut outcome) =
        runtime.block_on(run_all(turns, start, 1, &folder, &watch, &mut interrupts));
    if runs.is_empty() {
        // If the folder holds a part of a run, it stays.
        fs::remove_dir(&folder).unwrap_or_default();
        return outcome.map(|()| Exit::Usage);
    }
    let complete = outcome.is_ok() && runs.iter().all(|run| run.complete);
    let mut mutated = Vec::new();
    if !args.no_mutations && !servers.memory && complete && can_start(servers) {
        outcome = runtime.block_on(run_mutations(*seed, &watch, &mut interrupts, &mut mutated));
    }
    let groups = Group::by_lock(&runs);
    let workload = runs.first().map_or_else(String::new, report::workload);
    let text = format!("{}\nThe first run: {workload}\n\n{}", compare(&groups), mutation_summary(&mutated));
    println!("{text}");
    fs::write(folder.join("suite.txt"), &text)?;
    let page = folder.join("suite.html");
    write_comparison(&folders, &groups, None, &page)?;
    eprintln!("results: {}\nreport:  {}", folder.display(), page.display());
    let interrupted = was_interrupted(outcome)?.then_some(Exit::Invalid);
    let ours = runs.iter().filter(|run| run.lock == LockKind::Quorum.to_string()).map(Exit::of);
    let missed = mutated.iter().any(|(_, found)| found.is_empty()).then_some(Exit::Invalid);
    Ok(ours.chain(missed).chain(interrupted).max().unwrap_or(Exit::Fine))
}

/// Whether mutations can run. They never use servers given by the user, so this program must be able to start
/// its own.
fn can_start(servers: &ServerArgs) -> bool {
    let can_start = servers.endpoints.is_empty() || ServerProgram::find().is_ok();
    if !can_start {
        eprintln!(
            "skipping leasehold with broken rules: loadgen must start its servers, and no redis-server is installed"
        );
    }
    can_start
}

/// One run of each lock. Each turn begins with a different lock, so that none always has the quieter machine.
pub(crate) fn turn_of(plan: &Plan, locks: &[LockKind], turn: u32) -> Vec<Plan> {
    let seed = plan.seed + u64::from(turn);
    let locks = locks.iter().cycle().skip(turn as usize % locks.len().max(1)).take(locks.len());
    locks.map(|&lock| Plan { lock, seed, ..plan.clone() }).collect()
}

/// Runs all plans, one after another, on the servers that `start` returns. Repeats invalid runs, up to this number of
/// attempts. Returns the finished runs and their folders, also after an error.
pub(crate) async fn run_all(
    plans: impl IntoIterator<Item = Plan>,
    start: impl Fn(LockKind) -> Result<Servers, Error>,
    attempts: usize,
    folder: &Path,
    watch: &Watch,
    interrupts: &mut Interrupts,
) -> (Vec<Run>, Vec<PathBuf>, Result<(), Error>) {
    let (mut runs, mut folders) = (Vec::new(), Vec::new());
    let outcome = async {
        for plan in plans {
            for attempt in 1..=attempts {
                let mut record = execute(&plan, &start(plan.lock)?, None, watch, interrupts).await?;
                folders.push(save_run(&mut record, folder)?);
                let (valid, complete) = (record.run.valid, record.run.complete);
                runs.push(record.run);
                if !complete {
                    return Ok(());
                }
                if valid || attempt == attempts {
                    break;
                }
                watch.tell(format_args!(
                    "the machine was too busy for that run; attempt {} of {attempts}",
                    attempt + 1
                ));
            }
        }
        Ok(())
    };
    let outcome = outcome.await;
    (runs, folders, outcome)
}

/// Runs leasehold with each mutation. Adds what the checker found to `all`.
async fn run_mutations(
    seed: u64,
    watch: &Watch,
    interrupts: &mut Interrupts,
    all: &mut Vec<(LockMutation, Vec<String>)>,
) -> Result<(), Error> {
    let servers = ServerArgs { endpoints: Vec::new(), memory: false };
    for mutation in LockMutation::ALL {
        let text = if mutation == LockMutation::QuarantineOff { LOST_DATA } else { PAUSES };
        let scenario = Scenario::parse("mutation", "mutation", text)?;
        let plan = Plan::of(scenario, LockKind::Mutated(mutation), seed);
        let servers = Servers::start(plan.lock, &servers)?;
        let run = execute(&plan, &servers, None, watch, interrupts).await?.run;
        all.push((mutation, run.safety.unsafe_because()));
        if !run.complete {
            break;
        }
    }
    Ok(())
}

fn mutation_summary(mutated: &[(LockMutation, Vec<String>)]) -> String {
    if mutated.is_empty() {
        return String::new();
    }
    let found = mutated.iter().filter(|(_, found)| !found.is_empty()).count();
    let mut text = format!("leasehold with a broken rule: the checker found {found} of {}\n", mutated.len());
    for (mutation, found) in mutated {
        let found = if found.is_empty() { "NOT FOUND".to_owned() } else { found.join("; ") };
        writeln!(text, "  {:<26} {found}", mutation.name()).unwrap_or_default();
    }
    text
}
