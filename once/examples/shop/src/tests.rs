//! What a shop lives through with its bank: it forgets, repeats, answers late, and takes money back.
#![allow(clippy::unwrap_used, reason = "a helper that fails is a test that fails")]

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use leasehold_once::{CallError, RunError};
use leasehold_test_servers::{PostgresServer, Tool};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use sqlx::PgPool;
use tokio::net::TcpListener;

use crate::http::Http;
use crate::partners::bank::Bank;
use crate::service::{Partners, Service, bank_has_news, pay, refund};
use crate::signature::{self, Secret};

/// A shop with one item, and its bank.
struct World {
    shop: Service,
    bank: Arc<Bank>,
    pool: PgPool,
    _server: Arc<PostgresServer>,
}

fn secret() -> Secret {
    Secret::new("of the bank").unwrap()
}

async fn world(name: &'static str) -> Option<World> {
    Tool::Postgres.or_skip()?;
    let server = tokio::task::spawn_blocking(PostgresServer::shared).await.unwrap().unwrap();
    let admin = PgPool::connect(&server.url()).await.unwrap();
    sqlx::raw_sql(sqlx::AssertSqlSafe(format!("CREATE DATABASE {name}"))).execute(&admin).await.unwrap();
    let pool = PgPool::connect(&server.url().replace("/postgres", &format!("/{name}"))).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    // It also gets its own webhooks, and what is for the warehouse and the mail server, and answers 404.
    let bank = Bank::new(&url, secret());
    tokio::spawn(axum::serve(listener, Arc::clone(&bank).app()).into_future());
    let partners = |bank: &str| {
        let [bank, warehouse, mail] = [bank, &url, &url].map(str::to_owned);
        Partners { bank, bank_secret: secret(), warehouse, mail }
    };
    let shop = Service::start(&pool, partners(&url)).await.unwrap();
    let fake = Service::start(&pool, partners("http://fake")).await.unwrap_err();
    assert!(fake.to_string().contains("belongs to the bank account"), "{fake}");
    sqlx::query("INSERT INTO items VALUES ('tea', 1)").execute(&pool).await.unwrap();
    Some(World { shop, bank, pool, _server: server })
}

/// Reads an object that has some fields of its own.
fn read<T: DeserializeOwned>(mut usual: Value, own: &Value) -> T {
    usual.as_object_mut().unwrap().extend(own.as_object().unwrap().clone());
    serde_json::from_value(usual).unwrap()
}

impl World {
    async fn pay(&self, own: Value) -> Result<String, RunError> {
        let order = json!({ "id": "A7", "item": "tea", "cents": 990, "mail": "a@b.example" });
        pay(State(self.shop.clone()), Json(read(order, &own))).await.map(|Json(paid)| paid)
    }

    /// Pays as a customer should if the shop's own reconciler may be working on the order.
    async fn insist(&self, own: Value) -> Result<String, RunError> {
        for _ in 0..20 {
            match self.pay(own.clone()).await {
                Err(RunError::InProgress { retry_after, .. }) => tokio::time::sleep(retry_after).await,
                answer => return answer,
            }
        }
        panic!("the order stays in progress")
    }

    async fn refund(&self, order: &str) -> Result<String, RunError> {
        let whole = json!({ "id": order, "order": order, "cents": 990, "mail": "a@b.example" });
        refund(State(self.shop.clone()), Json(read(whole, &json!({})))).await.map(|Json(refunded)| refunded)
    }

    /// Sends a webhook. Returns whether the bank need not repeat it.
    async fn hears(&self, what: &str, own: Value) -> bool {
        let usual =
            json!({ "work": "tea-shop-payments", "order": "A7", "cents": 990, "number": "m0", "what": what });
        let news = read::<Value>(usual, &own).to_string();
        let signature = secret().sign(news.as_bytes()).parse().unwrap();
        let headers = HeaderMap::from_iter([(signature::HEADER.parse().unwrap(), signature)]);
        bank_has_news(State(self.shop.clone()), headers, news.into()).await.is_success()
    }

    async fn late_effects(&self) -> u64 {
        self.shop.payments.status().await.unwrap().counts.late_effects
    }

    async fn sql(&self, change: &'static str) {
        sqlx::query(change).execute(&self.pool).await.unwrap();
    }

