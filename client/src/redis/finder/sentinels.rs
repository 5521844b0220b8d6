//! Finds the primary that a majority of the URL's Sentinels names. One that is cut off keeps naming an old primary.
//!
//! Their epochs would tell which one is right, but the rights that clients have there show only the address.
//!
//! It asks all of them once a second.
//!
//! | the URL's Sentinels | the client |
//! |---|---|
//! | a majority names one primary | uses that primary, and disconnects from any other |
//! | fewer answer within half of the connect timeout, and agree | does the same. **With one primary, this can give two holders:** a client may reach only a stale Sentinel, whose old primary still runs |
//! | none answers, or they disagree | keeps its connection, or reconnects to the same process. It does not let a new or restarted server vote. So a new client, or a primary that has restarted, waits for the Sentinels |

use std::collections::HashMap;
use std::time::Duration;

use fred::prelude::Value;
use futures::future::join_all;
use leasehold_proto::advice::Check;
use leasehold_proto::remedy;
use leasehold_proto::trouble::{Kind, Trouble};
use tokio::time::sleep;

use super::logins;
use super::node::{NodeConnection, only};
use super::poll::{gather, majority, verdict};
use super::{PLAIN, at, location};
use crate::config::Location;
use crate::redis::connection::CommandConnection;
use crate::redis::dial::Dialer;
use crate::redis::failure::Failure;
use crate::redis::pipeline::Reply;
use crate::redis::reply::trouble;

/// How often to ask the Sentinels whether they still name the same primary.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// The Sentinels of one member.
pub(in crate::redis) struct Sentinels {
    /// Opens connections to Sentinels.
    dialer: Dialer,
    service: String,
    sentinels: Vec<Sentinel>,
    /// The primary that they named last, and the run id of the process that answered there.
    named: Option<(Location, String)>,
}

struct Sentinel {
    location: Location,
    connection: Option<NodeConnection>,
}

impl Sentinels {
    pub(super) fn new(dialer: Dialer, service: &str, locations: &[Location]) -> Self {
        let sentinel = |location: &Location| Sentinel { location: location.clone(), connection: None };
        let sentinels = locations.iter().map(sentinel).collect();
        Self { dialer, service: service.to_owned(), sentinels, named: None }
    }

    pub(super) fn fork(&self) -> Self {
        let locations: Vec<Location> =
            self.sentinels.iter().map(|sentinel| sentinel.location.clone()).collect();
        Self { named: self.named.clone(), ..Self::new(self.dialer.clone(), &self.service, &locations) }
    }

    /// Connects to the primary that the Sentinels name. If they name none, only the process that they named last will
    /// do: another one at its address may be an old primary that has restarted.
    pub(super) async fn connect(&mut self, dialer: &Dialer) -> Result<CommandConnection, Trouble> {
        match self.poll(None).await {
            Ok(primary) => {
                let (connection, run_id) = open(dialer, &primary).await?;
                self.named = run_id.map(|run_id| (primary, run_id));
                Ok(connection)
            }
            Err(trouble) => {
                let Some((primary, named_id)) = &self.named else { return Err(trouble) };
                match open(dialer, primary).await {
                    Ok((connection, Some(run_id))) if run_id == *named_id => {
                        connection.set_named(false);
                        Ok(connection)
                    }
                    _ => Err(trouble),
                }
            }
        }
    }

    /// Returns when the Sentinels name another primary: the old one may be cut off from them, and never learn that.
    pub(super) async fn until_moved(&mut self, connection: &CommandConnection) {
        let primary = connection.location();
        loop {
            sleep(WATCH_INTERVAL).await;
            match self.poll(Some(primary)).await {
                Ok(named) if named != *primary => return,
                outcome => connection.set_named(outcome.is_ok()),
            }
        }
    }

