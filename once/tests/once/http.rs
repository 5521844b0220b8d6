//! The `Idempotency-Key` header, from the request to the stored answer.

use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::State;
use axum::http::{Request, StatusCode, header};
use axum::response::IntoResponse as _;
use axum::{Extension, Json, Router, routing::post};
use leasehold_once::admin::Admin;
use leasehold_once::{IdempotencyKeyLayer, Key, Leases, Once, RunError};
use serde_json::Value;
use sqlx::Sqlite;
use tower::ServiceExt as _;

use crate::databases::sqlite;
use crate::payments::{Bank, Mood, Order, Payments, written};

type Service = Once<Sqlite, Payments>;

async fn pay(
    State(once): State<Service>,
    Extension(key): Extension<Key>,
    Json(order): Json<Order>,
) -> Result<Json<String>, RunError> {
    once.run(key, order).await.map(Json)
}

fn app(once: Service) -> Router {
    let caller = |parts: &http::request::Parts| parts.extensions.get::<&str>().map(ToString::to_string);
    Router::new().route("/pay", post(pay)).layer(IdempotencyKeyLayer::new(caller)).with_state(once)
}

/// The status, whether there is a `Retry-After` header, and the body.
async fn send(
    app: &Router,
    caller: Option<&'static str>,
    key: Option<&str>,
    cents: u32,
) -> (StatusCode, bool, Value) {
    let mut request = Request::post("/pay").header(header::CONTENT_TYPE, "application/json");
    if let Some(key) = key {
        request = request.header("Idempotency-Key", key);
    }
    if let Some(caller) = caller {
        request = request.extension(caller);
    }
    let body = Body::from(format!(r#"{{"id":"7","cents":{cents}}}"#));
    let response = app.clone().oneshot(request.body(body).unwrap()).await.unwrap();
    let (status, retries) = (response.status(), response.headers().contains_key(header::RETRY_AFTER));
    let asks_who = response.headers().contains_key(header::WWW_AUTHENTICATE);
    assert_eq!(asks_who, status == StatusCode::UNAUTHORIZED);
    let body = to_bytes(response.into_body(), 10_000).await.unwrap();
    (status, retries, serde_json::from_slice(&body).unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_record_answers_as_the_draft_demands() {
    let (_kept, pool) = sqlite().await;
    let bank = Bank::slow();
    let app = app(Once::new(pool.clone(), Leases::database(), Payments::at(&bank)));
    let (alice, key) = (Some("alice"), Some("\"k1\""));

    assert_eq!(send(&app, alice, None, 100).await.0, StatusCode::BAD_REQUEST);
    assert_eq!(send(&app, alice, Some("k1"), 100).await.0, StatusCode::BAD_REQUEST);
    assert_eq!(send(&app, None, key, 100).await.0, StatusCode::UNAUTHORIZED);

    let first = tokio::spawn({
        let app = app.clone();
        async move { send(&app, alice, key, 100).await }
    });
    bank.arrived.acquire().await.unwrap().forget();
    let (status, retries, problem) = send(&app, alice, key, 100).await;
    assert_eq!((status, retries), (StatusCode::CONFLICT, true));
    assert_eq!(problem["title"], "A request is outstanding for this Idempotency-Key");

    bank.may_answer.add_permits(10);
    assert_eq!(first.await.unwrap(), (StatusCode::OK, false, "7 paid".into()));
    assert_eq!(send(&app, alice, key, 100).await, (StatusCode::OK, false, "7 paid".into()));
    assert_eq!(send(&app, alice, key, 200).await.0, StatusCode::UNPROCESSABLE_ENTITY);
    assert_eq!(bank.charged(), (1, 1));

    // The same key from another caller is another request.
    assert_eq!(send(&app, Some("bob"), key, 200).await.0, StatusCode::OK);
    bank.turn(Mood::Refuses);
    let (status, _, problem) = send(&app, alice, Some("\"k2\""), 100).await;
    assert_eq!((status, &problem["detail"]), (StatusCode::BAD_REQUEST, &"no such account".into()));
    assert_eq!(written::<Sqlite>(&pool).await, (2, 2));
}

/// After an error status, a queue would deliver the request again.
#[tokio::test]
async fn a_request_whose_answer_has_expired_is_confirmed() {
    let (_kept, pool) = sqlite().await;
    let bank = Bank::new(Mood::Charges);
    let app = app(Once::new(pool.clone(), Leases::database(), Payments::at(&bank)));
    let (alice, key) = (Some("alice"), Some("\"k1\""));
    send(&app, alice, key, 100).await;
    Admin::new(pool).keep("payments", Duration::ZERO).await.unwrap();
    let (status, retries, body) = send(&app, alice, key, 100).await;
    assert_eq!(
        (status, retries, &body["title"]),
        (StatusCode::OK, false, &"The request took effect earlier".into())
    );
    assert_eq!(send(&app, alice, key, 200).await.0, StatusCode::UNPROCESSABLE_ENTITY);
    assert_eq!(bank.charged(), (1, 1));
}

/// With a 503, that header makes a sender pause all its requests.
#[test]
fn a_request_whose_own_work_failed_asks_for_no_pause() {
    let response =
        RunError::RolledBack { key: Key::new("7"), problem: "no such item".to_owned() }.into_response();
    assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert!(!response.headers().contains_key(header::RETRY_AFTER));
}
