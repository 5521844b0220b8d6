//! Payments with `leasehold-once`, as its documentation shows them.

use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use leasehold_once::{
    DatabaseWork, IdempotencyKeyLayer, Key, Leases, Once, Outcome, Resolved, RunError, Settings, StepId, Tx,
    Work,
};
use sqlx::{Pool, Postgres, Sqlite};
use std::marker::PhantomData;
use std::time::Duration;

use super::ledger::Ledger;
use super::{Bank, Order, Purchase};

/// Payments in one release of the service. `O` is its type of order.
#[derive(Clone, Debug)]
pub(super) struct Payments<O> {
    bank: Bank,
    order: PhantomData<fn(O)>,
}

impl<O> Payments<O> {
    pub(super) const fn new(bank: Bank) -> Self {
        Self { bank, order: PhantomData }
    }
}

/// Orders that are only recorded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Notes;

macro_rules! payments {
    ($database:ty) => {
        impl<O: Purchase> Work<$database> for Payments<O> {
            const NAME: &'static str = "payments";
            const ID_MEMORY: Duration = Duration::from_secs(24 * 3_600);
            type Request = O;
            type Effect = String;
            type Answer = String;

            async fn act(&self, id: &StepId, order: &O) -> Outcome<String> {
                self.bank.charge(id.as_str(), &order.order()).await
            }

            async fn resolve(&self, id: &StepId, _: &O) -> Outcome<Resolved<String>> {
                self.bank.find(id.as_str()).await
            }

            async fn commit(
                &self,
                tx: &mut Tx<'_, $database>,
                order: &O,
                charge: &String,
            ) -> Outcome<String> {
                let order = order.order();
                <$database>::note(tx, &order, charge).await?;
                tx.event("payments", &order.id, &order).await?;
                Ok(charge.clone())
            }
        }
    };
}
payments!(Sqlite);
payments!(Postgres);

impl<D: Ledger> DatabaseWork<D> for Notes {
    const NAME: &'static str = "notes";
    type Request = Order;
    type Answer = String;

    async fn commit(&self, tx: &mut Tx<'_, D>, order: &Order) -> Outcome<String> {
        D::note(tx, order, "none").await?;
        tx.event("notes", &order.id, order).await?;
        Ok("noted".to_owned())
    }
}

async fn pay<D, W>(
    State(once): State<Once<D, W>>,
    Extension(key): Extension<Key>,
    Json(order): Json<W::Request>,
) -> Result<Json<String>, RunError>
where
    D: Ledger,
    W: Work<D, Answer = String>,
{
    once.run(key, order).await.map(Json)
}

async fn metrics<D, W>(once: Once<D, W>, leases: Leases) -> Result<String, StatusCode>
where
    D: Ledger,
    W: Work<D>,
{
    let status = once.status().await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)?;
    Ok(match leases {
        Leases::Redis(locks) => format!("{}{status}", locks.metrics()),
        _ => status.to_string(),
    })
}

pub(super) fn app<D, W>(pool: Pool<D>, leases: Leases, work: W) -> (Once<D, W>, Router)
where
    D: Ledger,
    W: Work<D, Answer = String>,
{
    let mut settings = Settings::default();
    settings.step_timeout = Duration::from_secs(2);
    settings.look_after = Duration::from_secs(3);
    settings.look_every_max = Duration::from_secs(5);
    let once = Once::with_settings(pool, leases.clone(), work, settings);
    // All customers count as one caller here.
    let layer = IdempotencyKeyLayer::new(|_: &axum::http::request::Parts| Some("shop".to_owned()));
    let metrics = {
        let once = once.clone();
        move || metrics(once.clone(), leases.clone())
    };
    let app = Router::new().route("/pay", post(pay::<D, W>)).layer(layer).with_state(once.clone());
    let app = app.route("/metrics", get(metrics));
    (once, app)
}
