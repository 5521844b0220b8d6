//! How a run depends on its seed, and which results it writes.

mod answers;
mod comparisons;
mod conditions;
mod latency;
mod loads;
mod one_side;
mod pages;
mod pipeline;
mod renewals;
mod sweeps;
mod verdicts;
mod workers;

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::process::Stdio;

use crate::{PAUSES, Run, command, count, text};

const LOAD: &str = "--nodes 5 --rate 150 --keys 20 --warm-up 200ms --duration 2s --cool-down 200ms";

#[test]
#[ignore = "trial: make trials"]
fn a_seed_gives_every_lock_the_same_arrivals() {
    let none = Run::of(&format!("--lock none --seed 7 {LOAD}"));
    let memory = Run::of(&format!("--lock setnx --memory --seed 7 {LOAD}"));
    let other = Run::of(&format!("--lock none --seed 8 {LOAD}"));
    none.assert_complete();
    memory.assert_complete();
    assert_eq!(none.json["offered_per_s"], memory.json["offered_per_s"]);
    assert_eq!(none.json["attempted"], memory.json["attempted"]);
    assert_ne!(none.json["offered_per_s"], other.json["offered_per_s"]);
    assert_eq!(
        count(&none.json["attempted"]) as f64,
        none.json["offered_per_s"].as_f64().unwrap_or_default() * 2.0,
        "all that was due in two seconds was sent"
    );
}

#[test]
#[ignore = "trial: make trials"]
fn a_name_that_is_held_for_a_tenth_of_a_second_is_granted_ten_times_a_second() {
    let load = "--keys 1 --hold 100ms --rate 50 --wait 1s --warm-up 0s --duration 2s --cool-down 0s";
    let run = Run::of(&format!("--lock setnx --memory {load}"));
    run.assert_complete();
    let achieved_per_s = run.json["achieved_per_s"].as_f64().unwrap();
    assert!((5.0..=10.0).contains(&achieved_per_s), "{achieved_per_s}");
    assert!(count(&run.json["granted"]) > 20, "others are granted after the measured part");
    let name = &run.json["contention"]["names"][0];
    assert_eq!(name["name"], "txn:0");
    assert!(count(&name["not_granted"]) > 0 && count(&name["met_a_holder"]) > 0, "{name}");
}

#[test]
fn a_run_leaves_its_folder_whole() {
    let load = "--nodes 6 --rate 150 --keys 20 --warm-up 200ms --duration 4s --cool-down 200ms";
    let run = Run::of(&format!("--lock setnx --memory --seed 7 {PAUSES} {load}"));
    run.assert_complete();
    let folder = run.folder();
    let name = folder.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    assert!(name.ends_with("-pauses-setnx-7"), "{name}");
    let read = |file: &str| fs::read_to_string(folder.join(file)).unwrap_or_else(|e| panic!("{file}: {e}"));
    assert_eq!(serde_json::from_str::<serde_json::Value>(&read("run.json")).ok().as_ref(), Some(&run.json));
    assert!(read("intervals.hlog").contains("HISTF"));
    assert!(read("acquire.hgrm").contains("#[Mean"));
    assert!(read("violations.json").starts_with('{'));
    let faults: Vec<serde_json::Value> =
        read("faults.jsonl").lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
    let pauses = run.json["parameters"]["faults"].as_array().map_or(0, Vec::len);
    assert!(pauses > 0);
    assert_eq!(faults.len(), pauses);
    for fault in &faults {
        let time = |field: &str| fault[field].as_f64().unwrap_or(f64::NAN);
        // A fault never starts early. How late it starts depends on the load of the machine.
        assert!((0.0..2_000.0).contains(&(time("actual_start_ms") - time("planned_start_ms"))), "{fault}");
        assert!(time("actual_end_ms") - time("actual_start_ms") > 150.0, "{fault}");
    }
}

#[test]
#[ignore = "trial: make trials"]
fn a_run_that_nobody_watches_goes_on_to_its_end_and_says_only_where_its_results_are() {
    // Longer than a run waits for its last leases.
    let run = Run::of(
        "--quiet --lock setnx --memory --nodes 4 --rate 50 --keys 40 --wait 100ms --warm-up 0s --duration 6s",
    );
    run.assert_complete();
    assert_eq!(run.json["latency_us"]["acquire"]["count"], run.json["granted"]);
    assert_eq!(run.json["attempted"], run.json["latency_us"]["due_to_sent"]["count"]);
    let told = run.stderr.lines().filter(|line| !line.starts_with("warning: other programs"));
    let told: Vec<&str> = told.filter_map(|line| line.split_once(": ")).map(|(what, _)| what).collect();
    assert_eq!(told, ["results", "report"], "{}", run.stderr);
}

