//! The inputs and outputs of the engine.

use std::fmt;
use std::panic::Location;
use std::sync::Arc;

use crate::attempt::AttemptFailure;
use crate::fence::{ClientId, FencingToken};
use crate::lease::{LeaseEvent, LossReason, Renewal};
use crate::membership::MembershipError;
use crate::membership::directory::SetList;
use crate::membership::join::{JoinReply, JoinRequest};
use crate::name::LeaseName;
use crate::quorum::{EndpointId, EndpointSet};
use crate::round_times::Ttl;
use crate::time::Moment;
use crate::trouble::{Kind, Trouble};
use crate::wire::BatchReply;
use crate::wire::call::CallError;
use crate::wire::operation::{Operation, Reply};

/// Why a listed set is not asked.
pub const NO_PERMIT: &str = "no majority of the directory confirms its list of sets";

/// The parameters of an engine.
#[derive(Clone, Debug)]
pub struct EngineParams {
    /// The endpoints' addresses.
    pub endpoints: Vec<Arc<str>>,
    /// The longest TTL that this client requests, and the longest of a set that it creates.
    pub ttl_ms_max: u32,
    /// Whether an operator has consented to failovers, so that a set that this client creates is made for them.
    pub failovers: bool,
    /// How long to wait for an endpoint's reply before its vote counts as unknown.
    pub request_timeout_ms: u32,
    /// How long callers wait for a first dial, even if their own wait is shorter.
    pub connect_timeout_ms: u32,
    /// Whether to ask all endpoints for a lease at once, rather than a majority first.
    pub asks_all: bool,
    /// How renewals that are due together are spread out.
    pub smoothing: Smoothing,
    /// The client's id: 64 random bits, new for each engine.
    pub client: ClientId,
    /// Random bits for owner ids and jitter, until [`Engine::handle_random`](super::Engine::handle_random)
    /// provides others.
    pub seed: u64,
}

/// How a client spreads out its renewals. Anything but the default is for measuring what the default buys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Smoothing {
    /// Each renewal is due at a random moment, and then waits for the token bucket.
    #[default]
    Full,
    /// Each renewal is due at a random moment, and starts then.
    NoBucket,
    /// Each renewal starts at half of the TTL.
    None,
}

/// Identifies an acquisition and the resulting lease, until the lease ends.
///
/// The caller assigns these numbers, and must not reuse one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseId(pub u64);

/// Identifies one question about a lease. The caller assigns these numbers, and must not reuse one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ValidationId(pub u64);

/// Identifies a question by who has asked it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum QuestionId {
    Caller(ValidationId),
    /// The engine of a directory numbers its requests for permits.
    Permit(u64),
}

/// The terms of a requested lease.
#[derive(Clone, Debug)]
pub struct LeaseTerms {
    /// The lease's name.
    pub name: LeaseName,
    /// How long the lock remains after its holder crashes.
    pub ttl: Ttl,
    /// How long to wait while the lease is held or endpoints do not vote. Zero: a single attempt, which waits
    /// for replies only as long as they usually take. `u64::MAX`: forever.
    pub wait_ns: u64,
    /// How long the caller has waited in earlier acquisitions. It counts for the place in the queue.
    pub waited_ns: u64,
    /// When to renew the lease.
    pub renewal: Renewal,
    /// How long to keep the lease at least, even if it is released earlier.
    pub hold_ns_min: u64,
    /// How long to renew the lease at most.
    pub hold_ns_max: Option<u64>,
    /// Whether the holder wants to clean up if an operator ends the lease. It then lasts until its deadline.
    pub outlives_revocation: bool,
}

