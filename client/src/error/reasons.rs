//! What each endpoint has said, and how an error's message words that.

use std::fmt;
use std::time::Duration;

use leasehold_proto::membership::command_line::PRICE;
use leasehold_proto::membership::directory::LISTED_TTL_MS_MAX;
use leasehold_proto::validity::TTL_MS_MAX;
use leasehold_proto::wire::operation::Reply;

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
        groups.sort_by_key(|(reason, _)| {
            let is_waiting = reason.starts_with(WAITING) || reason.ends_with("it does not vote yet");
            ([GRANTED, HELD, NOT_AWAITED, READY].contains(reason), is_waiting)
        });
        for (reason, endpoints) in &groups {
            write!(f, "{}: {reason}; ", endpoints.join(", "))?;
        }
        if groups.is_empty() { Ok(()) } else { f.write_str("so ") }
    }
}

/// How to raise the longest TTL to `ttl`, after a full stop. Empty if no set allows that.
pub(super) fn how_to_raise(ttl: Duration) -> String {
    let unless = match u32::try_from(ttl.as_millis()) {
        Ok(..=LISTED_TTL_MS_MAX) => "",
        Ok(..=TTL_MS_MAX) => ", unless names are spread over several sets, which allow 20s at most,",
        _ => return String::new(),
    };
    let ttl_s = ttl.as_millis().div_ceil(1_000);
    format!(". Or{unless} raise the limit with `leasehold members move --max-ttl {ttl_s}`{PRICE}")
}

/// How an endpoint's reason ends if it was asked to record a start.
pub(super) const RECORDING_START: &str = " (while recording the start)";

pub(super) fn if_start_may_count(endpoints: &EndpointReasons) -> &'static str {
    if endpoints.0.iter().any(|endpoint| endpoint.reason.ends_with(RECORDING_START)) {
        ". The job has not run, but its start may count, so that every machine skips this period; if they do, run it \
         without a schedule"
    } else {
        ""
    }
}

/// The way out for test suites, which restart and empty their servers all the time.
pub(super) fn if_quarantined(endpoints: &EndpointReasons) -> &'static str {
    let has_lost_data = |endpoint: &&EndpointReason| {
        endpoint.reason.contains(IN_QUARANTINE) && !endpoint.reason.contains(EVICTED)
    };
    if endpoints.0.iter().filter(has_lost_data).count() > endpoints.0.len() / 2 {
        ". Wait for longer than the quarantine; for tests only, declare a fresh namespace new (\"Test your service\" in \
         docs/guide.md)"
    } else {
        ""
    }
}

pub(crate) const IN_QUARANTINE: &str = "in quarantine";
/// How every function library begins its reason for a quarantine after an eviction.
pub(crate) const EVICTED: &str = "keys were evicted";
/// The reasons of an endpoint that works.
const GRANTED: &str = "granted";
pub(crate) const NOT_AWAITED: &str = "not waited for: the others had decided";
pub(crate) const READY: &str = "ready";
/// How the reason of an endpoint begins that is not a voting member yet.
pub(crate) const WAITING: &str = "waiting: ";
/// An endpoint's reason if this client holds the lease, and if another one does.
pub(crate) const HELD_HERE: &str = "held by this client";
const HELD: &str = "held by another client";
/// The same if this client has left the lock to expire.
pub(crate) const LEFT_HERE: &str = "left to expire by this client";
/// How an endpoint's reason ends if a name has several holders.
pub(super) const SLOTS_TAKEN: &str = "slots are taken";

pub(super) fn held(name: &str, left: Duration, endpoints: &EndpointReasons) -> String {
    // Only this text can tell: the fields of `AcquireError::Held` are public, so there is no other place.
    if let Some(slots) = endpoints.0.iter().find(|endpoint| endpoint.reason.ends_with(SLOTS_TAKEN)) {
        return format!("lease {name:?} is held: {}; wait for one, or allow more holders", slots.reason);
    }
    if endpoints.0.iter().any(|endpoint| endpoint.reason == HELD_HERE) {
        return format!(
            "lease {name:?} is held by this client: another task, or a caller of this one; {endpoints}"
        );
    }
    if endpoints.0.iter().any(|endpoint| endpoint.reason == LEFT_HERE) {
        return format!(
            "lease {name:?} is blocked for {left:?}, because this client's work under it panicked or was dropped; wait that long"
        );
    }
    format!("lease {name:?} is held by another client; it expires in {left:?} unless renewed; {endpoints}")
}

/// How an endpoint's reason ends if the lease was granted in time.
pub(super) const NOT_TAKEN: &str = " (the caller was late)";

pub(super) fn too_late(name: &str, ttl: Duration, endpoints: &EndpointReasons) -> String {
    if endpoints.0.iter().any(|endpoint| endpoint.reason.ends_with(NOT_TAKEN)) {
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
