//! Operators' commands for a set of endpoints. The command `leasehold` calls these functions; clients never
//! do.
//!
//! * [`status`]: shows who holds which lease. [`revoke`]: takes a lease away from its holder.
//! * [`diagnose`]: finds what keeps endpoints from voting, with remedies. [`members`]: shows which endpoints
//!   vote together.
//!
//! Clients create a set from new endpoints by themselves. They wait 31 s before the first lease, because the
//! endpoints may have forgotten votes. These functions rely on what an operator knows:
//!
//! * [`declare_new`]: these servers have never voted, so there is no need to wait. [`force_new`]: the same, after a
//!   client has created their set.
//! * [`move_set`]: other endpoints replace these.
//! * [`set_failovers`], [`declare_new_for_failovers`]: replicas of these servers may be promoted.
//! * [`spread`], [`declare_new_sets`]: several sets in a large cluster share the names.
//! * [`forget`]: the other members of the set are gone for good.
//!
//! Never call them from a start-up script: it would repeat the declaration after a loss of data, when it is no
//! longer true.

mod diagnosis;
mod keys;
mod leases;
mod revocation;
mod runs;
mod servers;
mod spread;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use leasehold_proto::membership::address::{is_found, is_same};
use leasehold_proto::membership::join::{JoinReply, JoinRequest, SetId};
use leasehold_proto::membership::set_move::{MoveError, SetMove, Step};
use leasehold_proto::{NameError, Quorum};

pub use self::diagnosis::{Finding, diagnose};
pub use self::leases::{LeaseReport, LeaseStanding, Status, status};
pub use self::revocation::revoke;
pub use self::runs::JobRun;
use self::servers::{Servers, Sets, addresses, failed};
pub use self::spread::{declare_new_sets, spread};
use crate::config::ClientBuilder;
use crate::endpoint::{CallError, Endpoint};
use crate::error::{ConfigError, ConnectError, EndpointReasons};
pub use crate::system::identity::Holder;

/// Why an operator's command failed. If a variant says that nothing was written, that holds for every
/// endpoint.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum AdminError {
    /// A setting is invalid. Nothing has been written.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// An endpoint did not answer, or refused the command.
    #[error("endpoint {endpoint}: {reason}")]
    Endpoint {
        /// The endpoint's label.
        endpoint: String,
        /// What went wrong.
        reason: String,
    },
    /// An endpoint belongs to a set. Nothing has been written. If a client has just created it on new servers, see
    /// [`force_new`].
    #[error("endpoint {endpoint} is not new: it belongs to the set of {members}")]
    NotNew {
        /// The endpoint's label.
        endpoint: String,
        /// The members of its set.
        members: String,
    },
    /// An endpoint has a trace of an earlier vote or set. Nothing has been written.
    #[error(
        "endpoint {endpoint} is not new: {trace}. Use it as it is: `leasehold doctor --wait` waits for any quarantine"
    )]
    HasVoted {
        /// The endpoint's label.
        endpoint: String,
        /// What was found.
        trace: String,
    },
    /// The lease's name is invalid.
    #[error(transparent)]
    Name(#[from] NameError),
    /// The lock's key holds something that leasehold did not write.
    #[error("key {key} holds something that is not a lease; `leasehold doctor` says how to move it away")]
    NotALock {
        /// The key.
        key: String,
    },
    /// Nobody holds a lease on the name.
    #[error("nobody is known to hold a lease on {name:?}")]
    NotHeld {
        /// The lease's name.
        name: String,
    },
    /// Too few endpoints recorded a revocation. It remains on those that did. Running the command again is
    /// safe.
    #[error(
        "the lease is not revoked, because too few endpoints took note: {endpoints}. See `leasehold doctor`"
    )]
    NoMajority {
        /// Each endpoint that failed, and why.
        endpoints: EndpointReasons,
    },
    /// The endpoints did not move to the new set. Run the command again to continue.
    #[error(transparent)]
    Move(#[from] MoveError),
    /// The endpoints are declared new, but have not formed a set. The next client will create it.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The endpoints belong to separate sets, or only some belong to their set. Nothing has been written.
    #[error("{problem}")]
    ListDiffers {
        /// The sets, and the command that makes one set of the endpoints.
        problem: String,
    },
    /// The endpoints cannot have that many sets, or have several already. Nothing has been written.
    #[error("{problem}")]
    Sets {
        /// The reason, and what to do.
        problem: String,
    },
}

