//! `leasehold status`: shows who holds which lease.

use std::fmt::Arguments;
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use clap::Args;
use leasehold::internal::admin::{
    AdminError, EndpointReport, JobRun, LeaseReport, LeaseStanding, Lookout, NamePattern, Status, timestamp,
};
use leasehold::internal::advice::Check;
use leasehold::internal::durations::about;
use leasehold::internal::terminal::{log, print_json, print_line, print_table, say};
use serde_json::{Value, json};

use crate::endpoints::{Endpoints, word};
use crate::holder::{holder, is_held};
use crate::votes::{has_majorities, list_problem};

/// The exit status for a free lease, like that of `systemctl is-active`.
const FREE: u8 = 3;
/// From this number of waiters on, people should know how to limit them.
const MANY: u32 = 10;

/// Arguments of `leasehold status`.
#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// A lease's name, or a pattern for held leases such as 'account:*' (\* is a plain star) [default: all held leases]
    name: Option<String>,
    #[command(flatten)]
    endpoints: Endpoints,
    /// The most leases to show
    #[arg(long, value_name = "COUNT", default_value_t = 1_000)]
    limit: usize,
    /// Print JSON, for scripts
    #[arg(long)]
    json: bool,
    /// Exit with 0 if the lease, or any that matches, is held, with 3 if not, and with 1 if too few endpoints can tell
    #[arg(long, requires = "name")]
    exit_code: bool,
}

/// Shows leases and endpoints. Fails unless a majority of the endpoints votes.
pub(crate) async fn run(args: StatusArgs) -> Result<ExitCode, AdminError> {
    let builder = args.endpoints.builder()?;
    let pattern = NamePattern::new(args.name.as_deref().unwrap_or("*"));
    let (name, mut lookout) = (pattern.name(), Lookout::connect(&builder)?);
    let status = match name {
        Some(_) => lookout.status(name, args.limit).await?,
        None => lookout.list(&pattern, args.limit).await?,
    };
    // Otherwise the output is in doubt anyway.
    if status.is_cut && status.leases.first().is_some_and(|lease| lease.standing == LeaseStanding::Free) {
        tell_missed_slots();
    }
    // `KEYS` has more wildcards, so people may take such a name for a pattern.
    if args.name.as_ref().is_some_and(|name| name.contains(['?', '['])) && !status.leases.iter().any(is_held)
    {
        log!("only * is a wildcard: ? and [ stand for themselves");
    }
    if args.json {
        print_json(&format!("{:#}", in_json(&status)));
    } else {
        match (name, &*status.leases) {
            (Some(_), [lease, slots @ ..]) => {
                if lease.standing == LeaseStanding::Free && !slots.is_empty() {
                    say!("{}: its holders have these slots", lease.name);
                } else {
                    print_lease(lease);
                }
                if !slots.is_empty() {
                    print_held(slots);
                }
            }
            _ => print_leases(&status, &args),
        }
        if status.leases.iter().any(|lease| lease.waiters >= MANY) {
            say!("many wait: `leasehold run --wait TIME` or `--nonblock` limits that");
        }
        say!("");
        print_endpoints(&status.endpoints, print_line);
    }
    let is_free = match status.leases.first() {
        Some(lease) => lease.standing == LeaseStanding::Free,
        None => has_majorities(&status.endpoints),
    };
    Ok(match args.exit_code {
        true if status.leases.iter().any(is_held) => ExitCode::SUCCESS,
        true if is_free && !status.is_cut => FREE.into(),
        false if has_majorities(&status.endpoints) => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    })
}

pub(crate) fn tell_missed_slots() {
    log!("slots of `--holders` may be held, because too few endpoints can tell");
}