#[test]
#[ignore = "trial: make trials"]
fn a_bound_on_p99_needs_samples_and_granted_acquisitions() {
    let load = "--lock setnx --memory --nodes 5 --warm-up 0s --duration 2s --cool-down 0s";
    let refused = "--keys 1 --rate 600 --hold 50ms --wait 0s --min-granted 0%";
    for (rest, verdict, status) in [
        ("--keys 200 --rate 20 --max-p99 10s", "-    undecided: too few acquisitions for a p99", 4),
        ("--keys 200 --rate 600 --max-p99 1us", "NO   p99 ", 2),
        ("--keys 200 --rate 600 --wait 10s --max-p99 10s", "yes  p99 ", 0),
        (&format!("{refused} --max-p99 10s"), "NO   9", 2),
    ] {
        let (_machine, results) = (crate::machine(), tempfile::tempdir().unwrap());
        let output =
            command(&format!("run {load} {rest}")).arg("--out").arg(results.path()).output().unwrap();
        let summary = text(&output.stdout);
        // A busy machine may put a miss in doubt, but never a pass.
        let miss = verdict.strip_prefix("NO   ");
        let is_close = miss.is_some_and(|miss| summary.contains(&format!("\nfast   -    undecided: {miss}")));
        assert!(is_close || summary.contains(&format!("\nfast   {verdict}")), "{rest}: {summary}");
        let is_in_doubt = is_close || (status == 2 && summary.contains("(status 4)"));
        assert_eq!(output.status.code(), Some(if is_in_doubt { 4 } else { status }), "{summary}");
    }
}

#[test]
#[ignore = "trial: make trials"]
fn results_that_cannot_be_written_are_printed_first() {
    let _machine = crate::machine();
    let parent = tempfile::tempdir().unwrap();
    let out = parent.path().join("results");
    let mut command = command(&format!("run --lock setnx --memory {LOAD}"));
    let command = command.arg("--out").arg(&out).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut run = command.spawn().unwrap();
    let mut told = BufReader::new(run.stderr.take().unwrap());
    let mut stderr = String::new();
    while !stderr.contains("lock on") {
        assert!(told.read_line(&mut stderr).unwrap() > 0, "{stderr}");
    }
    fs::remove_dir(&out).unwrap();
    fs::write(&out, "in the way").unwrap();
    told.read_to_string(&mut stderr).unwrap();
    let output = run.wait_with_output().unwrap();
    let stdout = text(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    assert!(stdout.contains("served"), "{stdout}");
    assert!(stderr.contains("cannot write results into"), "{stderr}");
}

#[test]
#[ignore = "trial: make trials"]
fn a_closed_pipe_is_no_panic() {
    let mut listing = command("scenarios").stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    drop(listing.stdout.take());
    let output = listing.wait_with_output().unwrap();
    assert_eq!((output.status.code(), output.stderr.len()), (Some(0), 0));
}

/// Runs `loadgen` in this folder. Returns its exit status, and what it printed on both streams.
fn loadgen_in(folder: &Path, args: &str) -> (i32, String) {
    let _machine = crate::machine();
    let output = command(args).current_dir(folder).output().unwrap();
    (output.status.code().unwrap(), format!("{}\n{}", text(&output.stdout), text(&output.stderr)))
}

/// Copies a run's folder, and changes its `run.json`.
fn copy_run(run: &Run, to: &Path, change: impl FnOnce(&mut serde_json::Value)) {
    fs::create_dir_all(to).unwrap();
    for file in fs::read_dir(run.folder()).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
    let mut json = run.json.clone();
    change(&mut json);
    fs::write(to.join("run.json"), json.to_string()).unwrap();
}

/// Marks a run as valid, or as disturbed by other programs, whatever this machine made it.
fn set_valid(json: &mut serde_json::Value, valid: bool) {
    json["valid"] = valid.into();
    json["usage"]["steal_share"] = 0.into();
    json["usage"]["others_share"] = 0.into();
    json["invalid_codes"] = (!valid).then_some("busy_machine").into_iter().collect();
    json["invalid_because"] = (!valid).then_some("other processes used 60 %").into_iter().collect();
}
