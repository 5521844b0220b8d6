//! A realistic bank. It is slow, sometimes charges without answering, and deduplicates only by id.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use rand::RngExt as _;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Error;

#[derive(Debug, clap::Args)]
pub(crate) struct BankArgs {
    #[arg(long)]
    port: u16,
}

/// How the bank behaves. This can be changed at any time.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Behaviour {
    /// Whether a second charge with the same id returns the first one.
    pub(crate) deduplicates: bool,
    /// Whether a charge in progress is reported as such. Otherwise, it is unknown until it completes.
    pub(crate) tells_of_charges_under_way: bool,
    /// Whether the first call with each id has no effect, and gets the status 429.
    pub(crate) is_busy_first: bool,
    /// How long a charge takes. Both times are ranges.
    pub(crate) before_ms: [u64; 2],
    /// How long the answer takes after the charge.
    pub(crate) after_ms: [u64; 2],
    /// How many of a thousand charges take a second longer, and how many get no answer in time.
    pub(crate) slow_permille: u32,
    pub(crate) silent_permille: u32,
    /// Whether the first delivery of each event fails.
    pub(crate) refuses_events_first: bool,
    /// Whether all deliveries fail.
    pub(crate) refuses_events: bool,
}

impl Behaviour {
    /// The behaviour that a service must be prepared for.
    pub(crate) const REAL: Self = Self {
        deduplicates: true,
        tells_of_charges_under_way: true,
        is_busy_first: false,
        before_ms: [5, 60],
        after_ms: [0, 20],
        slow_permille: 50,
        silent_permille: 20,
        refuses_events_first: false,
        refuses_events: false,
    };
}

/// A requested charge.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Charge {
    pub(crate) id: String,
    pub(crate) order: String,
    pub(crate) cents: u32,
}

/// The figures of the bank and of the receiver of events.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Statement {
    /// The number of charges, and of charged orders.
    pub(crate) charges: u64,
    pub(crate) orders: u64,
    /// The number of charge requests, including unanswered ones.
    pub(crate) calls: u64,
    /// The number of events, and of deliveries.
    pub(crate) events: u64,
    pub(crate) deliveries: u64,
}

#[derive(Debug, Default)]
struct Books {
    behaviour: Behaviour,
    /// The receipt for each id. `None` while the charge is in progress.
    ids: HashMap<String, Option<String>>,
    charges: Vec<Charge>,
    calls: u64,
    /// The ids whose first call got the status 429.
    put_off: HashSet<String>,
    refused_events: HashSet<String>,
    events: HashSet<String>,
    deliveries: u64,
}

type Bank = Arc<Mutex<Books>>;

fn books(bank: &Bank) -> MutexGuard<'_, Books> {
    bank.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) async fn run(args: BankArgs) -> Result<(), Error> {
    let bank = Bank::new(Mutex::new(Books { behaviour: Behaviour::REAL, ..Books::default() }));
    let app = Router::new()
        .route("/charges", post(charge).get(charges))
        .route("/charges/{id}", get(find))
        .route("/events", post(event))
        .route("/behaviour", post(behave))
        .route("/statement", get(statement))
        .with_state(bank);
    let listener = tokio::net::TcpListener::bind(("127.0.0.1", args.port)).await?;
    Ok(axum::serve(listener, app).await?)
}

/// The charge runs in its own task, so it continues if the caller hangs up.
async fn charge(State(bank): State<Bank>, Json(charge): Json<Charge>) -> Result<Json<String>, StatusCode> {
    let behaviour = {
        let mut books = books(&bank);
        books.calls += 1;
        let behaviour = books.behaviour;
        if behaviour.is_busy_first && books.put_off.insert(charge.id.clone()) {
            return Err(StatusCode::TOO_MANY_REQUESTS);
        }
        if behaviour.deduplicates {
            match books.ids.get(&charge.id) {
                Some(Some(receipt)) => return Ok(Json(receipt.clone())),
                Some(None) => return Err(StatusCode::CONFLICT),
                None => {}
            }
        }
        books.ids.entry(charge.id.clone()).or_insert(None);
        behaviour
    };
    let charging = tokio::spawn(async move {
        let millis = |[from, to]: [u64; 2]| Duration::from_millis(rand::rng().random_range(from..=to));
        let luck = rand::rng().random_range(0..1_000);
        let is_slow = luck < behaviour.slow_permille;
        let delay = if is_slow { Duration::from_secs(1) } else { Duration::ZERO };
        tokio::time::sleep(delay + millis(behaviour.before_ms)).await;
        let receipt = {
            let mut books = books(&bank);
            let receipt = format!("ch_{}", books.charges.len());
            books.ids.insert(charge.id.clone(), Some(receipt.clone()));
            books.charges.push(charge);
            receipt
        };
        let is_silent = !is_slow && luck < behaviour.slow_permille + behaviour.silent_permille;
        let silence = if is_silent { Duration::from_secs(60) } else { Duration::ZERO };
        tokio::time::sleep(silence + millis(behaviour.after_ms)).await;
        receipt
    });
    charging.await.map(Json).map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)
}

async fn find(State(bank): State<Bank>, Path(id): Path<String>) -> (StatusCode, Json<Option<String>>) {
    let books = books(&bank);
    match books.ids.get(&id) {
        Some(Some(receipt)) => (StatusCode::OK, Json(Some(receipt.clone()))),
        Some(None) if books.behaviour.tells_of_charges_under_way => (StatusCode::ACCEPTED, Json(None)),
        _ => (StatusCode::NOT_FOUND, Json(None)),
    }
}

async fn event(State(bank): State<Bank>, Json(event): Json<Value>) -> StatusCode {
    let id = event["id"].to_string();
    let mut books = books(&bank);
    let is_first = books.behaviour.refuses_events_first && books.refused_events.insert(id.clone());
    if is_first || books.behaviour.refuses_events {
        return StatusCode::SERVICE_UNAVAILABLE;
    }
    books.deliveries += 1;
    books.events.insert(id);
    StatusCode::NO_CONTENT
}

async fn behave(State(bank): State<Bank>, Json(behaviour): Json<Behaviour>) {
    books(&bank).behaviour = behaviour;
}

async fn charges(State(bank): State<Bank>) -> Json<Vec<Charge>> {
    Json(books(&bank).charges.clone())
}

async fn statement(State(bank): State<Bank>) -> Json<Statement> {
    let books = books(&bank);
    let orders: HashSet<&str> = books.charges.iter().map(|charge| charge.order.as_str()).collect();
    Json(Statement {
        charges: books.charges.len() as u64,
        orders: orders.len() as u64,
        calls: books.calls,
        events: books.events.len() as u64,
        deliveries: books.deliveries,
    })
}
