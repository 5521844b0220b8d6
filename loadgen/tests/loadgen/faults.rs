//! The faults of a scenario file on real servers. Each happens on time, and the checker finds its
//! consequences.

use std::fs;

use crate::{Run, count, loadgen, text};
use leasehold_test_servers::Tool;
use serde_json::Value;

const LOAD: &str = "--nodes 6 --warm-up 200ms --cool-down 300ms";

struct FaultRun {
    run: Run,
    faults: Vec<Value>,
}

fn run_with(lock: &str, scenario: &str, rest: &str) -> FaultRun {
    let faulty = run_if_installed(lock, scenario, rest).unwrap();
    faulty.run.assert_complete();
    faulty
}

/// Like `run_with`, but returns `None` if the lock's server is not installed.
fn run_if_installed(lock: &str, scenario: &str, rest: &str) -> Option<FaultRun> {
    let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    fs::write(file.path(), scenario).unwrap();
    let args = format!("--lock {lock} --scenario {} {LOAD} {rest}", file.path().display());
    match lock {
        "postgres" => drop(Tool::Postgres.or_skip()?),
        "etcd" => drop(Tool::Etcd.or_skip()?),
        _ => {}
    }
    let run = Run::of(&args);
    let lines = fs::read_to_string(run.folder().join("faults.jsonl")).unwrap();
    let faults = lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    Some(FaultRun { run, faults })
}

impl FaultRun {
    /// Checks that these faults happened in this order, and not too early.
    #[track_caller]
    fn assert_happened(&self, expected: &[(&str, &str)]) {
        let found: Vec<_> = self
            .faults
            .iter()
            .map(|line| (line["fault"].as_str().unwrap(), line["target"].as_str().unwrap()))
            .collect();
        assert_eq!(found, expected);
        for line in &self.faults {
            let time = |field: &str| line[field].as_f64().unwrap_or(f64::NAN);
            assert!(time("actual_start_ms") >= time("planned_start_ms"), "{line}");
            assert!(time("actual_end_ms") >= time("planned_end_ms"), "{line}");
            assert!(!line["detail"].as_str().unwrap().contains("failed"), "{line}");
        }
    }

    /// Checks that the lock was safe although faults affected its leases, and that it granted nine of ten
    /// acquisitions.
    #[track_caller]
    fn assert_went_on(&self) {
        assert!(self.run.seen("exposure") > 0, "no lease was held during a fault");
        self.run.assert_safe();
        let (granted, attempted) = (count(&self.run.json["granted"]), count(&self.run.json["attempted"]));
        let failures = &self.run.json["failures"];
        assert!(
            granted * 10 >= attempted * 9,
            "{granted} of {attempted}: two of three are a majority: {failures}"
        );
    }
}

#[test]
#[ignore = "trial: make trials"]
fn servers_hang_die_and_forget_while_the_quorum_goes_on() {
    let faulty = run_with(
        "quorum",
        r#"
        fault = [
            { kind = "pause-endpoint", endpoints = [1], start = "500ms", length = "1s" },
            { kind = "kill-endpoint", endpoints = [2], data = "discard", start = "2s", length = "500ms" },
        ]
        "#,
        "--rate 60 --keys 12 --hold 30ms --ttl 1s --wait 10s --duration 5s",
    );
    faulty.assert_happened(&[("pause-endpoint", "endpoint 1"), ("kill-endpoint", "endpoint 2")]);
    assert_eq!(faulty.faults[1]["detail"], "restarted without its data");
    faulty.assert_went_on();
}

#[test]
#[ignore = "trial: make trials"]
fn a_copy_of_a_servers_data_gives_no_second_majority() {
    let faulty = run_with(
        "quorum",
        r#"
        [[fault]]
        kind = "copy-endpoint"
        nodes = "50%"
        endpoints = [0]
        start = "500ms"
        length = "2s"
        # The two that know both processes take turns.
        [[fault]]
        kind = "pause-endpoint"
        endpoints = [1, 2]
        pick = "turn"
        start = "1s"
        every = "500ms"
        length = "400ms"
        "#,
        "--rate 60 --keys 12 --hold 30ms --ttl 1s --duration 4s --min-granted 10%",
    );
    assert_eq!(faulty.faults[0]["target"], "nodes 0-2 and endpoint 0");
    assert!(faulty.run.seen("exposure") > 0, "no lease was held during a fault");
    faulty.run.assert_safe();
}

