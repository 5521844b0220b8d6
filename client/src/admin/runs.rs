//! The last run of a scheduled job.

use std::time::{Duration, SystemTime};

use leasehold_proto::{FencingToken, LeaseName};

use crate::system::identity::Holder;
use crate::{Client, EndpointState};

/// The last run of a scheduled job ([`LeaseRequest::min_interval`](crate::LeaseRequest::min_interval)).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobRun {
    /// The client that ran the job.
    pub runner: Holder,
    /// When the job started, to within a second.
    pub started: SystemTime,
    /// When the job ended, and its exit status. `None` while the job runs, if its end was never recorded, or
    /// if the command `leasehold` did not run it.
    pub end: Option<(SystemTime, u8)>,
    /// Whether the command `leasehold` has begun it, and has recorded no end yet.
    pub awaits_end: bool,
}

impl JobRun {
    /// Parses `STARTED_US ENDED_US STATUS HOST PROCESS APPLICATION`. `ENDED_US` is 0 until the job ends, and
    /// `STATUS` is then 1 if an end is to follow.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(4, ' ');
        let mut number = || parts.next()?.parse::<u64>().ok();
        let (started_us, ended_us, status) = (number()?, number()?, number()?);
        let at = |us| SystemTime::UNIX_EPOCH + Duration::from_micros(us);
        let end = (ended_us > 0).then(|| Some((at(ended_us), u8::try_from(status).ok()?)));
        Some(Self {
            runner: Holder::parse(parts.next()?)?,
            started: at(started_us),
            end: end.flatten(),
            awaits_end: ended_us == 0 && status == 1,
        })
    }
}

/// The run with this token, if it is known to have failed, or to have lost its lease without an end. No promise of stability.
pub async fn failed_run(client: &Client, job: &str, token: FencingToken) -> Option<JobRun> {
    let name = LeaseName::from_text(job).ok()?;
    let (set, started) =
        (client.router.route(&name), SystemTime::UNIX_EPOCH + Duration::from_micros(token.get()));
    let (endpoints, key) = (set.status(), set.common.config.space.run_key(&name));
    let all = Vec::from_iter(0..endpoints.len());
    let voting =
        Vec::from_iter(all.iter().copied().filter(|&place| endpoints[place].state == EndpointState::Ready));
    let read = async |places: &[usize]| {
        let runs = set.read_from(places, &key).await.into_iter().filter_map(|text| JobRun::parse(&text?));
        let runs = Vec::from_iter(runs.filter(|run| run.started == started));
        Some((runs.len(), runs.into_iter().max_by_key(|run| run.end)?))
    };
    // The others may hang, so they are asked only if they can change the answer.
    let (mut copies, mut run) = match read(&voting).await {
        Some(found) => found,
        None => read(&all).await?,
    };
    if run.awaits_end {
        // Grace locks have no token.
        if client
            .holder(job)
            .await
            .ok()?
            .is_some_and(|holder| holder.fencing_token.is_none_or(|held| held == token))
        {
            return None;
        }
        // The end is written before the release, so only this read can miss none.
        (copies, run) = read(&all).await?;
    }
    let has_failed =
        run.end.map_or_else(|| run.awaits_end && copies >= set.majority(), |(_, status)| status != 0);
    has_failed.then_some(run)
}
