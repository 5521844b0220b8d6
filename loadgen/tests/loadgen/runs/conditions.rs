//! A report says what really ran.

use std::fs;
use std::io::BufReader;
use std::process::Stdio;
use std::time::{Duration, Instant};

use leasehold_test_servers::RedisServers;
use serde_json::{Value, json};

use super::loadgen_in;
use crate::{Run, command, count, only_folder, unwrapped};

const SHORT: &str = "--nodes 4 --rate 100 --warm-up 0s --cool-down 0s";

/// Runs a scenario with this text.
fn run_scenario(scenario: &str, args: &str) -> Run {
    let here = tempfile::tempdir().unwrap();
    let file = here.path().join("mine.toml");
    fs::write(&file, scenario).unwrap();
    Run::of(&format!("--scenario {} {SHORT} {args}", file.display()))
}

#[test]
#[ignore = "trial: make trials"]
fn a_server_that_dies_unplanned_is_reported() {
    let _machine = crate::machine();
    let mut servers = RedisServers::start().unwrap();
    crate::declare_new(&servers);
    let results = tempfile::tempdir().unwrap();
    let mut run = command(&format!("run {SHORT} --duration 4s --endpoints {}", servers.urls().join(",")));
    let run =
        run.arg("--out").arg(results.path()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let deadline = Instant::now() + Duration::from_secs(30);
    while !servers.server(2).says("FCALL lh_copies 0 lh@0 0 lh:lock:", "loadgen") {
        assert!(Instant::now() < deadline, "no lease was taken");
        std::thread::sleep(Duration::from_millis(5));
    }
    servers.server(2).kill().unwrap();
    let summary = unwrapped(&run.wait_with_output().unwrap().stdout);
    let told = format!("Endpoint 2, {}, did not answer for ", servers.urls()[2]);
    assert!(
        summary.contains(&told) && summary.contains("3 servers") && !summary.contains("no faults"),
        "{summary}"
    );
}

#[test]
#[ignore = "trial: make trials"]
fn a_restarted_server_does_not_answer_and_then_does_not_vote() {
    // One server alone may catch up before the node that watches it has connected again.
    let kill = r#"fault = [{ kind = "kill-endpoint", endpoints = [1, 2], data = "discard", start = "1s", length = "1s" }]"#;
    let run = run_scenario(kill, "--duration 5s");
    let server = &run.json["servers"][1];
    let (no_answer_ms, no_vote_ms) = (count(&server["no_answer_ms"]), count(&server["no_vote_ms"]));
    assert!((500..3_500).contains(&no_answer_ms) && (500..=3_100).contains(&no_vote_ms), "{server}");
    assert!(server["outages"].to_string().contains("quarantine"), "{server}");
    assert_eq!(run.json["servers"][0]["no_vote_ms"], 0);
}

#[test]
#[ignore = "trial: make trials"]
fn what_a_run_left_out_is_saved() {
    let scenario = r#"
        load = { pairs = "20%" }
        fault = [
            { kind = "pause-node", nodes = "3-5", start = "500ms", length = "2s" },
            { kind = "pause-node", nodes = [0], start = "10s", length = "1s" },
        ]
        "#;
    let run = run_scenario(scenario, "--lock setnx --memory --duration 1s");
    let parameters = &run.json["parameters"];
    let cut_off = ["pause-node from 500ms lasted 500ms of 2s", "pause-node from 10s never happened"];
    assert_eq!(parameters["faults_cut_off"], json!(cut_off));
    assert_eq!(parameters["targets_left_out"], json!(["nodes 4,5 of pause-node"]));
    assert_eq!((&parameters["pairs"], &parameters["pairs_left_out"]), (&json!(0.0), &json!(true)));
    assert_eq!((run.json["servers"].as_array().unwrap().len(), count(&parameters["poll_us"])), (1, 10_000));
    let page = fs::read_to_string(run.folder().join("report.html")).unwrap();
    for told in [cut_off[1], "nodes 4,5 of pause-node", "ran without pairs"] {
        assert!(page.contains(told), "{told} is not on the page");
    }
    let ours = run_scenario(r#"load = { pairs = "20%" }"#, "--memory --duration 1s");
    assert_eq!(ours.json["parameters"]["pairs"], 0.2);
    assert!([run, ours].iter().all(|run| run.json["latency_us"]["perfect_queue"].is_null()));
}

#[test]
#[ignore = "trial: make trials"]
fn a_node_that_has_nothing_left_to_do_fails_no_pause() {
    let scenario = r#"fault = [{ kind = "pause-node", nodes = "0-9", start = "2s", length = "200ms" }]"#;
    let here = tempfile::tempdir().unwrap();
    let file = here.path().join("mine.toml");
    fs::write(&file, scenario).unwrap();
    let load = "--lock none --rate 10 --warm-up 0s --duration 4s";
    Run::of(&format!("--scenario {} {load}", file.display())).assert_complete();
}

#[test]
#[ignore = "trial: make trials"]
fn no_lock_is_faster_than_a_perfect_queue() {
    let run = Run::of(&format!("--memory {SHORT} --keys 1 --hold 5ms --wait 30s --duration 2s"));
    let latency = &run.json["latency_us"];
    let [perfect, ours] = ["perfect_queue", "acquire"].map(|row| latency[row]["p90"].as_f64().unwrap());
    assert!(perfect > 1_000.0 && perfect < ours, "{latency}");
    assert_eq!(latency["perfect_queue"]["count"], run.json["granted"]);
    let page = fs::read_to_string(run.folder().join("report.html")).unwrap();
    assert!(page.contains("in a perfect queue") && page.contains(r#""name":"perfect queue""#));
    assert_eq!(loadgen_in(&run.folder(), "report .").0, 0);
    assert!(
        fs::read_to_string(run.folder().join("report.html")).unwrap() == page,
        "the folder holds the line"
    );
}

#[test]
#[ignore = "trial: make trials"]
fn a_suite_with_a_lock_that_granted_nothing_does_not_pass() {
    let servers = RedisServers::start().unwrap();
    servers.servers()[0].command(&["CONFIG", "SET", "maxmemory", "1"]).unwrap();
    let here = tempfile::tempdir().unwrap();
    let load = format!("{SHORT} --duration 1s --wait 50ms --endpoints {}", servers.urls()[0]);
    let (status, text) = loadgen_in(here.path(), &format!("suite -q --locks setnx {load}"));
    assert!(status == 2 && text.contains("\np99: none with SET NX + bare DEL (0 % granted)"), "{text}");
    assert!(
        text.contains("Not shown to be safe (SET NX + bare DEL)") && text.contains("failed with \"OOM"),
        "{text}"
    );
}

#[test]
#[ignore = "trial: make trials"]
fn shards_that_used_other_names_on_the_servers_are_not_merged() {
    let here = tempfile::tempdir().unwrap();
    let released = concat!(env!("CARGO_MANIFEST_DIR"), "/../verify/released/e3ac7e3/data");
    let merge = |field: &str, value: &str| {
        let other = here.path().join(field);
        fs::create_dir(&other).unwrap();
        for file in fs::read_dir(format!("{released}/shard-b")).unwrap().map(Result::unwrap) {
            fs::copy(file.path(), other.join(file.file_name())).unwrap();
        }
        let mut run: Value =
            serde_json::from_reader(BufReader::new(fs::File::open(other.join("run.json")).unwrap())).unwrap();
        run[field] = value.into();
        fs::write(other.join("run.json"), run.to_string()).unwrap();
        loadgen_in(here.path(), &format!("merge {released}/shard-a {field}"))
    };
    for (field, value) in [("prefix", "loadgen:"), ("namespace", "lh:staging")] {
        let (status, text) = merge(field, value);
        assert!(status == 1 && text.contains("did not share their names") && text.contains(value), "{text}");
    }
    assert_eq!(merge("unknown", "x").0, 0);
    assert!(only_folder(&here.path().join("results")).join("run.json").exists());
}
