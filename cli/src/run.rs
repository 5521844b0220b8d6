//! `leasehold run`: runs a command while holding a lease.

use std::error::Error;
use std::io::{self, IsTerminal as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use leasehold::internal::check_start;
use leasehold::internal::terminal::{log, print_error};
use leasehold::{AcquireError, Client, LeaseName, LeaseRequest, OnUnknown, admin};
use tokio::time::{sleep, timeout};

use crate::endpoints::Endpoints;
use crate::job::{OUTAGE_MAX, Output, Plan, Signals, Task, connect, own_lease, status_of, work};
use crate::{duration, exit, other_lease, status, textfile};

/// How long a scheduled job waits for endpoints: it should outlast an outage, and somebody must hear of a wrong
/// address the same night.
const JOB_OUTAGE_MAX: Duration = Duration::from_secs(3_600);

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
    /// Give up if another process still holds the lease after this time [default: wait forever, or for the
    /// --once-per period]
    ///
    /// If endpoints do not answer when this command starts, it waits for them for the same time. Without this
    /// option, it waits for a minute; with --once-per, for that period, but for an hour at most.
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
    /// For scheduled jobs: the period of the schedule. Each time it fires, only the first machine that asks starts COMMAND
    ///
    /// On the other machines, this command runs nothing and exits with 0, even if COMMAND was short or
    /// failed. This is not a minimum interval: a machine may call half a period late, so COMMAND can start again after
    /// half a period. A call by hand counts as a start too.
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    once_per: Option<Duration>,
    /// With --once-per: what to do if a majority of endpoints has lost the record of earlier starts
    #[arg(long, value_name = "WHAT", default_value = "run", requires = "once_per")]
    on_unknown: Unknown,
    /// Hold the lease for at least this time: if COMMAND ends earlier, `leasehold` waits
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    hold_at_least: Option<Duration>,
    /// Let this many processes run COMMAND at a time. Every caller must use the same number for this name
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=100))]
    #[arg(conflicts_with = "once_per")]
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
    if let Some(signal) = connect(&client, &args.name, args.outage_max(), &mut signals).await? {
        return Ok(status_of(signal));
    }
    other_lease::warn_beside(&client, &args.endpoints, &builder, &args.name, args.holders).await;
    let mut output = if args.output_on_failure { Output::keep()? } else { Output::Shared };
    let plan = Plan {
        name: &args.name,
        holders: args.holders,
        task: &args.task,
        output: &output,
        wait: wait.saturating_sub(begun.elapsed()),
        is_scheduled: args.once_per.is_some(),
        pause: Duration::ZERO,
    };
    let outcome = match (work(&client, args.request(&client), &plan, &mut signals).await, args.once_per) {
        (Err(held @ AcquireError::Held { .. }), Some(period)) => {
            Err(find_start(&client, &args.name, period).await.unwrap_or(held))
        }
        (outcome, _) => outcome,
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
        Err(AcquireError::StartUnknown { name }) => {
            log!(
                "job {name:?} may have started already: the set is new, or endpoints have restarted, lost data or are down. To start \
                 it once, check that it has not run, and then run it without --once-per"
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
async fn find_start(client: &Client, name: &str, period: Duration) -> Option<AcquireError> {
    let name = LeaseName::from_text(name).ok()?;
    let look = async {
        loop {
            match check_start(client, &name, period).await {
                Ok(()) => sleep(REREAD_EVERY).await,
                Err(error) => return error,
            }
        }
    };
    timeout(REREAD_MAX, look).await.ok()
}

impl RunArgs {
    /// How long to wait for the lease.
    fn patience(&self) -> Duration {
        let wait = self.wait.or(self.once_per).unwrap_or(Duration::MAX);
        if self.nonblock { Duration::ZERO } else { wait }
    }

    /// How long to wait for endpoints when this command starts.
    fn outage_max(&self) -> Duration {
        match (self.wait, self.once_per) {
            _ if self.nonblock => Duration::ZERO,
            (Some(wait), _) => wait,
            (None, Some(period)) => period.min(JOB_OUTAGE_MAX),
            (None, None) => OUTAGE_MAX,
        }
    }

    fn request(&self, client: &Client) -> LeaseRequest {
        let mut request = client.lease(&self.name).holders(self.holders);
        if let Some(ttl) = self.ttl {
            request = request.ttl(ttl);
        }
        if let Some(time) = self.hold_at_least {
            request = request.hold_at_least(time);
        }
        if let Some(period) = self.once_per {
            request = request.once_per(period).on_unknown(match self.on_unknown {
                Unknown::Run => OnUnknown::Run,
                Unknown::Skip => OnUnknown::Skip,
            });
        }
        request
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, Command, FromArgMatches as _};

    use super::*;

    #[test]
    fn a_wrong_address_is_reported_within_an_hour_unless_somebody_asks_for_more() {
        let outage_max = |options: &str| {
            let words = format!("run job {options} -- true");
            let matches =
                RunArgs::augment_args(Command::new("run")).get_matches_from(words.split_whitespace());
            RunArgs::from_arg_matches(&matches).unwrap().outage_max().as_secs()
        };
        let options =
            ["", "--once-per 5m", "--once-per 24h", "--once-per 24h --wait 2h", "--once-per 24h --nonblock"];
        assert_eq!(options.map(outage_max), [60, 300, 3_600, 7_200, 0]);
    }
}
