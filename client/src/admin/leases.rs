//! Shows which client holds which lease.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use leasehold_proto::membership::join::JoinReply;
use leasehold_proto::wire::lock_record::{Lock, LockRecord, possible_holders};
use leasehold_proto::{LeaseName, OwnerId};

use super::lookout::Lookout;
use super::pattern::NamePattern;
use super::servers::{Seen, Servers, Sets};
use super::skips::Skip;
use super::{AdminError, EndpointReport, Holder, JobRun};
use crate::config::ClientBuilder;
use crate::endpoint::search::{Incomplete, go_on_if, scan};
use crate::endpoint::{AdminEndpoint, CallError, KeySource, NAMES_LEN_MAX};
use crate::error::HOLDERS_MAX;
use crate::recipes::slots;

/// The most pages of one listing. A library has at most 256.
const PAGES_MAX: u32 = 1_000;
/// How many calls for locks are sent at once: enough for all slots of a name. Together they delay a vote by some milliseconds.
const SHOWS_MAX: usize = (HOLDERS_MAX as usize).div_ceil(NAMES_LEN_MAX);

/// What the endpoints of a set report.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Status {
    /// Each endpoint, and whether it votes.
    pub endpoints: Vec<EndpointReport>,
    /// Leases by name. A lease requested by name is listed even if nobody holds it, and its held slots follow.
    pub leases: Vec<LeaseReport>,
    /// Whether the list is incomplete: there are more leases than requested, or too few endpoints have listed all of
    /// theirs, or can tell of a slot.
    pub is_cut: bool,
}

/// A lease, according to its endpoints.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LeaseReport {
    /// The lease's name.
    pub name: String,
    /// Whether the lease is held.
    pub standing: LeaseStanding,
    /// The holder. `None` if nobody holds the lease, the holder's client has not identified itself, or there
    /// are `rivals`.
    pub holder: Option<Holder>,
    /// The clients that may hold it, if there are several, because endpoints disagree while others do not answer.
    pub rivals: Vec<Option<Holder>>,
    /// The fencing token. `None` if only grace locks exist.
    pub fencing_token: Option<u64>,
    /// When the lease was granted, to within a second.
    pub since: Option<SystemTime>,
    /// How many endpoints name this holder.
    pub votes: usize,
    /// How many members the set has.
    pub members: usize,
    /// How long until others can acquire the lease, at the latest, if nobody renews it.
    pub left: Duration,
    /// How many clients are waiting for the lease.
    pub waiters: u32,
    /// The reason an operator gave for revoking the lease, if one did.
    pub revocation: Option<String>,
    /// The last run, if this is a scheduled job and was requested by name.
    pub last_run: Option<JobRun>,
    /// How long until that job may start again. `None` if its records have no mark, or have ended.
    pub next_start: Option<Duration>,
    /// Until when a scheduled job of this name is skipped, if it was requested by name.
    pub skip: Option<Skip>,
}

/// Whether a lease is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LeaseStanding {
    /// Nobody holds it.
    Free,
    /// Nobody is known to hold the lease, but fewer than a majority of endpoints can tell. The others do not
    /// answer, or may have forgotten locks.
    Unknown,
    /// A majority names the same holder.
    Held,
    /// A majority names the same holder, but on grace locks: the holder's renewals get no answers.
    Degraded,
    /// Locks exist, but no majority names the same holder. The lease is being acquired or released, its
    /// holder has died, or endpoints do not answer.
    Unsettled,
}

/// [`Lookout::status`], over connections of its own.
///
/// # Errors
/// [`AdminError::Config`], and those of that method.
pub async fn status(
    builder: &ClientBuilder,
    name: Option<&str>,
    len_max: usize,
) -> Result<Status, AdminError> {
    Lookout::connect(builder)?.status(name, len_max).await
}

impl Lookout {
    /// Shows the lease with this name and its slots, or all held leases if there is no name, but at most `len_max`.
    ///
    /// # Errors
    /// [`AdminError::Name`]. An endpoint that does not answer is part of the report, with the reason.
    pub async fn status(&mut self, name: Option<&str>, len_max: usize) -> Result<Status, AdminError> {
        let Some(name) = name else { return self.list(&NamePattern::new("*"), len_max).await };
        let name = LeaseName::from_text(name)?;
        let sets = self.look().await;
        let (lease, slots, skip) =
            tokio::join!(sets.route(&name).lease_with_run(&name), sets.slots(&name), sets.skip(&name));
        let lease = lease.map(|lease| LeaseReport { skip, ..lease });
        let is_cut = slots.iter().any(|slot| slot.standing == LeaseStanding::Unknown);
        let exists =
            |slot: &LeaseReport| !matches!(slot.standing, LeaseStanding::Free | LeaseStanding::Unknown);
        let leases = lease.into_iter().chain(slots.into_iter().filter(exists)).collect();
        Ok(Status { endpoints: sets.reports(), leases, is_cut })
    }

