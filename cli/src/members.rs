//! `leasehold members`: shows and changes which endpoints vote together.

use std::error::Error;
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand};
use leasehold::internal::admin::{self, AdminError, EndpointReport, Failure, Operator, Replaced, timestamp};
use leasehold::internal::advice::{Action, Check, quoted};
use leasehold::internal::terminal::{log, say};
use leasehold::internal::time_argument;
use leasehold::internal::{LISTED_TTL_MS_MAX, remedy, settings};
use leasehold::{ClientBuilder, ConfigError};

use crate::endpoints::{Endpoints, word};
use crate::votes::{count_votes, each_set, has_majorities, list_problem};

const AT_ONCE: &str = "the set is new, so clients can acquire leases at once";
const LISTED_TTL_MAX: Duration = Duration::from_millis(LISTED_TTL_MS_MAX as u64);

/// The subcommands of `leasehold members`.
#[derive(Debug, Subcommand)]
pub(crate) enum MembersCommand {
    /// Show each endpoint's set, and whether it votes; exits with 1 unless a majority does
    ///
    /// An endpoint in quarantine is shown with the cause and the time left. It ends early if it can copy from all other
    /// members. Otherwise a quarantine lasts slightly longer than
    /// the set's longest TTL. It lasts about 31 s if the servers cannot be sure which TTLs were granted. That is so in
    /// a new set, after a majority has lost its data or left, and after an interrupted move. It is also so for a
    /// promoted replica in an ordinary set, and if a majority fails over at once.
    Show(Endpoints),
    /// Create a set, which grants leases after a quarantine of about 31 s; also after a loss of all data
    ///
    /// Run this by hand, with the list, namespace and database that the clients use at present. It is then safe to repeat. With a
    /// list from before a move, or on a spare, it makes a second set, and two processes could then hold the same lease.
    ///
    /// It exits with 0 if the endpoints already have a set with these options, and with 1 if they have another one.
    Create(FirstSet),
    /// For tests: declare that these servers have never voted, so that the first lease needs no quarantine
    ///
    /// After a loss of data, this can give a lease to two holders, so use `members create` everywhere else. A server that was
    /// promoted from a replica is never new, so its set is made, but waits 31 s. A server also looks promoted if it has
    /// loaded a snapshot from a time when it had replicas, or from the hour after `redis-cli --rdb`.
    ///
    /// The command refuses if a server has a set, or if a running client has known one there. If it is killed, a server
    /// may still count as new, which `doctor` reports with a remedy.
    New(FirstSet),
    /// Spread the names over several sets in a Redis Cluster, or go back to one
    ///
    /// All leases end, none is granted until a quarantine of about 31 s has passed, whatever the TTL is, and a scheduled job may be skipped. With several sets, TTLs longer
    /// than 20 s fail. Clients need no restart. If the command is interrupted, run it again.
    ///
    /// The new sets do not inherit the longest TTL, so pass --max-ttl again. The command refuses primaries whose clocks
    /// are too far behind. Unlike `members move`, it works even if the servers forbid BGSAVE.
    ///
    /// The URL's own set becomes a directory, which grants no leases, and lists up to 32 sets. Each member of a listed
    /// set uses the highest hash slot of its primary, and has a label such as slot/2730/set1.
    ///
    /// If a listed set loses its majority, only its names are unavailable. Run this command to create new sets on
    /// healthy primaries. It needs all members of the directory, so first replace any that are lost.
    ///
    /// If the directory loses all its data, clients wait for `members create`, or fall back to one set if they may
    /// create it. Run this command again to get several sets back.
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
    /// All leases end, none is granted for the set's longest TTL, and a scheduled job may be skipped.
    /// A set of one server may grant a lease twice while its old primary still serves clients.
    Failovers {
        /// Whether the set is made for failovers
        #[arg(value_parser = ["on", "off"])]
        state: String,
        #[command(flatten)]
        endpoints: Endpoints,
    },
    /// Give one member's place to an empty server at another address; ends no lease
    ///
    /// All other members must answer, and be listed in --endpoints. The old server may be dead, and its data never votes again.
    /// The new one copies the locks and the jobs' records, and then votes. If the command is interrupted, run it again.
    ///
    /// Clients that list the new server use it at once. The others go on without that member, so give them the new list before you
    /// replace another. The command refuses a set of one, and the slots of a cluster. It covers one namespace in one database.
    Replace {
        /// The member's address, as `members show` prints it
        old: String,
        /// The URL of the empty server
        new: String,
        #[command(flatten)]
        endpoints: Endpoints,
    },
    /// Add, remove or replace several endpoints, or change the longest TTL, by moving everything to a new set
    ///
    /// To replace one server of three or five, use `members replace`, which ends no lease.
    ///
    /// All leases end, and none is granted until the longest TTL of both sets has passed. A scheduled job may be skipped.
    /// Several sets become fewer if primaries are missing.
    /// If the command is interrupted, run it again. If a move to another list has ended, running it again ends no lease.
    ///
    /// The servers save their data, so that a restart cannot bring the old set back. If one cannot write to its disk,
    /// the command changes nothing. A server without persistence saves only to overwrite an older snapshot.
    ///
    /// A server that is in both lists must keep its database number. The command refuses if the new servers' clocks are
    /// so far behind that fencing tokens would fall. If a client adds an empty server to a set meanwhile, the command
    /// starts over, and grants can pause for over 30 s.
    ///
    /// A disconnected replica misses the move, and may bring the old set back. So may a node of a cluster that evicts
    /// keys, if its member's hash slot is on another node while the command runs.
    Move {
        #[command(flatten)]
        old: Endpoints,
        #[command(flatten)]
        ttl: MaxTtl,
        /// All endpoints of the new set, separated by commas. With --max-ttl, the default is the present ones
        #[arg(long, value_name = "URL,...", value_delimiter = ',', required_unless_present = "max_ttl")]
        to: Vec<String>,
        /// A member of the old set that will never answer again, as `members show` prints it
        ///
        /// It would still vote in the old set, so follow "Retire a server" in docs/maintain.md before you use it again. Also name
        /// the members whose servers were replaced by empty ones, if they are a majority.
        #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
        gone: Vec<String>,
    },
    /// Make these endpoints leave their set; use it only when `doctor` prints it, or to retire a server
    ///
    /// To do without members that are gone for good, use `members move --gone`, which checks the others. This command
    /// keeps all other data of the servers. It also ends a declaration by `members new`.
    ///
    /// A single endpoint with a copy of another one's data gives up that endpoint's place, and clients restore its own.
    /// Otherwise all leases end, the endpoints need a new set, and a scheduled job may be skipped. If a member
    /// that is not listed still runs, it keeps voting in the old set, and two processes could hold the same lease.
    Forget(Endpoints),
}

