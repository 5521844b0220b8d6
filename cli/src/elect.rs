//! `leasehold elect`: runs one instance of a command, on one of several machines.

use std::error::Error;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use leasehold::ConnectError;
use leasehold::internal::terminal::log;
use leasehold::internal::time_argument;
use tokio::time;

use crate::endpoints::Endpoints;
use crate::exit;
use crate::job::{Daemons, OUTAGE_MAX, Output, Plan, Signals, Task, connect, status_of, work};

/// How long this machine waits before it competes again. The pause doubles each time, and is reset when the
/// command has run for at least the maximum.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Arguments of `leasehold elect`.
#[derive(Debug, Args)]
#[command(override_usage = "leasehold elect [OPTIONS] <NAME> -- <COMMAND>...")]
#[command(after_long_help = exit::HELP, after_help = exit::SHORT_HELP)]
pub(crate) struct ElectArgs {
    /// The name of the election: any text without white space, up to 1,024 bytes; letter case counts
    ///
    /// At boot, `elect` waits until the servers answer, and until any move has ended. It exits with 125 if most of
    /// their host names do not resolve, or if most of them refuse its password or certificate. If the command keeps
    /// exiting, this machine waits for up to a minute before it asks for the lease again.
    ///
    /// Without a terminal, SIGHUP is a request to reload. Only the command's first process gets it, and `elect` keeps
    /// running.
    name: String,
    #[command(flatten)]
    task: Task,
    /// How long other machines wait after the leader's machine crashes [default: 10s]
    #[arg(long, value_name = "TIME", value_parser = time_argument::or_seconds)]
    ttl: Option<Duration>,
    #[command(flatten)]
    endpoints: Endpoints,
}

/// Competes until a signal ends this process.
pub(crate) async fn run(args: ElectArgs) -> ExitCode {
    exit::status(try_run(&args).await)
}

async fn try_run(args: &ElectArgs) -> Result<u8, Box<dyn Error>> {
    let mut signals = Signals::listen_as_service()?;
    let builder = args.endpoints.builder()?.application(args.task.application());
    args.task.check_name(&args.name)?;
    let client = builder.connect_lazy()?;
    loop {
        match connect(&client, &args.name, OUTAGE_MAX, &mut signals).await {
            Ok(None) => break,
            Ok(Some(signal)) => return Ok(status_of(signal)),
            // At boot, servers may take longer. The client gives up earlier if they answer, and cannot vote.
            Err(ConnectError::NoQuorum { after: OUTAGE_MAX, .. }) if !client.needs_operator() => {}
            Err(error) => return Err(error.into()),
        }
    }
    let (name, task) = (&*args.name, &args.task);
    let mut pause = PAUSE_MIN;
    let status = loop {
        let mut request = client.lease(&args.name);
        if let Some(ttl) = args.ttl {
            request = request.ttl(ttl);
        }
        let plan = Plan {
            name,
            holders: 1,
            task,
            output: &Output::Shared,
            wait: Duration::MAX,
            is_scheduled: false,
            daemons: Daemons::Stopped,
        };
        let work = work(&client, request, &plan, &mut signals).await?;
        if work.is_last {
            break work.status;
        }
        if work.time.is_some_and(|time| time >= PAUSE_MAX) {
            pause = PAUSE_MIN;
        }
        let seconds = pause.as_secs();
        log!(
            "the command ended with status {}; another machine may take over, or this one starts it again in {seconds} s",
            work.status
        );
        tokio::select! {
            () = time::sleep(pause) => {}
            signal = signals.end() => break status_of(signal),
        }
        pause = (pause * 2).min(PAUSE_MAX);
    };
    client.shutdown(Duration::ZERO).await;
    Ok(status)
}