leasehold_proto::debug_as_display!(AdminError);

/// An endpoint's state, as it reports it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct EndpointReport {
    /// Host and port, or the path of a socket.
    pub endpoint: String,
    /// Whether the endpoint answers. If not, nothing is known about its set.
    pub answers: bool,
    /// Whether it refuses this client's password, rights, certificate or database number.
    pub is_denied: bool,
    /// The members of the endpoint's set, by the addresses under which they joined. Empty if it belongs to no
    /// set.
    pub members: Vec<String>,
    /// Whether its set is made for failovers.
    pub failovers: bool,
    /// The longest TTL that its set grants. `None` if it belongs to no set.
    pub max_ttl: Option<Duration>,
    /// Whether the endpoint votes now.
    pub votes: bool,
    /// Why the endpoint does not vote, and for how long; or why it does not answer.
    pub reason: Option<String>,
    /// The problem and its remedy if the endpoints belong to separate sets, or only some belong to their set. It is the same
    /// in each endpoint's report.
    pub list_problem: Option<String>,
    /// If names are [`spread`]: the number of the endpoint's set, from 1. `None` for the URL's own members.
    pub set: Option<usize>,
}

impl fmt::Display for EndpointReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.votes { "votes" } else { "does not vote" };
        write!(f, "{}: {state}", self.endpoint)?;
        if let Some(reason) = &self.reason {
            write!(f, " ({reason})")?;
        }
        match self.members.as_slice() {
            [] if self.answers => f.write_str("; belongs to no set"),
            [] => Ok(()),
            members => write!(f, "; members: {}", members.join(", ")),
        }
    }
}

impl EndpointReport {
    fn new(endpoint: &Arc<dyn Endpoint>, reply: &Result<JoinReply, CallError>) -> Self {
        let endpoint = endpoint.label().to_owned();
        let reply = match reply {
            Ok(reply) => reply,
            Err(error) => {
                let reason = Some(error.to_string());
                return Self {
                    endpoint,
                    answers: false,
                    is_denied: error.trouble().kind.is_denial(),
                    members: Vec::new(),
                    failovers: false,
                    max_ttl: None,
                    votes: false,
                    reason,
                    list_problem: None,
                    set: None,
                };
            }
        };
        // Without a set, the end of a precaution changes nothing.
        let quarantine =
            reply.quarantine.as_ref().filter(|found| reply.record.is_some() || !found.is_precaution);
        let quarantine = quarantine
            .map(|found| format!("in quarantine for {} s: {}", found.left_ms.div_ceil(1_000), found.reason));
        let failovers = reply.record.as_ref().is_some_and(|record| record.failovers);
        let is_unconfirmed = failovers && reply.roster.as_ref().is_none_or(|roster| !roster.is_confirmed);
        let unconfirmed =
            is_unconfirmed.then(|| "the other members do not count this process yet".to_owned());
        let reason =
            reply.obstacle(failovers).map(|trouble| trouble.to_string()).or(unconfirmed).or(quarantine);
        let votes = reply.voter.is_some() && reason.is_none();
        let members = addresses(reply.record.as_ref());
        let max_ttl = reply.record.as_ref().map(|record| Duration::from_millis(record.lease_ttl_ms().into()));
        Self {
            endpoint,
            answers: true,
            is_denied: false,
            members,
            failovers,
            max_ttl,
            votes,
            reason,
            list_problem: None,
            set: None,
        }
    }
}

