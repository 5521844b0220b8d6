//! Makes a server write its data to disk and to its replicas, so that a restart or a failover does not restore older data.

use std::time::Duration;

use leasehold_proto::advice::Action;
use leasehold_proto::remedy;
use leasehold_proto::trouble::{Kind, Trouble};
use tokio::time::sleep;

use super::RedisEndpoint;
use crate::endpoint::{CallError, Saved, field, redis_cli};

/// How often to check whether a server has written its data, and the number of checks.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const POLLS_MAX: u32 = 6_000;
/// The number of checks whether replicas have caught up. They report that once a second.
const REPLICA_POLLS_MAX: u32 = 400;
/// How long until data written to an append-only file is on disk, if the file is synced every second.
const SYNCED_AFTER: Duration = Duration::from_secs(2);

/// How often to ask for a write while others keep the server busy with theirs, as members that share a node do.
const TRIES_MAX: u32 = 8;

/// The sections `server` and `persistence` of the reply to `INFO`.
struct Persistence(String);

impl Persistence {
    fn has(&self, field: &str) -> bool {
        self.0.lines().any(|line| line == field)
    }

    fn is_writing(&self) -> bool {
        let writes = ["aof_rewrite_in_progress:1", "aof_rewrite_scheduled:1", "rdb_bgsave_in_progress:1"];
        writes.iter().any(|field| self.has(field))
    }

    /// Whether the server has no append-only file, and has neither written nor loaded a snapshot since it started.
    ///
    /// `CONFIG RESETSTAT` clears the count of saves, but not the time of the last one, which begins as the time of the start.
    /// That time has whole seconds, so only the count shows a `SAVE` in the server's first second. The duration of the last
    /// save tells nothing: a replica's sync sets it too, without a file.
    fn restarts_empty(&self) -> bool {
        let number = |name| field(&self.0, name)?.parse::<u64>().ok();
        let is_unsaved = || {
            let started_s =
                (number("server_time_usec")? / 1_000_000).checked_sub(number("uptime_in_seconds")?)?;
            Some(number("rdb_last_save_time")? <= started_s)
        };
        let none =
            ["aof_enabled:0", "rdb_saves:0", "rdb_last_load_keys_loaded:0", "rdb_last_load_keys_expired:0"];
        none.iter().all(|field| self.has(field)) && is_unsaved() == Some(true)
    }
}

impl RedisEndpoint {
    /// Makes the server write its data, and waits until it has. With an append-only file, a restart uses that
    /// file; otherwise the last snapshot. If this user may not request either, checks whether the server's
    /// own settings are enough.
    ///
    /// A server without persistence writes nothing, because a snapshot would bring back keys that its application deletes later.
    pub(super) async fn save_data(&self, timeout_ms: u32) -> Result<Saved, CallError> {
        self.replicated(timeout_ms).await?;
        let takes_snapshots = self.setting("save", timeout_ms).await.is_some_and(|points| !points.is_empty());
        for _ in 0..TRIES_MAX {
            // A write that is already running may not contain the last change.
            let before = self.written(timeout_ms).await?;
            if before.restarts_empty() && !takes_snapshots {
                return Ok(Saved::Nothing);
            }
            let has_file = before.has("aof_enabled:1");
            let (command, status) = if has_file {
                ("BGREWRITEAOF", "aof_last_bgrewrite_status:ok")
            } else {
                ("BGSAVE", "rdb_last_bgsave_status:ok")
            };
            match self.call(&[command], timeout_ms).await {
                Err(error) if error.trouble().problem.contains("in progress") => continue,
                Err(error) => return self.check_own_writes(timeout_ms, command, has_file, error).await,
                Ok(_) => {}
            }
            if !self.written(timeout_ms).await?.has(status) {
                let failure =
                    |problem| Trouble::new(problem, Action::RewriteFile(redis_cli("", &self.server_label())));
                // A server that refuses writes for that reason refuses pings too.
                return Err(CallError::Refused(match self.call(&["PING"], timeout_ms).await {
                    Err(CallError::Refused(_)) => {
                        let problem = format!(
                            "{command} failed, so it now refuses every write, also those of other programs"
                        );
                        failure(problem).of_kind(Kind::RefusesWrites)
                    }
                    _ => failure(format!("{command} failed")),
                }));
            }
            return Ok(if has_file || takes_snapshots { Saved::AsConfigured } else { Saved::InDoubt });
        }
        Err(CallError::Refused(Trouble::new(
            "others keep it busy with saves",
            "try again when they have ended",
        )))
    }

    /// Waits until the server's replicas have its current data.
    async fn replicated(&self, timeout_ms: u32) -> Result<(), CallError> {
        let mut wanted = None;
        for _ in 0..REPLICA_POLLS_MAX {
            let info = self.call(&["INFO", "replication"], timeout_ms).await?;
            let info = info.into_string().unwrap_or_default();
            let number = |text: &str, name: &str| {
                text.split_once(name)?.1.split([',', '\r']).next()?.parse::<u64>().ok()
            };
            let wanted = *wanted.get_or_insert_with(|| number(&info, "master_repl_offset:"));
            // A backup looks like a replica without a port.
            let mut replicas =
                info.lines().filter(|line| number(line, ",port=").is_some_and(|port| port > 0));
            if replicas.all(|replica| number(replica, ",offset=") >= wanted) {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(CallError::Refused(Trouble::new(
            "a replica of it is more than 20 s behind",
            "let it catch up, and run this command again",
        )))
    }

    /// Checks whether a restart would restore the current data without a requested write. Fails with [`CallError::Forbidden`] if not.
    async fn check_own_writes(
        &self,
        timeout_ms: u32,
        command: &str,
        has_file: bool,
        refusal: CallError,
    ) -> Result<Saved, CallError> {
        // Managed servers do not show this setting, and sync every second.
        if has_file && self.setting("appendfsync", timeout_ms).await.as_deref() != Some("no") {
            sleep(SYNCED_AFTER).await;
            for _ in 0..POLLS_MAX {
                let now = self.persistence(timeout_ms).await?;
                if now.has("aof_last_write_status:ok") && now.has("aof_pending_bio_fsync:0") {
                    return Ok(Saved::AsConfigured);
                }
                sleep(POLL_INTERVAL).await;
            }
        }
        if self.persistence(timeout_ms).await?.restarts_empty() {
            return Ok(Saved::Nothing);
        }
        let problem = format!(
            "a restart could bring back older data, and {command} did not run ({})",
            refusal.trouble().problem
        );
        let mut remedy = remedy!["allow it, as deploy/leasehold.acl does for its operator"];
        if !has_file {
            remedy = remedy![remedy, ". Or ", Action::StartAppending(redis_cli("", &self.server_label()))];
        }
        Err(CallError::Forbidden(Trouble::new(problem, remedy)))
    }

    /// Waits until the server has no background write running.
    async fn written(&self, timeout_ms: u32) -> Result<Persistence, CallError> {
        for _ in 0..POLLS_MAX {
            let now = self.persistence(timeout_ms).await?;
            if !now.is_writing() {
                return Ok(now);
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(CallError::Refused(Trouble::new("it takes too long to write its data", "look at its disk")))
    }

    async fn persistence(&self, timeout_ms: u32) -> Result<Persistence, CallError> {
        let info = self.call(&["INFO", "server", "persistence"], timeout_ms).await?;
        Ok(Persistence(info.into_string().unwrap_or_default()))
    }
}
