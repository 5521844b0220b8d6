//! Stages, mixed holds and replayed traces.

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::Stdio;

use serde_json::Value;

use super::loadgen_in;
use crate::{Run, command, count, only_folder, text};

#[test]
fn a_trace_is_replayed_row_by_row_and_its_names_stay_text() {
    let here = tempfile::tempdir().unwrap();
    fs::create_dir(here.path().join("day")).unwrap();
    let name = "</script><b>\u{1b}[2J";
    let trace = format!("time_s,name,hold_s\n0,{name},1\n1,{name},0.01\n2,b,0.01\n15,c,0.01\n");
    fs::write(here.path().join("day/locks.csv"), trace).unwrap();
    let scenario = r#"load = { trace = "locks.csv", speed = 10, nodes = 2, wait = "20s" }"#;
    fs::write(here.path().join("day/replay.toml"), scenario).unwrap();
    let (_, summary) = loadgen_in(here.path(), "run -q --verbose --scenario day/replay.toml");
    assert!(summary.contains(r"</script><b>\u{1b}[2J") && summary.contains("| 1 to 2 s"), "{summary}");
    let read = |file| fs::read_to_string(only_folder(&here.path().join("results")).join(file)).unwrap();
    assert!(read("report.html").contains("1 to 2 s") && !summary.contains('\u{1b}'));
    let run: Value = serde_json::from_str(&read("run.json")).unwrap();
    assert_eq!([0, 1].map(|stage| count(&run["stages"][stage]["granted"])), [3, 1]);
    assert!(run["latency_us"]["hold"]["max"].as_f64() >= Some(1e6));
    assert_eq!(run["parameters"]["hold_us"], 257_500);
}

/// The text of all files below this folder.
fn all_text(path: &Path) -> String {
    if path.is_file() {
        return String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned();
    }
    fs::read_dir(path).unwrap().map(|entry| all_text(&entry.unwrap().path())).collect()
}

#[test]
fn the_names_of_a_log_are_printed_before_the_run_and_enter_no_file() {
    let here = tempfile::tempdir().unwrap();
    let line =
        |row| format!(r#"{{"ts":1798700000.{row:02},"lock":"secret-{}","user":"secret"}}"#, row % 2) + "\n";
    fs::write(here.path().join("locks.json"), (1..=20).map(line).collect::<String>()).unwrap();
    let load = "-q --nodes 4 --trace locks.json --where user=secret --hold 50ms --out out";
    // Without a lock, reports have violations to name.
    let output = command(&format!("run --lock none --json {load}")).current_dir(&here).output().unwrap();
    let run: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&run["attempted"], &run["trace_names"]["0"]), (&20.into(), &"secret-1".into()));
    let told = text(&output.stderr);
    assert!(
        told.starts_with("trace: locks.json, 20 rows read") && told.contains(r#""secret-0" (50.00 %)"#),
        "{told}"
    );
    let (_, told) = loadgen_in(here.path(), &format!("suite --memory --locks setnx,leasehold {load}"));
    assert_eq!(told.matches("most wanted").count(), 1, "{told}");
    let saved = all_text(&here.path().join("out"));
    assert!(saved.contains("Name 0: double acquisition") && !saved.contains("secret"));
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

#[test]
fn a_log_without_holds_compares_by_its_speed_and_not_with_an_older_run_in_bursts() {
    let here = tempfile::tempdir().unwrap();
    let line =
        |row| format!("::1 - - [30/Dec/2026:14:00:0{} +0000] \"GET /{row} HTTP/1.1\" 200 5\n", row / 5);
    fs::write(here.path().join("access.log"), (0..20).map(line).collect::<String>()).unwrap();
    for speed in [1, 2] {
        let window = format!("--from 14:00:01 --duration 1s --speed {speed} --out {speed}");
        let (_, summary) = loadgen_in(
            here.path(),
            &format!("run -q --memory --nodes 2 --trace access.log --hold 30ms {window}"),
        );
        assert!(summary.contains(&format!("20 rows read, {} replayed", 5 * speed)), "{summary}");
    }
    let compare = |options: &str| loadgen_in(here.path(), &format!("compare 1 2 {options}")).0;
    assert_eq!(["", "--vary speed", "--vary trace"].map(compare), [1, 0, 0]);

    let file = only_folder(&here.path().join("1")).join("run.json");
    let mut run: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    assert!(run["latency_us"]["hold"]["max"].as_f64() >= Some(30e3));
    assert_eq!(run["parameters"]["replay"].take()["spread"], true);
    fs::write(file, run.to_string()).unwrap();
    assert_eq!(["--vary speed,from", "--vary speed,from,times"].map(compare), [1, 0]);
}

#[test]
fn replaying_the_start_of_a_log_is_no_cause_for_a_remark() {
    let here = tempfile::tempdir().unwrap();
    fs::write(here.path().join("log.csv"), "time_s,name,hold_ms\n0.5,a,2\n30,a,2\n").unwrap();
    let (_, summary) = loadgen_in(here.path(), "run -q --memory --nodes 2 --trace log.csv --duration 1s");
    assert!(summary.contains("2 rows read, 1 replayed") && !summary.contains("cut short"), "{summary}");
}

#[test]
fn a_read_that_is_killed_leaves_no_file() {
    let temporary = tempfile::tempdir().unwrap();
    let mut reading = command("run --trace /dev/stdin")
        .env("TMPDIR", temporary.path())
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    // More than the sample and the pipe hold, so rows have been taken when this returns.
    let log = "time_s,name,hold_ms\n".to_owned() + &format!("1,{},1\n", "a".repeat(500)).repeat(2_000);
    reading.stdin.as_mut().unwrap().write_all(log.as_bytes()).unwrap();
    reading.kill().unwrap();
    reading.wait().unwrap();
    assert_eq!(fs::read_dir(&temporary).unwrap().count(), 0);
}
