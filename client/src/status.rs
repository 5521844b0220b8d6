//! What a client knows about its endpoints.

use std::fmt;
use std::time::Duration;

use leasehold_proto::Moment;
use leasehold_proto::advice::Reader;
use leasehold_proto::engine::SessionState;
use leasehold_proto::membership::address::SLOT;
use leasehold_proto::trouble::Kind;

use crate::error::ReasonKind;

/// Says what it costs that the endpoint with this label may evict keys.
pub(crate) fn cost_of_cache(policy: &str, label: &str) -> String {
    let cost = if label.starts_with(SLOT) {
        "leases are safe there, but it serves a quarantine whenever it evicts its record, and a scheduled job may be skipped"
    } else {
        "leases are safe there, but its memory limits their number, and a scheduled job may be skipped"
    };
    format!("it may evict keys (maxmemory-policy {policy}): {cost}")
}

/// What to do if the starts of jobs find no room in a library's memory.
pub(crate) const MORE_ROOM_FOR_JOBS: &str = "raise its maxmemory, or have fewer scheduled jobs with shorter names: all namespaces share an eighth of that memory, and 100,000 records";

/// One endpoint as a client sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointStatus {
    /// Host and port, or the path of a socket.
    pub label: String,
    /// Whether the endpoint votes.
    pub state: EndpointState,
}

/// Whether an endpoint votes, according to its last reply.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EndpointState {
    /// The endpoint has not answered yet.
    Connecting,
    /// The endpoint votes.
    Ready,
    /// The endpoint does not vote yet, because it may have forgotten earlier votes.
    Quarantined {
        /// How long the quarantine still lasts.
        left: Duration,
        /// Why the endpoint is in quarantine.
        reason: String,
    },
    /// The endpoint is not a voting member yet.
    Waiting {
        /// What the endpoint is waiting for.
        reason: String,
    },
    /// The endpoint does not answer in time.
    #[non_exhaustive]
    Unreachable {
        /// The last error.
        reason: String,
        /// Whether it has answered in the last few seconds.
        is_slow: bool,
    },
    /// The endpoint cannot vote until an operator fixes the problem, such as a wrong password or certificate.
    Refused {
        /// The reason, and what to change.
        reason: String,
    },
}

impl fmt::Display for EndpointState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Connecting => f.write_str("no answer yet"),
            Self::Ready => f.write_str("ready"),
            Self::Quarantined { left, reason } => {
                write!(f, "in quarantine for {:.1} s: {reason}", left.as_secs_f64())
            }
            Self::Waiting { reason } => write!(f, "waiting: {reason}"),
            Self::Unreachable { reason, is_slow: true } => write!(f, "slow: {reason}"),
            Self::Unreachable { reason, .. } => write!(f, "unreachable: {reason}"),
            Self::Refused { reason } => write!(f, "refused: {reason}"),
        }
    }
}

impl EndpointState {
    /// The values of [`name`](Self::name).
    pub(crate) const NAMES: [&'static str; 6] =
        ["connecting", "ready", "quarantined", "waiting", "unreachable", "refused"];

    /// The state in one word.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Connecting => "connecting",
            Self::Ready => "ready",
            Self::Quarantined { .. } => "quarantined",
            Self::Waiting { .. } => "waiting",
            Self::Unreachable { .. } => "unreachable",
            Self::Refused { .. } => "refused",
        }
    }

    /// The state as a reason in an error.
    pub(crate) fn describe(&self) -> (ReasonKind, String) {
        let kind = match self {
            Self::Ready => ReasonKind::Works,
            Self::Quarantined { .. } => ReasonKind::Quarantined,
            Self::Waiting { .. } => ReasonKind::Waiting,
            Self::Connecting | Self::Unreachable { .. } => ReasonKind::Unanswered,
            Self::Refused { .. } => ReasonKind::Refused,
        };
        (kind, self.to_string())
    }

    /// Converts the state of a session.
    pub(crate) fn new(session: &SessionState, now: Moment, reader: &Reader) -> Self {
        match session {
            SessionState::Connecting => Self::Connecting,
            SessionState::Member { quarantined_until, reason } => match quarantined_until.ns_since(now) {
                0 => Self::Ready,
                left => Self::Quarantined {
                    left: Duration::from_nanos(left),
                    reason: reason.as_deref().unwrap_or("it may have forgotten votes").to_owned(),
                },
            },
            SessionState::Unreachable(reason) if !reason.kind.is_denial() => {
                Self::Unreachable { reason: reason.worded(reader), is_slow: reason.kind == Kind::Slow }
            }
            SessionState::Unreachable(reason) | SessionState::Refused(reason) => {
                Self::Refused { reason: reason.worded(reader) }
            }
            SessionState::Blocked(error) if error.is_passing() => {
                Self::Waiting { reason: error.trouble().worded(reader) }
            }
            SessionState::Blocked(error) => Self::Refused { reason: error.trouble().worded(reader) },
        }
    }
}
