//! Tells settings that never worked from servers that refuse them for a while, as during a rotation of passwords.

use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold::internal::naming_holder;
use leasehold::{AcquireError, Client, EndpointState, Lease, LeaseRequest};
use pyo3::prelude::*;
use tokio::time::sleep;

use crate::errors;

/// A caller gives up if its client is denied at this many checks in a row. Each server has refused it several times by then.
const CHECKS: u32 = 8;
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// Whether a majority has ever let a client in. A fork inherits that.
#[derive(Default)]
pub(crate) struct Access {
    has_worked: AtomicBool,
}

impl Access {
    /// Whether the client is denied, and has never worked. It also notes a client that works.
    pub(crate) fn check(&self, client: &Client) -> bool {
        if self.has_worked.load(Ordering::Relaxed) {
            return false;
        }
        let (is_denied, endpoints) = (client.is_denied(), client.endpoints());
        let members = endpoints.iter().filter(|endpoint| {
            matches!(endpoint.state, EndpointState::Ready | EndpointState::Quarantined { .. })
        });
        if !is_denied && members.count() > endpoints.len() / 2 {
            self.note_success();
        }
        is_denied
    }

    pub(crate) fn note_success(&self) {
        self.has_worked.store(true, Ordering::Relaxed);
    }

    /// Acquires a lease, but cuts the wait short if the client has never worked, and keeps being denied.
    pub(crate) async fn acquire(&self, client: &Client, request: LeaseRequest) -> PyResult<Lease> {
        let mut waiting = Box::pin(request.clone().acquire());
        let outcome = loop {
            tokio::select! {
                biased;
                outcome = &mut waiting => break outcome,
                // An attempt gives the error, with each server's reason.
                () = self.until_denied(client) => match request.clone().try_acquire().await {
                    Err(error) if error.is_retryable() && !self.check(client) => {}
                    outcome => break outcome,
                },
            }
        };
        let is_denied = self.check(client);
        Err(match outcome {
            Ok(lease) => return Ok(lease),
            Err(error) if error.is_held() => errors::Held::new_err(naming_holder(client, &error).await),
            Err(error @ AcquireError::NoQuorum { .. }) if is_denied => {
                errors::denied(errors::for_python(&error))
            }
            Err(error) => errors::of_acquiring(error),
        })
    }

    /// Waits until a majority votes, and cuts that wait short in the same way.
    pub(crate) async fn wait_until_ready(&self, client: &Client, within: Duration) -> PyResult<()> {
        let outcome = tokio::select! {
            outcome = client.wait_until_ready(within) => outcome,
            () = self.until_denied(client) => client.wait_until_ready(CHECK_EVERY).await,
        };
        let is_denied = self.check(client);
        outcome.map_err(|error| if is_denied { errors::denied(error) } else { errors::no_quorum(error) })
    }

    async fn until_denied(&self, client: &Client) {
        let mut denials = 0;
        while denials < CHECKS {
            if self.has_worked.load(Ordering::Relaxed) {
                pending::<()>().await;
            }
            sleep(CHECK_EVERY).await;
            denials = if self.check(client) { denials + 1 } else { 0 };
        }
    }
}
