//! `leasehold run`: runs a command while holding a lease.

use std::error::Error;
use std::io::{self, IsTerminal as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{ArgGroup, Args, ValueEnum};
use leasehold::internal::admin;
use leasehold::internal::terminal::{log, print_error};
use leasehold::internal::{check_start, request_now};
use leasehold::{AcquireError, Client, LeaseRequest, OnUnknown};
use tokio::time::{sleep, timeout};

use crate::endpoints::Endpoints;
use crate::job::{Daemons, OUTAGE_MAX, Output, Plan, Signals, Task, connect, own_lease, status_of, work};
use crate::{duration, exit, other_lease, status, textfile};

/// How long a scheduled job waits for endpoints: it should outlast an outage, and somebody must hear of a wrong
/// address the same night.
const JOB_OUTAGE_MAX: Duration = Duration::from_secs(3_600);
/// The longest default wait of a job with a minimum interval.
const INTERVAL_WAIT_MAX: Duration = Duration::from_secs(600);

/// How long, and how often, a scheduled job that finds its lease held looks for the holder's start.
const REREAD_MAX: Duration = Duration::from_secs(1);
const REREAD_EVERY: Duration = Duration::from_millis(20);

/// Arguments of `leasehold run`.
#[derive(Debug, Args)]
#[command(override_usage = "leasehold run [OPTIONS] <NAME> -- <COMMAND>...")]
#[command(after_long_help = exit::HELP, after_help = exit::SHORT_HELP)]
#[command(group = ArgGroup::new("schedule"))]
pub(crate) struct RunArgs {
    /// The lease's name: any text without white space, up to 1,024 bytes; letter case counts
    name: String,
    #[command(flatten)]
    task: Task,
    /// Give up if another process still holds the lease after this time [default: wait forever; half of
    /// --min-interval, but 10m at most; or the --once-per period]
    ///
    /// If endpoints do not answer when this command starts, it waits for them for the same time. Without this
    /// option, it waits for a minute; a scheduled job waits as long as for the lease, but for an hour at most.
    #[arg(short, long, value_name = "TIME", value_parser = duration::parse)]
    wait: Option<Duration>,
    /// Give up at once if another process holds the lease
    #[arg(short, long, conflicts_with = "wait")]
    nonblock: bool,
    /// The exit status if another process holds the lease
    #[arg(short = 'E', long, value_name = "STATUS", default_value_t = exit::HELD)]
    conflict_exit_code: u8,
    /// How long others wait after this machine crashes [default: 10s]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    ttl: Option<Duration>,
    /// For cron jobs: start COMMAND unless it has started within this time, on any machine. Keep it well below the
    /// schedule's period
    ///
    /// AN INTERVAL AS LONG AS THE SCHEDULE'S PERIOD WOULD SKIP EVERY OTHER RUN. For a nightly job, use 1h. A refused call
    /// runs nothing and exits with 0, even if COMMAND was short or failed.
    #[arg(long, value_name = "TIME", value_parser = duration::parse, group = "schedule")]
    min_interval: Option<Duration>,
    /// For workers that call all the time: start COMMAND once in each such period
    ///
    /// The other calls run nothing and exit with 0. This is not a minimum interval: the schedule is inferred from earlier
    /// calls, and COMMAND can start again after half a period. A call by hand can cancel the next run, so for cron,
    /// prefer --min-interval.
    #[arg(long, value_name = "TIME", value_parser = duration::parse, group = "schedule")]
    once_per: Option<Duration>,
    /// With --min-interval or --once-per: what to do if the job's last start is unknown
    #[arg(long, value_name = "WHAT", default_value = "run", requires = "schedule")]
    on_unknown: Unknown,
    /// Hold the lease for at least this time: if COMMAND ends earlier, `leasehold` waits
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    hold_at_least: Option<Duration>,
    /// Let this many processes run COMMAND at a time. Every caller must use the same number for this name
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=100))]
    #[arg(conflicts_with_all = ["min_interval", "once_per"])]
    holders: u16,
    /// Show the output of COMMAND only if it fails, so that cron mails nothing else
    ///
    /// The output is lost if `leasehold` itself is killed, as by a lack of memory.
    #[arg(long)]
    output_on_failure: bool,
    /// Write when and how COMMAND ended to this file, for the textfile collector of Prometheus's
    /// node_exporter
    #[arg(long, value_name = "FILE.prom")]
    textfile: Option<PathBuf>,
    #[command(flatten)]
    endpoints: Endpoints,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Unknown {
    /// Run COMMAND, perhaps a second time
    Run,
    /// Exit with the status for a held lease
    Skip,
}

/// Runs the command. Returns its exit status, or one from [`exit`].
pub(crate) async fn run(args: RunArgs) -> ExitCode {
    exit::status(try_run(&args).await)
}