    /// What an operator should know: Sentinels that are too few, do not answer, name another server than this one,
    /// cannot log in to it, or are failing it over.
    pub(super) async fn check(&mut self, primary: &CommandConnection) -> Vec<Trouble> {
        let Self { dialer, service, sentinels, .. } = self;
        let mut troubles = Vec::new();
        if sentinels.len() < 3 {
            troubles.push(Trouble::new(
                "its URL lists fewer than three Sentinels, so no majority corrects one that is out of date",
                "list all of them with &node=HOST:PORT",
            ));
        }
        // One that hangs takes seconds, in which a failover may begin and end. So the others are asked again afterwards.
        let first = join_all(sentinels.iter_mut().map(|sentinel| sentinel.ask(dialer, service))).await;
        let answers = sentinels.iter_mut().zip(first).map(async |(sentinel, first)| {
            // The state comes first: the leader of a failover that ends in between names the new primary.
            let state = sentinel.state(service).await;
            (state, if first.is_ok() { sentinel.ask(dialer, service).await } else { first })
        });
        let (states, named): (Vec<_>, Vec<_>) = join_all(answers).await.into_iter().unzip();
        let is_replaced = is_replaced(primary.location(), &named, &states);
        let mut agreeing = Vec::new();
        for (sentinel, named) in sentinels.iter().zip(named) {
            match named {
                Ok(named) if named == *primary.location() => {
                    agreeing.extend(sentinel.connection.as_ref().map(|open| (&sentinel.location, open)));
                }
                Ok(named) => {
                    let problem = format!("it names another primary, {}", named.label());
                    let advice = "during a failover, wait; otherwise let it reach the other Sentinels";
                    let kind = if is_replaced { Kind::FailingOver } else { Kind::Other };
                    troubles.push(at(
                        "Sentinel",
                        &sentinel.location,
                        Trouble::new(problem, advice).of_kind(kind),
                    ));
                }
                Err(trouble) if trouble.kind == Kind::Absent => troubles.push(trouble),
                Err(trouble) => troubles.push(undecided(trouble)),
            }
        }
        troubles.extend(find_failover(sentinels, &states));
        troubles.extend(logins::check(&agreeing, service, primary).await);
        troubles
    }

    /// Asks all Sentinels. While a majority names the `current` primary, there is time to connect to the others too.
    async fn poll(&mut self, current: Option<&Location>) -> Result<Location, Trouble> {
        let asked = self.sentinels.len();
        let asks = self.sentinels.iter_mut().map(|one| one.ask(&self.dialer, &self.service)).collect();
        let is_news = |named: &[Location]| {
            majority(named, asked, Location::eq).is_some_and(|primary| Some(primary) != current)
        };
        let named = gather(asks, self.dialer.timeout, is_news).await.map_err(|trouble| match asked {
            1 => trouble,
            _ => {
                let problem = format!("none of its {asked} Sentinels names a primary; {}", trouble.problem);
                Trouble { problem: problem.into(), ..trouble }
            }
        })?;
        let Some(primary) = verdict(&named, asked, Location::eq) else {
            let named: Vec<String> = named.iter().map(Location::label).collect();
            return Err(Trouble::new(
                format!("no majority of its {asked} Sentinels agrees on the primary: {}", named.join(", ")),
                "wait for the failover; if this lasts, let this client and the Sentinels reach all of them",
            ));
        };
        self.named.take_if(|(last, _)| last != primary);
        Ok(primary.clone())
    }
}

/// What a Sentinel knows of its service. `None` without a connection to it.
type State = Option<Result<HashMap<String, String>, Trouble>>;

impl Sentinel {
    async fn state(&self, service: &str) -> State {
        let reply = self.connection.as_ref()?.call(&["SENTINEL", "master", service]).await;
        let decode = |reply: Value| reply.convert().map_err(|_| "unexpected reply to SENTINEL MASTER".into());
        Some(reply.map_err(|error| trouble(&error)).and_then(decode))
    }

    /// The primary that this Sentinel names.
    async fn ask(&mut self, dialer: &Dialer, service: &str) -> Result<Location, Trouble> {
        self.connection.take_if(|opened| opened.has_ended());
        let question = ["SENTINEL", "get-master-addr-by-name", service];
        let named = async {
            let reply = match &self.connection {
                Some(opened) => opened.call(&question).await,
                None => {
                    let (opened, reply) =
                        NodeConnection::open(&dialer.to(self.location.clone()), &question).await?;
                    self.connection = Some(opened);
                    reply
                }
            };
            primary(reply, service, &self.location)
        };
        named.await.map_err(|mut trouble| {
            self.connection = None;
            if trouble.kind == Kind::Login {
                trouble = trouble.with_advice("correct sentinelUsername and sentinelPassword in its URL");
            }
            at("Sentinel", &self.location, trouble)
        })
    }
}

