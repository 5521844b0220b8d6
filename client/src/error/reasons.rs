//! What each endpoint has said, and how an error's message words that.

use std::fmt;
use std::time::Duration;

use leasehold_proto::advice::{Action, Remedy};
use leasehold_proto::membership::directory::LISTED_TTL_MS_MAX;
use leasehold_proto::remedy;
use leasehold_proto::validity::TTL_MS_MAX;
use leasehold_proto::wire::operation::Reply;

use super::gist::{GRANTED, Gist, HELD, IN_QUARANTINE};

/// Each endpoint's reply or state, in the order of the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EndpointReasons(pub Vec<EndpointReason>);

/// One endpoint's reply or state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointReason {
    /// The endpoint's label: host and port, or the path of a socket.
    pub endpoint: String,
    /// The reply or state, in words.
    pub reason: String,
}

impl EndpointReasons {
    fn with_gist(&self, gist: Gist) -> impl Iterator<Item = &EndpointReason> {
        self.0.iter().filter(move |endpoint| Gist::of(&endpoint.reason) == gist)
    }

    fn has(&self, gist: Gist) -> bool {
        self.with_gist(gist).next().is_some()
    }
}

impl fmt::Display for EndpointReasons {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, EndpointReason { endpoint, reason }) in self.0.iter().enumerate() {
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
        let mut groups: Vec<(&str, Vec<&str>)> = Vec::new();
        for EndpointReason { endpoint, reason } in &self.0.0 {
            match groups.iter_mut().find(|(shared, _)| shared == reason) {
                Some((_, endpoints)) => endpoints.push(endpoint),
                None => groups.push((reason, vec![endpoint])),
            }
        }
        // Endpoints that work come last, and before them those that may only be waiting for the others.
        groups.sort_by_key(|(reason, _)| [Gist::Works, Gist::Waits].map(|last| Gist::of(reason) == last));
        for (reason, endpoints) in &groups {
            write!(f, "{}: {reason}; ", endpoints.join(", "))?;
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

pub(super) fn no_quorum(name: &str, endpoints: &EndpointReasons) -> Remedy {
    let problem = remedy![format!("{}no majority of endpoints voted on lease {name:?}", Causes(endpoints))];
    if endpoints.has(Gist::RecordingStart) {
        problem
            + ". The job has not run, but its start may count, so that every machine skips this period; if they do, run it \
               without a schedule"
    } else if endpoints.with_gist(Gist::LostData).count() > endpoints.0.len() / 2 {
        // Test suites restart and empty their servers all the time.
        problem
            + ". Wait for longer than the quarantine"
            + remedy!["; ", Action::DeclareFreshNamespace].offered()
    } else if endpoints.with_gist(Gist::MustWait).count() > endpoints.0.len() / 2 {
        problem + ". Wait for longer than the quarantine"
    } else {
        problem
    }
}

pub(super) fn held(name: &str, left: Duration, endpoints: &EndpointReasons) -> String {
    if let Some(slots) = endpoints.with_gist(Gist::SlotsTaken).next() {
        return format!("lease {name:?} is held: {}; wait for one, or allow more holders", slots.reason);
    }
    if endpoints.has(Gist::HeldHere) {
        return format!(
            "lease {name:?} is held by this client: another task, or a caller of this one; {endpoints}"
        );
    }
    if endpoints.has(Gist::LeftHere) {
        return format!(
            "lease {name:?} is blocked for {left:?}, because this client's work under it panicked or was dropped; wait that long"
        );
    }
    format!("lease {name:?} is held by another client; it expires in {left:?} unless renewed; {endpoints}")
}

pub(super) fn too_late(name: &str, ttl: Duration, endpoints: &EndpointReasons) -> String {
    if endpoints.has(Gist::NotTaken) {
        return format!(
            "lease {name:?} was granted in time, but its caller was late to take it, so it has ended unused; find what \
             blocks the caller's thread or event loop, or wait longer"
        );
    }
    format!("a majority granted lease {name:?} too late for its TTL of {ttl:?} to be of use; {endpoints}")
}

/// Describes a reply.
pub(crate) fn describe(reply: &Reply) -> String {
    match reply {
        Reply::Granted { .. } => GRANTED.to_owned(),
        Reply::Released => "released".to_owned(),
        Reply::Held { .. } | Reply::Waiting { .. } => HELD.to_owned(),
        Reply::Missing => "no lock there".to_owned(),
        Reply::NotALock => "the key holds something that is not a lock".to_owned(),
        Reply::Superseded => "the lock expired and was acquired again".to_owned(),
        Reply::Quarantined { left_ms } => {
            format!("{IN_QUARANTINE} for {left_ms} ms, because it may have forgotten votes")
        }
        Reply::TtlTooLong { max_ms } => format!("allows a TTL of {max_ms} ms at most"),
        Reply::Revoked(reason) => format!("an operator revoked the lease: {reason}"),
        Reply::Refused(reason) => format!("refused: {reason}"),
        Reply::NotSent(reason) | Reply::Dropped(reason) => format!("not asked: {reason}"),
        Reply::Unknown(reason) => format!("unknown: {reason}"),
        Reply::Contradicted => {
            "not counted: the endpoints count different processes as one member".to_owned()
        }
    }
}
