//! Fetches credentials from the user's callback.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use fred::prelude::{Error, ErrorKind, Server};
use fred::types::config::CredentialProvider;
use futures::future::BoxFuture;
use tokio_util::task::AbortOnDropHandle;

use crate::config::{CredentialSource, Credentials, Destination};
use crate::system::threads;

/// The source of the credentials for one server of an endpoint.
#[derive(Clone)]
pub(super) struct Login {
    pub(super) destination: Destination,
    pub(super) source: CredentialSource,
    /// How long fetching them may take.
    pub(super) timeout: Duration,
    /// How many connections in a row could not log in.
    pub(super) refusals: Arc<AtomicU32>,
}

impl Login {
    /// Fetches the current credentials. The user's callback runs on a separate thread, so no lease depends on it.
    pub(super) async fn fetch(&self) -> Result<Credentials, Arc<str>> {
        let source = self.source.clone();
        let destination = self.destination.clone();
        let callbacks =
            threads::credentials().map_err(|error| format!("no thread for credentials: {error}"))?;
        let call = AbortOnDropHandle::new(callbacks.spawn(async move { source.fetch(&destination).await }));
        match tokio::time::timeout(self.timeout, call).await {
            Ok(Ok(Ok(credentials))) => Ok(credentials),
            Ok(Ok(Err(reason))) => Err(format!("no credentials: {reason}").into()),
            Ok(Err(_)) => Err("no credentials: their callback panicked".into()),
            Err(_) => Err(format!("no credentials within {:?}", self.timeout).into()),
        }
    }
}

impl CredentialProvider for Login {
    // This is the signature that `async_trait` generates. fred calls it while it sets up a side connection,
    // within that timeout.
    fn fetch<'a, 'b, 'c>(
        &'a self,
        _server: Option<&'b Server>,
    ) -> BoxFuture<'c, Result<(Option<String>, Option<String>), Error>>
    where
        'a: 'c,
        'b: 'c,
        Self: 'c,
    {
        Box::pin(async move {
            let Credentials { username, password } =
                Self::fetch(self).await.map_err(|reason| Error::new(ErrorKind::Auth, reason.to_string()))?;
            Ok((username, Some(password)))
        })
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("destination", &self.destination).finish_non_exhaustive()
    }
}
