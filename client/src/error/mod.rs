//! Errors: one small enum per operation. Each variant says what the caller may assume, and what to do.

mod config;
pub mod durations;
mod expiry;
mod reasons;

use std::time::Duration;

use leasehold_proto::advice::Remedy;
use leasehold_proto::{FencingToken, LeaseName, LossReason, NameError, debug_as_display};

pub use self::config::{ConfigError, HOLDERS_MAX};
pub(crate) use self::config::{NAMES_MAX, excerpt, scheme_of};
use self::durations::about;
pub use self::expiry::ExpiryCause;
pub(crate) use self::expiry::explain_loss;
use self::reasons::{Causes, held, no_quorum, too_late, ttl_too_long};
pub use self::reasons::{EndpointReason, EndpointReasons, HeldBy, ReasonKind, run_failure};
pub(crate) use self::reasons::{describe, held_by};

const FIRST_REQUEST: &str = ". This call was the first request since, so the wait has only begun: next time, a dummy lease every ten minutes begins it earlier";

/// Why a client could not connect.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// A setting is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The operating system could not start a thread for the client's connections.
    #[error("no thread for the client's connections: {0}")]
    Thread(String),
    /// No majority of endpoints was admitted, or [votes](crate::Client::wait_until_ready).
    #[error("{}no majority of endpoints after {} ms", Causes(endpoints), after.as_millis())]
    #[non_exhaustive]
    NoQuorum {
        /// How long the client tried: the connect timeout, or less if too many endpoints refused.
        after: Duration,
        /// The endpoints that were not admitted, and why.
        endpoints: EndpointReasons,
    },
    /// A majority votes, but some endpoints do not yet
    /// ([`Client::wait_until_all_vote`](crate::Client::wait_until_all_vote)).
    #[error("{}not all endpoints vote after {} ms", Causes(endpoints), after.as_millis())]
    #[non_exhaustive]
    NotAll {
        /// How long the client waited.
        after: Duration,
        /// The endpoints that do not vote, and why.
        endpoints: EndpointReasons,
    },
    /// A test has paused tokio's time, so every timeout passes before a real server can answer.
    #[error(
        "tokio's time is paused, and real servers do not follow it: use endpoints in memory (ClientBuilder::memory), or let time run"
    )]
    PausedTime,
    /// The client was created before this process was forked.
    #[error("{FORKED}")]
    Forked,
}

impl ConnectError {
    /// Whether connecting may succeed later with the same settings, because the problem is with the endpoints.
    /// [`Client::needs_operator`](crate::Client::needs_operator) tells whether somebody must act first.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        matches!(self, Self::NoQuorum { .. } | Self::NotAll { .. })
    }
}

/// Explains what is wrong with a client created before a fork, and what to do.
const FORKED: &str = "this client was made before the process was forked, and its connections stayed with the parent: connect again after the fork";

/// Why connections were not authenticated again. They stay open.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ReauthenticateError {
    /// Some endpoints did not accept the credentials, or no credentials were available. The other endpoints
    /// accepted them.
    #[error("could not reauthenticate: {endpoints}")]
    #[non_exhaustive]
    Failed {
        /// The endpoints that failed, and why.
        endpoints: EndpointReasons,
    },
    /// The client was created before this process was forked.
    #[error("{FORKED}")]
    Forked,
}

