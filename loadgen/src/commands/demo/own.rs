//! The acts for a user's own load: the same requests with a lost server, with paused holders, and calm.

use std::time::Duration;

use leasehold::internal::durations::exactly;
use loadgen_engine::locks::LEASEHOLD;
use loadgen_engine::plan::Plan;
use loadgen_engine::scenario::{Profile, Scenario, find};
use loadgen_engine::servers::Servers;
use loadgen_record::text::{counted, percent, whole};
use loadgen_record::{CALM_ACT, Error, Run, beyond_any_lock};

use super::acts::{
    BUSY_NAME, DOUBLE, GRANTED, LOST_SERVER, PAUSES, Script, THE_LOCKS, booked_twice, booked_twice_cell,
    doubles, doubt, found_in_crashes, found_in_waits,
};
use super::{DURATION, DemoArgs, Runs};
use crate::commands::options::ServerArgs;
use crate::commands::series::long_enough;
use crate::commands::sweep::is_stated;

/// Each paused node is a process.
const PAUSED_NODES_MAX: u32 = 16;
/// In a run of this length, further restarts are a second apart.
const MORE_RESTARTS_FROM: Duration = Duration::from_secs(10);

/// In the order in which they are played.
pub(super) static ACTS: [Script; 3] = [
    Script {
        story: story_of_crashes,
        conclusion: |runs| match untested_by_crashes(runs) {
            None => found_in_crashes(runs),
            Some(untested) => {
                let [plain, ours] = runs.each_ref().map(|run| percent(run.granted_count().rate));
                format!("Plain Redis granted {plain} of the requests, and leasehold {ours}. {untested}")
            }
        },
        ..LOST_SERVER
    },
    Script {
        story: story_of_pauses,
        rows: &[
            GRANTED,
            DOUBLE,
            ("late writes refused", |run| whole(run.safety.refused_writes())),
            ("work done twice", booked_twice_cell),
        ],
        conclusion: |runs| {
            untested_by_pauses(runs).unwrap_or_else(|| {
                let [plain, ours] = runs.each_ref().map(|run| whole(booked_twice(run).unwrap_or(0)));
                let refused = counted(runs[1].safety.refused_writes(), "late write");
                format!("Work done twice: {plain} with plain Redis, {ours} with leasehold, whose tokens refused {refused}.")
            })
        },
        ..PAUSES
    },
    Script {
        title: "3. Nothing fails",
        folder: Some(CALM_ACT),
        story: story_of_calm,
        conclusion: found_in_waits,
        ..BUSY_NAME
    },
];

/// The plan of each act. A trace is read only once, because it may come from a pipe.
pub(super) fn plans(args: &DemoArgs) -> Result<Vec<Plan>, Error> {
    let mut scenario = args.load.scenario(&args.watch)?;
    if !std::mem::take(&mut scenario.faults).is_empty() {
        log!("the demo has its own faults, and takes only the load of {}", scenario.name);
    }
    let has_length =
        is_stated(&args.load, &scenario, "duration") || matches!(scenario.load.profile, Profile::Stages(_));
    let (nodes, ttl) =
        (args.load.nodes.unwrap_or(scenario.load.nodes), args.load.ttl.unwrap_or(scenario.load.ttl));
    if nodes < 2 {
        return Err("the demo needs --nodes 2 or more: one node pauses, and another takes its lease".into());
    }
    // A fifth of the TTL is left for the next holder.
    let (pause_ms, paused) = ((ttl * 6 / 5).as_millis(), (nodes / 4).clamp(1, PAUSED_NODES_MAX));
    let pauses = format!(
        r#"fault = [{{ kind = "pause-node", nodes = "0-{}", length = "{pause_ms}ms", every = "{}ms", pick = "spread" }}]"#,
        paused - 1,
        pause_ms * 3 / 2
    );
    let length = args.load.duration.unwrap_or(if has_length { scenario.load.duration } else { DURATION });
    let acts = [
        (crashes(length)?, DURATION),
        // In that time, each of those nodes pauses at least once.
        (Scenario::parse("gc-pause", "the demo's pauses", &pauses)?, DURATION.max(ttl * 3)),
        (find("calm")?, long_enough(DURATION, args.load.rate.unwrap_or(scenario.load.rate_per_s))),
    ];
    let plan = |(act, duration): (Scenario, Duration)| {
        let mut own = scenario.clone();
        (own.name, own.faults) = (act.name, act.faults);
        if !has_length {
            own.load.duration = duration;
        }
        args.load.plan_of(own, &ServerArgs::default(), LEASEHOLD, args.seed)
    };
    acts.into_iter().map(plan).collect()
}

