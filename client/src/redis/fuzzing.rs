//! Entry points for fuzzing: replies, errors and messages in the form that fred returns them.

use fred::prelude::{Error, ErrorKind, Value};
use leasehold_proto::HandOver;
use leasehold_proto::membership::join::JoinReply;
use leasehold_proto::wire::{self, BatchReply};

use super::notifications::hand_over;
use super::reply::{call_error, decode};
use crate::endpoint::CallError;

/// A value from a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Element {
    /// An integer.
    Int(i64),
    /// Valid UTF-8.
    Text(String),
    /// Any bytes.
    Bytes(Vec<u8>),
    /// Null.
    Null,
    /// An array.
    Array(Vec<Self>),
}

impl From<Element> for Value {
    fn from(element: Element) -> Self {
        match element {
            Element::Int(number) => Self::Integer(number),
            Element::Text(text) => Self::String(text.into()),
            Element::Bytes(bytes) => Self::Bytes(bytes.into()),
            Element::Null => Self::Null,
            Element::Array(elements) => Self::Array(elements.into_iter().map(Self::from).collect()),
        }
    }
}

/// Decodes the reply to a batch of `operations` operations.
///
/// # Errors
/// [`CallError`] says what is then known about the batch.
pub fn batch_reply(reply: Element, operations: usize) -> Result<BatchReply, CallError> {
    decode(&reply.into(), |fields| wire::decode_batch(fields, operations))
}

/// Decodes the reply to a request to join a set.
///
/// # Errors
/// [`CallError`] says what is then known about the request.
pub fn join_reply(reply: Element) -> Result<JoinReply, CallError> {
    decode(&reply.into(), |fields| wire::decode_join(fields))
}

/// Classifies a server's error.
#[must_use]
pub fn server_error(word: &str) -> CallError {
    call_error(&Error::new(ErrorKind::Unknown, word.to_owned()))
}

/// Decodes a message to a waiter.
#[must_use]
pub fn wake(message: Element) -> Option<HandOver> {
    hand_over(&message.into())
}
