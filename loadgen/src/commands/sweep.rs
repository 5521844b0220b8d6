//! What `rates` and `contention` share: they measure several locks at several levels by turns, and draw a chart.

use std::fs;
use std::time::{Duration, SystemTime};

use clap::Args;
use loadgen_engine::locks::{Driver, Needs};
use loadgen_engine::plan::Plan;
use loadgen_engine::scenario::{FaultKind, Scenario};
use loadgen_engine::servers::Backend;
use loadgen_engine::system::process::Interrupts;
use loadgen_engine::system::was_interrupted;
use loadgen_record::text::{DOUBT, MAY_BE_OFF};
use loadgen_record::{Error, Exit, Run, check_writable, compact_utc, disturbances};
use loadgen_report::{Axis, Sweep, left_out};

use super::options::{CommonArgs, LoadArgs, LockParser};
use super::suite::distinct;
use crate::commands::series::{in_turn, long_enough, run_all};

/// The length of a run, unless the command line or the scenario sets another.
const DURATION: Duration = Duration::from_secs(8);

#[derive(Debug, Args)]
pub(super) struct SweepArgs {
    /// The locks to compare
    #[arg(long, value_parser = LockParser, value_name = "LOCK", value_delimiter = ',', default_values = ["leasehold", "rslock", "redis-plain"])]
    locks: Vec<Driver>,
    /// Runs of each lock at each point of the chart
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    repeats: u32,
    /// How often to make a run that a busy machine leaves undecided
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=10))]
    attempts: u8,
    #[command(flatten)]
    pub(super) common: CommonArgs,
}

/// Whether the user named a scenario that sets this key. It then wins over the command's default.
pub(super) fn is_stated(load: &LoadArgs, scenario: &Scenario, key: &str) -> bool {
    load.scenario.is_some() && scenario.states(key)
}

/// The length of a run at this rate. A scenario's own length stays, because its faults are timed for it. Any other
/// grows until a p99 has enough samples.
pub(super) fn duration(load: &LoadArgs, scenario: &Scenario, rate_per_s: f64) -> Duration {
    match load.duration {
        None if is_stated(load, scenario, "duration") => scenario.load.duration,
        duration => long_enough(duration.unwrap_or(DURATION), rate_per_s),
    }
}

impl SweepArgs {
    pub(super) fn locks(&self) -> Result<Vec<Driver>, Error> {
        distinct(&self.locks)
    }

    /// Runs the plans of each level, prints the tables, and writes them and the chart under the command's `name`.
    pub(super) fn run(&self, name: &str, axis: Axis, levels: &[Vec<Plan>]) -> Result<Exit, Error> {
        let CommonArgs { seed, servers, out, watch, .. } = &self.common;
        check_writable(out)?;
        let watch = watch.start(servers)?;
        let count = levels.iter().map(Vec::len).sum::<usize>() * self.repeats as usize;
        let length_s = levels.iter().flatten().map(|plan| plan.load.length_ns() as f64 / 1e9).sum::<f64>();
        let minutes = length_s * f64::from(self.repeats) / 60.0;
        watch.tell(format_args!("{count} runs, which take at least {minutes:.1} minutes"));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let mut interrupts = runtime.block_on(async { Interrupts::new() })?;
        // All locks on Redis use the same servers, unless a run leaves one of them dead or in quarantine.
        let is_on_redis = |plan: &Plan| {
            let kills = plan
                .faults
                .iter()
                .any(|fault| matches!(fault.kind, FaultKind::KillEndpoint(_) | FaultKind::StopEndpoint));
            plan.lock.backend == Backend::Redis && plan.lock.needs != Needs::Nothing && !kills
        };
        let first_on_redis = levels.iter().flatten().find(|plan| is_on_redis(plan));
        let redis = first_on_redis.map(|plan| servers.start(plan)).transpose()?;
        let start =
            |plan: &Plan| redis.clone().filter(|_| is_on_redis(plan)).map_or_else(|| servers.start(plan), Ok);
        let folder = out.join(format!("{}-{name}-{seed}", compact_utc(SystemTime::now())));
        fs::create_dir_all(&folder)?;
        let turns =
            (0..self.repeats).flat_map(|turn| levels.iter().flat_map(move |plans| in_turn(plans, turn)));
        let (runs, _, outcome) =
            runtime.block_on(run_all(turns, start, self.attempts.into(), &folder, &watch, &mut interrupts));
        if runs.is_empty() {
            // If the folder holds a part of a run, it stays.
            fs::remove_dir(&folder).unwrap_or_default();
            return outcome.map(|()| Exit::Usage);
        }
        let sweep = Sweep::new(axis, &runs);
        let text = text(&sweep, &runs);
        say!("{text}");
        let chart = folder.join(format!("{name}.svg"));
        fs::write(folder.join(format!("{name}.txt")), &text)?;
        fs::write(&chart, sweep.svg())?;
        log!("results: {}\nchart:   {}", folder.display(), chart.display());
        let gap = sweep.gap().inspect(|gap| log!("{gap}"));
        let interrupted = was_interrupted(outcome)? || runs.iter().any(|run| !run.complete);
        let grants_nothing = |lock: &Driver| runs.iter().all(|run| run.lock != lock.id || run.granted == 0);
        // Loads that are too high are what the chart is for, so they are no failure.
        Ok(if let Some(exit) = Exit::about_safety(&runs) {
            exit
        } else if interrupted || gap.is_some() {
            Exit::Undecided
        } else if self.locks.iter().any(grants_nothing) {
            Exit::Missed
        } else {
            Exit::Fine
        })
    }
}

/// The tables, and what the runs did not have.
fn text(sweep: &Sweep<'_>, runs: &[Run]) -> String {
    let mut parts: Vec<String> = sweep.tables().iter().map(ToString::to_string).collect();
    if parts.iter().any(|table| table.contains(DOUBT)) {
        parts.push(format!(
            "A figure with {DOUBT} {MAY_BE_OFF}: {}.\n",
            disturbances(runs).unwrap_or_default()
        ));
    }
    for note in runs.iter().flat_map(left_out).map(|note| note + "\n") {
        if !parts.contains(&note) {
            parts.push(note);
        }
    }
    parts.join("\n")
}
