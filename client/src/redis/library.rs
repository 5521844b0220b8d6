//! Calls the endpoint's functions that carry no batch, and loads their library.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use fred::prelude::Value;
use leasehold_proto::advice::{Action, Remedy};
use leasehold_proto::membership::join::{JoinReply, JoinRequest};
use leasehold_proto::server::library::LIBRARY_VERSION_MIN;
use leasehold_proto::trouble::{Kind, Trouble};
use leasehold_proto::wire::{self, Arguments};
use leasehold_proto::{LeaseName, LockRecord, remedy};
use tokio::time::Instant;

use super::RedisEndpoint;
use super::pipeline::Command;
use super::reply::decode;
use crate::endpoint::{CallError, redis_cli};
use crate::system::clock::Clock;
use crate::system::sync::lock;

/// The number of keys in each `FCALL`: they are among the function's own arguments.
pub(super) const NO_KEYS: &str = "0";

/// The pause after an upgrade that has failed. The older library works meanwhile.
const UPGRADE_PAUSE: Duration = Duration::from_secs(600);
/// The pause after a server without a usable library has refused it for a lasting reason.
const LOAD_PAUSE: Duration = Duration::from_secs(2);

/// The last uploads that have failed. The library is large, so an admission does not repeat them.
#[derive(Default)]
pub(super) struct Uploads {
    /// When an upgrade began that has not succeeded.
    upgrade: Option<Instant>,
    load: Option<(Instant, CallError)>,
}

/// A library's answer to a request to join.
enum Joined {
    Reply(Box<JoinReply>),
    /// The version of a library with which no client votes. A restored dump brings its library along.
    TooOld(u32),
}

impl RedisEndpoint {
    /// Sends a request to join a set. Loads the function library if it is missing, or replaces an older
    /// version.
    pub(super) async fn join_set(
        &self,
        request: &JoinRequest,
        timeout_ms: u32,
    ) -> Result<JoinReply, CallError> {
        let reply = self.join_with_library(request, timeout_ms).await?;
        let open = self.command_connection.borrow().clone();
        if let Some(open) = open.filter(|open| open.is_denied.load(Relaxed)) {
            self.check_right_to_write(timeout_ms).await?;
            open.is_denied.store(false, Relaxed);
        }
        Ok(self.admitted(reply))
    }

    /// The reply to the look in the greeting, unless the server needs more than a look, or a newer library.
    pub(super) fn look_of_greeting(&self) -> Option<JoinReply> {
        let (sent, reply) = self.command_connection.borrow().as_ref()?.take_first_look()?;
        let reply = decode(&reply, |fields| wire::decode_join(fields)).ok()?;
        let early_ns = Clock::Machine.now().ns_since(sent);
        (reply.library_version >= self.library.version)
            .then(|| self.admitted(JoinReply { early_ns, ..reply }))
    }

    /// Adds what the connection knows to a reply.
    fn admitted(&self, reply: JoinReply) -> JoinReply {
        let open = self.command_connection.borrow().clone();
        open.iter().for_each(|open| open.activity.handle_admission());
        JoinReply { is_named: open.is_none_or(|open| open.is_named()), ..reply }
    }

    /// A look writes nothing, so it succeeds for a user who gets no vote. The server checks the right to run these writes, and then
    /// skips them: one contradicts itself, and the other would only shorten a life.
    async fn check_right_to_write(&self, timeout_ms: u32) -> Result<(), CallError> {
        let key = self.space.member_key();
        let (set, prolong) = (["SET", &key, "", "NX", "XX"], ["PEXPIRE", &key, "1", "GT"]);
        let replies = tokio::join!(self.call(&set, timeout_ms), self.call(&prolong, timeout_ms));
        match replies {
            (Err(error @ CallError::Forbidden(_)), _) | (_, Err(error @ CallError::Forbidden(_))) => {
                Err(error)
            }
            _ => Ok(()),
        }
    }

    async fn join_with_library(
        &self,
        request: &JoinRequest,
        timeout_ms: u32,
    ) -> Result<JoinReply, CallError> {
        let mut joined = match self.try_join(request, timeout_ms).await {
            Err(CallError::NoLibrary) => {
                self.unless_refused(self.load_library(timeout_ms)).await?;
                self.try_join(request, timeout_ms).await?
            }
            joined => joined?,
        };
        if let Joined::TooOld(version) = joined {
            self.unless_refused(self.replace_unusable(version, timeout_ms)).await?;
            joined = self.try_join(request, timeout_ms).await?;
        } else if matches!(&joined, Joined::Reply(reply) if reply.library_version < self.library.version)
            && lock(&self.uploads).upgrade.is_none_or(|at| at.elapsed() >= UPGRADE_PAUSE)
        {
            if let Err(error) = self.upgrade_library(timeout_ms).await {
                let remedy = self.dialer.reader.word(&self.upgrade_remedy(timeout_ms).await);
                tracing::warn!(
                    endpoint = self.label,
                    error = %error.trouble().problem,
                    "the function library is old, and this client cannot replace it; {remedy}"
                );
            }
            joined = self.try_join(&JoinRequest::Look, timeout_ms).await?;
        }
        match joined {
            Joined::Reply(reply) => Ok(*reply),
            Joined::TooOld(version) => Err(too_old(version, Action::UpgradeLibrary.into())),
        }
    }

