//! Payments in steps. Goods are reserved first, the bank may be busy or decide later, and a parcel follows.

use std::time::Duration;

use axum::http::StatusCode;
use leasehold_once::{
    CallError, DatabaseWork, Key, Leases, Once, Outcome, Resolved, Settings, StepId, Steps, Tx,
};
use sqlx::Pool;

use super::ledger::Ledger;
use super::{Bank, Order};

/// Orders that are paid, and then sent.
#[derive(Clone, Debug)]
pub(super) struct Sales {
    pub(super) bank: Bank,
}

/// The request that follows a payment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Parcels;

impl Sales {
    async fn pay(&self, id: &StepId, order: &Order) -> Result<String, CallError> {
        let (status, body) = self.bank.call(id.as_str(), order).await?;
        match status {
            StatusCode::OK => Ok(serde_json::from_slice(&body)?),
            StatusCode::TOO_MANY_REQUESTS => Err(CallError::not_done("the bank is busy")),
            status => Err(format!("the bank answered {status}").into()),
        }
    }
}

impl<D: Ledger> Steps<D> for Sales {
    const NAME: &'static str = "sales";
    const ID_MEMORY: Duration = Duration::from_secs(24 * 3_600);
    type Request = Order;
    type Effect = String;
    type Answer = String;

    async fn reserve(&self, tx: &mut Tx<'_, D>, order: &Order) -> Outcome<()> {
        Ok(D::note_step(tx, order, "reserved").await?)
    }

    async fn act(&self, id: &StepId, order: &Order) -> Result<String, CallError> {
        self.pay(id, order).await
    }

    async fn resolve(&self, id: &StepId, _: &Order) -> Result<String, CallError> {
        match self.bank.find(id.as_str()).await {
            Ok(Resolved::Done(charge)) => Ok(charge),
            Ok(Resolved::NotDone) => Err(CallError::not_done("the bank knows of no charge")),
            Ok(Resolved::Unknown) => Err(CallError::Pending),
            Err(failure) => Err(format!("{failure:?}").into()),
        }
    }

    async fn settle(&self, tx: &mut Tx<'_, D>, order: &Order, charge: &String) -> Outcome<String> {
        D::note(tx, order, charge).await?;
        tx.event("sales", &order.id, order).await?;
        tx.request::<Parcels>(&Key::new(&order.id), order).await?;
        Ok(charge.clone())
    }
}

impl<D: Ledger> DatabaseWork<D> for Parcels {
    const NAME: &'static str = "parcels";
    type Request = Order;
    type Answer = ();

    async fn commit(&self, tx: &mut Tx<'_, D>, order: &Order) -> Outcome<()> {
        Ok(D::note_step(tx, order, "sent").await?)
    }
}

/// Sends parcels until the returned value is dropped.
pub(super) fn parcels<D: Ledger>(pool: &Pool<D>, leases: &Leases) -> Once<D, Parcels> {
    let mut settings = Settings::default();
    settings.look_after = Duration::from_secs(3);
    Once::with_settings(pool.clone(), leases.clone(), Parcels, settings)
}
