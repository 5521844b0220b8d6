//! An example shop to copy. Payments, refunds, a webhook, parcels and mails each take effect once, on any
//! number of instances.
//!
//! `DATABASE_URL=postgres://... shop serve PORT BANK WAREHOUSE MAIL` starts an instance, with the URLs of the
//! outside parties. `shop bank PORT SHOP`, `shop warehouse PORT` and `shop mail PORT` simulate these parties.
//! `BANK_SECRET` is what the bank signs its webhooks with.
//! README.md has a tour.
//!
//! `payments`, `refunds`, `parcels`, `mails`: one type of work each, with one outside party. `returns`: direct
//! debits that come back. `service`: the HTTP interface. `signature`: of webhooks. `bank` and `http`: calls to outside
//! parties. `partners`: simulates these parties.
//!
//! Refund through the shop, not on the bank's website. The shop ignores webhooks about refunds, because it would
//! otherwise count its own refunds twice.
//!
//! A direct debit can be reversed weeks later. The payment stays completed, so the return is a separate request,
//! with the bank's number as its key (returns.rs). The order can then be paid with the next key, and is not shipped
//! again.

mod bank;
mod http;
mod mails;
mod parcels;
mod partners;
mod payments;
mod refunds;
mod returns;
mod service;
mod signature;
#[cfg(test)]
mod tests;

use std::error::Error;

use axum::Router;
use sqlx::postgres::PgPoolOptions;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

use self::service::{Partners, Service};
use self::signature::Secret;

const USAGE: &str =
    "usage: shop serve PORT BANK WAREHOUSE MAIL | shop bank PORT SHOP | shop warehouse PORT | shop mail PORT";

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        ["serve", port, bank, warehouse, mail] => {
            let [bank, warehouse, mail] = [bank, warehouse, mail].map(str::to_owned);
            serve_shop(port, Partners { bank, bank_secret: bank_secret()?, warehouse, mail }).await
        }
        ["bank", port, shop] => serve(port, partners::bank::Bank::new(shop, bank_secret()?).app()).await,
        ["warehouse", port] => serve(port, partners::receivers::warehouse()).await,
        ["mail", port] => serve(port, partners::receivers::mail()).await,
        _ => Err(USAGE.into()),
    }
}

fn bank_secret() -> Result<Secret, Box<dyn Error>> {
    Ok(Secret::new(&std::env::var("BANK_SECRET")?)?)
}

async fn serve_shop(port: &str, partners: Partners) -> Result<(), Box<dyn Error>> {
    let pool = PgPoolOptions::new().max_connections(20).connect(&std::env::var("DATABASE_URL")?).await?;
    let shop = Service::start(&pool, partners).await?;
    serve(port, shop.routes()).await?;
    shop.shutdown().await; // for those whose callers have hung up
    Ok(())
}

/// Serves until SIGTERM. Port 0 selects any free port.
async fn serve(port: &str, app: Router) -> Result<(), Box<dyn Error>> {
    let mut end = signal(SignalKind::terminate())?;
    let end = async move {
        end.recv().await;
    };
    let listener = TcpListener::bind(("127.0.0.1", port.parse()?)).await?;
    println!("http://{}", listener.local_addr()?);
    Ok(axum::serve(listener, app).with_graceful_shutdown(end).await?)
}
