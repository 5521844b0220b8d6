//! Entry points for fuzzing and tests: replies, errors and messages, and an endpoint without an engine.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use bytes::BytesMut;
use fred::prelude::Value;
use leasehold_proto::Moment;
use leasehold_proto::engine::CallId;
use leasehold_proto::membership::join::JoinReply;
use leasehold_proto::wire::operation::{Notification, Operation};
use leasehold_proto::wire::{self, BatchReply};

use super::batches::InFlight;
use super::failure::Failure;
use super::notifications::notification;
use super::pipeline::{Command, Reader, Reply};
use super::reply::{call_error, decode};
use super::{Connector, RedisEndpoint};
use crate::endpoint::{Batch, Batches as _, CallError, Connection, Endpoint as _};
use crate::{ClientBuilder, ConfigError};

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

fn element(value: Value) -> Element {
    match value {
        Value::Integer(number) => Element::Int(number),
        Value::String(text) => Element::Text(text.to_string()),
        Value::Bytes(bytes) => Element::Bytes(bytes.into()),
        Value::Array(values) => Element::Array(values.into_iter().map(element).collect()),
        _ => Element::Null,
    }
}

/// Reads a stream that arrives in these parts. Returns its replies, and why the rest cannot be read.
pub fn stream<'a>(
    parts: impl Iterator<Item = &'a [u8]>,
) -> (Vec<Result<Element, CallError>>, Option<CallError>) {
    let (mut reader, mut input, mut replies) = (Reader::default(), BytesMut::new(), Vec::new());
    let convert = |reply: Reply| reply.map(element).map_err(|error| call_error(&error));
    for part in parts {
        input.extend_from_slice(part);
        while let Some(read) = reader.read(&mut input).transpose() {
            match read {
                Ok(reply) => replies.push(convert(reply)),
                Err(error) => return (replies, Some(call_error(&error))),
            }
        }
    }
    (replies, None)
}

/// An endpoint that sends any command. Its tasks run on the runtime that has created it.
#[expect(missing_debug_implementations, reason = "its buffers may hold a password")]
pub struct BareEndpoint(Arc<RedisEndpoint>);

impl BareEndpoint {
    /// Starts to connect to the builder's first endpoint.
    ///
    /// # Errors
    /// [`ConfigError`] if the settings are invalid.
    pub fn connect(builder: &ClientBuilder) -> Result<Self, ConfigError> {
        let config = builder.check()?;
        Ok(Self(Arc::new(Connector::new(&config)?.connect(&config.addresses[0]))))
    }

    /// The state of the connection, as the engine would learn it.
    #[must_use]
    pub fn connection(&self) -> Connection {
        self.0.connection().borrow().clone()
    }

    /// Sends commands as one call, and returns the reply to the last one.
    ///
    /// # Errors
    /// [`CallError`] says what is then known about the call.
    pub async fn call(&self, commands: &[&[&str]], timeout_ms: u32) -> Result<Element, CallError> {
        let commands: Vec<_> = commands.iter().map(|words| Command::new(words)).collect();
        self.0.call_all(&commands, timeout_ms).await.map(element)
    }

    /// Sends a batch for no member, as a driver does, over the connection with this epoch.
    ///
    /// # Errors
    /// [`CallError`] says what is then known about the batch.
    pub async fn run(
        &self,
        epoch: u64,
        operations: &[Operation],
        timeout_ms: u32,
    ) -> Result<BatchReply, CallError> {
        let mut batches = InFlight::new(Arc::clone(&self.0));
        batches.send(Batch {
            id: CallId(0),
            asked: Moment::default(),
            epoch: Some(epoch),
            voter: "nobody".into(),
            operations: operations.to_vec(),
            timeout_ms,
        });
        batches.flush();
        poll_fn(|context| batches.poll_answer(context).map_or(Poll::Pending, Poll::Ready)).await.1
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
    call_error(&Failure::of_server(word))
}

/// Decodes a message to a waiter.
#[must_use]
pub fn wake(message: Element) -> Option<Notification> {
    notification(&message.into())
}