/// A single restart often misses short holds, so the server restarts several times if it can be back in between.
fn crashes(length: Duration) -> Result<Scenario, Error> {
    let mut crashes = find("server-crash")?;
    if length >= MORE_RESTARTS_FROM && !Servers::are_plain_ones_containers() {
        let restart = |percent| {
            format!(
                r#"{{ kind = "kill-endpoint", endpoints = [0], data = "discard", start = "{percent}%", length = "50ms" }}"#
            )
        };
        let more = format!("fault = [{}]", [30, 40, 50].map(restart).join(", "));
        crashes.faults.extend(Scenario::parse("more", "the demo's restarts", &more)?.faults);
    }
    Ok(crashes)
}

/// What the last table cannot tell, and why.
pub(super) fn notes(crash: &Runs, pauses: &Runs, calm: &Runs) -> Vec<String> {
    let beyond_any = calm.iter().find_map(beyond_any_lock);
    let is_short = calm.iter().any(|run| run.acquire_us(0.99).is_none());
    let short = is_short.then(|| "A p99 needs 1,000 requests, so it takes a longer run.".to_owned());
    [beyond_any, untested_by_crashes(crash), untested_by_pauses(pauses), short]
        .into_iter()
        .flatten()
        .collect()
}

fn untested_by_crashes(runs: &Runs) -> Option<String> {
    let by_chance = "nobody took a name that was held across a restart";
    untested(runs, |run| Some(doubles(run)?.count), "a double acquisition after a crash", by_chance)
}

fn untested_by_pauses(runs: &Runs) -> Option<String> {
    untested(
        runs,
        booked_twice,
        "work that is done twice after a pause",
        "no paused holder's work met that of another",
    )
}

/// Says if an act tells nothing about these violations. Plain Redis is known to have them, so two zeros show no safety.
fn untested(runs: &Runs, found: fn(&Run) -> Option<u64>, what: &str, by_chance: &str) -> Option<String> {
    let counts = runs.each_ref().map(found);
    let is_exposed = counts.iter().any(|count| *count > Some(0));
    let Some((lock, reason)) = doubt(runs).filter(|_| counts.contains(&None)) else {
        return (!is_exposed).then(|| format!("These runs cannot show {what}: {by_chance}."));
    };
    // What comes before would repeat this sentence's opening.
    let reason = reason.rsplit("because ").next().unwrap_or_default();
    let whether = if is_exposed { format!("whether {lock} prevents ") } else { String::new() };
    Some(format!("These runs cannot show {whether}{what}: {reason}."))
}

fn story_of_crashes(plan: &Plan) -> Vec<String> {
    let crashes = format!(
        "Your load runs for {}. One server crashes {} times. It restarts without its data, but the last time it stays down. A \
         double acquisition gives a name to a second holder.",
        exactly(plan.load.duration),
        plan.faults.len(),
    );
    vec![THE_LOCKS.to_owned(), crashes]
}

fn story_of_pauses(plan: &Plan) -> Vec<String> {
    vec![format!(
        "Your load runs for {}. {} of its {} nodes are paused for longer than their lease of {}, as by a garbage collector. \
         The resource refuses a fencing token that is smaller than one it has seen. Plain Redis gives no tokens. Without \
         that check no lock is enough: a paused process writes when it wakes.",
        exactly(plan.load.duration),
        plan.paused_nodes().len(),
        plan.load.nodes,
        exactly(plan.load.ttl),
    )]
}

fn story_of_calm(plan: &Plan) -> Vec<String> {
    vec![format!(
        "Your load runs for {} without faults. Plain Redis asks for a held name every {} on average, and leasehold waits in \
         a queue. A perfect queue hands over in no time, so its p99 is what the load alone causes.",
        exactly(plan.load.duration),
        exactly(plan.poll),
    )]
}