fn print_leases(status: &Status, args: &StatusArgs) {
    let doubt = match (has_majorities(&status.endpoints), status.is_cut) {
        (false, _) => Some("too few endpoints vote".to_owned()),
        (true, true) if status.leases.len() == args.limit => {
            Some("raise --limit, or give a pattern".to_owned())
        }
        (true, true) => Some(format!(
            "too few endpoints have listed all of their locks. Name the lease, or run {}, and try again 32 s later",
            word(&Check::Doctor.into())
        )),
        (true, false) => None,
    };
    let such = if args.name.is_some() { "such " } else { "" };
    match (&status.leases[..], doubt) {
        ([], None) => say!("no {such}lease is held"),
        ([], Some(doubt)) => say!("no {such}lease was found, but there may be some: {doubt}"),
        (leases, doubt) => {
            print_held(leases);
            doubt.iter().for_each(|doubt| say!("there may be more: {doubt}"));
        }
    }
}

fn print_held(leases: &[LeaseReport]) {
    let row = |lease: &LeaseReport| {
        [
            lease.name.clone(),
            holder(lease),
            lease.since.map_or_else(|| "-".to_owned(), |since| about(age(since))),
            lease.fencing_token.map_or_else(|| "-".to_owned(), |token| token.to_string()),
            format!("{} of {}", lease.votes, lease.members),
            about(lease.left),
            lease.waiters.to_string(),
            standing(lease),
        ]
    };
    let head = ["LEASE", "HOLDER", "HELD FOR", "TOKEN", "VOTES", "FREE WITHIN", "WAITING", "STATE"];
    print_table(head, leases.iter().map(row));
}

fn print_lease(lease: &LeaseReport) {
    say!("{}: {}", lease.name, standing(lease));
    print_run(lease, print_line);
    if let Some(skip) = lease.skip {
        let (job, start) = if lease.last_run.is_some() {
            ("", "a later")
        } else {
            ("if this is a scheduled job: ", "its last")
        };
        say!(
            "  skipped      {job}{skip}, unless it has --on-unknown run; the servers may have forgotten {start} start"
        );
    }
    if matches!(lease.standing, LeaseStanding::Free | LeaseStanding::Unknown) {
        return;
    }
    say!("  holder       {}", holder(lease));
    if let Some(since) = lease.since {
        say!("  since        {} ({} ago)", timestamp(since), about(age(since)));
    }
    if let Some(token) = lease.fencing_token {
        say!("  token        {token}");
    }
    say!("  votes        {} of {} endpoints", lease.votes, lease.members);
    let renewal = if lease.revocation.is_some() { "" } else { ", unless it is renewed" };
    say!("  free within  {}{renewal}", about(lease.left));
    say!("  waiting      {}", lease.waiters);
}