    /// Shows the held leases whose names match, but at most `len_max`.
    ///
    /// # Errors
    /// [`AdminError::Endpoint`] if every endpoint that answers refuses to list its locks.
    pub async fn list(&mut self, pattern: &NamePattern, len_max: usize) -> Result<Status, AdminError> {
        let sets = self.look().await;
        let mut status = Status { endpoints: sets.reports(), leases: Vec::new(), is_cut: false };
        for set in sets.granting() {
            let (names, is_cut) = set.servers.held_names(&set.replies, pattern, len_max).await?;
            // A lease may have ended since it was listed.
            let leases = set.leases(&names).await.into_iter();
            status.leases.extend(leases.filter(|lease| lease.standing != LeaseStanding::Free));
            status.is_cut |= is_cut || status.leases.len() > len_max;
        }
        status.leases.sort_by(|one, other| one.name.cmp(&other.name));
        status.leases.truncate(len_max);
        Ok(status)
    }
}

impl Sets {
    /// Every slot that a name can have, in order. A lone holder can have any of them.
    async fn slots(&self, of: &LeaseName) -> Vec<LeaseReport> {
        let all = Vec::from_iter((1..=HOLDERS_MAX).filter_map(|number| slots::name(of, number).ok()));
        let reads = self.granting().iter().map(async |set| {
            let is_its = |slot: &&LeaseName| std::ptr::eq(self.route(slot), set);
            set.leases(&Vec::from_iter(all.iter().filter(is_its).cloned())).await
        });
        let mut slots = join_all(reads).await.concat();
        slots.sort_by(|one, other| (one.name.len(), &one.name).cmp(&(other.name.len(), &other.name)));
        slots
    }
}

impl Seen {
    async fn lease_with_run(&self, name: &LeaseName) -> Option<LeaseReport> {
        let answering = self.answering();
        let (mut leases, last_run) =
            tokio::join!(self.leases(std::slice::from_ref(name)), answering.last_run(name));
        let next_start = if last_run.is_some() { answering.next_start(name).await } else { None };
        Some(LeaseReport { last_run, next_start, ..leases.pop()? })
    }

    /// The endpoints that have answered the look.
    fn answering(&self) -> Servers {
        let all = self.servers.endpoints.iter().zip(&self.replies);
        let endpoints = all.filter(|(_, reply)| reply.is_ok()).map(|(endpoint, _)| Arc::clone(endpoint));
        Servers { endpoints: endpoints.collect(), ..self.servers.clone() }
    }

    async fn leases(&self, names: &[LeaseName]) -> Vec<LeaseReport> {
        let (members, shown) = (member_count(&self.replies), self.servers.show(&self.replies, names).await);
        let report = |(at, name)| LeaseReport::new(name, &records_at(at, &self.replies, &shown), members);
        names.iter().enumerate().map(report).collect()
    }
}

/// The number of members in the set that these endpoints belong to.
pub(super) fn member_count(replies: &[Result<JoinReply, CallError>]) -> usize {
    let records = replies.iter().flatten().filter_map(|reply| reply.record.as_ref());
    records.map(|record| record.members.len()).max().unwrap_or(replies.len())
}

/// Whether the endpoint may lack locks that its member has granted. A new process's quarantine may begin only when it is confirmed.
fn may_have_forgotten(reply: &JoinReply) -> bool {
    reply.quarantine.is_some() || reply.is_unconfirmed()
}

/// Each endpoint's record of the lease at index `at`. `None` if the endpoint does not answer, or may have
/// forgotten the holder.
pub(super) fn records_at(
    at: usize,
    replies: &[Result<JoinReply, CallError>],
    shown: &[Result<Vec<LockRecord>, CallError>],
) -> Vec<Option<LockRecord>> {
    let record = |(reply, records): (&Result<JoinReply, _>, &Result<Vec<LockRecord>, _>)| {
        let record = records.as_ref().ok()?.get(at)?;
        Some(record.clone()).filter(|record| record.exists() || !reply.as_ref().is_ok_and(may_have_forgotten))
    };
    replies.iter().zip(shown).map(record).collect()
}

impl Servers {
    /// Reads each endpoint's record of every name, in the order of `names`.
    pub(super) async fn show(
        &self,
        replies: &[Result<JoinReply, CallError>],
        names: &[LeaseName],
    ) -> Vec<Result<Vec<LockRecord>, CallError>> {
        let calls = self.endpoints.iter().zip(replies).map(async |(endpoint, reply)| match reply {
            Ok(_) => self.show_on(&**endpoint, names).await,
            Err(error) => Err(error.clone()),
        });
        join_all(calls).await
    }

    /// The same for one endpoint.
    pub(super) async fn show_on(
        &self,
        endpoint: &dyn AdminEndpoint,
        names: &[LeaseName],
    ) -> Result<Vec<LockRecord>, CallError> {
        let calls =
            Vec::from_iter(names.chunks(NAMES_LEN_MAX).map(|names| endpoint.show(names, self.timeout_ms)));
        stream::iter(calls).buffered(SHOWS_MAX).try_concat().await
    }

