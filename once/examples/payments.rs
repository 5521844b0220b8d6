//! A payment that happens once, however often it is requested, and its tests, which need no server. This is the
//! example in the crate's README.
//!
//! `cargo run -p leasehold-once --example payments`

use std::error::Error;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use leasehold_once::admin::Admin;
use leasehold_once::{CallError, Failure, InSteps, Key, Leases, Once, Outcome, RunError, StepId, Steps, Tx};
use serde::{Deserialize, Serialize};
use sqlx::{Pool, Sqlite, sqlite::SqlitePoolOptions};

struct Payments {
    bank: Arc<Bank>,
}

impl Steps<Sqlite> for Payments {
    /// Unique for the bank account, and never changed: the bank's ids are made from it and the key.
    const NAME: &'static str = "tea-shop-payments";
    /// How long the bank remembers an id, from its documentation.
    const ID_MEMORY: Duration = Duration::from_secs(24 * 3_600);
    type Request = Order;
    type Effect = Charge;
    type Answer = Charge;

    /// An order that is paid stays paid, also under another key.
    async fn reserve(&self, tx: &mut Tx<'_, Sqlite>, order: &Order) -> Outcome<()> {
        if order.cents <= 0 {
            return Err(Failure::refused("the amount must be more than 0"));
        }
        let sum = sqlx::query_scalar("SELECT COALESCE(SUM(cents), 0) FROM ledger WHERE order_id = $1");
        let paid: i64 = sum.bind(&order.id).fetch_one(&mut **tx).await?;
        if paid > 0 { Err(Failure::refused("the order is paid")) } else { Ok(()) }
    }

    /// Calls the bank, with the same id on every attempt. An error means: nobody knows whether it charged.
    async fn act(&self, id: &StepId, order: &Order) -> Result<Charge, CallError> {
        let charge = self.bank.charge(id.as_str(), order.cents).await?;
        charge.ok_or_else(|| CallError::refused("the card was declined"))?.of(order)
    }

    /// After a crash or a lost answer: did the bank take the money?
    async fn resolve(&self, id: &StepId, order: &Order) -> Result<Charge, CallError> {
        let charge = self.bank.find(id.as_str()).await?;
        charge.ok_or_else(|| CallError::not_done("the bank has no such charge"))?.of(order)
    }

    /// Your rows, the event and the stored answer are one transaction.
    async fn settle(&self, tx: &mut Tx<'_, Sqlite>, order: &Order, charge: &Charge) -> Outcome<Charge> {
        let insert = sqlx::query("INSERT INTO ledger (order_id, cents) VALUES ($1, $2)");
        insert.bind(&order.id).bind(order.cents).execute(&mut **tx).await?;
        tx.event("payments", &order.id, charge).await?;
        Ok(charge.clone())
    }
}

