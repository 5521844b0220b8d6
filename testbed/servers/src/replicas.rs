//! Replication between servers.

use std::fmt::Display;
use std::time::{Duration, Instant};

use crate::{Server, ServerError};

/// How long to wait until servers agree on their roles, on a busy machine.
const PATIENCE: Duration = Duration::from_secs(30);

impl Server {
    /// Makes this server a replica of another, and returns when it has the data. Unless the primary has
    /// `repl-diskless-sync-delay 0`, that takes five seconds.
    pub fn follow(&self, primary: &Self) -> Result<(), ServerError> {
        self.ask(&format!("REPLICAOF 127.0.0.1 {}", primary.port()))?;
        self.await_following(primary)
    }

    /// Waits until this server is a replica of another, and both know it.
    pub fn await_following(&self, primary: &Self) -> Result<(), ServerError> {
        let online = format!("port={},state=online", self.port());
        wait_until("a replica follows its primary", || {
            primary.says("INFO replication", &online)
                && self.says("INFO replication", "master_link_status:up")
        })
    }

    /// Whether the server answers, and is no replica.
    #[must_use]
    pub fn is_primary(&self) -> bool {
        self.says("INFO replication", "role:master")
    }

    /// Sends a command whose arguments contain no spaces, and returns the reply as text.
    pub fn ask(&self, command: &str) -> Result<String, ServerError> {
        Ok(self.command(&command.split(' ').collect::<Vec<_>>())?.to_string())
    }

    /// Whether the reply to a command contains a text.
    #[must_use]
    pub fn says(&self, command: &str, text: &str) -> bool {
        self.ask(command).is_ok_and(|reply| reply.contains(text))
    }
}

/// Waits for a state that servers announce by no event, for 30 s at most. The error names it as `what`.
pub fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) -> Result<(), ServerError> {
    let begun = Instant::now();
    while !is_so() {
        if begun.elapsed() > PATIENCE {
            return Err(ServerError(format!("not within {PATIENCE:?}: {what}")));
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

/// Repeats a command that servers refuse until they have learnt of a change. The error has the last refusal.
pub(crate) fn until_accepted<T, E: Display>(
    what: &str,
    command: impl Fn() -> Result<T, E>,
) -> Result<(), ServerError> {
    let mut refusal = String::new();
    let accepted = wait_until(what, || command().map_err(|error| refusal = error.to_string()).is_ok());
    accepted.map_err(|error| ServerError(format!("{error}: {refusal}")))
}