/// Asks each endpoint for its set, and whether it votes. The members of any [listed](spread) sets follow.
///
/// # Errors
/// [`AdminError::Config`]. An endpoint that does not answer is part of the report, with the reason.
pub async fn members(builder: &ClientBuilder) -> Result<Vec<EndpointReport>, AdminError> {
    Ok(Servers::connect(builder)?.look_at_sets().await.reports())
}

/// Declares that these servers have never voted, and creates their set. Clients then get their first lease at
/// once instead of after a quarantine.
///
/// Only use this for servers that are really new. If a set has lost its data, its leases may still be held.
///
/// # Errors
/// [`AdminError`] unless every endpoint answers and none belongs to a set.
pub async fn declare_new(builder: ClientBuilder) -> Result<(), AdminError> {
    let servers = Servers::connect(&builder)?;
    servers.check_blank().await?;
    servers.start_new(builder).await
}

/// Like [`declare_new`], but the set is [made for failovers](set_failovers).
///
/// # Errors
/// [`AdminError`] unless every endpoint answers and none belongs to a set.
pub async fn declare_new_for_failovers(builder: ClientBuilder) -> Result<(), AdminError> {
    let servers = Servers::connect(&builder)?;
    servers.check_blank().await?;
    // First, or a running client would start the set in quarantine.
    servers.tell_all(&JoinRequest::DeclareNew).await?;
    servers.begin_set_for_failovers(None).await?;
    servers.start_new(builder).await
}

/// Like [`declare_new`], but also for servers on which a client has already created a set that is waiting for its
/// first quarantine to end. Returns the set's longest TTL, which that client has chosen.
///
/// Servers that all lost their data look the same. Their leases may still be held, and would be granted again.
///
/// # Errors
/// [`AdminError`] unless every endpoint answers and none has a trace of an earlier vote or set.
pub async fn force_new(builder: ClientBuilder) -> Result<Duration, AdminError> {
    let servers = Servers::connect(&builder)?;
    let mut ttl_ms = servers.ttl_ms_max;
    let replies = servers.tell_all(&JoinRequest::Look).await?;
    servers.check_list(&replies)?;
    servers.check_never_spread().await?;
    for (endpoint, reply) in servers.endpoints.iter().zip(replies) {
        if let Some(trace) =
            servers.find_trace(endpoint, &reply).await.map_err(|error| failed(endpoint, &error))?
        {
            return Err(AdminError::HasVoted { endpoint: endpoint.label().to_owned(), trace });
        }
        ttl_ms = reply.record.map_or(ttl_ms, |record| record.ttl_ms);
    }
    servers.start_new(builder).await?;
    // The endpoints have the last word: one may know of a loss of data that its reply did not show.
    for (endpoint, reply) in servers.endpoints.iter().zip(servers.tell_all(&JoinRequest::DeclareNew).await?) {
        if let Some(quarantine) = reply.quarantine {
            let reason = format!("it stays in quarantine for {} s", quarantine.left_ms.div_ceil(1_000));
            return Err(AdminError::Endpoint { endpoint: endpoint.label().to_owned(), reason });
        }
    }
    Ok(Duration::from_millis(ttl_ms.into()))
}

impl Sets {
    fn reports(&self) -> Vec<EndpointReport> {
        [&self.root]
            .into_iter()
            .chain(&self.listed)
            .flat_map(|set| set.servers.reports(&set.replies))
            .collect()
    }
}

impl Servers {
    /// Describes each endpoint by its reply to a look.
    fn reports(&self, replies: &[Result<JoinReply, CallError>]) -> Vec<EndpointReport> {
        let membership = self.membership_after(replies.iter().map(|reply| reply.as_ref().ok()));
        let list_problem = membership.list_trouble().map(|trouble| trouble.to_string());
        let report = |(id, (endpoint, reply))| {
            let mut report = EndpointReport {
                list_problem: list_problem.clone(),
                set: self.number,
                ..EndpointReport::new(endpoint, reply)
            };
            let advice = if report.members.is_empty() { String::new() } else { membership.advice_if_new(id) };
            report.reason = report.reason.map(|reason| membership.complete(&reason) + &advice);
            if report.votes && membership.is_stranger(id) {
                report.votes = false;
                report.reason = Some("another set is listed too".to_owned());
            }
            report
        };
        membership.quorum().ids().zip(self.endpoints.iter().zip(replies)).map(report).collect()
    }

