//! The connection that carries an endpoint's commands.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use fred::prelude::Value;
use leasehold_proto::Moment;
use leasehold_proto::server::library::LIBRARY_VERSION;
use leasehold_proto::trouble::Trouble;
use tokio::sync::SetOnce;
use tokio::time::Instant;

use super::activity::Activity;
use super::dial::{Dialer, ServerAddress};
use super::greeting::{Greeted, auth, greet};
use super::library::NO_KEYS;
use super::pipeline::{Command, Pipeline, Reply};
use super::reply::trouble;
use crate::config::Location;
use crate::system::sync::lock;

/// An open connection, and the address that it leads to.
pub(super) struct CommandConnection {
    /// Opens further connections to the same server.
    pub(super) dialer: Dialer,
    pub(super) address: ServerAddress,
    pub(super) pipeline: Pipeline,
    /// The number of this connection, once it is in use.
    pub(super) epoch: u64,
    /// Why the server does not serve as the primary. Setting this replaces the connection soon: a new one may lead to
    /// the server's successor.
    pub(super) outage: SetOnce<Trouble>,
    pub(super) activity: Activity,
    /// Whether a batch was refused for a missing right, and no write has been allowed since.
    pub(super) is_denied: AtomicBool,
    is_named: AtomicBool,
    /// When the look in the greeting was sent, and its reply.
    first_look: Mutex<Option<(Moment, Value)>>,
}

impl CommandConnection {
    /// Connects to the first of the dialer's addresses that lets it log in. Also returns the replies to these questions, by which
    /// a finder checks the server.
    pub(super) async fn open(dialer: Dialer, questions: &[&[&str]]) -> Result<(Self, Vec<Reply>), Trouble> {
        let (version, database) = (LIBRARY_VERSION.to_string(), Some(dialer.address.database));
        let look = dialer.looks_at.as_deref().map(|space| ["FCALL", "lh_look", NO_KEYS, space, &version]);
        let all = Vec::from_iter(questions.iter().copied().chain(look.as_ref().map(<[_; 5]>::as_slice)));
        let (address, Greeted { pipeline, sent, mut replies }) =
            dialer.race(|address| greet(&dialer, address, database, &all)).await?;
        let first_look = replies.drain(questions.len()..).flatten().next().map(|reply| (sent, reply));
        let connection = Self {
            dialer,
            address,
            pipeline,
            epoch: 0,
            outage: SetOnce::new(),
            activity: Activity::new(0),
            is_denied: AtomicBool::new(false),
            is_named: AtomicBool::new(true),
            first_look: Mutex::new(first_look),
        };
        Ok((connection, replies))
    }

    pub(super) fn take_first_look(&self) -> Option<(Moment, Value)> {
        lock(&self.first_look).take()
    }

    /// Sends a command that no lease waits for. It may take as long as a step of connecting.
    pub(super) async fn call(&self, words: &[&str]) -> Reply {
        self.pipeline.call(&[Command::new(words)], Instant::now() + self.dialer.timeout).await
    }

    /// Authenticates again, if the credentials come from a source. If the server refuses, the old user stays.
    pub(super) async fn reauthenticate(&self) -> Result<(), Arc<str>> {
        let Some(login) = &self.dialer.login else { return Ok(()) };
        let reply = self.call(&auth(&login.fetch().await?)).await;
        reply.map(drop).map_err(|error| trouble(&error).to_string().into())
    }

    pub(super) const fn location(&self) -> &Location {
        &self.dialer.address.location
    }

    /// `false` while Sentinels that should name this server as the primary do not answer, or disagree.
    pub(super) fn is_named(&self) -> bool {
        self.is_named.load(Ordering::Relaxed)
    }

    pub(super) fn set_named(&self, is_named: bool) {
        self.is_named.store(is_named, Ordering::Relaxed);
    }
}
