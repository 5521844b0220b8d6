//! `--latency` delays every round trip, and the report says so.

use std::fs;

use super::loadgen_in;
use crate::Run;

const LOAD: &str = "--nodes 4 --rate 30 --wait 30s --warm-up 0s --duration 2s --cool-down 0s";

fn median_us(run: &Run, row: &str) -> f64 {
    run.json["latency_us"][row]["p50"].as_f64().unwrap()
}

#[test]
#[ignore = "trial: make trials"]
fn every_lock_waits_for_the_latency_on_any_servers() {
    for lock in ["leasehold", "leasehold --servers cluster", "rslock", "setnx"] {
        let run = Run::of(&format!("{LOAD} --latency 40ms --lock {lock}"));
        run.assert_complete();
        let round_trip_us = run.json["round_trip_us"].as_f64().unwrap();
        let times_us = [round_trip_us, median_us(&run, "acquire"), median_us(&run, "release")];
        assert!(times_us.iter().all(|us| *us >= 40_000.0), "{lock}: {times_us:?}");
        let page = fs::read_to_string(run.folder().join("report.html")).unwrap();
        assert!(page.contains("40 ms of added latency") && !page.contains("has missed it"), "{lock}");
    }
}

#[test]
#[ignore = "trial: make trials"]
fn latency_lengthens_the_perfect_queue_and_makes_another_workload() {
    let [near, far] = ["0s", "40ms"].map(|latency| Run::of(&format!("{LOAD} --keys 1 --latency {latency}")));
    assert!(near.json["round_trip_us"].is_null());
    assert_eq!(median_us(&near, "perfect_queue"), 0.0);
    assert!(median_us(&far, "perfect_queue") > 40_000.0, "{}", far.json["latency_us"]);

    let compare = format!("compare . {}", far.folder().display());
    let (status, text) = loadgen_in(&near.folder(), &compare);
    assert!(status == 1 && text.contains("--vary latency"), "{text}");
    let (status, text) = loadgen_in(&near.folder(), &format!("{compare} --vary latency"));
    assert!(status == 0 && text.contains("latency 40 ms"), "{text}");
}