    /// Checks that the endpoints with these replies have one set, or none.
    fn check_list(&self, replies: &[JoinReply]) -> Result<(), AdminError> {
        let trouble = self.membership_after(replies.iter().map(Some)).list_trouble();
        trouble.map_or(Ok(()), |trouble| Err(AdminError::ListDiffers { problem: trouble.to_string() }))
    }

    /// Checks that every endpoint answers and belongs to no set, and that they can form one. A declaration would outlast
    /// the failure.
    async fn check_blank(&self) -> Result<(), AdminError> {
        for (endpoint, reply) in self.endpoints.iter().zip(self.tell_all(&JoinRequest::Look).await?) {
            if reply.record.is_some() {
                let members = addresses(reply.record.as_ref()).join(", ");
                return Err(AdminError::NotNew { endpoint: endpoint.label().to_owned(), members });
            }
        }
        Quorum::new(self.endpoints.len()).map_err(ConfigError::from)?;
        self.check_never_spread().await
    }

    /// Declares the servers new, and creates their set unless they have one.
    async fn start_new(&self, mut builder: ClientBuilder) -> Result<(), AdminError> {
        self.tell_all(&JoinRequest::DeclareNew).await?;
        builder.is_quiet = true;
        let client = builder.connect().await?;
        // The set is made. Who votes late needs no person: the next client gives it its place.
        let within = Duration::from_millis(self.timeout_ms.into());
        drop(client.wait_until_all_vote(within).await);
        Ok(())
    }

    /// Describes a trace of an earlier vote or set on an endpoint, if it has one.
    async fn find_trace(
        &self,
        endpoint: &Arc<dyn Endpoint>,
        reply: &JoinReply,
    ) -> Result<Option<String>, CallError> {
        if let Some(quarantine) = reply.quarantine.as_ref().filter(|quarantine| !quarantine.is_precaution) {
            return Ok(Some(quarantine.reason.to_string()));
        }
        if reply.record.as_ref().is_some_and(|record| !record.from.is_empty()) {
            return Ok(Some("its set took the place of another".to_owned()));
        }
        let space = &self.space;
        let prefixes =
            [space.fence_prefix(), space.lock_prefix(), space.grace_prefix(), space.started_prefix()];
        Ok(match self.names_on(endpoint, &prefixes, 0).await? {
            (names, _) if !names.is_empty() => Some("it has tokens or locks of earlier leases".to_owned()),
            // A cache evicts the keys that would tell.
            _ if reply.has_voted => Some("it has been voting since it started".to_owned()),
            (_, true) if !endpoint.can_copy() => {
                Some("it has too many keys to rule out earlier leases".to_owned())
            }
            _ => None,
        })
    }
}

