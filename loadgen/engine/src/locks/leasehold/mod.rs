//! leasehold itself.
//!
//! - `votes`: waits until the endpoints vote. `namespace`: a run's own set. `mutation`: the same lock with a broken rule.

mod mutation;
pub(crate) mod namespace;
pub(super) mod votes;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use leasehold::internal::{Smoothing, settings, with_smoothing};
use leasehold::{
    AcquireError, AttemptReport, Client, ClientBuilder, EndpointState, Lease, LeaseRequest, LossReport,
    Observer, ReleaseError, RenewalReport,
};
use loadgen_record::{Phase, ReleaseOutcome};

use super::{Cause, Driver, Failure, Held, Job, Lock, Needs, NotGranted, Setup};
use crate::probe::Probe;
use crate::servers::{Backend, ConnectError, is_looked_up, variable};
use crate::system::clock::{duration_ns, ns_of};
pub use mutation::Mutation;

pub const LEASEHOLD: Driver = Driver {
    id: "quorum",
    title: "leasehold",
    about: "a majority of servers must grant and renew each lease; `quorum` in files",
    program: None,
    backend: Backend::Redis,
    needs: Needs::Majority,
    runs_in_memory: true,
    takes_pairs: true,
    polls: false,
    needs_runtime: false,
    attempts_max: None,
    prepare: |setup| votes::prepare(setup).boxed(),
    connect: |setup| async { Ok(Arc::new(Quorum::connect(setup).await?) as _) }.boxed(),
};

pub(super) const NO_BUCKET: Driver = Driver {
    id: "leasehold-no-bucket",
    title: "leasehold-no-bucket",
    about: "leasehold without its token bucket; renewals are still due at random moments",
    ..LEASEHOLD
};

pub(super) const NO_SMOOTHING: Driver = Driver {
    id: "leasehold-no-smoothing",
    title: "leasehold-no-smoothing",
    about: "leasehold without its token bucket, and with every renewal at half of the TTL",
    ..LEASEHOLD
};

/// leasehold, and the variants that show what its smoothing of renewals buys.
pub(super) const VARIANTS: [(Driver, Smoothing); 3] =
    [(LEASEHOLD, Smoothing::Full), (NO_BUCKET, Smoothing::NoBucket), (NO_SMOOTHING, Smoothing::None)];

/// The library's default. The library limits it to 40 % of the TTL.
pub const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// The library's default.
const NAMESPACE: &str = "lh";

/// All nodes connect at once, which takes a busy machine longer than one client needs.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// One node's client of the set.
struct Quorum {
    client: Client,
    /// Whether a cluster or Sentinels name the servers.
    is_looked_up: bool,
    probe: Probe,
}

impl Quorum {
    async fn connect(setup: &Setup) -> Result<Self, ConnectError> {
        Self::connect_to(setup, &with_other_names(&setup.urls(), setup.node)).await
    }

    /// Connects a client to these endpoints, which may be only some of them.
    async fn connect_to(setup: &Setup, endpoints: &[String]) -> Result<Self, ConnectError> {
        let probe = setup.probe.clone();
        let builder = builder(setup, endpoints)?.observer(Arc::new(Recording(probe.clone())));
        let client = builder.connect_lazy().map_err(ConnectError::of)?;
        client.connected(CONNECT_TIMEOUT).await.map_err(ConnectError::of)?;
        Ok(Self { client, is_looked_up: endpoints.iter().any(|url| is_looked_up(url)), probe })
    }
}

/// Replaces the address by `localhost` on every second node, because users do not always write it in the same
/// way.
fn with_other_names(endpoints: &[String], node: u32) -> Vec<String> {
    let other = |url: &String| match node % 2 {
        0 => url.clone(),
        // A certificate may have only one of the names.
        _ => url.replace("redis://127.0.0.1:", "redis://localhost:"),
    };
    endpoints.iter().map(other).collect()
}

/// The settings that all clients of a run share.
fn builder(setup: &Setup, endpoints: &[String]) -> Result<ClientBuilder, ConnectError> {
    let mut builder =
        Client::builder().ttl(setup.ttl).request_timeout(REQUEST_TIMEOUT.min(setup.ttl * 2 / 5));
    if let Some((_, smoothing)) = VARIANTS.into_iter().find(|(lock, _)| *lock == setup.lock) {
        builder = with_smoothing(builder, smoothing);
    }
    // Faults empty the run's own servers, and no person is there to give them a set again.
    let builder =
        builder.namespace(setup.namespace.as_deref().unwrap_or(NAMESPACE)).auto_create(setup.own_servers);
    if let Some(memory) = &setup.memory {
        return Ok(builder.memory(memory));
    }
    let builder = builder.endpoints(endpoints);
    let is_encrypted = endpoints.iter().any(|url| url.starts_with("rediss"));
    Ok(if is_encrypted { builder.tls(settings::tls(variable).map_err(ConnectError::of)?) } else { builder })
}

