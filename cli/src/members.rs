//! `leasehold members`: shows and changes which endpoints vote together.

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use leasehold::ClientBuilder;
use leasehold::admin::{self, AdminError, EndpointReport};
use leasehold::terminal::{log, say};

use crate::endpoints::{Endpoints, complete};

/// The subcommands of `leasehold members`.
#[derive(Debug, Subcommand)]
pub(crate) enum MembersCommand {
    /// Show each endpoint's set, and whether it votes; exits with 1 unless a majority does
    Show(Endpoints),
    /// Declare that these servers have never voted, so that the first lease needs no quarantine
    ///
    /// Run this by hand, once, after the first start. A start-up script would repeat it after a loss of data,
    /// and two processes could then hold the same lease.
    New {
        #[command(flatten)]
        endpoints: Endpoints,
        #[command(flatten)]
        ttl: MaxTtl,
        /// Also if a client has connected first, and waits for the quarantine
        ///
        /// Servers that all lost their data look the same, and their leases may still be held.
        #[arg(long)]
        force: bool,
        /// Make the set fit for failovers, so that its servers may have replicas
        #[arg(long, conflicts_with = "force")]
        failovers: bool,
        /// Spread the names over so many sets in a Redis Cluster, each on three primaries of its own
        ///
        /// With several sets, TTLs longer than 20 s fail, and clients older than 0.1.7 are refused.
        #[arg(long, value_name = "N", default_value_t = 1, conflicts_with = "force")]
        sets: usize,
    },
    /// Spread the names over several sets in a Redis Cluster, or go back to one
    ///
    /// All leases end, none is granted for about 33 s whatever the TTL is, and a scheduled job may be repeated or skipped. With several sets, TTLs longer
    /// than 20 s fail, and clients older than 0.1.7 are refused. Clients need no restart. If the command is interrupted, run it again.
    Spread {
        /// How many sets; each needs three primaries of its own
        #[arg(long, value_name = "N")]
        sets: usize,
        #[command(flatten)]
        endpoints: Endpoints,
        #[command(flatten)]
        ttl: MaxTtl,
    },
    /// Make the set fit for failovers, so that its servers may have replicas, or undo that
    ///
    /// All leases end, and none is granted for the set's longest TTL. Clients older than 0.1.2 cannot use a set
    /// for failovers. A set of one server may grant a lease twice while its old primary still serves clients.
    Failovers {
        /// Whether the set is made for failovers
        #[arg(value_parser = ["on", "off"])]
        state: String,
        #[command(flatten)]
        endpoints: Endpoints,
    },
    /// Replace, add or remove endpoints by moving everything to a new set
    ///
    /// All leases end, and none is granted until the longest TTL of both sets has passed. If the command is
    /// interrupted, run it again.
    Move {
        #[command(flatten)]
        old: Endpoints,
        #[command(flatten)]
        ttl: MaxTtl,
        /// All endpoints of the new set, separated by commas
        #[arg(long, value_name = "URL,...", value_delimiter = ',', required = true)]
        to: Vec<String>,
        /// A member of the old set that will never answer again, as `members show` prints it
        ///
        /// Delete its data before you switch it on again: it would still vote in the old set.
        #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
        gone: Vec<String>,
    },
    /// Make these endpoints forget their set, when its other members are gone for good
    ///
    /// List only the survivors. All leases end. If another member is still alive, it keeps voting in the old set, and two processes could hold the
    /// same lease. The exception is a single endpoint with a copy of another one's data: it gives up that
    /// endpoint's place, and clients restore its own.
    Forget(Endpoints),
}

/// The longest TTL of a set.
#[derive(Debug, Args)]
pub(crate) struct MaxTtl {
    /// The longest TTL that the set grants, in seconds. After a restart, an endpoint does not vote for
    /// slightly longer. With several sets, more than 20 counts as 20
    #[arg(long, value_name = "SECONDS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=30))]
    max_ttl: u64,
}

