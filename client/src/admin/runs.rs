//! The last run of a scheduled job.

use std::time::{Duration, SystemTime};

use crate::system::identity::Holder;

/// The last run of a scheduled job ([`LeaseRequest::min_interval`](crate::LeaseRequest::min_interval)).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobRun {
    /// The client that ran the job.
    pub runner: Holder,
    /// When the job started, to within a second.
    pub started: SystemTime,
    /// When the job ended, and its exit status. `None` while the job runs, or if its end was never recorded.
    pub end: Option<(SystemTime, u8)>,
    /// Whether an end is still to follow. None is after a lease that was only dropped, or from Rust and Python before 0.3.0.
    pub awaits_end: bool,
}

impl JobRun {
    /// Parses `STARTED_US ENDED_US STATUS HOST PROCESS APPLICATION`. `ENDED_US` is 0 until the job ends, and
    /// `STATUS` is then 1 if an end is to follow.
    pub(crate) fn parse(text: &str) -> Option<Self> {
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
