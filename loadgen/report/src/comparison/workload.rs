//! Whether runs did the same work, and in which conditions they differ.

use std::str::FromStr;

use loadgen_record::Run;
use loadgen_record::text::{counted, percent, printable};
use serde_json::{Map, Value, json};

/// The parameters in which runs may differ on request, by the names of their options.
const VARIABLE: [&str; 22] = [
    "nodes",
    "rate",
    "profile",
    "arrivals",
    "keys",
    "skew",
    "kept",
    "hold",
    "ttl",
    "wait",
    "think",
    "latency",
    "warm-up",
    "duration",
    "cool-down",
    "scenario",
    "faults",
    "trace",
    "speed",
    "from",
    "times",
    "columns",
];
/// The fields of `parameters` that depend on the lock, or follow from others. A comparison points them out.
const NOT_WORK: [&str; 9] = [
    "aim",
    "replay",
    "pairs",
    "pairs_left_out",
    "poll_us",
    "faults_left_out",
    "faults_cut_off",
    "load_cut_off",
    "targets_left_out",
];

/// The conditions that depend on the lock.
const OF_THE_LOCK: [&str; 3] = ["servers", "pairs", "poll"];

/// A parameter in which the runs of a comparison may differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Varied(&'static str);

impl FromStr for Varied {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let known = VARIABLE.into_iter().find(|known| *known == option_name(name));
        known.map(Self).ok_or_else(|| format!("expected one of {}", VARIABLE.join(", ")))
    }
}

/// The option for a field of `run.json`: `warm-up` for `warm_up_ms`.
fn option_name(field: &str) -> String {
    let units = ["_per_s", "_ms", "_us", "_simulated", "_law"];
    units.iter().find_map(|unit| field.strip_suffix(unit)).unwrap_or(field).replace('_', "-")
}

/// The runs cannot be compared.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotComparable {
    #[error(
        "the runs did different work and cannot be compared: {}; repeat one with the other's settings, or add \
         --vary {}",
        differences.join(", "),
        options.join(",")
    )]
    Workload { differences: Vec<String>, options: Vec<String> },
    #[error(
        "one side has several locks, and the other side has no run of {0}; name runs of the same locks on both sides"
    )]
    Locks(String),
    #[error(
        "one side has runs of {0} with different settings; give each side one load, or name all runs as one list"
    )]
    Loads(String),
}

/// Fails if the runs did different work, apart from the `varied` parameters.
pub fn check_same_workload(runs: &[&Run], varied: &[Varied]) -> Result<(), NotComparable> {
    let Some((first, others)) = runs.split_first() else { return Ok(()) };
    let mut all: Vec<_> = others.iter().flat_map(|run| differing_work(first, run)).collect();
    all.sort();
    all.dedup();
    let is_varied = |field: &str| {
        // In `run.json`, the speed is a part of `trace`.
        let is_of_trace = ["speed", "from_ms", "times", "columns"].contains(&field);
        varied.iter().any(|Varied(name)| *name == option_name(field) || (*name == "trace" && is_of_trace))
    };
    let mut options: Vec<String> = all.iter().map(|(field, _)| option_name(field)).collect();
    options.dedup();
    let differences: Vec<String> =
        all.into_iter().filter(|(field, _)| !is_varied(field)).map(|(_, text)| text).collect();
    if differences.is_empty() { Ok(()) } else { Err(NotComparable::Workload { differences, options }) }
}

/// The differences between two workloads, with both values. Lock, seed and machine may differ.
pub fn workload_differences(a: &Run, b: &Run) -> Vec<String> {
    differing_work(a, b).into_iter().map(|(_, text)| text).collect()
}

/// Whether two runs are repeats of each other.
pub(super) fn are_repeats(a: &Run, b: &Run) -> bool {
    let polls = a.parameters.poll_us.zip(b.parameters.poll_us);
    a.lock == b.lock && polls.is_none_or(|(a, b)| a == b) && differing_work(a, b).is_empty()
}

/// The settings that tell this run from some of the others, such as `nodes 40`.
pub(super) fn distinctions(run: &Run, others: &[&Run]) -> Vec<String> {
    let mut fields: Vec<String> =
        others.iter().flat_map(|other| differing_work(run, other)).map(|(field, _)| field).collect();
    fields.sort();
    fields.dedup();
    let mut values = work(run, run);
    let polls =
        || others.iter().filter(|other| other.lock == run.lock).filter_map(|other| other.parameters.poll_us);
    if let Some(poll_us) = run.parameters.poll_us.filter(|own_us| polls().any(|poll_us| poll_us != *own_us)) {
        fields.push("poll_us".to_owned());
        values.insert("poll_us".to_owned(), poll_us.into());
    }
    let described = fields.iter().filter_map(|field| {
        let (name, value) = (option_name(field), values.get(field)?);
        Some(match (value.as_f64(), field.rsplit('_').next()) {
            (Some(us), Some("us")) => format!("{name} {} ms", us / 1e3),
            (Some(ms), Some("ms")) => format!("{name} {} s", ms / 1e3),
            (Some(number), _) => format!("{name} {number}"),
            (None, _) => format!("{name} {}", shown(value)),
        })
    });
    described.collect()
}

/// The names of the settings and conditions in which two runs differ, beside those that come with another lock.
pub(super) fn changes(a: &Run, b: &Run) -> Vec<String> {
    let work = differing_work(a, b).into_iter().map(|(field, _)| option_name(&field));
    let conditions = other_conditions(a, b).into_iter().map(|(field, _)| field);
    work.chain(conditions.filter(|field| a.lock == b.lock || !OF_THE_LOCK.contains(&field.as_str())))
        .collect()
}

