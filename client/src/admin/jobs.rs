//! Carries the records of scheduled jobs over to members that lack them. The rules are in [`leasehold_proto::job::carry`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use leasehold_proto::job::carry::{Inventory, Item, Sources, keys_of};
use leasehold_proto::job::records::next_start_ms;
use leasehold_proto::trouble::{Kind, Trouble};
use leasehold_proto::{JoinReply, JoinRequest, LeaseName, SetId};

use super::finding::{Checkup, Finding};
use super::runs::JobRun;
use super::scan::Names;
use super::servers::Servers;
use crate::endpoint::{AdminEndpoint, CallError};

/// How many jobs one call reads or writes.
pub(super) const JOBS_LEN: usize = 64;
/// Copies are as much older than their originals as the reads take. Slower reads are repeated, in case the command was paused.
const GAP_MS_MAX: u64 = 1_000;
const TRIES_MAX: u32 = 3;

/// An endpoint's label, and why it has not got every record, or has not told them.
type Failed = (String, CallError);

/// The members of one set that answer.
pub(super) struct Members {
    pub(super) servers: Servers,
    /// How many the set has.
    pub(super) len: usize,
    /// Each one's [`Inventory::lost_us`] from before a move, whose quarantine would put all of them in doubt.
    lost_us: Option<Vec<u64>>,
}

/// The sets that a move is about to replace.
pub(super) struct Origins(Vec<Members>);

impl Servers {
    /// The latest run that any endpoint has a record of.
    pub(super) async fn last_run(&self, name: &LeaseName) -> Option<JobRun> {
        let key = self.space.run_key(name);
        let replies =
            join_all(self.endpoints.iter().map(|endpoint| endpoint.read(key.clone(), self.timeout_ms)));
        let runs = replies.await.into_iter().filter_map(|reply| JobRun::parse(&reply.ok()??));
        runs.max_by_key(|run| (run.started, run.end, !run.awaits_end))
    }

    /// How long until a job may start again, if its records have a mark.
    pub(super) async fn next_start(&self, job: &LeaseName) -> Option<Duration> {
        let items = keys_of(&self.space, job).map(Item::read);
        let replies = join_all(self.endpoints.iter().map(|endpoint| endpoint.carry(&items, self.timeout_ms)));
        let replies = replies.await;
        next_start_ms(replies.iter().flatten().filter_map(|reply| reply.entries.first()?.as_ref()))
            .map(Duration::from_millis)
    }

    /// Gives each member the records that it lacks. `scans` has each endpoint's names.
    pub(super) async fn share_jobs(
        &self,
        checkups: &[Checkup],
        scans: &[Result<Names, CallError>],
    ) -> Option<Finding> {
        let replies = Vec::from_iter(checkups.iter().map(|checkup| checkup.reply.as_ref().ok()));
        let members = self.members_of(self.membership_after(replies.iter().copied()).set()?.set, &replies);
        let jobs = scans.iter().flatten().flat_map(|names| &names.jobs).cloned().collect();
        let Err((label, error)) = members.carry(&jobs, &members.servers).await else {
            self.tell_loaded(&members.servers, checkups, scans).await;
            return None;
        };
        let checkup = checkups.iter().find(|checkup| checkup.endpoint.label() == label)?;
        let finding =
            format!("the records of scheduled jobs were not carried over: {}", error.trouble().problem);
        Some(match error {
            CallError::Forbidden(_) => Finding::advice(checkup, finding, super::keys::AS_OPERATOR),
            CallError::Refused(Trouble { kind: Kind::Slow, remedy: Some(remedy), .. }) => {
                Finding::advice(checkup, finding, remedy)
            }
            _ => Finding::fault(checkup, finding, "run this command again before you restart another server"),
        })
    }

    /// Tells the members that have been asked about each of their jobs that they may vouch for all to a new process. One that
    /// misses this only passes a doubt on.
    async fn tell_loaded(&self, members: &Self, checkups: &[Checkup], scans: &[Result<Names, CallError>]) {
        let tell = checkups.iter().zip(scans).filter_map(|(checkup, scan)| {
            let endpoint = members.endpoints.iter().find(|member| Arc::ptr_eq(member, &checkup.endpoint))?;
            let process = checkup.reply.as_ref().ok().filter(|_| scan.is_ok())?.process;
            Some(async move { self.ask(endpoint, &JoinRequest::Loaded { process }).await })
        });
        join_all(tell).await;
    }

    /// Notes what the members have forgotten so far. Call this before a move. A directory has no jobs of its own.
    pub(super) async fn origins(&self) -> Origins {
        let replies = self.ask_all(&JoinRequest::Look).await;
        let replies = Vec::from_iter(replies.iter().map(|reply| reply.as_ref().ok()));
        let records = replies.iter().flatten().filter_map(|reply| reply.record.as_ref());
        let sets =
            BTreeSet::from_iter(records.filter(|record| record.list.is_none()).map(|record| record.set));
        let note = async |set| {
            let members = self.members_of(set, &replies);
            let inventories = members.servers.carry_all(&[]).await.ok();
            let lost_us = inventories.map(|all| all.iter().map(|one| one.lost_us).collect());
            Members { lost_us, ..members }
        };
        Origins(join_all(sets.into_iter().map(note)).await)
    }