/// One endpoint is killed, so that the nodes log warnings.
#[test]
#[ignore = "trial: make trials"]
fn nodes_go_on_with_a_log_that_blocks_or_panics() {
    for log in ["blocked", "panics"] {
        let scenario = format!(
            r#"
            [load]
            log = "{log}"
            [[fault]]
            kind = "kill-endpoint"
            endpoints = [2]
            data = "discard"
            start = "500ms"
            length = "500ms"
            "#
        );
        run_with("quorum", &scenario, "--rate 60 --keys 12 --hold 30ms --ttl 1s --wait 10s --duration 3s")
            .assert_went_on();
    }
}

#[test]
#[ignore = "trial: make trials"]
fn without_a_majority_each_endpoint_and_its_reason_are_named() {
    let faulty = run_with(
        "quorum",
        r#"
        fault = [
            { kind = "kill-endpoint", endpoints = [1, 2], data = "keep", start = "500ms", length = "1500ms" },
        ]
        "#,
        "--rate 40 --keys 20 --hold 10ms --ttl 1s --wait 200ms --duration 2500ms",
    );
    let failures = &faulty.run.json["failures"];
    assert!(count(&faulty.run.json["failed"]["no_quorum"]) > 0, "{failures}");
    let over_time = failures["over_time"]["no_quorum"].as_array().unwrap();
    assert_eq!(over_time.iter().map(count).sum::<u64>(), count(&faulty.run.json["failed"]["no_quorum"]));
    let causes = failures["causes"].as_array().unwrap();
    for endpoint in [1, 2] {
        let cause = causes.iter().find(|cause| cause["endpoint"] == endpoint);
        let cause = cause.unwrap_or_else(|| panic!("endpoint {endpoint}: {causes:?}"));
        assert_eq!(cause["reason"], "no_quorum");
        assert!(!cause["cause"].as_str().unwrap().is_empty());
    }
    assert_eq!(faulty.run.code, 2, "no machine serves without a majority: {}", faulty.run.json);
}

#[test]
#[ignore = "trial: make trials"]
fn releases_that_no_majority_confirmed_are_told() {
    let faulty = run_with(
        "quorum",
        r#"fault = [{ kind = "pause-endpoint", endpoints = [1, 2], start = "500ms", length = "1500ms" }]"#,
        "--rate 40 --keys 40 --hold 300ms --ttl 2s --wait 200ms --duration 2500ms",
    );
    assert!(
        count(&faulty.run.json["unconfirmed_releases"]) > 0,
        "{}",
        faulty.run.json["latency_us"]["release"]
    );
    let page = fs::read_to_string(faulty.run.folder().join("report.html")).unwrap();
    assert!(page.contains("in time; those locks ended with their TTL"), "{page}");
}

#[test]
#[ignore = "trial: make trials"]
fn a_server_that_forgets_gives_the_naive_lock_to_two() {
    let faulty = run_with(
        "setnx",
        r#"fault = [{ kind = "flush", endpoints = [0], start = "500ms", every = "400ms" }]"#,
        "--rate 60 --hold 300ms --ttl 5s --duration 4s --keys 3 --wait 1s",
    );
    assert!(faulty.faults.len() >= 5, "{:?}", faulty.faults);
    assert!(faulty.run.seen("exclusion_violations") > 0);
    assert!(faulty.run.seen("foreign_releases") > 0);
}

#[test]
#[ignore = "trial: make trials"]
fn a_server_that_keeps_its_data_keeps_the_naive_lock_and_each_stop_waits_for_the_last() {
    let faulty = run_with(
        "redis-plain",
        r#"
        fault = [
            { kind = "kill-endpoint", endpoints = [0], data = "keep", start = "0s", length = "100ms" },
            { kind = "stop-endpoint", endpoints = [0], start = "2s", length = "100ms", every = "300ms", count = 2 },
        ]
        "#,
        "--rate 100 --keys 100 --hold 4s --ttl 15s --wait 0s --duration 4s",
    );
    assert_eq!(faulty.run.json["environment"]["server"]["settings"]["appendonly"], "yes");
    assert_eq!(faulty.run.seen("exclusion_violations"), 0);
    let [_, first, second] = &faulty.faults[..] else { panic!("{:?}", faulty.faults) };
    let between_ms = second["actual_start_ms"].as_f64().unwrap() - first["actual_end_ms"].as_f64().unwrap();
    assert!(between_ms >= 200.0 && first["fault"] == "stop-endpoint", "{first} {second}");
}