/// A Sentinel's problem, which keeps it from telling of a failover that it leads.
fn undecided(trouble: Trouble) -> Trouble {
    let problem = format!("{}, so it is not known whether a failover is in progress", trouble.problem);
    Trouble { kind: Kind::FailingOver, problem: problem.into(), ..trouble }
}

/// Whether a failover has ended since the connection to `primary` was opened. Its leader is the first to name another primary.
fn is_replaced(primary: &Location, named: &[Result<Location, Trouble>], states: &[State]) -> bool {
    let epoch = |state: &State| state.as_ref()?.as_ref().ok()?.get("config-epoch")?.parse::<u64>().ok();
    let epochs = |agrees: bool| {
        let is_such = move |named: &Location| (named == primary) == agrees;
        let such = named.iter().zip(states).filter(move |(named, _)| named.as_ref().is_ok_and(is_such));
        such.map(move |(_, state)| epoch(state))
    };
    let is_outdated =
        epochs(true).flatten().max().is_some_and(|own| epochs(false).any(|other| other > Some(own)));
    is_outdated || epochs(true).count() <= named.len() / 2
}

/// Sentinels name the old primary until its replica is promoted, and only the one that leads a failover knows of it.
fn find_failover(sentinels: &[Sentinel], states: &[State]) -> Option<Trouble> {
    // The others have been reported already.
    let answers = sentinels.iter().zip(states).filter(|(sentinel, _)| sentinel.connection.is_some());
    let mut answers = answers.filter_map(|(sentinel, state)| Some((&sentinel.location, state.as_ref()?)));
    let is_failing_over = |state: &HashMap<String, String>| {
        state.get("flags").is_some_and(|flags| flags.split(',').any(|flag| flag == "failover_in_progress"))
    };
    if let Some((leader, _)) = answers.clone().find(|(_, state)| state.as_ref().is_ok_and(is_failing_over)) {
        let trouble = Trouble::new(
            "a failover is in progress",
            remedy!["wait: ", Check::Wait, " returns when it is over"],
        );
        return Some(at("Sentinel", leader, trouble.of_kind(Kind::FailingOver)));
    }
    let mut failures =
        answers.clone().filter_map(|(location, state)| Some((location, state.as_ref().err()?)));
    if let Some((location, trouble)) = failures.find(|(_, trouble)| !trouble.kind.is_denial()) {
        return Some(undecided(at("Sentinel", location, trouble.clone())));
    }
    answers.any(|(_, state)| state.is_err()).then(|| {
        Trouble::new(
            "this user may not ask its Sentinels whether a failover is in progress",
            "allow sentinelUsername +sentinel|master. Without that, wait until every Sentinel names the new primary before you rely on \
             this command",
        )
    })
}

fn primary(reply: Reply, service: &str, sentinel: &Location) -> Result<Location, Trouble> {
    let reply = reply.map_err(|error| match &error {
        Failure::Server(text) if text.contains("unknown command") => {
            Trouble::new("it is no Sentinel", PLAIN).of_kind(Kind::Absent)
        }
        _ => trouble(&error),
    })?;
    let unknown = || Trouble::new(format!("it monitors no service {service}"), "correct sentinelServiceName");
    location(&reply, sentinel).ok_or_else(|| unknown().of_kind(Kind::Absent))
}

/// Connects to a primary, and reads its run id if it shows one.
async fn open(dialer: &Dialer, primary: &Location) -> Result<(CommandConnection, Option<String>), Trouble> {
    let opened = CommandConnection::open(dialer.to(primary.clone()), &[&["INFO", "server"]]).await;
    let (connection, replies) = opened.map_err(|trouble| at("primary", primary, trouble))?;
    let info = only(replies).ok().and_then(Value::into_string);
    let run_id =
        info.and_then(|info| Some(info.lines().find_map(|line| line.strip_prefix("run_id:"))?.to_owned()));
    Ok((connection, run_id))
}