impl Lock for Quorum {
    type Grant = QuorumGrant;

    async fn acquire(&self, job: &Job) -> Result<QuorumGrant, NotGranted> {
        let request = job.second_name.iter().fold(self.client.lease(&job.name), LeaseRequest::and);
        let (failure, endpoints) = match request.wait(job.wait).acquire().await {
            Ok(lease) => return Ok(QuorumGrant(lease)),
            Err(AcquireError::Held { .. }) => return Err(Failure::Held.into()),
            Err(AcquireError::NoQuorum { endpoints, .. }) => (Failure::NoQuorum, endpoints),
            Err(AcquireError::ValidityExhausted { endpoints, .. }) => (Failure::ValidityExhausted, endpoints),
            Err(AcquireError::Overloaded { .. }) => return Err(Failure::Refused.into()),
            // Its message has the name, which would keep equal causes apart.
            Err(AcquireError::TtlTooLong { max, .. }) => {
                return Err(
                    Failure::Refused.because(0, format!("the servers allow a --ttl of at most {max:?}"))
                );
            }
            Err(error) => return Err(Failure::Refused.because(0, error.to_string())),
        };
        // With several sets, only some endpoints have voted.
        let causes = (0..).zip(self.client.endpoints()).filter_map(|(endpoint, status)| {
            let vote =
                endpoints.0.iter().find(|vote| vote.endpoint == status.label && vote.reason != "granted")?;
            // Leave the time out, so that equal causes are counted together.
            let reason = match status.state {
                EndpointState::Quarantined { reason, .. } => format!("in quarantine: {reason}"),
                _ => vote.reason.clone(),
            };
            // Only the directory's members are among the run's servers.
            let reason =
                if status.label.contains("/set") { format!("{}: {reason}", status.label) } else { reason };
            Some(Cause { endpoint, reason })
        });
        Err(NotGranted { failure, causes: causes.collect() })
    }

    fn not_voting(&self) -> Vec<Cause> {
        let causes = (0..).zip(self.client.endpoints()).filter_map(|(endpoint, status)| {
            let reason = match status.state {
                EndpointState::Quarantined { reason, .. } => format!("in quarantine: {reason}"),
                EndpointState::Waiting { reason } | EndpointState::Refused { reason } => reason,
                // Nobody else knows which server to ask.
                EndpointState::Unreachable { reason, .. } if self.is_looked_up => reason,
                _ => return None,
            };
            Some(Cause { endpoint, reason })
        });
        causes.collect()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        async {
            // No lease is held any more, so there is nothing to wait for.
            self.client.shutdown(Duration::ZERO).await;
            let metrics = self.client.metrics();
            self.probe.unconfirmed_releases(metrics.unconfirmed_releases());
            self.probe.delayed(metrics.renewals_delayed(), metrics.renewal_delay());
        }
        .boxed()
    }
}

struct QuorumGrant(Lease);

impl Held for QuorumGrant {
    fn token(&self) -> Option<u64> {
        Some(self.0.fencing_token().get())
    }

    fn second_token(&self) -> Option<u64> {
        let second = self.0.each_name().find(|one| one.name() != self.0.name());
        second.map(|second| second.fencing_token().get())
    }

    fn valid_until_ns(&self) -> Option<u64> {
        Some(ns_of(self.0.valid_until()))
    }

    fn is_valid(&self) -> bool {
        self.0.is_valid()
    }

    async fn lost(&self) {
        self.0.lost().await;
    }

    async fn release(self) -> ReleaseOutcome {
        match self.0.release().await {
            // A lost lease left nothing to remove, and the library removes only its own locks.
            Ok(()) | Err(ReleaseError::Lost { .. }) => ReleaseOutcome::Clean,
            Err(_) => ReleaseOutcome::Unknown,
        }
    }
}

/// Records the client's reports to its observer.
struct Recording(Probe);

impl Observer for Recording {
    fn on_attempt(&self, report: &AttemptReport) {
        self.0.attempt(duration_ns(report.latency));
    }

    fn on_renewal(&self, report: &RenewalReport) {
        self.0.record(Phase::Renew, duration_ns(report.latency));
        self.0.renewal(report.succeeded, report.grace);
        if report.succeeded {
            self.0.record(Phase::RenewalSlack, duration_ns(report.slack));
        }
    }

    fn on_loss(&self, report: &LossReport) {
        self.0.record(Phase::LossNotice, duration_ns(report.after_deadline));
    }
}