#[test]
#[ignore = "trial: make trials"]
fn links_fail_and_the_quorum_goes_on() {
    let faulty = run_with(
        "quorum",
        r#"
        [[fault]]
        kind = "partition"
        nodes = "0-2"
        endpoints = [0]
        start = "300ms"
        length = "1s"
        [[fault]]
        kind = "latency"
        endpoints = [1]
        delay = "uniform:5ms-20ms"
        direction = "to-node"
        start = "1500ms"
        length = "600ms"
        [[fault]]
        kind = "lose-reply"
        endpoints = [2]
        share = 0.2
        start = "2300ms"
        length = "600ms"
        [[fault]]
        kind = "reset"
        endpoints = [0]
        start = "3s"
        [[fault]]
        kind = "half-open"
        nodes = "3-5"
        endpoints = [1]
        start = "3200ms"
        length = "700ms"
        "#,
        "--rate 60 --keys 12 --hold 30ms --ttl 1s --wait 10s --duration 5s",
    );
    faulty.assert_happened(&[
        ("partition", "nodes 0-2 and endpoint 0"),
        ("latency", "nodes 0-5 from endpoint 1"),
        ("lose-reply", "nodes 0-5 and endpoint 2"),
        ("reset", "nodes 0-5 and endpoint 0"),
        ("half-open", "nodes 3-5 and endpoint 1"),
    ]);
    faulty.assert_went_on();
}

#[test]
#[ignore = "trial: make trials"]
fn a_lock_on_one_server_is_asked_until_the_wait_is_over() {
    let scenario = r#"
        fault = [
            { kind = "pause-endpoint", endpoints = [0], start = "300ms", length = "1500ms" },
            { kind = "kill-endpoint", endpoints = [0], data = "keep", start = "3s", length = "200ms" },
        ]
        "#;
    let load = "--rate 60 --keys 100 --hold 10ms --ttl 500ms --wait 5s --duration 4s";
    for lock in ["setnx", "lease", "postgres"] {
        let Some(faulty) = run_if_installed(lock, scenario, load) else { continue };
        faulty.run.assert_complete();
        assert_eq!(faulty.run.json["failed"], serde_json::json!({}), "{lock}");
    }
}

#[test]
#[ignore = "trial: make trials"]
fn a_killed_server_keeps_its_processor_time() {
    let faulty = run_with(
        "setnx",
        r#"
        fault = [
            { kind = "kill-endpoint", endpoints = [0], data = "keep", start = "3500ms", length = "100ms" },
        ]
        "#,
        "--rate 1500 --keys 5000 --hold 0ms --duration 4s",
    );
    // The restarted server hardly has any.
    let used_s = faulty.run.json["usage"]["server_cpu_s"].as_f64().unwrap();
    assert!(used_s > 0.03, "{used_s} s for 5,000 locks");
}

#[test]
#[ignore = "trial: make trials"]
fn a_late_delete_of_a_healed_partition_is_somebody_elses_lock() {
    let faulty = run_with(
        "setnx",
        r#"
        [[fault]]
        kind = "partition"
        nodes = "0-2"
        endpoints = [0]
        start = "500ms"
        every = "1500ms"
        length = "800ms"
        "#,
        "--hold 100ms --ttl 400ms --duration 6s --keys 2 --wait 1s --rate 40",
    );
    assert!(faulty.run.seen("foreign_releases") + faulty.run.seen("stale_holder_overlaps") > 0);
}

#[test]
fn the_published_lease_has_two_holders_when_one_is_paused() {
    let faulty = run_with(
        "lease",
        r#"
        fault = [
            { kind = "pause-node", nodes = "0-2", every = "1500ms", length = "1s", pick = "spread" },
        ]
        "#,
        "--rate 60 --hold 100ms --ttl 500ms --duration 6s --keys 4 --wait 1s",
    );
    assert!(faulty.run.seen("exposure") > 0, "no hold met a pause");
    assert!(faulty.run.seen("stale_holder_overlaps") > 0);
}

#[test]
#[ignore = "needs PostgreSQL: make trials"]
fn advisory_locks_outlive_a_pause_and_end_with_their_server() {
    let scenario = r#"
        fault = [
            { kind = "pause-node", nodes = "0-1", every = "2s", length = "1s", pick = "spread" },
            { kind = "kill-endpoint", endpoints = [0], data = "keep", start = "3s", length = "300ms" },
        ]
        "#;
    let load = "--rate 40 --hold 60ms --keys 6 --duration 6s --wait 1s";
    let Some(faulty) = run_if_installed("postgres", scenario, load) else { return };
    assert!(count(&faulty.run.json["granted"]) > 50, "{}", faulty.run.stderr);
    assert_eq!(faulty.run.seen("foreign_releases"), 0);
    assert!(faulty.run.seen("unknown_outcomes") > 0, "its server was killed: {}", faulty.run.stderr);
}

