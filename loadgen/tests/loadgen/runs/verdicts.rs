//! The status of a run with faults, and what its progress says, on any machine.

use std::fs;

use super::loadgen_in;

const SHORT: &str = "--nodes 4 --warm-up 0s --cool-down 0s";

/// Runs a scenario with this text. Returns the exit status, and all that was printed, in one line.
fn run(scenario: &str, args: &str) -> (i32, String) {
    let here = tempfile::tempdir().unwrap();
    fs::write(here.path().join("mine.toml"), scenario).unwrap();
    let (status, text) = loadgen_in(here.path(), &format!("run --scenario mine.toml {SHORT} {args}"));
    (status, crate::unwrapped(text.as_bytes()))
}

#[test]
fn faults_that_test_nothing_fail_unless_the_scenario_measures_only_speed() {
    let pause = r#"fault = [{ kind = "pause-node", nodes = [0], start = "100ms", length = "1ms" }]"#;
    let load = "--lock none --rate 50 --keys 1000000 --duration 1s";
    let (status, text) = run(pause, load);
    assert!(status == 2 && text.contains("Use fewer --keys") && text.contains("speed_only = true"), "{text}");
    let (status, text) = run(&format!("speed_only = true\n{pause}"), load);
    assert!(status == 0 && text.contains("not shown"), "{text}");
}

#[test]
#[ignore = "trial: make trials"]
fn a_restart_shows_safety_only_if_a_lease_is_held_across_it() {
    let restart = r#"fault = [{ kind = "kill-endpoint", endpoints = [0], data = "discard", start = "1s", length = "1s" }]"#;
    // The longest of these holds could outlast the restart, but next to none does.
    let (status, text) = run(restart, "--rate 40 --keys 20 --hold exp:110ms --wait 20s --duration 8s");
    assert!(status == 2 && text.contains("not shown: ") && text.contains("outlasts a restart"), "{text}");
    let (status, text) = run(restart, "--rate 6 --keys 100 --hold 6s --ttl 15s --wait 30s --duration 8s");
    assert!(status == 0 && text.contains("safe yes"), "{text}");
}

#[test]
#[ignore = "trial: make trials"]
fn the_only_server_is_the_cause_once_it_is_killed_and_the_progress_names_it() {
    let kill = r#"fault = [{ kind = "kill-endpoint", endpoints = [0], start = "1s" }]"#;
    let (status, text) =
        run(kill, "--lock redis-plain --rate 50 --keys 4 --hold 20ms --wait 9s --duration 3s");
    assert!(status == 2 && text.contains("served NO") && text.contains("because its servers"), "{text}");
    assert!(text.contains("endpoint 0 does not answer"), "{text}");
    assert!(text.contains("0.0/s offered, the load has ended"), "{text}");
}

#[test]
#[ignore = "trial: make trials"]
fn the_progress_counts_double_acquisitions_while_a_kept_lease_holds_up_the_check() {
    let (_, text) = run("", "--lock none --kept 1 --rate 50 --keys 1 --hold 100ms --duration 9s");
    let line = text.split_once(" s left | ").unwrap().1.split_once("are not checked yet").unwrap().0;
    assert!(line.contains("at least ") && line.contains(" double acquisitions"), "{text}");
}

#[test]
fn a_suite_runs_only_its_locks_and_says_if_no_lock_can_serve_the_load() {
    let here = tempfile::tempdir().unwrap();
    let load = "--rate 100 --keys 2 --skew hot:90% --hold 50ms --wait 100ms --duration 1s";
    let (status, text) = loadgen_in(here.path(), &format!("suite -q --locks redis-plain {SHORT} {load}"));
    assert!(status == 0 && text.starts_with("load: 100.0/s for 1 s on 2 names (hot:0.9)"), "{text}");
    assert!(text.contains("\nNo lock can serve this load") && !text.contains("broken rule"), "{text}");
}