    pub(super) fn members_of(&self, set: SetId, replies: &[Option<&JoinReply>]) -> Members {
        let mut members =
            Members { servers: Self { endpoints: Vec::new(), ..self.clone() }, len: 0, lost_us: None };
        for (endpoint, reply) in self.endpoints.iter().zip(replies) {
            if let Some(record) = reply.and_then(|reply| reply.record.as_ref()).filter(|own| own.set == set) {
                members.servers.endpoints.push(Arc::clone(endpoint));
                members.len = record.members.len();
            }
        }
        members
    }

    async fn carry_all(&self, items: &[Item]) -> Result<Vec<Inventory>, Failed> {
        try_join_all(self.endpoints.iter().map(|endpoint| self.carry(endpoint, items))).await
    }

    async fn carry(&self, endpoint: &Arc<dyn AdminEndpoint>, items: &[Item]) -> Result<Inventory, Failed> {
        endpoint.carry(items, self.timeout_ms).await.map_err(|error| (endpoint.label().to_owned(), error))
    }

    pub(super) fn reads_of(&self, jobs: &[&LeaseName]) -> Vec<Item> {
        jobs.iter().flat_map(|job| keys_of(&self.space, job)).map(Item::read).collect()
    }
}

impl Origins {
    /// Whether no member answers that could have records.
    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a majority of each set answers. Every confirmed start is then among their records.
    pub(super) fn are_complete(&self) -> bool {
        let is_complete = |set: &Members| set.lost_us.is_some() && set.servers.endpoints.len() > set.len / 2;
        !self.is_empty() && self.0.iter().all(is_complete)
    }

    /// Copies their records to the members of the new set. `Err` is a note for the operator.
    pub(super) async fn carry_to(self, new: &Servers) -> Result<(), String> {
        let carry = async |old: &Members| {
            let scan = async |endpoint: &Arc<dyn AdminEndpoint>| {
                old.servers.scan(endpoint).await.map_err(|error| (endpoint.label().to_owned(), error))
            };
            let scans = try_join_all(old.servers.endpoints.iter().map(scan)).await?;
            old.carry(&scans.into_iter().flat_map(|names| names.jobs).collect(), new).await
        };
        try_join_all(self.0.iter().map(carry)).await.map(drop).map_err(|(label, error)| {
            let cause = match error {
                // Not every move can be repeated without ending the leases again.
                CallError::Refused(trouble) if trouble.kind == Kind::Slow => Trouble { remedy: None, ..trouble },
                error => error.trouble(),
            };
            format!(
                "a scheduled job may be skipped in its next interval, because not all records were carried over: {label}: {}",
                cause.worded(&new.reader)
            )
        })
    }
}

impl Members {
    async fn carry(&self, jobs: &BTreeSet<LeaseName>, targets: &Servers) -> Result<(), Failed> {
        let mut too_slow = None;
        for jobs in Vec::from_iter(jobs).chunks(JOBS_LEN) {
            too_slow = too_slow.or(self.carry_some(jobs, targets).await?);
        }
        too_slow.map_or(Ok(()), Err)
    }

    /// Returns the failure if the reads were too slow for some of these jobs. Jobs with longer periods may still be copied.
    async fn carry_some(&self, jobs: &[&LeaseName], targets: &Servers) -> Result<Option<Failed>, Failed> {
        // A move may change the namespace.
        let (own, theirs) = (self.servers.reads_of(jobs), targets.reads_of(jobs));
        let keys = Vec::from_iter(theirs.iter().map(|item| item.key.clone()));
        let mut tries = 1;
        loop {
            let begun = targets.clock.now();
            let earlier = targets.carry_all(&theirs).await?;
            let mut inventories = self.servers.carry_all(&own).await?;
            let gap_ms = targets.clock.now().ns_since(begun).div_ceil(1_000_000);
            for (inventory, &lost_us) in inventories.iter_mut().zip(self.lost_us.iter().flatten()) {
                inventory.lost_us = lost_us;
            }
            let sources = Sources { keys: &keys, inventories: &inventories, members: self.len, gap_ms };
            let lacks_some = |target| {
                Sources { gap_ms: 0, ..sources }.items_for(target).len() > sources.items_for(target).len()
            };
            let lacking = earlier.iter().position(lacks_some);
            if (gap_ms > GAP_MS_MAX || lacking.is_some()) && tries < TRIES_MAX {
                tries += 1;
                continue;
            }
            let writes = targets.endpoints.iter().zip(&earlier).map(async |(endpoint, inventory)| {
                let items = sources.items_for(inventory);
                if items.is_empty() { Ok(()) } else { targets.carry(endpoint, &items).await.map(drop) }
            });
            try_join_all(writes).await?;
            return Ok(lacking.map(|place| (targets.endpoints[place].label().to_owned(), too_slow(gap_ms))));
        }
    }
}

fn too_slow(gap_ms: u64) -> CallError {
    let problem = format!("the reads took {gap_ms} ms, which is too long for the interval of a job");
    CallError::Refused(
        Trouble::new(problem, "run this command on a machine that is nearer to the servers")
            .of_kind(Kind::Slow),
    )
}
