//! Calls the bank, which deduplicates by id, forgets ids after a day, and can be asked for the outcome of a call.

use axum::http::StatusCode;
use leasehold_once::{CallError, StepId};
use serde::{Deserialize, Serialize};

use crate::http::{Answer, Http};

#[derive(Clone, Debug)]
pub(crate) struct Bank {
    pub(crate) url: String,
    pub(crate) http: Http,
}

/// A payment to the shop, or a refund if `cents` is negative. The bank repeats all of it in its webhooks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Movement {
    /// The `NAME` of the shop's work. Other systems with this account have other names, or none.
    pub(crate) work: String,
    pub(crate) order: String,
    pub(crate) retry: i32,
    pub(crate) cents: i64,
    /// Whether the bank decides later.
    pub(crate) by_transfer: bool,
    /// The bank's number of the movement.
    pub(crate) number: Option<String>,
}

impl Bank {
    pub(crate) async fn book(&self, id: &StepId, movement: &Movement) -> Result<Option<String>, CallError> {
        let url = format!("{}/movements/{id}", self.url);
        said(&self.http.post(&url, movement).await?, movement.cents)
    }

    pub(crate) async fn find(&self, id: &StepId, cents: i64) -> Result<Option<String>, CallError> {
        let url = format!("{}/movements/{id}", self.url);
        said(&self.http.get(&url).await?, cents)
    }
}

/// Reads the bank's answer, to a call as to a question. Returns the movement's number.
fn said(answer: &Answer, cents: i64) -> Result<Option<String>, CallError> {
    match answer.status {
        StatusCode::OK => {
            let found: Movement = serde_json::from_slice(&answer.body)?;
            if found.cents == cents {
                return Ok(found.number);
            }
            // It belongs to another order, which has the same name and key by mistake.
            Err(format!("the bank has {} cents under this id", found.cents).into())
        }
        StatusCode::ACCEPTED => Err(CallError::Pending),
        StatusCode::PAYMENT_REQUIRED => Err(CallError::refused("the card was declined")),
        StatusCode::NOT_FOUND => Err(CallError::not_done("the bank does not know of it")),
        other => Err(format!("the bank answered {other}").into()),
    }
}
