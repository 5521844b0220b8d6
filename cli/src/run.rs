//! `leasehold run`: runs a command while holding a lease.

use std::error::Error;
use std::io::{self, IsTerminal as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime};

use clap::{Args, ValueEnum};
use leasehold::internal::admin;
use leasehold::internal::terminal::{log, print_error};
use leasehold::internal::time_argument;
use leasehold::internal::{check_start, naming_holder, request_now, run_failure};
use leasehold::{AcquireError, Client, ClientBuilder, LeaseRequest, OnUnknown};
use tokio::time::{sleep, timeout};

use crate::endpoints::Endpoints;
use crate::job::{Daemons, OUTAGE_MAX, Output, Plan, Signals, Task, connect, own_lease, status_of, work};
use crate::{exit, other_lease, status, textfile};

/// The longest default wait of a job with a minimum interval.
const INTERVAL_WAIT_MAX: Duration = Duration::from_secs(600);

/// How long, and how often, a scheduled job that finds its lease held looks for the holder's start.
const REREAD_MAX: Duration = Duration::from_secs(1);
const REREAD_EVERY: Duration = Duration::from_millis(20);

/// Arguments of `leasehold run`.
#[derive(Debug, Args)]
#[command(override_usage = "leasehold run [OPTIONS] <NAME> -- <COMMAND>...")]
#[command(after_long_help = exit::HELP, after_help = exit::SHORT_HELP)]
pub(crate) struct RunArgs {
    /// The lease's name: any text without white space, up to 1,024 bytes; letter case counts
    name: String,
    #[command(flatten)]
    task: Task,
    /// Give up if another process still holds the lease after this time [default: wait forever; half of
    /// --min-interval, but 10m at most]
    ///
    /// If endpoints do not answer when this command starts, it waits for them for the same time. Without this
    /// option, it waits for a minute; a scheduled job waits as long as for the lease.
    #[arg(short, long, value_name = "TIME", value_parser = time_argument::or_seconds)]
    wait: Option<Duration>,
    /// Give up at once if another process holds the lease
    ///
    /// The call then also fails during a quarantine, which a wait of a minute outlasts.
    #[arg(short, long, conflicts_with = "wait")]
    nonblock: bool,
    /// The exit status if another process holds the lease, or the job has started or may have [default: 122; 121 if the job
    /// has started]
    ///
    /// A call after a failed run exits with 122 in any case.
    #[arg(short = 'E', long, value_name = "STATUS")]
    conflict_exit_code: Option<u8>,
    /// How long others wait after this machine crashes [default: 10s]
    #[arg(long, value_name = "TIME", value_parser = time_argument::or_seconds)]
    ttl: Option<Duration>,
    /// For cron jobs: start COMMAND unless it has started within this time, on any machine. Keep it well below the
    /// schedule's period
    ///
    /// AN INTERVAL AS LONG AS THE SCHEDULE'S PERIOD WOULD SKIP EVERY OTHER RUN. For a nightly job, use 1h. A refused call
    /// runs nothing. It exits with 122 if the run that has started has failed, and otherwise silently with 121.
    ///
    /// A run that has lost its lease without recording an end counts as failed. A machine that only loses the race
    /// for the job exits with 121, also with --nonblock. Whatever retries on failure must take 121 as success, or it runs the
    /// job again once the interval is over.
    ///
    /// If this machine cannot start the program, no start is recorded, so another machine can run the job. Under -c or
    /// `timeout`, that program is the shell or `timeout`, so the start counts.
    #[arg(long, value_name = "TIME", value_parser = time_argument::or_seconds)]
    min_interval: Option<Duration>,
    /// With --min-interval: what to do if the job's last start is unknown, as on a new set, or after a restart of most servers
    #[arg(long, value_name = "WHAT", default_value = "skip", requires = "min_interval")]
    on_unknown: Unknown,
    /// Hold the lease for at least this time: if COMMAND ends earlier, `leasehold` waits
    #[arg(long, value_name = "TIME", value_parser = time_argument::or_seconds)]
    hold_at_least: Option<Duration>,
    /// Let this many processes run COMMAND at a time. Every caller must use the same number for this name
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=100))]
    #[arg(conflicts_with = "min_interval")]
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
    /// Run COMMAND, perhaps a second time; for jobs that are safe to repeat, and to make up for a skipped run
    Run,
    /// Say why, and exit with the status for a held lease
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
    let warned = other_lease::warn(&client, &args.name, args.holders);
    let mut output = if args.output_on_failure { Output::keep()? } else { Output::Shared };
    let plan = Plan {
        name: &args.name,
        holders: args.holders,
        task: &args.task,
        output: &output,
        wait: wait.saturating_sub(begun.elapsed()),
        is_scheduled: args.min_interval.is_some(),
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
    let held_status = args.conflict_exit_code.unwrap_or(exit::HELD);
    let status = match outcome {
        Ok(work) => {
            if work.status != 0 {
                output.show();
            }
            if let (Some(path), Some(time)) = (&args.textfile, work.time)
                && let Err(error) = textfile::write(path, &args.name, time, work.status)
            {
                log!("cannot write {}: {error}", path.display());
            }
            work.status
        }
        Err(error @ AcquireError::AlreadyStarted { .. }) => {
            // Print this only for people, because cron would mail it.
            if io::stderr().is_terminal() {
                log!("{error}");
                show_last_run(&builder, &args.name).await;
            }
            args.conflict_exit_code.unwrap_or(exit::STARTED)
        }
        Err(AcquireError::RunFailed { name, fencing_token, runner, exit_status, .. }) => {
            let started = SystemTime::UNIX_EPOCH + Duration::from_micros(fencing_token.get());
            log!(
                "job {name:?} is not started again within its interval, although its run of {} by {runner} {}. Check how far that \
                 got. To run it again, stop all retries, and then run it once with --min-interval 1s",
                admin::timestamp(started),
                run_failure(exit_status)
            );
            if io::stderr().is_terminal() {
                show_last_run(&builder, &args.name).await;
            }
            exit::HELD
        }
        Err(AcquireError::StartUnknown { name, cause, left, was_first_request, .. }) => {
            tell_doubt(&name, &cause, left, was_first_request);
            held_status
        }
        Err(AcquireError::Held { name, .. }) if plan.is_scheduled => {
            let holder = holder.map_or_else(|| "an unknown client".to_owned(), |holder| holder.to_string());
            log!(
                "this run of job {name:?} is skipped, because its lease was still held by {holder}{}",
                own_lease(&args.name)
            );
            held_status
        }
        Err(error @ AcquireError::Held { .. }) => {
            log!("{}{}", naming_holder(&client, &error).await, own_lease(&args.name));
            held_status
        }
        Err(error) => return Err(error.into()),
    };
    warned.await;
    client.shutdown(Duration::ZERO).await;
    Ok(status)
}

