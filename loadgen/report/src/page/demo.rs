//! The page of `loadgen demo`.

use std::path::{Path, PathBuf};

use loadgen_record::Error;
use loadgen_record::text::listed;
use maud::{Markup, html};

use super::{PERFECT_QUEUE, Saved, banners, link, page, rate_charts, remark, write};
use crate::comparison::Group;
use crate::summary::{doubt_about_times, workload};
use crate::table::Table;

/// One load of the demo, and what it has shown.
pub struct Act<'a> {
    pub title: &'static str,
    /// Paragraphs about the load.
    pub story: Vec<String>,
    pub table: Table,
    pub conclusion: String,
    pub groups: Vec<Group<'a>>,
    pub folders: &'a [PathBuf],
}

/// Writes the page. The first act shows counts, and the second one times.
pub fn write_demo(pauses: &Act<'_>, hot_name: &Act<'_>, file: &Path) -> Result<(), Error> {
    let (first, second) = (Saved::read(pauses.folders)?, Saved::read(hot_name.folders)?);
    let mut charts = first.charts(&pauses.groups);
    charts["percentiles"] = second.charts(&hot_name.groups)["percentiles"].take();
    let timed: Vec<_> = hot_name.groups.iter().flat_map(|group| group.runs.iter().copied()).collect();
    let title = listed(&pauses.groups.iter().map(|group| group.name.clone()).collect::<Vec<_>>());
    let body = html! {
        header {
            p.over { "loadgen demo" }
            h1 { (title) }
            (banners(&pauses.groups))
            (banners(&hot_name.groups))
            ul.verdicts { li { (pauses.conclusion) } li { (hot_name.conclusion) } }
            (remark(doubt_about_times(&timed)))
        }
        (opening(pauses))
        (rate_charts(&pauses.groups))
        (reports(pauses, &first, file))
        (opening(hot_name))
        div.chart data-chart="percentiles" {}
        p.note { (PERFECT_QUEUE) }
        (reports(hot_name, &second, file))
    };
    write(file, &page(&title, &body, &charts))
}

fn opening(act: &Act<'_>) -> Markup {
    html! {
        h2 { (act.title) }
        @for paragraph in &act.story { p { (paragraph) } }
        (act.table.html())
    }
}

/// Links to the pages of an act's runs.
fn reports(act: &Act<'_>, saved: &Saved<'_>, file: &Path) -> Markup {
    html! {
        @for group in &act.groups { @for (folder, record) in saved.of(group) {
            p.note { a href=(link(file, folder)) { "The report of " (group.name) } ". " (workload(&record.run)) "." }
        } }
    }
}