    /// The names of the locks that match, and whether there may be more. Only a majority's answers include every held lease.
    async fn held_names(
        &self,
        replies: &[Result<JoinReply, CallError>],
        pattern: &NamePattern,
        len_max: usize,
    ) -> Result<(Vec<LeaseName>, bool), AdminError> {
        let asked = self
            .endpoints
            .iter()
            .zip(replies)
            .filter_map(|(endpoint, reply)| Some((endpoint, reply.as_ref().ok()?)));
        let asked = Vec::from_iter(asked);
        let found =
            join_all(asked.iter().map(|(endpoint, _)| self.names_on(&***endpoint, pattern, len_max))).await;
        if let (Some(Err(error)), true) = (found.first(), found.iter().all(Result::is_err)) {
            return Err(self.failed(asked[0].0, error));
        }
        let knows_all = |reply: &JoinReply| reply.lists_locks && !may_have_forgotten(reply);
        let complete =
            found.iter().zip(&asked).filter(|(names, (_, reply))| names.is_ok() && knows_all(reply)).count();
        let names = BTreeSet::from_iter(found.into_iter().flatten().flatten());
        let is_cut = complete <= member_count(replies) / 2 || names.len() > len_max;
        Ok((names.into_iter().take(len_max).collect(), is_cut))
    }

    /// The matching names of one endpoint's locks and grace locks. The search ends when it has found more than `len_max`.
    async fn names_on(
        &self,
        endpoint: &dyn AdminEndpoint,
        pattern: &NamePattern,
        len_max: usize,
    ) -> Result<BTreeSet<LeaseName>, CallError> {
        let mut names = BTreeSet::new();
        for prefix in [self.space.lock_prefix(), self.space.grace_prefix()] {
            let add = |key: &str| {
                let name = key.strip_prefix(&prefix).and_then(LeaseName::from_key);
                names.extend(name.filter(|name| pattern.matches(name.as_str())));
                go_on_if(names.len() <= len_max)
            };
            match scan(
                PAGES_MAX,
                |cursor| endpoint.scan(KeySource::Memory, &prefix, cursor, self.timeout_ms),
                add,
            )
            .await
            {
                Ok(()) => {}
                Err(Incomplete::Stopped) => break,
                Err(Incomplete::Failed(error)) => return Err(error),
                Err(Incomplete::TooManyKeys(_)) => {
                    return Err(CallError::Unknown("its list of locks does not end".into()));
                }
            }
        }
        Ok(names)
    }
}

impl LeaseReport {
    pub(super) fn new(name: &LeaseName, records: &[Option<LockRecord>], members: usize) -> Self {
        let majority = members / 2 + 1;
        let possible = possible_holders(records, majority);
        let (holder, rivals) =
            if let [only] = &possible[..] { (Some(only), &[][..]) } else { (None, &possible[..]) };
        let answers = || records.iter().flatten();
        let owned = |record: &&LockRecord| holder.is_some_and(|(owner, _)| record.owner() == Some(*owner));
        let of = |owner: OwnerId| answers().filter(move |record| record.owner() == Some(owner));
        let client = |owner| of(owner).find_map(|record| Holder::parse(record.client.as_ref()?));
        // It is revoked only if that is true whoever holds it.
        let reasons =
            possible.iter().map(|(owner, _)| of(*owner).find_map(|record| record.revocation.as_ref()));
        let revocation = reasons.reduce(|one, other| other.and(one)).flatten().map(ToString::to_string);
        let mut fence = None;
        let mut has_lock = 0;
        for record in answers().filter(owned) {
            if let Some(Lock { fence: own, .. }) = record.lock {
                fence = fence.max(Some(own.get()));
                has_lock += 1;
            }
        }
        let votes = possible.first().map_or(0, |(_, places)| places.len());
        let is_anywhere = answers().any(LockRecord::exists);
        let standing = match () {
            () if votes >= majority && has_lock < majority => LeaseStanding::Degraded,
            () if votes >= majority => LeaseStanding::Held,
            () if is_anywhere => LeaseStanding::Unsettled,
            () if answers().count() < majority => LeaseStanding::Unknown,
            () => LeaseStanding::Free,
        };
        // Others can acquire the lease once a majority of endpoints is free.
        let mut left_ms: Vec<u64> = answers().map(LockRecord::left_ms).collect();
        left_ms.sort_unstable();
        let left_ms = left_ms.get(majority - 1).or_else(|| left_ms.last()).copied().unwrap_or_default();
        Self {
            name: name.to_string(),
            standing,
            holder: holder.and_then(|(owner, _)| client(*owner)),
            rivals: rivals.iter().map(|(owner, _)| client(*owner)).collect(),
            fencing_token: fence,
            // Tokens come from the endpoints' time of day, in microseconds.
            since: fence.map(|token| SystemTime::UNIX_EPOCH + Duration::from_micros(token)),
            votes,
            members,
            left: Duration::from_millis(left_ms),
            waiters: answers().map(|record| record.waiters).max().unwrap_or_default(),
            revocation,
            last_run: None,
            next_start: None,
            skip: None,
        }
    }
}