/// Why a lease was not acquired. The caller holds nothing. The client removes any locks that the attempt left
/// on endpoints, and their TTL removes the rest.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum AcquireError {
    /// The name is empty, or longer than 1,024 bytes. Nothing has been sent.
    #[error(transparent)]
    Name(#[from] NameError),
    /// The TTL, or the interval or period of a job, is invalid. Nothing has been sent.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The lease is held. Wait, or do something else.
    #[error("{}", held(name, *left, *by))]
    #[non_exhaustive]
    Held {
        /// The name.
        name: String,
        /// How long the holder's lock lasts if it is not renewed.
        left: Duration,
        /// Who holds it.
        by: HeldBy,
        /// The replies of the endpoints that voted for the holder.
        endpoints: EndpointReasons,
    },
    /// The endpoints do not grant a TTL this long. Waiting does not help.
    #[error("{}", ttl_too_long(name, *ttl, *max))]
    #[non_exhaustive]
    TtlTooLong {
        /// The name.
        name: String,
        /// The requested TTL.
        ttl: Duration,
        /// The longest TTL that the endpoints grant.
        max: Duration,
    },
    /// Too few endpoints voted, so nobody knows whether the lock is free. See each endpoint's reason.
    #[error("{}", no_quorum(name, endpoints, *start_may_count))]
    #[non_exhaustive]
    NoQuorum {
        /// The name.
        name: String,
        /// Each endpoint's reply.
        endpoints: EndpointReasons,
        /// Whether endpoints may have recorded the start of a [scheduled job](crate::LeaseRequest::min_interval) without
        /// confirming it. The job has not run, but every machine may skip it.
        start_may_count: bool,
    },
    /// A majority granted the lease, but too late for it to be useful. Raise the TTL, or find out what is
    /// slow. Or the caller was blocked, and did not take the lease in time.
    #[error("{}", too_late(name, *ttl, *caller_was_late, endpoints))]
    #[non_exhaustive]
    ValidityExhausted {
        /// The name.
        name: String,
        /// The requested TTL.
        ttl: Duration,
        /// Whether the lease was granted in time, and its caller did not take it.
        caller_was_late: bool,
        /// Each endpoint's reply.
        endpoints: EndpointReasons,
    },
    /// The job has already started within its [interval](crate::LeaseRequest::min_interval), and that run is not known to have
    /// failed. It may still be going. There is nothing to do.
    #[error("job {name:?} has started already, and may start again in {}", about(*left))]
    #[non_exhaustive]
    AlreadyStarted {
        /// The name.
        name: String,
        /// The time until the job may start again.
        left: Duration,
        /// The token of the run that has started, if its record has it.
        fencing_token: Option<FencingToken>,
    },
    /// The job has already started within its [interval](crate::LeaseRequest::min_interval), and that run has failed. Its work may
    /// be undone, so somebody should hear of this. Do not retry: once the interval is over, a retry would start the job again.
    #[error(
        "job {name:?} is not started again for {}, although its run by {runner} {}. Check how far that got. To run it again, stop \
         all retries, and then request it once with a min_interval of 1 s",
        about(*left),
        run_failure(*exit_status)
    )]
    #[non_exhaustive]
    RunFailed {
        /// The name.
        name: String,
        /// The time until the job may start again.
        left: Duration,
        /// The token of that run.
        fencing_token: FencingToken,
        /// The application, host and process that ran it, in words.
        runner: String,
        /// Its exit status: 124 if it lost its lease, and 1 for another failure in Rust. `None` if it recorded no end, as in a crash.
        exit_status: Option<u8>,
    },
    /// The client cannot tell whether the job has started within its interval, and so [skips](crate::OnUnknown) it. It may not have
    /// run at all, so somebody should hear of this.
    #[error(
        "job {name:?} is skipped, because it may have started already: {cause}. {}. To run it by hand, wait until every \
         machine's call has ended, check that it has not run, and request it once with its usual interval and on_unknown set to run{}",
        if left.is_zero() { "The next call can tell again".to_owned() } else { format!("That lasts for up to {} more", about(*left)) },
        if *was_first_request { FIRST_REQUEST } else { "" }
    )]
    #[non_exhaustive]
    StartUnknown {
        /// The name.
        name: String,
        /// Why the last start is unknown.
        cause: String,
        /// How long it stays unknown at most.
        left: Duration,
        /// Whether the servers have learned of their restart only by this call. An earlier request would have begun the wait.
        was_first_request: bool,
    },
    /// The client sent no request for this lease within its wait. The endpoints or this machine are
    /// overloaded, so the client acquires fewer leases at a time. Acquire less often, or wait longer.
    #[error(
        "lease {name:?} was not requested before its wait ended: endpoints or this machine are overloaded"
    )]
    #[non_exhaustive]
    Overloaded {
        /// The name.
        name: String,
    },
    /// The client is shut down.
    #[error("the client is shut down")]
    Shutdown,
    /// The client was created before this process was forked.
    #[error("{FORKED}")]
    Forked,
}

impl AcquireError {
    /// The message, which a reader may word otherwise than `Display`.
    pub(crate) fn message(&self) -> Remedy {
        match self {
            Self::TtlTooLong { name, ttl, max } => ttl_too_long(name, *ttl, *max),
            _ => self.to_string().into(),
        }
    }

    /// Turns "this slot is held" into the error for a name whose `count` slots are all taken.
    pub(crate) fn for_all_slots(mut self, of: &LeaseName, count: u16) -> Self {
        if let Self::Held { name, by, .. } = &mut self {
            (*name, *by) = (of.to_string(), HeldBy::AllSlots(count));
        }
        self
    }

    /// Whether somebody else has the lease: nothing is wrong, and there is nothing to report.
    #[must_use]
    pub const fn is_held(&self) -> bool {
        matches!(self, Self::Held { .. })
    }

    /// Whether the endpoints are down, slow or in quarantine, so that nobody knows if the lease is free.
    #[must_use]
    pub const fn is_unavailable(&self) -> bool {
        matches!(self, Self::NoQuorum { .. } | Self::Overloaded { .. } | Self::ValidityExhausted { .. })
    }

    /// Whether the request itself is wrong: its name, or its TTL.
    #[must_use]
    pub const fn is_invalid(&self) -> bool {
        matches!(self, Self::Name(_) | Self::Config(_) | Self::TtlTooLong { .. })
    }

    /// Whether the same request may succeed later, as for a lease that is held, or endpoints that do not answer.
    /// If not, correct the request, or skip the work.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        self.is_held() || self.is_unavailable()
    }
}

