//! Stages, mixed holds and replayed traces.

use std::fs;

use serde_json::Value;

use super::loadgen_in;
use crate::{Run, count, only_folder};

#[test]
fn a_trace_is_replayed_row_by_row_and_its_names_stay_text() {
    let here = tempfile::tempdir().unwrap();
    fs::create_dir(here.path().join("day")).unwrap();
    let name = "</script><b>\u{1b}[2J";
    let trace = format!("time_s,name,hold_s\n0,{name},1\n1,{name},0.01\n2,b,0.01\n15,c,0.01\n");
    fs::write(here.path().join("day/locks.csv"), trace).unwrap();
    let scenario = r#"load = { trace = "locks.csv", speed = 10, nodes = 2, wait = "20s" }"#;
    fs::write(here.path().join("day/replay.toml"), scenario).unwrap();
    let (_, summary) = loadgen_in(here.path(), "run -q --scenario day/replay.toml");
    assert!(summary.contains(r"</script><b>\u{1b}[2J") && summary.contains("| 1 to 2 s"), "{summary}");
    let read = |file| fs::read_to_string(only_folder(&here.path().join("results")).join(file)).unwrap();
    assert!(
        read("report.html").contains("&lt;/script&gt;&lt;b&gt;") && read("report.html").contains("1 to 2 s")
    );
    let run: Value = serde_json::from_str(&read("run.json")).unwrap();
    assert_eq!([0, 1].map(|stage| count(&run["stages"][stage]["granted"])), [3, 1]);
    assert!(run["latency_us"]["hold"]["max"].as_f64() >= Some(1e6));
    assert_eq!((&run["parameters"]["hold_us"], &run["trace_names"]["0"]), (&257_500.into(), &name.into()));
}

#[test]
#[ignore = "trial: make trials"]
fn each_stage_has_its_own_figures() {
    let load = "--nodes 4 --arrivals constant --hold exp:5ms --warm-up 0s --cool-down 0s";
    let run = Run::of(&format!("{load} --profile stages:1s@20,1s@0,2s@100-50"));
    assert_eq!([0, 1, 2].map(|stage| count(&run.json["stages"][stage]["attempted"])), [19, 0, 150]);
    assert_eq!(run.json["parameters"]["hold_us"], 5_000);
}

#[test]
fn a_spike_after_the_end_is_named() {
    let run = Run::of(
        "--lock none --nodes 2 --rate 20 --profile spike:500,60s,5s --duration 1s --warm-up 0s --cool-down 0s",
    );
    let page = fs::read_to_string(run.folder().join("report.html")).unwrap();
    assert!(
        [&run.stderr, &page].iter().all(|text| text.contains("the spike never happens")),
        "{}",
        run.stderr
    );
}
