//! `payments alerts`: causes the alerts of `deploy/prometheus` on real servers. `LeaseholdLateEffect` is missing: it
//! takes a person who refuses a payment. `LeaseholdPaymentsPending` and `LeaseholdUnverifiedEffect` take hours or days.
//!
//! A real Prometheus scrapes one service for each fault. Each service has its own servers, bank and
//! customers, and all faults start at the same time. Each must fire its alert within a minute, and no other.
//! A rolling restart must not wake anybody.
//!
//! `scene`: a service and its possible faults. `prometheus`: the Prometheus process, and its firing alerts.

mod prometheus;
mod scene;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use tokio::time::{Instant, interval, sleep};

use self::prometheus::{Alert, Prometheus};
use self::scene::{Scene, ServiceFault};
use crate::Error;

/// The limit for an alert to fire.
const WITHIN: Duration = Duration::from_secs(60);
/// How long to watch for unexpected alerts after the last expected one.
const SETTLE: Duration = Duration::from_secs(15);
/// Three scrapes, because Prometheus must know every series before the faults start.
const CALM: Duration = Duration::from_secs(16);

/// Each fault, with the alert that it must fire.
const TRIALS: [(Option<&str>, ServiceFault); 11] = [
    (Some("LeaseholdNoQuorum"), ServiceFault::KillTwo),
    (Some("LeaseholdLeasesLost"), ServiceFault::StopPastTtl),
    (Some("LeaseholdGrantsFail"), ServiceFault::FillTwo),
    (Some("LeaseholdPaymentsUnresolved"), ServiceFault::SilenceBank),
    (Some("LeaseholdRenewalsLate"), ServiceFault::StopOften),
    (Some("LeaseholdLeasesDegraded"), ServiceFault::HangTwoOften),
    (Some("LeaseholdEndpointLost"), ServiceFault::KillOne),
    (Some("LeaseholdEndpointQuarantined"), ServiceFault::EmptyOne),
    (Some("LeaseholdGrantsSlow"), ServiceFault::SlowTwo),
    (Some("LeaseholdEventsLate"), ServiceFault::RefuseEvents),
    (None, ServiceFault::RollingRestart),
];

#[derive(Debug, clap::Args)]
pub(crate) struct AlertsArgs {
    /// Only these alerts
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// The folder where the table is written as well
    #[arg(long)]
    out: Option<PathBuf>,
    /// Keep everything running after the table is printed: Prometheus' pages show the same figures
    #[arg(long)]
    stay: bool,
}

/// When a fault fired its alert. `None` if it has not.
fn time_of(seen: &BTreeMap<Alert, Duration>, alert: Option<&str>, fault: ServiceFault) -> Option<Duration> {
    let is_it =
        |(fired, _): &(&Alert, &Duration)| fired.job == fault.name() && Some(fired.name.as_str()) == alert;
    seen.iter().filter(is_it).map(|(_, after)| *after).min()
}

pub(crate) async fn run(args: AlertsArgs) -> Result<bool, Error> {
    let is_wanted = |alert: &Option<&str>| {
        args.only.is_empty() || alert.is_some_and(|alert| args.only.iter().any(|only| only == alert))
    };
    let trials: Vec<_> = TRIALS.into_iter().filter(|(alert, _)| is_wanted(alert)).collect();
    if trials.is_empty() {
        return Err(format!("no such alert: {}", args.only.join(", ")).into());
    }
    let logs = tempfile::Builder::new().prefix("leasehold-alerts-").tempdir()?;
    let mut scenes = try_join_all(trials.iter().map(|(_, fault)| Scene::start(*fault, logs.path()))).await?;
    let targets: Vec<_> = scenes.iter().map(|scene| (scene.name(), scene.metrics_port())).collect();
    let prometheus = Prometheus::start(&targets, logs.path()).await?;
    eprintln!("{} services, {}", scenes.len(), prometheus.url());
    sleep(CALM).await;
    let empty = prometheus::empty_panels(&prometheus).await?;
    if !empty.is_empty() {
        return Err(format!("these queries of the dashboard return nothing: {empty:#?}").into());
    }
    let early = prometheus.firing().await?;
    if !early.is_empty() {
        return Err(format!("alerts fire before anything has happened: {early:?}").into());
    }

    let began = Instant::now();
    let end = began + WITHIN;
    let is_injected = Cell::new(false);
    let inject = async {
        let outcomes = join_all(scenes.iter_mut().map(|scene| scene.inject(end))).await;
        is_injected.set(true);
        outcomes
    };
    let watch = async {
        let mut seen: BTreeMap<Alert, Duration> = BTreeMap::new();
        let mut tick = interval(Duration::from_millis(500));
        loop {
            tick.tick().await;
            for alert in prometheus.firing().await? {
                seen.entry(alert).or_insert_with(|| began.elapsed());
            }
            let fired = trials.iter().map(|(alert, fault)| time_of(&seen, *alert, *fault));
            let all_since = fired.collect::<Option<Vec<_>>>().and_then(|fired| fired.into_iter().max());
            let is_settled = all_since.is_some_and(|after| began.elapsed() > after + SETTLE);
            if Instant::now() >= end || is_settled && is_injected.get() {
                return Ok::<_, Error>(seen);
            }
        }
    };
    let (injected, seen) = tokio::join!(inject, watch);
    let seen = seen?;
    for (outcome, (_, fault)) in injected.into_iter().zip(&trials) {
        outcome.map_err(|error| format!("{fault:?}: {error}"))?;
    }

    let mut table = format!("{:<30} {:<70} {:>8}   others\n", "alert", "fault", "seconds");
    let mut is_right = true;
    for (expected, fault) in trials {
        let of_scene = seen.iter().filter(|(alert, _)| alert.job == fault.name());
        // If no alert is expected, those that only create a ticket are allowed.
        let others: BTreeSet<&str> = of_scene
            .filter(|(alert, _)| Some(alert.name.as_str()) != expected)
            .filter(|(alert, _)| expected.is_some() || alert.is_page)
            .map(|(alert, _)| alert.name.as_str())
            .collect();
        let fired = time_of(&seen, expected, fault);
        is_right &= others.is_empty() && fired.is_some() == expected.is_some();
        let seconds = match (expected, fired) {
            (Some(_), Some(after)) => after.as_secs().to_string(),
            (Some(_), None) => "NEVER".to_owned(),
            (None, _) => "-".to_owned(),
        };
        let others = if others.is_empty() {
            "none".to_owned()
        } else {
            others.into_iter().collect::<Vec<_>>().join(", ")
        };
        let expected = expected.unwrap_or("none that wakes somebody");
        writeln!(table, "{expected:<30} {:<70} {seconds:>8}   {others}", fault.description())?;
    }
    print!("{table}");
    if let Some(out) = &args.out {
        std::fs::create_dir_all(out)?;
        std::fs::write(out.join("alerts.txt"), &table)?;
    }
    if args.stay {
        eprintln!("{} until ctrl-C", prometheus.url());
        tokio::signal::ctrl_c().await?;
    }
    Ok(is_right)
}
