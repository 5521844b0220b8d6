//! HTML pages for runs, comparisons and HDR files. Each is a single file that needs no network.
//!
//! - `charts`: the data that `charts.js` draws with uPlot (MIT license, <https://github.com/leeoniya/uPlot>).
//! - `top`: the large figures. `percentile_chart`, `renewal_chart`: the SVG files of a suite.
//! - `lifelines`: who held a lease when, for the most serious violations. `demo`: the page of `loadgen demo`.

mod charts;
mod demo;
mod lifelines;
mod percentile_chart;
mod renewal_chart;
mod top;

use std::fs;
use std::path::{Path, PathBuf};
use std::slice;

use loadgen_record::text::{DOUBT, percent};
use loadgen_record::{
    Doubt, Error, Exit, Phase, REPORT_FILE, Record, Run, conclusion, is_peer, title, verdicts,
};
use maud::{DOCTYPE, Markup, PreEscaped, html};
use serde_json::Value;

use crate::comparison::{
    FileGroup, Group, Side, answers, doubt, figures, grant_lines, load_line, notes, safety_line, sentences,
    verdict_lines,
};
use crate::summary::{
    INTERRUPTED, doubt_about_times, facts, failures, latencies, names, remarks, safety, stages,
    why_times_may_be_off, workload,
};
use crate::table::Table;
use charts::{comparison_charts, file_chart, run_charts};
pub use demo::{Chart, Demo, Section, conditions, write_demo};
use lifelines::lifelines;
pub(crate) use percentile_chart::percentile_chart;
use renewal_chart::renewal_chart;
pub(crate) use top::key_figures;
use top::origin;

const STYLE: &str = concat!(include_str!("uplot.min.css"), include_str!("style.css"));
/// Each page is a copy of uPlot, so it must have uPlot's licence.
const SCRIPTS: &str = concat!(
    "/*! uPlot: ",
    include_str!("uplot.LICENSE"),
    " */\n",
    include_str!("uplot.min.js"),
    "\n",
    include_str!("charts.js")
);

/// How many HDR files a headline names.
const HEADLINE_SIDES_MAX: usize = 3;

/// Explains the charts over time.
const GAP: &str = "Each acquisition counts in the second in which it was due, however late it was granted. \
    A line for p99 has a gap where nothing was granted, or more than 1 % were refused.";
/// The same for the runs of older versions.
const GAP_BY_END: &str = "An older version counted each acquisition in the second in which it ended, so a queue \
    looks like an outage. A line for p99 has a gap where nothing was granted, or more than 1 % were refused.";
/// Explains the charts of grants and refusals.
const BY_DUE_TIME: &str = "Each acquisition counts in the second in which it was due, however late it was granted. \
    So a line can lie above the rate at which the lock grants leases.";
const UPPER_BOUND: &str =
    "A run is a sample. With 95 % confidence, the true rate is below the bound in the last column.";
const PERFECT_QUEUE: &str = "A perfect queue serves the same arrivals first come, first served, and hands over in no \
    time, or in one round trip if the run adds latency. Its line shows what the load causes, and begins where \
    acquisitions wait.";

/// Writes a run with its page to a new folder, and returns the folder. It removes a trace's names from the record first,
/// because reports get passed on.
pub fn save_run(record: &mut Record, results: &Path) -> Result<PathBuf, Error> {
    record.run.trace_names.clear();
    let page = run_page(record);
    record.save(results, page)
}

/// The page of one run.
pub(super) fn run_page(record: &Record) -> String {
    let run = &record.run;
    let (failures, names, safety) = (failures(run), names(run), safety(run));
    let title = format!("{}, {}", title(&run.lock), load_name(run));
    let exit = Exit::of(run);
    let body = html! {
        header {
            p.over { "loadgen run: " (title) }
            h1.banner[exit == Exit::Unsafe] { (conclusion(run)) }
            @let group = Group { name: String::new(), runs: vec![run] };
            (key_figures(&group, slice::from_ref(&group)))
            (origin(&[run]))
            (remark(doubt_about_times(&[run]).or_else(|| Some(format!("Warning: {}.", why_times_may_be_off(run)?)))))
            (verdict_list(run))
            @if !run.complete { p.remark { (INTERRUPTED) } }
            @for remark in remarks(run) { p.remark { (remark) } }
            p.workload { (workload(run)) }
        }
        @if !run.stages.is_empty() { h2 { "Stages" } (stages(run).html()) }
        @if has_course(run) {
            h2 { "Over time" }
            @if run.granted > 0 { div.chart data-chart="time" {} }
            div.chart data-chart="rate" {}
            p.note { (gap(&[record])) }
            @if run.renewals.attempted > 0 { div.chart data-chart="renewals" {} }
        }
        @if !failures.rows.is_empty() { h2 { "Not granted" } (failures.html()) }
        @if !names.rows.is_empty() { h2 { "Names in demand" } (names.html()) }
        h2 { "Latency" }
        @if run.granted > 0 { div.chart data-chart="percentiles" {} }
        (latencies(run).html())
        p.note { "Latency counts from the time an acquisition was due, and one that was not granted is slower than all others. The part before its node sent it is \"sent late\": a paused node sends late. A percentile needs ten samples beyond it." }
        @if run.latency_us.perfect_queue.is_some() { p.note { (PERFECT_QUEUE) } }
        @if !safety.rows.is_empty() { h2 { "Safety" } (safety.html()) p.note { (UPPER_BOUND) } }
        (lifelines(record))
        @if !record.faults.is_empty() { h2 { "Faults" } (fault_list(record)) }
        h2 { "More" }
        dl { @for (name, value) in facts(run) { dt { (name) } dd { (value) } } }
        h2 { "Repeat it" }
        pre { code { (run.command) } }
        p.note { "Begun " (run.started) "." }
    };
    page(&title, &body, &run_charts(record))
}

