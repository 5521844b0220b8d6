//! Checks that enough servers answer before a run.

use futures::future::join_all;

use super::{Needs, Setup};
use crate::servers::{ConnectError, connection};

pub(super) const REMEDY: &str = "check that the servers run, and that their URLs and passwords are right; or leave --endpoints out to have three started for the run";

/// Checks the Redis servers that the lock uses.
pub(super) async fn redis(setup: &Setup) -> Result<(), ConnectError> {
    let used = if setup.lock.needs == Needs::First { 1 } else { usize::MAX };
    enough(setup, join_all(setup.endpoints.iter().take(used).map(|url| connection::connect(url))).await)
}

/// Checks that a majority of the endpoints that the lock uses have answered.
pub(super) fn enough<T>(setup: &Setup, outcomes: Vec<Result<T, ConnectError>>) -> Result<(), ConnectError> {
    let of = outcomes.len();
    let missing: Vec<ConnectError> = outcomes.into_iter().filter_map(Result::err).collect();
    let (needed, up) = (of / 2 + 1, of - missing.len());
    if up < needed {
        let reasons = missing.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
        let lock = setup.lock.title;
        return Err(ConnectError(format!(
            "{lock} needs {needed} of {of} endpoints and {up} answer: {reasons}\n  {REMEDY}"
        )));
    }
    for reason in missing {
        log!("warning: an endpoint is down, going on without it: {reason}");
    }
    Ok(())
}
