//! A service process, which takes orders over HTTP and pays them with one of several protections.
//!
//! `ledger`: the service's own tables, on either database. `once`, `steps`: the protections that the guide
//! recommends. `by_hand`: only a lock, or none. `halt`: ends or stops the process at a given point.

mod by_hand;
pub(crate) mod halt;
pub(crate) mod ledger;
mod once;
mod steps;

use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use bytes::Bytes;
use clap::ValueEnum;
use leasehold_once::verification::{Mutation, break_rule};
use leasehold_once::{
    Failure, HttpRelay, InSteps, Leases, Once, Outbox, OutboxSettings, Outcome, Resolved, Stored, Work,
};
use serde::{Deserialize, Serialize};
use sqlx::{Pool, Postgres, Sqlite};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::task::TaskTracker;

use self::by_hand::Lock;
use self::halt::Halt;
use self::ledger::Ledger;
use crate::Error;
use crate::bank::Charge;
use crate::http::Http;

/// How a service protects its payments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Way {
    /// `leasehold-once` with leases over three Redis servers.
    Once,
    /// `leasehold-once` with the database alone.
    OnceDatabase,
    /// `leasehold-once` for work inside the database: no bank, and no lease.
    InDatabase,
    /// `leasehold-once` in steps, with the database alone: goods are reserved first, and a parcel follows.
    Steps,
    /// A lease and `fence`, by hand.
    Fenced,
    /// A lease alone: nothing refuses a stale holder's write.
    Lease,
    /// `SET NX PX` on one Redis server.
    Naive,
    /// No lock.
    Unlocked,
}

impl Way {
    /// Whether a payment includes a charge at the bank.
    pub(crate) fn has_bank(self) -> bool {
        self != Self::InDatabase
    }

    /// Whether the protection needs Redis servers.
    pub(crate) fn needs_redis(self) -> bool {
        !matches!(self, Self::OnceDatabase | Self::InDatabase | Self::Steps | Self::Unlocked)
    }
}

/// A rule that is broken on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum BrokenRule {
    RestartAfterExpiry,
    ActWithoutLease,
    ReleaseOnHangUp,
    MarkBeforeConfirmation,
    ReserveAgain,
    /// Of the way `fenced`.
    FenceOnlyWhenWriting,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ServiceArgs {
    #[arg(long)]
    pub(crate) port: u16,
    #[arg(long)]
    pub(crate) way: Way,
    #[arg(long)]
    pub(crate) database: String,
    #[arg(long, value_delimiter = ',')]
    pub(crate) redis: Vec<String>,
    #[arg(long)]
    pub(crate) bank: String,
    #[arg(long, default_value_t = 2_000)]
    pub(crate) ttl_ms: u64,
    /// Leases that the service holds all the time, beside those of payments.
    #[arg(long, default_value_t = 0)]
    pub(crate) held: u32,
    #[arg(long)]
    pub(crate) broken: Option<BrokenRule>,
    /// The release of the service: 1 or 2.
    #[arg(long, default_value_t = 2)]
    pub(crate) release: u8,
    /// Where the process ends or stops, once.
    #[arg(long)]
    pub(crate) halt: Option<Halt>,
}

/// An order in the second release of the service.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) id: String,
    pub(crate) cents: u32,
    /// The discount of a coupon.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) coupon_cents: Option<u32>,
}

impl Order {
    pub(crate) fn price(&self) -> u32 {
        self.cents - self.coupon_cents.unwrap_or_default().min(self.cents)
    }
}

/// An order in the first release, which ignores coupons.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct FirstOrder {
    id: String,
    cents: u32,
}

/// An order of either release.
trait Purchase: Stored {
    fn order(&self) -> Order;
}

impl Purchase for Order {
    fn order(&self) -> Order {
        self.clone()
    }
}

impl Purchase for FirstOrder {
    fn order(&self) -> Order {
        Order { id: self.id.clone(), cents: self.cents, coupon_cents: None }
    }
}

/// The service's client for the bank.
#[derive(Clone, Debug)]
struct Bank {
    http: Http,
    url: String,
}

/// Usually longer than the bank takes.
const BANK_TIMEOUT: Duration = Duration::from_millis(1_500);

/// How long a terminated process may take to finish its payments.
const DRAIN: Duration = Duration::from_secs(5);

impl Bank {
    async fn call(&self, id: &str, order: &Order) -> Result<(StatusCode, Bytes), Error> {
        let charge = Charge { id: id.to_owned(), order: order.id.clone(), cents: order.price() };
        self.http.post(&format!("{}/charges", self.url), None, &charge, BANK_TIMEOUT).await
    }

    async fn charge(&self, id: &str, order: &Order) -> Outcome<String> {
        let (status, body) = self.call(id, order).await?;
        if status != StatusCode::OK {
            return Err(format!("the bank answered {status}").into());
        }
        Ok(serde_json::from_slice(&body)?)
    }

    async fn find(&self, id: &str) -> Outcome<Resolved<String>> {
        let url = format!("{}/charges/{id}", self.url);
        let (status, receipt) = self.http.get::<Option<String>>(&url, BANK_TIMEOUT).await?;
        match (status, receipt) {
            (StatusCode::OK, Some(receipt)) => Ok(Resolved::Done(receipt)),
            (StatusCode::NOT_FOUND, None) => Ok(Resolved::NotDone),
            (StatusCode::ACCEPTED, None) => Ok(Resolved::Unknown),
            (status, _) => Err(Failure::from(format!("the bank answered {status}"))),
        }
    }
}