fn load_name(run: &Run) -> String {
    match run.parameters.trace.as_str() {
        "" => format!("scenario {}", run.scenario),
        trace => format!("replay of {trace}"),
    }
}

/// Whether a chart over time has more than one point.
fn has_course(run: &Run) -> bool {
    run.measured_ms() >= 2_000
}

/// A chart of grants and refusals for each group, so that colours can tell those apart.
fn rate_charts(groups: &[Group<'_>]) -> Markup {
    html! { @for (at, group) in groups.iter().enumerate() {
        div.chart data-chart={ "rate " (at) } data-kind="rate" data-title={ (group.name) ": outcome of the acquisitions due in each second" } {}
    } }
}

fn gap(records: &[&Record]) -> &'static str {
    if records.iter().all(|record| record.run.intervals_by_due_time) { GAP } else { GAP_BY_END }
}

/// A banner for each lock under test that was not safe. The peers are expected to fail.
fn banners(groups: &[Group<'_>]) -> Markup {
    let failed = groups.iter().filter(|group| group.is_unsafe() && !is_peer(group.subject()));
    html! { @for group in failed { p.banner { (group.name) " was not safe." } } }
}

/// The one sentence on what remains in doubt, if anything does.
fn remark(doubt: Option<String>) -> Markup {
    html! { @if let Some(doubt) = doubt { p.doubt { (doubt) } } }
}

/// The first lines of a comparison of runs: the load, safety, grants and times.
pub(crate) fn lead(groups: &[Group<'_>]) -> Markup {
    html! {
        p.load { (load_line(groups)) }
        h1.answer.failed[groups.iter().any(Group::is_unsafe)] { (safety_line(groups, true)) }
        @for (at, line) in grant_lines(groups).iter().enumerate() { p.answer[at == 0] { (line) } }
        (headline(groups, false))
    }
}

/// Each side's p99. If this `is_first` on its page, it begins with the heading.
fn headline(sides: &[impl Side], is_first: bool) -> Markup {
    html! { @for (at, answer) in answers(sides).iter().enumerate() {
        // A narrow page breaks the line between sides, and not within a figure.
        @let answer = html! { @for side in answer.split_inclusive(", ") { span { (side.trim_end()) } " " } };
        @if is_first && at == 0 { h1.answer { (answer) } } @else { p.answer { (answer) } }
    } }
}

fn verdict_list(run: &Run) -> Markup {
    let [served, fast, safe] = verdicts(run);
    html! {
        ul.verdicts {
            @for verdict in [safe, served, fast] {
                li class=(match verdict.passed { Some(true) => "good", Some(false) => "bad", None => "plain" }) {
                    b { (verdict.question) ": " (verdict.answer()) } " " span { (verdict.reason) }
                }
            }
        }
    }
}

fn fault_list(record: &Record) -> Markup {
    let seconds = |ms: f64| format!("{:.1}", ms / 1e3);
    let shown = 200;
    html! {
        details {
            summary { (record.faults.len()) " faults, with their times in seconds" }
            div.scroll { table {
                thead { tr { th { "fault" } th { "target" } th { "from" } th { "to" } } }
                tbody { @for fault in record.faults.iter().take(shown) {
                    @let (start_ms, end_ms) = fault.span_ms();
                    tr {
                        th scope="row" { (fault.fault) @if !fault.detail.is_empty() { small { (fault.detail) } } }
                        td { (fault.target) } td { (seconds(start_ms)) } td { (seconds(end_ms)) }
                    }
                } }
            } }
            @if record.faults.len() > shown { p.note { "All of them are in " code { "faults.jsonl" } "." } }
        }
    }
}

/// Writes the page of the run in this folder, and returns its path.
pub fn write_report(run: &Path) -> Result<PathBuf, Error> {
    let record = Record::read(run)?;
    let file = report_of(run);
    write(&file, &run_page(&record))?;
    Ok(file)
}

/// The page of a run, which is named by its folder or by a file in it.
fn report_of(run: &Path) -> PathBuf {
    if run.is_file() { run.with_file_name(REPORT_FILE) } else { run.join(REPORT_FILE) }
}

/// Runs as they were saved.
struct Saved<'a>(Vec<(&'a Path, Record)>);

