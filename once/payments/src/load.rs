//! `payments run`: many payments, with faults of every type.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_test_servers::{PostgresServer, Proxy};
use sqlx::Postgres;
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use crate::Error;
use crate::bank::Behaviour;
use crate::customers::{Customers, Habits};
use crate::faults::{FaultCounts, Mix, Targets};
use crate::processes::{Services, start_bank, start_redis};
use crate::service::Way;
use crate::service::ledger::Ledger as _;
use crate::totals::Totals;

/// The limit for resolving all requests after the last fault.
const RESOLVED_WITHIN: Duration = Duration::from_secs(60);
/// The last orders are placed without faults, to measure the time after the last one. This is a twentieth of
/// all orders, but no more than this many.
const PEACEFUL_MAX: u64 = 5_000;
const SERVICES: usize = 3;

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RunArgs {
    /// How many orders are paid
    #[arg(long, default_value_t = 10_000)]
    payments: u64,
    /// How the services protect them
    #[arg(long, default_value = "once")]
    pub(crate) way: Way,
    /// How many customers order at the same time
    #[arg(long, default_value_t = 64)]
    customers: usize,
    /// The time between two orders; 0: as fast as they are answered
    #[arg(long, default_value_t = 0)]
    every_ms: u64,
    /// How long a lease outlives a crash
    #[arg(long, default_value_t = 2_000)]
    ttl_ms: u64,
    /// Which faults there are
    #[arg(long, default_value = "all")]
    faults: Mix,
    /// The time between two faults
    #[arg(long, default_value_t = 700)]
    fault_every_ms: u64,
    /// Writes the summary into this file, too
    #[arg(long)]
    summary: Option<PathBuf>,
}

/// The results of a run.
pub(crate) struct Outcome {
    pub(crate) totals: Totals,
    paid_cents: u64,
    pub(crate) faults: FaultCounts,
    customers: Arc<Customers>,
    took: Duration,
    resolved_after: Duration,
    logs: TempDir,
}

pub(crate) async fn run(args: RunArgs) -> Result<bool, Error> {
    let outcome = play(&args).await?;
    let Outcome { totals, paid_cents, faults, customers, took, resolved_after, logs } = outcome;
    let owed_cents = customers.owe_cents(args.payments);
    let are_even = totals.are_even() && paid_cents == owed_cents;
    let number = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let summary = format!(
        "{} payments by {SERVICES} processes in {:.0} s ({:.0}/s), protected by {:?}\n\
         faults: {faults}\n\
         customers hung up {} times and were refused {} times; the bank was called {} times; events were delivered {} times\n\
         resolved {:.1} s after the last fault; {owed_cents} cents were owed and {paid_cents} paid\n\
         {}: {totals}\n",
        args.payments,
        took.as_secs_f64(),
        args.payments as f64 / took.as_secs_f64(),
        args.way,
        number(&customers.hang_ups),
        number(&customers.refusals),
        totals.bank.calls,
        totals.bank.deliveries,
        resolved_after.as_secs_f64(),
        if are_even { "even" } else { "NOT EVEN" },
    );
    print!("{summary}");
    if let Some(path) = &args.summary {
        std::fs::write(path, &summary)?;
    }
    if !are_even {
        eprintln!("logs of the services: {}", logs.keep().display());
    }
    Ok(are_even)
}

/// Places orders during faults until all of them are answered.
pub(crate) async fn play(args: &RunArgs) -> Result<Outcome, Error> {
    let logs = tempfile::Builder::new().prefix("leasehold-payments-").tempdir()?;
    let postgres = tokio::task::spawn_blocking(PostgresServer::start).await??;
    let redis = if args.way.needs_redis() { Some(start_redis().await?) } else { None };
    let address = Proxy::start(postgres.port())?;
    let bank = start_bank(logs.path())?;
    let bank_url = bank.url();
    let shared = Services {
        way: args.way,
        database: format!("postgres://leasehold@127.0.0.1:{}/postgres", address.port()),
        redis: redis.iter().flat_map(|redis| redis.urls()).collect(),
        bank: bank_url.clone(),
        ttl_ms: args.ttl_ms,
        held: 0,
        broken: None,
    };
    let pool = Postgres::open(&shared.database).await?;
    // A new release is being rolled out. Only the last service has it yet.
    let services = (0..SERVICES)
        .map(|number| shared.start_release(if number + 1 == SERVICES { 2 } else { 1 }, number, logs.path()))
        .collect::<Result<Vec<_>, _>>()?;
    let urls: Vec<String> = services.iter().map(|service| service.url()).collect();
    let targets = Targets {
        services: services.into_iter().map(|service| Arc::new(Mutex::new(service))).collect(),
        redis: redis.map(|redis| Arc::new(Mutex::new(redis))),
        postgres: Arc::new(Mutex::new(postgres)),
        address: Arc::new(address),
        bank: bank_url.clone(),
        ttl: Duration::from_millis(args.ttl_ms),
        every: Duration::from_millis(args.fault_every_ms),
        mix: args.faults,
    };
    if args.faults == Mix::Redis {
        targets.behave(Behaviour { silent_permille: 0, ..Behaviour::REAL }).await?;
    }

    let began = Instant::now();
    let customers = Arc::new(Customers::with_coupons());
    // Ten minutes for the faults, plus enough time for even a slow machine.
    let give_up = began + Duration::from_secs(600 + args.payments / 20);
    let habits = Habits {
        at_once: args.customers,
        every: Duration::from_millis(args.every_ms),
        patience: Duration::from_millis(700),
        give_up,
    };
    let ordering = tokio::spawn({
        let (customers, payments) = (Arc::clone(&customers), args.payments);
        async move { customers.order(payments, &urls, &habits).await }
    });
    let progress = tokio::spawn({
        let (customers, payments) = (Arc::clone(&customers), args.payments);
        async move {
            loop {
                sleep(Duration::from_secs(10)).await;
                let answered = customers.answered.load(Ordering::Relaxed);
                eprintln!("{:>4} s: {answered} of {payments} orders answered", began.elapsed().as_secs());
            }
        }
    });
    let enough = args.payments - (args.payments / 20).min(PEACEFUL_MAX);
    let faults = targets.inject_while(|| customers.answered.load(Ordering::Relaxed) < enough).await?;
    let last_fault = Instant::now();
    ordering.await?;
    let left = RESOLVED_WITHIN.saturating_sub(last_fault.elapsed());
    let totals = Totals::settle::<Postgres>(args.payments, args.way, &pool, &bank_url, left).await?;
    let resolved_after = last_fault.elapsed();
    let paid_cents =
        Postgres::count(&pool, "SELECT CAST(COALESCE(SUM(cents), 0) AS BIGINT) FROM ledger").await?;
    progress.abort();
    Ok(Outcome { totals, paid_cents, faults, customers, took: began.elapsed(), resolved_after, logs })
}
