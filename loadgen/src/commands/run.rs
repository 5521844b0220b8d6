//! `loadgen run`: drives one lock, prints a summary, and writes a report.

use std::time::Duration;

use clap::Args;
use loadgen_engine::coordinator::execute_shared;
use loadgen_engine::locks::Driver;
use loadgen_engine::plan::limits;
use loadgen_engine::scenario::duration;
use loadgen_engine::shards::StartAt;
use loadgen_engine::system::process::Interrupts;
use loadgen_record::{Error, Exit, Shard};
use loadgen_report::save_run;

use super::options::{CommonArgs, LockParser, SummaryArgs, exit_status, with_default};

#[derive(Debug, Args)]
#[command(mut_args = with_default, after_help = concat!("\
Examples:
  loadgen run                                        leasehold, 500 acquisitions per second for 30 s
  loadgen run --lock redis-plain --scenario gc-pause Redis's plain lock, with holders paused for longer than the TTL
  loadgen run --rate 300 --hold 50ms --max-p99 12ms  fails if p99 is over 12 ms
  loadgen run --lock 'mine=exec:python3 mine.py'     your own lock, in any language
  loadgen run --trace access.log.gz --hold 20ms      your own traffic
  loadgen run --memory --duration 5s                 needs no server
  loadgen run --metrics 9100                         Prometheus metrics at 127.0.0.1:9100/metrics

Some figures need care. Retries per grant are too low if requests still wait when the run ends. leasehold \
attempts no renewal while it knows that the servers are down, so check the lost leases even if all renewals \
succeeded. A server's processor time per grant falls as the rate grows, so a low rate understates its \
capacity. The time for which a server was unavailable excludes network faults.

NO_COLOR turns colours off.

", exit_status!()))]
pub(crate) struct RunArgs {
    /// The lock to drive
    #[arg(long, value_parser = LockParser, default_value = "leasehold")]
    pub(crate) lock: Driver,
    #[command(flatten)]
    pub(crate) common: CommonArgs,
    #[command(flatten)]
    pub(crate) sharing: SharingArgs,
    /// Fail if the 99th percentile of acquisitions is over this. An acquisition that is not granted counts as
    /// too slow
    #[arg(long, value_name = "TIME", value_parser = duration, help_heading = None)]
    pub(crate) max_p99: Option<Duration>,
    /// Print run.json instead of the summary
    #[arg(long, help_heading = "Output")]
    pub(crate) json: bool,
    #[command(flatten)]
    summary: SummaryArgs,
}

#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Several machines")]
pub(crate) struct SharingArgs {
    /// Share the run with other machines: 2/4 runs the second quarter of the nodes. `loadgen merge` combines
    /// the shards
    #[arg(long, value_name = "N/OF", requires_all = ["start_at", "endpoints"])]
    pub(crate) shard: Option<Shard>,
    /// Time at which all shards start, by the endpoints' clocks: RFC 3339, or seconds since 1970
    #[arg(long, value_name = "TIME", requires = "shard")]
    pub(crate) start_at: Option<StartAt>,
}

pub(crate) fn run(args: &RunArgs) -> Result<Exit, Error> {
    let CommonArgs { load, seed, servers, out, watch } = &args.common;
    let mut plan = load.plan_of(load.scenario(watch)?, servers, args.lock, *seed)?;
    let start_at = match (args.sharing.shard, args.sharing.start_at) {
        (Some(shard), Some(start_at)) => {
            limits::share(&mut plan, shard, &servers.endpoints)?;
            Some(start_at)
        }
        _ => None,
    };
    let watch = watch.start(servers)?;
    loadgen_record::check_writable(out)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut record = runtime.block_on(async {
        let mut interrupts = Interrupts::new()?;
        let servers = servers.start(&plan)?;
        let shared = start_at.map(|at| (at, out.as_path()));
        execute_shared(&plan, &servers, args.max_p99, &watch, &mut interrupts, shared).await
    })?;
    let exit = Exit::of(&record.run);
    // Print the results before saving them, so that a full disk does not lose them.
    if args.json {
        say!("{}", serde_json::to_string_pretty(&record.run)?);
    } else {
        args.summary.print(&record.run);
    }
    let folder = save_run(&mut record, out)?;
    log!("results: {0}\nreport:  {0}/report.html", folder.display());
    Ok(exit)
}