/// Moves a set from the endpoints of one builder to those of another. This replaces, adds or removes
/// endpoints, or changes the longest TTL. Endpoints may be in both lists. `gone` names members of the old set
/// that will never answer again, as [`members`] shows them.
///
/// All leases end. No lease is granted until the longest TTL of both sets has passed, or 30 s unless a majority of the old
/// set answers. This function returns that time. Clients need the new list only if their old one does not contain a majority of the new
/// members.
///
/// Names stay [`spread`] over as many sets, with TTLs of up to 20 s, as far as the new endpoints' cluster has fit primaries.
///
/// # Errors
/// [`AdminError::Move`] unless every new endpoint answers, and every old one that is not `gone`. After an
/// error, endpoints may not vote until the command has been run again and succeeds.
pub async fn move_set(
    from: &ClientBuilder,
    to: &ClientBuilder,
    gone: &[String],
) -> Result<Duration, AdminError> {
    let (old, new) = (Servers::connect(from)?, Servers::connect(to)?);
    // A slot or a service does not tell clusters apart. The old member would be taken for the new one, and keep voting.
    for (endpoint, url) in
        old.endpoints.iter().zip(&old.command_line.urls).filter(|(endpoint, _)| is_found(endpoint.label()))
    {
        if new
            .endpoints
            .iter()
            .zip(&new.command_line.urls)
            .any(|(other, other_url)| other.label() == endpoint.label() && other_url != url)
        {
            let reason = "both sets have it, under different nodes. Name the same nodes if it stays; otherwise give the new set other slots or services";
            return Err(AdminError::Endpoint {
                endpoint: endpoint.label().to_owned(),
                reason: reason.to_owned(),
            });
        }
    }
    let sets = new.choose_sets_like(&old).await;
    let is_new = |endpoint: &Arc<dyn Endpoint>| {
        new.endpoints.iter().any(|other| is_same(other.label(), endpoint.label()))
    };
    let left = old.endpoints.into_iter().filter(|endpoint| !is_new(endpoint));
    let members = new.endpoints.len();
    let servers = Servers { endpoints: new.endpoints.iter().cloned().chain(left).collect(), ..new };
    let listed = servers.endpoints.iter().enumerate();
    let listed = listed.map(|(place, endpoint)| (endpoint.label().into(), place < members)).collect();
    let gone = gone.iter().map(|address| address.as_str().into()).collect();
    let command = SetMove::new(SetId::new(rand::random()), servers.ttl_ms_max, listed, gone)?;
    run_move(&servers, members, command.with_sets(sets), true).await
}

/// Makes a set fit for failovers, or an ordinary set again. In a set for failovers, members may have replicas, and a
/// restarted or promoted server votes only after every other member has answered. Clients older than 0.1.2 cannot use it.
///
/// This [moves](move_set) the same endpoints to a new set, so all leases end. Returns how long no lease is granted, or
/// `None` if the set already is as wanted. Endpoints without a set get one.
///
/// # Errors
/// [`AdminError`] unless the builder lists every member, and all answer. An ordinary set can have no replicas, and no
/// members in a cluster or under Sentinels. After [`AdminError::Move`], run the command again.
pub async fn set_failovers(builder: &ClientBuilder, failovers: bool) -> Result<Option<Duration>, AdminError> {
    let servers = Servers::connect(builder)?;
    let replies = servers.tell_all(&JoinRequest::Look).await?;
    let first = &servers.endpoints[0];
    let refuse =
        |reason: &str| AdminError::Endpoint { endpoint: first.label().to_owned(), reason: reason.to_owned() };
    let Some(record) = replies.iter().find_map(|reply| reply.record.as_ref()) else {
        if !failovers {
            return Ok(None);
        }
        // The servers may have lost their data, so the set begins in quarantine.
        servers.begin_set_for_failovers(None).await?;
        builder.clone().connect().await?;
        let replies = servers.tell_all(&JoinRequest::Look).await?;
        let left_ms = replies.iter().filter_map(|reply| Some(reply.quarantine.as_ref()?.left_ms)).max();
        return Ok(Some(Duration::from_millis(left_ms.unwrap_or_default())));
    };
    if record.members.len() != replies.len() {
        servers.check_list(&replies)?;
        let members = addresses(Some(record)).join(", ");
        return Err(refuse(&format!("list exactly the members of its set: {members}")));
    }
    if !failovers && servers.endpoints.iter().any(|endpoint| is_found(endpoint.label())) {
        return Err(refuse("a set in a cluster or under Sentinels is always made for failovers"));
    }
    let is_done = |reply: &JoinReply| reply.voter.is_some() && reply.record.as_ref() == Some(record);
    if record.failovers == failovers && replies.iter().all(is_done) {
        return Ok(None);
    }
    let listed = servers.endpoints.iter().map(|endpoint| (endpoint.label().into(), true)).collect();
    let command = SetMove::new(SetId::new(rand::random()), record.lease_ttl_ms(), listed, Vec::new())?;
    let command = command.with_failovers(failovers).with_sets(servers.choose_sets_like(&servers).await);
    run_move(&servers, replies.len(), command, true).await.map(Some)
}

