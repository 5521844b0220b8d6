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
    /// slightly longer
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
        MembersCommand::Show(args) => {
            let reports = admin::members(&args.builder()?).await?;
            for report in &reports {
                say!("{report}");
            }
            if reports.iter().any(|report| report.failovers) {
                say!("the set is made for failovers");
            }
            if let Some(max_ttl) = reports.iter().filter_map(|report| report.max_ttl).max() {
                say!("the longest TTL is {} s", max_ttl.as_secs_f64());
            }
            let members = reports.iter().map(|report| report.members.len()).max().unwrap_or_default();
            let votes = reports.iter().filter(|report| report.votes).count();
            let has_majority = members > 0 && votes > members / 2;
            let problem = list_problem(&reports).inspect(|problem| say!("{problem}"));
            match members {
                0 => say!("no reachable endpoint belongs to a set"),
                // "A majority" would pass for one of the list.
                _ if problem.is_some() && members < reports.len() => {}
                _ => say!(
                    "{votes} of {members} members vote: {}",
                    if has_majority {
                        "a majority".to_owned()
                    } else {
                        complete("no majority; `leasehold doctor` says what to do")
                    }
                ),
            }
            Ok(if has_majority { ExitCode::SUCCESS } else { ExitCode::FAILURE })
        }
        MembersCommand::New { endpoints, ttl, force, failovers } => {
            let builder = endpoints.builder()?.max_ttl(ttl.get());
            if force {
                let longest = admin::force_new(builder.clone()).await?;
                if longest != ttl.get() {
                    say!(
                        "the set keeps the longest TTL that its first client chose, {longest:?}; `members move` changes it"
                    );
                }
            } else {
                declare_new(&builder, failovers).await?;
            }
            // A server that has forgotten a set keeps its quarantine, and all members share the longest.
            if admin::members(&builder).await?.iter().any(|report| report.votes) {
                say!("the set is new, so clients can acquire leases at once");
            } else {
                let doctor = complete("`leasehold doctor --wait`");
                say!(
                    "the set is made, but a server has voted before; {doctor} returns when it grants leases"
                );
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
            let pause = admin::move_set(&old, &old.clone().endpoints(&to), &gone).await?;
            say!("moved to the new endpoints; they grant leases in {} s", pause.as_secs() + 2);
            say!("the longest TTL is {} s", ttl.max_ttl);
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
            say!(
                "a new set waits 31 s, gets that client's longest TTL, and is made for failovers only with its consent"
            );
            Ok(ExitCode::SUCCESS)
        }
    }
}

async fn declare_new(builder: &ClientBuilder, failovers: bool) -> Result<(), AdminError> {
    let outcome = if failovers {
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
    let state = reason
        .map_or_else(|| "It needs no declaration".to_owned(), |reason| format!("It does not vote: {reason}"));
    Err(AdminError::NotNew { endpoint, members: format!("{members}. {state}") })
}

/// What is wrong with the list of these endpoints, and what to do.
pub(crate) fn list_problem(reports: &[EndpointReport]) -> Option<&str> {
    reports.first()?.list_problem.as_deref()
}
