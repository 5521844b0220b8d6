//! A payment: reserve the item, charge the customer, and record the order. If the payment fails for good, the
//! reservation is undone.

use std::time::Duration;

use leasehold_once::{CallError, Failure, InSteps, Key, Outcome, StepId, Steps, Tx};
use serde::{Deserialize, Serialize};
use sqlx::Postgres;

use crate::bank::{Bank, Movement};
use crate::parcels::{Parcel, Parcels};

#[derive(Debug)]
pub(crate) struct Payments(pub(crate) Bank);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) id: String,
    pub(crate) item: String,
    pub(crate) cents: i64,
    pub(crate) mail: String,
    /// Whether the bank decides later, and reports the outcome by webhook.
    #[serde(default)]
    pub(crate) by_transfer: bool,
    /// How many payments of this order have failed.
    #[serde(default)]
    pub(crate) retry: i32,
}

/// The key of a payment. One that failed stays refused, so the next has another key.
pub(crate) fn key(order: &str, retry: i32) -> Key {
    if retry == 0 { Key::new(order) } else { Key::new(format!("{order}/{retry}")) }
}

impl Steps<Postgres> for Payments {
    /// Unique for the bank account, and never changed: the bank's ids are made from it and the key.
    const NAME: &'static str = "tea-shop-payments";
    /// How long the bank remembers an id, from its documentation.
    const ID_MEMORY: Duration = Duration::from_secs(24 * 3_600);
    type Request = Order;
    /// The bank's number of the charge or transfer. `None` if nobody noted it.
    type Effect = Option<String>;
    type Answer = String;

    /// One payment at a time, and none for a paid order, also under another key.
    async fn reserve(&self, tx: &mut Tx<'_, Postgres>, order: &Order) -> Outcome<()> {
        // The bank would take a negative payment for a refund.
        if order.cents <= 0 {
            return Err(Failure::refused("the amount must be more than 0"));
        }
        let open = sqlx::query_scalar(
            "INSERT INTO orders (id, refundable, state, retry) VALUES ($1, 0, 'pending', $2)
             ON CONFLICT (id) DO UPDATE SET state = 'pending', retry = excluded.retry
             WHERE orders.state IN ('declined', 'returned') AND orders.retry < excluded.retry
                 AND (SELECT COALESCE(SUM(cents), 0) FROM ledger WHERE order_id = $1) <= 0
             RETURNING has_goods",
        );
        let has_goods = open.bind(&order.id).bind(order.retry).fetch_optional(&mut **tx).await?;
        let take = sqlx::query("UPDATE items SET free = free - 1 WHERE name = $1 AND free > 0");
        match has_goods {
            None => Err(Failure::refused("the order is paid, or about to be")),
            Some(true) => Ok(()),
            Some(false) if take.bind(&order.item).execute(&mut **tx).await?.rows_affected() == 1 => Ok(()),
            Some(false) => Err(Failure::refused("sold out")),
        }
    }

    async fn act(&self, id: &StepId, order: &Order) -> Result<Option<String>, CallError> {
        let Order { id: name, cents, by_transfer, retry, .. } = order.clone();
        let work = Self::NAME.to_owned();
        self.0.book(id, &Movement { work, order: name, retry, cents, by_transfer, number: None }).await
    }

    async fn resolve(&self, id: &StepId, order: &Order) -> Result<Option<String>, CallError> {
        self.0.find(id, order.cents).await
    }

    async fn settle(
        &self,
        tx: &mut Tx<'_, Postgres>,
        order: &Order,
        number: &Option<String>,
    ) -> Outcome<String> {
        let paid = "UPDATE orders SET state = 'paid', refundable = refundable + $2 WHERE id = $1 RETURNING has_goods";
        let paid = sqlx::query_scalar(paid).bind(&order.id).bind(order.cents);
        let has_goods: bool = paid.fetch_one(&mut **tx).await?;
        note(tx, &order.id, order.cents, number).await?;
        if !has_goods {
            let parcel =
                Parcel { order: order.id.clone(), item: order.item.clone(), mail: order.mail.clone() };
            tx.request::<InSteps<Parcels>>(&Key::new(&order.id), &parcel).await?;
        }
        Ok(format!("paid {}", order.id))
    }

    async fn undo(&self, tx: &mut Tx<'_, Postgres>, order: &Order, _reason: &str) -> Outcome<()> {
        let decline =
            sqlx::query_scalar("UPDATE orders SET state = 'declined' WHERE id = $1 RETURNING has_goods");
        let has_goods: bool = decline.bind(&order.id).fetch_one(&mut **tx).await?;
        let put_back = sqlx::query("UPDATE items SET free = free + 1 WHERE name = $1 AND NOT $2");
        put_back.bind(&order.item).bind(has_goods).execute(&mut **tx).await?;
        Ok(())
    }
}

/// Writes money that came, or went if `cents` is negative, into the ledger.
pub(crate) async fn note(
    tx: &mut Tx<'_, Postgres>,
    order: &str,
    cents: i64,
    number: &Option<String>,
) -> Result<(), sqlx::Error> {
    let insert = sqlx::query("INSERT INTO ledger (order_id, cents, number) VALUES ($1, $2, $3)");
    insert.bind(order).bind(cents).bind(number).execute(&mut **tx).await.map(drop)
}
