//! What a run shows while it lasts and on its page, and what `capacity` answers on any machine.

use std::fs;

use serde_json::Value;

use super::loadgen_in;
use crate::{Run, only_folder};

#[test]
#[ignore = "trial: make trials"]
fn a_queue_looks_like_no_outage_and_no_lock_beats_the_perfect_queue() {
    let load = "--nodes 4 --rate 60 --arrivals constant --keys 1 --hold 25ms --wait 30s";
    let run = Run::of(&format!("--memory {load} --warm-up 2s --duration 2s --cool-down 0s"));
    let page = fs::read_to_string(run.folder().join("report.html")).unwrap();
    let data = page.split_once(r#"type="application/json">"#).unwrap().1.split_once("</script>").unwrap().0;
    let charts: Value = serde_json::from_str(data).unwrap();
    let line = |chart: &str, name: &str| -> Vec<f64> {
        let series = charts[chart]["series"].as_array().unwrap().iter().find(|line| line["name"] == name);
        serde_json::from_value(series.unwrap()["values"].clone()).unwrap()
    };
    assert!(line("rate", "granted").iter().all(|rate| (59.0..=61.0).contains(rate)), "{}", charts["rate"]);
    let (slowest_ms, perfect_ms) = (line("time", "slowest grant"), line("time", "p99, perfect queue"));
    assert!(slowest_ms.iter().zip(&perfect_ms).all(|(ours, limit)| ours >= limit), "{}", charts["time"]);
    let max_ms = run.json["latency_us"]["acquire"]["max"].as_f64().unwrap() / 1e3;
    assert!(slowest_ms.iter().any(|ms| (ms - max_ms).abs() < 0.01), "{slowest_ms:?} for {max_ms}");
}

#[test]
#[ignore = "trial: make trials"]
fn the_live_line_counts_leases_that_are_still_held() {
    let load = "--nodes 4 --rate 20 --arrivals constant --keys 1000000 --hold 6s --warm-up 0s --duration 6s";
    let run = Run::of(&format!("--lock none {load} --cool-down 0s"));
    let first = run.stderr.split_once("offered, ").unwrap().1.split_once("/s granted").unwrap().0;
    assert!((10.0..30.0).contains(&first.parse::<f64>().unwrap()), "{}", run.stderr);
    assert!(!run.stderr.contains("- ms"), "{}", run.stderr);
}

#[test]
fn capacity_lowers_a_rate_that_is_refused_and_draws_its_chart() {
    let here = tempfile::tempdir().unwrap();
    // The scenario's length is too short for a p99, so the search ends at the first rate that is served.
    let scenario =
        r#"load = { nodes = 4, rate = 80, keys = 1, hold = "20ms", wait = "0s", duration = "1s" }"#;
    fs::write(here.path().join("one.toml"), scenario).unwrap();
    let rest = "--warm-up 0s --cool-down 0s --arrivals constant";
    let (status, text) = loadgen_in(here.path(), &format!("capacity -q --memory --scenario one.toml {rest}"));
    assert!(
        status == 4 && text.contains("not granted") && text.contains("give a longer --duration"),
        "{text}"
    );
    let read = |file| fs::read_to_string(only_folder(&here.path().join("results")).join(file)).unwrap();
    assert!(
        text.starts_with(read("capacity.txt").trim()) && read("capacity.svg").contains("bound on p99: 12 ms")
    );
}
