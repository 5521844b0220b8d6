//! Calls the endpoint's functions, and loads their library.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use fred::clients::Pipeline;
use fred::prelude::{Client, ClientLike as _, Value};
use fred::types::{ClusterHash, CustomCommand};
use futures::FutureExt as _;
use leasehold_proto::membership::join::{JoinReply, JoinRequest};
use leasehold_proto::trouble::{Kind, Trouble};
use leasehold_proto::wire::operation::Operation;
use leasehold_proto::wire::{self, Arguments, BatchReply, Function};
use leasehold_proto::{LeaseName, LockRecord};

use super::reply::{call_error, decode, no_reply};
use super::{RedisEndpoint, deadline};
use crate::endpoint::CallError;

impl RedisEndpoint {
    /// Runs a batch for this voter text. A server that is out of memory still renews and releases locks.
    pub(super) async fn run_batch(
        &self,
        epoch: Option<u64>,
        voter: &str,
        operations: &[Operation],
        timeout_ms: u32,
    ) -> Result<BatchReply, CallError> {
        let (function, arguments) = if self.has_single_functions.load(Ordering::Relaxed) {
            Arguments::encode_shortest(&self.space, voter, operations)
        } else {
            (Function::Run, Arguments::encode(&self.space, voter, operations))
        };
        let mut reply = self
            .call_with(epoch, operations, "FCALL", values(function.name(), [], arguments), timeout_ms)
            .await;
        if matches!(reply, Err(CallError::OutOfMemory(_))) {
            let arguments = Arguments::encode(&self.space, voter, operations);
            let arguments = values(Function::RunOutOfMemory.name(), [], arguments);
            // Boxed, so that every other call's future is smaller.
            reply = self.call_with(epoch, operations, "FCALL", arguments, timeout_ms).boxed().await;
        }
        match reply? {
            Value::Integer(number) => wire::decode_single(number, operations).map_err(no_reply),
            reply => decode(&reply, |fields| wire::decode_batch(fields, operations.len())),
        }
    }

    /// Sends a request to join a set. Loads the function library if it is missing, or replaces an older
    /// version.
    pub(super) async fn join_set(
        &self,
        request: &JoinRequest,
        timeout_ms: u32,
    ) -> Result<JoinReply, CallError> {
        let reply = self.join_with_library(request, timeout_ms).await?;
        self.has_single_functions.store(reply.library_version >= wire::SINGLE_SINCE, Ordering::Relaxed);
        let is_named = self.command_connection.borrow().as_ref().is_none_or(|open| open.is_named());
        Ok(JoinReply { is_named, ..reply })
    }

    async fn join_with_library(
        &self,
        request: &JoinRequest,
        timeout_ms: u32,
    ) -> Result<JoinReply, CallError> {
        let reply = match self.try_join(request, timeout_ms).await {
            Err(CallError::NoLibrary) => {
                self.load_library(timeout_ms).await?;
                self.try_join(request, timeout_ms).await
            }
            // Such a library refuses every call, so it has nothing to hand over.
            Err(CallError::Unfit(trouble)) if trouble.kind == Kind::LibraryWithoutClusters => {
                drop(self.upgrade_library(timeout_ms).await);
                self.try_join(request, timeout_ms).await
            }
            reply => reply,
        };
        let reply = reply.map_err(|error| match error {
            CallError::Unfit(trouble)
                if matches!(trouble.kind, Kind::ClusterNode | Kind::LibraryWithoutClusters)
                    && self.dialer.address.lookup.is_none() =>
            {
                let advice =
                    format!("name the whole cluster with the single URL {}", self.dialer.url_as("cluster"));
                CallError::Unfit(trouble.with_advice(advice))
            }
            error => error,
        })?;
        if reply.library_version >= self.library.version {
            return Ok(reply);
        }
        match self.upgrade_library(timeout_ms).await {
            Ok(()) => {
                tracing::info!(
                    endpoint = self.label,
                    to = self.library.version,
                    "upgraded the function library"
                );
            }
            // The older library still works as before.
            Err(error) => tracing::warn!(
                endpoint = self.label,
                %error,
                "the function library is old, and this client cannot replace it; load deploy/leasehold.lua"
            ),
        }
        self.try_join(&JoinRequest::Look, timeout_ms).await
    }

