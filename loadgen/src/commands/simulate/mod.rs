//! `loadgen simulate`: runs leases in virtual time.
//!
//! - `seeds`: runs the simulator. `scenario`: translates a scenario for it.

#[cfg(feature = "simulate")]
mod scenario;
#[cfg(feature = "simulate")]
mod seeds;

use clap::Args;

use super::options::exit_status;
#[cfg(feature = "simulate")]
pub(crate) use seeds::run;

#[derive(Debug, Args)]
#[command(after_help = concat!("\
Examples:
  loadgen simulate --seeds 10000
  loadgen simulate --only 1000042 --trace         one seed, with every event
  loadgen simulate --scenario restart-amnesia     the same file as `loadgen run`
  loadgen simulate --mutations                    breaks each rule; the checker must find them all
  loadgen simulate --mutations NoDrift --only 1000000 --trace

", exit_status!()))]
pub(crate) struct SimulateArgs {
    /// Take load and faults from a scenario: a file, or a built-in name
    #[arg(long, value_name = "FILE|NAME", conflicts_with = "mutations")]
    pub(crate) scenario: Option<String>,
    /// Number of seeds [default: 1000, or 10 of a scenario]
    #[arg(long, value_name = "N")]
    pub(crate) seeds: Option<u64>,
    /// Run new seeds for this many minutes
    #[arg(long, value_name = "M", value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub(crate) minutes: Option<u64>,
    /// The first seed
    #[arg(long, value_name = "S", default_value_t = 1_000_000)]
    pub(crate) seed: u64,
    /// Run only this seed, and print its plan
    #[arg(long, value_name = "S", conflicts_with_all = ["seeds", "minutes"])]
    pub(crate) only: Option<u64>,
    /// Print every event
    #[arg(long, requires = "only")]
    pub(crate) trace: bool,
    /// Break each rule, or those named, and count the seeds until the checker finds it
    #[arg(long, value_name = "RULE", num_args = 0.., conflicts_with = "minutes")]
    pub(crate) mutations: Option<Vec<String>>,
    /// Number of seeds to run in parallel [default: the number of cores]
    #[arg(long, value_name = "N")]
    pub(crate) threads: Option<usize>,
}

#[cfg(not(feature = "simulate"))]
pub(crate) fn run(_: &SimulateArgs) -> Result<loadgen_record::Exit, loadgen_record::Error> {
    Err(loadgen_engine::system::left_out("simulate"))
}
