//! What the pages of runs and comparisons draw and say.

use std::fs;

use loadgen_record::{ExtraFiles, Failures, Objection, Record, Run, Timeline, Violations};
use serde_json::Value;

use super::busy_machine::disturbed;
use super::{started, timeline};
use crate::comparison::Group;
use crate::page::run_page;
use crate::{save_run, write_comparison};

/// Three seconds on a busy machine, in each of which the lock grants 10,000 and refuses so many.
fn record(lock: &str, refused_per_s: u64) -> Record {
    let mut run = disturbed(8.0, 3.0, &[Objection::BusyMachine]);
    (run.lock, run.usage.others_share, run.parameters.duration_ms) = (lock.to_owned(), Some(0.6), 3_000);
    (run.granted, run.attempted) = (30_000, 30_000 + 3 * refused_per_s);
    run.parameters.faults.clear();
    run.failed = [("held".to_owned(), 3 * refused_per_s)].into();
    let over_time = [("held".to_owned(), vec![refused_per_s; 3])].into();
    run.failures = Failures { column_s: 1, over_time, causes: Vec::new() };
    Record {
        run,
        started: started(),
        timeline: timeline(),
        perfect_queue: Timeline::default(),
        faults: Vec::new(),
        violations: Violations::default(),
        extra: ExtraFiles::default(),
    }
}

fn comparison(mut records: Vec<Record>) -> String {
    let results = tempfile::tempdir().unwrap();
    let folders: Vec<_> =
        records.iter_mut().map(|record| save_run(record, results.path()).unwrap()).collect();
    let runs: Vec<Run> = records.into_iter().map(|record| record.run).collect();
    let file = results.path().join("both.html");
    write_comparison(&folders, &Group::by_lock(&runs), &file).unwrap();
    fs::read_to_string(file).unwrap()
}

/// The line with this name in the chart "latency over time".
#[track_caller]
fn line_over_time(page: &str, name: &str) -> Value {
    let data = page.split_once(r#"type="application/json">"#).unwrap().1.split_once("</script>").unwrap().0;
    let lines = serde_json::from_str::<Value>(data).unwrap()["time"]["series"].take();
    lines.as_array().unwrap().iter().find(|line| line["name"] == name).expect(data).clone()
}

#[test]
fn one_run_that_refused_much_takes_no_lock_out_of_the_chart() {
    let ours = (0..5).map(|_| record("quorum", 0));
    let page =
        comparison(ours.chain([0, 0, 20_000, 0, 0].map(|refused| record("redlock", refused))).collect());
    assert_eq!(
        line_over_time(&page, "p99, rslock*")["values"],
        line_over_time(&page, "p99, leasehold*")["values"]
    );
}

#[test]
fn a_lock_without_any_p99_shows_its_slowest_grants() {
    let page = comparison(vec![record("quorum", 0), record("redlock", 20_000)]);
    let line = line_over_time(&page, "slowest grant where there is no p99, rslock");
    assert!(line["values"].as_array().unwrap().iter().all(Value::is_number), "{line}");
}

#[test]
fn the_slowest_grant_covers_no_line() {
    let page = run_page(&record("quorum", 0));
    assert_eq!(
        ["p99", "slowest grant"].map(|name| line_over_time(&page, name)["dots"].take()),
        [false, true]
    );
}

#[test]
fn pages_without_refusals_chart_their_throughput_and_say_their_doubt_once() {
    let both = comparison(vec![record("redlock", 0), record("quorum", 0)]);
    assert!(both.contains("<span>p99: 8 ms* with rslock,</span> <span>8 ms* with leasehold</span> </p>"));
    for (page, chart) in
        [(run_page(&record("quorum", 0)), r#"data-chart="rate""#), (both, r#"data-chart="rate 1""#)]
    {
        assert!(page.contains(chart), "{chart}");
        assert_eq!(page.matches("may be off").count(), 1);
    }
}

#[test]
fn a_page_has_the_licence_of_the_library_that_draws_its_charts() {
    let page = run_page(&record("quorum", 0));
    assert!(page.contains("Leon Sorokin") && page.contains(include_str!("../page/uplot.LICENSE")));
}
