//! `payments points`: a run for each point at which a process can end or stop, and for each rule broken on
//! purpose.

use std::path::Path;
use std::time::Duration;

use axum::http::StatusCode;
use leasehold_once::verification::POINTS;
use leasehold_test_servers::{PostgresServer, RedisServers};
use rustix::process::Signal;
use sqlx::Postgres;
use tokio::time::{Instant, sleep};

use crate::Error;
use crate::bank::{Behaviour, Statement};
use crate::http::Http;
use crate::processes::{Instance, Services, start_bank, start_redis};
use crate::service::ledger::Ledger as _;
use crate::service::{BrokenRule, Order, Way};
use crate::totals::Totals;

const TTL: Duration = Duration::from_secs(1);
const ANSWERED_WITHIN: Duration = Duration::from_secs(60);
/// The patience of a customer who never hangs up.
const PATIENT: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
pub(crate) struct PointsArgs {
    /// Runs only those whose description contains this
    #[arg(long, default_value = "")]
    only: String,
}

/// A bank that does not deduplicate, so only the service can prevent a second charge.
const TRUSTING: Behaviour = Behaviour {
    deduplicates: false,
    before_ms: [20, 20],
    after_ms: [0, 0],
    slow_permille: 0,
    silent_permille: 0,
    ..Behaviour::REAL
};

/// One order, and what happens during it.
#[derive(Clone, Debug)]
struct Case {
    way: Way,
    /// The point at which the first process ends or stops.
    halt: Option<String>,
    behaviour: Behaviour,
    /// How long the customer waits for an answer.
    patience: Duration,
    /// Whether a stopped process resumes as soon as the second one has charged. Otherwise, it resumes when
    /// the order is answered.
    wakes_early: bool,
}

impl Case {
    fn halted(way: Way, halt: String) -> Self {
        // Between the last check of the lease and the call, only the bank can prevent a second charge, by
        // deduplicating.
        let needs_bank = halt == "stop:acting" || way == Way::Fenced;
        let behaviour = Behaviour { deduplicates: needs_bank, ..TRUSTING };
        Self { way, halt: Some(halt), behaviour, patience: PATIENT, wakes_early: false }
    }

    fn describe(&self) -> String {
        format!("{:?}, {}", self.way, self.halt.as_deref().unwrap_or("nothing halts"))
    }
}

/// For each rule, a run that must fail if the rule is broken, and succeed otherwise.
fn mutations() -> [(BrokenRule, Case); 6] {
    let halted = Case::halted;
    let whole = |way, behaviour| Case { way, halt: None, behaviour, patience: PATIENT, wakes_early: false };
    [
        (BrokenRule::RestartAfterExpiry, halted(Way::Once, "kill:acted".into())),
        (BrokenRule::ActWithoutLease, halted(Way::Once, "stop:begun".into())),
        (
            BrokenRule::ReleaseOnHangUp,
            Case {
                patience: Duration::from_millis(700),
                ..whole(
                    Way::Once,
                    Behaviour { before_ms: [900, 900], tells_of_charges_under_way: false, ..TRUSTING },
                )
            },
        ),
        (
            BrokenRule::MarkBeforeConfirmation,
            whole(Way::Once, Behaviour { refuses_events_first: true, ..TRUSTING }),
        ),
        (BrokenRule::ReserveAgain, whole(Way::Steps, Behaviour { is_busy_first: true, ..TRUSTING })),
        (
            BrokenRule::FenceOnlyWhenWriting,
            Case {
                behaviour: Behaviour {
                    deduplicates: true,
                    before_ms: [0, 0],
                    after_ms: [900, 900],
                    ..TRUSTING
                },
                wakes_early: true,
                ..halted(Way::Fenced, "stop:read".into())
            },
        ),
    ]
}

