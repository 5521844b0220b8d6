//! Finds keys that block a name on an endpoint: those that leasehold did not write, and those that stay too long because
//! the endpoint's clock was stepped.

use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use leasehold_proto::job::carry::KEYS_LEN;
use leasehold_proto::trouble::Trouble;
use leasehold_proto::validity::VOTE_MS_MAX;
use leasehold_proto::wire::lock_record::Lock;
use leasehold_proto::{advice, remedy};

use super::finding::{Checkup, Finding, redis_cli};
use super::jobs::JOBS_LEN;
use super::scan::Names;
use super::servers::Servers;
use crate::endpoint::CallError;

/// The remedy for a user who may not list keys.
pub(super) const AS_OPERATOR: &str = "run this command as the operator of deploy/leasehold.acl";
/// How many counters are read at once: all of a set.
const READS_MAX: usize = 4_096;
/// The most further keys that a finding names.
const NAMED_MAX: usize = 4_096;
/// How far a token may be ahead of the endpoint's clock, which may have been corrected by a little.
const TOKEN_AHEAD_US_MAX: u64 = 10_000_000;

/// The keys that block names on one endpoint.
#[derive(Default)]
struct BlockingKeys {
    /// These are no locks, and never expire.
    foreign: Vec<String>,
    /// Clients cannot have set these to expire so late.
    late: Vec<String>,
    /// How far the largest token is ahead of the endpoint's clock.
    token_ahead: Option<Duration>,
    /// What ended the search early.
    error: Option<CallError>,
    /// Whether all names were found before that.
    is_scanned: bool,
}

impl Servers {
    /// Reads the keys of each endpoint that answers.
    pub(super) async fn scan_all(&self, checkups: &[Checkup]) -> Vec<Result<Names, CallError>> {
        let scans = checkups.iter().map(async |checkup| match checkup.reply {
            Ok(_) => self.scan(&checkup.endpoint).await,
            Err(_) => Ok(Names::default()),
        });
        join_all(scans).await
    }

    /// Finds keys that keep a name from being locked, or a job from starting. Also gives each member the records of jobs that it
    /// lacks, so that each server is scanned only once.
    pub(super) async fn check_keys(
        &self,
        checkups: &[Checkup],
        scans: &[Result<Names, CallError>],
    ) -> Vec<Finding> {
        let mut findings = Vec::from_iter(self.share_jobs(checkups, scans).await);
        let found = join_all(checkups.iter().zip(scans).map(async |(checkup, names)| {
            let mut found = BlockingKeys::default();
            found.error = match names {
                Ok(names) => self.find_keys(checkup, names, &mut found).await.err(),
                Err(error) => Some(error.clone()),
            };
            found.is_scanned = names.is_ok();
            found
        }));
        for (checkup, BlockingKeys { foreign, late, token_ahead, error, is_scanned }) in
            checkups.iter().zip(found.await)
        {
            if let Some(error) = error {
                let is_forbidden = matches!(error, CallError::Forbidden(_));
                let Trouble { problem, remedy, .. } = match error {
                    CallError::Forbidden(trouble) => trouble.with_advice(AS_OPERATOR),
                    CallError::Refused(trouble) if trouble.remedy.is_some() => trouble,
                    error => error.trouble().with_advice("run this command again"),
                };
                let jobs = if is_scanned { "" } else { ", nor its scheduled jobs carried over" };
                let finding = format!("not all of its keys were checked{jobs}: {problem}");
                let is_fault = !is_forbidden && !is_scanned;
                findings.push(Finding {
                    is_fault,
                    ..Finding::advice(checkup, finding, remedy.unwrap_or_default())
                });
            }
            if let Some((first, others)) = first_of(&foreign) {
                let database = match self.space.database {
                    0 => String::new(),
                    number => format!(" -n {number}"),
                };
                findings.push(Finding::fault(
                    checkup,
                    format!("key {first} is not a lock and never expires, so its lease cannot be acquired here{others}"),
                    remedy![
                        "find out who writes there, then ",
                        advice::Action::MoveKeyAway { server: redis_cli(checkup, &database), key: first.as_str().into() }
                    ],
                ));
            }
            if let Some((first, others)) = first_of(&late) {
                findings.push(Finding::fault(
                    checkup,
                    format!("key {first} expires too late, because the server's clock was stepped, and blocks its name until then{others}"),
                    advice::Action::RestartEmpty,
                ));
            }
            if let Some(ahead) = token_ahead {
                findings.push(Finding::advice(
                    checkup,
                    format!("its tokens are {} s ahead of its clock, which was stepped", ahead.as_secs()),
                    "let most servers keep their data for so long: tokens go on growing from there, and resources refuse smaller ones",
                ));
            }
        }
        findings
    }

    async fn find_keys(
        &self,
        checkup: &Checkup,
        names: &Names,
        found: &mut BlockingKeys,
    ) -> Result<(), CallError> {
        let (Ok(reply), endpoint, space) = (&checkup.reply, &checkup.endpoint, &self.space) else {
            return Ok(());
        };
        let locks = Vec::from_iter(names.locks.iter().cloned());
        for (name, record) in locks.iter().zip(self.show_on(&**endpoint, &locks).await?) {
            match record.lock {
                Some(Lock::Foreign { left_ms: None }) => {
                    found.foreign.push(endpoint.stored_key(&space.lock_key(name)));
                }
                Some(Lock::Foreign { .. }) => {}
                _ if record.left_ms() > Some(VOTE_MS_MAX.into()) => {
                    found.late.push(endpoint.stored_key(&space.lock_key(name)));
                }
                _ => {}
            }
        }
        let tokens = names
            .stripes
            .iter()
            .map(|stripe| endpoint.read([&space.fence_prefix(), stripe.key()].concat(), self.timeout_ms));
        let reads: Vec<_> = tokens.collect();
        let tokens: Vec<_> = stream::iter(reads).buffer_unordered(READS_MAX).try_collect().await?;
        let newest: u64 =
            tokens.iter().flatten().filter_map(|token| token.parse().ok()).max().unwrap_or_default();
        let ahead_us = newest.saturating_sub(reply.server_time_us);
        found.token_ahead = (ahead_us > TOKEN_AHEAD_US_MAX).then(|| Duration::from_micros(ahead_us));
        for jobs in Vec::from_iter(&names.jobs).chunks(JOBS_LEN) {
            let inventory = endpoint.carry(&self.reads_of(jobs), self.timeout_ms).await?;
            for (job, entries) in jobs.iter().zip(inventory.entries.chunks(KEYS_LEN)) {
                if let [Some(start), ..] = entries
                    && start.is_prolonged()
                {
                    found.late.push(endpoint.stored_key(&space.started_key(job)));
                }
            }
        }
        names.gap.clone().map_or(Ok(()), Err)
    }
}

/// The first key, and text about the others.
fn first_of(keys: &[String]) -> Option<(&String, String)> {
    let (first, others) = keys.split_first()?;
    let more = if others.len() > NAMED_MAX {
        format!(", and {} more", others.len() - NAMED_MAX)
    } else {
        String::new()
    };
    let named = others[..others.len().min(NAMED_MAX)].join(", ");
    let others =
        if others.is_empty() { String::new() } else { format!("; the same holds for {named}{more}") };
    Some((first, others))
}
