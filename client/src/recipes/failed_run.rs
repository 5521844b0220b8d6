//! Tells a caller that a job's start refuses whether that run has failed. Otherwise its retry would pass for a success.

use std::time::{Duration, SystemTime};

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use leasehold_proto::{FencingToken, LeaseName};

use crate::admin::runs::JobRun;
use crate::error::AcquireError;
use crate::lease_holder::read_holder;
use crate::runtime::router::Router;
use crate::runtime::set::Set;

/// Turns [`AcquireError::AlreadyStarted`] into [`AcquireError::RunFailed`] if that run is known to have failed, or to have
/// lost its lease without an end.
pub(super) async fn tell_apart(router: &Router, error: AcquireError) -> AcquireError {
    let AcquireError::AlreadyStarted { name, left, fencing_token: Some(token) } = &error else {
        return error;
    };
    let Ok(job) = LeaseName::from_text(name) else { return error };
    let Some(run) = find(&router.route(&job), &job, *token).await else { return error };
    AcquireError::RunFailed {
        name: name.clone(),
        left: *left,
        fencing_token: *token,
        runner: run.runner.to_string(),
        exit_status: run.end.map(|(_, status)| status),
    }
}

async fn find(set: &Set, job: &LeaseName, token: FencingToken) -> Option<JobRun> {
    // The other endpoints may hang, and the run is probably still going.
    let (mut copies, mut run) = read(set, job, token, set.majority()).await?;
    if run.awaits_end {
        // Grace locks have no token.
        let holder = read_holder(set, job).await.ok()?;
        if holder.is_some_and(|holder| holder.fencing_token.is_none_or(|held| held == token)) {
            return None;
        }
        // The end is written before the release, so only this read can miss none.
        (copies, run) = read(set, job, token, usize::MAX).await?;
    }
    let has_failed =
        run.end.map_or_else(|| run.awaits_end && copies >= set.majority(), |(_, status)| status != 0);
    has_failed.then_some(run)
}

/// The run's record, and how many endpoints have shown it. Reads until one awaits no end, or `copies_max` do.
async fn read(set: &Set, job: &LeaseName, token: FencingToken, copies_max: usize) -> Option<(usize, JobRun)> {
    let (key, started) =
        (set.common.config.space.run_key(job), SystemTime::UNIX_EPOCH + Duration::from_micros(token.get()));
    let mut replies: FuturesUnordered<_> = set.servers().map(|server| set.read(server, &key)).collect();
    let (mut copies, mut found) = (0, None);
    while let Some(reply) = replies.next().await {
        let Some(run) = reply.and_then(|text| JobRun::parse(&text)).filter(|run| run.started == started)
        else {
            continue;
        };
        copies += 1;
        if !found.insert(run).awaits_end || copies >= copies_max {
            break;
        }
    }
    Some((copies, found?))
}