/// A request from a user's handle.
#[derive(Clone, Debug)]
pub enum Command {
    /// Acquire a lease. [`Event::Granted`], [`Event::NotGranted`] or [`Event::Cancelled`] follows.
    Acquire(LeaseId, Box<LeaseTerms>),
    /// Cancel the acquisition, or release the lease at once if it has been granted. [`Event::Cancelled`],
    /// [`LeaseEvent::Released`] or [`LeaseEvent::Lost`] follows.
    Cancel(LeaseId),
    /// Release the lease when its minimum hold time is over. [`LeaseEvent::Released`] or [`LeaseEvent::Lost`]
    /// follows.
    Release(LeaseId),
    /// Stop renewing the lease and let it expire, because nobody knows how far the work under it got.
    Abandon(LeaseId),
    /// Renew the lease now. [`LeaseEvent::Renewed`], [`LeaseEvent::RenewalFailed`] or [`LeaseEvent::Lost`]
    /// follows.
    Renew(LeaseId),
    /// Report progress ([`Renewal::OnHeartbeat`]).
    Heartbeat(LeaseId),
    /// The holder has seen its deadline pass, and already treats the lease as over.
    Expire(LeaseId),
    /// Ask the endpoints whether the lease is still held. [`Event::Validated`] follows.
    Validate(LeaseId, ValidationId),
    /// Ask the endpoints whether a name is free, without changing anything. [`Event::Validated`] follows; it is a success
    /// if a majority has no lock.
    IsFree(LeaseName, ValidationId),
    /// Ask the endpoints whether they vote, without changing anything. [`Event::Validated`] follows.
    IsVoting(ValidationId),
    /// Ask the endpoints whether a scheduled job has started within this many milliseconds.
    /// [`Event::Validated`] follows; it is a success if the job may start.
    LastStart(LeaseName, ValidationId, u32),
    /// The same question, for a name that no job has. [`Event::Validated`] follows, always with each endpoint's reply.
    Doubts(LeaseName, ValidationId, u32),
    /// Record that the lease's scheduled job starts now, and may not start again for this many milliseconds.
    /// [`Event::Validated`] follows.
    RecordStart(LeaseId, ValidationId, u32),
    /// Grant no more leases. Pending acquisitions end with [`Refusal::Shutdown`].
    Close,
    /// For the engine of a [listed](super::Engine::listed_in) set: what its directory has said.
    Permit(Permit),
}

/// Whether a client may use the sets of a [directory](crate::membership::directory).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permit {
    /// It may send requests before this moment. Later ones wait for the directory's next answer.
    Until(Moment),
    /// No majority has voted. Requests fail once the last permit has ended.
    Refused,
    /// The list was replaced. Leases end, and callers get [`Refusal::OtherSet`].
    Retired,
}

/// What the engine of a URL's set tells about the sets that it lists. Pass it to [`Sets`](crate::Sets).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DirectoryEvent {
    /// The set has another list, or none any more.
    List(Option<Arc<SetList>>),
    /// The answer to a request for a permit for the present list.
    Permit(Permit),
}

/// Identifies a call of one engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

/// A call to send to an endpoint now. Pass the result to
/// [`Engine::handle_answer`](super::Engine::handle_answer).
///
/// Send the calls to one endpoint in the order in which the engine returned them.
#[derive(Clone, Debug)]
pub struct Call {
    /// The call's id.
    pub id: CallId,
    /// The endpoint.
    pub endpoint: EndpointId,
    /// The connection over which the endpoint was admitted. A batch must go over no other.
    pub epoch: Option<u64>,
    /// How long to wait for the reply.
    pub timeout_ms: u32,
    /// The request.
    pub ask: Ask,
}

/// The request in a call.
#[derive(Clone, Debug)]
pub enum Ask {
    /// A request to join a set, or to report the endpoint's state.
    Join(JoinRequest),
    /// Runs a batch in order.
    Run {
        /// The voter text that the endpoint must have.
        voter: Arc<str>,
        /// The operations. If there are none, the engine only checks the endpoint's clock, or whether it
        /// answers.
        operations: Vec<Operation>,
    },
}

/// The result of a call.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "an answer is handled at once, and never stored")]
pub enum Answer {
    /// The result of [`Ask::Join`].
    Join(Result<JoinReply, CallError>),
    /// The result of [`Ask::Run`].
    Run(Result<BatchReply, CallError>),
}

