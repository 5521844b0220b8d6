//! Acquires a lease, runs a command under it, and releases the lease.

use std::ffi::{OsStr, OsString};
use std::io::{self, ErrorKind, IsTerminal as _};
use std::time::Duration;

use leasehold::internal::advice::Check;
use leasehold::internal::terminal::log;
use leasehold::internal::{endpoints_in_trouble, keeps_missing_quorums, record_exit};
use leasehold::{
    AcquireError, Client, ConnectError, EndpointState, EndpointStatus, Lease, LeaseName, LeaseRequest,
    LeaseState, LossReason,
};
use nix::sys::signal::Signal;
use tokio::time;

use super::warnings::{self, telling};
use super::{Daemons, Output, Signals, Task, process_table, processes, program, run, status_of, watchdog};
use crate::endpoints::word;
use crate::exit;

/// How long to wait for endpoints when the command starts, if nothing else is asked for. Not longer, because an
/// address may be wrong.
pub(crate) const OUTAGE_MAX: Duration = Duration::from_secs(60);
/// The minimum, because connecting may take a while on a busy machine.
const CONNECTING_MIN: Duration = Duration::from_secs(5);
/// How long a command takes at most to start a daemon.
const DAEMON_MAX: Duration = Duration::from_secs(5);
/// What `docker run` or `ssh` started cannot be stopped here.
const STOPPED: &str = "so the command was stopped on this machine (work in containers, or by ssh, may go on)";
/// When to explain a delay. Connecting may take a while on a busy machine, which scripts need not know.
const TELL: Duration = Duration::from_secs(1);
const TELL_OF_CONNECTING: Duration = Duration::from_secs(3);

/// The command to run, and its lease.
pub(crate) struct Plan<'a> {
    /// The lease's name, as given by the user.
    pub(crate) name: &'a str,
    /// How many may hold it at a time.
    pub(crate) holders: u16,
    pub(crate) task: &'a Task,
    pub(crate) output: &'a Output,
    /// How long to wait for the lease.
    pub(crate) wait: Duration,
    /// Whether this is a scheduled job, whose outcome `leasehold status` shows.
    pub(crate) is_scheduled: bool,
    pub(crate) daemons: Daemons,
}

/// The outcome of a command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Work {
    /// The exit status for `leasehold`.
    pub(crate) status: u8,
    /// Whether there is no point in running the command again: a signal requested termination, or the command
    /// cannot be run.
    pub(crate) is_last: bool,
    /// How long the command ran. `None` if it was not started.
    pub(crate) time: Option<Duration>,
}

impl Work {
    const fn not_started(status: u8) -> Self {
        Self { status, is_last: true, time: None }
    }
}

/// Waits for a majority of endpoints for this time, but for 5 s at least. Returns the signal that ended the wait, if
/// one did.
///
/// # Errors
/// If there is still no majority then.
pub(crate) async fn connect(
    client: &Client,
    name: &str,
    patience: Duration,
    signals: &mut Signals,
) -> Result<Option<Signal>, ConnectError> {
    let patience = patience.max(CONNECTING_MIN);
    match patiently(client, name, 1, TELL_OF_CONNECTING, client.connected(patience), signals).await {
        Ok(connected) => connected.map(|()| None),
        Err(signal) => Ok(Some(signal)),
    }
}

/// Waits for the lease, runs the command, and releases the lease.
///
/// # Errors
/// If the lease was not acquired. The command did not run then.
pub(crate) async fn work(
    client: &Client,
    request: LeaseRequest,
    plan: &Plan<'_>,
    signals: &mut Signals,
) -> Result<Work, AcquireError> {
    let words = plan.task.words();
    let program = words.first().cloned().unwrap_or_default();
    // A machine that cannot run the command must not take the lease, or the start of a scheduled job, from
    // those that can.
    let words = match program::resolve(words).and_then(|words| try_watchdogs(plan).map(|()| words)) {
        Ok(words) => words,
        Err(error) => return Ok(Work::not_started(cannot_run(&program, &error))),
    };
    let acquired = telling(client, request.clean_up_when_revoked().wait(plan.wait).acquire());
    let outcome = match patiently(client, plan.name, plan.holders, TELL, acquired, signals).await {
        Ok(outcome) => outcome,
        Err(signal) => return Ok(Work::not_started(status_of(signal))),
    };
    // The servers have answered that question by now.
    warnings::tell(client);
    let lease = outcome?;
    let mut work = telling(client, run_under(client, &lease, &words, plan, signals)).await;
    if plan.is_scheduled {
        record_exit(&lease, work.status).await;
    }
    let is_daemon = work.status == 0 && work.time.is_some_and(|time| time < DAEMON_MAX);
    if is_daemon && !work.is_last && plan.daemons == Daemons::Stopped {
        log!("the command must stay in the foreground: a daemon that it starts does not keep the lease");
    }
    tokio::select! {
        // If the lease was lost, or nobody confirms the release, the lease ends by itself.
        _ = lease.release() => {}
        // The lease may be held for longer than the command ran.
        _ = signals.end() => work.is_last = true,
    }
    Ok(work)
}