async fn try_run(args: &RunArgs) -> Result<u8, Box<dyn Error>> {
    let mut signals = Signals::listen()?;
    let builder = args.endpoints.builder()?.application(args.task.application());
    args.task.check_name(&args.name)?;
    let (begun, wait) = (Instant::now(), args.patience());
    let client = builder.clone().connect_lazy()?;
    // Another machine may start the job while this one connects.
    let request = args.request(&client);
    if let Some(signal) = connect(&client, &args.name, args.outage_max(), &mut signals).await? {
        return Ok(status_of(signal));
    }
    other_lease::warn(&client, &builder, &args.name, args.holders).await;
    let mut output = if args.output_on_failure { Output::keep()? } else { Output::Shared };
    let plan = Plan {
        name: &args.name,
        holders: args.holders,
        task: &args.task,
        output: &output,
        wait: wait.saturating_sub(begun.elapsed()),
        is_scheduled: args.schedule_option().is_some(),
        daemons: Daemons::Spared,
    };
    let mut holder = None;
    let outcome = match work(&client, request.clone(), &plan, &mut signals).await {
        Err(held @ AcquireError::Held { .. }) if plan.is_scheduled => {
            // Ask at once, because the holder may leave during the search for its start.
            let (start, found) = tokio::join!(find_start(&request), client.holder(&args.name));
            holder = found.ok().flatten();
            Err(start.unwrap_or(held))
        }
        outcome => outcome,
    };
    let status = match outcome {
        Ok(work) => {
            if work.status != 0 {
                output.show();
            }
            if let (Some(path), Some(time)) = (&args.textfile, work.time)
                && let Err(error) = textfile::write(path, &args.name, args.once_per, time, work.status)
            {
                log!("cannot write {}: {error}", path.display());
            }
            work.status
        }
        Err(error @ AcquireError::AlreadyStarted { .. }) => {
            // Print this only for people, because cron would mail it.
            if io::stderr().is_terminal() {
                log!("{error}");
                let status = admin::status(&builder, Some(&args.name), 1).await;
                if let Some(lease) = status.as_ref().ok().and_then(|status| status.leases.first()) {
                    status::print_run(lease, print_error);
                }
            }
            0
        }
        // The client's warning has said for how long.
        Err(AcquireError::StartUnknown { name, .. }) => {
            log!(
                "job {name:?} may have started already: the set is new, or endpoints have restarted, lost data or could not be \
                 read. To start it once, check that it has not run, and then run it without {}",
                args.schedule_option().unwrap_or_default()
            );
            args.conflict_exit_code
        }
        Err(AcquireError::Held { name, .. }) if plan.is_scheduled => {
            let holder = holder.map_or_else(|| "an unknown client".to_owned(), |holder| holder.to_string());
            log!(
                "this run of job {name:?} is skipped, because its lease was still held by {holder}{}",
                own_lease(&args.name)
            );
            args.conflict_exit_code
        }
        Err(error @ AcquireError::Held { .. }) => {
            log!("{error}{}", own_lease(&args.name));
            args.conflict_exit_code
        }
        Err(error) => return Err(error.into()),
    };
    client.shutdown(Duration::ZERO).await;
    Ok(status)
}

/// The machine that has won the race for the lease records its start a moment later. Returns the error that says so.
async fn find_start(request: &LeaseRequest) -> Option<AcquireError> {
    let look = async {
        loop {
            match check_start(request).await {
                Ok(()) => sleep(REREAD_EVERY).await,
                Err(error) => return error,
            }
        }
    };
    timeout(REREAD_MAX, look).await.ok()
}

impl RunArgs {
    /// The option that makes this a scheduled job, if any.
    fn schedule_option(&self) -> Option<&'static str> {
        self.min_interval.map(|_| "--min-interval").or_else(|| self.once_per.map(|_| "--once-per"))
    }

    /// How long a scheduled job waits by default.
    fn job_wait(&self) -> Option<Duration> {
        self.min_interval.map(|interval| INTERVAL_WAIT_MAX.min(interval / 2)).or(self.once_per)
    }

    /// How long to wait for the lease.
    fn patience(&self) -> Duration {
        let wait = self.wait.or_else(|| self.job_wait()).unwrap_or(Duration::MAX);
        if self.nonblock { Duration::ZERO } else { wait }
    }

    /// How long to wait for endpoints when this command starts.
    fn outage_max(&self) -> Duration {
        match (self.wait, self.job_wait()) {
            _ if self.nonblock => Duration::ZERO,
            (Some(wait), _) => wait,
            (None, Some(wait)) => wait.min(JOB_OUTAGE_MAX),
            (None, None) => OUTAGE_MAX,
        }
    }

    fn request(&self, client: &Client) -> LeaseRequest {
        let mut request = request_now(client, &self.name).holders(self.holders);
        if let Some(ttl) = self.ttl {
            request = request.ttl(ttl);
        }
        if let Some(time) = self.hold_at_least {
            request = request.hold_at_least(time);
        }
        if let Some(interval) = self.min_interval {
            request = request.min_interval(interval);
        }
        if let Some(period) = self.once_per {
            request = request.once_per(period);
        }
        request.on_unknown(match self.on_unknown {
            Unknown::Run => OnUnknown::Run,
            Unknown::Skip => OnUnknown::Skip,
        })
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, Command, FromArgMatches as _};

    use super::*;

    fn parse(options: &str) -> RunArgs {
        let words = format!("run job {options} -- true");
        let matches = RunArgs::augment_args(Command::new("run")).get_matches_from(words.split_whitespace());
        RunArgs::from_arg_matches(&matches).unwrap()
    }

    #[test]
    fn a_job_waits_for_half_its_interval_and_ten_minutes_at_most() {
        for (options, seconds) in
            [("30s", 15), ("20m", 600), ("1d", 600), ("1h --wait 2h", 7_200), ("1h -n", 0)]
        {
            let args = parse(&format!("--min-interval {options}"));
            assert_eq!([args.patience(), args.outage_max()], [Duration::from_secs(seconds); 2], "{options}");
        }
    }

    #[test]
    fn a_wrong_address_is_reported_within_an_hour_unless_somebody_asks_for_more() {
        let outage_max = |options: &str| parse(options).outage_max().as_secs();
        let options =
            ["", "--once-per 5m", "--once-per 24h", "--once-per 24h --wait 2h", "--once-per 24h --nonblock"];
        assert_eq!(options.map(outage_max), [60, 300, 3_600, 7_200, 0]);
    }
}
