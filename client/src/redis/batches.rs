//! Sends batches of operations, and decodes their replies.
//!
//! The driver's batches need no future unless they fail: their replies and timeouts come in the order of their calls.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};

use fred::prelude::Value;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use leasehold_proto::wire::operation::Operation;
use leasehold_proto::wire::{self, Arguments, BatchReply, Function};
use tokio::time::Instant;

use super::connection::CommandConnection;
use super::failure::Failure;
use super::library::NO_KEYS;
use super::pipeline::{Command, Pending};
use super::reply::{closed, decode, is_denied_in_batch, no_reply, outage_in_batch};
use super::{RedisEndpoint, deadline};
use crate::endpoint::{Batch, Batches, CallError};

type Outcome = Result<BatchReply, CallError>;

/// The batches that one driver has in flight at one endpoint.
pub(super) struct InFlight {
    endpoint: Arc<RedisEndpoint>,
    /// Those that wait for a reply, oldest first.
    sent: VecDeque<Sent>,
    is_flushed: bool,
    /// Those that are sent again, or wait to report their failure.
    failed: FuturesUnordered<BoxFuture<'static, (Batch, Outcome)>>,
    /// The buffer for encoding.
    arguments: Arguments,
}

struct Sent {
    batch: Batch,
    open: Arc<CommandConnection>,
    end: Instant,
    reply: Pending,
}

impl InFlight {
    pub(super) fn new(endpoint: Arc<RedisEndpoint>) -> Self {
        let (sent, failed, arguments) = Default::default();
        Self { endpoint, sent, is_flushed: true, failed, arguments }
    }
}

impl Batches for InFlight {
    fn send(&mut self, batch: Batch) {
        let open = self.endpoint.command_connection.borrow().clone();
        let Some(open) = open.filter(|open| Some(open.epoch) == batch.epoch) else {
            return self.failed.push(async { (batch, Err(CallError::Unknown(closed()))) }.boxed());
        };
        let end = deadline(batch.timeout_ms);
        let function = self.arguments.set_shortest(&self.endpoint.space, &batch.voter, &batch.operations);
        let reply = queue(&open, function, &self.arguments, &batch.operations, end);
        self.sent.push_back(Sent { batch, open, end, reply });
        self.is_flushed = false;
    }

    fn flush(&mut self) {
        // Any earlier connection has been closed.
        if !std::mem::replace(&mut self.is_flushed, true)
            && let Some(last) = self.sent.back()
        {
            last.open.pipeline.flush();
        }
    }

    fn poll_answer(&mut self, context: &mut Context<'_>) -> Option<(Batch, Outcome)> {
        if self.sent.is_empty() && self.failed.is_empty() { None } else { self.poll_oldest(context) }
    }
}

impl InFlight {
    // Apart, so that the many polls without a batch stay cheap.
    #[inline(never)]
    fn poll_oldest(&mut self, context: &mut Context<'_>) -> Option<(Batch, Outcome)> {
        loop {
            // A failure comes before the replies to later batches.
            if !self.failed.is_empty()
                && let Poll::Ready(answer) = self.failed.poll_next_unpin(context)
            {
                return answer;
            }
            let Poll::Ready(reply) = self.sent.front_mut()?.reply.poll_unpin(context) else { return None };
            let Sent { batch, open, end, .. } = self.sent.pop_front()?;
            let error = match reply {
                Ok(reply) => {
                    let outcome = read(&open, &reply, &batch.operations);
                    return Some((batch, outcome));
                }
                Err(error) => error,
            };
            let endpoint = Arc::clone(&self.endpoint);
            self.failed.push(Box::pin(async move {
                let Batch { voter, operations, timeout_ms, .. } = &batch;
                let outcome = endpoint.recover(&open, error, end, voter, operations, *timeout_ms).await;
                (batch, outcome)
            }));
        }
    }
}

impl RedisEndpoint {
    /// Runs a batch for this voter text, outside a driver.
    pub(super) async fn run_batch(&self, voter: &str, operations: &[Operation], timeout_ms: u32) -> Outcome {
        let end = deadline(timeout_ms);
        let open = self.wait_for_connection(end).await?;
        let (function, arguments) = Arguments::encode_shortest(&self.space, voter, operations);
        let reply = queue(&open, function, &arguments, operations, end);
        open.pipeline.flush();
        match reply.await {
            Ok(reply) => read(&open, &reply, operations),
            Err(error) => self.recover(&open, error, end, voter, operations, timeout_ms).await,
        }
    }

    /// Handles the error of a batch that was due by `end`. A server that is out of memory still renews and releases
    /// locks, through another function.
    async fn recover(
        &self,
        open: &Arc<CommandConnection>,
        error: Failure,
        end: Instant,
        voter: &str,
        operations: &[Operation],
        timeout_ms: u32,
    ) -> Outcome {
        let error = self.handle_error(open, error, end).await;
        open.is_denied.fetch_or(matches!(error, CallError::Forbidden(_)), Relaxed);
        if !matches!(error, CallError::OutOfMemory(_)) {
            return Err(error);
        }
        let (arguments, end) = (Arguments::encode(&self.space, voter, operations), deadline(timeout_ms));
        let reply = queue(open, Function::RunOutOfMemory, &arguments, operations, end);
        open.pipeline.flush();
        match reply.await {
            Ok(reply) => read(open, &reply, operations),
            Err(error) => Err(self.handle_error(open, error, end).await),
        }
    }
}

fn queue(
    open: &CommandConnection,
    function: Function,
    arguments: &Arguments,
    operations: &[Operation],
    end: Instant,
) -> Pending {
    let command = Command {
        words: &["FCALL", function.name(), NO_KEYS],
        arguments: Some(arguments),
        may_take_lock: operations.iter().any(|operation| operation.action.may_take_lock()),
    };
    open.pipeline.queue(&[command], end)
}

fn read(open: &CommandConnection, reply: &Value, operations: &[Operation]) -> Outcome {
    if let Value::Integer(number) = reply {
        return wire::decode_number(*number, operations).map_err(no_reply);
    }
    if let Some(outage) = outage_in_batch(reply).filter(|_| !operations.is_empty()) {
        // The first reason stays.
        drop(open.outage.set(outage));
    }
    if is_denied_in_batch(reply) {
        open.is_denied.store(true, Relaxed);
    }
    decode(reply, |fields| wire::decode_batch(fields, operations.len()))
}