/// What a first set is to be like.
#[derive(Debug, Args)]
pub(crate) struct FirstSet {
    #[command(flatten)]
    endpoints: Endpoints,
    #[command(flatten)]
    ttl: MaxTtl,
    /// Make the set fit for failovers, so that its servers may have replicas
    #[arg(long)]
    failovers: bool,
    /// Spread the names over so many sets in a Redis Cluster, each on three primaries of its own
    ///
    /// With several sets, TTLs longer than 20 s fail.
    #[arg(long, value_name = "N", default_value_t = 1)]
    sets: usize,
}

impl FirstSet {
    fn builder(&self) -> Result<ClientBuilder, ConfigError> {
        let builder = self.endpoints.builder()?.max_ttl(self.ttl.get()).sets(self.sets);
        // Without the option, LEASEHOLD_FAILOVERS decides.
        Ok(if self.failovers { builder.failovers(true) } else { builder })
    }
}

/// The longest TTL of a set.
#[derive(Debug, Args)]
pub(crate) struct MaxTtl {
    /// The longest TTL that the set grants: 1 to 30 whole seconds. After a restart, an endpoint does not vote for
    /// slightly longer. With several sets, more than 20 counts as 20
    #[arg(long, value_name = "TIME", default_value_t = 30, value_parser = ttl_seconds)]
    max_ttl: u32,
}

fn ttl_seconds(text: &str) -> Result<u32, String> {
    let time = time_argument::or_seconds(text)?;
    let seconds = u32::try_from(time.as_secs())
        .ok()
        .filter(|seconds| (1..=30).contains(seconds) && time.subsec_nanos() == 0);
    seconds.ok_or_else(|| "expected 1 to 30 whole seconds".to_owned())
}

impl MaxTtl {
    const fn ms(&self) -> u32 {
        self.max_ttl * 1_000
    }

    fn get(&self) -> Duration {
        Duration::from_millis(self.ms().into())
    }
}

/// Prints what a command says while it runs.
const OPERATOR: Operator = Operator { tell: |note| log!("{note}") };