impl<'a> Saved<'a> {
    fn read(folders: &'a [PathBuf]) -> Result<Self, Error> {
        let read = |folder: &'a PathBuf| {
            let mut record = Record::read(folder)?;
            // A comparison draws no other, and may have hundreds of runs.
            record.timeline.keep_only_total_of(Phase::Acquire);
            Ok((folder.as_path(), record))
        };
        folders.iter().map(read).collect::<Result<_, _>>().map(Self)
    }

    /// The folder and the record of each run of a group.
    fn of(&self, group: &Group<'_>) -> impl Iterator<Item = &(&'a Path, Record)> {
        group.runs.iter().filter_map(|run| {
            let mut as_saved = Run::clone(run);
            as_saved.latency_us.further.clear();
            self.0.iter().find(|(_, record)| record.run == as_saved)
        })
    }

    /// The records of each group.
    fn records(&self, groups: &[Group<'_>]) -> Vec<Vec<&Record>> {
        groups.iter().map(|group| self.of(group).map(|(_, record)| record).collect()).collect()
    }

    fn charts(&self, groups: &[Group<'_>]) -> Value {
        comparison_charts(groups, &self.records(groups))
    }
}

/// Writes a page that compares these groups. `folders` are the folders of their runs, in any order.
pub fn write_comparison(folders: &[PathBuf], groups: &[Group<'_>], file: &Path) -> Result<(), Error> {
    let saved = Saved::read(folders)?;
    let records: Vec<&Record> = saved.0.iter().map(|(_, record)| record).collect();
    let names = groups.iter().map(|group| group.name.as_str()).collect::<Vec<_>>().join(", ");
    let title =
        format!("{names}; {}", records.first().map(|record| load_name(&record.run)).unwrap_or_default());
    let figures = figures(groups, false);
    let has_queue = records.iter().any(|record| record.run.latency_us.perfect_queue.is_some());
    let body = html! {
        header {
            p.over { "loadgen compare: " (title) }
            (lead(groups))
            (banners(groups))
            (remark(doubt(groups, figures.has_mark())))
            @for group in groups {
                h3 { (group.name) @if group.runs.len() > 1 { small { ", " (group.runs.len()) " runs" } } }
                (key_figures(group, groups))
            }
            (origin(&records.iter().map(|record| &record.run).collect::<Vec<_>>()))
            ul.verdicts { @for (line, group) in verdict_lines(groups).iter().zip(groups) {
                li.bad[group.is_unsafe()] { (line) "." }
            } }
            @if let Some(record) = records.first() { p.workload { "The first run: " (workload(&record.run)) } }
        }
        @if records.iter().any(|record| has_course(&record.run)) {
            h2 { "Granted and refused" }
            (rate_charts(groups))
            @if records.iter().all(|record| record.run.intervals_by_due_time) { p.note { (BY_DUE_TIME) } }
        }
        @if records.iter().any(|record| record.run.granted > 0) {
            h2 { "Latency of acquisitions" }
            div.chart data-chart="percentiles" {}
            div.chart data-chart="time" {}
            p.note { "Lines are medians of the runs, and dashed if their name has a " (DOUBT) ". " (gap(&records)) @if has_queue { " " (PERFECT_QUEUE) } }
        }
        @if records.iter().any(|record| record.run.renewals.attempted > 0) {
            h2 { "Renewals" }
            div.chart data-chart="renewals" {}
        }
        h2 { "Figures" }
        (figures.html())
        ul { @for sentence in sentences(groups).into_iter().chain(notes(groups)) { li { (sentence) } } }
        h2 { "Runs" }
        div.scroll { table.runs {
            thead { tr { th { "run" } th { "seed" } th { "granted" } th { "violations" } th { "verdict" } } }
            tbody { @for group in groups { @for (folder, record) in saved.of(group) {
                @let run = &record.run;
                @let [served, _, safe] = verdicts(run);
                tr {
                    th scope="row" {
                        // A run that was kept without its page, such as a sample, gets no dead link.
                        @if report_of(folder).is_file() { a href=(link(file, folder)) { (group.name) } } @else { (group.name) }
                        @if run.may_be_off_at(0.99) { (DOUBT) }
                    }
                    td { (run.seed) }
                    td.bad[!run.was_served()] title=(served.reason) { (percent(run.granted_count().rate)) }
                    td.bad[safe.passed == Some(false)] { @if safe.passed == Some(false) { "yes" } @else if Doubt::of(run).is_some() { "-" } @else { "none" } }
                    td { (conclusion(run)) }
                }
            } } }
        } }
    };
    write(file, &page(&title, &body, &saved.charts(groups)))
}

/// Writes these groups' percentile curves into `out`, and their renewals if they kept leases. `folders` are the
/// folders of their runs. Returns the files.
pub fn write_charts(folders: &[PathBuf], groups: &[Group<'_>], out: &Path) -> Result<Vec<PathBuf>, Error> {
    let saved = Saved::read(folders)?;
    let records = saved.records(groups);
    let charts = [
        ("percentiles.svg", percentile_chart(groups, &records)),
        ("renewals.svg", renewal_chart(groups, &records)),
    ];
    let charts = charts.into_iter().filter_map(|(name, svg)| Some((out.join(name), svg?)));
    charts.map(|(file, svg)| write(&file, &svg).map(|()| file)).collect()
}

/// Writes a page with the percentiles of HDR files: their table, its notes, and a chart for each tag that is compared.
/// `doubt` is the sentence on what remains open.
pub fn write_percentiles(
    groups: &[FileGroup<'_>],
    table: &Table,
    notes: &[String],
    doubt: Option<String>,
    file: &Path,
) -> Result<(), Error> {
    let by_tag: Vec<&[FileGroup<'_>]> = groups.chunk_by(|a, b| a.subject() == b.subject()).collect();
    // Tags that are not compared one by one share a chart.
    let by_tag = if by_tag.len() == groups.len() { vec![groups] } else { by_tag };
    let charts = by_tag.iter().enumerate().map(|(at, groups)| (at.to_string(), file_chart(groups)));
    let title = "Latency by percentile";
    let body = html! {
        header {
            p.over { "HdrHistogram files" }
            @match by_tag.first().filter(|first| first.len() <= HEADLINE_SIDES_MAX) {
                Some(first) => (headline(first, true)),
                // The tags of one log are too many for a headline.
                None => h1 { (title) },
            }
            (remark(doubt))
        }
        @for (at, groups) in by_tag.iter().enumerate() {
            @let tag = groups.first().filter(|_| by_tag.len() > 1).map_or("", Side::subject);
            div.chart data-chart=(at) data-kind="percentiles" data-title=(tag) {}
        }
        (table.html())
        ul { @for note in notes { li { (note) } } }
    };
    write(file, &page(title, &body, &Value::Object(charts.collect())))
}

/// A link from the page at `file` to the report of the run in `folder`.
fn link(file: &Path, folder: &Path) -> String {
    let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    // `page.html` alone has a parent only once it is absolute.
    let (file, to) = (absolute(file), absolute(&report_of(folder)));
    let from = file.parent().unwrap_or(&file);
    let shared = from.components().zip(to.components()).take_while(|(a, b)| a == b).count();
    let up = from.components().skip(shared).map(|_| "..".to_owned());
    let down = to.components().skip(shared).map(|part| part.as_os_str().to_string_lossy().into_owned());
    // These characters would end the path of a URL, or begin its scheme.
    let down =
        down.map(|part| part.replace('%', "%25").replace('#', "%23").replace('?', "%3F").replace(':', "%3A"));
    let parts: Vec<String> = up.chain(down).collect();
    parts.join("/")
}

fn write(file: &Path, page: &str) -> Result<(), Error> {
    fs::write(file, page).map_err(|error| format!("cannot write {}: {error}", file.display()).into())
}

fn page(title: &str, body: &Markup, charts: &Value) -> String {
    // Escape the data, so that it cannot end the script.
    let charts = charts.to_string().replace('<', "\\u003c");
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                // Otherwise, browsers request an icon.
                link rel="icon" href="data:,";
                title { (title) " | loadgen" }
                style { (PreEscaped(STYLE)) }
            }
            body {
                main { (body) }
                script id="charts" type="application/json" { (PreEscaped(charts)) }
                script { (PreEscaped(SCRIPTS)) }
            }
        }
    };
    page.into_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_to_runs_are_relative_wherever_the_page_is() {
        let link = |file: &str, folder: &str| link(Path::new(file), Path::new(folder));
        assert_eq!(link("both.html", "results/a"), "results/a/report.html");
        assert_eq!(link("./both.html", "results/a"), "results/a/report.html");
        assert_eq!(link("/no-such/both.html", "/no-such/results/a"), "results/a/report.html");
        assert_eq!(link("/no-such/pages/both.html", "/no-such/a"), "../a/report.html");
        assert_eq!(link("both.html", "build:#7/a"), "build%3A%237/a/report.html");
    }
}
