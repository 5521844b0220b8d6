//! `payments demo`: compares a naive lock with `leasehold-once`, under the same orders, customers and pauses.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use sqlx::Sqlite;
use tokio::time::{Instant, sleep};

use crate::Error;
use crate::bank::Charge;
use crate::customers::{Customers, Habits};
use crate::http::Http;
use crate::processes::{Services, start_bank, start_redis};
use crate::service::Way;
use crate::service::ledger::Ledger as _;
use crate::totals::Totals;

const SERVICES: usize = 3;
const TTL: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(1_500);
const PAUSES: u32 = 20;
/// The time from the end of a pause to the start of the next one.
const BETWEEN_PAUSES: Duration = Duration::from_millis(300);

#[derive(Debug, clap::Args)]
pub(crate) struct DemoArgs {
    /// How many orders are placed with each
    #[arg(long, default_value_t = 2_000)]
    orders: u64,
    /// Where the ledgers are kept
    #[arg(long, default_value = "results")]
    out: PathBuf,
}

/// The results of one protection.
struct Outcome {
    ledger: PathBuf,
    totals: Totals,
    /// How many orders were charged more than once.
    paid_twice: u64,
    /// What the extra charges cost the customers.
    lost_cents: u64,
}

pub(crate) async fn run(args: DemoArgs) -> Result<bool, Error> {
    fs::create_dir_all(&args.out)?;
    println!(
        "{} orders, {SERVICES} processes, leases of {TTL:?}. A process is stopped for {PAUSE:?} again and again, as a long\n\
         garbage collection or a busy machine would stop it. The bank is slow at times; customers hang up and try again.\n\
         The naive service charges anew whenever it gets the lock and finds nothing paid. leasehold-once asks the bank first.\n",
        args.orders
    );
    let naive = play(Way::Naive, &args).await?;
    let once = play(Way::Once, &args).await?;
    let dollars = |cents: u64| format!("{}.{:02}", cents / 100, cents % 100);
    println!("\n                    orders   pauses   paid twice   cost to customers");
    for (name, outcome) in [("SET NX PX", &naive), ("leasehold-once", &once)] {
        println!(
            "{name:<18} {:>7} {:>8} {:>12} {:>19}",
            outcome.totals.orders,
            PAUSES,
            outcome.paid_twice,
            dollars(outcome.lost_cents)
        );
    }
    println!("\nThe ledgers and the bank's statements are kept. To see who paid twice:");
    for outcome in [&naive, &once] {
        println!(
            "  sqlite3 -box {} \"SELECT order_id, COUNT(*) AS charges, SUM(cents) / 100.0 AS paid FROM bank GROUP BY order_id \
             HAVING COUNT(*) > 1\"",
            outcome.ledger.display()
        );
    }
    println!(
        "\nWith the naive lock {} orders were paid twice, which cost {}. With leasehold-once {} were, which cost {}.",
        naive.paid_twice,
        dollars(naive.lost_cents),
        once.paid_twice,
        dollars(once.lost_cents)
    );
    if !once.totals.are_even() {
        eprintln!("leasehold-once: NOT EVEN: {}", once.totals);
    }
    Ok(once.totals.are_even())
}

async fn play(way: Way, args: &DemoArgs) -> Result<Outcome, Error> {
    let name = if way == Way::Naive { "naive" } else { "once" };
    let ledger = args.out.join(format!("demo-{name}.db"));
    for suffix in ["", "-wal", "-shm"] {
        remove(Path::new(&format!("{}{suffix}", ledger.display())))?;
    }
    let logs = tempfile::Builder::new().prefix("leasehold-demo-").tempdir()?;
    let redis = start_redis().await?;
    let bank = start_bank(logs.path())?;
    let database = format!("sqlite:{}", ledger.display());
    let pool = Sqlite::open(&database).await?;
    let shared = Services {
        way,
        database,
        redis: redis.urls().to_vec(),
        bank: bank.url(),
        ttl_ms: u64::try_from(TTL.as_millis())?,
        held: 0,
        broken: None,
    };
    let services =
        (0..SERVICES).map(|number| shared.start(number, logs.path())).collect::<Result<Vec<_>, _>>()?;
    let urls: Vec<String> = services.iter().map(|service| service.url()).collect();

    let customers = Arc::new(Customers::default());
    let give_up = Instant::now() + Duration::from_secs(90);
    // Spread the orders over the whole time of the pauses, however fast the machine is.
    let every = (PAUSE + BETWEEN_PAUSES) * PAUSES / u32::try_from(args.orders)?.max(1);
    let habits = Habits { at_once: 24, every, patience: Duration::from_millis(700), give_up };
    let ordering = tokio::spawn({
        let (customers, orders) = (Arc::clone(&customers), args.orders);
        async move { customers.order(orders, &urls, &habits).await }
    });
    for (number, service) in (1..=PAUSES).zip(services.iter().cycle()) {
        service.process.pause()?;
        sleep(PAUSE).await;
        service.process.resume()?;
        let answered = customers.answered.load(Ordering::Relaxed);
        eprint!("\r{name}: {answered} of {} orders answered, {number} pauses ", args.orders);
        sleep(BETWEEN_PAUSES).await;
    }
    eprintln!();
    ordering.await?;
    let totals =
        Totals::settle::<Sqlite>(args.orders, way, &pool, &bank.url(), Duration::from_secs(20)).await?;
    drop(services);

    let (_, charges): (_, Vec<Charge>) =
        Http::new().get(&format!("{}/charges", bank.url()), Duration::from_secs(10)).await?;
    let mut tx = pool.begin().await?;
    sqlx::query("CREATE TABLE bank (order_id TEXT, cents BIGINT, charge_id TEXT)").execute(&mut *tx).await?;
    for Charge { id, order, cents } in &charges {
        sqlx::query("INSERT INTO bank VALUES ($1, $2, $3)")
            .bind(order)
            .bind(i64::from(*cents))
            .bind(id)
            .execute(&mut *tx)
            .await?;
    }
    tx.commit().await?;
    let paid_twice = "SELECT COUNT(*) FROM (SELECT 1 FROM bank GROUP BY order_id HAVING COUNT(*) > 1)";
    let paid_twice = Sqlite::count(&pool, paid_twice).await?;
    // All charges of an order have the same amount.
    let lost_cents = "SELECT COALESCE(SUM(lost), 0) FROM (SELECT SUM(cents) - MIN(cents) AS lost FROM bank GROUP BY order_id)";
    let lost_cents = Sqlite::count(&pool, lost_cents).await?;
    pool.close().await;
    Ok(Outcome { ledger, totals, paid_twice, lost_cents })
}

fn remove(path: &Path) -> Result<(), Error> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}
