//! Classifies replies and errors by what they prove.

use fred::prelude::{Error, ErrorKind, Value};
use leasehold_proto::trouble::{Kind, Trouble};
use leasehold_proto::wire::{self, Field};

use crate::endpoint::CallError;

/// Classifies an error. Only a server's own error from before the execution proves that nothing ran.
pub(super) fn call_error(error: &Error) -> CallError {
    if *error.kind() == ErrorKind::Backpressure {
        return CallError::Refused(Trouble::new(
            "too many calls to it wait for their replies",
            "find out what is slow: the server, the network or this machine",
        ));
    }
    let text = details(error);
    let refusal = CallError::of_server(text).or_else(|| slot_trouble(text).map(CallError::Refused));
    refusal.unwrap_or_else(|| CallError::Unknown(trouble(error)))
}

/// What kept a connection from being opened or used.
pub(super) fn trouble(error: &Error) -> Trouble {
    let text = details(error);
    if is_closed(error) || text == EMPTY_REPLY {
        return closed();
    }
    if let Some((_, problem, advice)) = TLS_ERRORS.iter().find(|(name, ..)| text.contains(name)) {
        return Trouble::new(*problem, *advice).of_kind(Kind::Certificate);
    }
    if *error.kind() == ErrorKind::Timeout {
        return Trouble::unanswered();
    }
    if *error.kind() == ErrorKind::Protocol {
        return Trouble::new(text, "see what answers at its address, and whether it speaks TLS there");
    }
    if let Some(refusal) = CallError::of_server(text) {
        return refusal.trouble();
    }
    // For an operating system error, fred's `Error` keeps the debug text, which contains the message.
    let message = ["message: \"", "error: \""].iter().find_map(|before| text.split_once(before));
    let message = message.and_then(|(_, rest)| rest.split_once('"'));
    let advice = match OS_ERRORS.iter().find(|(kind, _)| text.contains(kind)) {
        Some((_, advice)) => *advice,
        // Errors of the server's own authentication have been classified above.
        None if *error.kind() == ErrorKind::Auth => "fix this client's credentials callback",
        None => READ_LOG,
    };
    Trouble::new(message.map_or(text, |(message, _)| message), advice)
}

/// The error's text. Redis and Valkey append the location in the function library, each in its own way.
fn details(error: &Error) -> &str {
    let details = error.details();
    let parts = [" script: lh_", " script: on @"].iter().find_map(|location| details.split_once(location));
    parts.map_or(details, |(text, _)| text)
}

/// The connection has ended.
pub(super) fn closed() -> Trouble {
    Trouble::new("its connection was closed", IS_IT_RUNNING)
}

pub(super) const IS_IT_RUNNING: &str =
    "check that the server is running, also behind a proxy, and read its log";
/// While fred logs in, it takes the end of the stream for an empty reply.
const EMPTY_REPLY: &str = "Expected string.";

/// Whether a server has ended a new connection without a reply that makes sense.
pub(super) fn is_hang_up(error: &Error) -> bool {
    is_closed(error) || error.details() == EMPTY_REPLY || error.details().contains("ConnectionReset")
}

/// The advice for an error with several possible causes.
const READ_LOG: &str = "check that the server is running, and read its log";

/// Operating system errors by the names of their kinds, with advice.
const OS_ERRORS: [(&str, &str); 5] = [
    ("ConnectionRefused", START),
    ("NotFound", START),
    ("HostUnreachable", START),
    ("NetworkUnreachable", START),
    ("PermissionDenied", "allow this process to connect: see the permissions of the socket, or the firewall"),
];
const START: &str = "start the server, or correct its address or the network";

/// fred's own errors for a call whose connection has ended.
const CLOSED_ERRORS: [&str; 5] = [
    "Connection closed.",
    "Failed to route command.",
    "Client is not initialized.",
    "Failed to send command to router.",
    "channel closed",
];

/// Whether a call failed because its connection ended.
fn is_closed(error: &Error) -> bool {
    *error.kind() == ErrorKind::Canceled || CLOSED_ERRORS.contains(&error.details())
}

/// Why the server is not the member's primary, if a call failed for that reason.
pub(super) fn outage_of(error: &Error) -> Option<Trouble> {
    out_of_service(details(error)).or_else(|| slot_trouble(details(error)))
}

/// The same for the operations in a batch's reply. A slot that is moving does not count here: the other operations
/// still run.
pub(super) fn outage_in_batch(reply: &Value) -> Option<Trouble> {
    let Value::Array(fields) = reply else { return None };
    fields.iter().find_map(|field| match field {
        Value::String(text) => out_of_service(text),
        _ => None,
    })
}

/// Why a server serves no writes at all, if its error says that. Another one may have taken its place.
fn out_of_service(text: &str) -> Option<Trouble> {
    if ["READONLY", "MASTERDOWN", "LOADING", "NOREPLICAS"].iter().any(|code| text.starts_with(code)) {
        return CallError::of_server(text).map(|refusal| refusal.trouble());
    }
    is_cluster_down(text).then(cluster_down)
}