impl MaxTtl {
    const fn get(&self) -> Duration {
        Duration::from_secs(self.max_ttl)
    }
}

/// Runs a subcommand.
pub(crate) async fn run(command: MembersCommand) -> Result<ExitCode, AdminError> {
    match command {
        MembersCommand::Show(args) => Ok(show(&admin::members(&args.builder()?).await?)),
        MembersCommand::New { endpoints, ttl, force, failovers, sets } => {
            let builder = endpoints.builder()?.max_ttl(ttl.get());
            if force {
                let longest = admin::force_new(builder.clone()).await?;
                if longest != ttl.get() {
                    say!(
                        "the set keeps the longest TTL that its first client chose, {longest:?}; `members move` changes it"
                    );
                }
            } else {
                declare_new(&builder, failovers, sets).await?;
            }
            // A server that has forgotten a set keeps its quarantine, and all members share the longest.
            let reports = admin::members(&builder).await?;
            tell_sets(&reports);
            if reports.iter().any(|report| report.votes && report.set.is_none()) {
                say!("the set is new, so clients can acquire leases at once");
            } else {
                let doctor = complete("`leasehold doctor --wait`");
                say!(
                    "the set is made, but a server has voted before; {doctor} returns when it grants leases"
                );
            }
            Ok(ExitCode::SUCCESS)
        }
        MembersCommand::Spread { sets, endpoints, ttl } => {
            let builder = endpoints.builder()?.max_ttl(ttl.get());
            match admin::spread(&builder, sets).await? {
                Some(pause) => say!(
                    "all leases end, and grants resume in {} s; a scheduled job may be repeated or skipped",
                    pause.as_secs() + 2
                ),
                None => say!("nothing had to change"),
            }
            if !tell_sets(&admin::members(&builder).await?) {
                say!("one set grants all names; the longest TTL is {} s", ttl.max_ttl);
            }
            Ok(ExitCode::SUCCESS)
        }
        MembersCommand::Failovers { state, endpoints } => {
            match admin::set_failovers(&endpoints.builder()?, state == "on").await? {
                Some(pause) => {
                    say!("failovers are {state}; the set grants leases in {} s", pause.as_secs() + 2);
                }
                None => say!("failovers are {state} already"),
            }
            Ok(ExitCode::SUCCESS)
        }
        MembersCommand::Move { old, ttl, to, gone } => {
            let old = old.builder()?.max_ttl(ttl.get());
            if gone.is_empty()
                && admin::members(&old)
                    .await?
                    .iter()
                    .all(|report| report.answers && report.members.is_empty())
            {
                log!(
                    "warning: the old endpoints have no set. If yours is on other servers, it keeps granting the same leases: \
                     run this again at once, with those in --endpoints"
                );
            }
            let new = old.clone().endpoints(&to);
            let pause = admin::move_set(&old, &new, &gone).await?;
            say!("moved to the new endpoints; they grant leases in {} s", pause.as_secs() + 2);
            if !tell_sets(&admin::members(&new).await?) {
                say!("the longest TTL is {} s", ttl.max_ttl);
            }
            Ok(ExitCode::SUCCESS)
        }
        MembersCommand::Forget(args) => {
            let builder = args.builder()?;
            let reports = admin::members(&builder).await?;
            admin::forget(&builder).await?;
            if let Some(report) = reports.iter().find(|report| report.members.len() > reports.len()) {
                log!(
                    "warning: their set has more members ({}). While those run, a client that lists only these endpoints makes a \
                     second set, which gives two holders",
                    report.members.join(", ")
                );
            }
            say!("the endpoints forgot their set; the next client adds them to one");
            if let Some(sets) = reports.last().and_then(|report| report.set) {
                say!("that set grants all names, until you run `leasehold members spread --sets {sets}`");
            }
            say!(
                "a new set waits 31 s, gets that client's longest TTL, and is made for failovers only with its consent"
            );
            Ok(ExitCode::SUCCESS)
        }
    }
}

