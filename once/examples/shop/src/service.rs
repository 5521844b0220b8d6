//! The HTTP interface for customers, the bank and Prometheus.

use std::error::Error;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use axum::{Json, Router};
use leasehold_once::{InSteps, Key, Leases, Once, RunError, Statuses, Steps as _, create_tables};
use serde::Deserialize as _;
use serde_json::Value;
use sqlx::{PgPool, Postgres};

use crate::bank::{Bank, Movement};
use crate::http::Http;
use crate::mails::Mails;
use crate::parcels::Parcels;
use crate::payments::{self, Order, Payments};
use crate::refunds::{Refund, Refunds};
use crate::returns::Returns;
use crate::signature::Secret;

const TABLES: &str = "
    CREATE TABLE IF NOT EXISTS items (name TEXT PRIMARY KEY, free BIGINT NOT NULL);
    -- `refundable` is what was paid, less what was refunded or will be. `has_goods`: the customer has the goods, and
    -- the payment was taken back.
    CREATE TABLE IF NOT EXISTS orders (
        id TEXT PRIMARY KEY, refundable BIGINT NOT NULL, state TEXT NOT NULL, retry INT NOT NULL,
        has_goods BOOLEAN NOT NULL DEFAULT FALSE);
    CREATE TABLE IF NOT EXISTS ledger (order_id TEXT NOT NULL, cents BIGINT NOT NULL, number TEXT);
    CREATE INDEX IF NOT EXISTS ledger_order ON ledger (order_id);
    CREATE TABLE IF NOT EXISTS bank_account (url TEXT NOT NULL)";

/// The URLs of the outside parties.
#[derive(Debug)]
pub(crate) struct Partners {
    pub(crate) bank: String,
    /// The bank signs its webhooks with this.
    pub(crate) bank_secret: Secret,
    pub(crate) warehouse: String,
    pub(crate) mail: String,
}

/// One `Once` for each type of work, for as long as the process lives. Each also completes requests of
/// crashed instances.
#[derive(Clone, Debug)]
pub(crate) struct Service {
    pub(crate) payments: Once<Postgres, InSteps<Payments>>,
    pub(crate) refunds: Once<Postgres, InSteps<Refunds>>,
    parcels: Once<Postgres, InSteps<Parcels>>,
    mails: Once<Postgres, InSteps<Mails>>,
    returns: Once<Postgres, Returns>,
    bank_secret: Secret,
}

impl Service {
    pub(crate) async fn start(pool: &PgPool, partners: Partners) -> Result<Self, Box<dyn Error>> {
        create_tables(pool).await?;
        // Several instances may start at once, and `IF NOT EXISTS` alone does not keep them apart.
        let mut tx = pool.begin().await?;
        sqlx::query("SELECT pg_advisory_xact_lock(7)").execute(&mut *tx).await?;
        sqlx::raw_sql(TABLES).execute(&mut *tx).await?;
        let Partners { bank, bank_secret, warehouse, mail } = partners;
        // An instance completes requests of others. With a fake bank, it would "pay" them.
        let first = "INSERT INTO bank_account SELECT $1 WHERE NOT EXISTS (SELECT FROM bank_account)";
        sqlx::query(first).bind(&bank).execute(&mut *tx).await?;
        let ours: String = sqlx::query_scalar("SELECT url FROM bank_account").fetch_one(&mut *tx).await?;
        if ours != bank {
            return Err(format!(
                "this database belongs to the bank account {ours}; create another for {bank}"
            )
            .into());
        }
        tx.commit().await?;
        let http = Http::default();
        let bank = Bank { url: bank, http: http.clone() };
        let (payments, refunds) = (Payments(bank.clone()), Refunds(bank));
        let parcels = Parcels { warehouse, http: http.clone() };
        let mails = Mails { server: mail, http };
        Ok(Self {
            payments: Once::new(pool.clone(), Leases::database(), InSteps(payments)),
            refunds: Once::new(pool.clone(), Leases::database(), InSteps(refunds)),
            parcels: Once::new(pool.clone(), Leases::database(), InSteps(parcels)),
            mails: Once::new(pool.clone(), Leases::database(), InSteps(mails)),
            returns: Once::new(pool.clone(), Leases::database(), Returns),
            bank_secret,
        })
    }

