//! The load and the faults of each act.

use std::time::Duration;

use loadgen_engine::aim::{self, QUICK_RESTART};
use loadgen_engine::locks::LEASEHOLD;
use loadgen_engine::plan::Plan;
use loadgen_engine::scenario::{Profile, Scenario, find};
use loadgen_engine::servers::{Backend, Servers};
use loadgen_record::{CALM_ACT, Error, LOST_SERVER_ACT, PATCH_NIGHT_ACT, WAITER_ACT};

use super::DemoArgs;
use crate::commands::options::{LoadArgs, ServerArgs};
use crate::commands::series::long_enough;

/// The built-in load of the acts with faults. Its leases outlast a restart.
const PAYMENTS: &str = r#"load = { rate = 100, keys = 400, hold = "1s", ttl = "2s" }"#;
/// The same for a slow restart.
const LONG_PAYMENTS: &str = r#"load = { rate = 30, keys = 900, hold = "6s", ttl = "8s", wait = "8s" }"#;
/// The built-in load without faults. Its rate gives a p99 in two seconds, and a busy laptop still keeps up with its hot name.
const BUSY_NAME: &str = r#"load = { rate = 600, skew = "hot:13%", hold = "4ms", ttl = "2s", wait = "3s" }"#;
/// The time from a crash until a container, PostgreSQL or a member of etcd grants again.
const SLOW_RESTART: Duration = Duration::from_secs(4);
/// The scenario's last server is back after 10 s, if no restart takes any time.
const PATCH_NIGHT: Duration = Duration::from_secs(11);
/// The limits of a run without faults, unless the user sets its length.
const CALM_MIN: Duration = Duration::from_secs(2);
const CALM_MAX: Duration = Duration::from_secs(15);
/// Enough for the first use of each connection. There are many runs.
const WARM_UP: Duration = Duration::from_millis(300);

/// The plan of each act, in the order of [`Act::ALL`](super::Act::ALL).
pub(super) fn of(args: &DemoArgs) -> Result<[Plan; 5], Error> {
    let is_quick = args.lock.backend == Backend::Redis && !Servers::are_plain_ones_containers();
    let is_own = LoadArgs { duration: None, ..args.load.clone() } != LoadArgs::default();
    let (faulty, mut calm) = if is_own {
        // A trace is read only once, because it may come from a pipe.
        let own = plan(args, args.load.scenario(&args.watch)?)?;
        (own.clone(), own)
    } else {
        let built_in = |text| plan(args, Scenario::parse("demo", "the demo's load", text)?);
        (built_in(if is_quick { PAYMENTS } else { LONG_PAYMENTS })?, built_in(BUSY_NAME)?)
    };
    if args.load.duration.is_none() {
        let enough = long_enough(CALM_MIN, calm.load.rate_per_s).min(CALM_MAX);
        calm.load.duration = match calm.load.profile {
            Profile::Stages(_) if calm.trace.is_some() => enough.min(calm.load.duration),
            // The user has chosen when the rate changes.
            Profile::Stages(_) => calm.load.duration,
            _ => enough.max(calm.load.profile.end().unwrap_or_default()),
        };
    }
    let restart = if is_quick { QUICK_RESTART } else { SLOW_RESTART };
    let mut patch_night =
        Plan { faults: find(PATCH_NIGHT_ACT)?.faults, repeats_trace: true, ..faulty.clone() };
    patch_night.load.duration = PATCH_NIGHT + Duration::from_secs((restart * 3).as_secs());
    let plans = [
        (LOST_SERVER_ACT, aim::crash(&faulty, restart)?),
        ("gc-pause", aim::paused_holders(&faulty)?),
        (PATCH_NIGHT_ACT, patch_night),
        (WAITER_ACT, aim::paused_waiter(&faulty)),
        (CALM_ACT, calm),
    ];
    Ok(plans.map(|(name, plan)| Plan { scenario: name.to_owned(), ..plan }))
}

/// A scenario's load without its faults.
fn plan(args: &DemoArgs, mut scenario: Scenario) -> Result<Plan, Error> {
    if !std::mem::take(&mut scenario.faults).is_empty() {
        log!("the demo has its own faults, and takes only the load of {}", scenario.name);
    }
    (scenario.load.warm_up, scenario.load.cool_down) = (scenario.load.warm_up.min(WARM_UP), Duration::ZERO);
    // An adapter needs more open files than leasehold, and a run without a lock needs none.
    let checked = if args.lock.program.is_some() { args.lock } else { LEASEHOLD };
    let plan = args.load.plan_of(scenario, &ServerArgs::default(), checked, args.seed)?;
    if plan.load.nodes < 2 {
        return Err("the demo needs --nodes 2 or more: one node pauses, and another takes its lease".into());
    }
    Ok(Plan { lock: LEASEHOLD, ..plan })
}