    /// Replaces a library with which no client votes.
    async fn replace_unusable(&self, version: u32, timeout_ms: u32) -> Result<(), CallError> {
        match self.upgrade_library(timeout_ms).await {
            Err(error) if !is_passing(&error) => Err(too_old(version, self.upgrade_remedy(timeout_ms).await)),
            outcome => outcome,
        }
    }

    /// What to do after an upgrade has failed.
    async fn upgrade_remedy(&self, timeout_ms: u32) -> Remedy {
        let is_full = self.is_out_of_memory(timeout_ms).await;
        let first = "first raise its maxmemory, which has no room for the new library, and then ";
        remedy![if is_full { first } else { "" }, Action::UpgradeLibrary]
    }

    /// A refused transaction does not say why. This empty batch needs memory too, and is for no voter.
    async fn is_out_of_memory(&self, timeout_ms: u32) -> bool {
        let reply = self.call(&["FCALL", "lh_run", NO_KEYS, &self.space_text, ""], timeout_ms).await;
        matches!(reply, Err(CallError::OutOfMemory(_)))
    }

    async fn try_join(&self, request: &JoinRequest, timeout_ms: u32) -> Result<Joined, CallError> {
        let reply =
            self.call_function("lh_join", &Arguments::encode_join(&self.space, request), timeout_ms).await;
        let reply = reply.map_err(|error| match error {
            CallError::Unfit(trouble)
                if trouble.kind == Kind::ClusterNode && self.dialer.address.lookup.is_none() =>
            {
                let advice =
                    format!("name the whole cluster with the single URL {}", self.dialer.url_as("cluster"));
                CallError::Unfit(trouble.with_advice(advice))
            }
            error => error,
        })?;
        match decode(&reply, |fields| wire::decode_library_version(fields))? {
            version if version < LIBRARY_VERSION_MIN.min(self.library.version) => Ok(Joined::TooOld(version)),
            _ => decode(&reply, |fields| wire::decode_join(fields)).map(Box::new).map(Joined::Reply),
        }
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

    /// Sets a stored key that expires. The library writes those that it keeps in memory.
    pub(super) async fn write_key(
        &self,
        key: &str,
        text: &str,
        ttl_ms: u64,
        timeout_ms: u32,
    ) -> Result<(), CallError> {
        let ttl_ms = ttl_ms.to_string();
        if self.space.is_copied(key) {
            match self
                .call(&["FCALL", "lh_write", NO_KEYS, &self.space_text, key, text, &ttl_ms], timeout_ms)
                .await
            {
                // The next library reads a job's key.
                Err(CallError::NoLibrary) if key.starts_with(&self.space.started_prefix()) => {}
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

    /// Runs an upload, or repeats the server's recent refusal of the last one.
    async fn unless_refused(
        &self,
        upload: impl Future<Output = Result<(), CallError>>,
    ) -> Result<(), CallError> {
        if let Some((_, refusal)) =
            lock(&self.uploads).load.as_ref().filter(|(at, _)| at.elapsed() < LOAD_PAUSE)
        {
            return Err(refusal.clone());
        }
        upload.await.inspect_err(|error| {
            if !is_passing(error) {
                lock(&self.uploads).load = Some((Instant::now(), error.clone()));
            }
        })
    }

    async fn load_library(&self, timeout_ms: u32) -> Result<(), CallError> {
        match self.call(&["FUNCTION", "LOAD", self.library.text], self.upload_ms(timeout_ms)).await {
            // Another client loaded it first.
            Err(CallError::Refused(trouble)) if trouble.kind == Kind::LibraryExists => Ok(()),
            Err(CallError::Forbidden(_)) => Err(CallError::Forbidden(Trouble::new(
                "it has no function library, and this user may not load it",
                Action::LoadLibrary(redis_cli("", &self.server_label())),
            ))),
            reply => reply.map(drop),
        }
    }

    /// The timeout for a call that carries the library.
    fn upload_ms(&self, timeout_ms: u32) -> u32 {
        timeout_ms.max(self.dialer.timeout.as_millis().try_into().unwrap_or(u32::MAX))
    }

    /// Replaces the library in one transaction. The old library passes its memory on, which avoids a
    /// quarantine unless it is too old.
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
        tracing::info!(endpoint = self.label, to = self.library.version, "upgraded the function library");
        Ok(())
    }
}

/// Whether the next connection may do better.
fn is_passing(error: &CallError) -> bool {
    error.is_silence() || error.trouble().kind == Kind::Replica
}

fn too_old(version: u32, remedy: Remedy) -> CallError {
    let problem = format!(
        "its function library has version {version}, and this client needs {LIBRARY_VERSION_MIN} or later, but cannot replace it"
    );
    CallError::Unfit(Trouble::new(problem, remedy))
}
