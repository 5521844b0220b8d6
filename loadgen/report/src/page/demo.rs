//! The page of `loadgen demo`.

use std::path::{Path, PathBuf};

use loadgen_record::Error;
use maud::{Markup, html};
use serde_json::{Map, Value};

use super::charts::{grants_chart, stale_writes_chart};
use super::top::origin;
use super::{BY_DUE_TIME, PERFECT_QUEUE, Saved, banners, link, page, remark, write};
use crate::comparison::Group;
use crate::summary::workload;
use crate::table::Table;

const STALE_WRITES: &str = "A late write comes from a former holder, after the next holder has written. Each one that \
    the ledger accepts can book a payment twice. A line ends at its hundredth write.";

/// All that the demo has shown.
pub struct Demo<'a> {
    /// The load, if all acts have the same.
    pub load: Option<String>,
    /// What a user gains and pays.
    pub balance: Table,
    /// What that table cannot tell, and why its figures have a mark.
    pub notes: Vec<String>,
    /// An introduction, and what other locks can do.
    pub other_ways: &'a [&'a str],
    pub acts: Vec<Act<'a>>,
}

/// One load of the demo, and what it has shown.
pub struct Act<'a> {
    pub title: &'static str,
    /// Paragraphs about the load.
    pub story: Vec<String>,
    pub table: Table,
    pub conclusion: String,
    pub chart: ActChart,
    pub groups: Vec<Group<'a>>,
    pub folders: &'a [PathBuf],
}

/// The chart of an act, which has a line for each lock.
#[derive(Clone, Copy)]
pub enum ActChart {
    /// The granted acquisitions, by the second in which they were due.
    Grants,
    /// The running total of the stale writes that were accepted.
    StaleWrites,
    Percentiles,
}

/// Writes the page: the balance, and then each act.
pub fn write_demo(demo: &Demo<'_>, file: &Path) -> Result<(), Error> {
    let (mut charts, mut sections) = (Map::new(), Vec::new());
    for act in &demo.acts {
        let saved = Saved::read(act.folders)?;
        let (data, figure) = chart(act, &saved, charts.len());
        charts.insert(charts.len().to_string(), data);
        sections.push(html! {
            h2 { (act.title) }
            p.answer { (act.conclusion) }
            @for paragraph in &act.story { p { (paragraph) } }
            (act.table.html())
            @if has_chart(act) { (figure) }
            (reports(act, &saved, file))
        });
    }
    let runs: Vec<_> =
        demo.acts.iter().flat_map(|act| &act.groups).flat_map(|group| group.runs.clone()).collect();
    let title = "leasehold against plain Redis";
    let body = html! {
        header {
            p.over { "loadgen demo" }
            h1 { (title) }
            @if let Some(load) = &demo.load { p.load { (load) } }
            @for act in &demo.acts { (banners(&act.groups)) }
            (demo.balance.html())
            @for note in &demo.notes { (remark(Some(note.clone()))) }
            @if let Some((introduction, ways)) = demo.other_ways.split_first() {
                p { (introduction) }
                ul { @for way in ways { li { (way) } } }
            }
            (origin(&runs[runs.len().saturating_sub(1)..]))
        }
        @for section in sections { (section) }
    };
    write(file, &page(title, &body, &Value::Object(charts)))
}

/// Whether the act's chart has anything to show.
fn has_chart(act: &Act<'_>) -> bool {
    act.groups.iter().flat_map(|group| &group.runs).any(|run| match act.chart {
        ActChart::StaleWrites => run.safety.stale_writes_accepted.count > 0,
        ActChart::Grants | ActChart::Percentiles => run.granted > 0,
    })
}

/// The data of an act's chart, and its place on the page under this key.
fn chart(act: &Act<'_>, saved: &Saved<'_>, key: usize) -> (Value, Markup) {
    let (groups, records) = (&act.groups, saved.records(&act.groups));
    let (data, kind, title, note) = match act.chart {
        ActChart::Grants => (
            grants_chart(groups, &records),
            "rate",
            "granted, of the acquisitions due in each second",
            BY_DUE_TIME,
        ),
        ActChart::StaleWrites => (
            stale_writes_chart(groups, &records),
            "count",
            "late writes that the ledger has accepted so far",
            STALE_WRITES,
        ),
        ActChart::Percentiles => {
            (saved.charts(groups)["percentiles"].take(), "percentiles", "wait by percentile", PERFECT_QUEUE)
        }
    };
    (data, html! { div.chart data-chart=(key) data-kind=(kind) data-title=(title) {} p.note { (note) } })
}

/// Links to the pages of an act's runs.
fn reports(act: &Act<'_>, saved: &Saved<'_>, file: &Path) -> Markup {
    html! {
        @for group in &act.groups { @for (folder, record) in saved.of(group) {
            p.note { a href=(link(file, folder)) { "The report of " (group.name) } ". " (workload(&record.run)) "." }
        } }
    }
}