/// Runs a subcommand.
pub(crate) async fn run(command: MembersCommand) -> Result<ExitCode, Box<dyn Error>> {
    match command {
        MembersCommand::Show(args) => return Ok(show(&admin::members(&args.builder()?).await?)),
        MembersCommand::Create(set) => create(set).await,
        MembersCommand::New(set) => declare_new(set).await,
        MembersCommand::Spread { sets, endpoints, ttl } => spread(&endpoints, &ttl, sets).await,
        MembersCommand::Failovers { state, endpoints } => set_failovers(&endpoints, &state).await,
        MembersCommand::Replace { old, new, endpoints } => replace(&endpoints, &old, &new).await,
        MembersCommand::Move { old, ttl, to, gone } => move_set(&old, &ttl, &to, &gone).await,
        MembersCommand::Forget(endpoints) => forget(&endpoints).await,
    }?;
    Ok(ExitCode::SUCCESS)
}

async fn create(set: FirstSet) -> Result<(), Failure> {
    let builder = set.builder()?;
    let wait = word(&Check::Wait.into());
    match OPERATOR.create(&builder).await? {
        Some(pause) => {
            say!("the set is made, and grants leases in {} s; {wait} returns then", pause.as_secs() + 1);
            let begin = timestamp(SystemTime::now() + pause + Duration::from_secs(1));
            say!(
                "a scheduled job is skipped until its --min-interval has passed since {begin}, unless it has --on-unknown run"
            );
        }
        None => say!("the endpoints have this set already"),
    }
    tell_sets(&admin::members(&builder).await?);
    Ok(())
}

async fn declare_new(set: FirstSet) -> Result<(), Failure> {
    let (builder, FirstSet { ttl, failovers, sets, .. }) = (set.builder()?, set);
    let outcome = OPERATOR.declare_new(&builder).await;
    if !matches!(outcome, Ok(_) | Err(Failure { error: AdminError::NotNew { .. }, .. })) {
        return outcome.map(drop);
    }
    let reports = admin::members(&builder).await?;
    // Somebody with a shorter list may have been faster.
    if let Some(problem) = list_problem(&reports) {
        return Err(AdminError::ListDiffers { problem: problem.to_owned() }.into());
    }
    let mut outcome = outcome;
    if let Err(Failure { error: AdminError::NotNew { endpoint, members }, .. }) = &mut outcome {
        let report = reports.iter().find(|report| report.endpoint == *endpoint);
        *members += &word(&match report.and_then(|report| report.reason.as_ref()) {
            _ if sets != 1 => remedy![". Instead, ", Action::Spread { sets, ttl_ms: ttl.ms() }],
            _ if failovers && report.is_some_and(|report| !report.failovers) => {
                remedy![". That set is not made for failovers; to change that, ", Action::AllowFailovers]
            }
            Some(reason) => remedy![format!(". It does not vote: {reason}")],
            None => remedy![". It needs no declaration"],
        });
    }
    let grants = outcome?;
    tell_sets(&reports);
    if grants {
        say!("{AT_ONCE}");
    } else {
        say!("the set is made; {} returns when it grants leases", word(&Check::Wait.into()));
    }
    Ok(())
}

async fn spread(endpoints: &Endpoints, ttl: &MaxTtl, sets: usize) -> Result<(), Failure> {
    let builder = endpoints.builder()?.max_ttl(ttl.get());
    match OPERATOR.spread(&builder, sets).await? {
        Some(pause) => say!("grants resume within {} s", pause.as_secs() + 2),
        None => say!("nothing had to change"),
    }
    let reports = admin::members(&builder).await?;
    if !tell_sets(&reports) {
        say!("one set grants all names");
        tell_max_ttl(&reports);
    }
    Ok(())
}

async fn set_failovers(endpoints: &Endpoints, state: &str) -> Result<(), Failure> {
    match OPERATOR.set_failovers(&endpoints.builder()?, state == "on").await? {
        Some(pause) => say!("failovers are {state}; the set grants leases in {} s", pause.as_secs() + 2),
        None => say!("failovers are {state} already"),
    }
    Ok(())
}

async fn replace(endpoints: &Endpoints, old: &str, new: &str) -> Result<(), Failure> {
    let Replaced { newcomer, list, has_old_left, reader } =
        OPERATOR.replace(&endpoints.builder()?, old, new).await?;
    let new = newcomer.endpoint;
    match newcomer.reason {
        None => say!("{new} is a member, and votes"),
        Some(reason) => say!(
            "{new} is a member, but does not vote yet ({reason}). It waits while clients of 0.2.0 are in use or another member \
             is in quarantine, or if it has just left a set; {} returns when it votes",
            reader.word(&Check::Wait.into())
        ),
    }
    if has_old_left {
        say!("{old} has left the set; its other data is untouched");
    } else if old != new {
        say!("{old} has not confirmed that it left, but the members refuse its data; keep it off");
    }
    say!("give every client the list {}", quoted(&list));
    log!(
        "warning: clients that do not list {new} go on without it, and a restart or a second replacement can cut them off"
    );
    Ok(())
}