/// Carries out a move. The first `members` endpoints form the new set. Unless they `must_save` their data, they only try.
async fn run_move(
    servers: &Servers,
    members: usize,
    mut command: SetMove,
    must_save: bool,
) -> Result<Duration, AdminError> {
    loop {
        match command.poll_step() {
            Step::Ask(calls) => {
                let list = calls.iter().find_map(|(_, request)| match request {
                    JoinRequest::Accept { record, .. } => record.list.as_deref(),
                    _ => None,
                });
                if let Some(list) = list {
                    servers.create_listed(list).await?;
                }
                let calls = calls.into_iter().map(async |(place, request)| {
                    (place, servers.ask(&servers.endpoints[place], &request).await)
                });
                let mut replies = vec![None; servers.endpoints.len()];
                let mut denials = Vec::new();
                for (place, reply) in join_all(calls).await {
                    if let Some(error) = reply.as_ref().err().filter(|error| error.trouble().kind.is_denial())
                    {
                        denials.push((servers.endpoints[place].label(), error.to_string()));
                    }
                    replies[place] = reply.ok();
                }
                command.handle_replies(replies).map_err(|error| with_denial(error, &denials))?;
            }
            Step::Save(places) => {
                for place in places {
                    let endpoint = &servers.endpoints[place];
                    if let (Err(error), true) = (endpoint.save(servers.timeout_ms).await, must_save) {
                        return Err(failed(endpoint, &error));
                    }
                }
                command.handle_saved();
            }
            Step::Done(record) => {
                // A set for failovers gets its first roster from the processes that have just accepted it.
                if record.failovers {
                    servers.restore_members().await;
                }
                // Data without the start would make clients wait for an operator, should all members restart from it.
                let save = async |endpoint: &Arc<dyn Endpoint>| {
                    if let Err(error) = endpoint.save(servers.timeout_ms).await {
                        tracing::warn!(endpoint = endpoint.label(), reason = %error, "its data was not saved");
                    }
                };
                join_all(servers.endpoints[..members].iter().map(save)).await;
                return Ok(Duration::from_millis(command.quarantine_ms().into()));
            }
        }
    }
}

/// Corrects an error that calls an endpoint silent, although it has refused a password, a right or a certificate.
fn with_denial(error: MoveError, denials: &[(&str, String)]) -> MoveError {
    if let MoveError::Missing { endpoint, .. } | MoveError::Silent { endpoint } = &error
        && let Some((_, reason)) = denials.iter().find(|(label, _)| is_same(label, endpoint))
    {
        return MoveError::Missing { endpoint: Arc::clone(endpoint), reason: Some(reason.as_str().into()) };
    }
    error
}

/// Makes these endpoints forget their set, so that they can form a new one. Use this when a majority of
/// members is gone for good or lost its data at the same time. A set that a client then creates waits 31 s.
///
/// Only safe if no other member of the set is alive: it would keep voting in the old set.
///
/// The members of an ordinary set save their data. A restart would otherwise bring back that set, and its longest TTL.
///
/// # Errors
/// [`AdminError::Endpoint`] if an endpoint does not answer, or cannot save its data. Both are tried before anything is
/// changed. Run the command again after any error.
pub async fn forget(builder: &ClientBuilder) -> Result<(), AdminError> {
    let servers = Servers::connect(builder)?;
    let replies = servers.tell_all(&JoinRequest::Look).await?;
    let save = async |(endpoint, reply): (&Arc<dyn Endpoint>, &JoinReply)| {
        // A new process does not trust the record of a set for failovers, and managed services may not offer to save.
        if reply.record.as_ref().is_some_and(|record| record.failovers) {
            return Ok(());
        }
        endpoint.save(servers.timeout_ms).await.map_err(|error| failed(endpoint, &error))
    };
    let save_all = || try_join_all(servers.endpoints.iter().zip(&replies).map(&save));
    save_all().await?;
    let forgotten = servers.tell_all(&JoinRequest::Forget).await;
    save_all().await.and(forgotten).map(drop)
}
