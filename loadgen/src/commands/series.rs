//! Several runs, one after another.

use std::path::{Path, PathBuf};
use std::time::Duration;

use loadgen_engine::coordinator::{Watch, execute};
use loadgen_engine::locks::Driver;
use loadgen_engine::plan::Plan;
use loadgen_engine::servers::Servers;
use loadgen_engine::system::process::Interrupts;
use loadgen_record::{Error, Run, SAMPLES_FOR_P99};
use loadgen_report::save_run;

/// The longest that a run becomes for a 99th percentile.
const LENGTHENED_MAX: Duration = Duration::from_secs(120);

/// One run of each lock under this plan.
pub(crate) fn turn_of(plan: &Plan, locks: &[Driver], turn: u32) -> Vec<Plan> {
    in_turn(&locks.iter().map(|&lock| Plan { lock, ..plan.clone() }).collect::<Vec<_>>(), turn)
}

/// These plans with the seed of a turn. Each turn begins with a different plan, so that none always has the quieter
/// machine.
pub(crate) fn in_turn(plans: &[Plan], turn: u32) -> Vec<Plan> {
    let plans = plans.iter().cycle().skip(turn as usize % plans.len().max(1)).take(plans.len());
    plans.map(|plan| Plan { seed: plan.seed.wrapping_add(turn.into()), ..plan.clone() }).collect()
}

/// Runs all plans, one after another, on the servers that `start` returns. Repeats undecided runs, up to this number of
/// attempts. Returns the finished runs and their folders, also after an error.
pub(crate) async fn run_all(
    plans: impl IntoIterator<Item = Plan>,
    start: impl Fn(&Plan) -> Result<Servers, Error>,
    attempts: usize,
    folder: &Path,
    watch: &Watch,
    interrupts: &mut Interrupts,
) -> (Vec<Run>, Vec<PathBuf>, Result<(), Error>) {
    let (mut runs, mut folders) = (Vec::new(), Vec::new());
    let outcome = async {
        for plan in plans {
            for attempt in 1..=attempts {
                let mut record = execute(&plan, &start(&plan)?, None, watch, interrupts).await?;
                folders.push(save_run(&mut record, folder)?);
                let (is_decided, complete) = (!record.run.is_undecided(), record.run.complete);
                runs.push(record.run);
                if !complete {
                    return Ok(());
                }
                if is_decided || attempt == attempts {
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

/// The length of a run at this rate: `duration`, or longer if a 99th percentile needs it.
pub(crate) fn long_enough(duration: Duration, rate_per_s: f64) -> Duration {
    let enough = Duration::try_from_secs_f64((SAMPLES_FOR_P99 / rate_per_s).ceil()).unwrap_or(Duration::MAX);
    duration.max(enough.min(LENGTHENED_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_long_enough_for_a_p99() {
        let seconds =
            |duration_s, rate_per_s| long_enough(Duration::from_secs(duration_s), rate_per_s).as_secs();
        assert_eq!(seconds(10, 250.0), 10);
        assert_eq!(seconds(2, 250.0), 5, "1,200 acquisitions");
        assert_eq!(seconds(10, 0.1), 120, "and not for hours");
        assert_eq!(seconds(600, 0.1), 600, "unless somebody asks for that");
    }
}