pub(crate) async fn run(args: PointsArgs) -> Result<bool, Error> {
    let logs = tempfile::Builder::new().prefix("leasehold-points-").tempdir()?;
    let postgres = tokio::task::spawn_blocking(PostgresServer::start).await??;
    let redis = start_redis().await?;
    let fixture = Fixture { postgres, redis };
    let (mut runs, mut failures, mut found) = (0, 0, 0);

    let mut cases = Vec::new();
    for way in [Way::Once, Way::OnceDatabase, Way::InDatabase, Way::Steps] {
        let points = POINTS.iter().filter(|&&point| match way {
            Way::InDatabase => matches!(point, "written" | "completed" | "committed"),
            Way::OnceDatabase => !matches!(point, "leased" | "reserved" | "undone"),
            Way::Steps => !matches!(point, "leased" | "undone"),
            _ => !matches!(point, "reserved" | "undone"),
        });
        cases.extend(
            points.flat_map(|point| ["kill", "stop"].map(|how| Case::halted(way, format!("{how}:{point}")))),
        );
    }
    cases.extend(["kill:read", "stop:read"].map(|halt| Case::halted(Way::Fenced, halt.to_owned())));
    for case in cases.iter().filter(|case| case.describe().contains(&args.only)) {
        let totals = fixture.play(case, None, logs.path()).await?;
        runs += 1;
        failures += u32::from(!totals.are_even());
        println!(
            "{:<40} {} {totals}",
            case.describe(),
            if totals.are_even() { "even    " } else { "NOT EVEN" }
        );
    }

    let mutations = mutations();
    let chosen = mutations.iter().filter(|(rule, _)| format!("{rule:?}").contains(&args.only));
    let mut broken = 0;
    for (rule, case) in chosen {
        let kept = fixture.play(case, None, logs.path()).await?;
        let totals = fixture.play(case, Some(*rule), logs.path()).await?;
        broken += 1;
        found += u32::from(!totals.are_even());
        failures += u32::from(!kept.are_even()) + u32::from(totals.are_even());
        println!("{rule:?}\n    kept:   {kept}\n    broken: {totals}");
    }
    println!(
        "{runs} runs halted at one point each, {broken} rules broken and {found} of them found, {failures} failures"
    );
    if failures > 0 {
        eprintln!("logs of the services: {}", logs.keep().display());
    }
    Ok(failures == 0)
}

struct Fixture {
    postgres: PostgresServer,
    redis: RedisServers,
}

impl Fixture {
    /// Runs one order, with its own database and bank.
    async fn play(&self, case: &Case, broken: Option<BrokenRule>, logs: &Path) -> Result<Totals, Error> {
        let name = format!("run_{:016x}", rand::random::<u64>());
        let admin = Postgres::open(&self.postgres.url()).await?;
        sqlx::raw_sql(sqlx::AssertSqlSafe(format!("CREATE DATABASE {name}"))).execute(&admin).await?;
        admin.close().await;
        let database = self.postgres.url().replace("/postgres", &format!("/{name}"));
        let pool = Postgres::open(&database).await?;

        let http = Http::new();
        let bank = start_bank(logs)?;
        http.post(&format!("{}/behaviour", bank.url()), None, &case.behaviour, PATIENT).await?;
        let services = Services {
            way: case.way,
            database,
            redis: self.redis.urls().to_vec(),
            bank: bank.url(),
            ttl_ms: u64::try_from(TTL.as_millis())?,
            held: 0,
            broken,
        };
        let mut first = services.start(0, logs)?;
        if let Some(halt) = &case.halt {
            first.restart(Some(halt))?;
        }
        let second = services.start(1, logs)?;

        // All runs share the Redis servers, so their orders need different leases.
        let order = Order { id: name.clone(), cents: 100, coupon_cents: None };
        let pay = |service: &Instance, patience| {
            let (http, url, order) = (http.clone(), format!("{}/pay", service.url()), order.clone());
            async move {
                let answer = http.post(&url, Some(&order.id), &order, patience).await;
                matches!(answer, Ok((StatusCode::OK, _)))
            }
        };
        let first_patience = if case.halt.is_some() { TTL * 3 / 2 } else { case.patience };
        let mut is_answered = pay(&first, first_patience).await && case.halt.is_none();
        if let Some(halt) = &case.halt {
            let deadline = Instant::now() + ANSWERED_WITHIN;
            let (stops, process) = (halt.starts_with("stop"), &mut first.process);
            while !(if stops { process.is_paused()? } else { process.exit_status()?.is_some() }) {
                if Instant::now() >= deadline {
                    return Err(format!("{}: the process did not reach that point", case.describe()).into());
                }
                sleep(Duration::from_millis(10)).await;
            }
        }
        let statement = || async {
            Ok::<Statement, Error>(http.get(&format!("{}/statement", bank.url()), PATIENT).await?.1)
        };
        let deadline = Instant::now() + ANSWERED_WITHIN;
        while !is_answered && Instant::now() < deadline {
            let mut paying = tokio::spawn(pay(&second, case.patience));
            if case.wakes_early {
                while !paying.is_finished() && statement().await?.charges == 0 {
                    sleep(Duration::from_millis(5)).await;
                }
                first.wake()?;
            }
            is_answered = (&mut paying).await?;
            sleep(Duration::from_millis(100)).await;
        }
        // A stopped process resumes and continues where it was. It ends once it is done.
        if case.halt.as_ref().is_some_and(|halt| halt.starts_with("stop")) {
            first.wake()?;
            first.process.stop(Signal::TERM, ANSWERED_WITHIN)?;
        }
        let totals =
            Totals::settle::<Postgres>(1, case.way, &pool, &bank.url(), Duration::from_secs(30)).await?;
        pool.close().await;
        Ok(totals)
    }
}