/// Prints who ran a scheduled job last, if that is known, and how to run it once more.
pub(crate) fn print_run(lease: &LeaseReport, print: fn(Arguments<'_>)) {
    let Some(run) = &lease.last_run else { return };
    print(format_args!("  last run     {} ({} ago)", timestamp(run.started), about(age(run.started))));
    print(format_args!("  by           {}", run.runner));
    // A lease that is only dropped records no end, so a missing one need not mean that the job was interrupted.
    let end = match run.end {
        Some((ended, status)) => {
            format!(
                "with status {status} after {}",
                about(ended.duration_since(run.started).unwrap_or_default())
            )
        }
        None if is_running(run, lease) => "not yet: it is running".to_owned(),
        None if has_left(run, lease) && run.awaits_end => {
            "never: its lease is over, and it recorded no end".to_owned()
        }
        None if has_left(run, lease) => {
            "no longer running; no end was recorded, so it may have finished or crashed".to_owned()
        }
        None => "unknown: it may still be running".to_owned(),
    };
    print(format_args!("  ended        {end}"));
    if let Some(left) = lease.next_start {
        print(format_args!(
            "  next start   in {} at the earliest, except with a shorter --min-interval",
            about(left)
        ));
    }
    print(format_args!("  not shown    runs without --min-interval"));
    print(format_args!(
        "  once more    first check that the work is not done yet, stop all retries, then use --min-interval 1s"
    ));
}

/// Whether the lease of a run is still held. A run has its token as the time of its start.
fn is_running(run: &JobRun, lease: &LeaseReport) -> bool {
    let is_of_run = |token| SystemTime::UNIX_EPOCH + Duration::from_micros(token) == run.started;
    match lease.standing {
        LeaseStanding::Held => lease.fencing_token.is_some_and(is_of_run),
        // Grace locks have no token.
        LeaseStanding::Degraded => lease.holder.as_ref() == Some(&run.runner),
        _ => false,
    }
}

/// Whether the process that ran a job is known not to hold its lease any more.
fn has_left(run: &JobRun, lease: &LeaseReport) -> bool {
    match lease.standing {
        LeaseStanding::Free => true,
        LeaseStanding::Held | LeaseStanding::Degraded => {
            lease.holder.as_ref().is_some_and(|holder| *holder != run.runner)
        }
        _ => false,
    }
}

/// Prints whether each endpoint votes, and where to look if too few do.
pub(crate) fn print_endpoints(endpoints: &[EndpointReport], print: fn(Arguments<'_>)) {
    for EndpointReport { endpoint, votes, reason, members, .. } in endpoints {
        let reason = reason.as_deref().or_else(|| members.is_empty().then_some("it belongs to no set"));
        let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
        print(format_args!("endpoint {endpoint} {}{reason}", if *votes { "votes" } else { "does not vote" }));
    }
    if let Some(problem) = list_problem(endpoints) {
        print(format_args!("{problem}"));
    } else if !has_majorities(endpoints) {
        print(format_args!("{} says what to do", word(&Check::Doctor.into())));
    }
}

/// Describes the state of a lease.
fn standing(lease: &LeaseReport) -> String {
    match (lease.standing, &lease.revocation) {
        (LeaseStanding::Free, _) => "nobody holds it".to_owned(),
        (LeaseStanding::Unknown, _) => "unknown: too few endpoints can tell".to_owned(),
        (_, Some(reason)) => format!("revoked: {reason}"),
        (LeaseStanding::Held, None) => "held".to_owned(),
        (LeaseStanding::Degraded, None) => "held, but its renewals get no replies".to_owned(),
        (_, None) => {
            "no majority agrees on a holder: the lease is changing hands, or endpoints are unreachable"
                .to_owned()
        }
    }
}

fn age(since: SystemTime) -> Duration {
    since.elapsed().unwrap_or_default()
}

fn in_json(status: &Status) -> Value {
    let endpoint = |report: &EndpointReport| {
        let EndpointReport { endpoint, members, votes, reason, set, .. } = report;
        json!({ "endpoint": endpoint, "votes": votes, "reason": reason, "members": members, "set": set })
    };
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let lease = |lease: &LeaseReport| {
        json!({
            "name": lease.name,
            "state": match lease.standing {
                LeaseStanding::Free => "free",
                LeaseStanding::Unknown => "unknown",
                LeaseStanding::Held => "held",
                LeaseStanding::Degraded => "degraded",
                _ => "unsettled",
            },
            "holder": lease.holder.as_ref().map(|holder| json!({
                "host": holder.host,
                "process_id": holder.process_id,
                "application": holder.application,
            })),
            "fencing_token": lease.fencing_token,
            "since": lease.since.map(timestamp),
            "votes": lease.votes,
            "members": lease.members,
            "free_within_ms": millis(lease.left),
            "waiting": lease.waiters,
            "revoked": lease.revocation,
            "next_start_in_ms": lease.next_start.map(millis),
            "skipped": lease.skip.map(|skip| json!({
                "interval_counts_from": timestamp(skip.sure_since),
                "until": skip.until.map(timestamp),
            })),
            "last_run": lease.last_run.as_ref().map(|run| json!({
                "host": run.runner.host,
                "process_id": run.runner.process_id,
                "application": run.runner.application,
                "started": timestamp(run.started),
                "ended": run.end.map(|(ended, _)| timestamp(ended)),
                "exit_status": run.end.map(|(_, status)| status),
            })),
        })
    };
    json!({
        "leases": status.leases.iter().map(lease).collect::<Vec<_>>(),
        "is_cut": status.is_cut,
        "endpoints": status.endpoints.iter().map(endpoint).collect::<Vec<_>>(),
    })
}
