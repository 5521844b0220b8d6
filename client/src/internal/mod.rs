//! The only way from this repository's other crates into the client's insides. **No promise of stability:** anything here may
//! change in any version, so those crates pin the client's exact version.
//!
//! Its users are the command (`cli/`), `once/`, `loadgen/`, `python/`, and the tests and fuzz targets.

#[cfg(feature = "terminal")]
pub mod terminal;
#[cfg(feature = "terminal")]
pub mod time_argument;

use std::error::Error;
use std::io;

use leasehold_proto::LeaseName;
use leasehold_proto::advice::Reader;
pub use leasehold_proto::debug_as_display;
pub use leasehold_proto::engine::Smoothing;
pub use leasehold_proto::membership::directory::LISTED_TTL_MS_MAX;
pub use leasehold_proto::{advice, remedy};

use self::admin::{AdminError, Failure};
pub use crate::config::settings;
use crate::error::held_by;
pub use crate::error::{HOLDERS_MAX, durations, run_failure};
pub use crate::recipes::candidate::{Candidacy, Candidate, Step, StepEnd};
pub use crate::runtime::metrics::exposition as prometheus;
pub use crate::system::fork::{PerProcess, Process};
use crate::system::threads;
use crate::{
    AcquireError, Client, ClientBuilder, ConfigError, EndpointStatus, HeldBy, Lease, LeaseHandle,
    LeaseRequest,
};

/// The work of the command `leasehold`, and the public part of [`crate::admin`].
pub mod admin {
    pub use crate::admin::operator::{Failure, Operator};
    pub use crate::admin::runs::JobRun;
    pub use crate::admin::{AdminError, Holder, create_set, declare_new};
    #[cfg(feature = "operators")]
    pub use crate::admin::{
        diagnosis::{Diagnosis, diagnose},
        finding::Finding,
        leases::{LeaseReport, LeaseStanding, Status, status},
        lookout::Lookout,
        members::{EndpointReport, members},
        moves::dissolve,
        pattern::NamePattern,
        replacement::Replaced,
        revocation::{Revoked, revoke},
        skips::Skip,
        timestamp::timestamp,
    };
}

/// The parsers of servers' replies, and a bare connection.
#[cfg(feature = "fuzzing")]
pub mod fuzzing {
    pub use crate::redis::fuzzing::{
        BareEndpoint, Element, batch_reply, join_reply, server_error, stream, wake,
    };
}

/// Like [`ClientBuilder::from_env`], but a command-line argument overrides its variable. Tells `warn` of each line of the file
/// that is ignored.
pub fn builder_from_env(
    argument: impl Fn(&str) -> Option<String>,
    warn: impl Fn(&str),
) -> Result<ClientBuilder, ConfigError> {
    ClientBuilder::read_env(argument, warn)
}

/// Words the remedies of a client with these settings for the Python package.
#[must_use]
pub const fn for_python(mut builder: ClientBuilder) -> ClientBuilder {
    builder.is_python = true;
    builder
}

/// The client's metrics with the label `process`, for workers that take turns at answering one address.
#[must_use]
pub fn metrics_of_this_process(client: &Client) -> String {
    client.metrics().of_this_process()
}

/// A runtime on a thread of this process, for a caller that has none. It is the observers' runtime, so it renews no lease.
pub fn spare_runtime() -> io::Result<tokio::runtime::Handle> {
    threads::callbacks()
}

/// An error's message in this reader's words. `Display` cannot know who reads it.
#[must_use]
pub fn worded(error: &(dyn Error + 'static), reader: &Reader) -> String {
    let message = (error.downcast_ref().map(AcquireError::message))
        .or_else(|| error.downcast_ref().map(AdminError::message))
        .or_else(|| error.downcast_ref().map(Failure::message));
    message.map_or_else(|| error.to_string(), |message| reader.word(&message))
}

/// Switches the token bucket or all smoothing of renewals off, to measure what they buy.
#[must_use]
pub const fn with_smoothing(mut builder: ClientBuilder, smoothing: Smoothing) -> ClientBuilder {
    builder.smoothing = smoothing;
    builder
}

/// The configuration of rustls, and the host to verify if the user has named one.
#[cfg(any(feature = "tls", feature = "tls-aws-lc"))]
pub fn to_rustls(tls: &crate::Tls) -> Result<(rustls::ClientConfig, Option<&str>), ConfigError> {
    let converted =
        crate::redis::to_rustls(tls, &Reader { origin: advice::Origin::Code, ..Reader::default() })?;
    if tls.is_insecure {
        tracing::warn!("{}", settings::UNVERIFIED);
    }
    Ok(converted)
}

/// The endpoints that these names depend on, unless enough of them vote.
#[must_use]
pub fn endpoints_in_trouble(client: &Client, names: &[LeaseName]) -> Vec<EndpointStatus> {
    client.router.sets_in_trouble(names).iter().flat_map(|set| set.status()).collect()
}

/// Whether attempts keep finding too few votes. Endpoints whose memory is full cause that, though they count as voting.
#[must_use]
pub fn keeps_missing_quorums(client: &Client) -> bool {
    client.router.sets().iter().any(|set| set.keeps_missing_quorums())
}

/// For a program without a log: the warnings about servers that may forget locks or jobs, or are no members, and about a job's start.
#[must_use]
pub fn warnings(client: &Client) -> Vec<String> {
    let of_job = client.router.common.job_warning.get().cloned();
    client.router.sets().iter().flat_map(|set| set.warnings()).chain(of_job).collect()
}

/// A request for a lease whose [minimum interval](LeaseRequest::min_interval) also covers the time from now until it is awaited.
pub fn request_now(client: &Client, name: &str) -> LeaseRequest {
    let mut request = client.lease(name);
    request.asked = Some(client.router.common.now());
    request
}

/// Fails with [`AcquireError::AlreadyStarted`] or [`AcquireError::RunFailed`] if this request's scheduled job has started already.
/// It takes no lease.
pub async fn check_start(request: &LeaseRequest) -> Result<(), AcquireError> {
    request.check_start().await
}

/// Whether [`Client::shutdown`] was called.
#[must_use]
pub fn is_shut_down(client: &Client) -> bool {
    client.router.common.is_closed()
}

/// Resolves with the lease's [generation](LeaseHandle::generation) once that exceeds this one.
pub async fn renewed_after(lease: &LeaseHandle, generation: u32) -> u32 {
    lease.shared().until(|lease| Some(lease.generation()).filter(|&now| now > generation)).await
}

/// Records the exit status of the scheduled job that ran under this lease. `leasehold status` shows it.
pub async fn record_exit(lease: &LeaseHandle, status: u8) {
    if let Some(recorded) = lease.end_run(Some(status)) {
        recorded.await;
    }
}

/// Like [`LeaseHandle::mark_failed`], with an exit status. 0 takes that back.
pub fn set_failure(lease: &LeaseHandle, status: u8) {
    lease.set_failure(status);
}

/// Ends a lease whose work was cut off, as [`LeaseRequest::run`] does. Its names stay blocked for the rest of the TTL.
pub fn abandon(lease: Lease) {
    lease.abandon();
}

/// The message of an error. If another client holds the lease, this asks who that is, which takes a round trip.
pub async fn naming_holder(client: &Client, error: &AcquireError) -> String {
    if let AcquireError::Held { name, left, by: HeldBy::OtherClient, .. } = error
        && let Ok(Some(holder)) = client.holder(name).await
        && let Some(holder) = holder.client
    {
        return held_by(name, &holder, *left);
    }
    error.to_string()
}