    /// What is in the ledger, on the shelf, and with the warehouse.
    async fn counts(&self) -> (i64, i64, i64) {
        let counts =
            "SELECT (SELECT CAST(SUM(cents) AS BIGINT) FROM ledger), (SELECT SUM(free)::BIGINT FROM items),
                      (SELECT COUNT(*) FROM leasehold_once WHERE work = 'tea-shop-parcels')";
        sqlx::query_as(counts).fetch_one(&self.pool).await.unwrap()
    }
}

#[tokio::test]
async fn a_charge_that_the_bank_has_forgotten_is_left_to_a_person() {
    let Some(world) = world("forgets").await else { return };
    world.bank.is_broken.store(true, Ordering::Relaxed);
    let unknown = world.pay(json!({})).await;
    assert!(matches!(unknown, Err(RunError::Unresolved { .. })), "{unknown:?}");
    world.sql("UPDATE leasehold_once SET created_at_ms = created_at_ms - 86400000, due_at_ms = 0").await;
    world.bank.forgotten.store(1, Ordering::Relaxed);
    world.bank.is_broken.store(false, Ordering::Relaxed);
    let unknown = world.insist(json!({})).await.unwrap_err();
    assert!(unknown.to_string().contains("older than"), "{unknown}");
    assert_eq!(world.bank.done().len(), 1);
}

#[tokio::test]
async fn a_second_transfer_is_reported_and_a_paid_order_stays_paid() {
    let Some(world) = world("twice").await else { return };
    world.pay(json!({})).await.unwrap();
    // An earlier version of the shop noted no number.
    for effect in ["UPDATE leasehold_once SET effect = 'null'", "UPDATE leasehold_once SET effect = '\"m0\"'"]
    {
        world.sql(effect).await;
        assert!(world.hears("paid", json!({})).await);
        assert_eq!(world.late_effects().await, 0);
    }
    assert!(world.hears("paid", json!({ "number": "m9" })).await);
    assert_eq!(world.late_effects().await, 1);

    // A month later, the customer pays again from an old mail.
    world.sql("UPDATE leasehold_once SET expires_at_ms = 1 WHERE state = 'COMPLETED'").await;
    world.sql("DELETE FROM leasehold_once WHERE expires_at_ms = 1").await;
    let again = world.pay(json!({})).await;
    assert!(matches!(again, Err(RunError::AnswerExpired { .. })), "{again:?}");
    // The ledger still knows the order if somebody removes its key.
    world.sql("DELETE FROM leasehold_once").await;
    for retry in 0..2 {
        let refused = world.pay(json!({ "retry": retry })).await;
        assert!(matches!(refused, Err(RunError::Refused { .. })), "{refused:?}");
    }
    assert_eq!(world.bank.done().len(), 1);
}

#[tokio::test]
async fn a_debit_that_comes_back_can_be_paid_again_and_is_sent_once() {
    let Some(world) = world("returned").await else { return };
    world.pay(json!({})).await.unwrap();
    // In two parts, and each is reported twice.
    for (number, cents) in [("r1", 400), ("r1", 400), ("r2", 590), ("r2", 590)] {
        assert!(world.pay(json!({ "retry": 1 })).await.is_err(), "a part is still paid");
        assert!(world.hears("returned", json!({ "number": number, "cents": cents })).await);
    }
    // The bank repeats a report whose answer has expired.
    world.sql("UPDATE leasehold_once SET expires_at_ms = 1 WHERE work = 'tea-shop-returns'").await;
    world.sql("DELETE FROM leasehold_once WHERE expires_at_ms = 1").await;
    assert!(world.hears("returned", json!({ "number": "r1", "cents": 400 })).await);
    assert_eq!(world.counts().await, (0, 0, 1));
    world.pay(json!({ "retry": 2 })).await.unwrap();
    // The bank closes an earlier payment that was given up.
    assert!(world.hears("expired", json!({ "retry": 1 })).await);
    assert_eq!(world.counts().await, (990, 0, 1));
}

