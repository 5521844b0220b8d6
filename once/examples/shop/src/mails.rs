//! Mails. The server neither deduplicates nor can be asked for an outcome, so a mail whose answer was lost is
//! sent again.

use std::time::Duration;

use axum::http::StatusCode;
use leasehold_once::{CallError, Outcome, StepId, Steps, Tx};
use serde::{Deserialize, Serialize};
use sqlx::Postgres;

use crate::http::Http;

#[derive(Debug)]
pub(crate) struct Mails {
    pub(crate) server: String,
    pub(crate) http: Http,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Mail {
    pub(crate) to: String,
    pub(crate) subject: String,
}

impl Steps<Postgres> for Mails {
    const NAME: &'static str = "tea-shop-mails";
    /// The server gets no id, so an old mail is as safe to send as a new one.
    const ID_MEMORY: Duration = Duration::MAX;
    type Request = Mail;
    type Effect = ();
    type Answer = ();

    async fn act(&self, _: &StepId, mail: &Mail) -> Result<(), CallError> {
        match self.http.post(&format!("{}/mails", self.server), mail).await?.status {
            status if status.is_success() => Ok(()),
            StatusCode::UNPROCESSABLE_ENTITY => Err(CallError::refused("there is no such address")),
            // For example, a password has changed. The mail is tried again later.
            other => Err(CallError::not_done(format!("the mail server answered {other}"))),
        }
    }

    /// A mail that arrives twice is better than one that never arrives. Without this method, a person would
    /// have to decide each case.
    async fn resolve(&self, _: &StepId, _: &Mail) -> Result<(), CallError> {
        Err(CallError::not_done("nobody knows, so it is sent again"))
    }

    async fn settle(&self, _: &mut Tx<'_, Postgres>, _: &Mail, (): &()) -> Outcome<()> {
        Ok(())
    }
}