/// Another lease is free again at once if watchdogs cannot start, but the start of a scheduled job would be used up.
fn try_watchdogs(plan: &Plan<'_>) -> io::Result<()> {
    process_table::check_namespace()?;
    if plan.is_scheduled { watchdog::rehearse().map_err(watchdog::not_started) } else { Ok(()) }
}

/// Waits for endpoints, and explains a delay. `Err` is the signal that ended the wait.
async fn patiently<T>(
    client: &Client,
    name: &str,
    holders: u16,
    tell_scripts: Duration,
    waiting: impl Future<Output = T>,
    signals: &mut Signals,
) -> Result<T, Signal> {
    tokio::pin!(waiting);
    // People want to know why nothing happens. Scripts are told only of problems, because cron would mail the
    // output.
    let is_for_people = io::stderr().is_terminal();
    let pause = if is_for_people { TELL } else { tell_scripts };
    let mut is_told = false;
    loop {
        tokio::select! {
            outcome = &mut waiting => return Ok(outcome),
            signal = signals.end() => return Err(signal),
            () = time::sleep(pause), if !is_told => {
                let mut trouble = trouble(client, name, holders) + own_lease(name);
                if trouble.is_empty() && keeps_missing_quorums(client) {
                    let doctor = word(&Check::Doctor.into());
                    trouble = format!("; the endpoints refuse it, or answer too late: {doctor} says why");
                }
                is_told = is_for_people || !trouble.is_empty();
                if is_told {
                    log!("waiting for lease {name:?}{trouble}");
                }
            }
        }
    }
}

/// Explains why this process would wait for itself. Empty if it does not run under this lease.
pub(crate) fn own_lease(name: &str) -> &'static str {
    let outer = std::env::var(processes::VARIABLE).unwrap_or_default();
    let is_it = |run: &str| run.rsplit_once('/').is_some_and(|(outer, _)| outer == name);
    if outer.split(' ').any(is_it) {
        "; this command already runs under that lease, and would wait for itself: leave out the inner `leasehold`"
    } else {
        ""
    }
}

/// The endpoints of this name that do not vote, and why. Empty if a majority votes.
fn trouble(client: &Client, name: &str, holders: u16) -> String {
    let slot = |number| if holders > 1 { format!("{name}.{number}") } else { name.to_owned() };
    let names: Vec<_> = (1..=holders).filter_map(|number| LeaseName::from_text(&slot(number)).ok()).collect();
    let endpoints = endpoints_in_trouble(client, &names);
    if endpoints.is_empty() {
        return String::new();
    }
    let alike = endpoints.chunk_by(|one, next| match (&one.state, &next.state) {
        (
            EndpointState::Quarantined { left, reason },
            EndpointState::Quarantined { left: next_left, reason: next_reason },
        ) => reason == next_reason && left.abs_diff(*next_left).as_secs() == 0,
        (one, next) => one == next,
    });
    let describe = |group: &[EndpointStatus]| {
        let labels: Vec<&str> = group.iter().map(|endpoint| endpoint.label.as_str()).collect();
        format!("; {}: {}", labels.join(", "), group[0].state)
    };
    let silent: String = alike.filter(|group| group[0].state != EndpointState::Ready).map(describe).collect();
    format!("{silent}; so no majority of endpoints votes")
}

/// The reason why a lease was not renewed.
fn why(client: &Client, lease: &Lease) -> String {
    let trouble = trouble(client, lease.name(), 1);
    match lease.state() {
        _ if !trouble.is_empty() => trouble,
        LeaseState::Over(reason) if reason != LossReason::Expired => format!("; {reason}"),
        _ => "; endpoints answered too late, or this machine was paused".to_owned(),
    }
}

async fn run_under(
    client: &Client,
    lease: &Lease,
    command: &[OsString],
    plan: &Plan<'_>,
    signals: &mut Signals,
) -> Work {
    let begun = time::Instant::now();
    let (status, is_last) = match run(lease.handle(), command, plan.output, plan.daemons, signals).await {
        Ok(ending) if ending.is_stopped => {
            let name = lease.name();
            match lease.revocation() {
                Some(reason) => log!("lease {name:?} was revoked by an operator ({reason}), {STOPPED}"),
                None if lease.state() == LeaseState::Over(LossReason::RivalSet) => {
                    log!("lease {name:?} may have a second holder, {STOPPED}{}", why(client, lease));
                }
                None => log!("lease {name:?} could not be renewed, {STOPPED}{}", why(client, lease)),
            }
            (exit::LOST, ending.is_asked)
        }
        Ok(ending) if ending.is_late && ending.status == 0 => {
            log!(
                "the command ended after its lease {:?}, so another machine may have run it at the same time{}",
                lease.name(),
                why(client, lease)
            );
            (exit::LOST, ending.is_asked)
        }
        Ok(ending) => (ending.status, ending.is_asked),
        Err(error) => {
            let program = command.first().map(OsString::as_os_str).unwrap_or_default();
            return Work::not_started(cannot_run(program, &error));
        }
    };
    Work { status, is_last, time: Some(begun.elapsed()) }
}

/// Logs why a program cannot be run. Returns the exit status for `leasehold`.
fn cannot_run(program: &OsStr, error: &io::Error) -> u8 {
    log!("cannot run {}: {error}", program.to_string_lossy());
    if error.kind() == ErrorKind::NotFound { exit::NOT_FOUND } else { exit::CANNOT_RUN }
}
