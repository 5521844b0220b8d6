//! `loadgen contention`: measures several locks while one name gets busier, and draws their latency and retries.

use std::time::Duration;

use clap::Args;
use loadgen_engine::scenario::{Profile, duration, share};
use loadgen_record::{Error, Exit, Skew};
use loadgen_report::Axis;

use super::options::{CommonArgs, LoadArgs, exit_status};
use super::sweep::{self, SweepArgs};

#[derive(Debug, Args)]
#[command(after_help = concat!("\
Examples:
  loadgen contention                                          a quarter of an hour
  loadgen contention --duration 3s --warm-up 500ms --cool-down 200ms --attempts 1     six minutes
  loadgen contention --locks leasehold,redis-plain --busy 20%,50%,80% --rate 100 --hold 10ms --polls 50ms,5ms

The rate stays the same, and a growing share of it asks for one name. Unless an option or --scenario sets others, there \
are 500 acquisitions per second, each held for 2 ms, and a run measures 8 s.

", exit_status!()))]
pub(crate) struct ContentionArgs {
    /// How busy the hottest name is: its requests per second, times the hold
    #[arg(long, value_name = "SHARE", value_delimiter = ',', value_parser = share, default_value = "10%,25%,40%,55%,70%")]
    busy: Vec<f64>,
    /// Measure each lock that polls with each of these mean pauses between two attempts
    #[arg(long, value_name = "TIME", value_delimiter = ',', value_parser = duration, default_value = "10ms,1ms", conflicts_with = "poll")]
    polls: Vec<Duration>,
    #[command(flatten)]
    sweep: SweepArgs,
}

pub(super) fn run(args: &ContentionArgs) -> Result<Exit, Error> {
    let CommonArgs { load, seed, servers, watch, .. } = &args.sweep.common;
    if load.skew.is_some() {
        return Err("this command sets the skew itself; choose its levels with --busy 20%,50%,80%".into());
    }
    let (locks, scenario) = (args.sweep.locks()?, load.scenario(watch)?);
    if scenario.load.profile != Profile::Constant {
        return Err("each level needs a constant rate; add --profile constant, and use no trace".into());
    }
    let rate_per_s = load.rate.unwrap_or(scenario.load.rate_per_s);
    let (hold, keys) = (load.hold.unwrap_or(scenario.load.hold), load.keys.unwrap_or(scenario.load.keys));
    let polls = load.poll.map_or_else(|| args.polls.clone(), |poll| vec![poll]);
    let duration = Some(sweep::duration(load, &scenario, rate_per_s));
    let mut levels = Vec::new();
    for &busy in &args.busy {
        let skew = Some(skew_for(busy, rate_per_s, hold.mean(), keys)?);
        let mut plans = Vec::new();
        for &lock in &locks {
            for &poll in polls.iter().take(if lock.polls { polls.len() } else { 1 }) {
                let load = LoadArgs { skew, duration, poll: Some(poll), ..load.clone() };
                plans.push(load.plan_of(scenario.clone(), servers, lock, *seed)?);
            }
        }
        levels.push(plans);
    }
    args.sweep.run("contention", Axis::Contention, &levels)
}

/// The skew that keeps one name busy for this share of the time.
fn skew_for(busy: f64, rate_per_s: f64, hold: Duration, keys: u32) -> Result<Skew, Error> {
    let most = rate_per_s * hold.as_secs_f64();
    let share = (busy / most * 1e6).round() / 1e6;
    let percent = |share: f64| (share * 1e4).round() / 1e2;
    let load = format!("at {rate_per_s}/s and a hold of {hold:?}, the hottest of {keys} names is busy");
    if share > 1.0 || share.is_nan() {
        return Err(format!(
            "{load} {} % of the time at most; lower --busy, or raise --rate or --hold",
            percent(most)
        )
        .into());
    }
    if share * f64::from(keys) < 1.0 {
        let least = percent(most / f64::from(keys));
        return Err(format!("{load} {least} % of the time at least; raise --busy, or use more --keys").into());
    }
    Ok(Skew::Hot(share))
}
