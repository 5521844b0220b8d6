//! Calls the endpoint's functions that carry no batch, and loads their library.

use std::sync::atomic::Ordering;
use std::time::Duration;

use fred::prelude::Value;
use leasehold_proto::advice::Action;
use leasehold_proto::membership::join::{JoinReply, JoinRequest};
use leasehold_proto::trouble::{Kind, Trouble};
use leasehold_proto::wire::{self, Arguments};
use leasehold_proto::{LeaseName, LockRecord};
use tokio::time::Instant;

use super::RedisEndpoint;
use super::pipeline::Command;
use super::reply::decode;
use crate::endpoint::{CallError, Endpoint as _, redis_cli};
use crate::system::sync::lock;

/// The number of keys in each `FCALL`: they are among the function's own arguments.
pub(super) const NO_KEYS: &str = "0";

/// The pause after an upgrade that has failed. The older library works meanwhile.
const UPGRADE_PAUSE: Duration = Duration::from_secs(600);
/// The pause after a server without a working library has refused it for a lasting reason.
const LOAD_PAUSE: Duration = Duration::from_secs(2);

/// The last uploads that have failed. The library is large, so an admission does not repeat them.
#[derive(Default)]
pub(super) struct Uploads {
    /// When an upgrade began that has not succeeded.
    upgrade: Option<Instant>,
    load: Option<(Instant, CallError)>,
}

impl RedisEndpoint {
    /// The version of the server's library, as it last said. Zero until then.
    pub(super) fn library_version(&self) -> u32 {
        self.library_version.load(Ordering::Relaxed)
    }

    /// Sends a request to join a set. Loads the function library if it is missing, or replaces an older
    /// version.
    pub(super) async fn join_set(
        &self,
        request: &JoinRequest,
        timeout_ms: u32,
    ) -> Result<JoinReply, CallError> {
        let reply = self.join_with_library(request, timeout_ms).await?;
        self.library_version.store(reply.library_version, Ordering::Relaxed);
        let open = self.command_connection.borrow().clone();
        open.iter().for_each(|open| open.activity.handle_admission());
        let is_named = open.is_none_or(|open| open.is_named());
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
            Err(CallError::Unfit(trouble))
                if trouble.kind == Kind::LibraryWithoutClusters && self.may_upgrade(LOAD_PAUSE) =>
            {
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
        if reply.library_version >= self.library.version || !self.may_upgrade(UPGRADE_PAUSE) {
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
            Err(_) if self.is_out_of_memory(timeout_ms).await => tracing::warn!(
                endpoint = self.label,
                "the function library is old, and the server has no memory for the new one; first raise its maxmemory, and then {}",
                self.dialer.reader.word(&Action::UpgradeLibrary.into())
            ),
            // The older library still works as before.
            Err(error) => tracing::warn!(
                endpoint = self.label,
                error = %error.trouble().problem,
                "the function library is old, and this client cannot replace it; {}",
                self.dialer.reader.word(&Action::UpgradeLibrary.into())
            ),
        }
        self.try_join(&JoinRequest::Look, timeout_ms).await
    }

    /// A refused transaction does not say why. This empty batch needs memory too, and is for no voter.
    async fn is_out_of_memory(&self, timeout_ms: u32) -> bool {
        let reply = self.call(&["FCALL", "lh_run", NO_KEYS, &self.space_text, ""], timeout_ms).await;
        matches!(reply, Err(CallError::OutOfMemory(_)))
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

    /// Sets a stored key that expires. The library writes those that must outlast an eviction, if it can.
    pub(super) async fn write_key(
        &self,
        key: &str,
        text: &str,
        ttl_ms: u64,
        timeout_ms: u32,
    ) -> Result<(), CallError> {
        let ttl_ms = ttl_ms.to_string();
        if self.space.is_copied(key) && self.library_version() >= wire::COPIES_SINCE {
            match self
                .call(&["FCALL", "lh_write", NO_KEYS, &self.space_text, key, text, &ttl_ms], timeout_ms)
                .await
            {
                // The server has restarted, and so has no copies either.
                Err(CallError::NoLibrary) => {}
                reply => return reply.map(drop),
            }
        }
        self.call(&["SET", key, text, "PX", &ttl_ms], timeout_ms).await.map(drop)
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
        if let Some((_, refusal)) =
            lock(&self.uploads).load.as_ref().filter(|(at, _)| at.elapsed() < LOAD_PAUSE)
        {
            return Err(refusal.clone());
        }
        let refusal = match self
            .call(&["FUNCTION", "LOAD", self.library.text], self.upload_ms(timeout_ms))
            .await
        {
            Ok(_) => return Ok(()),
            // Another client loaded it first.
            Err(CallError::Refused(trouble)) if trouble.kind == Kind::LibraryExists => return Ok(()),
            Err(CallError::Forbidden(_)) => CallError::Forbidden(Trouble::new(
                "it has no function library, and this user may not load it",
                Action::LoadLibrary(redis_cli("", &self.server().unwrap_or_else(|| self.label.clone()))),
            )),
            // The next connection may do better.
            Err(error) if error.is_silence() || error.trouble().kind == Kind::Replica => return Err(error),
            Err(error) => error,
        };
        lock(&self.uploads).load = Some((Instant::now(), refusal.clone()));
        Err(refusal)
    }

    /// The timeout for a call that carries the library.
    fn upload_ms(&self, timeout_ms: u32) -> u32 {
        timeout_ms.max(self.dialer.timeout.as_millis().try_into().unwrap_or(u32::MAX))
    }

    fn may_upgrade(&self, pause: Duration) -> bool {
        lock(&self.uploads).upgrade.is_none_or(|at| at.elapsed() >= pause)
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
        // First, because the next connection's admission may begin before this one has failed.
        lock(&self.uploads).upgrade = Some(Instant::now());
        self.call_all(&transaction.map(Command::new), self.upload_ms(timeout_ms)).await?;
        lock(&self.uploads).upgrade = None;
        Ok(())
    }
}