impl Charge {
    /// A charge of another amount belongs to another order, which has the same name and key by mistake.
    fn of(self, order: &Order) -> Result<Self, CallError> {
        if self.cents == order.cents {
            Ok(self)
        } else {
            Err("the bank has another charge with this id".into())
        }
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct Order {
    id: String,
    cents: i64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Charge {
    number: usize,
    cents: i64,
}

/// A bank that deduplicates by id, until it forgets the id.
#[derive(Default)]
struct Bank {
    /// With their ids. It forgets an id by making it empty.
    charges: Mutex<Vec<(String, Charge)>>,
    /// Whether it answers 500, also after it has charged.
    is_broken: AtomicBool,
}

impl Bank {
    fn charges(&self) -> MutexGuard<'_, Vec<(String, Charge)>> {
        self.charges.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns `None` if the card was declined.
    async fn charge(&self, id: &str, cents: i64) -> Result<Option<Charge>, std::io::Error> {
        const LIMIT_CENTS: i64 = 100_000;
        if cents <= LIMIT_CENTS {
            let mut charges = self.charges();
            if !charges.iter().any(|(known, _)| known == id) {
                let number = charges.len() + 1;
                charges.push((id.to_owned(), Charge { number, cents }));
            }
        }
        self.find(id).await
    }

    async fn find(&self, id: &str) -> Result<Option<Charge>, std::io::Error> {
        if self.is_broken.load(Ordering::Relaxed) {
            return Err(std::io::Error::other("the bank answered 500"));
        }
        let charges = self.charges();
        Ok(charges.iter().find(|(known, _)| known == id).map(|(_, charge)| charge.clone()))
    }
}

async fn database() -> Result<Pool<Sqlite>, sqlx::Error> {
    let pool = SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await?;
    leasehold_once::create_tables(&pool).await?;
    sqlx::query("CREATE TABLE ledger (order_id TEXT, cents BIGINT)").execute(&pool).await?;
    Ok(pool)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt::init();
    two_clicks_are_one_payment().await?;
    a_bank_that_forgets_charges_once().await?;
    another_shop_pays_nothing_here().await?;
    println!("three tests, no server");
    Ok(())
}

async fn two_clicks_are_one_payment() -> Result<(), Box<dyn Error>> {
    let (pool, bank) = (database().await?, Arc::<Bank>::default());
    let order = Order { id: "2026-A7".to_owned(), cents: 990 };
    let again = order.clone();

    leasehold_once::create_tables(&pool).await?; // when the service starts
    let once = Once::new(pool.clone(), Leases::database(), InSteps(Payments { bank }));
    let charge = once.run(Key::new(&order.id), order).await?; // goes on if this caller hangs up

    assert_eq!(once.run(Key::new(&again.id), again.clone()).await?, charge);
    // A month later, the answer has expired, and the customer pays again from an old mail.
    Admin::new(pool).keep(Payments::NAME, Duration::ZERO).await?;
    let repeated = once.run(Key::new(&again.id), again.clone()).await;
    assert!(matches!(repeated, Err(RunError::AnswerExpired { .. })));
    let refused = once.run(Key::new("2026-A7/1"), again).await;
    assert!(matches!(refused, Err(RunError::Refused { reason, .. }) if reason == "the order is paid"));
    let negative = once.run(Key::new("2026-A8"), Order { id: "2026-A8".to_owned(), cents: -300 }).await;
    assert!(matches!(negative, Err(RunError::Refused { .. })));
    Ok(())
}

async fn a_bank_that_forgets_charges_once() -> Result<(), Box<dyn Error>> {
    let (pool, bank, key) = (database().await?, Arc::<Bank>::default(), Key::new("2026-A7"));
    let order = Order { id: "2026-A7".to_owned(), cents: 990 };
    let once = Once::new(pool.clone(), Leases::database(), InSteps(Payments { bank: Arc::clone(&bank) }));

    bank.is_broken.store(true, Ordering::Relaxed);
    let unknown = once.run(key.clone(), order.clone()).await;
    assert!(matches!(unknown, Err(RunError::Unresolved { .. })));

    // A day later, the bank works again, and knows the id no longer.
    let later = "UPDATE leasehold_once SET created_at_ms = created_at_ms - 86400000, due_at_ms = 0";
    sqlx::query(later).execute(&pool).await?;
    bank.charges().iter_mut().for_each(|(id, _)| id.clear());
    bank.is_broken.store(false, Ordering::Relaxed);
    once.reconcile().await?;
    assert_eq!(bank.charges().len(), 1);

    // A person finds the charge in the bank's list.
    let found = Charge { number: 1, cents: 990 };
    once.settle(&key, found.clone()).await?;
    assert_eq!(once.run(key, order).await?, found);
    Ok(())
}

async fn another_shop_pays_nothing_here() -> Result<(), Box<dyn Error>> {
    let bank = Arc::<Bank>::default();
    for (cents, is_paid) in [(500, true), (90_000, false)] {
        let payments = InSteps(Payments { bank: Arc::clone(&bank) });
        let shop = Once::new(database().await?, Leases::database(), payments);
        let order = Order { id: "2026-A7".to_owned(), cents };
        assert_eq!(shop.run(Key::new("2026-A7"), order).await.is_ok(), is_paid);
    }
    Ok(())
}
