//! Classifies replies and errors by what they prove.

use std::io::ErrorKind;

use fred::prelude::Value;
use leasehold_proto::trouble::{Kind, Trouble};
use leasehold_proto::wire::{self, Field};

use super::failure::Failure;
use crate::endpoint::CallError;

pub(super) const IS_IT_RUNNING: &str =
    "check that the server is running, also behind a proxy, and read its log";

/// Classifies a failure. Only a server's own error from before the execution proves that a call that was sent did not run.
pub(super) fn call_error(failure: &Failure) -> CallError {
    let refusal = match failure {
        Failure::Backlog => Some(CallError::Refused(trouble(failure))),
        Failure::Server(text) => {
            CallError::of_server(text).or_else(|| slot_trouble(text).map(CallError::Refused))
        }
        _ => None,
    };
    refusal.unwrap_or_else(|| CallError::Unknown(trouble(failure)))
}

/// What kept a connection from being opened or used.
pub(super) fn trouble(failure: &Failure) -> Trouble {
    match failure {
        Failure::Server(text) => match CallError::of_server(text) {
            Some(refusal) => refusal.trouble(),
            None => Trouble::new(&**text, "read its log, and that of any proxy before it")
                .of_kind(Kind::Unexpected),
        },
        Failure::Closed => closed(),
        Failure::TimedOut => Trouble::unanswered(),
        Failure::Backlog => Trouble::new(
            "too many calls to it wait for their replies",
            "find out what is slow: the server, the network or this machine",
        ),
        Failure::Unreadable(text) => {
            Trouble::new(&**text, "see what answers at its address, and whether it speaks TLS there")
        }
        Failure::Credentials(text) => Trouble::new(&**text, "fix this client's credentials callback"),
        Failure::Io(kind @ ErrorKind::ConnectionRefused, message) => {
            Trouble::new(&**message, advice_for(*kind)).of_kind(Kind::Absent)
        }
        Failure::Io(kind, message) => Trouble::new(&**message, advice_for(*kind)),
        Failure::NotTls => Trouble::new("TLS: it does not speak TLS there", "name its TLS port"),
        Failure::Certificate(fault) => fault.trouble(),
    }
}

const fn advice_for(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::ConnectionRefused
        | ErrorKind::NotFound
        | ErrorKind::HostUnreachable
        | ErrorKind::NetworkUnreachable => "start the server, or correct its address or the network",
        ErrorKind::PermissionDenied => {
            "allow this process to connect: see the permissions of the socket, or the firewall"
        }
        _ => "check that the server is running, and read its log",
    }
}

/// The connection has ended.
pub(super) fn closed() -> Trouble {
    Trouble::new("its connection was closed", IS_IT_RUNNING)
}

/// Why the server is not the member's primary, if a call failed for that reason.
pub(super) fn outage_of(failure: &Failure) -> Option<Trouble> {
    let Failure::Server(text) = failure else { return None };
    out_of_service(text).or_else(|| slot_trouble(text))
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

/// Whether an operation in a batch's reply was refused for a missing right.
pub(super) fn is_denied_in_batch(reply: &Value) -> bool {
    let is_denial = |field: &Value| matches!(field, Value::String(text) if matches!(CallError::of_server(text), Some(CallError::Forbidden(_))));
    matches!(reply, Value::Array(fields) if fields.iter().any(is_denial))
}

/// Why a server serves no writes at all, if its error says that. Another one may have taken its place.
fn out_of_service(text: &str) -> Option<Trouble> {
    if ["READONLY", "MASTERDOWN", "LOADING", "NOREPLICAS"].iter().any(|code| text.starts_with(code)) {
        return CallError::of_server(text).map(|refusal| refusal.trouble());
    }
    is_cluster_down(text).then(cluster_down)
}

fn cluster_down() -> Trouble {
    Trouble::new("its cluster is down", "wait for the failover, or see `redis-cli --cluster check HOST:PORT`")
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
            "wait; if this lasts, see `redis-cli --cluster check HOST:PORT`",
        )
    })
}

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
    let advice = "see what answers at its address, and update whichever is older: its function library or this program";
    CallError::Unknown(Trouble::new(error.to_string(), advice).of_kind(Kind::Unexpected))
}