fn cluster_down() -> Trouble {
    Trouble::new("its cluster is down", "wait for the failover, or see `redis-cli --cluster check`")
}

/// Inside a function, the error has no code.
fn is_cluster_down(text: &str) -> bool {
    text.starts_with("CLUSTERDOWN") || text.contains("cluster is down") || text.contains("slot not served")
}

/// Why a node of a cluster does not serve the member's slot, if its error says that. Redirections are not followed: a
/// write on a node that is importing the slot would make the migration fail.
fn slot_trouble(text: &str) -> Option<Trouble> {
    if is_cluster_down(text) {
        return Some(cluster_down());
    }
    let is_moving = ["MOVED ", "ASK ", "TRYAGAIN "].iter().any(|code| text.starts_with(code))
        || text.contains("non local key");
    is_moving.then(|| {
        Trouble::new(
            "its slot is moving to another node",
            "wait; if this lasts, see `redis-cli --cluster check`",
        )
    })
}

const UNTRUSTED: &str = "TLS: its certificate is signed by no root that is trusted here";
const NAME_ROOT: &str = "name its root with LEASEHOLD_TLS_CA. If its provider gives you none, LEASEHOLD_TLS_INSECURE=on \
                         encrypts without verifying";
/// This crate's own names for errors of TLS.
pub(super) const NO_NAMES: &str = "NoSubjectAltName";
pub(super) const WRONG_KEY: &str = "WrongHandshakeKey";
const TRUST_IT: &str = "name the server's own certificate with LEASEHOLD_TLS_CA. If its provider gives you none, \
                        LEASEHOLD_TLS_INSECURE=on encrypts without verifying";
const TRUST_ITS_NAME: &str = "name the server's own certificate with LEASEHOLD_TLS_CA, and its common name (CN) with \
                              LEASEHOLD_TLS_SERVER_NAME; or issue one with a subjectAltName. If its provider gives you \
                              none, LEASEHOLD_TLS_INSECURE=on encrypts without verifying";

/// rustls's names for errors, each with the problem and advice. [`Origin`](crate::config::Origin) rewords the variables.
const TLS_ERRORS: [(&str, &str, &str); 13] = [
    ("UnknownIssuer", UNTRUSTED, NAME_ROOT),
    (
        "CaUsedAsEndEntity",
        "TLS: its certificate is self-signed, and not trusted here: it equals none of the roots",
        TRUST_IT,
    ),
    (
        "UnsupportedCertVersion",
        "TLS: its certificate has X.509 version 1, which no root can vouch for",
        TRUST_ITS_NAME,
    ),
    (
        NO_NAMES,
        "TLS: its certificate has no subjectAltName, so no root can vouch for its host",
        TRUST_ITS_NAME,
    ),
    (
        WRONG_KEY,
        "TLS: the handshake is not signed with the key of its certificate",
        "see what answers at its address, and look at the server's log",
    ),
    // The signature is by a different key than the trusted root of that name: one of the two was recreated.
    ("InvalidCertificate(BadSignature", UNTRUSTED, NAME_ROOT),
    (
        "NotValidForName",
        "TLS: its certificate is for another host",
        "name the certificate's host with LEASEHOLD_TLS_SERVER_NAME, or issue one for this host",
    ),
    (
        "InvalidCertificate(Expired",
        "TLS: its certificate has expired",
        "renew it, or correct this machine's clock",
    ),
    (
        "InvalidCertificate(NotValidYet",
        "TLS: its certificate is not valid yet",
        "correct this machine's clock, or issue another one",
    ),
    ("InvalidCertificate(", "TLS: its certificate is not fit for a server", TRUST_IT),
    (
        "CertificateRequired",
        "TLS: it asks for a client's certificate",
        "name one with LEASEHOLD_TLS_CERT and LEASEHOLD_TLS_KEY",
    ),
    (
        "AlertReceived(UnknownCA)",
        "TLS: it does not trust the root of this client's certificate",
        "add that to its tls-ca-cert-file",
    ),
    (
        "AlertReceived",
        "TLS: it refused the connection, perhaps for this client's certificate",
        "look at its log",
    ),
];

pub(super) fn decode<T>(
    reply: &Value,
    decode: impl FnOnce(&mut dyn Iterator<Item = Field<'_>>) -> Result<T, wire::WireError>,
) -> Result<T, CallError> {
    let Value::Array(values) = reply else {
        return Err(no_reply(wire::WireError));
    };
    let mut fields = values.iter().map(|value| match value {
        Value::Integer(number) => Field::Int(*number),
        Value::String(text) => Field::Text(text.as_bytes()),
        Value::Bytes(bytes) => Field::Text(bytes),
        _ => Field::Other,
    });
    decode(&mut fields).map_err(no_reply)
}

pub(super) fn no_reply(error: wire::WireError) -> CallError {
    CallError::Unknown(Trouble::new(
        error.to_string(),
        "see what answers at its address, and update whichever is older: its function library or this program",
    ))
}
