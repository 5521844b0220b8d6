//! Makes sure that enough endpoints vote before a run, and waits for a quarantine to end.

use std::io::{IsTerminal, Write, stderr};
use std::time::Duration;

use leasehold::admin::{self, AdminError};
use leasehold::{Client, EndpointState, EndpointStatus};
use tokio::time::Instant;

use super::builder;
use crate::locks::Setup;
use crate::locks::preflight::REMEDY;
use crate::servers::ConnectError;

/// How long endpoints may take to connect.
const SETTLE: Duration = Duration::from_secs(2);
/// Longer than any quarantine.
const QUARANTINE_MAX: Duration = Duration::from_secs(45);

/// Waits until enough endpoints vote.
pub(in crate::locks) async fn prepare(setup: &Setup) -> Result<(), ConnectError> {
    if !setup.own_servers {
        return await_votes(setup).await;
    }
    // The servers have never voted, except in an earlier run of this command.
    let sets = setup.topology.cluster_sets().unwrap_or(1);
    let builder = builder(setup, &setup.urls())?.sets(sets).failovers(setup.topology.has_replicas());
    match admin::declare_new(builder).await {
        Ok(()) | Err(AdminError::NotNew { .. }) => Ok(()),
        Err(error) => Err(ConnectError::of(error)),
    }
}

/// Connects like a node. If an endpoint does not vote, says why, and waits for the end of a quarantine.
async fn await_votes(setup: &Setup) -> Result<(), ConnectError> {
    let client = builder(setup, &setup.urls())?.connect().await;
    let client = client.map_err(|error| ConnectError(format!("{error}\n  {REMEDY}")))?;
    if client.wait_until_all_vote(SETTLE).await.is_err() {
        announce(&client.endpoints());
        count_down(&client).await;
    }
    let endpoints = client.endpoints();
    client.shutdown(Duration::ZERO).await;
    let voting = endpoints.iter().filter(|endpoint| endpoint.state == EndpointState::Ready).count();
    if voting > endpoints.len() / 2 {
        return Ok(());
    }
    let states = endpoints.iter().map(|EndpointStatus { label, state }| format!("{label} is {state}"));
    Err(ConnectError(format!("too few endpoints vote: {}", states.collect::<Vec<_>>().join("; "))))
}

fn announce(endpoints: &[EndpointStatus]) {
    for EndpointStatus { label, state } in endpoints {
        match state {
            EndpointState::Ready => {}
            EndpointState::Quarantined { .. } => log!("endpoint {label} is {state}"),
            _ => log!("warning: endpoint {label} is {state}; going on without it"),
        }
    }
    if quarantine_left(endpoints).is_some() {
        log!("waiting until it is over");
    }
}

/// Waits until no endpoint is in quarantine, and tells how long that takes.
async fn count_down(client: &Client) {
    let terminal = stderr().is_terminal();
    let tell_every = if terminal { Duration::from_secs(1) } else { Duration::from_secs(5) };
    let deadline = Instant::now() + QUARANTINE_MAX;
    while let Some(left) = quarantine_left(&client.endpoints())
        && Instant::now() < deadline
    {
        let (start, end) = if terminal { ("\r", "\x1b[K") } else { ("", "\n") };
        write!(stderr(), "{start}quarantine: {:.0} s left{end}", left.as_secs_f64().ceil())
            .unwrap_or_default();
        // An endpoint that is down for good must not hide the end of another one's quarantine.
        if client.wait_until_all_vote(left.clamp(SETTLE / 10, tell_every)).await.is_ok() {
            break;
        }
    }
    if terminal {
        log!("");
    }
}

fn quarantine_left(endpoints: &[EndpointStatus]) -> Option<Duration> {
    let left = |endpoint: &EndpointStatus| match endpoint.state {
        EndpointState::Quarantined { left, .. } => Some(left),
        _ => None,
    };
    endpoints.iter().filter_map(left).max()
}