/// Why [`Client::holder`](crate::Client::holder) has no answer.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum HolderError {
    /// The name is empty, or longer than 1,024 bytes. Nothing has been sent.
    #[error(transparent)]
    Name(#[from] NameError),
    /// Too few endpoints can tell, so the lease may be held or free.
    #[error("{}no majority of endpoints can tell who holds lease {name:?}", Causes(endpoints))]
    #[non_exhaustive]
    NoQuorum {
        /// The name.
        name: String,
        /// The endpoints that cannot tell, and why.
        endpoints: EndpointReasons,
    },
    /// The client was created before this process was forked.
    #[error("{FORKED}")]
    Forked,
}

impl HolderError {
    /// Whether the same question may get an answer later.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        matches!(self, Self::NoQuorum { .. })
    }
}

/// Why a lease could not be confirmed.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ValidateError {
    /// The lease is over. Stop working.
    #[error("lease {name:?} is over: {}", explain_loss(*reason, cause.as_ref()))]
    #[non_exhaustive]
    Lost {
        /// The name.
        name: String,
        /// The reason.
        reason: LossReason,
        /// Why it has expired, if it has, and that is known.
        cause: Option<ExpiryCause>,
    },
    /// No majority confirmed the lease. It may still be held, and stays valid until its deadline or until a
    /// loss is reported.
    #[error("{}no majority confirmed lease {name:?}", Causes(endpoints))]
    #[non_exhaustive]
    NoQuorum {
        /// The name.
        name: String,
        /// Each endpoint's reply.
        endpoints: EndpointReasons,
    },
    /// The lease was acquired before this process was forked, and belongs to the parent.
    #[error("lease {name:?} belongs to the parent process; {FORKED}")]
    #[non_exhaustive]
    Forked {
        /// The name.
        name: String,
    },
}

impl ValidateError {
    /// Whether the lease is over, so that the work must stop.
    #[must_use]
    pub const fn is_lost(&self) -> bool {
        matches!(self, Self::Lost { .. })
    }
}

/// Why a release did not end a valid lease. The caller no longer holds anything.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ReleaseError {
    /// The lease was already lost. Work done since then may have overlapped with another holder's.
    #[error("lease {name:?} was lost before it was released: {}", explain_loss(*reason, cause.as_ref()))]
    #[non_exhaustive]
    Lost {
        /// The name.
        name: String,
        /// The reason.
        reason: LossReason,
        /// Why it has expired, if it has, and that is known.
        cause: Option<ExpiryCause>,
    },
    /// The lease was acquired before this process was forked, and belongs to the parent.
    #[error("lease {name:?} belongs to the parent process; {FORKED}")]
    #[non_exhaustive]
    Forked {
        /// The name.
        name: String,
    },
}

impl ReleaseError {
    /// Whether the lease had been lost, so that another holder may have run meanwhile.
    #[must_use]
    pub const fn is_lost(&self) -> bool {
        matches!(self, Self::Lost { .. })
    }
}

/// Why a lease was not renewed.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum RenewError {
    /// The lease is over. Stop working.
    #[error("lease {name:?} is over: {}", explain_loss(*reason, cause.as_ref()))]
    #[non_exhaustive]
    Lost {
        /// The name.
        name: String,
        /// The reason.
        reason: LossReason,
        /// Why it has expired, if it has, and that is known.
        cause: Option<ExpiryCause>,
    },
    /// No majority confirmed the renewal. The lease keeps its old deadline.
    #[error("no majority confirmed the renewal of lease {name:?}")]
    #[non_exhaustive]
    NoQuorum {
        /// The name.
        name: String,
    },
    /// The lease was acquired before this process was forked, and belongs to the parent.
    #[error("lease {name:?} belongs to the parent process; {FORKED}")]
    #[non_exhaustive]
    Forked {
        /// The name.
        name: String,
    },
}

impl RenewError {
    /// Whether the lease is over, so that the work must stop.
    #[must_use]
    pub const fn is_lost(&self) -> bool {
        matches!(self, Self::Lost { .. })
    }
}

/// Work under a lease was dropped halfway, because the lease ended. See [`RunOutcome::into_result`](crate::RunOutcome::into_result).
///
/// **The work may have taken effect,** in whole or in part. Look before you repeat it.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("the work was stopped halfway, and may have taken effect; look before you repeat it. {}", why_stopped(*reason))]
#[non_exhaustive]
pub struct WorkLost {
    /// Why the lease ended. [`LossReason::Released`] means that the client or the runtime was shut down.
    pub reason: LossReason,
}

fn why_stopped(reason: LossReason) -> String {
    match reason {
        LossReason::Released => "The client was shut down".to_owned(),
        reason => format!("Its lease was lost: {reason}"),
    }
}

debug_as_display!(
    WorkLost,
    ConfigError,
    ConnectError,
    ReauthenticateError,
    AcquireError,
    HolderError,
    ValidateError,
    ReleaseError,
    RenewError
);
