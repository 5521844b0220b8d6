//! The demo's last table: what a user gains with leasehold, and what the user pays.
//!
//! The figures decide where a row goes, so a run in which leasehold does worse says so.

use loadgen_record::Run;
use loadgen_record::text::{DOUBT, NOTHING, REFUSED, percent, time};
use loadgen_report::table::Table;

use super::acts::{NOT_SHOWN, booked_twice, booked_twice_cell, double_cell, doubles};
use super::{LOCKS, Runs};

/// What other locks can do about each act. The demo does not run these.
pub(super) const OTHER_WAYS: [&str; 5] = [
    "Other ways, not measured here:",
    "With an append-only file, plain Redis survives a mere crash. A replica shortens its outage, but can lose locks.",
    "Redlock passes the first act too.",
    "A counter on one Redis gives tokens, until that server loses data.",
    "Fast polling shortens the waits.",
];

/// By how much one figure must exceed the other. A single run tells no smaller difference between times.
const TIMES_APART: f64 = 1.1;
/// The quarantine of a restarted server with the default settings.
const QUARANTINE_S: f64 = 31.0;

/// Where a row goes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Section {
    Gain,
    Price,
    Equal,
    /// The worse lock granted too little, and the machine may be the cause.
    Undecided,
    Unknown,
}

const HEADINGS: [(Section, &str); 5] = [
    (Section::Gain, "What you gain"),
    (Section::Price, "What you pay"),
    (Section::Equal, "No difference shown"),
    (Section::Undecided, "The busy machine may explain"),
    (Section::Unknown, "What this load cannot show"),
];

/// What one lock has in a row.
struct Cell {
    text: String,
    /// Less is better. `None` if the run cannot tell.
    cost: Option<f64>,
}

struct Row {
    name: String,
    cells: [Cell; 2],
    /// The factor from which its costs differ.
    apart: f64,
    /// For each lock, whether the machine may explain a higher cost.
    is_excused: [bool; 2],
}

impl Row {
    /// By how leasehold's cost compares with that of plain Redis.
    fn section(&self) -> Section {
        let (section, worse) = match self.cells.each_ref().map(|cell| cell.cost) {
            [Some(plain), Some(ours)] if plain > ours * self.apart => (Section::Gain, 0),
            [Some(plain), Some(ours)] if ours > plain * self.apart => (Section::Price, 1),
            [Some(_), Some(_)] => return Section::Equal,
            _ => return Section::Unknown,
        };
        if self.is_excused[worse] { Section::Undecided } else { section }
    }

    /// Plain Redis is known to have these violations. So if neither lock had any, the load has not tested them.
    fn unless_untested(mut self) -> Self {
        if self.cells.iter().all(|cell| cell.cost.is_none_or(|count| count == 0.0)) {
            self.cells = [(); 2].map(|()| Cell { text: NOT_SHOWN.to_owned(), cost: None });
        }
        self
    }
}

/// The table for the runs of the three acts. `is_own` tells whether their load is the user's.
pub(super) fn balance(crash: &Runs, pauses: &Runs, calm: &Runs, is_own: bool) -> Table {
    let (twice, act) =
        if is_own { ("work done twice", "calm") } else { ("payments booked twice", "busy name") };
    let counts = |name: &str, runs: &Runs, cell: fn(&Run) -> Cell| Row {
        name: name.to_owned(),
        cells: runs.each_ref().map(cell),
        apart: 1.0,
        is_excused: [false; 2],
    };
    let excusable = |name: &str, runs: &Runs, cell| Row {
        is_excused: runs.each_ref().map(|run| is_own && run.is_undecided()),
        ..counts(name, runs, cell)
    };
    let violations = |name: &str, runs, cell| {
        let row = counts(name, runs, cell);
        if is_own { row.unless_untested() } else { row }
    };
    let times = |name, cell| Row { apart: TIMES_APART, ..excusable(&format!("{act}: {name}"), calm, cell) };
    let pause = [("none".to_owned(), 0.0), (format!("{QUARANTINE_S} s (by design)"), QUARANTINE_S)];
    let mut rows = vec![
        violations("server lost: double acquisitions", crash, |run| Cell {
            text: double_cell(run),
            cost: doubles(run).map(|doubles| doubles.count as f64),
        }),
        excusable("server lost: requests granted", crash, granted),
        violations(&format!("holder pauses: {twice}"), pauses, |run| Cell {
            text: booked_twice_cell(run),
            cost: booked_twice(run).map(|count| count as f64),
        }),
        counts("servers to run", calm, |run| {
            let count = run.servers.as_ref().map(Vec::len);
            Cell {
                text: count.map_or_else(|| NOTHING.to_owned(), |count| count.to_string()),
                cost: count.map(|count| count as f64),
            }
        }),
        times("slowest waits (p99)", |run| wait(run, 0.99)),
        times("median wait", |run| wait(run, 0.5)),
        times("servers' processor time", processor_time),
        Row {
            name: "two servers lost: pause after restart".to_owned(),
            cells: pause.map(|(text, cost)| Cell { text, cost: Some(cost) }),
            apart: 1.0,
            is_excused: [false; 2],
        },
    ];
    if is_own {
        // Safety comes before grants.
        rows.swap(1, 2);
        let has_refusals = |runs: &Runs| runs.iter().any(|run| run.granted < run.attempted);
        let acts =
            [("holder pauses", pauses), ("calm", calm)].into_iter().filter(|(_, runs)| has_refusals(runs));
        rows.splice(
            3..3,
            acts.map(|(act, runs)| excusable(&format!("{act}: requests granted"), runs, granted)),
        );
    }
    let section = |row: &Row| match row.section() {
        Section::Unknown if !is_own => Section::Equal,
        section => section,
    };
    let mut table =
        Table::new(["one run of each lock in each act"].into_iter().chain(LOCKS.map(|lock| lock.title)));
    for (wanted, heading) in HEADINGS {
        let mut own = rows.iter().filter(|row| section(row) == wanted).peekable();
        if own.peek().is_some() {
            table.section(heading);
        }
        for Row { name, cells: [plain, ours], .. } in own {
            table.row([&format!("  {name}"), &plain.text, &ours.text]);
        }
    }
    table
}

fn granted(run: &Run) -> Cell {
    let share = run.granted_count().rate;
    Cell { text: percent(share), cost: share.map(|share| 1.0 - share) }
}

fn wait(run: &Run, quantile: f64) -> Cell {
    let cost = run.acquire_us(quantile);
    let text = match cost {
        None => "too few".to_owned(),
        Some(f64::INFINITY) => REFUSED.to_owned(),
        Some(us) => time(us * 1e3).chars().chain(run.may_be_off_at(quantile).then_some(DOUBT)).collect(),
    };
    Cell { text, cost }
}

/// That of the servers which the lock uses. Beside a lock for one server, two more are idle.
fn processor_time(run: &Run) -> Cell {
    let uses_one = run.servers.as_ref().is_some_and(|servers| servers.len() == 1);
    let cost = if uses_one { run.usage.busiest_server_cpu_s } else { run.usage.server_cpu_s };
    Cell { text: cost.map_or_else(|| "unknown".to_owned(), |cpu_s| format!("{cpu_s:.2} s")), cost }
}