async fn move_set(old: &Endpoints, ttl: &MaxTtl, to: &[String], gone: &[String]) -> Result<(), Failure> {
    let old = old.builder()?.max_ttl(ttl.get());
    let is_blank = |report: &EndpointReport| report.answers && report.members.is_empty();
    let reports = admin::members(&old).await?;
    if let Some(listed) = reports.last().filter(|report| report.set.is_some() && to.is_empty())
        && listed.max_ttl == Some(LISTED_TTL_MAX)
        && ttl.get() > LISTED_TTL_MAX
    {
        let one_set = word(&Action::Spread { sets: 1, ttl_ms: ttl.ms() }.into());
        let reason =
            format!("several sets allow 20 s at most. Request less, or go back to one set: {one_set}");
        return Err(AdminError::Endpoint { endpoint: listed.endpoint.clone(), reason }.into());
    }
    // With the setting off, the move refuses that.
    if gone.is_empty() && reports.iter().all(is_blank) && settings::reader(&old).creates_sets {
        log!(
            "warning: the old endpoints have no set. If yours is on other servers, it keeps granting the same leases: \
             run this again at once, with those in --endpoints"
        );
    }
    let new = if to.is_empty() { old.clone() } else { old.clone().endpoints(to) };
    let pause = OPERATOR.move_set(&old, &new, gone).await?;
    if pause.is_zero() {
        say!("the new endpoints grant leases");
    } else {
        say!("moved to the new endpoints; they grant leases in {} s", pause.as_secs() + 2);
    }
    let reports = admin::members(&new).await?;
    if !tell_sets(&reports) {
        tell_max_ttl(&reports);
    }
    Ok(())
}

async fn forget(endpoints: &Endpoints) -> Result<(), Failure> {
    let builder = endpoints.builder()?;
    let reports = admin::members(&builder).await?;
    OPERATOR.forget(&builder).await?;
    if let Some(report) = reports.iter().find(|report| report.members.len() > reports.len()) {
        log!(
            "warning: their set has more members ({}). While those run, a client that lists only these endpoints makes a \
             second set, which gives two holders",
            report.members.join(", ")
        );
    }
    let ttl_ms = max_ttl(&reports).and_then(|ttl| ttl.as_millis().try_into().ok()).unwrap_or_default();
    let spread = reports
        .last()
        .and_then(|report| report.set)
        .map(|sets| word(&Action::Spread { sets, ttl_ms }.into()));
    if !settings::reader(&builder).creates_sets {
        let failovers = reports.iter().any(|report| report.failovers);
        let doctor = word(&Check::Doctor.into());
        say!("the endpoints forgot their set; their other data is untouched");
        say!(
            "if they are still its members, a client restores them from a majority; without one, see {doctor}"
        );
        say!("a spare or a retired server needs no set: create none there");
        say!("if the clients' own set is gone, {}", word(&Action::CreateSet { failovers }.into()));
        if let Some(spread) = spread {
            say!("that set grants all names, until you {spread}");
        }
        return Ok(());
    }
    say!("the endpoints forgot their set; the next client adds them to one");
    if let Some(spread) = spread {
        say!("that set grants all names, until you {spread}");
    }
    say!(
        "a new set waits 31 s, gets that client's longest TTL, and is made for failovers only with its consent"
    );
    Ok(())
}

fn show(reports: &[EndpointReport]) -> ExitCode {
    for report in reports {
        say!("{report}");
    }
    if reports.iter().any(|report| report.failovers) {
        say!("the set is made for failovers");
    }
    let is_spread = tell_sets(reports);
    tell_max_ttl(reports);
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
                let remedy = word(&remedy![Check::Doctor, " says what to do"]);
                say!("{name}{votes} of {members} members vote: no majority; {remedy}");
            }
        }
    }
    if has_majorities(reports) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Says what several sets cost, if there are several. Returns whether there are.
fn tell_sets(reports: &[EndpointReport]) -> bool {
    let Some(sets) = reports.last().and_then(|report| report.set) else { return false };
    let ttl_s = max_ttl(reports).unwrap_or_default().as_secs_f64();
    say!("names are spread over {sets} sets: TTLs longer than {ttl_s} s fail");
    true
}

fn tell_max_ttl(reports: &[EndpointReport]) {
    if let Some(max_ttl) = max_ttl(reports) {
        say!("the longest TTL is {} s", max_ttl.as_secs_f64());
    }
}

fn max_ttl(reports: &[EndpointReport]) -> Option<Duration> {
    reports.iter().filter_map(|report| report.max_ttl).max()
}
