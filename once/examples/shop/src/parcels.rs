//! A parcel for each order. The warehouse deduplicates by id and cannot be asked for an outcome, so calling
//! it again replaces asking, for as long as it knows the id.

use std::time::Duration;

use axum::http::StatusCode;
use leasehold_once::{CallError, InSteps, Key, Outcome, StepId, Steps, Tx};
use serde::{Deserialize, Serialize};
use serde_json::json;
use sqlx::Postgres;

use crate::http::Http;
use crate::mails::{Mail, Mails};

#[derive(Debug)]
pub(crate) struct Parcels {
    pub(crate) warehouse: String,
    pub(crate) http: Http,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Parcel {
    pub(crate) order: String,
    pub(crate) item: String,
    pub(crate) mail: String,
}

impl Steps<Postgres> for Parcels {
    const NAME: &'static str = "tea-shop-parcels";
    /// The warehouse forgets ids after a week.
    const ID_MEMORY: Duration = Duration::from_secs(7 * 24 * 3_600);
    type Request = Parcel;
    type Effect = ();
    type Answer = ();

    async fn act(&self, id: &StepId, parcel: &Parcel) -> Result<(), CallError> {
        let order = json!({ "id": id.as_str(), "order": parcel.order, "item": parcel.item });
        match self.http.post(&format!("{}/parcels", self.warehouse), &order).await?.status {
            StatusCode::OK => Ok(()),
            other => Err(format!("the warehouse answered {other}").into()),
        }
    }

    async fn resolve(&self, id: &StepId, parcel: &Parcel) -> Result<(), CallError> {
        self.act(id, parcel).await
    }

    async fn settle(&self, tx: &mut Tx<'_, Postgres>, parcel: &Parcel, (): &()) -> Outcome<()> {
        let mail = Mail { to: parcel.mail.clone(), subject: format!("order {} is on its way", parcel.order) };
        tx.request::<InSteps<Mails>>(&Key::scoped("parcels", &parcel.order), &mail).await?;
        Ok(())
    }
}