    async fn try_join(&self, request: &JoinRequest, timeout_ms: u32) -> Result<JoinReply, CallError> {
        let arguments = values("lh_join", [self.space_value()], Arguments::encode_join(request));
        let reply = self.call("FCALL", arguments, timeout_ms).await?;
        decode(&reply, |fields| wire::decode_join(fields))
    }

    /// Reads the record of each name.
    pub(super) async fn show_locks(
        &self,
        names: &[LeaseName],
        timeout_ms: u32,
    ) -> Result<Vec<LockRecord>, CallError> {
        let arguments = values("lh_show", [self.space_value()], Arguments::encode_names(names));
        let reply = self.call("FCALL", arguments, timeout_ms).await?;
        decode(&reply, |fields| wire::decode_lock_records(fields, names.len()))
    }

    fn space_value(&self) -> Value {
        Value::Bytes(self.space_text.clone())
    }

    async fn load_library(&self, timeout_ms: u32) -> Result<(), CallError> {
        let arguments = vec![Value::from_static_str("LOAD"), Value::from_static_str(self.library.text)];
        match self.call("FUNCTION", arguments, timeout_ms).await {
            Ok(_) => Ok(()),
            // Another client loaded it first.
            Err(CallError::Refused(trouble)) if trouble.kind == Kind::LibraryExists => Ok(()),
            Err(CallError::Forbidden(_)) => Err(CallError::Forbidden(Trouble::new(
                "it has no function library, and this user may not load it",
                "load it: `redis-cli -x FUNCTION LOAD < deploy/leasehold.lua`",
            ))),
            Err(error) => Err(error),
        }
    }

    /// Replaces the library in one transaction. The old library passes its memory on, which avoids a
    /// quarantine.
    async fn upgrade_library(&self, timeout_ms: u32) -> Result<(), CallError> {
        let nonce = format!("{:016x}", rand::random::<u64>());
        let connection = self.wait_for_connection(deadline(timeout_ms)).await?;
        let transaction = connection.client.pipeline();
        let hand_over = |function| {
            values(function, [self.space_value(), Value::from(nonce.as_str())], Arguments::default())
        };
        queue(&transaction, "MULTI", Vec::new()).await?;
        queue(&transaction, "FCALL", hand_over("lh_depart")).await?;
        let load = ["LOAD", "REPLACE", self.library.text].map(Value::from_static_str).to_vec();
        queue(&transaction, "FUNCTION", load).await?;
        queue(&transaction, "FCALL", hand_over("lh_arrive")).await?;
        queue(&transaction, "EXEC", Vec::new()).await?;
        transaction.last::<Value>().await.map(drop).map_err(|error| call_error(&error))
    }
}

/// Adds a command to a pipeline. Nothing is sent until the last one.
async fn queue(
    pipeline: &Pipeline<Client>,
    command: &'static str,
    arguments: Vec<Value>,
) -> Result<(), CallError> {
    let command = CustomCommand::new_static(command, ClusterHash::FirstKey, false);
    pipeline.custom::<Value, _>(command, arguments).await.map(drop).map_err(|error| call_error(&error))
}

/// The arguments of `FCALL`. The number of keys is 0: they are among the function's own arguments.
fn values<const COUNT: usize>(function: &'static str, first: [Value; COUNT], rest: Arguments) -> Vec<Value> {
    let (bytes, ends) = rest.into_parts();
    let mut bytes = Bytes::from(bytes);
    let mut values = Vec::with_capacity(2 + COUNT + ends.len());
    values.push(Value::from_static_str(function));
    values.push(Value::from_static_str("0"));
    values.extend(first);
    let mut start = 0;
    for end in ends {
        values.push(Value::Bytes(bytes.split_to(end - start)));
        start = end;
    }
    debug_assert!(bytes.is_empty(), "every argument ends where the next begins");
    values
}
