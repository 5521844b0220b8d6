//! What each endpoint has said, and how an error's message words that.

use std::fmt;
use std::time::Duration;

use leasehold_proto::advice::{Action, Remedy};
use leasehold_proto::membership::directory::LISTED_TTL_MS_MAX;
use leasehold_proto::remedy;
use leasehold_proto::validity::TTL_MS_MAX;
use leasehold_proto::wire::call::CallError;
use leasehold_proto::wire::operation::Reply;

/// Each endpoint's reply or state, in the order of the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EndpointReasons(pub Vec<EndpointReason>);

/// One endpoint's reply or state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EndpointReason {
    /// The endpoint's label: host and port, or the path of a socket.
    pub endpoint: String,
    /// What kind of reply or state it is. Decide by this, because the words may change.
    pub kind: ReasonKind,
    /// The reply or state, in words.
    pub reason: String,
}

/// Whether an endpoint has voted, and otherwise why not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ReasonKind {
    /// Nothing is wrong with the endpoint: it has voted, or its vote was not needed.
    Works,
    /// It is not a voting member yet, and may only be waiting for the other endpoints.
    Waiting,
    /// It may have forgotten votes, and votes again after its quarantine.
    Quarantined,
    /// It has not answered in time, or could not be asked.
    Unanswered,
    /// It has answered with a refusal.
    Refused,
}

/// Who keeps a caller from getting a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum HeldBy {
    /// Another client holds it.
    OtherClient,
    /// This client holds it: another task has the lease, or a function acquires a lease that its caller already has.
    ThisClient,
    /// This client has left its lock to expire, because the work under it panicked or was dropped.
    DroppedWork,
    /// The name has this many [holders](crate::LeaseRequest::holders), and no room for another.
    AllSlots(u16),
}

impl EndpointReason {
    pub(crate) fn new(endpoint: &str, (kind, reason): (ReasonKind, String)) -> Self {
        Self { endpoint: endpoint.to_owned(), kind, reason }
    }
}

impl ReasonKind {
    /// The kind of a call that has failed.
    pub(crate) fn of_error(error: &CallError) -> Self {
        if error.is_silence() { Self::Unanswered } else { Self::Refused }
    }
}

impl fmt::Display for EndpointReasons {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, EndpointReason { endpoint, reason, .. }) in self.0.iter().enumerate() {
            write!(f, "{}{endpoint}: {reason}", if index == 0 { "" } else { "; " })?;
        }
        Ok(())
    }
}

/// The beginning of a message: the reasons that explain it, each once, with all the endpoints that share it. A log or a
/// status page may show only the first words.
pub(super) struct Causes<'a>(pub(super) &'a EndpointReasons);

impl fmt::Display for Causes<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut groups: Vec<(&EndpointReason, Vec<&str>)> = Vec::new();
        for own in &self.0.0 {
            match groups.iter_mut().find(|(first, _)| first.reason == own.reason) {
                Some((_, endpoints)) => endpoints.push(&own.endpoint),
                None => groups.push((own, vec![&own.endpoint])),
            }
        }
        // Endpoints that work come last, and before them those that may only be waiting for the others.
        groups.sort_by_key(|(first, _)| {
            [ReasonKind::Works, ReasonKind::Waiting].map(|last| first.kind == last)
        });
        for (first, endpoints) in &groups {
            write!(f, "{}: {}; ", endpoints.join(", "), first.reason)?;
        }
        if groups.is_empty() { Ok(()) } else { f.write_str("so ") }
    }
}

pub(super) fn ttl_too_long(name: &str, ttl: Duration, max: Duration) -> Remedy {
    let problem = remedy![format!(
        "lease {name:?} was requested with a TTL of {ttl:?}, but its endpoints allow at most {max:?}; request less, since renewals \
         let the work take longer"
    )];
    let (unless, ttl_ms) = match u32::try_from(ttl.as_millis()) {
        Ok(ms @ ..=LISTED_TTL_MS_MAX) => ("", ms),
        Ok(ms @ ..=TTL_MS_MAX) => {
            (" unless names are spread over several sets, which allow 20s at most,", ms)
        }
        _ => return problem,
    };
    problem + format!(". Or, to raise the limit,{unless} ") + Action::ChangeMaxTtl(ttl_ms)
}

