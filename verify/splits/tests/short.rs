//! The short form of `make splits`: a planned failover and a split on each kind of servers, and the controls.

use std::process::Command;

/// Runs `splits`, and checks its exit code and that its output contains `expected`. Returns the output.
fn splits(args: &str, code: i32, expected: &str) -> Option<String> {
    if !cfg!(target_os = "linux") {
        leasehold_test_servers::skip("a network that can be split needs Linux");
        return None;
    }
    let output = Command::new(env!("CARGO_BIN_EXE_splits")).args(args.split(' ')).output().expect("it runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.code() == Some(code) && text.contains(expected), "{}\n{text}", output.status);
    if let Some(logs) = text.lines().find_map(|line| line.strip_prefix("logs: ")) {
        std::fs::remove_dir_all(logs).expect("a run that does not pass keeps its logs");
    }
    Some(text)
}

fn passes(servers: &str) -> Option<String> {
    splits(&format!("{servers} --seed 1 --rounds 2 --faults planned,split"), 0, "PASSED")
}

#[test]
fn a_cluster_that_is_split_has_one_holder() {
    passes("cluster");
}

#[test]
fn two_sets_whose_directory_loses_its_data_have_one_holder() {
    splits("sets --seed 1 --rounds 2 --faults planned,lose-directory", 0, "PASSED");
}

#[test]
fn sentinels_that_are_split_have_one_holder() {
    passes("sentinel");
}

#[test]
fn stable_addresses_that_are_split_have_one_holder() {
    let Some(output) = passes("stable") else { return };
    assert!(!output.contains(" ran 0 calls"), "the old primary must keep its clients: {output}");
}

#[test]
fn two_old_primaries_that_keep_serving_give_two_holders() {
    splits("stable --seed 1 --rounds 1 --faults split-two", 1, "FAILED: two holders");
}

#[test]
fn a_run_without_a_failover_does_not_pass() {
    splits("stable --rounds 0", 2, "has shown nothing: no failover happened");
}
