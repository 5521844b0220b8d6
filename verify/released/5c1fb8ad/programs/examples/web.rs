//! A web service whose customers may click twice, or hang up and retry, even during a deployment.
//!
//! `cargo run -p leasehold-once --features axum --example web`

use std::net::SocketAddr;
use std::time::Duration;

use axum::http::request::Parts;
use axum::{Extension, Json, Router, extract::State, routing::post};
use leasehold_once::{DatabaseWork, IdempotencyKeyLayer, Key, Leases, Once, Outcome, RunError, Tx};
use serde::{Deserialize, Serialize};
use sqlx::Sqlite;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;

struct Orders;

#[derive(Serialize, Deserialize)]
struct Order {
    item: String,
}

impl DatabaseWork<Sqlite> for Orders {
    const NAME: &'static str = "orders";
    type Request = Order;
    type Answer = i64;

    async fn commit(&self, tx: &mut Tx<'_, Sqlite>, order: &Order) -> Outcome<i64> {
        let insert = sqlx::query("INSERT INTO orders (item) VALUES ($1)").bind(&order.item);
        Ok(insert.execute(&mut **tx).await?.last_insert_rowid())
    }
}

async fn order(
    State(once): State<Once<Sqlite, Orders>>,
    Extension(key): Extension<Key>,
    Json(order): Json<Order>,
) -> Result<Json<i64>, RunError> {
    once.run(key, order).await.map(Json)
}

/// The authenticated account. A real service gets it from its authentication.
fn account(_request: &Parts) -> Option<String> {
    Some("alice".to_owned())
}

/// Sends a request as a browser would. Returns the last line of the response, which is the order's number.
async fn send_order(shop: SocketAddr) -> std::io::Result<String> {
    let body = r#"{"item":"tea"}"#;
    let mut connection = TcpStream::connect(shop).await?;
    let request = format!(
        "POST /orders HTTP/1.1\r\nHost: shop\r\nConnection: close\r\nContent-Type: application/json\r\n\
         Idempotency-Key: \"cart-7\"\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    connection.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    connection.read_to_string(&mut answer).await?;
    Ok(answer.lines().last().unwrap_or_default().to_owned())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt::init();
    let pool = sqlx::sqlite::SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await?;
    sqlx::query("CREATE TABLE orders (number INTEGER PRIMARY KEY, item TEXT)").execute(&pool).await?;
    leasehold_once::create_tables(&pool).await?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    // In production, SIGTERM ends the service: see `tokio::signal`. Here, it ends after a customer has
    // ordered twice with the same key.
    let (is_open, closing) = oneshot::channel::<()>();
    let customer = tokio::spawn(async move {
        let numbers = (send_order(address).await, send_order(address).await);
        drop(is_open);
        numbers
    });
    let stop = async { drop(closing.await) };

    let once = Once::new(pool, Leases::database(), Orders);
    let shop = Router::new()
        .route("/orders", post(order))
        .layer(IdempotencyKeyLayer::new(account))
        .with_state(once.clone());
    axum::serve(listener, shop).with_graceful_shutdown(stop).await?;
    once.shutdown(Duration::from_secs(30)).await; // for those whose callers have hung up

    let (first, second) = customer.await?;
    assert_eq!((first?, second?), ("1".to_owned(), "1".to_owned()));
    println!("two requests, one order");
    Ok(())
}
