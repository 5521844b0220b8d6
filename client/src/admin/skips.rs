//! Finds the scheduled jobs that will be skipped. The rule is in [`leasehold_proto::job::doubt`].

use std::collections::BTreeSet;
use std::fmt;
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use leasehold_proto::job::carry::{Inventory, KEYS_LEN};
use leasehold_proto::job::doubt::{self, Memory};
use leasehold_proto::{JoinReply, LeaseName};

use super::finding::{Checkup, Finding};
use super::jobs::{JOBS_LEN, Members};
use super::runs::JobRun;
use super::scan::Names;
use super::servers::{Seen, Servers, Sets};
use super::timestamp::timestamp;
use crate::endpoint::CallError;

/// The most jobs that a finding names.
const NAMED_MAX: usize = 5;
/// Times are printed without their fraction, and must not be too early.
const ROUNDING: Duration = Duration::from_secs(1);

/// Until when a scheduled job is skipped, because its last start is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Skip {
    /// Since when a majority has forgotten no start. In the future during a quarantine.
    pub sure_since: SystemTime,
    /// One interval later. `None` if no record tells the job's interval.
    pub until: Option<SystemTime>,
}

impl Skip {
    fn new(memory: Memory, skip: doubt::Skip) -> Self {
        let (now, sure) =
            (SystemTime::now() + ROUNDING, Duration::from_millis(memory.sure_ms.unsigned_abs()));
        let until = match skip {
            doubt::Skip::For(left_ms) => Some(now + Duration::from_millis(left_ms)),
            doubt::Skip::ForItsInterval => None,
        };
        Self { sure_since: if memory.sure_ms < 0 { now + sure } else { now - sure }, until }
    }

    /// That of the job whose keys are at this index of the inventories.
    fn of_job(memory: Memory, inventories: &[Inventory], job: usize) -> Option<Self> {
        let entry = |inventory: &Inventory, key: usize| inventory.entries.get(job * KEYS_LEN + key)?.clone();
        let run_age_ms = |inventory: &Inventory| {
            let now = SystemTime::UNIX_EPOCH + Duration::from_micros(inventory.now_us);
            let age = now.duration_since(JobRun::parse(&entry(inventory, 1)?.text)?.started);
            u64::try_from(age.unwrap_or_default().as_millis()).ok()
        };
        let starts = Vec::from_iter(inventories.iter().filter_map(|inventory| entry(inventory, 0)));
        let skip = memory.skip(starts.iter(), inventories.iter().filter_map(run_age_ms).min())?;
        Some(Self::new(memory, skip))
    }
}

impl fmt::Display for Skip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.until {
            Some(until) => write!(f, "until {}", timestamp(until)),
            None => write!(f, "until its --min-interval has passed since {}", timestamp(self.sure_since)),
        }
    }
}

impl Members {
    /// The records of these jobs on each member that tells them, and what those remember. `None` without a majority.
    async fn recall(&self, jobs: &[&LeaseName]) -> Option<(Memory, Vec<Inventory>)> {
        let (servers, items) = (&self.servers, self.servers.reads_of(jobs));
        let reads = servers.endpoints.iter().map(|endpoint| endpoint.carry(&items, servers.timeout_ms));
        let inventories = Vec::from_iter(join_all(reads).await.into_iter().flatten());
        Some((Memory::of(&inventories, self.len)?, inventories))
    }
}

impl Seen {
    async fn recall(&self, jobs: &[&LeaseName]) -> Option<(Memory, Vec<Inventory>)> {
        let replies = Vec::from_iter(self.replies.iter().map(|reply| reply.as_ref().ok()));
        self.servers.members_of(self.membership.set()?.set, &replies).recall(jobs).await
    }
}

impl Sets {
    /// Whether a job of this name is skipped. `None` also without a majority, which each report shows anyway.
    pub(super) async fn skip(&self, job: &LeaseName) -> Option<Skip> {
        let (mut memory, inventories) = self.route(job).recall(&[job]).await?;
        // A directory that has lost data may be back at an earlier list.
        if !self.listed.is_empty() {
            memory.sure_ms = memory.sure_ms.min(self.root.recall(&[]).await?.0.sure_ms);
        }
        Skip::of_job(memory, &inventories, 0)
    }
}

impl Servers {
    /// Says which jobs will be skipped. `scans` has each endpoint's names.
    pub(super) async fn find_skips(
        &self,
        checkups: &[Checkup],
        scans: &[Result<Names, CallError>],
    ) -> Option<Finding> {
        let replies: Vec<Option<&JoinReply>> =
            checkups.iter().map(|checkup| checkup.reply.as_ref().ok()).collect();
        let members = self.members_of(self.membership_after(replies.iter().copied()).set()?.set, &replies);
        let (memory, _) = members.recall(&[]).await?;
        let any = Skip::new(memory, doubt::Skip::ForItsInterval);
        let jobs = BTreeSet::from_iter(scans.iter().flatten().flat_map(|names| &names.jobs));
        let mut named = Vec::new();
        for jobs in Vec::from_iter(jobs).chunks(JOBS_LEN).take_while(|_| memory.may_skip()) {
            let Some((memory, inventories)) = members.recall(jobs).await else { break };
            let describe = |(at, job): (usize, &&LeaseName)| {
                Some(format!("{job:?} {}", Skip::of_job(memory, &inventories, at)?))
            };
            named.extend(jobs.iter().enumerate().filter_map(describe));
            if named.len() > NAMED_MAX {
                break;
            }
        }
        if named.is_empty() {
            memory.skip(std::iter::empty(), None)?;
        }
        let more = if named.len() > NAMED_MAX { ", and more" } else { "" };
        named.truncate(NAMED_MAX);
        let such = if named.is_empty() { String::new() } else { format!(": {}{more}", named.join(", ")) };
        Some(Finding {
            endpoint: Some(self.number.map_or_else(|| "the set".to_owned(), |number| format!("set {number}"))),
            is_fault: false,
            finding: format!("most members may have forgotten the starts of jobs, so a scheduled job is skipped {any}{such}"),
            remedy: "if one is due before then, see \"Run a job by hand\" in docs/jobs.md. A job with --on-unknown run is not skipped"
                .to_owned(),
        })
    }
}
