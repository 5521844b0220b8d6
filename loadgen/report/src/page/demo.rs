//! The page of `loadgen demo`. Its answer fits one printed page, and the acts follow.

use std::path::{Path, PathBuf};

use loadgen_record::text::{counted, length, time};
use loadgen_record::{Error, Run};
use maud::{Markup, html};
use serde_json::{Map, Value};

use super::charts::{grants_chart, waits_chart};
use super::lifelines::gravest_lifelines;
use super::top::{machine, servers};
use super::{Saved, banners, link, page, write};
use crate::comparison::{Group, Side};
use crate::summary::requests;
use crate::table::Table;

/// All that the demo has shown.
pub struct Demo<'a> {
    pub title: String,
    /// What a user gains, pays, and must do. Each sentence has a colon after those words.
    pub answer: [String; 3],
    /// See [`conditions`].
    pub conditions: Vec<(&'static str, String)>,
    /// The figures behind the answer. No other part of the page repeats them.
    pub balance: Table,
    /// How to read that table.
    pub notes: Vec<String>,
    pub sections: Vec<Section<'a>>,
}

/// One act of the demo.
pub struct Section<'a> {
    pub title: &'static str,
    pub story: String,
    pub chart: Option<Chart>,
    pub groups: Vec<Group<'a>>,
    pub folders: &'a [PathBuf],
}

/// The picture of an act.
#[derive(Clone, Copy)]
pub enum Chart {
    /// The granted acquisitions, by the second in which they were due.
    Grants,
    /// Who held a name when, around the gravest violation of each lock.
    Holders,
    /// The median wait over time.
    Waits,
    Percentiles,
}

/// The load, the machine and the network, each with its name. `faulty` is a run of leasehold with the load of the acts
/// with faults. `calm` has one run of each lock without faults, and ends with that of leasehold.
pub fn conditions(faulty: &Run, calm: &[Run]) -> Vec<(&'static str, String)> {
    let load = |run: &Run| {
        let [ttl, wait] = [run.parameters.ttl_ms, run.parameters.wait_ms].map(length);
        format!("{}; {}, TTL {ttl}, waits up to {wait}", requests(run, ""), counted(run.nodes.into(), "node"))
    };
    let Some(ours) = calm.last() else { return Vec::new() };
    let mut conditions = if load(faulty) == load(ours) {
        vec![("load", load(ours))]
    } else {
        vec![("load with faults", load(faulty)), ("load without", load(ours))]
    };
    let mut versions: Vec<String> =
        calm.iter().filter_map(|run| Some(run.environment.server.as_ref()?.version.clone())).collect();
    versions.retain(|version| !servers(ours).contains(version));
    let (date, others) = (
        ours.started.split('T').next().unwrap_or_default(),
        versions.iter().map(|version| format!(", {version}")),
    );
    conditions.push((
        "machine",
        format!("{}; {}{}; {date}", machine(ours), servers(ours), others.collect::<String>()),
    ));
    let network = ours.round_trip_us.map_or_else(
        || "none, since nodes and servers share this machine; --latency adds a round trip".to_owned(),
        |us| format!("one machine, with round trips of {} through --latency", time(us * 1e3)),
    );
    conditions.push(("network", network));
    conditions
}

/// Writes the page: the answer, and then each act.
pub fn write_demo(demo: &Demo<'_>, file: &Path) -> Result<(), Error> {
    let (mut charts, mut sections) = (Map::new(), Vec::new());
    for section in &demo.sections {
        let saved = Saved::read(section.folders)?;
        sections.push(html! { section {
            h2 { (section.title) }
            p { (section.story) }
            @if let Some(chart) = section.chart { (picture(chart, &section.groups, &saved, &mut charts)) }
            p.note { "Reports with all figures: " @for group in &section.groups {
                (group.name()) @for (number, (folder, _)) in (1..).zip(saved.of(group)) { " " a href=(link(file, folder)) { "run " (number) } } ". "
            } }
        } });
    }
    let body = html! {
        header.demo {
            h1 { (demo.title) }
            @for section in &demo.sections { (banners(&section.groups[1..])) }
            @for (opening, rest) in demo.answer.iter().filter_map(|sentence| sentence.split_once(':')) {
                p.answer { b { (opening) ":" } (rest) }
            }
            dl { @for (name, text) in &demo.conditions { dt { (name) } dd { (text) } } }
            (demo.balance.html())
            p.note { (demo.notes.join(" ")) }
        }
        @for section in sections { (section) }
    };
    write(file, &page(&demo.title, &body, &Value::Object(charts)))
}

/// An act's picture, unless it would be empty. The data of a chart goes into `charts`.
fn picture(chart: Chart, groups: &[Group<'_>], saved: &Saved<'_>, charts: &mut Map<String, Value>) -> Markup {
    let records = saved.records(groups);
    let (data, kind, title) = match chart {
        Chart::Holders => {
            let firsts = groups
                .iter()
                .zip(&records)
                .filter_map(|(group, records)| Some((group.name(), *records.first()?)));
            return gravest_lifelines(&firsts.collect::<Vec<_>>());
        }
        Chart::Grants => {
            (grants_chart(groups, &records), "rate", "granted, of the acquisitions due in each second")
        }
        Chart::Waits => {
            (waits_chart(groups, &records), "time", "median wait of the acquisitions due in each second")
        }
        Chart::Percentiles => {
            (saved.charts(groups)["percentiles"].take(), "percentiles", "wait by percentile")
        }
    };
    if data["series"].as_array().is_none_or(Vec::is_empty) {
        return html! {};
    }
    let key = charts.len().to_string();
    charts.insert(key.clone(), data);
    html! { div.chart data-chart=(key) data-kind=(kind) data-title=(title) {} }
}
