//! Shows which client holds which lease.

use std::collections::BTreeSet;
use std::iter::repeat;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use leasehold_proto::LeaseName;
use leasehold_proto::membership::join::JoinReply;
use leasehold_proto::trouble::Trouble;
use leasehold_proto::wire::lock_record::{Lock, LockRecord, possible_holders};

use super::servers::{Seen, Servers};
use super::{AdminError, EndpointReport, Holder, JobRun};
use crate::config::ClientBuilder;
use crate::endpoint::search::{Incomplete, go_on_if, scan};
use crate::endpoint::{AdminEndpoint, CallError, KeySource, NAMES_LEN_MAX};

/// The most `SCAN` calls per endpoint. Each covers about a thousand keys, so this many take about a second.
const SCANS_MAX: u32 = 2_000;

/// What the endpoints of a set report.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Status {
    /// Each endpoint, and whether it votes.
    pub endpoints: Vec<EndpointReport>,
    /// Leases by name. A lease requested by name is listed even if nobody holds it.
    pub leases: Vec<LeaseReport>,
    /// Whether the list is incomplete: there are more leases than requested, more keys than were read, or too few
    /// endpoints have listed theirs.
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
    /// The holder. `None` if nobody holds the lease, or the holder's client has not identified itself.
    pub holder: Option<Holder>,
    /// The fencing token. `None` if only grace locks exist.
    pub fencing_token: Option<u64>,
    /// When the lease was granted, to within a second.
    pub since: Option<SystemTime>,
    /// How many endpoints name this holder.
    pub votes: usize,
    /// How many members the set has.
    pub members: usize,
    /// How long until others can acquire the lease, at the latest, if nobody renews it. `None` if somebody
    /// must delete a key first.
    pub left: Option<Duration>,
    /// How many clients are waiting for the lease.
    pub waiters: u32,
    /// The reason an operator gave for revoking the lease, if one did.
    pub revocation: Option<String>,
    /// The last run, if this is a scheduled job and was requested by name.
    pub last_run: Option<JobRun>,
    /// How long until that job may start again. `None` if its records have no mark, or have ended.
    pub next_start: Option<Duration>,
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
    /// The key holds something that leasehold did not write.
    NotALock,
}

/// Shows the lease with this name, or all held leases if there is no name, but at most `len_max`.
///
/// # Errors
/// [`AdminError::Config`] or [`AdminError::Name`]. An endpoint that does not answer is part of the report,
/// with the reason.
pub async fn status(
    builder: &ClientBuilder,
    name: Option<&str>,
    len_max: usize,
) -> Result<Status, AdminError> {
    let name = name.map(LeaseName::from_text).transpose()?;
    let sets = Servers::connect(builder)?.look_at_sets().await;
    let mut status = Status { endpoints: sets.reports(), leases: Vec::new(), is_cut: false };
    if let Some(name) = name {
        let set = sets.route(&name);
        let last_run = set.servers.last_run(&name).await;
        let next_start = if last_run.is_some() { set.servers.next_start(&name).await } else { None };
        let lease = set.leases(&[name]).await.pop();
        status.leases.extend(lease.map(|lease| LeaseReport { last_run, next_start, ..lease }));
        return Ok(status);
    }
    for set in sets.granting() {
        let (names, is_cut) = set.servers.held_names(&set.replies, len_max).await?;
        status.leases.extend(set.leases(&names).await);
        status.is_cut |= is_cut || status.leases.len() > len_max;
    }
    status.leases.sort_by(|one, other| one.name.cmp(&other.name));
    status.leases.truncate(len_max);
    Ok(status)
}

impl Seen {
    async fn leases(&self, names: &[LeaseName]) -> Vec<LeaseReport> {
        let members = member_count(&self.replies);
        let mut leases = Vec::with_capacity(names.len());
        for names in names.chunks(NAMES_LEN_MAX) {
            let shown = self.servers.show(&self.replies, names).await;
            for (at, name) in names.iter().enumerate() {
                leases.push(LeaseReport::new(name, &records_at(at, &self.replies, &shown), members));
            }
        }
        leases
    }
}

