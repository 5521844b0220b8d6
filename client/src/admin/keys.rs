//! The part of a diagnosis that reads keys: it shares the records of jobs, and finds what a stepped clock has left behind.

use futures::future::join_all;
use leasehold_proto::LeaseName;
use leasehold_proto::job::carry::KEYS_LEN;
use leasehold_proto::trouble::Trouble;

use super::finding::{Checkup, Finding};
use super::jobs::JOBS_LEN;
use super::scan::Names;
use super::servers::Servers;
use crate::endpoint::CallError;

/// The remedy for a user who may not list keys.
pub(super) const AS_OPERATOR: &str = "run this command as the operator of deploy/leasehold.acl";
/// How far a token may be ahead of the endpoint's clock, which may have been corrected by a little.
const TOKEN_AHEAD_US_MAX: u64 = 10_000_000;

impl Servers {
    /// Reads the keys of each endpoint that answers.
    pub(super) async fn scan_all(&self, checkups: &[Checkup]) -> Vec<Result<Names, CallError>> {
        let scans = checkups.iter().map(async |checkup| match checkup.reply {
            Ok(_) => self.scan(&checkup.endpoint).await,
            Err(_) => Ok(Names::default()),
        });
        join_all(scans).await
    }

    /// Checks each endpoint's keys. Also gives each member the records of jobs that it lacks, so that each server is scanned
    /// only once.
    pub(super) async fn check_keys(
        &self,
        checkups: &[Checkup],
        scans: &[Result<Names, CallError>],
    ) -> Vec<Finding> {
        let found = join_all(checkups.iter().zip(scans).map(async |(checkup, names)| match names {
            Ok(names) => {
                let found = tokio::try_join!(self.check_mark(checkup), self.shorten_starts(checkup, names));
                found.map_or_else(|error| [Some(unchecked(checkup, error, true)), None], Into::into)
            }
            Err(error) => [Some(unchecked(checkup, error.clone(), false)), None],
        }));
        let (found, shared) = tokio::join!(found, self.share_jobs(checkups, scans));
        let skips = self.find_skips(checkups, scans).await;
        shared.into_iter().chain(skips).chain(found.into_iter().flatten().flatten()).collect()
    }

    async fn check_mark(&self, checkup: &Checkup) -> Result<Option<Finding>, CallError> {
        let Ok(reply) = &checkup.reply else { return Ok(None) };
        let mark = checkup.endpoint.read(self.space.mark_key(), self.timeout_ms).await?;
        let ahead_us =
            mark.and_then(|mark| mark.parse().ok()).unwrap_or(0_u64).saturating_sub(reply.server_time_us);
        Ok((ahead_us > TOKEN_AHEAD_US_MAX).then(|| {
            Finding::advice(
                checkup,
                format!("its tokens are {} s ahead of its clock, which was stepped", ahead_us / 1_000_000),
                "let most servers keep their data for so long: tokens go on growing from there, and resources refuse smaller ones",
            )
        }))
    }

    /// A start that was recorded while the server's clock was ahead would block its job for too long. It is not later than now, so
    /// it may count from now.
    async fn shorten_starts(&self, checkup: &Checkup, names: &Names) -> Result<Option<Finding>, CallError> {
        let mut shortened: Vec<&LeaseName> = Vec::new();
        for jobs in Vec::from_iter(&names.jobs).chunks(JOBS_LEN) {
            let inventory = checkup.endpoint.carry(&self.reads_of(jobs), self.timeout_ms).await?;
            for (job, entries) in jobs.iter().zip(inventory.entries.chunks(KEYS_LEN)) {
                if let [Some(start), ..] = entries
                    && let Some(ttl_ms) = start.exceeded_lifetime_ms()
                {
                    checkup
                        .endpoint
                        .write(self.space.started_key(job), start.text.clone(), ttl_ms, self.timeout_ms)
                        .await?;
                    shortened.push(job);
                }
            }
        }
        Ok(shortened.split_first().map(|(first, others)| {
            let others = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
            Finding::advice(
                checkup,
                format!("its clock was ahead at the last start of job {first:?}{others}, so that start now counts from this moment"),
                "correct clocks only gradually: see docs/deploy.md",
            )
        }))
    }
}

/// Says why an endpoint's keys were not checked. If it `is_scanned`, all of its jobs were found.
fn unchecked(checkup: &Checkup, error: CallError, is_scanned: bool) -> Finding {
    let is_fault = !matches!(error, CallError::Forbidden(_)) && !is_scanned;
    let Trouble { problem, remedy, .. } = match error {
        CallError::Forbidden(trouble) => trouble.with_advice(AS_OPERATOR),
        CallError::Refused(trouble) if trouble.remedy.is_some() => trouble,
        error => error.trouble().with_advice("run this command again"),
    };
    let jobs = if is_scanned { "" } else { ", nor its scheduled jobs carried over" };
    let finding = format!("not all of its keys were checked{jobs}: {problem}");
    Finding { is_fault, ..Finding::advice(checkup, finding, remedy.unwrap_or_default()) }
}