impl Answer {
    /// Whether nobody knows if the call ran.
    #[must_use]
    pub const fn is_unknown(&self) -> bool {
        matches!(self, Self::Join(Err(CallError::Unknown(_))) | Self::Run(Err(CallError::Unknown(_))))
    }
}

/// What a holder can see of its lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseStatus {
    /// When the lease ends, unless a later event changes this.
    pub deadline: Moment,
    /// When to tell the holder that the lease is over: a few milliseconds before the deadline.
    pub notice_at: Moment,
    /// When to warn the holder that the deadline is near.
    pub warn_at: Moment,
    /// The TTL of the grant, or of the latest renewal.
    pub ttl_ms: u32,
    /// The reason for the loss if the deadline passes.
    pub expiry: LossReason,
    /// Whether the lease depends on grace locks, because its renewals get no answers.
    pub degraded: bool,
    /// Whether the deadline is near, and the renewal has waited in this client's own queues while a majority answered.
    pub is_backlogged: bool,
    /// The lease's setting, if no renewal will start unless the holder asks for one, or reports progress.
    pub awaits_holder: Option<Renewal>,
    /// The endpoints that hold the lease, as far as the client knows.
    pub voters: EndpointSet,
    /// The endpoints that vote, but have refused the lock for more than one renewal.
    pub short_of: EndpointSet,
}

/// Why an acquisition ended without a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The last attempt failed.
    Attempt {
        /// Why it failed.
        failure: AttemptFailure,
        /// Each endpoint's reply, in order. `None` if there was none.
        replies: Vec<Option<Reply>>,
        /// The requested TTL.
        ttl_ms: u32,
    },
    /// No request was sent, because the endpoints or this machine are overloaded.
    Overloaded,
    /// The client is shut down.
    Shutdown,
    /// Another set grants this name: this one is a directory, or no longer listed. A [`DirectoryEvent::List`] came first.
    OtherSet,
}

/// An output of the engine. Events are in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The lease is held.
    Granted {
        /// The lease's id.
        lease: LeaseId,
        /// The fencing token.
        fence: FencingToken,
        /// The state of the lease.
        status: LeaseStatus,
        /// Whether the previous holder handed it over.
        handed_over: bool,
    },
    /// The lease was granted up to a second ago. If its caller has not taken it yet, [cancel](Command::Cancel) it:
    /// the caller may be stuck while others wait.
    ShouldBeTaken(LeaseId),
    /// The acquisition has ended without a lease.
    NotGranted {
        /// The lease's id.
        lease: LeaseId,
        /// The reason.
        refusal: Refusal,
    },
    /// The caller cancelled the acquisition.
    Cancelled(LeaseId),
    /// The state of a held lease has changed.
    Changed {
        /// The lease's id.
        lease: LeaseId,
        /// The new state.
        status: LeaseStatus,
    },
    /// An event of a held lease.
    Lease(LeaseId, LeaseEvent),
    /// An operator revoked the lease. [`LeaseEvent::Lost`] follows: at once, or at the deadline if the holder
    /// wants to clean up.
    Revoked {
        /// The lease's id.
        lease: LeaseId,
        /// The operator's reason.
        reason: Arc<str>,
    },
    /// A validation has ended.
    Validated {
        /// The validation's id.
        validation: ValidationId,
        /// `Err` if no majority said yes. It contains each endpoint's reply, in order.
        outcome: Result<(), Vec<Option<Reply>>>,
    },
    /// An attempt to acquire has ended, or is waiting in the queue. For metrics.
    Attempted(AttemptSummary),
    /// An endpoint's session has changed.
    Session {
        /// The endpoint.
        endpoint: EndpointId,
        /// Its current state.
        state: SessionState,
    },
    /// Listen for hand-overs from all endpoints from now on, and pass them to
    /// [`Engine::handle_notification`](super::Engine::handle_notification). Sent once.
    Listen,
    /// An endpoint's silence has changed, and with it the need for a new connection.
    Silence(EndpointId, Silence),
    /// An endpoint's clock was stepped, or runs outside the drift bound.
    ClockFault(EndpointId),
    /// This machine's own clock stopped or jumped. All leases are over.
    OwnClockFault,
    /// The set grants leases, but the list is not that of its members. Somebody should know.
    ListDiffers(Trouble),
    /// This client has found only empty endpoints, and has made a set of them.
    SetCreated {
        /// Their addresses.
        members: Arc<str>,
        /// Whether an operator had declared them new, and so expects this.
        was_declared: bool,
    },
    /// The endpoints belong to another set, after a move or a loss of all data. No lease is renewed any more.
    SetReplaced {
        /// The longest TTL of the old set.
        old_ttl_ms: u32,
        /// That of the new set.
        new_ttl_ms: u32,
    },
    /// The set is a directory, or was one.
    Directory(DirectoryEvent),
    /// The engine has a defect: it lacked state that it relies on at this line, and has skipped a step. Log it.
    MissingState(&'static Location<'static>),
}