pub(super) fn no_quorum(name: &str, endpoints: &EndpointReasons, start_may_count: bool) -> String {
    let quarantined = endpoints.0.iter().filter(|endpoint| endpoint.kind == ReasonKind::Quarantined);
    let advice = if start_may_count {
        ". The job has not run, but its start may count, so that every machine skips this interval; if they do, stop all \
         retries, and run it once with a minimum interval of 1 s"
    } else if quarantined.count() > endpoints.0.len() / 2 {
        ". Wait for longer than the quarantine"
    } else {
        ""
    };
    format!("{}no majority of endpoints voted on lease {name:?}{advice}", Causes(endpoints))
}

pub(super) fn held(name: &str, left: Duration, by: HeldBy) -> String {
    match by {
        HeldBy::AllSlots(count) => {
            format!(
                "lease {name:?} is held: all {count} slots are taken; wait for one, or allow more holders"
            )
        }
        HeldBy::ThisClient => {
            format!("lease {name:?} is held by this client: another task, or a caller of this one")
        }
        HeldBy::DroppedWork => format!(
            "lease {name:?} is blocked for {left:?}, because this client's work under it panicked or was dropped; wait that long"
        ),
        HeldBy::OtherClient => held_by(name, &"another client", left),
    }
}

pub(crate) fn held_by(name: &str, holder: &dyn fmt::Display, left: Duration) -> String {
    format!("lease {name:?} is held by {holder}; it expires in {left:?} unless renewed")
}

/// How the run of a job has failed, as the end of a sentence.
#[must_use]
pub fn run_failure(exit_status: Option<u8>) -> String {
    exit_status.map_or_else(
        || "has lost its lease, and recorded no end".to_owned(),
        |status| format!("has failed with status {status}"),
    )
}

pub(super) fn too_late(
    name: &str,
    ttl: Duration,
    caller_was_late: bool,
    endpoints: &EndpointReasons,
) -> String {
    if caller_was_late {
        return format!(
            "lease {name:?} was granted in time, but its caller was late to take it, so it has ended unused; find what \
             blocks the caller's thread or event loop, or wait longer"
        );
    }
    format!("a majority granted lease {name:?} too late for its TTL of {ttl:?} to be of use; {endpoints}")
}

/// Describes a reply.
pub(crate) fn describe(reply: &Reply) -> (ReasonKind, String) {
    use ReasonKind::{Quarantined, Refused, Unanswered, Waiting, Works};
    match reply {
        Reply::Granted { .. } => (Works, "granted".to_owned()),
        Reply::Released => (Works, "released".to_owned()),
        Reply::Held { .. } | Reply::Waiting { .. } => (Works, "held by another client".to_owned()),
        Reply::Missing => (Refused, "no lock there".to_owned()),
        Reply::Superseded => (Refused, "the lock expired and was acquired again".to_owned()),
        Reply::Quarantined { left_ms } => {
            (Quarantined, format!("in quarantine for {left_ms} ms, because it may have forgotten votes"))
        }
        Reply::TtlTooLong { max_ms } => (Refused, format!("allows a TTL of {max_ms} ms at most")),
        Reply::Revoked(reason) => (Refused, format!("an operator revoked the lease: {reason}")),
        Reply::Refused(reason) => (Refused, format!("refused: {reason}")),
        Reply::NotSent(reason) | Reply::Dropped(reason) => (Unanswered, format!("not asked: {reason}")),
        Reply::Unknown(reason) => (Unanswered, format!("unknown: {reason}")),
        Reply::Contradicted => {
            (Waiting, "not counted: the endpoints count different processes as one member".to_owned())
        }
    }
}
