//! The connection that carries an endpoint's commands.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fred::prelude::Client;
use leasehold_proto::trouble::Trouble;
use tokio::sync::SetOnce;

use super::dial::{Dialer, Opened, ServerAddress};
use super::reset::Unanswered;
use crate::config::Location;

/// An open connection, and the address that it leads to.
pub(super) struct CommandConnection {
    /// Opens further connections to the same server.
    pub(super) dialer: Dialer,
    pub(super) address: ServerAddress,
    pub(super) client: Client,
    /// The number of this connection, once it is in use.
    pub(super) epoch: u64,
    pub(super) unanswered: Unanswered,
    /// Why the server does not serve as the primary. Setting this replaces the connection soon: a new one may lead to
    /// the server's successor.
    pub(super) outage: SetOnce<Trouble>,
    is_named: AtomicBool,
}

impl CommandConnection {
    /// Connects to the dialer's server. The connection lasts until the second value is dropped.
    pub(super) async fn open(dialer: Dialer) -> Result<(Self, Opened), Trouble> {
        let (address, opened) = dialer.dial().await?;
        let connection = Self {
            dialer,
            address,
            client: opened.client.clone(),
            epoch: 0,
            unanswered: Unanswered::new(opened.socket),
            outage: SetOnce::new(),
            is_named: AtomicBool::new(true),
        };
        Ok((connection, opened))
    }

    /// Authenticates again, if the credentials come from a source. If the server refuses, the old user stays.
    pub(super) async fn reauthenticate(&self) -> Result<(), Arc<str>> {
        match &self.dialer.login {
            Some(login) => login.renew(&self.client).await,
            None => Ok(()),
        }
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