#[tokio::test]
async fn only_the_end_of_a_payment_refuses_it_and_the_bank_repeats_what_may_help() {
    let Some(world) = world("webhooks").await else { return };
    let pending = world.pay(json!({ "by_transfer": true })).await;
    assert!(matches!(pending, Err(RunError::Pending { .. })), "{pending:?}");
    for what in ["declined", "paid", "expired"] {
        assert!(world.hears(what, json!({})).await);
    }
    assert_eq!(world.pay(json!({ "by_transfer": true })).await.unwrap(), "paid A7");

    assert!(world.hears("paid", json!({ "work": "books", "order": { "id": 7 } })).await);
    // The webhook overtakes the order, or a restore has lost it: the bank says it again.
    world.sql("UPDATE items SET free = 1").await;
    assert!(!world.hears("paid", json!({ "order": "A8" })).await);
    world.pay(json!({ "id": "A8", "by_transfer": true })).await.unwrap_err();
    assert!(world.hears("paid", json!({ "order": "A8" })).await);
    assert_eq!(world.pay(json!({ "id": "A8", "by_transfer": true })).await.unwrap(), "paid A8");
}

#[tokio::test]
async fn a_refund_waits_for_its_payment_without_an_alert() {
    let Some(world) = world("refunds").await else { return };
    world.sql("UPDATE items SET free = 2").await;
    for order in ["paid", "expired"] {
        world.pay(json!({ "id": order, "by_transfer": true })).await.unwrap_err();
        let waits = world.refund(order).await;
        assert!(matches!(waits, Err(RunError::NotDone { .. })), "{waits:?}");
    }
    world.bank.is_broken.store(true, Ordering::Relaxed); // so that only its webhooks decide
    world.sql("UPDATE leasehold_once SET created_at_ms = created_at_ms - 172800000").await; // two days
    for order in ["paid", "expired"] {
        assert!(matches!(world.refund(order).await, Err(RunError::NotDone { .. })));
        assert_eq!(world.shop.refunds.status().await.unwrap().unresolved, 0);
        assert!(world.hears(order, json!({ "order": order })).await);
    }
    world.bank.is_broken.store(false, Ordering::Relaxed);
    assert_eq!(world.refund("paid").await.unwrap(), "refunded 990 cents");
    // The bank reports the shop's own refund, with what it knows of the payment.
    assert!(world.hears("refunded", json!({ "order": "paid", "number": "m2" })).await);
    for order in ["expired", "unknown"] {
        assert!(matches!(world.refund(order).await, Err(RunError::Refused { .. })));
    }
    assert_eq!(world.counts().await, (0, 1, 1));
    // The expired payment is late, and a person must look.
    assert!(world.hears("paid", json!({ "order": "expired" })).await);
    assert_eq!(world.late_effects().await, 1);
}

#[tokio::test]
async fn an_amount_of_zero_or_less_is_refused_and_moves_no_money() {
    let Some(world) = world("amounts").await else { return };
    world.sql("UPDATE items SET free = 2").await;
    world.pay(json!({})).await.unwrap();
    for cents in [-300, 0, i64::MIN] {
        let id = format!("{cents} cents");
        let back = json!({ "id": id, "order": "A7", "cents": cents, "mail": "a@b.example" });
        let refunded = refund(State(world.shop.clone()), Json(read(back, &json!({})))).await;
        assert!(matches!(refunded, Err(RunError::Refused { .. })), "{cents}: {refunded:?}");
        let paid = world.pay(json!({ "id": id, "cents": cents })).await;
        assert!(matches!(paid, Err(RunError::Refused { .. })), "{cents}: {paid:?}");
    }
    assert_eq!(world.bank.done(), [("A7".to_owned(), 990)]);
    assert_eq!(world.counts().await, (990, 1, 1));
    assert_eq!(world.refund("A7").await.unwrap(), "refunded 990 cents");
}

#[tokio::test]
async fn a_question_without_an_answer_says_nothing_about_the_call() {
    let busy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let urls = [&busy, &closed].map(|listener| format!("http://{}", listener.local_addr().unwrap()));
    drop(closed);
    let answer = axum::routing::any(async || StatusCode::TOO_MANY_REQUESTS);
    tokio::spawn(axum::serve(busy, axum::Router::new().fallback(answer)).into_future());
    for url in urls {
        let (called, asked) = (Http::default().post(&url, &()).await, Http::default().get(&url).await);
        assert!(matches!(called, Err(CallError::NotDone { .. })), "{called:?}");
        assert!(matches!(asked, Err(CallError::Unknown(_))), "{asked:?}");
    }
}