    pub(crate) fn routes(&self) -> Router {
        Router::new()
            .route("/payments", post(pay))
            .route("/refunds", post(refund))
            .route("/webhooks/bank", post(bank_has_news))
            .route("/metrics", get(metrics))
            .with_state(self.clone())
    }

    /// Waits for requests in progress. Other instances complete the rest.
    pub(crate) async fn shutdown(&self) {
        let drain = Duration::from_secs(10);
        tokio::join!(
            self.payments.shutdown(drain),
            self.refunds.shutdown(drain),
            self.parcels.shutdown(drain),
            self.mails.shutdown(drain),
            self.returns.shutdown(drain)
        );
    }
}

/// The order's id is the key, so two clicks, two tabs or two instances make one payment. After a refusal, the page
/// counts `retry` up.
pub(crate) async fn pay(
    State(shop): State<Service>,
    Json(order): Json<Order>,
) -> Result<Json<String>, RunError> {
    shop.payments.run(payments::key(&order.id, order.retry), order).await.map(Json)
}

pub(crate) async fn refund(
    State(shop): State<Service>,
    Json(refund): Json<Refund>,
) -> Result<Json<String>, RunError> {
    shop.refunds.run(Key::new(&refund.id), refund).await.map(Json)
}

/// What the bank reports may arrive late, more than once, and in another order. The answer is 2xx if no repetition
/// improves anything: banks switch off webhooks that fail for long.
pub(crate) async fn bank_has_news(
    State(shop): State<Service>,
    headers: HeaderMap,
    body: Bytes,
) -> StatusCode {
    if !shop.bank_secret.has_signed(&headers, &body) {
        return StatusCode::UNAUTHORIZED;
    }
    let news: Value = serde_json::from_slice(&body).unwrap_or_default();
    if news["work"] != Payments::NAME {
        return StatusCode::NO_CONTENT; // not ours, whatever it is
    }
    let Ok(movement) = Movement::deserialize(&news) else {
        return StatusCode::NOT_IMPLEMENTED; // a later version may read it
    };
    let key = payments::key(&movement.order, movement.retry);
    let noted = match news["what"].as_str() {
        Some("paid") => shop.payments.settle(&key, movement.number).await,
        Some("expired") => shop.payments.refuse(&key, "nobody paid in time").await,
        // The customer's bank took a paid direct debit back.
        Some("returned") => {
            let debit = Key::new(movement.number.as_deref().unwrap_or_default());
            shop.returns.run(debit, movement).await.map(drop)
        }
        // Such as a declined card: the customer can still pay with another one.
        _ => Ok(()),
    };
    match noted {
        // Too late to change anything. If it was money, an alert has called somebody.
        Ok(())
        | Err(
            RunError::Refused { .. }
            | RunError::TookEffect { .. }
            | RunError::OtherRequest { .. }
            | RunError::AnswerExpired { .. },
        ) => StatusCode::NO_CONTENT,
        // Ours, and not found, as after a restore, or the database is down: the bank must say it again.
        Err(_) => StatusCode::SERVICE_UNAVAILABLE,
    }
}

async fn metrics(State(shop): State<Service>) -> Result<String, StatusCode> {
    let statuses = tokio::try_join!(
        shop.payments.status(),
        shop.refunds.status(),
        shop.parcels.status(),
        shop.mails.status(),
        shop.returns.status()
    );
    let (payments, refunds, parcels, mails, returns) =
        statuses.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)?;
    Ok(Statuses::from([payments, refunds, parcels, mails, returns]).to_string())
}
