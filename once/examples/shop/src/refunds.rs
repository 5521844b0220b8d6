//! A refund: reserve the amount, so that refunds never exceed the price, and return the money.

use std::time::Duration;

use leasehold_once::{CallError, Failure, InSteps, Key, Outcome, StepId, Steps, Tx};
use serde::{Deserialize, Serialize};
use sqlx::Postgres;

use crate::bank::{Bank, Movement};
use crate::mails::{Mail, Mails};
use crate::payments::note;

#[derive(Debug)]
pub(crate) struct Refunds(pub(crate) Bank);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Refund {
    pub(crate) id: String,
    pub(crate) order: String,
    pub(crate) cents: i64,
    pub(crate) mail: String,
}

impl Steps<Postgres> for Refunds {
    const NAME: &'static str = "tea-shop-refunds";
    const ID_MEMORY: Duration = Duration::from_secs(24 * 3_600);
    type Request = Refund;
    type Effect = Option<String>;
    type Answer = String;

    async fn reserve(&self, tx: &mut Tx<'_, Postgres>, refund: &Refund) -> Outcome<()> {
        // The bank would take a negative refund for a charge.
        if refund.cents <= 0 {
            return Err(Failure::refused("the amount must be more than 0"));
        }
        if change_refundable(tx, &refund.order, -refund.cents).await? {
            return Ok(());
        }
        let state = sqlx::query_scalar("SELECT state FROM orders WHERE id = $1").bind(&refund.order);
        let state: Option<String> = state.fetch_optional(&mut **tx).await?;
        match state.as_deref() {
            Some("pending") => Err(Failure::not_yet("the payment is pending")),
            _ => Err(Failure::refused("more than was paid")),
        }
    }

    async fn act(&self, id: &StepId, refund: &Refund) -> Result<Option<String>, CallError> {
        let (work, order) = (Self::NAME.to_owned(), refund.order.clone());
        self.0.book(id, &Movement { work, order, cents: -refund.cents, ..Movement::default() }).await
    }

    async fn resolve(&self, id: &StepId, refund: &Refund) -> Result<Option<String>, CallError> {
        self.0.find(id, -refund.cents).await
    }

    async fn settle(
        &self,
        tx: &mut Tx<'_, Postgres>,
        refund: &Refund,
        number: &Option<String>,
    ) -> Outcome<String> {
        note(tx, &refund.order, -refund.cents, number).await?;
        let mail = Mail { to: refund.mail.clone(), subject: format!("refund {}", refund.id) };
        tx.request::<InSteps<Mails>>(&Key::scoped("refunds", &refund.id), &mail).await?;
        Ok(format!("refunded {} cents", refund.cents))
    }

    async fn undo(&self, tx: &mut Tx<'_, Postgres>, refund: &Refund, _reason: &str) -> Outcome<()> {
        change_refundable(tx, &refund.order, refund.cents).await?;
        Ok(())
    }
}

/// Returns `false` if the remaining amount is too small, or if there is no such order.
async fn change_refundable(tx: &mut Tx<'_, Postgres>, order: &str, cents: i64) -> Result<bool, sqlx::Error> {
    let change =
        sqlx::query("UPDATE orders SET refundable = refundable + $2 WHERE id = $1 AND refundable + $2 >= 0");
    Ok(change.bind(order).bind(cents).execute(&mut **tx).await?.rows_affected() == 1)
}