/// How the machine, the build, the servers and the settings of the lock differ between two runs: each field, and a text.
pub(super) fn other_conditions(a: &Run, b: &Run) -> Vec<(String, String)> {
    let product = |run: &Run| {
        let server = run.environment.server.as_ref()?;
        server.version.split(' ').next().map(str::to_owned)
    };
    let conditions = |run: &Run| {
        let mut conditions = serde_json::to_value(&run.environment).unwrap_or_default();
        if a.lock != b.lock && product(a) != product(b) {
            // Different locks need different servers.
            conditions["server"] = Value::Null;
        }
        conditions["servers"] = json!(run.servers.as_ref().map(Vec::len));
        conditions["pairs"] = json!(run.parameters.pairs.map(|share| percent(Some(share))));
        conditions["poll"] = json!(run.parameters.poll_us.map(|us| format!("{} ms", us as f64 / 1e3)));
        conditions
    };
    differing_fields(&conditions(a), &conditions(b))
}

fn differing_work(a: &Run, b: &Run) -> Vec<(String, String)> {
    differing_fields(&work(a, b).into(), &work(b, a).into())
}

/// The parameters of `run`, as far as those of `other` must be equal. As JSON, so that parameters added later are
/// included.
fn work(run: &Run, other: &Run) -> Map<String, Value> {
    let Ok(Value::Object(mut work)) = serde_json::to_value(&run.parameters) else { return Map::new() };
    work.retain(|field, _| !NOT_WORK.contains(&field.as_str()));
    work.insert("faults".to_owned(), faults(run, other));
    work.insert("scenario".to_owned(), run.scenario.as_str().into());
    work.insert("nodes".to_owned(), run.nodes.into());
    let (own, others) = (replay(run), replay(other));
    let is_cut_off = [run, other].iter().any(|run| run.parameters.load_cut_off.is_some());
    if !own.is_empty() && !others.is_empty() {
        let differs =
            |field: &str| own.get(field).zip(others.get(field)).is_some_and(|(own, others)| own != others);
        // These follow from the rows that were replayed, and from when they were due.
        let is_timed_apart = ["speed", "from_ms", "times"].into_iter().any(differs);
        let has_other_rows = is_timed_apart || is_cut_off || differs("columns");
        let has_own_holds = |run: &Run| run.parameters.replay.as_ref().is_none_or(|replay| replay.own_holds);
        work.retain(|field, _| match field.as_str() {
            "duration_ms" => !is_timed_apart,
            "rate_per_s" | "keys" | "skew" => !has_other_rows,
            "hold_us" => !(has_other_rows && has_own_holds(run) && has_own_holds(other)),
            _ => true,
        });
        work.extend(own);
    }
    work
}

/// What the user chose about a replayed log. Empty without one.
fn replay(run: &Run) -> Map<String, Value> {
    let Some((trace, speed)) = run.parameters.trace.rsplit_once(", speed ") else { return Map::new() };
    let replay = run.parameters.replay.as_ref();
    let choices = [
        ("trace", json!(trace)),
        ("speed", json!(speed)),
        ("from_ms", json!(replay.map_or(0, |replay| replay.from_ms))),
        ("times", json!(if replay.is_some_and(|replay| replay.spread) { "spread" } else { "written" })),
    ];
    let columns = replay.map(|replay| ("columns", json!(replay.columns)));
    choices.into_iter().chain(columns).map(|(field, value)| (field.to_owned(), value)).collect()
}

/// The faults of `run` as far as those of `other` must be equal.
fn faults(run: &Run, other: &Run) -> Value {
    let mut faults = run.parameters.faults.clone();
    let left_out = [run, other].map(|run| &run.parameters.faults_left_out);
    faults.retain(|fault| !left_out.iter().any(|names| names.contains(&fault.fault)));
    let draw = |run: &Run| (run.seed, run.nodes, run.parameters.duration_ms);
    if draw(run) != draw(other) {
        // These decide when a fault occurs, how often that fits into the run, and which targets it meets.
        for fault in &mut faults {
            fault.at_ms = 0;
            fault.target.clear();
        }
        faults.sort_by(|a, b| (&a.fault, &a.detail, a.length_ms).cmp(&(&b.fault, &b.detail, b.length_ms)));
        faults.dedup();
    }
    serde_json::to_value(faults).unwrap_or_default()
}

/// The fields that are known of both and differ, each with a text such as `keys (200 against 9)`.
fn differing_fields(a: &Value, b: &Value) -> Vec<(String, String)> {
    let fields = a.as_object().into_iter().flatten();
    let differences = fields.flat_map(|(name, a)| match (a, b.get(name)) {
        (Value::Null, _) | (_, None | Some(Value::Null)) => Vec::new(),
        (Value::Object(_), Some(b)) => differing_fields(a, b),
        (a, Some(b)) if a != b => vec![(name.clone(), format!("{name} ({} against {})", shown(a), shown(b)))],
        _ => Vec::new(),
    });
    differences.collect()
}

fn shown(value: &Value) -> String {
    match value {
        Value::Array(items) => counted(items.len() as u64, "item"),
        Value::String(text) if text.is_empty() => "none".to_owned(),
        Value::String(text) => printable(text),
        other => other.to_string(),
    }
}
