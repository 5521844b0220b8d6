//! Payments at a bank in this process. The bank can be slow, fail after charging, or not know the outcome.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_once::{Failure, OnceDb, Outcome, Resolved, StepId, Tx, Work};
use serde::{Deserialize, Serialize};
use sqlx::Pool;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) id: String,
    pub(crate) cents: u32,
}

pub(crate) fn order(id: &str, cents: u32) -> Order {
    Order { id: id.to_owned(), cents }
}

/// How the bank handles the next calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mood {
    Charges,
    /// Charges, but answers with an error.
    ChargesAndFails,
    /// Fails without charging.
    Fails,
    /// Refuses permanently.
    Refuses,
    /// Fails, and does not know the outcome either.
    Speechless,
}

#[derive(Debug)]
pub(crate) struct Bank {
    /// How often each id was charged. 0 while a call is in progress.
    charges: Mutex<HashMap<String, u32>>,
    /// The bank's own runtime. Calls continue there if their caller crashes.
    runtime: Handle,
    /// Each call of `charge` adds a permit to `arrived`, and then takes one of these.
    pub(crate) may_answer: Semaphore,
    pub(crate) arrived: Semaphore,
    mood: Mutex<Mood>,
}

impl Bank {
    pub(crate) fn new(mood: Mood) -> Arc<Self> {
        Arc::new(Self {
            charges: Mutex::default(),
            runtime: Handle::current(),
            may_answer: Semaphore::new(Semaphore::MAX_PERMITS),
            arrived: Semaphore::new(0),
            mood: Mutex::new(mood),
        })
    }

    /// A bank that only answers when the test allows it.
    pub(crate) fn slow() -> Arc<Self> {
        let bank = Self::new(Mood::Charges);
        bank.may_answer.forget_permits(Semaphore::MAX_PERMITS);
        bank
    }

    pub(crate) fn turn(&self, mood: Mood) {
        *self.mood.lock().unwrap() = mood;
    }

    async fn charge(&self, id: String) -> Outcome<String> {
        self.charges.lock().unwrap().entry(id.clone()).or_default();
        self.arrived.add_permits(1);
        self.may_answer.acquire().await?.forget();
        let mood = *self.mood.lock().unwrap();
        match mood {
            Mood::Charges | Mood::ChargesAndFails => {
                // This bank does not deduplicate, so two calls are charged twice.
                *self.charges.lock().unwrap().entry(id.clone()).or_default() += 1;
            }
            Mood::Fails | Mood::Speechless | Mood::Refuses => {
                self.charges.lock().unwrap().remove(&id);
            }
        }
        match mood {
            Mood::Charges => Ok(format!("ch_{id}")),
            Mood::Refuses => Err(Failure::refused("no such account")),
            _ => Err("the connection was reset".into()),
        }
    }

    /// The number of charges, and of charged ids.
    pub(crate) fn charged(&self) -> (u32, usize) {
        let charges = self.charges.lock().unwrap();
        (charges.values().sum(), charges.len())
    }
}

pub(crate) struct Payments {
    pub(crate) bank: Arc<Bank>,
}

impl Payments {
    pub(crate) fn at(bank: &Arc<Bank>) -> Self {
        Self { bank: Arc::clone(bank) }
    }

    async fn charge(&self, id: &StepId) -> Outcome<String> {
        let (bank, id) = (Arc::clone(&self.bank), id.to_string());
        self.bank.runtime.spawn(async move { bank.charge(id).await }).await?
    }

    fn find(&self, id: &StepId) -> Outcome<Resolved<String>> {
        if *self.bank.mood.lock().unwrap() == Mood::Speechless {
            return Ok(Resolved::Unknown);
        }
        let charges = self.bank.charges.lock().unwrap();
        Ok(match charges.get(id.as_str()) {
            None => Resolved::NotDone,
            Some(0) => Resolved::Unknown,
            Some(_) => Resolved::Done(format!("ch_{id}")),
        })
    }
}

macro_rules! payments {
    ($database:ty) => {
        impl Work<$database> for Payments {
            const NAME: &'static str = "payments";
            const ID_MEMORY: Duration = Duration::from_secs(24 * 3_600);
            type Request = Order;
            type Effect = String;
            type Answer = String;

            async fn act(&self, id: &StepId, _: &Order) -> Outcome<String> {
                self.charge(id).await
            }

            async fn resolve(&self, id: &StepId, _: &Order) -> Outcome<Resolved<String>> {
                self.find(id)
            }

            async fn commit(
                &self,
                tx: &mut Tx<'_, $database>,
                order: &Order,
                charge: &String,
            ) -> Outcome<String> {
                sqlx::query("INSERT INTO ledger (order_id, charge) VALUES ($1, $2)")
                    .bind(&order.id)
                    .bind(charge)
                    .execute(&mut **tx)
                    .await?;
                tx.event("payments", &order.id, order).await?;
                Ok(format!("{} paid", order.id))
            }
        }
    };
}

payments!(sqlx::Sqlite);
payments!(sqlx::Postgres);

/// The numbers of ledger rows and of events. They are equal if everything is correct.
pub(crate) async fn written<D: OnceDb>(pool: &Pool<D>) -> (i64, i64)
where
    for<'c> &'c Pool<D>: sqlx::Executor<'c, Database = D>,
    for<'r> i64: sqlx::Decode<'r, D> + sqlx::Type<D>,
    usize: sqlx::ColumnIndex<D::Row>,
    D::Arguments: sqlx::IntoArguments<D>,
{
    let count =
        |sql: &'static str| async move { sqlx::query_scalar::<D, i64>(sql).fetch_one(pool).await.unwrap() };
    (count("SELECT COUNT(*) FROM ledger").await, count("SELECT COUNT(*) FROM leasehold_outbox").await)
}
