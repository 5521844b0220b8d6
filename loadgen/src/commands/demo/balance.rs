//! The demo's last table: what a user gains with leasehold, and what the user pays.
//!
//! The figures decide where a row goes, so a run in which leasehold does worse says so.

use std::cmp::Ordering;

use loadgen_record::Run;
use loadgen_record::text::{DOUBT, NOTHING, REFUSED, percent, time};
use loadgen_report::table::Table;

use super::acts::{booked_twice, booked_twice_cell, double_cell, doubles};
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

/// The headings of the rows in which leasehold's cost is lower, higher, and neither.
const SECTIONS: [(Ordering, &str); 3] = [
    (Ordering::Less, "What you gain"),
    (Ordering::Greater, "What you pay"),
    (Ordering::Equal, "No difference shown"),
];

/// What one lock has in a row.
struct Cell {
    text: String,
    /// Less is better. `None` if the run cannot tell.
    cost: Option<f64>,
}

struct Row {
    name: &'static str,
    cells: [Cell; 2],
    /// The factor from which its costs differ.
    apart: f64,
}

impl Row {
    /// How leasehold's cost compares with that of plain Redis.
    fn order(&self) -> Ordering {
        match self.cells.each_ref().map(|cell| cell.cost) {
            [Some(plain), Some(ours)] if ours > plain * self.apart => Ordering::Greater,
            [Some(plain), Some(ours)] if plain > ours * self.apart => Ordering::Less,
            _ => Ordering::Equal,
        }
    }
}

/// The table for the runs of the three acts.
pub(super) fn balance(crash: &Runs, pauses: &Runs, busy: &Runs) -> Table {
    let counts = |name, runs: &Runs, cell: fn(&Run) -> Cell| Row {
        name,
        cells: runs.each_ref().map(cell),
        apart: 1.0,
    };
    let times = |name, cell| Row { apart: TIMES_APART, ..counts(name, busy, cell) };
    let pause = [("none".to_owned(), 0.0), (format!("{QUARANTINE_S} s (by design)"), QUARANTINE_S)];
    let rows = [
        counts("server lost: double acquisitions", crash, |run| Cell {
            text: double_cell(run),
            cost: doubles(run).map(|doubles| doubles.count as f64),
        }),
        counts("server lost: requests granted", crash, |run| {
            let share = run.granted_count().rate;
            Cell { text: percent(share), cost: share.map(|share| 1.0 - share) }
        }),
        counts("holder pauses: payments booked twice", pauses, |run| Cell {
            text: booked_twice_cell(run),
            cost: booked_twice(run).map(|count| count as f64),
        }),
        counts("servers to run", busy, |run| {
            let count = run.servers.as_ref().map(Vec::len);
            Cell {
                text: count.map_or_else(|| NOTHING.to_owned(), |count| count.to_string()),
                cost: count.map(|count| count as f64),
            }
        }),
        times("busy name: slowest waits (p99)", |run| wait(run, 0.99)),
        times("busy name: median wait", |run| wait(run, 0.5)),
        times("busy name: servers' processor time", processor_time),
        Row {
            name: "two servers lost: pause after restart",
            cells: pause.map(|(text, cost)| Cell { text, cost: Some(cost) }),
            apart: 1.0,
        },
    ];
    let mut table =
        Table::new(["one run of each lock in each act"].into_iter().chain(LOCKS.map(|lock| lock.title)));
    for (order, heading) in SECTIONS {
        let mut own = rows.iter().filter(|row| row.order() == order).peekable();
        if own.peek().is_some() {
            table.section(heading);
        }
        for Row { name, cells: [plain, ours], .. } in own {
            table.row([&format!("  {name}"), &plain.text, &ours.text]);
        }
    }
    table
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
