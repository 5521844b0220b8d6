//! Finds out why a job's last start is unknown, and for how long.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use leasehold_proto::engine::Command;
use leasehold_proto::job::records::probe_of;
use leasehold_proto::{LeaseName, Reply};

use crate::runtime::set::Set;

/// In how many steps the end of a doubt is searched for. Each is about a hundredth of the interval.
const STEPS: u32 = 90;
/// A client's first request comes a moment before its caller's.
const CONNECTING: Duration = Duration::from_secs(1);

/// Why the last start is unknown.
pub(super) struct Doubt {
    pub(super) cause: String,
    /// How long that lasts at most.
    pub(super) left: Duration,
    /// Whether the servers have noticed their restart only during this call.
    pub(super) was_first_request: bool,
}

impl Doubt {
    /// The doubt of a call that has missed a whole interval.
    pub(super) fn unwatched() -> Self {
        Self::passing("this call could not read its last start for longer than its interval")
    }

    fn passing(cause: &str) -> Self {
        Self { cause: cause.to_owned(), left: Duration::ZERO, was_first_request: false }
    }

    /// Asks the job's set, and then the directory that lists it, if that is another. The call has lasted for `waited`.
    pub(super) async fn find(
        sets: [&Arc<Set>; 2],
        job: &LeaseName,
        interval_ms: u32,
        waited: Duration,
    ) -> Self {
        for set in sets {
            if let Some(doubt) = Self::of_set(set, &probe_of(job), interval_ms, waited).await {
                return doubt;
            }
        }
        Self::passing("a majority could not rule that out a moment ago")
    }

    async fn of_set(set: &Set, probe: &LeaseName, interval_ms: u32, waited: Duration) -> Option<Self> {
        let replies = set.validate(|id| Command::Doubts(probe.clone(), id, interval_ms)).await.err()?;
        let places = |is_such: fn(&Option<Reply>) -> bool| {
            Vec::from_iter((0..replies.len()).filter(|&at| is_such(&replies[at])))
        };
        let sure = places(|reply| matches!(reply, Some(Reply::Granted { .. })));
        let doubtful = places(|reply| matches!(reply, Some(Reply::Quarantined { .. })));
        if sure.len() >= set.majority() {
            return None;
        }
        let status = set.status();
        let labels =
            |places: &[usize]| Vec::from_iter(places.iter().map(|&at| &*status[at].label)).join(", ");
        let (losses, left) = tokio::join!(
            join_all(doubtful.iter().map(|&at| set.last_loss(at))),
            time_left(set, probe, interval_ms)
        );
        let (new, forgetful): (Vec<_>, Vec<_>) = doubtful
            .iter()
            .zip(&losses)
            .partition(|(_, loss)| loss.as_ref().is_some_and(|loss| loss.is_new_set()));
        let both = if new.is_empty() { "" } else { "the set is new, and " };
        let forgetful = labels(&Vec::from_iter(forgetful.into_iter().map(|(&at, _)| at)));
        let losses = Vec::from_iter(losses.into_iter().flatten());
        let is_new = !losses.is_empty() && losses.iter().all(|loss| loss.is_new_set());
        let mut cause = match losses.iter().find(|loss| !loss.is_new_set()) {
            _ if is_new => "the set is new".to_owned(),
            Some(loss) => format!("{both}{forgetful} may have forgotten its start ({})", loss.reason),
            None if doubtful.is_empty() => "too few servers answer".to_owned(),
            None => format!("{forgetful} may have forgotten its start"),
        };
        // The answer of a silent endpoint would end the doubt.
        if replies.len() - doubtful.len() >= set.majority() {
            let silent =
                Vec::from_iter((0..replies.len()).filter(|at| !sure.contains(at) && !doubtful.contains(at)));
            cause = format!("{} does not answer, and {cause}", labels(&silent));
        }
        let is_recent = |noticed_ms| Duration::from_millis(noticed_ms) <= waited + CONNECTING;
        Some(Self {
            cause,
            left,
            was_first_request: !is_new && losses.iter().any(|loss| is_recent(loss.noticed_ms)),
        })
    }
}

/// How long it takes at most until a majority has no doubt. The endpoints tell only whether they have any within a window.
async fn time_left(set: &Set, probe: &LeaseName, interval_ms: u32) -> Duration {
    let is_sure = async |window_ms| {
        set.validate(|id| Command::LastStart(probe.clone(), id, window_ms)).await.is_ok().then_some(window_ms)
    };
    let windows = (0..STEPS).map(|step| interval_ms / STEPS * step);
    let sure_ms = join_all(windows.map(is_sure)).await.into_iter().flatten().max().unwrap_or_default();
    Duration::from_millis((interval_ms - sure_ms).into())
}
