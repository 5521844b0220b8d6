//! `loadgen rates`: measures several locks at several rates, and draws their latency.

use clap::Args;
use loadgen_engine::scenario::rate;
use loadgen_record::{Error, Exit};
use loadgen_report::Axis;

use super::options::{CommonArgs, LoadArgs, exit_status};
use super::sweep::{SweepArgs, duration, is_stated};

/// So many names that locks are seldom held.
const KEYS: u32 = 5_000;

#[derive(Debug, Args)]
#[command(after_help = concat!("\
Examples:
  loadgen rates
  loadgen rates --locks leasehold,redis-plain --rates 100,200,400,800,1600 --hold 10ms --keys 500

The locks take turns, and those on Redis use the same servers. Unless an option or --scenario sets others, there are \
5000 names, and a run measures 8 s. It measures longer if a p99 needs that, unless the scenario sets its length.

", exit_status!()))]
pub(crate) struct RatesArgs {
    /// Acquisitions per second over all nodes
    #[arg(long, value_name = "PER_S", value_delimiter = ',', value_parser = rate, default_values_t = [250.0, 500.0, 1000.0, 2000.0, 4000.0, 8000.0])]
    rates: Vec<f64>,
    #[command(flatten)]
    sweep: SweepArgs,
}

pub(super) fn run(args: &RatesArgs) -> Result<Exit, Error> {
    let CommonArgs { load, seed, servers, watch, .. } = &args.sweep.common;
    if load.rate.is_some() {
        return Err("this command takes several rates: --rates 500,1000,2000".into());
    }
    let (locks, scenario) = (args.sweep.locks()?, load.scenario(watch)?);
    let keys = load.keys.or_else(|| (!is_stated(load, &scenario, "keys")).then_some(KEYS));
    let plans_at = |&rate: &f64| {
        let duration = Some(duration(load, &scenario, rate));
        let load = LoadArgs { rate: Some(rate), keys, duration, ..load.clone() };
        locks.iter().map(|lock| load.plan_of(scenario.clone(), servers, *lock, *seed)).collect()
    };
    let levels = args.rates.iter().map(plans_at).collect::<Result<Vec<_>, _>>()?;
    args.sweep.run("rates", Axis::Rate, &levels)
}
