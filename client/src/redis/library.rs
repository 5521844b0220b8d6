//! Calls the endpoint's functions that carry no batch, and loads their library.

use std::sync::atomic::Ordering;

use fred::prelude::Value;
use leasehold_proto::membership::join::{JoinReply, JoinRequest};
use leasehold_proto::trouble::{Kind, Trouble};
use leasehold_proto::wire::{self, Arguments};
use leasehold_proto::{LeaseName, LockRecord};

use super::RedisEndpoint;
use super::pipeline::Command;
use super::reply::decode;
use crate::endpoint::CallError;

/// The number of keys in each `FCALL`: they are among the function's own arguments.
pub(super) const NO_KEYS: &str = "0";

impl RedisEndpoint {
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
        let reply = self.call_function("lh_join", &Arguments::encode_join(request), timeout_ms).await?;
        decode(&reply, |fields| wire::decode_join(fields))
    }

    /// Reads the record of each name.
    pub(super) async fn show_locks(
        &self,
        names: &[LeaseName],
        timeout_ms: u32,
    ) -> Result<Vec<LockRecord>, CallError> {
        let reply = self.call_function("lh_show", &Arguments::encode_names(names), timeout_ms).await?;
        decode(&reply, |fields| wire::decode_lock_records(fields, names.len()))
    }

    /// Calls a function whose first argument is the space.
    async fn call_function(
        &self,
        name: &str,
        arguments: &Arguments,
        timeout_ms: u32,
    ) -> Result<Value, CallError> {
        let words = ["FCALL", name, NO_KEYS, &self.space_text];
        self.call_all(&[Command { arguments: Some(arguments), ..Command::new(&words) }], timeout_ms).await
    }

    async fn load_library(&self, timeout_ms: u32) -> Result<(), CallError> {
        match self.call(&["FUNCTION", "LOAD", self.library.text], timeout_ms).await {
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
        let transaction: [&[&str]; 5] = [
            &["MULTI"],
            &["FCALL", "lh_depart", NO_KEYS, &self.space_text, &nonce],
            &["FUNCTION", "LOAD", "REPLACE", self.library.text],
            &["FCALL", "lh_arrive", NO_KEYS, &self.space_text, &nonce],
            &["EXEC"],
        ];
        // The library is large, and no lease waits for this.
        let timeout_ms = timeout_ms.max(self.dialer.timeout.as_millis().try_into().unwrap_or(u32::MAX));
        self.call_all(&transaction.map(Command::new), timeout_ms).await.map(drop)
    }
}