/// Whether an endpoint should be dialled, because it does not answer, or not as its member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Silence {
    /// Keep an open connection, and stop any dial beside it.
    Over,
    /// Open a connection beside the open one, and then replace that.
    Lasting,
    /// The same, and a renewal is waiting. Dial again while a dial is silent, also if no connection is open.
    Urgent,
    /// Replace the open connection. The members have given up its server, so the address may lead to another.
    GivenUp,
}

/// What a client knows about an endpoint since its last reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionState {
    /// Nothing is known yet.
    Connecting,
    /// The endpoint votes, or will vote after a quarantine.
    Member {
        /// When the quarantine ends. In the past if there is none.
        quarantined_until: Moment,
        /// Why the endpoint was in quarantine when it was last asked.
        reason: Option<Arc<str>>,
    },
    /// The endpoint does not answer. Contains the last error.
    Unreachable(Trouble),
    /// The endpoint cannot vote until somebody changes something.
    Refused(Trouble),
    /// The endpoint is not a voting member, or not yet.
    Blocked(MembershipError),
}

impl SessionState {
    /// Whether the endpoint answers, and cannot vote until somebody changes it.
    pub(super) fn is_unfit(&self) -> bool {
        match self {
            // The address of a primary may lag behind its failover.
            Self::Refused(trouble) => trouble.kind != Kind::Replica,
            Self::Blocked(error) => !error.is_passing(),
            Self::Connecting | Self::Member { .. } | Self::Unreachable(_) => false,
        }
    }

    /// Whether the endpoint refuses this client's password, rights, certificate or database.
    pub(super) const fn is_denied(&self) -> bool {
        matches!(self, Self::Unreachable(trouble) | Self::Refused(trouble) if trouble.kind.is_denial())
    }

    /// Whether the endpoint cannot vote until somebody changes it, or this client's settings.
    #[must_use]
    pub fn needs_operator(&self) -> bool {
        self.is_unfit() || matches!(self, Self::Unreachable(trouble) if trouble.kind.is_misconfiguration())
    }
}

impl fmt::Display for SessionState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Connecting => f.write_str("no answer yet"),
            Self::Member { .. } => f.write_str("it votes"),
            Self::Unreachable(reason) if reason.kind == Kind::Slow => write!(f, "slow: {reason}"),
            Self::Unreachable(reason) if !self.is_denied() => write!(f, "unreachable: {reason}"),
            Self::Unreachable(reason) | Self::Refused(reason) => write!(f, "refused: {reason}"),
            Self::Blocked(error) => error.fmt(f),
        }
    }
}

/// One attempt, for metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttemptSummary {
    /// The acquisition's id.
    pub lease: LeaseId,
    /// The lease's name.
    pub name: LeaseName,
    /// Why the attempt failed. `None` if it won.
    pub failure: Option<AttemptFailure>,
    /// Whether a release by the previous holder granted the lock.
    pub handed_over: bool,
    /// The time from just before the first request until the decision.
    pub took_ns: u64,
    /// The time from the first reply to the deciding one. `None` if no reply came.
    pub first_to_deciding_ns: Option<u64>,
}