#[test]
#[ignore = "needs etcd: make trials"]
fn etcd_is_safe_and_a_session_paused_past_its_ttl_is_over() {
    // Longer than the shortest session, because etcd counts in whole seconds.
    let scenario = r#"
        fault = [
            { kind = "pause-node", nodes = "0-1", every = "4s", length = "2500ms", pick = "spread" },
        ]
        "#;
    let load = "--rate 25 --keys 3 --hold 100ms --ttl 1s --wait 1s --duration 8s";
    let Some(FaultRun { run, .. }) = run_if_installed("etcd", scenario, load) else { return };
    assert!(count(&run.json["granted"]) > 30, "{}", run.stderr);
    assert!(count(&run.json["renewals"]["succeeded"]) > 10, "sessions are kept alive: {}", run.json);
    run.assert_safe();
    assert!(
        run.json["environment"]["server"]["version"].as_str().unwrap().starts_with("etcd "),
        "{}",
        run.json
    );
}

#[test]
#[ignore = "trial: make trials"]
fn two_of_three_etcd_members_are_enough() {
    let scenario = r#"
        fault = [
            { kind = "kill-endpoint", endpoints = [0], data = "discard", start = "1s", length = "500ms" },
            { kind = "partition", nodes = "0-2", endpoints = [1], start = "7s", length = "1s" },
        ]
        "#;
    let load = "--rate 25 --keys 12 --hold 40ms --ttl 2s --wait 1s --duration 9s";
    let Some(faulty) = run_if_installed("etcd", scenario, load) else { return };
    assert!(count(&faulty.run.json["granted"]) > 50, "{}", faulty.run.stderr);
    faulty.run.assert_safe();
    faulty.assert_happened(&[("kill-endpoint", "endpoint 0"), ("partition", "nodes 0-2 and endpoint 1")]);
}

#[test]
fn builtin_scenarios_are_listed_and_printed() {
    let listed = text(&loadgen("scenarios").stdout);
    for name in ["calm", "gc-pause", "restart-amnesia", "chaos"] {
        assert!(listed.contains(name), "{listed}");
        let printed = loadgen(&format!("scenarios {name}"));
        assert_eq!(printed.status.code(), Some(0));
        assert!(text(&printed.stdout).contains("about = "));
    }
    assert_eq!(loadgen("scenarios none-such").status.code(), Some(1));
}

#[test]
#[ignore = "trial: make trials"]
fn a_ramp_asks_for_more_and_a_node_that_rests_does_one_thing_at_a_time() {
    let run = Run::of(
        "--lock setnx --memory --nodes 4 --rate 20 --profile ramp:60 --keys 20 --warm-up 0s --duration 4s --cool-down 0s",
    );
    run.assert_complete();
    let offered = run.json["offered_per_s"].as_f64().unwrap();
    assert!((30.0..50.0).contains(&offered), "{offered}: forty on average");
    let run = Run::of(
        "--lock setnx --memory --nodes 2 --rate 40 --think 50ms --keys 20 --warm-up 0s --duration 3s --cool-down 0s",
    );
    run.assert_complete();
    let late = run.json["latency_us"]["due_to_sent"]["p50"].as_f64().unwrap();
    assert!(late > 100_000.0, "{late} us: what comes due while a node rests waits");
}

#[test]
#[ignore = "trial: make trials"]
fn a_full_cache_breaks_a_plain_lock_and_costs_leasehold_nothing() {
    let run = |lock| run_with(lock, include_str!("../../scenarios/full-cache.toml"), "--duration 10s").run;
    assert!(run("setnx").seen("exclusion_violations") > 0);
    let ours = run("leasehold");
    ours.assert_safe();
    assert!(ours.seen("exposure") > 0);
    assert!(count(&ours.json["granted"]) * 100 >= count(&ours.json["attempted"]) * 99, "{}", ours.json);
    assert_eq!(count(&ours.json["leases_lost"]["count"]), 0);
}

#[test]
#[ignore = "trial: make trials"]
fn a_server_that_is_flushed_keeps_the_locks_of_leasehold() {
    let flushes = r#"fault = [{ kind = "flush", endpoints = "all", start = "500ms", every = "400ms" }]"#;
    let faulty =
        run_with("quorum", flushes, "--rate 20 --keys 4 --hold 300ms --ttl 2s --wait 1s --duration 4s");
    assert!(faulty.faults.len() >= 5, "{:?}", faulty.faults);
    assert_eq!(faulty.run.seen("exclusion_violations"), 0);
    assert_eq!(faulty.run.json["servers"][0]["no_vote_ms"], 0);
}

#[test]
#[ignore = "trial: make trials"]
fn a_suite_finds_the_release_of_another_holders_lock() {
    let (results, _machine) = (tempfile::tempdir().unwrap(), crate::machine());
    let load = "--nodes 2 --rate 10 --keys 2 --warm-up 0s --duration 1s --cool-down 0s";
    let summary = text(&loadgen(&format!("suite {load} -v --out {}", results.path().display())).stdout);
    assert!(summary.contains("release-without-ownership  double acquisitions"), "{summary}");
}