fn show(reports: &[EndpointReport]) -> ExitCode {
    for report in reports {
        say!("{report}");
    }
    if reports.iter().any(|report| report.failovers) {
        say!("the set is made for failovers");
    }
    let is_spread = tell_sets(reports);
    if let Some(max_ttl) = reports.iter().filter_map(|report| report.max_ttl).max() {
        say!("the longest TTL is {} s", max_ttl.as_secs_f64());
    }
    for set in each_set(reports) {
        let name = match set[0].set {
            Some(number) => &format!("set {number}: "),
            None if is_spread => "directory: ",
            None => "",
        };
        let problem = list_problem(set).inspect(|problem| say!("{problem}"));
        match count_votes(set) {
            (_, 0) => say!("{name}no reachable endpoint belongs to a set"),
            // "A majority" would pass for one of the list.
            (_, members) if problem.is_some() && members < set.len() => {}
            (votes, members) if has_majorities(set) => {
                say!("{name}{votes} of {members} members vote: a majority");
            }
            (votes, members) => {
                let remedy = complete("`leasehold doctor` says what to do");
                say!("{name}{votes} of {members} members vote: no majority; {remedy}");
            }
        }
    }
    if has_majorities(reports) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Says what several sets cost, if there are several. Returns whether there are.
fn tell_sets(reports: &[EndpointReport]) -> bool {
    let Some(sets) = reports.last().and_then(|report| report.set) else { return false };
    let ttl_s = reports.iter().find_map(|report| report.max_ttl).unwrap_or_default().as_secs_f64();
    say!(
        "names are spread over {sets} sets: TTLs longer than {ttl_s} s fail, and clients older than 0.1.7 are refused"
    );
    true
}

fn each_set(reports: &[EndpointReport]) -> impl Iterator<Item = &[EndpointReport]> {
    reports.chunk_by(|one, next| one.set == next.set)
}

/// How many members of a set vote, and how many it has.
fn count_votes(set: &[EndpointReport]) -> (usize, usize) {
    let members = set.iter().map(|report| report.members.len()).max().unwrap_or_default();
    (set.iter().filter(|report| report.votes).count(), members)
}

/// Whether a majority votes in every set.
pub(crate) fn has_majorities(reports: &[EndpointReport]) -> bool {
    each_set(reports).map(count_votes).all(|(votes, members)| votes > members / 2)
}

async fn declare_new(builder: &ClientBuilder, failovers: bool, sets: usize) -> Result<(), AdminError> {
    let outcome = if sets != 1 {
        admin::declare_new_sets(builder.clone(), sets).await
    } else if failovers {
        admin::declare_new_for_failovers(builder.clone()).await
    } else {
        admin::declare_new(builder.clone()).await
    };
    if !matches!(outcome, Ok(()) | Err(AdminError::NotNew { .. })) {
        return outcome;
    }
    let reports = admin::members(builder).await?;
    // --force makes no set larger. And somebody with a shorter list may have been faster.
    if let Some(problem) = list_problem(&reports) {
        return Err(AdminError::ListDiffers { problem: problem.to_owned() });
    }
    let Err(AdminError::NotNew { endpoint, members }) = outcome else { return outcome };
    // That reason offers --force only if the servers may be new.
    let reason =
        reports.into_iter().find(|report| report.endpoint == endpoint).and_then(|report| report.reason);
    let state = match reason {
        _ if sets != 1 => format!("Run `leasehold members spread --sets {sets}` instead"),
        Some(reason) => format!("It does not vote: {reason}"),
        None => "It needs no declaration".to_owned(),
    };
    Err(AdminError::NotNew { endpoint, members: format!("{members}. {state}") })
}

/// What is wrong with the list of these endpoints, and what to do.
pub(crate) fn list_problem(reports: &[EndpointReport]) -> Option<&str> {
    reports.first()?.list_problem.as_deref()
}
