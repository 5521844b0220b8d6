//! The acts of the demo: the load of each, its story, its table and its conclusion.

use std::time::Duration;

use leasehold::internal::durations::exactly;
use loadgen_engine::plan::Plan;
use loadgen_engine::scenario::Hold;
use loadgen_engine::servers::Servers;
use loadgen_record::text::{DOUBT, NOTHING, counted, decimal, ms, percent, whole};
use loadgen_record::{BUSY_NAME_ACT, Count, Doubt, LOST_SERVER_ACT, Run, Skew};
use loadgen_report::table::Table;
use loadgen_report::{ActChart, percentile_cell};

use super::{LOCKS, Runs};
use crate::commands::options::LoadArgs;

/// In the order in which they are played.
pub(super) static ACTS: [Script; 3] = [LOST_SERVER, PAUSES, BUSY_NAME];

/// The amount that each holder books.
const PAYMENT_CENTS: u64 = 50_00;
/// The shortest measured part in which a container is back from its first crash before the second.
const CRASHES_OF_CONTAINERS_LENGTH: Duration = Duration::from_secs(20);
/// The longest measured part on the busy name. A p99 needs seven seconds.
const BUSY_NAME_LENGTH: Duration = Duration::from_secs(10);
/// The share of the requests that want the busy name.
const HOT_SHARE: f64 = 0.4;
/// Stands for a count of zero in a run that could not have found anything.
pub(super) const NOT_SHOWN: &str = "not shown";

pub(super) const THE_LOCKS: &str = "Plain Redis is the lock of Redis's documentation: SET NX PX on one server, and a \
    release that compares the owner. leasehold asks three servers, and two decide.";

/// What an act says.
pub(super) struct Script {
    pub(super) title: &'static str,
    /// The folder of its runs within that of the demo. `compare` reads only the act that has none.
    pub(super) folder: Option<&'static str>,
    pub(super) story: fn(&Plan) -> Vec<String>,
    pub(super) chart: ActChart,
    /// The head of the table's first column.
    pub(super) corner: &'static str,
    pub(super) rows: &'static [Row],
    pub(super) conclusion: fn(&Runs) -> String,
}