pub(crate) async fn run(args: ServiceArgs) -> Result<(), Error> {
    match args.broken {
        Some(BrokenRule::RestartAfterExpiry) => break_rule(Mutation::RestartAfterExpiry),
        Some(BrokenRule::ActWithoutLease) => break_rule(Mutation::ActWithoutLease),
        Some(BrokenRule::ReleaseOnHangUp) => break_rule(Mutation::ReleaseOnHangUp),
        Some(BrokenRule::MarkBeforeConfirmation) => break_rule(Mutation::MarkBeforeConfirmation),
        Some(BrokenRule::ReserveAgain) => break_rule(Mutation::ReserveAgain),
        Some(BrokenRule::FenceOnlyWhenWriting) | None => {}
    }
    halt::prepare(args.halt.clone());
    if args.database.starts_with("sqlite:") {
        serve::<Sqlite>(args).await
    } else {
        serve::<Postgres>(args).await
    }
}

async fn serve<D: Ledger>(args: ServiceArgs) -> Result<(), Error>
where
    once::Payments<Order>: Work<D, Request = Order, Answer = String>,
    once::Payments<FirstOrder>: Work<D, Request = FirstOrder, Answer = String>,
    InSteps<steps::Sales>: Work<D, Request = Order, Answer = String>,
{
    let pool = D::open(&args.database).await?;
    let bank = Bank { http: Http::new(), url: args.bank.clone() };
    let ttl = Duration::from_millis(args.ttl_ms);
    let leases = match args.way {
        Way::Once | Way::Fenced | Way::Lease => Leases::Redis(locks(&args.redis, ttl).await?),
        Way::OnceDatabase | Way::InDatabase | Way::Steps | Way::Naive | Way::Unlocked => {
            Leases::Database { ttl }
        }
    };
    tokio::spawn(relay(&pool, leases.clone(), &args)?);
    if let Leases::Redis(locks) = &leases {
        for number in 0..args.held {
            tokio::spawn(locks.elect(format!("held:{number}")).run(|_| std::future::pending::<()>()));
        }
    }
    let listener = TcpListener::bind(("127.0.0.1", args.port)).await?;
    match (args.way, leases) {
        (Way::Fenced | Way::Lease | Way::Naive | Way::Unlocked, leases) => {
            let lock = match (args.way, leases, args.redis.first()) {
                (Way::Fenced, Leases::Redis(locks), _) => Lock::Fenced(locks),
                (Way::Lease, Leases::Redis(locks), _) => Lock::Lease(locks),
                (Way::Naive, _, Some(server)) => Lock::SetNx(by_hand::connect(server).await?, ttl),
                _ => Lock::None,
            };
            let registers_first = args.broken != Some(BrokenRule::FenceOnlyWhenWriting);
            let tasks = TaskTracker::new();
            let service = by_hand::Service { pool, bank, lock, registers_first, tasks: tasks.clone() };
            serve_until_terminated(by_hand::app(service), listener).await?;
            tasks.close();
            tokio::time::timeout(DRAIN, tasks.wait()).await.unwrap_or_default();
        }
        (Way::InDatabase, leases) => serve_once(once::app(pool, leases, once::Notes), listener).await?,
        (Way::Steps, leases) => {
            let parcels = steps::parcels(&pool, &leases);
            serve_once(once::app(pool, leases, InSteps(steps::Sales { bank })), listener).await?;
            parcels.shutdown(DRAIN).await;
        }
        (_, leases) if args.release == 1 => {
            serve_once(once::app(pool, leases, once::Payments::<FirstOrder>::new(bank)), listener).await?;
        }
        (_, leases) => {
            serve_once(once::app(pool, leases, once::Payments::<Order>::new(bank)), listener).await?;
        }
    }
    Ok(())
}

async fn serve_once<D: Ledger, W: Work<D>>(
    (once, app): (Once<D, W>, Router),
    listener: TcpListener,
) -> Result<(), Error> {
    serve_until_terminated(app, listener).await?;
    // Other processes complete the rest.
    once.shutdown(DRAIN).await;
    Ok(())
}

async fn serve_until_terminated(app: Router, listener: TcpListener) -> Result<(), Error> {
    let mut terminated = signal(SignalKind::terminate())?;
    tokio::select! {
        served = axum::serve(listener, app) => served?,
        _ = terminated.recv() => {}
    }
    Ok(())
}

async fn locks(redis: &[String], ttl: Duration) -> Result<leasehold::Client, Error> {
    let builder = leasehold::Client::builder().endpoints(redis.iter().cloned()).ttl(ttl);
    // Two servers may be in quarantine when this process starts, so wait until they vote.
    for _ in 0..60 {
        if let Ok(client) = builder.clone().connect_timeout(Duration::from_secs(1)).connect().await {
            return Ok(client);
        }
    }
    Ok(builder.connect().await?)
}

fn relay<D: Ledger>(
    pool: &Pool<D>,
    leases: Leases,
    args: &ServiceArgs,
) -> Result<impl Future<Output = ()> + Send + use<D>, Error> {
    let relay = HttpRelay::new(format!("{}/events", args.bank).parse()?, "payments");
    let mut settings = OutboxSettings::default();
    settings.back_off_max = Duration::from_secs(2);
    settings.deliver_timeout = Duration::from_secs(2);
    Ok(Outbox::new(&args.database, pool.clone(), leases, relay).settings(settings).run())
}