/// The number of members in the set that these endpoints belong to.
pub(super) fn member_count(replies: &[Result<JoinReply, CallError>]) -> usize {
    let records = replies.iter().flatten().filter_map(|reply| reply.record.as_ref());
    records.map(|record| record.members.len()).max().unwrap_or(replies.len())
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
        let is_quarantined = reply.as_ref().is_ok_and(|reply| reply.quarantine.is_some());
        Some(record.clone()).filter(|record| record.exists() || !is_quarantined)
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
            Ok(_) => endpoint.show(names, self.timeout_ms).await,
            Err(error) => Err(error.clone()),
        });
        join_all(calls).await
    }

    /// The names of all locks, and whether there may be more. Only a majority's answers include every held lease.
    async fn held_names(
        &self,
        replies: &[Result<JoinReply, CallError>],
        len_max: usize,
    ) -> Result<(Vec<LeaseName>, bool), AdminError> {
        let asked: Vec<_> = self
            .endpoints
            .iter()
            .zip(replies)
            .filter_map(|(endpoint, reply)| reply.is_ok().then_some(endpoint))
            .collect();
        let locks = [self.space.lock_prefix(), self.space.grace_prefix()];
        let found = join_all(asked.iter().map(|endpoint| self.names_on(endpoint, &locks, len_max))).await;
        if let (Some(Err(error)), true) = (found.first(), found.iter().all(Result::is_err)) {
            let error = match error {
                CallError::Forbidden(Trouble { problem, .. }) => CallError::Forbidden(Trouble::new(
                    Arc::clone(problem),
                    "name one lease, or use the operator's user of deploy/leasehold.acl",
                )),
                error => error.clone(),
            };
            return Err(self.failed(asked[0], &error));
        }
        let mut is_cut = found.iter().flatten().count() <= member_count(replies) / 2;
        let mut names = BTreeSet::new();
        for (of_one, has_more) in found.into_iter().flatten() {
            names.extend(of_one);
            is_cut |= has_more;
        }
        is_cut |= names.len() > len_max;
        Ok((names.into_iter().take(len_max).collect(), is_cut))
    }

    /// The names of all keys with these prefixes on one endpoint, and whether there are more.
    pub(super) async fn names_on(
        &self,
        endpoint: &Arc<dyn AdminEndpoint>,
        prefixes: &[String],
        len_max: usize,
    ) -> Result<(BTreeSet<LeaseName>, bool), CallError> {
        let mut names = BTreeSet::new();
        // Copies first: a large cache has more keys than are read.
        let sources = [KeySource::Copies, KeySource::Data];
        for (&source, prefix) in sources.iter().flat_map(|source| repeat(source).zip(prefixes)) {
            let add = |key: &str| {
                names.extend(key.strip_prefix(prefix).and_then(LeaseName::from_key));
                go_on_if(names.len() <= len_max)
            };
            match scan(SCANS_MAX, |cursor| endpoint.scan(source, prefix, cursor, self.timeout_ms), add).await
            {
                Ok(()) => {}
                Err(Incomplete::Failed(error)) => return Err(error),
                Err(Incomplete::Stopped | Incomplete::TooManyKeys(_)) => return Ok((names, true)),
            }
        }
        Ok((names, false))
    }
}

impl LeaseReport {
    pub(super) fn new(name: &LeaseName, records: &[Option<LockRecord>], members: usize) -> Self {
        let majority = members / 2 + 1;
        let holder = possible_holders(records, majority).into_iter().next();
        let answers = || records.iter().flatten();
        let owned =
            |record: &&LockRecord| holder.as_ref().is_some_and(|(owner, _)| record.owner() == Some(*owner));
        let mut fence = None;
        let mut has_lock = 0;
        for record in answers().filter(owned) {
            if let Some(Lock::Owned { fence: own, .. }) = record.lock {
                fence = fence.max(Some(own.get()));
                has_lock += 1;
            }
        }
        let votes = holder.as_ref().map_or(0, |(_, places)| places.len());
        let is_foreign = |record: &&LockRecord| matches!(record.lock, Some(Lock::Foreign { .. }));
        let is_anywhere = answers().any(LockRecord::exists);
        let standing = match () {
            () if answers().filter(is_foreign).count() >= majority => LeaseStanding::NotALock,
            () if votes >= majority && has_lock < majority => LeaseStanding::Degraded,
            () if votes >= majority => LeaseStanding::Held,
            () if is_anywhere => LeaseStanding::Unsettled,
            () if answers().count() < majority => LeaseStanding::Unknown,
            () => LeaseStanding::Free,
        };
        // Others can acquire the lease once a majority of endpoints is free.
        let mut left_ms: Vec<u64> = answers().map(|record| record.left_ms().unwrap_or(u64::MAX)).collect();
        left_ms.sort_unstable();
        let left_ms = left_ms.get(majority - 1).or_else(|| left_ms.last()).copied().unwrap_or_default();
        Self {
            name: name.to_string(),
            standing,
            holder: answers().filter(owned).find_map(|record| Holder::parse(record.client.as_ref()?)),
            fencing_token: fence,
            // Tokens come from the endpoints' time of day, in microseconds.
            since: fence.map(|token| SystemTime::UNIX_EPOCH + Duration::from_micros(token)),
            votes,
            members,
            left: (left_ms != u64::MAX).then(|| Duration::from_millis(left_ms)),
            waiters: answers().map(|record| record.waiters).max().unwrap_or_default(),
            revocation: answers()
                .filter(owned)
                .find_map(|record| Some(record.revocation.as_ref()?.to_string())),
            last_run: None,
            next_start: None,
        }
    }
}