async fn show_last_run(builder: &ClientBuilder, name: &str) {
    let status = admin::status(builder, Some(name), 1).await;
    if let Some(lease) = status.as_ref().ok().and_then(|status| status.leases.first()) {
        status::print_run(lease, print_error);
    }
}

fn tell_doubt(name: &str, cause: &str, left: Duration, was_first_request: bool) {
    let end = match left {
        Duration::ZERO => "The next call can tell again".to_owned(),
        left => format!(
            "That lasts until {} at the latest",
            admin::timestamp(SystemTime::now() + left + Duration::from_secs(1))
        ),
    };
    let line = if was_first_request {
        ". This call was the first request since, so the wait has only begun. Next time, let the servers catch up (\"Without a \
         connected client\" in docs/maintain.md), or begin it earlier with this line in a crontab: */10 * * * * /usr/local/bin/leasehold run warm-up --wait 5m -- true"
    } else {
        ""
    };
    log!(
        "job {name:?} is skipped, because it may have started already: {cause}. {end}. To run it by hand, wait until every \
         machine's call has ended, check that it has not run, and run its own line once with --on-unknown run{line}"
    );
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
    /// How long a scheduled job waits by default.
    fn job_wait(&self) -> Option<Duration> {
        self.min_interval.map(|interval| INTERVAL_WAIT_MAX.min(interval / 2))
    }

    /// How long to wait for the lease.
    fn patience(&self) -> Duration {
        let wait = self.wait.or_else(|| self.job_wait()).unwrap_or(Duration::MAX);
        if self.nonblock { Duration::ZERO } else { wait }
    }

    /// How long to wait for endpoints when this command starts.
    fn outage_max(&self) -> Duration {
        if self.nonblock {
            Duration::ZERO
        } else {
            self.wait.or_else(|| self.job_wait()).unwrap_or(OUTAGE_MAX)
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
    fn a_wrong_address_is_reported_within_a_minute_unless_somebody_asks_for_more() {
        let outage_max = |options: &str| parse(options).outage_max().as_secs();
        assert_eq!(["", "--wait 2h", "--nonblock"].map(outage_max), [60, 7_200, 0]);
    }
}