/// A row's name, and its cell for a run.
pub(super) type Row = (&'static str, fn(&Run) -> String);

impl Script {
    pub(super) fn table(&self, runs: &Runs) -> Table {
        let mut table = Table::new([self.corner].into_iter().chain(LOCKS.map(|lock| lock.title)));
        for (name, cell) in self.rows {
            let cells = runs.each_ref().map(cell);
            if cells.iter().any(|cell| cell != NOTHING) {
                table.row([(*name).to_owned()].into_iter().chain(cells));
            }
        }
        table
    }
}

/// The first lock whose run could not show whether it is safe, and why.
pub(super) fn doubt(runs: &Runs) -> Option<(&'static str, String)> {
    let mut safe = runs.iter().zip(LOCKS).filter(|(run, _)| run.safety.unsafe_because().is_empty());
    let (lock, Doubt { reason, .. }) = safe.find_map(|(run, lock)| Some((lock.title, Doubt::of(run)?)))?;
    // The rest advises another load.
    Some((lock, reason.split(". ").next().unwrap_or_default().to_owned()))
}

/// What the runs have shown, unless one of them could not show whether its lock is safe.
fn unless_in_doubt(runs: &Runs, finding: fn(&Runs) -> String) -> String {
    let Some((lock, reason)) = doubt(runs) else { return finding(runs) };
    format!(
        "This act does not show whether {lock} is safe: {reason}. Repeat it with a longer --duration, or on a quieter \
         machine."
    )
}

/// The load of each act, for the demo's `--duration`.
pub(super) fn loads(duration: Duration) -> [LoadArgs; 3] {
    let pauses =
        LoadArgs { scenario: Some("gc-pause".to_owned()), duration: Some(duration), ..LoadArgs::default() };
    // With the scenario's own holds of 2 ms, a busy laptop needs as long for a hand-over, and no lock keeps up.
    let busy_name = LoadArgs {
        scenario: Some("hot-key".to_owned()),
        rate: Some(150.0),
        skew: Some(Skew::Hot(HOT_SHARE)),
        hold: Some(Hold::Constant(Duration::from_millis(8))),
        duration: Some(duration.min(BUSY_NAME_LENGTH)),
        ..LoadArgs::default()
    };
    [crashes(duration, Servers::are_plain_ones_containers()), pauses, busy_name]
}

pub(super) const GRANTED: Row =
    ("acquisitions granted", |run| format!("{} of {}", whole(run.granted), whole(run.attempted)));
pub(super) const DOUBLE: Row = ("double acquisitions", double_cell);

pub(super) const LOST_SERVER: Script = Script {
    title: "1. A server is lost",
    folder: Some(LOST_SERVER_ACT),
    story: story_of_crashes,
    chart: ActChart::Grants,
    corner: "same load and crashes",
    rows: &[
        GRANTED,
        DOUBLE,
        ("their share of all grants", |run| percent(doubles(run).and_then(|count| count.rate))),
    ],
    conclusion: |runs| unless_in_doubt(runs, found_in_crashes),
};

/// It shows no times: its p99 is that of the pauses.
pub(super) const PAUSES: Script = Script {
    title: "2. A holder pauses",
    folder: None,
    story: story_of_pauses,
    chart: ActChart::StaleWrites,
    corner: "same load and pauses",
    rows: &[
        GRANTED,
        DOUBLE,
        ("late writes refused", |run| whole(run.safety.refused_writes())),
        ("payments booked twice", booked_twice_cell),
        ("what that cost", |run| booked_twice(run).map_or_else(|| NOTHING.to_owned(), cost)),
    ],
    conclusion: |runs| unless_in_doubt(runs, found_in_pauses),
};

pub(super) const BUSY_NAME: Script = Script {
    title: "3. A name is busy",
    folder: Some(BUSY_NAME_ACT),
    story: story_of_busy_name,
    chart: ActChart::Percentiles,
    corner: "same requests, no faults",
    rows: &[
        GRANTED,
        ("contention: met a holder", |run| {
            percent(run.contention.met_a_holder.as_ref().and_then(|met| met.rate))
        }),
        ("retries per grant", retries),
        ("p50 of an acquisition, in ms", |run| percentile_cell(run, 0.5)),
        ("p99 of an acquisition, in ms", |run| percentile_cell(run, 0.99)),
        ("p99 of a perfect queue, in ms", |run| {
            ms(run.latency_us.perfect_queue.as_ref().and_then(|queue| queue.p99))
        }),
        DOUBLE,
    ],
    conclusion: |runs| unless_in_doubt(runs, found_in_waits),
};

pub(super) fn found_in_crashes(runs: &Runs) -> String {
    let [plain, ours] = runs.each_ref().map(|run| {
        let doubles = counted(run.safety.exclusion_violations.count, "double acquisition");
        format!("had {doubles}, and granted {} of the requests", percent(run.granted_count().rate))
    });
    format!("Plain Redis {plain}. leasehold {ours}.")
}

fn found_in_pauses([plain, ours]: &Runs) -> String {
    let because = match ours.safety.refused_writes() {
        0 => ". It had no late write that the ledger's check of tokens refused".to_owned(),
        late => {
            format!(", because the ledger checked tokens and refused {}", counted(late, "late write"))
        }
    };
    let [plain, ours] = [plain, ours].map(|run| booked_twice(run).unwrap_or(0));
    format!(
        "With plain Redis, customers paid {} twice, which cost {}. With leasehold: {}{because}.",
        counted(plain, "payment"),
        cost(plain),
        whole(ours),
    )
}

pub(super) fn found_in_waits(runs: &Runs) -> String {
    let [plain, ours] = runs.each_ref().map(|run| {
        let doubt = if run.may_be_off_at(0.99) { DOUBT.to_string() } else { String::new() };
        let p99 = run.acquire_us(0.99).filter(|us| us.is_finite());
        let p99 = p99.map(|us| format!(", and a p99 of {} ms{doubt}", ms(Some(us))));
        format!("{} retries per grant{}", retries(run), p99.unwrap_or_default())
    });
    format!("Plain Redis had {plain}. leasehold had {ours}.")
}

/// The load of the first act. The scenario's holds outlast the restart of a container. A process restarts so much
/// sooner that short holds do, and the act then need not wait for the last long one.
pub(super) fn crashes(duration: Duration, on_containers: bool) -> LoadArgs {
    let scenario = LoadArgs { scenario: Some("server-crash".to_owned()), ..LoadArgs::default() };
    let (hold, duration) =
        (Duration::from_millis(500), Duration::from_secs((duration * 2 / 3).as_secs().max(1)));
    if on_containers {
        return LoadArgs { duration: Some(duration.max(CRASHES_OF_CONTAINERS_LENGTH)), ..scenario };
    }
    LoadArgs {
        rate: Some(160.0),
        keys: Some(400),
        hold: Some(Hold::Constant(hold)),
        wait: Some(4 * hold),
        warm_up: Some(hold),
        duration: Some(duration),
        cool_down: Some(Duration::ZERO),
        ..scenario
    }
}

fn story_of_crashes(plan: &Plan) -> Vec<String> {
    let faults = plan.planned_for_all();
    let [first, last] = [faults.first(), faults.last()].map(|fault| {
        exactly(
            Duration::from_nanos(fault.map_or(0, |fault| fault.start_ns)).saturating_sub(plan.load.warm_up),
        )
    });
    let load = format!(
        "{} nodes want leases on {} accounts, {} times a second, and hold each for {}. After {first}, one server \
        crashes, and restarts without its data. After {last} of {}, it crashes again, and stays down. A double \
        acquisition gives an account to a second holder.",
        plan.load.nodes,
        whole(plan.load.keys.into()),
        plan.load.rate_per_s,
        exactly(plan.load.hold.mean()),
        exactly(plan.load.duration),
    );
    vec![THE_LOCKS.to_owned(), load]
}

fn story_of_pauses(plan: &Plan) -> Vec<String> {
    let pause_ns = plan.planned_for_all().first().map_or(0, |pause| pause.end_ns - pause.start_ns);
    let load = format!(
        "{} nodes want leases on {} accounts, {} times a second. {} of them are paused again and again for {}, longer \
         than their lease of {}, as by a garbage collector. Each holder books one payment of {} on its account.",
        plan.load.nodes,
        plan.load.keys,
        plan.load.rate_per_s,
        plan.paused_nodes().len(),
        exactly(Duration::from_nanos(pause_ns)),
        exactly(plan.load.ttl),
        cost(1),
    );
    let ledger = "The ledger refuses a fencing token that is smaller than one it has seen. Plain Redis gives no tokens. \
        Without that check in the ledger no lock is enough: a paused process books when it wakes.";
    vec![load, ledger.to_owned()]
}

fn story_of_busy_name(plan: &Plan) -> Vec<String> {
    vec![format!(
        "{} nodes want {} leases a second, {:.0} % of them on one account, and hold each for {}. Plain Redis asks one \
         server again every {} on average. leasehold waits in a queue on three. A perfect queue hands over in no time, \
         so its p99 is what the load alone causes.",
        plan.load.nodes,
        plan.load.rate_per_s,
        HOT_SHARE * 100.0,
        exactly(plan.load.hold.mean()),
        exactly(plan.poll),
    )]
}

/// A count of violations. `None` if it is zero, and the run could not have found any.
fn if_shown<'a>(run: &Run, violations: &'a Count) -> Option<&'a Count> {
    (violations.count > 0 || Doubt::of(run).is_none()).then_some(violations)
}

/// The double acquisitions of a run, if it shows them.
pub(super) fn doubles(run: &Run) -> Option<&Count> {
    if_shown(run, &run.safety.exclusion_violations)
}

pub(super) fn double_cell(run: &Run) -> String {
    doubles(run).map_or_else(|| NOT_SHOWN.to_owned(), |doubles| whole(doubles.count))
}

/// The payments that a run booked twice, if it shows them.
pub(super) fn booked_twice(run: &Run) -> Option<u64> {
    Some(if_shown(run, run.safety.done_twice.as_ref()?)?.count)
}

pub(super) fn booked_twice_cell(run: &Run) -> String {
    // A lock with tokens relies on the check, even if chance brought no late write.
    let by_token = if run.safety.token_regressions.is_some() { " (token check)" } else { "" };
    booked_twice(run).map_or_else(|| NOT_SHOWN.to_owned(), |count| whole(count) + by_token)
}

fn retries(run: &Run) -> String {
    run.contention.retries_per_grant.map_or_else(|| NOTHING.to_owned(), decimal)
}

fn cost(payments: u64) -> String {
    let cents = payments * PAYMENT_CENTS;
    format!("{}.{:02}", whole(cents / 100), cents % 100)
}
